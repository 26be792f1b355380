/**
 * Copies a missing container image from another machine, so that the agent need not ask a registry. The leader knows
 * which machines have the image. One of them sends the archive of `docker save`, and this machine loads it.
 *
 * Copying is best effort. Whenever it fails, the agent pulls the image as usual.
 * `docs/decisions/engine.md` has the reasons.
 */
import * as Type from 'typebox'
import { blobOfImage } from '../../base/units/blobs.ts'
import { describeError, isJangadaError, JangadaError } from '../../base/errors.ts'
import { KeyedQueues } from '../../base/concurrency/keyed-queues.ts'
import { normalizeImageName } from '../../core/image-gc/image-names.ts'
import type { MachineSummary } from '../../core/records/summaries.ts'
import { maySendImages } from '../../core/trust/image-sender.ts'
import type { ImageArchives } from '../../ports/files/blobs.ts'
import { type Clock, sleep } from '../../ports/clock.ts'
import type { Entropy } from '../../ports/entropy.ts'
import type { CopyImage, Images } from '../../ports/engine/images.ts'
import type { Log } from '../../ports/log.ts'
import type { PeerIdentity } from '../../ports/network/streams.ts'
import { Throttle, TransferLimit } from '../blobs/limits.ts'
import { startableUnits } from '../cluster-state/startable-units.ts'
import { unitFileOf } from '../cluster-state/unit-files.ts'
import type { ImageHolders, ImageSource } from '../leader/image-holders.ts'
import type { StoreAccess } from '../replica/store-access.ts'
import { bytesSchema, defineCall, defineStreamingCall, type RequestOf } from '../wire/calls.ts'
import type { Forwarder } from '../wire/forwarder.ts'
import { handle, type Handler, handleStreaming } from '../wire/handlers.ts'
import type { PeerConnections } from '../wire/peer-connections.ts'
import { copyTag, digestInName, digestName } from '../../base/units/image-digests.ts'
import { registryDigest } from '../../core/records/fields.ts'
import { readPinnedImage } from '../cluster-state/units.ts'

/** The number of machines that the leader names for an image. */
const sourcesMax = 32
/**
 * A round ends when this many machines have failed to send an image, because each may have taken minutes. A machine that
 * lacks the image or a part of it does not count.
 */
const failuresMax = 3
/**
 * The maximum number of images that this machine sends at once. It is low, because the engine writes each archive to
 * its disk before it sends the first byte.
 */
const transfersMax = 2
/** A machine does not send an image if less than this share of its disk would be free during the transfer. */
const freeShareMin = 0.1
/**
 * A copy is aborted when the source sends nothing for this long. This includes the time that the source's engine needs
 * to prepare the archive.
 */
export const idleTimeoutMs = 120_000
const copyMsMax = 3_600_000
/** If the sources are busy, a machine waits up to this long for one to become free, or for a new source. */
const busyMsMax = 60_000
const busyPauseMs = 2000
/** For this long after a failed copy, other units with the same image pull it from the registry directly. */
const pauseAfterFailureMs = 10_000

const imageName = Type.String({ minLength: 1, maxLength: 512 })

/** Asks the leader which machines have an image. */
const locateCall = defineCall({
  name: 'image.locate',
  callers: 'all',
  request: Type.Object({ name: imageName }),
  response: Type.Array(
    Type.Object({
      machine: Type.String(),
      id: Type.String(),
      digest: Type.Optional(registryDigest),
    }),
    { maxItems: sourcesMax },
  ),
  timeoutMs: 2000,
})

const readCall = defineStreamingCall({
  name: 'image.read',
  callers: 'all',
  request: Type.Object({ name: imageName, id: Type.String() }),
  item: bytesSchema,
})

/** The parts of `ClusterCore` that the copies need. */
interface ClusterAccess {
  readonly store: Pick<StoreAccess, 'range'>
  readonly connections: Pick<PeerConnections, 'openTransferTo'>
  readonly forwarder: Pick<Forwarder, 'callLeader'>
  readonly leaderControllers: { readonly imageHolders: ImageHolders } | undefined
  machine(id: string): MachineSummary | undefined
  isRestrictedMachine(id: string): boolean
  isRestrictedWorker(peer: Pick<PeerIdentity, 'machineId' | 'keyHash' | 'roleCeiling'>): boolean
}

export interface PeerImagesOptions {
  readonly machineId: string
  readonly core: ClusterAccess
  readonly images: Pick<Images, 'imageId' | 'images' | 'diskSpace'>
  readonly archives: Pick<ImageArchives, 'save' | 'load'>
  readonly clock: Clock
  readonly entropy: Entropy
  readonly log: Log
}

