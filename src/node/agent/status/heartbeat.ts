/**
 * Sends the agent's heartbeat every `agentHeartbeatMs` (`core/liveness/deadlines.ts`) to one voter. A second one, the *spare*,
 * takes over while the first is late, and always gets it too if the first is on this machine. The next voter replaces a spare that
 * acknowledges nothing, whether it is dead or has lost the leader.
 * Their rate does not depend on how long the answers take, and they carry no unit states (`report-loop.ts`).
 * The first heartbeat is sent as soon as the agent starts. It does not wait
 * for the engine or the store.
 */
import { Counts } from '../../../base/collections/counts.ts'
import { memoize } from '../../../base/collections/memoize.ts'
import { describeError, isJangadaError } from '../../../base/errors.ts'
import type { KnownMachines } from '../../cluster-state/known-machines.ts'
import type { MachineId } from '../../../base/ids.ts'
import { deadlines } from '../../../core/liveness/deadlines.ts'
import type { ReportedCondition } from '../../../core/records/schemas/machine.ts'
import { sleep, Sleeper, type Clock, untilTickMs } from '../../../ports/clock.ts'
import type { Log } from '../../../ports/log.ts'
import type { Metrics } from '../../../ports/metrics.ts'
import type { Heartbeat, AgentHeartbeatResponse } from '../../replica/heartbeat-messages.ts'

/** A member, identified by its machine. */
export interface HeartbeatTarget {
  readonly machine: MachineId
  /** A learner gets heartbeats only while the voters do not answer. It may have become a voter. */
  readonly isLearner?: boolean
}

/** Sends heartbeats to the voters. The code that creates the agent supplies this transport. */
export interface HeartbeatTransport {
  /** The known voters, in any order. */
  targets(): readonly HeartbeatTarget[]
  /** Rejects if the voter or its leader does not answer within `hungMs`, and sooner if one of them is dead. */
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
  /** The conditions of this machine; undefined until they have been measured. */
  readonly conditions: () => readonly ReportedCondition[] | undefined
  readonly bootId: () => Promise<string>
  /** The Raft member on this machine; 0 when there is none. */
  readonly memberId: () => number
  readonly machines: Pick<KnownMachines, 'readyCount'>
  /** Called when the leader does not consider this machine ready, so the agent must register it. */
  readonly onRegister: () => void
  /** Called when the leader reports that another machine with the same identity was already running. */
  readonly onDuplicateIdentity: () => void
  readonly onNewLeader: () => void
  /** The leader of `term` has answered through `voter`, whatever its verdict. */
  readonly onAnswered: (voter: MachineId, term: number) => void
  /** A heartbeat that was sent at `sentMs` has been acknowledged. */
  readonly onAcknowledged: (sentMs: number) => void
}

/** The spare gets a heartbeat this often, so that a failure of the first causes no storm of handshakes. */
const keepConnectedEveryMs = 10_000
/**
 * The limit on unanswered heartbeats per voter. At the limit, the voter gets no further heartbeat until a pending one
 * is answered or fails. That many are sent within the timeout, so a slow voter sees no gap.
 */
const unansweredMax = 16
/** The shortest time between two heartbeats, if a change causes an early one. */
const pauseMsMin = 20
/** The minimum timeout for the voters to acknowledge that the agent is stopping. */
export const stopNoticeTimeoutMsMin = 300
/**
 * Attempts per voter. Several are needed, because the first may use a connection that has just broken. The next attempt
 * opens a new connection.
 */
const announceStopAttempts = 3

/** All targets, in an order that differs between machines. The learners follow the voters, and this machine is last. */
export function spreadTargets(
  targets: readonly HeartbeatTarget[],
  ownMachine: string,
): readonly HeartbeatTarget[] {
  const others = sortByMachine(targets).filter(({ machine }) => machine !== ownMachine)
  const voters = others.filter(({ isLearner }) => !isLearner)
  const learners = others.filter(({ isLearner }) => isLearner)
  const start = voters.length === 0 ? 0 : Number.parseInt(ownMachine.slice(-8), 16) % voters.length
  const self = targets.filter(({ machine }) => machine === ownMachine)
  return [...voters.slice(start), ...voters.slice(0, start), ...learners, ...self]
}

const sortByMachine = memoize((targets: readonly HeartbeatTarget[]) =>
  targets.toSorted((a, b) => (a.machine < b.machine ? -1 : 1)),
)

