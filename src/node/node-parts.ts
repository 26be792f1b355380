/** Connects each part of a node to the ports and to the other parts. `node.ts` lists the parts, and starts them. */
import { describeError, isJangadaError, JangadaError } from '../base/errors.ts'
import type { PeerIdentity } from '../ports/network/streams.ts'
import { Agent } from './agent/agent.ts'
import { probeEngineCall } from './agent/engine/probe-call.ts'
import { execCall, execInputCall } from './agent/exec/exec.ts'
import { probeAddressCall } from './agent/floating-addresses.ts'
import { proposeImageCall, recordFirstImage } from './agent/images/first-images.ts'
import type { NameService } from './agent/overlay/name-service.ts'
import { inspectionHandler } from './agent/status/inspection.ts'
import { usageCall } from './agent/status/usage.ts'
import type { Api } from './api/api.ts'
import type { ApiContext } from './api/context.ts'
import { ApiForwarder } from './api/forward.ts'
import type { MachineCalls } from './api/machine-calls.ts'
import type { AuditLog } from './audit/audit-log.ts'
import { auditHandlers } from './audit/messages.ts'
import { type BackupWorker, listBackupsCall } from './backups/worker.ts'
import { Blobs } from './blobs/blobs.ts'
import { Builds } from './blobs/builds.ts'
import { Transfers } from './blobs/transfers.ts'
import { bootsCall } from './boot/boots-call.ts'
import { NetworkBoot } from './boot/network-boot.ts'
import { wakeCall } from './boot/wake.ts'
import { ClusterCore, type LeaderParts } from './cluster-core.ts'
import { ownImageHandler } from './disk-boot/worker-images.ts'
import type { IdentityFiles } from './enrol/identity-files.ts'
import type { KeyHolders } from './enrol/key-holders.ts'
import { keepCertificateValid } from './enrol/renewal.ts'
import { Autoscaling } from './leader/autoscalers/autoscaling.ts'
import { Jobs } from './leader/jobs/jobs.ts'
import type { NodeLogs } from './logs/node-logs.ts'
import { NodeMetrics } from './metrics/node-metrics.ts'
import type { NodePorts } from './node-ports.ts'
import { findNeedsHandler } from './what-if/calls.ts'
import { PeerImages } from './peer-images/peer-images.ts'
import type { BmcCalls } from './power/bmc-calls.ts'
import type { MachinePower } from './power/machine-power.ts'
import type { SendWakeOnLanFrom } from './power/send-wake.ts'
import type { OperatorCalls } from './replica/operator-calls.ts'
import { reportCall } from './replica/report-messages.ts'
import { addressesInUseCall, unconfirmedCall } from './replica/withdrawal-messages.ts'
import type { MachineReboot } from './upgrade/machine-reboot.ts'
import type { MachineUpgrade } from './upgrade/machine-upgrade.ts'
import { VolumeClient } from './volumes/client.ts'
import { VolumeAgent } from './volumes/volume-agent.ts'
import { handle, type Handler, handleStreaming } from './wire/handlers.ts'

export interface NodeState {
  /** With the newest certificate. */
  identity: IdentityFiles
  /** Undefined until the machine's identity has been checked. */
  agent: Agent | undefined
  /** Undefined until the agent runs. */
  api: Promise<Api> | undefined
}

/** What every part gets. */
export interface PartContext extends NodePorts, Pick<IdentityFiles, 'clusterId' | 'machineId'> {
  readonly core: ClusterCore
  readonly store: ClusterCore['store']
  readonly state: NodeState
  readonly signal: AbortSignal
  /** Undefined while the node starts. */
  readonly agent: () => Agent | undefined
}

export type Parts = {
  readonly names: NameService
  readonly audit: AuditLog
  readonly keyHolders: KeyHolders
  readonly transfers: Transfers
  readonly blobs: Blobs
  readonly volumes: VolumeAgent
  readonly logs: NodeLogs
  readonly metrics: NodeMetrics
  readonly machineCalls: MachineCalls
  readonly operatorCalls: OperatorCalls
  readonly apiForwarder: ApiForwarder
  readonly peerImages: PeerImages
  readonly volumeClient: VolumeClient
  readonly backups: BackupWorker
  readonly jobs: Jobs
  readonly autoscaling: Autoscaling
  readonly power: MachinePower
  readonly bmcs: BmcCalls
  readonly upgrade: MachineUpgrade | undefined
  readonly reboot: MachineReboot | undefined
  readonly boot: NetworkBoot | undefined
}

