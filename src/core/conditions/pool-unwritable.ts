/** `PoolUnwritable`: the machine sends heartbeats, but can neither serve nor copy the volumes in its pool. */
import type { PoolFault } from '../../base/units/volume-policy.ts'
import type { ActiveCondition } from './active-condition.ts'

const faultTexts: Readonly<Record<PoolFault, string>> = {
  MountedReadOnly: 'is read-only, as after a disk error',
  Unusable: 'cannot be mounted or read',
}

export const poolCondition = (fault: PoolFault, name: string): ActiveCondition => ({
  type: 'PoolUnwritable',
  reason: fault,
  message: `the pool of ${name} ${faultTexts[fault]}`,
  remedy: 'run "dmesg --level=err,warn" on that machine; then repair its disk, and restart it',
})
