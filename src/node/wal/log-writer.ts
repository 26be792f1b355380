/**
 * Writes the log. Appends that arrive during a write wait together and go out in one write and one
 * sync (group commit). Throughput therefore grows with load, and an append to an idle log is written without delay.
 *
 * A failed write or sync is never retried, because the content of the disk is then unknown
 * (PostgreSQL's fsync post-mortem, 2018). From then on the writer rejects every call.
 */
import { assert } from '../../base/assert.ts'
import { JangadaError } from '../../base/errors.ts'
import type { HardState } from '../../core/raft/types.ts'
import type { Disk } from '../../ports/files/disk.ts'
import { diskErrorOf, isDiskFailure, internalError } from './errors.ts'
import { beginFrame, finishFrame, frameLength } from './frame.ts'
import type { WalIdentity } from './identity.ts'
import type { FullSegment } from './log-reader.ts'
import type { WalPaths } from './paths.ts'
import { type LogEnd, type WalRecord, writeRecord } from './records.ts'
import { createSegment, firstFrameOffset, sealBytes, type Segment } from './segment.ts'
import { type AppendRequest, recordsOf, sizeOf } from './append-request.ts'

/**
 * Space for the records that the writer itself adds to a frame: a start record and a delayed
 * hard state.
 */
const frameExtraBytes = 128

export interface LogWriterOptions {
  readonly segmentBytes: number
  /**
   * Requests are added to a frame (the data of one write and sync) until it reaches this size. A longer request gets a
   * frame of its own.
   */
  readonly maxBatchBytes: number
  /** Durably renames the request's snapshot from its temporary name, which makes it the newest snapshot. */
  readonly activateSnapshot: (request: AppendRequest) => Promise<void>
  /** Called once, with the error that all later calls reject with. */
  readonly onFailure: (error: JangadaError) => void
  readonly meter?: WriteMeter | undefined
}

/** Measures the writes to the log. */
export interface WriteMeter {
  /** Called before each write. The function that it returns is called once the write is durable. */
  begin(bytes: number): () => void
}

export interface LogState {
  readonly current: Segment
  readonly currentMaxIndex: number
  readonly fullSegments: FullSegment[]
  readonly last: LogEnd
  readonly hardState: HardState
}

interface PendingAppend {
  readonly request: AppendRequest
  readonly bytes: number
  readonly resolve: () => void
  readonly reject: (error: JangadaError) => void
}

export class LogWriter {
  readonly #disk: Disk
  readonly #paths: WalPaths
  readonly #identity: WalIdentity
  readonly #options: LogWriterOptions
  #current: Segment
  #currentMaxIndex: number
  #fullSegments: FullSegment[]
  /**
   * The next segment, created early so that appends do not wait for it when the current one is
   * full. Undefined before `start`.
   */
  #spare: Promise<Segment> | undefined
  /**
   * Requests that wait to be written, in order. Raft bounds them by its limits for entries in
   * flight and uncommitted entries.
   */
  #waiting: PendingAppend[] = []
  #running: Promise<void> | undefined
  #failure: JangadaError | undefined
  #closed = false
  /** The end of the log, including all accepted requests. */
  #acceptedLast: LogEnd
  /** The end of the log, including the frame that is being written. */
  #encodedLast: LogEnd
  /** The last hard state of the log, including the frame that is being written. */
  #encodedHardState: HardState
  /** A hard state that need not be durable immediately. The next frame contains it. */
  #lazyHardState: HardState | undefined

  constructor(
    disk: Disk,
    paths: WalPaths,
    identity: WalIdentity,
    state: LogState,
    options: LogWriterOptions,
  ) {
    this.#disk = disk
    this.#paths = paths
    this.#identity = identity
    this.#options = options
    this.#current = state.current
    this.#currentMaxIndex = state.currentMaxIndex
    this.#fullSegments = state.fullSegments
    this.#acceptedLast = state.last
    this.#encodedLast = state.last
    this.#encodedHardState = state.hardState
  }

