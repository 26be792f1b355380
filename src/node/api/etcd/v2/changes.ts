/**
 * Decides what a PUT, POST or DELETE changes, by etcd's rules. As in etcd v2, a node is a file or directory of the
 * tree. A change has guards (transaction comparisons) for everything that the decision has read, so it is committed
 * only if the decision is still right.
 */
import { utf8 } from '../../../../base/encoding/bytes.ts'
import {
  childrenRange,
  creationKey,
  deletionKey,
  nodeKey,
  parentOf,
  type Path,
  sweepKey,
} from '../../../../core/records/etcd-v2-keys.ts'
import type { EtcdV2NodeRecord } from '../../../../core/records/schemas/etcd-v2.ts'
import { etcdV2Nodes } from '../../../../core/records/keyspace.ts'
import {
  type Compare,
  maxValueBytes,
  type Operation,
  type Transaction,
} from '../../../../core/store/types.ts'
import { unchanged } from '../../../cluster-state/record-access.ts'
import { V2Error } from './errors.ts'
import { type DeleteAction, isDirectory, type StoredNode, type WriteAction } from './nodes.ts'
import type { KeysRequest } from './request.ts'
import { firstMissing, type Lookup, type Tree } from './tree.ts'

type Guarded = Pick<Transaction, 'compare' | 'then'>

export interface Write extends Guarded {
  readonly action: WriteAction
  /** The node's own key and value. They are not in `then`, because the node may need a lease first. */
  readonly key: string
  readonly value: Uint8Array
  readonly previous: StoredNode | undefined
  /**
   * The topmost node that the write creates, if any. A directory at that path may have been deleted earlier. A guard
   * ensures that none of its contents remain in the store.
   */
  readonly created: Path | undefined
}

export interface Deletion extends Guarded {
  readonly action: DeleteAction
  readonly previous: StoredNode
}

/** The number of digits in the name of a key that POST creates. */
const postedNameLength = 20

/** For PUT and POST. `nowMs` is on the wall clock. Rejects with `V2Error`. */
export async function decideWrite(tree: Tree, request: KeysRequest, nowMs: number): Promise<Write> {
  const isPost = request.method === 'POST'
  const postedName = String(tree.revision + 1).padStart(postedNameLength, '0')
  const lookup = await lookUpWritable(tree, isPost ? [...request.path, postedName] : request.path)
  const action = actionOf(request)
  const record: EtcdV2NodeRecord = {
    v: 1,
    ...contentsAfter(tree, lookup, action, request),
    ...(request.ttl !== undefined && {
      ttl: { seconds: request.ttl, writtenMs: Math.round(nowMs) },
    }),
    ...((action === 'create' || !request.refresh) && { action }),
  }
  const value = etcdV2Nodes.encode(record)
  if (value.length > maxValueBytes)
    throw new V2Error('internal', 'etcdserver: request is too large')

  const { path, node: previous } = lookup
  const compare = guardsOf(lookup)
  const then = record.value === undefined && record.ttl ? [touch(sweepKey(path))] : []
  const created = previous === undefined ? firstMissing(lookup) : undefined
  if (created !== undefined) {
    compare.push(unchanged(sweepKey(created), undefined))
    // POSTed keys must appear in ascending order. If a slower machine added a lower number later, two clients that use
    // these keys as a lock queue would both hold the lock.
    if (isPost) compare.push(hasNoNewChild(tree, parentOf(created)))
    then.push(touch(creationKey(parentOf(created))), ...putParentsFrom(created, path))
  }
  return { action, key: nodeKey(path), value, previous, created, compare, then }
}

