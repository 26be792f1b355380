/**
 * Decides whose turn it is. Two rules limit a rolling update:
 * 1. At most `parallelism` replicas have a new version that has not proved itself. So a broken version does not spread,
 *    whatever happens to the other replicas.
 * 2. A serving replica stops only while fewer than `parallelism` others are unavailable. Source: `maxUnavailable` of a
 *    Deployment in Kubernetes.
 */
import { serveQueues } from '../../base/collections/queues.ts'
import { defaultUpdateRule, type UpdateRule } from '../../base/units/placement-rules.ts'
import { byInstance } from '../../base/units/services.ts'
import type { Rows } from '../../base/units/unit-table.ts'
import type { ServiceStatus } from '../records/schemas/service.ts'
import type { Turn } from '../records/schemas/unit.ts'
import { type Evidence, evidenceOf, type JudgeInput } from './evidence.ts'
import { deploymentOf } from './history.ts'
import {
  hasFinished,
  hasProvedItself,
  isLaunched,
  isServing,
  isUp,
  type Replica,
} from './replicas.ts'
import type { Stopwatch } from './stopwatch.ts'
import type { RolloutRules, ServiceSituation } from './types.ts'

/** A container that exits at once is reported as running for a moment. So a state counts only after this time. */
export const steadyMs = 1000

interface TurnState extends Evidence {
  /** The replica has a `turn`, and its new container has not proved itself yet. */
  readonly isOnTrial: boolean
  readonly holdsTurn: boolean
  /** Undefined if the replica is up to date. */
  readonly claim: Claim | undefined
}
export type TimedReplica = Replica & TurnState

/** All that `turnGiver` knows about an outdated replica. So if it lets one wait, all later ones with an equal claim wait too. */
interface Claim {
  readonly rank: number
  readonly change: NonNullable<Replica['change']>
  readonly revision: string
  readonly update: UpdateRule | undefined
  readonly isLaunched: boolean
  readonly isServing: boolean
  readonly isUp: boolean
  readonly hasFinished: boolean
  readonly holdsTurn: boolean
  readonly isStandIn: boolean
  readonly waitsForDependency: boolean
  /** It cannot wait, because the engine recreates a network only when no container uses it. */
  readonly changesNetwork: boolean
  /** Its group may have no machine for as long as the group's units have different placement rules. */
  readonly regroups: boolean
}

export function judgeTurn(replica: Replica, input: JudgeInput): TurnState {
  const { turn } = replica
  const evidence = evidenceOf(replica, input)
  return {
    ...evidence,
    isOnTrial: turn !== undefined && (!hasPassed(replica, turn, input.watch) || evidence.isInDoubt),
    holdsTurn: holdsTurn(replica, input.watch) || evidence.isInDoubt,
    claim: claimOf(replica, input),
  }
}

function claimOf(
  replica: Replica,
  { service, dependencyWaitOf, watch }: JudgeInput,
): Claim | undefined {
  const { unit, pointer, wanted, change, rules, condition } = replica
  if (change === undefined) return undefined
  const old = service.rulesOf(unit.name, pointer.revision)
  return {
    rank: rankOf(replica),
    change,
    revision: wanted.revision,
    update: rules.update,
    isLaunched: isLaunched(replica),
    isServing: isServing(replica),
    isUp: isUp(replica),
    hasFinished: hasFinished(replica),
    holdsTurn: holdsTurn(replica, watch),
    isStandIn: replica.isSurplus,
    waitsForDependency: dependencyWaitOf(rules, 'update') !== undefined,
    changesNetwork: Object.entries(rules.networks).some(
      ([name, settings]) => (old.networks[name] ?? settings) !== settings,
    ),
    regroups: condition.kind === 'unplaced' && old.groupPlacement !== rules.groupPlacement,
  }
}

export const isReadyFor = ({ condition }: Replica, ms: number, watch: Stopwatch): boolean =>
  condition.kind === 'ready' && watch.hasLasted(`ready ${condition.run}`, ms)

/** Whether the replica's new container has proved itself, so that its `turn` can be deleted. */
const hasPassed = (replica: Replica, { delayMs }: Turn, watch: Stopwatch): boolean =>
  isReadyFor(replica, delayMs, watch) ||
  (hasFinished(replica) && replica.condition.kind === 'completed')

/** Whether the replica keeps the next one from getting its turn. */
function holdsTurn(replica: Replica, watch: Stopwatch): boolean {
  const { turn, rules, change, isDisplaced } = replica
  if (turn === undefined || !isLaunched(replica) || hasFinished(replica)) return false
  // With start-first, the agent has waited as long as necessary before it reports the new container as ready. But an old
  // container on another machine runs for the whole delay, and only `parallelism` replicas may run twice.
  const needsNoDelay = rules.update?.startsFirst === true ? !isDisplaced : skipsDelay(replica)
  return !isReadyFor(replica, change !== undefined || needsNoDelay ? 0 : turn.delayMs, watch)
}

