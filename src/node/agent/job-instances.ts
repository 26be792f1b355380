/**
 * Manages the job instances on this machine. This file handles the instances' results directories, their time limits,
 * and the reports that send their results to the leader. The container and its directory stay until the leader has
 * stored the result and deleted the unit. So a restarted agent can send the report again.
 */
import type { ContainerFacts } from '../../base/units/engine-facts.ts'
import type { ContainerSpec } from '../../base/units/container-spec.ts'
import { describeError, isJangadaError } from '../../base/errors.ts'
import type { UnitName } from '../../base/ids.ts'
import { instanceStateDelayMs, jobLimits, resultsPath } from '../../base/units/jobs.ts'
import { LastLines } from '../../base/logs/output-lines.ts'
import { cutText } from '../../base/text/text.ts'
import { hasCompleted, hasFailed } from '../../base/units/run.ts'
import type { EndedInstances, FailureKind, InstanceReport } from '../../core/jobs/results.ts'
import type { UnitStateRecord } from '../../core/records/schemas/unit.ts'
import { hasExited, isRunning } from '../../core/reconcile/history.ts'
import { isDoneHook, ownerOf } from '../../core/reconcile/labels.ts'
import {
  describeRunResult,
  finalStateDelayMs,
  isFailedPull,
  isFailedRun,
  signalOf,
} from '../../core/reconcile/restart.ts'
import type {
  DesiredUnit,
  ReportedState,
  RunResult,
  UnitHistory,
} from '../../core/reconcile/types.ts'
import { instanceVariables } from '../../core/units/sections/job-instance.ts'
import type { ContainerUnitSpec } from '../../core/units/types.ts'
import { type Clock, sleep } from '../../ports/clock.ts'
import type { Containers } from '../../ports/engine/containers.ts'
import type { Log } from '../../ports/log.ts'
import type { ResultDirectories } from '../../ports/files/result-directories.ts'
import { StartNotAllowed } from './fence.ts'

/** How often the agent checks the size of a running instance's results. */
const checkEveryMs = 2000
/** How often the agent asks the leader whether a report must be sent again, until the result is stored. */
const askEveryMs = 2000
const retryMs = 250
/** An instance has failed when its image could not be pulled this many times. */
const failedPullsMax = 3
const outputLinesMax = 1000
const outputTimeoutMs = 5000
/** How long a report waits for its output while the engine does not answer. A restart of the engine takes less. */
const outputWaitMsMax = 30_000

const tooLargeText =
  `its results exceed ${jobLimits.resultBytes / 2 ** 20} MiB or ${jobLimits.resultEntries} files, ` +
  'or a path is longer than 512 characters or is not UTF-8. Write large files to a volume or a server'

/**
 * How long the agent delays the first state report of a new unit. Only job instances have a delay. Without it, a short
 * instance would cause more writes for its states than for its result. There is no delay if something depends on the
 * state: an attaching client, the overlay, cluster-wide ordering or fencing. The delay is longer once the instance has
 * ended, because its unit is deleted as soon as its result is stored.
 */
export function stateHoldMs(spec: ContainerUnitSpec | undefined, state: UnitStateRecord): number {
  if (spec?.job === undefined || spec.waitsForAttach || spec.overlay !== undefined) return 0
  if (spec.orderScope === 'cluster' || spec.placement.fencing === 'stop') return 0
  const hasEnded = state.containerId !== '' && (hasCompleted(state) || hasFailed(state))
  return hasEnded ? instanceStateDelayMs : 2000
}

/** The agent's calls to the leader. They reject while there is no leader. */
export interface JobReports {
  send(report: InstanceReport): Promise<void>
  /** False if the leader has the report already, or no longer has the instance. */
  isNeeded(instance: Pick<InstanceReport, 'unit' | 'hash'>): Promise<boolean>
  /** False if the leader has the instance's result, or has given its slot to another row. */
  mayStart(instance: Pick<InstanceReport, 'unit' | 'hash'>): Promise<boolean>
}

export interface JobInstancesOptions {
  readonly containers: Pick<Containers, 'logs' | 'stop' | 'sendSignal'>
  readonly resultDirectories: ResultDirectories
  readonly jobReports: JobReports
  readonly specOf: (unit: UnitName, hash: string) => ContainerUnitSpec | undefined
  /** Redacts the unit's secrets in its output. */
  readonly redact: (unit: UnitName, text: string) => string
  readonly clock: Clock
  readonly log: Log
  readonly signal: AbortSignal
}

