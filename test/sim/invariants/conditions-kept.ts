/**
 * A machine's condition does not end while its cause lasts. So neither a restart of the node nor a change of the leader
 * ends a condition, or resolves its alert.
 */
import { fillingThreshold } from '../../../src/core/conditions/disk-filling-up.ts'
import { diskThreshold } from '../../../src/core/conditions/disk-pressure.ts'
import { usageThreshold } from '../../../src/core/conditions/kernel-resources.ts'
import { memoryThreshold } from '../../../src/core/conditions/memory-pressure.ts'
import { overloadOf, overloadThreshold } from '../../../src/core/conditions/overloaded.ts'
import type { SimulatedCluster } from '../cluster.ts'
import type { SimulatedMachine } from '../machine.ts'
import { assertHolds, type Invariant } from './invariant.ts'

/** A younger condition may come from a heartbeat that was on its way while its cause paused or its node restarted. */
const settledAfterMs = 5000

const bytesPercent = ({ engine: { imageStore } }: SimulatedMachine): number =>
  (100 * imageStore.otherBytes) / imageStore.totalBytes

/** For each type of condition, whether its cause certainly lasts. */
const causes: Readonly<Record<string, (machine: SimulatedMachine) => boolean>> = {
  EngineReady: ({ engine }) => !engine.isWorking,
  ReadonlyFilesystem: ({ engine }) => engine.imageStore.isReadOnly,
  DiskFillingUp: (machine) => bytesPercent(machine) >= fillingThreshold.endsBelow,
  DiskPressure: (machine) => bytesPercent(machine) >= diskThreshold.endsBelow,
  InodePressure: ({ engine: { imageStore } }) =>
    (100 * imageStore.otherInodes) / imageStore.totalInodes >= diskThreshold.endsBelow,
  MemoryPressure: ({ memory }) =>
    100 * (1 - memory.availableBytes / memory.totalBytes) >= memoryThreshold.endsBelow,
  PIDPressure: ({ kernelResources }) =>
    kernelResources.some(
      ({ kind, used, max }) =>
        kind === 'processes' && (100 * used) / max >= usageThreshold.endsBelow,
    ),
  Overloaded: ({ pressure }) => overloadOf(pressure) >= overloadThreshold.endsBelow,
  NetworkUnavailable: ({ hasEngineRules }) => !hasEngineRules,
}

interface Recorded {
  readonly machine: SimulatedMachine
  readonly type: string
  readonly sinceMs: number
  mayEnd: boolean
}

export function conditionsKept({ machines, records, time }: SimulatedCluster): Invariant {
  const name = 'conditions kept'
  const recorded = new Map<string, Recorded>()
  const checkCauses = (): void => {
    for (const each of recorded.values()) each.mayEnd ||= causes[each.type]?.(each.machine) !== true
  }
  return {
    name,
    always: checkCauses,
    revision: () => {
      checkCauses()
      for (const [key, { machine, type, sinceMs, mayEnd }] of recorded) {
        const record = records.machines.values.find(({ id }) => id === machine.id)
        const types = new Set(record?.conditions?.map((each) => each.type))
        if (types.has(type)) continue
        recorded.delete(key)
        if (record === undefined || time.nowMs - sinceMs < settledAfterMs) continue
        const hasWorsened =
          type === 'DiskFillingUp' && (types.has('DiskPressure') || types.has('InodePressure'))
        assertHolds(mayEnd || hasWorsened, name, `${type} of ${machine.name} ends before its cause`)
      }
      for (const { id, conditions = [] } of records.machines.values) {
        for (const { type } of conditions) {
          const machine = machines.find((each) => each.id === id)
          const key = `${id} ${type}`
          if (machine === undefined || recorded.has(key)) continue
          recorded.set(key, { machine, type, sinceMs: time.nowMs, mayEnd: false })
        }
      }
    },
  }
}
