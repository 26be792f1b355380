/**
 * Measures this machine and tracks the conditions (problems such as `DiskPressure`) that `core/conditions` derives from
 * the measurements. Heartbeats carry the conditions to the leader, which records changes. A condition that the store
 * has from the node's previous process lasts until a measurement ends it.
 */
import { describeError } from '../../../base/errors.ts'
import { cutText } from '../../../base/text/text.ts'
import { initialFillingState, updateDiskFilling } from '../../../core/conditions/disk-filling-up.ts'
import {
  type DiskName,
  type DiskUse,
  updateDiskPressure,
  initialDiskState,
} from '../../../core/conditions/disk-pressure.ts'
import {
  updateEngineState,
  type EngineProbe,
  engineRetryProbeMs,
  engineProbeEveryMs,
  failedListingsMs,
  initialEngineState,
} from '../../../core/conditions/engine-ready.ts'
import { unsupportedEngineCondition } from '../../../core/conditions/engine-unsupported.ts'
import { type ActiveCondition, findCondition } from '../../../core/conditions/active-condition.ts'
import {
  type ForeignServer,
  foreignServerCondition,
} from '../../../core/conditions/foreign-dhcp-server.ts'
import {
  updateKernelResources,
  initialKernelResourcesState,
} from '../../../core/conditions/kernel-resources.ts'
import {
  updateMemoryPressure,
  initialMemoryState,
} from '../../../core/conditions/memory-pressure.ts'
import { missingMountCondition } from '../../../core/conditions/mount-missing.ts'
import {
  nameServersCondition,
  nameServersCheckEveryMs,
} from '../../../core/conditions/name-servers-outdated.ts'
import {
  updateFirewallRules,
  firewallCheckEveryMs,
  initialFirewallState,
} from '../../../core/conditions/network-unavailable.ts'
import { frequentElectionsCondition } from '../../../core/conditions/frequent-elections.ts'
import {
  initialOverloadState,
  type UnitLoad,
  updateOverload,
} from '../../../core/conditions/overloaded.ts'
import { poolCondition, poolHangsAfterMs } from '../../../core/conditions/pool-unwritable.ts'
import {
  diskTimeoutMs,
  knownReadOnlyCondition,
  readOnlyFilesystemCondition,
  testWriteEveryMs,
} from '../../../core/conditions/readonly-filesystem.ts'
import { bytesPercent, inodesPercent } from '../../../core/image-gc/choose-images.ts'
import { textMax } from '../../../core/records/fields.ts'
import { statusWhenHealthy, type ReportedCondition } from '../../../core/records/schemas/machine.ts'
import { type Clock, Sleeper, type Timer, waitAtMost } from '../../../ports/clock.ts'
import type { Containers, EngineInfo } from '../../../ports/engine/containers.ts'
import type { Host } from '../../../ports/host/host.ts'
import type { DiskSpace } from '../../../ports/engine/images.ts'
import type { VolumeStore } from '../../../ports/engine/volume-store.ts'
import type { Log } from '../../../ports/log.ts'
import type { Metrics } from '../../../ports/metrics.ts'
import type { EngineFailuresFile } from '../engine/failures-file.ts'
import { type EngineRestartEvent, EngineRestarts } from '../engine/restarts.ts'
import { withRemedy } from '../../../base/text/reasons.ts'

