/**
 * `ReadonlyFilesystem`: the file system with the engine's images and containers, or with the state directory, accepts no
 * writes. The kernel mounts a file system read-only after a disk error. Then the engine still answers, but no container can
 * start. Without its state directory, a node can store neither the Raft log nor the files and addresses of units.
 */
import { type ActiveCondition, findCondition } from './active-condition.ts'
import type { DiskName } from './disk-pressure.ts'

/**
 * Time between two test writes. It is long because each test causes disk I/O and keeps the disk from sleeping. If the
 * kernel marks a file system read-only, the agent notices sooner, without a test write.
 */
export const testWriteEveryMs = 60_000
/** A disk that does not answer within this time counts as hanging. */
export const diskTimeoutMs = 10_000

/** A restarted node tells the disks apart by this reason. */
const stateReason = 'StateDiskUnwritable'

export function knownReadOnlyCondition(
  disk: DiskName,
  known: readonly ActiveCondition[],
): ActiveCondition | undefined {
  const condition = findCondition(known, 'ReadonlyFilesystem')
  return (condition?.reason === stateReason) === (disk === 'state') ? condition : undefined
}

export interface WriteFault {
  readonly disk: DiskName
  /** The path on the machine. */
  readonly path: string
  /** Either a system error code (`EROFS` or `EIO`) or a message that the disk did not answer. */
  readonly reason: string
}

/**
 * `previous`: the condition that the machine already has, if any. It is returned unchanged, because its message
 * is kept until the condition ends. `name`: the machine's name in the message.
 */
export function readOnlyFilesystemCondition(
  previous: ActiveCondition | undefined,
  fault: WriteFault | undefined,
  name: string,
): ActiveCondition | undefined {
  if (fault === undefined) return undefined
  const engineReason = fault.reason === 'EROFS' ? 'MountedReadOnly' : 'WritesFail'
  const effect =
    fault.disk === 'engine'
      ? 'no container starts there'
      : 'the machine cannot vote, and gets no new units'
  return (
    previous ?? {
      type: 'ReadonlyFilesystem',
      reason: fault.disk === 'engine' ? engineReason : stateReason,
      message:
        `${fault.path} on ${name} cannot be written (${fault.reason}): ${effect}. Linux mounts a ` +
        'file system read-only after a disk error',
      remedy:
        'run "dmesg --level=err,warn" on that machine; then run fsck and ' +
        'restart the machine, or replace the disk',
    }
  )
}
