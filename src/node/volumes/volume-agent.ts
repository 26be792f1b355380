/**
 * Makes this machine's volume data match the records: it does the work of the operations whose target it is, copies the
 * sets whose standby it is, and cleans up. It reports what it holds in one record, from which the leader decides.
 */
import { CoalescedTask } from '../../base/concurrency/coalesced-task.ts'
import { KeyedQueues } from '../../base/concurrency/keyed-queues.ts'
import { TokenBucket } from '../../base/concurrency/token-bucket.ts'
import { toHex, utf8 } from '../../base/encoding/bytes.ts'
import { sameJson } from '../../base/encoding/same-json.ts'
import { describeError, type ErrorCode, isJangadaError, JangadaError } from '../../base/errors.ts'
import { cutText } from '../../base/text/text.ts'
import * as keyspace from '../../core/records/keyspace.ts'
import {
  reportItemsMax,
  type StepReport,
  type VolumeOperation,
  volumeOperationsMax,
  type VolumeProblem,
  type VolumeSet,
  volumeSetsMax,
  type VolumeStoreReport,
  volumesTogetherMax,
  type WorkPhase,
} from '../../core/records/schemas/volume.ts'
import { recordBytesMax, writeBudgets } from '../../core/records/worker-access.ts'
import { type Cleanup, cleanupOf, plainAsideOf } from '../../core/volumes/cleanup.ts'
import { poolFailureOf } from '../../core/volumes/next-step.ts'
import { newestFirst } from '../../core/volumes/snapshots.ts'
import { pollUntil, sleep, type Timer } from '../../ports/clock.ts'
import type { AsideData, Bytes, StoredData } from '../../ports/engine/volume-store.ts'
import { reportAction } from '../cluster-state/events.ts'
import { follow, listRecords } from '../cluster-state/follow.ts'
import { decideAndCommit, readRecord, unchanged } from '../cluster-state/record-access.ts'
import type { RequestOf } from '../wire/calls.ts'
import { type CallContext, handle, type Handler, handleStreaming } from '../wire/handlers.ts'
import { type ArchiveRequest, fetchArchiveCall, lastRoundCall, uploadArchiveCall } from './calls.ts'
import { unlessAborted } from './client.ts'
import { type VolumeAgentOptions, type VolumeContext, VolumePlans } from './context.ts'
import { LastRounds } from './last-rounds.ts'
import { imagesToFetch, type Progress, VolumeReceiver } from './receiver.ts'
import { VolumeSource } from './source.ts'
import type { AsideCause } from '../../base/units/volume-policy.ts'

/** How often progress is reported, and how often a pool is checked for room. */
const busyEveryMs = 1000
const idleEveryMs = 5000
const retryMs = 2000
/** How many rounds of one set its owner may have asked for at a time. */
const askedMax = 4
/** Smaller changes of a pool's usage are not reported. */
const usageStepBytes = 16 * 2 ** 20
/**
 * In KiB. Each round of each standby changes the whole report. Such reports leave half of a worker's budget to the writes
 * that stopped units wait for.
 */
const routineReports = {
  perSecond: writeBudgets.volumes.perSecond / 2,
  burst: (2 * recordBytesMax) / 1024,
}

/** The work of one phase of an operation. */
interface Work extends Progress {
  readonly phase: WorkPhase
  readonly abort: AbortController
  /** The calls that still write to the operation's tree. */
  running: number
  isDone: boolean
  error?: VolumeProblem
}

interface Standby {
  readonly epoch: number
  readonly abort: AbortController
  readonly signal: AbortSignal
  error?: string | undefined
  /** The rounds that the owner has asked for, and that have not ended. */
  asked: number
}

export class VolumeAgent {
  readonly #context: VolumeContext
  readonly #source: VolumeSource
  readonly #receiver: VolumeReceiver
  readonly #lastRounds: LastRounds
  readonly #routineBudget: TokenBucket
  readonly #reportTask = new CoalescedTask(() => this.#attempt('report', () => this.#report()))
  readonly #cleanupTask = new CoalescedTask(() => this.#attempt('clean up', () => this.#cleanUp()))
  /** Only one change of the engine's volumes is decided and made at a time. */
  readonly #engine = new KeyedQueues()
  /** By operation. An entry stays until its phase is over and nothing of it runs. */
  readonly #work = new Map<string, Work>()
  /** By set. An entry stays until its loop has ended. */
  readonly #standbys = new Map<string, Standby>()
  readonly #released = new Set<string>()
  /** The old data that the last clean-up had no room to set aside. It is reported where it is. */
  #stranded: readonly AsideData[] = []
  #reported: VolumeStoreReport | undefined
  /** How often this process has sent last rounds, and that count at its latest withdrawal. Undefined before the first. */
  #sentCount = 0
  #withdrawnCount: number | undefined
  /** False if the machine held nothing when it last looked. */
  #hasData = true
  #timer: Timer | undefined