export interface MachineConditionsOptions {
  /** The machine's name, for messages. */
  readonly name: string
  readonly containers: Pick<Containers, 'probeEngine' | 'restartEngine'>
  readonly host: Pick<
    Host,
    'memory' | 'pressure' | 'detectFileSystemFailure' | 'kernelResources' | 'hasEngineFirewallRules'
  >
  readonly volumeStore: Pick<VolumeStore, 'findPoolFault' | 'takeStuckVolume'>
  readonly clock: Clock
  readonly log: Log
  readonly metrics: Metrics
  readonly engineFailures: Pick<EngineFailuresFile, 'read' | 'write'>
  /** Where the engine keeps its data; undefined before it has answered. */
  readonly enginePath: () => string | undefined
  readonly unsupportedEngine?: () => EngineInfo['unsupported']
  /** File systems that are not mounted although units have data on them; undefined while unknown. */
  readonly missingMounts: () => Promise<readonly string[] | undefined>
  /** Units whose containers use name servers that the machine no longer has; undefined while unknown. */
  readonly unitsWithOldNameServers: () => Promise<readonly string[] | undefined>
  /** Rejects while the engine does not answer. */
  readonly unitLoads: () => Promise<readonly UnitLoad[]>
  /** See `LeadershipLosses`. */
  readonly leadershipLossesMs?: () => readonly number[]
  /** The disk space of the file system that holds the state directory. */
  readonly stateDiskSpace?: () => Promise<DiskSpace | undefined>
  /** `unknown` while network boot starts. */
  readonly foreignDhcpServer?: () => ForeignServer | 'unknown' | undefined
  /** See `MachineOverlay.conditions` and `KernelChecks.condition`. */
  readonly networkConditions?: (
    previous: readonly ActiveCondition[],
  ) => readonly (ActiveCondition | undefined)[]
  /** Whether the latest listing of the containers has succeeded. */
  readonly isListed: () => boolean
  /** See `EngineWatch.unlistedForMs`. */
  readonly unlistedForMs: () => number
  readonly onEvent: (event: EngineRestartEvent) => void
  /** The engine did not answer the latest probe or listing. */
  readonly onEngineUnresponsive: () => void
  /** The conditions have changed, and the leader should learn of it soon. */
  readonly onChange: () => void
}