/** The replica keeps its `turn` for the whole delay anyway, so a failure in that time still counts. */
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
  replicas: Rows<Replica>,
  { status }: ServiceSituation,
): readonly Replica[] {
  const awaited = new Set(replicas.groupedBy(awaitedRevision).keys())
  if (status?.stable !== undefined) awaited.delete(status.stable)
  const isProven = !awaited.isDisjointFrom(replicas.groupedBy(provenRevision))
  return [...awaited]
    .toSorted()
    .flatMap((revision) => replicas.groupedBy(doubtedRevision).get(revision) ?? [])
    .filter((each) => isLaunched(each) || !isProven)
}

const awaitedRevision = ({ change, wanted }: Replica): string | undefined =>
  change === 'file' ? wanted.revision : undefined

const revisionAwaitedInTurn = (replica: Replica): string | undefined =>
  replica.rules.update && awaitedRevision(replica)

const provenRevision = (replica: Replica): string | undefined =>
  hasProvedItself(replica) ? replica.pointer.revision : undefined

function doubtedRevision(replica: Replica): string | undefined {
  const { change, turn, pointer } = replica
  const isSetback = isLaunched(replica) ? turn === undefined && isFailing(replica) : turn?.mustRun
  return change !== 'file' && isSetback ? pointer.revision : undefined
}

/**
 * Returns `failed` for as long as replicas wait for its revision, and none has proved it. Until then no further replica gets
 * that revision, even if the failed unit is removed.
 */
export function standingFailure(
  replicas: Rows<Replica>,
  failed: ServiceStatus['failed'],
): ServiceStatus['failed'] {
  if (failed === undefined) return undefined
  const isAwaited = replicas.groupedBy(revisionAwaitedInTurn).has(failed.revision)
  return isAwaited && !replicas.groupedBy(provenRevision).has(failed.revision) ? failed : undefined
}

const isFailing = ({ condition: { kind }, restartedMs }: Replica): boolean =>
  kind === 'failed' || kind === 'crashing' || (kind === 'starting' && restartedMs !== undefined)

/**
 * Whether a replica has the file that it should have, and is not ready with it. A container that crashes again and again
 * is ready now and then, so its failure stands for as long as the status reports it.
 */
export const isTrialOpen = (replicas: Rows<Replica>, service: ServiceSituation): boolean =>
  (service.status?.phase === 'paused' && service.status.waitsFor?.kind === 'failure') ||
  replicas.where(isUnreadyInTurn).length > 0 ||
  findSetbacks(replicas, service).length > 0 ||
  standingFailure(replicas, service.status?.failed) !== undefined

const isUnreadyInTurn = (replica: Replica): boolean =>
  replica.turn !== undefined &&
  replica.change !== 'file' &&
  replica.condition.kind !== 'ready' &&
  !hasFinished(replica)

/** The turn of a unit that replaces no container. It delays nothing but the update of other units. */
export const firstTurn = ({ update }: RolloutRules): Turn | undefined =>
  update && { delayMs: update.monitorMs, monitorMs: 0 }

/** The turn of a replica that moves without waiting, because it does not serve or has no update rule. */
function freeTurn({ rules, change, turn, pointer }: Replica): Turn | undefined {
  if (rules.update === undefined || (change !== 'file' && turn === undefined))
    return firstTurn(rules)
  if (change !== 'file' && turn !== undefined) {
    const { mayMove: _mayMove, skipsDelay: _skipsDelay, failure: _failure, ...kept } = turn
    return kept
  }
  const { monitorMs } = rules.update
  return { from: turn?.from ?? pointer.revision, delayMs: monitorMs, monitorMs }
}

export interface TurnInput {
  readonly service: ServiceSituation
  readonly replicas: Rows<TimedReplica>
  /** The number of launched units that this step creates. They count as being in their turn. */
  readonly created: number
  /** Another service waits for this one to complete. */
  readonly isAwaited: () => boolean
}

/** The replicas whose pointers move now, each with its new `turn`. */
export type Moves = ReadonlyMap<TimedReplica, Turn | undefined>

type Outdated = TimedReplica & { readonly claim: Claim }

/** Replicas with equal claims form a queue. Only the heads are asked, and a queue whose head must wait is left alone. */
export function chooseMoves(input: TurnInput): Moves {
  const { replicas } = input
  const moves = new Map<TimedReplica, Turn | undefined>()
  const byClaim = replicas.groupedBy(claimKeyOf)
  if (byClaim.size === 0) return moves
  // Replicas that wait for a sibling cannot make room for it. So that sibling does not queue behind them.
  const goFirst = new Set(
    replicas
      .groupedBy(awaitedUnits)
      .keys()
      .flatMap((names) => names.split(' ')),
  )
  const urgent = [...goFirst].flatMap((name) => replicas.of(name).filter(({ claim }) => claim))
  const queues = [...byClaim.values(), ...urgent.map((each) => [each])] as Outdated[][]
  const askForTurn = turnGiver(input)
  serveQueues(queues, inTurnOrder, (replica) => {
    if (moves.has(replica)) return true
    const answer = askForTurn(replica.claim, goFirst.has(replica.unit.name))
    if (answer === 'wait') return false
    moves.set(replica, answer === 'free' ? freeTurn(replica) : turnOf(replica, answer, input))
    return true
  })
  return moves
}

