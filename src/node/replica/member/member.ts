/**
 * A running member of the consensus group. It feeds inputs to the Raft core, carries out the core's effects in order,
 * and tracks pending proposals, reads and watches.
 *
 * Invariants: effects are carried out in the order in which they are taken from the core; the
 * messages of an `append` are sent only after that append is durable; only the applier and
 * snapshots change the store.
 */
import { assertNever } from '../../../base/assert.ts'
import { describeError, type JangadaError } from '../../../base/errors.ts'
import { type Index, type MemberId, noMember, type Term } from '../../../base/ids.ts'
import { Raft } from '../../../core/raft/raft.ts'
import type {
  AppendEffect,
  Effect,
  Input,
  MemberChange,
  Message,
  RaftStatus,
  Role,
  SnapshotMessage,
} from '../../../core/raft/types.ts'
import { encodeCommand } from '../../../core/store/command-codec.ts'
import type { Store } from '../../../core/store/store.ts'
import type { Command, EventBatch } from '../../../core/store/types.ts'
import type { Timer } from '../../../ports/clock.ts'
import { Applier } from './applier.ts'
import {
  type FailureKind,
  failureOf,
  noQuorumError,
  shuttingDownError,
  invalidCommandError,
} from '../errors.ts'
import { chooseSuccessor } from './leadership-transfer.ts'
import { Learners } from './learners.ts'
import type { Leadership, MemberOptions } from './options.ts'
import { type Committed, Proposals } from './proposals.ts'
import {
  commitNoticeMs,
  idleTickMs,
  longestElectionMs,
  raftConfig,
  raftHeartbeatMs,
  tickMs,
  timers,
} from './raft-config.ts'
import { Reads, type ReadStart } from './reads.ts'
import { MessageDelays } from './message-delays.ts'
import { lowestNeededIndex, Snapshots } from './snapshots.ts'
import { WatchHub } from './watch-hub.ts'
import { LeadershipLosses } from '../../../core/conditions/frequent-elections.ts'
import { binaryFeatureLevel } from '../../../core/records/features.ts'
import { clusterLevel } from '../store/feature-gate.ts'

/**
 * If more time than this has passed since the last tick, the event loop may have been blocked. The member
 * then handles the messages waiting on its sockets before it runs a tick that may start an election or give up
 * leadership.
 */
const stallMs = 50
/** After this time, the disk counts as hung if an append is not durable yet. */
const appendMsMax = 5000

export class Member {
  readonly id: MemberId
  readonly #options: MemberOptions
  readonly #raft: Raft
  readonly #hub: WatchHub
  readonly #applier: Applier
  readonly #proposals: Proposals
  readonly #reads: Reads
  readonly #snapshots: Snapshots
  readonly #messageDelays = new MessageDelays()
  readonly #losses = new LeadershipLosses()
  #store: Store
  #leadership: Leadership
  /** Settles when every append that was handed to the log so far has been reported to the core as complete. */
  #appends: Promise<void> = Promise.resolve()
  /** When each unfinished append began, the oldest first. */
  readonly #appendStartsMs: number[] = []
  #isCarryingOutEffects = false
  #stopped = false
  #tickTimer: Timer | undefined
  #commitTimer: Timer | undefined
  /** The last entry that was passed to the applier. */
  #passedToApplier: Index
  #lastTickMs: number
  #lastLeaderMessageMs: number
  readonly learners = new Learners()
  /** The number of terms in which this member has known a leader, and the latest of those terms. */
  #termsWithLeader = { count: 0, last: 0 }
  /** This field and `#elections` are the arguments of `timers`. `#elections` is 0 while a leader is known. */
  #delayMs = 0
  #elections = 0

