/** Converts single records into the machines, units and placements that the scheduler knows. */
import { machineId, unitName } from '../../base/ids.ts'
import type { ConditionType, MachineRecord } from '../../core/records/schemas/machine.ts'
import type { CrashRecord, PlacementRecord, UnitRecord } from '../../core/records/schemas/unit.ts'
import { crashesOf } from '../../core/placement/constraints/crash-loop.ts'
import { defaultPlacementRules } from '../../base/units/placement-rules.ts'
import { needsOfEndedUnit, noNeeds } from '../../base/units/resources.ts'
import type {
  Crashes,
  SchedulerMachine,
  SchedulerPlacement,
  SchedulerUnit,
} from '../../core/placement/types.ts'
import { capacityOf } from '../../core/units/capacity.ts'
import { pointerOn } from '../../base/units/services.ts'

export interface PlacementContext {
  /** The unit's record; undefined for an unknown unit. */
  readonly unitRecord: Pick<UnitRecord, 'hash' | 'ended' | 'behind' | 'turn'> | undefined
  /** The unit must never run twice. */
  readonly usesFencing: boolean
  /** The unit's container on the placement's machine has certainly stopped. */
  readonly hasStopped: boolean
  /**
   * The unit is waiting to start on a machine that cannot start containers. It moves if another machine may run
   * it.
   */
  readonly isStuck: boolean
  /** See `SchedulerPlacement.isDisplaceable`. */
  readonly isDisplaceable: boolean
  /** The machine's labels rule the unit out, and its container may wait there for a replacement. */
  readonly lacksLabel: boolean
  readonly wallMs: number
}

export function toSchedulerPlacement(
  {
    unit,
    machine,
    fence,
    moving,
    needs,
    hash,
    displaced,
    ended: endedInPlacement,
  }: PlacementRecord,
  {
    unitRecord,
    usesFencing,
    hasStopped,
    isStuck,
    isDisplaceable,
    lacksLabel,
    wallMs,
  }: PlacementContext,
): SchedulerPlacement {
  // The placement still records that the unit has ended, but an operator has started the unit again. An ended
  // unit reserves nothing, so the unit needs capacity again.
  const isStartedAgain = endedInPlacement !== undefined && unitRecord?.ended === undefined
  const hasChanged =
    unitRecord !== undefined &&
    (pointerOn(unitRecord, machine).hash !== hash ||
      isStartedAgain ||
      displaced === true ||
      lacksLabel)
  const mayMove = isDisplaceable && unitRecord?.turn?.mayMove === true && unitRecord.hash !== hash
  const shouldMove = isStuck || (moving !== undefined && moving.untilMs > wallMs)
  const isMoving = shouldMove && unitRecord?.ended === undefined
  const placement = {
    unit: unitName(unit),
    machine: machineId(machine),
    ...(isMoving && { isMoving }),
    ...(hasChanged && { previousNeeds: needs ?? noNeeds }),
    ...(hasChanged && isDisplaceable && { isDisplaceable }),
    ...(mayMove && { mayMove }),
  }
  if (fence === undefined && !usesFencing) return placement
  const isLeaving = fence?.leaving === true
  return { ...placement, fence: { isLeaving, hasStopped } }
}

/** Adds what the records know about a unit beyond its file: its failures, and where it has ended. */
export function withHistory(
  unit: SchedulerUnit,
  { hash, ended, failedOn, excludedMachines }: UnitRecord,
  crash: CrashRecord | undefined,
  wallMs: number,
): SchedulerUnit {
  const crashes = crashesOf(crash, hash, wallMs) ?? failedAttemptOn(failedOn)
  if (crashes === undefined && ended === undefined && excludedMachines === undefined) return unit
  return {
    ...unit,
    ...(crashes && { crashes }),
    ...(excludedMachines && { excludedByJob: excludedMachines.map(machineId) }),
    ...(ended && { endedOnMachine: machineId(ended.machine), needs: needsOfEndedUnit(unit.needs) }),
    ...(ended && unit.isJobInstance && { rules: rulesOfEndedInstance(unit, ended.machine) }),
  }
}

const failedAttemptOn = (machine: string | undefined): Crashes | undefined =>
  machine === undefined ? undefined : { hold: 'none', failedOn: new Map([[machineId(machine), 1]]) }

/** Pins an ended job instance to the machine that has its result. Of the unit file's rules, only fencing still applies. */
const rulesOfEndedInstance = (
  { rules: { fencing, fencingTimeoutMs, fencingGraceMs } }: SchedulerUnit,
  machine: string,
): SchedulerUnit['rules'] => ({
  ...defaultPlacementRules,
  fencing,
  fencingTimeoutMs,
  fencingGraceMs,
  machineId: machine,
})

/** The fields of a drain that limit its time. */
export type DrainDeadline = 'deadlineMs' | 'jobsDeadlineMs'

/** `drainLeftMs`: the time until a deadline of the machine's drain. */
export function toSchedulerMachine(
  record: MachineRecord,
  drainLeftMs: (deadline: DrainDeadline) => number,
): SchedulerMachine {
  const { id, metadata, status, drain, power } = record
  // Only a power-off by an operator drains the machine. An idle machine that is about to be switched off is not
  // drained: it stays on if a unit has just arrived there.
  const isDrainedForPowerOff = status === 'ready' && power?.cause === 'operator'
  const drainForPower = isDrainedForPowerOff ? 'replacing' : 'none'
  return {
    id: machineId(id),
    metadata,
    status: status === 'ready' ? 'ready' : 'lost',
    drain:
      drain === undefined ? drainForPower : drainLeftMs('deadlineMs') <= 0 ? 'now' : 'replacing',
    ...(drainLeftMs('jobsDeadlineMs') <= 0 && { movesJobInstances: true }),
    ...(power && {
      power: status === 'ready' ? 'switchingOff' : power.state === 'waking' ? 'waking' : 'off',
    }),
    capacity: capacityOf(record),
    architecture: record.architecture,
    ...(record.hasSystemd && { hasSystemd: true }),
    ...(record.devices && { devices: record.devices }),
    ...conditionsOf(record),
  }
}

function conditionsOf({
  conditions = [],
}: MachineRecord): Pick<
  SchedulerMachine,
  'engineDown' | 'readonlyFilesystem' | 'lastResortConditions'
> {
  // Only problems are recorded: a record with `EngineReady` means that the engine is not ready.
  const hasProblem = (type: ConditionType): boolean => conditions.some((each) => each.type === type)
  const lastResortConditions = lastResortConditionTypes.filter(hasProblem)
  return {
    ...(hasProblem('EngineReady') && { engineDown: true }),
    ...(hasProblem('ReadonlyFilesystem') && { readonlyFilesystem: true }),
    ...(lastResortConditions.length > 0 && { lastResortConditions }),
  }
}

/** A machine with one of these conditions gets a unit only if no other machine may run that unit. */
const lastResortConditionTypes = [
  'DiskPressure',
  'InodePressure',
  'MemoryPressure',
  'PIDPressure',
  'OpenFilesPressure',
  'ConntrackPressure',
  'NetworkUnavailable',
  'EngineUnsupported',
  'MountMissing',
  'PoolUnwritable',
  'Flapping',
] as const
