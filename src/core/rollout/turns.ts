/**
 * Decides whose turn it is. Two rules limit a rolling update:
 * 1. At most `parallelism` replicas have a new version that has not proved itself. So a broken version does not spread,
 *    whatever happens to the other replicas.
 * 2. A serving replica stops only while fewer than `parallelism` others are unavailable. Source: `maxUnavailable` of a
 *    Deployment in Kubernetes.
 */
import { defaultUpdateRule, type UpdateRule } from '../../base/units/placement-rules.ts'
import type { ServiceStatus } from '../records/schemas/service.ts'
import type { Turn } from '../records/schemas/unit.ts'
import { deploymentOf } from './history.ts'
import { hasFinished, hasProvedItself, isLaunched, isUp, type Replica } from './replicas.ts'
import type { Stopwatch } from './stopwatch.ts'
import type { RolloutRules, ServiceSituation } from './types.ts'

/** A container that exits at once is reported as running for a moment. So a state counts only after this time. */
export const steadyMs = 1000

export const isReadyFor = ({ unit, condition }: Replica, ms: number, watch: Stopwatch): boolean =>
  condition.kind === 'ready' && watch.hasLasted(`ready ${unit.name} ${condition.run}`, ms)

/** Whether the replica's new container has proved itself, so that its `turn` can be deleted. */
export const hasPassed = (replica: Replica, { delayMs }: Turn, watch: Stopwatch): boolean =>
  isReadyFor(replica, delayMs, watch) ||
  (hasFinished(replica) && replica.condition.kind === 'completed')

/** Whether the replica keeps the next one from getting its turn. */
function holdsTurn(replica: Replica, watch: Stopwatch): boolean {
  const { turn, rules, change, isDisplaced } = replica
  if (turn === undefined || hasFinished(replica)) return false
  // With start-first, the agent has waited for the delay before it reports the new container as ready.
  const hasWaited = change !== undefined || (rules.update?.startsFirst === true && !isDisplaced)
  return !isReadyFor(replica, hasWaited || skipsDelay(replica) ? 0 : turn.delayMs, watch)
}

/** The replica keeps its `turn` for the whole delay anyway, so a failure in that time still fails the update. */
const skipsDelay = ({ turn, condition, restartedMs }: Replica): boolean =>
  turn?.skipsDelay === true &&
  condition.kind === 'ready' &&
  condition.hasHealthCheck &&
  restartedMs === undefined

/**
 * The replicas that speak against a revision for which others wait, although no turn of theirs is under way: they have
 * failed since their turn, or were stopped in it before any replica had proved that revision. Each counts as a turn.
 */
export function findSetbacks(
  replicas: readonly Replica[],
  { status }: ServiceSituation,
): readonly Replica[] {
  const awaited = new Set<string>()
  for (const { change, wanted } of replicas)
    if (change === 'file' && wanted.revision !== status?.stable) awaited.add(wanted.revision)
  if (awaited.size === 0) return []
  const updated = replicas.filter(
    ({ change, pointer }) => change !== 'file' && awaited.has(pointer.revision),
  )
  const isProven = updated.some(hasProvedItself)
  return updated.filter((each) =>
    isLaunched(each) ? isFailing(each) : each.turn?.mustRun === true && !isProven,
  )
}

/**
 * Returns `failed` for as long as replicas wait for its revision, and none has proved it. Until then no further replica gets
 * that revision, even if the failed unit is removed.
 */
export function standingFailure(
  replicas: readonly Replica[],
  failed: ServiceStatus['failed'],
): ServiceStatus['failed'] {
  if (failed === undefined) return undefined
  const own = replicas.filter(({ wanted }) => wanted.revision === failed.revision)
  const isAwaited = own.some(({ change, rules }) => change === 'file' && rules.update !== undefined)
  return isAwaited && !own.some(hasProvedItself) ? failed : undefined
}

const isFailing = ({ condition: { kind }, restartedMs }: Replica): boolean =>
  kind === 'failed' || kind === 'crashing' || (kind === 'starting' && restartedMs !== undefined)

