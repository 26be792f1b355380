/**
 * One member of a consensus group, as a pure state machine: inputs go into `step`, and effects come
 * out of `takeEffects`. It reads no clock, uses no disk and sends nothing. The same inputs and the
 * same values from `random` always give the same effects.
 *
 * Specification: Ongaro's thesis "Consensus: Bridging Theory and Practice", and the observable
 * behaviour of etcd-io/raft.
 */
import { assert, assertNever, assertPresent } from '../../base/assert.ts'
import { noMember, type Index, type MemberId, type Term } from '../../base/ids.ts'
import { EffectQueue } from './effect-queue.ts'
import { assertConfig, emptyConfig } from './config.ts'
import { describeConfig, describeProgress, describeRole } from './describe.ts'
import { startCampaign } from './election.ts'
import { applyChanges, maybeAutoLeave } from './membership.ts'
import { changeMembers, propose } from './proposals.ts'
import { voterIds } from './quorum.ts'
import { readIndex } from './reads.ts'
import { receive, receiveFromSelf } from './receive.ts'
import { handleSnapshotSent, sendCommitIndex, handleUnreachable } from './replication.ts'
import { becomeFollower } from './roles.ts'
import { RaftState } from './state.ts'
import { assertTimers, nextTickAtMs, setTimers, tick } from './timers.ts'
import { startTransfer } from './transfer.ts'
import type {
  AppendToken,
  Effect,
  Entry,
  Input,
  RaftConfig,
  RaftStatus,
  RandomIntegers,
  RestoredState,
  SnapshotRef,
} from './types.ts'

/** The state of a member that has not received anything yet. */
export const emptyRestoredState: RestoredState = {
  hardState: { term: 0 as Term, vote: noMember, commit: 0 as Index },
  snapshot: { index: 0 as Index, term: 0 as Term, config: emptyConfig },
  entries: [],
}

export class Raft {
  readonly #state: RaftState
  readonly #effects: EffectQueue

  /**
   * `nowMs` is the current time of the clock that the inputs use. The first election timeout starts
   * then.
   */
  constructor(options: RaftConfig, restored: RestoredState, random: RandomIntegers, nowMs: number) {
    assertOptions(options)
    assertConfig(restored.snapshot.config)
    const state = new RaftState(options, restored, random)
    this.#state = state
    state.nowMs = nowMs
    state.trace(
      'info',
      () => `${state.id} switched to configuration ${describeConfig(state.config)}`,
    )
    becomeFollower(state, state.term, noMember)
    // The snapshot may have raised the commit index above the one on disk. Treat the resulting hard state as already
    // written, so that the higher commit index alone causes no write.
    this.#effects = new EffectQueue(state, state.hardState)
    state.trace('info', () => describeStart(state))
  }

  /** Throws `AssertionError` when the driver breaks the required order of inputs, or on a bug. */
  step(input: Input): void {
    const state = this.#state
    switch (input.kind) {
      case 'tick':
        tick(state, input.nowMs)
        break
      case 'receive':
        state.advanceTo(input.nowMs)
        receive(state, input.message)
        break
      case 'propose':
        propose(state, input.proposals)
        break
      case 'changeMembers':
        changeMembers(state, input.proposalId, input.change)
        break
      case 'readIndex':
        if (input.nowMs !== undefined) state.advanceTo(input.nowMs)
        readIndex(state, input.readId)
        break
      case 'transfer':
        startTransfer(state, input.to)
        break
      case 'sendCommitIndex':
        if (state.role === 'leader') sendCommitIndex(state)
        break
      case 'campaign':
        startCampaign(state, state.options.preVote ? 'preElection' : 'election')
        break
      case 'forgetLeader':
        forgetLeader(state)
        break
      case 'appended':
        this.#handleAppended(input.token)
        break
      case 'applied':
        handleApplied(state, input.upto)
        break
      case 'compacted':
        state.log.compact(input.snapshot, input.upto)
        break
      case 'snapshotSent':
        handleSnapshotSent(state, input.to, input.ok)
        break
      case 'unreachable':
        handleUnreachable(state, input.id)
        break
      case 'setTimers':
        setTimers(state, input)
        break
      default:
        assertNever(input)
    }
    state.check()
  }

  /**
   * Returns the effects to carry out now, in order; empty when there are none. Each effect is
   * returned once.
   */
  takeEffects(): readonly Effect[] {
    return this.#effects.takeEffects()
  }

