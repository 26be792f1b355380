/**
 * Keeps the number of voters at its target: asks `core/voters` for the next step and carries it out. A failed
 * step is tried again. After every step, the cluster still has a quorum.
 */
import { assertNever } from '../../../base/assert.ts'
import { machineId, type MachineId, type MemberId, memberId } from '../../../base/ids.ts'
import { currentLosses } from '../../../base/machines/losses.ts'
import type { RaftStatus } from '../../../core/raft/types.ts'
import { firstFeatureLevel, levelOfMembers } from '../../../core/records/features.ts'
import {
  admissions,
  clusterSettings,
  machines,
  members,
  upgrades,
  votingPreferences,
} from '../../../core/records/keyspace.ts'
import type { Stored } from '../../../core/records/record.ts'
import type {
  ClusterSettingsRecord,
  MemberRecord,
  VotingRecord,
} from '../../../core/records/schemas/cluster.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import type { AdmissionRecord } from '../../../core/records/schemas/trust.ts'
import { holdsFeatureLevelForRollback } from '../../../core/upgrade/requests.ts'
import { decideVoters } from '../../../core/voters/decide.ts'
import { failureDomain } from '../../../core/voters/domain.ts'
import {
  flappingVoterLostMsMin,
  type VoterMachine,
  type VoterMember,
  type VotersStep,
  type VotersView,
} from '../../../core/voters/view.ts'
import { sleep } from '../../../ports/clock.ts'
import { putEvent } from '../../cluster-state/events.ts'
import { unchanged } from '../../cluster-state/record-access.ts'
import { RecordView } from '../../cluster-state/record-view.ts'
import { assertStillLeading, followViews } from '../context.ts'
import { Runner } from '../runner.ts'
import { MemberProgress } from './member-progress.ts'
import type { QuorumReport } from './quorum-report.ts'
import { type VotersOptions, VotersSteps } from './steps.ts'

const checkEveryMs = 100
/**
 * The voters are settled when no record has changed and no step was needed for this long. Each check examines all
 * machines, so settled voters are checked less often, until a record changes.
 */
const settledAfterMs = 5000
const checkSettledEveryMs = 1000
const defaultVoterCount = 3
/** The backoff for a machine on which a member failed to start. */
const backoffMs = 10_000
/** The backoff before a new member is started on a machine whose previous member stalled. */
const stalledBackoffMs = 120_000
/** The backoff before a failed leadership transfer to a voter is retried. */
const transferRetryMs = 10_000
/**
 * An event is written if a needed voter change is blocked for this long. A learner normally catches up in less
 * time.
 */
const reportObstacleAfterMs = 30_000

/** Whether the machine's admission, disk and release allow it to run a member. */
export const isEligibleVoter = (
  machine: MachineRecord,
  admission: AdmissionRecord | undefined,
  settings: ClusterSettingsRecord | undefined,
): boolean => mayVote(machine, admission, settings) && isNewEnough(machine, settings)

function mayVote(
  { durable }: MachineRecord,
  admission: AdmissionRecord | undefined,
  settings: ClusterSettingsRecord | undefined,
): boolean {
  return admission?.roleCeiling === 'voter' && (durable || settings?.disklessVoters === true)
}

const isNewEnough = (
  { featureLevel }: MachineRecord,
  settings: ClusterSettingsRecord | undefined,
): boolean => featureLevel >= (settings?.featureLevel ?? firstFeatureLevel)

export class VotersController {
  readonly #options: VotersOptions
  readonly #machines: RecordView<MachineRecord, [string]>
  /**
   * The admissions decide which machines may vote. Machine records cannot be trusted for this, because each machine
   * writes its own record.
   */
  readonly #admissions: RecordView<AdmissionRecord, [string]>
  readonly #members: RecordView<MemberRecord, [string]>
  readonly #votingPreferences: RecordView<VotingRecord, [string]>
  readonly #settings: RecordView<ClusterSettingsRecord, ['cluster']>
  readonly #memberProgress: MemberProgress
  readonly #steps: VotersSteps
  /**
   * When this leader first saw each machine's current status, on its monotonic clock. The times in the records
   * come from the wall clock of the node that wrote them, which may be an hour off.
   */
  readonly #statusSince = new Map<string, { readonly status: string; readonly sinceMs: number }>()
  /** Keyed by machine: when the backoff after a failed attempt to start a member ends. */
  readonly #backoffUntilMs = new Map<MachineId, number>()
  /**
   * By voter: when the backoff after a failed leadership transfer ends. Retries are costly, because a transfer blocks
   * all writes.
   */
  readonly #transferFailedUntilMs = new Map<MemberId, number>()
  /** Why a needed voter change is blocked, and since when. `why` is '' if no change is needed. */
  #obstacle = { why: '', sinceMs: 0, isReported: false }
  readonly #runner: Runner
  /** When a record last changed, or a step was last needed. */
  #unsettledAtMs = -Infinity

