/** Finds the units that must leave a machine before an upgrade reboots it, and the units that cannot move. */
import { architectures } from '../../base/machines/architecture.ts'
import { isActive, isActiveAndHealthy } from '../../base/units/run.ts'
import { Availability } from '../../core/placement/availability.ts'
import { Explainer, withoutFaults } from '../../core/placement/explain.ts'
import { schedulerStateYielding } from '../../core/placement/scheduler-state.ts'
import type { SchedulerUnit, Snapshot } from '../../core/placement/types.ts'
import type { UnitRecord } from '../../core/records/schemas/unit.ts'
import { movesUnaided, mustMoveBeforeReboot } from '../../core/upgrade/image-machines.ts'
import type { Clock } from '../../ports/clock.ts'
import { TimeSlices } from '../../ports/time-slices.ts'
import { type ClusterRecords, snapshotOf } from './cluster-records.ts'
import { unitFileOf } from './unit-files.ts'

/** `findUnmovableUnits` examines at most this many units, because it compares each unit with all machines. */
const examinedUnitsMax = 1000

interface DrainOptions {
  readonly clock: Clock
  /** The drain still gives job instances time to finish on the machine. */
  readonly waitsForJobs: boolean
  /** A unit that no other machine can run now counts as unmovable. */
  readonly mayStopUnits: boolean
}

/**
 * Why the machine is not ready for its reboot. Undefined when it is ready, that is, when only unmovable units remain,
 * and their `MinAvailable=` lets them stop.
 */
export async function findDrainObstacle(
  records: ClusterRecords,
  { id, name }: { readonly id: string; readonly name: string },
  { clock, waitsForJobs, mayStopUnits }: DrainOptions,
): Promise<string | undefined> {
  const placements = records.placements.filter(({ value }) => value.machine === id)
  const placed = new Set(placements.map(({ value }) => value.unit))
  const stopping = records.states
    .values()
    .find(
      (state) =>
        state.machine === id &&
        !placed.has(state.unit) &&
        (isActive(state) || state.run.state === 'stopping'),
    )
  if (stopping !== undefined) return `${stopping.unit} is stopping on ${name}`
  const unitWithUnstoredResult = placed.values().find((each) => {
    const unit = records.units.get(each)
    return unit?.ended !== undefined && isJobInstance(unit)
  })
  if (unitWithUnstoredResult !== undefined)
    return `the result of ${unitWithUnstoredResult} on ${name} is not stored yet`
  const candidates = [...placed].filter((each) => {
    const unit = records.units.get(each)
    return isMovedByDrain(unit) && unit.desired === 'launched'
  })
  if (candidates.length === 0) return undefined
  const instance = candidates.find((unit) => waitsForJobs && isJobInstance(records.units.get(unit)))
  if (instance !== undefined) return `${instance} has not finished on ${name} yet`
  const snapshot = await snapshotOf(records, clock)
  const mustMove = await createMoveCheck(snapshot, clock)
  const explain = mayStopUnits ? await createExplainer(snapshot, clock) : undefined
  for (const unit of candidates) {
    if (!(await mustMove(unit, id))) continue
    const others = (await explain?.(unit))?.filter(({ machine }) => machine !== id)
    if (others === undefined || movesUnaided(others))
      return `${unit} has not moved away from ${name} yet (see "jangada why ${unit}")`
  }
  const needed = await findNeededUnit(records, snapshot, id, clock)
  return (
    needed &&
    `${needed.name} cannot move, and the reboot of ${name} would break its MinAvailable=${needed.rules.minAvailable} (start another instance, or stop this one)`
  )
}

/** A unit that runs on `machine`, and has too few instances on other machines for its `MinAvailable=`. */
async function findNeededUnit(
  { states }: ClusterRecords,
  snapshot: Snapshot,
  machine: string,
  clock: Clock,
): Promise<SchedulerUnit | undefined> {
  const isActiveAt = (key: string): boolean => {
    const state = states.get(key)
    return state !== undefined && isActive(state)
  }
  const guarded = snapshot.units.filter(
    ({ name, rules }) => rules.minAvailable > 0 && isActiveAt(`${machine}/${name}`),
  )
  if (guarded.length === 0) return undefined
  const duringReboot = snapshot.placements.map((each) => {
    const key = `${each.machine}/${each.unit}`
    return [key, each.machine !== machine && isActiveAt(key)] as const
  })
  const cluster = await new TimeSlices(clock).runToEnd(schedulerStateYielding(snapshot))
  const availability = new Availability(cluster, new Map(duringReboot))
  return guarded.find((unit) => !availability.canSpare(unit))
}

/** Keyed by machine: the units that no other machine may run. Leaves out global units and instances of jobs. */
export async function findUnmovableUnits(
  records: ClusterRecords,
  machines: ReadonlySet<string>,
  clock: Clock,
): Promise<ReadonlyMap<string, readonly string[]>> {
  const mustMove = await createMoveCheck(await snapshotOf(records, clock), clock)
  const candidates = records.placements.filter(({ value }) => {
    const unit = records.units.get(value.unit)
    return (
      machines.has(value.machine) &&
      isMovedByDrain(unit) &&
      !isJobInstance(unit) &&
      hasPlacementConstraints(unit)
    )
  })
  const found = new Map<string, readonly string[]>()
  for (const {
    value: { unit, machine },
  } of candidates.slice(0, examinedUnitsMax)) {
    if (!(await mustMove(unit, machine))) found.set(machine, [...(found.get(machine) ?? []), unit])
  }
  const placed = Map.groupBy(records.placements, ({ value }) => value.machine)
  const slices = new TimeSlices(clock)
  for (const [machine, units] of found) {
    if (slices.isSliceOver) await slices.yieldToEventLoop()
    const neighbours = (placed.get(machine) ?? []).map(({ value }) => value.unit)
    found.set(machine, withFollowers(records, units, neighbours))
  }
  return found
}

