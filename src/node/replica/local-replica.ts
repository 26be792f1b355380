/**
 * The local replica: the Raft member on this machine, if there is one, with its log and its copy of the store. The
 * leader can ask the machine to start a member. The member ends when it is removed or its log fails, and the machine
 * keeps running.
 *
 * A log that can no longer be trusted is set aside: its directory is renamed. The machine then rejoins under a new
 * member id, because a member that has lost a part of its log could break a promise, such as a vote.
 */
import * as Type from 'typebox'
import { serialQueue } from '../../base/concurrency/serial-queue.ts'
import { toHex } from '../../base/encoding/bytes.ts'
import { describeError, isJangadaError, JangadaError } from '../../base/errors.ts'
import { type ClusterId, index, type MemberId, memberId, term } from '../../base/ids.ts'
import { emptyRestoredState } from '../../core/raft/raft.ts'
import type { RestoredState } from '../../core/raft/types.ts'
import { Store } from '../../core/store/store.ts'
import { SnapshotRestore } from '../../core/store/snapshot-restore.ts'
import type { Command, Operation } from '../../core/store/types.ts'
import { type Clock, sleep } from '../../ports/clock.ts'
import { closeOnFailure, type Disk } from '../../ports/files/disk.ts'
import type { Entropy } from '../../ports/entropy.ts'
import type { Log } from '../../ports/log.ts'
import { internalError, leavesLogIntact, makesLogUnusable } from '../wal/errors.ts'
import type { WalIdentity } from '../wal/identity.ts'
import { readLogIdentity, type OpenedWal, Wal, type WalOptions } from '../wal/wal.ts'
import type { CallStream } from '../wire/call-stream.ts'
import { defineCall } from '../wire/calls.ts'
import { handle, type Handler } from '../wire/handlers.ts'
import type { PeerConnections } from '../wire/peer-connections.ts'
import type { HandshakeResult } from '../wire/handshake.ts'
import { RaftTransport } from '../wire/raft-transport.ts'
import type { ConsensusGate } from './consensus-gate.ts'
import type { KnownMember } from './member-directory.ts'
import type { FailureKind, MemberFailure } from './errors.ts'
import { StoppedMemberClaim } from './stopped-member-claim.ts'
import { asideHint, setLogAside, walDirectory } from './log/directory.ts'
import { Member } from './member/member.ts'
import type { Leadership } from './member/options.ts'
import { MemberStore, type MemberStoreOptions } from './store/member-store.ts'
import type { Committed } from './member/proposals.ts'
import { sendSnapshot, snapshotHandlers } from './member/snapshot-transfer.ts'
import { unreadableSnapshotError } from './member/snapshots.ts'
import { writeSnapshotLog } from './log/snapshot-log.ts'
import { walLog } from './log/wal-log.ts'

/** The retry interval for opening the log after the disk was full or refused writes. */
const reopenMs = 5000
/** A leader counts as alive for this long after its last message. */
const leaderAliveMs = 1000

export interface MemberSizes {
  /** At least 1. */
  readonly entriesBetweenSnapshots?: number
  readonly segmentBytes?: number
}

export interface LocalReplicaOptions {
  readonly clusterId: ClusterId
  readonly disk: Disk
  readonly clock: Clock
  readonly entropy: Entropy
  readonly log: Log
  /** Sizes for the member and its log. The defaults are those of `Member` and `Wal`. */
  readonly sizes?: MemberSizes
  /** The highest feature level that this binary supports. Only tests of mixed versions set it. */
  readonly featureLevel?: number | undefined
  readonly connections: PeerConnections
  /** The last known list of members, for use until the log is read. */
  readonly knownMembers: () => readonly KnownMember[]
  /** Without a gate, the member gets all messages. */
  readonly gate?: Pick<ConsensusGate, 'admits'>
  readonly leaderLeases: MemberStoreOptions['leaderLeases']
  readonly onLeadership: (store: MemberStore, leadership: Leadership) => void
  readonly onCommand: (committed: Committed, command: Command) => void
  /**
   * Called when the member's log has failed. The process should end and start again. If the log could not be
   * trusted, it has been set aside, and the machine starts as a worker.
   */
  readonly onFatal: (reason: string) => void
  readonly writeMeter?: WalOptions['meter']
  /**
   * Called when this binary cannot apply one of the member's log entries or snapshots. The log is kept, and the
   * machine continues without a member.
   */
  readonly onStopped: () => void
}

