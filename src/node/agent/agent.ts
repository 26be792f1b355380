/**
 * The agent makes this machine run the units that are placed on it, reports their states, and sends heartbeats to
 * show that the machine is alive. `core/reconcile` decides which actions are needed. This file reads the
 * state of the machine and carries the actions out. `status/unit-reporter.ts` reports the result.
 *
 * After a restart, the agent finds what it needs in the labels of the containers, in the store, and in the
 * state directory (for example which images it pulled for units). Stopping or killing the agent does not affect any
 * container.
 */
import { once } from '../../base/collections/memoize.ts'
import type { ContainerFacts } from '../../base/units/engine-facts.ts'
import { toHex } from '../../base/encoding/bytes.ts'
import { type UnitName, unitName } from '../../base/ids.ts'
import type { EndedInstances } from '../../core/jobs/results.ts'
import { hostUnitOf, jobOf, ownerOf } from '../../core/reconcile/labels.ts'
import { recordFailedHook, recordImagePull } from '../../core/reconcile/history.ts'
import { hostDependencies } from '../../core/reconcile/host-units.ts'
import { reconcile } from '../../core/reconcile/reconcile.ts'
import { stopInOrder } from '../../core/reconcile/stop-order.ts'
import { propagateStops } from '../../core/reconcile/stop-propagation.ts'
import type { DesiredUnit, HookFailure, UnitHistory } from '../../core/reconcile/types.ts'
import { machines } from '../../core/records/keyspace.ts'
import type { UnitStateRecord } from '../../core/records/schemas/unit.ts'
import { hostPortsOf } from '../../core/units/data-paths.ts'
import type { Timer } from '../../ports/clock.ts'
import type { EngineInfo } from '../../ports/engine/containers.ts'
import type { Images } from '../../ports/engine/images.ts'
import type { HostFacts } from '../../ports/host/host.ts'
import type { NewEvent } from '../cluster-state/events.ts'
import { readRecord } from '../cluster-state/record-access.ts'
import { silentForMsMax } from '../replica/heartbeat-messages.ts'
import { countEngineCalls, countReconcile, type ReconcileCause } from './agent-metrics.ts'
import type { AgentOptions } from './agent-options.ts'
import { EngineWatch, noLiveRestoreEvent } from './engine/watch.ts'
import { withRemedy } from '../../base/text/reasons.ts'
import { hasRoomForContainer } from '../../core/conditions/disk-pressure.ts'
import { conditionsAfterRegistration } from '../../core/records/schemas/machine.ts'
import { ReportLoop } from './status/report-loop.ts'
import { DataMounts, type RunningUnit } from './volumes/data-mounts.ts'
import { resolveContainer } from './unit-container.ts'
import { earlierFileError, ExecSessions } from './exec/exec.ts'
import { Fence, fencedEvent, StartNotAllowed } from './fence.ts'
import { FloatingAddresses } from './floating-addresses.ts'
import { EngineFailuresFile } from './engine/failures-file.ts'
import { ForeignContainers } from './engine/foreign-containers.ts'
import { HostUnitRunner } from './host-unit-runner.ts'
import { ImageGc } from './images/gc.ts'
import { PinnedImages } from './images/pinned-images.ts'
import type { PinnedImage } from '../../base/units/image-digests.ts'
import { JobInstances } from './job-instances.ts'
import { KernelChecks } from './kernel-checks.ts'
import { UnlistedContainers } from './engine/unlisted-containers.ts'
import { UnitRuns } from './logs/unit-runs.ts'
import { unitsWithOldNameServers } from './name-servers.ts'
import { ClusterSocket } from './overlay/cluster-socket.ts'
import type { LocalProxies } from './overlay/local-proxies.ts'
import { UnitAddresses } from './overlay/unit-addresses.ts'
import { PlacedUnits, staysOnItsMachine } from './placed-units.ts'
import { MachineConditions } from './status/machine-conditions.ts'
import { MachineDevices } from './status/devices.ts'
import { VolumeGuard } from './volumes/guard.ts'
import { PreviousRuns } from './logs/previous-runs.ts'
import { stopNoticeTimeoutMsMin, HeartbeatLoop } from './status/heartbeat.ts'
import { Registration } from './status/registration.ts'
import { writeEvent } from './status/write-event.ts'
import { type RetryContext, retryUntilDone } from './retry.ts'
import { readReportedStates } from './stored-units.ts'
import { Reports } from './status/reports.ts'
import {
  historyAfterStart,
  pullLimits,
  type StartAction,
  type StartOutcome,
  type StartsOptions,
} from './starts/starts.ts'
import { StuckContainers } from './engine/stuck-containers.ts'
import { type ReconciledUnits, UnitReporter } from './status/unit-reporter.ts'
import { ExitsWhileEngineDown } from './engine/exits-while-engine-down.ts'
import { Usage, type UsageContext } from './status/usage.ts'
import { ActionRunner, type PostStartAction } from './action-runner.ts'
import { UnitBlobs, withBlobImages } from './resources/blobs.ts'
import { KeptVolumes } from './volumes/kept-volumes.ts'
import { HostPorts } from './resources/host-ports.ts'
import { UnitNetworks } from './resources/networks.ts'
import { Attachments } from './exec/attachments.ts'
import { PrivilegedObjects } from './resources/privileged-objects.ts'
import { UnusedResources } from './resources/unused.ts'
import { UnitSecrets } from './resources/secrets.ts'
import { describeError } from '../../base/errors.ts'

