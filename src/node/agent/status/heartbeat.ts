/**
 * Sends the agent's heartbeat every `agentHeartbeatMs` (`core/liveness/deadlines.ts`) to one voter. A second one, the *spare*,
 * gets it too while the first is late, and always if the first is on this machine. The next voter replaces a spare that
 * acknowledges nothing, whether it is dead or has lost the leader.
 * The first heartbeat is sent as soon as the agent starts. It does not wait
 * for the engine or the store.
 */
import { memoize } from '../../../base/collections/memoize.ts'
import { fnv1a } from '../../../base/encoding/fnv.ts'
import { describeError, isJangadaError } from '../../../base/errors.ts'
import type { KnownMachines } from '../../cluster-state/known-machines.ts'
import type { MachineId } from '../../../base/ids.ts'
import { deadlines } from '../../../core/liveness/deadlines.ts'
import type { ReportedCondition } from '../../../core/records/schemas/machine.ts'
import { sleep, Sleeper, type Clock, untilTickMs } from '../../../ports/clock.ts'
import type { Log } from '../../../ports/log.ts'
import type { Metrics } from '../../../ports/metrics.ts'
import type { Heartbeat, AgentHeartbeatResponse } from '../../replica/heartbeat-messages.ts'
import type { Reports } from './reports.ts'

/** A voter, identified by its machine. */
export interface HeartbeatTarget {
  readonly machine: MachineId
}

/** Sends heartbeats to the voters. The code that creates the agent supplies this transport. */
export interface HeartbeatTransport {
  /** The known voters, in any order. */
  targets(): readonly HeartbeatTarget[]
  /** Rejects within about a second when the voter or its leader does not answer. */
  send(target: HeartbeatTarget, heartbeat: Heartbeat): Promise<AgentHeartbeatResponse>
}

export interface HeartbeatLoopOptions {
  readonly machineId: MachineId
  /** A unique id of this agent process. */
  readonly processId: string
  readonly clock: Clock
  readonly log: Log
  readonly metrics: Metrics
  readonly transport: HeartbeatTransport
  readonly reports: Reports
  /** The conditions of this machine; undefined until they have been measured. */
  readonly conditions: () => readonly ReportedCondition[] | undefined
  readonly bootId: () => Promise<string>
  /** The Raft member on this machine; 0 when there is none. */
  readonly memberId: () => number
  readonly machines: Pick<KnownMachines, 'readyCount'>
  /** Whether units stop at the fencing deadline. */
  readonly isGuarding: () => boolean
  /** Called when the leader does not consider this machine ready, so the agent must register it. */
  readonly onRegister: () => void
  /** Called when the leader reports that another machine with the same identity was already running. */
  readonly onDuplicateIdentity: () => void
  readonly onNewLeader: () => void
  /** A heartbeat that was sent at `sentMs` has been acknowledged. */
  readonly onAcknowledged: (sentMs: number) => void
}

/** The spare gets a heartbeat this often, so that a failure of the first causes no storm of handshakes. */
const keepConnectedEveryMs = 10_000
/** After an election, the agents spread their reports over this time for each machine of the cluster. */
const resendMsPerMachine = 10
/**
 * The limit on unanswered heartbeats per voter. At the limit, the voter gets no further heartbeat until a pending one
 * is answered or fails.
 */
const unansweredMax = { usual: 4, nearFencing: 12 }
/**
 * A change triggers an early heartbeat, but at least this long must pass after the previous heartbeat. So the first
 * change is sent at once, and the changes that follow it are batched. A large cluster batches more.
 */
const combineChangesMs = (machines: number): number =>
  Math.min(Math.max(20, machines / 2), deadlines(machines).agentHeartbeatMs)
/** The minimum timeout for the voters to acknowledge that the agent is stopping. */
export const stopNoticeTimeoutMsMin = 300
/**
 * Attempts per voter. Several are needed, because the first may use a connection that has just broken. The next attempt
 * opens a new connection.
 */
const announceStopAttempts = 3

/** All targets, in an order that differs between machines. The one on this machine is last. */
export function spreadTargets(
  targets: readonly HeartbeatTarget[],
  ownMachine: string,
): readonly HeartbeatTarget[] {
  const others = sortByMachine(targets).filter(({ machine }) => machine !== ownMachine)
  const start = others.length === 0 ? 0 : Number.parseInt(ownMachine.slice(-8), 16) % others.length
  const self = targets.filter(({ machine }) => machine === ownMachine)
  return [...others.slice(start), ...others.slice(0, start), ...self]
}

