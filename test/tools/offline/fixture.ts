/**
 * Creates the state directory of a real one-machine cluster, and runs its Raft member in this process.
 */
import { createHash } from 'node:crypto'
import { readdirSync, readFileSync, statSync } from 'node:fs'
import path from 'node:path'
import { utf8 } from '../../../src/base/encoding/bytes.ts'
import { clusterId, index, memberId, term } from '../../../src/base/ids.ts'
import { members } from '../../../src/core/records/keyspace.ts'
import { encodeCommand } from '../../../src/core/store/command-codec.ts'
import { defaultPorts } from '../../../src/daemon/config.ts'
import { initCluster } from '../../../src/daemon/membership.ts'
import type { MemberStore } from '../../../src/node/replica/store/member-store.ts'
import { LocalReplica } from '../../../src/node/replica/local-replica.ts'
import { readLogIdentity, Wal } from '../../../src/node/wal/wal.ts'
import { systemClock } from '../../../src/platform/clock.ts'
import { directoryDisk } from '../../../src/platform/files/disk.ts'
import { kernelEntropy } from '../../../src/platform/crypto/entropy.ts'
import { sleep } from '../../../src/ports/clock.ts'
import { logTo } from '../../sim/ports/logs-and-metrics.ts'
import { singleMemberOptions } from '../../support/single-member-options.ts'

export const clock = systemClock()

export const machineIn = (stateDirectory: string) => ({
  stateDirectory,
  name: 'n1',
  address: '127.0.0.1',
  ports: defaultPorts,
})

export const newCluster = (directory: string) =>
  initCluster({ ...machineIn(directory), voters: 1, admission: 'approve' })

/** Starts the member in `directory`, and waits until it leads. */
export async function startMember(
  directory: string,
  cluster: string,
): Promise<{ readonly store: MemberStore; readonly stop: () => Promise<void> }> {
  const replica = new LocalReplica({
    clusterId: clusterId(cluster),
    disk: directoryDisk(directory),
    clock,
    entropy: kernelEntropy(),
    log: logTo(() => undefined),
    ...singleMemberOptions,
    onFatal: (reason) => {
      throw new Error(reason)
    },
    onStopped: () => undefined,
  })
  await replica.open()
  const { store } = replica
  if (store === undefined) throw new Error('there is no member here')
  while (store.member.leadership.role !== 'leader') await sleep(clock, 10)
  await store.member.barrier()
  return { store, stop: () => replica.close() }
}

export async function put(store: MemberStore, entries: Readonly<Record<string, string>>) {
  const then = Object.entries(entries).map(
    ([key, value]) => ({ kind: 'put', key, value: Buffer.from(value) }) as const,
  )
  return store.transact({ compare: [], then, otherwise: [] })
}

export async function readText(store: MemberStore, key: string): Promise<string | undefined> {
  const { items } = await store.range({ key }, 'linearizable')
  return items[0] === undefined ? undefined : Buffer.from(items[0].value).toString()
}

/** Every file below `directory` with its digest. Equal results mean that nothing was changed. */
export function digestsOf(directory: string): readonly string[] {
  return readdirSync(directory, { recursive: true })
    .map(String)
    .filter((name) => statSync(path.join(directory, name)).isFile())
    .map((name) => {
      const hash = createHash('sha256').update(readFileSync(path.join(directory, name)))
      return `${name} ${hash.digest('hex')}`
    })
    .toSorted()
}

/**
 * Creates the state directory of voter 1 in a cluster that has lost voters 2 and 3. The last log entry writes
 * `app/b`, and came from voter 2, the leader at that time. Voter 1 does not know whether that entry was committed.
 */
export async function createLastSurvivingVoter(directory: string): Promise<string> {
  const { clusterId: cluster } = await newCluster(directory)
  const { store, stop } = await startMember(directory, cluster)
  const lostMemberRecord = (id: number) =>
    ({
      v: 1,
      memberId: id,
      machineId: String(id).repeat(32),
      address: `192.0.2.${id}:7382`,
      incarnation: 'f'.repeat(32),
      addedMs: 0,
    }) as const
  await store.transact({
    compare: [],
    then: [members.put(lostMemberRecord(2), '2'), members.put(lostMemberRecord(3), '3')],
    otherwise: [],
  })
  await put(store, { 'app/a': 'agreed' })
  await stop()
  const disk = directoryDisk(directory)
  const identity = await readLogIdentity(disk)
  if (identity === undefined) throw new Error('the log has no identity')
  const onFailure = (error: Error): void => {
    throw error
  }
  const { wal, restored } = await Wal.open(disk, identity, { onFailure })
  const last = restored.entries.at(-1)?.index ?? 0
  const write = { kind: 'put', key: 'app/b', value: utf8('maybe-uncommitted') } as const
  const transaction = { compare: [], then: [write], otherwise: [] }
  const data = encodeCommand({ kind: 'transaction', transaction })
  const inTerm = term(restored.hardState.term + 3)
  await wal.append({
    entries: [{ kind: 'normal', index: index(last + 1), term: inTerm, data }],
    hardState: { term: inTerm, vote: memberId(2), commit: index(last) },
  })
  await wal.close()
  return cluster
}
