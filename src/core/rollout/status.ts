/** Judges how far a service is. The command line, the dashboard and the alerts show this status, and judge nothing. */
import { cutText } from '../../base/text/text.ts'
import { anonymousVolumePathsMax } from '../../base/units/engine-facts.ts'
import { hasRunningContainer } from '../../base/units/run.ts'
import { type Rows, UnitTable } from '../../base/units/unit-table.ts'
import type { ServiceStatus } from '../records/schemas/service.ts'
import { mayRun } from './condition.ts'
import type { DependencyWait, DependencyWaitOf } from './dependencies.ts'
import type { JudgeInput } from './evidence.ts'
import { deploymentOf } from './history.ts'
import { hasFinished, isLaunched, isUp, type Replica, unitNameOf } from './replicas.ts'
import { findSetbacks, isReadyFor, standingFailure, steadyMs, type TimedReplica } from './turns.ts'
import type { ServiceSituation, UnitSituation } from './types.ts'
import { progressOf } from './progress.ts'
import { isStuck, serviceOf } from '../../base/units/services.ts'

type Wait = NonNullable<ServiceStatus['waitsFor']>

/** How long a problem must last before the status reports it. The scheduler places a unit within milliseconds. */
const problemMs = { failure: steadyMs, machine: 2000, dependency: 2000, operator: 2000 } as const
/** Covers the first pause of a crash loop. The leader does not move every unit that asks for it. */
const leaveMs = 15_000
/** The store does not record the end of every unit, for example of a host unit. An exit counts after this time anyway. */
const exitMs = 5000
const reasonMax = 1024
const dependenciesMax = 64

export interface JudgedReplica extends TimedReplica {
  /** Undefined if the replica does not keep the service from being ready. */
  readonly wait: JudgedWait | undefined
}

export interface StatusInput {
  readonly service: ServiceSituation
  readonly units: Rows<UnitSituation>
  readonly replicas: Rows<JudgedReplica>
  /** The step stops all replicas. */
  readonly isStopping: boolean
  /** The step creates, starts, stops or moves units, so `replicas` is about to be outdated. */
  readonly isChanging: boolean
  readonly applied: number
  readonly wallMs: number
  /** A service that must stop before this one. */
  readonly stoppingDependent: string | undefined
  readonly dependencyWaitOf: DependencyWaitOf
}

/** Makes a query that ignores the replicas that are not launched. */
const ifLaunched =
  <T>(read: (replica: Replica) => T) =>
  (replica: Replica): T | undefined =>
    isLaunched(replica) ? read(replica) : undefined

const isUpToDate = ifLaunched(({ change }) => change === undefined)
const isOutdated = ifLaunched(({ change }) => change !== undefined)
const hasTurn = ifLaunched(({ turn }) => turn !== undefined)
const countsAsReady = ifLaunched(isUp)
const countsAsCompleted = ifLaunched(hasFinished)
const revisionOf = ifLaunched(({ pointer }) => pointer.revision)
const servingMachineOf = ifLaunched(({ servesOn }) => servesOn)
const latestRestartFirst = ifLaunched(({ restartedMs }) => restartedMs && -restartedMs)

const noReplicas: Rows<JudgedReplica> = new UnitTable<JudgedReplica>(unitNameOf)

/** The rows of the only group. Empty if there are several groups. */
const onlyGroup = <Row>(groups: ReadonlyMap<string, readonly Row[]>): readonly Row[] =>
  groups.size === 1 ? (groups.values().next().value ?? []) : []

export function statusOf(input: StatusInput): ServiceStatus {
  const { name, observed, status: previous } = input.service
  const replicas = input.isStopping ? noReplicas : input.replicas
  const { phase, waitsFor } = judge(input, replicas)
  const failed = failureAfter(input, { phase, ...(waitsFor && { waitsFor }) })
  const [uniform] = onlyGroup(replicas.groupedBy(revisionOf))
  const stable = phase === 'ready' && uniform ? uniform.pointer.revision : previous?.stable
  const isAtRest = phase === 'ready' || phase === 'stopped'
  const finished = isAtRest ? deploymentOf(input.service.record) : previous?.finished
  const together = onlyGroup(replicas.groupedBy(servingMachineOf))
  const onlyMachine = together.length > 1 ? together[0]?.servesOn : undefined
  const completed = replicas.where(countsAsCompleted).length
  const restarted = replicas.lowest(latestRestartFirst)
  const lastRestart = restarted && { unit: restarted.unit.name, atMs: restarted.restartedMs ?? 0 }
  const anonymousVolumePaths = anonymousVolumePathsOf(input)
  return withDetails(input, replicas, {
    v: 1,
    service: name,
    observed,
    applied: input.applied,
    phase,
    counts: {
      wanted: replicas.where(isLaunched).length,
      updated: replicas.where(isUpToDate).length,
      ready: replicas.where(countsAsReady).length,
      ...(completed > 0 && { completed }),
    },
    ...(waitsFor && { waitsFor: { ...waitsFor, reason: cutText(waitsFor.reason, reasonMax) } }),
    ...(failed && { failed }),
    ...(stable !== undefined && { stable }),
    ...(finished !== undefined && { finished }),
    ...(onlyMachine !== undefined && { onlyMachine }),
    ...(lastRestart && { lastRestart }),
    ...(anonymousVolumePaths.length > 0 && { anonymousVolumePaths }),
  })
}

