/**
 * Answers one request for the output of units: finds the machines that have it, reads them at the same time, and
 * merges their lines by time. If a machine fails, the response gets a notice, and the request does not fail.
 */
import { describeError, isJangadaError, JangadaError } from '../../base/errors.ts'
import { hostOfUrl } from '../../base/network/proxy.ts'
import { jobNameOf } from '../../base/units/jobs.ts'
import { sizeOfLine } from '../../base/logs/output-lines.ts'
import { mergeByTime } from '../../core/logs/merge.ts'
import { crashes, machines } from '../../core/records/keyspace.ts'
import type { MachineRecord } from '../../core/records/schemas/machine.ts'
import { sleep } from '../../ports/clock.ts'
import type { Log } from '../../ports/log.ts'
import { TimeSlices } from '../../ports/time-slices.ts'
import { readLocalRecord } from '../cluster-state/record-access.ts'
import { unitFileOf } from '../cluster-state/unit-files.ts'
import { BacklogCollector } from './backlog-collector.ts'
import { BoundedQueue } from './bounded-queue.ts'
import { CopyFinder } from './copy-finder.ts'
import { compileFilter } from './line-filter.ts'
import { type LogLine, type LogNotice, type LogRecord, notice } from './log-records.ts'
import { type Emit, LogSource, type LogsContext, type SourceContext } from './log-source.ts'
import { backlogSizeMax, type LineFilter, sourcesMax } from './messages.ts'
import {
  isPattern,
  type SelectedUnit,
  type SelectionOptions,
  UnitSelection,
} from './unit-selection.ts'

/** New lines wait this long for earlier lines from other machines. */
const mergeWindowMs = 50
/** The size limit of the queued lines, as measured by `sizeOfLines`. Each source may exceed it by one batch. */
const queueSizeMax = 1024 * 1024
/**
 * The size limit of past lines from a machine that the unit has left. This is enough, because a machine saves at most
 * this much of a removed container's output.
 */
const earlierSizeMax = 256 * 1024
/** The size of the records that are yielded together. */
const batchSizeMax = 65_536
/** The interval at which a request that follows output checks whether its units have ended. */
const checkEveryMs = 1000

export interface LogQuery extends SelectionOptions {
  readonly filter: LineFilter
  /** The number of past lines to show for each unit. For a global unit, the number applies to each machine. */
  readonly tail: number
  readonly follow: boolean
  readonly previous: boolean
  /** Whether the client may read output from the machine. */
  readonly mayReadMachine: (machine: MachineRecord) => boolean
}

type Records = readonly (LogLine | LogNotice)[]

export interface ReaderContext extends LogsContext {
  readonly log: Log
}

/**
 * Checks the request, and resolves with its records, in batches. Rejects with JGD_UNIT_UNKNOWN, JGD_NOT_FOUND,
 * JGD_TOO_LARGE or JGD_BAD_REQUEST. The records end when `signal` aborts.
 */
export async function openLogs(
  context: ReaderContext,
  query: LogQuery,
  signal: AbortSignal,
): Promise<AsyncIterable<readonly LogRecord[]>> {
  const { filter, tail, previous, follow } = query
  const startedMs = context.clock.monotonicMs()
  const select = await compileFilter(filter, context.clock)
  const selection = new UnitSelection(context, query)
  const units = await selection.list()
  const unmatched = selection.unmatched(units.map(({ name }) => name))
  const unknown = unmatched.find((word) => !follow || !isPattern(word))
  if (unknown !== undefined) throw unknownError(unknown)
  const shared = { ...context, filter, select, tail, previous, startedMs, signal }
  const waiting = unmatched.map((word) => notice('waiting', `no unit matches ${word} yet`))
  return new LogReader(shared, query, selection).records(units, [
    ...waiting,
    ...endedRowNotices(units),
  ])
}

function unknownError(word: string): JangadaError {
  const host = hostOfUrl(word)
  const hint = `to list the names: jangada ${host === undefined ? 'ps --all' : 'hosts'}`
  if (host !== undefined)
    return new JangadaError('JGD_NOT_FOUND', `no service has the host name ${host}`, { hint })
  const message = isPattern(word) ? `no unit matches ${word}` : `unit ${word} does not exist`
  return new JangadaError('JGD_UNIT_UNKNOWN', message, { hint, details: { unit: word } })
}

