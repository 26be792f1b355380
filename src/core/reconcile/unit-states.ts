/** Builds the state of a container unit: the state of its newest run, and the sentence that explains it. */
import { isWaitingFor, type StopCause } from '../../base/units/run.ts'
import { stoppedDependencyWait, type Wait } from '../../base/units/waits.ts'
import {
  isReady,
  isRunning,
  keepsOldContainer,
  type OwnedContainer,
  type UnitView,
} from './history.ts'
import {
  describeFailedCheck,
  describeRunResult,
  endOfRun,
  failuresUntilMove,
  isFailedHook,
  isFailedPull,
  remainsActive,
  reportedRunOf,
} from './restart.ts'
import type {
  DesiredUnit,
  FinalState,
  RunResult,
  UnitHistory,
  UnitRules,
  UnitState,
} from './types.ts'
import { isRegistryDigest } from '../../base/units/image-digests.ts'
import { hookName } from '../../base/units/lifecycle.ts'
import { isPastHooks, preStartOf, registryDigestLabel } from './labels.ts'

/**
 * After this many failed pulls the update is reported as blocked. A registry that fails once or twice must not cause a
 * rollback.
 */
const blockedAfterTries = 5

const noContainer = { containerId: '', image: '', imageDigest: '' }

function containerFields(
  container: OwnedContainer | undefined,
): Pick<
  UnitState,
  'containerId' | 'image' | 'imageDigest' | 'registryDigest' | 'anonymousVolumePaths'
> {
  if (container === undefined) return noContainer
  const { id: containerId, image, imageDigest, labels, anonymousVolumePaths } = container
  const registryDigest = labels[registryDigestLabel] ?? ''
  return {
    containerId,
    image,
    imageDigest,
    ...(isRegistryDigest(registryDigest) && { registryDigest }),
    ...(anonymousVolumePaths && { anonymousVolumePaths }),
  }
}

/** Adds the run that goes on while the unit is updated. */
export function withOldRun(unitState: UnitState, container: OwnedContainer): UnitState {
  const oldRun = {
    hash: container.owner.hash,
    containerId: container.id,
    isReady: isReady(container),
  }
  if (unitState.containerId !== '') return { ...unitState, oldRun }
  return { ...unitState, ...containerFields(container), containerId: '', oldRun }
}

const newest = (view: UnitView): OwnedContainer | undefined =>
  view.containers.toSorted((a, b) => (b.startedAtMs ?? 0) - (a.startedAtMs ?? 0))[0]

function commonFields({
  history,
}: Pick<UnitView, 'history'>): Pick<UnitState, 'restarts' | 'backoff' | 'outOfMemory'> {
  if (history === undefined) return { restarts: 0 }
  const { restarts, shortRuns, failures, unhealthyRuns, isOutOfMemory } = history
  const hasTriedAgain = restarts > 0 || shortRuns > 1
  // These ends leave no container from which the next agent could count them.
  const end = history.lastRun?.result.kind
  const needsCounts = hasTriedAgain || end === 'unhealthy' || end === 'vanished'
  return {
    restarts,
    ...(needsCounts && { backoff: { shortRuns, failures, unhealthyRuns } }),
    ...(isOutOfMemory && { outOfMemory: true }),
  }
}

/** The state of a unit that was running when the container engine last responded. */
export const unknown = (history: UnitHistory): UnitState => ({
  run: { state: 'unknown', silent: 'engine' },
  ...noContainer,
  containerId: history.running?.containerId ?? '',
  ...commonFields({ history }),
  message: 'the container engine does not answer',
})

/**
 * The unit must start again, but the container engine does not answer. The leader may move the unit to another machine.
 */
export const exitedWhileEngineDown = (history: UnitHistory): UnitState => ({
  ...unknown(history),
  containerId: '',
  message: 'its container has ended, and the container engine does not answer',
})

