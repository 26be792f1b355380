/** Finds out which instances run and are ready, and whose measurements an autoscaler may use. */
import { inParts } from '../../../base/parts.ts'
import type { Sample, UsageGoal } from '../../../core/autoscale/formula.ts'
import { finestStepMs } from '../../../core/metrics/series.ts'
import { machines, placements, states } from '../../../core/records/keyspace.ts'
import type { UnitStateRecord } from '../../../core/records/schemas.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import { slicedReader } from '../../cluster-state/cluster-records.ts'
import { listAll } from '../../cluster-state/follow.ts'
import { readLocalRecord } from '../../cluster-state/record-access.ts'
import type { LatestUsage } from '../../metrics/history-keeper.ts'
import type { StoreContext } from '../context.ts'

/**
 * A rate covers one step, its report waits up to a step for the next frame, and a frame is the latest for a step. So
 * after three steps, the rate no longer includes the work of starting.
 */
const warmUpMs = 3 * finestStepMs
/** All autoscalers share one list of the placements for this long. */
const placementsFreshMs = 5000

/** Reads the states of units by their names. The store has them by machine. */
export class RunningStates {
  readonly #context: StoreContext
  #placed: { readonly atMs: number; readonly machines: Promise<Map<string, string[]>> } | undefined

  constructor(context: StoreContext) {
    this.#context = context
  }

  /** For each unit, its state on a ready machine where it is placed and active, and has ended its start. */
  async read(units: readonly string[]): Promise<readonly (UnitStateRecord | undefined)[]> {
    const nowMs = this.#context.clock.monotonicMs()
    if (this.#placed === undefined || nowMs - this.#placed.atMs >= placementsFreshMs) {
      this.#placed = { atMs: nowMs, machines: this.#listPlacements() }
    }
    const machinesByUnit = await this.#placed.machines
    const store = slicedReader(this.#context)
    const found: (UnitStateRecord | undefined)[] = []
    for (const unit of units) {
      let running: UnitStateRecord | undefined
      for (const id of machinesByUnit.get(unit) ?? []) {
        const state = (await readLocalRecord(store, states, id, unit))?.value
        if (state === undefined || !isRunning(state)) continue
        if ((await readLocalRecord(store, machines, id))?.value.status === 'ready') running = state
      }
      found.push(running)
    }
    return found
  }

  async #listPlacements(): Promise<Map<string, string[]>> {
    const store = slicedReader(this.#context)
    const { items } = await listAll(store, placements.range, 'local', { keysOnly: true })
    const machinesByUnit = new Map<string, string[]>()
    const add = ({ key }: { readonly key: string }): void => {
      const [machine, unit] = placements.partsOf(key)
      machinesByUnit.set(unit, [...(machinesByUnit.get(unit) ?? []), machine])
    }
    await new TimeSlices(this.#context.clock).runToEnd(inParts(items, add))
    return machinesByUnit
  }
}

/** An unhealthy container counts, because overload may be the cause. So does an old one that waits for its update. */
const isRunning = ({ active, sub, health, containerId }: UnitStateRecord): boolean =>
  health !== 'starting' &&
  (active === 'active' || (containerId !== '' && (sub === 'waiting' || sub === 'pulling')))

/** Remembers since when the containers of one autoscaler run, on the leader's monotonic clock. */
export class WarmUp {
  /** By container. Undefined before the first round. */
  #sinceMs: ReadonlyMap<string, number> | undefined

  /** Returns the ids of the containers whose start no longer shows in their use of processors. */
  observe(
    running: readonly UnitStateRecord[],
    { nowMs, wallMs }: { readonly nowMs: number; readonly wallMs: number },
  ): ReadonlySet<string> {
    const known = this.#sinceMs
    // Only the first round trusts the clocks of other machines. A wrong one costs at most one warm-up.
    const firstSeenMs = ({ sinceMs }: UnitStateRecord): number =>
      known === undefined ? nowMs - Math.max(0, wallMs - sinceMs) : nowMs
    const entries = running.map(
      (state) => [state.containerId, known?.get(state.containerId) ?? firstSeenMs(state)] as const,
    )
    this.#sinceMs = new Map(entries)
    return new Set(entries.flatMap(([id, sinceMs]) => (nowMs - sinceMs >= warmUpMs ? id : [])))
  }
}

export function sampleOf(
  metric: UsageGoal['metric'],
  state: UnitStateRecord | undefined,
  { usage, warm }: { readonly usage: LatestUsage | undefined; readonly warm: ReadonlySet<string> },
): Sample {
  if (state === undefined) return 'pending'
  if (metric === 'memory') return usage?.memoryBytes ?? 'missing'
  return warm.has(state.containerId) ? (usage?.cpuCores ?? 'missing') : 'missing'
}
