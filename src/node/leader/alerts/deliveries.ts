/**
 * The leader sends the stored notifications to the receivers. Each receiver gets them in order, and no receiver waits
 * for another. The leader records its position for each receiver after every attempt, so the next leader continues
 * from that position. Delivery is at least once: a notification is repeated if the receiver's response is lost, or if
 * the term ends before the leader has recorded the response.
 */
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
import { failureText, type SendResult } from '../../../ports/network/notifier.ts'
import { putEvent } from '../../cluster-state/events.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { readRecord, unchanged } from '../../cluster-state/record-access.ts'
import { RecordView } from '../../cluster-state/record-view.ts'
import { type ControllerContext, type LeaderTerm, followViews } from '../context.ts'
import { Runner } from '../runner.ts'
import type { Send } from '../../alerts/send.ts'

/** The maximum number of pending notifications. Beyond this limit, the oldest ones are dropped. */
export const pendingNotificationsMax = 200
const retry = { message: 'cannot update the deliveries', afterMs: 1000 }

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

/** Sends to one receiver. Its attempts never overlap. */
interface Sender {
  readonly runner: Runner
  /** The last attempt, until it is recorded. A store error must not repeat the attempt. */
  unrecorded?: Attempt
}

interface Attempt {
  readonly receiver: Receiver
  readonly compare: readonly Compare[]
  readonly then: readonly Operation[]
  /** The pause before the next attempt. Absent if the notification will not be sent again. */
  readonly pauseMs?: number
}

export class Deliveries {
  readonly #context: ControllerContext
  readonly #leaderTerm: LeaderTerm
  readonly #send: Send
  readonly #receivers
  readonly #notifications
  /** By the name of the receiver. */
  readonly #senders = new Map<string, Sender>()
  /** The pause before each receiver's next attempt, by receiver name. Editing the receiver ends the pause. */
  readonly #pauses = new Map<
    string,
    { readonly modRevision: number; readonly end: AbortController }
  >()
  readonly #cleanUp: Runner

  constructor(context: ControllerContext, leaderTerm: LeaderTerm, send: Send) {
    this.#context = context
    this.#leaderTerm = leaderTerm
    this.#send = send
    this.#cleanUp = new Runner(context, leaderTerm, {
      pass: () => this.#deleteNotifications(),
      retry,
    })
    this.#receivers = new RecordView(receivers, () => this.#onChange())
    this.#notifications = new RecordView(notifications, () => this.#onChange())
  }

  /** Runs until the term ends. */
  start(): void {
    followViews(this.#context, this.#leaderTerm, [this.#receivers, this.#notifications])
  }

  #onChange(): void {
    for (const [name, { modRevision, end }] of this.#pauses) {
      if (this.#receivers.get(name)?.modRevision !== modRevision) end.abort()
    }
    if (this.#notifications.items.size === 0) return
    for (const { name } of this.#receivers.values) {
      const pass = (): Promise<void> => this.#sendNext(name, sender)
      const sender: Sender = this.#senders.get(name) ?? {
        runner: new Runner(this.#context, this.#leaderTerm, { pass, retry }),
      }
      this.#senders.set(name, sender)
      sender.runner.wake()
    }
    this.#cleanUp.wake()
  }

  /** Records the last attempt, and makes the next one. */
  async #sendNext(name: string, sender: Sender): Promise<void> {
    const { store } = this.#context
    if (sender.unrecorded !== undefined) {
      const { receiver, compare, then, pauseMs } = sender.unrecorded
      await this.#commit(compare, then)
      delete sender.unrecorded
      if (pauseMs === undefined) this.#cleanUp.wake()
      else await this.#pause(receiver, pauseMs)
    }
    // These reads need a quorum, so a leader that was deposed without noticing it sends nothing.
    const receiver = await readRecord(store, receivers, name)
    const delivery = await readRecord(store, deliveries, name)
    if (receiver === undefined || this.#leaderTerm.signal.aborted) return
    const all = this.#notifications.items.values()
    const [next] = pendingNotificationsFor(receiver, delivery?.value, all)
    if (next === undefined) return
    const result = await this.#send(receiver.value, next.value)
    const outcome = this.#outcomeOf(receiver, delivery?.value, next, result)
    // Do not recreate the delivery record of a receiver that was removed meanwhile.
    const compare: Compare[] = [
      { target: 'createRevision', key: receiver.key, is: '=', to: receiver.createRevision },
      unchanged(deliveries.key(name), delivery),
    ]
    sender.unrecorded = { receiver, compare, ...outcome }
    sender.runner.wake()
  }

  #outcomeOf(
    { value: { name, changedMs } }: Receiver,
    before: DeliveryRecord | undefined,
    { createRevision, value: { title, status } }: Notification,
    result: SendResult,
  ): Pick<Attempt, 'then' | 'pauseMs'> {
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
      failure: { reason: failureText(result), settingsMs: changedMs },
    } as const
    const pauseMs = retryPauseMs(attempts, result.kind)
    this.#context.log.warn('cannot send a notification', { receiver: name, reason, attempts })
    if (pauseMs !== undefined)
      return { then: [deliveries.put({ ...failed, attempts }, name)], pauseMs }
    const message =
      `the receiver ${name} did not get the notification "${title}" (${status}) in ${attempts} attempt${attempts === 1 ? '' : 's'}: ${reason}. ` +
      `Next: jangada alert receiver test ${name}`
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
    const message = `more than ${pendingNotificationsMax} notifications wait for a receiver, so the oldest was dropped. Next: jangada alert receiver ls`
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
}
