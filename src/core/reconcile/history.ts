/**
 * The history of a unit on this machine: its last run, its restarts and its failures. It is updated at each
 * reconciliation.
 */
import type { ContainerFacts } from '../../base/units/engine-facts.ts'
import type { UnitName } from '../../base/ids.ts'
import {
  checkResultOf,
  hasCompleted,
  hasFailed,
  isActive,
  isBeingStarted,
  remainsAfterExit,
  waitsForRestart,
} from '../../base/units/run.ts'
import { isDoneHook, isPastHooks, type Ownership, preStartOf } from './labels.ts'
import {
  countsAsRestart,
  describeFailedCheck,
  hookRetryMsMin,
  isFailedHook,
  isFailedRun,
  restartDelayMs,
  steadyRunMs,
  unhealthyBackoffMs,
} from './restart.ts'
import type {
  DesiredUnit,
  HookFailure,
  ReconcileInput,
  ReportedState,
  RunResult,
  StartFailure,
  UnitHistory,
  UnitRules,
  UpdateObstacle,
  Work,
} from './types.ts'

/** A container, with the ownership parsed from its labels. */
export interface OwnedContainer extends ContainerFacts {
  readonly owner: Ownership
}

export interface UnitView {
  readonly name: UnitName
  readonly desired: DesiredUnit | undefined
  readonly containers: readonly OwnedContainer[]
  readonly work: Work | undefined
  readonly history: UnitHistory | undefined
  /** The last report of the previous agent process. Set only until this agent reports the unit. */
  readonly reported: ReportedState | undefined
  /** The container to keep; see `chooseCurrentContainer`. */
  readonly current: OwnedContainer | undefined
  /** See `findDoneHooks`. */
  readonly doneHooks?: readonly OwnedContainer[]
}

/** Whether a running container may get traffic. */
export const isReady = (container: ContainerFacts): boolean =>
  isPastHooks(container) && (container.health?.status ?? 'healthy') === 'healthy'

export const hasExited = ({ state }: ContainerFacts): boolean =>
  state === 'exited' || state === 'dead'

export const isRunning = ({ state }: ContainerFacts): boolean =>
  state === 'running' || state === 'paused' || state === 'restarting'

/**
 * Whether the unit still runs an old version of its file, and its update has not begun. An unhealthy container serves
 * no traffic, so its replacement need not wait.
 */
export const keepsOldContainer = ({ current, containers, history, work }: UnitView): boolean =>
  current === undefined &&
  history?.lastRun === undefined &&
  (history?.restarts ?? 0) === 0 &&
  !(work?.kind === 'start' && work.run.state !== 'pulling') &&
  containers.some(
    (each) =>
      isRunning(each) &&
      isPastHooks(each) &&
      each.health?.status !== 'unhealthy' &&
      history?.stoppedOnPurpose.includes(each.id) !== true,
  )

/**
 * Chooses the container to keep: a running container that was created from the desired unit file (same hash). Its
 * generation may be older or newer than the placement's, because a different generation alone never stops a healthy
 * container. If several containers match, the newest is kept, so that the next agent process chooses the same one.
 */
export function chooseCurrentContainer(
  desired: DesiredUnit | undefined,
  containers: readonly OwnedContainer[],
  history: UnitHistory | undefined,
): OwnedContainer | undefined {
  if (desired?.desiredState !== 'launched') return undefined
  return containers
    .filter((each) => isRunning(each) && each.owner.hash === desired.hash)
    .filter(({ id }) => history?.stoppedOnPurpose.includes(id) !== true)
    .toSorted((a, b) => b.owner.generation - a.owner.generation || (a.id < b.id ? -1 : 1))[0]
}

/**
 * Returns the updated history. Undefined when the unit is not placed on this machine and has neither a container nor an
 * action in progress here.
 */
