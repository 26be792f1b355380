/**
 * Decides whether an agent is still sending heartbeats after its machine has left the cluster. If so, the agent might
 * still be stopping its units.
 */

/** A live agent is never silent for this long. The time is short because an operator is waiting for the result. */
export const agentSilentMs = 10_000

/** Times are on the leader's monotonic clock. */
export interface HeartbeatTimes {
  /** The machine's last heartbeat, to any voter. Undefined when the leader knows of none. */
  readonly lastHeartbeatMs: number | undefined
  /** When this leader was elected. */
  readonly electedMs: number
  readonly nowMs: number
}

/** Undefined if it is too early to tell: the leader must have been receiving heartbeats for `agentSilentMs` first. */
export function isAgentSilent({
  lastHeartbeatMs,
  electedMs,
  nowMs,
}: HeartbeatTimes): boolean | undefined {
  if (lastHeartbeatMs !== undefined && nowMs - lastHeartbeatMs < agentSilentMs) return false
  return nowMs - electedMs < agentSilentMs ? undefined : true
}