const sortByMachine = memoize((targets: readonly HeartbeatTarget[]) =>
  targets.toSorted((a, b) => (a.machine < b.machine ? -1 : 1)),
)

export class HeartbeatLoop {
  readonly #options: HeartbeatLoopOptions
  #spare: MachineId | undefined
  /** Since when the spare has got every heartbeat, and acknowledged none. */
  #spareSilentSinceMs = Infinity
  readonly #unanswered = new Map<MachineId, number>()
  /** For each voter, when the last heartbeat that it has acknowledged was sent. */
  readonly #answeredSentMs = new Map<MachineId, number>()
  /** The highest term in any response. Responses with a lower term come from deposed leaders. */
  #term = 0
  #bootId: string | undefined
  #lastAckedSentAtMs: number | undefined
  /** Implements the pause between two heartbeats. Undefined until the loop runs. */
  #sleeper: Sleeper | undefined
  #isStopping = false
  #sequence = 0

  constructor(options: HeartbeatLoopOptions) {
    this.#options = options
  }

  /**
   * When the last acknowledged heartbeat was *sent*, on the monotonic clock. The fencer's deadline counts
   * from this time.
   */
  get lastAckedSentAtMs(): number | undefined {
    return this.#lastAckedSentAtMs
  }

  /** Runs until `signal` aborts. Never rejects. */
  async run(signal: AbortSignal): Promise<void> {
    const { clock, machines } = this.#options
    this.#bootId = await this.#options.bootId()
    this.#sleeper = new Sleeper(clock, signal)
    while (!signal.aborted && !this.#isStopping) {
      const sentMs = clock.monotonicMs()
      void this.#sendAll(this.#targets(), {})
      const { agentHeartbeatMs } = deadlines(machines.readyCount)
      const everyMs = this.#isNearFencing ? agentHeartbeatMs / 4 : agentHeartbeatMs
      const isWoken = await this.#sleeper.sleep(untilTickMs(clock, everyMs))
      if (!isWoken) continue
      await sleep(
        clock,
        Math.max(0, sentMs + combineChangesMs(machines.readyCount) - clock.monotonicMs()),
        signal,
      )
    }
  }

  /** Sends the next heartbeat soon, because there is a change to report. */
  sendSoon(): void {
    this.#sleeper?.wake()
  }

