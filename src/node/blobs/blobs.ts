/**
 * The blobs of the cluster: the files and images of projects, and the tables and results of jobs. They are too large
 * for the store, which holds only their digests.
 *
 * Every member keeps every blob that a project or job refers to, so a machine finds a blob as long as the cluster has a
 * quorum. Before a project is deployed, each of its blobs is copied to two members, or to one if no second member can
 * take it (`replicate`). The remaining members, and any new member, copy the blobs soon after. Machines that are not
 * Raft members read a blob when a unit needs it, and keep no copy. If only a former member has a blob, it hands the
 * blob over to the members. A machine can leave the cluster only after this handover (`findOnlyOn`).
 *
 * The exception is a pack (a blob of job results) that was written while no second member was ready. Another machine,
 * the pack's holder, keeps a copy (`copyToOneOf`). Members that lack the pack get it from the holder.
 */
import * as Type from 'typebox'
import { describeError, isJangadaError, JangadaError } from '../../base/errors.ts'
import { KeyedQueues } from '../../base/concurrency/keyed-queues.ts'
import { digest as digestSchema } from '../../core/records/fields.ts'
import type { JobPackRecord, JobSpec } from '../../core/records/schemas/job.ts'
import { jobPacks, jobs, projects, schedules } from '../../core/records/keyspace.ts'
import { type Clock, sleep, untilTickMs } from '../../ports/clock.ts'
import type { NewSha256 } from '../../ports/digest.ts'
import type { Disk } from '../../ports/files/disk.ts'
import type { Log } from '../../ports/log.ts'
import { listAll, listRecords } from '../cluster-state/follow.ts'
import { readLocalRecord } from '../cluster-state/record-access.ts'
import { unitFileOf } from '../cluster-state/unit-files.ts'
import type { StoreAccess } from '../replica/store-access.ts'
import { defineCall, noRequest } from '../wire/calls.ts'
import { handle, type Handler } from '../wire/handlers.ts'
import { BlobFiles } from './blob-files.ts'
import { listUnits, withAllFiles } from '../cluster-state/units.ts'
import type { Transfers } from './transfers.ts'
import { verified } from './verify.ts'

/** With two copies, a blob survives the loss of one machine. */
const copiesMin = 2
const checkEveryMs = 10_000
/**
 * The maximum pause before a failed copy is retried. It is long because a failed copy may transfer gigabytes first, for
 * example to a disk that is too small.
 */
const copyPauseMsMax = 300_000
/**
 * A blob that no record refers to is removed after this time. The delay protects a blob that a deployment is about to
 * use.
 */
export const unusedMsMax = 3_600_000
/** An unused pack of results is removed sooner, because it is never used again and the quota no longer counts it. */
const unusedPackMsMax = 30_000
/**
 * The interval at which a restricted worker asks a member which packs to keep. The leader records a new pack well
 * within this time, so the answer includes the pack.
 */
const heldPackCheckMs = 300_000
const responseTimeoutMs = 5000
/** A pack has a few megabytes at most. */
const packTimeoutMs = 15_000

const blobSchema = Type.Object({ digest: digestSchema })

const hasCall = defineCall({
  name: 'blob.has',
  callers: 'trusted',
  request: blobSchema,
  response: Type.Boolean(),
  timeoutMs: responseTimeoutMs,
})

/** Has a machine copy the blob. The response says whether it has the blob now. */
const keepCall = defineCall({
  name: 'blob.keep',
  callers: 'trusted',
  request: blobSchema,
  response: Type.Boolean(),
  // The largest blob takes nine minutes at the speed of `Throttle`.
  timeoutMs: 1_200_000,
})

const listCall = defineCall({
  name: 'blob.list',
  callers: 'trusted',
  request: noRequest,
  response: Type.Array(digestSchema),
  timeoutMs: responseTimeoutMs,
})

