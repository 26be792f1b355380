/**
 * Relays heartbeats on a voter. The relay receives heartbeats from agents and keeps a table of them. It forwards them
 * to the leader in one message (a *frame*) every 50 ms, and returns the leader's verdicts (`ok`, or `register` again)
 * to the agents. An urgent heartbeat is forwarded at once, unless another was within the last 50 ms. It comes
 * after a gap in the acknowledgements, when a fencing deadline may be near.
 *
 * The machines of a frame share its fate, so no heartbeat may be able to fail it. `acceptHeartbeat` bounds each
 * heartbeat, each machine has its own limit of unanswered heartbeats, and a full frame is sent early.
 */
import { Counts } from '../../base/collections/counts.ts'
import { setNewest } from '../../base/collections/set-newest.ts'
import { describeError, JangadaError } from '../../base/errors.ts'
import { isMachineId, type MachineId, noMember } from '../../base/ids.ts'
import { type Deadlines, deadlines, fencingWaitMs } from '../../core/liveness/deadlines.ts'
import {
  trackedMachinesMax,
  type HeartbeatAge,
  HeartbeatTable,
} from '../../core/liveness/heartbeat-table.ts'
import { BootIdentities } from '../../core/liveness/boot-identities.ts'
import { placements } from '../../core/records/keyspace.ts'
import type { Clock, Timer } from '../../ports/clock.ts'
import type { Log } from '../../ports/log.ts'
import type { PeerIdentity } from '../../ports/network/streams.ts'
import { handle, type Handler } from '../wire/handlers.ts'
import type { PeerConnections } from '../wire/peer-connections.ts'
import type { MemberStore } from './store/member-store.ts'
import {
  type AgentHeartbeatResponse,
  checkRelay,
  type Heartbeat,
  heartbeatCall,
  heartbeatStatus,
  heartbeatTableCall,
  maxHeartbeatsPerRelay,
  probeMachinesCall,
  type RelayedHeartbeat,
  relayHeartbeatsCall,
  type RelayResponse,
  toBootIdentity,
} from './heartbeat-messages.ts'
import { notLeaderError } from './errors.ts'
import { HeartbeatDecoder } from './repeated-heartbeats.ts'

const relayIntervalMs = 50
/** `ages` leaves out heartbeats older than this, because they do not show whether a machine is alive. */
const tableWindowMs = 60_000
/**
 * The grace period before a machine counts as lost after its agent has exited unannounced. It is long enough for an
 * agent to restart on a busy machine. The machine's containers keep running meanwhile.
 */
const crashSilenceMs = 10_000

/** A machine that has crashed and rebooted looks like its own copy. Its fenced units wait at most this long. */
const rebootWaitMsMax = 60_000

/** An agent's spare voter gets a heartbeat about every 10 s. A connection that has had none for this long is merely unused. */
const spareSilenceMsMax = 20_000
/**
 * The maximum number of one machine's heartbeats that wait for the leader's verdict. Further ones are refused. An agent
 * has at most 16, and a few more while it restarts.
 */
const unansweredPerMachineMax = 24
/** A frame is sent at once when it has this many conditions, each of up to a few kilobytes. */
const frameConditionsMax = 512

/** The leader's part: see `leader/liveness/liveness.ts`. */
export type LeaderHeartbeatHandler = (
  heartbeats: readonly RelayedHeartbeat[],
) => Promise<RelayResponse>

interface PendingHeartbeat {
  readonly machine: MachineId
  readonly receivedAtMs: number
  readonly from: string | undefined
  readonly heartbeat: Heartbeat
  readonly isUrgent: boolean
  readonly resolve: (response: AgentHeartbeatResponse) => void
  readonly reject: (error: Error) => void
}

interface LastHeartbeat {
  readonly heartbeat: Heartbeat
  readonly atMs: number
  /** When this voter last passed on the verdict `ok`. */
  okAtMs: number
  /** The peer of the connection that carried the heartbeat; undefined for the agent on this machine. */
  readonly peer: PeerIdentity | undefined
}

export interface HeartbeatRelayOptions {
  readonly store: () => MemberStore | undefined
  readonly connections: PeerConnections
  readonly clock: Clock
  readonly log: Log
  readonly machines: { readonly readyCount: number; readonly items: { readonly size: number } }
  /** Called when another voter reports that `machine` reached it from `address`. */
  readonly onAddressSeen: (machine: string, address: string) => void
  /** Undefined while this member does not lead. */
  readonly handleAsLeader: () => LeaderHeartbeatHandler | undefined
}

