import t from 'tap'
import { machineId } from '../../../src/base/ids.ts'
import { writeHardware, checkAndRecordHardware } from '../../../src/node/enrol/hardware.ts'
import { directoryDisk } from '../../../src/platform/files/disk.ts'

const id = machineId('4f1c5bd20f3a4b529d7e1c2b3a4d5e6f')
const ownHardware = {
  smbiosUuid: '4f1c5bd2-0f3a-4b52-9d7e-1c2b3a4d5e6f',
  macs: ['52:54:00:00:00:01'],
}
const otherHardware = {
  smbiosUuid: 'a0e1c2d3-1111-4222-8333-444455556666',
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

t.test('a card that is missing at one start is still known at the next', async (t) => {
  const disk = directoryDisk(t.testdir())
  const [first, second] = ['52:54:00:00:00:01', '52:54:00:00:00:02'] as const
  // Many boards have no UUID of their own, and a driver may load after the agent has started.
  for (const macs of [[first, second], [second], [first]]) {
    await checkAndRecordHardware(disk, id, { smbiosUuid: undefined, macs })
  }
  const other = { smbiosUuid: undefined, macs: ['52:54:00:00:00:03'] }
  await t.rejects(checkAndRecordHardware(disk, id, other), { code: 'JGD_OTHER_HARDWARE' })
})
