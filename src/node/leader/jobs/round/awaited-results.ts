/**
 * Finds the instances that have ended although their reports have not reached the leader. Only their machines have these
 * results, so the job must not move or stop the instances. The job waits for such a result until it is lost or overdue.
 */
import { agentAnswerMsMax } from '../../../../base/units/jobs.ts'
import type { Ending } from '../../../../core/jobs/progress.ts'
import { TimeSlices } from '../../../../ports/time-slices.ts'
import type { AgentAnswers } from '../agent-answers.ts'
import type { JobsContext } from '../context.ts'
import type { Instance, InstancePlacements } from '../instances.ts'
import type { FailedStarts } from './failed-starts.ts'
import type { EndedInstanceTracker } from './instance-ends.ts'
import { hasEndedAt, keepsResultAt } from './instance-records.ts'
import type { Step } from './step.ts'

/**
 * A new leader waits this long before it reruns rows with lost results, because lost machines may be about to return.
 */
const firstCheckUnreportedMs = 3000
/** The pause between steps while a stopping job waits for agents to answer. */
const answersRetryMs = 50
/** The timeout for a missing report from a ready machine. It restarts whenever the leader has to refuse a report. */
const missingReportMs = 300_000
/**
 * While a result has not reached the leader, the job checks this often that the instance's machine is ready and still
 * has the result.
 */
const checkUnreportedEveryMs = 1000

interface AwaitedResultsOptions {
  readonly placements: Pick<InstancePlacements, 'of'>
  readonly answers: AgentAnswers
  readonly ends: EndedInstanceTracker
  readonly failedStarts: Pick<FailedStarts, 'hasFailedOn'>
}

export class AwaitedResults {
  readonly #context: JobsContext
  readonly #options: AwaitedResultsOptions
  readonly #ends: EndedInstanceTracker
  /** The machine that has not sent an instance's result in time. Its agent is not asked about the instance again. */
  readonly #overdueOn = new WeakMap<Instance, string | undefined>()
  /** This field and the following ones are times on the monotonic clock. */
  #checkUnreportedAtMs: number
  /** When the leader last refused a report, or learned that a report is still to come. */
  #reportAwaitedMs: number
  #windDownSinceMs = Infinity
  #stopSinceMs = Infinity
  #lastBlockedMs = -Infinity

  constructor(context: JobsContext, options: AwaitedResultsOptions) {
    const nowMs = context.clock.monotonicMs()
    this.#context = context
    this.#options = options
    this.#ends = options.ends
    this.#reportAwaitedMs = nowMs
    this.#checkUnreportedAtMs = nowMs + firstCheckUnreportedMs
  }

  /** Restarts the timeout for missing reports. */
  reportWasRefused(): void {
    this.#reportAwaitedMs = this.#context.clock.monotonicMs()
  }

