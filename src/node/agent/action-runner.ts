/**
 * Carries out the actions that `core/reconcile` decides on, one at a time for each unit, and reports the
 * result of each.
 */
import { assert, assertNever } from '../../base/assert.ts'
import { sameJson } from '../../base/encoding/same-json.ts'
import { describeError, isJangadaError } from '../../base/errors.ts'
import type { UnitName } from '../../base/ids.ts'
import type { StopRule } from '../../base/units/lifecycle.ts'
import { waitsForOperator } from '../../base/units/run.ts'
import type {
  Action,
  ContainerToRemove,
  HookFailure,
  StartProgress,
  UpdateObstacle,
  Work,
} from '../../core/reconcile/types.ts'
import { redactValues } from '../../core/units/redaction.ts'
import type { ContainerUnitSpec } from '../../core/units/types.ts'
import { sleep, type Timer } from '../../ports/clock.ts'
import type { Log } from '../../ports/log.ts'
import {
  isStuck,
  preparing,
  type PullImagesAction,
  type StartAction,
  type StartOutcome,
  Starts,
  type StartsOptions,
} from './starts/starts.ts'
import { cannotRunCode, runHooks } from './hooks.ts'
import { resolveContainer } from './unit-container.ts'

/** Pause before the next request to an engine that has failed. */
const engineDownPauseMs = 500
/** Minimum time between two progress reports for an image pull. The progress changes many times a second. */
const progressEveryMs = 500

export interface ActionRunnerOptions extends Omit<StartsOptions, 'isStoppingContainers'> {
  readonly log: Log
  readonly specOf: (unit: UnitName, hash: string) => ContainerUnitSpec | undefined
  /**
   * Called when a start has ended, with any outcome. The call comes before the containers are listed again, and before
   * the unit can have another action.
   */
  readonly onStartEnded: (action: StartAction, outcome: StartOutcome) => void
  /** Called when the image pull for a changed unit has ended. `obstacle` is set if it failed. */
  readonly onImagesPulled: (
    unit: UnitName,
    hash: string,
    obstacle: UpdateObstacle | undefined,
  ) => void
  /** Called after the containers were listed again. */
  readonly onPostStartFailed: (action: PostStartAction, failure: HookFailure) => void
  readonly onPreStopFailed: (unit: UnitName, failure: HookFailure) => void
  readonly onChange: () => void
}

export type PostStartAction = Extract<Action, { kind: 'post-start' }>

interface InFlight {
  work: Work
  readonly abort: AbortController
}

export class ActionRunner {
  readonly #options: ActionRunnerOptions
  readonly #starts: Starts
  readonly #inFlight = new Map<UnitName, InFlight>()
  /**
   * For each unit, the content hash whose images were pre-pulled while the old container was still running. Starting
   * the unit then does not pull those images again.
   */
  readonly #pulledHashes = new Map<UnitName, string>()
  /** The number of units whose running containers are being stopped. */
  #unitsStopping = 0
  #isStopped = false

  constructor(options: ActionRunnerOptions) {
    this.#options = options
    this.#starts = new Starts({ ...options, isStoppingContainers: () => this.#unitsStopping > 0 })
  }

  readonly pinOf: Starts['pinOf'] = (spec) => this.#starts.pinOf(spec)

  get bootId(): string {
    return this.#options.bootId
  }

