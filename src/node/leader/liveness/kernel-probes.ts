/**
 * Distinguishes a slow machine from a dead one. While a machine's heartbeats are missing, this leader opens TCP
 * connections to it, and asks two more voters to do so if it gets no response. A running kernel responds no matter how
 * busy the machine is. A machine without power or network does not.
 */
import { describeError } from '../../../base/errors.ts'
import { type MachineId, machineId } from '../../../base/ids.ts'
import type { HeartbeatTable } from '../../../core/liveness/heartbeat-table.ts'
import type { BootIdentities } from '../../../core/liveness/boot-identities.ts'
import { PastSilences } from '../../../core/liveness/past-silences.ts'
import { sleep } from '../../../ports/clock.ts'
import { maxProbedMachines, probeMachinesCall } from '../../replica/heartbeat-messages.ts'
import type { PeerConnections } from '../../wire/peer-connections.ts'
import type { ControllerContext, LeaderTerm } from '../context.ts'

/**
 * The number of voters that probe in addition to the leader. Without them, a partition between the leader and a
 * machine would look like a power failure.
 */
const probingVotersMax = 2

/**
 * Machines that respond are probed again at this rate, all together. If many are merely late, the voters are probably
 * overloaded, and probes must not make that worse.
 */
const repeatsPerSecond = 50
/** Nor is such a machine probed more often than it would have sent a heartbeat. */
const repeatMsMin = 250

/** The voters are asked only if the leader's own probes have not succeeded within this time. */
const headStartMs = 10

/** A machine that is silent for longer than this counts as switched off or disconnected, not as paused. */
const pauseMsMax = 600_000

export interface KernelProbesOptions {
  readonly context: ControllerContext
  readonly leaderTerm: LeaderTerm
  readonly connections: PeerConnections
  readonly table: HeartbeatTable
  readonly bootIdentities: BootIdentities
}

interface Probe {
  readonly beganMs: number
  /**
   * Whether the kernel responded to this leader or to any of the probing voters. Undefined when the silence
   * proves nothing, because this leader has never reached the machine.
   */
  readonly responded: boolean | undefined
  /**
   * The time of the machine's last heartbeat before the probe, and the boot id of its kernel at that time.
   */
  readonly lastHeartbeatMs: number | undefined
  readonly bootId: string | undefined
}

/** Invariant: only one round of probes runs at a time, with at most `maxProbedMachines` machines. */
export class KernelProbes {
  readonly #options: KernelProbesOptions
  /** The last finished probe of each machine that has sent no heartbeat since. */
  readonly #probes = new Map<MachineId, Probe>()
  readonly #pauses = new PastSilences()
  readonly #agentSilences = new PastSilences()
  #isProbing = false

  constructor(options: KernelProbesOptions) {
    this.#options = options
  }