/** Adds the `neighbours` that `MachineOf=` binds to one of `units`, directly or through another unit. */
function withFollowers(
  records: ClusterRecords,
  units: readonly string[],
  neighbours: readonly string[],
): readonly string[] {
  const bonds = neighbours.flatMap((follower) => {
    const unit = records.units.get(follower)
    if (!isMovedByDrain(unit) || isJobInstance(unit)) return []
    return (unitFileOf(unit).rules?.machineOf ?? []).map((followed) => ({ followed, follower }))
  })
  const bondsTo = Map.groupBy(bonds, ({ followed }) => followed)
  const all = new Set(units)
  // The loop also visits the units that it adds.
  for (const unit of all) {
    for (const { follower } of bondsTo.get(unit) ?? []) all.add(follower)
  }
  return [...all]
}

/** The units that are healthy on the machine, and are meant to keep running. */
export const healthyUnitsOn = (records: ClusterRecords, machine: string): string[] =>
  records.placements.flatMap(({ value }) =>
    value.machine === machine &&
    isLasting(records.units.get(value.unit)) &&
    isHealthy(records, value)
      ? value.unit
      : [],
  )

/** One of `units` that should run, and is not healthy. A global unit counts on `machine`, and any other wherever it is. */
export async function findUnhealthyUnit(
  records: ClusterRecords,
  units: readonly string[],
  machine: string,
  clock: Clock,
): Promise<string | undefined> {
  const placements = Map.groupBy(
    records.placements.map(({ value }) => value),
    ({ unit }) => unit,
  )
  let explain: Explain | undefined
  for (const name of units) {
    const unit = records.units.get(name)
    if (!isLasting(unit)) continue
    const { isGlobal } = unitFileOf(unit)
    const placed = (placements.get(name) ?? []).filter(
      (each) => !isGlobal || each.machine === machine,
    )
    if (placed.some((each) => isHealthy(records, each))) continue
    if (!isGlobal || placed.length > 0) return name
    // The global unit either waits for the end of the drain or of a fault, or no longer belongs on the machine.
    explain ??= await createExplainer(withoutFaults(await snapshotOf(records, clock)), clock)
    const here = (await explain(name)).find((each) => each.machine === machine)
    if (here?.verdict === 'possible') return name
  }
  return undefined
}

function isHealthy(
  { states }: ClusterRecords,
  { machine, unit }: { readonly machine: string; readonly unit: string },
): boolean {
  const state = states.get(`${machine}/${unit}`)
  return state !== undefined && isActiveAndHealthy(state)
}

const isLasting = (unit: UnitRecord | undefined): unit is UnitRecord =>
  unit?.desired === 'launched' && unit.ended === undefined && !isJobInstance(unit)

export const isMovedByDrain = (unit: UnitRecord | undefined): unit is UnitRecord =>
  unit !== undefined && unit.ended === undefined && !unitFileOf(unit).isGlobal

export const isJobInstance = (unit: UnitRecord | undefined): boolean =>
  unit !== undefined && unitFileOf(unit).job !== undefined

/** Whether the unit's file restricts which machines may run it. */
function hasPlacementConstraints(unit: UnitRecord): boolean {
  const { rules, needs } = unitFileOf(unit)
  if (rules === undefined || rules.machineOf.length > 0) return false
  const lists = [rules.conflicts, Object.keys(rules.metadata), needs.ports, needs.volumes ?? []]
  return (
    rules.machineId !== undefined ||
    rules.excludedMachineIds.length + rules.excludedMetadata.length > 0 ||
    rules.group !== undefined ||
    (rules.architectures ?? unit.imageArchitectures ?? architectures).length <
      architectures.length ||
    rules.maxPerMachine !== undefined ||
    needs.devices !== undefined ||
    lists.some(({ length }) => length > 0)
  )
}

async function createMoveCheck(
  current: Snapshot,
  clock: Clock,
): Promise<(unit: string, machine: string) => Promise<boolean>> {
  // Ignore temporary faults, such as lost machines and crash loops. Otherwise a fault could make a unit seem
  // unmovable, and the reboot would stop its only healthy copy. With faults ignored, the upgrade waits until an
  // operator fixes the fault.
  const explain = await createExplainer(withoutFaults(current), clock)
  return async (unit, machine) =>
    mustMoveBeforeReboot((await explain(unit)).filter((each) => each.machine !== machine))
}

type Explain = (unit: string) => Promise<ReturnType<Explainer['why']>>

async function createExplainer(snapshot: Snapshot, clock: Clock): Promise<Explain> {
  const slices = new TimeSlices(clock)
  const explainer = await slices.runToEnd(Explainer.fromSnapshotYielding(snapshot))
  const units = new Map(snapshot.units.map((unit) => [unit.name as string, unit]))
  return async (name) => {
    if (slices.isSliceOver) await slices.yieldToEventLoop()
    const unit = units.get(name)
    return unit === undefined ? [] : explainer.why(unit)
  }
}
