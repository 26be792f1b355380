/**
 * The events about the scheduler's decisions. A plan may have tens of thousands of decisions, and their events would
 * displace all others. So the events are rate-limited, and a decision gets one only while the budget lasts. The other
 * decisions are counted, and one event reports their number.
 */
import { TokenBucket } from '../../../base/concurrency/token-bucket.ts'
import { obstacleTitles } from '../../../core/placement/constraints/list.ts'
import type { Decision, UnplaceReason } from '../../../core/placement/decisions.ts'
import { describeUnplace } from '../../../core/placement/explain.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import type { PlacementRecord } from '../../../core/records/schemas/unit.ts'
import type { Operation } from '../../../core/store/types.ts'
import { sleep } from '../../../ports/clock.ts'
import { type NewEvent, putEvent, reportAction } from '../../cluster-state/events.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'
import type { ControllerContext, LeaderTerm } from '../context.ts'
import type { SchedulerRecords, SchedulerUpdater } from './scheduler-updater.ts'

/**
 * There are two budgets of this size, one for first placements and one for all other decisions, so that a large
 * deployment does not hide the moves of other units.
 */
export const eventBudget = { perSecond: 0.2, burst: 200 }
/** The summary event is written this long after the first decision that got no event of its own. */
const summaryAfterMs = 10_000

type Outcome = 'placed' | 'moved' | 'removed'

/** The events for the decisions of one transaction. */
export interface DecisionEvents {
  readonly writes: readonly Operation[]
  /** Call this when the transaction is committed. */
  readonly onCommitted: () => void
}

export class PlacementEvents {
  readonly #context: ControllerContext
  readonly #leaderTerm: LeaderTerm
  readonly #records: SchedulerRecords
  readonly #updater: () => Pick<SchedulerUpdater, 'placementsOnOtherMachines'>
  readonly #placementBudget: TokenBucket
  readonly #moveBudget: TokenBucket
  /**
   * The committed decisions without an event since the last summary. A summary is scheduled whenever this map is not
   * empty.
   */
  readonly #unlisted = new Map<Outcome, number>()

  constructor(
    context: ControllerContext,
    leaderTerm: LeaderTerm,
    records: SchedulerRecords,
    updater: () => Pick<SchedulerUpdater, 'placementsOnOtherMachines'>,
  ) {
    this.#context = context
    this.#leaderTerm = leaderTerm
    this.#records = records
    this.#updater = updater
    const { perSecond, burst } = eventBudget
    this.#placementBudget = new TokenBucket(perSecond, burst, context.clock.monotonicMs())
    this.#moveBudget = new TokenBucket(perSecond, burst, context.clock.monotonicMs())
  }

