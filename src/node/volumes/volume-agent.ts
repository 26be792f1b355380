/**
 * Makes this machine's volume data match the records: it does the work of the operations whose target it is, copies the
 * sets whose standby it is, and cleans up. It reports what it holds in one record, from which the leader decides.
 */
import { CoalescedTask } from '../../base/concurrency/coalesced-task.ts'
import { KeyedQueues } from '../../base/concurrency/keyed-queues.ts'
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
  type VolumeStoreReport,
  volumesTogetherMax,
  type WorkPhase,
} from '../../core/records/schemas/volume.ts'
import { recordBytesMax } from '../../core/records/worker-access.ts'
import { type Cleanup, cleanupOf, plainAsideOf } from '../../core/volumes/cleanup.ts'
import { newestFirst } from '../../core/volumes/snapshots.ts'
import { pollUntil, sleep, type Timer } from '../../ports/clock.ts'
import type { Bytes, StoredData } from '../../ports/engine/volume-store.ts'
import { onlyBytes } from '../blobs/limits.ts'
import { reportAction } from '../cluster-state/events.ts'
import { follow, listRecords } from '../cluster-state/follow.ts'
import { decideAndCommit, readRecord, unchanged } from '../cluster-state/record-access.ts'
import type { CallContext, CallMethods, StreamingHandler } from '../wire/calls.ts'
import { checkArchive, unlessAborted } from './client.ts'
import { type VolumeAgentOptions, type VolumeContext, VolumePlans } from './context.ts'
import { type Progress, VolumeReceiver } from './receiver.ts'
import { VolumeSource } from './source.ts'

/** How often progress is reported, and how often a pool is checked for room. */
const busyEveryMs = 1000
const idleEveryMs = 5000
const retryMs = 2000
/** Smaller changes of a pool's usage are not reported. */
const usageStepBytes = 16 * 2 ** 20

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
  error?: string | undefined
}

export class VolumeAgent {
  readonly #context: VolumeContext
  readonly #source: VolumeSource
  readonly #receiver: VolumeReceiver
  readonly #reportTask = new CoalescedTask(() => this.#attempt('report', () => this.#report()))
  readonly #cleanupTask = new CoalescedTask(() => this.#attempt('clean up', () => this.#cleanUp()))
  /** Only one change of the engine's volumes is decided and made at a time. */
  readonly #engine = new KeyedQueues()
  /** By operation. An entry stays until its phase is over and nothing of it runs. */
  readonly #work = new Map<string, Work>()
  /** By set. An entry stays until its loop has ended. */
  readonly #standbys = new Map<string, Standby>()
  readonly #released = new Set<string>()
  #reported: VolumeStoreReport | undefined
  /** False if the machine held nothing when it last looked. */
  #hasData = true
  #timer: Timer | undefined

  constructor(options: VolumeAgentOptions) {
    this.#context = { ...options, plans: new VolumePlans(() => this.#update()) }
    this.#source = new VolumeSource(this.#context, () => this.#cleanupTask.request())
    this.#receiver = new VolumeReceiver(this.#context, this.#source)
  }

  /** Runs until the signal aborts. Never rejects. */
  run(): Promise<void> {
    const { core, plans: copy, signal } = this.#context
    signal.addEventListener('abort', () => this.#timer?.cancel(), { once: true })
    const range = keyspace.volumeOperationsAndSets
    return follow({
      ...this.#context,
      store: core().store,
      range,
      copy,
      consistency: 'linearizable',
    })
  }

  methods(): CallMethods {
    const { calls, streamingCalls } = this.#source.methods()
    const upload: StreamingHandler = (...args) => this.#fetchArchive(...args)
    return { calls, streamingCalls: new Map([...streamingCalls, ['volume.upload', upload]]) }
  }

  /** Only a trusted machine may call this. It is a streaming call without items, because those have no time limit. */
  async *#fetchArchive(body: unknown, { callsToPeer }: CallContext, signal: AbortSignal) {
    const { operation, volume } = checkArchive(body)
    const items = callsToPeer.streamingCall('volume.archive', { operation, volume }, signal)
    await this.upload(operation, volume, onlyBytes(unlessAborted(items, signal)))
    yield* []
  }

