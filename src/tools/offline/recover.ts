/**
 * `jangada cluster recover` rebuilds a cluster from the state of one voter when a majority of the voters is permanently
 * lost. It works offline, on the directory of a stopped member, and in two steps: `planRecovery` reports what
 * would be kept and lost, and writes nothing. `recover` writes the new log.
 */
import { readdir, readlink, realpath } from 'node:fs/promises'
import { toHex } from '../../base/encoding/bytes.ts'
import { JangadaError } from '../../base/errors.ts'
import { index, memberId, revision, term } from '../../base/ids.ts'
import { machines, members } from '../../core/records/keyspace.ts'
import { peerAddressOf, type MemberRecord } from '../../core/records/schemas/cluster.ts'
import type { RestoredState } from '../../core/raft/types.ts'
import { decodeCommand } from '../../core/store/command-codec.ts'
import { SnapshotRestore } from '../../core/store/snapshot-restore.ts'
import { Store } from '../../core/store/store.ts'
import type { Operation } from '../../core/store/types.ts'
import { putEvent } from '../../node/cluster-state/events.ts'
import { readIdentity } from '../../node/enrol/identity-files.ts'
import { asidePrefix, nextAsideName, walDirectory } from '../../node/replica/log/directory.ts'
import { readLogIdentity, Wal } from '../../node/wal/wal.ts'
import { systemClock } from '../../platform/clock.ts'
import { directoryDisk } from '../../platform/files/disk.ts'
import { kernelEntropy } from '../../platform/crypto/entropy.ts'
import type { Disk } from '../../ports/files/disk.ts'
import { applyOperations, compactHistory, createLog } from './create-log.ts'
import { keysUnder, reportOf, type StateReport } from './snapshot-file.ts'
import { copyOnWriteDisk } from './copy-on-write-disk.ts'

/**
 * A member id is the index of a log entry, and is never used twice. The lost majority may have written
 * entries that this log does not contain, and used their indexes as ids. So the new id skips more indexes than the
 * lost entries can have used.
 */
const idsSkipped = 1_000_000
/**
 * A revision is never used twice either: placement generations are revisions, and nodes and programs
 * remember the newest revision that they have seen. A log entry creates at most one revision.
 */
const revisionsSkipped = idsSkipped
/**
 * The other voters may have held elections after the last entry of this log. This is an upper bound on the number of
 * Raft terms that they used.
 */
const termsSkipped = 1000
const processesDirectory = '/proc'

export interface RecoveryPlan {
  readonly stateDirectory: string
  /**
   * The log that is read, below the state directory: `wal`, or an earlier log that was set aside as `wal.aside-TIME`.
   */
  readonly log: string
  readonly kept: StateReport
  /** The id of the member whose log is read. */
  readonly member: number
  /** The id of the only member after the recovery. */
  readonly newMember: number
  /** The index of the last entry that this log records as committed. */
  readonly commit: number
  /**
   * The index of the last entry in this log. The entries after `commit` are kept too, because they may have
   * been committed and acknowledged.
   */
  readonly last: number
  /** The members that the recovery removes from the cluster. */
  readonly others: readonly Pick<MemberRecord, 'memberId' | 'machineId' | 'address'>[]
}

interface LoadedLog {
  readonly plan: RecoveryPlan
  readonly store: Store
  readonly ownMember: MemberRecord
}

/**
 * Rejects with JGD_NOT_INITIALIZED, JGD_NOT_FOUND, JGD_CONFLICT (the directory is in use) or an error from reading the
 * log.
 */
export async function planRecovery(
  stateDirectory: string,
  logDirectory?: string,
): Promise<RecoveryPlan> {
  return (await loadLog(stateDirectory, logDirectory)).plan
}

/**
 * Carries out the recovery. The old log is kept under another name. Rejects like `planRecovery`, or with
 * JGD_DISK_FULL.
 */
export async function recover(
  stateDirectory: string,
  logDirectory?: string,
): Promise<RecoveryPlan> {
  const { plan, store, ownMember } = await loadLog(stateDirectory, logDirectory)
  const disk = directoryDisk(stateDirectory)
  const deps = { clock: systemClock(), entropy: kernelEntropy() }
  const identity = await readIdentity(disk)
  if (identity === undefined) throw notInitializedError(stateDirectory)
  const incarnation = toHex(deps.entropy.bytes(16))
  const id = memberId(plan.newMember)
  const operations: Operation[] = [...keysUnder(store, members.prefix)].map((key) => ({
    kind: 'delete',
    key,
  }))
  applyOperations(store, operations)
  store.skipTo(revision(store.revision + revisionsSkipped))
  applyOperations(store, [
    members.put(
      { ...ownMember, memberId: id, incarnation, addedMs: deps.clock.wallMs() },
      String(id),
    ),
    putEvent(deps, {
      kind: 'cluster.recovered',
      severity: 'alarm',
      message: `the cluster was recovered from member ${plan.member} alone, at log entry ${plan.last}`,
      machine: identity.machineId,
    }),
  ])
  compactHistory(store)
  // Skip the indexes and terms that the lost majority may have used after the last entry of this log.
  const lastTerm = store.appliedTerm + termsSkipped
  store.advance({ index: index(plan.newMember), term: term(lastTerm) })
  const aside = await nextAsideName(disk, deps.clock.wallMs())
  const newIdentity = { clusterId: identity.clusterId, memberId: id, incarnation }
  await createLog(disk, newIdentity, store, plan.log === walDirectory ? aside : undefined)
  return plan
}

