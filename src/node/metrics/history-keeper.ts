/**
 * Keeps one day of the cluster's metrics on every member, outside the Raft log
 * (`docs/decisions/monitoring.md`).
 *
 * Every machine sends a report to one member, which relays it to the leader. Every ten seconds (a *step*), the leader
 * combines the reports into *frames*: the values of the cluster, of all machines or of all units at that time. The
 * other members copy their missing frames from the leader. A new leader copies its missing frames from the others.
 */
import { assertNever } from '../../base/assert.ts'
import { describeError, isJangadaError } from '../../base/errors.ts'
import { type MemberId, noMember, type Term } from '../../base/ids.ts'
import { forEachYielding } from '../../base/concurrency/parts.ts'
import { clusterKey, findRow, type Frame } from '../../core/metrics/frame.ts'
import { type TimeSeries, History } from '../../core/metrics/history.ts'
import {
  meanOf,
  type RequestCounts,
  type RequestSubject,
  rowNameOf,
} from '../../base/network/requests.ts'
import { finestStepMs, stepStart } from '../../core/metrics/series.ts'
import type { MachineRecord } from '../../core/records/schemas/machine.ts'
import { type Clock, sleep } from '../../ports/clock.ts'
import type { NewSha256 } from '../../ports/digest.ts'
import type { Disk } from '../../ports/files/disk.ts'
import type { Log } from '../../ports/log.ts'
import { TimeSlices } from '../../ports/time-slices.ts'
import type { KnownMember } from '../replica/member-directory.ts'
import type { MemberStore } from '../replica/store/member-store.ts'
import type { StoreAccess } from '../replica/store-access.ts'
import type { CallStream } from '../wire/call-stream.ts'
import type { Call, RequestOf, Sent } from '../wire/calls.ts'
import { handle, type Handler } from '../wire/handlers.ts'
import type { PeerConnections } from '../wire/peer-connections.ts'
import { HistoryFiles } from './history-files.ts'
import {
  checkQuery,
  checkReport,
  framesCall,
  type HistoryQuery,
  loadsCall,
  type MachineLoads,
  readHistoryCall,
  recentRequestsCall,
  relayUsageCall,
  type Report,
  reportUsageCall,
} from './messages.ts'
import { Recorder, reportIntervalMsMin, rowKeyOf } from './recorder.ts'
import { notLeaderError } from '../replica/errors.ts'
import { RecentRequests } from './requests/recent.ts'

/** The other members start copying this long after each step begins, so that the leader has time to make the frames. */
const copyDelayMs = 1000
/** A copy fails when the other member has been silent for this long. */
const idleTimeoutMs = 3000
/**
 * No more frames are added to a response once it reaches this size, and the next request follows after a pause. This
 * way, a new member does not saturate the network while it copies a whole day of frames.
 */
const responseBytesMax = 262_144
const responsePauseMs = 50
/** The maximum age of the values that `machineLoads` returns. It covers the gap after an election. */
const loadsAgeMsMax = 60_000
/** The maximum age of the values that `latestUsage` returns. It tolerates one missed frame. */
const usageAgeMsMax = 2.5 * finestStepMs
/** A machine deletes its history when it has not been a Raft member for this long. */
const withoutMemberMsMax = 600_000
/** In each step, the leader probes only this many of the machines that were lost last. */
const probedMachinesMax = 16
/** The proxy of a lost machine counts as serving for this long at most. It gets no new routes, and its alert has long fired. */
const lostProxyMsMax = 3_600_000

/** The history as the API reads it. No method checks permissions. */
export interface MetricsHistory {
  /**
   * If nothing was recorded for the query's scope, the series contain only nulls. Rejects with JGD_BAD_REQUEST for a
   * range above `historyMs`. A worker forwards the query to a member and passes on that call's errors, such as
   * JGD_FORBIDDEN for a restricted worker.
   */
  read(query: HistoryQuery): Promise<TimeSeries>
  /** The latest usage of all ready machines. Rejects like `read`. */
  machineLoads(): Promise<MachineLoads>
  /** The mean rates of the last minute. Null without a leader, or if no proxy has been measured. */
  requestRates(subjects: readonly RequestSubject[]): Promise<readonly (RequestCounts | null)[]>
}

