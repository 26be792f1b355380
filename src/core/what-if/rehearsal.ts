/**
 * Rehearses the loss of machines on a copy of the cluster. It decides nothing itself: it calls the scheduler and the rules
 * of failovers in the order in which the leader would, and assumes that the agents do as they are told. The order matters,
 * because a unit that starts early may take the room that a failover needs later.
 */
import { forEachYielding } from '../../base/concurrency/parts.ts'
import { isJangadaError } from '../../base/errors.ts'
import { machineId, type UnitName, unitName } from '../../base/ids.ts'
import type { Cause } from '../../base/machines/prediction.ts'
import { type Deadlines, deadlines, fencingWaitMs } from '../liveness/deadlines.ts'
import { obstacleTitles } from '../placement/constraints/list.ts'
import { type Decision, isRemoval, type UnplaceReason } from '../placement/decisions.ts'
import { describeUnplace, Explainer } from '../placement/explain.ts'
import { ObstacleCache } from '../placement/index/obstacle-cache.ts'
import { planFrom, type PlanningState } from '../placement/plan.ts'
import { type SchedulerState, schedulerStateYielding } from '../placement/scheduler-state.ts'
import { asWoken, type Snapshot } from '../placement/types.ts'
import { wakePlanYielding } from '../placement/wake-plan.ts'
import type { MachineRecord } from '../records/schemas/machine.ts'
import {
  automaticRequest,
  bundleLoss,
  newOperation,
  type NewOperation,
  type OperationRequest,
  type Situation,
} from '../volumes/begin.ts'
import { type Arrival, candidatesIn } from './candidates.ts'
import { copyOn, readyCopies } from '../volumes/standbys.ts'
import type { Drain, LossFacts } from './types.ts'

/** Each plan may free capacity for the next. Units at the end of a longer chain count as waiting. */
const plansPerStepMax = 8

type Step = () => Generator<undefined> | void

export const deadlinesOf = ({ machines }: LossFacts): Deadlines =>
  deadlines(machines.filter(({ status }) => status === 'ready').length)

/** All times count from the loss of power. */
export class Rehearsal {
  /** By unit: when it got its last new placement. */
  readonly placedMs = new Map<string, number>()
  /** By unit: what the failover of its volumes loses. */
  readonly lossMs = new Map<string, number>()
  /** By `machine/unit`. */
  readonly removals = new Map<string, UnplaceReason>()
  /** By unit: why the volumes of its bundle stay on a lost machine. */
  readonly refusals = new Map<string, Cause>()
  /** The units that stop while a drain moves their volumes. */
  readonly moved = new Set<string>()
  readonly woken: string[] = []
  readonly cluster: SchedulerState
  readonly #facts: LossFacts
  readonly #machines: ReadonlyMap<string, MachineRecord>
  readonly #snapshot: Snapshot
  readonly #planning: PlanningState
  /** By unit: when it has certainly stopped on its lost machine. */
  readonly #fencedMs = new Map<string, number>()
  /** By their time. */
  readonly #steps = new Map<number, Step[]>()
  /** The failovers that have begun. */
  readonly #arrivals: Arrival[] = []
  #nowMs = 0

  /** `machines` has the records after the loss. */
  static *run(
    facts: LossFacts,
    machines: ReadonlyMap<string, MachineRecord>,
    drain: Drain | undefined,
  ): Generator<undefined, Rehearsal> {
    const snapshot = afterLoss(facts.snapshot, machines)
    const cluster = yield* schedulerStateYielding(snapshot)
    const rehearsal = new Rehearsal(facts, machines, snapshot, cluster)
    yield* drain === undefined ? rehearsal.#schedule() : rehearsal.#scheduleDrain(drain)
    yield* rehearsal.#takeSteps()
    yield* rehearsal.#wake()
    return rehearsal
  }

  private constructor(
    facts: LossFacts,
    machines: ReadonlyMap<string, MachineRecord>,
    snapshot: Snapshot,
    cluster: SchedulerState,
  ) {
    this.#facts = facts
    this.#machines = machines
    this.#snapshot = snapshot
    this.cluster = cluster
    this.#planning = { cluster, obstacleCache: new ObstacleCache(cluster), unplaced: new Map() }
  }