export class HeartbeatRelay {
  readonly table = new HeartbeatTable()
  readonly bootIdentities: BootIdentities
  readonly #options: HeartbeatRelayOptions
  readonly #decoder = new HeartbeatDecoder()
  /** The next frame. */
  #waiting: PendingHeartbeat[] = []
  /** Invariant: the number of conditions in `#waiting`. */
  #waitingConditions = 0
  /** The number of each machine's heartbeats without a verdict. Invariant: at most `unansweredPerMachineMax`. */
  readonly #unanswered = new Counts<MachineId>()
  /** The last heartbeat of each agent that has not announced its stop. */
  readonly #lastHeartbeats = new Map<MachineId, LastHeartbeat>()
  /** The timer for the next frame. Invariant: it is defined if and only if heartbeats are waiting. */
  #next: { readonly timer: Timer; readonly dueMs: number } | undefined
  /** When the last frame with an urgent heartbeat was sent. */
  #urgentRelayedMs = -Infinity

  constructor(options: HeartbeatRelayOptions) {
    this.#options = options
    this.bootIdentities = new BootIdentities((machine) => this.#fencedAfterMs(machine))
  }

  /** How long after its last heartbeat a kernel may still run a unit with `Fencing=stop`. */
  #fencedAfterMs(machine: MachineId): number {
    const { machines, store } = this.#options
    // Lost machines count too: one that is cut off still has the deadline of the whole cluster.
    const limits = deadlines(machines.items.size)
    const outcome = store()?.member.store.range(placements.under(machine))
    const items = outcome?.kind === 'range' ? outcome.result.items : []
    const fences = items.flatMap((item) => placements.read(item)?.value.fence ?? [])
    const waitsMs = [{ timeoutMs: 0, graceMs: 0 }, ...fences].map((each) =>
      fencingWaitMs(limits, each),
    )
    return Math.min(rebootWaitMsMax, Math.max(...waitsMs))
  }

