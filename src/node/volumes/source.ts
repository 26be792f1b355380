/**
 * Sends this machine's volume data to other machines. The receiver always asks, and gets only what the records entitle it
 * to: a standby gets snapshots of its set, and the target of an operation gets the operation's volumes.
 */
import { KeyedQueues } from '../../base/concurrency/keyed-queues.ts'
import { JangadaError } from '../../base/errors.ts'
import type { VolumeOperation, VolumeSet } from '../../core/records/schemas/volume.ts'
import { holdsVolumes } from '../../core/volumes/next-step.ts'
import { newestFirst, nextSnapshotId } from '../../core/volumes/snapshots.ts'
import { pollUntil } from '../../ports/clock.ts'
import type { Bytes, VolumeDescription } from '../../ports/engine/volume-store.ts'
import type { PeerIdentity } from '../../ports/network/streams.ts'
import { TransferLimit } from '../blobs/limits.ts'
import type { RequestOf } from '../wire/calls.ts'
import { handle, type Handler, handleStreaming } from '../wire/handlers.ts'
import {
  type ArchiveRequest,
  describeVolumeCall,
  readVolumeCall,
  type SendRequest,
  sendSnapshotCall,
} from './calls.ts'
import type { VolumeContext } from './context.ts'
import { utf8 } from '../../base/encoding/bytes.ts'

/** This machine may learn of a record a little later than the machine that asks. */
const recordWaitMs = 2000

/** What this process knows about a set that it owns, in one epoch. */
interface Owned {
  readonly epoch: number
  /** The snapshots that this process has taken. Invariant: those that still exist. */
  readonly taken: Set<string>
  /** By machine: the snapshot that it was last sent, and the parent of that snapshot. */
  readonly sent: Map<string, readonly (string | undefined)[]>
  latest?: { readonly id: string; readonly atMs: number }
}

export class VolumeSource {
  readonly #context: VolumeContext
  readonly #onSnapshot: () => void
  readonly #transfers = new TransferLimit(128, 64)
  readonly #snapshots = new KeyedQueues()
  readonly #owned = new Map<string, Owned>()

  constructor(context: VolumeContext, onSnapshot: () => void) {
    this.#context = context
    this.#onSnapshot = onSnapshot
  }

  handlers(): readonly Handler[] {
    return [
      handle(describeVolumeCall, (request, { peer }) => this.#describe(request, peer)),
      handleStreaming(readVolumeCall, (request, { peer }, signal) =>
        this.#transfers.send(peer.machineId, () => this.#read(request, peer, signal)),
      ),
      handleStreaming(sendSnapshotCall, (request, { peer }, signal) =>
        this.#transfers.send(peer.machineId, () => this.#send(request, peer, signal)),
      ),
    ]
  }

  /** Whether a standby may build on the snapshot. One that has not asked yet may have any from before this process. */
  isNeeded(set: VolumeSet, snapshot: string): boolean {
    if (set.owner !== this.#context.machineId) return false
    const { taken, sent } = this.#ownedOf(set)
    const targets = this.#context.plans.operations.values.flatMap((each) =>
      each.set === set.id && each.to !== set.owner && holdsVolumes(each.phase) ? each.to : [],
    )
    return [...set.standbys, ...targets].some(
      (machine) => sent.get(machine)?.includes(snapshot) ?? !taken.has(snapshot),
    )
  }

  /** Call this after a snapshot was deleted. */
  forget(set: string, snapshot: string): void {
    this.#owned.get(set)?.taken.delete(snapshot)
    if (this.#context.plans.sets.get(set)?.value.owner !== this.#context.machineId)
      this.#owned.delete(set)
  }

  /** Resolves with the id of a snapshot that is at most `ageMsMax` old, and is not in `except`. */
  snapshotOf(set: VolumeSet, ageMsMax = 0, except: readonly string[] = []): Promise<string> {
    const { data, clock } = this.#context
    return this.#snapshots.run(set.id, async () => {
      const owned = this.#ownedOf(set)
      const { latest } = owned
      const atMs = clock.monotonicMs()
      if (latest && atMs - latest.atMs < ageMsMax && !except.includes(latest.id)) return latest.id
      // The numbers of the receiver count too, in case this machine has lost its newest snapshots.
      const id = nextSnapshotId(
        [...(await snapshotsOf(data, set.id)), ...except],
        set.epoch,
        clock.wallMs(),
      )
      owned.taken.add(id)
      await data.takeSnapshot(set.tree, { set: set.id, id })
      owned.latest = { id, atMs }
      this.#onSnapshot()
      return id
    })
  }

