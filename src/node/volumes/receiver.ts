/** Fetches volume data for this machine: the rounds of a standby, and the work of each phase of an operation. */
import { KeyedQueues } from '../../base/concurrency/keyed-queues.ts'
import { fromUtf8 } from '../../base/encoding/bytes.ts'
import { sameJson } from '../../base/encoding/same-json.ts'
import { type ErrorCode, isJangadaError, JangadaError } from '../../base/errors.ts'
import type { PinnedImage } from '../../base/units/image-digests.ts'
import { labels } from '../../core/records/fields.ts'
import {
  snapshotId,
  type VolumeOperation,
  type VolumeSet,
} from '../../core/records/schemas/volume.ts'
import { isImageReference } from '../../core/units/docker/run.ts'
import { parseSnapshotId } from '../../core/volumes/snapshots.ts'
import { sleep } from '../../ports/clock.ts'
import type { Bytes, VolumeDescription } from '../../ports/engine/volume-store.ts'
import { checker, type Sent, type StreamingCall } from '../wire/calls.ts'
import {
  describeVolumeCall,
  offeredMax,
  readVolumeCall,
  type SendRequest,
  sendSnapshotCall,
} from './calls.ts'
import type { VolumeContext } from './context.ts'
import { LackOfRoom } from './lack-of-room.ts'
import { requireUnused, snapshotsOf, type VolumeSource } from './source.ts'

/** A move repeats its rounds until one is this small, because the units stop for the last one. */
const smallRoundBytes = 16 * 2 ** 20
const roundsMax = 5
/** Changes may never fit this machine's snapshot, for example if its files have flags of `chattr` that the owner's lack. */
const failuresBeforeFullCopy = 3
/** If the full copy fails too, the next one must not follow soon. */
const failuresBetweenFullCopies = 100
/** An import fails if its client sends nothing for this long. */
const uploadIdleMs = 120_000
const poolProblemMs = 60_000
const removalMsMax = 30_000
/** The units are stopped meanwhile, so this wait is shorter. */
const cancelledStartMsMax = 5000
/** How often and for how long a move repeats a round with a source that flaps. */
const reconnectEveryMs = 500
const reconnectMsMax = 600_000
/** A source that has just returned forbids the round until it has read the operation. */
const contactErrors: readonly ErrorCode[] = [
  'JGD_UNREACHABLE',
  'JGD_OUTCOME_UNKNOWN',
  'JGD_FORBIDDEN',
]

const checkSnapshotId = checker(snapshotId)
const checkLabels = checker(labels, 'a label of the volume')

/** The state of one phase's work. The work updates it, and the machine reports it. */
export interface Progress {
  bytes: number
  totalBytes?: number
  snapshot?: string
  readonly signal: AbortSignal
}

export class VolumeReceiver {
  readonly lackOfRoom: LackOfRoom
  #poolProblem: { readonly message: string; readonly atMs: number } | undefined
  readonly #context: VolumeContext
  readonly #source: VolumeSource
  readonly #rounds = new KeyedQueues()
  /** By set: how often btrfs has failed on changes, since the last complete round. A failed full copy makes it negative. */
  readonly #failures = new Map<string, number>()

  constructor(context: VolumeContext, source: VolumeSource) {
    this.#context = context
    this.#source = source
    this.lackOfRoom = new LackOfRoom(context)
  }

  /** Why the pool could not be used at the last attempt. It expires, or the machine would never be chosen again. */
  get poolProblem(): string | undefined {
    const { message, atMs = 0 } = this.#poolProblem ?? {}
    return this.#context.clock.monotonicMs() - atMs < poolProblemMs ? message : undefined
  }

