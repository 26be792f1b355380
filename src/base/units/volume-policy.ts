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
/** The size of a volume's rules for restricted labels, as JSON. A worker must be able to write the volume's record. */
export const labelRulesCharactersMax = 8192
const defaults = { copies: 2, intervalMs: 10_000, afterMs: 30_000, maxLossMs: 60_000 }
/** A failover loses the writes of one interval, of one round, and of the time until the owner is fenced. */
const lossMarginMs = 5000
const timeMsMax = 168 * 3_600_000

export const defaultMaxLossMs = (intervalMs: number): number =>
  Math.min(timeMsMax, Math.max(defaults.maxLossMs, 3 * intervalMs))

export type PolicySetting = keyof typeof defaults

/** Checks the settings of a unit file or a Compose file, and adds the defaults. */
export function completePolicy(
  given: Readonly<Record<PolicySetting, number | undefined>>,
  failsOver: boolean,
  refuse: (setting: PolicySetting, reason: string) => void,
): VolumePolicy {
  const timeOf = (setting: PolicySetting, defaultMs = defaults[setting]): number => {
    const ms = given[setting] ?? defaultMs
    if (ms >= 1000 && ms <= timeMsMax) return Math.round(ms)
    refuse(setting, 'expected a time from 1s to 168h')
    return defaultMs
  }
  const copies = given.copies ?? defaults.copies
  if (!Number.isInteger(copies) || copies < 1 || copies > copiesMax)
    refuse('copies', `expected a number from 1 to ${copiesMax}`)
  const intervalMs = timeOf('intervalMs')
  if (!failsOver) return { copies, intervalMs }
  if (copies === 1) refuse('copies', 'a failover needs 2 or more')
  const maxLossMs = timeOf('maxLossMs', defaultMaxLossMs(intervalMs))
  if (maxLossMs < intervalMs + lossMarginMs)
    refuse('maxLossMs', `expected at least ${lossMarginMs / 1000}s more than the copy interval`)
  return { copies, intervalMs, failover: { afterMs: timeOf('afterMs'), maxLossMs } }
}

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

/** What a failover loses: the writes after `copyMs`. They span at most `lossMs`. */
export interface VolumeLoss {
  readonly copyMs: number
  readonly lossMs: number
  /** Only if the owner has shut down in order: whether the copy has its last round. If so, nothing is lost. */
  readonly lastRound?: 'complete' | 'failed'
}

/** Follows "the failover has lost". */
export function describeLoss({ copyMs, lossMs, lastRound }: VolumeLoss): string {
  if (lastRound === 'complete') return 'nothing: the owner sent a last round before it shut down'
  const writes = `the writes after ${new Date(copyMs).toISOString()}: at most ${Math.ceil(lossMs / 1000)} s`
  return lastRound === 'failed'
    ? `${writes}. The owner shut down, but its last round failed`
    : writes
}

/**
 * Why a pool cannot keep writes. Only `MountedReadOnly` proves that running containers cannot write to it either. With
 * `FileDeleted`, it works until it is unmounted.
 */
export type PoolFault = 'MountedReadOnly' | 'Unusable' | 'WritesHang' | 'FileDeleted'

/**
 * Why data was set aside. `operation`: by a move, an import or a restore. `takeover`: the volume has gone on without the
 * machine, as in a failover. `forgotten`: the cluster no longer uses the volume. `newer`: the volume changed its
 * machine after the snapshot from which the cluster was restored.
 */
export const asideCauses = ['operation', 'takeover', 'forgotten', 'newer'] as const
export type AsideCause = (typeof asideCauses)[number]