  /**
   * Starts the next round of probes, unless one is running. `silent` must contain all machines whose heartbeats are
   * missing.
   */
  probe(silent: ReadonlySet<MachineId>): void {
    for (const [machine, probe] of this.#probes) this.#recordSilence(machine, probe)
    if (this.#isProbing || silent.size === 0) return
    // Machines that were probed longest ago come first.
    const beganMs = (machine: MachineId): number => this.#probes.get(machine)?.beganMs ?? -Infinity
    const repeatMs = Math.max(repeatMsMin, (1000 * silent.size) / repeatsPerSecond)
    const repeatBeforeMs = this.#options.context.clock.monotonicMs() - repeatMs
    const due = [...silent].filter((each) => !this.didRespond(each, repeatBeforeMs))
    if (due.length === 0) return
    const next = due.toSorted((a, b) => beganMs(a) - beganMs(b)).slice(0, maxProbedMachines)
    this.#isProbing = true
    void this.#runRound(next, silent)
      .catch((error: unknown) => {
        this.#options.context.log.debug('cannot send a probe', { cause: describeError(error) })
      })
      .finally(() => {
        this.#isProbing = false
      })
  }

  /** Whether the last probe that began after `sinceMs` got a response; undefined if that is not known. */
  didRespond(machine: MachineId, sinceMs = -Infinity): boolean | undefined {
    const probe = this.#probes.get(machine)
    return probe !== undefined && probe.beganMs > sinceMs ? probe.responded : undefined
  }

  /** The longest recent pause of the whole machine, kernel included, in milliseconds; 0 for none. */
  pauseMs(machine: MachineId): number {
    return this.#pauses.longestMs(machine, this.#options.context.clock.monotonicMs())
  }

  /** The longest recent silence of the agent while its kernel was responding, in milliseconds; 0 for none. */
  agentSilenceMs(machine: MachineId): number {
    return this.#agentSilences.longestMs(machine, this.#options.context.clock.monotonicMs())
  }

  /**
   * Records how long a machine was silent, once its heartbeats have resumed without a reboot. If the probe
   * got no response, the whole machine was paused or partitioned. Otherwise only its agent was slow. A registration
   * does not end the silence: it can come before the first heartbeat, which tells whether the machine has rebooted.
   * Nor does a stop notice: when a rebooted kernel resets an old connection, the voter sends one with the old boot id.
   */
  #recordSilence(machine: MachineId, { beganMs, responded, lastHeartbeatMs, bootId }: Probe): void {
    const { context, leaderTerm, bootIdentities } = this.#options
    const latest = bootIdentities.get(machine)
    const backAtMs = latest === undefined || latest.announcedStop ? -Infinity : latest.receivedMs
    const isTooOld = context.clock.monotonicMs() - beganMs > pauseMsMax
    if (backAtMs > beganMs || isTooOld) this.#probes.delete(machine)
    if (backAtMs <= beganMs) return
    const isRestarted = latest?.bootId !== bootId
    if (responded === undefined || isRestarted || lastHeartbeatMs === undefined) return
    const silences = responded ? this.#agentSilences : this.#pauses
    // Before the election, the machine may have sent its heartbeats only to the previous leader.
    silences.add(machine, backAtMs - Math.max(lastHeartbeatMs, leaderTerm.electedMs), backAtMs)
  }

  async #runRound(machines: readonly MachineId[], silent: ReadonlySet<MachineId>): Promise<void> {
    const { context, connections, table, bootIdentities } = this.#options
    const beganMs = context.clock.monotonicMs()
    const beforeProbe = machines.map((machine) => ({
      lastHeartbeatMs: table.lastHeartbeatMs(machine),
      bootId: bootIdentities.get(machine)?.bootId,
    }))
    const ownProbes = Promise.all(machines.map((machine) => connections.probeKernel(machine)))
    const haveAllResponded = await Promise.race([
      ownProbes.then((responses) => responses.every(Boolean)),
      sleep(context.clock, headStartMs).then(() => false),
    ])
    const voters = haveAllResponded ? [] : this.#otherVoters()
    const voterRequests = voters
      .filter((machine) => !silent.has(machine))
      .slice(0, probingVotersMax)
      .map((voter) => this.#askVoter(voter, machines))
    const [ownResults, ...results] = await Promise.all([ownProbes, ...voterRequests])
    const reachedByVoters = new Set(results.flat())
    for (const [at, machine] of machines.entries()) {
      const { lastHeartbeatMs, bootId } = beforeProbe[at] ?? {}
      const responded = reachedByVoters.has(machine) ? true : ownResults[at]
      this.#probes.set(machine, { beganMs, responded, lastHeartbeatMs, bootId })
    }
  }

  #otherVoters(): readonly MachineId[] {
    const { store } = this.#options.context
    const { voters } = store.member.status().config
    return store
      .knownMembers()
      .filter(({ id }) => id !== store.member.id && voters.includes(id))
      .map((known) => machineId(known.machineId))
  }

  /**
   * Asks `voter` to probe `machines`, and returns those that responded. Empty if the voter does not report in
   * time.
   */
  #askVoter(voter: MachineId, machines: readonly MachineId[]): Promise<readonly string[]> {
    const { context, leaderTerm, connections } = this.#options
    const request = async (): Promise<readonly string[]> => {
      try {
        const calls = await connections.callStreamTo(voter)
        return (await calls.call(probeMachinesCall, { machines })).machines
      } catch (error) {
        context.log.debug('a voter did not answer the request to probe machines', {
          cause: describeError(error),
        })
        return []
      }
    }
    return Promise.race([
      request(),
      sleep(context.clock, probeMachinesCall.timeoutMs, leaderTerm.signal).then(() => []),
    ])
  }
}
