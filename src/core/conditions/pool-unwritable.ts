/** `PoolUnwritable`: the machine sends heartbeats, but can neither serve nor copy the volumes in its pool. */
import type { PoolFault } from '../../base/units/volume-policy.ts'
import type { ActiveCondition } from './active-condition.ts'

/** As long as Linux waits before it reports a task as hung. */
export const poolHangsAfterMs = 120_000

const faultTexts: Readonly<Record<PoolFault, string>> = {
  MountedReadOnly: 'is read-only, as after a disk error',
  Unusable: 'cannot be mounted or read',
  WritesHang: `has not finished a write in ${poolHangsAfterMs / 1000} s`,
  FileDeleted: 'has lost its file pool.img, so its data will be gone after the next boot',
}

const repair = 'run "dmesg --level=err,warn" on that machine; then repair its disk, and restart it'
/** No repair or restart brings back a deleted file or a replaced disk. */
const replacement = 'If the pool is lost for good, replace it: jangada docs volume-pool'

function remedyOf(fault: PoolFault, name: string): string {
  if (fault === 'FileDeleted')
    return `do not restart ${name}. Move its volumes away with "jangada machine drain ${name}", and then replace the pool: jangada docs volume-pool`
  return fault === 'Unusable' ? `${repair}. ${replacement}` : repair
}

export const poolCondition = (fault: PoolFault, name: string): ActiveCondition => ({
  type: 'PoolUnwritable',
  reason: fault,
  message: `the pool of ${name} ${faultTexts[fault]}`,
  remedy: remedyOf(fault, name),
})
