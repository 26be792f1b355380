/** The context that every controller gets, and the leader term in which it runs. */
import type { Author } from '../../base/author.ts'
import { JangadaError } from '../../base/errors.ts'
import type { Term } from '../../base/ids.ts'
import type { Clock } from '../../ports/clock.ts'
import type { Entropy } from '../../ports/entropy.ts'
import type { Log } from '../../ports/log.ts'
import type { Metrics } from '../../ports/metrics.ts'
import { follow, type RangeCopy, type KeyRange } from '../cluster-state/follow.ts'
import type { MemberStore } from '../replica/store/member-store.ts'

/** A controller does nothing before `start`, and its work ends with the term. */
export interface Controller {
  start(): void
}

export interface ControllerContext {
  readonly store: MemberStore
  readonly clock: Clock
  readonly entropy: Entropy
  readonly log: Log
  readonly metrics: Metrics
  /** Returns the leader's identity, which `putEvent` records as the author of an event. */
  readonly author?: () => Author
}

/** One leader term. `signal` aborts when the term ends. */
export interface LeaderTerm {
  readonly term: Term
  /** The time of the election, on the leader's monotonic clock. */
  readonly electedMs: number
  readonly signal: AbortSignal
}

/**
 * Call this after every wait for a quorum. A leader that was deposed during the wait gets its response from
 * the new leader, and must not report success for a term that is over. Throws JGD_NOT_LEADER.
 */
export function assertStillLeading({ signal, term }: LeaderTerm): void {
  if (signal.aborted)
    throw new JangadaError('JGD_NOT_LEADER', `this member no longer leads in term ${term}`)
}

/** Keeps each view up to date until the term ends. */
export function followViews(
  { store, clock, log }: ControllerContext,
  { signal }: LeaderTerm,
  views: readonly (RangeCopy & { readonly kind: { readonly range: KeyRange } })[],
): void {
  for (const copy of views) void follow({ store, clock, log, range: copy.kind.range, copy, signal })
}
