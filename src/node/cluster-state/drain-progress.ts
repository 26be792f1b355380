/** Finds the units that must leave a machine before an upgrade reboots it, and the units that cannot move. */
import { architectures } from '../../base/machines/architecture.ts'
import { isActive, isActiveAndHealthy } from '../../base/units/run.ts'
import { Availability } from '../../core/placement/availability.ts'
import { Explainer, withoutFaults } from '../../core/placement/explain.ts'
import { schedulerStateYielding } from '../../core/placement/scheduler-state.ts'
import type { SchedulerUnit, Snapshot } from '../../core/placement/types.ts'
import type { UnitRecord } from '../../core/records/schemas/unit.ts'
import { mustMoveBeforeReboot } from '../../core/upgrade/image-machines.ts'
import type { Clock } from '../../ports/clock.ts'
import { TimeSlices } from '../../ports/time-slices.ts'
import { type ClusterRecords, snapshotOf } from './cluster-records.ts'
import { unitFileOf } from './unit-files.ts'

/** `findUnmovableUnits` examines at most this many units, because it compares each unit with all machines. */
const examinedUnitsMax = 1000

/**
 * Why the machine is not ready for its reboot. Undefined when it is ready, that is, when only unmovable units remain,
 * and their `MinAvailable=` lets them stop. `waitsForJobs` is true while the drain still gives job instances time to finish on the machine.
 */
export async function findDrainObstacle(
  records: ClusterRecords,
  { id, name }: { readonly id: string; readonly name: string },
  { clock, waitsForJobs }: { readonly clock: Clock; readonly waitsForJobs: boolean },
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
  for (const unit of candidates) {
    if (await mustMove(unit, id))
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

/**
 * Keyed by machine: the units that no other machine may run. Leaves out global units, instances of jobs, and units
 * with `MachineOf=`.
 */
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
  return found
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
export function findUnhealthyUnit(
  records: ClusterRecords,
  units: readonly string[],
  machine: string,
): string | undefined {
  const placements = Map.groupBy(records.placements, ({ value }) => value.unit)
  return units.find((name) => {
    const unit = records.units.get(name)
    if (!isLasting(unit)) return false
    if (unitFileOf(unit).isGlobal) return !isHealthy(records, { machine, unit: name })
    return !placements.get(name)?.some(({ value }) => isHealthy(records, value))
  })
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

const isMovedByDrain = (unit: UnitRecord | undefined): unit is UnitRecord =>
  unit !== undefined && unit.ended === undefined && !unitFileOf(unit).isGlobal

const isJobInstance = (unit: UnitRecord | undefined): boolean =>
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
  const slices = new TimeSlices(clock)
  // Ignore temporary faults, such as lost machines and crash loops. Otherwise a fault could make a unit seem
  // unmovable, and the reboot would stop its only healthy copy. With faults ignored, the upgrade waits until an
  // operator fixes the fault.
  const snapshot = withoutFaults(current)
  const explainer = await slices.runToEnd(Explainer.fromSnapshotYielding(snapshot))
  const units = new Map(snapshot.units.map((unit) => [unit.name as string, unit]))
  return async (name, machine) => {
    if (slices.isSliceOver) await slices.yieldToEventLoop()
    const unit = units.get(name)
    if (unit === undefined) return false
    return mustMoveBeforeReboot(explainer.why(unit).filter((each) => each.machine !== machine))
  }
}