/** Null if not measured. */
export interface LatestUsage {
  readonly cpuCores: number | null
  readonly memoryBytes: number | null
}

/** The part of `ClusterCore` that metrics need. */
export interface MetricsCore {
  readonly store: StoreAccess
  readonly memberId: MemberId
  readonly memberStore: MemberStore | undefined
  readonly leaderControllers: { readonly unplacedUnitCount: number | undefined } | undefined
  readonly machineRecords: readonly MachineRecord[]
  readonly connections: Pick<PeerConnections, 'callStreamTo' | 'openTransferTo' | 'probeKernel'>
  knownMembers(): readonly KnownMember[]
  leaderMachine(): Promise<string>
  connectToMember(): Promise<CallStream>
}

export interface HistoryKeeperOptions {
  readonly machineId: string
  readonly core: MetricsCore
  readonly disk: Disk
  readonly clock: Clock
  readonly newSha256: NewSha256
  readonly log: Log
  readonly signal: AbortSignal
}

interface Leading {
  readonly term: Term
  readonly store: MemberStore
  readonly recorder: Recorder
  readonly requests: RecentRequests
  /** Whether the leader has tried to copy the frames of the other members. */
  hasCaughtUp: boolean
  /** The rows of this leader's latest `units` frame, and the monotonic time at which it made the frame. */
  latestUnits?: { readonly rows: Uint8Array; readonly madeMs: number }
}

export class HistoryKeeper implements MetricsHistory {
  readonly #options: HistoryKeeperOptions
  readonly #history = new History()
  readonly #files: HistoryFiles
  #loaded: Promise<void> | undefined
  /** The last term in which this machine led; use `#leadingNow`. */
  #leading: Leading | undefined
  /** The leader's wall clock minus this machine's monotonic clock, as of the last copy. Undefined on the leader. */
  #leaderClockOffsetMs: number | undefined
  /** The machines whose reports this member has accepted since `sinceMs` on the monotonic clock. */
  #reporters = { sinceMs: -Infinity, machines: new Set<string>() }
  #loads: { readonly frame: Frame; readonly response: Promise<MachineLoads> } | undefined

  constructor(options: HistoryKeeperOptions) {
    this.#options = options
    this.#files = new HistoryFiles({ ...options, history: this.#history })
  }

  /** The size of the history in this machine's memory. */
  get bytes(): number {
    return this.#history.bytes
  }