  get inFlight(): ReadonlyMap<UnitName, Work> {
    return new Map([...this.#inFlight].map(([unit, { work }]) => [unit, work]))
  }

  /**
   * Stops accepting actions, and cancels the unfinished ones. A container that is still within its stop grace period is
   * not killed.
   */
  stop(): void {
    this.#isStopped = true
    for (const { abort } of this.#inFlight.values()) abort.abort()
  }

  carryOut(action: Action): void {
    if (this.#isStopped) return
    switch (action.kind) {
      case 'cancel':
        this.#inFlight.get(action.unit)?.abort.abort()
        return
      case 'remove': {
        const { unit, graceMs } = action
        const containers = action.containers.map((each) =>
          graceMs === undefined ? each : { ...each, stop: withGrace(each.stop, graceMs) },
        )
        this.#begin(unit, { kind: 'remove', graceMs }, ({ abort }) =>
          this.#removeContainers(unit, containers, abort.signal),
        )
        return
      }
      case 'pull-images': {
        const work: Work = { kind: 'pull-images', hash: action.hash }
        this.#begin(action.unit, work, (inFlight) => this.#pullImages(action, inFlight))
        return
      }
      case 'start': {
        const { hash } = action
        const work: Work = { kind: 'start', hash, run: preparing, message: '' }
        this.#begin(action.unit, work, (inFlight) => this.#start(action, inFlight))
        return
      }
      case 'post-start': {
        const work: Work = {
          kind: 'start',
          hash: action.hash,
          run: { state: 'starting', step: 'post-start' },
          message: '',
        }
        this.#begin(action.unit, work, ({ abort }) => this.#postStart(action, abort.signal))
        return
      }
      default:
        assertNever(action)
    }
  }

  #begin(unit: UnitName, work: Work, run: (inFlight: InFlight) => Promise<void>): void {
    assert(!this.#inFlight.has(unit), 'a unit has at most one action at a time')
    const inFlight: InFlight = { work, abort: new AbortController() }
    this.#inFlight.set(unit, inFlight)
    void this.#finish(unit, run(inFlight))
  }

  /**
   * Waits for the action, and then lists the containers again. The unit gets its next action only after that,
   * because the next decision must see the result of this action in the list.
   */
  async #finish(unit: UnitName, action: Promise<void>): Promise<void> {
    await action
    if (!this.#isStopped) await this.#options.refresh()
    this.#inFlight.delete(unit)
    if (!this.#isStopped) this.#options.onChange()
  }

  async #start(action: StartAction, inFlight: InFlight): Promise<void> {
    const { log, specOf, onStartEnded, clock } = this.#options
    const spec = specOf(action.unit, action.hash)
    if (spec === undefined) return
    const startedMs = clock.monotonicMs()
    const { unit, hash } = action
    const areImagesPulled = this.#pulledHashes.get(unit) === hash
    this.#pulledHashes.delete(unit)
    const progress = { report: this.#progressReporter(hash, inFlight), areImagesPulled }
    const start = () => this.#starts.start(action, spec, inFlight.abort.signal, progress)
    const needsOperator = ({ work }: InFlight) => work.kind === 'start' && waitsForOperator(work)
    let outcome = await start()
    // A new action would clear the reason, and the leader would never see that the wait lasts.
    while (outcome.kind === 'waiting' && needsOperator(inFlight)) {
      await sleep(clock, engineDownPauseMs, inFlight.abort.signal)
      outcome = await start()
    }
    const tookMs = Math.round(clock.monotonicMs() - startedMs)
    if (outcome.kind === 'started') log.info('unit started', { unit, tookMs })
    else if (outcome.kind === 'failed')
      log.warn('cannot start a unit', { unit, cause: outcome.message })
    if (outcome.kind === 'engine-down' || outcome.kind === 'waiting') {
      await sleep(clock, engineDownPauseMs, inFlight.abort.signal)
    }
    if (!this.#isStopped) onStartEnded(action, outcome)
  }

  /** If the outcome is unknown, the container keeps its name, and the next reconciliation runs the hooks again. */
  async #postStart(action: PostStartAction, signal: AbortSignal): Promise<void> {
    const { specOf, refresh, onPostStartFailed, clock } = this.#options
    const { unit, hash, container } = action
    const spec = specOf(unit, hash)
    if (spec === undefined) return
    try {
      const { postStart: hooks, sensitiveValues } = await resolveContainer(this.#options, spec)
      const target = { unit, containerId: container.id, signal }
      const limitMs = spec.timeoutStartMs ?? Infinity
      const failure = await runHooks(this.#options, target, 'post-start', { hooks, limitMs })
      if (failure === undefined) return await this.#starts.markStarted(container)
      await refresh()
      onPostStartFailed(action, {
        ...failure,
        lastLine: redactValues(failure.lastLine, sensitiveValues),
      })
    } catch (error) {
      if (signal.aborted || isJangadaError(error, 'JGD_ENGINE_DOWN'))
        return sleep(clock, engineDownPauseMs, signal)
      const hook = { phase: 'post-start', index: 0 } as const
      onPostStartFailed(action, { hook, exitCode: cannotRunCode, lastLine: describeError(error) })
    }
  }

  /**
   * Pre-pulls the images of a changed unit. The old container keeps running, whatever
   * the result.
   */
  async #pullImages({ unit, hash }: PullImagesAction, inFlight: InFlight): Promise<void> {
    const { log, specOf, onImagesPulled, clock } = this.#options
    const spec = specOf(unit, hash)
    if (spec === undefined) return
    const { signal } = inFlight.abort
    const outcome = await this.#starts.pullImages(
      { unit, hash },
      spec,
      signal,
      this.#progressReporter(hash, inFlight),
    )
    if (outcome.kind === 'engine-down') await sleep(clock, engineDownPauseMs, signal)
    if (outcome.kind === 'failed') {
      log.warn('cannot replace a unit; its old container keeps running', {
        unit,
        cause: outcome.obstacle.message,
      })
    }
    if (this.#isStopped || (outcome.kind !== 'pulled' && outcome.kind !== 'failed')) return
    if (outcome.kind === 'pulled') this.#pulledHashes.set(unit, hash)
    onImagesPulled(unit, hash, outcome.kind === 'failed' ? outcome.obstacle : undefined)
  }

  #progressReporter(
    hash: string,
    inFlight: InFlight,
  ): (run: StartProgress, message: string) => void {
    const { clock, onChange } = this.#options
    let reportedAtMs = -Infinity
    let delayed: Timer | undefined
    const publish = (): void => {
      delayed?.cancel()
      delayed = undefined
      reportedAtMs = clock.monotonicMs()
      if (!this.#isStopped) onChange()
    }
    let previous = preparing
    return (run, message) => {
      inFlight.work =
        inFlight.work.kind === 'pull-images'
          ? { kind: 'pull-images', hash, progress: message }
          : { kind: 'start', hash, run, message }
      const pauseMs = reportedAtMs + progressEveryMs - clock.monotonicMs()
      const isNewPhase = !sameJson(previous, run)
      previous = run
      // A report that comes too early is delayed, not dropped: it may be the last one before a pull stalls.
      if (isNewPhase || pauseMs <= 0) publish()
      else delayed ??= clock.after(pauseMs, publish)
    }
  }

  async #removeContainers(
    unit: UnitName,
    containers: readonly ContainerToRemove[],
    abort: AbortSignal,
  ): Promise<void> {
    const { log, clock } = this.#options
    const runningCount = containers.filter((each) => each.running).length
    if (runningCount > 0) this.#unitsStopping += 1
    // Yield first: the caller is still reconciling, and must not be called back until it has finished.
    await Promise.resolve()
    const results = await Promise.allSettled(
      containers.map((each) => this.#stopAndRemove(unit, each, abort)),
    )
    if (runningCount > 0) this.#unitsStopping -= 1
    const failures = results.filter((result) => result.status === 'rejected')
    if (runningCount > 0 && failures.length === 0)
      log.info('unit stopped', { unit, containers: runningCount })
    for (const { reason } of failures) {
      if (!isJangadaError(reason, 'JGD_ENGINE_DOWN') && !abort.aborted) {
        log.warn('cannot remove a container', { unit, cause: describeError(reason) })
      }
    }
    if (failures.length > 0) await sleep(clock, engineDownPauseMs, abort)
  }

  async #stopAndRemove(
    unit: UnitName,
    { id, running, stop, address }: ContainerToRemove,
    abort: AbortSignal,
  ): Promise<void> {
    const { containers, addresses, onStuck } = this.#options
    if (running) {
      if (address !== undefined) await addresses.waitUntilWithdrawn(address, abort)
      abort.throwIfAborted()
      // A Compose file's `stop_grace_period: 0s` is 1 ms here, because 0 means no limit in a unit file.
      if (stop.preStop !== undefined && stop.preStop.limitMs > 1) {
        const target = { unit, containerId: id, signal: abort }
        const failure = await runHooks(this.#options, target, 'pre-stop', stop.preStop)
        if (failure !== undefined) this.#options.onPreStopFailed(unit, failure)
      }
      for (const signal of stop.before) await containers.sendSignal(id, signal)
      await containers.stop(id, stop.signal, stop.graceMs, abort)
    }
    // Remove nothing once the agent is stopping. The next agent stops or removes the remaining containers.
    if (this.#isStopped) return
    await this.#options.beforeRemoval(unit, id)
    try {
      // If the container was not running when its removal was decided but is running now, leave it alone: the next
      // reconciliation stops it with its full grace period.
      if (!(await containers.removeStopped(id)) && running) await containers.remove(id)
    } catch (error) {
      if (!isStuck(error)) throw error
      onStuck(unit, id, error)
    }
  }
}

/** A user's grace period applies to the pre-stop hooks too. */
const withGrace = ({ preStop, ...stop }: StopRule, graceMs: number): StopRule => ({
  ...stop,
  graceMs,
  ...(preStop && { preStop: { ...preStop, limitMs: graceMs } }),
})