/** Length of the random id that distinguishes this agent process from the previous one. */
const processIdBytes = 8

/** The resources that units need on their machine besides containers, images and secrets. */
interface UnitResources {
  readonly blobs: UnitBlobs
  readonly networks: UnitNetworks
  readonly keptVolumes: KeptVolumes
  readonly privilegedObjects: PrivilegedObjects
  readonly addresses: UnitAddresses
  readonly clusterSocket: ClusterSocket
  readonly jobInstances: JobInstances
  readonly unused: UnusedResources
}

interface KeptStopped {
  /** The units with one of these volumes, or else all units, are treated as `loaded`. */
  readonly volumes: readonly string[] | undefined
  /** They start as soon as the last rounds are withdrawn. */
  isEnding: boolean
  /** The machine offers to hold no floating address. */
  refusesAddresses?: true
}

export class Agent {
  readonly #options: AgentOptions & RetryContext & { readonly processId: string }
  readonly usage: Usage
  readonly exec: ExecSessions
  readonly runs: UnitRuns
  readonly floatingAddresses: FloatingAddresses
  readonly kernelChecks: KernelChecks
  readonly #previousRuns: PreviousRuns
  readonly #stop = new AbortController()
  readonly #reports = new Reports()
  readonly #placedUnits: PlacedUnits
  readonly #engineWatch: EngineWatch
  readonly #heartbeatLoop: HeartbeatLoop
  readonly #reportLoop: ReportLoop
  readonly #fence: Fence
  readonly #hostUnits: HostUnitRunner
  readonly #registration: Registration
  readonly #foreignContainers: ForeignContainers
  readonly #imageGc: ImageGc
  readonly #volumeGuard: VolumeGuard
  readonly #unlistedContainers: UnlistedContainers
  readonly #machineConditions: MachineConditions
  readonly #devices: MachineDevices
  readonly #dataMounts: DataMounts
  readonly #exitsWhileEngineDown: ExitsWhileEngineDown
  readonly #stuckContainers: StuckContainers
  readonly #hostFacts: () => Promise<HostFacts>
  readonly #reporter: UnitReporter
  readonly #unitSecrets: UnitSecrets
  readonly #resources: UnitResources
  readonly #attachments: Attachments
  readonly #hostPorts: HostPorts
  #actionRunner: ActionRunner | undefined
  #history: ReadonlyMap<UnitName, UnitHistory> = new Map()
  /**
   * Unit states that the previous agent process reported. Undefined until they are read. Emptied after the first
   * comparison with the containers.
   */
  #previousStates: ReadonlyMap<UnitName, UnitStateRecord> | undefined
  #reconcileTimer: Timer | undefined
  #engineInfo: EngineInfo | undefined
  #warnedOfLiveRestore = false
  /** Present from `stopUnits` until the units may start again. This is not recorded in the store. */
  #keptStopped: KeptStopped | undefined

