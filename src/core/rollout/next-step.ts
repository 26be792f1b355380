/**
 * Decides the next step of one service: which units are created, started, stopped, updated and deleted, and what its
 * status is. Updates, restarts, changed secrets, canaries, rollbacks, scaling and ordered stops all pass through here.
 * `docs/explanation/services.md` describes the model, and `test/core/rollout/testdata` has its cases. `memory.ts` explains
 * why a step costs only what has changed.
 */
import { isHostPath } from '../../base/units/resources.ts'
import { sameJson } from '../../base/encoding/same-json.ts'
import { startFaultOf } from '../../base/units/run.ts'
import { byInstance, pointerOn, replicaNames } from '../../base/units/services.ts'
import type { Rows } from '../../base/units/unit-table.ts'
import type { CountedService, ServiceStatus } from '../records/schemas/service.ts'
import type { Hold, Pointer, StoredUnit, Turn } from '../records/schemas/unit.ts'
import { mayRun } from './condition.ts'
import {
  type Dependencies,
  type DependencyWait,
  type DependencyWaitOf,
  findStoppingDependents,
  type Purpose,
  removedWriterWait,
  type Sibling,
} from './dependencies.ts'
import type { RolloutMemory } from './memory.ts'
import { pointerOf, pointerTo, versionOf, versionOfReplica, withPointer } from './pointer.ts'
import { isKept, isLaunched, needsNewFile, type Replica } from './replicas.ts'
import { failureOf, statusOf } from './status.ts'
import { Stopwatch } from './stopwatch.ts'
import { chooseMoves, firstTurn, isTrialOpen, type Moves, type TimedReplica } from './turns.ts'
import type { Copy, RolloutRules, ServiceSituation, UnitSituation } from './types.ts'

/** A stop waits at most this long for each service that must stop first, plus its own grace period. */
const stopOrderMsMax = 300_000

export interface StepInput {
  readonly service: ServiceSituation
  /** The step updates it. Mark each unit as changed once it is written, and all units if the writes are not made. */
  readonly memory: RolloutMemory
  readonly dependencies: Dependencies
  /** The services of the same project, including this one. */
  readonly siblings: () => readonly Sibling[]
  readonly nowMs: number
  readonly wallMs: number
}

export interface UnitWrite {
  readonly name: string
  /** Undefined deletes the unit. */
  readonly record: StoredUnit | undefined
  /** Delete the unit's crash record, so that the unit is tried again. */
  readonly forgetsCrashes: boolean
}

export interface Step {
  /** Deletions come first. Write them before `status`. */
  readonly writes: readonly UnitWrite[]
  /** Undefined if nothing is left of the service. Its status is then deleted, and its record if it was removed. */
  readonly status: ServiceStatus | undefined
  /** A new container has failed, and its file has `UpdateFailureAction=rollback`. */
  readonly failure: UpdateFailure | undefined
  /** A serving unit that has start-first, but stops first in this step, because its network changes. */
  readonly stopsFirst: string | undefined
  /** The units that the step has looked at. They include all that have changed, and all existing ones in `writes`. */
  readonly visited: readonly UnitSituation[]
  /** No time is being measured, so an empty memory would lead to the same steps. */
  readonly isAtRest: boolean
  /** The time of the next step, unless a record changes earlier. */
  readonly wakeAtMs: number | undefined
}

export interface UpdateFailure {
  readonly unit: string
  readonly revision: string
  readonly reason: string
}

/** Yields after each unit. */
export function* nextStep(input: StepInput): Generator<undefined, Step> {
  const { service, memory, nowMs } = input
  const { record, status: previous } = service
  const { replicas } = memory
  const { units } = memory.set
  const dependencyWaitOf: DependencyWaitOf = (rules, purpose) =>
    dependencyWait(input, rules, purpose)
  const watch = new Stopwatch(memory.observations, nowMs)
  const counted = record?.kind === 'counted' ? record : undefined
  const isRequested = counted !== undefined && counted.request !== previous?.applied
  const stoppingDependent = isRequested ? findStopBlocker(input, counted, watch) : undefined
  memory.observations = watch.observations
  // A removal also stops a unit that a user has started again since.
  const applies = isRequested || counted?.desired === 'removed'
  const request = applies && stoppingDependent === undefined ? counted : undefined
  if (isRequested && request !== undefined) memory.set.markAllChanged()
  const names = yield* memory.visit({ service, dependencyWaitOf, nowMs })
  const created = counted === undefined ? [] : yield* createUnits(input, counted)
  const moves = movesOf(input, created)
  for (const { unit } of moves.keys()) names.add(unit.name)
  const visited = [...names].toSorted(byInstance).flatMap((name) => units.of(name))
  const isRemoving = counted?.desired === 'removed' && stoppingDependent === undefined
  const changes = yield* changeUnits(input, { visited, moves, request, isRemoving })
  const status = statusOf({
    service,
    units,
    replicas,
    stoppingDependent,
    dependencyWaitOf,
    isChanging: changes.isChanging || created.length + moves.size > 0,
    isStopping: isRemoving || request?.desired === 'loaded',
    applied: request?.request ?? previous?.applied ?? 0,
    wallMs: input.wallMs,
  })
  const isEmpty = status.phase === 'stopped' && units.where(hasRecord).length === 0
  const wakeAtMs = Math.min(watch.wakeAtMs ?? Infinity, memory.wakeAtMs ?? Infinity)
  return {
    writes: [...changes.writes, ...created],
    status: isEmpty && (counted?.desired ?? 'removed') === 'removed' ? undefined : status,
    failure: findFailure(replicas, previous?.stable),
    stopsFirst: moves.keys().find(stopsFirst)?.unit.name,
    visited,
    isAtRest:
      status.phase === 'stopped' ||
      (status.phase === 'ready' && replicas.where(hasTurn).length === 0),
    wakeAtMs: wakeAtMs === Infinity ? undefined : wakeAtMs,
  }
}