/** Has a machine create the log of a new member. */
export const prepareMemberCall = defineCall({
  name: 'member.prepare',
  callers: 'trusted',
  request: Type.Object({ memberId: Type.Integer({ minimum: 1 }) }),
  response: Type.Object({ incarnation: Type.String() }),
  // An overloaded machine needs many seconds.
  timeoutMs: 120_000,
})

interface RunningMember {
  readonly store: MemberStore
  readonly transport: RaftTransport
}

export class LocalReplica {
  readonly #options: LocalReplicaOptions
  #current: RunningMember | undefined
  /**
   * Keeps reporting the id of this machine's member to the leader while the member is not running but its log
   * is intact. Otherwise the leader would create a new member here.
   */
  readonly #claim: StoppedMemberClaim
  #failure: MemberFailure | undefined
  /** Runs one change of the replica at a time, because a change may set the log aside while another one is using it. */
  readonly #runExclusive = serialQueue()
  /** All members with a lower id have been removed (`leader/voters/second-cluster.ts`). */
  #oldestMember = 0
  readonly #closing = new AbortController()
  readonly #firstStart = Promise.withResolvers<void>()
  /** Resolves when this process first runs a member. On most workers, it never does. */
  readonly started = this.#firstStart.promise

  constructor(options: LocalReplicaOptions) {
    this.#options = options
    this.#claim = new StoppedMemberClaim(options.clock)
  }

  get store(): MemberStore | undefined {
    return this.#current?.store
  }

  /** Why this process has no running member, if one has failed or could not start. */
  get failure(): MemberFailure | undefined {
    return this.#failure
  }

  get memberId(): MemberId {
    return this.#current?.store.member.id ?? this.#claim.member
  }