export function updateHistory(
  view: Omit<UnitView, 'current'>,
  bootId: string,
  nowMs: number,
): UnitHistory | undefined {
  const { desired, containers, work } = view
  const ids = new Set(containers.map(({ id }) => id))
  const highest = Math.max(
    view.history?.highestGeneration ?? 0,
    desired?.generation ?? 0,
    ...containers.map(({ owner }) => owner.generation),
  ) as UnitHistory['generation']
  if (desired === undefined) {
    if (view.history === undefined || containers.length + (work === undefined ? 0 : 1) === 0) {
      return undefined
    }
    return { ...view.history, highestGeneration: highest }
  }
  const restored = view.history ?? restoreHistory(view, desired, bootId, nowMs)
  const carriedOver = withLostExits(
    withRetry(resetIfLaunchedAgain(carryOver(restored, desired), desired), desired),
    view,
  )
  const known: UnitHistory = {
    ...carriedOver,
    lastRun: withStopTime(carriedOver.lastRun, view, nowMs),
    highestGeneration: highest,
    stoppedOnPurpose: carriedOver.stoppedOnPurpose.filter((id) => ids.has(id)),
  }
  const current = chooseCurrentContainer(desired, containers, known)
  if (current !== undefined) {
    const running = withRunningContainer(known, current, view.reported, nowMs)
    return work === undefined ? endIfUnhealthy(running, current, desired, nowMs) : running
  }
  // Only the file says whether an exit is another failure.
  if (desired.fileState.kind === 'reading') return known
  // While the agent is working on the unit, an exit may merely mean that the agent is removing the container.
  const isExitRelevant = work === undefined && desired.desiredState === 'launched'
  return isExitRelevant ? withFinishedRun(known, { ...view, desired }, bootId, nowMs) : known
}

/**
 * Rebuilds the history after an agent restart, from the last report of the previous agent process. It keeps the counts, and
 * handles four cases:
 * 1. The previous agent was stopping the container because a required unit was stopped.
 * 2. The previous agent was stopping the old container of a start-first update, and the new container already runs.
 * 3. A unit with `RemainAfterExit=` has exited. As in systemd, it stays active until the next boot, even if its
 *    container no longer exists.
 * 4. The run had ended, and a user has started the unit again since.
 */
function restoreHistory(
  { reported, containers }: Pick<UnitView, 'reported' | 'containers'>,
  desired: DesiredUnit,
  bootId: string,
  nowMs: number,
): UnitHistory | undefined {
  const isOfThisPlacement =
    reported?.generation === desired.generation && reported.hash === desired.hash
  const wasStopped =
    reported?.run.state === 'stopping' && reported.run.cause === 'stopped-dependency'
  const isLaunchedAgain = (reported?.launchRevision ?? Infinity) < (desired.launchRevision ?? 0)
  if (isOfThisPlacement && (wasStopped || isLaunchedAgain)) {
    return {
      ...newHistory(desired),
      stoppedOnPurpose: [reported.containerId],
      earlierContainerId: reported.containerId,
    }
  }
  if (!isOfThisPlacement) return undefined
  const isOfThisBoot = reported.bootId === bootId
  const ofThisBoot = containers.filter(({ owner }) => owner.bootId === bootId)
  const counts = restoreCounts(reported, ofThisBoot, desired, nowMs)
  const history = isOfThisBoot ? counts : afterReboot(counts, reported, desired)
  const running = containers.filter(isRunning)
  if (isActive(reported) && running.some(({ id }) => id === reported.containerId)) {
    const replaced = running.filter(({ owner }) => owner.hash !== desired.hash)
    if (replaced.length > 0) return { ...history, stoppedOnPurpose: replaced.map(({ id }) => id) }
  }
  if (!remainsAfterExit(reported) || !isOfThisBoot) return history
  const result = { kind: 'exited', containerId: reported.containerId, exitCode: 0 } as const
  return { ...history, lastRun: { result, atMs: nowMs } }
}

/**
 * A crash loop goes on after a reboot, but its next run starts like a first one: at once, and after its dependencies. The
 * failures before a run that lasted until the reboot no longer count.
 */