/** The packs whose holder is the caller. */
const listHeldCall = defineCall({
  name: 'blob.listHeld',
  callers: 'all',
  request: noRequest,
  response: Type.Array(digestSchema),
  timeoutMs: responseTimeoutMs,
})

export interface BlobsOptions {
  /** Resolves when this node first runs a member. */
  readonly memberStarted: Promise<void>
  readonly machineId: string
  readonly disk: Disk
  readonly newSha256: NewSha256
  readonly store: Pick<StoreAccess, 'range'>
  /** The ids of the machines that are Raft members. */
  readonly members: () => readonly string[]
  /** Whether this machine itself is a restricted worker. */
  readonly isThisMachineRestrictedWorker: () => boolean
  readonly transfers: Pick<Transfers, 'serve' | 'download' | 'call'>
  readonly clock: Clock
  readonly log: Log
  readonly signal: AbortSignal
}

export class Blobs {
  readonly #options: BlobsOptions
  readonly #files: BlobFiles
  /** Serializes the copying and removal of each blob on this node. */
  readonly #changes = new KeyedQueues()
  /** The blobs that this node could not copy or hand over at its last attempt. */
  readonly #failedCopies = new Map<string, { readonly pauseMs: number; readonly retryMs: number }>()
  /** For each digest, when the blob became idle (neither used nor requested) on this node, on the monotonic clock. */
  readonly #unusedSinceMs = new Map<string, number>()
  /** The stored blobs that are or were packs of results. */
  readonly #packs = new Set<string>()
  /**
   * Maps a digest to the machine that `copyToOneOf` is asking now. Even a restricted worker may read the blob that it
   * is offered.
   */
  readonly #offers = new Map<string, string>()
  /** The machines whose `blob.listHeld` is in progress. */
  readonly #listing = new Set<string>()
  /** The member that most recently failed to store a copy. It is asked last, because its disk may hang. */
  #lastFailedMember: string | undefined
  /**
   * True once this node has confirmed that the members have every used blob that is stored here. Always false while
   * this node is a member itself.
   */
  #isHandedOver = false
  readonly #firstBlob = Promise.withResolvers<void>()

  constructor(options: BlobsOptions) {
    this.#options = options
    this.#files = new BlobFiles(options.disk, 'blobs', options.newSha256)
    options.transfers.serve('blob', {
      open: (digest, offset) => this.#open(digest, offset),
      isOffered: (digest, machine) => this.#offers.get(digest) === machine,
    })
  }

  /**
   * Stores a blob on this node, and resolves with its digest. Rejects with JGD_DIGEST_MISMATCH if the digest is not
   * `expectedDigest`, and with the errors of `BlobFiles.receive`.
   */
  async receive(chunks: AsyncIterable<Uint8Array>, expectedDigest?: string): Promise<string> {
    this.#firstBlob.resolve()
    const expected = expectedDigest === undefined ? undefined : blobFile(expectedDigest)
    const digest = await this.#files.receive(chunks, expected)
    this.#unusedSinceMs.delete(digest)
    return digest
  }

