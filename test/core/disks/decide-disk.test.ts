import t from 'tap'
import type { BlockDevice, DiskLabel } from '../../../src/base/machines/block-device.ts'
import {
  adviseOnDisks,
  decideDisk,
  describeDisks,
  type DiskInput,
  findLateDisk,
  permissionFor,
} from '../../../src/core/disks/decide-disk.ts'

const clusterId = 'c1'.repeat(16)
const machineId = 'a1'.repeat(16)
const other = 'b2'.repeat(16)

const empty: BlockDevice = {
  name: 'sda',
  bytes: 8e9,
  isReadOnly: false,
  isRemovable: false,
  isInStorageNetwork: false,
  isRotational: false,
  isInUse: false,
  signatures: [],
  hasUnknownData: false,
  label: undefined,
}
const labelled = (
  name: string,
  more: Partial<Extract<DiskLabel, { kind: 'complete' }>> = {},
): BlockDevice => ({
  ...empty,
  name,
  signatures: ['gpt', 'PMBR'],
  label: { kind: 'complete', clusterId, machineId, diskId: `${name}-id`, preparedMs: 1, ...more },
})
const diskInput = (disks: readonly BlockDevice[], more: Partial<DiskInput> = {}): DiskInput => ({
  disks,
  machineIds: [machineId],
  clusterId,
  permission: {},
  failures: new Map(),
  ...more,
})
const none = { kind: 'none' }

t.test('an empty disk is used only with permission', async (t) => {
  t.same(decideDisk(diskInput([empty])), { kind: 'prepare', name: 'sda' })
  t.same(decideDisk(diskInput([empty], { permission: undefined })), none)
  t.same(decideDisk(diskInput([])), none)
})

t.test('a disk that may contain data is never written', async (t) => {
  const cases: readonly [Partial<BlockDevice>, string][] = [
    [{ signatures: ['ext4'] }, 'is not empty: ext4'],
    [{ signatures: ['gpt', 'gpt', 'PMBR'] }, 'is not empty: gpt, PMBR'],
    [{ hasUnknownData: true }, 'is not empty: it has data of an unknown type'],
    [{ signatures: undefined }, 'cannot be read'],
    [{ isInUse: true }, 'is in use'],
    [{ isReadOnly: true }, 'is read-only'],
    [{ isRemovable: true }, 'is removable'],
    [{ isInStorageNetwork: true }, 'is in a storage network, so other machines may use it'],
    [{ bytes: 3.9e9 }, 'has less than 4 GB'],
  ]
  for (const [facts, reason] of cases) {
    const input = diskInput([{ ...empty, ...facts }])
    t.same(decideDisk(input), none, reason)
    t.match(describeDisks(input, undefined), [{ status: 'unusable', reason }])
    // A half-prepared disk may be overwritten, unless it is unusable for a reason other than its content.
    const unfinished = { ...empty, ...facts, label: { kind: 'unfinished' } as const }
    const isRejectedForContent = facts.signatures !== undefined || 'hasUnknownData' in facts
    t.equal(
      decideDisk(diskInput([unfinished])).kind,
      isRejectedForContent ? 'prepare' : 'none',
      reason,
    )
  }
})

t.test('the fastest empty disk is used, and the largest one breaks a tie', async (t) => {
  const slowDisk = { ...empty, name: 'sdb', bytes: 8e12, isRotational: true }
  const smallDisk = { ...empty, name: 'sdc', bytes: 5e9 }
  t.same(decideDisk(diskInput([slowDisk, smallDisk, empty])), { kind: 'prepare', name: 'sda' })
})

t.test('a machine needs no permission to keep using its own disk', async (t) => {
  const disks = [empty, labelled('sdb')]
  t.same(decideDisk(diskInput(disks)), { kind: 'use', name: 'sdb' })
  t.same(decideDisk(diskInput(disks, { permission: undefined })), { kind: 'use', name: 'sdb' })
  const bootedFromDisk = diskInput(disks, { permission: undefined, clusterId: undefined })
  t.same(
    decideDisk(bootedFromDisk),
    { kind: 'use', name: 'sdb' },
    'the disk is also used after a boot from disk, when the cluster id is unknown',
  )
})

t.test('a disk of another cluster is reported and left alone', async (t) => {
  const input = diskInput([labelled('sda', { clusterId: other })])
  t.same(decideDisk(input), none)
  const reports = describeDisks(input, undefined)
  t.match(reports, [{ status: 'labelled', reason: /another cluster, b2b2b2b2/, diskId: 'sda-id' }])
  t.match(permissionFor(reports, undefined), /sda has the data of machine a1a1a1a1/)
  const permission = permissionFor(reports, 'sda')
  if (typeof permission === 'string') throw new Error(permission)
  t.same(
    decideDisk({ ...input, permission }),
    { kind: 'prepare', name: 'sda' },
    'an operator may erase it',
  )
  const erased = diskInput([labelled('sda', { clusterId: other })], { permission })
  const [disk] = erased.disks
  const renewed = { ...(disk as BlockDevice), label: { ...disk?.label, diskId: 'new' } }
  t.same(
    decideDisk({ ...erased, disks: [renewed as BlockDevice] }),
    none,
    'the permission to erase is valid only for the disk id that the operator named',
  )
})

t.test(
  'if two disks hold the data of the same machine, neither is used, because one is a copy',
  async (t) => {
    const input = diskInput([labelled('sda'), labelled('sdb')], { permission: undefined })
    t.same(decideDisk(input), none)
    t.match(describeDisks(input, undefined), [{ reason: /no copies/ }, {}])
    const withForeignDisk = diskInput([labelled('sda'), labelled('sdb', { machineId: other })])
    t.same(
      decideDisk(withForeignDisk),
      { kind: 'use', name: 'sda' },
      'the disk of another machine is not a copy',
    )
  },
)