  constructor(options: VotersOptions) {
    this.#options = options
    const { context, leaderTerm } = options
    this.#runner = new Runner(context, leaderTerm, {
      pass: () => this.#check().then(() => this.#scheduleCheck()),
      retry: {
        message: 'cannot change the voters; trying again',
        level: 'info',
        afterMs: checkEveryMs,
      },
    })
    const onChange = (): void => this.#markUnsettled()
    this.#machines = new RecordView(machines, onChange)
    this.#admissions = new RecordView(admissions, onChange)
    this.#members = new RecordView(members, onChange)
    this.#votingPreferences = new RecordView(votingPreferences, onChange)
    this.#settings = new RecordView(clusterSettings, onChange)
    this.#memberProgress = new MemberProgress(context, leaderTerm)
    this.#steps = new VotersSteps(options, this.#machines, this.#members)
  }

  start(): void {
    const { context, leaderTerm } = this.#options
    followViews(context, leaderTerm, [
      this.#machines,
      this.#admissions,
      this.#members,
      this.#votingPreferences,
      this.#settings,
    ])
    this.#memberProgress.start()
    this.#scheduleCheck()
  }

  quorum(): QuorumReport {
    const report = this.#memberProgress.report(this.#obstacle.why)
    return { ...report, isJoint: report.isJoint || this.#steps.isChangingVoters }
  }

  async #check(): Promise<void> {
    const views = [
      this.#machines,
      this.#admissions,
      this.#members,
      this.#votingPreferences,
      this.#settings,
    ]
    if (views.some(({ revision }) => revision === undefined)) return
    // The same pass raises the feature level and adds members, so a member with a lower level cannot be added while the
    // level is being raised.
    if (!(await this.#raiseFeatureLevel())) await this.#runStep(decideVoters(this.#view()))
  }

  #scheduleCheck(): void {
    // A check looks at every machine, so a large cluster waits a millisecond for each.
    const everyMs = this.#isSettled ? checkSettledEveryMs : checkEveryMs
    this.#runner.wakeAfter(Math.max(everyMs, this.#machines.items.size))
  }

  get #isSettled(): boolean {
    return this.#options.context.clock.monotonicMs() - this.#unsettledAtMs >= settledAfterMs
  }

  #markUnsettled(): void {
    // Changes that closely follow each other are checked together.
    if (this.#isSettled) this.#runner.wakeAfter(checkEveryMs)
    this.#unsettledAtMs = this.#options.context.clock.monotonicMs()
  }

  #view(): VotersView {
    const { context } = this.#options
    const status = context.store.member.status()
    return {
      nowMs: context.clock.monotonicMs(),
      self: context.store.member.id,
      desiredVoterCount: this.#storedSettings?.value.voters ?? defaultVoterCount,
      voters: status.config.voters,
      outgoing: status.config.outgoing,
      learners: status.config.learners,
      members: this.#members.values.map((record) => this.#toMember(record, status)),
      machines: this.#machines.values.map((record) => this.#toMachine(record)),
    }
  }

  #toMember(record: MemberRecord, status: RaftStatus): VoterMember {
    const id = memberId(record.memberId)
    return {
      id,
      machine: machineId(record.machineId),
      caughtUp: this.#memberProgress.isCaughtUp(id, status) && !this.#hasTransferFailed(id),
      stalled: this.#memberProgress.isStalled(id),
      match: status.progress.find((each) => each.id === id)?.match ?? 0,
    }
  }

  #hasTransferFailed(id: MemberId): boolean {
    return this.#options.context.clock.monotonicMs() < (this.#transferFailedUntilMs.get(id) ?? 0)
  }

  #toMachine(record: MachineRecord): VoterMachine {
    const { context } = this.#options
    const id = machineId(record.id)
    const { status, name, durable } = record
    const settings = this.#storedSettings?.value
    const lostMs = currentLosses(record, context.clock.wallMs())?.earlierMs ?? 0
    return {
      id,
      name,
      status,
      durable,
      sinceMs: this.#statusSinceMs(record),
      mayVote: mayVote(record, this.#admissions.get(id)?.value, settings),
      canStartMember: record.power === undefined && isNewEnough(record, settings),
      inBackoff: context.clock.monotonicMs() < (this.#backoffUntilMs.get(id) ?? 0),
      flaps: lostMs >= flappingVoterLostMsMin,
      domain: failureDomain(record),
      preference: this.#votingPreferences.get(id)?.value.preference ?? 'auto',
      reportedMemberId: this.#options.reportedMember(id),
    }
  }

  #statusSinceMs({ id, status }: MachineRecord): number {
    const observed = this.#statusSince.get(id)
    if (observed?.status === status) return observed.sinceMs
    const sinceMs = this.#options.context.clock.monotonicMs()
    this.#statusSince.set(id, { status, sinceMs })
    return sinceMs
  }

  get #storedSettings(): Stored<ClusterSettingsRecord> | undefined {
    return this.#settings.get('cluster')
  }

  async #runStep(step: VotersStep): Promise<void> {
    if (step.kind !== 'none' || step.why !== '') this.#markUnsettled()
    if (step.kind !== 'none') this.#obstacle = { why: '', sinceMs: 0, isReported: false }
    switch (step.kind) {
      case 'none':
        await this.#reportObstacle(step.why)
        return
      case 'addLearner':
        this.#startBackoff(step.machine, backoffMs)
        await this.#steps.addLearner(step)
        return
      case 'change':
        for (const id of step.remove) {
          const machine = this.#members.get(String(id))?.value.machineId
          const isStalled = machine !== undefined && this.#memberProgress.isStalled(id)
          if (isStalled) this.#startBackoff(machineId(machine), stalledBackoffMs)
        }
        await this.#steps.change(step)
        return
      case 'transfer':
        await this.#steps.transfer(step)
        // If this member is still the leader, the transfer has failed.
        this.#transferFailedUntilMs.set(
          step.to,
          this.#options.context.clock.monotonicMs() + transferRetryMs,
        )
        return
      case 'deleteRecord':
        await this.#steps.deleteRecord(step.member)
        return
      default:
        assertNever(step)
    }
  }

  #startBackoff(machine: MachineId, forMs: number): void {
    this.#backoffUntilMs.set(machine, this.#options.context.clock.monotonicMs() + forMs)
  }

  /** Reports an obstacle once, after it has lasted for `reportObstacleAfterMs`. */
  async #reportObstacle(why: string): Promise<void> {
    const nowMs = this.#options.context.clock.monotonicMs()
    if (this.#obstacle.why !== why) this.#obstacle = { why, sinceMs: nowMs, isReported: false }
    const { isReported, sinceMs } = this.#obstacle
    if (why === '' || isReported || nowMs - sinceMs < reportObstacleAfterMs) return
    this.#obstacle = { why, sinceMs, isReported: true }
    await this.#steps.writeEvent('voters.waiting', why, undefined)
  }

  #holdsFeatureLevelForRollback(): boolean {
    const { store, clock } = this.#options.context
    const item = store.member.store.get(upgrades.key('current'))
    return holdsFeatureLevelForRollback(item && upgrades.read(item)?.value, clock.wallMs())
  }

  /**
   * Raises the cluster's feature level to what all members support. Returns true if it attempted the write. The caller
   * then waits for the next check, so that the next step is decided with the new settings.
   */
  async #raiseFeatureLevel(): Promise<boolean> {
    const { context, leaderTerm, featureLevel } = this.#options
    const stored = this.#storedSettings
    if (stored === undefined || this.#holdsFeatureLevelForRollback()) return false
    const { voters, outgoing, learners, learnersNext } = context.store.member.status().config
    const ids = new Set([...voters, ...outgoing, ...learners, ...learnersNext])
    const levels = [...ids].map((id) => {
      const machine = this.#members.get(String(id))?.value.machineId
      return machine === undefined ? undefined : this.#machines.get(machine)?.value.featureLevel
    })
    const level = Math.min(featureLevel, levelOfMembers(levels))
    if (level <= stored.value.featureLevel) return false
    assertStillLeading(leaderTerm)
    const message = `the feature level of the cluster is now ${level}: every member supports it`
    const { succeeded, revision } = await context.store.transact({
      compare: [unchanged(stored.key, stored)],
      then: [
        clusterSettings.put({ ...stored.value, featureLevel: level }, 'cluster'),
        putEvent(context, { kind: 'cluster.feature-level', severity: 'info', message }),
      ],
      otherwise: [],
      term: leaderTerm.term,
    })
    if (!succeeded) return true
    while ((this.#settings.revision ?? 0) < revision && !leaderTerm.signal.aborted) {
      await sleep(context.clock, 1, leaderTerm.signal)
    }
    return true
  }
}