/**
 * The background task of an instance: it enforces the limits while the container runs, or sends the report afterwards.
 */
interface Activity {
  readonly key: string
  /** True if this task reports that the instance has ended. False for a failed start that another machine may retry. */
  readonly hasEnded: boolean
  /** Only for a report. Takes the place of the task when the leader has changed. */
  readonly repeat?: (signal: AbortSignal) => Promise<void>
  readonly abort: AbortController
}

interface Instance {
  readonly unit: UnitName
  readonly hash: string
  readonly spec: ContainerUnitSpec
}

export class JobInstances {
  readonly #options: JobInstancesOptions
  /**
   * Keyed by the hash of the unit's file, which is also the name of its directory. No two instances have the same
   * hash.
   */
  readonly #activities = new Map<string, Activity>()
  /** The names of the results directories that might exist on disk. */
  readonly #directories = new Set<string>()
  /** The instances that have lost a container (see `hasLostContainer`), each with the hash of its unit file. */
  readonly #restarted = new Map<UnitName, string>()
  /** The hashes of the units that were placed here before this process began. Undefined before the first `update`. */
  #inherited: Set<string> | undefined
  #hasListedDirectories = false

  constructor(options: JobInstancesOptions) {
    this.#options = options
    options.signal.addEventListener('abort', () => this.#endAllBut(new Set()), { once: true })
  }

  /**
   * Gives the container of an instance its variables and an empty results directory. The containers of other units are
   * returned unchanged. Rejects with `StartNotAllowed`.
   */
  async addToContainer(
    container: ContainerSpec,
    { name: unit, job }: ContainerUnitSpec,
    hash: string,
  ): Promise<ContainerSpec> {
    if (job === undefined) return container
    if (this.#inherited?.has(hash) !== false) await this.#requireSlot(unit, hash)
    const Source = await this.#options.resultDirectories.create(hash)
    this.#directories.add(hash)
    const variables = instanceVariables(job)
    const { Env = [], HostConfig = {} } = container
    return {
      ...container,
      Env: [
        ...Env.filter((line) => !Object.hasOwn(variables, line.split('=', 1)[0] ?? '')),
        ...Object.entries(variables).map(([name, value]) => `${name}=${value}`),
      ],
      HostConfig: {
        ...HostConfig,
        Mounts: [...(HostConfig.Mounts ?? []), { Type: 'bind', Source, Target: resultsPath }],
      },
    }
  }

  /** An inherited instance may have ended before a reboot, which leaves no trace on this machine. */
  async #requireSlot(unit: UnitName, hash: string): Promise<void> {
    const mayStart = await this.#options.jobReports.mayStart({ unit, hash }).catch(() => false)
    if (!mayStart) throw new StartNotAllowed('it may have run already, and waits for the leader')
    this.#inherited?.delete(hash)
  }

  /**
   * Call this after each reconciliation for which the engine has answered. `reported` contains the last reports of the
   * previous agent process (`ReconcileInput.reported`).
   */
  update(
    desired: readonly DesiredUnit[],
    containers: readonly ContainerFacts[],
    histories: ReadonlyMap<UnitName, UnitHistory>,
    reported: ReadonlyMap<UnitName, ReportedState>,
  ): void {
    this.#inherited ??= new Set(desired.map(({ hash }) => hash))
    const active = new Set<string>()
    for (const { name: unit, hash } of desired) {
      const spec = this.#options.specOf(unit, hash)
      const history = histories.get(unit)
      if (history?.hash !== hash) continue
      // The agent passes a unit's entry in `reported` only at first, perhaps before it has read the unit's file. So a unit
      // counts as a possible instance until its file has been read.
      const mayBeInstance = spec === undefined || spec.job !== undefined
      if (mayBeInstance && hasLostContainer(history, containers, reported.get(unit))) {
        this.#restarted.set(unit, hash)
      }
      if (spec?.job === undefined) continue
      if (this.#ensureActivity({ unit, hash, spec }, history, containers)) active.add(hash)
    }
    for (const [unit, hash] of this.#restarted) {
      if (histories.get(unit)?.hash !== hash) this.#restarted.delete(unit)
    }
    this.#endAllBut(active)
    this.#removeUnusedDirectories(desired, containers)
  }

  /** A new leader counts an instance for `--parallel` until it has its report, so it must get that soon. */
  onNewLeader(): void {
    for (const [hash, activity] of this.#activities) {
      if (activity.repeat === undefined) continue
      // A call to the previous leader may hang until its timeout.
      activity.abort.abort()
      const abort = new AbortController()
      this.#activities.set(hash, { ...activity, abort })
      void activity.repeat(abort.signal)
    }
  }

  /** `containers` is undefined while the engine does not answer. */
  listEnded(
    containers: readonly ContainerFacts[] | undefined,
    histories: ReadonlyMap<UnitName, UnitHistory>,
  ): EndedInstances {
    const ended = [...this.#activities].flatMap(([hash, { hasEnded }]) => (hasEnded ? hash : []))
    if (containers === undefined) return { ended }
    const undecided = containers.filter(hasExited).flatMap((container) => {
      const owner = ownerOf(container)
      if (owner === undefined || isDoneHook(container)) return []
      if (this.#activities.get(owner.hash)?.hasEnded === true) return []
      return histories.get(owner.unit)?.stoppedOnPurpose.includes(container.id) ? [] : owner.hash
    })
    return { ended, undecided }
  }

  /** Starts the instance's current activity. Returns false if the instance is neither running nor finished. */
  #ensureActivity(
    instance: Instance,
    { running, lastRun, shortRuns }: UnitHistory,
    containers: readonly ContainerFacts[],
  ): boolean {
    const find = (id: string) => containers.find((each) => each.id === id)
    const current = running && find(running.containerId)
    if (current !== undefined && isRunning(current)) {
      const activity = { key: current.id, hasEnded: false }
      this.#begin(instance, activity, (signal) => this.#enforceLimits(instance, current, signal))
      return true
    }
    const result = lastRun?.result
    if (result === undefined || (isFailedPull(result) && shortRuns < failedPullsMax)) return false
    const exited = result.kind === 'exited' ? find(result.containerId) : undefined
    const key = `report ${result.kind === 'exited' ? result.containerId : ''}`
    const report = (isNew: boolean) => (signal: AbortSignal) =>
      this.#report(instance, result, exited, isNew, signal)
    const hasEnded = !mayStartElsewhere(instance.spec, result)
    this.#begin(instance, { key, hasEnded, repeat: report(false) }, report(true))
    return true
  }

  #begin(
    { hash }: Instance,
    activity: Omit<Activity, 'abort'>,
    run: (signal: AbortSignal) => Promise<void>,
  ): void {
    const before = this.#activities.get(hash)
    if (before?.key === activity.key) return
    before?.abort.abort()
    const abort = new AbortController()
    this.#activities.set(hash, { ...activity, abort })
    void run(abort.signal)
  }

  #endAllBut(active: ReadonlySet<string>): void {
    for (const [hash, { abort }] of this.#activities) {
      if (active.has(hash)) continue
      abort.abort()
      this.#activities.delete(hash)
    }
  }

  /** Stops the container when its time is up, or when its results are too large. Never rejects. */
  async #enforceLimits(
    { unit, hash, spec }: Instance,
    container: ContainerFacts,
    signal: AbortSignal,
  ): Promise<void> {
    const { clock, containers, resultDirectories, log } = this.#options
    const ranMs = Math.max(0, clock.wallMs() - (container.startedAtMs ?? Infinity))
    const deadlineMs = clock.monotonicMs() + (spec.job?.timeoutMs ?? Infinity) - ranMs
    const leftMs = (): number => deadlineMs - clock.monotonicMs()
    for (;;) {
      await sleep(clock, Math.max(retryMs, Math.min(checkEveryMs, leftMs())), signal)
      if (signal.aborted) return
      try {
        const stop = ownerOf(container)?.stop
        if (leftMs() <= 0) await containers.stop(container.id, stop?.signal, stop?.graceMs, signal)
        else if (await resultDirectories.isTooLarge(hash)) {
          await containers.sendSignal(container.id, 'SIGKILL')
        }
      } catch (error) {
        log.debug('cannot enforce the limits of an instance', { unit, cause: describeError(error) })
      }
    }
  }