  /** Resolves when the next segment exists. Rejects with the failure of the writer. */
  async start(): Promise<void> {
    this.#spare = this.#prepareSpare()
    await this.#spare.catch(() => undefined)
    if (this.#failure !== undefined) throw this.#failure
  }

  get failure(): JangadaError | undefined {
    return this.#failure
  }

  /**
   * Resolves once `request` and all requests before it are durable. A request with
   * `mustSync: false` may resolve earlier.
   */
  append(request: AppendRequest): Promise<void> {
    if (this.#failure !== undefined) return Promise.reject(this.#failure)
    if (this.#closed) return Promise.reject(closedError())
    this.#accept(request)
    const { hardState } = request
    if (request.mustSync === false && this.#isIdle()) {
      assert(request.entries.length === 0, 'entries are always synced')
      if (hardState !== undefined) this.#lazyHardState = hardState
      return Promise.resolve()
    }
    return new Promise((resolve, reject) => {
      this.#waiting.push({ request, bytes: sizeOf(request), resolve, reject })
      this.#running ??= this.#run()
    })
  }

  #isIdle(): boolean {
    return this.#running === undefined && this.#waiting.length === 0
  }

  /**
   * Asserts that the log stays consecutive. A gap would make the log unreadable at the next start.
   */
  #accept({ truncateFrom, entries, snapshot }: AppendRequest): void {
    if (snapshot !== undefined) this.#acceptedLast = snapshot
    if (truncateFrom !== undefined) {
      assert(entries.length > 0, 'a truncation has replacement entries')
      assert(truncateFrom <= this.#acceptedLast.index + 1, 'only existing entries are truncated')
    }
    let next = truncateFrom ?? this.#acceptedLast.index + 1
    for (const entry of entries) {
      assert(entry.index === next, 'entries of the log are consecutive')
      next += 1
    }
    const last = entries.at(-1)
    if (last !== undefined) this.#acceptedLast = { index: last.index, term: last.term }
  }

  async #run(): Promise<void> {
    // After this microtask, the first frame contains all requests that the caller made synchronously.
    await Promise.resolve()
    while (this.#waiting.length > 0 && this.#failure === undefined) {
      const batch = this.#takeBatch()
      try {
        await this.#write(batch.map(({ request }) => request))
      } catch (error) {
        const failure = this.fail('writing the log', error)
        for (const { reject } of [...batch, ...this.#waiting.splice(0)]) reject(failure)
        break
      }
      for (const { resolve } of batch) resolve()
    }
    this.#running = undefined
  }

  /**
   * Takes the next requests to write together. A request with a snapshot always begins a batch,
   * because the snapshot's file must be in place before the frame is written.
   */
  #takeBatch(): PendingAppend[] {
    let count = 0
    let bytes = 0
    for (const { request, bytes: size } of this.#waiting) {
      const needsNewBatch =
        bytes + size > this.#options.maxBatchBytes || request.snapshot !== undefined
      if (count > 0 && needsNewBatch) break
      bytes += size
      count += 1
    }
    return this.#waiting.splice(0, count)
  }

  async #write(requests: readonly AppendRequest[]): Promise<void> {
    const [first] = requests
    const syncsHardState =
      this.#lazyHardState !== undefined && requests.some(({ mustSync }) => mustSync)
    // Requests without records need no write. They only waited for earlier requests, which are durable now.
    if (!syncsHardState && requests.every((each) => recordsOf(each).next().done === true)) return
    if (first?.snapshot !== undefined) await this.#options.activateSnapshot(first)
    const bytes = requests.reduce((sum, request) => sum + sizeOf(request), frameExtraBytes)
    await this.#ensureCapacity(frameLength(bytes))
    const writer = beginFrame(bytes)
    for (const record of this.#leadingRecords(requests)) writeRecord(writer, record)
    for (const request of requests) {
      for (const record of recordsOf(request)) {
        writeRecord(writer, record)
        this.#advanceEnd(record)
      }
    }
    await this.#writeFrame(finishFrame(writer, this.#current.sequence, this.#current.offset))
  }

  #leadingRecords(requests: readonly AppendRequest[]): WalRecord[] {
    const records: WalRecord[] = []
    if (this.#current.offset === firstFrameOffset) {
      records.push({ kind: 'start', last: this.#encodedLast, hardState: this.#encodedHardState })
    }
    const lazy = this.#lazyHardState
    this.#lazyHardState = undefined
    if (lazy !== undefined && requests.every(({ hardState }) => hardState === undefined)) {
      records.push({ kind: 'hardState', hardState: lazy })
      this.#encodedHardState = lazy
    }
    return records
  }

  /** Updates the end of the log and its hard state for a record that is in the next frame. */
  #advanceEnd(record: WalRecord): void {
    if (record.kind === 'entry') {
      const { index, term } = record.entry
      this.#encodedLast = { index, term }
      this.#currentMaxIndex = Math.max(this.#currentMaxIndex, index)
    } else if (record.kind === 'reset') {
      this.#encodedLast = record.last
      this.#currentMaxIndex = record.last.index
      // The reset discards all earlier entries, so the full segments may be released.
      for (const segment of this.#fullSegments) segment.maxIndex = 0
    } else if (record.kind === 'hardState') this.#encodedHardState = record.hardState
  }

  async #writeFrame(frame: Uint8Array): Promise<void> {
    const segment = this.#current
    assert(segment.offset + frame.length <= segment.capacity, 'a frame stays in its segment')
    const onDurable = this.#options.meter?.begin(frame.length)
    await segment.file.write(segment.offset, frame)
    await segment.file.sync()
    segment.offset += frame.length
    onDurable?.()
  }

  async #ensureCapacity(bytes: number): Promise<void> {
    const needed = bytes + sealBytes
    if (this.#current.offset + needed <= this.#current.capacity) return
    if (this.#current.offset > firstFrameOffset) await this.#rotate()
    const capacity = firstFrameOffset + needed
    if (capacity <= this.#current.capacity) return
    await this.#current.file.allocate(capacity)
    this.#current.capacity = capacity
  }

  /**
   * Seals the current segment and continues in the next one. The next segment is durable first,
   * because a sealed segment without a successor counts as damage.
   */
  async #rotate(): Promise<void> {
    assert(this.#spare !== undefined, 'the writer has started')
    const next = await this.#spare
    const sealed = this.#current
    const writer = beginFrame(1)
    writeRecord(writer, { kind: 'seal' })
    await this.#writeFrame(finishFrame(writer, sealed.sequence, sealed.offset))
    await sealed.file.close()
    const { sequence, path } = sealed
    this.#fullSegments.push({ sequence, path, maxIndex: this.#currentMaxIndex })
    this.#current = next
    this.#currentMaxIndex = 0
    this.#spare = this.#prepareSpare()
  }

  #prepareSpare(): Promise<Segment> {
    const { segmentBytes } = this.#options
    const sequence = this.#current.sequence + 1
    const spare = createSegment(this.#disk, this.#paths, this.#identity, sequence, segmentBytes)
    spare.catch((error: unknown) => this.fail('creating a segment of the log', error))
    return spare
  }

  /**
   * Removes full segments whose entries are all at or below `upto`. A segment is removed only after a later segment
   * has a durable start record with the hard state. Otherwise a vote could be lost.
   */
  async release(upto: number): Promise<void> {
    if (this.#current.offset === firstFrameOffset) return
    let count = 0
    while (count < this.#fullSegments.length && this.#fullSegments[count]!.maxIndex <= upto)
      count += 1
    for (const { path } of this.#fullSegments.splice(0, count)) await this.#disk.remove(path)
    if (count > 0) await this.#disk.syncDirectory(this.#paths.segments)
  }

  /** Makes the writer reject everything from now on. `error` is a disk error or comes from a bug in Jangada. */
  fail(what: string, error: unknown): JangadaError {
    if (this.#failure !== undefined) return this.#failure
    const failure = isDiskFailure(error)
      ? diskErrorOf(what, error)
      : internalError(`a bug in Jangada while ${what}`, error)
    this.#failure = failure
    for (const { reject } of this.#waiting.splice(0)) reject(failure)
    this.#options.onFailure(failure)
    return failure
  }

  /**
   * Resolves when all accepted requests are durable, or the writer has failed, and the files are
   * closed.
   */
  async close(): Promise<void> {
    this.#closed = true
    await this.#running
    const closing = [this.#spare, this.#current].map(async (segment) =>
      (await segment)?.file.close(),
    )
    // After a failure, closing the files is best effort.
    if (this.#failure === undefined) await Promise.all(closing)
    else await Promise.allSettled(closing)
  }
}

function closedError(): JangadaError {
  return new JangadaError('JGD_SHUTTING_DOWN', 'the log is closed')
}