  /** `operationsLeft`: the operations that still fit into the transaction of `decisions`. */
  eventsOf(decisions: readonly Decision[], operationsLeft: number): DecisionEvents {
    const nowMs = this.#context.clock.monotonicMs()
    const writes: Operation[] = []
    const unlisted: Outcome[] = []
    for (const decision of decisions) {
      const outcome = this.#outcomeOf(decision)
      if (outcome === undefined) continue
      const budget = outcome === 'placed' ? this.#placementBudget : this.#moveBudget
      if (writes.length < operationsLeft && budget.take(nowMs)) {
        writes.push(putEvent(this.#context, this.#describe(decision)))
      } else unlisted.push(outcome)
    }
    return { writes, onCommitted: () => this.#count(unlisted) }
  }

  /** Undefined for a decision that only completes what an earlier event has reported. */
  #outcomeOf(decision: Decision): Outcome | undefined {
    const record = this.#records.units.get(decision.unit)?.value
    // A job has its own events, and lists the interruptions of its instances.
    if (record !== undefined && unitFileOf(record).job !== undefined) return undefined
    if (decision.kind === 'move') return 'moved'
    if (decision.kind === 'place') return this.#oldPlacement(decision) ? 'moved' : 'placed'
    return ['notWanted', 'stopped', 'moved'].includes(decision.reason.kind) ? undefined : 'removed'
  }

  /** The placement that a new placement will replace. The placements of a global unit do not replace each other. */
  #oldPlacement({ unit, machine }: Decision): PlacementRecord | undefined {
    const record = this.#records.units.get(unit)?.value
    if (record === undefined || unitFileOf(record).isGlobal) return undefined
    return this.#updater().placementsOnOtherMachines(unit, machine)[0]?.value
  }

  #describe(decision: Decision): NewEvent {
    const { unit, machine } = decision
    const name = this.#nameOf(machine)
    if (decision.kind === 'move') return this.#describeMove(decision, decision.from)
    if (decision.kind === 'place') {
      const from = this.#oldPlacement(decision)?.machine
      if (from !== undefined) return this.#describeMove(decision, from)
      const hash = this.#records.units.get(unit)?.value.hash
      const hasFailed = this.#records.crashes.get(unit)?.value.hash === hash
      const message = `${unit} was placed on ${name}${hasFailed ? ', after it had failed repeatedly' : ''}`
      return { kind: 'unit.placed', severity: 'info', message, unit, machine }
    }
    const { reason } = decision
    const leaves = { message: `${unit} leaves ${name}: ${causeOfRemoval(reason)}`, unit, machine }
    if (decision.kind === 'displace') {
      const message = `${unit} leaves ${name} when it is replaced: ${causeOfRemoval(reason)}`
      return { kind: 'unit.moving', severity: 'info', message, unit, machine }
    }
    if (reason.kind === 'preempted')
      return { ...leaves, kind: 'unit.preempted', severity: 'warning' }
    const isReplaced = reason.kind === 'obstacle' && reason.obstacle.kind === 'replaced'
    const kind = isReplaced ? 'unit.replaced' : 'unit.unplaced'
    if (reason.kind !== 'obstacle' || !this.#startsFirst(unit))
      return { ...leaves, kind, severity: 'info' }
    const message = `${leaves.message}. It has start-first, but cannot wait there for its replacement`
    return { ...leaves, kind, severity: 'warning', message }
  }

  #startsFirst(unit: string): boolean {
    const record = this.#records.units.get(unit)?.value
    const file = record?.desired === 'launched' ? unitFileOf(record) : undefined
    return file?.update?.startsFirst === true && !file.isGlobal
  }

  #describeMove({ unit, machine }: Decision, fromMachine: string): NewEvent {
    const { cause, severity } = causeOfMove(this.#records.machines.get(fromMachine)?.value)
    const from = this.#nameOf(fromMachine)
    const to = this.#nameOf(machine)
    const message = `${unit} moves from ${from}${cause} to ${to}`
    return { kind: 'unit.moved', severity, message, unit, machine, fromMachine }
  }

  #nameOf(machine: string): string {
    return this.#records.machines.get(machine)?.value.name ?? machine
  }

  #count(outcomes: readonly Outcome[]): void {
    if (this.#unlisted.size === 0 && outcomes.length > 0) void this.#writeSummarySoon()
    for (const each of outcomes) this.#unlisted.set(each, (this.#unlisted.get(each) ?? 0) + 1)
  }

  /** Never rejects. The summary is lost if the term ends first. */
  async #writeSummarySoon(): Promise<void> {
    const { signal } = this.#leaderTerm
    await sleep(this.#context.clock, summaryAfterMs, signal)
    if (signal.aborted) return
    const counts = [...this.#unlisted].map(([outcome, count]) => `${count} ${outcome}`)
    this.#unlisted.clear()
    const message = `the scheduler made too many decisions to list them all; units not listed: ${counts.join(', ')}`
    await reportAction(this.#context, { kind: 'placement.summary', severity: 'info', message })
  }
}

/** The cause is a clause that follows the name of the old machine. */
function causeOfMove(
  from: MachineRecord | undefined,
): Pick<NewEvent, 'severity'> & { readonly cause: string } {
  if (from?.status === 'lost') return { severity: 'warning', cause: ', which is lost,' }
  if (from?.status !== 'ready')
    return { severity: 'info', cause: ', which is leaving the cluster,' }
  if (from.power !== undefined) return { severity: 'info', cause: ', which is being switched off,' }
  if (from.drain !== undefined) return { severity: 'info', cause: ', which is being drained,' }
  // An earlier event, written when the placement was marked as moving, already gave the cause: a user's request, or a
  // machine that cannot start containers.
  return { severity: 'info', cause: '' }
}

/** Events are public, so the cause names the rule, and does not quote a unit file as `jangada why` does. */
function causeOfRemoval(reason: UnplaceReason): string {
  if (reason.kind !== 'obstacle') return describeUnplace(reason)
  const { obstacle } = reason
  if (obstacle.kind === 'replaced') return `${obstacle.by} replaces it`
  return `it may no longer run there (${obstacleTitles.get(obstacle.kind)})`
}
