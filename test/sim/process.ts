/**
 * Simulates one process of `jangada daemon` on a machine: `startNode` on simulated ports.
 * After `kill`, none of the process's code runs.
 */
import type { Architecture } from '../../src/base/machines/architecture.ts'
import { describeError } from '../../src/base/errors.ts'
import type { DhcpSubnetRecord } from '../../src/core/records/schemas/machine.ts'
import type { ForeignServer } from '../../src/core/conditions/foreign-dhcp-server.ts'
import type { Agent } from '../../src/node/agent/agent.ts'
import { type Api, createApi } from '../../src/node/api/api.ts'
import type { ApiContext } from '../../src/node/api/context.ts'
import type { Blobs } from '../../src/node/blobs/blobs.ts'
import type { Transfers } from '../../src/node/blobs/transfers.ts'
import type { ClusterCore } from '../../src/node/cluster-core.ts'
import { type ClusterNode, startNode } from '../../src/node/node.ts'
import { type IdentityFiles, readPeers } from '../../src/node/enrol/identity-files.ts'
import type { NodeLogs } from '../../src/node/logs/node-logs.ts'
import type { AgentPorts, Engine, NodePorts } from '../../src/node/node-ports.ts'
import type { BlobDirectories, ImageArchives } from '../../src/ports/files/blobs.ts'
import type { DiskSpace } from '../../src/ports/engine/images.ts'
import type { BmcClient } from '../../src/ports/network/bmc.ts'
import type { WakeTarget } from '../../src/node/power/send-wake.ts'
import type { MemberSizes } from '../../src/node/replica/local-replica.ts'
import { newSha256 } from '../../src/platform/crypto/digest.ts'
import type { Containers } from '../../src/ports/engine/containers.ts'
import type { Crypto, KeyPair } from '../../src/ports/crypto.ts'
import type { Disk } from '../../src/ports/files/disk.ts'
import type { Entropy } from '../../src/ports/entropy.ts'
import type { Fencer } from '../../src/ports/host/fencer.ts'
import type { HostUnits } from '../../src/ports/host/host-units.ts'
import type { Host } from '../../src/ports/host/host.ts'
import type { Log } from '../../src/ports/log.ts'
import type { Metrics } from '../../src/ports/metrics.ts'
import type { FloatingDevice } from '../../src/ports/network/floating-addresses.ts'
import type { Acme } from '../../src/ports/network/acme.ts'
import type { Notifier } from '../../src/ports/network/notifier.ts'
import type { UrlReader } from '../../src/ports/network/url-reader.ts'
import type { Power } from '../../src/ports/host/power.ts'
import type { ProgramManager } from '../../src/ports/host/program.ts'
import type { ResultDirectories } from '../../src/ports/files/result-directories.ts'
import type { AccessLogFiles } from '../../src/ports/files/access-log-files.ts'
import type { SecretFiles } from '../../src/ports/files/secret-files.ts'
import type { Syslog } from '../../src/ports/network/syslog.ts'
import { untilTickMs } from '../../src/ports/clock.ts'
import type { SimulatedClock } from './ports/clock.ts'
import type { MachineSpec } from './machine.ts'
import type { SimulatedSystem } from './ports/running-system.ts'
import type { HttpsServer } from './ports/network/pinned-https.ts'
import { type LogSink, logTo, renderSamples } from './ports/logs-and-metrics.ts'
import { simulatedBroadcasts } from './ports/network/broadcasts.ts'
import type { SocketServer } from '../../src/ports/engine/cluster-socket.ts'
import type { SimulatedNetworks } from './ports/engine/networks.ts'
import type { SimulatedOverlay } from './ports/overlay.ts'
import type { SimulatedStreams, SimulatedEndpoints } from './ports/network/streams.ts'
import type { PeerStreams } from '../../src/ports/network/streams.ts'
import type { TlsStreamsOptions } from '../../src/platform/tls/streams.ts'
import { healthyInspection } from '../support/inspection.ts'
import type { VolumeAgent } from '../../src/node/volumes/volume-agent.ts'
import type { VolumeStore } from '../../src/ports/engine/volume-store.ts'
import type { Volumes } from '../../src/ports/engine/volumes.ts'
import type { OpenRepository } from '../../src/ports/files/repository.ts'