  /**
   * The driver may skip ticks until this time: their only effect would be to expire reads that the leader has not
   * answered. A role change may move this time earlier.
   */
  get needsNoTickUntilMs(): number {
    return nextTickAtMs(this.#state)
  }

  status(): RaftStatus {
    const state = this.#state
    const { log, progress, reads } = state
    const progressList = state.role === 'leader' ? [...progress.values()] : []
    return {
      id: state.id,
      role: state.role,
      term: state.term,
      vote: state.vote,
      leader: state.leader,
      commit: log.committed,
      applied: log.applied,
      firstIndex: log.firstIndex,
      lastIndex: log.lastIndex,
      durableIndex: log.durable,
      isRestoring: log.restoring,
      config: state.config,
      transferTarget: state.transferTarget,
      progress: progressList.map((memberProgress) => memberProgress.status()),
      uncommittedBytes: state.uncommittedBytes,
      pendingReads: reads.count,
    }
  }

  /**
   * The `SnapshotRef` for a snapshot taken now: the applied index and the configuration in force there. Undefined
   * while a snapshot from another member is being installed.
   */
  appliedRef(): SnapshotRef | undefined {
    const { log, config } = this.#state
    if (log.restoring) return undefined
    const term = assertPresent(log.termAt(log.applied), 'the term of the applied index')
    return { index: log.applied, term, config }
  }

  /** The newest snapshot that can be sent to other members; its index is 0 when there is none. */
  get snapshot(): SnapshotRef {
    return this.#state.log.snapshot
  }

  /**
   * The entries from `from` to the end of the log. Entries that are no longer in memory are left out (see
   * `RaftStatus.firstIndex`).
   */
  entriesFrom(from: Index): readonly Entry[] {
    const { log } = this.#state
    return log.slice(Math.max(from, log.firstIndex) as Index, log.lastIndex)
  }

  /**
   * Returns several lines of text: the leader, the positions of the log, and the progress of each
   * member.
   */
  describe(): string {
    const status = this.status()
    const lines = [
      `${status.id}: ${describeRole(status.role)} Term:${status.term} Lead:${status.leader}`,
      `  ${describeConfig(status.config)}`,
      `  log [${this.#state.log.describe()}]`,
      ...status.progress.map(
        (memberProgress) => `  ${memberProgress.id}: ${describeProgress(memberProgress)}`,
      ),
    ]
    return lines.join('\n')
  }

  #handleAppended(token: AppendToken): void {
    const ownMessages = this.#effects.markDurable(token)
    this.#state.log.markWritten(token)
    for (const message of ownMessages) receiveFromSelf(this.#state, message)
  }
}

function handleApplied(state: RaftState, upto: Index): void {
  const { log } = state
  // Ignore the driver's report if a newer snapshot arrived first. That snapshot covers the applied entries.
  if (log.restoring || upto <= log.applied) return
  applyChanges(state, log.applyingEntries(upto))
  log.appliedTo(upto)
  maybeAutoLeave(state)
}

function forgetLeader(state: RaftState): void {
  const { id, term, leader } = state
  if (state.role !== 'follower' || leader === noMember) return
  if (state.options.readOnly === 'leaseBased') {
    // Lease-based reads rely on this member ignoring candidates. Without a known leader, it would vote for them.
    state.trace('error', () => 'ignoring MsgForgetLeader due to ReadOnlyLeaseBased')
    return
  }
  state.trace('info', () => `${id} forgetting leader ${leader} at term ${term}`)
  state.leader = noMember
}

function describeStart({ id, config, term, log }: RaftState): string {
  const peers: readonly MemberId[] = voterIds(config)
  return (
    `newRaft ${id} [peers: [${peers.join(',')}], term: ${term}, commit: ${log.committed}, ` +
    `applied: ${log.applied}, lastindex: ${log.lastIndex}, lastterm: ${log.lastTerm}]`
  )
}

function assertOptions(options: RaftConfig): void {
  assert(options.id !== noMember, 'the member id is positive')
  assertTimers(options)
  const { maxEntryBytes, maxUncommittedBytes, maxAppendBytes, maxApplyingBytes } = options
  for (const bound of [maxEntryBytes, maxUncommittedBytes, maxAppendBytes, maxApplyingBytes]) {
    assert(bound > 0, 'limits are positive')
  }
  assert(options.readOnly === 'safe' || options.checkQuorum, 'lease reads need checkQuorum')
}
