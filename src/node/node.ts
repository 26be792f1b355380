/** Creates, starts and stops the parts of a node, for the daemon, the simulation and the demo without root. */
import { NameService } from './agent/overlay/name-service.ts'
import { MachineCalls } from './api/machine-calls.ts'
import { AuditLog } from './audit/audit-log.ts'
import { BackupWorker } from './backups/worker.ts'
import type { ClusterCore } from './cluster-core.ts'
import { KeyHolders } from './enrol/key-holders.ts'
import { NodeLogs } from './logs/node-logs.ts'
import type { NodePorts } from './node-ports.ts'
import { BmcCalls } from './power/bmc-calls.ts'
import { MachinePower } from './power/machine-power.ts'
import { OperatorCalls } from './replica/operator-calls.ts'
import { MachineReboot } from './upgrade/machine-reboot.ts'
import { MachineUpgrade } from './upgrade/machine-upgrade.ts'
import {
  createAgent,
  createApiForwarder,
  createAutoscaling,
  createBlobs,
  createContext,
  createJobs,
  createMetrics,
  createNetworkBoot,
  createPeerImages,
  createTransfers,
  createVolumeAgent,
  createVolumeClient,
  handlersOf,
  leaderPartsOf,
  type NodeState,
  openApi,
  type PartContext,
  type Parts,
  startRenewal,
} from './node-parts.ts'

/** After a planned stop, the cluster waits this long for the agent before it declares the machine lost. */
const plannedSilenceMs = 15_000
/**
 * A stopping agent announces its stop to the members, and waits at most this long after SIGTERM for their
 * responses. The announcement is slowest on a busy machine with a new address, because it must reconnect first. The
 * rest of `exitMs` (`platform/runtime/exit-deadline.ts`) is reserved for closing the Raft log.
 */
const announceStopMs = 750

export interface ClusterNode extends Parts {
  readonly core: ClusterCore
  readonly state: Readonly<NodeState>
  /** Aborts during the stop, while the store is still open. The ports may end their own work with it. */
  readonly signal: AbortSignal
  /** Resolves when the API is open. Rejects like `ClusterCore.start` and `openApi`; stop the node then too. */
  readonly started: Promise<void>
  /** Containers keep running. The audit log stays open, for the requests that are still being answered. */
  readonly stopped: Promise<void>
}

/**
 * Returns at once, because the ports need the node while it starts: each handshake asks for the status of a key. The
 * node stops in order when `signal` aborts. Abort it only after `started` has settled, or end the process afterwards.
 */
export function startNode(ports: NodePorts, signal: AbortSignal): ClusterNode {
  signal.throwIfAborted()
  const lifetime = new AbortController()
  // The store and the connections. Nothing listens yet.
  const context = createContext(ports, lifetime.signal)
  const { core, state, program, system } = context

  const keyHolders = new KeyHolders(core)
  const transfers = createTransfers(context)
  const blobs = createBlobs(context, transfers)
  const volumeClient = createVolumeClient(context)
  const metrics = createMetrics(context)
  const parts: Parts = {
    keyHolders,
    transfers,
    blobs,
    volumeClient,
    metrics,
    names: new NameService({ ...context, server: ports.nameServer }),
    audit: new AuditLog(context),
    machineCalls: new MachineCalls(context),
    operatorCalls: new OperatorCalls(context),
    apiForwarder: createApiForwarder(context),
    peerImages: createPeerImages(context),
    volumes: createVolumeAgent(context),
    backups: new BackupWorker({ ...context, blobs, volumeClient }),
    logs: new NodeLogs(context),
    jobs: createJobs(context, blobs),
    autoscaling: createAutoscaling(context, metrics),
    power: new MachinePower(context),
    bmcs: new BmcCalls({ ...context, client: ports.bmcClient }),
    boot: createNetworkBoot(context, transfers, keyHolders),
    upgrade: program && new MachineUpgrade({ ...context, program, transfers }),
    reboot: system && new MachineReboot({ ...context, system }),
  }
  core.handlers.add(handlersOf(context, parts))

  const started = startParts(context, parts)
  const stopped = new Promise<void>((resolve) => {
    signal.addEventListener('abort', () => resolve(stopParts(context, parts, lifetime)))
  })
  return { ...parts, core, state, signal: lifetime.signal, started, stopped }
}

/** No part works before its `start`, and its work ends when the signal of the context aborts. */
async function startParts(context: PartContext, parts: Parts): Promise<void> {
  const { core, state, disk, metrics, signal, agentPorts } = context
  // The name server comes first, because queries have been waiting since the previous process ended.
  await parts.names.start()
  await core.start(leaderPartsOf(context, parts))

  // The agent speaks for this machine, so it exists only after the core has checked the machine's identity.
  const agent = createAgent(context, parts)
  state.agent = agent
  agent.start()
  parts.logs.start({
    disk,
    metrics,
    signal,
    runs: agent.runs,
    accessLogFiles: agentPorts.accessLogFiles,
    machineName: agentPorts.facts.name,
  })

  state.api = openApi(context, parts, agent)
  await state.api

  parts.boot?.start()
  parts.upgrade?.start()
  parts.blobs.start()
  parts.volumes.start()
  startRenewal(context, parts, agent)
  if (context.recordsMetrics) parts.metrics.start()
}

async function stopParts(
  context: PartContext,
  parts: Parts,
  lifetime: AbortController,
): Promise<void> {
  const { core, state, clock, onStopStep } = context
  const isMachineShuttingDown = context.isMachineShuttingDown()
  const startedMs = clock.monotonicMs()
  parts.jobs.stopReports()
  // Hand over leadership first, so that the agent announces its planned silence to the next leader. That leader must
  // remember the announcement.
  onStopStep?.('transferring leadership')
  await core.transferLeadership()
  // The members wait for an agent that restarts, but not for a machine that shuts down.
  const silentForMs = (await isMachineShuttingDown) ? 0 : plannedSilenceMs
  onStopStep?.('announcing the stop to the members')
  const announceTimeoutMs = announceStopMs - (clock.monotonicMs() - startedMs)
  await state.agent?.stop({ silentForMs, announceTimeoutMs })
  lifetime.abort()
  onStopStep?.('closing the log of the member')
  await Promise.all([core.stop(), parts.logs.flush()])
}