  get deadlines(): Deadlines {
    return deadlines(this.#options.machines.readyCount)
  }

  handlers(): readonly Handler[] {
    return [
      handle(heartbeatCall, (body, { peer }) => this.receive(peer.machineId, body, peer)),
      handle(relayHeartbeatsCall, (body) => this.#receiveRelayed(checkRelay(body).heartbeats)),
      handle(heartbeatTableCall, () => ({ ages: this.ages() })),
      handle(probeMachinesCall, ({ machines }) => this.#probe(machines)),
    ]
  }

  /**
   * Receives a heartbeat directly from an agent. `machine` is the identity in the agent's certificate. Rejects with
   * JGD_BAD_REQUEST, with JGD_OVERLOADED, or with the error of the leader.
   */
  async receive(
    machine: string,
    body: unknown,
    peer?: PeerIdentity,
  ): Promise<AgentHeartbeatResponse> {
    if (this.#options.store() === undefined) throw notMemberError()
    if (!isMachineId(machine) || this.#unanswered.get(machine) >= unansweredPerMachineMax)
      throw new JangadaError('JGD_OVERLOADED', 'too many heartbeats of this machine are waiting')
    this.#unanswered.increment(machine)
    try {
      return await this.#addToFrame(machine, body, peer)
    } finally {
      this.#unanswered.decrement(machine)
    }
  }

  #addToFrame(
    machine: MachineId,
    body: unknown,
    peer: PeerIdentity | undefined,
  ): Promise<AgentHeartbeatResponse> {
    const { clock } = this.#options
    const heartbeat = this.#decoder.accept(peer ?? this, body)
    const receivedAtMs = clock.monotonicMs()
    const from = peer?.remoteAddress
    this.table.record(machine, receivedAtMs, heartbeatStatus(heartbeat, receivedAtMs))
    const { okAtMs = -Infinity } = this.#lastHeartbeats.get(machine) ?? {}
    this.#rememberLast(machine, { heartbeat, atMs: receivedAtMs, okAtMs, peer })
    this.bootIdentities.check(machine, toBootIdentity(heartbeat, receivedAtMs, from))
    const isUrgent = receivedAtMs - okAtMs > this.deadlines.lostMs
    const intervalStartMs = isUrgent ? this.#urgentRelayedMs : receivedAtMs
    this.#scheduleRelay(intervalStartMs + relayIntervalMs)
    return new Promise((resolve, reject) => {
      this.#waiting.push({ machine, receivedAtMs, from, heartbeat, isUrgent, resolve, reject })
      this.#waitingConditions += heartbeat.conditions?.length ?? 0
      const isFull = this.#waiting.length >= maxHeartbeatsPerRelay
      if (isFull || this.#waitingConditions >= frameConditionsMax) void this.#relay()
    })
  }

  /**
   * Call this when a machine closes the connection that carried its agent's heartbeats. The machine is then
   * alive, because a machine that loses power closes no connection. If the agent did not announce its stop,
   * this voter announces a pause in the heartbeats on the agent's behalf, so that no unit is moved while the agent
   * restarts. If the agent is still alive, its next heartbeat cancels the pause.
   */
  onConnectionEnd(peer: PeerIdentity): void {
    const { machineId: machine } = peer
    const last = isMachineId(machine) ? this.#lastHeartbeats.get(machine) : undefined
    // Ignore connections that carried no heartbeats, such as the leader's address checks.
    if (!isMachineId(machine) || last?.peer !== peer) return
    this.#lastHeartbeats.delete(machine)
    const { clock, log } = this.#options
    if (clock.monotonicMs() - last.atMs > spareSilenceMsMax) return
    log.info(
      'an agent ended unexpectedly; its machine does not count as lost until the agent has had time to restart',
      { machine },
    )
    const { run, sequence } = last.heartbeat.position
    const position = { run, sequence: sequence + 1 }
    // The measurements are old. The leader would conclude that the machine's clock is behind. And a connection may end
    // only after a reboot, which has ended the conditions.
    const { wallMs: _wallMs, conditions: _conditions, ...heartbeat } = last.heartbeat
    const stopNotice = { ...heartbeat, position, silentForMs: crashSilenceMs }
    // The verdict is not used.
    this.receive(machine, stopNotice).catch(() => undefined)
  }

  #rememberLast(machine: MachineId, last: LastHeartbeat): void {
    const { heartbeat } = last
    if (heartbeat.agentStops === true) this.#lastHeartbeats.delete(machine)
    else setNewest(this.#lastHeartbeats, machine, last, trackedMachinesMax)
  }

  ages(): HeartbeatAge[] {
    return this.table.ages(this.#options.clock.monotonicMs(), tableWindowMs)
  }

  /** Returns the subset of `machines` whose kernels respond to a probe from this machine. */
  async #probe(machines: readonly string[]): Promise<{ readonly machines: readonly string[] }> {
    const { connections } = this.#options
    const responses = await Promise.all(machines.map((machine) => connections.probeKernel(machine)))
    return { machines: machines.filter((_, at) => responses[at] === true) }
  }

  /** Schedules the next frame for `dueMs`, unless it is already scheduled earlier. */
  #scheduleRelay(dueMs: number): void {
    if (this.#next !== undefined && this.#next.dueMs <= dueMs) return
    const { clock } = this.#options
    this.#next?.timer.cancel()
    const timer = clock.after(Math.max(0, dueMs - clock.monotonicMs()), () => void this.#relay())
    this.#next = { timer, dueMs }
  }

  async #relay(): Promise<void> {
    const waiting = this.#waiting
    this.#waiting = []
    this.#waitingConditions = 0
    this.#next?.timer.cancel()
    this.#next = undefined
    const nowMs = this.#options.clock.monotonicMs()
    if (waiting.some(({ isUrgent }) => isUrgent)) this.#urgentRelayedMs = nowMs
    const heartbeats = waiting.map(({ machine, receivedAtMs, from, heartbeat }) => ({
      machine,
      ageMs: nowMs - receivedAtMs,
      ...(from === undefined ? {} : { from }),
      heartbeat,
    }))
    try {
      const { term, verdicts, duplicates = [] } = await this.#sendToLeader(heartbeats)
      const learners = this.#options.store()?.member.learners.ids ?? []
      waiting.forEach(({ machine, resolve, reject }, at) => {
        const verdict = verdicts[at]
        const last = this.#lastHeartbeats.get(machine)
        if (verdict === 'ok' && last !== undefined) last.okAtMs = nowMs
        if (verdict === undefined)
          reject(new JangadaError('JGD_INTERNAL', 'the leader did not answer this heartbeat'))
        else
          resolve({
            term,
            verdict,
            ...(learners.length > 0 && { learners }),
            ...(duplicates.includes(at) && { isDuplicateIdentity: true as const }),
          })
      })
    } catch (error) {
      this.#options.log.debug('cannot relay heartbeats to the leader', {
        cause: describeError(error),
      })
      for (const { reject } of waiting) {
        reject(error instanceof Error ? error : new Error(String(error)))
      }
    }
  }

  async #sendToLeader(heartbeats: readonly RelayedHeartbeat[]): Promise<RelayResponse> {
    const store = this.#options.store()
    if (store === undefined) throw notMemberError()
    const { leader, role } = store.member.leadership
    if (role === 'leader') return this.#handleAsLeader(heartbeats)
    const machine = leader === noMember ? undefined : store.cachedMachineOfLeader(leader)
    if (machine === undefined) throw new JangadaError('JGD_NOT_LEADER', 'no leader is known')
    const calls = await this.#options.connections.callStreamTo(machine)
    return calls.call(relayHeartbeatsCall, { heartbeats }, this.deadlines.hungMs)
  }

  #receiveRelayed(heartbeats: readonly RelayedHeartbeat[]): Promise<RelayResponse> {
    for (const { machine, from } of heartbeats) {
      if (from !== undefined) this.#options.onAddressSeen(machine, from)
    }
    return this.#handleAsLeader(heartbeats)
  }

  #handleAsLeader(heartbeats: readonly RelayedHeartbeat[]): Promise<RelayResponse> {
    const handleHeartbeats = this.#options.handleAsLeader()
    if (handleHeartbeats === undefined) {
      return Promise.reject(notLeaderError())
    }
    return handleHeartbeats(heartbeats)
  }
}

const notMemberError = (): JangadaError =>
  new JangadaError('JGD_UNREACHABLE', 'this machine is not a member; send heartbeats to voters')