/** Units with the same paths form one group. No path has a NUL. */
function joinedPathsOf({ copies }: UnitSituation): string | undefined {
  const paths = copies.flatMap(({ state }) => state?.anonymousVolumePaths ?? [])
  return paths.length === 0 ? undefined : paths.join('\0')
}

const runsContainer = ({ copies }: UnitSituation): boolean =>
  copies.some(({ state }) => state !== undefined && hasRunningContainer(state))

function anonymousVolumePathsOf({ service, units }: StatusInput): string[] {
  const seen = [...units.groupedBy(joinedPathsOf).keys()].flatMap((each) => each.split('\0'))
  const earlier = service.status?.anonymousVolumePaths ?? []
  const kept = earlier.length > 0 && units.where(runsContainer).length === 0 ? earlier : []
  return [...new Set([...seen, ...kept])].toSorted().slice(0, anonymousVolumePathsMax)
}

/** Adds the deadline, and the facts that `core/alerts/first-cause.ts` follows. */
function withDetails(
  { service, units, wallMs }: StatusInput,
  replicas: Rows<JudgedReplica>,
  status: ServiceStatus,
): ServiceStatus {
  const { waitsFor } = status
  const { rules } = replicas.of(waitsFor?.unit ?? '')[0] ?? replicas.where(isLaunched)[0] ?? {}
  const progress = progressOf(status, service.status, wallMs, rules?.update?.delayMs ?? 0)
  const dependsOn = new Set(rules?.startConditions.map(({ unit }) => serviceOf(unit)))
  dependsOn.delete(service.name)
  return {
    ...status,
    ...(waitsFor && { waitsFor: withUnitFacts(waitsFor, status, units.of(waitsFor.unit)[0]) }),
    ...(progress && { progress }),
    ...(dependsOn.size > 0 && { dependsOn: [...dependsOn].slice(0, dependenciesMax) }),
  }
}

function withUnitFacts(
  { isOldServing: _earlier, ...wait }: Wait,
  status: ServiceStatus,
  unit: UnitSituation | undefined,
): Wait {
  const lostMachine = wait.kind === 'machine' && unit?.lostMachines.toSorted()[0]
  const isOldServing =
    isStuck(status) &&
    unit?.copies.some(
      ({ machine, state }) => (wait.machine ?? machine) === machine && state?.oldRun?.isReady,
    )
  return { ...wait, ...(lostMachine && { lostMachine }), ...(isOldServing && { isOldServing }) }
}

type Judgement = Pick<ServiceStatus, 'phase' | 'waitsFor'>

/** A global unit has none: it cannot be removed on one machine, and its update goes on when that machine leaves. */
function failureAfter(
  { replicas, service: { status } }: StatusInput,
  { phase, waitsFor }: Judgement,
): ServiceStatus['failed'] {
  const standing = standingFailure(replicas, status?.failed)
  if (standing !== undefined || phase !== 'paused' || waitsFor?.kind !== 'failure') return standing
  const { unit, hash } = waitsFor
  const replica = replicas.of(unit).find(({ pointer }) => pointer.hash === hash)
  const revision = replica?.rules.isGlobal === false ? replica.pointer.revision : undefined
  if (revision === undefined || revision === status?.stable) return undefined
  return standingFailure(replicas, { unit, revision })
}