  /**
   * Finds out whether the instance has ended on one of these machines, and if so adds it to `#ends`. Returns true once
   * the outcome is known either way. Answers from before `sinceMs` do not count.
   */
  askAgents(instance: Instance, machines: readonly string[], sinceMs: number): boolean {
    if (this.#ends.machineOf(instance) !== undefined) return true
    let isKnown = true
    for (const machine of machines) {
      if (!this.isPlacedOn(instance, machine)) continue
      if (this.#options.failedStarts.hasFailedOn(instance, machine)) continue
      if (this.#overdueOn.get(instance) === machine) continue
      const hasEnded = this.#options.answers.hasEnded(machine, instance.hash, sinceMs)
      if (hasEnded === undefined) isKnown = false
      if (hasEnded !== true) continue
      this.#ends.add(instance, machine, { isReported: false })
      this.#reportAwaitedMs = this.#context.clock.monotonicMs()
      return true
    }
    return isKnown
  }

  isPlacedOn(instance: Instance, machine: string): boolean {
    return this.#options.placements.of(instance).some((each) => each.machine === machine)
  }

  /** A machine without a record counts as ready, because a node that has just started may not have read the record. */
  readyMachinesOf(instance: Instance): readonly string[] {
    const machines = this.#options.placements.of(instance).map(({ machine }) => machine)
    return machines.filter((id) => (this.#context.machine(id)?.status ?? 'ready') === 'ready')
  }

  /** Calls `rerun` for each instance whose result is lost: neither the leader nor its machine has it. */
  async forEachLostResult(step: Step, rerun: (instance: Instance) => void): Promise<void> {
    const nowMs = this.#context.clock.monotonicMs()
    if (this.#ends.unreported.size === 0) return
    if (nowMs >= this.#checkUnreportedAtMs) {
      for (const instance of await this.#findLostResults(nowMs)) {
        if (step.isFull) return
        // Its report may have arrived during the reads.
        if (!this.#ends.unreported.has(instance)) continue
        this.#ends.delete(instance)
        rerun(instance)
      }
      this.#checkUnreportedAtMs = nowMs + checkUnreportedEveryMs
    }
    step.repeatAt(this.#checkUnreportedAtMs)
  }

  async #findLostResults(nowMs: number): Promise<readonly Instance[]> {
    const unreported = [...this.#ends.unreported]
    if (nowMs >= this.#reportAwaitedMs + missingReportMs) {
      for (const each of unreported) this.#overdueOn.set(each, this.#ends.machineOf(each))
      return unreported
    }
    const slices = new TimeSlices(this.#context.clock)
    const lost: Instance[] = []
    for (const instance of unreported) {
      if (!(await this.#isResultOnReadyMachine(instance))) lost.push(instance)
      if (slices.isSliceOver) await slices.yieldToEventLoop()
    }
    return lost
  }

  async #isResultOnReadyMachine(instance: Instance): Promise<boolean> {
    const machine = this.#ends.machineOf(instance)
    const placement = this.#options.placements.of(instance).find((each) => each.machine === machine)
    return placement !== undefined && keepsResultAt(this.#context, instance, placement)
  }

  get isWindingDown(): boolean {
    return this.#windDownSinceMs < Infinity
  }

  /** Call this in each step of a job that is ending. `isBlocked`: its results cannot be stored. */
  windDown({ stopsInstances }: Ending, isBlocked: boolean): void {
    const nowMs = this.#context.clock.monotonicMs()
    this.#windDownSinceMs = Math.min(this.#windDownSinceMs, nowMs)
    if (isBlocked) this.#lastBlockedMs = nowMs
    if (stopsInstances) this.#stopSinceMs = Math.min(this.#stopSinceMs, nowMs)
  }

  /** The instance may have ended without reporting yet. So the job asks the agent before it stops the instance. */
  stopAwaitsAnswer(instance: Instance, step: Step): boolean {
    const nowMs = this.#context.clock.monotonicMs()
    if (nowMs < this.#stopSinceMs || nowMs >= this.#stopSinceMs + agentAnswerMsMax) return false
    if (this.askAgents(instance, this.readyMachinesOf(instance), this.#stopSinceMs)) return false
    step.repeatAt(nowMs + answersRetryMs)
    return true
  }

  /**
   * From this time on, the job does not wait for reports. The timeout restarts whenever the leader refuses a report or
   * cannot store results.
   */
  get reportsOverdueMs(): number {
    return (
      Math.max(this.#windDownSinceMs, this.#lastBlockedMs, this.#reportAwaitedMs) + missingReportMs
    )
  }

  /**
   * Whether the instance has ended, even if its report has not arrived yet. A result waits on its machine while the
   * leader has no capacity for it, or while the machine's node restarts.
   */
  async hasEndedOnMachine(instance: Instance): Promise<boolean> {
    if (await this.#isResultOnReadyMachine(instance)) return true
    for (const placement of this.#options.placements.of(instance)) {
      if (await hasEndedAt(this.#context, instance, placement)) return true
    }
    return false
  }
}
