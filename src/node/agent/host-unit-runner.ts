/** Watches the host units, and carries out the actions of `core/reconcile/host-units.ts`. */
import type { UnitName } from '../../base/ids.ts'
import type { ContainerFacts } from '../../base/units/engine-facts.ts'
import { memoize } from '../../base/collections/memoize.ts'
import { assertNever } from '../../base/assert.ts'
import { toHex, utf8 } from '../../base/encoding/bytes.ts'
import { describeError } from '../../base/errors.ts'
import { fenceSliceOf, hostUnitLabel, type InstalledHostUnit } from '../../base/units/host-units.ts'
import { sameJson } from '../../base/encoding/same-json.ts'
import { sha1 } from '../../base/encoding/sha1.ts'
import { fencingTimesOf } from '../../base/units/placement-rules.ts'
import type { GuardedContainer } from '../../core/liveness/fencer.ts'
import { isRunning } from '../../core/reconcile/history.ts'
import {
  type DesiredHostUnit,
  type HostFacts,
  type HostReconcileResult,
  type HostUnitAction,
  type HostUnitHistory,
  type HostUnitRules,
  isRunningOrQueued,
  reconcileHostUnits,
} from '../../core/reconcile/host-units.ts'
import { hostUnitOf } from '../../core/reconcile/labels.ts'
import type { ContainerReconcileResult } from '../../core/reconcile/reconcile.ts'
import { wasLaunchedBefore } from '../../core/reconcile/stop-propagation.ts'
import type { DesiredUnit } from '../../core/reconcile/types.ts'
import { installedFile, requiredUnits } from '../../core/units/host/installed-file.ts'
import { unitTypeOf } from '../../core/units/names.ts'
import type { HostUnitSpec } from '../../core/units/types.ts'
import { sleep, type Timer } from '../../ports/clock.ts'
import type { AgentOptions } from './agent-options.ts'
import { type Fence, StartNotAllowed } from './fence.ts'
import { hostDependencyRules, type PlacedUnits } from './placed-units.ts'

/** The interval for polling systemd. Polling runs even without change notifications, and while systemd is down. */
const resyncEveryMs = 5000
const pauseAfterFailureMs = 1000
/**
 * The stop timeout for a container that is still running after its unit has stopped. `docker stop` has the same
 * default.
 */
const containerGraceMs = 10_000

export interface HostUnitRunnerOptions extends Pick<
  AgentOptions,
  'clusterId' | 'machineId' | 'hostUnits' | 'containers' | 'address' | 'clock' | 'log'
> {
  readonly placedUnits: Pick<PlacedUnits, 'hostSpecOf' | 'specIfActivated' | 'requiredUnitsToStart'>
  readonly fence: Pick<Fence, 'permit' | 'guard' | 'startEnded' | 'fenced'>
  /** Lists the engine's containers again. Never rejects. */
  readonly refreshContainers: () => Promise<void>
  readonly onChange: () => void
  readonly signal: AbortSignal
}

/** The placed units, split into container units and host units. */
export interface UnitsByKind {
  readonly containerUnits: readonly DesiredUnit[]
  readonly host: HostFacts
}

export class HostUnitRunner {
  readonly #options: HostUnitRunnerOptions
  /** The installed host units of this cluster, by name. Undefined until the first listing. */
  #installed: ReadonlyMap<string, InstalledHostUnit> | undefined
  #machineUnits: ReadonlyMap<string, boolean> = new Map()
  /** The files of the units that run as host units, as of the last `split`. */
  #specs: ReadonlyMap<string, HostUnitSpec> = new Map()
  #history: ReadonlyMap<string, HostUnitHistory> = new Map()
  readonly #actionsInProgress = new Map<string, HostUnitAction['kind']>()
  readonly #failures = new Map<string, string>()
  /** The unit names that the latest listing looked up in systemd, whether or not the lookup succeeded. */
  #lookedUpNames: ReadonlySet<string> = new Set()
  #hasSystemdAnswered = false
  #listing: Promise<void> = Promise.resolve()
  #nextListing: Promise<void> | undefined
  #resyncTimer: Timer | undefined

  constructor(options: HostUnitRunnerOptions) {
    this.#options = options
  }

