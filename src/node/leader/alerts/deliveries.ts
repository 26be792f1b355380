/**
 * The leader sends the stored notifications to the receivers. Each receiver gets them in order, and no receiver waits
 * for another. The leader records its position for each receiver after every attempt, so the next leader continues
 * from that position. Delivery is at least once: a notification is repeated if the receiver's response is lost, or if
 * the term ends before the leader has recorded the response.
 */
import { CoalescedTask } from '../../../base/concurrency/coalesced-task.ts'
import { describeError } from '../../../base/errors.ts'
import { retryPauseMs } from '../../../core/alerts/retry.ts'
import type {
  DeliveryRecord,
  NotificationRecord,
  ReceiverRecord,
} from '../../../core/records/schemas/alert.ts'
import { deliveries, notifications, receivers } from '../../../core/records/keyspace.ts'
import type { Stored } from '../../../core/records/record.ts'
import type { Compare, Operation } from '../../../core/store/types.ts'
import { sleep } from '../../../ports/clock.ts'
import type { SendResult } from '../../../ports/network/notifier.ts'
import { putEvent } from '../../cluster-state/events.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { readRecord, unchanged } from '../../cluster-state/record-access.ts'
import { type ControllerContext, type LeaderTerm, watchRecords } from '../context.ts'
import type { Send } from '../../alerts/send.ts'

/** The maximum number of pending notifications. Beyond this limit, the oldest ones are dropped. */
export const pendingNotificationsMax = 200
/** The pause before a retry after a store error. */
const storeRetryMs = 1000

type Receiver = Stored<ReceiverRecord>
type Notification = Stored<NotificationRecord>

/** The notifications that a receiver has yet to get, the oldest first. */
export const pendingNotificationsFor = <T extends { readonly createRevision: number }>(
  receiver: Receiver,
  delivery: DeliveryRecord | undefined,
  all: Iterable<T>,
): T[] => {
  const done = Math.max(receiver.createRevision, delivery?.doneRevision ?? 0)
  return [...all]
    .filter(({ createRevision }) => createRevision > done)
    .toSorted((a, b) => a.createRevision - b.createRevision)
}

export class Deliveries {
  readonly #context: ControllerContext
  readonly #leaderTerm: LeaderTerm
  readonly #send: Send
  readonly #receivers
  readonly #notifications
  /** The sending task of each receiver, by receiver name. A receiver has only one task, so attempts never overlap. */
  readonly #senders = new Map<string, CoalescedTask>()
  /** The pause before each receiver's next attempt, by receiver name. Editing the receiver ends the pause. */
  readonly #pauses = new Map<
    string,
    { readonly modRevision: number; readonly end: AbortController }
  >()
  readonly #cleanUp = new CoalescedTask(() => this.#retry(() => this.#deleteNotifications()))

  /** Runs until the term ends. */
  constructor(context: ControllerContext, leaderTerm: LeaderTerm, send: Send) {
    this.#context = context
    this.#leaderTerm = leaderTerm
    this.#send = send
    this.#receivers = watchRecords(context, receivers, leaderTerm, () => this.#onChange())
    this.#notifications = watchRecords(context, notifications, leaderTerm, () => this.#onChange())
  }

