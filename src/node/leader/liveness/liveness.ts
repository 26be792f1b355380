/**
 * The leader's liveness controller: acknowledges heartbeats, and declares machines lost. `core/liveness` decides which
 * machines are lost. This file receives the heartbeats, confirms the leader's quorum and writes the records.
 */
import { memoize } from '../../../base/collections/memoize.ts'
import { setNewest } from '../../../base/collections/set-newest.ts'
import { describeError, JangadaError } from '../../../base/errors.ts'
import { isMachineId, type MachineId, machineId } from '../../../base/ids.ts'
import { shellSafeMachineName } from '../../../base/machines/argument.ts'
import { conditionOf } from '../../../base/machines/status.ts'
import { withRemedy } from '../../../base/text/reasons.ts'
import type { FencingTimes } from '../../../base/units/fencing-times.ts'
import { deadlines, fencingWaitMs, timeScale } from '../../../core/liveness/deadlines.ts'
import {
  areManyLate,
  decideLost,
  type MachineLiveness,
  silenceStartMs,
  SiteStart,
} from '../../../core/liveness/decide.ts'
import type { BootIdentities } from '../../../core/liveness/boot-identities.ts'
import {
  type HeartbeatAge,
  type HeartbeatPosition,
  type HeartbeatTable,
  isEarlier,
  trackedMachinesMax,
} from '../../../core/liveness/heartbeat-table.ts'
import { afterLoss } from '../../../core/liveness/losses.ts'
import { machines, reboots, upgrades } from '../../../core/records/keyspace.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import { type Maintenance, plannedAbsence } from '../../../core/upgrade/maintenance.ts'
import { sleep } from '../../../ports/clock.ts'
import { type NewEvent, putEvent } from '../../cluster-state/events.ts'
import { unchanged } from '../../cluster-state/record-access.ts'
import { ChangeTrackingView } from '../../cluster-state/record-view.ts'
import {
  heartbeatStatus,
  heartbeatTableCall,
  type RelayedHeartbeat,
  type RelayResponse,
  toBootIdentity,
  type Verdict,
} from '../../replica/heartbeat-messages.ts'
import type { UnitReport } from '../../replica/report-messages.ts'
import type { LeaderReportHandler } from '../../replica/report-relay.ts'
import { upgradeSilenceMs } from '../../upgrade/trial.ts'
import type { ResponseOf } from '../../wire/calls.ts'
import type { PeerConnections } from '../../wire/peer-connections.ts'
import {
  assertStillLeading,
  type ControllerContext,
  type LeaderTerm,
  followViews,
} from '../context.ts'
import { SilentAgentRecorder } from './silent-agent-recorder.ts'
import { StallWatch } from './stall-watch.ts'
import { KernelProbes } from './kernel-probes.ts'
import { Runner } from '../runner.ts'
import { findReplacingMachine } from '../../../core/upgrade/requests.ts'
import type { Upgrades } from '../../../core/upgrade/upgrades.ts'

/**
 * How long a new leader waits for the heartbeat tables of the other members before it declares any machine
 * lost. The previous leader is often dead and never sends its table. If a slow voter's table is missing, a machine
 * may wrongly look silent, but it is probed before it is declared lost.
 */
const tablesWaitMs = 100
/** Exceeds the time that a relayed heartbeat takes to reach the leader; see `reportedMember`. */
const memberReportMs = 2500
/**
 * Exceeds the time that a quorum takes to reconfirm the leader, even on a slow cluster. A leader that had
 * to wait longer was cut off, and the heartbeats that it missed meanwhile prove nothing about the other
 * machines.
 */
const quorumConfirmMsMax = 500
/** The longest pause between two checks, because clocks and records may have changed meanwhile. */
const checkEveryMsMax = 200
/** The longest pause while machines are probed, because the result of a probe may show that a machine is lost. */
const checkWhileProbingMs = 25

const agentHangsText =
  '. Its operating system still answers, so it is shutting down, or the agent has stopped or hangs. Next: if it stays on, run "systemctl status jangada" there'