  constructor(options: MemberOptions) {
    const { clock, entropy, id, restored } = options
    this.id = id
    this.#options = options
    this.#store = options.store
    this.#passedToApplier = this.#store.appliedIndex
    this.#lastTickMs = clock.monotonicMs()
    this.#lastLeaderMessageMs = this.#lastTickMs
    this.#hub = new WatchHub(() => this.#store)
    this.#proposals = new Proposals(clock, (proposals) =>
      this.#step({ kind: 'propose', proposals }),
    )
    this.#reads = new Reads(
      clock,
      (readId) => this.#step({ kind: 'readIndex', readId, nowMs: clock.monotonicMs() }),
      () => this.#store.appliedIndex,
      () => this.#leadership.leader !== noMember,
    )
    this.#applier = new Applier({
      clock,
      store: () => this.#store,
      hub: this.#hub,
      onEntryApplied: (committed, command) => {
        this.#proposals.onApplied(committed)
        if (command !== undefined) options.onCommand(committed, command)
      },
      onSliceApplied: (upto, bytes) => this.#handleApplied(upto, bytes),
      onFatal: (reason) => this.#fail(reason, 'state'),
    })
    this.#raft = new Raft(raftConfig(id), restored, entropy, this.#lastTickMs)
    this.#snapshots = new Snapshots(options, {
      store: () => this.#store,
      currentReference: () => this.#raft.appliedRef(),
      neededFrom: () => lowestNeededIndex(this.#raft.status().progress),
      onWritten: (snapshot, upto) => this.#step({ kind: 'compacted', snapshot, upto }),
      onFatal: (reason, failureKind) => this.#fail(reason, failureKind),
    })
    const { term } = this.#raft.status()
    this.#leadership = { role: this.#roleOrLearner('follower'), term, leader: noMember }
  }

  /** Starts the ticks, and carries out the effects that are pending from the restored state. */
  start(): void {
    if (this.#stopIfTooOld()) return
    this.#carryOutEffects()
    this.#scheduleTick()
  }

  get store(): Store {
    return this.#store
  }

  get leadership(): Leadership {
    return this.#leadership
  }

  /**
   * Milliseconds since the last message from a leader, or since this member stopped being the leader. 0 on the
   * leader.
   */
  get staleForMs(): number {
    if (this.#leadership.role === 'leader') return 0
    return this.#options.clock.monotonicMs() - this.#lastLeaderMessageMs
  }

  status(): RaftStatus {
    return this.#raft.status()
  }

  /** Counters since this member started. As in etcd, `leaderChanges` includes the first leader that it learns of. */
  get statistics(): { readonly leaderChanges: number; readonly proposals: Proposals['counts'] } {
    return { leaderChanges: this.#termsWithLeader.count, proposals: this.#proposals.counts }
  }

  /** See `LeadershipLosses`. */
  get leadershipLossesMs(): readonly number[] {
    return this.#losses.timesMs
  }

  /** For code that compares the logs of members. */
  get raft(): Pick<Raft, 'describe' | 'entriesFrom'> {
    return this.#raft
  }

  /** Takes messages that arrived together, so that they cause one write to the log and one response. */
  receive(messages: readonly Message[]): void {
    const nowMs = this.#options.clock.monotonicMs()
    for (const message of messages) {
      const { role, leader } = this.#leadership
      if (message.from === leader) this.#lastLeaderMessageMs = nowMs
      this.learners.recordMessage(message.from, nowMs)
      const isBetweenVoters = !this.learners.has(message.from) && !this.learners.has(message.to)
      if (isBetweenVoters && (message.from === leader || role === 'leader'))
        this.#messageDelays.recordMessage(message.from, nowMs)
      this.#stepCore({ kind: 'receive', message, nowMs })
    }
    this.#carryOutEffects()
  }

  unreachable(id: MemberId): void {
    this.#step({ kind: 'unreachable', id })
  }

  /**
   * Works only on the leader. Rejects with the errors of `droppedProposalError`, or with
   * JGD_BAD_REQUEST or JGD_OUTCOME_UNKNOWN.
   */
  propose(command: Command): Promise<Committed> {
    const refusal = this.#stopped ? shuttingDownError() : invalidCommandError(command)
    if (refusal !== undefined) return Promise.reject(refusal)
    const { id, committed } = this.#proposals.open()
    this.#proposals.queue({ proposalId: id, data: encodeCommand(command) })
    return committed
  }

  /**
   * Proposes an entry without a command. No other entry gets its index, so the index can serve as a
   * new member id.
   */
  proposeEmpty(): Promise<Committed> {
    if (this.#stopped) return Promise.reject(shuttingDownError())
    const { id, committed } = this.#proposals.open()
    this.#step({ kind: 'propose', proposals: [{ proposalId: id, data: new Uint8Array(0) }] })
    return committed
  }

  /** Works only on the leader. Rejects with JGD_NOT_LEADER or JGD_MEMBER_CHANGE_PENDING. */
  changeMembers(change: MemberChange): Promise<Committed> {
    if (this.#stopped) return Promise.reject(shuttingDownError())
    const { id, committed } = this.#proposals.open()
    this.#step({ kind: 'changeMembers', proposalId: id, change })
    return committed
  }

  /**
   * Adapts the timeouts to the current delays. Call this every second with the 99.9th percentile of
   * this process's event loop delay. If this process or its peers are slow, silence is weaker evidence of a
   * failure.
   */
  setLoopDelay(loopDelayMs: number): void {
    this.#delayMs = Math.max(loopDelayMs, this.#messageDelays.endWindow())
    this.#updateTimers()
  }

  #updateTimers(): void {
    this.#step({ kind: 'setTimers', ...timers(this.#delayMs, this.#elections) })
  }

  transferTo(to: MemberId): void {
    this.#losses.onTransfer(this.#options.clock.monotonicMs())
    this.#step({ kind: 'transfer', to })
  }

  /** Resolves when the store contains every write acknowledged before the call. */
  barrier(): Promise<void> {
    if (this.#stopped) return Promise.reject(shuttingDownError())
    if (this.#leadership.leader === noMember && this.staleForMs > longestElectionMs) {
      return Promise.reject(noQuorumError())
    }
    return this.#reads.barrier()
  }

  /**
   * See `Reads.confirmLeader`. With `next-tick`, it may wait for the leader's next periodic heartbeats, and then needs no
   * messages of its own.
   */
  confirmLeader(start: ReadStart): Promise<void> {
    if (this.#stopped) return Promise.reject(shuttingDownError())
    // A leader without followers sends no heartbeats.
    const isTickFar = (): boolean =>
      this.#raft.needsNoTickUntilMs > this.#options.clock.monotonicMs() + raftHeartbeatMs
    return this.#reads.confirmLeader(start === 'next-tick' && isTickFar() ? 'now' : start)
  }

  watch(...args: Parameters<WatchHub['watch']>): AsyncGenerator<EventBatch> {
    return this.#hub.watch(...args)
  }

  /** Receives snapshots that another member sends; see `Snapshots`. */
  get snapshots(): Snapshots {
    return this.#snapshots
  }

  async stop(): Promise<void> {
    if (this.#stopped) return
    this.#end(shuttingDownError())
    await this.#closeFiles()
  }

  async #closeFiles(): Promise<void> {
    await this.#snapshots.stop()
    await this.#options.log.close()
  }

  #end(error: JangadaError): void {
    this.#stopped = true
    this.#tickTimer?.cancel()
    this.#commitTimer?.cancel()
    this.#applier.stop()
    this.#proposals.failAll(error)
    this.#reads.failAll(error)
    this.#hub.close(error)
  }

  #fail(reason: string, failureKind: FailureKind): void {
    if (this.#stopped) return
    this.#options.logger.error('the member has failed', { reason })
    this.#end(shuttingDownError())
    // After any other kind of failure the whole process ends, so the log need not be closed.
    if (failureKind === 'state') void this.#closeFiles().catch(() => undefined)
    this.#options.onFatal(reason, failureKind)
  }

  /** Replaces the timer of the next tick. */
  #scheduleTick(): void {
    if (this.#stopped) return
    this.#tickTimer?.cancel()
    const idleMs = this.#raft.needsNoTickUntilMs - this.#options.clock.monotonicMs()
    const delayMs = Math.min(Math.max(idleMs, tickMs), idleTickMs)
    this.#tickTimer = this.#options.clock.after(delayMs, () => {
      const nowMs = this.#options.clock.monotonicMs()
      if (nowMs - this.#lastTickMs > stallMs && nowMs >= this.#raft.needsNoTickUntilMs) {
        this.#lastTickMs = nowMs
        this.#tickTimer = this.#options.clock.after(0, () => this.#tick())
      } else this.#tick()
    })
  }

  #tick(): void {
    if (this.#stopped) return
    this.#reads.onTick()
    this.#lastTickMs = this.#options.clock.monotonicMs()
    this.#step({ kind: 'tick', nowMs: this.#lastTickMs })
    if (this.#lastTickMs - (this.#appendStartsMs[0] ?? Infinity) > appendMsMax) this.#onDiskHung()
    this.#scheduleTick()
  }

  /**
   * Such a leader applies nothing, but its heartbeats would keep it in office. It hands over only if the others have
   * committed without it, because its vote too needs the disk.
   */
  #onDiskHung(): void {
    const status = this.status()
    const to = chooseSuccessor(status)
    const mayHandOver = status.commit > status.durableIndex && status.transferTarget === noMember
    if (to === undefined || !mayHandOver) return
    this.#options.logger.warn('the disk hangs: transferring leadership', { to })
    this.transferTo(to)
  }

  /**
   * Tells the followers the commit index after `commitNoticeMs`, unless more entries are committed meanwhile. In that
   * case the appends carry the index, and the wait starts again.
   */
  #announceCommitSoon(): void {
    const upto = this.#passedToApplier
    this.#commitTimer ??= this.#options.clock.after(commitNoticeMs, () => {
      this.#commitTimer = undefined
      if (this.#passedToApplier > upto) this.#announceCommitSoon()
      else this.#step({ kind: 'sendCommitIndex' })
    })
  }

  #step(input: Input): void {
    this.#stepCore(input)
    this.#carryOutEffects()
  }

  #stepCore(input: Input): void {
    if (this.#stopped) return
    try {
      this.#raft.step(input)
    } catch (error) {
      this.#fail(`a bug in Jangada: ${describeError(error)}`, 'state')
    }
  }

  /**
   * Carries out all effects. An effect may step the core again; the outermost call handles the new
   * effects.
   */
  #carryOutEffects(): void {
    if (this.#isCarryingOutEffects) return
    this.#isCarryingOutEffects = true
    try {
      for (;;) {
        const effects = this.#stopped ? [] : this.#raft.takeEffects()
        if (effects.length === 0) return
        const hasAppend = effects.some(({ kind }) => kind === 'append')
        for (const effect of effects) this.#carryOut(effect, hasAppend)
      }
    } finally {
      this.#isCarryingOutEffects = false
    }
  }

  /**
   * `hasAppend`: the same batch of effects has an append to the log. Other members wait for that append, so
   * it starts before entries are applied.
   */
  #carryOut(effect: Effect, hasAppend: boolean): void {
    switch (effect.kind) {
      case 'send':
        this.#send(effect.message)
        return
      case 'sendSnapshot':
        void this.#sendSnapshot(effect.message)
        return
      case 'append':
        void this.#append(effect)
        return
      case 'apply':
        if (hasAppend) this.#applier.pushLater(effect.entries)
        else this.#applier.push(effect.entries)
        if (effect.entries.some(({ kind }) => kind === 'config')) this.#syncCommitIndex()
        this.#passedToApplier = effect.entries.at(-1)?.index ?? this.#passedToApplier
        if (this.#leadership.role === 'leader') this.#announceCommitSoon()
        return
      case 'readReady':
        this.#reads.onReady(effect.readId, effect.index)
        return
      case 'readFailed':
        this.#reads.onFailed(effect.readId)
        return
      case 'proposalAppended':
        this.#proposals.onAppended(effect.proposalId, effect.index, effect.term)
        return
      case 'proposalDropped':
        this.#proposals.onDropped(effect.proposalId, effect.reason)
        return
      case 'roleChanged':
        this.learners.reset(this.#raft.status().config.learners)
        this.#roleChanged(effect.role, effect.term, effect.leader)
        return
      case 'configChanged':
        this.learners.reset(effect.config.learners)
        this.#options.logger.info('the members changed', { index: effect.index, ...effect.config })
        this.#leadership = {
          ...this.#leadership,
          role: this.#roleOrLearner(this.#raft.status().role),
        }
        return
      default:
        assertNever(effect)
    }
  }

  #send(message: Message): void {
    // The core wraps every snapshot in a `sendSnapshot` effect.
    if (message.kind === 'snapshot') return
    if (this.learners.admit(message, this.#passedToApplier, this.#lastTickMs))
      this.#options.send(message)
  }

  /**
   * Writes one append. The log accepts the next append while this one is in progress. Completed appends are reported
   * to the core in order.
   */
  async #append(effect: AppendEffect): Promise<void> {
    const restore = effect.snapshot && this.#snapshots.prepareRestore(effect.snapshot)
    this.#appendStartsMs.push(this.#options.clock.monotonicMs())
    const earlierAppends = this.#appends
    const { promise, resolve: reported } = Promise.withResolvers<void>()
    this.#appends = promise
    try {
      await this.#options.log.append(effect)
      await earlierAppends
      if (restore !== undefined) {
        this.#applier.reset()
        const store = await restore()
        if (this.#stopped) return
        this.#store = store
        if (this.#stopIfTooOld()) return
        this.#proposals.onSnapshotRestored(store.appliedIndex)
        this.#hub.restart()
      }
    } catch (error) {
      this.#fail(...failureOf('the log cannot be written', error))
      return
    }
    reported()
    this.#appendStartsMs.shift()
    if (this.#stopped) return
    for (const message of effect.whenDurable) this.#send(message)
    this.#step({ kind: 'appended', token: effect.token })
    if (restore !== undefined) this.#reads.onApplied()
  }

  /**
   * Syncs the commit index to disk after a configuration change. The index is usually written only with the next entry,
   * which an idle cluster may never get. After a restart, the member would then use the previous configuration, and
   * might wait for a voter that is gone.
   */
  #syncCommitIndex(): void {
    this.#options.log.append({ entries: [], mustSync: true }).catch((error: unknown) => {
      this.#fail(...failureOf('the log cannot be written', error))
    })
  }

  async #sendSnapshot(message: SnapshotMessage): Promise<void> {
    const { log, logger, sendSnapshot } = this.#options
    let ok = true
    try {
      await sendSnapshot(message, () => log.readSnapshot(message.snapshot))
    } catch (error) {
      ok = false
      logger.warn('cannot transfer a snapshot', { to: message.to, cause: describeError(error) })
    }
    this.#step({ kind: 'snapshotSent', to: message.to, ok })
  }

  /** A binary below the cluster's feature level would misread records, so it must not serve them, vote or lead. */
  #stopIfTooOld(): boolean {
    const { featureLevel = binaryFeatureLevel } = this.#options
    const needed = clusterLevel(this.#store)
    if (needed <= featureLevel) return false
    const reason = `the cluster uses feature level ${needed}, and this binary knows only level ${featureLevel}: upgrade this machine`
    this.#fail(reason, 'state')
    return true
  }

  #handleApplied(upto: Index, bytes: number): void {
    if (this.#stopIfTooOld()) return
    this.#step({ kind: 'applied', upto })
    this.#reads.onApplied()
    this.#snapshots.writeIfDue(bytes)
  }

  #roleChanged(role: Role, term: Term, leader: MemberId): void {
    const previous = this.#leadership
    this.#leadership = { role: this.#roleOrLearner(role), term, leader }
    this.#losses.onRole(
      { isLeader: role === 'leader', knowsLeader: leader !== noMember },
      this.#options.clock.monotonicMs(),
    )
    const knewLeader = leader !== noMember || previous.role === 'leader'
    if (knewLeader) this.#lastLeaderMessageMs = this.#options.clock.monotonicMs()
    if (leader !== noMember) this.#elections = 0
    else if (term > previous.term) this.#elections += 1
    this.#updateTimers()
    if (role !== 'follower') this.#scheduleTick()
    if (leader !== noMember) this.#reads.onLeaderKnown()
    if (leader !== noMember && term > this.#termsWithLeader.last) {
      this.#termsWithLeader = { count: this.#termsWithLeader.count + 1, last: term }
    }
    if (previous.role !== role || previous.leader !== leader) {
      this.#messageDelays.restart()
      this.#options.logger.info('role', { role, term, leader })
    }
    this.#options.onLeadership(this.#leadership)
  }

  /** Returns `learner` for a follower that has no vote in any configuration. */
  #roleOrLearner(role: Role): Leadership['role'] {
    const { voters, outgoing } = this.#raft.status().config
    const isVoter = voters.includes(this.id) || outgoing.includes(this.id)
    return role === 'follower' && !isVoter ? 'learner' : role
  }
}