export const peerPort = 7382
const loopDelayIntervalMs = 1000
const version = 'simulated'

export type ProcessStreams = PeerStreams &
  Pick<SimulatedStreams, 'setIdentity' | 'losePower'> &
  Partial<Pick<SimulatedStreams, 'kill' | 'breakStreamsWith' | 'loseConnections'>>
export type OpenStreams = (
  options: Pick<TlsStreamsOptions, 'keyStatusOf'> & {
    readonly host: string
    readonly clock: SimulatedClock
    readonly identity: IdentityFiles
  },
) => ProcessStreams

export interface ProcessOptions {
  readonly machine: MachineSpec
  readonly bootId: string
  readonly disk: Disk
  readonly memberSizes: MemberSizes
  readonly clock: SimulatedClock
  readonly entropy: Entropy
  readonly containers: Containers
  readonly archives: ImageArchives
  readonly fencer: Fencer
  readonly hostUnits: HostUnits
  readonly socketServer: SocketServer
  readonly overlay: SimulatedOverlay
  readonly floatingDevice: FloatingDevice
  readonly networks: SimulatedNetworks
  readonly volumes: Volumes
  readonly volumeStore: VolumeStore
  readonly secretFiles: SecretFiles
  readonly accessLogFiles: AccessLogFiles
  readonly proxyFiles: SecretFiles
  readonly resultDirectories: ResultDirectories
  readonly blobDirectories: BlobDirectories
  readonly endpoints: SimulatedEndpoints
  readonly openStreams: OpenStreams
  /** The machine's current address. */
  readonly address: () => string
  readonly configuredAddress: () => string | undefined
  readonly crypto: Crypto
  /** The current delay of the event loop. */
  readonly loopDelayMs: () => number
  /** The `Host` methods that check the machine's resources. */
  readonly resourceChecks: Pick<
    Host,
    | 'memory'
    | 'pressure'
    | 'mountPoints'
    | 'pathState'
    | 'devices'
    | 'detectFileSystemFailure'
    | 'kernelResources'
    | 'hasEngineFirewallRules'
  >
  readonly containersWithProcesses: (ids: readonly string[]) => ReadonlySet<string>
  /** The feature level of this process's binary. */
  readonly architecture: Architecture
  readonly featureLevel: number
  /** Present on a boot node. */
  readonly boot: NodePorts['boot']
  /** Present on a machine that can be upgraded. */
  readonly program: (ProgramManager & { readonly version: string | undefined }) | undefined
  /** Present on a machine whose system image can be upgraded. */
  readonly system: SimulatedSystem | undefined
  readonly power: Power
  /** Sends magic packets. All machines are on one link. */
  readonly sendWake: (target: WakeTarget) => void
  readonly agentMetrics: Metrics
  readonly recordsMetrics: boolean
  readonly notifier: Notifier
  readonly openRepository: OpenRepository
  readonly acme: Acme
  readonly syslog: Syslog
  readonly urlReader: UrlReader
  readonly bmcClient: BmcClient
  readonly proposedBmc: () => string | undefined
  readonly smbiosUuid: string
  readonly stateDiskSpace: () => Promise<DiskSpace | undefined>
  readonly foreignDhcpServer: () => ForeignServer | undefined
  readonly imageDate: string | undefined
  readonly dhcpSubnets: () => readonly DhcpSubnetRecord[]
  readonly log: LogSink
  /** Returns this machine's identity. Joins the cluster first if necessary. */
  readonly join: (disk: Disk) => Promise<IdentityFiles>
  /** Creates the API, and serves it on real sockets. Without it, clients call the routes directly. */
  readonly serveApi: ((context: ApiContext, node: ClusterNode) => Promise<Api>) | undefined
  /** Called when the API is open. */
  readonly onApiOpen: () => void
  /** Called when the process cannot continue. */
  readonly onEnd: (reason: string) => void
}

