/**
 * Serves `core/records/summaries.ts`. All machines follow these records, and when a site starts, all of them change. So
 * the machines take turns, and each then gets all that it has missed in one message.
 */
import { memoize } from '../../../base/collections/memoize.ts'
import { ConcurrencyLimit } from '../../../base/concurrency/limit.ts'
import { bytesEqual } from '../../../base/encoding/bytes.ts'
import { revision } from '../../../base/ids.ts'
import { overlaySubnets } from '../../../core/records/keyspace.ts'
import { summaryKinds } from '../../../core/records/summaries.ts'
import type { EventBatch, KeyValue, StoreEvent } from '../../../core/store/types.ts'
import { type Clock, sleep } from '../../../ports/clock.ts'
import type { Member } from '../member/member.ts'
import type { WatchRequest } from '../store-access.ts'

/** A member serves at most 500 machines a second, and fewer while its event loop is slow. */
const turnsAtOnce = 10
const turnMs = 20
/** A turn with many records lasts longer, so that a member sends about 25,000 a second. All subnets may be new at once. */
const turnMsPerRecord = 0.4
const turnMsMax = 500
/** Enough for 20,000 machines. */
const cachedMax = 60_000

export class ServedSummaries {
  readonly #member: Pick<Member, 'store' | 'watch'>
  /** The summary that was needed last, by key. */
  readonly #cached = new Map<string, KeyValue>()
  readonly #turns: Turns
  /** The subnets have their own turns, so that a burst of them delays no revoked key. */
  readonly #subnetTurns: Turns

  constructor(member: Pick<Member, 'store' | 'watch'>, clock: Clock) {
    this.#member = member
    this.#turns = new Turns(clock)
    this.#subnetTurns = new Turns(clock)
  }

  /** Returns an item without a summary as it is. */
  readonly summarize = (item: KeyValue): KeyValue => {
    const cached = this.#cached.get(item.key)
    if (cached?.modRevision === item.modRevision) return cached
    const kind = summaryKinds.find((each) => each.read(item) !== undefined)
    if (kind === undefined) return item
    const summary = { ...item, value: kind.clean(item.value) }
    if (this.#cached.size >= cachedMax) this.#cached.clear()
    this.#cached.set(item.key, summary)
    return summary
  }

  async *watch(
    machine: string,
    request: WatchRequest,
    signal: AbortSignal,
  ): AsyncGenerator<EventBatch> {
    const turns = request.key === overlaySubnets.range.key ? this.#subnetTurns : this.#turns
    const pacing = { isNews: this.#isNews, untilTurn: () => turns.untilTurnOf(machine) }
    for await (const batch of this.#member.watch(request, signal, pacing)) {
      const events = batch.events.flatMap(this.#newsOf)
      turns.countSent(machine, events.length)
      yield { ...batch, events }
    }
  }

  readonly #isNews = (event: StoreEvent): boolean => this.#newsOf(event).length > 0

  readonly #newsOf = (event: StoreEvent): EventBatch['events'] =>
    event.kind === 'put' ? this.#newsIn(event.item) : [event]

  /** Empty if the write has not changed the summary. The watches share their items, so this runs once for all. */
  readonly #newsIn = memoize((written: KeyValue): EventBatch['events'] => {
    const found = this.#member.store.range({
      key: written.key,
      revision: revision(written.modRevision - 1),
    })
    const [before] =
      found.kind === 'range' && written.version > 1 ? found.result.items.map(this.summarize) : []
    const item = this.summarize(written)
    return before && bytesEqual(before.value, item.value) ? [] : [{ kind: 'put', item }]
  })
}

class Turns {
  readonly #clock: Clock
  readonly #limit = new ConcurrencyLimit(turnsAtOnce)
  /** By machine, so that one with many watches cannot delay the others. */
  readonly #turns = new Map<string, Promise<void>>()
  /** The records that were sent to each machine whose turn has just begun. */
  readonly #sent = new Map<string, number>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  countSent(machine: string, records: number): void {
    const before = this.#sent.get(machine)
    if (before !== undefined) this.#sent.set(machine, before + records)
  }

  untilTurnOf(machine: string): Promise<void> {
    const waiting = this.#turns.get(machine)
    if (waiting !== undefined) return waiting
    const { promise, resolve } = Promise.withResolvers<void>()
    this.#turns.set(machine, promise)
    void this.#limit.run(async () => {
      this.#turns.delete(machine)
      if (!this.#sent.has(machine)) this.#sent.set(machine, 0)
      resolve()
      await sleep(this.#clock, turnMs)
      const totalMs = Math.min((this.#sent.get(machine) ?? 0) * turnMsPerRecord, turnMsMax)
      this.#sent.delete(machine)
      if (totalMs > turnMs) await sleep(this.#clock, Math.ceil(totalMs - turnMs))
    })
    return promise
  }
}