  #onChange(): void {
    for (const [name, { modRevision, end }] of this.#pauses) {
      if (this.#receivers.get(name)?.modRevision !== modRevision) end.abort()
    }
    if (this.#notifications.items.size === 0) return
    for (const { name } of this.#receivers.values) {
      const sender =
        this.#senders.get(name) ?? new CoalescedTask(() => this.#retry(() => this.#sendAll(name)))
      this.#senders.set(name, sender)
      sender.request()
    }
    this.#cleanUp.request()
  }

  async #sendAll(name: string): Promise<void> {
    const { store } = this.#context
    while (!this.#leaderTerm.signal.aborted) {
      // These reads need a quorum, so a leader that was deposed without noticing it sends nothing.
      const receiver = await readRecord(store, receivers, name)
      const delivery = await readRecord(store, deliveries, name)
      if (receiver === undefined || this.#leaderTerm.signal.aborted) return
      const [next] = pendingNotificationsFor(
        receiver,
        delivery?.value,
        this.#notifications.items.values(),
      )
      if (next === undefined) return
      const result = await this.#send(receiver.value, next.value)
      const { then, pauseMs } = this.#outcomeOf(receiver, delivery?.value, next, result)
      // Do not recreate the delivery record of a receiver that was removed meanwhile.
      const compare: Compare[] = [
        { target: 'createRevision', key: receiver.key, is: '=', to: receiver.createRevision },
        unchanged(deliveries.key(name), delivery),
      ]
      // After a store error, retry only the write. Do not send the notification again.
      await this.#retry(() => this.#commit(compare, then))
      if (pauseMs === undefined) this.#cleanUp.request()
      else await this.#pause(receiver, pauseMs)
    }
  }

  /**
   * The writes that record an attempt. `pauseMs` is the delay before the next attempt, and is absent if the
   * notification will not be sent again.
   */
  #outcomeOf(
    { value: { name, changedMs } }: Receiver,
    before: DeliveryRecord | undefined,
    { createRevision, value: { title, status } }: Notification,
    result: SendResult,
  ): { readonly then: readonly Operation[]; readonly pauseMs?: number } {
    const atMs = this.#context.clock.wallMs()
    const done = { v: 1, doneRevision: createRevision, attempts: 0 } as const
    if (result.kind === 'accepted')
      return { then: [deliveries.put({ ...done, deliveredMs: atMs }, name)] }
    const { reason } = result
    // The count of attempts restarts when the receiver's settings change.
    const attempts = 1 + (before?.failure?.settingsMs === changedMs ? before.attempts : 0)
    const failed = {
      doneRevision: 0,
      ...before,
      v: 1,
      failure: { reason, settingsMs: changedMs },
    } as const
    const pauseMs = retryPauseMs(attempts, result.kind === 'refused')
    this.#context.log.warn('cannot send a notification', { receiver: name, reason, attempts })
    if (pauseMs !== undefined)
      return { then: [deliveries.put({ ...failed, attempts }, name)], pauseMs }
    const message =
      `the receiver ${name} did not get the notification "${title}" (${status}) in ${attempts} attempts: ${reason}. ` +
      `Next: jangada alerts receivers test ${name}`
    const event = putEvent(this.#context, { kind: 'receiver.failed', severity: 'alarm', message })
    return { then: [deliveries.put({ ...failed, ...done }, name), event] }
  }

  async #pause({ value: { name }, modRevision }: Receiver, pauseMs: number): Promise<void> {
    if ((this.#receivers.get(name)?.modRevision ?? Infinity) > modRevision) return
    const end = new AbortController()
    this.#pauses.set(name, { modRevision, end })
    await sleep(
      this.#context.clock,
      pauseMs,
      AbortSignal.any([end.signal, this.#leaderTerm.signal]),
    )
    this.#pauses.delete(name)
  }

  /** Deletes notifications that no receiver still needs, and the oldest ones beyond `pendingNotificationsMax`. */
  async #deleteNotifications(): Promise<void> {
    const { store } = this.#context
    // Read the notifications first. The list of receivers then includes every receiver that may wait for one of them.
    const all = [...this.#notifications.items.values()]
    const positions = new Map(
      (await listRecords(store, deliveries, 'local')).map(({ key, value }) => [key, value]),
    )
    const awaited = new Set(
      (await listRecords(store, receivers, 'local')).flatMap((receiver) =>
        pendingNotificationsFor(receiver, positions.get(deliveries.key(receiver.value.name)), all),
      ),
    )
    const dropped = [...awaited]
      .toSorted((a, b) => b.createRevision - a.createRevision)
      .slice(pendingNotificationsMax)
    const deleted = [...all.filter((each) => !awaited.has(each)), ...dropped].slice(
      0,
      pendingNotificationsMax,
    )
    if (deleted.length === 0) return
    const message = `more than ${pendingNotificationsMax} notifications wait for a receiver, so the oldest was dropped. Next: jangada alerts receivers ls`
    const events =
      dropped.length === 0
        ? []
        : [putEvent(this.#context, { kind: 'receiver.failed', severity: 'alarm', message })]
    await this.#commit(
      deleted.map((each) => unchanged(each.key, each)),
      [...deleted.map(({ key }): Operation => ({ kind: 'delete', key })), ...events],
    )
  }

  async #commit(compare: readonly Compare[], then: readonly Operation[]): Promise<void> {
    await this.#context.store.transact({
      compare,
      then,
      otherwise: [],
      term: this.#leaderTerm.term,
    })
  }

  /** Repeats `work` until it succeeds or the term ends. Never rejects. */
  async #retry(work: () => Promise<void>): Promise<void> {
    const { clock, log } = this.#context
    const { signal } = this.#leaderTerm
    while (!signal.aborted) {
      try {
        return await work()
      } catch (error) {
        log.debug('cannot update the deliveries', { cause: describeError(error) })
        await sleep(clock, storeRetryMs, signal)
      }
    }
  }
}