  #ownedOf({ id, epoch }: VolumeSet): Owned {
    const known = this.#owned.get(id)
    const owned =
      known?.epoch === epoch ? known : { epoch, taken: new Set<string>(), sent: new Map() }
    this.#owned.set(id, owned)
    return owned
  }

  /** Rejects with JGD_FORBIDDEN unless `find` finds something soon. */
  async #require<T>(find: () => T | undefined): Promise<T> {
    await pollUntil(this.#context, () => find() !== undefined, { everyMs: 10, msMax: recordWaitMs })
    const found = find()
    if (found !== undefined) return found
    throw new JangadaError('JGD_FORBIDDEN', 'the records do not let your machine read this volume')
  }

  /** The operation, if it takes its data from this machine and `accepts` is true for it. */
  #operation(id: string | undefined, accepts: (operation: VolumeOperation) => boolean) {
    const { plans, machineId } = this.#context
    return this.#require(() => {
      const operation = id === undefined ? undefined : plans.operations.get(id)?.value
      return operation?.from === machineId && accepts(operation) ? operation : undefined
    })
  }

  async #describe(
    request: RequestOf<typeof describeVolumeCall>,
    peer: PeerIdentity,
  ): Promise<{ found?: VolumeDescription }> {
    const { volume, measures, operation } = request
    if (this.#context.core.isRestrictedWorker(peer))
      await this.#operation(
        operation,
        ({ to, volumes }) => to === peer.machineId && volumes.includes(volume),
      )
    const found = await this.#context.data.describe(volume, measures)
    return found === undefined ? {} : { found }
  }

  /** A trusted machine reads an export for its client. The target of another operation reads the stopped volume. */
  async *#read(request: ArchiveRequest, peer: PeerIdentity, signal: AbortSignal): Bytes {
    const { core, data } = this.#context
    const { volume, operation: id } = request
    const { kind } = await this.#operation(id, ({ volumes, phase, to }) => {
      const isReady = phase === 'ready' && !core.isRestrictedWorker(peer)
      return volumes.includes(volume) && (isReady || (phase === 'copying' && to === peer.machineId))
    })
    yield* data.readVolume(volume, kind === 'export' ? id : undefined, signal)
  }

  async *#send(
    request: SendRequest,
    { machineId: receiver }: PeerIdentity,
    signal: AbortSignal,
  ): Bytes {
    const { plans, machineId, data } = this.#context
    const isTarget = ({ set, to, phase }: VolumeOperation): boolean =>
      set === request.set && to === receiver && holdsVolumes(phase)
    const set = await this.#require(() => {
      const found = plans.sets.get(request.set)?.value
      if (found?.owner !== machineId || found.epoch !== request.epoch) return undefined
      return found.standbys.includes(receiver) || plans.operations.values.some(isTarget)
        ? found
        : undefined
    })
    const isLast = request.operation !== undefined
    if (isLast) {
      await this.#operation(request.operation, (each) => isTarget(each) && each.phase === 'copying')
      for (const name of set.volumes)
        requireUnused(name, await data.describe(name, false), 'running')
    }
    // A standby's copy is better than none, but after a move the old data is deleted.
    if (plans.operations.values.some(isTarget)) await data.requireWholeSnapshots(set.tree)
    const own = await snapshotsOf(data, set.id)
    const parent = own.find((id) => request.has.includes(id))
    const { sent } = this.#ownedOf(set)
    sent.set(receiver, [parent])
    // Standbys that ask at about the same time share a snapshot.
    const id = await this.snapshotOf(set, isLast ? 0 : set.policy.intervalMs / 4, request.has)
    sent.set(receiver, [parent, id])
    yield utf8(id)
    const base = request.isFull ? undefined : parent
    yield* data.send({ set: set.id, id }, base, signal, request.streamVersion)
  }
}

/** The ids of a set's snapshots on this machine, newest first. */
export const snapshotsOf = async (data: VolumeContext['data'], set: string): Promise<string[]> =>
  (await data.list()).snapshots
    .flatMap((each) => (each.set === set ? each.id : []))
    .toSorted(newestFirst)

/** A container that the cluster does not manage may use a volume too. Throws JGD_CONFLICT. */
export function requireUnused(
  volume: string,
  description: Pick<VolumeDescription, 'containers'> | undefined,
  which: 'running' | 'any',
): void {
  const user = description?.containers.find(({ isRunning }) => isRunning || which === 'any')
  if (user === undefined) return
  throw new JangadaError('JGD_CONFLICT', `the container ${user.name} still uses volume ${volume}`, {
    hint: `remove it on its machine: docker rm -f ${user.name}`,
  })
}
