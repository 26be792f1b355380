/**
 * A simulated cluster in one process: its time, its network, its machines, and the invariants that are
 * checked while it runs.
 */
import { machineId, type MemberId } from '../../src/base/ids.ts'
import { SeededRandom } from '../support/random.ts'
import { clusterSettings } from '../../src/core/records/keyspace.ts'
import { largestOdd } from '../../src/core/voters/view.ts'
import type { ApiClient } from '../../src/node/api/route.ts'
import { createToken } from '../../src/node/enrol/tokens.ts'
import type { MemberStore } from '../../src/node/replica/store/member-store.ts'
import { SimulatedClock, SimulatedTime } from './ports/clock.ts'
import { CommittedRecords } from './committed-records.ts'
import { simulatedCrypto } from './ports/crypto.ts'
import { seededEntropy } from './ports/entropy.ts'
import { Effects } from './effects.ts'
import type { Invariant, MakeInvariant } from './invariants/invariant.ts'
import {
  type MachineEnvironment,
  type MachineSpec,
  SimulatedMachine,
  describeFields,
} from './machine.ts'
import { SimulatedCa } from './ports/acme.ts'
import { SimulatedReceivers } from './ports/notifier.ts'
import { SimulatedUrls } from './ports/url-reader.ts'
import { RaftLogs } from './raft-logs.ts'
import { SimulatedNetwork } from './ports/network/network.ts'
import { type Shape, chooseShape, memberSizesOf, type VoterTarget } from './shape.ts'
import { SimulatedEndpoints } from './ports/network/streams.ts'
import { Timeline } from './timeline.ts'
import { SimulatedRepositories } from './ports/repository.ts'

const tokenUses = 1000
const tokenLifetimeMs = 30 * 86_400_000
/** The maximum clock drift of a healthy machine, as a fraction. Jangada tolerates ten times as much. */
const clockErrorMax = 0.001
/**
 * A joining machine gets the addresses of at most this many other machines. It tries all of them, and then backs
 * off.
 */
const joinAddressesMax = 3
const settleLimitMs = 20_000
/**
 * `start` waits for `settleLimitMs`, plus this long per machine. Machines that join at the same time are
 * admitted one after another, and a refused machine waits before it tries again.
 */
const settleLimitMsPerMachine = 1000
const completeCheckMs = 50
/**
 * All machines are scanned for new Raft members once in this many simulation events. A new member is thus noticed long
 * before it can lead or commit. Between scans, only machines with a member are checked, because most machines of a
 * large cluster have none.
 */
const eventsPerScan = 16

export interface SimulatedClusterOptions {
  readonly seed: number
  readonly invariants: readonly MakeInvariant[]
  /** The size and roles of the cluster. If undefined, the seed determines them. */
  readonly shape?: Shape | undefined
  /** Adds a worker to the shape, which `start` leaves out. */
  readonly hasBlankMachine?: boolean
  /** Receives each line of the timeline, including debug lines. */
  readonly onLine?: (line: string) => void
  /** `runUntil` throws `Stopped` at this time. */
  readonly untilMs?: number
}

/** Thrown when the simulation reaches `untilMs`. */
export class Stopped extends Error {
  override readonly name = 'Stopped'
}

interface MemberOfMachine {
  /** The index of the machine in `machines`. */
  readonly at: number
  readonly memberStore: MemberStore
}

/** The state of a machine's member when it was last checked. */
interface ObservedMember {
  readonly memberStore: MemberStore
  readonly leadership: unknown
  readonly appliedIndex: number
  readonly store: unknown
}