export interface LivenessOptions {
  readonly context: ControllerContext
  readonly leaderTerm: LeaderTerm
  readonly table: HeartbeatTable
  readonly bootIdentities: BootIdentities
  /**
   * Called when a second machine sends heartbeats with the identity of `machine`, from the address `from`.
   */
  readonly onDuplicateIdentity: (machine: MachineId, from: string | undefined) => void
  readonly connections: PeerConnections
  readonly onReports: (machine: MachineId, reports: readonly UnitReport[]) => Promise<void>
  /** Called with the heartbeats of each machine, in the order in which they were sent. */
  readonly onHeartbeat: (heartbeat: RelayedHeartbeat) => void
}

export class LivenessController {
  readonly #options: LivenessOptions
  readonly #machines: ChangeTrackingView<MachineRecord, [string]>
  /** Kept for one revision of the store, because a check needs them for each machine. */
  #knownUpgrades: { readonly revision: number; readonly all: Upgrades } | undefined
  /** Machines for which "lost" is being written: their heartbeats are no longer acknowledged. */
  readonly #declaringLost = new Set<MachineId>()
  /** The Raft member id that each machine reports (0 for none), and since when. */
  readonly #reportedMembers = new Map<
    MachineId,
    { readonly memberId: number; readonly sinceMs: number }
  >()
  /**
   * For each machine, the position (in the agent's send order) of the last heartbeat that was handled. The
   * conditions in earlier heartbeats are outdated.
   */
  readonly #lastPositions = new Map<MachineId, HeartbeatPosition>()
  /** The same for the batches of reports. */
  readonly #lastBatches = new Map<MachineId, HeartbeatPosition>()
  /**
   * For each machine, an upper bound on the send time of the last heartbeat that this leader acknowledged.
   */
  readonly #acknowledgedMs = new Map<MachineId, number>()
  readonly #stallWatch: StallWatch
  readonly #silentAgentRecorder: SilentAgentRecorder
  readonly #probes: KernelProbes
  readonly #siteStart = new SiteStart()
  /** The revision of `#machines` at its last change. */
  #knownRevision: number | undefined
  #manyLateAtMs = -Infinity
  /**
   * No machine is declared lost before this time, because the leader had lost its quorum and has just
   * regained it.
   */
  #declareLostFromMs = -Infinity

  constructor(options: LivenessOptions) {
    this.#options = options
    this.#stallWatch = new StallWatch(options.context.clock)
    this.#silentAgentRecorder = new SilentAgentRecorder(options)
    this.#probes = new KernelProbes(options)
    this.#machines = new ChangeTrackingView(machines, () => this.#machinesChanged())
  }