function endedRowNotices(units: readonly SelectedUnit[]): LogNotice[] {
  const jobs = new Set(units.flatMap(({ name, record }) => (record ? [] : (jobNameOf(name) ?? []))))
  return [...jobs].map((job) => {
    const hint = `for their last runs, see "jangada job results ${job} --logs"`
    return notice('missing', `rows that have ended show only their interrupted runs; ${hint}`)
  })
}

class LogReader {
  readonly #context: SourceContext & ReaderContext
  readonly #query: LogQuery
  readonly #selection: UnitSelection
  readonly #stop = new AbortController()
  /** Records with the same `sequence` keep their order. */
  readonly #queue: BoundedQueue<{ readonly sequence: object; readonly records: Records }>
  readonly #collector: BacklogCollector
  /**
   * Keyed by `machine/unit`. A source is kept after its unit has left the machine, so that no line is repeated if the
   * unit comes back.
   */
  readonly #sources = new Map<string, LogSource>()
  /** The sources that read past lines or follow new ones. Invariant: at most `sourcesMax`. */
  readonly #active = new Set<LogSource>()
  /** The sources whose unit had a new placement elsewhere when the request began. */
  readonly #replaced = new Set<LogSource>()
  /** Keyed by unit: the notice text for a unit that will not run again. Covers only units that the query names. */
  readonly #ended = new Map<string, string>()
  #hasSkipped = false
  #failure: { readonly error: unknown } | undefined

  constructor(context: SourceContext & ReaderContext, query: LogQuery, selection: UnitSelection) {
    this.#context = { ...context, signal: AbortSignal.any([context.signal, this.#stop.signal]) }
    this.#query = query
    this.#selection = selection
    this.#queue = new BoundedQueue(queueSizeMax, this.#context.signal)
    this.#collector = new BacklogCollector(context.clock, query.tail)
  }