export class SimulatedCluster {
  readonly receivers = new SimulatedReceivers()
  readonly ca = new SimulatedCa()
  readonly repositories = new SimulatedRepositories()
  readonly urls = new SimulatedUrls()
  readonly seed: number
  readonly random: SeededRandom
  readonly time: SimulatedTime
  readonly network: SimulatedNetwork
  readonly endpoints: SimulatedEndpoints
  readonly timeline: Timeline
  readonly records = new CommittedRecords()
  readonly raftLogs = new RaftLogs()
  readonly effects = new Effects()
  readonly #machines: SimulatedMachine[]
  /** The last of `machines`, if there is a blank one. */
  readonly blankMachine: SimulatedMachine | undefined
  readonly shape: Shape
  readonly invariants: readonly Invariant[]
  /** Invariants that are checked after every event. */
  readonly #checkedAlways: readonly Invariant[]
  readonly #crypto: MachineEnvironment['crypto']
  /** The members when they were last checked, in the order of `machines`. */
  readonly #observed: (ObservedMember | undefined)[]
  readonly #isVerbose: boolean
  readonly #untilMs: number
  readonly #joinTokens = { voter: '', worker: '' }
  /** A token with all permissions, for requests through any machine. */
  adminToken = ''
  /** The members at the last scan; see `eventsPerScan`. */
  #members: readonly MemberOfMachine[] = []
  /** The last state of each member whose process ended during the current event. */
  #endedMembers: MemberOfMachine[] = []
  #containerStops: Parameters<MachineEnvironment['onContainerStop']>[0][] = []
  #failure: { readonly reason: unknown } | undefined
  eventCount = 0
  /** The number of processes that have opened their API so far. */
  apiStarts = 0