  /** The ready machine on which the unit ends up. */
  machineOf(unit: string): string | undefined {
    return this.cluster.machinesOf(unit).values().find(this.#isReady)
  }

  /** For a unit that was on `from`, and ends up on no machine. */
  whyUnplaced(name: UnitName, from: string): Cause {
    const refusal = this.refusals.get(name)
    if (refusal !== undefined) return refusal
    const removal = this.removals.get(`${from}/${name}`)
    if (removal?.kind === 'preempted') return { reason: describeUnplace(removal) }
    const unit = this.cluster.unit(name)
    const reasons = unit ? new Explainer(this.cluster).why(unit, this.#nameOf) : []
    // The machine that passes the most checks has the obstacle that is worth removing.
    for (const kind of [...obstacleTitles.keys()].toReversed()) {
      const nearest = reasons.find(
        ({ machine, obstacle }) => obstacle?.kind === kind && this.#isReady(machine),
      )
      if (nearest !== undefined)
        return {
          reason: `${name} fits nowhere; on ${this.#nameOf(nearest.machine)}, ${nearest.text}`,
        }
    }
    return { reason: 'no other machine fits' }
  }

  readonly #isReady = (id: string): boolean =>
    this.cluster.machines.get(machineId(id))?.machine.status === 'ready'

  readonly #nameOf = (id: string): string => this.#machines.get(id)?.name ?? id

  #at(atMs: number, step: Step): void {
    if (this.#steps.get(atMs)?.push(step) === undefined) this.#steps.set(atMs, [step])
  }

  *#schedule(): Generator<undefined> {
    const limits = deadlinesOf(this.#facts)
    this.#steps.set(limits.lostMs, [])
    yield* forEachYielding(this.#facts.fences, ({ unit, machine, times }) => {
      if (this.#isReady(machine)) return
      const atMs = times === undefined ? Infinity : Math.ceil(fencingWaitMs(limits, times))
      this.#fencedMs.set(unit, atMs)
      this.#at(atMs, () => this.cluster.oldCopies.delete({ unit, machine: machineId(machine) }))
    })
    yield* forEachYielding(this.#facts.situations, (situation) => {
      if (situation.records.every(({ machine }) => this.#isReady(machine))) return
      const afterMs = situation.sets[0]?.policy.failover?.afterMs ?? 0
      this.#at(limits.lostMs + afterMs, () => this.#beginFailover(situation))
    })
  }

  /** The agents report each stop, so no unit waits for a fence. The volumes move one after the other. */
  *#scheduleDrain(drain: Drain): Generator<undefined> {
    this.#steps.set(0, [])
    yield* forEachYielding(this.#facts.fences, ({ unit, machine }) => {
      if (this.#isReady(machine)) return
      this.#at(1, () => this.cluster.oldCopies.delete({ unit, machine: machineId(machine) }))
    })
    yield* forEachYielding(this.#facts.situations, (situation) => {
      if (situation.records.every(({ machine }) => this.#isReady(machine))) return
      this.#at(this.#steps.size + 1, () => this.#move(situation, drain))
    })
  }

  *#move(before: Situation, volumes: Drain): Generator<undefined> {
    const drain = { sinceMs: before.nowMs, ...(volumes !== 'copied' && { volumes }) }
    const situation: Situation = {
      ...withoutOperation(before),
      machine: (id) => {
        const record = before.machine(id)
        return record && !this.#isReady(id) ? { ...record, drain } : record
      },
    }
    const request = automaticRequest(situation)
    if (request?.kind !== 'move') {
      const { name = '', machine = '' } = situation.records[0] ?? {}
      this.#refuse(situation, { reason: `volume ${name} stays on ${this.#nameOf(machine)}` })
      return
    }
    const operation = yield* this.#begin(request, situation)
    if (operation === undefined) return
    this.#moveVolumes(situation, operation.to)
    for (const { name } of situation.bundle.users) this.moved.add(name)
  }

  /** Undefined if the operation is refused. */
  *#begin(
    request: OperationRequest,
    situation: Situation,
  ): Generator<undefined, NewOperation | undefined> {
    const candidates = yield* candidatesIn(situation, this.cluster, this.#arrivals)
    try {
      return newOperation(request, situation, candidates)
    } catch (error) {
      if (!isJangadaError(error)) throw error
      // The error's hint is for the time after the loss.
      this.#refuse(situation, { reason: error.message })
      return undefined
    }
  }

  *#takeSteps(): Generator<undefined> {
    for (;;) {
      const atMs = this.#steps.keys().reduce((a, b) => Math.min(a, b), Infinity)
      if (atMs === Infinity) return
      this.#nowMs = atMs
      // The loop also visits the steps that are added for this time.
      for (const step of this.#steps.get(atMs) ?? []) yield* step() ?? [undefined]
      this.#steps.delete(atMs)
      yield* this.#plan()
    }
  }

  *#beginFailover(before: Situation): Generator<undefined> {
    const situation: Situation = {
      ...withoutOperation(before),
      machine: (id) => this.#machines.get(id),
      nowMs: this.#facts.nowMs + this.#nowMs,
    }
    const request = automaticRequest(situation)
    if (request?.kind !== 'failover' || awaitsFirstCopy(situation)) {
      this.#refuse(situation, whyNoFailover(situation))
      return
    }
    const operation = yield* this.#begin(request, situation)
    if (operation === undefined) return
    const { to, set = '' } = operation
    this.#arrivals.push({ bundle: situation.bundle, to })
    const { lossMs } = bundleLoss(situation, copyOn(situation, to, set) ?? '')
    const users = situation.bundle.users.filter(({ volumes }) => volumes.length > 0)
    const stoppedMs = users.reduce(
      (latestMs, { name }) => Math.max(latestMs, this.#fencedMs.get(name) ?? 0),
      this.#nowMs,
    )
    if (stoppedMs === Infinity) {
      this.#refuse(situation, { reason: 'its old container may run without fencing' })
      return
    }
    // Units that have waited only for the same fence are placed before the operation ends.
    this.#at(stoppedMs + 1, () => {
      this.#moveVolumes(situation, to)
      for (const { name } of users) this.lossMs.set(name, lossMs)
    })
  }