const claimKeyOf = ({ claim }: TimedReplica): string | undefined => claim && JSON.stringify(claim)

const awaitedUnits = (replica: Replica): string | undefined =>
  isLaunched(replica) && (replica.change ?? replica.unit.hold) !== undefined
    ? replica.rules.startConditions.map(({ unit }) => unit).join(' ')
    : undefined

const inTurnOrder = (a: Outdated, b: Outdated): number =>
  a.claim.rank - b.claim.rank ||
  byInstance(a.unit.name, b.unit.name) ||
  byInstance(a.machine ?? '', b.machine ?? '')

/** Gives out the turns of one step. The function returns the rule of a claim's turn, or `free` if the move needs none. */
function turnGiver({ service, replicas, created }: TurnInput) {
  const launched = replicas.where(isLaunched).length
  const isOpen = isTrialOpen(replicas, service)
  const failed = standingFailure(replicas, service.status?.failed)?.revision
  const isDeployedWhileStopped =
    service.status?.phase === 'stopped' && service.status.finished !== deploymentOf(service.record)
  // Otherwise the update has begun on a group that served, which has then lost its machine for another reason.
  const mayRegroup = replicas.where(replacesServing).length === 0
  let inTurn = replicas.where(isInTurn).length + findSetbacks(replicas, service).length + created
  let unavailable = replicas.where(isUnavailable).length + created
  return (claim: Claim, goesFirst: boolean): UpdateRule | 'free' | 'wait' => {
    const { change, waitsForDependency } = claim
    const rule = ruleOf(claim, service, launched)
    const isRisky = isOpen && rule !== undefined && change === 'file'
    const isIdle = (!claim.isLaunched || claim.hasFinished) && !isRisky
    if (!claim.isLaunched) {
      // A stop does not end the wait for a dependency's update.
      const waits = change === 'file' && !isDeployedWhileStopped && waitsForDependency
      return isIdle && !waits ? 'free' : 'wait'
    }
    const isForced = claim.changesNetwork || (mayRegroup && claim.regroups)
    if (!isForced && (claim.isStandIn || waitsForDependency)) return 'wait'
    if (rule === undefined || isIdle || (change === 'restart' && !claim.isServing)) return 'free'
    if (claim.holdsTurn) return rule
    const mayStop = !claim.isServing || rule.startsFirst || unavailable < rule.parallelism
    const hasRoom = goesFirst || (inTurn < rule.parallelism && mayStop)
    const isBarred = change === 'file' && claim.revision === failed
    if (!isForced && (!hasRoom || isBarred)) return 'wait'
    inTurn += 1
    if (claim.isUp) unavailable += 1
    return rule
  }
}

const isInTurn = (replica: TimedReplica): boolean => replica.holdsTurn
const isUnavailable = (replica: TimedReplica): boolean =>
  replica.holdsTurn || (isLaunched(replica) && !isUp(replica))
const replacesServing = ({ change, turn }: Replica): boolean =>
  change !== 'file' && turn?.mustRun === true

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
  { change, update }: Claim,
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

const provenHash = ({ pointer, condition, isOnTrial }: TimedReplica): string | undefined =>
  condition.kind === 'ready' && !isOnTrial ? pointer.hash : undefined

function turnOf(
  { turn, pointer, wanted, servesOn, change, rules, mayMove }: Replica,
  { delayMs, monitorMs, hasDefaultTimes }: UpdateRule,
  { replicas, isAwaited }: TurnInput,
): Turn {
  const isLongRunning =
    (change === 'file' || (change === 'secret' && replicas.all.length > 1)) &&
    (turn?.mustRun ?? servesOn !== undefined) &&
    rules.task === undefined &&
    !isAwaited()
  const from = turn?.from ?? pointer.revision
  const hasOtherCause =
    change === 'secret' || (change === 'restart' && turn?.hasOtherCause === true)
  const isProven = replicas.groupedBy(provenHash).has(wanted.hash)
  return {
    from,
    delayMs,
    monitorMs,
    ...(mayMove && rules.task === undefined && { mayMove }),
    ...(hasDefaultTimes && isProven && { skipsDelay: true }),
    ...(isLongRunning && { mustRun: true }),
    ...(hasOtherCause && { hasOtherCause }),
  }
}
