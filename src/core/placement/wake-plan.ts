/**
 * Decides which machines to wake for waiting units. Like Kubernetes' Cluster Autoscaler, it runs the scheduler on a
 * copy of the cluster, and adds the powered-off machines one at a time. A machine is woken only if adding it leaves
 * fewer units waiting.
 */
import type { MachineId, UnitName } from '../../base/ids.ts'
import { forEachYielding } from '../../base/concurrency/parts.ts'
import { withoutLeavingPlacements } from './leaving-placements.ts'
import { obstacleOf } from './constraints/list.ts'
import type { ObstacleCounts, Plan } from './decisions.ts'
import { ObstacleCache } from './index/obstacle-cache.ts'
import { planFrom } from './plan.ts'
import { schedulerStateYielding, type SchedulerState } from './scheduler-state.ts'
import type { MachineState } from './scheduler-view.ts'
import { asWoken, type SchedulerLeavingUnit, type SchedulerUnit, type Snapshot } from './types.ts'

/**
 * The maximum number of machines that one plan wakes. Later plans wake the rest, so a large cluster does not boot all at
 * once.
 */
export const wakesMax = 32
/** The maximum number of machines that one plan tries. Each try examines all waiting units. */
const triesMax = 4 * wakesMax
/**
 * Waiting units with equal rules and needs are of one *kind*. At most this many kinds are checked against the
 * machines.
 */
const kindsMax = 1024

/**
 * Instances that a rate-limited job has not created yet. The job creates them only after its waiting instances are
 * placed.
 */
export interface HeldBackUnits {
  readonly job: string
  /** A waiting instance of the job. The plan assumes that the others have the same rules and needs. */
  readonly like: UnitName
  readonly names: readonly UnitName[]
}

export interface WakeInput {
  /** Machines that were woken a moment ago. They are expected to take units, even if their engines do not answer yet. */
  readonly starting: ReadonlySet<MachineId>
  /** Machines that are off, and cannot be woken now. */
  readonly unreachable: ReadonlySet<MachineId>
  /** These units count as waiting. */
  readonly heldBack: readonly HeldBackUnits[]
}

export interface WakePlan {
  /** The machines to wake, each with the units that no longer wait once it is ready. */
  readonly wakes: readonly { readonly machine: MachineId; readonly units: readonly UnitName[] }[]
  /** Running or starting machines that will get a waiting unit. They are not idle. */
  readonly reserved: ReadonlySet<MachineId>
}

/** No machine is woken for a global unit. `snapshot` must not change until the generator ends. */
export function* wakePlanYielding(
  snapshot: Snapshot,
  { starting, unreachable, heldBack }: WakeInput,
): Generator<undefined, WakePlan> {
  const cluster = yield* schedulerStateYielding(
    withoutDelays(withHeldBackUnits(snapshot, heldBack), starting),
  )
  const unplaced = new Map<UnitName, ObstacleCounts>()
  const state = { cluster, obstacleCache: new ObstacleCache(cluster), unplaced }
  const planAgain = () => planFrom(state, { runStates: new Map(), movesMax: undefined })
  const first = yield* planAgain()
  let waiting = [...unplaced.keys()].filter((name) => !isGlobal(cluster, name))
  const offMachines = [...cluster.machines.values()].filter(
    ({ machine }) => machine.power === 'off' && !unreachable.has(machine.id),
  )
  const candidates = yield* mostUsefulFirst(offMachines, waiting, cluster)
  const wakes: WakePlan['wakes'][number][] = []
  let kinds = yield* kindsOf(waiting, cluster)
  let tries = 0
  for (const candidate of candidates) {
    if (waiting.length === 0 || wakes.length >= wakesMax || tries >= triesMax) break
    if ((yield* countSuitable(kinds, candidate, cluster)) === 0) continue
    tries += 1
    const { machine } = candidate
    cluster.setMachine(asWoken(machine))
    yield* planAgain()
    const units = waiting.filter((name) => !unplaced.has(name))
    if (units.length === 0) {
      cluster.setMachine(machine)
      continue
    }
    wakes.push({ machine: machine.id, units })
    waiting = waiting.filter((name) => unplaced.has(name))
    kinds = yield* kindsOf(waiting, cluster)
  }
  return { wakes, reserved: targetsOf(first, cluster) }
}

const isGlobal = (cluster: SchedulerState, name: UnitName): boolean =>
  cluster.unit(name)?.rules.global === true