  constructor({
    seed,
    invariants,
    shape,
    hasBlankMachine = false,
    onLine,
    untilMs = Infinity,
  }: SimulatedClusterOptions) {
    this.#untilMs = untilMs
    this.seed = seed
    this.random = new SeededRandom(seed)
    this.time = new SimulatedTime(this.random.fork())
    this.network = new SimulatedNetwork(this.time, this.random.fork())
    this.timeline = new Timeline(() => this.time.nowMs, onLine)
    this.#isVerbose = onLine !== undefined
    this.#crypto = simulatedCrypto(this.random.fork())
    this.shape = shape ?? chooseShape(this.random.fork())
    this.endpoints = new SimulatedEndpoints(this.network)
    const mayVote = this.shape.machines - (this.shape.workers ?? 0)
    this.#machines = Array.from(
      { length: this.shape.machines + Number(hasBlankMachine) },
      (_, at) => this.#makeMachine(at, at < mayVote ? 'voter' : 'worker'),
    )
    this.blankMachine = this.machines[this.shape.machines]
    this.#observed = this.machines.map(() => undefined)
    this.invariants = invariants.map((make) => make(this))
    this.#checkedAlways = this.invariants.filter((invariant) => 'always' in invariant)
    this.records.onRevision((batch) => {
      for (const invariant of this.invariants) invariant.revision?.(batch)
    })
  }

  get machines(): readonly SimulatedMachine[] {
    return this.#machines
  }

  /** Adds a machine that may vote. It joins with this token when it is started. */
  addMachine(joinToken: string): SimulatedMachine {
    const machine = this.#makeMachine(this.#machines.length, 'voter')
    this.#joinTokens.voter = joinToken
    this.#machines.push(machine)
    return machine
  }

  /** Fails the simulation because of an unhandled error. */
  failWith(reason: unknown): void {
    this.#failure ??= { reason }
  }

  /** The number of voters that the cluster should have, according to its settings. */
  get voterTarget(): VoterTarget {
    const item = this.records.get(clusterSettings.key('cluster'))
    const target = item === undefined ? undefined : clusterSettings.read(item)?.value.voters
    // No simulated cluster is set to one voter. The comparison with 1 only narrows the type.
    return target === undefined || target === 1 ? this.shape.voters : target
  }

  machineNamed(name: string): SimulatedMachine | undefined {
    return this.machines.find((machine) => machine.name === name)
  }

  /**
   * The leader whose controllers are running. After a partition an older leader may still be running too, so this
   * returns the one with the highest term.
   */
  get leader(): { machine: SimulatedMachine; store: MemberStore } | undefined {
    let newest: SimulatedCluster['leader']
    for (const machine of this.machines) {
      const core = machine.process?.core
      const store = core?.memberStore
      if (core?.leaderControllers?.handleHeartbeats === undefined || store === undefined) continue
      const newestTerm = newest?.store.member.leadership.term ?? -1
      if (store.member.leadership.term > newestTerm) newest = { machine, store }
    }
    return newest
  }

  /** The credentials of root on this machine. Root needs a token only on a restricted worker. */
  rootOn({ spec }: SimulatedMachine): Partial<ApiClient> {
    return spec.roleCeiling === 'worker' ? { bearer: this.adminToken } : {}
  }

  /** The machine whose process runs this member. */
  machineOfMember(id: MemberId): SimulatedMachine | undefined {
    return this.machines.find((machine) => machine.process?.core?.memberId === id)
  }

  /** Creates the cluster on the first machine, lets the other machines join, and waits for the voters. */
  async start(): Promise<boolean> {
    const [first] = this.machines as [SimulatedMachine]
    await this.#runUntilSettled(this.#createClusterOn(first))
    first.start()
    if (!(await this.runUntil(() => this.leader !== undefined, settleLimitMs))) return false
    const core = first.process?.core
    if (core === undefined) return false
    const ca = await this.#runUntilSettled(core.enrol.clusterKeys.requireCa())
    const create = async (
      scope: 'machine' | 'admin',
      roleCeiling: 'voter' | 'worker',
    ): Promise<string> => {
      const request = { scope, roleCeiling, uses: tokenUses, lifetimeMs: tokenLifetimeMs }
      return (await this.#runUntilSettled(createToken(core.enrol, ca.certificatePem, request))).text
    }
    this.#joinTokens.voter = await create('machine', 'voter')
    if (this.machines.some(({ spec }) => spec.roleCeiling === 'worker')) {
      this.#joinTokens.worker = await create('machine', 'worker')
      this.adminToken = await create('admin', 'worker')
    }
    for (const machine of this.machines.slice(1, this.shape.machines)) machine.start()
    const limitMs = settleLimitMs + this.machines.length * settleLimitMsPerMachine
    const endMs = this.time.nowMs + limitMs
    while (!this.#isComplete() && this.time.nowMs < endMs) await this.runFor(completeCheckMs)
    return this.#isComplete()
  }

  /** Runs the cluster for `ms` of simulation time, and checks the invariants after each event. */
  async runFor(ms: number): Promise<void> {
    const endMs = this.time.nowMs + ms
    await this.runUntil(() => this.time.nowMs >= endMs, ms)
  }

  /** Runs the cluster until `condition` holds. Resolves to false if it does not hold within `limitMs`. */
  runUntil(condition: () => boolean, limitMs: number): Promise<boolean> {
    return this.time.runUntil(() => {
      this.#observe()
      return condition()
    }, limitMs)
  }

  #isComplete(): boolean {
    const config = this.leader?.store.member.status().config
    const ready = this.records.machines.values.filter(({ status }) => status === 'ready')
    const mayVote = this.shape.machines - (this.shape.workers ?? 0)
    return (
      config?.voters.length === Math.min(this.voterTarget, largestOdd(mayVote)) &&
      config.voters.every((id) => this.#hasFinalVoters(id, config.voters.length)) &&
      this.leader?.machine.process?.core?.leaderControllers?.quorum()?.isJoint === false &&
      ready.length === this.shape.machines
    )
  }

  /** Until a voter has left the joint configuration, its election needs the first machine. */
  #hasFinalVoters(id: MemberId, count: number): boolean {
    const config = this.machineOfMember(id)?.process?.core?.memberStore?.member.status().config
    return config?.voters.length === count && config.outgoing.length === 0
  }

  #observe(): void {
    this.eventCount += 1
    if (this.time.nowMs >= this.#untilMs) throw new Stopped()
    if (this.#endedMembers.length > 0) {
      const endedMembers = this.#endedMembers
      this.#endedMembers = []
      for (const { at, memberStore } of endedMembers) {
        if (this.#hasChanged(at, memberStore)) this.#checkMember(at, memberStore)
      }
      this.#scanForMembers()
    }
    if (this.eventCount % eventsPerScan === 0) this.#scanForMembers()
    for (const { at, memberStore } of this.#members) {
      if (this.#hasChanged(at, memberStore)) this.#checkMember(at, memberStore)
    }
    if (this.#containerStops.length > 0) this.#checkContainerStops()
    for (const invariant of this.#checkedAlways) invariant.always?.()
    if (this.#failure !== undefined) throw this.#failure.reason
  }

  #scanForMembers(): void {
    const found: MemberOfMachine[] = []
    this.machines.forEach(({ process }, at) => {
      const memberStore = process?.core?.memberStore
      if (memberStore !== undefined) found.push({ at, memberStore })
    })
    this.#members = found
  }

  /** Whether the member of machine `at` has changed since it was last checked. */
  #hasChanged(at: number, memberStore: MemberStore): boolean {
    const observed = this.#observed[at]
    const { leadership, store } = memberStore.member
    return (
      observed?.memberStore !== memberStore ||
      observed.leadership !== leadership ||
      observed.appliedIndex !== store.appliedIndex
    )
  }

  #checkMember(at: number, memberStore: MemberStore): void {
    const { leadership, store } = memberStore.member
    const { appliedIndex } = store
    const observed = this.#observed[at]
    if (observed?.memberStore === memberStore && observed.store !== store)
      this.effects.count('snapshot installed')
    this.#observed[at] = { memberStore, leadership, appliedIndex, store }
    const machine = this.machines[at]!
    this.effects.countMember(memberStore.member)
    const change = this.raftLogs.readChanges(memberStore.member)
    for (const invariant of this.invariants) {
      invariant.member?.(machine, memberStore)
      invariant.logChanged?.(change)
    }
  }

  /**
   * A member may commit an entry, notify a watch, stop a container and crash during one event, before any
   * other member has the entry. So the crashed member's last state is checked after the event.
   */
  #recordProcessEnd(machine: SimulatedMachine): void {
    const at = this.machines.indexOf(machine)
    const memberStore = machine.process?.core?.memberStore ?? this.#observed[at]?.memberStore
    if (memberStore !== undefined) this.#endedMembers.push({ at, memberStore })
  }

  #checkContainerStops(): void {
    const stops = this.#containerStops
    this.#containerStops = []
    for (const invariant of this.invariants) {
      for (const stop of stops) invariant.containerStopped?.(stop)
    }
  }

  #makeMachine(at: number, roleCeiling: MachineSpec['roleCeiling']): SimulatedMachine {
    const number = at + 1
    const random = this.random.fork()
    const spec: MachineSpec = {
      id: machineId(`5171${number.toString().padStart(28, '0')}`),
      name: `m${number}`,
      host: `10.0.0.${number}`,
      metadata: { disk: at % 2 === 0 ? 'ssd' : 'hdd' },
      clockRate: 1 + (2 * random.fraction() - 1) * clockErrorMax,
      roleCeiling,
    }
    return new SimulatedMachine(
      spec,
      {
        network: this.network,
        receivers: this.receivers,
        repositories: this.repositories,
        urls: this.urls,
        ca: this.ca,
        endpoints: this.endpoints,
        crypto: this.#crypto,
        memberSizes: memberSizesOf(this.shape),
        timeline: this.timeline,
        log: (machine) => (level, message, fields) => {
          if (message === 'snapshot written') this.effects.count('snapshot written')
          // A controller survives its bugs, and only logs them. A failure of a disk or a peer has a code.
          if (level === 'error' && /^cannot (?!.* log$)/.test(message)) {
            const line = `${message} ${describeFields(fields)}`
            if (!line.includes('JGD_')) this.failWith(new Error(line))
          }
          if (level === 'debug' && !this.#isVerbose) return
          this.timeline.addLine(machine.name, `${level}: ${message} ${describeFields(fields)}`)
        },
        machines: () => this.machines,
        machineAt: (host) => this.machines.find((machine) => machine.host === host),
        joinAddresses: (machine) =>
          this.machines
            .filter((each) => each !== machine)
            .slice(0, joinAddressesMax)
            .map(({ host }) => host),
        joinToken: (machine) => this.#joinTokens[machine.spec.roleCeiling],
        onApiOpen: () => {
          this.apiStarts += 1
        },
        onProcessEnd: (machine) => this.#recordProcessEnd(machine),
        // A container stop is checked after the event, when `records` includes the changes that the agent has
        // just received.
        onContainerStop: (stop) => this.#containerStops.push(stop),
      },
      random,
    )
  }

  #createClusterOn(machine: SimulatedMachine): Promise<void> {
    const entropy = seededEntropy(this.random.fork())
    const clock = new SimulatedClock(this.time, this.random.fork())
    return machine.createCluster({ clock, entropy }, this.shape.voters)
  }

  /** Same as `SimulatedTime.runUntilSettled`, but also checks the invariants. */
  async #runUntilSettled<T>(promise: Promise<T>): Promise<T> {
    let isSettled = false
    const mark = (): void => {
      isSettled = true
    }
    promise.then(mark, mark)
    await this.runUntil(() => isSettled, settleLimitMs)
    return promise
  }
}
