/** Runs the only member of a cluster in this process, on a real disk. */
import { type ClusterId } from '../../src/base/ids.ts'
import type { MemberStore } from '../../src/node/replica/store/member-store.ts'
import { LocalReplica } from '../../src/node/replica/local-replica.ts'
import { systemClock } from '../../src/platform/clock.ts'
import { directoryDisk } from '../../src/platform/files/disk.ts'
import { kernelEntropy } from '../../src/platform/crypto/entropy.ts'
import { openLog } from '../../src/platform/log.ts'
import type { Log } from '../../src/ports/log.ts'
import { sleep } from '../../src/ports/clock.ts'
import { singleMemberOptions } from './single-member-options.ts'

const checkIntervalMs = 5

export interface SingleMember {
  readonly store: MemberStore
  readonly replica: LocalReplica
  readonly log: Log
}

/**
 * Opens the member whose Raft log is in `directory`, and waits until it is the leader. If the Raft log fails,
 * an exception ends the process. `onLine` receives each line of the log output.
 */
export async function openSingleMember(
  directory: string,
  clusterId: ClusterId,
  onLine: (line: string) => void,
): Promise<SingleMember> {
  const clock = systemClock()
  const { log } = await openLog({ level: 'info', write: onLine })
  const replica = new LocalReplica({
    clusterId,
    clock,
    log,
    ...singleMemberOptions,
    disk: directoryDisk(directory),
    entropy: kernelEntropy(),
    onFatal: (reason) => {
      throw new Error(reason)
    },
    onStopped: () => undefined,
  })
  await replica.open()
  const { store } = replica
  if (store === undefined) throw new Error('there is no member')
  while (store.member.leadership.role !== 'leader') await sleep(clock, checkIntervalMs)
  await store.member.barrier()
  return { store, replica, log }
}