/**
 * Whether a replica has the file that it should have, and is not ready with it. A container that crashes again and again
 * is ready now and then, so its failure stands for as long as the status reports it.
 */
export const isTrialOpen = (replicas: readonly Replica[], service: ServiceSituation): boolean =>
  (service.status?.phase === 'paused' && service.status.waitsFor?.kind === 'failure') ||
  replicas.some(
    (each) =>
      each.turn !== undefined &&
      each.change !== 'file' &&
      each.condition.kind !== 'ready' &&
      !hasFinished(each),
  ) ||
  findSetbacks(replicas, service).length > 0 ||
  standingFailure(replicas, service.status?.failed) !== undefined

/** The turn of a unit that replaces no container. It delays nothing but the update of other units. */
export const firstTurn = ({ update }: RolloutRules): Turn | undefined =>
  update && { delayMs: update.monitorMs, monitorMs: 0 }

/** The turn of a replica that moves without waiting, because it does not serve or has no update rule. */
function freeTurn({ rules, change, turn, pointer }: Replica): Turn | undefined {
  if (rules.update === undefined || (change !== 'file' && turn === undefined))
    return firstTurn(rules)
  if (change !== 'file' && turn !== undefined) {
    const { mayMove: _mayMove, skipsDelay: _skipsDelay, ...kept } = turn
    return kept
  }
  const { monitorMs } = rules.update
  return { from: turn?.from ?? pointer.revision, delayMs: monitorMs, monitorMs }
}

export interface TurnInput {
  readonly service: ServiceSituation
  readonly replicas: readonly Replica[]
  /** The number of launched units that this step creates. They count as being in their turn. */
  readonly created: number
  readonly waitsForDependency: (replica: Replica) => boolean
  /** Another service waits for this one to complete. */
  readonly isAwaited: () => boolean
  readonly watch: Stopwatch
}

/** Returns the replicas whose pointers move now, each with its new `turn`. */
export function chooseMoves(input: TurnInput): ReadonlyMap<Replica, Turn | undefined> {
  const { service, replicas, created, watch } = input
  const moves = new Map<Replica, Turn | undefined>()
  const outdated = replicas.filter(({ change }) => change !== undefined)
  if (outdated.length === 0) return moves
  const launched = replicas.filter(isLaunched)
  const inTurn = new Set(launched.filter((each) => holdsTurn(each, watch)))
  const unavailable = new Set(launched.filter((each) => inTurn.has(each) || !isUp(each)))
  const setbacks = findSetbacks(replicas, service).filter((each) => !inTurn.has(each)).length
  const isOpen = isTrialOpen(replicas, service)
  const failed = standingFailure(replicas, service.status?.failed)?.revision
  const isDeployedWhileStopped =
    service.status?.phase === 'stopped' && service.status.finished !== deploymentOf(service.record)
  const mayRegroup = !replicas.some(({ change, turn }) => change !== 'file' && turn?.mustRun)
  // Replicas that wait for a sibling cannot make room for it.
  const goFirst = new Set(
    launched.flatMap(({ change, unit, rules }) =>
      (change ?? unit.hold) === undefined ? [] : rules.startConditions.map((each) => each.unit),
    ),
  )
  for (const replica of outdated.toSorted((a, b) => rankOf(a) - rankOf(b))) {
    const rule = ruleOf(replica, service, launched.length)
    const isRisky = isOpen && rule !== undefined && replica.change === 'file'
    const isIdle = (!isLaunched(replica) || hasFinished(replica)) && !isRisky
    if (!isLaunched(replica)) {
      // A stop does not end the wait for a dependency's update.
      const waits =
        replica.change === 'file' && !isDeployedWhileStopped && input.waitsForDependency(replica)
      if (isIdle && !waits) moves.set(replica, freeTurn(replica))
      continue
    }
    const isForced = cannotWait(replica, service, mayRegroup)
    if (!isForced && (replica.isStandIn === true || input.waitsForDependency(replica))) continue
    const isServing = replica.servesOn !== undefined
    if (rule === undefined || isIdle || (replica.change === 'restart' && !isServing)) {
      moves.set(replica, freeTurn(replica))
      continue
    }
    const mayStop = !isServing || rule.startsFirst || unavailable.size + created < rule.parallelism
    const hasRoom =
      goFirst.has(replica.unit.name) ||
      (inTurn.size + setbacks + created < rule.parallelism && mayStop)
    const isBarred = replica.change === 'file' && replica.wanted.revision === failed
    if (!isForced && !inTurn.has(replica) && (!hasRoom || isBarred)) continue
    moves.set(replica, turnOf(replica, rule, input))
    inTurn.add(replica)
    unavailable.add(replica)
  }
  return moves
}

