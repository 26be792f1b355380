/**
 * Reads the output of a unit on this machine, for a reader on any machine. Each reader has its own stream from the
 * engine, so a slow reader costs no memory here and delays nobody else. The reader remembers its position in each *run*
 * (a container of the unit, or its journal), and can continue from there after any interruption.
 */
import { inBatches } from '../../base/collections/batches.ts'
import { CoalescedTask } from '../../base/concurrency/coalesced-task.ts'
import { isJangadaError, JangadaError } from '../../base/errors.ts'
import {
  isSameLine,
  LastLines,
  type LinePosition,
  type OutputLine,
  sizeOfLine,
  sizeOfLines,
} from '../../base/logs/output-lines.ts'
import { setNewest } from '../../base/collections/set-newest.ts'
import { type Clock, sleep } from '../../ports/clock.ts'
import { TimeSlices } from '../../ports/time-slices.ts'
import { BoundedQueue } from './bounded-queue.ts'
import { compileFilter, type SelectLines } from './line-filter.ts'
import {
  batchSizeMax,
  type FollowRequest,
  type LogBatch,
  positionsMax,
  type ReadRequest,
} from './messages.ts'
import { journalId, type LocalRuns, type Run } from './runs.ts'

/**
 * Each batch has a high fixed cost, so reading pauses after a batch to let more lines accumulate. The pause adapts to
 * produce batches of this size, about half of what the socket from the engine can buffer.
 */
const batchSizeWanted = 20_000
const collectMsMax = 128
/** The pause after the engine ends a stream. It is usually enough for the agent to notice a container's exit. */
const reopenMs = 100
/** An engine that has sent lines within this time is considered busy rather than down. */
const busyEngineMs = 5000
/** The interval at which a long search sends an empty batch, to show that it is still running. */
const progressMs = 200
/**
 * The search for a reader's position first tries this many lines at the end of the log, because a search by timestamp
 * makes the engine read the whole log.
 */
const recentLines = 1000
/** The engine timestamps stdout and stderr separately, so lines may be out of order by this much. */
const disorderUs = 1_000_000
/** The time allowed for a request to reach this machine. It is added to the request's `startedAgoMs`. */
const transitMs = 1000

export interface LocalLogsContext {
  readonly runs: LocalRuns
  readonly clock: Clock
}

/** Yields the last lines of the unit, oldest first, and at least one batch for each run. Rejects with JGD_ENGINE_DOWN. */
export async function* readLocalLogs(
  context: LocalLogsContext,
  request: ReadRequest,
  signal: AbortSignal,
): AsyncGenerator<LogBatch> {
  const { clock } = context
  const { filter, tail, sizeMax } = request
  const select = await compileFilter(filter, clock)
  const slices = new TimeSlices(clock)
  // Read one line more than `tail`. The extra line shows whether the log has more lines, and gives the reader a
  // position even if `tail` is 0.
  const isSearch = filter.grep !== undefined || filter.untilUs !== undefined
  const options = { follow: false, ...(!isSearch && { tail: tail + 1 }) }
  const found = new LastLines(tail, sizeMax)
  let lastRun = ''
  let reportedMs = clock.monotonicMs()
  for (const run of await runsToRead(context.runs, request)) {
    let last: LinePosition | undefined
    for await (const lines of readUnlessGone(run, options, signal)) {
      found.add(await select(lines))
      last = positionAfter(lines)
      if (slices.isSliceOver) await slices.yieldToEventLoop()
      if (clock.monotonicMs() - reportedMs < progressMs) continue
      yield { run: run.id, lines: [] }
      reportedMs = clock.monotonicMs()
    }
    yield { run: run.id, lines: [], ...(last && { last }) }
    lastRun = run.id
  }
  if (found.hasDropped) yield { run: lastRun, lines: [], isAfterGap: true }
  for (const lines of inBatches(found.lines, sizeOfLine, batchSizeMax))
    yield { run: lastRun, lines }
}