  /**
   * Whether the blob is on this node or on a reachable member. The machine that has the blob then keeps it for another
   * `unusedMsMax`.
   */
  async exists(digest: string): Promise<boolean> {
    if (await this.#hasAndDelayRemoval(digest)) return true
    for (const machine of this.#otherMembers) {
      if (await this.#ask(machine, hasCall, digest)) return true
    }
    return false
  }

  /**
   * Resolves with 2 when two members have the blob, or with 1 if no second member can take it. Rejects with
   * JGD_NOT_FOUND when no member has it or can get it.
   */
  async replicate(digest: string, timeoutMs = keepCall.timeoutMs): Promise<number> {
    const { machineId, members, log } = this.#options
    let copies = members().includes(machineId) && (await this.#ensureLocalCopy(digest, [])) ? 1 : 0
    const isLast = (machine: string): number => Number(machine === this.#lastFailedMember)
    for (const machine of this.#otherMembers.toSorted((a, b) => isLast(a) - isLast(b))) {
      if (copies >= copiesMin) break
      if (await this.#ask(machine, keepCall, digest, timeoutMs)) copies += 1
      else this.#lastFailedMember = machine
    }
    if (copies === 0) throw missingBlobError(digest)
    if (copies < Math.min(copiesMin, members().length)) {
      log.warn('only one member has a blob so far', { digest })
    }
    return copies
  }

  /**
   * The digests of the used blobs that would be lost with the machine, because none of `others` has them. If `machine`
   * does not answer, it is assumed to have all blobs. If one of `others` does not answer, it is assumed to have none.
   */
  async findOnlyOn(machine: string, others: readonly string[]): Promise<ReadonlySet<string>> {
    const { store } = this.#options
    let found = (await readUsedBlobs(store, 'linearizable')).union(await readJobOfEachPack(store))
    for (const other of others) {
      if (found.size > 0) found = found.difference((await this.#listOn(other)) ?? new Set())
    }
    return found.size === 0 ? found : found.intersection((await this.#listOn(machine)) ?? found)
  }

  /**
   * Asks the machines in turn to copy the blob from this node. Resolves with the first that has done so, or with
   * undefined. The caller must record that machine as the `holder` of a pack, or else the copy is removed again.
   */
  async copyToOneOf(
    digest: string,
    machines: readonly string[],
    timeoutMs: number,
  ): Promise<string | undefined> {
    for (const machine of machines) {
      this.#offers.set(digest, machine)
      const hasCopied = await this.#ask(machine, keepCall, digest, timeoutMs)
      this.#offers.delete(digest)
      if (hasCopied) return machine
    }
    return undefined
  }

  /**
   * Reads the blob from this node or a member and passes it to `use`. Each iteration reads from the start, and throws
   * JGD_DIGEST_MISMATCH if the bytes do not match the digest.
   * When `use` rejects, it is called again with the next source. If all sources fail,
   * rejects with the first error other than JGD_NOT_FOUND, or else with JGD_NOT_FOUND.
   */
  read<T>(
    digest: string,
    use: (chunks: AsyncIterable<Uint8Array>) => Promise<T>,
    signal: AbortSignal,
    sources: readonly string[] = [this.#options.machineId, ...this.#otherMembers],
  ): Promise<T> {
    const { transfers, newSha256 } = this.#options
    const missingError = (): JangadaError => missingBlobError(digest)
    const download = { sha256: digest, sources, signal, missingError, waitsWhileBusy: true }
    return transfers.download({ kind: 'blob', ...download }, (read) =>
      use({ [Symbol.asyncIterator]: () => verified(read(0), blobFile(digest), newSha256()) }),
    )
  }

  /**
   * Copies missing blobs to this node while it is a member, and removes unused ones. Begins when the node has a member
   * or a blob.
   */
  start(): void {
    void this.#run()
  }

  async #run(): Promise<void> {
    const { clock, log, signal, memberStarted } = this.#options
    const stored = await this.#files.list().catch(() => undefined)
    if (stored?.length === 0) await Promise.race([memberStarted, this.#firstBlob.promise])
    while (!signal.aborted) {
      await sleep(clock, untilTickMs(clock, checkEveryMs), signal)
      try {
        if (!signal.aborted) await this.#check()
      } catch (error) {
        log.debug('cannot check the blobs', { cause: describeError(error) })
      }
    }
  }

  handlers(): readonly Handler[] {
    return [
      handle(hasCall, ({ digest }) => this.#hasAndDelayRemoval(digest)),
      handle(keepCall, ({ digest }, { peer }) => this.#ensureLocalCopy(digest, [peer.machineId])),
      handle(listCall, () => this.#files.list()),
      handle(listHeldCall, (_request, { peer }) => this.#listHeld(peer.machineId)),
    ]
  }

  /**
   * Lists the packs whose holder is `machine`. Throws JGD_OVERLOADED while another call for the same machine is in
   * progress, because each call reads the records of all packs.
   */
  async #listHeld(machine: string): Promise<readonly string[]> {
    if (this.#listing.has(machine)) {
      throw new JangadaError('JGD_OVERLOADED', 'the packs of this machine are being listed already')
    }
    this.#listing.add(machine)
    try {
      return await readHeldPacks(this.#options.store, machine)
    } finally {
      this.#listing.delete(machine)
    }
  }

  /** The digests of the blobs on the machine, or undefined if it does not answer. */
  async #listOn(machine: string): Promise<ReadonlySet<string> | undefined> {
    if (machine === this.#options.machineId) return new Set(await this.#files.list())
    const response = await this.#options.transfers.call(machine, listCall, {})
    return response === undefined ? undefined : new Set(response)
  }

  get #otherMembers(): readonly string[] {
    return this.#options.members().filter((machine) => machine !== this.#options.machineId)
  }

  async #check(): Promise<void> {
    const { machineId, members, store, isThisMachineRestrictedWorker } = this.#options
    const isMember = members().includes(machineId)
    const stored = await this.#files.list()
    if (isMember) this.#isHandedOver = false
    else if (stored.length === 0) return
    if (isThisMachineRestrictedWorker()) return this.#removeReleasedPacks(stored)
    const jobOfPack = await readJobOfEachPack(store)
    const used = (await readUsedBlobs(store, 'local')).union(jobOfPack)
    for (const digest of stored) if (jobOfPack.has(digest)) this.#packs.add(digest)
    await this.#removeUnused(stored, used)
    if (isMember) await this.#copyMissing(used.difference(new Set(stored)), jobOfPack)
    else if (!this.#isHandedOver) await this.#handOver()
  }

  /**
   * Replicates the blobs that only this former member has. Members copy blobs only from each other, so they would
   * otherwise never get these blobs.
   */
  async #handOver(): Promise<void> {
    const digests = await this.findOnlyOn(this.#options.machineId, this.#otherMembers)
    this.#isHandedOver = digests.size === 0
    await this.#copyWithBackoff(
      digests,
      async (digest) => (await this.replicate(digest).catch(() => 0)) > 0,
    )
  }

  async #removeUnused(stored: readonly string[], used: ReadonlySet<string>): Promise<void> {
    const { store } = this.#options
    for (const digest of used) this.#unusedSinceMs.delete(digest)
    const expired = stored.filter(
      (digest) =>
        this.#unusedMs(digest) >= (this.#packs.has(digest) ? unusedPackMsMax : unusedMsMax),
    )
    if (expired.length === 0) return
    // Confirm with a linearizable read, because the local records may be stale. Units are read only here, because
    // there are too many to read at every check.
    const ofProjects = await readUsedBlobs(store, 'linearizable')
    const units = await withAllFiles(
      store,
      (await listUnits(store)).map(({ value }) => value),
    )
    const needed = new Set([
      ...ofProjects,
      ...(await readJobOfEachPack(store)).keys(),
      ...units.flatMap((unit) => unitFileOf(unit).blobs),
    ])
    await this.#remove(expired, needed)
  }

  /**
   * A restricted worker is not allowed to read the records of packs, so it asks a member which packs it must keep, and
   * removes the others.
   */
  async #removeReleasedPacks(stored: readonly string[]): Promise<void> {
    const expired = stored.filter((digest) => this.#unusedMs(digest) >= heldPackCheckMs)
    if (expired.length === 0) return
    for (const member of this.#otherMembers) {
      const response = await this.#options.transfers.call(member, listHeldCall, {})
      if (response === undefined) continue
      const held = new Set(response)
      // Reset the timers of all held packs, so that they expire together and one request to a member covers them all.
      for (const digest of held) this.#unusedSinceMs.delete(digest)
      return this.#remove(expired, held)
    }
  }

  /**
   * The time since the blob was last used or requested. The count starts only when this method is first called after
   * that use.
   */
  #unusedMs(digest: string): number {
    const nowMs = this.#options.clock.monotonicMs()
    const sinceMs = this.#unusedSinceMs.get(digest) ?? nowMs
    this.#unusedSinceMs.set(digest, sinceMs)
    return nowMs - sinceMs
  }

  async #remove(expired: readonly string[], needed: ReadonlySet<string>): Promise<void> {
    for (const digest of expired) {
      await this.#changes.run(digest, async () => {
        // Keep the blob if its `#unusedSinceMs` entry is gone: a client or a deployment has asked for it meanwhile.
        if (!this.#unusedSinceMs.delete(digest) || needed.has(digest)) return
        this.#packs.delete(digest)
        await this.#files.remove(digest)
      })
    }
  }

  async #copyMissing(
    missing: ReadonlySet<string>,
    jobOfPack: ReadonlyMap<string, string>,
  ): Promise<void> {
    await this.#copyWithBackoff(missing, async (digest) => {
      if (await this.#ensureLocalCopy(digest, [])) return true
      const job = jobOfPack.get(digest)
      const pack = job && (await readLocalRecord(this.#options.store, jobPacks, job, digest))
      return pack ? this.#copyFromHolder(pack.value) : false
    })
  }

  /** Calls `copy` for each blob, unless that blob's copy failed recently. `copy` resolves with false on failure. */
  async #copyWithBackoff(
    digests: ReadonlySet<string>,
    copy: (digest: string) => Promise<boolean>,
  ): Promise<void> {
    const { clock } = this.#options
    for (const digest of this.#failedCopies.keys()) {
      if (!digests.has(digest)) this.#failedCopies.delete(digest)
    }
    for (const digest of digests) {
      const failed = this.#failedCopies.get(digest)
      if (failed !== undefined && clock.monotonicMs() < failed.retryMs) continue
      if (await copy(digest)) continue
      const pauseMs = Math.min(copyPauseMsMax, failed ? 2 * failed.pauseMs : checkEveryMs)
      this.#failedCopies.set(digest, { pauseMs, retryMs: clock.monotonicMs() + pauseMs })
    }
  }

  /**
   * Copies a pack from its holder. The holder may be a compromised worker, so the size and duration of the transfer are
   * limited. Resolves with false after a failure.
   */
  async #copyFromHolder({ digest, bytes, holder }: JobPackRecord): Promise<boolean> {
    if (holder === undefined) return false
    const { clock, log, signal } = this.#options
    const timeout = new AbortController()
    const timer = clock.after(packTimeoutMs, () => timeout.abort())
    const receive = (chunks: AsyncIterable<Uint8Array>): Promise<string> =>
      this.#files.receive(limitSize(chunks, digest, bytes))
    try {
      await this.read(digest, receive, AbortSignal.any([signal, timeout.signal]), [holder])
      return true
    } catch (error) {
      log.warn('cannot copy a pack from its holder', { digest, cause: describeError(error) })
      return false
    } finally {
      timer.cancel()
    }
  }

  #hasAndDelayRemoval(digest: string): Promise<boolean> {
    this.#unusedSinceMs.delete(digest)
    return this.#files.has(digest)
  }

  /** Copies a missing blob from `sources` or the members. Resolves with true if this node then has the blob. */
  #ensureLocalCopy(digest: string, sources: readonly string[]): Promise<boolean> {
    const { log, signal } = this.#options
    this.#firstBlob.resolve()
    return this.#changes.run(digest, async () => {
      if (await this.#hasAndDelayRemoval(digest)) return true
      const machines = [...new Set([...sources, ...this.#otherMembers])]
      try {
        await this.read(digest, (chunks) => this.#files.receive(chunks), signal, machines)
        return true
      } catch (error) {
        if (!signal.aborted) log.warn('cannot copy a blob', { digest, cause: describeError(error) })
        return false
      }
    })
  }

  /** Resolves with false if the machine answers no or does not answer. */
  async #ask(
    machine: string,
    call: typeof hasCall,
    digest: string,
    timeoutMs?: number,
  ): Promise<boolean> {
    return (await this.#options.transfers.call(machine, call, { digest }, timeoutMs)) === true
  }

  async #open(digest: string, start: number): Promise<AsyncIterable<Uint8Array> | undefined> {
    const chunks = (await this.#files.open(digest, { start }))?.chunks
    return chunks === undefined || start > 0 ? chunks : this.#removeIfDamaged(digest, chunks)
  }

  /** Otherwise a damaged file would count as a copy, and neither a member nor a client would replace it. */
  async *#removeIfDamaged(
    digest: string,
    chunks: AsyncIterable<Uint8Array>,
  ): AsyncGenerator<Uint8Array> {
    try {
      yield* verified(chunks, blobFile(digest), this.#options.newSha256())
    } catch (error) {
      if (isJangadaError(error, 'JGD_DIGEST_MISMATCH')) {
        this.#options.log.warn('removing a blob that is damaged on this disk', { digest })
        await this.#files.remove(digest)
      }
      throw error
    }
  }
}

const blobFile = (sha256: string) => ({ name: 'the blob', sha256 })

/** Passes the chunks of a blob on. Throws JGD_TOO_LARGE as soon as they exceed `bytesMax`. */
export async function* limitSize(
  chunks: AsyncIterable<Uint8Array>,
  digest: string,
  bytesMax: number,
): AsyncGenerator<Uint8Array> {
  let bytes = 0
  for await (const chunk of chunks) {
    bytes += chunk.length
    if (bytes > bytesMax) {
      throw new JangadaError('JGD_TOO_LARGE', `the blob ${digest} is larger than expected`)
    }
    yield chunk
  }
}

const missingBlobError = (digest: string): JangadaError =>
  new JangadaError('JGD_NOT_FOUND', `no member has the blob ${digest}`, {
    hint: 'upload the files and images of the project again: jangada compose up',
  })

async function readUsedBlobs(
  store: Pick<StoreAccess, 'range'>,
  consistency: 'local' | 'linearizable',
): Promise<ReadonlySet<string>> {
  const found = await listRecords(store, projects, consistency)
  // Read the schedules before the jobs. A schedule may create a job and then be removed between the two reads. The
  // other order would miss both the schedule and its job.
  const allSchedules = await listRecords(store, schedules, consistency)
  const allJobs = await listRecords(store, jobs, consistency)
  return new Set([
    ...found.flatMap(({ value }) => value.history.flatMap(({ blobs }) => blobs)),
    ...[...allSchedules, ...allJobs].flatMap(({ value }) => blobsOfJob(value.spec)),
  ])
}

/** Maps each pack's digest to the name of its job. */
async function readJobOfEachPack(
  store: Pick<StoreAccess, 'range'>,
): Promise<ReadonlyMap<string, string>> {
  const { items } = await listAll(store, jobPacks.range, 'local', { keysOnly: true })
  return new Map(items.map(({ key }) => jobPacks.partsOf(key)).map(([job, pack]) => [pack, job]))
}

/** The digests of the packs whose holder is `machine`. */
async function readHeldPacks(
  store: Pick<StoreAccess, 'range'>,
  machine: string,
): Promise<readonly string[]> {
  const packs = await listRecords(store, jobPacks, 'linearizable')
  return packs.flatMap(({ value }) => (value.holder === machine ? value.digest : []))
}

/** The digests of a job's table blocks. */
export const blocksOf = ({ table }: JobSpec): readonly string[] =>
  table?.kind === 'blocks' ? table.blocks.map(({ digest }) => digest) : []

/** The blocks of a job's table, and the blobs that the job's file mounts or runs. */
export const blobsOfJob = (spec: JobSpec): readonly string[] => [
  ...blocksOf(spec),
  ...(spec.blobs ?? []),
]