  constructor(options: VolumeAgentOptions) {
    this.#context = { ...options, plans: new VolumePlans(() => this.#update()) }
    this.#source = new VolumeSource(this.#context, () => this.#cleanupTask.request())
    this.#receiver = new VolumeReceiver(this.#context, this.#source)
    this.#lastRounds = new LastRounds(this.#context, this.#source, () =>
      this.#storeLastRounds(true),
    )
    const { perSecond, burst } = routineReports
    this.#routineBudget = new TokenBucket(perSecond, burst, options.clock.monotonicMs())
  }

  start(): void {
    const { core, plans: copy, signal } = this.#context
    signal.addEventListener('abort', () => this.#timer?.cancel(), { once: true })
    const range = keyspace.volumeOperationsAndSets
    void follow({
      ...this.#context,
      store: core.store,
      range,
      copy,
      consistency: 'linearizable',
    })
  }

  handlers(): readonly Handler[] {
    return [
      ...this.#source.handlers(),
      handle(lastRoundCall, (...args) => this.#fetchLastRound(...args)),
      handleStreaming(uploadArchiveCall, (...args) => this.#fetchArchive(...args)),
    ]
  }

  /** The volumes here that fail over by themselves. Their units are fenced, and so cannot outlive the node. */
  get failoverVolumes(): readonly string[] {
    return this.#copiedSets.flatMap(({ policy, unfenced, volumes }) =>
      policy.failover !== undefined && unfenced === undefined ? volumes : [],
    )
  }

  /** Why the leader cannot put the volume into the pool, if it has tried. */
  poolFailureOf(volume: string): VolumeProblem | undefined {
    return poolFailureOf(volume, this.#context.plans.operations.values)
  }

  get #copiedSets(): VolumeSet[] {
    const { plans, machineId } = this.#context
    return plans.sets.values.filter(
      ({ owner, standbys }) => owner === machineId && standbys.length > 0,
    )
  }

  /** See `LastRounds.send`. Without `volumes`, for all sets of this machine. */
  sendLastRounds(areUnitsStopped: boolean, volumes?: readonly string[]): Promise<void> {
    const sets = this.#copiedSets.filter(
      (set) => volumes === undefined || set.volumes.every((name) => volumes.includes(name)),
    )
    if (sets.length > 0) this.#sentCount += 1
    return this.#lastRounds.send(sets, areUnitsStopped)
  }

  /**
   * Resolves when the store no longer says that this machine has sent its last round. No unit may start before that: not
   * after `sendLastRounds`, and not in a new process. Rejects if the store does not answer.
   */
  async withdrawLastRounds(): Promise<void> {
    this.#lastRounds.forget()
    const sentCount = this.#sentCount
    if (sentCount === this.#withdrawnCount) return
    // A write of this process may still be on its way. A new revision of the report makes it fail.
    await this.#storeLastRounds(sentCount > 0)
    this.#withdrawnCount = sentCount
  }

  /** Unlike `#report`, this needs neither the engine nor the pool. Without `always`, it only removes last rounds. */
  async #storeLastRounds(always: boolean): Promise<void> {
    const { core, machineId } = this.#context
    const { store } = core
    await decideAndCommit(store, async () => {
      const before = await readRecord(store, keyspace.volumeStores, machineId)
      const { lastRounds, ...rest } = before?.value ?? emptyReport(machineId)
      const report = this.#withLastRounds(rest)
      return {
        value: undefined,
        compare: [unchanged(keyspace.volumeStores.key(machineId), before)],
        then: always || lastRounds ? [keyspace.volumeStores.put(report, machineId)] : [],
      }
    })
  }

  #withLastRounds(report: VolumeStoreReport): VolumeStoreReport {
    const lastRounds = this.#lastRounds.reported
    return shortened(lastRounds.length === 0 ? report : { ...report, lastRounds })
  }

  /** Only the set's owner may call this. */
  async #fetchLastRound(
    request: RequestOf<typeof lastRoundCall>,
    { peer }: CallContext,
  ): Promise<void> {
    const { set: id, epoch } = request
    const set = this.#context.plans.sets.get(id)?.value
    const standby = this.#standbys.get(id)
    if (set?.owner !== peer.machineId || set.epoch !== epoch || standby?.epoch !== epoch)
      throw new JangadaError('JGD_FORBIDDEN', 'this machine keeps no such copy for your machine')
    if (standby.asked >= askedMax)
      throw new JangadaError('JGD_TOO_MANY', 'earlier rounds of this volume have not ended')
    standby.asked += 1
    try {
      await this.#receiver.round(set, { bytes: 0, signal: standby.signal })
      standby.error = undefined
    } finally {
      standby.asked -= 1
      this.#hasData = true
      this.#update()
    }
  }

  async *#fetchArchive(request: ArchiveRequest, { callsToPeer }: CallContext, signal: AbortSignal) {
    const { operation, volume } = request
    const items = callsToPeer.streamingCall(fetchArchiveCall, { operation, volume }, signal)
    await this.upload(operation, volume, unlessAborted(items, signal))
    yield* []
  }

  /** Stores the tar archive of one volume of an import. A failure also ends the operation. */
  async upload(id: string, volume: string, archive: Bytes): Promise<void> {
    await pollUntil(this.#context, () => this.#work.has(id), { msMax: retryMs })
    const operation = this.#context.plans.operations.get(id)?.value
    const work = this.#work.get(id)
    if (work?.phase !== 'preparing' || work.isDone || !operation?.imported.includes(volume))
      throw new JangadaError('JGD_CONFLICT', `no import waits for volume ${volume} on this machine`)
    await this.#track(work, () => this.#receiver.upload(operation, volume, archive, work))
  }

  /** Gives the engine its entry for a volume in the pool back, as after a prune. Never rejects. */
  reinstall(volume: string): Promise<void> {
    const { plans, machineId, data } = this.#context
    const install = async (): Promise<void> => {
      const set = plans.sets.values.find(({ volumes }) => volumes.includes(volume))
      const isArriving = [...this.#work.keys()].some((id) =>
        plans.operations.get(id)?.value.volumes.includes(volume),
      )
      if (set?.owner === machineId && !isArriving)
        await data.install(set.tree, plainAsideOf(set.id))
    }
    return this.#attempt('reinstall', () => this.#engine.run('', install))
  }

  /** Removes the engine's entry for a volume in the pool, if the pool has lost its data. Never rejects. */
  releaseLost(volume: string): Promise<void> {
    const { data, entropy } = this.#context
    const release = async (): Promise<void> => {
      // An operation may have brought new data since the caller has looked.
      const { trees } = await data.list()
      if (trees.some(({ wasInstalled, volumes }) => wasInstalled && volumes.includes(volume)))
        return
      await data.release([volume], plainAsideOf(toHex(entropy.bytes(8))))
    }
    return this.#attempt('release', () => this.#engine.run('', release))
  }

  #update(): void {
    const { plans, machineId, signal, clock } = this.#context
    if (signal.aborted || plans.sets.revision === undefined) return
    const before = new Map(this.#work)
    for (const [id, work] of this.#work) {
      if (plans.operations.get(id)?.value.phase === work.phase) continue
      work.abort.abort()
      if (work.running === 0) this.#work.delete(id)
    }
    for (const operation of plans.operations.values)
      if (operation.to === machineId && !this.#work.has(operation.id))
        this.#begin(operation, before.get(operation.id))
    const sets = plans.sets.values.filter(({ standbys }) => standbys.includes(machineId))
    const epochs = new Map(sets.map(({ id, epoch }) => [id, epoch]))
    for (const [id, { epoch, abort }] of this.#standbys) if (epochs.get(id) !== epoch) abort.abort()
    for (const set of sets) if (!this.#standbys.has(set.id)) void this.#keepCopy(set)
    const isSource = plans.operations.values.some(({ from }) => from === machineId)
    const isBusy = this.#work.size > 0
    this.#timer?.cancel()
    const hasReport = !sameJson(this.#reported, emptyReport(machineId))
    if (!this.#hasData && !isBusy && !isSource && !hasReport && this.#standbys.size === 0) return
    this.#timer = clock.after(isBusy ? busyEveryMs : idleEveryMs, () => this.#update())
    this.#reportTask.request()
    this.#cleanupTask.request()
  }

  #begin(operation: VolumeOperation, previous: Work | undefined): void {
    const { id, phase } = operation
    if (phase !== 'preparing' && phase !== 'copying' && phase !== 'installing') return
    const abort = new AbortController()
    const signal = AbortSignal.any([abort.signal, this.#context.signal])
    const work: Work = { phase, abort, signal, running: 0, bytes: 0, isDone: false }
    if (previous?.totalBytes && operation.set === undefined) work.totalBytes = previous.totalBytes
    this.#work.set(id, work)
    const steps = {
      preparing: () => this.#receiver.prepare(operation, work),
      copying: () => this.#receiver.copy(operation, work),
      installing: () => this.#install(operation, work),
    }
    const run = async (): Promise<void> => {
      await steps[phase]()
      work.isDone = true
    }
    // `#track` has recorded the error.
    this.#track(work, run).catch(() => {})
  }

  async #track(work: Work, run: () => Promise<void>): Promise<void> {
    work.running += 1
    try {
      await run()
    } catch (error) {
      if (!work.signal.aborted) work.error ??= problemOf(error)
      throw error
    } finally {
      work.running -= 1
      this.#hasData = true
      this.#update()
    }
  }

  /** An installation over the live data cannot be given up, so it is repeated until it succeeds. */
  async #install({ id, from, to }: VolumeOperation, work: Work): Promise<void> {
    const { data, clock } = this.#context
    for (;;) {
      work.signal.throwIfAborted()
      try {
        await this.#engine.run('', () => data.install(id, plainAsideOf(id)))
        delete work.error
        return
      } catch (error) {
        if (from !== to) throw error
        work.error = problemOf(error)
        await sleep(clock, retryMs, work.signal)
      }
    }
  }

  /** The standbys of a set ask at the same time, and so share a snapshot. Other sets have other times. */
  async #keepCopy({ id, epoch }: VolumeSet): Promise<void> {
    const { plans, clock, fetchImage } = this.#context
    const abort = new AbortController()
    const signal = AbortSignal.any([abort.signal, this.#context.signal])
    const standby: Standby = { epoch, abort, signal, asked: 0 }
    this.#standbys.set(id, standby)
    let fetched: ReturnType<typeof imagesToFetch> = []
    for (
      let set = plans.sets.get(id)?.value;
      set && !signal.aborted;
      set = plans.sets.get(id)?.value
    ) {
      const { policy } = set
      const progress = { bytes: 0, signal }
      standby.error = await this.#receiver.round(set, progress).then(
        () => undefined,
        (error: unknown) => cutText(problemOf(error).message, 200),
      )
      this.#hasData = true
      this.#update()
      const images = imagesToFetch(set.images, set)
      for (const image of images)
        if (!fetched.some((each) => sameJson(each, image)))
          void fetchImage(image.name, signal, image.pin)
      fetched = images
      const offsetMs = Number.parseInt(id.slice(0, 8), 16)
      const untilNextMs = policy.intervalMs - ((clock.wallMs() + offsetMs) % policy.intervalMs)
      const usualMs = Math.min(untilNextMs, standby.error === undefined ? Infinity : 5 * retryMs)
      const pauseMs = progress.bytes > 0 ? this.#receiver.lackOfRoom.pauseMsOf(id) : 0
      await sleep(clock, Math.max(usualMs, pauseMs), signal)
    }
    this.#standbys.delete(id)
    this.#update()
  }

  /** The timer repeats what has failed. */
  async #attempt(what: string, task: () => Promise<void>): Promise<void> {
    const { log, signal } = this.#context
    try {
      if (!signal.aborted) await task()
    } catch (error) {
      log.debug(`cannot ${what} the volume data of this machine`, { cause: describeError(error) })
    }
  }

  async #report(): Promise<void> {
    const { core, data, machineId } = this.#context
    const { store } = core
    // A step that has failed must be reported even if nothing can be listed.
    const stored = await data.list().catch((error: unknown) => {
      if (this.#work.size + this.#standbys.size === 0) throw error
      return undefined
    })
    if (stored !== undefined) this.#hasData = hasData(stored)
    const report = shortened(this.#reportOf(stored ?? { trees: [], snapshots: [], aside: [] }))
    if (sameJson(report, this.#reported) || !this.#isDue(report)) return
    this.#reported = undefined
    await decideAndCommit(store, async () => {
      const before = await readRecord(store, keyspace.volumeStores, machineId)
      // The last rounds are read after the record, so that a repeated attempt cannot undo their withdrawal.
      const whole = this.#withLastRounds(report)
      const isSame = sameJson(whole, before?.value ?? emptyReport(machineId))
      const then = isSame ? [] : [keyspace.volumeStores.put(whole, machineId)]
      return {
        value: undefined,
        compare: [unchanged(keyspace.volumeStores.key(machineId), before)],
        then,
      }
    })
    this.#reported = report
  }

  /** A step that begins or ends is reported at once. Other changes wait for `routineReports`, and the timer tries again. */
  #isDue(report: VolumeStoreReport): boolean {
    const outcomesOf = ({ steps }: VolumeStoreReport) =>
      steps.map((step) => ({ ...step, bytes: 0 }))
    if (!this.#reported || !sameJson(outcomesOf(report), outcomesOf(this.#reported))) return true
    const kibibytes = Math.ceil(sizeOf(report) / 1024)
    return this.#routineBudget.take(this.#context.clock.monotonicMs(), kibibytes)
  }

  #reportOf({ snapshots, aside, pool }: StoredData): VolumeStoreReport {
    const { poolProblem } = this.#receiver
    const noRoomFor = this.#receiver.lackOfRoom.report().slice(0, volumeSetsMax)
    const bySet = Map.groupBy(snapshots, ({ set }) => set)
    const rounded = (bytes: number): number => Math.round(bytes / usageStepBytes) * usageStepBytes
    const steps = [...this.#work].map(([operation, work]): StepReport => {
      const { phase, isDone, bytes, totalBytes, snapshot, error } = work
      const known = { ...(totalBytes && { totalBytes }), ...(snapshot && { snapshot }) }
      return { operation, phase, isDone, bytes, ...known, ...(error && { error }) }
    })
    return {
      ...emptyReport(this.#context.machineId),
      ...(pool && {
        pool: { usedBytes: rounded(pool.usedBytes), freeBytes: rounded(pool.freeBytes) },
      }),
      ...(poolProblem !== undefined && { poolProblem: cutText(poolProblem, 500) }),
      ...(noRoomFor.length > 0 && { noRoomFor }),
      copies: [...this.#standbys].map(([set, { error }]) => {
        const [snapshot] = (bySet.get(set) ?? []).map(({ id }) => id).toSorted(newestFirst)
        return { set, ...(snapshot && { snapshot }), ...(error && { error }) }
      }),
      steps: steps.slice(0, volumeOperationsMax),
      aside: [...this.#stranded, ...aside]
        .slice(0, reportItemsMax)
        .map(({ path, sinceMs, cause, volumes }) => ({
          path,
          sinceMs,
          cause,
          volumes: volumes.slice(0, volumesTogetherMax),
        })),
    }
  }

  /** Changes of the engine are decided and made in one turn, so that no installation comes between. */
  async #cleanUp(): Promise<void> {
    const { core, data, machineId, plans } = this.#context
    const changesEngine = ({ kind }: Cleanup): boolean =>
      kind === 'release' || kind === 'setTreeAside'
    const stranded: AsideData[] = []
    const carryOut = (cleanup: Cleanup): Promise<void> =>
      this.#carryOut(cleanup).catch(async (error: unknown) => {
        if (!('cause' in cleanup) || !isJangadaError(error, 'JGD_VOLUME_NO_SPACE')) throw error
        const { id, cause } = cleanup
        const found = await data.locate(cleanup.kind === 'setTreeAside' ? id : cleanup)
        if (found.volumes.length > 0) stranded.push({ ...found, id, cause })
      })
    const deletions = await this.#engine.run('', async () => {
      const stored = await data.list()
      let all = this.#cleanupOf(stored, [])
      if (all.some(changesEngine)) {
        const records = await listRecords(core.store, keyspace.volumes, 'linearizable', {
          under: [machineId],
        })
        all = this.#cleanupOf(
          stored,
          records.map(({ value }) => value.name),
        )
      }
      for (const each of all.filter(changesEngine))
        await this.#attempt('release', () => carryOut(each))
      const unreleased = all.flatMap(({ kind, id }) =>
        kind === 'release' && !this.#released.has(id) ? id : [],
      )
      return all.filter((each) => !changesEngine(each) && !unreleased.includes(each.id))
    })
    for (const each of deletions) await this.#attempt('delete', () => carryOut(each))
    this.#stranded = stranded
    for (const id of this.#released)
      if (plans.operations.get(id) === undefined) this.#released.delete(id)
  }

  #cleanupOf(stored: StoredData, recorded: readonly string[]): Cleanup[] {
    const { machineId: machine, plans } = this.#context
    return cleanupOf({
      ...stored,
      machine,
      sets: plans.sets.values,
      operations: plans.operations.values,
      recorded: new Set(recorded),
      busy: new Set([...this.#work.keys(), ...this.#standbys.keys()]),
      released: this.#released,
      isNeeded: (set, snapshot) => this.#source.isNeeded(set, snapshot),
    })
  }

  async #carryOut(cleanup: Cleanup): Promise<void> {
    const { data, entropy } = this.#context
    const { kind, id } = cleanup
    this.#hasData = true
    if (kind === 'release') {
      await data.release(cleanup.volumes, plainAsideOf(id))
      this.#released.add(id)
    } else if (kind === 'deleteSnapshot' || kind === 'setSnapshotAside') {
      if (kind === 'setSnapshotAside') {
        const tree = toHex(entropy.bytes(8))
        await data.createTree(tree, cleanup)
        await this.#setAside(tree, cleanup.cause)
      }
      await data.deleteSnapshot(cleanup)
      this.#source.forget(cleanup.set, id)
    } else await (kind === 'setTreeAside' ? this.#setAside(id, cleanup.cause) : data[kind](id))
  }

  /** The old data of a move needs no event, because it is deleted once the units have run. */
  async #setAside(tree: string, cause: AsideCause): Promise<void> {
    const { data, plans, core, machineId: machine } = this.#context
    await data.setTreeAside(tree, cause)
    const aside = (await data.list()).aside.find(({ id }) => id === tree)
    const isMoved = plans.operations.values.some(
      ({ kind, phase, replaces }) =>
        ['move', 'pool'].includes(kind) && phase !== 'failed' && replaces.includes(tree),
    )
    if (aside === undefined || isMoved) return
    const what = `data of volume ${aside.volumes[0]} is set aside in ${aside.path}`
    const message =
      cause === 'newer'
        ? `${what}. It is from after the restored snapshot, and the volume may lack it. Next: compare them, and use "jangada volume import"`
        : `old ${what}. Delete it when you no longer need it`
    const event = { kind: 'volume.set-aside', severity: 'warning', message, machine } as const
    await reportAction({ ...this.#context, store: core.store }, event)
  }
}

const hasData = ({ trees, snapshots, aside, pool }: StoredData): boolean =>
  trees.length + snapshots.length + aside.length > 0 || pool !== undefined

const emptyReport = (machine: string): VolumeStoreReport => ({
  v: 1,
  machine,
  copies: [],
  steps: [],
  aside: [],
})

const sizeOf = (report: VolumeStoreReport): number => utf8(JSON.stringify(report)).length

/** A worker may write only a small record. The errors of copies repeat each other, and omitted steps get their turn later. */
export function shortened(report: VolumeStoreReport): VolumeStoreReport {
  let short = report
  for (let max = reportItemsMax; max >= 1 && sizeOf(short) > recordBytesMax; max /= 2) {
    const copies = report.copies.map(({ error, ...copy }, at) =>
      error && at < max ? { ...copy, error } : copy,
    )
    short = {
      ...report,
      copies,
      steps: report.steps.slice(0, max),
      aside: report.aside.slice(0, max),
      ...(report.noRoomFor && { noRoomFor: report.noRoomFor.slice(0, 4 * max) }),
      ...(report.lastRounds && { lastRounds: report.lastRounds.slice(0, 4 * max) }),
    }
  }
  return short
}

/** An error without a code of its own gets `code`. */
export function problemOf(
  error: unknown,
  code: ErrorCode = 'JGD_VOLUME_INTERRUPTED',
): VolumeProblem {
  const isBroken =
    !isJangadaError(error) || ['JGD_OUTCOME_UNKNOWN', 'JGD_UNREACHABLE'].includes(error.code)
  const message = cutText(isJangadaError(error) ? error.message : describeError(error), 500)
  if (isBroken || !isJangadaError(error)) return { code, message }
  return {
    code: error.code,
    message,
    ...(error.hint !== undefined && { hint: cutText(error.hint, 500) }),
  }
}
