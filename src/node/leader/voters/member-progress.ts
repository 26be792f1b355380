/** The leader's view of the other members: whether they answer, and how old their data is. */
import type { MemberId } from '../../../base/ids.ts'
import type { ProgressStatus, RaftStatus } from '../../../core/raft/types.ts'
import { CommitTimes } from '../../../core/voters/commit-times.ts'
import type { ControllerContext, LeaderTerm } from '../context.ts'
import { Runner } from '../runner.ts'
import type { MemberReport, QuorumReport } from './quorum-report.ts'

const updateEveryMs = 100
/**
 * A member that has not answered for this long is reported as silent. A healthy member answers every Raft
 * heartbeat, and the leader sends many heartbeats in this time.
 */
const silentAfterMs = 1000
/**
 * A learner whose log does not advance for this long is removed. A learner that restores a snapshot gets more
 * time.
 */
const stalledAfterMs = 60_000
const stalledInSnapshotAfterMs = 600_000
/** A learner that is at most this many entries behind the leader may become a voter. */
const caughtUpEntries = 64

interface MemberActivity {
  readonly match: number
  /** When the member's log last advanced. */
  readonly advancedMs: number
  readonly answeredMs: number
}

export class MemberProgress {
  readonly #context: ControllerContext
  readonly #runner: Runner
  readonly #commitTimes = new CommitTimes()
  readonly #states = new Map<MemberId, MemberActivity>()

  constructor(context: ControllerContext, leaderTerm: LeaderTerm) {
    this.#context = context
    this.#runner = new Runner(context, leaderTerm, {
      pass: () => this.#update(),
      everyMs: updateEveryMs,
    })
  }

  start(): void {
    this.#runner.wake()
  }

  #update(): void {
    const nowMs = this.#context.clock.monotonicMs()
    const { commit, progress } = this.#status()
    this.#commitTimes.record(nowMs, commit)
    const tracked = new Set(progress.map(({ id }) => id))
    for (const id of this.#states.keys()) if (!tracked.has(id)) this.#states.delete(id)
    for (const { id, match, recentlyActive } of progress) {
      const previous = this.#states.get(id)
      this.#states.set(id, {
        match,
        advancedMs: previous?.match === match ? previous.advancedMs : nowMs,
        answeredMs: recentlyActive || previous === undefined ? nowMs : previous.answeredMs,
      })
    }
  }

  /**
   * Whether the member's log is so close to the leader's that the member could vote without delaying the
   * others.
   */
  isCaughtUp(id: MemberId, { commit, progress } = this.#status()): boolean {
    const match = progress.find((each) => each.id === id)?.match ?? 0
    return match + caughtUpEntries >= commit
  }

  isStalled(id: MemberId, status = this.#status()): boolean {
    const activity = this.#states.get(id)
    if (activity === undefined || this.isCaughtUp(id, status)) return false
    const isInSnapshot = status.progress.find((each) => each.id === id)?.state === 'snapshot'
    const limitMs = isInSnapshot ? stalledInSnapshotAfterMs : stalledAfterMs
    return this.#context.clock.monotonicMs() - activity.advancedMs >= limitMs
  }

  report(pendingChange: string): QuorumReport {
    const { id, term, config, commit, progress } = this.#status()
    const isVoter = (member: MemberId): boolean =>
      config.voters.includes(member) || config.outgoing.includes(member)
    return {
      leader: id,
      term,
      isJoint: config.outgoing.length > 0,
      members: progress.map((each) =>
        this.#reportOf(each, isVoter(each.id), each.id === id, commit),
      ),
      pendingChange,
    }
  }

  #status(): RaftStatus {
    return this.#context.store.member.status()
  }

  #reportOf(
    { id, match }: ProgressStatus,
    isVoter: boolean,
    isSelf: boolean,
    commit: number,
  ): MemberReport {
    const nowMs = this.#context.clock.monotonicMs()
    const silentMs = isSelf ? 0 : nowMs - (this.#states.get(id)?.answeredMs ?? nowMs)
    const isReachable = silentMs < silentAfterMs
    const lag = isSelf ? { ms: 0, isLowerBound: false } : this.#commitTimes.behind(nowMs, match)
    return {
      memberId: id,
      isVoter,
      isReachable,
      silentMs: isReachable ? 0 : Math.round(silentMs),
      lagMs: Math.round(lag.ms),
      isAtLeast: lag.isLowerBound,
      lagEntries: isSelf ? 0 : Math.max(0, commit - match),
    }
  }
}