function afterReboot(
  counts: UnitHistory,
  reported: ReportedState,
  desired: DesiredUnit,
): UnitHistory {
  const isBetweenRuns = waitsForRestart(reported) || isBeingStarted(reported)
  return isBetweenRuns ? { ...counts, lastRun: undefined } : newHistory(desired)
}

/** The pause that the previous agent has reported goes on. A wrong wall clock cannot make it longer than a new one. */
export function resumePause(
  history: UnitHistory,
  reported: ReportedState | undefined,
  { nowMs, wallMs }: Pick<ReconcileInput, 'nowMs' | 'wallMs'>,
): UnitHistory {
  const { lastRun } = history
  if (lastRun === undefined || reported === undefined || !waitsForRestart(reported)) return history
  const { result } = lastRun
  if (result.kind === 'exited' && result.containerId !== reported.containerId) return history
  const atMs = Math.min(lastRun.atMs, nowMs - (wallMs - reported.sinceMs))
  return { ...history, lastRun: { ...lastRun, atMs } }
}

function restoreCounts(
  reported: ReportedState,
  containers: readonly OwnedContainer[],
  desired: DesiredUnit,
  nowMs: number,
): UnitHistory {
  const { run, restarts, backoff, outOfMemory, retries = Infinity } = reported
  const history = { ...newHistory(desired), restarts, isOutOfMemory: outOfMemory === true }
  if (backoff === undefined || retries < (desired.retries ?? 0)) return history
  const exited = containers.filter((each) => hasExited(each) && !isDoneHook(each))
  // The report includes the exit of the last container, which `withFinishedRun` is about to count again.
  const isCounted =
    (run.state === 'exited' || run.state === 'waiting') &&
    exited.some(({ owner }) => owner.restarts === restarts)
  return {
    ...history,
    shortRuns: Math.max(0, backoff.shortRuns - Number(isCounted)),
    failures: Math.max(0, backoff.failures - Number(isCounted)),
    unhealthyRuns: backoff.unhealthyRuns,
    // The previous agent had begun the restart that follows this exit.
    stoppedOnPurpose: isBeingStarted({ run })
      ? exited.filter(({ owner }) => owner.restarts < restarts).map(({ id }) => id)
      : [],
    ...restoreFailure(reported, containers, nowMs),
  }
}

/** A failure that the reported counts include, and that no container's exit describes. */
function restoreFailure(
  { run, containerId, message, crashLoop }: ReportedState,
  containers: readonly OwnedContainer[],
  atMs: number,
): Partial<UnitHistory> {
  if (run.state === 'stopping' && run.cause === 'unhealthy') {
    const output = containers.find(({ id }) => id === containerId)?.health?.output ?? ''
    return {
      lastRun: {
        result: { kind: 'unhealthy', message: describeFailedCheck(output) },
        atMs,
        isStopping: true,
      },
      stoppedOnPurpose: [containerId],
    }
  }
  if (run.state === 'exited' && run.cause === 'unhealthy')
    return { lastRun: { result: { kind: 'unhealthy', message, reportedRun: run }, atMs } }
  if (run.state === 'exited' && run.cause === 'vanished' && run.next === 'restart')
    return { lastRun: { result: { kind: 'vanished', containerId }, atMs } }
  if (run.state !== 'failed-to-start' || run.next !== 'restart') return {}
  const result: RunResult = {
    kind: 'start-failed',
    timedOut: false,
    isImageFailure: run.step === 'pull' || crashLoop === 'image',
    fault: run.fault,
    message,
    reportedRun: run,
  }
  return { lastRun: { result, atMs } }
}

/**
 * Starts a new history if the generation or hash has changed, or if the unit is loaded but not launched. If only the
 * generation changed, the running container and the number of restarts are kept.
 */