export class HeartbeatLoop {
  readonly #options: HeartbeatLoopOptions
  #spare: MachineId | undefined
  /** When the spare last got a heartbeat. */
  #spareUsedMs = -Infinity
  /** Since when the spare has got every heartbeat, and acknowledged none. */
  #spareSilentSinceMs = Infinity
  readonly #unanswered = new Counts<MachineId>()
  /** For each voter, when it last answered. One whose answers are slow but steady is not late. */
  readonly #answeredMs = new Map<MachineId, number>()
  /** The highest term in any response. Responses with a lower term come from deposed leaders. */
  #term = 0
  /** How long the last answer took. */
  #roundTripMs = 0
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
      void this.#sendAll(this.#chooseTargets(), {})
      const { agentHeartbeatMs } = deadlines(machines.readyCount)
      const isWoken = await this.#sleeper.sleep(untilTickMs(clock, agentHeartbeatMs))
      if (!isWoken) continue
      await sleep(clock, Math.max(0, sentMs + pauseMsMin - clock.monotonicMs()), signal)
    }
  }

  /** Sends the next heartbeat soon, because the machine's conditions or its record have changed. */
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

  /** After this time without an answer, a voter is late. */
  get #lateMs(): number {
    const { agentHeartbeatMs, hungMs } = deadlines(this.#options.machines.readyCount)
    const marginMs = Math.max(agentHeartbeatMs / 2, this.#roundTripMs)
    // A slow cluster gets more time, but the spare must still take over before the machine is lost.
    return Math.min(agentHeartbeatMs + marginMs, hungMs / 2)
  }

  #chooseTargets(): readonly HeartbeatTarget[] {
    const { transport, machineId, clock } = this.#options
    const all = spreadTargets(transport.targets(), machineId)
    const ownVoter = all.find(({ machine, isLearner }) => machine === machineId && !isLearner)
    const first = ownVoter ?? all[0]
    if (first === undefined) return []
    const nowMs = clock.monotonicMs()
    const answeredMs = this.#answeredMs.get(first.machine) ?? -Infinity
    const isFirstLate = nowMs - answeredMs > this.#lateMs

    const others = all.filter(({ machine }) => machine !== first.machine)
    const at = others.findIndex(
      ({ machine, isLearner }) => machine === this.#spare && (isFirstLate || !isLearner),
    )
    const isReplaced = at < 0 || nowMs - this.#spareSilentSinceMs > this.#lateMs
    const spare = others[isReplaced ? (at + 1) % others.length : at]
    if (spare === undefined) return all

    const needsSpare =
      first.machine === machineId || isFirstLate || nowMs - this.#spareUsedMs > keepConnectedEveryMs
    if (isReplaced || !needsSpare) this.#spareSilentSinceMs = Infinity
    if (!needsSpare) return [first]
    this.#spare = spare.machine
    this.#spareUsedMs = nowMs
    this.#spareSilentSinceMs = Math.min(this.#spareSilentSinceMs, nowMs)
    // Another heartbeat would only queue behind those that the first voter has not answered.
    const isFirstStuck =
      isFirstLate && first.machine !== machineId && this.#unanswered.has(first.machine)
    return isFirstStuck ? [spare] : [first, spare]
  }

  /** Sends one heartbeat to each target. Resolves with true when all of them received it. */
  async #sendAll(targets: readonly HeartbeatTarget[], extra: Partial<Heartbeat>): Promise<boolean> {
    const { clock, memberId } = this.#options
    const conditions = this.#options.conditions()
    this.#sequence += 1
    const heartbeat: Heartbeat = {
      position: { run: this.#options.processId, sequence: this.#sequence },
      bootId: this.#bootId ?? '',
      memberId: memberId(),
      silentForMs: 0,
      ...(conditions === undefined ? {} : { conditions: [...conditions] }),
      wallMs: clock.wallMs(),
      ...extra,
    }
    const received = await Promise.all(targets.map((target) => this.#send(target, heartbeat)))
    return received.every(Boolean)
  }

  async #send(target: HeartbeatTarget, heartbeat: Heartbeat): Promise<boolean> {
    const { transport, clock, log, metrics } = this.#options
    const { machine } = target
    // A stop is announced even to a voter with many unanswered heartbeats: no later heartbeat will carry it.
    if (this.#unanswered.get(machine) >= unansweredMax && !heartbeat.agentStops) return false
    this.#unanswered.increment(machine)
    const sentMs = clock.monotonicMs()
    try {
      this.#handleResponse(machine, await transport.send(target, heartbeat), sentMs)
      if (machine === this.#spare) this.#spareSilentSinceMs = Infinity
      this.#answeredMs.set(machine, clock.monotonicMs())
      this.#roundTripMs = clock.monotonicMs() - sentMs
      metrics.observe('jangada_heartbeat_duration_seconds', this.#roundTripMs)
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
      if (!isReceived && machine === this.#spare) {
        this.#spareSilentSinceMs = -Infinity
        this.#spareUsedMs = -Infinity
      }
      return isReceived
    } finally {
      this.#unanswered.decrement(machine)
    }
  }

  #handleResponse(voter: MachineId, response: AgentHeartbeatResponse, sentMs: number): void {
    const { onAnswered, onRegister, onAcknowledged } = this.#options
    if (response.term < this.#term) return
    if (response.term > this.#term) {
      this.#term = response.term
      this.#options.onNewLeader()
    }
    if (response.isDuplicateIdentity === true) {
      this.#options.onDuplicateIdentity()
      return
    }
    onAnswered(voter, response.term)
    if (response.verdict === 'register') {
      onRegister()
      return
    }
    this.#lastAckedSentAtMs = Math.max(this.#lastAckedSentAtMs ?? -Infinity, sentMs)
    onAcknowledged(sentMs)
  }
}
