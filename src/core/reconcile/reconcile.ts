/**
 * Compares the desired units of a machine with its containers. Returns the actions to take and the state of
 * each unit. The functions here are pure: the agent carries the actions out and then reconciles again.
 *
 * A healthy container is stopped only for one of these reasons:
 * - Its unit is not placed on this machine.
 * - The desired state of its unit is `loaded`. Before a reboot, the agent sets that state itself (`stop-order.ts`).
 * - A user has stopped a unit that its unit requires (`stop-propagation.ts`).
 * - Its unit file has changed.
 * - Its unit is bound to a unit that has ended.
 * - Its address in the overlay is outside the machine's subnet.
 * - It is a duplicate: another running container of the same unit is the current one.
 * - It is still running although the fencer (`Fencing=stop`) or the agent has already tried to stop it.
 *
 * With `RestartUnhealthy=true`, an unhealthy container is stopped too, and so is one whose post-start hook has failed
 * (`history.ts`). The container of a pre-start hook is its unit's current container while it runs. The agent also
 * stops a job instance that exceeds its job's limits (`node/agent/job-instances.ts`).
 *
 * The caller must never pass placements that are older than those of an earlier call.
 */
import type { UnitName } from '../../base/ids.ts'
import * as unitStates from './unit-states.ts'
import type { StopRule } from '../../base/units/lifecycle.ts'
import { stoppedDependencyWait } from '../../base/units/waits.ts'
import {
  findInactiveBoundUnit,
  type LocalUnits,
  reasonToWait,
  type DependencyState,
  withBefore,
  withLinks,
} from './dependencies.ts'
import { hostUnitOf, isPastHooks, ownerOf, postStartSuffix } from './labels.ts'
import {
  keepsOldContainer,
  chooseCurrentContainer,
  findDoneHooks,
  newHistory,
  type OwnedContainer,
  updateHistory,
  restartAtMs,
  resumePause,
  isRunning,
  type UnitView,
  markEngineDown,
} from './history.ts'
import { unmetCondition } from './start-conditions.ts'
import { addressesOf, oldContainerOf, servingOldContainer, takeOverTimeMs } from './start-first.ts'
import {
  countsAsRestart,
  finalStateDelayMs,
  remainsActive,
  restartDelayMs,
  shouldRestart,
} from './restart.ts'
import type {
  Action,
  ContainerToRemove,
  DesiredUnit,
  ReconcileInput,
  ReconcileResult,
  UnitState,
  UnitHistory,
  UnitRules,
} from './types.ts'

interface Decision {
  readonly unitState: UnitState | undefined
  readonly action?: Action
  readonly reconcileAtMs?: number
}

export interface ContainerReconcileResult extends ReconcileResult {
  /**
   * All container units and host units, for checking the dependencies of host units. Absent while the engine does not
   * answer.
   */
  readonly localUnits?: LocalUnits
}

/**
 * `hostUnits` are the launched units that systemd runs on this machine, needed only to check dependencies. They are not
 * in `input.desired`.
 */
export function reconcile(
  input: ReconcileInput,
  hostUnits?: Pick<LocalUnits, 'states' | 'rules'>,
): ContainerReconcileResult {
  if (input.containers === undefined) return reconcileWithoutEngine(input)
  const { owned, foreign } = splitByOwner(input.containers, input.clusterId)
  const views = makeViews(input, owned)
  const localUnits = readLocalUnits(views, input, hostUnits)
  const actions: Action[] = []
  const history = new Map<UnitName, UnitHistory>()
  const statesByUnit = new Map<UnitName, UnitState>()
  let nextReconcileMs: number | undefined
  for (const view of views) {
    const { unitState, action, reconcileAtMs } = decide(view, localUnits, input.nowMs)
    if (action !== undefined) actions.push(action)
    const after = view.history && historyAfterAction(view, view.history, action)
    if (after !== undefined) history.set(view.name, after)
    if (unitState !== undefined)
      statesByUnit.set(view.name, withServing(unitState, { ...view, history: after }, localUnits))
    if (reconcileAtMs !== undefined)
      nextReconcileMs = Math.min(nextReconcileMs ?? Infinity, reconcileAtMs)
    const replaceAtMs = after?.running?.replaceAtMs
    if (replaceAtMs !== undefined && replaceAtMs > input.nowMs)
      nextReconcileMs = Math.min(nextReconcileMs ?? Infinity, replaceAtMs)
  }
  return {
    actions,
    history,
    unitStates: statesByUnit,
    foreignContainerIds: foreign,
    localUnits,
    nextReconcileMs,
  }
}

