/**
 * The output of one unit on one machine, for one request. The source remembers the last line that it has passed on from
 * each *run* (a container of the unit, or its journal). So no line is lost or repeated when a connection breaks, or
 * when the agent or the engine restarts.
 *
 * Members keep a *copy* of the last lines of each run. The source falls back to the copy if the machine lacks the run
 * or is unreachable.
 */
import { isJangadaError, JangadaError } from '../../base/errors.ts'
import { statusOf } from '../../base/machines/status.ts'
import {
  isSameLine,
  LastLines,
  type LinePosition,
  type OutputLine,
} from '../../base/logs/output-lines.ts'
import { setNewest } from '../../base/collections/set-newest.ts'
import { cutText } from '../../base/text/text.ts'
import type { AccessLogId } from '../../core/proxy/access-log.ts'
import { machines } from '../../core/records/keyspace.ts'
import type { MachineRecord } from '../../core/records/schemas/machine.ts'
import { type Clock, sleep } from '../../ports/clock.ts'
import { readLocalRecord } from '../cluster-state/record-access.ts'
import type { StoreAccess } from '../replica/store-access.ts'
import { CopyFinder } from './copy-finder.ts'
import type { SelectLines } from './line-filter.ts'
import { type LogLine, type LogNotice, notice } from './log-records.ts'
import {
  copiedLinesMax,
  type LineFilter,
  type LogAccess,
  type LogBatch,
  positionsMax,
  type ReadRequest,
  tailMax,
} from './messages.ts'

/** A read of past lines is aborted if the machine sends nothing for this long. */
const idleTimeoutMs = 3000
/** The timeout of a read: enough to search a container's whole output on a busy machine. */
const readMsMax = 120_000
const retryMs = 1000
/** The reason for a failure is truncated, because it may come from an untrusted worker. */
const reasonLengthMax = 300

export interface LogsContext {
  /** This node's machine. */
  readonly machineId: string
  readonly logs: LogAccess
  readonly store: Pick<StoreAccess, 'range' | 'watch'>
  readonly clock: Clock
}

/** The parts of a request that all its sources share. */
export interface SourceContext extends LogsContext {
  readonly filter: LineFilter
  /**
   * Applies `filter` to the copies of last lines that members keep. Lines read from the unit's machine arrive filtered
   * already.
   */
  readonly select: SelectLines
  readonly tail: number
  readonly previous: boolean
  /** When the request began, on the monotonic clock. */
  readonly startedMs: number
  readonly signal: AbortSignal
}

/** Past lines, and the notices that belong after them. */
export interface Backlog {
  readonly lines: readonly LogLine[]
  readonly notices: readonly LogNotice[]
}

const noBacklog: Backlog = { lines: [], notices: [] }

/** Passes records on. Resolves when the reader can take more. */
export type Emit = (records: readonly (LogLine | LogNotice)[]) => Promise<void>

/** A unit, or the access log of a host name. */
export interface LogSubject {
  /** For an access log, its URL. */
  readonly name: string
  /**
   * The create revision of the unit or its job. Output is tagged with a generation: the create revision of its
   * placement. Output with a generation below this value belongs to an earlier unit of the same name.
   */
  readonly generationMin: number
  readonly accessLog?: AccessLogId
}

export class LogSource {
  readonly unit: string
  readonly machine: MachineRecord
  /** Whether a notice announces each new run. */
  announcesRuns = true
  readonly #context: SourceContext
  /** The unit's create revision. Runs of a lower generation belong to a destroyed unit of the same name. */
  readonly #generationMin: number
  /** The part of each request that says what to read. */
  readonly #wanted: Pick<ReadRequest, 'unit' | 'accessLog'>
  /** The runs that were read, each with the last line that was passed on or filtered out. */
  readonly #runs = new Map<string, LinePosition | undefined>()
  /** Why the output cannot be read from the machine; undefined while reading works. */
  #failure: string | undefined
  /** The machine's status, as last seen in its record. */
  #status: MachineRecord['status'] = 'ready'
  /**
   * Whether the machine itself was unreachable, rather than only its engine. If so, even an empty batch shows that the
   * machine has recovered, and clears `#failure`.
   */
  #wasDisconnected = false
  /** Whether the members' copies have been read since the machine's last batch. */
  #hasReadCopies = false
  /** Whether the unit is placed on the machine and may run again. */
  #isExpected = false
  /** Ends the current call of `logs.follow`. */
  #call = new AbortController()

  constructor(context: SourceContext, subject: LogSubject, machine: MachineRecord) {
    const { name: unit, generationMin, accessLog } = subject
    this.#wanted = { unit, ...(accessLog && { accessLog }) }
    this.#context = context
    this.unit = unit
    this.machine = machine
    this.#generationMin = generationMin
  }

  get isFailing(): boolean {
    return this.#failure !== undefined
  }

  get isExpected(): boolean {
    return this.#isExpected
  }