  handlers(): readonly Handler[] {
    return [
      handle(reportUsageCall, (body, { peer }) => this.#acceptReport(peer.machineId, body)),
      handle(relayUsageCall, (request) => this.#receive(request)),
      handle(framesCall, (request) => this.#missingFrames(request)),
      handle(readHistoryCall, (query) => this.#readHere(query)),
      handle(loadsCall, () => this.#loadsHere()),
      handle(recentRequestsCall, ({ subjects }) => this.#requestRatesHere(subjects)),
    ]
  }

  /** Runs until the node stops. */
  async run(): Promise<void> {
    const { clock, core, signal } = this.#options
    await this.#load()
    let memberSeenMs = clock.monotonicMs()
    while (!signal.aborted) {
      if (core.memberId !== noMember) memberSeenMs = clock.monotonicMs()
      if (core.memberStore !== undefined)
        await this.#runLoggingErrors('update', () => this.#update())
      else if (clock.monotonicMs() - memberSeenMs > withoutMemberMsMax) {
        this.#history.clear()
        await this.#files.save([])
      }
      const nowMs = this.#nowMs()
      // The margin keeps a timer that runs slightly faster than the wall clock from waking in the old step.
      await sleep(clock, stepStart(nowMs, finestStepMs) + 1.01 * finestStepMs - nowMs, signal)
    }
  }

  /** Sends the report of this machine to the leader. Resolves with whether the leader will record it. */
  async report(report: Report): Promise<boolean> {
    const { core, machineId } = this.#options
    const isRecorded = await this.#runLoggingErrors('report to', () =>
      core.memberStore === undefined
        ? this.#callMember(reportUsageCall, report)
        : this.#passToLeader(machineId, report),
    )
    return isRecorded ?? false
  }

  async requestRates(
    subjects: readonly RequestSubject[],
  ): Promise<readonly (RequestCounts | null)[]> {
    const rates = await this.#runLoggingErrors('read', async () => {
      if (this.#leadingNow() !== undefined) return this.#requestRatesHere(subjects)
      const calls = await this.#options.core.connections.callStreamTo(await this.#otherLeader())
      return calls.call(recentRequestsCall, { subjects })
    })
    return rates ?? subjects.map(() => null)
  }

  /** The rates in each step of the last minute, the newest last. Empty unless this machine leads, and a proxy was measured. */
  recentRequests(subject: RequestSubject): readonly RequestCounts[] {
    return this.#leading?.requests.of(subject) ?? []
  }

  /** Whether one of the last `steps` of `recentRequests` lacks the requests of a proxy. */
  areRequestsIncomplete(steps: number): boolean {
    return this.#leading?.requests.isIncomplete(steps) ?? false
  }

  async read(query: HistoryQuery): Promise<TimeSeries> {
    if (this.#options.core.memberStore !== undefined) return this.#readHere(checkQuery(query))
    return this.#callMember(readHistoryCall, query)
  }

  async machineLoads(): Promise<MachineLoads> {
    if (this.#options.core.memberStore !== undefined) return this.#loadsHere()
    return this.#callMember(loadsCall, {})
  }

  /**
   * The latest usage of each unit. Only the leader has these values. They are not read from the history: after the
   * wall clock is set back, the history has old frames for the current time.
   */
  async latestUsage(units: readonly string[]): Promise<readonly LatestUsage[]> {
    const { clock, newSha256 } = this.#options
    const { rows, madeMs = -Infinity } = this.#leadingNow()?.latestUnits ?? {}
    const recent = clock.monotonicMs() - madeMs <= usageAgeMsMax ? rows : undefined
    const found: LatestUsage[] = []
    const add = (unit: string): void => {
      const row = recent && findRow('units', recent, rowKeyOf(unit, newSha256))
      found.push({ cpuCores: row?.[0] ?? null, memoryBytes: row?.[1] ?? null })
    }
    await new TimeSlices(clock).runToEnd(forEachYielding(units, add))
    return found
  }

  /** Adds a value read from a URL to the next frames (`url-values.ts`). Does nothing unless this machine leads. */
  recordUrlValue(name: string, value: number | null): void {
    this.#leadingNow()?.recorder.receiveUrlValue(name, value)
  }

  /**
   * The current time on the leader's wall clock, which timestamps the frames. A member uses its own clock until it has
   * first copied frames from the leader.
   */
  #nowMs(): number {
    const { clock } = this.#options
    const offsetMs = this.#leaderClockOffsetMs
    return offsetMs === undefined ? clock.wallMs() : clock.monotonicMs() + offsetMs
  }

  #readHere({ scope, rangeMs }: HistoryQuery): TimeSeries {
    const { newSha256 } = this.#options
    const nowMs = this.#nowMs()
    switch (scope.kind) {
      case 'cluster':
        return this.#history.read('cluster', clusterKey, rangeMs, nowMs)
      case 'machine':
        return this.#history.read('machines', rowKeyOf(scope.id, newSha256), rangeMs, nowMs)
      case 'unit':
        return this.#history.read('units', rowKeyOf(scope.name, newSha256), rangeMs, nowMs)
      case 'host':
      case 'service':
        return this.#history.read('requests', rowKeyOf(rowNameOf(scope), newSha256), rangeMs, nowMs)
      default:
        return assertNever(scope)
    }
  }

  async #requestRatesHere(subjects: readonly RequestSubject[]) {
    const rates: (RequestCounts | null)[] = []
    const add = (subject: RequestSubject): void => {
      const steps = this.recentRequests(subject)
      rates.push(steps.length === 0 ? null : meanOf(steps))
    }
    await new TimeSlices(this.#options.clock).runToEnd(forEachYielding(subjects, add))
    return rates
  }

  /** Computes the response once for each frame. */
  async #loadsHere(): Promise<MachineLoads> {
    const { clock } = this.#options
    const frame = this.#history.latest('machines', this.#nowMs(), loadsAgeMsMax)
    if (frame === undefined) return { atMs: null, machines: [] }
    if (this.#loads?.frame !== frame) {
      this.#loads = { frame, response: new TimeSlices(clock).runToEnd(this.#loadsIn(frame)) }
    }
    return this.#loads.response
  }

  *#loadsIn({ atMs, rows }: Frame): Generator<undefined, MachineLoads> {
    const { core, newSha256 } = this.#options
    const machines: MachineLoads['machines'] = []
    yield* forEachYielding(core.machineRecords, ({ id }) => {
      const [cpuCores, memoryBytes] = findRow('machines', rows, rowKeyOf(id, newSha256)) ?? []
      if (typeof cpuCores !== 'number' || typeof memoryBytes !== 'number') return
      machines.push({ machine: id, cpuCores, memoryBytes })
    })
    return { atMs, machines: machines.toSorted((a, b) => (a.machine < b.machine ? -1 : 1)) }
  }

  /**
   * Accepts at most one report from each machine per interval, because reports and relayed heartbeats share one
   * connection to the leader.
   */
  async #acceptReport(machine: string, body: unknown): Promise<boolean> {
    const nowMs = this.#options.clock.monotonicMs()
    if (nowMs - this.#reporters.sinceMs >= reportIntervalMsMin) {
      this.#reporters = { sinceMs: nowMs, machines: new Set() }
    }
    if (this.#reporters.machines.has(machine)) return false
    this.#reporters.machines.add(machine)
    return this.#passToLeader(machine, checkReport(body))
  }

  async #passToLeader(machine: string, report: Report): Promise<boolean> {
    if (this.#leadingNow() !== undefined) return this.#receive({ machine, report })
    const calls = await this.#options.core.connections.callStreamTo(await this.#otherLeader())
    return calls.call(relayUsageCall, { machine, report })
  }

  #receive({ machine, report }: { readonly machine: string; readonly report: Report }): boolean {
    const leading = this.#leadingNow()
    if (leading === undefined) throw notLeaderError()
    return leading.recorder.receive(machine, report)
  }

  /**
   * Undefined unless this machine leads. The first call of a term starts copying the missing frames from the other
   * members.
   */
  #leadingNow(): Leading | undefined {
    const store = this.#options.core.memberStore
    if (store?.member.leadership.role !== 'leader') this.#leading = undefined
    else if (this.#leading?.term !== store.member.leadership.term) {
      const recorder = new Recorder({ ...this.#options, store: () => store.member.store })
      this.#leading = {
        term: store.member.leadership.term,
        store,
        recorder,
        requests: new RecentRequests(this.#options),
        hasCaughtUp: false,
      }
      void this.#catchUp(this.#leading)
    }
    return this.#leading
  }

  /** Copies the frames of every other member once. A member that does not answer is asked again until the term ends. */
  async #catchUp(leading: Leading): Promise<void> {
    const { core, machineId, clock, signal } = this.#options
    const copied = new Set([machineId])
    await this.#load()
    while (this.#leading === leading && !signal.aborted) {
      const members = core.knownMembers()
      const others = members.map((member) => member.machineId).filter((id) => !copied.has(id))
      for (const other of others) {
        await this.#runLoggingErrors('copy', async () => {
          await this.#copyFrames(other)
          copied.add(other)
        })
      }
      leading.hasCaughtUp = true
      if (others.every((other) => copied.has(other))) return
      await sleep(clock, finestStepMs, signal)
    }
  }

  async #update(): Promise<void> {
    const { clock, core, signal } = this.#options
    const leading = this.#leadingNow()
    if (leading === undefined) {
      await sleep(clock, copyDelayMs, signal)
      await this.#copyFrames(await this.#otherLeader(), (leaderMs) => {
        this.#leaderClockOffsetMs = leaderMs - clock.monotonicMs()
      })
      return
    }
    this.#leaderClockOffsetMs = undefined
    const nowMs = clock.wallMs()
    const runningLostCount = leading.requests.isCurrent ? await this.#countRunningLost(leading) : 0
    const slices = new TimeSlices(clock)
    const recording = leading.recorder.record(stepStart(nowMs, finestStepMs), {
      machines: core.machineRecords,
      runningLostCount,
      unplacedUnitCount: core.leaderControllers?.unplacedUnitCount,
      storeUsedBytes: leading.store.gate.usage().usedBytes,
    })
    const frames = await slices.runToEnd(recording)
    const rows = frames.find(({ table }) => table === 'units')?.rows
    if (rows !== undefined) leading.latestUnits = { rows, madeMs: clock.monotonicMs() }
    const requests = frames.find(({ table }) => table === 'requests')
    if (requests !== undefined) leading.requests.add(requests)
    const { spanMs } = leading.recorder
    await this.#add(
      frames.flatMap((frame) => [...this.#history.framesForGap(frame, spanMs), frame]),
    )
    // A downsampled frame is never recomputed, so do not downsample while frames from other members may still arrive.
    if (!leading.hasCaughtUp) return
    await this.#files.save(await slices.runToEnd(this.#history.downsample(nowMs)))
  }

  /** Counts the lost machines with a proxy whose kernels answer. Their containers serve on. */
  async #countRunningLost({ recorder }: Leading): Promise<number> {
    const { machineRecords, connections } = this.#options.core
    const oldestMs = this.#options.clock.wallMs() - lostProxyMsMax
    const probes = machineRecords
      .filter(({ status, drain, power }) => status === 'lost' && !drain && !power)
      .filter(({ id, statusSinceMs }) => statusSinceMs > oldestMs && recorder.mayRunProxy(id))
      .toSorted((a, b) => b.statusSinceMs - a.statusSinceMs)
      .slice(0, probedMachinesMax)
      .map(({ id }) => connections.probeKernel(id))
    return (await Promise.all(probes)).filter(Boolean).length
  }

  /**
   * Uses a separate connection, so that no heartbeat waits behind a frame. After each response, `onTime` is called with
   * the current time on `machine`.
   */
  async #copyFrames(machine: string, onTime?: (nowMs: number) => void): Promise<void> {
    const { clock, core, signal } = this.#options
    const calls = await core.connections.openTransferTo(machine, idleTimeoutMs)
    try {
      while (!signal.aborted) {
        const request = { contents: this.#history.contents }
        const response = await calls.call(framesCall, request)
        onTime?.(response.nowMs)
        // The rows are copied, so that a frame does not keep the buffer of the connection in memory.
        const frames = response.frames.map((frame) => ({
          ...frame,
          rows: new Uint8Array(frame.rows),
        }))
        if ((await this.#add(frames)) === 0 || !response.hasMore) return
        await sleep(clock, responsePauseMs, signal)
      }
    } finally {
      calls.close()
    }
  }

  async #missingFrames({ contents }: RequestOf<typeof framesCall>): Promise<{
    frames: readonly Frame[]
    hasMore: boolean
    nowMs: number
  }> {
    await this.#load()
    const nowMs = this.#nowMs()
    const missing = this.#history.missingFrom(contents, nowMs)
    const frames: Frame[] = []
    let bytes = 0
    for (const frame of missing) {
      if (bytes >= responseBytesMax) break
      frames.push(frame)
      bytes += frame.rows.length
    }
    return { frames, hasMore: frames.length < missing.length, nowMs }
  }

  /** Resolves with the number of frames that the history has kept. */
  async #add(frames: readonly Frame[]): Promise<number> {
    const nowMs = this.#nowMs()
    const added = frames.filter((frame) => this.#history.add(frame, nowMs))
    await this.#files.save(added)
    return added.length
  }

  #load(): Promise<void> {
    this.#loaded ??= this.#files.load()
    return this.#loaded
  }

  /** The id of the leader's machine. Rejects with JGD_NOT_LEADER if that is this machine. */
  async #otherLeader(): Promise<string> {
    const { core, machineId } = this.#options
    const leader = await core.leaderMachine()
    // This machine was elected in the meantime, or has just been deposed.
    if (leader === machineId) throw notLeaderError()
    return leader
  }

  async #callMember<Request, Response>(
    call: Call<Request, Response>,
    request: Sent<Request>,
  ): Promise<Response> {
    return (await this.#options.core.connectToMember()).call(call, request)
  }

  /** Logs and ignores errors. An election or a silent member only delays a report or a copy. */
  async #runLoggingErrors<T>(verb: string, work: () => Promise<T>): Promise<T | undefined> {
    try {
      return await work()
    } catch (error) {
      const level = isJangadaError(error) ? 'debug' : 'error'
      const cause = describeError(error)
      this.#options.log[level](`cannot ${verb} the history of metrics`, { cause })
      return undefined
    }
  }
}