export function createContext(ports: NodePorts, signal: AbortSignal): PartContext {
  const { identity } = ports
  const { clusterId, machineId, roleCeiling } = identity
  const state: NodeState = { identity, agent: undefined, api: undefined }
  const agent = () => state.agent
  const onAddressChange = () => state.agent?.factsChanged()
  const core = new ClusterCore({ ...ports, clusterId, machineId, roleCeiling, onAddressChange })
  return { ...ports, clusterId, machineId, core, store: core.store, state, signal, agent }
}

export function handlersOf(context: PartContext, parts: Parts): readonly Handler[] {
  const { store, clock, inspect, wake } = context
  const agent = () => requireAgent(context)
  const boots = () => parts.boot?.timeline.boots ?? []
  return [
    ...Object.values(parts).flatMap((part) => (part && 'handlers' in part ? part.handlers() : [])),
    ...auditHandlers(parts.audit),
    ownImageHandler(store),
    findNeedsHandler(context.engine.containers, context.host),
    inspectionHandler(inspect),
    handle(bootsCall, () => ({ wallMs: clock.wallMs(), boots: boots() })),
    handle(probeEngineCall, async () => !(await context.engine.containers.probeEngine())),
    handle(proposeImageCall, (image, { peer }) => recordFirstImage(store, peer.machineId, image)),
    handle(wakeCall, wake),
    handle(probeAddressCall, ({ address }) => agent().floatingAddresses.findUser(address)),
    handle(addressesInUseCall, (addresses) => agent().addressesInUse(addresses)),
    handle(usageCall, () => agent().usage.units()),
    handleStreaming(execCall, (request, _context, signal) => agent().exec.run(request, signal)),
    handle(execInputCall, (request) => agent().exec.input(request)),
  ]
}

/** Other machines can call while the core still reads its log. */
function requireAgent({ state }: PartContext): Agent {
  if (state.agent !== undefined) return state.agent
  throw new JangadaError('JGD_UNREACHABLE', 'the agent is starting')
}

function wakeFrom({ machineCalls }: Parts): SendWakeOnLanFrom {
  return (machine, request) => machineCalls.ask(machine, wakeCall, request)
}

export function leaderPartsOf({ engine }: PartContext, parts: Parts): LeaderParts {
  return {
    blobs: parts.blobs,
    askMachine: parts.machineCalls.ask,
    jobs: parts.jobs,
    autoscaling: parts.autoscaling,
    metricsHistory: parts.metrics.history,
    power: {
      machinePower: parts.power,
      askBmc: parts.bmcs.ask,
      sendWakeOnLanFrom: wakeFrom(parts),
    },
    resolveImage: (...args) => engine.containers.resolveImage(...args),
  }
}

export function createAgent(context: PartContext, parts: Parts): Agent {
  const { core, engine, agentPorts, crypto, webPort, onFatal } = context
  const { machineId, clusterId, store, disk, clock, entropy, host, log, metrics } = context
  const { archives, blobDirectories, ...enginePorts } = engine
  return new Agent({
    ...enginePorts,
    ...agentPorts,
    ...parts.boot?.facts,
    names: parts.names,
    machineId,
    clusterId,
    store,
    disk,
    clock,
    entropy,
    host,
    log,
    metrics,
    blobs: {
      read: (...args) => parts.blobs.read(...args),
      directories: blobDirectories,
      loadImage: (...args) => archives.load(...args),
    },
    copyImage: (...args) => parts.peerImages.copy(...args),
    proposeImage: (proposal) => core.forwarder.callLeader(proposeImageCall, proposal),
    volumeAgent: parts.volumes,
    jobReports: parts.jobs,
    heartbeats: core.heartbeatTransport(),
    sendReports: (voter, batch) => core.forwarder.call(voter, reportCall, batch),
    askUnconfirmed: (addresses) => core.forwarder.callLeader(unconfirmedCall, addresses),
    machines: core.machines,
    address: () => core.address,
    memberId: () => core.memberId,
    leadershipLossesMs: () => core.memberStore?.member.leadershipLossesMs ?? [],
    fetchSecret: (request) => core.fetchSecret(request),
    fetchLogin: (request) => core.fetchLogin(request),
    fetchCertificate: (name) => core.fetchCertificate(name),
    plainPort: webPort,
    caKeyHash: () => crypto.issuerKeyHashes(context.state.identity.certificatePem)[0],
    certificateExpiresMs: () => crypto.expiryOf(context.state.identity.certificatePem),
    onDuplicateIdentity: () => onFatal('another machine runs with the same identity as this one'),
  })
}

