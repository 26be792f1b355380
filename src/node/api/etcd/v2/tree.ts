/** Reads the v2 tree as of one revision. All methods can reject with the errors of `StoreAccess.range`. */
import type { Revision } from '../../../../base/ids.ts'
import {
  childrenRange,
  deletionKey,
  descendantsRange,
  isNodeKey,
  nodeKey,
  type Path,
  pathText,
} from '../../../../core/records/etcd-v2-keys.ts'
import type { RangeRequest, RangeResult } from '../../../../core/store/types.ts'
import type { RecordReader } from '../../../cluster-state/record-access.ts'
import type { Consistency } from '../../../replica/store-access.ts'
import { V2Error } from './errors.ts'
import { isDirectory, readNode, type StoredNode } from './nodes.ts'

/** Lists are limited in size, because the v2 API has no pagination and a whole list is built in memory. */
export const listedNodesMax = 20_000
const listedBytesMax = 16 * 1_048_576
const keysPerPage = 500

export function tooLargeListError(directory: Path, revision: Revision): V2Error {
  const limits = `${listedNodesMax} keys or ${listedBytesMax / 1_048_576} MiB`
  const cause = `${pathText(directory)} has more than ${limits}: list its subdirectories one by one`
  return new V2Error('invalidField', cause, revision)
}

/** The result of following a path from the root. */
export interface Lookup {
  readonly path: Path
  /** The parents that exist and are directories, from the top down, without the root. */
  readonly directories: readonly StoredNode[]
  /** Undefined if the node does not exist, and for the root. */
  readonly node?: StoredNode
  /** A file that was found where the path needs a parent directory. */
  readonly obstacle?: StoredNode
}

/** The path of the topmost node that does not exist. */
export const firstMissing = ({ path, directories }: Lookup): Path =>
  path.slice(0, directories.length + 1)

export class Tree {
  readonly revision: Revision
  readonly #store: RecordReader

  constructor(store: RecordReader, revision: Revision) {
    this.#store = store
    this.revision = revision
  }

  static async latest(store: RecordReader, consistency: Consistency): Promise<Tree> {
    // Only the revision of this read matters.
    return new Tree(store, (await store.range({ key: deletionKey }, consistency)).revision)
  }

  async lookUp(path: Path): Promise<Lookup> {
    const directories: StoredNode[] = []
    for (let depth = 1; depth <= path.length; depth += 1) {
      const [item] = (await this.#read({ key: nodeKey(path.slice(0, depth)) })).items
      if (item === undefined) break
      const node = readNode(item)
      if (depth === path.length) return { path, directories, node }
      if (!isDirectory(node)) return { path, directories, obstacle: node }
      directories.push(node)
    }
    return { path, directories }
  }

  /** Throws `V2Error` if the lookup has found no node. */
  requireNode(lookup: Lookup): StoredNode {
    if (lookup.node !== undefined) return lookup.node
    this.requireNoObstacle(lookup)
    throw this.error('keyNotFound', firstMissing(lookup))
  }

  requireNoObstacle({ obstacle }: Lookup): void {
    if (obstacle !== undefined) throw this.error('notDirectory', obstacle.path)
  }

  error(kind: ConstructorParameters<typeof V2Error>[0], path: Path): V2Error {
    return new V2Error(kind, pathText(path), this.revision)
  }

  /** Whether the store has any key in this range. */
  async hasAny(range: Pick<RangeRequest, 'key' | 'rangeEnd'>): Promise<boolean> {
    return (await this.#read({ ...range, limit: 1, keysOnly: true })).items.length > 0
  }

  /**
   * Lists the children or all descendants, including hidden nodes and the leftover contents of removed directories.
   * Throws `V2Error` if they exceed the limits of one response.
   */
  async contentsOf(directory: Path, isRecursive: boolean): Promise<StoredNode[]> {
    const range = isRecursive ? descendantsRange(directory) : childrenRange(directory)
    const nodes: StoredNode[] = []
    let bytes = 0
    for (let { key } = range; ;) {
      const { items, more } = await this.#read({ ...range, key, limit: keysPerPage })
      for (const item of items.filter((each) => isNodeKey(each.key))) {
        nodes.push(readNode(item))
        bytes += item.key.length + item.value.length
      }
      if (nodes.length > listedNodesMax || bytes > listedBytesMax) {
        throw tooLargeListError(directory, this.revision)
      }
      if (!more) return nodes
      key = `${items.at(-1)?.key}\0`
    }
  }

  #read(request: RangeRequest): Promise<RangeResult> {
    return this.#store.range({ ...request, revision: this.revision }, 'local')
  }
}