/**
 * Replicas in their turn keep it, and those that do not serve cost nothing. A replica without a working machine comes
 * last, because it would hold its turn until it has one.
 */
function rankOf({ turn, condition, servesOn }: Replica): number {
  if (turn !== undefined) return 0
  if (condition.kind === 'unplaced') return 4
  if (servesOn === undefined) return 1
  return condition.kind === 'ready' ? 2 : 3
}

/** The rule for the replica's change. Undefined means all replicas at once. */
function ruleOf(
  { change, rules: { update } }: Replica,
  { record }: ServiceSituation,
  count: number,
): UpdateRule | undefined {
  if (change === 'file') return update
  if (change === 'restart') {
    // As in Docker Compose, the containers of a project restart together unless the file says otherwise.
    const oneAtATime = { ...defaultUpdateRule, delayMs: steadyMs, monitorMs: 0 }
    return update ?? (record?.kind === 'counted' ? undefined : oneAtATime)
  }
  // A wrong value of a secret must leave a replica serving.
  if (update !== undefined && (update.startsFirst || update.parallelism < count)) return update
  return count > 1 ? { ...(update ?? defaultUpdateRule), parallelism: 1 } : update
}

/**
 * Whether the new file can run only after other units have theirs. The engine recreates a network only when no container
 * uses it. And a group may have no machine for as long as its units have different placement rules. `mayRegroup`
 * is false if the update has begun on a group that served, which has then lost its machine for another reason.
 */
function cannotWait(replica: Replica, service: ServiceSituation, mayRegroup: boolean): boolean {
  const { unit, pointer, rules, condition } = replica
  const old = service.rulesOf(unit.name, pointer.revision)
  return (
    changesNetwork(replica, service) ||
    (mayRegroup && condition.kind === 'unplaced' && old.groupPlacement !== rules.groupPlacement)
  )
}

export function changesNetwork(
  { unit, pointer, rules }: Replica,
  service: ServiceSituation,
): boolean {
  const old = service.rulesOf(unit.name, pointer.revision).networks
  return Object.entries(rules.networks).some(
    ([name, settings]) => (old[name] ?? settings) !== settings,
  )
}

function turnOf(
  { turn, pointer, wanted, servesOn, change, rules, mayMove }: Replica,
  { delayMs, monitorMs, hasDefaultTimes, startsFirst }: UpdateRule,
  { replicas, isAwaited, watch }: TurnInput,
): Turn {
  const isLongRunning =
    (change === 'file' || (change === 'secret' && replicas.length > 1)) &&
    (turn?.mustRun ?? servesOn !== undefined) &&
    rules.task === undefined &&
    !isAwaited()
  const from = turn?.from ?? pointer.revision
  const hasNewSecret = change === 'secret' || (change === 'restart' && turn?.hasNewSecret === true)
  const isProven = replicas.some(
    (each) =>
      each.pointer.hash === wanted.hash &&
      each.condition.kind === 'ready' &&
      (each.turn === undefined || hasPassed(each, each.turn, watch)),
  )
  return {
    from,
    delayMs,
    monitorMs,
    ...(mayMove && rules.task === undefined && { mayMove }),
    ...(hasDefaultTimes && !startsFirst && isProven && { skipsDelay: true }),
    ...(isLongRunning && { mustRun: true }),
    ...(hasNewSecret && { hasNewSecret }),
  }
}