type CopyOptions = Parameters<CopyImage>[1]

export class PeerImages {
  readonly #options: PeerImagesOptions
  /** Each receiver gets one transfer at most, so that a compromised worker cannot occupy both slots. */
  readonly #transfers = new TransferLimit(transfersMax, 1)
  /** Many units on a machine may need the same missing image. Only the first unit copies it. */
  readonly #copies = new KeyedQueues()
  /** The images whose copies have failed in the last `pauseAfterFailureMs`. */
  readonly #recentFailures = new Set<string>()

  constructor(options: PeerImagesOptions) {
    this.#options = options
  }

  /** Implements `CopyImage`. */
  async copy(reference: string, options: CopyOptions): Promise<boolean> {
    const { images, clock, log } = this.#options
    const name = normalizeImageName(reference)
    // Do not copy an image that a file names by its digest: only a pull proves that digest, because `docker load` drops
    // it. Images built by the cluster are not copied either, because they come from the members' blob
    // storage.
    if (/@|^sha256:/.test(name) || blobOfImage(reference) !== undefined) return false
    const pin = options.digest === undefined ? undefined : { name, digest: options.digest }
    const wanted = pin === undefined ? name : digestName(pin)
    return this.#copies.run(name, async () => {
      if (options.signal.aborted) return false
      try {
        if ((await this.#idOf(wanted)) !== undefined) return true
        if (this.#recentFailures.has(wanted)) return false
        // A copy gets the tag only if the tag is free here, and the source has the image under it.
        const hasTag = pin !== undefined && (await images.imageId(name)) !== undefined
        return await this.#copyFromAny(wanted, new Set(hasTag ? [wanted] : [name, wanted]), options)
      } catch (error) {
        if (options.signal.aborted) return false
        log.info('cannot copy an image from another machine; pulling it instead', {
          image: wanted,
          cause: describeError(error),
        })
        this.#recentFailures.add(wanted)
        clock.after(pauseAfterFailureMs, () => this.#recentFailures.delete(wanted))
        return false
      }
    })
  }

  handlers(): readonly Handler[] {
    return [
      handle(locateCall, ({ name }, { peer }) => this.#locate(name, peer.machineId)),
      handleStreaming(readCall, (request, { peer }, signal) =>
        this.#send(request, peer.machineId, signal),
      ),
    ]
  }

  /**
   * The id of the image with this tag or `digestName` on this machine. containerd's image store may have both a pulled
   * image and a copy of it. The copy comes first, because the engine can always save it.
   */
  async #idOf(name: string): Promise<string | undefined> {
    const { images } = this.#options
    const digest = digestInName(name)
    const copy = digest === undefined ? undefined : await images.imageId(copyTag({ name, digest }))
    return copy ?? images.imageId(name)
  }

  /**
   * Asks each machine that has the image `wanted` for each of `names`. Resolves with false if no machine has the image.
   * Rejects with the error of the last source.
   */
  async #copyFromAny(
    wanted: string,
    names: ReadonlySet<string>,
    options: CopyOptions,
  ): Promise<boolean> {
    const { clock, log } = this.#options
    const { signal, onProgress } = options
    const deadlineMs = clock.monotonicMs() + busyMsMax
    for (;;) {
      const errors: unknown[] = []
      const failed = new Set<ImageSource>()
      const sources = await this.#options.core.forwarder.callLeader(locateCall, { name: wanted })
      const tries = [...names].flatMap((name) => sources.map((source) => ({ source, name })))
      for (const { source, name } of tries) {
        signal.throwIfAborted()
        if (failed.size >= failuresMax) break
        if (failed.has(source)) continue
        try {
          await this.#copyFrom(source, name, options)
          log.info('copied an image from another machine', { image: name, machine: source.machine })
          return true
        } catch (error) {
          errors.push(error)
          if (isJangadaError(error, 'JGD_NOT_FOUND')) continue
          // A source with an incomplete image may still have a complete copy under the next name.
          if (isJangadaError(error, 'JGD_IMAGE_MISSING')) continue
          failed.add(source)
        }
      }
      if (errors.length === 0) return false
      const isBusy = errors.some((error) => isJangadaError(error, 'JGD_OVERLOADED'))
      if (!isBusy || clock.monotonicMs() >= deadlineMs) throw errors.at(-1)
      onProgress('waits until another machine is free to send it')
      await sleep(clock, busyPauseMs, signal)
    }
  }

  async #copyFrom(
    { machine, id, digest }: ImageSource,
    name: string,
    options: CopyOptions,
  ): Promise<void> {
    const { core, archives, clock } = this.#options
    const sourceName = core.machine(machine)?.name ?? machine
    const timeout = new AbortController()
    const signal = AbortSignal.any([options.signal, timeout.signal])
    const abortAfter = (ms: number) =>
      clock.after(ms, () => timeout.abort(new Error(`the copy from ${sourceName} takes too long`)))
    const calls = await core.connections.openTransferTo(machine)
    const total = abortAfter(copyMsMax)
    let silence = abortAfter(idleTimeoutMs)
    async function* archive(): AsyncGenerator<Uint8Array> {
      let bytes = 0
      for await (const chunk of calls.streamingCall(readCall, { name, id }, signal)) {
        // Time spent waiting for the local engine to read a chunk does not count as silence.
        silence.cancel()
        bytes += chunk.length
        options.onProgress(`${Math.round(bytes / 1e6)} MB copied from ${sourceName}`)
        yield chunk
        silence = abortAfter(idleTimeoutMs)
      }
      silence.cancel()
      signal.throwIfAborted()
    }
    try {
      const alias = digest === undefined ? name : copyTag({ name, digest })
      await archives.load(archive(), name.includes('@') ? alias : name, signal, alias)
    } finally {
      for (const timer of [total, silence]) timer.cancel()
      calls.close()
    }
  }