const hasRecord = ({ record }: UnitSituation): boolean => record !== undefined
const hasTurn = ({ turn }: Replica): boolean => turn !== undefined

const stopsFirst = ({ claim }: TimedReplica): boolean =>
  claim?.update?.startsFirst === true && claim.isServing && claim.changesNetwork

function movesOf(input: StepInput, created: readonly UnitWrite[]): Moves {
  const { service, memory } = input
  if (service.record?.kind === 'counted' && service.record.desired === 'removed') return new Map()
  return chooseMoves({
    service,
    replicas: memory.replicas,
    created: created.filter(({ record }) => record?.desired === 'launched').length,
    isAwaited: () => isAwaited(input),
  })
}

interface Changes {
  readonly visited: readonly UnitSituation[]
  readonly moves: Moves
  /** A start or stop that reaches the units in this step. */
  readonly request: CountedService | undefined
  readonly isRemoving: boolean
}

/** The writes of the existing units. `isChanging`: a unit is deleted, started, stopped or tried again. */
function* changeUnits(
  input: StepInput,
  { visited, moves, request, isRemoving }: Changes,
): Generator<undefined, { readonly writes: readonly UnitWrite[]; readonly isChanging: boolean }> {
  const deleted: UnitWrite[] = []
  const changed: UnitWrite[] = []
  let isChanging = false
  for (const situation of visited) {
    const { name, record: unit, copies, crash } = situation
    if (unit === undefined) continue
    const own = input.memory.replicas.of(name)
    // A unit is stopped first. Once it is deleted, no record holds its grace period, or says whether it still runs.
    const isStopped = unit.desired !== 'launched' && !copies.some(mayRun)
    if (own.length === 0 || (isRemoving && isStopped)) {
      deleted.push({ name, record: undefined, forgetsCrashes: true })
      continue
    }
    const updated = withTurns(situation, own, moves)
    const next = withHold(input, own, request ? withRequest(updated, request, copies) : updated)
    const forgetsCrashes = crash !== undefined && (request !== undefined || next.hash !== unit.hash)
    if (forgetsCrashes || !isSameUnit(next, unit))
      changed.push({ name, record: next, forgetsCrashes })
    isChanging ||= next.desired !== unit.desired || next.ended !== unit.ended || forgetsCrashes
    yield undefined
  }
  return { writes: [...deleted, ...changed], isChanging: isChanging || deleted.length > 0 }
}

function findStopBlocker(
  { siblings }: StepInput,
  { name, desired, request, stopGraceMs = 0 }: CountedService,
  watch: Stopwatch,
): string | undefined {
  const dependents = desired === 'launched' ? [] : findStoppingDependents(name, siblings())
  if (dependents.length === 0) return undefined
  // The dependents may have to stop one after the other, so the time starts again whenever one of them has stopped.
  const limitMs = dependents.length * (stopOrderMsMax + stopGraceMs)
  return watch.hasLasted(`stop ${request} ${dependents.length}`, limitMs)
    ? undefined
    : dependents[0]
}

const isAwaited = ({ service, siblings }: StepInput): boolean =>
  siblings().some(({ startConditions }) =>
    startConditions.some(({ unit, kind }) => unit === service.name && kind === 'completed'),
  )

/** The leader keeps the order of a project, and that of `OrderScope=cluster`. Any other order is the agent's job. */
function dependencyWait(
  { service, dependencies, siblings }: StepInput,
  rules: RolloutRules,
  purpose: Purpose,
): DependencyWait | undefined {
  if (service.record?.kind !== 'counted' && !rules.isOrderedAcrossMachines) return undefined
  const wait = dependencies.waitOf(rules, purpose)
  if (wait !== undefined || purpose === 'serve' || rules.writtenData === undefined) return wait
  // A global unit would wait on all machines for the slowest one. For its volumes, each machine's agent keeps the order.
  const awaited = rules.isGlobal ? rules.writtenData.filter(isHostPath) : rules.writtenData
  return removedWriterWait(awaited, siblings())
}

