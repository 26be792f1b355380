/**
 * Runs a node on this machine's network, disk and engine. It adds what the simulation does not have: the listeners,
 * etcd's ports, the firewall and the boot slots.
 */
import path from 'node:path'
import { assertPresent } from '../base/assert.ts'
import { describeError } from '../base/errors.ts'
import type { ImageIdentity } from '../base/machines/image-manifest.ts'
import { binaryFeatureLevel } from '../core/records/features.ts'
import type { Agent } from '../node/agent/agent.ts'
import { stopMsMax, stopUnits } from '../node/agent/shut-down.ts'
import type { OwnFacts } from '../node/agent/agent-options.ts'
import type { Api } from '../node/api/api.ts'
import type { ApiContext } from '../node/api/context.ts'
import { wakeMachine } from '../node/boot/wake.ts'
import type { ClusterCore } from '../node/cluster-core.ts'
import { type ClusterNode, startNode } from '../node/node.ts'
import type { BootPorts } from '../node/boot/network-boot.ts'
import { readTarZstd } from '../platform/files/archive.ts'
import { type IdentityFiles, readPeers } from '../node/enrol/identity-files.ts'
import { storedImages } from '../node/disk-boot/slot-images.ts'
import type { SlotUpdates } from '../node/disk-boot/slot-updates.ts'
import { workerImages } from '../node/disk-boot/worker-images.ts'
import type { AgentPorts, NodePorts } from '../node/node-ports.ts'
import { lastRoundMsMax } from '../node/volumes/calls.ts'
import type { AddressSource } from '../node/wire/own-address.ts'
import { udpBroadcasts } from '../platform/network/broadcasts.ts'
import { reportLimits } from '../platform/limits/client-limits.ts'
import { systemClock } from '../platform/clock.ts'
import { nodeCrypto } from '../platform/crypto/crypto.ts'
import { newSha256 } from '../platform/crypto/digest.ts'
import { applyContainerFirewall } from '../platform/network/container-firewall.ts'
import { kernelFloatingDevice } from '../platform/network/floating-addresses.ts'
import { systemKernelNetwork } from '../platform/network/kernel-network.ts'
import { containerBridges } from '../platform/docker/bridges.ts'
import { udpDatagrams } from '../platform/sockets/datagrams.ts'
import { useFullSegments } from '../platform/sockets/segment-size.ts'
import { loadSocketCalls, type SocketCalls } from '../platform/sockets/socket-calls.ts'
import { DockerConnection } from '../platform/docker/connection.ts'
import { readDiskSpace } from '../platform/host/limits.ts'
import { networkBmcClient } from '../platform/bmc/client.ts'
import { readOwnBmcAddress } from '../platform/bmc/own-address.ts'
import { hasSystemd } from '../platform/host-units/manager.ts'
import { NetworkAcme } from '../platform/http/acme.ts'
import { systemNameServer } from '../platform/overlay/name-server.ts'
import { networkNotifier } from '../platform/notifier.ts'
import { networkUrlReader } from '../platform/http/url-reader.ts'
import { systemPower } from '../platform/host/power.ts'
import { directoryAccessLogFiles } from '../platform/files/access-log-files.ts'
import { directorySecretFiles } from '../platform/files/secret-files.ts'
import { kernelEntropy } from '../platform/crypto/entropy.ts'
import { localAddresses, systemHost } from '../platform/host/host.ts'
import { enableChainLimits } from '../platform/tls/chain-limits.ts'
import { cacheNetworkInterfaces, watchNetworkInterfaces } from '../platform/network/interfaces.ts'
import {
  type ListenerAddress,
  type ListenerOptions,
  type OpenListener,
  openListener,
} from '../platform/http/server.ts'
import { EarlyOptimization } from '../platform/runtime/early-optimization.ts'
import { enableMallocTrim, MemorySaver } from '../platform/runtime/memory-saver.ts'
import { watchLoopDelay } from '../platform/runtime/loop-delay.ts'
import { openMetrics, type MetricsRegistry } from '../platform/metrics.ts'
import { type TlsStreams, tlsStreams } from '../platform/tls/streams.ts'
import { loadRenderer } from '../platform/dashboard.ts'
import { embeddedStaticFiles } from '../platform/static-files.ts'
import { systemSyslog } from '../platform/syslog.ts'
import { ownArchitecture, version } from '../platform/version.ts'
import { sleep, untilTickMs } from '../ports/clock.ts'
import type { Disk } from '../ports/files/disk.ts'
import type { Log } from '../ports/log.ts'
import { loadBootResources } from './boot/boot.ts'
import type { UpConfig } from './config.ts'
import { maintainContainerFirewall } from './container-firewall.ts'
import { maintainDiskBoot, openBootSlots } from './boot/disk-boot.ts'
import { openEngine } from './engine.ts'
import { EtcdPorts } from './etcd-ports.ts'
import { FencerClient } from './fencer/client.ts'
import { readDisks } from './machine/disk-report.ts'
import { reportDisk } from './machine/disk-request.ts'
import {
  findLink,
  isShuttingDown,
  isStateDurable,
  readRunningImage,
  type RunningImage,
  rebootMachine,
} from './machine/machine.ts'
import { nodeNetworks } from './machine/node-network.ts'
import type { InstalledProgram } from './upgrade/program.ts'
import { readSavedAddress, readSavedName, openStateDirectory } from './membership.ts'
import { ownBootLink } from './boot/own-link.ts'
import { composeReader } from './compose/client.ts'
import { isBinary } from '../platform/assets.ts'
import { inspectMachine } from './machine/inspect.ts'
import { hasStopJob, openNotify } from '../platform/host/own-service.ts'
import { resticRepository } from '../platform/files/restic.ts'