function carryOver(history: UnitHistory | undefined, desired: DesiredUnit): UnitHistory {
  const { generation, hash } = desired
  const emptyHistory = { ...newHistory(desired), stoppedOnPurpose: history?.stoppedOnPurpose ?? [] }
  if (history === undefined || history.hash !== hash || desired.desiredState === 'loaded')
    return emptyHistory
  if (history.generation === generation) return history
  const { running, restarts, isOutOfMemory } = history
  return { ...emptyHistory, running, restarts, isOutOfMemory }
}

/** A user has started the unit again. A run that goes on serves that request too, but one that has ended does not. */
function resetIfLaunchedAgain(history: UnitHistory, desired: DesiredUnit): UnitHistory {
  const { launchRevision } = desired
  if (launchRevision === history.launchRevision) return history
  if (history.running !== undefined) return { ...history, launchRevision }
  const { result } = history.lastRun ?? {}
  const endedIds = result?.kind === 'exited' ? [result.containerId] : []
  return {
    ...newHistory(desired),
    stoppedOnPurpose: [...new Set([...history.stoppedOnPurpose, ...endedIds])],
    ...(result?.kind === 'exited' && { earlierContainerId: result.containerId }),
  }
}

/** A retry forgets only failed starts and pulls. The unit may have run since the user saw them, and must not run twice. */
function withRetry(history: UnitHistory, { retries }: DesiredUnit): UnitHistory {
  if (retries === history.retries) return history
  const newImagePull = history.newImagePull === 'done' ? 'done' : 'unknown'
  if (history.lastRun?.result.kind !== 'start-failed') return { ...history, retries, newImagePull }
  return { ...history, retries, newImagePull, lastRun: undefined, shortRuns: 0, failures: 0 }
}

/** Records that the container engine has stopped answering. */
export function markEngineDown(history: UnitHistory): UnitHistory {
  const { running } = history
  return { ...history, awaitsEngine: true, running: running && { ...running, engineWasDown: true } }
}

/** Docker reports this exit code if dockerd was killed before it had saved the real one. */
const lostExitCode = 255

/**
 * If the engine has lost a run's exit code, treats the run as interrupted, as after a reboot. A program may itself exit
 * with `lostExitCode`, so this applies only to exits that no agent has watched: those that are first seen after an
 * outage of the engine, or of the agent. A new agent cannot know whether the engine was down before it started.
 */
function withLostExits(
  { awaitsEngine, ...history }: UnitHistory,
  view: Pick<UnitView, 'containers' | 'reported' | 'history'>,
): UnitHistory {
  const { containers, reported } = view
  if (awaitsEngine !== true && view.history !== undefined) return history
  const { lastRun, running, stoppedOnPurpose } = history
  const seenId = lastRun?.result.kind === 'exited' ? lastRun.result.containerId : undefined
  const reportedId = reported?.run.state === 'exited' ? reported.containerId : undefined
  const ids = containers
    .filter((each) => hasExited(each) && each.exitCode === lostExitCode)
    .map(({ id }) => id)
    .filter((id) => id !== seenId && id !== reportedId)
  return {
    ...history,
    running: running && ids.includes(running.containerId) ? undefined : running,
    stoppedOnPurpose: [...new Set([...stoppedOnPurpose, ...ids])],
  }
}

/** The history of a unit about which nothing is known yet. */
export function newHistory({
  generation,
  hash,
  launchRevision,
  retries,
}: DesiredUnit): UnitHistory {
  return {
    generation,
    hash,
    launchRevision,
    retries,
    highestGeneration: generation,
    restarts: 0,
    shortRuns: 0,
    failures: 0,
    unhealthyRuns: 0,
    running: undefined,
    isOutOfMemory: false,
    lastRun: undefined,
    newImagePull: 'unknown',
    stoppedOnPurpose: [],
  }
}

