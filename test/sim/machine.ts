/**
 * One simulated machine: a disk, a container engine, and at most one Jangada process. The disk and the engine outlive
 * the process.
 */
import type { HostPressure, KernelResource, HostMemory } from '../../src/base/machines/usage.ts'
import type { Architecture } from '../../src/base/machines/architecture.ts'
import { assert } from '../../src/base/assert.ts'
import { describeError } from '../../src/base/errors.ts'
import { toHex } from '../../src/base/encoding/bytes.ts'
import type { MachineId } from '../../src/base/ids.ts'
import type { SeededRandom } from '../support/random.ts'
import type { DhcpSubnetRecord } from '../../src/core/records/schemas/machine.ts'
import type { ForeignServer } from '../../src/core/conditions/foreign-dhcp-server.ts'
import { binaryFeatureLevel } from '../../src/core/records/features.ts'
import { checkAndRecordHardware, writeHardware } from '../../src/node/enrol/hardware.ts'
import { type JoinDeps, type JoinOutcome, joinWithToken } from '../../src/node/enrol/join.ts'
import {
  type IdentityFiles,
  loadOrCreateKey,
  readIdentity,
  writeIdentity,
  writePeers,
} from '../../src/node/enrol/identity-files.ts'
import type { MachineFacts } from '../../src/node/enrol/messages.ts'
import { createFirstMember, type MemberSizes } from '../../src/node/replica/local-replica.ts'
import type { Crypto, KeyPair } from '../../src/ports/crypto.ts'
import type { DiskSpace } from '../../src/ports/engine/images.ts'
import type { Disk } from '../../src/ports/files/disk.ts'
import { SimulatedClock } from './ports/clock.ts'
import { SimulatedDisk } from './ports/disk/disk.ts'
import { SimulatedEngine } from './ports/engine/engine.ts'
import { SimulatedNetworks } from './ports/engine/networks.ts'
import { connectEngine, type ContainerStop } from './ports/engine/engine-connection.ts'
import { seededEntropy } from './ports/entropy.ts'
import type { RoleCeiling } from '../../src/base/machines/role-ceiling.ts'
import { SimulatedFencer } from './ports/fencer.ts'
import { SimulatedFloatingDevice } from './ports/floating-addresses.ts'
import { SimulatedSystemd } from './ports/host-units.ts'
import type { SimulatedNetwork } from './ports/network/network.ts'
import type { SimulatedCa } from './ports/acme.ts'
import type { SimulatedReceivers } from './ports/notifier.ts'
import type { SimulatedUrls } from './ports/url-reader.ts'
import { simulatedHttps } from './ports/network/pinned-https.ts'
import { SimulatedBmc, simulatedBmcClient } from './ports/bmc.ts'
import { SimulatedPower } from './ports/power.ts'
import type { PinnedHttps } from '../../src/ports/network/pinned-https.ts'
import { type OpenStreams, peerPort, type ProcessOptions, SimulatedProcess } from './process.ts'
import type { SimulatedProgram } from './ports/program.ts'
import type { SimulatedSystem } from './ports/running-system.ts'
import { Counters, type LogSink } from './ports/logs-and-metrics.ts'
import { SimulatedProxy } from './ports/engine/proxy.ts'
import { SimulatedOverlay } from './ports/overlay.ts'
import { SimulatedSyslog } from './ports/syslog.ts'
import { SimulatedSocketServer } from './ports/socket-server.ts'
import { SimulatedSecretFiles } from './ports/secret-files.ts'
import { type SimulatedEndpoints, SimulatedStreams } from './ports/network/streams.ts'
import type { Timeline } from './timeline.ts'
import { pulledImage } from './actors/unit-files.ts'
import { proxySettingsOf } from '../../src/core/records/settings.ts'
import { SimulatedVolumeStore } from './ports/engine/volume-store.ts'
import { holdsOn } from './ports/engine/volumes.ts'
import type { SimulatedRepositories } from './ports/repository.ts'
import { simulatedBootPorts } from './ports/boot.ts'
import { SimulatedCard } from './ports/network/datagrams.ts'
import { members } from '../../src/core/records/keyspace.ts'
import { createCluster } from '../../src/node/enrol/init.ts'
import type { Clock } from '../../src/ports/clock.ts'
import type { Entropy } from '../../src/ports/entropy.ts'
import type { VoterTarget } from './shape.ts'
import { SimulatedBlobDirectories } from './ports/engine/blob-directories.ts'
import { SimulatedAccessLogFiles } from './ports/access-log-files.ts'

