/** The shutdown sequence of a node. The daemon and the simulation both use it. */
import type { Agent } from '../node/agent/agent.ts'
import type { ClusterCore } from '../node/cluster-core.ts'
import type { NodeLogs } from '../node/logs/node-logs.ts'
import type { MachineUpgrade } from '../node/upgrade/machine-upgrade.ts'
import { upgradeSilenceMs } from '../node/upgrade/trial.ts'
import type { Clock } from '../ports/clock.ts'

/** After a planned stop, the cluster waits this long for the agent before it declares the machine lost. */
const plannedSilenceMs = 15_000
/**
 * A stopping agent announces its stop to the members, and waits at most this long after SIGTERM for their
 * responses. The announcement is slowest on a busy machine with a new address, because it must reconnect first. The
 * rest of `exitMs` (`platform/runtime/exit-deadline.ts`) is reserved for closing the Raft log.
 */
const announceStopMs = 750

export interface Shutdown {
  /** `core`, `agent()` and `upgrade` are undefined until they have started. */
  readonly core: ClusterCore | undefined
  readonly agent: () => Agent | undefined
  readonly upgrade: MachineUpgrade | undefined
  readonly logs: NodeLogs
  readonly clock: Clock
  /** Resolves with true if the whole machine is shutting down, and with false if only the node process stops. */
  readonly isMachineShuttingDown: () => Promise<boolean>
  /** Ends the node's other loops. It is called while the store is still open. */
  readonly stopLoops?: () => void
  readonly onStep?: (step: string) => void
}

/** Stops the agent and the cluster core. Containers keep running. */
export async function shutDown(shutdown: Shutdown): Promise<void> {
  const { core, agent, upgrade, logs, clock, stopLoops, onStep } = shutdown
  const startedMs = clock.monotonicMs()
  core?.jobs.stopReports()
  const isMachineShuttingDown = shutdown.isMachineShuttingDown()
  // Hand over leadership first, so that the agent announces its planned silence to the next leader. That leader must
  // remember the announcement.
  onStep?.('transferring leadership')
  await core?.transferLeadership()
  // The members wait for an agent that restarts, but not for a machine that shuts down.
  const restartSilenceMs = upgrade?.isReplacing === true ? upgradeSilenceMs : plannedSilenceMs
  const silentForMs = (await isMachineShuttingDown) ? 0 : restartSilenceMs
  onStep?.('announcing the stop to the members')
  const announceTimeoutMs = announceStopMs - (clock.monotonicMs() - startedMs)
  await agent()?.stop({ silentForMs, announceTimeoutMs })
  stopLoops?.()
  onStep?.('closing the log of the member')
  await Promise.all([core?.stop(), logs.flush()])
}