  start(): void {
    const { context, leaderTerm } = this.#options
    this.#stallWatch.start(leaderTerm.signal)
    followViews(context, leaderTerm, [this.#machines])
    void this.#run()
  }

  /**
   * Returns the verdicts in the order of `heartbeats`, after a quorum has confirmed this leader once more.
   */
  async handleHeartbeats(heartbeats: readonly RelayedHeartbeat[]): Promise<RelayResponse> {
    const { context, leaderTerm, table, bootIdentities, onDuplicateIdentity } = this.#options
    const nowMs = context.clock.monotonicMs()
    const unacknowledged = new Set<number>()
    const duplicates: number[] = []
    for (const [at, relayed] of heartbeats.entries()) {
      const { machine, ageMs, from, heartbeat } = relayed
      if (!isMachineId(machine)) continue
      const atMs = nowMs - ageMs
      const identityCheck = bootIdentities.check(machine, toBootIdentity(heartbeat, atMs, from))
      if (identityCheck !== 'accepted') unacknowledged.add(at)
      if (identityCheck === 'duplicate') {
        duplicates.push(at)
        onDuplicateIdentity(machine, from)
        continue
      }
      table.record(machine, atMs, heartbeatStatus(heartbeat, atMs))
      // A later heartbeat has arrived first.
      if (isEarlier(heartbeat.position, this.#lastPositions.get(machine))) continue
      this.#lastPositions.set(machine, heartbeat.position)
      if (this.#reportedMembers.get(machine)?.memberId !== heartbeat.memberId) {
        this.#reportedMembers.set(machine, { memberId: heartbeat.memberId, sinceMs: nowMs })
      }
      this.#passOn(machine, relayed)
    }
    const isUrgent = heartbeats.some((relayed) => this.#isUrgent(relayed, nowMs))
    // The records may lag behind a slow disk. That is safe: only this leader replaces units, and it asks `msUntilFenced`.
    await context.store.member.confirmLeader(isUrgent ? 'now' : 'next-tick')
    assertStillLeading(leaderTerm)
    const verdicts = heartbeats.map(({ machine, heartbeat }, at) =>
      unacknowledged.has(at) ? 'register' : this.#verdict(machine, heartbeat.bootId),
    )
    for (const [at, { machine, ageMs }] of heartbeats.entries()) {
      if (verdicts[at] !== 'ok' || !isMachineId(machine)) continue
      const previousMs = this.#acknowledgedMs.get(machine) ?? -Infinity
      this.#acknowledgedMs.set(machine, Math.max(previousMs, nowMs - ageMs))
    }
    return {
      term: leaderTerm.term,
      verdicts,
      ...(duplicates.length > 0 && { duplicates }),
    }
  }

  /** Rejects like `UnitStates.receive`, and with JGD_IDENTITY_IN_USE for a copy of the machine. */
  readonly handleReports: LeaderReportHandler = async (machine, { position, bootId, reports }) => {
    const { bootIdentities, leaderTerm, onReports } = this.#options
    if (bootIdentities.isDuplicate(machine, bootId))
      throw new JangadaError('JGD_IDENTITY_IN_USE', 'another machine runs with this identity')
    // A later batch has the same reports or newer ones: see `Reports`.
    if (!isEarlier(position, this.#lastBatches.get(machine))) {
      setNewest(this.#lastBatches, machine, position, trackedMachinesMax)
      await onReports(machine, reports)
    }
    return { term: leaderTerm.term }
  }

  /** A failure must not cost other machines their verdicts. */
  #passOn(machine: MachineId, relayed: RelayedHeartbeat): void {
    const { context, onHeartbeat } = this.#options
    try {
      onHeartbeat(relayed)
    } catch (error) {
      context.log.warn('cannot use the heartbeat of a machine', {
        machine,
        cause: describeError(error),
      })
    }
  }

  /**
   * How long until the fencer of a machine has certainly stopped a unit, if the machine's heartbeats are no
   * longer acknowledged. The time runs from the last acknowledgement, or from this leader's election if that is later,
   * because an earlier leader may have acknowledged heartbeats until then.
   *
   * The fencing deadline grows with the number of machines. This function counts every machine that has a record. The
   * agent's count is never higher, so the agent's deadline is never later than the one computed here.
   */
  msUntilFenced(machine: MachineId, times: FencingTimes): number {
    const { context, leaderTerm } = this.#options
    const acknowledgedMs = Math.max(
      leaderTerm.electedMs,
      this.#acknowledgedMs.get(machine) ?? -Infinity,
    )
    const stopMs = fencingWaitMs(deadlines(this.#machines.items.size), times)
    return acknowledgedMs + stopMs - context.clock.monotonicMs()
  }

  /**
   * The id of the Raft member that runs on the machine according to its heartbeats; 0 for none. Undefined
   * until the reported id has been stable for `memberReportMs`, because an older heartbeat could still arrive.
   */
  reportedMember(machine: MachineId): number | undefined {
    const report = this.#reportedMembers.get(machine)
    const nowMs = this.#options.context.clock.monotonicMs()
    const stableMs = memberReportMs * timeScale(this.#machines.items.size)
    return report === undefined || nowMs - report.sinceMs < stableMs ? undefined : report.memberId
  }

  /** Call this when a Raft member has just been created on the machine: the id that it reported earlier is outdated. */
  forgetReportedMember(machine: MachineId): void {
    this.#reportedMembers.delete(machine)
  }

  /**
   * Whether the leader confirms its quorum for this heartbeat immediately, instead of at the next Raft tick. True if
   * the agent is stopping (it waits for the response), or after a gap in the acknowledgements (its fencing deadline may be near).
   */
  #isUrgent({ machine, heartbeat }: RelayedHeartbeat, nowMs: number): boolean {
    if (heartbeat.agentStops || !isMachineId(machine)) return true
    const gapMs = nowMs - (this.#acknowledgedMs.get(machine) ?? -Infinity)
    return gapMs > deadlines(this.#machines.items.size).probeMs
  }

  /**
   * `ok` if the machine's record says ready and has the boot id of the heartbeat. Otherwise `register`: the
   * machine must register again. A record with another boot id was written before the machine restarted, or by a
   * clone of the machine that has since stopped.
   */
  #verdict(machine: string, bootId: string): Verdict {
    if (!isMachineId(machine) || this.#declaringLost.has(machine)) return 'register'
    const record = this.#machines.get(machine)?.value
    return record?.status === 'ready' && record.bootId === bootId ? 'ok' : 'register'
  }

  /** A registration counts as a heartbeat, whichever node has handled it. */
  #machinesChanged(): void {
    const nowMs = this.#options.context.clock.monotonicMs()
    // The view's initial list contains machines that registered before this leader was elected, so it is no proof
    // that they are alive now.
    for (const key of this.#machines.takeChangedKeys()) {
      const { value, modRevision = 0 } = this.#machines.items.get(key) ?? {}
      if (value?.status === 'ready' && modRevision > (this.#knownRevision ?? Infinity))
        this.#options.table.record(machineId(value.id), nowMs)
    }
    this.#knownRevision = this.#machines.revision
  }

  async #run(): Promise<void> {
    const { context, leaderTerm } = this.#options
    await this.#collectTables()
    const message = 'cannot write that a machine is lost'
    const runner: Runner = new Runner(context, leaderTerm, {
      pass: async () => runner.wakeAfter(await this.#check()),
      retry: { message, level: 'warn', afterMs: checkEveryMsMax },
    })
    runner.wake()
  }

  /**
   * Collects the heartbeat tables of the other members, standbys included. Without them, many machines would
   * look lost after an election.
   */
  async #collectTables(): Promise<void> {
    const { context, leaderTerm, table, connections } = this.#options
    const { voters, outgoing, learners } = context.store.member.status().config
    const others = context.store
      .knownMembers()
      .filter(({ id }) => id !== context.store.member.id)
      .filter(({ id }) => [...voters, ...outgoing, ...learners].includes(id))
    const requests = others.map(async ({ machineId: machine }) => {
      try {
        const calls = await connections.callStreamTo(machine)
        const response = await calls.call(heartbeatTableCall, {})
        table.merge(readAges(response), context.clock.monotonicMs())
      } catch (error) {
        context.log.debug('cannot read the heartbeat table of a member', {
          cause: describeError(error),
        })
      }
    })
    await Promise.race([
      Promise.all(requests),
      sleep(context.clock, tablesWaitMs, leaderTerm.signal),
    ])
  }

  /** Looks for lost machines. Returns the time until the next check, in milliseconds. */
  async #check(): Promise<number> {
    const { context, leaderTerm, table } = this.#options
    if (this.#machines.revision === undefined) return 10
    const ready = readyIdsOf(this.#machines.values)
    const limits = deadlines(ready.length)
    const { probeMs, lostMs } = limits
    const unreliableForMs = this.#stallWatch.unreliableForMs(lostMs)
    if (unreliableForMs > 0) return unreliableForMs
    const nowMs = context.clock.monotonicMs()
    if (nowMs < this.#declareLostFromMs) return this.#declareLostFromMs - nowMs
    this.#silentAgentRecorder.check(this.#machines)
    // A machine that has announced a pause in its heartbeats (for a restart) is not late until the pause is over.
    const isLate = (id: MachineId): boolean =>
      (table.lastHeartbeatMs(id) ?? -Infinity) + probeMs <= nowMs &&
      table.silentUntilMs(id) <= nowMs
    const candidates = ready.filter(isLate).map((id) => this.#livenessOf(id))
    this.#probes.probe(new Set(candidates.map(({ id }) => id)))
    if (areManyLate(candidates, ready.length)) this.#manyLateAtMs = nowMs
    this.#siteStart.update(candidates, ready.length, nowMs)
    const decision = decideLost({
      nowMs,
      electedMs: leaderTerm.electedMs,
      deadlines: limits,
      machines: candidates,
      manyLateAtMs: this.#manyLateAtMs,
      lastArrivalMs: this.#siteStart.lastArrivalMs,
      readyCount: ready.length,
    })
    if (decision.postponed.length > 0) {
      context.log.warn('many machines look lost after an election; waiting for their heartbeats', {
        machines: decision.postponed.length,
      })
    }
    if (decision.lost.length > 0) {
      if (!(await this.#hasQuorum(lostMs))) return checkEveryMsMax
      // A machine that sent a heartbeat during the wait for the quorum is alive.
      const silent = decision.lost.filter((id) => (table.lastHeartbeatMs(id) ?? -Infinity) <= nowMs)
      await Promise.all(silent.map((id) => this.#declareLost(id, nowMs, lostMs)))
    }
    const { nextCheckMs } = decision
    const untilMs = nextCheckMs === undefined ? checkEveryMsMax : nextCheckMs - nowMs
    const longestMs = candidates.length === 0 ? checkEveryMsMax : checkWhileProbingMs
    return Math.max(1, Math.min(longestMs, untilMs))
  }

  #livenessOf(id: MachineId): MachineLiveness {
    const { table } = this.#options
    const lastHeartbeatMs = table.lastHeartbeatMs(id)
    const isProbeUnanswered = this.#probes.didRespond(id, lastHeartbeatMs) === false
    return {
      id,
      lastHeartbeatMs,
      silentUntilMs: Math.max(
        table.silentUntilMs(id),
        isProbeUnanswered ? 0 : this.#upgradeEndMs(id),
      ),
      isProbeUnanswered,
      pauseMs: this.#probes.pauseMs(id),
      agentSilenceMs: this.#probes.agentSilenceMs(id),
    }
  }

  /** The record of the upgrade gives its machine time, because a busy node may exit before it has announced its stop. */
  #upgradeEndMs(id: MachineId): number {
    const { leaderTerm, table } = this.#options
    if (!this.#upgrades().some((each) => findReplacingMachine(each) === id)) return 0
    return (table.lastHeartbeatMs(id) ?? leaderTerm.electedMs) + upgradeSilenceMs
  }

  /**
   * Whether a quorum still follows this leader. A partitioned leader misses the other machines' heartbeats
   * before it notices that it has lost its quorum. If it declared those machines lost, the write would wait in its
   * log and take effect when it becomes leader again.
   */
  async #hasQuorum(lostMs: number): Promise<boolean> {
    const { clock, store } = this.#options.context
    const startedMs = clock.monotonicMs()
    await store.member.barrier()
    assertStillLeading(this.#options.leaderTerm)
    const nowMs = clock.monotonicMs()
    if (nowMs - startedMs <= quorumConfirmMsMax) return true
    this.#declareLostFromMs = nowMs + lostMs
    return false
  }

  #upgrades(): Upgrades {
    const { store } = this.#options.context.store.member
    if (this.#knownUpgrades?.revision !== store.revision) {
      const outcome = store.range(upgrades.range)
      const items = outcome.kind === 'range' ? outcome.result.items : []
      const all = items.flatMap((item) => upgrades.read(item)?.value ?? [])
      this.#knownUpgrades = { revision: store.revision, all }
    }
    return this.#knownUpgrades.all
  }

  #maintenance(): Maintenance {
    const { store } = this.#options.context.store.member
    const reboot = store.get(reboots.key('current'))
    return {
      reboot: reboot && reboots.read(reboot)?.value,
      upgrades: this.#upgrades(),
    }
  }

  async #declareLost(id: MachineId, nowMs: number, lostMs: number): Promise<void> {
    const { context, leaderTerm, table } = this.#options
    const stored = this.#machines.get(id)
    if (stored === undefined || this.#declaringLost.has(id)) return
    const lastHeartbeatMs = table.lastHeartbeatMs(id)
    const liveness = this.#livenessOf(id)
    const sinceMs = silenceStartMs(liveness, leaderTerm.electedMs, lostMs)
    const silentMs = Math.round(nowMs - sinceMs)
    this.#declaringLost.add(id)
    try {
      const { power, ...machine } = stored.value
      // Report the machine as switched off only if its shutdown was already recorded. If it goes silent at an earlier
      // stage of a power-off, report it as lost.
      const isOff = power?.state === 'off'
      const record = afterLoss(isOff ? stored.value : machine, context.clock.wallMs())
      if (!isOff && table.hasAnnouncedShutdown(id)) record.hasShutDown = true
      const isReachable = this.#probes.didRespond(id, lastHeartbeatMs)
      const isRebooting = plannedAbsence(machine, this.#maintenance()) === 'rebooting'
      const loss = isRebooting ? rebootEvent(machine) : lostEvent(record, silentMs, isReachable)
      const event = isOff ? offEvent(machine) : loss
      const isCancelled = power?.state === 'draining' && power.cause === 'operator'
      const events = isCancelled ? [event, powerOffCancelledEvent(machine)] : [event]
      events.push(...flappingEvents(machine, record))
      const written = await context.store.transact({
        compare: [unchanged(stored.key, stored)],
        then: [
          machines.put(record, id),
          ...events.map((each) => putEvent(context, { ...each, machine: id })),
        ],
        otherwise: [],
        term: leaderTerm.term,
      })
      // Another write changed the record first: the machine has just registered, or was removed.
      if (!written.succeeded) return
      const { pauseMs, agentSilenceMs } = liveness
      const fields = { machine: id, silentMs, isReachable, pauseMs, agentSilenceMs }
      if (!isOff) context.log.warn('machine lost', fields)
      // Wait until the view shows the change. Until then, heartbeats would still be acknowledged.
      while ((this.#machines.revision ?? 0) < written.revision && !leaderTerm.signal.aborted) {
        await sleep(context.clock, 1, leaderTerm.signal)
      }
    } finally {
      this.#declaringLost.delete(id)
    }
  }
}

const readyIdsOf = memoize((all: readonly MachineRecord[]) =>
  all.filter(({ status }) => status === 'ready').map(({ id }) => machineId(id)),
)

const offEvent = ({ name }: MachineRecord): NewEvent => ({
  kind: 'machine.off',
  severity: 'info',
  message: `${name} is off, and is woken when units wait for it`,
})

const rebootEvent = ({ name }: MachineRecord): NewEvent => ({
  kind: 'machine.lost',
  severity: 'info',
  message: `${name} is away, because it reboots in its turn`,
})

const powerOffCancelledEvent = (machine: MachineRecord): NewEvent => ({
  kind: 'machine.power-off-failed',
  severity: 'warning',
  message:
    `the power-off of ${machine.name} is cancelled, because the machine was lost before it was empty. ` +
    `Next: when it is back, run "jangada machine power off ${shellSafeMachineName(machine)}" again`,
})

function flappingEvents(before: MachineRecord, after: MachineRecord): NewEvent[] {
  const condition = conditionOf(after, 'Flapping')
  if (condition === undefined || conditionOf(before, 'Flapping')) return []
  const message = `${after.name}: ${withRemedy(condition)}`
  return [{ kind: 'machine.condition', severity: 'warning', message }]
}

/** `isReachable`: whether the machine's kernel has answered a probe; undefined without a result. */
function lostEvent(
  { id, name, hasShutDown, drain }: MachineRecord,
  silentMs: number,
  isReachable: boolean | undefined,
): NewEvent {
  if (hasShutDown) {
    const severity = drain === undefined ? 'warning' : 'info'
    return { kind: 'machine.lost', severity, message: `${name} (${id}) has shut down` }
  }
  const probeText = isReachable ? agentHangsText : ', and its operating system does not answer'
  const message = `${name} (${id}) is lost: no heartbeat for ${silentMs} ms`
  return {
    kind: 'machine.lost',
    severity: 'alarm',
    message: isReachable === undefined ? message : message + probeText,
  }
}

const readAges = ({ ages }: ResponseOf<typeof heartbeatTableCall>): HeartbeatAge[] =>
  ages.map((each) => ({ ...each, machine: machineId(each.machine) }))