/**
 * Event loop delay is measured only after this time, because startup blocks the loop for longer than normal operation
 * does.
 */
const startupMs = 5000
/**
 * The length of one window of `watchLoopDelay`. After each window, the node reports the event loop's delay
 * over the last minute.
 */
const loopDelayWindowMs = 1000

export interface Logging {
  readonly log: Log
  readonly flush: () => void
}

/**
 * Blocks the event loop, for seconds on a slow machine. So a node calls it when it starts: at the first request, it could
 * cause an election, or pause the heartbeats until the fencer kills healthy units.
 */
const loadApi = async (context: ApiContext): Promise<Api> =>
  (await import('../node/api/api.ts')).createApi(context)

export class RunningNode {
  readonly #config: UpConfig
  readonly #initialAddress: string
  readonly #log: Log
  readonly #flush: () => void
  /** Tells the node to stop. */
  readonly #stopRequest = new AbortController()
  /** Ends the work of the ports, and the daemon's own. */
  readonly #stopController = new AbortController()
  /** Aborts at the end of `stop`. */
  readonly #lifetime = new AbortController()
  readonly #clock = systemClock(this.#lifetime.signal)
  readonly #crypto = nodeCrypto()
  readonly #entropy = kernelEntropy()
  readonly #host = systemHost({ beforeExit: () => this.#flush() })
  readonly #listeners: OpenListener[] = []
  readonly #initialIdentity: IdentityFiles
  /** The name from `--name`, given now or when the machine joined; otherwise the host name. */
  #name = ''
  /** False on a machine that was booted over the network and keeps its state directory in memory. */
  #durable = true
  /** The machine runs the system image, and its state directory is on a disk. */
  #isNetbootedWithDisk = false
  #disks: Awaited<ReturnType<typeof readDisks>> = {}
  /** Undefined at the beginning of `start`. */
  #node: ClusterNode | undefined
  #etcdPorts: EtcdPorts | undefined
  #proposedBmc: string | undefined
  #closeStreams: () => void = () => undefined
  /** This machine's default gateway on a link, and its name servers. */
  readonly #networks = nodeNetworks({
    host: this.#host,
    clock: this.#clock,
    signal: this.#stopController.signal,
    onChange: () => this.#agent?.factsChanged(),
  })
  #metrics: MetricsRegistry | undefined
  #shutdownStep: string | undefined
  readonly #program: InstalledProgram | undefined
  /** Undefined on a machine that does not run the system image. */
  #image: RunningImage | undefined
  #socketCalls: SocketCalls | undefined
  /**
   * Undefined while the node starts. Resolves to undefined on a machine without boot slots (copies of the system image
   * on its own disk).
   */
  #bootSlots: Promise<SlotUpdates | undefined> | undefined
  #hasBootSlot = false

  /** `program` is undefined when running from a source checkout. */
  constructor(
    config: UpConfig,
    files: IdentityFiles,
    address: string,
    logging: Logging,
    program: InstalledProgram | undefined,
  ) {
    this.#program = program
    this.#config = config
    this.#initialIdentity = files
    this.#initialAddress = address
    this.#log = logging.log
    this.#flush = logging.flush
  }

  async start(): Promise<void> {
    this.#networks.start()
    const disk = await openStateDirectory(this.#config)
    this.#loadNativeCalls()
    await this.#reservePorts()
    await this.#readMachineFacts(disk)
    const registry = await openMetrics()
    this.#metrics = registry
    const node = startNode(await this.#openPorts(disk, registry), this.#stopRequest.signal)
    node.signal.addEventListener('abort', () => this.#stopController.abort())
    this.#node = node
    const { core } = node
    this.#etcdPorts = new EtcdPorts({
      core,
      entropy: this.#entropy,
      identity: () => node.state.identity,
    })
    core.handlers.add(this.#etcdPorts.handlers())
    await node.started
    void this.#watchLoad(core, registry)
  }

  async #openPorts(disk: Disk, registry: MetricsRegistry): Promise<NodePorts> {
    const config = this.#config
    const clock = this.#clock
    const key = await this.#crypto.importKey(this.#identityFiles.privateKeyPem)
    const streams = this.#createStreams(registry)
    this.#closeStreams = () => streams.close()
    const namesFile = path.join(path.dirname(config.socketPath), 'names.json')
    return {
      identity: this.#identityFiles,
      key,
      bootId: (await this.#host.facts()).bootId,
      peers: await readPeers(disk),
      listen: { host: '0.0.0.0', port: config.ports.peer },
      address: this.#addressSource(await readSavedAddress(disk)),
      webPort: config.ports.plain,
      disk,
      streams,
      clock,
      newSha256,
      entropy: this.#entropy,
      crypto: this.#crypto,
      host: this.#host,
      log: this.#log,
      metrics: registry.metrics,
      renderMetrics: registry.render,
      broadcasts: udpBroadcasts(),
      notifier: networkNotifier(),
      urlReader: networkUrlReader(),
      acme: new NetworkAcme(),
      syslog: systemSyslog(config.stateDirectory),
      power: systemPower(),
      bmcClient: networkBmcClient(),
      engine: this.#openEngine(),
      openRepository: resticRepository({
        cache: path.join(config.stateDirectory, 'backup-cache'),
        secrets: path.dirname(config.socketPath),
      }),
      agentPorts: this.#agentPorts(key.keyHash),
      program: this.#program,
      system: { storeBootSlot: this.#storeBootSlot, reboot: rebootMachine },
      inspect: () => inspectMachine({ ...config, freePorts: [] }),
      nameServer: systemNameServer(namesFile, config.stateDirectory, this.#log),
      boot: this.#bootPorts(),
      recordsMetrics: true,
      isMachineShuttingDown: isShuttingDown,
      onStopStep: (step) => (this.#shutdownStep = step),
      wake: (request) =>
        wakeMachine({ datagrams: udpDatagrams(config.stateDirectory), clock }, request),
      openApi: (context) => this.#serve(context, registry),
      onIdentityChange: (files) => this.#useIdentity(files, streams),
      onFatal: (reason) => this.#exitAfterFailure(reason),
    }
  }

  #openEngine(): NodePorts['engine'] {
    return openEngine(
      this.#config,
      (...args) => this.#createdNode.keyHolders.registryCredentials(...args),
      this.#stopController.signal,
    )
  }

  #bootPorts(): BootPorts {
    const { bootLinks, kernelArguments, ports, stateDirectory } = this.#config
    return {
      links: bootLinks,
      kernelArguments,
      apiPort: ports.api,
      findLink,
      findOwnLink: this.#isNetbootedWithDisk ? ownBootLink : undefined,
      networkOf: this.#networks.of,
      unpack: readTarZstd,
      loadResources: (signal) =>
        loadBootResources({ stateDirectory, clock: this.#clock, log: this.#log, signal }),
    }
  }

  #agentPorts(keyHash: string): AgentPorts {
    const { socketPath, stateDirectory } = this.#config
    const runtimeDirectory = path.dirname(socketPath)
    return {
      facts: this.#ownFacts(keyHash),
      fencer: new FencerClient(path.join(runtimeDirectory, 'fencer.sock'), this.#clock),
      floatingDevice: kernelFloatingDevice(stateDirectory),
      kernelNetwork: systemKernelNetwork(stateDirectory),
      secretFiles: directorySecretFiles(path.join(runtimeDirectory, 'secrets')),
      proxyFiles: directorySecretFiles(path.join(runtimeDirectory, 'proxy-routes'), '/', 0o755),
      accessLogFiles: directoryAccessLogFiles(path.join(runtimeDirectory, 'access-log')),
      stateDiskSpace: () => readDiskSpace(stateDirectory),
      hasBootSlot: () => this.#hasBootSlot,
      proposedBmc: () => this.#proposedBmc,
    }
  }

  /** Starts the daemon's own parts. The core and the agent are running by now. */
  async #serve(nodeContext: ApiContext, registry: MetricsRegistry): Promise<Api> {
    const node = this.#createdNode
    const { core } = node
    const { metrics } = registry
    const { signal } = this.#stopController
    this.#maintainContainerFirewall(core)
    this.#maintainDiskBoot(node)
    const context = this.#apiContext(nodeContext)
    const api = await loadApi(context)
    await this.#openListeners(api, {
      metrics,
      isMachineAddress: (address) => core.isMachineAddress(address),
    })
    this.#etcdPorts?.start(context, metrics, signal)
    void reportDisk({ ...context, signal })
    return api
  }

  #apiContext(context: ApiContext): ApiContext {
    return {
      ...context,
      apiPort: this.#config.ports.api,
      staticFiles: embeddedStaticFiles(),
      dashboard: { loadRenderer, stopSignal: this.#stopController.signal },
      readComposeFile: composeReader(isBinary() ? [] : process.argv.slice(1, 2)),
    }
  }

  #useIdentity(files: IdentityFiles, streams: TlsStreams): void {
    streams.setIdentity(files)
    this.#etcdPorts?.identityChanged()
    for (const listener of this.#listeners)
      if (listener.kind === 'tls') listener.replaceIdentity(files)
  }

  readonly #storeBootSlot = async (image: ImageIdentity): Promise<boolean> => {
    if (this.#bootSlots === undefined) return false
    return (await this.#bootSlots)?.prepare(image) ?? true
  }

  get #createdNode(): ClusterNode {
    return assertPresent(this.#node, 'the node that uses a port')
  }

  get #agent(): Agent | undefined {
    return this.#node?.state.agent
  }

  get #identityFiles(): IdentityFiles {
    return this.#node?.state.identity ?? this.#initialIdentity
  }

  async #readMachineFacts(disk: Disk): Promise<void> {
    this.#durable = await isStateDurable(this.#config.stateDirectory)
    this.#image = await readRunningImage()
    this.#isNetbootedWithDisk = this.#durable && this.#image !== undefined
    this.#disks = await readDisks()
    // A BMC may take seconds to answer.
    void readOwnBmcAddress().then((address) => {
      this.#proposedBmc = address
      if (address !== undefined) this.#agent?.factsChanged()
    })
    this.#name = this.#config.name ?? (await readSavedName(disk)) ?? this.#host.hostname()
  }

  #createStreams({ metrics }: MetricsRegistry): TlsStreams {
    return tlsStreams({
      identity: this.#identityFiles,
      keyStatusOf: (peer) => this.#node?.core.keyStatusOf(peer) ?? 'unknown',
      onRefused: (refusal) => void this.#node?.core.enrol.refusals.refuse(refusal),
      isMachineAddress: (address) => this.#node?.core.isMachineAddress(address) ?? false,
      onLimit: reportLimits('peer', this.#log, metrics),
    })
  }

  /**
   * Reserves this node's ports. Otherwise another program could take one for an outgoing connection while the
   * node restarts.
   */
  async #reservePorts(): Promise<void> {
    const { plain, api, peer } = this.#config.ports
    try {
      await this.#host.reservePorts([plain, api, peer])
    } catch (error) {
      this.#log.debug('cannot reserve ports', { cause: describeError(error) })
    }
  }

  #loadNativeCalls(): void {
    try {
      enableChainLimits(this.#config.stateDirectory)
      cacheNetworkInterfaces(this.#config.stateDirectory)
      this.#socketCalls = loadSocketCalls(this.#config.stateDirectory)
      enableMallocTrim(this.#config.stateDirectory)
    } catch (error) {
      this.#log.warn(
        'cannot limit the cost of TLS handshakes, or watch the network interfaces; is the state directory full, or mounted noexec?',
        { cause: describeError(error) },
      )
    }
  }

  /**
   * The current `--address` always wins. Otherwise the address that was saved when the machine joined is used, as long
   * as a network interface still has that address.
   */
  #addressSource(savedAddress: string | undefined): AddressSource {
    return {
      initial: this.#initialAddress,
      configured: (local) =>
        this.#config.address ?? local.find(({ address }) => address === savedAddress)?.address,
      local: localAddresses,
      watch: watchNetworkInterfaces,
    }
  }

  get #address(): string {
    return this.#node?.core.address ?? this.#initialAddress
  }

  /** Adapts Raft's timeouts to the delay of the event loop, and V8's settings to the requests and applied log entries. */
  async #watchLoad(core: ClusterCore, { metrics }: MetricsRegistry): Promise<void> {
    const clock = this.#clock
    const { signal } = this.#stopController
    const optimization = new EarlyOptimization()
    const memorySaver = new MemorySaver()
    const loopDelay = watchLoopDelay()
    const measureFromMs = clock.monotonicMs() + startupMs
    while (!signal.aborted) {
      const requests = this.#listeners.reduce((sum, each) => sum + each.requestCount(), 0)
      optimization.update(requests + (core.memberStore?.member.store.appliedIndex ?? 0))
      const pauseMs = untilTickMs(clock, loopDelayWindowMs)
      const dueMs = clock.monotonicMs() + pauseMs
      await sleep(clock, pauseMs, signal)
      const isMember = core.memberStore !== undefined
      memorySaver.update({ isMember })
      if (dueMs < measureFromMs) continue
      const delayMs = loopDelay.endWindow(clock.monotonicMs() - dueMs)
      loopDelay.setSampling(isMember)
      metrics.gauge('jangada_event_loop_delay_seconds', delayMs / 1000)
      core.setLoopDelay(delayMs)
    }
    loopDelay.setSampling(false)
  }

  /** For log messages. */
  get identity(): { readonly machine: string; readonly address: string } {
    return { machine: this.#identityFiles.machineId, address: this.#address }
  }

  /** Writes the record of this machine again. */
  factsChanged(): void {
    this.#agent?.factsChanged()
  }

  /** Stops the units because the machine shuts down. Heartbeats go on, so no unit starts elsewhere yet. Never rejects. */
  async stopUnits(): Promise<void> {
    if (this.#agent?.knowsItsUnits !== true) return
    this.#log.info('the machine shuts down: stopping its units', { machineStatus: 'off' })
    const context = { clock: this.#clock, signal: this.#stopController.signal }
    await stopUnits(context, this.#agent).catch((error: unknown) =>
      this.#log.warn('cannot stop all units', { cause: describeError(error) }),
    )
  }

  /**
   * Call this before `stop` on SIGTERM. After `systemctl stop`, the fencer would kill the units whose volumes then fail over.
   * So they stop in order, and their volumes get a last round. A restart stops nothing. Never rejects.
   */
  async prepareStop(): Promise<void> {
    const agent = this.#agent
    const volumes = agent?.knowsItsUnits === true ? agent.failoverVolumes : []
    if (agent === undefined || volumes.length === 0 || !(await hasStopJob())) return
    this.#log.info('the node stops: stopping the units whose volumes fail over')
    const context = { clock: this.#clock, signal: this.#stopController.signal }
    try {
      const microseconds = 1000 * (stopMsMax + lastRoundMsMax + 60_000)
      openNotify(this.#config.stateDirectory)?.(`EXTEND_TIMEOUT_USEC=${microseconds}`)
      await stopUnits(context, agent, volumes)
    } catch (error) {
      this.#log.warn('cannot stop all units', { cause: describeError(error) })
    }
  }

  /** The current step of `stop`; undefined before `stop` is called. */
  get shutdownStep(): string | undefined {
    return this.#shutdownStep
  }

  /**
   * Leaves the containers running; the next start adopts them. Cancels all other work. The process ends
   * `exitMs` after SIGTERM (`platform/runtime/exit-deadline.ts`). The first steps of the shutdown have short timeouts,
   * so that there is time left to close the Raft log.
   */
  async stop(): Promise<void> {
    this.#shutdownStep = 'closing the listeners'
    this.#etcdPorts?.close()
    const closed = Promise.all(this.#listeners.map((listener) => listener.close()))
    this.#stopRequest.abort()
    await this.#node?.stopped
    // The start may have failed before the node was created.
    this.#stopController.abort()
    this.#closeStreams()
    this.#shutdownStep = 'waiting for open connections'
    await closed
    this.#shutdownStep = 'closing the audit log'
    await this.#node?.audit.close()
    this.#metrics?.close()
    this.#lifetime.abort()
  }

  #ownFacts(keyHash: string): OwnFacts {
    return {
      name: this.#name,
      keyHash,
      metadata: { ...this.#config.metadata },
      durable: this.#durable,
      ...this.#image,
      ...this.#disks,
      architecture: ownArchitecture(),
      version: version(),
      featureLevel: binaryFeatureLevel,
      ...(hasSystemd() && { hasSystemd: true }),
    }
  }

  /** Stores the running image in this machine's boot slots. */
  #maintainDiskBoot({ core, transfers, boot }: ClusterNode): void {
    const { assets } = assertPresent(boot, 'the network boot of a daemon')
    const shared = { clock: this.#clock, log: this.#log, signal: this.#stopController.signal }
    const local = storedImages(this.#identityFiles.machineId, core.store, assets)
    const remote = workerImages({
      connectToMember: () => core.connectToMember(),
      transfers,
      entropy: this.#entropy,
      ...shared,
    })
    this.#bootSlots = openBootSlots({
      ...shared,
      images: () => (core.mayThisMachineBootOthers ? local : remote),
      onStored: () => {
        this.#hasBootSlot = true
        this.factsChanged()
      },
      stateDirectory: this.#config.stateDirectory,
      clusterId: this.#identityFiles.clusterId,
      address: () => this.#address,
      networkOf: this.#networks.of,
    })
    void maintainDiskBoot(this.#bootSlots, shared)
  }

  #maintainContainerFirewall({ store, machines }: ClusterCore): void {
    const { signal } = this.#stopController
    const engine = new DockerConnection({ socketPath: this.#config.dockerSocket, signal })
    maintainContainerFirewall({
      kernelChecks: assertPresent(this.#agent, 'the agent').kernelChecks,
      store,
      machines,
      clock: this.#clock,
      log: this.#log,
      signal,
      apply: applyContainerFirewall,
      bridges: () => containerBridges(engine),
      peerPort: this.#config.ports.peer,
      servesBoot: this.#config.bootLinks.length > 0 || this.#isNetbootedWithDisk,
    })
  }

  async #openListeners(api: Api, options: ListenerOptions): Promise<void> {
    const { ports, socketPath } = this.#config
    const host = '0.0.0.0'
    const addresses: readonly ListenerAddress[] = [
      { kind: 'plain', host, port: ports.plain },
      { kind: 'tls', host, port: ports.api, identity: this.#identityFiles },
      { kind: 'socket', path: socketPath },
    ]
    const calls = this.#socketCalls
    const all: ListenerOptions = {
      ...options,
      onGrubRequest: (socket) => {
        if (calls) useFullSegments(calls, socket)
      },
    }
    for (const address of addresses)
      this.#listeners.push(await openListener(api, address, this.#log, all))
  }

  /**
   * Ends this process after a fatal error, such as a failed log or disk. If the Raft log failed, its directory has
   * already been renamed, so the next process starts without that log.
   */
  #exitAfterFailure(reason: string): void {
    this.#log.error('this process ends and must be started again', { reason })
    this.#flush()
    this.#host.exit(1, reason)
  }
}
