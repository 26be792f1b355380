/**
 * Writes the unit states that agents report, in batches: at most one log entry every 50 ms, however many agents
 * report. The first report after a quiet time is written at once. A report is skipped if a newer report of the same
 * unit replaces it, or if the store already has the same state. So although agents repeat their reports, a
 * cluster at rest writes nothing.
 */
import { TokenBucket } from '../../../base/concurrency/token-bucket.ts'
import { bytesEqual } from '../../../base/encoding/bytes.ts'
import { describeError, JangadaError } from '../../../base/errors.ts'
import type { MachineId } from '../../../base/ids.ts'
import { leavingUnits, placements, states } from '../../../core/records/keyspace.ts'
import { maxOperationsPerTransaction, type Operation } from '../../../core/store/types.ts'
import { parseUnitName } from '../../../core/units/names.ts'
import { notLeaderError } from '../../replica/errors.ts'
import type { UnitReport } from '../../replica/report-messages.ts'
import type { ControllerContext, LeaderTerm } from '../context.ts'
import { Runner } from '../runner.ts'

/**
 * Each batch wakes the controllers, and what they write reaches the agents. So a long stream of changes gets the
 * long pause. A full batch could not be larger, so its pause is short.
 */
const pauseMs = { short: 50, long: 300 }
/** Up to these limits, as in a failover or a small deployment, the pause stays short. */
const quickChanges = { perSecond: 50, burst: 150 }
/** A batch is full when its values have this many bytes, which is well below the limit of a transaction. */
const batchBytesMax = 1_048_576
/** While this many reports wait, further ones are refused. */
const maxWaiting = 100_000

/** The new value of a key. Undefined deletes the key. */
interface Report {
  readonly key: string
  readonly value: Uint8Array | undefined
}

