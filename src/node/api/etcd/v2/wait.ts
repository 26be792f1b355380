/** `GET …?wait=true`: finds the v2 events in the store's history. A revision has at most one v2 event. */
import { serialQueue } from '../../../../base/concurrency/serial-queue.ts'
import { fromUtf8 } from '../../../../base/encoding/bytes.ts'
import { isJangadaError } from '../../../../base/errors.ts'
import { type Revision, revision } from '../../../../base/ids.ts'
import {
  deletionKey,
  isNodeKey,
  isWithin,
  type Path,
  pathOfNodeKey,
  treeRange,
} from '../../../../core/records/etcd-v2-keys.ts'
import type { EventBatch, StoreEvent } from '../../../../core/store/types.ts'
import { TimeSlices } from '../../../../ports/time-slices.ts'
import type { StoreContext } from '../../../cluster-state/record-access.ts'
import { keyOfEvent } from '../../kv/watch-output.ts'
import { V2Error } from './errors.ts'
import {
  type DeleteAction,
  isDirectory,
  isHidden,
  jsonLine,
  readNode,
  removalEvent,
  type V2Event,
  writeEvent,
} from './nodes.ts'
import type { KeysRequest } from './request.ts'
import { Tree } from './tree.ts'

/** Returns the first revision to report. Rejects with `V2Error` if the history no longer has it. */
export async function firstRevisionOfWait(
  { store, clock }: StoreContext,
  latest: Tree,
  { path, waitIndex }: KeysRequest,
  signal: AbortSignal,
): Promise<Revision> {
  const next = revision(latest.revision + 1)
  if (waitIndex === 0 || waitIndex >= next) return revision(waitIndex || next)
  // Unlike etcd's v2 history, ours is compacted by age. A file that has not changed since `waitIndex` has no past
  // events, so its wait starts at the next revision and needs no history.
  const { node } = await latest.lookUp(path)
  if (node !== undefined && !isDirectory(node) && node.modifiedIndex < waitIndex) return next
  // The watch may read the whole history at once, so keep a burst of new waits out of a single event loop turn.
  await new TimeSlices(clock).yieldToEventLoop()
  try {
    // The `prevNode` of an event is read at the revision before it. Probe that revision with a watch, which is the only
    // way to learn where the history begins.
    const probe = { key: deletionKey, fromRevision: revision(waitIndex - 1) }
    for await (const _ of store.watch(probe, signal)) break
    return revision(waitIndex)
  } catch (error) {
    if (!isJangadaError(error, 'JGD_COMPACTED')) throw error
    const { compactRevision } = error.details as { readonly compactRevision: number }
    const cause = `the requested history has been cleared [${compactRevision + 1}/${waitIndex}]`
    throw new V2Error('historyCleared', cause, latest.revision)
  }
}

export class Waits {
  readonly #context: StoreContext
  /**
   * All waits build their events one at a time, and share these time slices. Otherwise a change that many clients wait
   * for would delay heartbeats.
   */
  readonly #slices: TimeSlices
  readonly #enqueue = serialQueue()

  constructor(context: StoreContext) {
    this.#context = context
    this.#slices = new TimeSlices(context.clock)
  }

  /**
   * Yields events as lines of JSON: all events with `stream`, otherwise only the first. Ends early if the store fails,
   * or if the client reads so slowly that its next revision is compacted. Clients then repeat the request, as they do
   * when etcd drops a slow watcher.
   */
  async *lines(
    request: KeysRequest,
    fromRevision: Revision,
    signal: AbortSignal,
  ): AsyncGenerator<string> {
    try {
      for await (const batch of this.#context.store.watch({ ...treeRange, fromRevision }, signal)) {
        const event = await this.#inTurn(() => eventOf(this.#context, batch, request))
        if (event === undefined) continue
        yield jsonLine(event)
        if (!request.stream) return
      }
    } catch (error) {
      if (!isJangadaError(error)) throw error
    }
  }

  #inTurn<T>(work: () => Promise<T>): Promise<T> {
    return this.#enqueue(async () => {
      if (this.#slices.isSliceOver) await this.#slices.yieldToEventLoop()
      return work()
    })
  }
}

/** Undefined if the revision has no event for this request. */
async function eventOf(
  { store, clock }: StoreContext,
  batch: EventBatch,
  request: KeysRequest,
): Promise<V2Event | undefined> {
  const change = deepestChange(batch)
  if (change === undefined) return undefined
  const path = pathOfNodeKey(keyOfEvent(change))
  const isRemovedParent = change.kind === 'delete' && isWithin(request.path, path)
  if (!isRemovedParent && !isWatched(path, request)) return undefined
  const { node: previous } = await new Tree(store, revision(batch.revision - 1)).lookUp(path)
  if (change.kind === 'put') {
    const node = readNode(change.item)
    return node.action && writeEvent(node.action, node, previous, clock.wallMs())
  }
  // Send no event for the contents of a removed directory: the directory's own event has covered them.
  if (previous === undefined) return undefined
  if (path.length < request.path.length && !isDirectory(previous)) return undefined
  return removalEvent(deleteActionOf(batch) ?? 'expire', previous, batch.revision, clock.wallMs())
}

/**
 * Returns the change to the node that the client wrote or deleted. That change has the longest key, because the other
 * changes of a write only create missing parents.
 */
function deepestChange({ events }: EventBatch): StoreEvent | undefined {
  const changes = events.filter((event) => isNodeKey(keyOfEvent(event)))
  return changes.toSorted((a, b) => keyOfEvent(b).length - keyOfEvent(a).length)[0]
}

function isWatched(path: Path, { path: watched, recursive }: KeysRequest): boolean {
  const below = path.slice(watched.length)
  return isWithin(path, watched) && (below.length === 0 || (recursive && !below.some(isHidden)))
}

function deleteActionOf({ events }: EventBatch): DeleteAction | undefined {
  const event = events.find((each) => keyOfEvent(each) === deletionKey)
  return event?.kind === 'put' ? (fromUtf8(event.item.value) as DeleteAction) : undefined
}
