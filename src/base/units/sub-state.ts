/**
 * Interprets a unit's sub-state, and describes it as text. The text adds two facts for which systemd has no word:
 * health and lack of memory.
 */

export interface SubState {
  readonly active: string
  readonly sub: string
  readonly health?: 'starting' | 'healthy' | 'unhealthy'
  /** The unit ran out of memory during its most recent finished run. */
  readonly outOfMemory?: true
}

/**
 * Returns the sub-state, such as `running`, with the added facts: `running,unhealthy` or
 * `auto-restart,out-of-memory`. The text has no spaces, so that it stays in one column.
 */
export function subStateText({ active, sub, health, outOfMemory }: SubState): string {
  const isOutOfMemory = outOfMemory === true && active !== 'active'
  return [
    sub,
    ...(health === 'unhealthy' ? [health] : []),
    ...(isOutOfMemory ? ['out-of-memory'] : []),
  ].join(',')
}

/**
 * Whether the unit ran and ended without a failure. A container id shows that the unit ran: the container is kept
 * until the next start, unless a user removes it.
 */
export const hasEnded = (row: {
  readonly active: string
  readonly sub: string
  readonly containerId?: string
  readonly ended?: true
}): boolean =>
  row.active === 'inactive' &&
  row.sub === 'dead' &&
  (row.containerId !== undefined || row.ended === true)