  /** Sends the report if it `isNew`, and whenever the leader lacks it, until `signal` aborts. Never rejects. */
  async #report(
    instance: Instance,
    result: RunResult,
    container: ContainerFacts | undefined,
    isNew: boolean,
    signal: AbortSignal,
  ): Promise<void> {
    const { clock, jobReports, log } = this.#options
    const { unit, hash } = instance
    // A shutdown of the machine may have killed the container. So delay the report. If the machine is shutting down,
    // this process then ends before it reports a failure, and the row runs again.
    const isKilled = result.kind === 'exited' && result.exitCode > 128
    if (isKilled && !hasTimedOut(instance, container)) await sleep(clock, finalStateDelayMs, signal)
    for (let isFirst = isNew; !signal.aborted; isFirst = false) {
      let pauseMs = askEveryMs
      try {
        if (isFirst || (await jobReports.isNeeded({ unit, hash }))) {
          const report = await this.#collect(instance, result, container, signal)
          if (!signal.aborted) await jobReports.send(report)
        }
      } catch (error) {
        log.debug('cannot report the result of an instance', { unit, cause: describeError(error) })
        pauseMs = retryMs
      }
      await sleep(clock, pauseMs, signal)
    }
  }

  async #collect(
    instance: Instance,
    result: RunResult,
    container: ContainerFacts | undefined,
    signal: AbortSignal,
  ): Promise<InstanceReport> {
    const { unit, hash, spec } = instance
    const finishedMs = container?.finishedAtMs ?? this.#options.clock.wallMs()
    const [{ files, problem }, output] = await Promise.all([
      result.kind === 'exited' ? this.#readFiles(hash) : { files: [], problem: undefined },
      container === undefined ? '' : this.#readOutput(unit, container.id, signal),
    ])
    const timeout = `the container has not finished within ${(spec.job?.timeoutMs ?? 0) / 1000} s`
    const isFailed = result.kind !== 'exited' || isFailedRun(result, spec.container.ignoreFailure)
    const otherFailure = problem ?? (hasTimedOut(instance, container) ? timeout : undefined)
    const failure = otherFailure ?? (isFailed ? describeFailure(result) : '')
    return {
      unit,
      hash,
      files,
      output,
      failure: cutText(failure, 1024),
      ...(isFailed && otherFailure === undefined && { failureKind: failureKindOf(result) }),
      exitCode: result.kind === 'exited' ? result.exitCode : null,
      // Docker records the start time only after the runtime has answered, which may be after the exit of a short
      // command.
      startedMs: Math.min(container?.startedAtMs ?? Infinity, finishedMs),
      finishedMs,
      ...(this.#restarted.get(unit) === hash && { wasRestarted: true }),
      ...(mayStartElsewhere(spec, result) && { mayStartElsewhere: true }),
    }
  }

  async #readFiles(
    hash: string,
  ): Promise<{ files: InstanceReport['files']; problem: string | undefined }> {
    try {
      const files = await this.#options.resultDirectories.read(hash)
      return { files: [...(files ?? [])], problem: files ? undefined : tooLargeText }
    } catch (error) {
      return { files: [], problem: `its results cannot be read: ${describeError(error)}` }
    }
  }

  /**
   * Waits for an engine that is restarting. The output is empty or incomplete if the engine stays down, or cannot provide
   * it, for example with `--log-driver none`.
   */
  async #readOutput(unit: UnitName, id: string, signal: AbortSignal): Promise<string> {
    const { clock, redact } = this.#options
    const deadlineMs = clock.monotonicMs() + outputWaitMsMax
    for (;;) {
      const { lines, isEngineDown } = await this.#readLastLines(unit, id)
      if (!isEngineDown || signal.aborted || clock.monotonicMs() >= deadlineMs) {
        const text = redact(unit, lines.map((line) => `${line.text}\n`).join(''))
        return text.slice(-jobLimits.outputLength).toWellFormed()
      }
      await sleep(clock, retryMs, signal)
    }
  }

  async #readLastLines(unit: UnitName, id: string) {
    const { containers, clock, log, redact } = this.#options
    const timeout = new AbortController()
    const timer = clock.after(outputTimeoutMs, () => timeout.abort())
    const last = new LastLines(outputLinesMax, Infinity)
    try {
      const options = { tail: outputLinesMax, follow: false }
      for await (const lines of containers.logs(id, options, timeout.signal)) {
        // Redact secrets before a line is cut, because a part of a secret would not be recognised.
        const cut = (text: string): string => redact(unit, text).slice(-jobLimits.outputLength)
        last.add(lines.map((line) => ({ ...line, text: cut(line.text) })))
      }
      return { lines: last.lines, isEngineDown: timeout.signal.aborted }
    } catch (error) {
      log.debug('cannot read the output of an instance', { unit, cause: describeError(error) })
      return { lines: last.lines, isEngineDown: isJangadaError(error, 'JGD_ENGINE_DOWN') }
    } finally {
      timer.cancel()
    }
  }

  #removeUnusedDirectories(
    desired: readonly DesiredUnit[],
    containers: readonly ContainerFacts[],
  ): void {
    const { resultDirectories, log } = this.#options
    const warn = (error: unknown): void =>
      log.warn('cannot remove the results directory of an instance', {
        cause: describeError(error),
      })
    if (!this.#hasListedDirectories) {
      this.#hasListedDirectories = true
      resultDirectories.list().then((names) => {
        for (const name of names) this.#directories.add(name)
      }, warn)
    }
    if (this.#directories.size === 0) return
    const used = new Set([
      ...desired.map(({ hash }) => hash),
      ...containers.map((container) => ownerOf(container)?.hash),
    ])
    for (const name of this.#directories.difference(used)) {
      this.#directories.delete(name)
      resultDirectories.remove(name).catch(warn)
    }
  }
}

