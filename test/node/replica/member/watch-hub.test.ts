/**
 * Compares watches with a simple model: the list of all changes, filtered by key range. A reader may keep up, sleep,
 * begin in the past, or resume on another member. It must get each change in its range once and in order, or else a
 * compaction error.
 */
import t from 'tap'
import { isJangadaError } from '../../../../src/base/errors.ts'
import { index, revision, term } from '../../../../src/base/ids.ts'
import { SnapshotRestore } from '../../../../src/core/store/snapshot-restore.ts'
import { Store } from '../../../../src/core/store/store.ts'
import type { Command, EventBatch } from '../../../../src/core/store/types.ts'
import { maxBytesQueued, WatchHub } from '../../../../src/node/replica/member/watch-hub.ts'
import { compact, deletion, put, transaction } from '../../../core/store/fixture.ts'
import { fc } from '../../../support/fast-check.ts'

const limits = { maxRevisions: 20, maxBytes: 4 * 1_048_576 }

class HubFixture {
  store = new Store(limits)
  readonly hub = new WatchHub(() => this.store)
  /** Every change ever made. */
  readonly changes: { readonly revision: number; readonly key: string }[] = []
  /** Gets the same commands as `store`, and reports their events even if nobody watches them. */
  readonly #unfiltered = new Store(limits)
  #index = 0

