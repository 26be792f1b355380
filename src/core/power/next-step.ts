/** Decides the leader's next step for a machine that is being switched off or woken (`records/schemas/power.ts`). */
import { assertNever } from '../../base/assert.ts'
import type { PowerRecord } from '../records/schemas/power.ts'
import { type PowerFacts, whyClusterNeedsMachine, whyStaysOn } from './stays-on.ts'

/**
 * How long the leader waits for a shutdown. It is longer than the machine's own timeouts for stopping its units and
 * shutting down.
 */
export const shutdownMsMax = 18 * 60_000

export type PowerStep =
  | { readonly kind: 'wait' }
  /** The leader records the shutdown before requesting it, so that a new leader does not report the machine as lost. */
  | { readonly kind: 'record-shutdown' }
  | { readonly kind: 'request-shutdown' }
  /** Cancels the shutdown or ends the wake-up, so that units can be placed on the machine again. */
  | { readonly kind: 'cancel'; readonly why: string; readonly isFailure: boolean }

/** Whether `nextShutdownStep` needs the volumes in `PowerFacts`. Reading them is expensive. */
export const dependsOnVolumes = ({ state, cause }: PowerRecord): boolean =>
  state === 'draining' && cause === 'idle'

/** The machine must be ready. `waitedMs`: how long the leader has seen the machine in this state. */
export function nextShutdownStep(
  { state, cause }: PowerRecord,
  facts: PowerFacts,
  waitedMs: number,
): PowerStep {
  switch (state) {
    case 'draining': {
      // Check again, because a placement may have been committed just before the machine's state became `draining`.
      const why = cause === 'idle' ? whyStaysOn(facts) : whyClusterNeedsMachine(facts)?.text
      if (why !== undefined) return { kind: 'cancel', why, isFailure: false }
      return facts.unit === undefined ? { kind: 'record-shutdown' } : { kind: 'wait' }
    }
    case 'off':
      if (facts.isMember)
        return { kind: 'cancel', why: 'it has become a member of the Raft group', isFailure: false }
      if (waitedMs < shutdownMsMax) return { kind: 'request-shutdown' }
      return {
        kind: 'cancel',
        why: `it has not shut down within ${shutdownMsMax / 60_000} minutes`,
        isFailure: true,
      }
    case 'waking':
      return { kind: 'cancel', why: 'it is ready', isFailure: false }
    default:
      return assertNever(state)
  }
}

/**
 * The interval between attempts to switch a machine on. They are repeated because packets can be lost, and because they
 * have no effect while the machine is still shutting down.
 */
export const resendMs = 5000

export interface WakeAttempt {
  /** How long the leader has seen the machine as waking. */
  readonly waitedMs: number
  /** The time since this leader last sent packets; Infinity if it has not. */
  readonly sinceSentMs: number
  readonly timeoutMs: number
}

export function nextWakeStep(attempt: WakeAttempt): 'send' | 'wait' | 'give-up' {
  if (attempt.waitedMs >= attempt.timeoutMs) return 'give-up'
  return attempt.sinceSentMs >= resendMs ? 'send' : 'wait'
}