  async *records(
    units: readonly SelectedUnit[],
    notices: readonly LogNotice[],
  ): AsyncGenerator<readonly LogRecord[]> {
    const { clock, signal } = this.#context
    try {
      const placed = await this.#addPlacedSources(units)
      const placements = placed
        .filter((source) => !this.#replaced.has(source))
        .map(({ unit, machine }) => ({ unit, machineName: machine.name }))
      yield [{ kind: 'start', placements }, ...notices, ...this.#unplacedNotices(units, placed)]
      this.#inBackground(this.#readAll(units, placed).then(() => this.#stop.abort()))
      while (!signal.aborted) {
        await this.#queue.waitForItems()
        await this.#queue.waitUntilFull(clock, mergeWindowMs)
        yield* this.#mergeQueued()
      }
      yield* this.#mergeQueued()
      if (this.#failure !== undefined) throw this.#failure.error
    } finally {
      this.#stop.abort()
      this.#collector.release()
    }
  }

  async *#mergeQueued(): AsyncGenerator<Records> {
    const slices = new TimeSlices(this.#context.clock)
    const bySequence = Map.groupBy(this.#queue.takeAll(), ({ sequence }) => sequence)
    const sequences = bySequence.values().map((parts) => parts.flatMap(({ records }) => records))
    let batch: Records[number][] = []
    let size = 0
    // Notices sort with time 0, so each one comes directly after the preceding line of its own sequence.
    for (const record of mergeByTime(sequences, (each) => (each.kind === 'line' ? each.atMs : 0))) {
      batch.push(record)
      size += sizeOfRecord(record)
      if (size < batchSizeMax) continue
      yield batch
      batch = []
      size = 0
      if (slices.isSliceOver) await slices.yieldToEventLoop()
    }
    if (batch.length > 0) yield batch
  }

  #emitter(sequence: object): Emit {
    return async (records) => {
      const size = records.reduce((sum, record) => sum + sizeOfRecord(record), 0)
      if (size > 0) await this.#queue.put({ sequence, records }, size)
    }
  }

  #inBackground(work: Promise<void>): void {
    work.catch((error: unknown) => {
      if (!this.#context.signal.aborted) this.#failure = { error }
      this.#stop.abort()
    })
  }

  #unplacedNotices(units: readonly SelectedUnit[], placed: readonly LogSource[]): LogNotice[] {
    return units.flatMap(({ name, record, accessLog }) => {
      if (record === undefined && accessLog === undefined) return []
      if (!this.#selection.names.has(name) || placed.some(({ unit }) => unit === name)) return []
      const where = this.#query.machine === undefined ? 'on no machine' : 'not on that machine'
      if (accessLog !== undefined) return notice('waiting', `the proxy is ${where} now`, name)
      return notice('waiting', `${name} is ${where} now; see "jangada why ${name}"`, name)
    })
  }

  async #addPlacedSources(units: readonly SelectedUnit[]): Promise<readonly LogSource[]> {
    const byName = new Map(units.map((unit) => [unit.name, unit]))
    for (const { unit, machine } of this.#selection.placements) {
      const source = await this.#addSource(byName.get(unit), machine)
      if (source !== undefined) source.isExpected = true
    }
    for (const { unit, machine } of this.#selection.replacedPlacements(units)) {
      const source = this.#sources.get(`${machine}/${unit}`)
      if (source !== undefined) this.#replaced.add(source)
    }
    return [...this.#sources.values()]
  }

  /** Returns a new, active source. Undefined if the source exists already, or the client is not allowed to read it. */
  async #addSource(unit: SelectedUnit | undefined, id: string): Promise<LogSource | undefined> {
    const { machine: only = id, mayReadMachine } = this.#query
    if (unit === undefined || id !== only) return undefined
    const machine = (await readLocalRecord(this.#context.store, machines, id))?.value
    const key = `${id}/${unit.name}`
    if (machine === undefined || !mayReadMachine(machine) || this.#sources.has(key))
      return undefined
    const source = new LogSource(this.#context, unit, machine)
    // Starts of job instances are announced only if the query names them, because a pattern may match a million
    // instances.
    const isInstance = unit.record === undefined || unitFileOf(unit.record).job !== undefined
    const isNamed = this.#selection.names.has(source.unit) && unit.accessLog === undefined
    source.announcesRuns = isNamed || !isInstance
    if (!this.#activate(source)) return undefined
    this.#sources.set(key, source)
    if (this.#sources.size <= 2 * sourcesMax) return source
    const oldest = this.#sources.entries().find(([, each]) => !this.#active.has(each))
    if (oldest !== undefined) this.#sources.delete(oldest[0])
    return source
  }

  #activate(source: LogSource): boolean {
    if (this.#active.size < sourcesMax) return Boolean(this.#active.add(source))
    const message = `one request reads at most ${sourcesMax} containers; further ones are left out`
    if (!this.#hasSkipped) void this.#emitter(this)([notice('missing', message)])
    this.#hasSkipped = true
    return false
  }

  /** Resolves when the request has all its lines. */
  async #readAll(units: readonly SelectedUnit[], placed: readonly LogSource[]): Promise<void> {
    const byName = new Map(units.map((unit) => [unit.name, unit]))
    const readings: Promise<void>[] = []
    const read = (reading: Promise<void>): void => {
      readings.push(reading)
      this.#inBackground(reading)
    }
    const readEarlier = async (unit: string, machine: string, isGuess = false): Promise<void> => {
      const source = await this.#addSource(byName.get(unit), machine)
      if (source !== undefined) await this.#readBacklog(source, finder, isGuess)
    }
    const finder = new CopyFinder(this.#context)
    finder.start([...byName.keys()], (entries) => {
      for (const { unit, machine } of entries) read(readEarlier(unit, machine))
    })
    for (const source of placed) read(this.#readBacklog(source, finder))
    for (const unit of units) {
      const earlier = await this.#earlierMachines(unit)
      for (const machine of earlier) read(readEarlier(unit.name, machine))
      const named = this.#query.machine
      if (named !== undefined && !earlier.includes(named)) read(readEarlier(unit.name, named, true))
    }
    const allRead = finder.done.then(() => Promise.all(readings))
    this.#inBackground(allRead.then(() => this.#collector.release()))
    if (!this.#query.follow) return allRead.then(() => this.#collector.release())
    await this.#collector.released
    await this.#followPlacements()
  }

  /**
   * The machines where the unit has ended, last failed or was interrupted. They are asked directly, because members may
   * lack a copy of that output.
   */
  async #earlierMachines({
    name,
    record,
    interruptedOn,
    accessLog,
  }: SelectedUnit): Promise<readonly string[]> {
    if (accessLog !== undefined) return []
    const crash = await readLocalRecord(this.#context.store, crashes, name)
    const failed = crash?.value.failures.at(-1)?.machine
    return [record?.ended?.machine, failed, ...interruptedOn].filter(
      (machine) => machine !== undefined,
    )
  }

  /**
   * Resolves when the collector has the past lines. If the query has `follow`, the source then follows new lines in the
   * background. `isGuess` is true if the query names the machine although no record says that the unit has run there.
   */
  async #readBacklog(source: LogSource, finder: CopyFinder, isGuess = false): Promise<void> {
    const { unit, isExpected: isPlaced } = source
    const isCurrent = isPlaced && !this.#replaced.has(source)
    const share = Math.floor(backlogSizeMax / this.#sources.size)
    const sizeMax = isPlaced ? share : Math.min(share, earlierSizeMax)
    const emit = this.#emitter(source)
    const follow = (): void => {
      if (this.#query.follow && isPlaced) this.#inBackground(this.#follow(source))
      else this.#active.delete(source)
    }
    const own = await source.readBacklog(sizeMax, () => this.#collector.onProgress())
    if (source.isFailing) {
      const copies = await source.readCopies(finder, sizeMax, isGuess)
      this.#collector.add({ ...copies, unit, isCurrent, emit })
      return follow()
    }
    this.#collector.add({ ...own, unit, isCurrent, emit })
    follow()
    if (own.lines.length >= this.#query.tail) return
    const copies = await source.readCopies(finder, sizeMax)
    this.#collector.add({ ...copies, unit, isCurrent: false, emit: this.#emitter(copies) })
  }

  async #follow(source: LogSource): Promise<void> {
    await this.#collector.released
    await source.follow(this.#emitter(source))
    this.#active.delete(source)
  }

  /**
   * Watches the placements, and follows each unit's output on every machine where it is placed. Resolves when no unit
   * can print any more, which never happens with a pattern.
   */
  async #followPlacements(): Promise<void> {
    const { clock, log, signal } = this.#context
    const { names, hasPatterns } = this.#selection
    let changed = new AbortController()
    this.#selection.follow(() => changed.abort(), log, signal)
    signal.addEventListener('abort', () => changed.abort(), { once: true })
    const reported = new Set<string>()
    while (!signal.aborted) {
      changed = new AbortController()
      await this.#updateSources().catch((error: unknown) => {
        if (!isJangadaError(error)) throw error
        log.debug('cannot read the units whose output is followed', { cause: describeError(error) })
      })
      const printing = new Set(
        [...this.#active].flatMap((each) => (each.isFailing ? [] : each.unit)),
      )
      for (const name of reported) if (!this.#ended.has(name)) reported.delete(name)
      for (const [name, message] of this.#ended) {
        if (printing.has(name) || reported.has(name)) continue
        reported.add(name)
        await this.#emitter(this)([notice('ended', message, name)])
      }
      if (!hasPatterns && reported.size === names.size) return
      await sleep(clock, checkEveryMs, changed.signal)
    }
  }

  async #updateSources(): Promise<void> {
    const selection = this.#selection
    for (const name of selection.names) {
      const message = await selection.readEndReason(name)
      if (message === undefined) this.#ended.delete(name)
      else this.#ended.set(name, message)
    }
    const expected = new Set<LogSource>()
    for (const { unit, machine } of selection.placements) {
      if (this.#ended.has(unit)) continue
      const known = this.#sources.get(`${machine}/${unit}`)
      const source = known ?? (await this.#addSource(await selection.readUnit(unit), machine))
      if (source === undefined) continue
      expected.add(source)
      source.isExpected = true
      const isNew = known === undefined || (!this.#active.has(source) && this.#activate(source))
      if (isNew) this.#inBackground(this.#follow(source))
    }
    for (const source of this.#active) source.isExpected = expected.has(source)
  }
}

const sizeOfRecord = (record: LogLine | LogNotice): number =>
  sizeOfLine(record.kind === 'line' ? record : { text: record.message })
