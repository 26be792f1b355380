/**
 * The blobs of the cluster: the files and images of projects. They are too large for the store, which holds only
 * their digests, in the records of the projects.
 *
 * Every member keeps every blob that a project refers to, so a machine finds a blob as long as the cluster has a
 * quorum. A project is deployed only after two members have each of its blobs (`replicate`). The other members, and
 * new ones, copy them soon after. Machines without a member read a blob when a unit needs it, and keep no copy.
 */
import * as Type from 'typebox'
import { describeError, JangadaError } from '../../base/errors.ts'
import { digest as digestSchema } from '../../core/records/fields.ts'
import { placements, projects, units } from '../../core/records/keyspace.ts'
import { type Clock, sleep } from '../../ports/clock.ts'
import type { NewSha256 } from '../../ports/digest.ts'
import type { Disk } from '../../ports/disk.ts'
import type { Log } from '../../ports/log.ts'
import type { PeerIdentity } from '../../ports/streams.ts'
import { onlyBytes, readSlowly, TransferLimit } from '../assets/transfer.ts'
import { listRecords } from '../cluster-state/follow.ts'
import { readLocalRecord } from '../cluster-state/record-access.ts'
import { unitFileOf } from '../cluster-state/unit-files.ts'
import type { StoreAccess } from '../replica/store-access.ts'
import { checker } from '../replica/wire-schemas.ts'
import type { CallContext, CallMethods, CallStream } from '../wire/calls.ts'
import { BlobFiles } from './blob-files.ts'

/** A blob survives the loss of one machine. */
const copiesMin = 2
const checkEveryMs = 10_000
/** A blob that no project refers to is removed after this time. Until then, a deployment may be about to use it. */
const unusedMsMax = 3_600_000
const answerTimeoutMs = 5000
/** The largest blob takes nine minutes at the speed of `readSlowly`. */
const copyTimeoutMs = 1_200_000
const transfersMax = 16
/** The pause before all sources are asked again, when one of them was too busy. */
const busyPauseMs = 250

const checkRequest = checker(Type.Object({ digest: digestSchema }))

export interface BlobsOptions {
  readonly machineId: string
  readonly disk: Disk
  readonly newSha256: NewSha256
  readonly store: () => Pick<StoreAccess, 'range'>
  /** The ids of the machines that have a member. */
  readonly members: () => readonly string[]
  readonly isRestrictedWorker: (peer: PeerIdentity) => boolean
  /** Opens a stream of its own to the machine. */
  readonly connect: (
    machine: string,
  ) => Promise<Pick<CallStream, 'call' | 'streamingCall' | 'close'>>
  readonly clock: Clock
  readonly log: Log
  readonly signal: AbortSignal
}

export class Blobs {
  readonly #options: BlobsOptions
  readonly #files: BlobFiles
  readonly #transfers = new TransferLimit(transfersMax)
  /** The copies to this node that are in progress, by digest. */
  readonly #copies = new Map<string, Promise<unknown>>()
  /** Since when no project has referred to each blob on this node, on the monotonic clock. */
  readonly #unusedSinceMs = new Map<string, number>()

  constructor(options: BlobsOptions) {
    this.#options = options
    this.#files = new BlobFiles(options.disk, options.newSha256)
  }

  /**
   * Stores a blob on this node, and resolves with its digest. Rejects with JGD_DIGEST_MISMATCH if that is not
   * `expectedDigest`, and like `BlobFiles.receive`.
   */
  async receive(chunks: AsyncIterable<Uint8Array>, expectedDigest?: string): Promise<string> {
    const checked = expectedDigest === undefined ? chunks : this.#verified(chunks, expectedDigest)
    const digest = await this.#files.receive(checked)
    this.#unusedSinceMs.delete(digest)
    return digest
  }