/** Adds the overlay addresses of the unit's containers. During an update, adds the old run too. */
function withServing(unitState: UnitState, view: UnitView, { rules }: LocalUnits): UnitState {
  if (view.desired?.desiredState !== 'launched') return unitState
  const addresses = [...addressesOf(view, rules.get(view.name))]
  const withAddresses = addresses.length > 0 ? { ...unitState, addresses } : unitState
  const oldContainer = oldContainerOf(view, rules.get(view.name))
  return oldContainer ? unitStates.withOldRun(withAddresses, oldContainer) : withAddresses
}

/**
 * Reconciles while the engine is not responding. No container is declared ended, started or stopped, and the
 * history is kept. Units that were not running keep their last reported state. That way a finished job stays
 * finished, and a unit that is waiting to start can be distinguished from one that may still be running.
 */
function reconcileWithoutEngine(input: ReconcileInput): ReconcileResult {
  const statesByUnit = new Map<UnitName, UnitState>()
  for (const { name, fileState } of input.desired) {
    const history = input.history.get(name)
    if (fileState.kind === 'reading' || history?.running === undefined) continue
    const unknown = unitStates.unknown(history)
    if (input.exitedContainers?.has(history.running.containerId) !== true) {
      statesByUnit.set(name, unknown)
      continue
    }
    // Report the exit only with `Restart=always`. Other policies depend on the exit code, which only the engine knows.
    // In either case, the container gets no more traffic.
    const restarts = fileState.kind === 'ready' && fileState.rules.restart === 'always'
    statesByUnit.set(
      name,
      restarts ? unitStates.exitedWhileEngineDown(history) : { ...unknown, addresses: [] },
    )
  }
  return {
    actions: [],
    history: new Map([...input.history].map(([name, history]) => [name, markEngineDown(history)])),
    unitStates: statesByUnit,
    foreignContainerIds: [],
    nextReconcileMs: undefined,
  }
}

function splitByOwner(
  containers: NonNullable<ReconcileInput['containers']>,
  clusterId: string,
): { owned: ReadonlyMap<UnitName, OwnedContainer[]>; foreign: string[] } {
  const owned = new Map<UnitName, OwnedContainer[]>()
  const foreign: string[] = []
  for (const container of containers) {
    const owner = ownerOf(container)
    if (owner?.clusterId !== clusterId) {
      if (hostUnitOf(container)?.clusterId !== clusterId) foreign.push(container.id)
      continue
    }
    const unitContainers = owned.get(owner.unit) ?? []
    unitContainers.push({ ...container, owner })
    owned.set(owner.unit, unitContainers)
  }
  return { owned, foreign }
}

function makeViews(
  input: ReconcileInput,
  owned: ReadonlyMap<UnitName, readonly OwnedContainer[]>,
): UnitView[] {
  const desired = new Map(input.desired.map((unit) => [unit.name, unit]))
  const names = new Set([...desired.keys(), ...owned.keys(), ...input.work.keys()])
  return [...names].toSorted().map((name) => {
    const view = {
      name,
      desired: desired.get(name),
      containers: owned.get(name) ?? [],
      work: input.work.get(name),
      history: input.history.get(name),
      reported: input.reported?.get(name),
    }
    const updated = updateHistory(
      withInterrupted(view, input.interrupted),
      input.bootId,
      input.nowMs,
    )
    const history = updated && resumePause(updated, view.reported, input)
    const current = chooseCurrentContainer(view.desired, view.containers, history)
    return {
      ...view,
      history,
      current,
      doneHooks: findDoneHooks({ ...view, history }, input.bootId),
    }
  })
}