function withRunningContainer(
  history: UnitHistory,
  current: OwnedContainer,
  reported: ReportedState | undefined,
  nowMs: number,
): UnitHistory {
  const isSameContainer = history.running?.containerId === current.id
  const wasHealthy =
    current.health?.status === 'healthy' ||
    (isSameContainer && history.running?.wasHealthy === true) ||
    // The previous agent process reported the container as healthy, or was already stopping it. The reason for that
    // stop may have been a change from healthy to unhealthy.
    (reported?.containerId === current.id &&
      (checkResultOf(reported) === 'healthy' || reported.run.state === 'stopping'))
  const replaceAtMs = isSameContainer && !wasHealthy ? history.running?.replaceAtMs : undefined
  return {
    ...history,
    unhealthyRuns: wasHealthy ? 0 : history.unhealthyRuns,
    running: {
      containerId: current.id,
      sinceMs: isSameContainer ? (history.running?.sinceMs ?? nowMs) : nowMs,
      ...(wasHealthy && { wasHealthy }),
      ...(replaceAtMs !== undefined && { replaceAtMs }),
    },
    lastRun: undefined,
    restarts: Math.max(history.restarts, current.owner.restarts),
  }
}

/**
 * `RestartUnhealthy=true` ends the run of an unhealthy container. A container that has never been healthy keeps running
 * during a back-off: it may be slow to start, or wait for a service that is down.
 */
function endIfUnhealthy(
  history: UnitHistory,
  current: OwnedContainer,
  desired: DesiredUnit,
  nowMs: number,
): UnitHistory {
  const { fileState } = desired
  const isEnabled = fileState.kind === 'ready' && fileState.rules.restartsUnhealthy === true
  const { running, unhealthyRuns } = history
  if (!isEnabled || current.health?.status !== 'unhealthy' || running === undefined) return history
  if (running.wasHealthy === undefined) {
    const { replaceAtMs = nowMs + unhealthyBackoffMs(unhealthyRuns) } = running
    if (nowMs < replaceAtMs) return { ...history, running: { ...running, replaceAtMs } }
  }
  const result: RunResult = {
    kind: 'unhealthy',
    message: describeFailedCheck(current.health.output),
  }
  const ended = recordRun(
    history,
    { result, ranMs: runLengthMs(undefined, history, nowMs) },
    desired,
    nowMs,
  )
  return {
    ...ended,
    unhealthyRuns: running.wasHealthy ? 0 : unhealthyRuns + 1,
    lastRun: { result, atMs: nowMs, isStopping: true },
    stoppedOnPurpose: [...history.stoppedOnPurpose, current.id],
  }
}

/**
 * Makes the restart delay begin when the unhealthy container has stopped. A crash loop is reported only during that
 * delay, so a slow stop must not use the delay up.
 */
function withStopTime(
  lastRun: UnitHistory['lastRun'],
  { containers, work }: Pick<UnitView, 'containers' | 'work'>,
  nowMs: number,
): UnitHistory['lastRun'] {
  if (lastRun?.isStopping !== true || work?.kind === 'remove') return lastRun
  const isStopping = containers.some(
    (each) => isRunning(each) && (each.health?.status === 'unhealthy' || !isPastHooks(each)),
  )
  return { result: lastRun.result, atMs: nowMs, ...(isStopping && { isStopping }) }
}

/**
 * Whether a container exited by itself. If the engine has restarted since it created the container, the engine's
 * shutdown may have stopped the container, so the result is false. The exception is an exit that an agent had already
 * seen. An engine reports no exits while it shuts down, so the shutdown cannot have caused that exit.
 */
function exitedByItself(
  { id, owner, reportedBy }: OwnedContainer,
  { lastRun }: UnitHistory,
  reported: ReportedState | undefined,
): boolean {
  const { engineInstance } = owner
  if (engineInstance === undefined || reportedBy === undefined) return true
  if (engineInstance === reportedBy) return true
  if (lastRun?.result.kind === 'exited' && lastRun.result.containerId === id) return true
  return reported?.containerId === id && (hasCompleted(reported) || hasFailed(reported))
}

/**
 * The containers of the pre-start hooks that need not run again, in order. They stay until the unit stops or changes, so
 * they keep the hooks' output, and tell the next agent how far the start has come.
 */