async function runsToRead(runs: LocalRuns, request: ReadRequest): Promise<readonly Run[]> {
  const { unit, previous, generationMin } = request
  if (!previous) {
    const current = runs.currentRunsOf(unit)
    const all = withPrevious(await runs.previousRunOf(unit), current)
    return all.filter((run) => current.includes(run) || (run.generation ?? 0) >= generationMin)
  }
  if (runs.list().some((run) => run.unit === unit && run.generation === undefined)) {
    const message = `${unit} is a host unit, whose journal has all its runs: omit --previous`
    throw new JangadaError('JGD_NOT_FOUND', message)
  }
  const run = await runs.previousRunOf(unit)
  if (run === undefined || (run.generation ?? 0) < generationMin) return []
  if (run.isOutdated) {
    const message = 'the previous container was removed before its output was saved'
    throw new JangadaError('JGD_NOT_FOUND', message)
  }
  return [run]
}

/** A container's output is saved just before the container is removed, so `previous` may also be in `current`. */
const withPrevious = (previous: Run | undefined, current: readonly Run[]): readonly Run[] =>
  previous === undefined || current.some(({ id }) => id === previous.id)
    ? current
    : [previous, ...current]

async function* readUnlessGone(
  run: Run,
  ...args: Parameters<Run['read']>
): AsyncGenerator<readonly OutputLine[]> {
  try {
    yield* run.read(...args)
  } catch (error) {
    if (!isJangadaError(error, 'JGD_NOT_FOUND')) throw error
  }
}

function positionAfter(lines: readonly OutputLine[]): LinePosition | undefined {
  const line = lines.at(-1)
  return line && { timeUs: line.timeUs, serial: line.serial }
}

/**
 * Yields the lines after the reader's positions, and then each new line, including the lines of runs that start later.
 * All lines of ended runs come before those of a new run. Rejects with JGD_ENGINE_DOWN.
 */
export async function* followLocalLogs(
  context: LocalLogsContext,
  request: FollowRequest,
  signal: AbortSignal,
): AsyncGenerator<LogBatch> {
  const select = await compileFilter(request.filter, context.clock)
  const follower = new UnitFollower(context, request, select, signal)
  try {
    yield* follower.batches()
  } finally {
    follower.stop()
  }
}

interface FollowedRun {
  readonly run: Run
  /** Resolves when all lines of the run are queued. Never rejects. */
  readonly done: Promise<void>
  isDone: boolean
}