function judge(input: StatusInput, replicas: Rows<JudgedReplica>): Judgement {
  const { service, units, stoppingDependent, isChanging } = input
  if (stoppingDependent !== undefined) {
    const reason = `waits until ${stoppingDependent} has stopped`
    return {
      phase: 'progressing',
      waitsFor: { unit: service.name, hash: '', kind: 'stop', reason },
    }
  }
  if (replicas.where(isLaunched).length === 0)
    return stopping(units.where(mayStillRun)[0], isChanging, 'stopped')
  const first = replicas.lowest(rankOf)
  if (first?.wait === undefined)
    return stopping(
      wasReady(service) ? undefined : units.where(hasLeftover)[0],
      isChanging,
      'ready',
    )
  const { isProblem, ...judged } = first.wait
  // Another unit of the dependency may be the awaited one by now.
  const wait = judged.kind === 'dependency' ? waitFor(first, causeOf(first, input)) : judged
  if (!isProblem) {
    // A replica that counts as ready must not be called unready.
    const kind = wait.kind === 'start' && isUp(first) ? 'rollout' : wait.kind
    return stoppedInTurn(input) ?? { phase: 'progressing', waitsFor: { ...wait, kind } }
  }
  const isUpdating = first.turn?.from !== undefined || replicas.where(isOutdated).length > 0
  return { phase: isUpdating ? 'paused' : 'blocked', waitsFor: wait }
}

/** The pause of an update whose only turn belongs to a unit that was stopped or removed. */
function stoppedInTurn({ replicas, service, isChanging }: StatusInput): Judgement | undefined {
  if (isChanging || replicas.where(hasTurn).length > 0) return undefined
  const stopped = findSetbacks(replicas, service).find((each) => !isLaunched(each))?.unit.name
  const unit = stopped ?? standingFailure(replicas, service.status?.failed)?.unit
  if (unit === undefined) return undefined
  const reason =
    stopped === undefined
      ? 'it has failed with the new file, and no longer runs. Roll back, or deploy another file'
      : 'it was stopped before its new version had proved itself'
  return { phase: 'paused', waitsFor: { unit, hash: '', kind: 'failure', reason } }
}

/** The service reaches `phase` when `unit` has stopped. */
function stopping(
  unit: UnitSituation | undefined,
  isChanging: boolean,
  phase: 'ready' | 'stopped',
): Judgement {
  if (unit === undefined) return { phase: isChanging ? 'progressing' : phase }
  const reason = 'it is stopping'
  return { phase: 'progressing', waitsFor: { unit: unit.name, hash: '', kind: 'stop', reason } }
}

const mayStillRun = ({ copies }: UnitSituation): boolean => copies.some(mayRun)

/** Whether a container may still run although its unit was deleted, or has moved to another machine. */
const hasLeftover = ({ record, copies }: UnitSituation): boolean =>
  copies.some((copy) => (record === undefined || copy.placement === undefined) && mayRun(copy))

export const wasReady = ({ status, observed }: ServiceSituation): boolean =>
  status?.phase === 'ready' && status.observed === observed

/** The problem that the status reports, unless a client has made a request since. */
export const reportedProblem = ({ status, observed }: ServiceSituation): Wait | undefined =>
  status?.observed === observed && status.phase !== 'progressing' ? status.waitsFor : undefined

/** A run that has settled stays so, whatever happens to other replicas. Only a request to a ready service starts its wait again. */
function isSettled(replica: Replica, { service, watch }: JudgeInput): boolean {
  const { change, condition, turn, machine, pointer } = replica
  if (change !== undefined) return false
  if (condition.kind !== 'ready' && !hasFinished(replica)) return false
  if (condition.kind === 'completed') return true
  const settled = `settled ${pointer.hash} ${condition.kind === 'ready' ? condition.run : machine}`
  if (service.status?.phase === 'ready' && !wasReady(service))
    for (const fact of [settled, 'exited', 'moved']) watch.forget(fact)
  const isKnown = wasReady(service) || watch.knows(settled)
  const unlessKnown = (ms: number): number => (isKnown ? 0 : ms)
  if (condition.kind === 'ready') {
    const isSteady = isReadyFor(
      replica,
      unlessKnown(Math.max(steadyMs, turn?.monitorMs ?? 0)),
      watch,
    )
    if (replica.isDisplaced && !isKnown) return false
    // A state is deleted with its placement. Give the old machine time to report that its container still stops.
    if (!watch.hasLasted('moved', unlessKnown(steadyMs)) || !isSteady) return false
  } else if (!watch.hasLasted('exited', unlessKnown(exitMs))) return false
  watch.note(settled)
  return true
}

interface JudgedWait extends Wait {
  /** The wait is not expected to end by itself. */
  readonly isProblem: boolean
}

const kindsByRank = ['failure', 'machine', 'operator', 'start', 'dependency']