/** The time after which systemd restarts a process that has ended by itself. */
const restartAfterMs = 500
const dayMs = 86_400_000

export interface MachineEnvironment {
  readonly network: SimulatedNetwork
  readonly endpoints: SimulatedEndpoints
  /** Replaces the simulated network, to connect the machine to real nodes. */
  readonly realNetwork?: {
    readonly openStreams: OpenStreams
    readonly https: PinnedHttps
    readonly serveApi?: ProcessOptions['serveApi']
  }
  readonly crypto: Crypto
  readonly receivers: SimulatedReceivers
  readonly repositories: SimulatedRepositories
  readonly urls: SimulatedUrls
  readonly ca: SimulatedCa
  readonly memberSizes: MemberSizes
  readonly timeline: Timeline
  /** Receives every log line. */
  readonly log: (machine: SimulatedMachine) => LogSink
  readonly machineAt: (host: string) => SimulatedMachine | undefined
  readonly machines: () => readonly SimulatedMachine[]
  /** Addresses of other machines through which this machine can join. */
  readonly joinAddresses: (machine: SimulatedMachine) => readonly string[]
  readonly joinToken: (machine: SimulatedMachine) => string
  /** Called when a process has opened its API. */
  readonly onApiOpen: () => void
  /** Called just before a process ends. */
  readonly onProcessEnd: (machine: SimulatedMachine) => void
  readonly onContainerStop: (stop: ContainerStop & { machine: SimulatedMachine }) => void
}

export interface MachineSpec {
  readonly id: MachineId
  readonly name: string
  /** The initial address. It identifies the machine in the simulated network, even after `changeAddress`. */
  readonly host: string
  readonly metadata: Readonly<Record<string, string>>
  /** The highest role allowed. A machine that is limited to `worker` never votes, and changes only its own records. */
  readonly roleCeiling: RoleCeiling
  /** The speed of the machine's clock relative to the simulation's time: 1.01 is 1 % fast. */
  readonly clockRate: number
}

/** Boots from the network, and joins with the nonce of the boot script. */
export type NetworkJoin = (
  deps: JoinDeps,
  key: KeyPair,
  card: SimulatedCard,
) => Promise<JoinOutcome>

export class SimulatedMachine {
  readonly spec: MachineSpec
  readonly disk: SimulatedDisk
  readonly engine: SimulatedEngine
  readonly networks = new SimulatedNetworks((name) => this.engine.usesNetwork(name))
  readonly fencer: SimulatedFencer
  readonly systemd: SimulatedSystemd
  readonly power: SimulatedPower
  /** Its address is `NAME.bmc`. */
  readonly bmc: SimulatedBmc
  /** The address of its BMC that the machine reports after its next start. */
  proposedBmc: string | undefined
  readonly overlay = new SimulatedOverlay()
  readonly floating: SimulatedFloatingDevice
  readonly socketServer = new SimulatedSocketServer()
  readonly secretFiles = new SimulatedSecretFiles()
  readonly blobDirectories = new SimulatedBlobDirectories()
  readonly accessLogFiles = new SimulatedAccessLogFiles()
  readonly proxyFiles = new SimulatedSecretFiles()
  readonly proxy = new SimulatedProxy(this.proxyFiles)
  /** This machine's view of the server that the `syslog` setting names. */
  readonly syslog = new SimulatedSyslog()
  /** The counters of all agents that have run on this machine. */
  readonly counters = new Counters()
  /** The value of `--address`. */
  configuredAddress: string | undefined
  /** The feature level of the binary that the machine runs at its next start. */
  featureLevel = binaryFeatureLevel
  /** Set it before the machine starts. */
  architecture: Architecture = 'amd64'
  /** The `jangada` binary to serve after the next start, if the machine is a boot node. */
  bootBinary: Uint8Array | undefined
  isBootLinkUp = true
  isBootBinaryReadable = true
  /** Set on a blank machine, which has no join token. */
  networkJoin: NetworkJoin | undefined
  /** The installed binary. Set only in upgrade tests. */
  program: SimulatedProgram | undefined
  /** The installed system image. Set only in tests of image upgrades and reboots. */
  system: SimulatedSystem | undefined
  /** Whether to record the metrics history after the next start. Only metrics tests need it. */
  recordsMetrics = false
  /** The memory that the kernel reports. */
  memory: HostMemory = {
    totalBytes: 4 * 2 ** 30,
    availableBytes: 3 * 2 ** 30,
    stalledPercent: 0,
  }
  pressure: HostPressure = { load: 0, cpus: 2, stalledPercent: undefined }
  kernelResources: readonly KernelResource[] = []
  foreignDhcpServer: ForeignServer | undefined
  dhcpSubnets: readonly DhcpSubnetRecord[] = []
  /** The node reads it when it starts. */
  imageDate: string | undefined
  /** The machine's mount points; undefined when the kernel does not report them. */
  mountPoints: readonly string[] | undefined
  /** What the host says about each path. */
  readonly paths = new Map<string, 'durable' | 'missing'>()
  /** The file system of the state directory; undefined when it cannot be measured. */
  stateDiskSpace: DiskSpace | undefined
  /** Only what the checks of conditions see, and only with `stateDiskSpace`. */
  isStateDiskReadOnly = false
  /** Since Linux 6.12, only a write shows that an ext4 has failed. */
  isReadOnlyDiskMarked = true
  /** A test write to the engine's disk never ends. */
  doEngineWritesHang = false
  /** Whether the firewall has the rules of the container engine. */
  hasEngineRules = true
  /**
   * The event loop delay that the machine's processes measure. A longer delay makes them wait longer for peers.
   */
  loopDelayMs = 0
  readonly #environment: MachineEnvironment
  readonly #random: SeededRandom
  #process: SimulatedProcess | undefined
  #hasPower = true
  #clockRate: number
  /** The number of processes that were started so far. */
  starts = 0
  #bootId: string
  #wallStepMs = 0
  #waitingForResume: (() => void)[] = []
  /** The UUID that the firmware reports. */
  #smbiosUuid: string
  #acceptsHardware = false
  #isCopy = false