export class MachineConditions {
  readonly #options: MachineConditionsOptions
  readonly #restarts: EngineRestarts
  readonly #startedMs: number
  #engine = initialEngineState([])
  readonly #diskPressure = {
    engine: initialDiskState('engine', []),
    state: initialDiskState('state', []),
  }
  readonly #diskFillingUp = { engine: initialFillingState([]), state: initialFillingState([]) }
  #memory = initialMemoryState([])
  #overload = initialOverloadState([])
  /** The last measurement that has succeeded. Empty unless the condition `Overloaded` is about to begin. */
  #unitLoads: readonly UnitLoad[] = []
  #kernelResources = initialKernelResourcesState([])
  #firewallRules = initialFirewallState([])
  readonly #readOnly: Record<DiskName, ActiveCondition | undefined> = {
    engine: undefined,
    state: undefined,
  }
  #poolCondition: ActiveCondition | undefined
  /** Set while a check of the pool runs. `seenMs` is monotonic. */
  #poolCheck: { waitedMs: number; seenMs: number } | undefined
  #mountsCondition: ActiveCondition | undefined
  #nameServersCondition: ActiveCondition | undefined
  /** The times of the next checks, on the monotonic clock. */
  #nextFirewallCheckMs = -Infinity
  #nextNameServersCheckMs = -Infinity
  readonly #nextTestWriteMs = { engine: -Infinity, state: -Infinity }
  /** Unfinished checks. A check of a hung disk may never return. */
  readonly #diskChecks = new Map<DiskName, { hasTimedOut: boolean; timer: Timer }>()
  /** The updates of several units wait for the same test write. */
  #engineDiskTest: Promise<void> | undefined
  /** True once the engine has answered, or has been silent for too long. */
  #isEngineStateKnown = false
  #isRestored = false
  #wasListed = false
  #active: readonly ActiveCondition[] = []
  #reported: readonly ReportedCondition[] | undefined
  #sleeper: Sleeper | undefined

  constructor(options: MachineConditionsOptions) {
    this.#options = options
    this.#startedMs = options.clock.monotonicMs()
    this.#restarts = new EngineRestarts(options)
  }

  /** The machine's conditions; undefined before `restore`, and until the states of the engine and the disks are known. */
  get reported(): readonly ReportedCondition[] | undefined {
    return this.#isRestored ? this.#reported : undefined
  }

  /** Undefined while the engine can write to its disk. */
  get whyEngineCannotWrite(): string | undefined {
    return this.#readOnly.engine && withRemedy(this.#readOnly.engine)
  }

  /** Makes a test write to the engine's disk now, unless a check runs or has found a fault. A disk that hangs is a fault. */
  async testEngineDisk(): Promise<void> {
    const { enginePath, clock } = this.#options
    const path = enginePath()
    if (path === undefined || this.#readOnly.engine !== undefined) return
    this.#nextTestWriteMs.engine = -Infinity
    const test = () => this.#checkWritable('engine', path, clock.monotonicMs())
    this.#engineDiskTest ??= this.#checkDisk('engine', test).finally(() => {
      this.#engineDiskTest = undefined
    })
    await waitAtMost(clock, diskTimeoutMs + 1000, this.#engineDiskTest)
  }

  /**
   * Call this once, with the conditions in the machine's record. The checks do not wait for it, because the store may
   * have no quorum.
   */
  restore(stored: readonly ReportedCondition[]): void {
    this.#isRestored = true
    const added = stored
      .filter(isMeasuredHere)
      .filter(({ type }) => !findCondition(this.#active, type))
    if (added.length === 0) return
    const known = [...this.#active, ...added]
    this.#active = known
    if (findCondition(added, 'EngineReady') && this.#engine.isReady) {
      const { failures } = this.#engine
      this.#engine = { ...initialEngineState(added), failures, hasStarted: failures > 0 }
    }
    this.#diskPressure.engine = initialDiskState('engine', known)
    this.#diskPressure.state = initialDiskState('state', known)
    // The record does not say which of the two disks is filling up.
    this.#diskFillingUp.engine = initialFillingState(known)
    this.#diskFillingUp.state = initialFillingState(known)
    this.#memory = initialMemoryState(known)
    this.#overload = initialOverloadState(known)
    this.#kernelResources = initialKernelResourcesState(known)
    this.#firewallRules = initialFirewallState(known)
    this.#readOnly.engine ??= knownReadOnlyCondition('engine', known)
    this.#readOnly.state ??= knownReadOnlyCondition('state', known)
    this.#poolCondition ??= findCondition(known, 'PoolUnwritable')
    this.#mountsCondition ??= findCondition(known, 'MountMissing')
    this.#nameServersCondition ??= findCondition(known, 'NameServersOutdated')
    this.#nextFirewallCheckMs = -Infinity
    this.#nextNameServersCheckMs = -Infinity
    this.#updateIfKnown()
    this.#sleeper?.wake()
  }

  /** Runs until `signal` aborts. Never rejects. */
  async run(signal: AbortSignal): Promise<void> {
    this.#sleeper = new Sleeper(this.#options.clock, signal)
    const saved = await this.#options.engineFailures.read()
    if (saved !== undefined) this.#engine = { ...this.#engine, ...saved, hasStarted: true }
    while (!signal.aborted) {
      const isSteady = await this.#check()
      await this.#sleeper.sleep(isSteady ? engineProbeEveryMs : engineRetryProbeMs)
    }
    for (const { timer } of this.#diskChecks.values()) timer.cancel()
  }

  /** Updates the condition of the engine's disk. `images/gc.ts` measures its space. */
  updateEngineDisk(space: DiskSpace): void {
    this.#updateDisk('engine', space)
    this.#updateIfKnown()
  }

  #updateDisk(disk: DiskName, space: DiskSpace): void {
    const { clock, name } = this.#options
    const use = toDiskUse(space)
    const nowMs = clock.monotonicMs()
    this.#diskPressure[disk] = updateDiskPressure(this.#diskPressure[disk], use, nowMs, name)
    this.#diskFillingUp[disk] = updateDiskFilling(this.#diskFillingUp[disk], use, nowMs, name)
  }

  /**
   * Called when a container could not start. The next check then also makes a test write and checks the
   * firewall rules, to find out whether the machine is the cause.
   */
  onContainerStartFailed(): void {
    this.#nextTestWriteMs.engine = -Infinity
    this.#nextFirewallCheckMs = -Infinity
  }

  /** Call this after each listing. The leader must learn that the engine is back before it sees units restart there. */
  onListing(): void {
    const isListed = this.#options.isListed()
    if (isListed && !this.#wasListed && !this.#engine.isReady) this.#sleeper?.wake()
    this.#wasListed = isListed
  }

  /** The next check then also looks for the engine's firewall rules. */
  onKernelChange(): void {
    this.#nextFirewallCheckMs = -Infinity
  }

  /**
   * Checks the machine once. Resolves with true if the engine answered and is ready. Otherwise `run` probes again
   * sooner.
   */
  async #check(): Promise<boolean> {
    const { containers, clock, isListed, unlistedForMs, onEngineUnresponsive } = this.#options
    const sentMs = clock.monotonicMs()
    const failure = await containers.probeEngine()
    const stuckVolume = this.#options.volumeStore.takeStuckVolume()
    this.#restarts.update({
      looksDeadlocked: failure?.looksDeadlocked === true,
      // An engine that does not answer may be starting after its last restart.
      stuckVolume: failure === undefined ? stuckVolume : undefined,
    })
    // A listing inspects containers, so one stuck container can block the listing. The agent then starts nothing.
    const failedProbe =
      failure?.command ?? (unlistedForMs() >= failedListingsMs ? 'docker inspect' : undefined)
    if (failure !== undefined || unlistedForMs() > 0) onEngineUnresponsive()
    const nowMs = clock.monotonicMs()
    // The listings may be what has failed, so a probe alone does not show that the engine has recovered.
    const isConclusive = failedProbe !== undefined || this.#engine.isReady || isListed()
    if (isConclusive) this.#updateEngine({ sentMs, nowMs, failedProbe })
    await this.#checkHost(nowMs)
    // An engine creates its rules while it starts, before it answers.
    if (failure === undefined) await this.#safely(() => this.#checkFirewallRules(nowMs))
    this.#isEngineStateKnown ||= failedProbe === undefined || !this.#engine.isReady
    this.#updateIfKnown()
    return failedProbe === undefined && this.#engine.isReady
  }

  #updateEngine(probe: EngineProbe): void {
    const { name, engineFailures } = this.#options
    const { hasStarted, isReady } = this.#engine
    this.#engine = updateEngineState(this.#engine, probe, name)
    if (hasStarted && isReady !== this.#engine.isReady)
      void engineFailures.write(this.#engine.failures)
  }

  /** A condition that cannot be measured keeps its previous state. */
  async #checkHost(nowMs: number): Promise<void> {
    const { host, name, missingMounts, enginePath } = this.#options
    const checks = [
      async () => {
        const memory = await host.memory()
        if (memory !== undefined)
          this.#memory = updateMemoryPressure(this.#memory, memory, nowMs, name)
      },
      async () => {
        const resources = await host.kernelResources()
        this.#kernelResources = updateKernelResources(this.#kernelResources, resources, nowMs, name)
      },
      () => this.#checkOverload(nowMs),
    ]
    void this.#checkDisk('engine', async () => {
      const path = enginePath()
      if (path !== undefined) await this.#checkWritable('engine', path, nowMs)
      // Each container's resolv.conf is on this disk.
      await this.#checkNameServers(nowMs)
    })
    void this.#checkDisk('state', async () => {
      const missing = await missingMounts().catch(() => undefined)
      if (missing !== undefined) this.#mountsCondition = missingMountCondition(missing, name)
      const space = await this.#options.stateDiskSpace?.()
      if (space === undefined) {
        this.#diskPressure.state = initialDiskState('state', [])
        this.#diskFillingUp.state = initialFillingState([])
        this.#readOnly.state = undefined
        return
      }
      this.#updateDisk('state', space)
      await this.#checkWritable('state', space.path, nowMs)
    })
    void this.#checkPool(nowMs)
    for (const check of checks) await this.#safely(check)
  }

  /**
   * Runs `runCheck` for a disk. No other check waits for this one, because a disk that hangs never answers. Each disk
   * has at most one check at a time, because a hung check ties up one of Node's few file I/O threads. Never rejects.
   */
  async #checkDisk(disk: DiskName, runCheck: () => Promise<void>): Promise<void> {
    if (this.#diskChecks.has(disk)) return
    const { clock, enginePath } = this.#options
    const onTimeout = (): void => {
      check.hasTimedOut = true
      // The check of the state disk also looks at other mounts, which may be the ones that hang.
      if (disk === 'engine')
        this.#setWhyNotWritable(
          disk,
          enginePath() ?? '',
          `no response in ${diskTimeoutMs / 1000} s`,
        )
      this.#updateIfKnown()
    }
    // Split the timeout into two timers. After a machine freeze, a single timer would be overdue and would fire before
    // the disk can answer.
    const firstHalf: Timer = clock.after(diskTimeoutMs / 2, () => {
      check.timer = clock.after(diskTimeoutMs / 2, onTimeout)
    })
    const check = { hasTimedOut: false, timer: firstHalf }
    this.#diskChecks.set(disk, check)
    await this.#safely(runCheck)
    check.timer.cancel()
    this.#diskChecks.delete(disk)
    this.#updateIfKnown()
  }

  async #safely(runCheck: () => Promise<void>): Promise<void> {
    try {
      await runCheck()
    } catch (error) {
      const cause = describeError(error)
      this.#options.log.debug('cannot measure a condition of this machine', { cause })
    }
  }

  async #checkOverload(nowMs: number): Promise<void> {
    const { host, name, unitLoads } = this.#options
    const pressure = await host.pressure()
    if (pressure === undefined) return
    this.#overload = updateOverload(
      this.#overload,
      { pressure, units: this.#unitLoads },
      nowMs,
      name,
    )
    const { isHigh, changingSinceMs } = this.#overload.level
    const isAboutToBegin = !isHigh && changingSinceMs !== undefined
    // An overloaded engine often fails to answer, so a single attempt at the end would often name no unit.
    this.#unitLoads = isAboutToBegin ? await unitLoads() : []
  }

  #electionsCondition(): ActiveCondition | undefined {
    const { clock, name, leadershipLossesMs } = this.#options
    const facts = { lossesMs: leadershipLossesMs?.() ?? [], startedMs: this.#startedMs }
    return frequentElectionsCondition(this.#active, facts, clock.monotonicMs(), name)
  }

  async #checkWritable(disk: DiskName, path: string, nowMs: number): Promise<void> {
    const { host } = this.#options
    // After a failed test write, only another test write can show that the disk works again.
    const shouldTestWrite =
      this.#readOnly[disk] !== undefined || nowMs >= this.#nextTestWriteMs[disk]
    if (shouldTestWrite) this.#nextTestWriteMs[disk] = nowMs + testWriteEveryMs
    this.#setWhyNotWritable(disk, path, await host.detectFileSystemFailure(path, shouldTestWrite))
  }

  /** Nothing waits for this check, because it may have to mount the pool. Never rejects. */
  async #checkPool(nowMs: number): Promise<void> {
    const { volumeStore, enginePath, name } = this.#options
    const running = this.#poolCheck
    if (running !== undefined) {
      // A freeze of the whole machine must not use up the time.
      running.waitedMs += Math.min(nowMs - running.seenMs, poolHangsAfterMs / 4)
      running.seenMs = nowMs
      if (running.waitedMs >= poolHangsAfterMs)
        this.#poolCondition ??= poolCondition('WritesHang', name)
      return
    }
    if (enginePath() === undefined) return
    this.#poolCheck = { waitedMs: 0, seenMs: nowMs }
    await this.#safely(async () => {
      const fault = await volumeStore.findPoolFault()
      if (fault === this.#poolCondition?.reason) return
      this.#poolCondition = fault && poolCondition(fault, name)
      this.#updateIfKnown()
    })
    this.#poolCheck = undefined
  }

  #setWhyNotWritable(disk: DiskName, path: string, reason: string | undefined): void {
    const fault = reason === undefined ? undefined : { disk, path, reason }
    this.#readOnly[disk] = readOnlyFilesystemCondition(
      this.#readOnly[disk],
      fault,
      this.#options.name,
    )
  }

  async #checkFirewallRules(nowMs: number): Promise<void> {
    if (nowMs < this.#nextFirewallCheckMs) return
    this.#nextFirewallCheckMs = nowMs + firewallCheckEveryMs
    const arePresent = await this.#options.host.hasEngineFirewallRules()
    // If the rules are missing, check again soon to confirm it.
    if (arePresent === false) this.#nextFirewallCheckMs = -Infinity
    this.#firewallRules = updateFirewallRules(
      this.#firewallRules,
      arePresent,
      nowMs,
      this.#options.name,
    )
  }

  async #checkNameServers(nowMs: number): Promise<void> {
    if (nowMs < this.#nextNameServersCheckMs) return
    this.#nextNameServersCheckMs = nowMs + nameServersCheckEveryMs
    const { name, unitsWithOldNameServers } = this.#options
    const units = await unitsWithOldNameServers()
    if (units !== undefined) this.#nameServersCondition = nameServersCondition(units, name)
  }

  /**
   * Updates the reported conditions. The first report waits until the engine's state is known and the disks have been
   * checked. Until then, the leader keeps the conditions that it has already recorded.
   */
  #updateIfKnown(): void {
    // A finished check is removed from the map, so this is true when each check has finished or timed out.
    const noDiskCheckPending = [...this.#diskChecks.values()].every(
      ({ hasTimedOut }) => hasTimedOut,
    )
    const areStatesKnown = this.#isEngineStateKnown && noDiskCheckPending
    if (this.#reported !== undefined || areStatesKnown) this.#update()
  }

  #update(): void {
    const { log, metrics, onChange, name } = this.#options
    const foreignServer = this.#options.foreignDhcpServer?.()
    const pressure = [
      ...this.#diskPressure.engine.conditions,
      ...this.#diskPressure.state.conditions,
    ]
    const filling = this.#diskFillingUp.engine.condition ?? this.#diskFillingUp.state.condition
    const unsupported = this.#options.unsupportedEngine?.()
    const hasEngineAnswered = this.#options.enginePath() !== undefined
    const conditions = [
      hasEngineAnswered
        ? unsupported && unsupportedEngineCondition(unsupported, name)
        : findCondition(this.#active, 'EngineUnsupported'),
      // The probes and their advice are for Docker. Podman misses their time limit when it is merely busy.
      unsupported === 'Podman' ? undefined : this.#engine.condition,
      this.#readOnly.engine ?? this.#readOnly.state,
      this.#poolCondition,
      this.#mountsCondition,
      // The early warning `DiskFillingUp` is redundant once a disk is under pressure.
      ...(pressure.length > 0 ? pressure : [filling]),
      this.#memory.condition,
      ...this.#kernelResources.conditions,
      // An unsupported engine has other rules than those that the check looks for.
      unsupported === undefined ? this.#firewallRules.condition : undefined,
      ...(this.#options.networkConditions?.(this.#active) ?? []),
      this.#nameServersCondition,
      this.#overload.condition,
      this.#electionsCondition(),
      foreignServer === 'unknown'
        ? findCondition(this.#active, 'ForeignDhcpServer')
        : foreignServer && foreignServerCondition(foreignServer, name),
    ].filter((condition) => condition !== undefined)
    // A type with several causes is reported with the first.
    this.#active = conditions.filter((each) => findCondition(conditions, each.type) === each)
    const reported = this.#active.map(toReported)
    const previouslyReported = this.#reported ?? []
    this.#reported = reported
    for (const type of measuredTypes) {
      const isFound = reported.some((each) => each.type === type)
      metrics.gauge('jangada_machine_condition', isFound ? 1 : 0, { type })
    }
    const added = reported.filter(
      ({ type }) => !previouslyReported.some((each) => each.type === type),
    )
    for (const each of added) log.warn(withRemedy(each), { condition: each.type })
    const isEngineBack =
      reported.some(isOfAnsweringEngine) && !previouslyReported.some(isOfAnsweringEngine)
    if (isEngineBack || added.length > 0 || reported.length !== previouslyReported.length)
      onChange()
  }
}

const isOfAnsweringEngine = ({ isAnswering }: ReportedCondition): boolean => isAnswering === true

const measuredTypes = [
  'EngineReady',
  'EngineUnsupported',
  'ReadonlyFilesystem',
  'PoolUnwritable',
  'MountMissing',
  'DiskFillingUp',
  'DiskPressure',
  'InodePressure',
  'MemoryPressure',
  'PIDPressure',
  'OpenFilesPressure',
  'ConntrackPressure',
  'SocketPressure',
  'FileDescriptorPressure',
  'ForeignDhcpServer',
  'NetworkUnavailable',
  'OverlayUnreachable',
  'OverlayOverlap',
  'NameServersOutdated',
  'Overloaded',
  'FrequentElections',
] as const

const isMeasuredHere = (
  condition: ReportedCondition,
): condition is ReportedCondition & ActiveCondition =>
  measuredTypes.some((type) => type === condition.type)

const toDiskUse = (disk: DiskSpace): DiskUse => ({
  path: disk.path,
  bytesPercent: bytesPercent(disk),
  inodesPercent: inodesPercent(disk),
})

const toReported = ({
  type,
  reason,
  message,
  remedy,
  isAnswering,
}: ActiveCondition): ReportedCondition => ({
  type,
  status: !statusWhenHealthy[type],
  reason,
  // Members reject a heartbeat with a longer text, and the machine would then count as lost.
  message: cutText(message, textMax),
  ...(remedy !== undefined && { remedy: cutText(remedy, textMax) }),
  ...(isAnswering && { isAnswering }),
})