  /**
   * Tells the voters on all other machines that this agent is stopping, and how long it will be silent. A `silentForMs`
   * of 0 means that the machine is shutting down, so the voters do not wait for it to return. All voters are told,
   * because any of them may become the leader before the agent is back. Resolves once all have acknowledged the
   * message, or after `timeoutMs`.
   */
  async announceStop(silentForMs: number, timeoutMs: number): Promise<void> {
    const { transport, machineId, clock } = this.#options
    // Send no further heartbeat: it would revoke the announcement.
    this.#isStopping = true
    const others = transport.targets().filter(({ machine }) => machine !== machineId)
    // Send the announcement even to a voter with many unanswered heartbeats: no later heartbeat will carry it.
    this.#unanswered.clear()
    const stopWaiting = new AbortController()
    // Each voter has its own attempts, so a voter that answers late does not delay the messages to the
    // others.
    const announce = async (target: HeartbeatTarget): Promise<void> => {
      for (
        let attempt = 0;
        attempt < announceStopAttempts && !stopWaiting.signal.aborted;
        attempt += 1
      ) {
        if (await this.#sendAll([target], { silentForMs, agentStops: true })) return
      }
    }
    await Promise.race([
      Promise.all(others.map(announce)),
      sleep(clock, timeoutMs, stopWaiting.signal),
    ])
    stopWaiting.abort()
  }

  /** Just before units are fenced, all voters get frequent heartbeats, so that any contact with a leader saves them. */
  get #isNearFencing(): boolean {
    const { machines, clock, isGuarding } = this.#options
    const { fenceMs } = deadlines(machines.readyCount)
    const ageMs = clock.monotonicMs() - (this.#lastAckedSentAtMs ?? -Infinity)
    return ageMs > 0.6 * fenceMs && ageMs < fenceMs && isGuarding()
  }

  #targets(): readonly HeartbeatTarget[] {
    const { transport, machineId, machines, clock } = this.#options
    const all = spreadTargets(transport.targets(), machineId)
    const first = all.find(({ machine }) => machine === machineId) ?? all[0]
    const others = all.filter(({ machine }) => machine !== first?.machine)
    const nowMs = clock.monotonicMs()
    const lateMs = 1.9 * deadlines(machines.readyCount).agentHeartbeatMs
    const at = others.findIndex(({ machine }) => machine === this.#spare)
    const isReplaced = at < 0 || nowMs - this.#spareSilentSinceMs > lateMs
    const spare = others[isReplaced ? (at + 1) % others.length : at]
    if (first === undefined || spare === undefined || this.#isNearFencing) return all
    const ageMs = (machine: MachineId): number =>
      nowMs - (this.#answeredSentMs.get(machine) ?? -Infinity)
    const needsSpare =
      first.machine === machineId ||
      ageMs(first.machine) > lateMs ||
      ageMs(this.#spare ?? spare.machine) > keepConnectedEveryMs
    if (isReplaced || !needsSpare) this.#spareSilentSinceMs = Infinity
    if (!needsSpare) return [first]
    this.#spare = spare.machine
    this.#spareSilentSinceMs = Math.min(this.#spareSilentSinceMs, nowMs)
    return [first, spare]
  }

  /** Sends one heartbeat to each target. Resolves with true when all of them received it. */
  async #sendAll(targets: readonly HeartbeatTarget[], extra: Partial<Heartbeat>): Promise<boolean> {
    const { clock, reports, memberId } = this.#options
    const conditions = this.#options.conditions()
    const { reports: dueReports, versions } = reports.reportsToSend(
      clock.monotonicMs(),
      this.#options.machines.readyCount,
    )
    this.#sequence += 1
    const heartbeat: Heartbeat = {
      position: { run: this.#options.processId, sequence: this.#sequence },
      bootId: this.#bootId ?? '',
      memberId: memberId(),
      silentForMs: 0,
      reports: [...dueReports],
      ...(conditions === undefined ? {} : { conditions: [...conditions] }),
      wallMs: clock.wallMs(),
      ...extra,
    }
    const received = await Promise.all(
      targets.map((target) => this.#send(target, heartbeat, versions)),
    )
    return received.every(Boolean)
  }

  async #send(
    target: HeartbeatTarget,
    heartbeat: Heartbeat,
    versions: ReadonlyMap<string, number>,
  ): Promise<boolean> {
    const { transport, clock, log, metrics } = this.#options
    const { machine } = target
    const unanswered = this.#unanswered.get(machine) ?? 0
    if (unanswered >= unansweredMax[this.#isNearFencing ? 'nearFencing' : 'usual']) return false
    this.#unanswered.set(machine, unanswered + 1)
    const sentMs = clock.monotonicMs()
    try {
      this.#handleResponse(await transport.send(target, heartbeat), versions, sentMs)
      if (machine === this.#spare) this.#spareSilentSinceMs = Infinity
      this.#answeredSentMs.set(machine, sentMs)
      metrics.observe('jangada_heartbeat_duration_seconds', clock.monotonicMs() - sentMs)
      return true
    } catch (error) {
      metrics.count('jangada_heartbeat_failures_total')
      log.debug('a voter did not acknowledge a heartbeat', {
        voter: machine,
        cause: describeError(error),
      })
      // A voter that does not know of a leader has still received the heartbeat.
      const isReceived =
        isJangadaError(error, 'JGD_NOT_LEADER') || isJangadaError(error, 'JGD_NO_QUORUM')
      if (!isReceived && machine === this.#spare) this.#spareSilentSinceMs = -Infinity
      return isReceived
    } finally {
      const stillUnanswered = (this.#unanswered.get(machine) ?? 1) - 1
      if (stillUnanswered > 0) this.#unanswered.set(machine, stillUnanswered)
      else this.#unanswered.delete(machine)
    }
  }

  #handleResponse(
    response: AgentHeartbeatResponse,
    versions: ReadonlyMap<string, number>,
    sentMs: number,
  ): void {
    const { reports, clock, machineId, machines, onRegister, onAcknowledged } = this.#options
    if (response.term < this.#term) return
    if (response.term > this.#term) {
      this.#term = response.term
      // The new leader has received only the reports in this heartbeat, so send all others again.
      const turn = fnv1a(machineId) % Math.max(1, machines.readyCount)
      reports.resendAllAfter(turn * resendMsPerMachine, clock.monotonicMs(), machines.readyCount)
      this.#options.onNewLeader()
    }
    if (response.isDuplicateIdentity === true) {
      this.#options.onDuplicateIdentity()
      return
    }
    reports.markAcknowledged(versions)
    if (response.verdict === 'register') {
      onRegister()
      return
    }
    this.#lastAckedSentAtMs = Math.max(this.#lastAckedSentAtMs ?? -Infinity, sentMs)
    onAcknowledged(sentMs)
  }
}