class UnitFollower {
  readonly #context: LocalLogsContext
  readonly #request: FollowRequest
  readonly #select: SelectLines
  readonly #stop = new AbortController()
  readonly #signal: AbortSignal
  readonly #queue: BoundedQueue<LogBatch>
  /** A run without a position is read from this time on, unless it is a container that began during this call. */
  readonly #sinceUs: number
  /** Keyed by run: the last line that was queued, or that the reader had before. */
  readonly #positions: Map<string, LinePosition>
  /** Keyed by id: the runs that exist or are being read. */
  readonly #followed = new Map<string, FollowedRun>()
  readonly #updateTask = new CoalescedTask(() =>
    this.#update().catch((error: unknown) => this.#updateFailed(error)),
  )
  /** When the engine last sent lines, on the monotonic clock. */
  #receivedMs = -Infinity
  /** The ids of the runs that existed when this call began. Undefined until they are read. */
  #firstRuns: ReadonlySet<string> | undefined
  #failure: { readonly error: unknown } | undefined

  constructor(
    context: LocalLogsContext,
    request: FollowRequest,
    select: SelectLines,
    signal: AbortSignal,
  ) {
    this.#context = context
    this.#request = request
    this.#select = select
    this.#signal = AbortSignal.any([signal, this.#stop.signal])
    this.#queue = new BoundedQueue(1, this.#signal)
    const sinceMs = context.clock.wallMs() - request.startedAgoMs - transitMs
    this.#sinceUs = Math.max(0, Math.floor(sinceMs * 1000))
    this.#positions = new Map(request.positions.map(({ run, ...position }) => [run, position]))
  }

  async *batches(): AsyncGenerator<LogBatch> {
    let summary = this.#summarizeRuns()
    // Update only when this unit's runs change. An update reads the previous run from the disk, and the runs of other
    // units may change many times a second.
    const updateIfChanged = (): void => {
      const before = summary
      summary = this.#summarizeRuns()
      if (summary !== before) this.#updateTask.request()
    }
    this.#context.runs.watch(updateIfChanged, this.#signal)
    this.#updateTask.request()
    while (!this.#signal.aborted) {
      await this.#queue.waitForItems()
      yield* this.#queue.takeAll()
    }
    yield* this.#queue.takeAll()
    if (this.#failure !== undefined) throw this.#failure.error
  }

  stop(): void {
    this.#stop.abort()
  }

  /** Undefined while the engine is down. */
  #summarizeRuns(): string | undefined {
    try {
      const runs = this.#context.runs.currentRunsOf(this.#request.unit)
      return runs.map((run) => `${run.id} ${run.isRunning()}`).join()
    } catch (error) {
      if (isJangadaError(error, 'JGD_ENGINE_DOWN')) return undefined
      throw error
    }
  }

  #fail(error: unknown): void {
    if (!this.#signal.aborted) this.#failure = { error }
    this.stop()
  }

  /**
   * Retries the update if the engine is only busy: a flood of lines may keep it from listing its containers in time.
   * Failing would make the reader reconnect, which adds to the load.
   */
  async #updateFailed(error: unknown): Promise<void> {
    const { clock } = this.#context
    const isBusy = clock.monotonicMs() - this.#receivedMs < busyEngineMs
    if (!isBusy || !isJangadaError(error, 'JGD_ENGINE_DOWN')) return this.#fail(error)
    await sleep(clock, reopenMs, this.#signal)
    this.#updateTask.request()
  }

  /** Begins to read the runs that are new. */
  async #update(): Promise<void> {
    if (this.#signal.aborted) return
    const { unit, endsWhenStopped } = this.#request
    // Read the current runs first, so that no container is missed if it is removed between the two calls.
    const current = this.#context.runs.currentRunsOf(unit)
    const runs = withPrevious(await this.#context.runs.previousRunOf(unit), current)
    this.#firstRuns ??= new Set(runs.map(({ id }) => id))
    for (const [id, { run, isDone }] of this.#followed) {
      // Forget a finished run if it is gone or has restarted, so that it can be followed again. An operator may restart
      // a container, and a host unit (which systemd runs) may be reinstalled.
      const isGone = !runs.some((each) => each.id === id)
      if (isDone && (isGone || run.isRunning())) this.#followed.delete(id)
    }
    for (const run of runs) if (!this.#followed.has(run.id)) this.#begin(run)
    if (endsWhenStopped && this.#followed.values().every(({ isDone }) => isDone)) this.stop()
  }

  #begin(run: Run): void {
    const ended = [...this.#followed.values()].filter((earlier) => !earlier.run.isRunning())
    const read = async (): Promise<void> => {
      await Promise.all(ended.map(({ done }) => done))
      await this.#readRun(run)
      followed.isDone = true
      this.#updateTask.request()
    }
    const followed = { run, isDone: false, done: read().catch((error) => this.#fail(error)) }
    this.#followed.set(run.id, followed)
  }

  async #readRun(run: Run): Promise<void> {
    const gap = { run: run.id, lines: [], isAfterGap: true } as const
    if (!this.#positions.has(run.id) && (run.savedSinceUs ?? 0) > this.#sinceUsOf(run))
      await this.#queue.put(gap, 1)
    if (run.isRunning()) await this.#queue.put({ run: run.id, lines: [] }, 1)
    try {
      // When a container exits, Docker 20.10 may end its stream before the last lines. So an ended run is read again.
      while (run.isRunning() && !this.#signal.aborted) {
        await this.#queueNewLines(run, true)
        await sleep(this.#context.clock, reopenMs, this.#signal)
      }
      if (!this.#signal.aborted) await this.#queueNewLines(run, false)
    } catch (error) {
      if (!isJangadaError(error, 'JGD_NOT_FOUND')) throw error
      await this.#queue.put(gap, 1)
    }
  }

  /**
   * A container that started during this call is read from its beginning. A `sinceUs` cutoff could skip its lines if
   * the clock was set back.
   */
  #sinceUsOf({ id }: Run): number {
    return id === journalId || this.#firstRuns?.has(id) === true ? this.#sinceUs : 0
  }

  async #queueNewLines(run: Run, follow: boolean): Promise<void> {
    const { clock } = this.#context
    const position = this.#positions.get(run.id)
    const newLines =
      position === undefined
        ? run.read({ sinceUs: this.#sinceUsOf(run), follow }, this.#signal)
        : readAfter(run, position, follow, this.#signal)
    let collectMs = 0
    for await (const lines of newLines) {
      if (lines === 'gap') {
        await this.#queue.put({ run: run.id, lines: [], isAfterGap: true }, 1)
        continue
      }
      this.#receivedMs = clock.monotonicMs()
      for (const part of inBatches(lines, sizeOfLine, batchSizeMax)) {
        const last = positionAfter(part) as LinePosition
        setNewest(this.#positions, run.id, last, positionsMax)
        await this.#queue.put({ run: run.id, lines: await this.#select(part), last }, 1)
      }
      const isSmall = follow && sizeOfLines(lines) < batchSizeWanted
      collectMs = isSmall ? Math.min(collectMsMax, 2 * collectMs + 1) : Math.floor(collectMs / 2)
      if (collectMs > 0) await sleep(clock, collectMs, this.#signal)
      else await new TimeSlices(clock).yieldToEventLoop()
    }
  }
}

/** Yields the lines of a run that follow `last`. If some of them were deleted, it yields `gap` first. */
async function* readAfter(
  run: Run,
  last: LinePosition,
  follow: boolean,
  signal: AbortSignal,
): AsyncGenerator<readonly OutputLine[] | 'gap'> {
  const isLast = (line: OutputLine): boolean => isSameLine(line, last)
  const sinceUs = Math.max(0, last.timeUs - disorderUs)
  attempts: for (const range of [{ tail: recentLines }, { sinceUs }]) {
    let isFirst = true
    let isFound = false
    for await (const lines of run.read({ ...range, follow }, signal)) {
      // A batch that begins after `last` shows that the range is too short, or that `last` is deleted.
      const firstUs = isFirst && !lines.some(isLast) ? (lines[0]?.timeUs ?? 0) : 0
      isFirst = false
      if ('tail' in range && firstUs >= last.timeUs) continue attempts
      if (firstUs > last.timeUs) yield 'gap'
      const rest: readonly OutputLine[] | undefined =
        isFound || firstUs > last.timeUs ? lines : linesAfter(lines, last)
      isFound = rest !== undefined
      if (rest !== undefined) yield rest
    }
    return
  }
}

/**
 * The lines that follow `last`; undefined if the search must continue in the next batch. A power cut may have lost the
 * line `last`, so a line with a much later timestamp also ends the search.
 */
function linesAfter(
  lines: readonly OutputLine[],
  last: LinePosition,
): readonly OutputLine[] | undefined {
  const at = lines.findIndex((line) => isSameLine(line, last))
  if (at >= 0) return lines.slice(at + 1)
  const later = lines.findIndex(({ timeUs }) => timeUs > last.timeUs + disorderUs)
  return later < 0 ? undefined : lines.slice(later)
}