export const loaded = (desired: DesiredUnit, history: UnitHistory | undefined): UnitState => ({
  ...(desired.fileState.kind === 'refused' && { fileError: desired.fileState.load }),
  run: { state: 'none' },
  ...noContainer,
  restarts: history?.restarts ?? 0,
  message: desired.fileState.kind === 'refused' ? desired.fileState.message : '',
})

/** The agent has seen a placement of the unit with a higher generation, and ignores this older one. */
export const outdatedPlacement = (view: UnitView): UnitState =>
  ofCurrentContainer(view) ?? {
    ...commonFields(view),
    run: { state: 'none' },
    ...noContainer,
    message: 'the agent ignores this placement, because it has seen a newer one',
  }

/** The unit does not run, and its file cannot be used. */
export const unreadable = (
  fileState: Extract<DesiredUnit['fileState'], { kind: 'refused' }>,
  history: UnitHistory,
): UnitState => ({
  fileError: fileState.load,
  run: { state: 'none' },
  ...noContainer,
  restarts: history.restarts,
  message: fileState.message,
})

/**
 * The unit runs, but this release cannot read its file. The error is reported now, because the unit cannot start again
 * once its container exits.
 */
export const runningUnreadable = (unitState: UnitState, why: string): UnitState => ({
  ...unitState,
  fileError: 'error',
  message: `it keeps running, but could not start again: ${why}`,
})

export function ofCurrentContainer(view: UnitView): UnitState | undefined {
  const { current } = view
  if (current === undefined) return undefined
  if (!isPastHooks(current)) return runningHook(view, current)
  return {
    ...commonFields(view),
    run: { state: 'running', ...(current.health && { health: current.health.status }) },
    startedMs: current.startedAtMs,
    ...containerFields(current),
    ...((current.volumes ?? current.anonymousVolumePaths) && { hasVolume: true }),
    message: current.state === 'paused' ? 'its container is paused' : healthText(current, view),
  }
}

function runningHook(view: UnitView, container: OwnedContainer): UnitState {
  const hook = preStartOf(container)
  return {
    ...preparing(view),
    ...containerFields(container),
    run: { state: 'starting', step: hook ? 'pre-start' : 'post-start' },
    message: `it runs its ${hook ? hookName({ phase: 'pre-start', index: hook.index }) : 'post-start hooks'}`,
  }
}

function healthText({ health }: OwnedContainer, { history }: UnitView): string {
  if (health?.status === 'unhealthy') return describeFailedCheck(health.output)
  if (health?.status !== 'starting' || history?.failedCheck === undefined) return ''
  return `it was restarted, because ${history.failedCheck}`
}

export function stopping(view: UnitView, message: string): UnitState {
  const running = view.containers.find(isRunning)
  const common = { ...commonFields(view), ...containerFields(running ?? newest(view)) }
  const because = (cause: StopCause, why: string): UnitState => ({
    ...common,
    run: { state: 'stopping', cause },
    message: why,
  })
  const { result } = view.history?.lastRun ?? {}
  if (result?.kind === 'unhealthy' && running !== undefined)
    return because('unhealthy', describeRunResult(result))
  if (result !== undefined && isFailedHook(result))
    return because('failed-hook', describeRunResult(result))
  const dependency = view.desired?.stoppedDependency
  if (dependency !== undefined)
    return because('stopped-dependency', stoppedDependencyWait(dependency).message)
  return { ...common, run: { state: 'stopping' }, message }
}

export const waiting = (view: UnitView, { message, ...wait }: Wait): UnitState => ({
  ...commonFields(view),
  run: { state: 'waiting', ...wait },
  ...noContainer,
  message,
})

export const preparing = (view: UnitView): UnitState =>
  waiting(view, { reason: 'preparation', message: '' })

/** A container whose hooks still run, or whose health check fails, has not started well enough to be mentioned. */
function untilText(view: UnitView, event: string): string {
  const hasOldContainer = keepsOldContainer({ ...view, work: undefined })
  return hasOldContainer ? `its old container keeps running until ${event}` : `waits until ${event}`
}

