/** How the named volumes of a unit are kept safe. `core/units` reads the policy, and `core/volumes` applies it. */

export interface VolumePolicy {
  /** The number of machines that hold the data, with the owner. With 1, the volumes are in the pool, and have no standby. */
  readonly copies: number
  /** The time between two rounds of copying. */
  readonly intervalMs: number
  /** Without it, only an operator starts a failover. */
  readonly failover?: {
    /** How long the owner must have been lost. */
    readonly afterMs: number
    /** The newest copy may lack the writes of at most this long. */
    readonly maxLossMs: number
  }
}

export const copiesMax = 5
export const defaultCopyIntervalMs = 10_000
export const defaultFailover = { afterMs: 30_000, maxLossMs: 60_000 }
/** A failover loses the writes of one interval, of one round, and of the time until the owner is fenced. */
export const lossMarginMs = 5000
const timeMsMax = 7 * 24 * 3_600_000

export const isPolicyTime = (ms: number): boolean => ms >= 1000 && ms <= timeMsMax

export const defaultMaxLossMs = (intervalMs: number): number =>
  Math.min(timeMsMax, Math.max(defaultFailover.maxLossMs, 3 * intervalMs))

/** Combines the policies of volumes that stay together: the most copies, the shortest interval and the least loss. */
export function strictestPolicy(policies: readonly VolumePolicy[]): VolumePolicy | undefined {
  if (policies.length === 0) return undefined
  const failovers = policies.flatMap(({ failover }) => failover ?? [])
  return {
    copies: Math.max(...policies.map(({ copies }) => copies)),
    intervalMs: Math.min(...policies.map(({ intervalMs }) => intervalMs)),
    ...(failovers.length > 0 && {
      failover: {
        afterMs: Math.max(...failovers.map(({ afterMs }) => afterMs)),
        maxLossMs: Math.min(...failovers.map(({ maxLossMs }) => maxLossMs)),
      },
    }),
  }
}
