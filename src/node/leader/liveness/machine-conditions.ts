/**
 * Writes the conditions of machines (such as `DiskPressure`) to their records when they change, with an event for each
 * change. Agents report most conditions in their heartbeats. The leader computes `ClockInSync` itself, by comparing
 * each machine's clock with the time on which most machines agree. `Flapping` begins with a loss, and ends here.
 */
import { describeError } from '../../../base/errors.ts'
import { type MachineId, machineId } from '../../../base/ids.ts'
import { isFlapping } from '../../../base/machines/losses.ts'
import { conditionsMax } from '../../../base/machines/status.ts'
import { TokenBucket } from '../../../base/concurrency/token-bucket.ts'
import {
  clockCondition,
  updateClockErrors,
  type ClockStates,
} from '../../../core/conditions/clock-in-sync.ts'
import { isPressureOn } from '../../../core/conditions/disk-pressure.ts'
import { machines } from '../../../core/records/keyspace.ts'
import {
  type ConditionRecord,
  type MachineRecord,
  type ReportedCondition,
  statusWhenHealthy,
} from '../../../core/records/schemas/machine.ts'
import type { Operation } from '../../../core/store/types.ts'
import { sleep } from '../../../ports/clock.ts'
import { putEvent } from '../../cluster-state/events.ts'
import { unchanged } from '../../cluster-state/record-access.ts'
import { RecordView } from '../../cluster-state/record-view.ts'
import type { RelayedHeartbeat } from '../../replica/heartbeat-messages.ts'
import { type ControllerContext, type LeaderTerm, followViews } from '../context.ts'
import { Runner } from '../runner.ts'
import { withRemedy } from '../../../base/text/reasons.ts'

/** The time between two comparisons of all clocks. */
const clocksEveryMs = 5_000
/** The rate limit for writing one machine's conditions. A skipped write is retried at the machine's next heartbeat. */
const conditionWrites = { perSecond: 0.1, burst: 50 }

interface MachineReport {
  readonly conditions: readonly ReportedCondition[] | undefined
  /**
   * How far the machine's clock was ahead of this leader's. Undefined when the agent does not report its
   * time.
   */
  readonly offsetMs: number | undefined
  readonly atMs: number
}

export class MachineConditions {
  readonly #context: ControllerContext
  readonly #leaderTerm: LeaderTerm
  readonly #machines: RecordView<MachineRecord, [string]>
  /** The last report of each machine. */
  readonly #reports = new Map<MachineId, MachineReport>()
  /**
   * Keyed by machine: the error of its clock in milliseconds, or undefined if the clock is in sync. A machine has no
   * entry until its clock could be compared.
   */
  #clockErrors: ReadonlyMap<MachineId, number | undefined> = new Map()
  #clocks: ClockStates = new Map()
  readonly #writing = new Set<MachineId>()
  readonly #writeBudgets = new Map<MachineId, TokenBucket>()

  constructor(context: ControllerContext, leaderTerm: LeaderTerm) {
    this.#context = context
    this.#leaderTerm = leaderTerm
    this.#machines = new RecordView(machines, () => undefined)
  }

