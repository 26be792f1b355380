import t from 'tap'
import {
  hasRoomForContainer,
  updateDiskPressure,
  initialDiskState,
} from '../../../src/core/conditions/disk-pressure.ts'
import {
  initialKernelResourcesState,
  updateKernelResources,
} from '../../../src/core/conditions/kernel-resources.ts'
import {
  updateMemoryPressure,
  memoryThreshold,
  initialMemoryState,
  stallThreshold,
} from '../../../src/core/conditions/memory-pressure.ts'

t.test(
  'pressure on bytes or inodes begins at the limit, and ends only well below it',
  async (t) => {
    let disk = initialDiskState('engine', [])
    const update = (bytesPercent: number, inodesPercent: number): string[] => {
      disk = updateDiskPressure(
        disk,
        { path: '/var/lib/docker', bytesPercent, inodesPercent },
        0,
        'n1',
      )
      return disk.conditions.map(({ type }) => type)
    }
    t.same(update(94, 94), [])
    t.same(update(4, 97), ['InodePressure'])
    const [first] = disk.conditions
    t.match(first, {
      message: /97 % of the inodes at \/var\/lib\/docker on n1/,
      remedy: /du --inodes/,
    })
    t.same(update(96, 92), ['DiskPressure', 'InodePressure'])
    t.equal(disk.conditions[1], first, 'new figures do not change the condition')
    t.same(update(91, 89), ['DiskPressure'])
    t.same(update(89, 89), [])
  },
)

t.test(
  'memory pressure is reported when little memory is available, or when processes stall on memory',
  async (t) => {
    let memory = initialMemoryState([])
    const update = (availablePercent: number, stalledPercent: number | undefined, atMs: number) => {
      const use = { totalBytes: 100, availableBytes: availablePercent, stalledPercent }
      memory = updateMemoryPressure(memory, use, atMs, 'n1')
      return memory.condition?.reason
    }
    const { beginsAfterMs, endsAfterMs } = memoryThreshold
    t.equal(update(3, undefined, 0), undefined)
    t.equal(
      update(20, undefined, beginsAfterMs - 1),
      undefined,
      'memory was short only for a moment',
    )
    t.equal(update(3, undefined, 100_000), undefined)
    t.equal(update(3, undefined, 100_000 + beginsAfterMs), 'LowMemory')
    t.equal(update(7, undefined, 200_000), 'LowMemory', 'between the limits nothing changes')
    t.equal(update(20, undefined, 300_000), 'LowMemory')
    t.equal(update(20, undefined, 300_000 + endsAfterMs), undefined)
    t.equal(update(40, 60, 500_000), undefined)
    t.equal(update(40, 60, 500_000 + stallThreshold.beginsAfterMs), 'MemoryStalls')
  },
)

t.test('a full /run is disk pressure, and a restart tells it from a full disk', async (t) => {
  const full = [{ kind: 'run-directory', used: 100, max: 100 }] as const
  let run = initialKernelResourcesState([])
  for (const nowMs of [0, 10_000]) run = updateKernelResources(run, full, nowMs, 'n1')
  t.match(run.conditions, [{ type: 'DiskPressure' }])
  const use = { path: '/', bytesPercent: 99, inodesPercent: 0 }
  const disk = updateDiskPressure(initialDiskState('engine', []), use, 0, 'n1')
  const known = [...disk.conditions, ...run.conditions]
  t.same(initialKernelResourcesState(known).conditions, run.conditions)
  t.same(initialDiskState('engine', known).conditions, disk.conditions)
})

t.test(
  'the engine has room for a container in the blocks that are reserved for root',
  async (t) => {
    const full = { freeBytes: 0, totalInodes: 0, freeInodes: 0 }
    t.notOk(hasRoomForContainer(full))
    t.ok(hasRoomForContainer({ ...full, reservedBytes: 2 ** 30 }))
  },
)