  /** Runs on the leader. The choice is random, so that the receivers spread over the sources. */
  async #locate(name: string, receiver: string): Promise<readonly ImageSource[]> {
    const { core, clock, entropy } = this.#options
    await this.#requireMayRead(name, receiver)
    const isAllowed = (source: string): boolean => this.#maySend(source, receiver)
    const holders = core.leaderControllers?.imageHolders
    const all = [...(holders?.find(name, isAllowed, clock.monotonicMs()) ?? [])]
    const count = Math.min(sourcesMax, all.length)
    return Array.from({ length: count }, () =>
      all.splice(entropy.integer(0, all.length - 1), 1),
    ).flat()
  }

  #maySend(sourceId: string, receiverId: string): boolean {
    const [source, receiver] = [sourceId, receiverId].map((id) => this.#options.core.machine(id))
    if (source === undefined || receiver === undefined || sourceId === receiverId) return false
    return maySendImages(source, receiver, this.#options.core.isRestrictedMachine(sourceId))
  }

  /** Rejects with JGD_FORBIDDEN if the machine is a restricted worker, and none of its units uses the image. */
  async #requireMayRead(name: string, machineId: string): Promise<void> {
    const { core } = this.#options
    if (!core.isRestrictedMachine(machineId)) return
    for await (const unit of startableUnits(core.store, machineId)) {
      if (normalizeImageName(unitFileOf(unit).image) === name) return
      const pin = name.includes('@') ? await readPinnedImage(core.store, unit) : undefined
      if (pin !== undefined && normalizeImageName(digestName(pin)) === name) return
    }
    throw new JangadaError('JGD_FORBIDDEN', `no unit on this machine names the image ${name}`)
  }

  async *#send(
    request: RequestOf<typeof readCall>,
    receiver: string,
    signal: AbortSignal,
  ): AsyncGenerator<Uint8Array> {
    const { machineId, clock } = this.#options
    if (!this.#maySend(machineId, receiver))
      throw new JangadaError('JGD_FORBIDDEN', 'this machine may not send its images to yours')
    await this.#requireMayRead(request.name, receiver)
    yield* this.#transfers.send(receiver, () =>
      new Throttle(clock).read(this.#save(request), signal),
    )
  }

  async *#save({
    name,
    id,
  }: {
    readonly name: string
    readonly id: string
  }): AsyncGenerator<Uint8Array> {
    const { images, archives, clock } = this.#options
    // A digest names one image, whatever its id is here. A tag may have moved since this machine has reported the id.
    const isByDigest = name.includes('@')
    const wantedId = isByDigest ? await this.#idOf(name) : id
    const image = (await images.images()).find((each) => each.id === wantedId)
    if (image === undefined || !(isByDigest || image.names.includes(name)))
      throw new JangadaError(
        'JGD_NOT_FOUND',
        `the image ${name} is gone from this machine, or has changed`,
      )
    const { freeBytes, totalBytes } = await images.diskSpace()
    if (freeBytes - transfersMax * image.sizeBytes < freeShareMin * totalBytes)
      throw new JangadaError('JGD_ENGINE_DISK', `this machine has too little space to send ${name}`)
    // The engine completes the archive on its disk even if the receiver disconnects. So the transfer counts against
    // the limit until the engine has responded.
    const end = new AbortController()
    const timer = clock.after(copyMsMax, () => end.abort())
    try {
      yield* archives.save(image.id, end.signal)
    } finally {
      timer.cancel()
      end.abort()
    }
  }
}