export function findDoneHooks(
  { desired, containers, history, reported }: Omit<UnitView, 'current'>,
  bootId: string,
): readonly OwnedContainer[] {
  const done: OwnedContainer[] = []
  if (history === undefined) return done
  // A hook may exit with 0 when it is interrupted.
  const isNext = (each: OwnedContainer): boolean =>
    each.state === 'exited' &&
    preStartOf(each)?.index === done.length &&
    isDoneHook(each) &&
    each.owner.hash === desired?.hash &&
    each.owner.bootId === bootId &&
    !history.stoppedOnPurpose.includes(each.id) &&
    exitedByItself(each, history, reported)
  for (let next = containers.find(isNext); next; next = containers.find(isNext)) done.push(next)
  return done
}

function withFinishedRun(
  history: UnitHistory,
  {
    desired,
    containers,
    reported,
  }: Pick<UnitView, 'containers' | 'reported'> & { readonly desired: DesiredUnit },
  bootId: string,
  nowMs: number,
): UnitHistory {
  const lastContainerId = history.running?.containerId
  const exited = containers.filter(
    (each) => hasExited(each) && !history.stoppedOnPurpose.includes(each.id),
  )
  const exitedContainer = exited
    // Ignore exits caused by a restart of the machine or of its engine. Also ignore containers of an earlier placement,
    // unless the container was seen running under this placement.
    .filter((each) => {
      const { id, owner } = each
      const isOfThisPlacement = owner.generation === desired.generation || id === lastContainerId
      const isOfThisBoot = owner.bootId === bootId && exitedByItself(each, history, reported)
      const isCurrent = owner.hash === desired.hash && isOfThisPlacement
      return isOfThisBoot && isCurrent && !isDoneHook(each)
    })
    .toSorted((a, b) => (b.finishedAtMs ?? 0) - (a.finishedAtMs ?? 0))[0]
  const lastResult = history.lastRun?.result
  if (exitedContainer !== undefined) {
    if (lastResult?.kind === 'exited' && lastResult.containerId === exitedContainer.id)
      return history
    const result = exitOf(exitedContainer)
    const updatedHistory = {
      ...history,
      restarts: Math.max(history.restarts, exitedContainer.owner.restarts),
    }
    // For a container with `engineInstance`, `exitedByItself` has already ruled out an engine shutdown.
    const engineMayHaveStoppedIt =
      exitedContainer.owner.engineInstance === undefined && history.running?.engineWasDown === true
    const ranMs = preStartOf(exitedContainer) ? 0 : runLengthMs(exitedContainer, history, nowMs)
    return recordRun(updatedHistory, { result, ranMs, engineMayHaveStoppedIt }, desired, nowMs)
  }
  if (exited.some(({ id }) => id === lastContainerId)) return { ...history, running: undefined }
  if (lastContainerId === undefined || containers.some(({ id }) => id === lastContainerId))
    return history
  const result: RunResult = { kind: 'vanished', containerId: lastContainerId }
  return recordRun(
    history,
    { result, ranMs: runLengthMs(undefined, history, nowMs) },
    desired,
    nowMs,
  )
}

function exitOf(container: OwnedContainer): RunResult {
  const { id: containerId, exitCode = 0, isOutOfMemory, memoryLimitBytes } = container
  const hook = preStartOf(container)
  return {
    kind: 'exited',
    containerId,
    exitCode,
    ...(isOutOfMemory && { outOfMemory: { limitBytes: memoryLimitBytes } }),
    ...(hook && { hook: { phase: 'pre-start', index: hook.index } }),
  }
}

function runLengthMs(
  ended: OwnedContainer | undefined,
  history: UnitHistory,
  nowMs: number,
): number {
  if (ended?.startedAtMs !== undefined && ended.finishedAtMs !== undefined) {
    return ended.finishedAtMs - ended.startedAtMs
  }
  return history.running === undefined ? 0 : nowMs - history.running.sinceMs
}