  /** Changes after each loss of power. */
  get bootId(): string {
    return this.#bootId
  }

  constructor(spec: MachineSpec, environment: MachineEnvironment, random: SeededRandom) {
    const { time } = environment.network
    this.spec = spec
    this.#smbiosUuid = spec.id
    this.#environment = environment
    this.#random = random
    this.disk = new SimulatedDisk(random.fork(), {
      after: (ms, fire) => time.after(ms, () => this.#whenRunning(fire)),
    })
    this.engine = new SimulatedEngine({
      time,
      random: random.fork(),
      name: spec.name,
      registry: [pulledImage, proxySettingsOf(undefined).image],
    })
    this.engine.proxy = this.proxy
    this.fencer = new SimulatedFencer(time, random.fork(), this.engine, spec.clockRate)
    this.systemd = new SimulatedSystemd(time)
    this.power = new SimulatedPower(this, time)
    this.bmc = new SimulatedBmc(spec.id, this.power)
    this.floating = new SimulatedFloatingDevice({
      mac: `52:54:00:00:00:${spec.id.slice(-2)}`,
      address: () => this.address,
      neighbours: () => this.#neighbours().map(({ floating }) => floating),
    })
    this.fencer.onKill = (id) => this.systemd.fence(id)
    this.#bootId = toHex(random.bytes(8))
    this.#clockRate = spec.clockRate
    this.overlay.deviceAt = (address) => {
      const { network, endpoints, machineAt } = environment
      const host = endpoints.hostAt(address)
      if (host === undefined) return undefined
      const isOpen = network.path(this.host, host).isOpen && network.path(host, this.host).isOpen
      return isOpen ? machineAt(host)?.overlay : undefined
    }
  }

  #neighbours(): readonly SimulatedMachine[] {
    const { machines, network } = this.#environment
    const isOpen = (from: string, to: string): boolean => network.path(from, to).isOpen
    return machines().filter(
      ({ host }) => host !== this.host && isOpen(this.host, host) && isOpen(host, this.host),
    )
  }

  get id(): MachineId {
    return this.spec.id
  }

  get name(): string {
    return this.spec.name
  }

  get host(): string {
    return this.spec.host
  }

  /** The address at which other machines reach this machine now. */
  get address(): string {
    return this.#environment.endpoints.addressOf(this.host)
  }

  /**
   * Gives the machine a new address, as after a new DHCP lease. No data arrives on its existing connections,
   * and the old address does not answer.
   */
  changeAddress(address: string): void {
    this.#environment.endpoints.setAddress(this.host, address)
    this.#process?.loseConnections()
    this.floating.linkChanged()
  }

  /** Undefined while no process runs. */
  get process(): SimulatedProcess | undefined {
    return this.#process
  }

  get hasPower(): boolean {
    return this.#hasPower
  }

  get isPaused(): boolean {
    return this.#process?.clock.paused === true
  }