  /** Stores the tar archive of one volume of an import. A failure also ends the operation. */
  async upload(id: string, volume: string, archive: Bytes): Promise<void> {
    await pollUntil(this.#context, () => this.#work.has(id), { msMax: retryMs })
    const [operation, work] = [this.#context.plans.operations.get(id)?.value, this.#work.get(id)]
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
    const standby: Standby = { epoch, abort: new AbortController() }
    const signal = AbortSignal.any([standby.abort.signal, this.#context.signal])
    this.#standbys.set(id, standby)
    let fetched: readonly string[] = []
    for (
      let set = plans.sets.get(id)?.value;
      set && !signal.aborted;
      set = plans.sets.get(id)?.value
    ) {
      const { images, policy } = set
      standby.error = await this.#receiver.round(set, { bytes: 0, signal }).then(
        () => undefined,
        (error: unknown) => cutText(problemOf(error).message, 200),
      )
      this.#hasData = true
      this.#update()
      for (const image of images) if (!fetched.includes(image)) void fetchImage(image, signal)
      fetched = images
      const offsetMs = Number.parseInt(id.slice(0, 8), 16)
      const untilNextMs = policy.intervalMs - ((clock.wallMs() + offsetMs) % policy.intervalMs)
      await sleep(
        clock,
        Math.min(untilNextMs, standby.error === undefined ? Infinity : 5 * retryMs),
        signal,
      )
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
    const { store } = core()
    // A step that has failed must be reported even if nothing can be listed.
    const stored = await data.list().catch((error: unknown) => {
      if (this.#work.size + this.#standbys.size === 0) throw error
      return undefined
    })
    if (stored !== undefined) this.#hasData = hasData(stored)
    const report = shortened(this.#reportOf(stored ?? { trees: [], snapshots: [], aside: [] }))
    if (sameJson(report, this.#reported)) return
    this.#reported = undefined
    await decideAndCommit(store, async () => {
      const before = await readRecord(store, keyspace.volumeStores, machineId)
      const isSame = sameJson(report, before?.value ?? emptyReport(machineId))
      const then = isSame ? [] : [keyspace.volumeStores.put(report, machineId)]
      return {
        value: undefined,
        compare: [unchanged(keyspace.volumeStores.key(machineId), before)],
        then,
      }
    })
    this.#reported = report
  }

  #reportOf({ snapshots, aside, pool }: StoredData): VolumeStoreReport {
    const { poolProblem } = this.#receiver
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
      copies: [...this.#standbys].map(([set, { error }]) => {
        const [snapshot] = (bySet.get(set) ?? []).map(({ id }) => id).toSorted(newestFirst)
        return { set, ...(snapshot && { snapshot }), ...(error && { error }) }
      }),
      steps: steps.slice(0, volumeOperationsMax),
      aside: aside
        .slice(0, reportItemsMax)
        .map(({ path, volumes }) => ({ path, volumes: volumes.slice(0, volumesTogetherMax) })),
    }
  }

  /** Changes of the engine are decided and made in one turn, so that no installation comes between. */
  async #cleanUp(): Promise<void> {
    const { core, data, machineId, plans } = this.#context
    const changesEngine = ({ kind }: Cleanup): boolean =>
      kind === 'release' || kind === 'setTreeAside'
    const deletions = await this.#engine.run('', async () => {
      const stored = await data.list()
      let all = this.#cleanupOf(stored, [])
      if (all.some(changesEngine)) {
        const records = await listRecords(core().store, keyspace.volumes, 'linearizable', {
          under: [machineId],
        })
        all = this.#cleanupOf(
          stored,
          records.map(({ value }) => value.name),
        )
      }
      for (const each of all.filter(changesEngine))
        await this.#attempt('release', () => this.#carryOut(each))
      const unreleased = all.flatMap(({ kind, id }) =>
        kind === 'release' && !this.#released.has(id) ? id : [],
      )
      return all.filter((each) => !changesEngine(each) && !unreleased.includes(each.id))
    })
    for (const each of deletions) await this.#attempt('delete', () => this.#carryOut(each))
    for (const id of this.#released)
      if (plans.operations.get(id) === undefined) this.#released.delete(id)
  }

  #cleanupOf(stored: StoredData, recorded: readonly string[]): Cleanup[] {
    const { machineId: machine, plans } = this.#context
    return cleanupOf({
      ...{ ...stored, machine, sets: plans.sets.values, operations: plans.operations.values },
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
        await this.#setAside(tree)
      }
      await data.deleteSnapshot(cleanup)
      this.#source.forget(cleanup.set, id)
    } else await (kind === 'setTreeAside' ? this.#setAside(id) : data[kind](id))
  }

  /** The old data of a move needs no event, because it is deleted once the units have run. */
  async #setAside(tree: string): Promise<void> {
    const { data, plans, core, machineId: machine } = this.#context
    await data.setTreeAside(tree)
    const aside = (await data.list()).aside.find(({ id }) => id === tree)
    const isMoved = plans.operations.values.some(
      ({ kind, phase, replaces }) =>
        ['move', 'pool'].includes(kind) && phase !== 'failed' && replaces.includes(tree),
    )
    if (aside === undefined || isMoved) return
    const message = `old data of volume ${aside.volumes[0]} is set aside in ${aside.path}. Delete it when you no longer need it`
    const event = { kind: 'volume.set-aside', severity: 'warning', message, machine } as const
    await reportAction({ ...this.#context, store: core().store }, event)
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

/** A worker may write only a small record. The errors of copies repeat each other, and omitted steps get their turn later. */
export function shortened(report: VolumeStoreReport): VolumeStoreReport {
  let short = report
  for (
    let max = reportItemsMax;
    max >= 1 && utf8(JSON.stringify(short)).length > recordBytesMax;
    max /= 2
  ) {
    const copies = report.copies.map(({ error, ...copy }, at) =>
      error && at < max ? { ...copy, error } : copy,
    )
    short = {
      ...report,
      copies,
      steps: report.steps.slice(0, max),
      aside: report.aside.slice(0, max),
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