  start(): void {
    followViews(this.#context, this.#leaderTerm, [this.#machines])
    const options = { pass: () => this.#compareClocks(), everyMs: clocksEveryMs }
    new Runner(this.#context, this.#leaderTerm, options).wakeAfter(clocksEveryMs)
  }

  /** Handles the latest heartbeat of a machine. */
  receive({ machine, ageMs, heartbeat }: RelayedHeartbeat): void {
    const { clock } = this.#context
    const id = machineId(machine)
    const { conditions, wallMs } = heartbeat
    const offsetMs = wallMs === undefined ? undefined : wallMs + ageMs - clock.wallMs()
    this.#reports.set(id, { conditions, offsetMs, atMs: clock.monotonicMs() })
    void this.#writeConditions(id)
  }

  #compareClocks(): void {
    const nowMs = this.#context.clock.monotonicMs()
    const offsets = new Map<MachineId, number>()
    for (const [id, { offsetMs, atMs }] of this.#reports) {
      if (nowMs - atMs > clocksEveryMs) this.#reports.delete(id)
      else if (offsetMs !== undefined) offsets.set(id, offsetMs)
    }
    const { states, stableErrorsMs } = updateClockErrors(this.#clocks, offsets, nowMs)
    this.#clocks = states
    this.#clockErrors = stableErrorsMs
    for (const id of stableErrorsMs.keys()) void this.#writeConditions(id)
  }

  /**
   * Writes the changed conditions of one machine. A failed write is retried at the machine's next heartbeat.
   */
  async #writeConditions(id: MachineId): Promise<void> {
    const stored = this.#machines.get(id)
    if (stored === undefined || stored.value.status !== 'ready' || this.#writing.has(id)) return
    const isHealthy = (this.#reports.get(id)?.conditions ?? []).length === 0
    // This is the usual case: the machine is healthy, and there is nothing to write.
    if (isHealthy && stored.value.conditions === undefined && !this.#clockErrors.get(id)) return
    const before = stored.value.conditions ?? []
    const after = this.#conditionsOf(id, stored.value).slice(0, conditionsMax)
    if (areSameConditions(before, after) || !this.#mayWrite(id)) return
    this.#writing.add(id)
    try {
      const { conditions: _, ...rest } = stored.value
      const record = after.length === 0 ? rest : { ...rest, conditions: [...after] }
      const { succeeded, revision } = await this.#context.store.transact({
        compare: [unchanged(stored.key, stored)],
        then: [machines.put(record, id), ...this.#events(stored.value, after)],
        otherwise: [],
        term: this.#leaderTerm.term,
      })
      // Wait until the view shows the write. Until then, the same change would be written again. Do not wait
      // after a write that lost a race, because the view may never reach its revision.
      if (!succeeded) return
      while ((this.#machines.revision ?? 0) < revision && !this.#leaderTerm.signal.aborted) {
        await sleep(this.#context.clock, 1, this.#leaderTerm.signal)
      }
    } catch (error) {
      this.#context.log.debug('cannot write a condition', { cause: describeError(error) })
    } finally {
      this.#writing.delete(id)
    }
  }

  /** Rate-limits the writes, so that a compromised worker cannot fill the store by reporting new conditions. */
  #mayWrite(id: MachineId): boolean {
    const nowMs = this.#context.clock.monotonicMs()
    let budget = this.#writeBudgets.get(id)
    if (budget === undefined) {
      budget = new TokenBucket(conditionWrites.perSecond, conditionWrites.burst, nowMs)
      this.#writeBudgets.set(id, budget)
    }
    return budget.take(nowMs)
  }

  #conditionsOf(id: MachineId, machine: MachineRecord): ConditionRecord[] {
    const { name, conditions = [] } = machine
    const sinceMs = this.#context.clock.wallMs()
    /** Keeps the message of an existing condition, because the measured clock error changes constantly. */
    const toRecord = (current: ReportedCondition): ConditionRecord =>
      conditions.find(({ type, reason }) => type === current.type && reason === current.reason) ?? {
        ...current,
        sinceMs,
      }
    const withNewMessage = (current: ReportedCondition): ConditionRecord => {
      const record = toRecord(current)
      const isSame = record.message === current.message && record.remedy === current.remedy
      return isSame ? record : { ...current, sinceMs: record.sinceMs }
    }
    const reported = this.#reports.get(id)?.conditions
    const agentConditions =
      reported?.filter(isAgentCondition).map(withNewMessage) ?? conditions.filter(isAgentCondition)
    const flapping = conditions.filter(({ type }) => type === 'Flapping')
    const others = [...(isFlapping(machine, sinceMs) ? flapping : []), ...agentConditions]
    if (!this.#clockErrors.has(id))
      return [...others, ...conditions.filter(({ type }) => type === 'ClockInSync')]
    const errorMs = this.#clockErrors.get(id)
    if (errorMs === undefined) return others
    const status = !statusWhenHealthy.ClockInSync
    return [...others, toRecord({ ...clockCondition(errorMs, name), status })]
  }

  #events(
    { id, name, conditions: before = [] }: MachineRecord,
    after: readonly ConditionRecord[],
  ): Operation[] {
    const isIn = (list: readonly ConditionRecord[], { type, reason }: ConditionRecord): boolean =>
      list.some((each) => each.type === type && each.reason === reason)
    const newConditions = after.filter((each) => !isIn(before, each))
    const solvedConditions = before.filter(({ type }) => !after.some((each) => each.type === type))
    return [
      ...newConditions.map((condition) =>
        putEvent(this.#context, {
          kind: 'machine.condition',
          severity: 'warning',
          code: codeOf(condition),
          message: withRemedy(condition),
          machine: id,
        }),
      ),
      ...solvedConditions.map(({ type, status }) =>
        putEvent(this.#context, {
          kind: 'machine.condition',
          severity: 'info',
          message: `${name} no longer has the condition ${type}=${status}`,
          machine: id,
        }),
      ),
    ]
  }
}

const isAgentCondition = ({ type }: ReportedCondition): boolean =>
  type !== 'ClockInSync' && type !== 'Flapping'

function codeOf(condition: ConditionRecord): string {
  if (condition.type === 'EngineReady') return 'JGD_ENGINE_DOWN'
  return isPressureOn('engine', condition) ? 'JGD_ENGINE_DISK' : ''
}

const areSameConditions = (a: readonly ConditionRecord[], b: readonly ConditionRecord[]): boolean =>
  a.length === b.length && a.every((each) => b.includes(each))