/** Marks interrupted containers as stopped on purpose, like containers that the agent removes. */
function withInterrupted<View extends Omit<UnitView, 'current'>>(
  view: View,
  interrupted: ReadonlySet<string> = new Set(),
): View {
  const { history, containers } = view
  const ids = containers.flatMap(({ id }) => (interrupted.has(id) ? [id] : []))
  if (ids.length === 0 || view.desired === undefined) return view
  const known = history ?? newHistory(view.desired)
  const wasRunning = known.running !== undefined && ids.includes(known.running.containerId)
  return {
    ...view,
    history: {
      ...known,
      running: wasRunning ? undefined : known.running,
      stoppedOnPurpose: [...new Set([...known.stoppedOnPurpose, ...ids])],
    },
  }
}

function readLocalUnits(
  views: readonly UnitView[],
  { nowMs, containers = [] }: ReconcileInput,
  hostUnits: Pick<LocalUnits, 'states' | 'rules'> | undefined,
): LocalUnits {
  const states = new Map<string, DependencyState>(hostUnits?.states)
  const rules = new Map<string, UnitRules>(hostUnits?.rules)
  for (const view of views) {
    const { desired, name } = view
    if (desired?.desiredState !== 'launched') continue
    if (desired.fileState.kind === 'ready') rules.set(name, desired.fileState.rules)
    states.set(name, stateOf(view, desired, nowMs))
  }
  const hostUnitContainerNames = new Set(
    containers.flatMap((each) => (hostUnitOf(each) ? each.name : [])),
  )
  return { states, rules: withLinks(withBefore(rules), hostUnitContainerNames), views }
}

function stateOf(view: UnitView, desired: DesiredUnit, nowMs: number): DependencyState {
  const { current, work, history } = view
  if (current !== undefined && !isPastHooks(current)) return 'starting'
  if (current !== undefined) return work?.kind === 'remove' ? 'ended' : 'active'
  if (desired.fileState.kind === 'refused') return 'ended'
  if (desired.ended !== undefined) return 'ended'
  if (history?.lastRun === undefined || desired.fileState.kind === 'reading') return 'starting'
  const { rules } = desired.fileState
  if (remainsActive(history.lastRun.result, rules)) return 'active'
  const isStarting =
    shouldRestart(history.lastRun.result, rules) && nowMs >= restartAtMs(history, rules)
  return isStarting ? 'starting' : 'ended'
}

function decide(view: UnitView, localUnits: LocalUnits, nowMs: number): Decision {
  const { desired, work, history } = view
  if (work !== undefined) return decideDuringWork(view, localUnits.rules.get(view.name))
  if (desired === undefined) {
    return removeContainers(
      view,
      view.containers,
      unitStates.stopping(view, 'no longer placed here'),
    )
  }
  if (history !== undefined && desired.generation < history.highestGeneration) {
    return { unitState: unitStates.outdatedPlacement(view) }
  }
  if (desired.desiredState === 'loaded') {
    const unitState = unitStates.loaded(desired, history)
    if (view.containers.length === 0) {
      const { isLeaving = false } = desired
      return { unitState: isLeaving ? { ...unitState, released: true } : unitState }
    }
    const isAnyRunning = view.containers.some(isRunning)
    return removeContainers(
      view,
      view.containers,
      isAnyRunning ? unitStates.stopping(view, '') : unitState,
    )
  }
  if (desired.stoppedDependency !== undefined && view.containers.some(isRunning)) {
    return removeContainers(view, view.containers, unitStates.stopping(view, ''))
  }
  const surplus = view.containers.filter((each) => isRunning(each) && each !== view.current)
  const postponed =
    runPostStartHooks(view, desired) ??
    waitForMove(view, surplus) ??
    pullNewImageFirst(view, desired, surplus, nowMs) ??
    startBesideOldContainer(view, desired, localUnits, nowMs)
  if (postponed !== undefined) return postponed
  if (surplus.length > 0) {
    return removeContainers(
      view,
      surplus,
      unitStates.ofCurrentContainer(view) ?? unitStates.stopping(view, 'replaced'),
    )
  }
  if (view.current !== undefined) return decideWhileRunning(view, desired, localUnits)
  return decideWhileNotRunning(view, desired, localUnits, nowMs)
}