  /**
   * Opens the replica on the disk, if there is one. Never rejects. If the disk has no space or
   * refuses writes, opening is retried in the background until it succeeds.
   */
  open(): Promise<void> {
    return this.#runExclusive(async () => {
      const shouldRetry = await this.#open()
      if (shouldRetry) void this.#openLater()
    })
  }

  async #openLater(): Promise<void> {
    const { clock } = this.#options
    const { signal } = this.#closing
    for (let shouldRetry = true; shouldRetry && !signal.aborted;) {
      await sleep(clock, reopenMs, signal)
      shouldRetry = await this.#runExclusive(async () => {
        // The leader may have started another member here meanwhile.
        if (signal.aborted || this.#current !== undefined) return false
        return this.#open()
      })
    }
  }

  /** Returns true when the log should be opened again later. */
  async #open(): Promise<boolean> {
    const { disk, log, clusterId } = this.#options
    let shouldRetry = false
    try {
      const identity = await readLogIdentity(disk, walDirectory)
      if (identity === undefined) return false
      if (identity.clusterId !== clusterId) {
        throw new JangadaError(
          'JGD_WAL_FOREIGN',
          'the log in the state directory belongs to another cluster',
        )
      }
      if (await this.#removeIfOutdated(identity.memberId)) return false
      this.#claim.begin(identity.memberId)
      const opened = await Wal.open(disk, identity, this.#walOptions())
      for (const repair of opened.repairs) log.warn('the log was repaired', { repair })
      await this.#startMember(opened, identity)
    } catch (thrown) {
      const error = isJangadaError(thrown)
        ? thrown
        : internalError('a bug in Jangada while it opened the log', thrown)
      // A bug in Jangada itself may be transient, and another attempt does no harm.
      shouldRetry = leavesLogIntact(error) || isJangadaError(error, 'JGD_INTERNAL')
      // The log is kept if a newer binary wrote it, or if this binary has a bug, because every member then fails
      // in the same way.
      const isUnusable = makesLogUnusable(error)
      const reason = describeError(error)
      const hint = isUnusable ? asideHint : error.hint
      this.#failure = { reason, hint }
      log.error('this machine continues without its member', {
        cause: reason,
        code: error.code,
        next: hint,
      })
      if (isUnusable) await this.#setAside()
    }
    return shouldRetry
  }

  acceptStream(handshake: HandshakeResult): void {
    if (this.#current === undefined) handshake.stream.close()
    else this.#current.transport.accept(handshake)
  }

  handlers(): readonly Handler[] {
    return [
      ...snapshotHandlers(
        () => this.#current?.store.member,
        (id) => this.#options.knownMembers().find((known) => known.id === id)?.machineId,
      ),
      handle(prepareMemberCall, (request, { peer }) => {
        const id = memberId(request.memberId)
        return this.#runExclusive(() => this.#prepare(id, peer.machineId))
      }),
    ]
  }

  close(): Promise<void> {
    this.#closing.abort()
    return this.#runExclusive(() => this.#close())
  }

  /** Ends the member and sets its log aside. Call this when the member is no longer part of the cluster. */
  remove(): Promise<void> {
    return this.#runExclusive(async () => {
      await this.#close()
      await this.#setAside()
    })
  }

  /** Call this with the oldest member that another member knows. A member with a lower id ends, or never starts. */
  async setOldestMember(id: number): Promise<void> {
    if (id <= this.#oldestMember) return
    this.#oldestMember = id
    await this.#runExclusive(() => this.#removeIfOutdated(this.memberId))
  }

  async #removeIfOutdated(id: MemberId): Promise<boolean> {
    if (id === 0 || id >= this.#oldestMember) return false
    this.#options.log.warn('this machine is no longer a member: the cluster went on without it', {
      member: id,
    })
    this.#failure = undefined
    await this.#close()
    await this.#setAside()
    return true
  }

  async #close(): Promise<void> {
    const current = this.#current
    this.#current = undefined
    current?.transport.close()
    await current?.store.member.stop()
  }

  /**
   * Starts a new member with the id that the leader gives to this machine. Any existing log is set aside, because
   * its member is no longer part of the cluster. Member ids are log indexes and only grow, so an id at or below the
   * current member's id must come from a deposed leader. That request is refused, because obeying it would stop a
   * healthy voter.
   */
  async #prepare(id: MemberId, caller: string): Promise<{ readonly incarnation: string }> {
    const { disk, clusterId, entropy } = this.#options
    if (id <= this.memberId) {
      throw new JangadaError('JGD_CONFLICT', `this machine already runs member ${this.memberId}`)
    }
    const members = this.#options.knownMembers()
    if (members.length > 0 && !members.some(({ machineId }) => machineId === caller)) {
      throw new JangadaError('JGD_FORBIDDEN', 'only a member may ask a machine to become a member')
    }
    if (this.#followsOtherLeader(caller)) {
      throw new JangadaError('JGD_CONFLICT', 'the member on this machine has another leader')
    }
    await this.#close()
    await this.#setAside()
    const incarnation = toHex(entropy.bytes(16))
    const identity: WalIdentity = { clusterId, memberId: id, incarnation }
    const opened = await Wal.create(disk, identity, this.#walOptions())
    await this.#startMember({ ...opened, restored: emptyRestoredState }, identity)
    return { incarnation }
  }

  /**
   * Returns true when the member here follows a live leader on a machine other than `caller`. Former voters that
   * cannot reach a recovered cluster may form their own (`leader/voters/second-cluster.ts`). The recovered cluster must not replace
   * these members, because that would delete the writes that they acknowledged.
   */
  #followsOtherLeader(caller: string): boolean {
    const store = this.#current?.store
    if (store === undefined || store.member.staleForMs >= leaderAliveMs) return false
    const { leader } = store.member.leadership
    const known = store.knownMembers().find(({ id }) => id === leader)
    return known !== undefined && known.machineId !== caller
  }

  async #startMember(opened: OpenedWal, identity: WalIdentity): Promise<void> {
    this.#run(await closeOnFailure(opened.wal, () => this.#createMember(opened, identity)))
  }

  async #createMember(opened: OpenedWal, identity: WalIdentity): Promise<RunningMember> {
    const { clock, entropy, log, connections, knownMembers, gate } = this.#options
    const machineOf = (other: MemberId): string | undefined =>
      this.#current?.store.machineOf(other) ??
      knownMembers().find((known) => known.id === other)?.machineId
    const id = identity.memberId
    const memberLog = walLog(opened.wal)
    const store = await restoreStore(
      memberLog.readSnapshot(opened.restored.snapshot),
      opened.restored,
    )
    const transport = new RaftTransport({
      connections,
      clock,
      log,
      machineOf,
      onMessages: (messages) =>
        member.receive(messages.filter((each) => gate?.admits(each, member.staleForMs) ?? true)),
      onUnreachable: (other) => member.unreachable(other),
    })
    const member = new Member({
      id,
      restored: opened.restored,
      store,
      featureLevel: this.#options.featureLevel,
      log: memberLog,
      clock,
      entropy,
      logger: log.child({ member: id }),
      ...this.#options.sizes,
      send: (message) => transport.send(message),
      sendSnapshot: (message, read) => {
        const dial = async (): Promise<CallStream> => {
          const machine = machineOf(message.to)
          if (machine === undefined)
            throw new JangadaError(
              'JGD_UNREACHABLE',
              `no machine is known to run member ${message.to}`,
            )
          return connections.callStreamTo(machine)
        }
        const isWanted = (): boolean =>
          member.leadership.role === 'leader' && member.leadership.term === message.term
        return sendSnapshot({ message, dial, read, isWanted, clock })
      },
      onLeadership: (leadership) => {
        memberStore.onLeadershipChange()
        this.#options.onLeadership(memberStore, leadership)
      },
      onCommand: (committed, command) => this.#options.onCommand(committed, command),
      onFatal: (reason, failureKind) => void this.#fail(reason, failureKind),
    })
    const { leaderLeases } = this.#options
    const memberStore = new MemberStore({ member, connections, clock, entropy, leaderLeases })
    return { store: memberStore, transport }
  }

  #run(running: RunningMember): void {
    const { member } = running.store
    this.#current = running
    this.#failure = undefined
    this.#claim.end()
    const fields = { member: member.id, index: member.store.appliedIndex }
    this.#options.log.info('this machine is a member', fields)
    member.start()
    this.#firstStart.resolve()
  }

  /**
   * Sets the log aside only if the log itself failed, not when the disk is merely full. An entry that this
   * binary cannot apply, or a bug in this binary, affects every member. If all members set their
   * logs aside, the cluster's state would be lost.
   */
  async #fail(reason: string, failureKind: FailureKind): Promise<void> {
    const current = this.#current
    this.#current = undefined
    this.#failure = { reason }
    current?.transport.close()
    if (failureKind === 'state') {
      if (current !== undefined) this.#claim.begin(current.store.member.id)
      this.#options.onStopped()
      return
    }
    if (failureKind === 'log') await this.#setAside()
    this.#options.onFatal(reason)
  }

  #walOptions(): WalOptions {
    const { segmentBytes } = this.#options.sizes ?? {}
    return {
      directory: walDirectory,
      meter: this.#options.writeMeter,
      ...(segmentBytes === undefined ? {} : { segmentBytes }),
      onFailure: (error) => {
        const { code, hint } = error
        this.#options.log.error('the log failed', { code, cause: describeError(error), next: hint })
      },
    }
  }

  #setAside(): Promise<void> {
    this.#claim.end()
    const { disk, clock, log } = this.#options
    return setLogAside(disk, clock.wallMs(), log)
  }
}

