/**
 * Refusals: an error for the client and an event for operators. Unauthenticated clients cause these events,
 * so their rate is limited: a client cannot fill the store with events, whatever it sends.
 */
import { setNewest } from '../../base/collections/set-newest.ts'
import { JangadaError, type ErrorCode } from '../../base/errors.ts'
import { refusalKind } from '../../core/records/keyspace.ts'
import type { EventRecord } from '../../core/records/schemas/event.ts'
import type { Clock } from '../../ports/clock.ts'
import type { Entropy } from '../../ports/entropy.ts'
import type { Log } from '../../ports/log.ts'
import { TokenBucket } from '../../base/concurrency/token-bucket.ts'
import { putEvent } from '../cluster-state/events.ts'
import type { RecordStore } from '../cluster-state/record-access.ts'

/** The limit is one event every two seconds on average. The burst leaves room for a few honest mistakes. */
const eventsPerSecond = 0.5
const eventsBurst = 10
/**
 * A machine keeps retrying if it was removed from the cluster, has the identity of another machine, or has an old
 * boot nonce. So a refusal with one of these codes is written as an event only once per `repeatedEventIntervalMs`.
 */
const repeatedRefusalCodes: ReadonlySet<ErrorCode> = new Set([
  'JGD_KEY_UNKNOWN',
  'JGD_IDENTITY_IN_USE',
  'JGD_NONCE_INVALID',
])
const repeatedEventIntervalMs = 600_000
/** The number of refusals that are remembered. The oldest is forgotten first. */
const reportedMax = 256

export interface RefusalLogOptions {
  readonly store: RecordStore
  readonly clock: Clock
  readonly entropy: Entropy
  readonly log: Log
}

export interface RefusedAttempt {
  readonly code: ErrorCode
  readonly message: string
  readonly hint?: string
  /** The machine that asked, if it is known. */
  readonly machineId?: string
  readonly remoteAddress: string
}

/**
 * A copied nonce means that an attacker is listening on the boot link. A copied identity means that a machine was
 * cloned. The other refusals may be typing errors.
 */
const severityOf = (code: ErrorCode): EventRecord['severity'] =>
  code === 'JGD_NONCE_REUSED' || code === 'JGD_IDENTITY_IN_USE' ? 'alarm' : 'warning'

export class RefusalLog {
  readonly #options: RefusalLogOptions
  readonly #bucket: TokenBucket
  /** Keyed by error code, address and machine: when the event was written, and how many refusals followed. */
  readonly #reported = new Map<string, { readonly atMs: number; repeated: number }>()

  constructor(options: RefusalLogOptions) {
    this.#options = options
    this.#bucket = new TokenBucket(eventsPerSecond, eventsBurst, options.clock.monotonicMs())
  }

  /**
   * Writes the event, if the rate limit allows it, and returns the error to throw. The error is returned even if the
   * event could not be written.
   */
  async refuse(attempt: RefusedAttempt): Promise<JangadaError> {
    const { code, message, hint, machineId, remoteAddress } = attempt
    const { store, clock, log } = this.#options
    const nowMs = clock.monotonicMs()
    const key = [code, remoteAddress, machineId].join(' ')
    const before = this.#reported.get(key)
    if (
      repeatedRefusalCodes.has(code) &&
      before !== undefined &&
      nowMs - before.atMs < repeatedEventIntervalMs
    ) {
      before.repeated += 1
    } else if (this.#bucket.take(nowMs)) {
      // Logged only as often as the event is recorded, so that a refused machine cannot fill this node's
      // log.
      log.warn('refused a machine', { code, remoteAddress, machineId })
      this.#rememberReported(key, nowMs)
      const repeated = before?.repeated ?? 0
      const event = putEvent(this.#options, {
        kind: refusalKind,
        severity: severityOf(code),
        message: `${remoteAddress}: ${message}${repeated === 0 ? '' : ` (and ${repeated} times before)`}`,
        code,
        machine: machineId ?? '',
      })
      try {
        await store.transact({ compare: [], then: [event], otherwise: [] })
      } catch (error) {
        // The cluster may have no leader yet, so the next refusal tries again.
        this.#reported.delete(key)
        log.warn('cannot write the event about a refused request', { code, error })
      }
    }
    return new JangadaError(code, message, hint === undefined ? {} : { hint })
  }

  #rememberReported(key: string, atMs: number): void {
    setNewest(this.#reported, key, { atMs, repeated: 0 }, reportedMax)
  }
}