function runPostStartHooks(view: UnitView, { fileState, hash }: DesiredUnit): Decision | undefined {
  const { name: unit, current: container } = view
  if (fileState.kind !== 'ready' || !container?.name.endsWith(postStartSuffix)) return undefined
  const action = { kind: 'post-start', unit, hash, container } as const
  return { unitState: unitStates.ofCurrentContainer(view), action }
}

/**
 * Hides a crash loop from the leader, which would otherwise move the failing unit to another machine.
 */
const withoutCrashLoop = ({ crashLoop: _crashLoop, ...unitState }: UnitState): UnitState =>
  unitState

/**
 * Handles a displaced unit: one that must run on another machine. Its old container keeps running
 * until the leader has moved the unit. If the container is unhealthy, it is stopped, and the leader then removes the
 * placement.
 */
function waitForMove(view: UnitView, running: readonly OwnedContainer[]): Decision | undefined {
  if (view.desired?.isDisplaced !== true || view.current !== undefined) return undefined
  if (keepsOldContainer(view) || running.length === 0)
    return { unitState: unitStates.waitingForMove(view) }
  return removeContainers(view, running, unitStates.stopping(view, 'replaced'))
}

/** In a start-first update, keeps the old container running and handles the new one as if the old did not exist. */
function startBesideOldContainer(
  view: UnitView,
  desired: DesiredUnit,
  localUnits: LocalUnits,
  nowMs: number,
): Decision | undefined {
  const rules = localUnits.rules.get(view.name)
  const oldContainer = servingOldContainer(view, rules)
  const takeOverAtMs = takeOverTimeMs(view, rules)
  if (oldContainer === undefined || takeOverAtMs <= nowMs) return undefined
  const alone = { ...view, containers: view.containers.filter((each) => each !== oldContainer) }
  const surplus = alone.containers.filter((each) => isRunning(each) && each !== view.current)
  if (surplus.length > 0)
    return removeContainers(view, surplus, unitStates.startingBesideOldContainer(view))
  if (view.current !== undefined) {
    const unitState = unitStates.startingBesideOldContainer(view)
    return takeOverAtMs === Infinity ? { unitState } : { unitState, reconcileAtMs: takeOverAtMs }
  }
  const { unitState, ...decision } = decideWhileNotRunning(alone, desired, localUnits, nowMs)
  // Do not report a crash loop, because the leader would move the unit and so stop the old container too. Do not report
  // `final` either: the unit has not ended while the old container runs.
  const { final: _final, ...reported } = withoutCrashLoop(unitState ?? unitStates.preparing(view))
  return { ...decision, unitState: reported }
}

/** Keeps the container of a changed unit running until the new image has been pulled. */
function pullNewImageFirst(
  view: UnitView,
  { fileState, hash }: DesiredUnit,
  surplus: readonly OwnedContainer[],
  nowMs: number,
): Decision | undefined {
  const { current, history, name } = view
  if (current !== undefined || history === undefined || history.newImagePull === 'done')
    return undefined
  const isStoppedOnPurpose = ({ id }: OwnedContainer): boolean =>
    history.stoppedOnPurpose.includes(id)
  // `not-found`: the unit has changed again, and the leader is about to update the placement.
  const isInvalid = fileState.kind === 'refused' && fileState.load !== 'not-found'
  if (isInvalid || surplus.every(isStoppedOnPurpose)) return undefined
  const unitState = unitStates.pullingNewImage(view)
  // The previous agent may have got past the pull. Its report stands until the file is read.
  if (fileState.kind === 'reading' && view.reported?.hash === hash) return { unitState: undefined }
  if (fileState.kind !== 'ready') return { unitState }
  // A run has already ended beside the old container, and the next one does not stop that container either.
  if (history.lastRun !== undefined && servingOldContainer(view, fileState.rules) !== undefined)
    return undefined
  if (history.newImagePull !== 'unknown') {
    const { tries, atMs } = history.newImagePull
    const reconcileAtMs = atMs + restartDelayMs(fileState.rules, tries)
    if (nowMs < reconcileAtMs) return { unitState, reconcileAtMs }
  }
  return { unitState, action: { kind: 'pull-images', unit: name, hash } }
}