async function restoreStore(
  pieces: AsyncIterable<Uint8Array>,
  restored: RestoredState,
): Promise<Store> {
  if (restored.snapshot.index === 0) return new Store()
  const restore = new SnapshotRestore()
  for await (const piece of pieces) restore.push(piece)
  const finished = restore.finish()
  if (finished.kind === 'restored') return finished.store
  throw unreadableSnapshotError(restored.snapshot, finished)
}

/**
 * Creates the log of a cluster's first member: a snapshot at index 1. The snapshot contains the result of applying
 * `operations` to an empty store, and has member 1 as the only voter.
 */
export async function createFirstMember(
  disk: Disk,
  cluster: ClusterId,
  incarnation: string,
  operations: readonly Operation[],
  { segmentBytes }: MemberSizes = {},
): Promise<void> {
  const store = new Store()
  const position = { index: index(1), term: term(1) }
  const transaction = { compare: [], then: operations, otherwise: [] }
  const { result } = store.apply({ kind: 'transaction', transaction }, position)
  if (result.kind !== 'transaction') {
    throw new JangadaError('JGD_INTERNAL', 'the first transaction was refused')
  }
  const identity = { clusterId: cluster, memberId: memberId(1), incarnation }
  await writeSnapshotLog(disk, identity, store, {
    directory: walDirectory,
    ...(segmentBytes === undefined ? {} : { segmentBytes }),
  })
}