/** For DELETE. Rejects with `V2Error`. */
export async function decideDeletion(tree: Tree, request: KeysRequest): Promise<Deletion> {
  const { path, dir, recursive } = request
  const lookup = await lookUpWritable(tree, path)
  const previous = tree.requireNode(lookup)
  const action = hasCondition(request) ? 'compareAndDelete' : 'delete'
  if (action === 'compareAndDelete') requireCondition(tree, previous, request)
  const compare = guardsOf(lookup)
  const then: Operation[] = [
    { kind: 'delete', key: nodeKey(path) },
    { kind: 'put', key: deletionKey, value: utf8(action) },
  ]
  if (isDirectory(previous)) then.push(touch(sweepKey(path)))
  if (isDirectory(previous) && !recursive) {
    if (!dir) throw tree.error('notFile', path)
    if (await tree.hasAny(childrenRange(path))) throw tree.error('notEmpty', path)
    compare.push(hasNoNewChild(tree, path))
  }
  return { action, previous, compare, then }
}

async function lookUpWritable(tree: Tree, path: Path): Promise<Lookup> {
  if (path.length === 0) throw tree.error('readOnly', path)
  const lookup = await tree.lookUp(path)
  tree.requireNoObstacle(lookup)
  return lookup
}

const hasCondition = ({ prevValue, prevIndex }: KeysRequest): boolean =>
  prevValue !== '' || prevIndex > 0

function actionOf(request: KeysRequest): WriteAction {
  if (request.method === 'POST' || request.prevExist === false) return 'create'
  if (hasCondition(request)) return 'compareAndSwap'
  return request.prevExist === true ? 'update' : 'set'
}

/** Returns the node's contents after the write. Throws `V2Error` if the action is not possible on this node. */
function contentsAfter(
  tree: Tree,
  lookup: Lookup,
  action: WriteAction,
  request: KeysRequest,
): Pick<EtcdV2NodeRecord, 'value' | 'createdIndex'> {
  const { path, node } = lookup
  if (action === 'create') {
    if (node !== undefined) throw tree.error('exists', path)
    return request.dir ? {} : { value: request.value }
  }
  const value = request.refresh ? (tree.requireNode(lookup).value ?? '') : request.value
  if (action === 'set') {
    if (node !== undefined && isDirectory(node)) throw tree.error('notFile', path)
    return request.dir ? {} : { value }
  }
  const previous = tree.requireNode(lookup)
  if (action === 'compareAndSwap') requireCondition(tree, previous, request)
  const { createdIndex } = previous
  if (!isDirectory(previous)) return { value, createdIndex }
  if (value !== '') throw tree.error('notFile', path)
  return { createdIndex }
}

function requireCondition(
  tree: Tree,
  node: StoredNode,
  { prevValue, prevIndex }: KeysRequest,
): void {
  const { path, value, modifiedIndex } = node
  if (isDirectory(node)) throw tree.error('notFile', path)
  const failures: string[] = []
  if (prevValue !== '' && prevValue !== value) failures.push(`[${prevValue} != ${value}]`)
  if (prevIndex > 0 && prevIndex !== modifiedIndex)
    failures.push(`[${prevIndex} != ${modifiedIndex}]`)
  if (failures.length > 0) throw new V2Error('compareFailed', failures.join(' '), tree.revision)
}

/**
 * Returns guards for two conditions: the parents are still the same directories (their TTLs may change), and the node
 * is unchanged or still missing.
 */
const guardsOf = (lookup: Lookup): Compare[] => [
  ...lookup.directories.map(
    ({ item: { key, createRevision: to } }) =>
      ({ target: 'createRevision', key, is: '=', to }) as const,
  ),
  unchanged(nodeKey(lookup.node?.path ?? firstMissing(lookup)), lookup.node?.item),
]

const hasNoNewChild = ({ revision }: Tree, directory: Path): Compare => ({
  target: 'modRevision',
  key: creationKey(directory),
  is: '<',
  to: revision + 1,
})

const touch = (key: string): Operation => ({ kind: 'put', key, value: new Uint8Array(0) })

/** Creates the parents of `path`, from `top` down. */
const putParentsFrom = (top: Path, path: Path): Operation[] =>
  Array.from({ length: path.length - top.length }, (_, below) => ({
    kind: 'put',
    key: nodeKey(path.slice(0, top.length + below)),
    value: etcdV2Nodes.encode({ v: 1 }),
  }))