  facts(): MachineFacts {
    const { id, name } = this.spec
    return { name, uuid: id, macs: [`52:54:00:00:00:${id.slice(-2)}`], address: this.address }
  }

  /** The machine's network card, as the process with this clock uses it. */
  #card(clock: SimulatedClock): SimulatedCard {
    return new SimulatedCard({
      endpoints: this.#environment.endpoints,
      host: this.host,
      macOf: (host) => this.#environment.machineAt(host)?.facts().macs[0],
      isAlive: () => this.#process?.clock === clock,
    })
  }

  /** What a process can learn about its machine, and the outside services that it can reach. */
  #surroundings(clock: SimulatedClock) {
    return {
      address: () => this.address,
      configuredAddress: () => this.configuredAddress,
      architecture: this.architecture,
      featureLevel: this.featureLevel,
      boot: this.bootBinary && simulatedBootPorts(this.#card(clock), this.bootBinary, this),
      program: this.program,
      recordsMetrics: this.recordsMetrics,
      system: this.system,
      power: this.power,
      blobDirectories: this.blobDirectories,
      bmcClient: simulatedBmcClient(
        clock,
        (host) => this.#environment.machines().find(({ name }) => host === `${name}.bmc`)?.bmc,
      ),
      proposedBmc: () => this.proposedBmc,
      smbiosUuid: this.#smbiosUuid,
      sendWake: ({ macs, addresses }) => {
        if (this.power.shouldDropWakePackets) return
        for (const host of addresses) this.#environment.machineAt(host)?.power.receive(macs)
      },
      loopDelayMs: () => this.loopDelayMs,
      resourceChecks: {
        memory: async () => this.memory,
        pressure: async () => this.pressure,
        mountPoints: async () => this.mountPoints,
        pathState: async (path) => this.paths.get(path),
        devices: async () => undefined,
        detectFileSystemFailure: async (path, shouldTestWrite) => {
          const isState = path === this.stateDiskSpace?.path
          if (!isState && shouldTestWrite && this.doEngineWritesHang) await new Promise(() => {})
          const isReadOnly = isState ? this.isStateDiskReadOnly : this.engine.imageStore.isReadOnly
          return isReadOnly && (shouldTestWrite || this.isReadOnlyDiskMarked) ? 'EROFS' : undefined
        },
        kernelResources: async () => this.kernelResources,
        hasEngineFirewallRules: async () => this.hasEngineRules,
      },
      containersWithProcesses: (ids) => {
        return new Set(this.engine.running.flatMap(({ id }) => (ids.includes(id) ? [id] : [])))
      },
      agentMetrics: this.counters,
      openRepository: this.#environment.repositories.connect(this.name, clock),
      notifier: this.#environment.receivers.connect(this.name, clock),
      acme: this.#environment.ca.connect(clock),
      urlReader: this.#environment.urls.connect(clock),
      stateDiskSpace: async () => this.stateDiskSpace,
      foreignDhcpServer: () => this.foreignDhcpServer,
      dhcpSubnets: () => this.dhcpSubnets,
      imageDate: this.imageDate,
      serveApi: this.#environment.realNetwork?.serveApi,
    } satisfies Partial<ConstructorParameters<typeof SimulatedProcess>[0]>
  }

  /** Same as `jangada init`. */
  async createCluster(
    { clock, entropy }: { readonly clock: Clock; readonly entropy: Entropy },
    voters: VoterTarget,
  ): Promise<void> {
    const { crypto, memberSizes } = this.#environment
    const settings = {
      voters,
      admission: 'sticky',
      status: 'full',
    } as const
    const created = await createCluster(
      { crypto, clock, entropy },
      {
        machineId: this.id,
        facts: this.facts(),
        settings: { ...settings, featureLevel: 1 },
      },
    )
    const disk = this.disk.mount()
    const address = `${this.host}:${peerPort}`
    const incarnation = toHex(entropy.bytes(16))
    const record = { v: 1, memberId: 1, machineId: this.id, address, incarnation } as const
    const operations = [
      ...created.operations,
      members.put({ ...record, addedMs: clock.wallMs() }, '1'),
    ]
    await createFirstMember(disk, created.clusterId, incarnation, operations, memberSizes)
    await writePeers(disk, [{ machineId: this.id, address }])
    await writeIdentity(disk, created.files)
  }

  /** Starts the Jangada process. */
  start(): void {
    assert(this.#hasPower && this.#process === undefined, 'only one process runs at a time')
    const { network, endpoints, crypto, timeline, memberSizes } = this.#environment
    const clock = new SimulatedClock(network.time, this.#random.fork(), { rate: this.#clockRate })
    this.starts += 1
    if (this.program?.startProcess() === false) {
      timeline.addLine(this.name, 'the process ends at once: its binary does not work')
      return
    }
    clock.stepWallClock(this.#wallStepMs)
    const newProcess: SimulatedProcess = new SimulatedProcess({
      machine: this.spec,
      bootId: this.#bootId,
      disk: this.disk.mount(),
      memberSizes,
      clock,
      entropy: seededEntropy(this.#random.fork()),
      containers: connectEngine({
        engine: this.engine,
        untilRunning: () => this.#untilRunning(newProcess),
        onStop: (stop) => this.#environment.onContainerStop({ ...stop, machine: this }),
      }),
      hostUnits: this.systemd.connect(() => this.#untilRunning(newProcess)),
      networks: this.networks,
      volumes: holdsOn(() => this.engine.volumes),
      volumeStore: new SimulatedVolumeStore(this.engine, clock, this.#random.fork()),
      archives: this.engine.imageStore.archives(clock),
      fencer: this.fencer.connect(
        clock,
        () => this.#untilRunning(newProcess),
        () => newProcess.isAlive,
      ),
      overlay: this.overlay,
      floatingDevice: this.floating.connect(clock),
      syslog: this.syslog,
      socketServer: this.socketServer,
      secretFiles: this.secretFiles,
      accessLogFiles: this.accessLogFiles,
      proxyFiles: this.proxyFiles,
      resultDirectories: this.engine.resultDirectories,
      endpoints,
      openStreams:
        this.#environment.realNetwork?.openStreams ??
        ((options) => new SimulatedStreams(endpoints, options)),
      crypto,
      ...this.#surroundings(clock),
      log: this.#environment.log(this),
      join: (disk) => this.#join(disk, newProcess),
      onApiOpen: () => this.#environment.onApiOpen(),
      onEnd: (reason) => {
        if (this.#process !== newProcess) return
        timeline.addLine(this.name, `the process ends: ${reason}`)
        this.crash()
        network.time.after(restartAfterMs, () => this.startIfStopped())
      },
    })
    this.#process = newProcess
    newProcess.start()
  }

  startIfStopped(): void {
    if (this.#hasPower && this.#process === undefined) this.start()
  }

  /** Same as `systemctl stop`. Resolves when the process has ended. */
  async stop(): Promise<void> {
    const process = this.#process
    await process?.stop()
    if (this.#process === process) this.crash()
  }

  /** Kills the process. The kernel, the disk and the engine continue. */
  crash(): void {
    this.socketServer.close()
    this.overlay.query = undefined
    this.overlay.announce = undefined
    const process = this.#process
    if (process === undefined) return
    this.resume()
    this.#environment.onProcessEnd(this)
    this.#process = undefined
    process.kill()
    this.disk.killProcess()
  }

  losePower(): void {
    assert(this.#hasPower, 'the machine has power')
    this.resume()
    this.#hasPower = false
    this.#environment.network.powerOff(this.host)
    this.#process?.losePower()
    this.#process = undefined
    this.disk.losePower()
    this.engine.powerOff()
    this.systemd.powerOff()
    this.secretFiles.clear()
    this.proxyFiles.clear()
    this.accessLogFiles.clear()
    this.overlay.tables = undefined
    this.overlay.networks = undefined
    this.floating.addresses.clear()
    this.overlay.query = undefined
    this.overlay.savedNames = undefined
    this.overlay.announce = undefined
    this.fencer.crash()
  }

  /** Replaces the disk while the machine is off. The new disk has no state, no containers and no volumes. */
  replaceDisk(): void {
    assert(!this.#hasPower, 'a disk is replaced while the machine is off')
    this.disk.wipe()
    this.blobDirectories.wipe()
    this.#smbiosUuid = this.id
    this.#isCopy = false
    for (const { id } of this.engine.all) this.engine.removeContainer(id)
    this.engine.wipeVolumes()
  }

  /**
   * Replaces the disk with a copy of another machine's disk, including its identity, while the machine is
   * off. With `copyUuid`, the machine also gets the same hardware UUID, like a cloned virtual machine.
   */
  cloneDisk(other: SimulatedMachine, { copyUuid = true } = {}): void {
    this.replaceDisk()
    this.disk.cloneFrom(other.disk)
    this.#smbiosUuid = copyUuid ? other.id : this.id
    this.#isCopy = true
  }

  /** Moves the disk to another mainboard while the machine is off, and runs `machine accept-hardware` there. */
  moveDiskTo(smbiosUuid: string): void {
    assert(!this.#hasPower, 'a disk is moved while the machine is off')
    this.#smbiosUuid = smbiosUuid
    this.#acceptsHardware = true
  }

  /** True when the disk is a copy of another machine's disk. */
  get isCopy(): boolean {
    return this.#isCopy
  }

  restorePower(): void {
    assert(!this.#hasPower, 'the machine has no power')
    this.#hasPower = true
    this.#bootId = toHex(this.#random.bytes(8))
    this.#environment.network.powerOn(this.host)
    this.system?.boot()
    this.engine.restart()
    this.startIfStopped()
  }

  pause(): void {
    if (this.#process === undefined || this.isPaused) return
    this.#process.clock.pause()
    this.#environment.network.pauseHost(this.host)
  }

  resume(): void {
    if (!this.isPaused) return
    this.#process?.clock.resume()
    this.#environment.network.resumeHost(this.host)
    const waiting = this.#waitingForResume
    this.#waitingForResume = []
    for (const wake of waiting) this.#environment.network.time.after(0, wake)
  }

  /** Calls `fire` now, or when the paused process resumes. */
  #whenRunning(fire: () => void): void {
    if (this.isPaused) this.#waitingForResume.push(fire)
    else fire()
  }

  #untilRunning(process: SimulatedProcess): Promise<void> {
    return new Promise((resolve) => {
      this.#whenRunning(() => {
        if (process.isAlive) resolve()
      })
    })
  }

  /** Sets the speed of the machine's clock, for the current process and for those that start later. */
  setClockRate(rate: number): void {
    this.#clockRate = rate
    this.fencer.setRate(rate)
    this.#process?.clock.setRate(rate)
  }

  /** The machine's time of day, approximately. */
  get wallMs(): number {
    return this.#environment.network.time.wallMs + this.#wallStepMs
  }

  stepWallClock(byMs: number): void {
    this.#wallStepMs += byMs
    this.engine.wallStepMs = this.#wallStepMs
    this.#process?.clock.stepWallClock(byMs)
  }

  /** Corrects a clock that is more than a day off, as a time server does. Smaller errors remain. */
  correctDate(): void {
    if (Math.abs(this.#wallStepMs) > dayMs) this.stepWallClock(-this.#wallStepMs)
  }

  /** Returns the identity on the disk. Without one, joins the cluster and stores the new identity. */
  async #join(disk: Disk, process: SimulatedProcess): Promise<IdentityFiles> {
    const existing = await readIdentity(disk)
    if (existing !== undefined) {
      const hardware = { uuid: this.#smbiosUuid, macs: [] }
      if (this.#acceptsHardware) await writeHardware(disk, hardware)
      await checkAndRecordHardware(disk, existing.machineId, hardware)
      return existing
    }
    const { crypto, network, timeline, joinAddresses, joinToken, machineAt } = this.#environment
    const { clock, entropy } = process
    const https =
      this.#environment.realNetwork?.https ??
      simulatedHttps({
        host: this.host,
        ...(this.networkJoin && { address: () => this.address }),
        isAlive: () => process.isAlive,
        clock,
        network,
        serverAt: (host) => machineAt(host)?.process?.server,
      })
    timeline.addLine(this.name, 'joins')
    // The copy of a blank disk has no identity. No operator would later wipe this machine, which may vote by then.
    this.#isCopy = false
    const deps = { https, crypto, clock, entropy }
    const key = await loadOrCreateKey(disk, crypto)
    const addresses = joinAddresses(this).map((host) => ({ host, port: 7381 }))
    const outcome = await (this.networkJoin?.(deps, key, this.#card(clock)) ??
      joinWithToken(deps, joinToken(this), { addresses, key, facts: this.facts() }))
    await writePeers(disk, outcome.peers)
    await writeIdentity(disk, outcome.files)
    timeline.addLine(this.name, 'has joined')
    return outcome.files
  }
}

/** Formats the fields of a machine's log line for the timeline. */
export const describeFields = (fields: Readonly<Record<string, unknown>>): string =>
  Object.entries(fields)
    .map(
      ([name, value]) =>
        `${name}=${value instanceof Error ? describeError(value) : formatValue(value)}`,
    )
    .join(' ')

const formatValue = (value: unknown): string =>
  typeof value === 'string' ? value : (JSON.stringify(value) ?? 'undefined')
