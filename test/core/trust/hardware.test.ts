import t from 'tap'
import { machineId } from '../../../src/base/ids.ts'
import { hardwareOf, isOtherHardware } from '../../../src/core/trust/hardware.ts'
import type { HardwareFacts } from '../../../src/core/trust/machine-id.ts'

const [uuid, otherUuid] = [
  '4f1c5bd2-0f3a-4b52-9d7e-1c2b3a4d5e6f',
  'a0e1c2d3-1111-4222-8333-444455556666',
]
const zeros = '00000000-0000-0000-0000-000000000000'
const [card, newCard] = ['52:54:00:00:00:01', '52:54:00:00:00:02']
const facts = (smbiosUuid: string | undefined, ...macs: string[]): HardwareFacts => ({
  smbiosUuid,
  macs,
})

t.test('a copied disk in another machine is distinguished from a repaired machine', (t) => {
  const original = facts(uuid, card)
  t.equal(isOtherHardware(original, facts(uuid, card)), false)
  t.equal(isOtherHardware(original, facts(otherUuid, newCard)), true, 'a disk in another machine')
  t.equal(isOtherHardware(original, facts(uuid, newCard)), false, 'a new network card')
  t.equal(
    isOtherHardware(original, facts(otherUuid, card)),
    false,
    'a new mainboard with the same card',
  )
  t.end()
})

t.test(
  'MAC addresses replace an unusable UUID; if both are missing, the hardware counts as the same',
  (t) => {
    t.equal(isOtherHardware(facts(zeros, card), facts(zeros, newCard)), true)
    t.equal(isOtherHardware(facts(zeros, card), facts(zeros, newCard, card)), false)
    t.equal(isOtherHardware(facts(undefined), facts(uuid, card)), false)
    t.equal(isOtherHardware(facts(uuid, card), facts(undefined)), false)
    t.end()
  },
)

t.test('without recorded hardware, the UUID is taken from the machine id', (t) => {
  const id = machineId(uuid.replaceAll('-', ''))
  t.equal(isOtherHardware(hardwareOf(id), facts(uuid, card)), false)
  t.equal(isOtherHardware(hardwareOf(id), facts(otherUuid, card)), true)
  const idFromMac = machineId('6a616e676164616d6163525400000001')
  t.equal(
    isOtherHardware(hardwareOf(idFromMac), facts(otherUuid, newCard)),
    false,
    'an id made from a MAC address does not identify the hardware',
  )
  t.end()
})