/** A later stop or start without a grace period restores that of the unit's file, but never prolongs a stop. */
function hasNewGracePeriod(
  { desired, containers }: UnitView,
  chosenMs: number | undefined,
): boolean {
  if (desired?.stopGraceMs !== undefined) return desired.stopGraceMs !== chosenMs
  if (desired === undefined || chosenMs === undefined) return false
  return containers.filter(isRunning).some(({ owner }) => {
    // The record of a restart drops its grace period when the new container is ready, which is no later request.
    const isReplaced = desired.desiredState === 'launched' && owner.hash !== desired.hash
    return !isReplaced && (owner.stop.graceMs ?? Infinity) < chosenMs
  })
}

/**
 * While an action for the unit is in progress, starts no other action. Cancels the action only if it is a
 * start that is no longer wanted, or a stop for which the user has chosen another grace period. That stop then begins
 * again.
 */
function decideDuringWork(view: UnitView, rules: UnitRules | undefined): Decision {
  const { work, desired, name } = view
  const unitState = stateDuringWork(view, rules)
  if (work?.kind === 'remove' && hasNewGracePeriod(view, work.graceMs))
    return { unitState, action: { kind: 'cancel', unit: name } }
  if (work === undefined || work.kind === 'remove') return { unitState }
  const isStillWanted =
    desired?.desiredState === 'launched' &&
    desired.hash === work.hash &&
    desired.stoppedDependency === undefined &&
    desired.ended === undefined
  return isStillWanted ? { unitState } : { unitState, action: { kind: 'cancel', unit: name } }
}

function stateDuringWork(view: UnitView, rules: UnitRules | undefined): UnitState {
  const { work, desired, current } = view
  if (work !== undefined && work.kind !== 'remove' && work.hash === desired?.hash)
    return unitStates.duringWork(view)
  if (desired?.desiredState === 'launched' && keepsOldContainer({ ...view, work: undefined }))
    return unitStates.waitingForPreviousChange(view)
  // The progress of a cancelled start says nothing about the next run.
  if (
    desired?.desiredState === 'launched' &&
    work?.kind === 'start' &&
    !view.containers.some(isRunning)
  )
    return unitStates.preparing(view)
  const isBesideOld = current !== undefined && servingOldContainer(view, rules) !== undefined
  return isBesideOld ? unitStates.startingBesideOldContainer(view) : unitStates.duringWork(view)
}

function decideWhileRunning(
  view: UnitView,
  desired: DesiredUnit,
  localUnits: LocalUnits,
): Decision {
  const unitState = unitStates.ofCurrentContainer(view) ?? unitStates.preparing(view)
  if (desired.fileState.kind === 'refused' && desired.fileState.load === 'error') {
    return { unitState: unitStates.runningUnreadable(unitState, desired.fileState.message) }
  }
  if (desired.fileState.kind !== 'ready') return { unitState }
  const endedUnit = findInactiveBoundUnit(view.name, desired.fileState.rules, localUnits)
  if (endedUnit !== undefined) {
    return removeContainers(
      view,
      view.containers,
      unitStates.stopping(view, `it is bound to ${endedUnit}, which has ended`),
    )
  }
  // Remove the containers of earlier runs, now that the new container is running.
  const leftovers = leftoversOf(view)
  return leftovers.length === 0 ? { unitState } : removeContainers(view, leftovers, unitState)
}

const isRemovable = ({ state }: OwnedContainer): boolean => state !== 'removing'

const leftoversOf = ({ containers, current, doneHooks }: UnitView): readonly OwnedContainer[] =>
  containers.filter((each) => each !== current && isRemovable(each) && !doneHooks?.includes(each))