  apply(command: Command): void {
    this.#index += 1
    const position = { index: index(this.#index), term: term(1) }
    const { batch, result } = this.store.apply(command, position, this.hub.mayBeWatched)
    for (const event of this.#unfiltered.apply(command, position).batch?.events ?? []) {
      const key = event.kind === 'put' ? event.item.key : event.key
      this.changes.push({ revision: this.store.revision, key })
    }
    if (batch !== undefined) this.hub.publish(batch)
    else if (result.kind === 'compacted') this.hub.onCompacted()
  }

  /**
   * Simulates a member that fell behind: it gets a snapshot with these changes instead of their log entries.
   */
  applyAsSnapshot(commands: readonly Command[]): void {
    const newerStore = copyOf(this.store)
    for (const command of commands) {
      this.#index += 1
      const position = { index: index(this.#index), term: term(1) }
      this.#unfiltered.apply(command, position)
      const { batch } = newerStore.apply(command, position)
      for (const event of batch?.events ?? []) {
        const key = event.kind === 'put' ? event.item.key : event.key
        this.changes.push({ revision: newerStore.revision, key })
      }
    }
    this.store = copyOf(newerStore)
    this.hub.restart()
  }
}

function copyOf(store: Store): Store {
  const restore = new SnapshotRestore(limits)
  for (const chunk of store.snapshotChunks()) restore.push(chunk)
  const result = restore.finish()
  if (result.kind === 'fault') throw new Error(result.reason)
  return result.store
}

interface Range {
  readonly key: string
  readonly rangeEnd?: string
}

/** Reads only when the test says so, and resumes at the same place after a break. */
class Reader {
  readonly received: { readonly revision: number; readonly key: string }[] = []
  readonly range: Range
  readonly #hub: WatchHub
  /** The first revision that this reader asks for. */
  from: number
  /** This reader has every change up to this revision. */
  reached: number
  outcome: 'open' | 'compacted' = 'open'
  #iterator: AsyncIterator<EventBatch> | undefined
  #waiting: Promise<void> | undefined

  constructor(hub: WatchHub, range: Range, from: number) {
    this.#hub = hub
    this.range = range
    this.from = from
    this.reached = from - 1
  }

  /** Takes one batch. If no batch is ready yet, a later call takes it. */
  async read(): Promise<void> {
    if (this.outcome === 'compacted') return
    const request = { ...this.range, fromRevision: revision(this.reached + 1) }
    this.#iterator ??= this.#hub.watch(request, new AbortController().signal)
    this.#waiting ??= this.#next(this.#iterator)
    await Promise.race([this.#waiting, nextLoopTurn()])
  }

  async #next(iterator: AsyncIterator<EventBatch>): Promise<void> {
    try {
      const { value, done } = await iterator.next()
      if (done === true || iterator !== this.#iterator) return
      const { revision: at, events } = value
      for (const event of events) {
        this.received.push({ revision: at, key: event.kind === 'put' ? event.item.key : event.key })
      }
      this.reached = Math.max(this.reached, at)
    } catch (error) {
      if (!isJangadaError(error, 'JGD_COMPACTED')) throw error
      this.outcome = 'compacted'
    }
    this.#waiting = undefined
  }

  /** Breaks the connection. The next read resumes after the last change. */
  break(): void {
    void this.#iterator?.return?.()
    this.#iterator = undefined
    this.#waiting = undefined
  }
}

const nextLoopTurn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve))

const key = fc.constantFrom('a/1', 'a/2', 'b/1', 'b/2', 'c')
const write: fc.Arbitrary<Command> = fc.oneof(
  { weight: 6, arbitrary: key.map((at) => transaction([put(at)])) },
  { weight: 2, arbitrary: key.map((at) => transaction([deletion(at)])) },
  { weight: 2, arbitrary: fc.constant(transaction([put('a/1'), put('b/1'), put('c')])) },
  { weight: 1, arbitrary: fc.nat(60).map(compact) },
  // Three of these writes overflow a watcher's queue.
  { weight: 1, arbitrary: key.map((at) => transaction([put(at, 'x'.repeat(maxBytesQueued / 2))])) },
)
const range: fc.Arbitrary<Range> = fc.constantFrom(
  { key: 'a/', rangeEnd: 'a0' },
  { key: 'b/', rangeEnd: 'b0' },
  { key: 'a/2', rangeEnd: 'c' },
  { key: 'c' },
)
type Step =
  | { readonly kind: 'write'; readonly command: Command }
  | { readonly kind: 'jump'; readonly commands: readonly Command[] }
  | { readonly kind: 'open'; readonly range: Range; readonly back: number }
  | { readonly kind: 'read' | 'break'; readonly reader: number }
const anyStep: fc.Arbitrary<Step> = fc.oneof(
  { weight: 10, arbitrary: write.map((command): Step => ({ kind: 'write', command })) },
  {
    weight: 1,
    arbitrary: fc
      .array(write, { maxLength: 5 })
      .map((commands): Step => ({ kind: 'jump', commands })),
  },
  {
    weight: 2,
    arbitrary: fc.tuple(range, fc.nat(12)).map(([watched, back]): Step => {
      return { kind: 'open', range: watched, back }
    }),
  },
  { weight: 8, arbitrary: fc.nat(5).map((reader): Step => ({ kind: 'read', reader })) },
  { weight: 1, arbitrary: fc.nat(5).map((reader): Step => ({ kind: 'break', reader })) },
)

const inRange = ({ key: from, rangeEnd }: Range, at: string): boolean =>
  rangeEnd === undefined ? at === from : at >= from && at < rangeEnd

t.test('each reader gets every change once and in order, or a compaction error', async (t) => {
  let compactions = 0
  let completeReaders = 0
  await fc.assert(
    fc.property(fc.array(anyStep, { maxLength: 120, size: 'max' }), async (steps) => {
      const fixture = new HubFixture()
      const readers: Reader[] = []
      for (const step of steps) {
        if (step.kind === 'write') fixture.apply(step.command)
        else if (step.kind === 'jump') fixture.applyAsSnapshot(step.commands)
        else if (step.kind === 'open') {
          const from = Math.max(1, fixture.store.revision + 1 - step.back)
          readers.push(new Reader(fixture.hub, step.range, from))
        } else if (step.kind === 'read') await readers[step.reader]?.read()
        else readers[step.reader]?.break()
      }
      for (const reader of readers) {
        for (let before = -1; before < reader.reached && reader.outcome === 'open';) {
          before = reader.reached
          for (let more = 0; more < 40; more += 1) await reader.read()
        }
        const expected = fixture.changes.filter(
          (change) => change.revision >= reader.from && inRange(reader.range, change.key),
        )
        if (reader.outcome === 'compacted') {
          compactions += 1
          t.same(
            reader.received,
            expected.slice(0, reader.received.length),
            'no change is missing before the compaction error',
          )
          t.ok(
            reader.reached + 1 < fixture.store.compactRevision,
            "the reader's next revision has really been compacted",
          )
        } else {
          completeReaders += 1
          t.same(reader.received, expected)
          t.ok(
            reader.reached + 1 >= fixture.store.compactRevision,
            'the reader can resume on another member',
          )
        }
      }
    }),
    { numRuns: 150 },
  )
  t.ok(
    compactions > 20 && completeReaders > 100,
    `${compactions} compacted, ${completeReaders} complete`,
  )
})

t.test('a reader whose queue is full gets the remaining changes from the history', async (t) => {
  const fixture = new HubFixture()
  const reader = new Reader(fixture.hub, { key: 'big' }, 1)
  await reader.read()
  for (let n = 0; n < 12; n += 1) fixture.apply(transaction([put('big', 'x'.repeat(300_000))]))
  for (let n = 0; n < 20; n += 1) await reader.read()
  t.same(
    reader.received.map((batch) => batch.revision),
    [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12],
  )
})

t.test(
  'a reader that falls behind compaction gets the queued changes, then an error',
  async (t) => {
    const fixture = new HubFixture()
    const signal = new AbortController().signal
    const watch = fixture.hub.watch({ key: 'a/1', fromRevision: revision(1) }, signal)
    const first = watch.next()
    fixture.apply(transaction([put('a/1')]))
    t.match(await first, { value: { revision: 1 } }, 'it keeps up so far')
    for (let n = 0; n < 60; n += 1) fixture.apply(transaction([put('a/1', 'x'.repeat(200_000))]))
    let reached = 0
    const error = await (async () => {
      for await (const { revision: at } of watch) reached = at
    })().catch((cause: unknown) => cause)
    t.match(error, {
      code: 'JGD_COMPACTED',
      details: { compactRevision: fixture.store.compactRevision },
    })
    t.ok(reached > 1 && reached < fixture.store.compactRevision, `it got changes up to ${reached}`)
  },
)

t.test('watchers of unchanged keys learn the current revision of the store', async (t) => {
  const fixture = new HubFixture()
  const reader = new Reader(fixture.hub, { key: 'quiet' }, 1)
  for (let n = 0; n < 100; n += 1) {
    fixture.apply(transaction([put('loud', String(n))]))
    await reader.read()
    await reader.read()
    t.ok(
      reader.reached + 1 >= fixture.store.compactRevision,
      `at revision ${fixture.store.revision}`,
    )
    if (n % 10 === 0) reader.break()
  }
  fixture.apply(compact(fixture.store.revision))
  await reader.read()
  t.equal(reader.reached, fixture.store.revision)
  t.equal(reader.outcome, 'open')
})

t.test('progress notifications for idle watchers are staggered', async (t) => {
  const fixture = new HubFixture()
  const count = 400
  let notified = 0
  const reached = Array.from({ length: count }, () => 0)
  const stop = new AbortController()
  const watches = reached.map(async (_, n) => {
    const request = { key: `quiet-${n}`, fromRevision: revision(1) }
    for await (const batch of fixture.hub.watch(request, stop.signal)) {
      notified += 1
      reached[n] = batch.revision
    }
  })
  let most = 0
  for (let n = 0; n < 100; n += 1) {
    notified = 0
    fixture.apply(transaction([put('loud', String(n))]))
    await nextLoopTurn()
    // The history is full from here on.
    if (n > limits.maxRevisions) most = Math.max(most, notified)
    if (Math.min(...reached) + 1 < fixture.store.compactRevision)
      t.fail(`a watcher is late at ${n}`)
  }
  t.ok(most < count / 4, `${most} of ${count} watchers were notified at the same time`)
  t.ok(Math.min(...reached) > 80)
  stop.abort()
  await Promise.all(watches)
})

t.test('a slow reader gets only the latest progress notification', async (t) => {
  const fixture = new HubFixture()
  const signal = new AbortController().signal
  const watch = fixture.hub.watch({ key: 'quiet', fromRevision: revision(1) }, signal)
  const first = watch.next()
  for (let n = 0; n < 100; n += 1) fixture.apply(transaction([put('loud', String(n))]))
  fixture.apply(compact(fixture.store.revision))
  t.same(
    (await first).value,
    { revision: 100, events: [] },
    'nothing after this revision is compacted, so another member can continue the watch',
  )
})

t.test(
  'watchers that match the same events share one array, and others get a subset',
  async (t) => {
    const fixture = new HubFixture()
    const { signal } = new AbortController()
    const ranges = [{ key: 'a/', rangeEnd: 'a0' }, { key: 'a', rangeEnd: 'b' }, { key: 'a/2' }]
    const firsts = ranges.map((keys) =>
      fixture.hub.watch({ ...keys, fromRevision: revision(1) }, signal).next(),
    )
    fixture.apply(transaction(['b', 'a/2', 'a/1'].map((name) => put(name, ''))))
    const [prefix, span, single] = (await Promise.all(firsts)).map(({ value }) => value.events)
    t.equal(prefix, span)
    t.equal(prefix.length, 2)
    t.same(single, [prefix[1]])
  },
)