/** The old container of a changed unit keeps running until the machine has the image, volumes and secrets of the new one. */
export function pullingNewImage(view: UnitView): UnitState {
  const { newImagePull = 'unknown' } = view.history ?? {}
  const message = untilText(view, 'the new one can start')
  if (typeof newImagePull === 'string')
    return { ...preparing(view), run: { state: 'pulling' }, message }
  const isBlocked =
    newImagePull.tries >= blockedAfterTries && !isWaitingFor(newImagePull, 'volume-pool')
  return {
    ...preparing(view),
    run: newImagePull.run,
    message: `${message}: ${newImagePull.message}`,
    ...(isBlocked && { updateFault: newImagePull.fault ?? 'unknown' }),
  }
}

export const waitingForMove = (view: UnitView): UnitState =>
  waiting(view, { reason: 'move', message: untilText(view, 'another machine runs the unit') })

export const waitingForPreviousChange = (view: UnitView): UnitState =>
  waiting(view, {
    reason: 'previous-change',
    message: untilText(view, 'the previous change is complete'),
  })

/** The new container of a start-first update runs, but has not taken over yet. */
export function startingBesideOldContainer(view: UnitView): UnitState {
  const started = ofCurrentContainer(view) ?? preparing(view)
  const message = started.message || 'its old container keeps running until the new one is ready'
  return { ...started, message }
}

/** The run has exited, or has failed to start. */
export const ended = (view: UnitView, result: RunResult, rules: UnitRules): UnitState => ({
  ...commonFields(view),
  run: endOfRun(result, rules),
  ...containerFields(newest(view)),
  message: remainsActive(result, rules) ? '' : describeRunResult(result),
})

/** The run has ended, and the next one begins in `inMs`. */
export function restarting(
  view: UnitView,
  result: RunResult,
  rules: UnitRules,
  inMs: number,
): UnitState {
  const unitState = ended(view, result, rules)
  if ((view.history?.failures ?? 0) >= failuresUntilMove(result, rules)) {
    const isImageFailure = result.kind === 'start-failed' && result.isImageFailure
    // There is no outlook, because this machine alone does not decide about the next try.
    return { ...unitState, crashLoop: isImageFailure ? 'image' : 'run' }
  }
  if (reportedRunOf(result) !== undefined) return unitState
  // The outlook has no exact delay, so that it does not change with every reconciliation.
  const outlook = `${isFailedPull(result) ? 'pulled' : 'starts'} again${inMs >= 1000 ? ' after a pause' : ''}`
  return { ...unitState, outlook }
}

/** The state of a unit that has ended permanently, as the store records it. Its container may no longer exist. */
export const endedPermanently = (view: UnitView, { exit, message }: FinalState): UnitState => ({
  ...commonFields(view),
  run: { state: 'exited', next: 'end', ...exit },
  ...containerFields(newest(view)),
  message,
})

/** A job instance is recorded as ended, but the agent has no result to report, for example after a reboot. */
export const resultLost = (view: UnitView): UnitState => ({
  ...commonFields(view),
  run: { state: 'none', isResultLost: true },
  ...noContainer,
  message: 'it has ended, and this machine no longer has its result',
})

export function duringWork(view: UnitView): UnitState {
  const { work, current } = view
  if (work?.kind === 'pull-images') {
    if (work.progress === undefined) return pullingNewImage(view)
    return { ...preparing(view), run: { state: 'pulling' }, message: work.progress }
  }
  if (work?.kind === 'start' && !(work.run.state === 'starting' && work.run.step === 'post-start'))
    return {
      ...commonFields(view),
      run: work.run,
      ...containerFields(current),
      message: work.message,
    }
  // If the current container runs, the agent only runs its hooks, or removes old containers.
  return ofCurrentContainer(view) ?? stopping(view, '')
}
