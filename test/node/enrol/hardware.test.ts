import t from 'tap'
import { machineId } from '../../../src/base/ids.ts'
import {
  writeHardware,
  checkAndRecordHardware,
  checkHardware,
} from '../../../src/node/enrol/hardware.ts'
import { directoryDisk } from '../../../src/platform/files/disk.ts'
import { SimulatedDisk } from '../../sim/ports/disk/disk.ts'
import { SeededRandom } from '../../support/random.ts'

const id = machineId('4f1c5bd20f3a4b529d7e1c2b3a4d5e6f')
const ownHardware = {
  uuid: '4f1c5bd2-0f3a-4b52-9d7e-1c2b3a4d5e6f',
  macs: ['52:54:00:00:00:01'],
}
const otherHardware = {
  uuid: 'a0e1c2d3-1111-4222-8333-444455556666',
  macs: ['52:54:00:00:00:02'],
}

t.test('a copied state directory is refused until an operator accepts the hardware', async (t) => {
  const disk = directoryDisk(t.testdir())
  await checkAndRecordHardware(disk, id, ownHardware)
  const refused = checkAndRecordHardware(disk, id, otherHardware)
  await t.rejects(refused, { code: 'JGD_OTHER_HARDWARE', hint: /jangada machine accept-hardware/ })
  await checkAndRecordHardware(disk, id, ownHardware)
  await writeHardware(disk, otherHardware)
  await checkAndRecordHardware(disk, id, otherHardware)
  await t.rejects(checkAndRecordHardware(disk, id, ownHardware), { code: 'JGD_OTHER_HARDWARE' })
})

t.test('the network card and the mainboard may be replaced one after the other', async (t) => {
  const disk = directoryDisk(t.testdir())
  await checkAndRecordHardware(disk, id, ownHardware)
  await checkAndRecordHardware(disk, id, { ...ownHardware, macs: otherHardware.macs })
  await checkAndRecordHardware(disk, id, otherHardware)
  t.pass('the new card and then the new board were accepted')
})

t.test('a full disk does not keep a machine with a new card from starting', async (t) => {
  const simulated = new SimulatedDisk(new SeededRandom(1))
  const disk = simulated.mount()
  await checkAndRecordHardware(disk, id, ownHardware)
  simulated.capacityBytes = 0
  await t.resolves(checkAndRecordHardware(disk, id, { ...ownHardware, macs: otherHardware.macs }))
  await t.rejects(checkAndRecordHardware(disk, id, otherHardware), { code: 'JGD_OTHER_HARDWARE' })
})

t.test('a card that is missing at one start is still known at the next', async (t) => {
  const disk = directoryDisk(t.testdir())
  const first = '52:54:00:00:00:01'
  const second = '52:54:00:00:00:02'
  // Many boards have no UUID of their own, and a driver may load after the agent has started.
  for (const macs of [[first, second], [second], [first]]) {
    await checkAndRecordHardware(disk, id, { uuid: undefined, macs })
  }
  const other = { uuid: undefined, macs: ['52:54:00:00:00:03'] }
  await t.rejects(checkAndRecordHardware(disk, id, other), { code: 'JGD_OTHER_HARDWARE' })
})

t.test('without recorded hardware, only an id from a UUID identifies the hardware', async (t) => {
  const disk = directoryDisk(t.testdir())
  await checkHardware(disk, id, ownHardware)
  await t.rejects(checkHardware(disk, id, otherHardware), { code: 'JGD_OTHER_HARDWARE' })
  await checkHardware(disk, machineId('6a616e676164616d6163525400000001'), otherHardware)
})

t.test('a copy is refused on a machine that has the same UUID and a same card', async (t) => {
  const disk = directoryDisk(t.testdir())
  const shared = '00:1a:ca:ff:ff:02'
  const original = { ...ownHardware, serial: 'S1', macs: [...ownHardware.macs, shared] }
  await checkAndRecordHardware(disk, id, original)
  // At this start the network is not up yet, so the lowest address ranks first.
  await checkAndRecordHardware(disk, id, { ...original, macs: original.macs.toSorted() })
  const twin = { ...original, serial: 'S2', macs: [...otherHardware.macs, shared] }
  await t.rejects(checkAndRecordHardware(disk, id, twin), { code: 'JGD_OTHER_HARDWARE' })
})