function holdOf(input: StepInput, rules: RolloutRules): Hold | undefined {
  const wait = dependencyWait(input, rules, 'start')
  if (wait === undefined) return undefined
  const { awaited, reason: message } = wait
  return awaited === undefined ? { message } : { awaited, message }
}

const keptUnitOf = (replica: Replica): string | undefined =>
  isKept(replica) ? replica.unit.name : undefined

/** While a new version has not proved itself, a new replica gets the version of one that works. */
function* createUnits(
  input: StepInput,
  counted: CountedService,
): Generator<undefined, UnitWrite[]> {
  const { service, wallMs } = input
  const { replicas } = input.memory
  const { desired, restartRequests } = counted
  const count = counted.replicas === 'global' ? 1 : counted.replicas
  if (desired === 'removed' || replicas.groupedBy(keptUnitOf).size === count) return []
  const { stable, waitsFor } = { ...service.status }
  const works = ({ change, servesOn, pointer }: Replica): boolean =>
    change === 'file' && (servesOn !== undefined || pointer.revision === stable)
  const isHeldUp = waitsFor?.kind === 'dependency' || isTrialOpen(replicas, service)
  const proven = isHeldUp ? replicas.all.find(works) : undefined
  const writes: UnitWrite[] = []
  for (const name of replicaNames(service.name, counted.replicas)) {
    if (replicas.of(name).length > 0) continue
    const version = proven?.pointer ?? versionOfReplica(counted, name)
    const rules = service.rulesOf(name, version.revision)
    const secrets = rules.secrets.map((each) => [each, service.restartVersionOf(each)] as const)
    const pointer = pointerTo(version, restartRequests, secrets)
    const turn = proven === undefined ? firstTurn(rules) : undefined
    const hold = desired === 'launched' ? holdOf(input, rules) : undefined
    const unit = withPointer({ name, desired, submittedMs: wallMs }, pointer)
    const record = { ...unit, ...(turn && { turn }), ...(hold !== undefined && { hold }) }
    writes.push({ name, record, forgetsCrashes: false })
    yield undefined
  }
  return writes
}

/** Returns the unit after `moves`, and without the turns that have passed. `own` has at least one replica. */
function withTurns(
  { record, lostMachines }: UnitSituation,
  own: readonly TimedReplica[],
  moves: Moves,
): StoredUnit {
  const [{ unit, wanted, machine: first, change }] = own as [TimedReplica]
  // A global unit that is placed nowhere keeps the pointers of its machines.
  if (first === undefined && change === undefined && unit.behind !== undefined) return unit
  const moved = own.filter((each) => moves.has(each))
  const waiting = own.filter((each) => each.change !== undefined && !moves.has(each))
  const isSameVersion = unit.revision === wanted.revision && unit.restart === wanted.restart
  const isMoved = moved.length > 0 || (waiting.length === 0 && !isSameVersion)
  const { next: _next, turn: _turn, behind: _behind, stopGraceMs, ...kept } = record ?? unit
  const base: StoredUnit = isMoved ? withPointer(unit, wanted) : kept
  const inTurn = own.flatMap((each) => {
    if (moves.has(each)) return moves.get(each) ? each : []
    return !each.isOnTrial || (isMoved && each.change !== undefined) ? [] : each
  })
  const { machines: _machines, ...turn } =
    moves.get(moved[0] as TimedReplica) ?? unit.turn ?? noTurn
  for (const { findings } of inTurn) Object.assign(turn, findings)
  const machines = inTurn.flatMap(({ machine }) => machine ?? [])
  const isOpen = waiting.length + inTurn.length > 0
  const behind = groupByPointer(base.hash, [
    ...own.flatMap((each) => (each.machine === undefined || moves.has(each) ? [] : each)),
    ...(isOpen && first !== undefined ? onAbsentMachines(unit, own, lostMachines) : []),
  ])
  const isRestarting = own.some((each) => each.change ?? each.condition.kind === 'starting')
  const isAsked = !isMoved && unit.revision !== wanted.revision && own[0]?.isNamed === true
  return {
    ...base,
    ...(!isMoved && waiting.length === 0 && wanted.secrets && { secrets: wanted.secrets }),
    ...(stopGraceMs !== undefined &&
      (unit.desired !== 'launched' || isRestarting) && { stopGraceMs }),
    ...(isAsked && { next: versionOf(wanted) }),
    ...(inTurn.length > 0 && { turn: { ...turn, ...(machines.length > 0 && { machines }) } }),
    ...(behind.length > 0 && { behind }),
  }
}

