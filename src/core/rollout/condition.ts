/** Judges one replica from its placements and from what their agents report. */
import {
  checkResultOf,
  hasFailed,
  hasFailedHook,
  hasFailedPull,
  isActive,
  isActiveAndHealthy,
  isBeingStarted,
  isOfEarlierLaunch,
  isUnderWay,
  servingContainerOf,
  startFaultOf,
  waitsForOperator,
  waitsForRestart,
} from '../../base/units/run.ts'
import { lockedVolumeMessage } from '../../base/units/waits.ts'
import type { CrashRecord, FinalStateRecord, UnitStateRecord } from '../records/schemas/unit.ts'
import type { Copy } from './types.ts'

export type Condition =
  /** `run` identifies the run. */
  | { readonly kind: 'ready'; readonly run: string; readonly hasHealthCheck: boolean }
  /** `exited`: with 0. `completed`: the store has recorded that too, so the unit does not run again after a power cut. */
  | { readonly kind: 'exited' | 'completed' }
  /** `crashing`: the container has ended, and its machine starts it again. */
  | { readonly kind: 'crashing' | 'unplaced'; readonly reason: string }
  | {
      readonly kind: 'failed'
      readonly reason: string
      /** The failure says nothing about the file. */
      readonly isMachineFault?: boolean
      /**
       * Only for a fault of the first machine that fails the unit. `retrying`: its agent still tries. `leaving`: it has
       * asked for another machine.
       */
      readonly firstMachine?: 'retrying' | 'leaving'
    }
  /** `isRunning`: only the first health check is missing. */
  | {
      readonly kind: 'starting'
      readonly reason: string
      readonly isRunning?: true
      readonly needsOperator?: true
      /** The unit has no machine while its volume is copied. */
      readonly awaitsVolume?: true
    }

/** A container that has restarted this often is not going to stay up. Many restart a few times while a database starts. */
const restartsMax = 8

const bestFirst = ['ready', 'completed', 'exited', 'starting', 'crashing', 'failed']

interface Facts {
  readonly hash: string
  /** The `failure` of the turn. */
  readonly failure: string | undefined
  readonly ended: FinalStateRecord | undefined
  readonly crash: CrashRecord | undefined
  /** The placed copies. A unit has several while it moves. */
  readonly copies: readonly Copy[]
  readonly isOnLostMachine: boolean
  readonly lockedVolume: string | undefined
}

export function conditionOf(facts: Facts): Condition {
  const { hash, ended, crash, copies, isOnLostMachine, lockedVolume } = facts
  if (ended !== undefined)
    return ended.exit.isFailure ? { kind: 'failed', reason: ended.message } : { kind: 'completed' }
  if (facts.failure !== undefined) return { kind: 'failed', reason: facts.failure }
  const failedPlacements = crash?.hash === hash ? crash.failures.length : 0
  const [best] = copies
    .filter(({ placement }) => placement?.displaced !== true)
    .map(({ placement, state }) =>
      placement?.desired === 'launched' &&
      state?.hash === hash &&
      !isOfEarlierLaunch(state, placement)
        ? ofState(state, failedPlacements === 0)
        : starting,
    )
    .toSorted((a, b) => bestFirst.indexOf(a.kind) - bestFirst.indexOf(b.kind))
  if (best !== undefined) return best
  if (lockedVolume !== undefined)
    return { kind: 'starting', reason: lockedVolumeMessage(lockedVolume), awaitsVolume: true }
  if (isOnLostMachine) return { kind: 'unplaced', reason: 'its machine is lost' }
  if (crash?.hash !== hash) return { kind: 'unplaced', reason: 'no machine can run it now' }
  const isMachineFault = crash.isMachineFault === true
  return {
    kind: 'failed',
    reason: crash.message,
    isMachineFault,
    ...(isMachineFault && failedPlacements === 1 && { firstMachine: 'leaving' }),
  }
}

const starting = { kind: 'starting', reason: 'it is starting' } as const

function ofState(state: UnitStateRecord, isFirstMachine: boolean): Condition {
  const { run, message: reason, restarts } = state
  if (startFaultOf(state) === 'machine') {
    const failed = { kind: 'failed', reason, isMachineFault: true } as const
    // While its old container serves, a unit does not ask for another machine.
    if (!isFirstMachine || !waitsForRestart(state) || state.oldRun !== undefined) return failed
    return { ...failed, firstMachine: state.crashLoop === undefined ? 'retrying' : 'leaving' }
  }
  const health = checkResultOf(state)
  const cannotRun =
    state.fileError === 'error' || hasFailedPull(state) || state.updateFault !== undefined
  if (cannotRun || hasFailed(state) || hasFailedHook(state) || health === 'unhealthy')
    return { kind: 'failed', reason }
  if (isActiveAndHealthy(state))
    return {
      kind: 'ready',
      run: `${state.machine}/${state.runId}`,
      hasHealthCheck: health !== undefined,
    }
  if (isActive(state))
    return { kind: 'starting', reason: 'it has not passed its health check yet', isRunning: true }
  if (waitsForRestart(state))
    return { kind: restarts >= restartsMax ? 'failed' : 'crashing', reason }
  // An agent may report no state between two attempts.
  if (restarts >= restartsMax && isBeingStarted(state))
    return { kind: 'failed', reason: `it keeps restarting (jangada logs --previous ${state.unit})` }
  if (run.state === 'exited') return { kind: 'exited' }
  if (waitsForOperator(state)) return { kind: 'starting', reason, needsOperator: true }
  return { kind: 'starting', reason: reason || starting.reason }
}

/** Whether the machine may still run a container of the unit, or may be about to start one. */
export const mayRun = ({ placement, state }: Copy): boolean =>
  placement?.desired === 'launched' ||
  (state !== undefined &&
    // systemd may start a loaded host unit, for example from a timer.
    !(state.isHostUnit && placement !== undefined) &&
    (servingContainerOf(state) !== '' || isUnderWay(state) || state.run.state === 'unknown'))