export class UnitStates {
  readonly #context: ControllerContext
  readonly #leaderTerm: LeaderTerm
  readonly #waiting = new Map<string, Report>()
  /** The callers of `receive` whose reports are not all stored yet. */
  readonly #callers = new Set<{
    readonly keys: readonly string[]
    readonly stored: PromiseWithResolvers<void>
  }>()
  readonly #runner: Runner
  readonly #quickChanges: TokenBucket
  #isScheduled = false
  /** The keys of the batch that is being written. */
  #writing: ReadonlySet<string> | undefined
  /** The next batch does not begin before this time, on the monotonic clock. */
  #pausedUntilMs = -Infinity

  constructor(context: ControllerContext, leaderTerm: LeaderTerm) {
    this.#context = context
    this.#leaderTerm = leaderTerm
    const { perSecond, burst } = quickChanges
    this.#quickChanges = new TokenBucket(perSecond, burst, context.clock.monotonicMs())
    this.#runner = new Runner(context, leaderTerm, { pass: () => this.#write() })
    leaderTerm.signal.addEventListener('abort', () => this.#rejectCallers(notLeaderError()))
  }

  /**
   * Whether the unit is placed on the machine, is leaving it, or still has a state there that the report removes. The
   * leader ignores all other reports. So a machine can neither speak for the units of others, nor fill the store or the
   * leader's queues with invented names.
   */
  concernsMachine(report: UnitReport, machine: MachineId): boolean {
    const unit = unitOf(report)
    // The name may be invalid: agents read unit names from container labels, which anybody can set.
    if (!parseUnitName(unit).ok) return false
    if (this.#stored(placements.key(machine, unit))) return true
    if (this.#stored(leavingUnits.key(machine, unit))) return true
    if (report.kind !== 'gone') return false
    const key = states.key(machine, unit)
    return this.#waiting.has(key) || this.#writing?.has(key) || this.#stored(key) !== undefined
  }

  /**
   * Each report must have passed `concernsMachine`. Resolves when all are stored, so that agents report no faster than the
   * leader writes. Rejects with JGD_OVERLOADED, if a write fails, or if the term ends.
   */
  async receive(machine: MachineId, reports: readonly UnitReport[]): Promise<void> {
    if (reports.length === 0) return
    if (this.#waiting.size >= maxWaiting)
      throw new JangadaError('JGD_OVERLOADED', 'too many unit states are waiting')
    const caller = { keys: [] as string[], stored: Promise.withResolvers<void>() }
    for (const report of reports) {
      const unit = unitOf(report)
      const key = states.key(machine, unit)
      caller.keys.push(key)
      if (report.kind === 'gone') {
        // Nothing of the unit is left on the machine, so the capacity that it held is free.
        const leavingKey = leavingUnits.key(machine, unit)
        caller.keys.push(leavingKey)
        this.#waiting.set(leavingKey, { key: leavingKey, value: undefined })
      }
      const value = report.kind === 'gone' ? undefined : states.encode({ ...report.state, machine })
      this.#waiting.set(key, { key, value })
    }
    this.#callers.add(caller)
    this.#schedule()
    return caller.stored.promise
  }

  #resolveCallers(): void {
    for (const caller of this.#callers) {
      if (caller.keys.some((key) => this.#waiting.has(key))) continue
      this.#callers.delete(caller)
      caller.stored.resolve()
    }
  }

  #rejectCallers(error: unknown): void {
    for (const { stored } of this.#callers) stored.reject(error)
    this.#callers.clear()
  }

  #schedule(): void {
    if (this.#writing || this.#isScheduled || this.#waiting.size === 0) return
    this.#isScheduled = true
    this.#runner.wakeAfter(Math.max(0, this.#pausedUntilMs - this.#context.clock.monotonicMs()))
  }

  async #write(): Promise<void> {
    this.#isScheduled = false
    const { changes, isFull } = this.#takeBatch()
    this.#writing = new Set(changes.map(({ key }) => key))
    const then = changes.map(operationOf)
    try {
      const { term } = this.#leaderTerm
      if (then.length > 0) {
        await this.#context.store.transact({ compare: [], then, otherwise: [], term })
      }
      this.#resolveCallers()
    } catch (error) {
      for (const each of changes)
        if (!this.#waiting.has(each.key)) this.#waiting.set(each.key, each)
      this.#rejectCallers(error)
      this.#context.log.debug('cannot write unit states', { cause: describeError(error) })
    }
    // A small batch that wrote nothing causes no pause. It was cheap, and must not delay the next change.
    if (then.length > 0 || isFull) {
      const nowMs = this.#context.clock.monotonicMs()
      const isQuick = isFull || then.every(() => this.#quickChanges.take(nowMs))
      this.#pausedUntilMs = nowMs + (isQuick ? pauseMs.short : pauseMs.long)
    }
    this.#writing = undefined
    this.#schedule()
  }

  /**
   * Takes the oldest waiting reports, and returns those that differ from the store. Batches are written
   * one at a time, so no write of an earlier report is still pending.
   */
  #takeBatch(): { readonly changes: readonly Report[]; readonly isFull: boolean } {
    const changes: Report[] = []
    let count = 0
    let bytes = 0
    for (const report of this.#waiting.values()) {
      if (count === maxOperationsPerTransaction || bytes >= batchBytesMax)
        return { changes, isFull: true }
      const { key, value } = report
      this.#waiting.delete(key)
      count += 1
      bytes += value?.length ?? 0
      const stored = this.#stored(key)
      const isSame = value && stored ? bytesEqual(value, stored) : value === stored
      if (!isSame) changes.push(report)
    }
    return { changes, isFull: false }
  }

  #stored(key: string): Uint8Array | undefined {
    return this.#context.store.member.store.get(key)?.value
  }
}

const unitOf = (report: UnitReport): string =>
  report.kind === 'gone' ? report.unit : report.state.unit

const operationOf = ({ key, value }: Report): Operation =>
  value === undefined ? { kind: 'delete', key } : { kind: 'put', key, value }
