import t from 'tap'
import { countBootDrives } from '../../../src/core/disks/boot-drives.ts'
import type { DiskRecord } from '../../../src/core/records/schemas/machine.ts'

const diskWith = (status: DiskRecord['status'], bytes = 1e12): DiskRecord => ({
  name: 'sda',
  bytes,
  status,
  reason: '',
})
const voter = { durable: true, roleCeiling: 'voter' } as const

t.test(
  'a machine that may vote tries all its disks at boot, unless a disk might hold an old operating system',
  async (t) => {
    t.equal(countBootDrives(voter), 1, 'a machine with an installed system reports no disks')
    t.equal(countBootDrives({ ...voter, disks: [diskWith('empty'), diskWith('used')] }), 2)
    t.equal(countBootDrives({ ...voter, disks: [diskWith('used'), diskWith('unusable', 0)] }), 1)
    t.equal(
      countBootDrives({
        ...voter,
        disks: [diskWith('empty'), diskWith('used'), diskWith('unusable')],
      }),
      1,
    )
    t.equal(
      countBootDrives({ ...voter, disks: Array.from({ length: 16 }, () => diskWith('used')) }),
      10,
    )
  },
)

t.test(
  'a worker boots from its disk only after it has stored a system in a boot slot',
  async (t) => {
    const worker = { durable: true, roleCeiling: 'worker' as const, disks: [diskWith('used')] }
    const netbooted = { ...worker, rootImage: 'a'.repeat(64) }
    t.equal(countBootDrives({ ...netbooted, hasBootSlot: true }), 1)
    t.equal(countBootDrives(netbooted), 0)
  },
)

t.test('a machine without a disk boots only from the network', async (t) => {
  t.equal(countBootDrives({ ...voter, durable: false }), 0)
})
