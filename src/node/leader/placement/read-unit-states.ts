/** Reads the unit states (as reported by agents) that the scheduler's next plan depends on. */
import {
  checkResultOf,
  hasCompleted,
  hasFailed,
  hasFailedPull,
  hasHealthyContainer,
  hasRunningContainer,
  isActivating,
  isActive,
  isWaitingFor,
  remainsAfterExit,
  waitsForOperator,
  waitsForRestart,
} from '../../../base/units/run.ts'
import { generationOf, states } from '../../../core/records/keyspace.ts'
import type { Stored } from '../../../core/records/record.ts'
import type { PlacementRecord, UnitStateRecord } from '../../../core/records/schemas/unit.ts'
import type { Displacement } from '../../../core/placement/types.ts'
import type { TimeSlices } from '../../../ports/time-slices.ts'
import { hasReplacedOldFile } from '../../cluster-state/left-machines.ts'
import { readLocalRecord, type RecordReader } from '../../cluster-state/record-access.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'
import { readUnit } from '../../cluster-state/units.ts'

export interface PlacementState {
  /**
   * The placement as it was when its unit state was read. If the placement changes later, the state is ignored.
   */
  readonly placement: Stored<PlacementRecord>
  /**
   * The unit runs, has completed its work, or has the desired state `loaded`. For a unit that was told to stop, true
   * means that it has stopped.
   */
  readonly isInDesiredState: boolean
  /** The unit does not run on the machine, and will not start there soon. */
  readonly isDown: boolean
  /** See `SchedulerPlacement.hasStarted`. */
  readonly hasStarted?: boolean
  /** Only a running container says whether it has a volume. */
  readonly runsWithoutVolume?: boolean
  /** See `hasReplacedOldFile`. */
  readonly isOldFileGone: boolean
  /**
   * The unit should run but waits to start: it has no running container, and had none when its engine last
   * answered.
   */
  readonly isWaiting: boolean
  /** The agent has reported on this placement, possibly before a reboot. */
  readonly isReported?: boolean
  /** The progress of the move. Undefined unless the placement is displaced. */
  readonly displacement?: Displacement | undefined
}

export async function readUnitStates(
  placements: readonly Stored<PlacementRecord>[],
  store: RecordReader,
  slices: TimeSlices,
): Promise<readonly PlacementState[]> {
  const reported: (UnitStateRecord | undefined)[] = []
  const statesByUnit = new Map<string, (UnitStateRecord | undefined)[]>()
  for (const placement of placements) {
    const state = await stateOf(store, placement)
    const ofUnit = statesByUnit.get(placement.value.unit) ?? []
    statesByUnit.set(placement.value.unit, ofUnit)
    ofUnit.push(state)
    reported.push(state)
    if (slices.isSliceOver) await slices.yieldToEventLoop()
  }
  const unitStates: PlacementState[] = []
  for (const [at, placement] of placements.entries()) {
    const state = reported[at]
    const ofUnit = statesByUnit.get(placement.value.unit) ?? []
    const isOldFileGone = hasReplacedOldFile(state, placement.value.hash)
    const isWaiting = placement.value.desired === 'launched' && waitsToStart(state)
    unitStates.push({
      placement,
      isOldFileGone,
      isWaiting,
      isReported: state !== undefined,
      isInDesiredState: await isInDesiredState(store, placement.value, state, ofUnit),
      isDown: isUnitDown(state),
      hasStarted: state !== undefined && hasStarted(state),
      runsWithoutVolume: state?.run.state === 'running' && isActive(state) && !state.hasVolume,
      displacement:
        placement.value.displaced && (await displacementOf(store, placement.value, state)),
    })
    if (slices.isSliceOver) await slices.yieldToEventLoop()
  }
  return unitStates
}

