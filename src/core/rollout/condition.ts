/** Judges one replica from its placements and from what their agents report. */
import { isHookFailureMessage } from '../../base/units/lifecycle.ts'
import { lockedVolumeMessage } from '../../base/units/waiting-messages.ts'
import type { CrashRecord, FinalStateRecord, UnitStateRecord } from '../records/schemas/unit.ts'
import type { Copy } from './types.ts'

export type Condition =
  /** `run` identifies the container. */
  | { readonly kind: 'ready'; readonly run: string; readonly hasHealthCheck: boolean }
  /** `exited`: with 0. `completed`: the store has recorded that too, so the unit does not run again after a power cut. */
  | { readonly kind: 'exited' | 'completed' }
  /** `crashing`: the container has ended, and its machine starts it again. */
  | { readonly kind: 'crashing' | 'failed' | 'unplaced'; readonly reason: string }
  /** `isRunning`: only the first health check is missing. */
  | { readonly kind: 'starting'; readonly reason: string; readonly isRunning?: true }

/** A container that has restarted this often is not going to stay up. Many restart a few times while a database starts. */
const restartsMax = 8

const bestFirst = ['ready', 'completed', 'exited', 'starting', 'crashing', 'failed']

interface Facts {
  readonly hash: string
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
    return ended.active === 'inactive'
      ? { kind: 'completed' }
      : { kind: 'failed', reason: ended.message }
  const [best] = copies
    .filter(({ placement }) => placement?.displaced !== true)
    .map(({ placement, state }) =>
      placement?.desired === 'launched' && state?.hash === hash ? ofState(state) : starting,
    )
    .toSorted((a, b) => bestFirst.indexOf(a.kind) - bestFirst.indexOf(b.kind))
  if (best !== undefined) return best
  if (lockedVolume !== undefined)
    return { kind: 'starting', reason: lockedVolumeMessage(lockedVolume) }
  if (isOnLostMachine) return { kind: 'unplaced', reason: 'its machine is lost' }
  return crash?.hash === hash
    ? { kind: 'failed', reason: crash.message }
    : { kind: 'unplaced', reason: 'no machine can run it now' }
}

const starting = { kind: 'starting', reason: 'it is starting' } as const

function ofState(state: UnitStateRecord): Condition {
  const { load, active, sub, health, message, restarts, containerId } = state
  const cannotRun = load === 'error' || sub === 'image-pull-backoff' || state.isUpdateBlocked
  if (
    cannotRun === true ||
    active === 'failed' ||
    health === 'unhealthy' ||
    isHookFailureMessage(message)
  )
    return { kind: 'failed', reason: message }
  if (active === 'active' && health !== 'starting')
    return {
      kind: 'ready',
      run: `${state.machine}/${containerId}`,
      hasHealthCheck: health !== undefined,
    }
  if (active === 'active')
    return { kind: 'starting', reason: 'it has not passed its health check yet', isRunning: true }
  if (sub === 'auto-restart')
    return { kind: restarts >= restartsMax ? 'failed' : 'crashing', reason: message }
  // An agent may report no state between two attempts.
  if (restarts >= restartsMax && (sub === 'start-pre' || sub === 'start'))
    return { kind: 'failed', reason: `it keeps restarting (jangada logs --previous ${state.unit})` }
  if (active === 'inactive' && containerId !== '') return { kind: 'exited' }
  return message === '' ? starting : { kind: 'starting', reason: message }
}

/** Whether the machine may still run a container of the unit, or may be about to start one. */
export const mayRun = ({ placement, state }: Copy): boolean =>
  placement?.desired === 'launched' ||
  (state !== undefined &&
    // systemd may start a loaded host unit, for example from a timer.
    !(state.isHostUnit && placement !== undefined) &&
    (state.containerId !== '' || (state.active !== 'inactive' && state.active !== 'failed')))
