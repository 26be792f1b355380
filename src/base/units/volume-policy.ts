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
export const copyIntervalMsMin = 1000
export const defaultCopyIntervalMs = 10_000
export const defaultFailover = { afterMs: 30_000, maxLossMs: 60_000 }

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