  constructor(options: AgentOptions) {
    const containers = countEngineCalls(options.containers, options.metrics)
    const processId = toHex(options.entropy.bytes(processIdBytes))
    this.#options = { ...options, containers, processId, signal: this.#stop.signal }
    const { log, host } = options
    this.#hostFacts = once(() => host.facts())
    this.#devices = new MachineDevices({ ...options, onChange: () => this.factsChanged() })
    this.#placedUnits = this.#createPlacedUnits()
    this.#resources = this.#createResources()
    this.#engineWatch = this.#createEngineWatch()
    this.#foreignContainers = new ForeignContainers(options)
    this.#hostPorts = new HostPorts(options)
    this.#unitSecrets = this.#createUnitSecrets()
    this.#reporter = this.#createReporter()
    this.#dataMounts = new DataMounts({
      ...options,
      enginePath: this.#enginePath,
      placedUnits: () =>
        (this.#placedUnits.desired ?? []).map(({ name: unit, hash }) => ({
          unit,
          job: this.#placedUnits.specOf(unit, hash)?.job?.job,
        })),
      runningUnits: () => this.#runningUnits(),
    })
    this.#machineConditions = this.#createMachineConditions()
    this.#exitsWhileEngineDown = new ExitsWhileEngineDown({
      host,
      log,
      onChange: () => this.#reconcile('clock'),
    })
    this.#imageGc = this.#createImageGc()
    this.#volumeGuard = this.#createVolumeGuard()
    this.#unlistedContainers = this.#createUnlistedContainers()
    this.#stuckContainers = this.#createStuckContainers()
    this.#previousRuns = new PreviousRuns(this.#options)
    this.runs = new UnitRuns({ ...this.#options, previousRuns: this.#previousRuns })
    this.usage = new Usage(this.#engineContext)
    this.#attachments = new Attachments(containers)
    this.exec = new ExecSessions(this.#engineContext, this.#attachments, (unit, hash) =>
      this.#requireUnprivileged(unit, hash),
    )
    this.#fence = this.#createFence()
    this.#hostUnits = this.#createHostUnitRunner()
    this.floatingAddresses = this.#createFloatingAddresses()
    this.kernelChecks = this.#createKernelChecks()
    this.#registration = this.#createRegistration()
    this.#heartbeatLoop = this.#createHeartbeatLoop()
    this.#reportLoop = this.#createReportLoop()
  }

  /** Starts all loops and returns immediately. They run until `stop`. */
  start(): void {
    const { signal } = this.#stop
    void this.#heartbeatLoop.run(signal)
    this.#registration.request()
    void this.#devices.run(signal)
    this.kernelChecks.start()
    this.floatingAddresses.start()
    this.#hostUnits.start()
    void this.#placedUnits.run(signal)
    void this.#resources.addresses.machineOverlay.run()
    void retryUntilDone(this.#options, 'cannot read the last unit states', async () => {
      // The first report may quote the output of a container. Load the secrets first, so that they can be
      // redacted from that output.
      await this.#unitSecrets.load()
      const { store, machineId, volumeAgent } = this.#options
      const [states, machine, { bootId }] = await Promise.all([
        readReportedStates(store, machineId),
        readRecord(store, machines, machineId),
        this.#hostFacts(),
        // No unit starts before this.
        volumeAgent?.withdrawLastRounds(),
      ])
      this.#previousStates = states
      // The record may still be that of the previous boot.
      this.#machineConditions.restore(conditionsAfterRegistration(machine?.value, bootId) ?? [])
      this.#reconcile('placements')
      void this.#registration.rebooted.then(() => this.#reportReboot())
      return true
    })
    void this.#hostFacts().then(({ bootId }) => {
      this.#actionRunner = this.#createActionRunner(bootId)
      if (!signal.aborted) void this.#engineWatch.run(signal)
      void this.#machineConditions.run(signal)
    })
  }

  /**
   * Pulls the base image of a build. The image is then subject to the same garbage collection as the image of a unit.
   */
  readonly pullImage: Images['pull'] = (reference, options) =>
    this.#imageGc.pull(reference, options)

  /** Gets the image of a unit that may come to this machine. Never rejects, but resolves with the cause of a failure. */
  readonly fetchImage = async (
    image: string,
    signal: AbortSignal,
    pin?: PinnedImage,
  ): Promise<string | undefined> => {
    const { containers, copyImage, log } = this.#options
    const options = { limits: pullLimits, signal, onProgress: () => {} }
    const copy = () =>
      this.#imageGc.remembering(copyImage)(image, {
        ...options,
        ...(pin && { digest: pin.digest }),
      })
    const pull = (reference: string) => this.#imageGc.pull(reference, options)
    try {
      if (pin !== undefined) {
        const pins = new PinnedImages(containers)
        if ((await pins.findPinned(pin, image)) === undefined) await pins.fetch(pin, copy, pull)
      } else if ((await containers.imageId(image)) === undefined && !(await copy()))
        await pull(image)
      return undefined
    } catch (error) {
      const cause = describeError(error)
      log.info('cannot fetch an image in advance', { image, cause })
      return cause
    }
  }

  readonly addressesInUse = (addresses: readonly string[]) =>
    this.#resources.addresses.inUse(addresses)

  get localProxies(): LocalProxies {
    return this.#resources.addresses.localProxies
  }

  /** Writes this machine's record again, because facts about the machine have changed. */
  factsChanged(): void {
    this.#registration.request()
  }

  /**
   * Ends every loop, and leaves the containers running. First, the agent announces an expected downtime of
   * `silentForMs`, so that the members do not declare the machine lost in that time. 0 means that the machine is
   * shutting down, so the members do not wait for it. The agent waits for the members' responses for at most
   * `announceTimeoutMs` or `stopNoticeTimeoutMsMin`, whichever is longer.
   */
  async stop({
    silentForMs = 0,
    announceTimeoutMs = stopNoticeTimeoutMsMin,
  }: { readonly silentForMs?: number; readonly announceTimeoutMs?: number } = {}): Promise<void> {
    if (this.#stop.signal.aborted) return
    const timeoutMs = Math.max(stopNoticeTimeoutMsMin, announceTimeoutMs)
    await this.#heartbeatLoop.announceStop(Math.min(silentForMsMax, silentForMs), timeoutMs)
    this.#stop.abort()
    this.#actionRunner?.stop()
    this.#reconcileTimer?.cancel()
  }

  /**
   * Stops all units before a reboot, in the reverse order of their start, and each with its own stop settings. They
   * stay stopped until `startUnits` is called or the agent restarts. With `volumes`, stops only the units that use one.
   */
  stopUnits(volumes?: readonly string[]): void {
    const areAllStopped = this.#keptStopped !== undefined && !this.#keptStopped.volumes
    this.#keptStopped = { volumes: areAllStopped ? undefined : volumes, isEnding: false }
    this.#reconcile('placements')
  }

  /** Those of `busyUnits` that `stopUnits` stops. */
  unstoppedUnits(): readonly string[] {
    const others = new Set<string>(
      this.#placedUnits.desired?.flatMap((unit) => (this.#isKeptStopped(unit) ? [] : unit.name)),
    )
    return this.busyUnits().filter((name) => !others.has(name))
  }

  #isKeptStopped({ name, hash }: DesiredUnit): boolean {
    const volumes = this.#keptStopped?.volumes
    if (volumes === undefined) return this.#keptStopped !== undefined
    const spec = this.#placedUnits.specOf(name, hash) ?? this.#placedUnits.hostSpecOf(name, hash)
    return spec?.needs.volumes?.some((each) => volumes.includes(each)) === true
  }

  /** Call this after `stopUnits`. Waits a few seconds at most for the floating addresses to move. */
  async handOverAddresses(): Promise<void> {
    if (this.#keptStopped === undefined) return
    this.#keptStopped.refusesAddresses = true
    await this.floatingAddresses.handOver()
  }

  /** Call this after `stopUnits`. Has the standbys fetch the volumes. Never rejects. */
  async sendLastRounds(): Promise<void> {
    const kept = this.#keptStopped
    if (kept === undefined || kept.isEnding || !this.knowsItsUnits) return
    const areUnitsStopped = this.isEngineReachable && this.unstoppedUnits().length === 0
    await this.#options.volumeAgent?.sendLastRounds(areUnitsStopped, kept.volumes)
  }

  /** See `VolumeAgent.failoverVolumes`. */
  get failoverVolumes(): readonly string[] {
    return this.#options.volumeAgent?.failoverVolumes ?? []
  }

  /** After a last round, the units start only when the store has taken its withdrawal. */
  startUnits(): void {
    const kept = this.#keptStopped
    if (kept === undefined || kept.isEnding) return
    kept.isEnding = true
    void retryUntilDone(this.#options, 'cannot withdraw the last round', async () => {
      if (this.#keptStopped === kept) await this.#options.volumeAgent?.withdrawLastRounds()
      if (this.#keptStopped === kept) this.#keptStopped = undefined
      this.#reconcile('placements')
      return true
    })
  }

  /** False until the agent has read its placements. Until then, it neither starts nor stops anything. */
  get knowsItsUnits(): boolean {
    return this.#placedUnits.desired !== undefined && this.#previousStates !== undefined
  }

  get isKeepingUnitsStopped(): boolean {
    return this.#keptStopped !== undefined
  }

  /**
   * The units that are running, starting or stopping. While the engine does not answer, only host units are
   * listed, because no container can be stopped.
   */
  busyUnits(): readonly string[] {
    const hostUnits = this.#hostUnits.busyUnits
    if (!this.isEngineReachable) return hostUnits
    const running = this.#runningUnits().map(({ unit }) => unit)
    return [...running, ...hostUnits, ...(this.#actionRunner?.inFlight.keys() ?? [])]
  }

  /** The states of all units that are placed on this machine or have a container on it. */
  unitStates(): readonly UnitStateRecord[] {
    return this.#reports.states
  }

  isJobInstance(state: UnitStateRecord): boolean {
    return this.#reporter.isJobInstance(state)
  }

  /** Refreshes the container list first, because a container's exit event may not have arrived yet. */
  async listEndedInstances(): Promise<EndedInstances> {
    if (this.isEngineReachable) await this.#engineWatch.refresh()
    return this.#resources.jobInstances.listEnded(this.#engineWatch.containers, this.#history)
  }

  /** Whether the container engine has answered the latest request to list containers. */
  get isEngineReachable(): boolean {
    return this.#engineWatch.containers !== undefined
  }

  /**
   * When the agent sent the last acknowledged heartbeat, on the monotonic clock; undefined before the first.
   */
  get lastAckedSentAtMs(): number | undefined {
    return this.#heartbeatLoop.lastAckedSentAtMs
  }

  get #engineContext(): UsageContext {
    const { clusterId, containers, clock } = this.#options
    const { signal } = this.#stop
    const lastContainerList = (): ReturnType<UsageContext['lastContainerList']> =>
      this.#engineWatch.containers
    return { clusterId, containers, clock, signal, lastContainerList }
  }

  #createPlacedUnits(): PlacedUnits {
    return new PlacedUnits({
      ...this.#options,
      onChange: () => {
        const { specs, desired } = this.#placedUnits
        this.#resources.unused.update(specs, desired)
        this.#resources.clusterSocket.update(desired)
        this.#reconcile('placements')
      },
      onListed: () => this.#reporter.onPlacementsListed(),
      onPlacementRemoved: (unit) => this.#reporter.onPlacementRemoved(unit),
    })
  }

  #createResources(): UnitResources {
    const options = {
      ...this.#options,
      specs: () => this.#placedUnits.specs,
      specOf: (unit: UnitName, hash: string) => this.#placedUnits.specOf(unit, hash),
      placedUnits: () => this.#placedUnits.desired,
      unitRevisionOf: (unit: UnitName) => this.#placedUnits.unitRevisionOf(unit),
      lastContainerList: () => this.#engineWatch.containers,
    }
    const keptVolumes = new KeptVolumes(options)
    const blobs = new UnitBlobs(options)
    const networks = new UnitNetworks(options)
    const removeUnused = async (): Promise<boolean> => {
      const removals = [blobs, networks, keptVolumes].map((each) => each.removeUnused())
      return !(await Promise.all(removals)).includes(false)
    }
    const addresses = new UnitAddresses({
      ...options,
      lastAckedSentAtMs: () => this.#heartbeatLoop.lastAckedSentAtMs,
      onStranded: () => this.#reconcile('work'),
      onEncryptionChange: () => this.#registration.request(),
      onEvent: (event) => void this.#writeEvent(event),
    })
    return {
      blobs,
      networks,
      keptVolumes,
      privilegedObjects: new PrivilegedObjects(options),
      addresses,
      clusterSocket: new ClusterSocket({ ...options, localNetworks: addresses.localNetworks }),
      jobInstances: new JobInstances({
        ...options,
        redact: (...args) => this.#unitSecrets.redact(...args),
      }),
      unused: new UnusedResources({ ...options, removeUnused }),
    }
  }

  #createEngineWatch(): EngineWatch {
    return new EngineWatch({
      ...this.#options,
      onChange: (cause) => {
        this.#machineConditions.onListing()
        this.#reconcile(cause)
      },
      onConnected: (info) => this.#engineConnected(info),
      onOutOfMemory: (container) => this.#reporter.onOutOfMemory(container),
    })
  }

  #createUnitSecrets(): UnitSecrets {
    return new UnitSecrets({ ...this.#options, onEvent: (event) => void this.#writeEvent(event) })
  }

  #createReporter(): UnitReporter {
    return new UnitReporter({
      ...this.#options,
      reports: this.#reports,
      placedUnits: this.#placedUnits,
      lastContainerList: () => this.#engineWatch.containers,
      redact: (unit, text) => this.#unitSecrets.redact(unit, text),
      onLastLineRead: () => this.#reconcile('work'),
      onContainerChanged: (state, container) => this.#containerChanged(state, container),
      onEvent: (event) => void this.#writeEvent(event),
    })
  }

  #createFloatingAddresses(): FloatingAddresses {
    return new FloatingAddresses({
      ...this.#options,
      lastAckedSentAtMs: () => this.lastAckedSentAtMs,
      isShuttingDown: () => this.#keptStopped?.refusesAddresses === true,
      onSubnetsChange: () => this.factsChanged(),
      onEvent: (event) => void this.#writeEvent(event),
    })
  }

  #createKernelChecks(): KernelChecks {
    const checks = new KernelChecks({
      ...this.#options,
      addresses: () => [this.#options.address(), ...this.floatingAddresses.all],
      onKernelChange: () => this.#machineConditions.onKernelChange(),
    })
    checks.listeners.add(() => this.#resources.addresses.machineOverlay.checkKernel())
    checks.listeners.add(() => this.floatingAddresses.checkKernel())
    return checks
  }

  #createRegistration(): Registration {
    return new Registration({
      ...this.#options,
      hostFacts: this.#hostFacts,
      machineDevices: this.#devices,
      floatingSubnets: () => this.floatingAddresses.subnets,
      engineInfo: () => this.#engineInfo,
      encryption: () => this.#resources.addresses.machineOverlay.encryption,
      onRegistered: (outcome) => {
        // Heartbeats are acknowledged only after the registration, and the fencer's deadline may be near.
        if (outcome === 'written') this.#heartbeatLoop.sendSoon()
        this.#resources.addresses.machineOverlay.onBootRecorded()
      },
    })
  }

  #createReportLoop(): ReportLoop {
    return new ReportLoop({
      ...this.#options,
      reports: this.#reports,
      bootId: async () => (await this.#hostFacts()).bootId,
    })
  }

  #createHeartbeatLoop(): HeartbeatLoop {
    const options = this.#options
    const { clock, log, metrics } = options
    return new HeartbeatLoop({
      machineId: options.machineId,
      processId: options.processId,
      clock,
      log,
      metrics,
      transport: options.heartbeats,
      conditions: () => this.#machineConditions.reported,
      bootId: async () => (await this.#hostFacts()).bootId,
      memberId: options.memberId,
      machines: options.machines,
      onRegister: () => this.#registration.request(),
      onDuplicateIdentity: options.onDuplicateIdentity,
      onAnswered: (voter, term) => this.#reportLoop.onHeartbeatAnswered(voter, term),
      onNewLeader: () => this.#resources.jobInstances.onNewLeader(),
      onAcknowledged: (sentMs) => this.#fence.extendDeadline(sentMs),
    })
  }

  #createImageGc(): ImageGc {
    const { containers, blobs } = this.#options
    return new ImageGc({
      ...this.#options,
      containers: withBlobImages(containers, blobs),
      pinOf: (spec) => this.#actionRunner?.pinOf(spec) ?? spec.pinnedImage,
      onDiskMeasured: (disk) => this.#machineConditions.updateEngineDisk(disk),
      name: this.#options.facts.name,
      placedUnits: this.#placedUnits,
      onEvent: (event) => void this.#writeEvent(event),
    })
  }

  #createVolumeGuard(): VolumeGuard {
    return new VolumeGuard({
      ...this.#options,
      placedUnits: () => this.#placedUnits.desired,
      lastContainerList: () => this.#engineWatch.containers,
      onEvent: (event) => void this.#writeEvent(event),
    })
  }

  #createUnlistedContainers(): UnlistedContainers {
    return new UnlistedContainers({
      ...this.#options,
      lastContainerList: () => this.#engineWatch.containers,
      onEvent: (event) => void this.#writeEvent(event),
    })
  }

  readonly #enginePath = (): string | undefined => this.#engineInfo?.dataPath

  #createMachineConditions(): MachineConditions {
    return new MachineConditions({
      ...this.#options,
      name: this.#options.facts.name,
      enginePath: this.#enginePath,
      engineFailures: new EngineFailuresFile({
        ...this.#options,
        bootId: async () => (await this.#hostFacts()).bootId,
      }),
      unsupportedEngine: () => this.#engineInfo?.unsupported,
      missingMounts: async () => {
        const areUnitsKnown = this.knowsItsUnits
        const missing = await this.#dataMounts.missingMounts()
        return areUnitsKnown ? missing : undefined
      },
      unitLoads: () => this.usage.loads(),
      unitsWithOldNameServers: () => this.#unitsWithOldNameServers(),
      networkConditions: (previous) => [
        this.kernelChecks.condition(previous),
        ...this.#resources.addresses.machineOverlay.conditions(previous),
      ],
      isListed: () => this.isEngineReachable,
      unlistedForMs: () => this.#engineWatch.unlistedForMs,
      onEvent: (event) => void this.#writeEvent(event),
      onEngineUnresponsive: () => void this.#exitsWhileEngineDown.check(this.#runningContainerIds),
      onChange: () => this.#heartbeatLoop.sendSoon(),
    })
  }

  #runningUnits(): RunningUnit[] {
    return (this.#engineWatch.containers ?? []).flatMap((container) => {
      const owner = ownerOf(container)
      const isOurs = owner?.clusterId === this.#options.clusterId && container.state === 'running'
      const { hostPaths = [] } = container
      return isOurs ? [{ unit: owner.unit, job: jobOf(container), hostPaths }] : []
    })
  }

  async #unitsWithOldNameServers(): Promise<readonly string[] | undefined> {
    const { containers } = this.#engineWatch
    if (this.#engineInfo === undefined || containers === undefined) return undefined
    return unitsWithOldNameServers(this.#options.host, this.#engineInfo, containers)
  }

  #createStuckContainers(): StuckContainers {
    const { machineId } = this.#options
    return new StuckContainers({
      ...this.#options,
      onEvent: (event) => void this.#writeEvent({ ...event, machine: machineId }),
      onChange: () => void this.#engineWatch.refresh(),
    })
  }

  async #requireUnprivileged(unit: string, hash: string): Promise<void> {
    const spec = this.#placedUnits.specOf(unitName(unit), hash)
    if (spec === undefined) throw earlierFileError(unit)
    const { container } = await resolveContainer(this.#options, spec)
    await this.#resources.privilegedObjects.requireMayExec(container)
  }

  #createFence(): Fence {
    const { machineId, facts } = this.#options
    return new Fence({
      ...this.#options,
      onChange: () => this.#reconcile('fence'),
      onStoppedByFencer: (fenced) => {
        for (const container of fenced) {
          void this.#writeEvent(fencedEvent(machineId, facts.name, container))
        }
      },
    })
  }

  #createHostUnitRunner(): HostUnitRunner {
    return new HostUnitRunner({
      ...this.#options,
      placedUnits: this.#placedUnits,
      fence: this.#fence,
      refreshContainers: () => this.#engineWatch.refresh(),
      onChange: () => this.#reconcile('work'),
    })
  }

  /** Resolves a container name from a unit file to the engine's name for the running container, for `--link`. */
  #engineContainerName(name: string): string | undefined {
    const placedUnit = this.#placedUnits.desired?.find(
      (unit) => this.#placedUnits.specOf(unit.name, unit.hash)?.containerName === name,
    )
    const runningContainer = this.#engineWatch.containers?.find(
      (container) => container.state === 'running' && ownerOf(container)?.unit === placedUnit?.name,
    )
    const hostUnitContainer = this.#engineWatch.containers?.find(
      (each) => each.name === name && hostUnitOf(each),
    )
    const belongsToHostUnit = placedUnit === undefined || hostUnitContainer?.state === 'running'
    return (belongsToHostUnit ? hostUnitContainer : runningContainer)?.name
  }

  #createActionRunner(bootId: string): ActionRunner {
    const { clusterId, machineId, containers, clock, host, log, address, copyImage } = this.#options
    const requireUsable: StartsOptions['requireStartAllowed'] = async (spec, container) => {
      await this.#unlistedContainers.throwIfStillRunning(spec.name)
      await this.#volumeGuard.requireVolumes(spec, container)
    }
    return new ActionRunner({
      clusterId,
      machineId,
      bootId,
      containers,
      pull: this.#imageGc.pull,
      copyImage: this.#imageGc.remembering(copyImage),
      proposeImage: this.#options.proposeImage,
      attachments: this.#attachments,
      clock,
      host,
      address,
      engineContainerName: (name) => this.#engineContainerName(name),
      log,
      fence: this.#fence,
      specOf: (unit, hash) => this.#placedUnits.specOf(unit, hash),
      prepare: (...args) => this.#prepare(...args),
      beforeRemoval: (unit, id) => this.#savePreviousRun(unit, id),
      requireStartAllowed: async (spec, container) => {
        await requireUsable(spec, container)
        this.#volumeGuard.predecessors.requireNone(spec)
      },
      requireReplacementAllowed: async (spec, container) => {
        // A unit that can move may lose its old container and fail here, because the leader then moves it.
        // The disk comes first: if it is broken, the other checks fail too, and would blame the file.
        if (staysOnItsMachine(spec)) await this.#requireDiskForUpdate()
        await requireUsable(spec, container)
      },
      secrets: this.#unitSecrets,
      ...this.#resources,
      refresh: () => this.#engineWatch.refresh(),
      onStartEnded: (action, outcome) => this.#recordStart(action, outcome),
      onImagesPulled: (unit, hash, failure) => {
        this.#updateHistory(unit, (history) => {
          return history.hash === hash
            ? recordImagePull(history, failure, clock.monotonicMs())
            : history
        })
      },
      onPostStartFailed: (action, failure) => this.#recordFailedHook(action, failure),
      onPreStopFailed: (unit, failure) => this.#reporter.onPreStopFailed(unit, failure),
      onStuck: (unit, id, error) => this.#stuckContainers.add(unit, id, error),
      onChange: () => this.#reconcile('work'),
    })
  }

  /** Tests the disk itself. The conditions may be a minute old, and `DiskPressure` begins while containers still start. */
  async #requireDiskForUpdate(): Promise<void> {
    await this.#machineConditions.testEngineDisk()
    const fault = this.#machineConditions.whyEngineCannotWrite
    if (fault !== undefined) throw new StartNotAllowed(fault, 'resource', 'machine')
    const { containers, facts } = this.#options
    const disk = await containers.diskSpace().catch(() => undefined)
    if (disk === undefined || hasRoomForContainer(disk)) return
    this.#imageGc.checkSoon()
    const problem = {
      message: `the disk at ${disk.path} on ${facts.name} has no room for a new container`,
      remedy: 'free space there, or drain the machine',
    }
    throw new StartNotAllowed(withRemedy(problem), 'resource', 'machine')
  }

  async #savePreviousRun(unit: UnitName, id: string): Promise<void> {
    const container = this.#engineWatch.containers?.find((each) => each.id === id)
    // The output of a job instance is not saved here. The job's results already contain it, and it would evict the
    // saved output of all other units.
    if (container !== undefined && jobOf(container) !== undefined) return
    return this.#previousRuns.save(unit, id, (container && ownerOf(container)?.generation) ?? 0)
  }

  /**
   * Called before a container is created. Reserves its host ports, so that no outgoing connection takes one
   * while the container starts or restarts. Then waits until the container's data is mounted.
   */
  async #prepare(
    ...[unit, container, report, signal]: Parameters<DataMounts['waitUntilMounted']>
  ): Promise<void> {
    await this.#hostPorts.reserve(hostPortsOf(container.HostConfig ?? {}))
    await this.#dataMounts.waitUntilMounted(unit, container, report, signal)
  }

  /** Compares the placed units with the containers, and starts the actions that are needed. */
  #reconcile(cause: ReconcileCause): void {
    this.runs.update(this.#engineWatch.containers, this.#hostUnits.installedUnits)
    const actionRunner = this.#actionRunner
    // Wait until the first request to the engine has succeeded or failed. Otherwise the agent would report its
    // units as unknown after each restart.
    const canBegin = !this.#stop.signal.aborted && this.#engineWatch.isFirstRequestDone
    if (actionRunner === undefined || !canBegin) return
    const { containers } = this.#engineWatch
    const { addresses } = this.#resources
    const { inFlight } = actionRunner
    if (containers !== undefined) addresses.update(containers, (unit) => inFlight.has(unit))
    // The fencer process kills containers with `Fencing=stop` when the machine is partitioned. So the fencer must
    // learn about the containers even while the cluster is unreachable. Reconcile only after the fencer has answered
    // for the first time.
    const { unitsWithFencing } = this.#hostUnits
    if (unitsWithFencing === undefined) return
    const isFencerReady = this.#fence.updateHostUnits(unitsWithFencing)
    if ((containers !== undefined && !this.#fence.updateContainers(containers)) || !isFencerReady)
      return
    const { desired } = this.#placedUnits
    const previousStates = this.#previousStates
    if (desired === undefined || previousStates === undefined) return
    if (containers !== undefined) this.#imageGc.updateContainers(containers)
    countReconcile(this.#options.metrics, cause)
    this.#reconcileUnits(desired, previousStates, actionRunner)
  }

  #reconcileUnits(
    desired: readonly DesiredUnit[],
    reported: ReadonlyMap<UnitName, UnitStateRecord>,
    actionRunner: ActionRunner,
  ): void {
    const { clock, clusterId, metrics } = this.#options
    const { containers } = this.#engineWatch
    const nowMs = clock.monotonicMs()
    const work = actionRunner.inFlight
    const placed = propagateStops(desired)
    const byKind = this.#hostUnits.split(
      this.isKeepingUnitsStopped ? this.#withStops(placed) : placed,
      ({ name, ended }) =>
        containers === undefined ||
        work.has(name) ||
        (ended === undefined && containers.some((each) => ownerOf(each)?.unit === name)),
    )
    const result = reconcile(
      {
        clusterId,
        bootId: actionRunner.bootId,
        nowMs,
        wallMs: clock.wallMs(),
        desired: byKind.containerUnits,
        containers:
          containers && this.#withoutSecrets(this.#stuckContainers.excludeStuck(containers)),
        exitedContainers: this.#exitsWhileEngineDown.exited,
        history: this.#history,
        reported,
        work,
        interrupted: this.#fence.fenced.union(this.#resources.addresses.stranded.ids),
      },
      hostDependencies(byKind.host),
    )
    const hostResult = this.#hostUnits.reconcile(byKind, containers, result)
    const unitStates = new Map([...result.unitStates, ...hostResult.unitStates])
    this.#history = result.history
    const hasChanged = this.#publish({
      unitStates,
      placed: new Map(desired.map((unit) => [unit.name, unit])),
      histories: result.history,
      previousStates: reported,
      bootId: actionRunner.bootId,
      nowMs,
    })
    // A unit whose file is still being read has no new state yet.
    const isUnreported = (unit: UnitName) => result.history.has(unit) && !unitStates.has(unit)
    if (containers !== undefined)
      this.#previousStates = new Map([...reported].filter(([unit]) => isUnreported(unit)))
    this.#updateOverlay([...unitStates.keys()])
    const { jobInstances } = this.#resources
    for (const action of result.actions) actionRunner.carryOut(action)
    if (containers) jobInstances.update(desired, containers, result.history, reported)
    if (hasChanged) this.#reportLoop.sendSoon()
    this.#foreignContainers.report(result.foreignContainerIds)
    metrics.gauge('jangada_agent_units', unitStates.size)
    this.#scheduleReconcile([result.nextReconcileMs, hostResult.nextReconcileMs], nowMs)
  }

  #updateOverlay(units: readonly UnitName[]): void {
    const { addresses } = this.#resources
    addresses.setStates(this.#reports.states)
    if (!this.isEngineReachable) return
    addresses.proxyRoutes.setUnits(units)
    addresses.accessLog.setUnits(units, this.runs.list())
  }

  #scheduleReconcile(timesMs: readonly (number | undefined)[], nowMs: number): void {
    this.#reconcileTimer?.cancel()
    const nextMs = Math.min(...timesMs.filter((each) => each !== undefined))
    if (nextMs === Infinity) return
    this.#reconcileTimer = this.#options.clock.after(nextMs - nowMs, () => this.#reconcile('clock'))
  }

  #withStops(placed: readonly DesiredUnit[]): readonly DesiredUnit[] {
    const stopping = stopInOrder(placed, new Set(this.unstoppedUnits()))
    return placed.map((unit, at) => (this.#isKeptStopped(unit) ? (stopping[at] ?? unit) : unit))
  }

  /** Redacts secrets in health check output, because unit states quote that output. */
  #withoutSecrets(containers: readonly ContainerFacts[]): readonly ContainerFacts[] {
    return containers.map((container) => {
      const { health } = container
      const unit = ownerOf(container)?.unit
      if (health === undefined || unit === undefined) return container
      const output = this.#unitSecrets.redact(unit, health.output)
      return { ...container, health: { ...health, output } }
    })
  }

  /** Containers that were running when the engine last answered. */
  get #runningContainerIds(): readonly string[] {
    return [...this.#history.values()].flatMap(({ running }) => running?.containerId ?? [])
  }

  /** The engine may need minutes to start. The stored states would count as ready for that long. */
  #reportReboot(): void {
    if (this.isEngineReachable) return
    this.#reporter.reportReboot(this.#previousStates ?? new Map())
    this.#reportLoop.sendSoon()
  }

  /** Reports the units, and forgets those that are gone. Returns true when a report has changed. */
  #publish(units: ReconciledUnits): boolean {
    const { unitStates, placed } = units
    this.#unlistedContainers.keepOnly(unitStates)
    const hasChanged = this.#reporter.report(units)
    if (this.isEngineReachable) {
      this.#unitSecrets.keepOnly({
        has: (unit) => placed.has(unit as UnitName) || unitStates.has(unit as UnitName),
      })
    }
    return hasChanged
  }

  #containerChanged(state: UnitStateRecord, container: ContainerFacts): void {
    const unit = state.unit as UnitName
    if (container.state === 'running') this.#unlistedContainers.setLatest(unit, container.id)
    const spec = this.#placedUnits.specOf(unit, state.hash)
    // The engine has just created any volumes and host paths that were missing.
    if ((container.volumes ?? spec?.needs.volumes) !== undefined) this.#volumeGuard.check()
  }

  #recordStart(action: StartAction, outcome: StartOutcome): void {
    const { metrics, clock } = this.#options
    metrics.count('jangada_unit_starts_total', { outcome: outcome.kind })
    if (outcome.kind === 'failed' && !outcome.isImageFailure)
      this.#machineConditions.onContainerStartFailed()
    if (outcome.kind === 'failed' && outcome.fault === 'machine') this.#imageGc.checkSoon()
    const desired = this.#placedUnits.desired?.find(({ name }) => name === action.unit)
    const details = { action, outcome, desired, nowMs: clock.monotonicMs() }
    this.#updateHistory(action.unit, (history) => historyAfterStart(history, details))
  }

  /** A container that has ended takes its hooks with it. Its own exit is then the result of the run. */
  #recordFailedHook(
    { unit, hash, container: { id } }: PostStartAction,
    failure: HookFailure,
  ): void {
    const desired = this.#placedUnits.desired?.find(({ name }) => name === unit)
    const container = this.#engineWatch.containers?.find((each) => each.id === id)
    if (desired?.hash !== hash || container?.state !== 'running') return
    const nowMs = this.#options.clock.monotonicMs()
    this.#updateHistory(unit, (history) =>
      recordFailedHook(history, { ...failure, containerId: id }, desired, nowMs),
    )
  }

  #updateHistory(unit: UnitName, change: (history: UnitHistory) => UnitHistory): void {
    const history = this.#history.get(unit)
    if (history !== undefined) this.#history = new Map([...this.#history, [unit, change(history)]])
  }

  #engineConnected(info: EngineInfo): void {
    const previousInfo = this.#engineInfo
    this.#engineInfo = info
    this.#volumeGuard.check()
    const { log } = this.#options
    log.info('connected to the container engine', { engine: info.name, version: info.version })
    if (previousInfo?.liveRestore !== info.liveRestore) this.#registration.request()
    this.#resources.addresses.onEngineConnected(info)
    this.kernelChecks.onEngineConnected(info.unsupported !== 'Podman')
    if (info.liveRestore || info.unsupported === 'Podman' || this.#warnedOfLiveRestore) return
    this.#warnedOfLiveRestore = true
    const event = noLiveRestoreEvent(this.#options.machineId, this.#options.facts.name)
    log.warn(event.message, { code: event.code })
    void this.#writeEvent(event)
  }

  #writeEvent(event: NewEvent): Promise<void> {
    return writeEvent(this.#options, event)
  }
}