  /** Whether this node or a member that answers has the blob. */
  async exists(digest: string): Promise<boolean> {
    if (await this.#files.has(digest)) return true
    for (const machine of this.#otherMembers) {
      if (await this.#ask(machine, 'blob.has', digest, answerTimeoutMs)) return true
    }
    return false
  }

  /**
   * Resolves when two members have the blob, or one if no second member can take it. Rejects with JGD_NOT_FOUND when
   * none has it or can get it.
   */
  async replicate(digest: string): Promise<void> {
    const { machineId, members, log } = this.#options
    let copies = members().includes(machineId) && (await this.#keep(digest, [])) ? 1 : 0
    for (const machine of this.#otherMembers) {
      if (copies >= copiesMin) return
      if (await this.#ask(machine, 'blob.keep', digest, copyTimeoutMs)) copies += 1
    }
    if (copies === 0) throw missingBlobError(digest)
    if (copies < Math.min(copiesMin, members().length)) {
      log.warn('only one member has a blob so far', { digest })
    }
  }

  /**
   * Passes the blob to `use`, from this node or from a member. The chunks end with JGD_DIGEST_MISMATCH if they are not
   * the blob. When `use` rejects, it is called again with the next source. Rejects with the first error that says
   * more than that a machine lacks the blob, or else with JGD_NOT_FOUND.
   */
  async read<T>(
    digest: string,
    use: (chunks: AsyncIterable<Uint8Array>) => Promise<T>,
    signal: AbortSignal,
    sources: readonly string[] = [this.#options.machineId, ...this.#otherMembers],
  ): Promise<T> {
    for (;;) {
      const errors: unknown[] = []
      for (const machine of sources) {
        signal.throwIfAborted()
        try {
          return await use(this.#verified(this.#readFrom(machine, digest, signal), digest))
        } catch (error) {
          errors.push(error)
        }
      }
      const codeOf = (error: unknown): unknown =>
        error instanceof JangadaError ? error.code : undefined
      if (!errors.some((error) => codeOf(error) === 'JGD_OVERLOADED')) {
        throw errors.find((error) => codeOf(error) !== 'JGD_NOT_FOUND') ?? missingBlobError(digest)
      }
      await sleep(this.#options.clock, busyPauseMs, signal)
    }
  }

  /** Copies missing blobs to this node while it has a member, and removes unused ones. Never rejects. */
  async run(): Promise<void> {
    const { clock, log, signal } = this.#options
    while (!signal.aborted) {
      await sleep(clock, checkEveryMs, signal)
      try {
        if (!signal.aborted) await this.#check()
      } catch (error) {
        log.debug('cannot check the blobs', { cause: describeError(error) })
      }
    }
  }

  methods(): CallMethods {
    const keep = (body: unknown, { peer }: CallContext): Promise<boolean> =>
      this.#keep(checkRequest(body).digest, [peer.machineId])
    return {
      calls: new Map([
        ['blob.has', (body) => this.#files.has(checkRequest(body).digest)],
        ['blob.keep', keep],
      ]),
      streamingCalls: new Map([
        [
          'blob.read',
          (body, { peer }, signal) => this.#send(checkRequest(body).digest, peer, signal),
        ],
      ]),
    }
  }

  get #otherMembers(): readonly string[] {
    return this.#options.members().filter((machine) => machine !== this.#options.machineId)
  }

  async #check(): Promise<void> {
    const { machineId, members, store, clock } = this.#options
    const isMember = members().includes(machineId)
    const stored = await this.#files.list()
    if (!isMember && stored.length === 0) return
    const used = await readUsedBlobs(store(), 'local')
    if (isMember) for (const digest of used) await this.#keep(digest, [])
    const nowMs = clock.monotonicMs()
    for (const digest of stored) {
      const sinceMs = used.has(digest) ? nowMs : (this.#unusedSinceMs.get(digest) ?? nowMs)
      this.#unusedSinceMs.set(digest, sinceMs)
      if (nowMs - sinceMs < unusedMsMax) continue
      // This node's copy of the records may be old, and a deployment may ask for the blob meanwhile.
      const isUsed = (await readUsedBlobs(store(), 'linearizable')).has(digest)
      if (!isUsed && this.#unusedSinceMs.delete(digest)) await this.#files.remove(digest)
    }
  }

  /** Resolves with true when this node has the blob, after it has tried to copy it from `sources` and the members. */
  async #keep(digest: string, sources: readonly string[]): Promise<boolean> {
    const { log, signal } = this.#options
    this.#unusedSinceMs.delete(digest)
    await this.#copies.get(digest)
    if (await this.#files.has(digest)) return true
    const machines = [...new Set([...sources, ...this.#otherMembers])]
    const copy = this.read(digest, (chunks) => this.#files.receive(chunks), signal, machines)
      .catch((error: unknown) =>
        log.debug('cannot copy a blob', { digest, cause: describeError(error) }),
      )
      .finally(() => this.#copies.delete(digest))
    this.#copies.set(digest, copy)
    await copy
    return this.#files.has(digest)
  }

  /** Resolves with false also when the machine does not answer. */
  async #ask(machine: string, method: string, digest: string, timeoutMs: number): Promise<boolean> {
    try {
      const calls = await this.#options.connect(machine)
      return (await calls.call(method, { digest }, timeoutMs).finally(() => calls.close())) === true
    } catch (error) {
      this.#options.log.debug('cannot ask a member for a blob', {
        machine,
        cause: describeError(error),
      })
      return false
    }
  }

  async *#readFrom(
    machine: string,
    digest: string,
    signal: AbortSignal,
  ): AsyncGenerator<Uint8Array> {
    if (machine === this.#options.machineId) {
      yield* this.#files.read(digest)
      return
    }
    const calls = await this.#options.connect(machine)
    try {
      yield* onlyBytes(calls.streamingCall('blob.read', { digest }, signal))
    } finally {
      calls.close()
    }
  }

  async *#verified(
    chunks: AsyncIterable<Uint8Array>,
    expected: string,
  ): AsyncGenerator<Uint8Array> {
    const digest = this.#options.newSha256()
    // The last chunk is held back, so that no reader gets a complete archive with wrong content.
    let held: Uint8Array | undefined
    for await (const chunk of chunks) {
      digest.update(chunk)
      if (held !== undefined) yield held
      held = chunk
    }
    if (digest.digestHex() !== expected) {
      throw new JangadaError(
        'JGD_DIGEST_MISMATCH',
        `the bytes of the blob ${expected} have another digest`,
        {
          hint: 'a file has changed during the upload, or a transfer was interrupted: try again',
        },
      )
    }
    if (held !== undefined) yield held
  }

  async *#send(
    digest: string,
    peer: PeerIdentity,
    signal: AbortSignal,
  ): AsyncGenerator<Uint8Array> {
    const { store, isRestrictedWorker, clock } = this.#options
    if (isRestrictedWorker(peer) && !(await isUsedOn(store(), peer.machineId, digest))) {
      throw new JangadaError('JGD_FORBIDDEN', `no unit on this machine uses the blob ${digest}`)
    }
    yield* this.#transfers.send(peer.machineId, () =>
      readSlowly(this.#files.read(digest), clock, signal),
    )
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
  return new Set(found.flatMap(({ value }) => value.revisions.flatMap(({ blobs }) => blobs)))
}

async function isUsedOn(
  store: Pick<StoreAccess, 'range'>,
  machine: string,
  digest: string,
): Promise<boolean> {
  for (const { value } of await listRecords(store, placements, 'linearizable', {
    under: [machine],
  })) {
    const unit = await readLocalRecord(store, units, value.unit)
    if (unit !== undefined && unitFileOf(unit.value).blobs.includes(digest)) return true
  }
  return false
}
