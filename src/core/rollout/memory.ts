/**
 * What the rollout of one service keeps between its steps, so that a step costs what has changed. A step *visits* a unit
 * only if its verdict may differ: its records have changed, one of its times is over, or a dependency gives another answer.
 * Every question about all replicas is a query of a `UnitTable`. A new leader starts with an empty memory, and loses only
 * the times that were measured.
 */
import { forEachYielding } from '../../base/concurrency/parts.ts'
import { byInstance } from '../../base/units/services.ts'
import { type Rows, UnitTable } from '../../base/units/unit-table.ts'
import type { DependencyWaitOf } from './dependencies.ts'
import { watchesDependencies } from './evidence.ts'
import { ReplicaSet } from './replica-set.ts'
import { type Replica, unitNameOf } from './replicas.ts'
import { type JudgedReplica, judgeWait, reportedProblem, wasReady } from './status.ts'
import { Stopwatch } from './stopwatch.ts'
import { judgeTurn } from './turns.ts'
import type { Observations, ServiceSituation } from './types.ts'

export interface VisitInput {
  readonly service: ServiceSituation
  readonly dependencyWaitOf: DependencyWaitOf
  readonly nowMs: number
}

interface UnitTimes {
  readonly unit: string
  readonly observations: Observations
  readonly wakeAtMs: number | undefined
}

type Question = Parameters<DependencyWaitOf>

export class RolloutMemory {
  readonly set = new ReplicaSet()
  /** The facts about the service as a whole. */
  observations: Observations = new Map()
  readonly #replicas = new UnitTable<JudgedReplica>(unitNameOf)
  readonly #times = new UnitTable<UnitTimes>(({ unit }) => unit)
  /** What the visited replicas have asked about their dependencies. */
  readonly #answers = new Map<string, { readonly question: Question; readonly answer: unknown }>()
  /** The unit of the `reportedProblem` at the last step. */
  #problemUnit: string | undefined

  get replicas(): Rows<JudgedReplica> {
    return this.#replicas
  }

  /** When the next unit needs a visit, unless a record changes earlier. */
  get wakeAtMs(): number | undefined {
    return this.#times.lowest(wakeTimeOf)?.wakeAtMs
  }

  /** Brings `replicas` up to date, and returns the names of the units that it has visited. */
  *visit(input: VisitInput): Generator<undefined, Set<string>> {
    yield* this.set.update(input.service)
    const names = this.set.takeUpdated()
    for (const name of this.#unchangedButDue(input)) names.add(name)
    yield* forEachYielding([...names].toSorted(byInstance), (name) => this.#judge(name, input))
    return names
  }

  *#unchangedButDue({ service, dependencyWaitOf, nowMs }: VisitInput): Generator<string> {
    for (const [atMs, due] of this.#times.groupedBy(wakeTimeOf))
      if (atMs <= nowMs) yield* due.map(({ unit }) => unit)

    if (this.#problemUnit !== undefined) yield this.#problemUnit
    this.#problemUnit = reportedProblem(service)?.unit
    if (this.#problemUnit !== undefined) yield this.#problemUnit
    if (wasReady(service)) yield* this.#replicas.where(isUnsettled).map(unitNameOf)

    const asking = this.set.replicas.where(asksDependencies)
    const answersHold =
      asking.length > 0 &&
      this.#answers
        .values()
        .every((each) => each.answer === answerTo(each.question, dependencyWaitOf))
    if (answersHold) return
    this.#answers.clear()
    yield* asking.map(unitNameOf)
  }

  #judge(unit: string, { service, dependencyWaitOf, nowMs }: VisitInput): void {
    const watch = new Stopwatch(this.#times.of(unit)[0]?.observations ?? new Map(), nowMs)
    const judged = this.set.replicas.of(unit).map((replica) => {
      const { change, rules, unit: record } = replica
      if (change !== undefined) this.#noteAnswer([rules, 'update'], dependencyWaitOf)
      if (record.hold !== undefined)
        this.#noteAnswer([service.rulesOf(unit, record.revision ?? ''), 'start'], dependencyWaitOf)
      if (watchesDependencies(replica)) this.#noteAnswer([rules, 'serve'], dependencyWaitOf)
      const input = { service, dependencyWaitOf, watch }
      const timed = { ...replica, ...judgeTurn(replica, input) }
      return { ...timed, wait: judgeWait(timed, input) }
    })
    this.#replicas.set(unit, judged)
    const { observations, wakeAtMs } = watch
    this.#times.set(unit, observations.size === 0 ? [] : [{ unit, observations, wakeAtMs }])
  }

  #noteAnswer(question: Question, waitOf: DependencyWaitOf): void {
    const [{ startConditions, isOrderedAcrossMachines, writtenData }, purpose] = question
    if (startConditions.length === 0 && writtenData === undefined) return
    const key = JSON.stringify([startConditions, isOrderedAcrossMachines, writtenData, purpose])
    if (!this.#answers.has(key))
      this.#answers.set(key, { question, answer: answerTo(question, waitOf) })
  }
}

const wakeTimeOf = ({ wakeAtMs }: UnitTimes): number | undefined => wakeAtMs
const isUnsettled = ({ wait }: JudgedReplica): boolean => wait !== undefined
const asksDependencies = (replica: Replica): boolean =>
  (replica.change ?? replica.unit.hold) !== undefined || watchesDependencies(replica)

/** A unit's hold names the unit that it waits for. For an update, only the status does, and it asks again by itself. */
function answerTo([rules, purpose]: Question, waitOf: DependencyWaitOf): unknown {
  const wait = waitOf(rules, purpose)
  return purpose === 'start' ? JSON.stringify(wait) : wait?.needsUser
}
