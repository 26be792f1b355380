/** What a machine's pool can still do, as all decisions about its volumes see it. */
import type { PoolFault } from '../units/volume-policy.ts'
import { conditionOf } from './status.ts'

/**
 * | state | serves its volumes | gets new data | remark |
 * |---|---|---|---|
 * | `sound` | yes | yes | also a machine without a pool |
 * | `hanging` | not now | no | it may only be slow, so the cluster does not fail over, which would lose writes |
 * | `deleted` | until the next boot | as a failover's last resort | its volumes can move away without a loss |
 * | `broken` | no | no | its volumes count as lost |
 */
export type PoolState = 'sound' | 'hanging' | 'deleted' | 'broken'

const states: Readonly<Record<PoolFault, PoolState>> = {
  WritesHang: 'hanging',
  FileDeleted: 'deleted',
  MountedReadOnly: 'broken',
  Unusable: 'broken',
}

interface Machine {
  readonly conditions?: readonly { readonly type: string; readonly reason: string }[]
}

/** A fault that this release does not know counts as `broken`. */
export function poolStateOf(machine: Machine | undefined): PoolState {
  const reason = conditionOf(machine, 'PoolUnwritable')?.reason
  if (reason === undefined) return 'sound'
  return Object.hasOwn(states, reason) ? states[reason as PoolFault] : 'broken'
}
