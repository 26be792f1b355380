/**
 * Reports the loss of the quorum, which no leader can do. Each voter watches its own contact with a quorum, and sends
 * the notifications itself, to the receivers in its own copy of the store. Nothing can be recorded without a quorum.
 * So every voter that survives sends an alert of its own, and a voter that restarts forgets its alert.
 */
import { describeError } from '../../base/errors.ts'
import { quorumLost, quorumLostOn } from '../../core/alerts/cluster-rules.ts'
import { alertOf, keepFiringMs } from '../../core/alerts/evaluate.ts'
import { pauseAfter } from '../../core/alerts/retry.ts'
import type {
  AlertRecord,
  NotificationRecord,
  ReceiverRecord,
} from '../../core/records/alert-schemas.ts'
import { receivers } from '../../core/records/keyspace.ts'
import { type Clock, sleep } from '../../ports/clock.ts'
import type { Entropy } from '../../ports/entropy.ts'
import type { Log } from '../../ports/log.ts'
import { reportAction } from '../cluster-state/events.ts'
import { listRecords } from '../cluster-state/follow.ts'
import type { StoreAccess } from '../replica/store-access.ts'
import { newNotification, type Send } from './send.ts'

const checkEveryMs = 5000

export interface QuorumWatchOptions {
  /** The store of this machine's member; undefined while it has none. */
  readonly memberStore: () => Pick<StoreAccess, 'range' | 'view'> | undefined
  /** Also works after this machine's member was removed. */
  readonly store: Pick<StoreAccess, 'range' | 'view' | 'transact'>
  readonly machine: () => { readonly id: string; readonly name: string }
  readonly send: Send
  readonly clock: Clock
  readonly entropy: Entropy
  readonly log: Log
  readonly signal: AbortSignal
}

/** Runs until `signal` aborts. Never rejects. */
export async function watchQuorum(options: QuorumWatchOptions): Promise<void> {
  const { clock, log, signal } = options
  while (!signal.aborted) {
    try {
      await waitUntil(options, isCutOffVoter, quorumLost.forMs)
      const store = options.memberStore()
      if (signal.aborted || store === undefined) continue
      const all = await listRecords(store, receivers, 'local')
      const alert = alertOf(
        quorumLost,
        quorumLostOn(options.machine()),
        clock.wallMs() - quorumLost.forMs,
      )
      log.error(alert.description)
      const isOver = waitUntil(options, hasQuorum, keepFiringMs)
      await Promise.all([isOver, ...all.map(({ value }) => report(options, value, alert, isOver))])
      if (!signal.aborted) await writeEvent(options, alert)
    } catch (error) {
      log.warn('cannot watch the quorum', { cause: describeError(error) })
    }
  }
}

/** Resolves when `isTrue` has held for `forMs`, or when `signal` aborts. Never rejects. */
async function waitUntil(
  options: QuorumWatchOptions,
  isTrue: (options: QuorumWatchOptions) => Promise<boolean>,
  forMs: number,
): Promise<void> {
  const { clock, signal } = options
  // Counting checks, and not time, means that a paused process does not mistake its pause for a lasting state.
  for (let checks = 0; checks * checkEveryMs <= forMs && !signal.aborted;) {
    await sleep(clock, checkEveryMs, signal)
    checks = (await isTrue(options)) ? checks + 1 : 0
  }
}

async function isCutOffVoter({ memberStore }: QuorumWatchOptions): Promise<boolean> {
  const view = await memberStore()
    ?.view()
    .catch(() => undefined)
  return view?.memberId !== undefined && view.voters.includes(view.memberId) && !view.hasQuorum
}

const hasQuorum = async ({ store }: QuorumWatchOptions): Promise<boolean> =>
  (await store.view().catch(() => undefined))?.hasQuorum === true

/** The event is the only record of the incident, because no leader has seen it. */
function writeEvent(
  options: QuorumWatchOptions,
  { machine, machineName, sinceMs }: AlertRecord,
): Promise<void> {
  const message = `${machineName} has contact with a quorum again; it lost contact at ${new Date(sinceMs).toISOString()}`
  const author = { kind: 'node', name: machineName } as const
  return reportAction(options, {
    kind: 'quorum.regained',
    severity: 'warning',
    message,
    machine,
    author,
  })
}

/**
 * Sends the alert while it is true, and then its resolution. Every receiver gets the resolution: it may have got the
 * alert without answering, or it was out of reach and has not heard of the incident at all.
 */
async function report(
  options: QuorumWatchOptions,
  receiver: ReceiverRecord,
  alert: AlertRecord,
  isOver: Promise<void>,
): Promise<void> {
  const over = new AbortController()
  void isOver.then(() => over.abort())
  const notification = (status: NotificationRecord['status']): NotificationRecord =>
    newNotification(options, { rule: alert.rule, status, title: alert.summary, alerts: [alert] })
  const isStillTrue = async (): Promise<boolean> => isCutOffVoter(options)
  await deliver(options, receiver, notification('firing'), over.signal, isStillTrue)
  await isOver
  // The next loss of the quorum must not wait for these attempts.
  void deliver(options, receiver, notification('resolved'), options.signal, async () => true)
}

/** Sends the notification with retries, but only while `isStillTrue`. */
async function deliver(
  { send, clock, log }: QuorumWatchOptions,
  receiver: ReceiverRecord,
  notification: NotificationRecord,
  signal: AbortSignal,
  isStillTrue: () => Promise<boolean>,
): Promise<void> {
  for (let attempts = 1; !signal.aborted; attempts += 1) {
    const result = (await isStillTrue()) ? await send(receiver, notification) : undefined
    if (result?.kind === 'accepted') return
    if (result)
      log.warn('cannot send a notification', {
        receiver: receiver.name,
        reason: result.reason,
        attempts,
      })
    const pauseMs = pauseAfter(attempts, result?.kind === 'refused')
    if (pauseMs === undefined) break
    await sleep(clock, pauseMs, signal)
  }
}