export async function openApi(context: PartContext, parts: Parts, agent: Agent): Promise<Api> {
  const apiContext = createApiContext(context, parts, agent)
  const { boot } = parts
  if (boot === undefined) return await context.openApi(apiContext)
  await boot.assets.prepare().catch((error: unknown) => {
    // The node must start on a full or read-only disk too.
    context.log.warn('cannot prepare the directory of system images', {
      cause: describeError(error),
    })
  })
  return context.openApi({
    ...apiContext,
    bootFiles: boot.images,
    bootRoutes: boot.routes,
    importImage: boot.importImage,
    enrol: async (request, remoteAddress) => {
      try {
        return await apiContext.enrol(request, remoteAddress)
      } catch (error) {
        if (isJangadaError(error)) boot.recordRefused(request.facts.macs, error.code)
        throw error
      }
    },
  })
}

function createApiContext(context: PartContext, parts: Parts, agent: Agent): ApiContext {
  const { core, engine, agentPorts, program } = context
  const { clusterId, machineId, store, crypto, clock, entropy, log, acme } = context
  return {
    clusterId,
    machineId,
    store,
    crypto,
    clock,
    entropy,
    log,
    acme,
    bootId: context.bootId,
    machineName: agentPorts.facts.name,
    version: agentPorts.facts.version,
    ...(program && { program }),
    audit: parts.audit,
    blobs: parts.blobs,
    builds: createBuilds(context, parts.blobs, agent),
    logs: parts.logs,
    volumeClient: parts.volumeClient,
    autoscalers: parts.autoscaling,
    metricsHistory: parts.metrics.history,
    metricsText: () => parts.metrics.publicText(),
    machineMetrics: (machine) => parts.metrics.textOf(machine),
    apiForwarder: () => (core.isThisMachineRestrictedWorker ? parts.apiForwarder : undefined),
    askMachine: parts.machineCalls.ask,
    unitExec: (...args) => parts.machineCalls.exec(...args),
    enrol: (...args) => parts.keyHolders.enrol(...args),
    renew: (...args) => parts.keyHolders.renew(...args),
    rotateCa: (request) => parts.keyHolders.rotateCa(request),
    saveSnapshot: (signal) => parts.operatorCalls.saveSnapshot(signal),
    transferLeader: (to) => parts.operatorCalls.transferLeader(to),
    connect: (host) => core.connect(host),
    quorum: () => core.quorum(),
    askScheduler: core.askScheduler,
    askForecast: core.askForecast,
    secretMatches: (request) => core.secretMatches(request),
    sendTestAlert: (name) => core.alerting.sendTestAlert(name),
    listBackups: (machine, request) => core.forwarder.call(machine, listBackupsCall, request),
    resolveImage: (...args) => engine.containers.resolveImage(...args),
    sendWakeOnLanFrom: wakeFrom(parts),
    preparePowerOff: parts.power.prepare,
    askBmc: parts.bmcs.ask,
  }
}

/** Keeps this machine's certificate valid. */
export function startRenewal(context: PartContext, parts: Parts, agent: Agent): void {
  const { core, clusterId, machineId, key, onIdentityChange } = context
  const ownIdentity = (): PeerIdentity => ({
    clusterId,
    machineId,
    roleCeiling: context.state.identity.roleCeiling,
    keyHash: key.keyHash,
    remoteAddress: core.address,
  })
  void keepCertificateValid({
    ...context,
    files: context.state.identity,
    addresses: () => [core.address, ...agent.floatingAddresses.certified],
    addressSources: [core, agent.floatingAddresses],
    roleCeiling: () => core.ownRoleCeiling,
    machineCount: () => core.machineCount,
    renew: (request) => parts.keyHolders.renew(ownIdentity(), request),
    onChanged: (identity) => {
      context.state.identity = identity
      agent.factsChanged()
      onIdentityChange(identity)
    },
  })
}

