/**
 * Sends the output of this machine's units to the server in the setting `syslog`. A server that is slow or down never
 * delays a unit: when the queue is full, new lines are dropped and counted.
 */
import { inBatches } from '../../base/collections/batches.ts'
import { describeError, isJangadaError } from '../../base/errors.ts'
import {
  type LinePosition,
  type OutputLine,
  sizeOfLine,
  sizeOfLines,
} from '../../base/logs/output-lines.ts'
import { setNewest } from '../../base/collections/set-newest.ts'
import type { SyslogServer } from '../../base/logs/syslog.ts'
import { TokenBucket } from '../../base/concurrency/token-bucket.ts'
import { formatSyslogMessage, type SyslogMessage } from '../../core/logs/syslog-message.ts'
import { type Clock, sleep } from '../../ports/clock.ts'
import type { Log } from '../../ports/log.ts'
import type { Metrics } from '../../ports/metrics.ts'
import type { Syslog, SyslogConnection } from '../../ports/network/syslog.ts'
import { BoundedQueue } from './bounded-queue.ts'
import { followLocalLogs } from './local-logs.ts'
import { positionsMax } from './messages.ts'
import { journalId, type LocalRuns } from './runs.ts'
import type { SentLine, SyslogProgress } from './syslog-progress.ts'

/**
 * The size limit of the queue, as measured by `sizeOfLines`: about 25,000 ordinary lines. The lines being sent are not
 * counted, and may take the same amount of memory again.
 */
const queueSizeMax = 4 * 1024 * 1024
/** The size of the lines in one write. Each write waits for a round trip, so this limits the throughput. */
const writeSizeMax = 65_536
const retryMs = 1000
/** The pause after the engine has refused to read a container, for example because of its log driver. */
const refusedMs = 60_000
/**
 * The maximum number of units whose positions are kept. This is enough, because a machine keeps the output of fewer
 * stopped containers than this.
 */
const unitsWithPositionsMax = 4096
/** `docker ps` shows a container's id with this length. */
const shortIdLength = 12

export interface SyslogForwarderOptions {
  readonly server: SyslogServer
  readonly syslog: Syslog
  readonly runs: LocalRuns
  readonly progress: SyslogProgress
  readonly machineName: string
  readonly clock: Clock
  readonly log: Log
  readonly metrics: Metrics
  /** Ends the forwarding. */
  readonly signal: AbortSignal
}

/** The lines of one batch share this object. */
type Origin = Omit<SentLine, keyof LinePosition>

interface Message extends Omit<SyslogMessage, 'hostname'>, LinePosition {
  /** Absent for a message from Jangada itself. */
  readonly origin?: Origin
}

export class SyslogForwarder {
  readonly #options: SyslogForwarderOptions
  readonly #startedMs: number
  readonly #queue: BoundedQueue<readonly Message[]>
  readonly #followedUnits = new Set<string>()
  /** The ids of the existing runs whose lines are queued, or are being followed. */
  #followedRuns = new Set<string>()
  /**
   * Keyed by unit, then by run (container or journal): the last line that was queued. The entry outlasts the run, so
   * that its lines are not sent again when the unit restarts.
   */
  readonly #positions = new Map<string, Map<string, LinePosition>>()
  /** The number of lines dropped since the last notice to the server about dropped lines. */
  #dropped = 0
  #connection: SyslogConnection | undefined
  /** Closes `#connection`. */
  #close = new AbortController()
  readonly #warnings: TokenBucket

  constructor(options: SyslogForwarderOptions) {
    this.#options = options
    const nowMs = options.clock.monotonicMs()
    this.#startedMs = nowMs - options.progress.startedAgoMs
    for (const { unit, run, timeUs, serial } of options.progress.positions) {
      const positions = this.#positions.get(unit) ?? new Map<string, LinePosition>()
      setNewest(positions, run, { timeUs, serial }, positionsMax)
      this.#positions.set(unit, positions)
    }
    this.#queue = new BoundedQueue(queueSizeMax, options.signal)
    this.#warnings = new TokenBucket(1 / 60, 1, nowMs)
  }