  /** Fetches a new snapshot from the owner, and resolves with its id. `operation`: see `SendRequest`. */
  round(set: VolumeSet, progress: Progress, operation?: string): Promise<string> {
    return this.#rounds.run(set.id, async () => {
      await this.reserve(true, 0).catch((error: unknown) => {
        // Without a copy, `poolProblem` has the machine replaced at once.
        if (isJangadaError(error, 'JGD_VOLUME_NO_SPACE')) this.lackOfRoom.add(set.id, true)
        throw error
      })
      try {
        return await this.#fetch(set, { isFull: false, ...(operation && { operation }) }, progress)
      } catch (error) {
        const keepsFailing = (this.#failures.get(set.id) ?? 0) >= failuresBeforeFullCopy
        // Stopped units must not wait for a full copy.
        if (!keepsFailing || operation !== undefined) throw error
        this.#failures.set(set.id, failuresBeforeFullCopy - failuresBetweenFullCopies)
        return this.#fetch(set, { isFull: true }, progress)
      }
    })
  }

  async #fetch(
    set: VolumeSet,
    wanted: Pick<SendRequest, 'isFull' | 'operation'>,
    progress: Progress,
  ): Promise<string> {
    const { data } = this.#context
    const has = (await snapshotsOf(data, set.id)).slice(0, offeredMax)
    const streamVersion = await data.streamVersion()
    const request: SendRequest = { set: set.id, epoch: set.epoch, has, streamVersion, ...wanted }
    const stream = this.#stream(set.owner, sendSnapshotCall, request, progress)
    try {
      const id = checkSnapshotId(fromUtf8((await stream.next()).value ?? new Uint8Array()))
      if (parseSnapshotId(id).epoch !== set.epoch || has.includes(id))
        throw new JangadaError('JGD_BAD_REQUEST', `the owner has sent the wrong snapshot ${id}`)
      await data.receive({ set: set.id, id }, stream, progress.signal).catch((error: unknown) => {
        if (isJangadaError(error, 'JGD_VOLUME_NO_SPACE'))
          this.lackOfRoom.add(set.id, has.length > 0)
        if (has.length > 0 && !wanted.isFull) this.#countFailure(set.id, error)
        throw error
      })
      this.#failures.delete(set.id)
      this.lackOfRoom.delete(set.id)
      return id
    } finally {
      await stream.return(undefined)
    }
  }

  /** A full copy would only make a broken connection or a full pool worse. */
  #countFailure(set: string, error: unknown): void {
    if (!isJangadaError(error, 'JGD_COMMAND_FAILED')) return
    this.#failures.set(set, (this.#failures.get(set) ?? 0) + 1)
    for (const id of this.#failures.keys())
      if (this.#context.plans.sets.get(id) === undefined) this.#failures.delete(id)
  }

  async reserve(isPooled: boolean, bytes: number): Promise<void> {
    try {
      await this.#context.data.reserve(isPooled, bytes)
      if (isPooled) this.#poolProblem = undefined
    } catch (error) {
      if (isPooled && bytes === 0 && isJangadaError(error))
        this.#poolProblem = { message: error.message, atMs: this.#context.clock.monotonicMs() }
      throw error
    }
  }

  /** The phase `preparing`. It finds the reasons for a failure while the units still run. */
  async prepare(operation: VolumeOperation, progress: Progress): Promise<void> {
    const { data, fetchImage } = this.#context
    const { kind, from, to, volumes, imported } = operation
    const set = this.#setOf(operation)
    if (kind === 'export' && set !== undefined) return
    if (from !== to) for (const name of volumes) await this.#awaitUnused(name, progress)
    else if (kind !== 'export') for (const name of volumes) await this.#requireNoForeignUser(name)
    const hasCopy = set !== undefined && (await snapshotsOf(data, set.id)).length > 0
    if (kind === 'failover' && hasCopy) return
    if (kind === 'failover')
      throw new JangadaError('JGD_FAILOVER_REFUSED', 'the standby has lost its copy')
    let totalBytes = 0
    for (const name of hasCopy ? [] : volumes)
      totalBytes += imported.includes(name)
        ? 0
        : ((await this.#describe(operation, name, true))?.bytes ?? 0)
    if (totalBytes > 0) progress.totalBytes = totalBytes
    await this.reserve(operation.policy !== undefined, totalBytes)
    const images = from === to ? [] : operation.images
    for (const { name, pin } of imagesToFetch(images, set)) {
      const cause = await fetchImage(name, progress.signal, pin)
      // After other operations, the unit's start tries again. Only that start expands variables in the name.
      if (cause !== undefined && kind === 'move' && operation.isAutomatic && isImageReference(name))
        throw new JangadaError(
          'JGD_IMAGE_PULL',
          `the new machine cannot get the image ${name}: ${cause}`,
          {
            hint: `provide the image, or move without it: jangada volume move ${volumes[0]}`,
          },
        )
    }
    if (imported.length > 0) await this.#awaitUploads(operation, progress)
    if (set !== undefined) await this.#catchUp(operation, set, progress)
  }

  /** The engine replaces no volume that a container mounts, and the stop of the units removes only their own containers. */
  async #requireNoForeignUser(name: string): Promise<void> {
    const { data, clusterId } = this.#context
    const { containers = [] } = (await data.describe(name, false)) ?? {}
    const foreign = containers.filter((each) => each.clusterId !== clusterId)
    requireUnused(name, { containers: foreign }, 'any')
  }

  /** A machine that has just returned may still have to stop and remove the old containers. */
  async #awaitUnused(name: string, { signal }: Progress, msMax = removalMsMax): Promise<void> {
    const { data, clock } = this.#context
    for (const endMs = clock.monotonicMs() + msMax; ; await sleep(clock, 500, signal)) {
      const found = await data.describe(name, false)
      if (!found?.containers.length || signal.aborted || clock.monotonicMs() > endMs)
        return requireUnused(name, found, 'any')
    }
  }

  async #roundFor(
    { id, phase, outlastsLosses }: VolumeOperation,
    set: VolumeSet,
    progress: Progress,
  ): Promise<string> {
    const { clock } = this.#context
    const endMs = clock.monotonicMs() + reconnectMsMax
    for (;;) {
      try {
        return await this.round(set, progress, phase === 'copying' ? id : undefined)
      } catch (error) {
        const isCutOff = isJangadaError(error) && contactErrors.includes(error.code)
        if (!outlastsLosses || !isCutOff || clock.monotonicMs() > endMs) throw error
      }
      await sleep(clock, reconnectEveryMs, progress.signal)
      progress.signal.throwIfAborted()
    }
  }

  async #catchUp(operation: VolumeOperation, set: VolumeSet, progress: Progress): Promise<void> {
    for (
      let round = 0, bytes = Infinity;
      round < roundsMax && bytes > smallRoundBytes;
      round += 1
    ) {
      const before = progress.bytes
      await this.#roundFor(operation, set, progress)
      bytes = progress.bytes - before
    }
  }

  /** The phase `copying`. */
  async copy(operation: VolumeOperation, progress: Progress): Promise<void> {
    const { data } = this.#context
    const { id, kind, from, to } = operation
    const set = this.#setOf(operation)
    if (set !== undefined) {
      // A failover does not wait for a round, which may hang until the connection to the lost owner times out.
      const [snapshot = ''] =
        kind === 'failover'
          ? await snapshotsOf(data, set.id)
          : [
              await (kind === 'move'
                ? this.#roundFor(operation, set, progress)
                : this.#source.snapshotOf(set)),
            ]
      if (kind === 'export') await data.requireWholeSnapshots(set.tree)
      await data.createTree(id, { set: set.id, id: snapshot })
      // Another machine has written the snapshot. Its tree must not replace other volumes when it is installed.
      const found = (await data.list()).trees.find((each) => each.id === id)?.volumes ?? []
      if (!sameJson(found.toSorted(), set.volumes.toSorted()))
        throw new JangadaError(
          'JGD_VOLUME_UNAVAILABLE',
          `the snapshot ${snapshot} has other volumes`,
        )
      progress.snapshot = snapshot
      return
    }
    const tree = { id, isPooled: operation.policy !== undefined }
    const isInPlace = from === to && kind !== 'export'
    // An earlier process may have reported the tree as complete, so nothing in it is replaced.
    const arrived = (await data.list()).trees.find((each) => each.id === id)?.volumes ?? []
    for (const name of operation.volumes) {
      const isImported = operation.imported.includes(name)
      if (isImported) await this.#awaitUnused(name, progress, cancelledStartMsMax)
      if (isImported || arrived.includes(name)) continue
      const found = await this.#describe(operation, name, false)
      requireUnused(name, found, 'running')
      // The engine may finish creating a container after its start was cancelled. It never runs, and the agent removes it.
      if (isInPlace && found?.containers.length)
        await this.#awaitUnused(name, progress, cancelledStartMsMax)
      const remote = () =>
        this.#stream(from, readVolumeCall, { operation: id, volume: name }, progress)
      const content = found === undefined ? 'empty' : from === to ? 'engine' : remote()
      await data.writeVolume(tree, newVolumeOf(operation, name, found), content, progress.signal)
    }
  }

  /** Stores the archive of one volume of an import, during its phase `preparing`. */
  async upload(
    operation: VolumeOperation,
    name: string,
    archive: Bytes,
    progress: Progress,
  ): Promise<void> {
    const { data } = this.#context
    const tree = { id: operation.id, isPooled: operation.policy !== undefined }
    await this.reserve(tree.isPooled, 0)
    const volume = newVolumeOf(operation, name, await data.describe(name, false))
    await data.writeVolume(tree, volume, counted(archive, progress), progress.signal)
  }

  async #awaitUploads({ id, imported }: VolumeOperation, progress: Progress): Promise<void> {
    const { data, clock } = this.#context
    for (let last = { bytes: -1, atMs: 0 }; ;) {
      progress.signal.throwIfAborted()
      const tree = (await data.list()).trees.find((each) => each.id === id)
      if (imported.every((name) => tree?.volumes.includes(name))) return
      if (progress.bytes !== last.bytes) last = { bytes: progress.bytes, atMs: clock.monotonicMs() }
      if (clock.monotonicMs() - last.atMs > uploadIdleMs)
        throw new JangadaError('JGD_VOLUME_INTERRUPTED', 'the upload has stopped')
      await sleep(clock, 200, progress.signal)
    }
  }

  #setOf({ set: id }: VolumeOperation): VolumeSet | undefined {
    const set = id === undefined ? undefined : this.#context.plans.sets.get(id)?.value
    if (id === undefined || set !== undefined) return set
    throw new JangadaError('JGD_VOLUME_INTERRUPTED', 'a volume was forgotten')
  }

  /** The volume on the machine `from`. Undefined only if it has never existed. */
  async #describe(
    { id: operation, from, unseen }: VolumeOperation,
    volume: string,
    measures: boolean,
  ): Promise<VolumeDescription | undefined> {
    const { core, data, machineId } = this.#context
    const ask = async () => {
      const calls = await core.connections.openTransferTo(from)
      const response = calls.call(describeVolumeCall, { volume, measures, operation })
      const { found: description } = await response.finally(() => calls.close())
      if (description !== undefined) checkLabels(description.labels)
      return description
    }
    const found = await (from === machineId ? data.describe(volume, measures) : ask())
    if (found !== undefined || unseen.includes(volume)) return found
    throw new JangadaError('JGD_VOLUME_UNAVAILABLE', `volume ${volume} is missing on its machine`)
  }

  async *#stream<Request>(
    machine: string,
    call: StreamingCall<Request, Uint8Array>,
    request: Sent<Request>,
    progress: Progress,
  ): AsyncGenerator<Uint8Array, undefined> {
    const calls = await this.#context.core.connections.openTransferTo(machine)
    try {
      yield* counted(calls.streamingCall(call, request, progress.signal), progress)
    } finally {
      calls.close()
    }
  }
}

/** A recorded image takes the place of its tag. */
export function imagesToFetch(images: readonly string[], set: VolumeSet | undefined) {
  return images.flatMap((name): { name: string; pin?: PinnedImage }[] => {
    const pins = set?.pinnedImages?.filter((pin) => pin.name === name) ?? []
    return pins.length === 0 ? [{ name }] : pins.map((pin) => ({ name, pin }))
  })
}

async function* counted(chunks: Bytes, progress: Progress): Bytes {
  for await (const chunk of chunks) {
    progress.bytes += chunk.length
    yield chunk
  }
  // An aborted call ends like a complete one.
  progress.signal.throwIfAborted()
}

function newVolumeOf(operation: VolumeOperation, name: string, old: VolumeDescription | undefined) {
  return { name, labels: { ...old?.labels, ...operation.labels?.[name] } }
}