interface FinishedRun {
  readonly result: RunResult
  /** The length of the run; 0 for a start that failed. */
  readonly ranMs: number
  /** The engine was unresponsive for part of the run, and may have stopped the container itself. */
  readonly engineMayHaveStoppedIt?: boolean
}

/** Records the end of a run. After a long run, `shortRuns` is 1: the next start has the shortest delay. */
function recordRun(
  history: UnitHistory,
  { result, ranMs, engineMayHaveStoppedIt = false }: FinishedRun,
  { fileState }: Pick<DesiredUnit, 'fileState'>,
  nowMs: number,
): UnitHistory {
  return {
    ...history,
    running: undefined,
    lastRun: { result, atMs: nowMs, ...(engineMayHaveStoppedIt && { engineWasDown: true }) },
    isOutOfMemory: result.kind === 'exited' && result.outOfMemory !== undefined,
    failedCheck: result.kind === 'unhealthy' ? result.message : undefined,
    shortRuns: ranMs < steadyRunMs ? history.shortRuns + 1 : 1,
    failures:
      fileState.kind === 'ready'
        ? failuresAfter(history.failures, result, ranMs, fileState.rules)
        : 0,
  }
}

function failuresAfter(
  earlierFailures: number,
  result: RunResult,
  ranMs: number,
  rules: UnitRules,
): number {
  if (!isFailedRun(result, rules.ignoreFailure)) return 0
  if (!countsAsRestart(result)) return earlierFailures + 1
  return ranMs < rules.startLimit.resetAfterMs ? earlierFailures + 1 : 1
}

/**
 * Takes `ids` off the list of containers that are stopped on purpose. The agent tried to remove these
 * containers before a start, but found them running. One of them may be the container that the unit needs.
 */
export const clearStoppedOnPurpose = (
  history: UnitHistory,
  ids: readonly string[],
): UnitHistory => ({
  ...history,
  stoppedOnPurpose: history.stoppedOnPurpose.filter((id) => !ids.includes(id)),
})

/** Records an attempt to pull the image. `obstacle` is undefined if the attempt has succeeded. */
export function recordImagePull(
  history: UnitHistory,
  obstacle: UpdateObstacle | undefined,
  nowMs: number,
): UnitHistory {
  if (obstacle === undefined) return { ...history, newImagePull: 'done' }
  const tries = typeof history.newImagePull === 'string' ? 1 : history.newImagePull.tries + 1
  return { ...history, newImagePull: { ...obstacle, tries, atMs: nowMs } }
}

/** Ends the run of a container whose post-start hook has failed. The next reconciliation stops the container. */
export function recordFailedHook(
  history: UnitHistory,
  failure: HookFailure & { readonly containerId: string },
  desired: Pick<DesiredUnit, 'fileState'>,
  nowMs: number,
): UnitHistory {
  const result: RunResult = { kind: 'exited', ...failure }
  return {
    ...recordRun(history, { result, ranMs: 0 }, desired, nowMs),
    lastRun: { result, atMs: nowMs, isStopping: true },
    stoppedOnPurpose: [...history.stoppedOnPurpose, failure.containerId],
  }
}

/** Records a start that failed. */
export function recordFailedStart(
  history: UnitHistory,
  failure: StartFailure,
  desired: Pick<DesiredUnit, 'fileState'>,
  nowMs: number,
): UnitHistory {
  return recordRun(
    history,
    { result: { ...failure, kind: 'start-failed' }, ranMs: 0 },
    desired,
    nowMs,
  )
}

/** The earliest time for the next start after the last run, on the clock of `nowMs`. */
export const restartAtMs = ({ lastRun, shortRuns }: UnitHistory, rules: UnitRules): number =>
  (lastRun?.atMs ?? 0) +
  Math.max(restartDelayMs(rules, shortRuns), isFailedHook(lastRun?.result) ? hookRetryMsMin : 0)