function decideWhileNotRunning(
  view: UnitView,
  desired: DesiredUnit,
  localUnits: LocalUnits,
  nowMs: number,
): Decision {
  const { fileState, name, generation, hash } = desired
  const { history } = view
  if (fileState.kind === 'reading' || history === undefined) return { unitState: undefined }
  if (fileState.kind === 'refused') return { unitState: unitStates.unreadable(fileState, history) }
  const { lastRun } = history
  if (desired.ended !== undefined) {
    if (fileState.rules.isJobInstance === true && lastRun === undefined)
      return { unitState: unitStates.resultLost(view) }
    return { unitState: unitStates.endedPermanently(view, desired.ended) }
  }
  if (lastRun !== undefined) {
    if (remainsActive(lastRun.result, fileState.rules))
      return { unitState: unitStates.ended(view, lastRun.result, fileState.rules) }
    if (!shouldRestart(lastRun.result, fileState.rules))
      return decideAfterEnd(view, fileState.rules, lastRun, nowMs)
    const atMs = restartAtMs(history, fileState.rules)
    if (nowMs < atMs) {
      return {
        unitState: unitStates.restarting(view, lastRun.result, fileState.rules, atMs - nowMs),
        reconcileAtMs: atMs,
      }
    }
  }
  const { stoppedDependency } = desired
  const waitReason =
    (stoppedDependency === undefined ? undefined : stoppedDependencyWait(stoppedDependency)) ??
    reasonToWait(name, localUnits.rules.get(name) ?? fileState.rules, localUnits) ??
    (lastRun === undefined ? unmetCondition(view, fileState.rules, localUnits) : undefined)
  if (waitReason !== undefined) {
    const earlier = view.containers.filter(({ id }) => id === history.earlierContainerId)
    return removeContainers(view, earlier, unitStates.waiting(view, waitReason))
  }
  const restarts =
    history.restarts + (lastRun !== undefined && countsAsRestart(lastRun.result) ? 1 : 0)
  const leftovers = leftoversOf(view).map(({ id }) => id)
  const hooks = view.doneHooks?.length ? { hooksDone: view.doneHooks.length } : {}
  return {
    unitState: unitStates.preparing(view),
    action: { kind: 'start', unit: name, generation, hash, restarts, leftovers, ...hooks },
  }
}

/** Reports that the unit has ended permanently, if its container exited on its own or nobody can start it again. */
function decideAfterEnd(
  view: UnitView,
  rules: UnitRules,
  { result, atMs, engineWasDown }: NonNullable<UnitHistory['lastRun']>,
  nowMs: number,
): Decision {
  const unitState = unitStates.ended(view, result, rules)
  const isPermanent = rules.autoRemoves === true || (result.kind === 'exited' && !engineWasDown)
  if (!isPermanent || rules.isJobInstance === true) return { unitState }
  const finalAtMs = atMs + finalStateDelayMs
  if (nowMs < finalAtMs) return { unitState, reconcileAtMs: finalAtMs }
  return { unitState: { ...unitState, final: true } }
}

const withoutHooks = ({ preStop: _preStop, ...stop }: StopRule): StopRule => stop

function removeContainers(
  view: UnitView,
  containers: readonly OwnedContainer[],
  unitState: UnitState,
): Decision {
  const toRemove = containers.filter(isRemovable).map((each): ContainerToRemove => ({
    id: each.id,
    running: isRunning(each),
    stop: isPastHooks(each) ? each.owner.stop : withoutHooks(each.owner.stop),
    ...(each.owner.overlay && { address: each.owner.overlay.address }),
  }))
  if (toRemove.length === 0) return { unitState }
  const graceMs = view.desired?.stopGraceMs
  const action = { kind: 'remove', unit: view.name, containers: toRemove } as const
  return { unitState, action: graceMs === undefined ? action : { ...action, graceMs } }
}

/**
 * Adds the removed containers to `stoppedOnPurpose`, except those that never ran. A hung engine may still start a
 * container that never ran, after the agent has given up removing it. That container is not on the list, so it can
 * then become the unit's current container.
 */
function historyAfterAction(
  { containers }: UnitView,
  history: UnitHistory,
  action: Action | undefined,
): UnitHistory {
  if (action?.kind !== 'start' && action?.kind !== 'remove') return history
  const ids = action.kind === 'start' ? action.leftovers : action.containers.map(({ id }) => id)
  const hasRun = new Set(containers.filter(({ state }) => state !== 'created').map(({ id }) => id))
  const wasRunning = history.running !== undefined && ids.includes(history.running.containerId)
  return {
    ...history,
    restarts: action.kind === 'start' ? action.restarts : history.restarts,
    running: wasRunning ? undefined : history.running,
    stoppedOnPurpose: [
      ...new Set([...history.stoppedOnPurpose, ...ids.filter((id) => hasRun.has(id))]),
    ],
  }
}