t.test('a replacement disk is used even if the old disk comes back', async (t) => {
  const disks = [labelled('sda'), labelled('sdb', { preparedMs: 2 })]
  t.same(decideDisk(diskInput(disks)), { kind: 'use', name: 'sdb' })
  const failures = new Map([['sdb', 'cannot be used']])
  t.same(decideDisk(diskInput(disks, { failures })), none, 'the old state is never used instead')
})

t.test('a machine that has joined never uses the disk of another machine', async (t) => {
  const disks = [labelled('sda', { machineId: other }), { ...empty, name: 'sdb' }]
  t.same(decideDisk(diskInput(disks)), { kind: 'prepare', name: 'sdb' })
  t.same(decideDisk(diskInput(disks.slice(0, 1))), none)
  // At boot, the disk's owner may be this same machine with a new mainboard. The caller compares the network cards.
  t.same(decideDisk(diskInput(disks, { permission: undefined })), { kind: 'use', name: 'sda' })
  const shared = disks.map((disk) => ({ ...disk, isInStorageNetwork: true }))
  t.same(decideDisk(diskInput(shared, { permission: undefined })), none)
})

t.test('a damaged disk is not used again, and an empty one can replace it', async (t) => {
  const failures = new Map([['sda', 'cannot be used: e2fsck ended with 4']])
  t.same(decideDisk(diskInput([labelled('sda')], { failures })), none)
  t.same(decideDisk(diskInput([labelled('sda'), { ...empty, name: 'sdb' }], { failures })), {
    kind: 'prepare',
    name: 'sdb',
  })
  const permission = { eraseDiskId: 'sda-id' }
  t.same(decideDisk(diskInput([labelled('sda')], { permission })), { kind: 'prepare', name: 'sda' })
})

t.test(
  'the advice never suggests erasing a disk that holds the state of this machine',
  async (t) => {
    const foreign = labelled('sda', { clusterId: other, diskId: 'f0'.repeat(16) })
    const failures = new Map([['sdb', `cannot be used: e2fsck ended with 4: ${'x'.repeat(2000)}`]])
    const reports = describeDisks(diskInput([foreign, labelled('sdb')], { failures }), undefined)
    t.match(reports[1]?.reason, /^has the data of this machine, but cannot be used: e2fsck/)
    t.ok((reports[1]?.reason.length ?? 0) < 1024, 'the reason is truncated')
    t.match(adviseOnDisks(reports, machineId), /^keep sdb: .*e2fsck -f/)
    t.notMatch(adviseOnDisks(reports, machineId), /erase/)
    const erase = `jangada machine admit ${'a1'.repeat(16)} --erase-disk f0f0f0f0`
    t.match(
      adviseOnDisks(reports.slice(0, 1), machineId),
      `if nobody needs the data on sda: ${erase}`,
    )
    t.equal(adviseOnDisks(describeDisks(diskInput([empty]), undefined), machineId), undefined)
  },
)

t.test('with ownDiskOnly, a machine uses its own disk but prepares no empty one', async (t) => {
  const permission = { ownDiskOnly: true } as const
  t.same(decideDisk(diskInput([empty], { permission })), none)
  t.same(decideDisk(diskInput([empty, labelled('sdb')], { permission })), {
    kind: 'use',
    name: 'sdb',
  })
})

t.test('a disk that appears only after boot is found', async (t) => {
  const start = diskInput([empty], { permission: undefined })
  const known = describeDisks(start, undefined)
  t.equal(findLateDisk(start, known), undefined)
  const withLateDisk = { ...start, disks: [empty, labelled('sdb')] }
  t.equal(findLateDisk(withLateDisk, known), 'sdb')
  const failures = new Map([['sdb', 'cannot be used: e2fsck ended with 4']])
  const damaged = describeDisks({ ...withLateDisk, failures }, undefined)
  t.equal(
    findLateDisk(withLateDisk, damaged),
    undefined,
    'a known damaged disk is not reported as new',
  )
  const foreign = { ...start, disks: [empty, labelled('sdb', { machineId: other })] }
  t.equal(findLateDisk(foreign, known), undefined)
})

t.test('an operator cannot allow a disk that the machine does not have', async (t) => {
  t.same(permissionFor([], undefined), 'it has no disk')
  t.same(permissionFor(describeDisks(diskInput([empty]), undefined), undefined), {})
  t.match(permissionFor(describeDisks(diskInput([empty]), undefined), 'abc'), /no disk with the id/)
})

t.test(
  'if a machine has too many disks to report, the report still includes the usable ones',
  async (t) => {
    const full = Array.from({ length: 24 }, (_, at) => ({
      ...empty,
      name: `sd${at}`,
      signatures: ['zfs_member'],
    }))
    const last = { ...empty, name: 'sdy' }
    const before = describeDisks(diskInput([...full, last]), undefined)
    t.same(
      before.map(({ name }) => name),
      [...full.slice(0, 15), last].map(({ name }) => name),
    )
    t.same(permissionFor(before, undefined), {})
    const prepared = diskInput([...full, labelled('sdx', { machineId: other }), labelled('sdy')])
    t.match(describeDisks(prepared, 'sdy').at(-1), { name: 'sdy', status: 'used' })
    const damaged = { ...prepared, failures: new Map([['sdy', 'cannot be used']]) }
    t.match(adviseOnDisks(describeDisks(damaged, undefined), machineId), /^keep sdy/)
  },
)