/** The cause comes before its effects: a failure before a replica that only waits for its turn. */
const rankOf = ({ wait, change, turn }: JudgedReplica): number | undefined =>
  wait &&
  (wait.isProblem ? 0 : 100) +
    (change !== undefined && wait.kind === 'start' ? 10 : 0) +
    kindsByRank.indexOf(wait.kind) -
    (turn === undefined ? 0 : 0.5)

export function judgeWait(replica: TimedReplica, input: JudgeInput): JudgedWait | undefined {
  if (!isLaunched(replica) || (isSettled(replica, input) && !replica.isInDoubt)) return undefined
  const { unit, machine, pointer } = replica
  const cause = causeOf(replica, input)
  const { kind, needsUser } = cause
  const earlier = reportedProblem(input.service)
  const isSame =
    earlier?.unit === unit.name && earlier.machine === machine && earlier.hash === pointer.hash
  if (isSame && stillStands(earlier, replica)) return { ...earlier, isProblem: true }
  const isReported = isSame && earlier.kind === kind
  if (cause.isMachineFault && !isReported && isAboutToMove(replica, input)) {
    const move = { kind: 'start', reason: cause.reason, needsUser: false } as const
    return { ...waitFor(replica, move), isProblem: false }
  }
  const wait = waitFor(replica, cause)
  if (kind === 'start' || !needsUser) return { ...wait, isProblem: false }
  // The time starts again after a client's request, because the agent may not have seen the request yet.
  const fact = `${kind} ${machine} ${pointer.hash} ${input.service.observed}`
  return { ...wait, isProblem: isReported || input.watch.hasLasted(fact, problemMs[kind]) }
}

/**
 * A container that fails again and again runs now and then, so its failure stands until it has settled. The fault of a
 * machine ends when the unit leaves with its volume.
 */
function stillStands(earlier: Wait, { change, condition }: Replica): boolean {
  if (earlier.kind !== 'failure' || change !== undefined || condition.kind === 'failed')
    return false
  return !(earlier.isMachineFault && condition.kind === 'starting' && condition.awaitsVolume)
}

/** Whether another machine is about to try a replica that its first machine cannot start. */
function isAboutToMove({ condition, rules }: Replica, { watch }: JudgeInput): boolean {
  if (condition.kind !== 'failed' || rules.mayChangeMachine !== true) return false
  if (condition.firstMachine === 'leaving') return !watch.hasLasted('leaving', leaveMs)
  return condition.firstMachine === 'retrying'
}

interface Cause extends DependencyWait, Pick<Wait, 'isMachineFault'> {
  readonly kind: Exclude<Wait['kind'], 'stop' | 'rollout'>
}

function waitFor(
  { unit, machine, pointer }: Replica,
  { needsUser: _needsUser, ...cause }: Cause,
): Wait {
  return {
    unit: unit.name,
    ...(machine !== undefined && { machine }),
    hash: pointer.hash,
    ...cause,
  }
}

function causeOf(
  replica: TimedReplica,
  { dependencyWaitOf }: Pick<JudgeInput, 'dependencyWaitOf'>,
): Cause {
  const { condition, change, unit, rules } = replica
  if (change === undefined) {
    if (condition.kind === 'failed' && condition.isMachineFault)
      return { kind: 'failure', reason: condition.reason, needsUser: true, isMachineFault: true }
    const failure = failureOf(replica)
    if (failure !== undefined) return { kind: 'failure', reason: failure, needsUser: true }
    if (condition.kind === 'unplaced')
      return { kind: 'machine', reason: condition.reason, needsUser: true }
  }
  const dependencyWait =
    (change ?? unit.hold) && dependencyWaitOf(rules, change ? 'update' : 'start')
  if (dependencyWait !== undefined) return { kind: 'dependency', ...dependencyWait }
  const ofReady = replica.isInDoubt
    ? "its responses are being compared with the old version's"
    : 'it has only just started'
  const own = 'reason' in condition ? condition.reason : ofReady
  if (change === undefined && condition.kind === 'starting' && condition.needsOperator)
    return { kind: 'operator', reason: own, needsUser: true }
  return { kind: 'start', reason: change ? 'it waits for its turn' : own, needsUser: false }
}

/** Why the replica's container has failed for good, if it has. */
export function failureOf(replica: Replica): string | undefined {
  const { condition } = replica
  if (condition.kind === 'failed') return condition.reason
  const hasExited = condition.kind === 'exited' || condition.kind === 'completed'
  return hasExited && !hasFinished(replica)
    ? 'it has exited with 0, although its earlier version kept running'
    : undefined
}