async function loadLog(stateDirectory: string, logDirectory = walDirectory): Promise<LoadedLog> {
  const stateDisk = directoryDisk(stateDirectory)
  const identity = await readIdentity(stateDisk)
  if (identity === undefined) throw notInitializedError(stateDirectory)
  await requireNotInUse(await realpath(stateDirectory))
  if (logDirectory !== walDirectory) await requireNoCurrentLog(stateDisk)
  const disk = copyOnWriteDisk(stateDisk)
  const walIdentity = await readLogIdentity(disk, logDirectory)
  if (walIdentity === undefined) throw await noLogError(stateDisk, logDirectory)
  const options = { directory: logDirectory, entriesBeforeSnapshot: 0, onFailure: () => undefined }
  const { wal, restored } = await Wal.open(disk, walIdentity, options)
  const store = await restoreState(wal, restored)
  const all = membersIn(store)
  const ownMember = all.find((member) => member.memberId === walIdentity.memberId)
  if (ownMember === undefined) {
    throw new JangadaError('JGD_CONFLICT', 'this log does not list the member that it belongs to', {
      hint: 'the member had just been created: recover from another voter',
    })
  }
  const last = store.appliedIndex
  const plan: RecoveryPlan = {
    stateDirectory,
    log: logDirectory,
    kept: reportOf(walIdentity.clusterId, store),
    member: walIdentity.memberId,
    newMember: last + idsSkipped,
    commit: restored.hardState.commit,
    last,
    others: all
      .filter((member) => member !== ownMember)
      .map((member) => ({ ...member, address: addressIn(store, member) })),
  }
  return { plan, store, ownMember }
}

/**
 * Restores the state from all entries of the log, including those after its commit index: the leader may have committed
 * and acknowledged them before this member learned of the commit.
 */
async function restoreState(
  wal: Wal,
  { snapshot, entries, hardState }: RestoredState,
): Promise<Store> {
  let store = new Store()
  const reading = await wal.readSnapshot(snapshot.index)
  if (reading !== undefined) {
    const restore = new SnapshotRestore()
    for await (const piece of reading.pieces) restore.push(piece)
    const finished = restore.finish()
    if (finished.kind === 'fault') {
      throw new JangadaError(
        'JGD_WAL_DAMAGED',
        `cannot read the snapshot in the log: ${finished.reason}`,
      )
    }
    store = finished.store
  }
  for (const entry of entries) {
    if (entry.index <= snapshot.index) continue
    const position = { index: entry.index, term: entry.term }
    if (entry.kind === 'config' || entry.data.length === 0) {
      store.advance(position)
      continue
    }
    const decoded = decodeCommand(entry.data)
    if (decoded.kind !== 'command') {
      const message = `this version cannot read log entry ${entry.index}`
      throw new JangadaError('JGD_WAL_VERSION', message, {
        hint: 'run the version of Jangada that wrote it, or a newer one',
      })
    }
    store.apply(decoded.command, position)
  }
  const newestTerm = hardState.term > store.appliedTerm ? hardState.term : store.appliedTerm
  store.advance({ index: store.appliedIndex, term: newestTerm })
  return store
}

function addressIn(store: Store, member: MemberRecord): string {
  const item = store.get(machines.key(member.machineId))
  return peerAddressOf(member, item === undefined ? undefined : machines.read(item)?.value)
}

function membersIn(store: Store): MemberRecord[] {
  const response = store.range(members.range)
  const items = response.kind === 'range' ? response.result.items : []
  return items.flatMap((item) => members.read(item)?.value ?? [])
}

/** Refuses the directory if any process has its log files open, as a running member does. */
async function requireNotInUse(stateDirectory: string): Promise<void> {
  const logs = [`${walDirectory}/`, asidePrefix].map((name) => `${stateDirectory}/${name}`)
  for (const name of await readdir(processesDirectory)) {
    if (!/^\d+$/.test(name)) continue
    const descriptors = `${processesDirectory}/${name}/fd`
    for (const each of await readdir(descriptors).catch(() => [])) {
      const target = await readlink(`${descriptors}/${each}`).catch(() => '')
      if (!logs.some((prefix) => target.startsWith(prefix))) continue
      throw new JangadaError('JGD_CONFLICT', `process ${name} uses ${stateDirectory}`, {
        hint: 'stop it first, for example: systemctl stop jangada',
      })
    }
  }
}

/**
 * Refuses to recover from a set-aside log if the machine also has a current log in `wal`, because `wal` is newer.
 */
async function requireNoCurrentLog(disk: Disk): Promise<void> {
  if ((await readLogIdentity(disk, walDirectory)) === undefined) return
  throw new JangadaError('JGD_CONFLICT', 'this machine has a member, but --log names another log', {
    hint: 'omit --log to recover from the member, or move its directory "wal" away first',
  })
}

async function noLogError(disk: Disk, logDirectory: string): Promise<JangadaError> {
  const aside = (await disk.list('')).filter((name) => name.startsWith(asidePrefix))
  return new JangadaError('JGD_NOT_FOUND', `${logDirectory} does not contain the log of a member`, {
    hint:
      aside.length === 0
        ? 'recover on a machine that was a voter'
        : `earlier logs are in ${aside.join(' and ')}: use --log`,
  })
}

const notInitializedError = (stateDirectory: string): JangadaError =>
  new JangadaError('JGD_NOT_INITIALIZED', `${stateDirectory} does not belong to a cluster`, {
    hint: 'use the state directory of a machine that was a voter: --state-dir',
  })