export class SimulatedProcess {
  /** By path: the files that units may name. */
  readonly hostFiles = new Map<string, string>()
  readonly clock: SimulatedClock
  readonly entropy: Entropy
  readonly #options: ProcessOptions
  readonly #log: Log
  readonly #stopRequest = new AbortController()
  #isShuttingDown: boolean | Promise<boolean> = false
  #isAlive = true
  #streams: ProcessStreams | undefined
  /** Undefined until the machine has joined the cluster. */
  #node: ClusterNode | undefined
  #server: HttpsServer | undefined

  constructor(options: ProcessOptions) {
    this.clock = options.clock
    this.entropy = options.entropy
    this.#options = options
    this.#log = logTo((level, message, fields) => {
      if (this.#isAlive) options.log(level, message, fields)
    })
  }

  get node(): ClusterNode | undefined {
    return this.#node
  }

  get blobs(): Blobs {
    return this.#node!.blobs
  }

  get transfers(): Transfers {
    return this.#node!.transfers
  }

  get logs(): NodeLogs {
    return this.#node!.logs
  }

  get volumes(): VolumeAgent {
    return this.#node!.volumes
  }

  get disk(): Disk {
    return this.#options.disk
  }

  get isAlive(): boolean {
    return this.#isAlive
  }

  /** Undefined until the machine has joined the cluster. */
  get core(): ClusterCore | undefined {
    return this.#node?.core
  }

  get agent(): Agent | undefined {
    return this.#node?.state.agent
  }

  /** The API server; undefined until it is open. */
  get server(): HttpsServer | undefined {
    return this.#server
  }

  start(): void {
    this.#start().catch((error: unknown) => this.#end(describeError(error)))
  }

  /**
   * Shuts the process down gracefully, and resolves when it has ended. The node asks systemd whether the whole machine
   * is shutting down. `isShuttingDown` is the answer; pass a promise to delay it.
   */
  async stop({ isShuttingDown = false }: { isShuttingDown?: boolean | Promise<boolean> } = {}) {
    if (this.#node === undefined) return
    this.#isShuttingDown = isShuttingDown
    this.#stopRequest.abort()
    await this.#node.stopped
  }

  /** Ends the process. The kernel resets its connections. */
  kill(): void {
    this.#markDeadAndStopClock()
    this.#streams?.kill?.()
  }

  breakStreamsWith(host: string): void {
    this.#streams?.breakStreamsWith?.(host)
  }

  /** Called when the machine gets another address. */
  loseConnections(): void {
    this.#streams?.loseConnections?.()
  }

  /** Ends the process without resetting its connections, as at a power loss. */
  losePower(): void {
    this.#markDeadAndStopClock()
    this.#streams?.losePower()
  }

  #markDeadAndStopClock(): void {
    this.#isAlive = false
    this.clock.stop()
  }

  #end(reason: string): void {
    if (this.#isAlive) this.#options.onEnd(reason)
  }

  async #start(): Promise<void> {
    const { disk, crypto, join } = this.#options
    const identity = await join(disk)
    const key = await crypto.importKey(identity.privateKeyPem)
    const peers = await readPeers(disk)
    if (!this.#isAlive) return
    const agentPorts = this.#agentPorts(key)
    const node = startNode(
      this.#ports({ identity, key, peers, agentPorts }),
      this.#stopRequest.signal,
    )
    this.#node = node
    await node.started
    this.#updateLoopDelay(node.core)
    this.#options.onApiOpen()
  }

  #ports(given: Pick<NodePorts, 'identity' | 'key' | 'peers' | 'agentPorts'>): NodePorts {
    const options = this.#options
    const {
      machine: { host },
      clock,
      endpoints,
    } = options
    const streams = options.openStreams({
      host,
      clock,
      identity: given.identity,
      keyStatusOf: (peer) => this.core?.keyStatusOf(peer) ?? 'unknown',
    })
    this.#streams = streams
    return {
      ...options,
      ...given,
      streams,
      newSha256,
      listen: { host, port: peerPort },
      address: {
        initial: options.address(),
        watch: (listener) => options.floatingDevice.watchSubnets(listener),
        configured: options.configuredAddress,
        local: () => [{ address: options.address(), isReachableFromOutside: true }],
      },
      webPort: 7380,
      broadcasts: simulatedBroadcasts(endpoints, host, () => this.#isAlive),
      host: this.#host(),
      engine: this.#engine(),
      log: this.#log,
      metrics: options.agentMetrics,
      renderMetrics: async (samples) => renderSamples(samples),
      inspect: async () => healthyInspection,
      nameServer: options.overlay,
      isMachineShuttingDown: () => this.#isShuttingDown,
      wake: async (target) => {
        options.sendWake(target)
        return ['eth0']
      },
      openApi: (context) => this.#openApi(context),
      onIdentityChange: (identity) => streams.setIdentity(identity),
      onFatal: (reason) => this.#end(reason),
    }
  }

  #engine(): Engine {
    const { containers, archives, hostUnits, networks, volumes, volumeStore } = this.#options
    const { socketServer, overlay, resultDirectories, blobDirectories } = this.#options
    return {
      containers,
      archives,
      hostUnits,
      networks,
      volumes,
      volumeStore,
      socketServer,
      overlay,
      resultDirectories,
      blobDirectories,
    }
  }

  #agentPorts({ keyHash }: KeyPair): AgentPorts {
    const { machine, system, program, imageDate, architecture, featureLevel } = this.#options
    const { fencer, floatingDevice, secretFiles, proxyFiles } = this.#options
    const { foreignDhcpServer, dhcpSubnets, proposedBmc, stateDiskSpace } = this.#options
    return {
      facts: {
        name: machine.name,
        keyHash,
        metadata: machine.metadata,
        durable: system?.hasDisk ?? true,
        hasSystemd: true,
        ...(system?.isInstalled === false && {
          rootImage: system.rootImage,
          imageId: system.imageId,
        }),
        ...(imageDate !== undefined && { imageDate }),
        ...(system?.hasDisk === true && !system.isInstalled && { hasBootSlot: true }),
        version: program?.version ?? version,
        architecture,
        featureLevel,
      },
      fencer,
      floatingDevice,
      kernelNetwork: this.#options.overlay,
      secretFiles,
      proxyFiles,
      accessLogFiles: this.#options.accessLogFiles,
      stateDiskSpace,
      foreignDhcpServer,
      dhcpSubnets,
      proposedBmc,
    }
  }

  async #openApi(context: ApiContext): Promise<Api> {
    const node = this.#node!
    const { serveApi } = this.#options
    const api = serveApi === undefined ? createApi(context) : await serveApi(context, node)
    this.#server = {
      api,
      pins: () => context.crypto.issuerKeyHashes(node.state.identity.certificatePem),
      isAlive: () => this.#isAlive,
    }
    return api
  }

  /**
   * Periodically updates the member's timeouts, as the daemon does. The timeouts depend on the event loop delays of
   * this member and of the other members. A delay is 0 unless a test sets it.
   */
  #updateLoopDelay(core: ClusterCore): void {
    this.clock.after(untilTickMs(this.clock, loopDelayIntervalMs), () => {
      core.setLoopDelay(this.#options.loopDelayMs())
      this.#updateLoopDelay(core)
    })
  }

  #host(): Host {
    const { machine, bootId, resourceChecks, smbiosUuid } = this.#options
    return {
      hostname: () => machine.name,
      facts: async () => ({
        uuid: smbiosUuid,
        macs: [],
        bootId,
        cpus: 2,
        memoryBytes: 4 * 2 ** 30,
        kernel: 'simulated',
      }),
      ...resourceChecks,
      // Every machine uses half a processor and one gibibyte.
      usage: async () => ({
        cpus: 2,
        cpuMs: this.clock.monotonicMs() / 2,
        totalMemoryBytes: 4 * 2 ** 30,
        memoryBytes: 2 ** 30,
      }),
      reservePorts: async () => true,
      containersWithProcesses: async (ids) => this.#options.containersWithProcesses(ids),
      readTextFile: async (path) => this.hostFiles.get(path) ?? null,
      exit: (code, reason) => {
        this.#end(`exit ${code}: ${reason}`)
        throw new Error('the process has ended')
      },
    }
  }
}