  /** Watches systemd until the signal aborts. */
  start(): void {
    const { hostUnits, signal } = this.#options
    hostUnits.watch(() => void this.#refresh(), signal)
    signal.addEventListener('abort', () => this.#resyncTimer?.cancel(), { once: true })
    void this.#refresh()
  }

  /** The units that the fencer must guard. Undefined until the first listing. */
  get unitsWithFencing(): readonly GuardedContainer[] | undefined {
    return this.#installed
      ?.values()
      .flatMap(({ name, owner: { fence } }) => (fence ? [{ ...fence, unit: name }] : []))
      .toArray()
  }

  /** The units that the agent has started and that still run, plus the units with an action in progress. */
  get busyUnits(): readonly string[] {
    const started = [...(this.#installed?.values() ?? [])].filter(
      ({ owner, status }) => owner.start && status && isRunningOrQueued(status),
    )
    return [...started.map(({ name }) => name), ...this.#actionsInProgress.keys()]
  }

  get installedUnits(): readonly string[] {
    return [...(this.#installed?.keys() ?? [])]
  }

  /**
   * Decides which units are host units. A unit that changes its kind stays with its old runtime (systemd or the engine)
   * until that runtime has removed it. `hasContainer` returns true if a container of the unit might exist, or might be
   * about to be created. It ignores a container whose run is recorded as ended.
   */
  split(placed: readonly DesiredUnit[], hasContainer: (unit: DesiredUnit) => boolean): UnitsByKind {
    const { placedUnits } = this.#options
    const installed = this.#installed ?? new Map<string, InstalledHostUnit>()
    const activated = new Set(
      placed.map(({ name, hash }) => placedUnits.hostSpecOf(name, hash)?.activates),
    )
    const required = this.#requiredByContainers(placed)
    const specs = new Map<string, HostUnitSpec>()
    const isReading = placed.some(({ fileState }) => fileState.kind === 'reading')
    const desired = new Map<string, DesiredHostUnit>()
    const containerUnits: DesiredUnit[] = []
    for (const unit of placed) {
      const { name, hash, fileState } = unit
      const isForSystemd =
        installed.get(name)?.owner.hash === hash || (activated.has(name) && !hasContainer(unit))
      const spec =
        placedUnits.hostSpecOf(name, hash) ??
        (isForSystemd ? placedUnits.specIfActivated(name, hash) : undefined)
      const isPresent = installed.has(name) || this.#actionsInProgress.has(name)
      if (spec !== undefined) specs.set(name, spec)
      if (spec !== undefined || (isPresent && fileState.kind !== 'ready')) {
        // Keep a started unit running while unit files are still being read: one of the unread files might
        // require this unit.
        const isRequired =
          required.has(name) || (isReading && installed.get(name)?.owner.start !== undefined)
        const desiredState = isRequired ? 'launched' : unit.desiredState
        desired.set(name, { ...unit, desiredState, rules: spec && rulesOf(spec) })
      } else if (!isPresent) containerUnits.push(unit)
    }
    this.#specs = specs
    if (this.#namesToLookUp().some((name) => !this.#lookedUpNames.has(name))) void this.#refresh()
    return {
      containerUnits,
      host: { desired, installed, machineUnits: this.#machineUnits, work: this.#actionsInProgress },
    }
  }

  /**
   * When a host unit requires a loaded unit, systemd starts the required unit. The agent does the same for the
   * requirements of a container unit, unless a user stopped the required unit after the container unit was launched.
   */
  #requiredByContainers(placed: readonly DesiredUnit[]): ReadonlySet<string> {
    const stopRevisions = new Map<string, number | undefined>(
      placed.map(({ name, stopRevision }) => [name, stopRevision]),
    )
    return new Set(
      placed
        .filter(({ desiredState, ended }) => desiredState === 'launched' && ended === undefined)
        .flatMap((unit) =>
          this.#options.placedUnits
            .requiredUnitsToStart(unit.name, unit.hash)
            .filter((other) => !wasLaunchedBefore(unit, stopRevisions.get(other))),
        ),
    )
  }

  /** Decides and begins the actions. `containerResult` comes from the reconciliation of `containerUnits`. */
  reconcile(
    { host, containerUnits }: UnitsByKind,
    containers: readonly ContainerFacts[] | undefined,
    containerResult: ContainerReconcileResult,
  ): HostReconcileResult {
    const { clock, fence } = this.#options
    const result = reconcileHostUnits({
      ...host,
      nowMs: clock.monotonicMs(),
      containerUnits: new Set(containerUnits.map(({ name }) => name)),
      unread: new Set(
        containerUnits.flatMap(({ name, fileState }) => (fileState.kind === 'reading' ? name : [])),
      ),
      containerStates: containerResult.unitStates,
      localUnits: containerResult.localUnits,
      withContainers: new Set(containers?.flatMap((each) => this.#runningUnitOf(each) ?? [])),
      fenced: fence.fenced,
      failures: this.#failures,
      history: this.#history,
    })
    this.#history = result.history
    for (const unit of this.#failures.keys())
      if (!result.history.has(unit)) this.#failures.delete(unit)
    for (const action of result.actions) void this.#run(action, host.desired.get(action.unit))
    // Report no states until systemd has answered. Otherwise the units would be `unknown` after each agent restart.
    return this.#hasSystemdAnswered ? result : { ...result, unitStates: new Map() }
  }

  #runningUnitOf(container: ContainerFacts): string | undefined {
    const owner = hostUnitOf(container)
    return owner?.clusterId === this.#options.clusterId && isRunning(container)
      ? owner.unit
      : undefined
  }

  /** Never rejects. The unit's next action begins only after a listing has shown the result of this action. */
  async #run(action: HostUnitAction, desired: DesiredHostUnit | undefined): Promise<void> {
    const { clock, log, signal, onChange, fence } = this.#options
    const { unit, kind } = action
    const spec = this.#specs.get(unit)
    this.#actionsInProgress.set(unit, kind)
    // Return first: the caller is still reconciling, and must not be called back until it has finished.
    await Promise.resolve()
    try {
      await this.#carryOut(action, desired, spec)
      this.#failures.delete(unit)
    } catch (error) {
      if (signal.aborted) return
      const cause = describeError(error)
      const isNewFailure = this.#failures.get(unit) !== cause && !(error instanceof StartNotAllowed)
      if (isNewFailure)
        log.warn('an action for a host unit has failed', { unit, action: kind, cause })
      this.#failures.set(unit, cause)
      await sleep(clock, pauseAfterFailureMs, signal)
    }
    await this.#refresh()
    if (kind === 'install') fence.startEnded(this.#fenceIdOf(unit))
    this.#actionsInProgress.delete(unit)
    if (!signal.aborted) onChange()
  }

  async #carryOut(
    action: HostUnitAction,
    desired: DesiredHostUnit | undefined,
    spec: HostUnitSpec | undefined,
  ): Promise<void> {
    const { hostUnits, log, signal } = this.#options
    const { unit } = action
    switch (action.kind) {
      case 'install':
        return desired && spec && this.#install(desired, spec, action.systemdRequires)
      case 'adopt':
        return hostUnits.recordStart(unit, action.start)
      case 'start':
        await hostUnits.recordStart(unit, action.start)
        await hostUnits.start(unit)
        return log.info('host unit started', { unit })
      case 'stop':
      case 'remove':
        if (action.kind === 'remove') await hostUnits.beginRemoval(unit)
        else await this.#beginStop(unit)
        await hostUnits.stop(unit, signal)
        await this.#stopContainers(unit)
        await (action.kind === 'stop'
          ? hostUnits.recordStart(unit, undefined)
          : hostUnits.remove(unit))
        return log.info('host unit stopped', { unit })
      case 'stop-containers':
        return this.#stopContainers(unit)
      default:
        return assertNever(action)
    }
  }

  /** The next agent completes the stop if this one exits. */
  async #beginStop(unit: UnitName): Promise<void> {
    const start = this.#installed?.get(unit)?.owner.start
    if (start !== undefined)
      await this.#options.hostUnits.recordStart(unit, { ...start, isStopping: true })
  }

  /** A unit with `Fencing=stop` is guarded before it is installed, because systemd may then start it at any time. */
  async #install(
    { name, hash, generation }: DesiredHostUnit,
    spec: HostUnitSpec,
    systemdRequires: readonly string[],
  ): Promise<void> {
    const { clusterId, machineId, hostUnits, address, fence } = this.#options
    const times = fencingTimesOf(spec.placement)
    const guarded = times && { id: this.#fenceIdOf(name), ...times }
    if (guarded !== undefined) {
      await fence.guard(await fence.permit(name, generation, guarded.timeoutMs), {
        ...guarded,
        unit: name,
      })
    }
    const text = installedFile(spec, {
      machineId,
      address: address(),
      dockerSocket: hostUnits.dockerSocket,
      knownToSystemd: new Set(systemdRequires),
      ...(guarded && {
        fence: { slice: fenceSliceOf(guarded.id), permitFile: hostUnits.permitFileOf(guarded.id) },
      }),
    })
    const start = this.#installed?.get(name)?.owner.start
    const owner = {
      clusterId,
      hash,
      systemdRequires,
      ...(guarded && { fence: guarded }),
      ...(start && { start }),
    }
    await hostUnits.install(name, text, owner)
  }

  /** The id is the same for every placement, because a unit's script may start a container from an earlier run. */
  #fenceIdOf(unit: string): string {
    return toHex(sha1(utf8(`${this.#options.clusterId} ${unit}`))).padEnd(64, '0')
  }

  /**
   * Stops the containers that the unit has left running. They are not removed: scripts keep data in stopped containers.
   * Rejects while the engine does not answer, so that the stop is repeated.
   */
  async #stopContainers(unit: string): Promise<void> {
    const { containers, signal, refreshContainers } = this.#options
    const listed = await containers.list(hostUnitLabel, unit)
    const running = listed.filter((each) => this.#runningUnitOf(each) === unit)
    await Promise.all(
      running.map(({ id }) => containers.stop(id, undefined, containerGraceMs, signal)),
    )
    await refreshContainers()
  }

  #namesToLookUp(): readonly string[] {
    return [
      ...new Set([...this.#specs].flatMap(([name, spec]) => [name, ...rulesOf(spec).required])),
    ]
  }

  /** Resolves when a listing that began after this call is complete. Never rejects. */
  #refresh(): Promise<void> {
    this.#nextListing ??= this.#listing.then(() => {
      this.#nextListing = undefined
      this.#listing = this.#list()
      return this.#listing
    })
    return this.#nextListing
  }

  async #list(): Promise<void> {
    const { hostUnits, clusterId, clock, log, signal, onChange } = this.#options
    if (signal.aborted) return
    const snapshot = (): unknown => [
      this.#installed && [...this.#installed],
      [...this.#machineUnits],
    ]
    const before = this.#installed && snapshot()
    const names = this.#namesToLookUp()
    this.#lookedUpNames = new Set(names)
    const isOwn = ({ owner }: InstalledHostUnit): boolean => owner.clusterId === clusterId
    const byName = (all: readonly InstalledHostUnit[]) =>
      new Map(all.filter(isOwn).map((each) => [each.name, each]))
    try {
      if (this.#installed === undefined) {
        // Publish the installed units before asking systemd for their states, so that a slow systemd delays neither
        // fencing nor the container units.
        this.#installed = byName(await hostUnits.listOwners())
        onChange()
      }
      const all = await hostUnits.list()
      this.#installed = byName(all)
      this.#hasSystemdAnswered = true
      const ofMachine = names.length === 0 ? [] : await hostUnits.findMachineUnits(names)
      // The agent treats another cluster's units like the machine's own units: it never changes them.
      const taken = new Set([
        ...ofMachine,
        ...all.filter((each) => !isOwn(each)).map(({ name }) => name),
      ])
      this.#machineUnits = new Map(names.map((name) => [name, taken.has(name)]))
    } catch (error) {
      log.warn('cannot list the host units', { cause: describeError(error) })
    }
    this.#resyncTimer?.cancel()
    if (signal.aborted) return
    const hasUnits = names.length > 0 || this.#installed?.size !== 0
    if (hasUnits) this.#resyncTimer = clock.after(resyncEveryMs, () => void this.#refresh())
    if (before === undefined ? hasUnits : !sameJson(before, snapshot())) onChange()
  }
}

const rulesOf = memoize((spec: HostUnitSpec): HostUnitRules => {
  const { activates, restart, isOneshot, remainsAfterExit, usesEngine, mayStayStopped } = spec
  return {
    dependencies: hostDependencyRules(spec),
    required: [
      ...new Set([...requiredUnits(spec), ...(activates === undefined ? [] : [activates])]),
    ],
    activates,
    staysActive: unitTypeOf(spec.name) !== 'service' || (restart === 'always' && !mayStayStopped),
    restartsOnFailure: (restart === 'always' || restart === 'on-failure') && !mayStayStopped,
    isJob: isOneshot && !remainsAfterExit,
    remainsAfterExit,
    usesEngine,
  }
})