export function createApiForwarder({ core, entropy, state }: PartContext): ApiForwarder {
  return new ApiForwarder({
    entropy,
    api: () => state.api,
    connectToMember: () => core.connectToMember(),
  })
}

export function createPeerImages(context: PartContext): PeerImages {
  const { containers, archives } = context.engine
  return new PeerImages({ ...context, images: containers, archives })
}

export function createVolumeAgent(context: PartContext): VolumeAgent {
  return new VolumeAgent({
    ...context,
    data: context.engine.volumeStore,
    fetchImage: (...args) => requireAgent(context).fetchImage(...args),
  })
}

export function createMetrics(context: PartContext): NodeMetrics {
  return new NodeMetrics({
    ...context,
    agent: () => requireAgent(context),
    render: context.renderMetrics,
  })
}

export function createNetworkBoot(
  context: PartContext,
  transfers: Transfers,
  keyHolders: KeyHolders,
): NetworkBoot | undefined {
  const { boot, core, state, crypto, machineId, agentPorts } = context
  if (boot === undefined) return undefined
  return new NetworkBoot({
    ...context,
    ...boot,
    transfers,
    architecture: agentPorts.facts.architecture,
    version: agentPorts.facts.version,
    machineName: () => core.machine(machineId)?.name ?? machineId,
    address: () => core.address,
    localAddresses: () => context.address.local().map(({ address }) => address),
    caPin: () => crypto.keyHashOf(state.identity.caCertificatePem),
    createNonce: (machine) => keyHolders.bootNonce(machine),
    isUnusedNonce: (nonce) => keyHolders.isUnusedBootNonce(nonce),
    onLinkChange: () => state.agent?.factsChanged(),
  })
}

export function createTransfers(context: PartContext): Transfers {
  const { isRestrictedWorker, connections } = context.core
  return new Transfers({
    ...context,
    isRestrictedWorker,
    connect: (machine) => connections.openTransferTo(machine),
  })
}

export function createBlobs(context: PartContext, transfers: Transfers): Blobs {
  const { core } = context
  return new Blobs({
    ...context,
    transfers,
    memberStarted: core.memberStarted,
    members: () => core.membersByReadiness(),
    isThisMachineRestrictedWorker: () => core.isThisMachineRestrictedWorker,
  })
}

export function createVolumeClient({ core, store, machineId }: PartContext): VolumeClient {
  const { forwarder, connections } = core
  return new VolumeClient({
    store,
    connect: (machine) =>
      machine === machineId ? forwarder.connect(machine) : connections.openTransferTo(machine),
  })
}

export function createJobs(context: PartContext, blobs: Blobs): Jobs {
  const { core } = context
  return new Jobs({
    ...context,
    blobs,
    connections: core.connections,
    leaderMachine: () => core.leaderMachine(),
    machine: (id) => core.machineRecord(id),
    machines: () => core.machineRecords,
    memberMachines: () => core.memberMachines(),
  })
}

export function createAutoscaling(context: PartContext, { history }: NodeMetrics): Autoscaling {
  const { enrol, forwarder } = context.core
  return new Autoscaling({
    ...context,
    forwarder,
    clusterKeys: enrol.clusterKeys,
    metricsHistory: history,
  })
}

function createBuilds(
  { engine, agentPorts, log }: PartContext,
  blobs: Blobs,
  agent: Agent,
): Builds {
  const { archives, containers } = engine
  return new Builds({
    architecture: agentPorts.facts.architecture,
    blobs,
    archives,
    log,
    images: {
      imageId: (reference) => containers.imageId(reference),
      removeImage: (id, names) => containers.removeImage(id, names),
      diskSpace: () => containers.diskSpace(),
      // The agent later removes only images that it has pulled itself.
      pull: (...args) => agent.pullImage(...args),
    },
  })
}