/**
 * Whether a container has run for this placement, and has ended without a result: in a reboot, in a restart of the engine,
 * or by fencing. If the container no longer exists, the only evidence is the state that the previous agent process
 * reported.
 */
function hasLostContainer(
  { hash, generation, stoppedOnPurpose, lastRun }: UnitHistory,
  containers: readonly ContainerFacts[],
  reported: ReportedState | undefined,
): boolean {
  if (lastRun !== undefined || (reported === undefined && stoppedOnPurpose.length === 0))
    return false
  const find = (id: string) => containers.find((each) => each.id === id)
  const isOfPlacement = (run: Pick<ReportedState, 'hash' | 'generation'> | undefined): boolean =>
    run?.hash === hash && run.generation === generation
  if (reported?.containerId && !find(reported.containerId) && isOfPlacement(reported)) return true
  return stoppedOnPurpose
    .flatMap((id) => find(id) ?? [])
    .map(ownerOf)
    .some(isOfPlacement)
}

/**
 * Whether another machine should try a failed start. A wrong command or image fails everywhere. An instance that
 * waits for a client to attach, belongs to a group or uses fencing cannot simply be placed on a second machine.
 */
function mayStartElsewhere({ waitsForAttach, placement }: ContainerUnitSpec, result: RunResult) {
  if (result.kind !== 'start-failed' || waitsForAttach) return false
  if (placement.fencing === 'stop' || placement.group !== undefined) return false
  return result.isImageFailure ? result.fault === 'machine' : result.fault !== 'file'
}

function hasTimedOut({ spec }: Instance, container: ContainerFacts | undefined): boolean {
  const { startedAtMs, finishedAtMs } = container ?? {}
  if (startedAtMs === undefined || finishedAtMs === undefined) return false
  return finishedAtMs - startedAtMs >= (spec.job?.timeoutMs ?? Infinity)
}

/** For a failed start, strips our error codes. */
function describeFailure(result: RunResult): string {
  if (result.kind !== 'start-failed') return describeRunResult(result)
  const reason = describeRunResult(result).replaceAll(/\bJGD_[A-Z_]+: /g, '')

  return `cannot start the container: ${reason}`
}

function failureKindOf(result: RunResult): FailureKind {
  if (result.kind === 'start-failed') return 'start'
  if (result.kind !== 'exited') return 'other'
  const cause = result.hook ?? result.outOfMemory ?? signalOf(result.exitCode)
  return cause === undefined ? 'exit-code' : 'other'
}