  /** While this is true, `follow` waits for the unit's next run instead of returning when the unit stops. */
  set isExpected(isExpected: boolean) {
    if (isExpected !== this.#isExpected) this.#call.abort()
    this.#isExpected = isExpected
  }

  /**
   * Asks the machine for the past lines. On failure, returns no lines and sets `#failure`, which a later `readCopies`
   * reports as a notice.
   */
  async readBacklog(sizeMax: number, onProgress: () => void): Promise<Backlog> {
    const { logs, clock, filter, tail, previous, signal } = this.#context
    const { unit } = this
    const generationMin = this.#generationMin
    const request = { ...this.#wanted, filter, tail, sizeMax, previous, generationMin }
    const hanging = new AbortController()
    let timer = clock.after(idleTimeoutMs, () => hanging.abort())
    const found = new LastLines(tail, sizeMax)
    let hasOmittedLines = false
    try {
      this.#failure = await this.#readWhyDown()
      if (this.isFailing) return noBacklog
      for await (const batch of logs.read(
        this.machine.id,
        request,
        AbortSignal.any([signal, hanging.signal]),
      )) {
        if (clock.monotonicMs() - this.#context.startedMs > readMsMax) hanging.abort()
        timer.cancel()
        timer = clock.after(idleTimeoutMs, () => hanging.abort())
        this.#advance(batch)
        found.add(batch.lines)
        hasOmittedLines ||= batch.isAfterGap === true
        onProgress()
      }
      if (hanging.signal.aborted) throw new JangadaError('JGD_UNREACHABLE', 'no response in time')
    } catch (error) {
      this.#failure = this.#reasonOf(error)
      this.#runs.clear()
      return noBacklog
    } finally {
      timer.cancel()
    }
    const { length } = found.lines
    const message = `only the last ${length} lines of ${this.#name} fit into one request`
    const isTruncated = hasOmittedLines && (length < tail || tail === tailMax)
    const notices = isTruncated ? [notice('missing', message, unit)] : []
    return { lines: this.#toRecords(found.lines), notices }
  }

  /**
   * Reads the members' copies of the runs that `readBacklog` did not get. If the machine could not be read, that means
   * all runs. Otherwise it means the runs that the machine no longer has, for example after a diskless machine reboots.
   * `isGuess` is true if no record says that the unit has run on the machine. In that case, the notice about missing
   * output is added only if a copy exists.
   */
  async readCopies(finder: CopyFinder, sizeMax: number, isGuess = false): Promise<Backlog> {
    const { tail, previous, select } = this.#context
    const { unit } = this
    const failure = this.#failure
    const isWanted = !previous || failure !== undefined
    const runs = await finder.read(this.machine.id, unit, ({ run, generation = Infinity }) => {
      return isWanted && !this.#runs.has(run) && generation >= this.#generationMin
    })
    const found = new LastLines(tail, sizeMax)
    // For `previous`, skip the last run of a unit that is still placed here, because that is its current run.
    const shown = previous ? runs.slice(0, this.#isExpected ? -1 : undefined).slice(-1) : runs
    for (const { run, lines } of shown) {
      this.#advance({ run, lines, ...lastOf(lines) })
      found.add(await select(lines))
    }
    const lines = this.#toRecords(found.lines)
    if (failure === undefined || (isGuess && runs.length === 0)) return { lines, notices: [] }
    const last = shown.flatMap((copy) => copy.lines).at(-1)
    const missing =
      last === undefined
        ? `the output of ${this.#name} is missing`
        : `only a copy of the last lines of ${this.#name} is known, up to ${timeText(last)}`
    return { lines, notices: [notice('missing', `${failure}: ${missing}`, unit)] }
  }

  /**
   * Passes on new lines until the unit has stopped on the machine and is not expected there. Keeps waiting if the
   * machine is lost, because it might just be partitioned. Rejects only after a bug.
   */
  async follow(emit: Emit): Promise<void> {
    const { clock, signal } = this.#context
    while (!signal.aborted) {
      this.#call = new AbortController()
      const call = this.#call
      const endsWhenStopped = !this.#isExpected
      const failure = await this.#followOnce(endsWhenStopped, call.signal, emit).catch(
        (error: unknown) => {
          this.#wasDisconnected = isNoResponseError(error)
          return this.#reasonOf(error)
        },
      )
      if (failure !== undefined) await this.#reportFailure(failure, emit)
      else if (call.signal.aborted) continue
      else if (endsWhenStopped) return
      if (this.#status === 'left') return
      await sleep(clock, retryMs, signal)
    }
  }

  /**
   * Makes one `logs.follow` call, and resolves with undefined when it ends. If the machine is known to be down, makes
   * no call and resolves with the reason.
   */
  async #followOnce(
    endsWhenStopped: boolean,
    abort: AbortSignal,
    emit: Emit,
  ): Promise<string | undefined> {
    const { logs, clock, filter, startedMs } = this.#context
    const whyDown = await this.#readWhyDown()
    this.#wasDisconnected ||= whyDown !== undefined
    if (whyDown !== undefined) return whyDown
    const positions = [...this.#runs].flatMap(([run, last]) => (last ? { run, ...last } : []))
    const startedAgoMs = clock.monotonicMs() - startedMs
    const request = { ...this.#wanted, filter, positions, startedAgoMs, endsWhenStopped }
    const signal = AbortSignal.any([this.#context.signal, abort])
    for await (const batch of logs.follow(this.machine.id, request, signal)) {
      const notices = this.#noticesBefore(batch)
      this.#advance(batch)
      await emit([...notices, ...this.#toRecords(batch.lines)])
    }
    return undefined
  }

  #noticesBefore({ run, last, isAfterGap }: LogBatch): LogNotice[] {
    const { unit, machine } = this
    const notices: LogNotice[] = []
    this.#hasReadCopies = false
    if (this.isFailing && (last !== undefined || this.#wasDisconnected)) {
      this.#failure = undefined
      notices.push(notice('resumed', `the output of ${this.#name} continues`, unit))
    }
    if (this.announcesRuns && !this.#runs.has(run) && this.#failure === undefined) {
      notices.push(notice('started', `${unit} started on ${machine.name}`, unit))
    }
    if (isAfterGap === true) {
      const message = `some lines of ${this.#name} were deleted before they could be read`
      notices.push(notice('missing', message, unit))
    }
    return notices
  }

  async #reportFailure(reason: string, emit: Emit): Promise<void> {
    const isReported = this.isFailing
    this.#failure = reason
    // Copies have truncated lines, so use them only if the machine is not `ready`. A `ready` machine might just be
    // unreachable from this node.
    if (this.#status !== 'ready' && !this.#hasReadCopies) await this.#continueFromCopies(emit)
    const message = `${reason}: later output of ${this.#name} is missing`
    if (!isReported) await emit([notice('missing', message, this.unit)])
  }

  /**
   * Passes on the unread lines of the members' copies. A copy is used only if it continues a run without a gap.
   * Skipping a gap would lose the lines in it, which the machine may still deliver.
   */
  async #continueFromCopies(emit: Emit): Promise<void> {
    const { unit, machine } = this
    this.#hasReadCopies = true
    const finder = new CopyFinder(this.#context)
    finder.start([unit])
    for (const { run, lines } of await finder.read(machine.id, unit, (copy) =>
      this.#runs.has(copy.run),
    )) {
      const last = this.#runs.get(run)
      const at = lines.findIndex((line) => last !== undefined && isSameLine(line, last))
      if (at < 0 && (last !== undefined || lines.length >= copiedLinesMax)) continue
      this.#advance({ run, lines, ...lastOf(lines) })
      await emit(this.#toRecords(await this.#context.select(lines.slice(at + 1))))
    }
  }

  #advance({ run, last }: LogBatch): void {
    setNewest(this.#runs, run, last ?? this.#runs.get(run), positionsMax)
  }

  /**
   * Why the machine is down according to its record; undefined if it is ready. Checking this first avoids a call that
   * would only time out.
   */
  async #readWhyDown(): Promise<string | undefined> {
    const { store, machineId } = this.#context
    const { id, name } = this.machine
    if (id === machineId) return undefined
    const record = (await readLocalRecord(store, machines, id))?.value
    this.#status = record?.status ?? 'left'
    const status = record === undefined ? 'left' : statusOf(record)
    if (status === 'ready') return undefined
    return status === 'left' ? `${name} has left the cluster` : `${name} is ${status}`
  }

  #reasonOf(error: unknown): string {
    if (!isJangadaError(error)) throw error
    const { name } = this.machine
    if (error.code === 'JGD_ENGINE_DOWN') return `the container engine of ${name} does not answer`
    return isNoResponseError(error)
      ? `${name} does not answer`
      : `${name} answers "${cutText(error.message, reasonLengthMax)}"`
  }

  get #name(): string {
    return `${this.unit} on ${this.machine.name}`
  }

  #toRecords(lines: readonly OutputLine[]): LogLine[] {
    const { unit } = this
    const { id: machine, name: machineName } = this.machine
    return lines.map(({ timeUs, stream, text }) => {
      return { kind: 'line', atMs: timeUs / 1000, unit, machine, machineName, stream, text }
    })
  }
}

const isNoResponseError = (error: unknown): boolean =>
  isJangadaError(error, 'JGD_UNREACHABLE') || isJangadaError(error, 'JGD_OUTCOME_UNKNOWN')

function lastOf(lines: readonly OutputLine[]): Pick<LogBatch, 'last'> {
  const line = lines.at(-1)
  return line === undefined ? {} : { last: { timeUs: line.timeUs, serial: line.serial } }
}

const timeText = ({ timeUs }: LinePosition): string =>
  new Date(timeUs / 1000).toISOString().replace(/\.\d+Z$/, 'Z')