  /** Forwards the lines that `progress` does not cover yet. Never rejects. */
  async run(): Promise<void> {
    const { runs, signal } = this.#options
    runs.watch(() => this.#followNewUnits(), signal)
    this.#followNewUnits()
    while (!signal.aborted) {
      await this.#queue.waitForItems()
      const messages = [...this.#queue.takeAll().flat(), ...this.#takeDropNotice()]
      for (const part of inBatches(messages, sizeOfLine, writeSizeMax)) {
        await this.#sendUntilDone(part)
      }
    }
  }

  /** Follows each running unit. Also follows a unit if one of its runs began and ended since the last call. */
  #followNewUnits(): void {
    if (this.#options.signal.aborted) return
    const runs = this.#options.runs.list()
    this.#followedRuns = this.#followedRuns.intersection(new Set(runs.map(({ id }) => id)))
    for (const run of runs) {
      if (this.#followedUnits.has(run.unit)) continue
      if (this.#followedRuns.has(run.id) && !run.isRunning()) continue
      for (const { id, unit } of runs) if (unit === run.unit) this.#followedRuns.add(id)
      void this.#follow(run.unit)
    }
  }

  /** Queues the lines of the unit until it stops. */
  async #follow(unit: string): Promise<void> {
    const { clock, log, signal } = this.#options
    const positions = this.#positions.get(unit) ?? new Map<string, LinePosition>()
    const isJobInstance = this.#options.runs
      .list()
      .some((run) => run.unit === unit && run.isJobInstance)
    let isComplete = false
    this.#followedUnits.add(unit)
    try {
      const request = {
        unit,
        filter: {},
        positions: [...positions].map(([run, position]) => ({ run, ...position })),
        startedAgoMs: clock.monotonicMs() - this.#startedMs,
        endsWhenStopped: true,
      }
      for await (const { run, lines, last } of followLocalLogs(this.#options, request, signal)) {
        if (last !== undefined) setNewest(positions, run, last, positionsMax)
        this.#add({ unit, run, isJobInstance }, lines)
      }
      isComplete = true
    } catch (error) {
      log.debug('cannot read output for syslog', { unit, cause: describeError(error) })
      for (const run of this.#options.runs.list()) {
        if (run.unit === unit) this.#followedRuns.delete(run.id)
      }
      await sleep(clock, isJangadaError(error, 'JGD_ENGINE_DOWN') ? retryMs : refusedMs, signal)
    }
    // The position of a finished job instance is dropped. Keeping it would evict the positions of other units. Also,
    // an instance has no previous run that could be sent twice.
    if (isJobInstance && isComplete) this.#positions.delete(unit)
    else setNewest(this.#positions, unit, positions, unitsWithPositionsMax)
    this.#followedUnits.delete(unit)
    this.#followNewUnits()
  }

  #add(origin: Origin, lines: readonly OutputLine[]): void {
    if (lines.length === 0) return
    if (this.#queue.isFull) {
      this.#dropped += lines.length
      this.#options.metrics.count('jangada_syslog_dropped_lines_total', {}, lines.length)
      return
    }
    const { unit: appName, run } = origin
    const processId = run === journalId ? '' : run.slice(0, shortIdLength)
    const messages = lines.map(({ timeUs, serial, stream, text }): Message => {
      const severity = stream === 'stderr' ? 'error' : 'info'
      return { severity, timeUs, serial, appName, processId, text, origin }
    })
    void this.#queue.put(messages, sizeOfLines(lines))
  }

  /** Lines are dropped only while the queue is full, so the notice belongs after the lines that are queued. */
  #takeDropNotice(): readonly Message[] {
    if (this.#dropped === 0) return []
    const text = `${this.#dropped} lines were dropped, because this server was down or too slow`
    const timeUs = Math.floor(this.#options.clock.wallMs()) * 1000
    this.#dropped = 0
    return [{ severity: 'warning', timeUs, serial: 0, appName: 'jangada', processId: '', text }]
  }

  /** A connection may break after it has delivered some of the messages. The server then gets them twice. */
  async #sendUntilDone(messages: readonly Message[]): Promise<void> {
    const { syslog, server, machineName: hostname, clock, log, metrics, signal } = this.#options
    const texts = messages.map((message) => formatSyslogMessage({ ...message, hostname }))
    while (!signal.aborted) {
      try {
        this.#connection ??= await syslog.connect(
          server,
          AbortSignal.any([signal, this.#close.signal]),
        )
        await this.#connection.send(texts)
        metrics.count('jangada_syslog_sent_lines_total', {}, texts.length)
        return this.#recordSent(messages)
      } catch (error) {
        this.#close.abort()
        this.#close = new AbortController()
        this.#connection = undefined
        if (!signal.aborted && this.#warnings.take(clock.monotonicMs())) {
          log.warn('cannot send to the syslog server', { ...server, cause: describeError(error) })
        }
        await sleep(clock, retryMs, signal)
      }
    }
  }

  #recordSent(messages: readonly Message[]): void {
    const { progress, signal } = this.#options
    if (signal.aborted) return
    for (const [at, { origin, timeUs, serial }] of messages.entries()) {
      const isLastOfBatch = origin !== undefined && origin !== messages[at + 1]?.origin
      if (isLastOfBatch) progress.advance({ ...origin, timeUs, serial })
    }
  }
}