async function displacementOf(
  store: RecordReader,
  { unit, hash }: PlacementRecord,
  state: UnitStateRecord | undefined,
): Promise<Displacement> {
  if (state?.hash === hash && isWaitingFor(state, 'move') && state.oldRun === undefined)
    return 'stopped'
  // With start-first, the old container runs until the rollout controller has ended the unit's turn.
  const record = (await readUnit(store, unit))?.value
  const isWaiting = record?.turn !== undefined && unitFileOf(record).update?.startsFirst === true
  if (isWaiting || record?.hash !== hash) return 'replacing'
  if (state?.hash !== hash) return 'replaced'
  // A container serves on while its engine hangs.
  const isServing = state.run.state === 'unknown' ? hasHealthyContainer(state) : isActive(state)
  return isServing ? 'unchanged' : 'replaced'
}

const hasStarted = (state: UnitStateRecord): boolean =>
  hasRunningContainer(state) ||
  (state.run.state === 'exited' && waitsForRestart(state)) ||
  isWaitingFor(state, 'dependency') ||
  waitsForOperator(state)

/** The state that the agent reported for this placement. A report for an earlier placement is ignored. */
async function stateOf(
  store: RecordReader,
  placement: Stored<PlacementRecord>,
): Promise<UnitStateRecord | undefined> {
  const { machine, unit } = placement.value
  const state = (await readLocalRecord(store, states, machine, unit))?.value
  return state?.generation === generationOf(placement) ? state : undefined
}

/** Whether the unit is in the state that its placement asks for. `allStates` has the states of all its placements. */
async function isInDesiredState(
  store: RecordReader,
  { unit, desired, fence, ended }: PlacementRecord,
  state: UnitStateRecord | undefined,
  allStates: readonly (UnitStateRecord | undefined)[],
): Promise<boolean> {
  if (fence?.leaving === true) return state?.released === true
  if (desired === 'loaded' || ended !== undefined) return true
  if (state === undefined) return false
  if (hasCompleted(state) || remainsAfterExit(state)) return true
  if (!getsTraffic(state)) return false
  if (hasHealthyContainer(state)) return true
  // An unhealthy container may replace unhealthy ones. Otherwise a drain would wait forever for a unit whose health
  // check fails on every machine.
  const replacesUnhealthy =
    allStates.length > 1 && allStates.every((each) => each === state || isUnhealthy(each))
  return replacesUnhealthy || !(await startsFirst(store, unit))
}

const isUnhealthy = (state: UnitStateRecord | undefined): boolean =>
  state !== undefined && checkResultOf(state) === 'unhealthy' && state.oldRun === undefined

/** In the overlay, only a ready container gets traffic. Elsewhere, nothing keeps clients from an unhealthy one. */
const getsTraffic = (state: UnitStateRecord): boolean =>
  state.addresses === undefined ? hasRunningContainer(state) : hasHealthyContainer(state)

/** With start-first, only a healthy container may replace a healthy one, even outside the overlay. */
async function startsFirst(store: RecordReader, unit: string): Promise<boolean> {
  const record = (await readUnit(store, unit))?.value
  return record !== undefined && unitFileOf(record).update?.startsFirst === true
}

/** Whether the placement has a running container. A container in the overlay must also be ready. */
export async function isPlacementServing(
  store: RecordReader,
  placement: Stored<PlacementRecord>,
): Promise<boolean> {
  const state = await stateOf(store, placement)
  return state !== undefined && getsTraffic(state)
}

/**
 * Whether the unit's image is missing, or the unit fails again and again. A pause before a single restart
 * does not count, because it is soon over.
 */
function isUnitDown(state: UnitStateRecord | undefined): boolean {
  // In a start-first update, the old container keeps serving while the new container fails.
  if (state === undefined || state.oldRun !== undefined) return false
  const lacksImage = state.run.state === 'pulling' || hasFailedPull(state)
  return lacksImage || hasFailed(state) || state.crashLoop !== undefined
}

/**
 * Whether the unit waits to start. An `unknown` unit with a container is not waiting: it was running when its engine last
 * answered.
 */
function waitsToStart(state: UnitStateRecord | undefined): boolean {
  if (state === undefined) return true
  if (state.run.state === 'unknown') return state.containerId === ''
  return isActivating(state) && !hasRunningContainer(state)
}