  #refuse({ bundle }: Situation, cause: Cause): void {
    for (const { name } of bundle.users) this.refusals.set(name, cause)
  }

  /** The units of the volumes are not wanted while these are locked. */
  #moveVolumes({ records, bundle }: Situation, to: string): void {
    for (const { name, machine } of records) {
      this.cluster.volumes.removeRecord({ name, machine: machineId(machine) })
      this.cluster.volumes.addRecord({ name, machine: machineId(to) })
    }
    for (const user of bundle.users.filter(({ volumes }) => volumes.length > 0)) {
      const unit = unitName(user.name)
      for (const machine of [...this.cluster.machinesOf(unit)])
        this.cluster.removePlacement({ unit, machine })
    }
  }

  *#wake(): Generator<undefined> {
    const hasOffMachine = this.#snapshot.machines.some(({ power }) => power === 'off')
    if (!hasOffMachine || this.#planning.unplaced.size === 0) return
    const { wakes } = yield* wakePlanYielding(this.#snapshot, {
      starting: new Set(),
      unreachable: new Set(),
      heldBack: [],
    })
    for (const machine of this.#snapshot.machines) {
      if (!wakes.some((wake) => wake.machine === machine.id)) continue
      this.cluster.setMachine(asWoken(machine))
      this.woken.push(machine.id)
    }
    yield* this.#plan()
  }

  *#plan(): Generator<undefined> {
    for (let count = 0; count < plansPerStepMax; count += 1) {
      const runStates = new Map<string, boolean>()
      yield* forEachYielding(this.cluster.unitSets.onSeveralMachines, ({ name }) => {
        for (const id of this.cluster.machinesOf(name))
          runStates.set(`${id}/${name}`, this.#isReady(id))
      })
      const { decisions } = yield* planFrom(this.#planning, { runStates, movesMax: undefined })
      if (decisions.length === 0) return
      yield* forEachYielding(decisions, (decision) => this.#carryOut(decision))
    }
  }

  /** The scheduler's state has the decision already, but still waits for the end of a removed container. */
  #carryOut(decision: Decision): void {
    const { unit, machine } = decision
    if (!isRemoval(decision)) {
      this.placedMs.set(unit, this.#nowMs)
      return
    }
    this.removals.set(`${machine}/${unit}`, decision.reason)
    if (this.cluster.machinesOf(unit).has(machine)) return
    this.cluster.removePlacement({ unit, machine })
    this.cluster.removeLeaving({ unit, machine })
  }
}

const afterLoss = (snapshot: Snapshot, records: ReadonlyMap<string, MachineRecord>): Snapshot => ({
  ...snapshot,
  machines: snapshot.machines.map((machine) => {
    const { status, power } = records.get(machine.id) ?? {}
    if (status === 'ready' || power !== undefined) return machine
    return { ...asWoken(machine), status: 'lost' }
  }),
})

/** An open operation fails with its machine. */
const withoutOperation = (situation: Situation): Situation => ({
  ...situation,
  records: situation.records.map(({ operation: _operation, ...record }) => record),
})

/** The volumes are on their way into the pool, or a standby works on its first round. */
function awaitsFirstCopy(situation: Situation): boolean {
  const {
    bundle,
    records,
    sets: [set],
    machine,
    report,
  } = situation
  if (bundle.policy?.failover === undefined) return false
  if (set === undefined) return report(records[0]?.machine ?? '')?.poolProblem === undefined
  if (set.standbys.some((id) => copyOn(situation, id, set.id) !== undefined)) return false
  const isCopying = (id: string): boolean =>
    machine(id)?.status === 'ready' &&
    !report(id)?.copies.some((each) => each.set === set.id && each.error)
  return set.shortage === undefined && set.standbys.every(isCopying)
}

const failoverHint = 'give the volume x-failover: true'

function whyNoFailover(situation: Situation): Cause {
  const { name = '', machine = '' } = situation.records[0] ?? {}
  const [set] = situation.sets
  if (awaitsFirstCopy(situation))
    return { reason: `volume ${name} has no complete copy yet`, isPending: true }
  if (set !== undefined && readyCopies(set, situation).length > 0)
    return {
      reason: `volume ${name} has a copy, but waits for "jangada volume failover ${name}"`,
      hint: failoverHint,
    }
  const reason =
    set !== undefined && set.policy.copies > 1
      ? `volume ${name} has no complete copy on another machine`
      : `volume ${name} is only on ${situation.machine(machine)?.name ?? machine}`
  return situation.bundle.policy?.failover ? { reason } : { reason, hint: failoverHint }
}