const targetsOf = ({ decisions }: Plan, cluster: SchedulerState): Set<MachineId> =>
  new Set(
    decisions
      .filter(({ kind, unit }) => (kind === 'place' || kind === 'move') && !isGlobal(cluster, unit))
      .map(({ machine }) => machine),
  )

function withHeldBackUnits(snapshot: Snapshot, heldBack: readonly HeldBackUnits[]): Snapshot {
  if (heldBack.length === 0) return snapshot
  const units = new Map(snapshot.units.map((unit) => [unit.name, unit]))
  for (const { like, names } of heldBack) {
    const example = units.get(like)
    // Skip a unit with `Group=`: its copies would all join that group, which might then fit on no machine.
    if (example === undefined || example.rules.group !== undefined) continue
    for (const name of names) if (!units.has(name)) units.set(name, { ...example, name })
  }
  return { ...snapshot, units: [...units.values()] }
}

/**
 * Predicts the cluster in a few minutes if no further machine is woken: woken machines are ready, stopping containers
 * have freed their capacity, and no unit waits for its old copy to stop.
 */
const withoutDelays = (snapshot: Snapshot, starting: ReadonlySet<MachineId>): Snapshot => ({
  ...snapshot,
  machines: snapshot.machines.map((machine) => {
    const isStarting = starting.has(machine.id) && machine.status === 'ready' && !machine.power
    return machine.power === 'waking' || isStarting ? asWoken(machine) : machine
  }),
  placements: withoutLeavingPlacements(snapshot).placements.map(
    ({ fence: _fence, ...placement }) => placement,
  ),
  leaving: reservationsOfDisplaced(snapshot),
})

/** A displaced container is not stopping: it keeps its capacity until it is replaced. */
function reservationsOfDisplaced({ placements, leaving = [] }: Snapshot): SchedulerLeavingUnit[] {
  const keys = new Set(
    placements.flatMap(({ unit, machine, displaced }) => (displaced ? `${machine}/${unit}` : [])),
  )
  return leaving.filter(({ unit, machine }) => keys.has(`${machine}/${unit}`))
}

/**
 * Machines that can run more of the waiting units come first. If one unit requires a particular machine, that machine
 * can often take the other units too. In a tie, larger machines come first, so that fewer are woken.
 */
function* mostUsefulFirst(
  offMachines: readonly MachineState[],
  waiting: readonly UnitName[],
  cluster: SchedulerState,
): Generator<undefined, MachineState[]> {
  const kinds = yield* kindsOf(waiting, cluster)
  const scored: { state: MachineState; suitable: number }[] = []
  for (const state of offMachines) {
    scored.push({ state, suitable: yield* countSuitable(kinds, state, cluster) })
  }
  return scored
    .filter(({ suitable }) => suitable > 0)
    .toSorted(({ state: { machine: a }, suitable }, { state: { machine: b }, suitable: other }) => {
      const larger =
        b.capacity.memoryBytes - a.capacity.memoryBytes || b.capacity.nanoCpus - a.capacity.nanoCpus
      return other - suitable || larger || (a.id < b.id ? -1 : 1)
    })
    .map(({ state }) => state)
}

interface Kind {
  readonly example: SchedulerUnit
  count: number
}

function* kindsOf(
  waiting: readonly UnitName[],
  cluster: SchedulerState,
): Generator<undefined, Kind[]> {
  const kinds = new Map<string, Kind>()
  yield* forEachYielding(waiting, (name) => {
    const example = cluster.unit(name)
    if (example === undefined) return
    const { rules, needs, crashes, excludedByJob } = example
    const machines = [...cluster.machinesOf(name)]
    const key = JSON.stringify([rules, needs, crashes?.hold, excludedByJob, machines])
    const known = kinds.get(key)
    if (known !== undefined) known.count += 1
    else if (kinds.size < kindsMax) kinds.set(key, { example, count: 1 })
  })
  return [...kinds.values()]
}

/** Counts the waiting units that fit the machine. Each unit is checked alone, so they might not all fit together. */
function* countSuitable(
  kinds: readonly Kind[],
  state: MachineState,
  cluster: SchedulerState,
): Generator<undefined, number> {
  const woken = { ...state, machine: asWoken(state.machine) }
  let suitable = 0
  yield* forEachYielding(kinds, ({ example, count }) => {
    if (obstacleOf(example, woken, cluster) === undefined) suitable += count
  })
  yield undefined
  return suitable
}