const noTurn: Turn = { delayMs: 0, monitorMs: 0 }

/** The pointers of a global unit on the machines that are lost, or that it has left while they waited for their turn. */
function onAbsentMachines(unit: StoredUnit, own: readonly Replica[], lost: readonly string[]) {
  const all = new Set([...lost, ...(unit.behind ?? []).flatMap(({ machines }) => machines)])
  for (const { machine = '' } of own) all.delete(machine)
  return Array.from(all, (machine) => ({ machine, pointer: pointerOf(pointerOn(unit, machine)) }))
}

/** Leaves out the machines whose pointers have `hash`. */
function groupByPointer(
  hash: string,
  all: readonly { readonly machine: string | undefined; readonly pointer: Pointer }[],
): NonNullable<StoredUnit['behind']> {
  const groups = Map.groupBy(all, ({ pointer }) => pointer.hash)
  groups.delete(hash)
  return Array.from(groups.values(), (group) => ({
    ...(group[0]?.pointer as Pointer),
    machines: group.flatMap(({ machine }) => machine ?? []).toSorted(),
  }))
}

/** A unit that has completed, such as a migration, does not run again at a start. A unit that has failed does. */
function withRequest(
  unit: StoredUnit,
  request: CountedService,
  copies: readonly Copy[],
): StoredUnit {
  const desired = request.desired === 'launched' ? 'launched' : 'loaded'
  const { ended, stopGraceMs: earlierGraceMs, ...rest } = unit
  const isSame = desired === unit.desired
  // A start does not change a restart that is under way.
  const keptGraceMs = isSame && desired === 'launched' ? earlierGraceMs : undefined
  const stopGraceMs = request.stopGraceMs ?? keptGraceMs
  return {
    ...rest,
    ...(desired === 'launched' && unit.turn && { turn: withoutFailure(unit.turn) }),
    desired,
    ...(desired === 'launched' &&
      failsToStart(unit, copies) && { retries: (unit.retries ?? 0) + 1 }),
    ...(isSame && ended?.exit.isFailure === false && { ended }),
    ...(stopGraceMs !== undefined && { stopGraceMs }),
  }
}

const withoutFailure = ({ failure: _failure, ...turn }: Turn): Turn => turn

const failsToStart = ({ hash }: StoredUnit, copies: readonly Copy[]): boolean =>
  copies.some(({ state }) => state?.hash === hash && startFaultOf(state) !== undefined)

/** Holds back a unit that is about to start, until its dependencies are met. */
function withHold(input: StepInput, own: readonly Replica[], next: StoredUnit): StoredUnit {
  const [{ unit }] = own as [Replica]
  const { hold: _hold, ...released } = next
  const isNewStart =
    unit.hold !== undefined || unit.desired !== 'launched' || next.hash !== unit.hash
  if (next.desired !== 'launched' || !isNewStart) return released
  const rules = input.service.rulesOf(unit.name, next.revision ?? '')
  const hold = holdOf(input, rules)
  return hold === undefined ? released : { ...released, hold }
}

/** Ignores the order of fields, and the file that `unit` may have been read with. */
const isSameUnit = (a: StoredUnit, b: StoredUnit): boolean =>
  sameJson({ ...a, file: undefined }, { ...b, file: undefined })

/** As in Swarm, a single failure of a new container fails the update, unless the service has been ready with it. */
function findFailure(
  replicas: Rows<Replica>,
  stable: string | undefined,
): UpdateFailure | undefined {
  // A replica that the update adds has no earlier revision, but the others wait for it.
  const awaited = replicas.where(needsNewFile)[0]?.wanted.revision
  for (const replica of replicas.where(asksForRollback)) {
    const { unit, turn } = replica
    const { revision } = replica.pointer
    const isNew = turn?.from === undefined ? revision === awaited : turn.from !== revision
    if (isNew && revision !== stable)
      return { unit: unit.name, revision, reason: rollbackReasonOf(replica) ?? '' }
  }
  return undefined
}

const asksForRollback = (replica: Replica): boolean => rollbackReasonOf(replica) !== undefined

function rollbackReasonOf(replica: Replica): string | undefined {
  const { unit, turn, change, rules, condition, restartedMs } = replica
  if (turn === undefined || turn.hasOtherCause === true || change !== undefined) return undefined
  if (!isLaunched(replica) || rules.update?.rollsBack !== true) return undefined
  if (condition.kind === 'failed' && condition.isMachineFault) return undefined
  if (condition.kind === 'crashing') return condition.reason
  const restart = `its container has ended and was started again (jangada logs --previous ${unit.name})`
  return failureOf(replica) ?? (restartedMs === undefined ? undefined : restart)
}
