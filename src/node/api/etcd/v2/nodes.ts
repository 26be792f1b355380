/** The files and directories of the v2 tree, and their JSON. */
import { JangadaError } from '../../../../base/errors.ts'
import type { Revision } from '../../../../base/ids.ts'
import { forEachYielding, sortYielding } from '../../../../base/concurrency/parts.ts'
import {
  parentOf,
  type Path,
  pathOfNodeKey,
  pathText,
} from '../../../../core/records/etcd-v2-keys.ts'
import type { EtcdV2NodeRecord } from '../../../../core/records/schemas/etcd-v2.ts'
import { etcdV2Nodes } from '../../../../core/records/keyspace.ts'
import type { KeyValue } from '../../../../core/store/types.ts'

export interface TreeNode extends Pick<EtcdV2NodeRecord, 'value' | 'ttl'> {
  readonly path: Path
  readonly createdIndex: number
  readonly modifiedIndex: number
}

export interface StoredNode extends TreeNode, Pick<EtcdV2NodeRecord, 'action'> {
  readonly item: KeyValue
}

/** The fields are in etcd's order. Undefined fields are left out. */
export interface NodeJson {
  readonly key?: string | undefined
  readonly value?: string | undefined
  readonly dir?: true | undefined
  readonly expiration?: string | undefined
  readonly ttl?: number | undefined
  readonly nodes?: readonly NodeJson[] | undefined
  readonly modifiedIndex?: number
  readonly createdIndex?: number
}

export type WriteAction = NonNullable<EtcdV2NodeRecord['action']>
export type DeleteAction = 'delete' | 'compareAndDelete'

/** The body of a response. A client that waits for a change (`wait=true`) receives the same format. */
export interface V2Event {
  readonly action: 'get' | 'expire' | WriteAction | DeleteAction
  readonly node?: NodeJson
  readonly prevNode?: NodeJson | undefined
}

/** The result of a GET. */
export interface Listing {
  readonly top: TreeNode
  readonly contents: Iterable<TreeNode>
  readonly revision: Revision
}

export const root: TreeNode = { path: [], createdIndex: 0, modifiedIndex: 0 }

export const isDirectory = ({ value }: TreeNode): boolean => value === undefined

/** Listings and `wait=true` requests skip a hidden node, unless the request's path is that node or below it. */
export const isHidden = (name: string): boolean => name.startsWith('_')

/** Throws JGD_FEATURE_LEVEL if a newer release wrote the record, and this release cannot read it. */
export function readNode(item: KeyValue): StoredNode {
  const path = pathOfNodeKey(item.key)
  const record = etcdV2Nodes.read(item)?.value
  if (record === undefined) {
    throw new JangadaError('JGD_FEATURE_LEVEL', `this node cannot read ${pathText(path)}`, {
      hint: 'upgrade it: jangada cluster upgrade --help',
    })
  }
  const createdIndex = record.createdIndex ?? item.modRevision
  // etcd never changes the `modifiedIndex` of a directory.
  const modifiedIndex = record.value === undefined ? createdIndex : item.modRevision
  return { ...record, path, createdIndex, modifiedIndex, item }
}

/** `nowMs` is on the wall clock. */
function nodeJson(node: TreeNode, nowMs: number): NodeJson {
  const { path, value, ttl, modifiedIndex, createdIndex } = node
  if (path.length === 0) return { dir: true }
  const dir = isDirectory(node) || undefined
  const expiry = ttl && expiryJson(ttl, nowMs)
  return { key: pathText(path), value, dir, ...expiry, modifiedIndex, createdIndex }
}

/**
 * Clamps the remaining TTL, because a node may outlive its expiry time after a leader change, and clocks may differ.
 */
function expiryJson({ seconds, writtenMs }: NonNullable<TreeNode['ttl']>, nowMs: number): NodeJson {
  const expiresMs = writtenMs + 1000 * seconds
  const secondsLeft = Math.min(seconds, Math.max(1, Math.ceil((expiresMs - nowMs) / 1000)))
  return { expiration: new Date(expiresMs).toISOString(), ttl: secondsLeft || undefined }
}

/**
 * Renders the body of a GET: `top` and its descendants in `contents`, sorted by name. Leaves out hidden nodes, and
 * nodes whose parent no longer exists.
 */
export function* listYielding(
  { top, contents }: Listing,
  nowMs: number,
): Generator<undefined, string> {
  const byParent = new Map<string, TreeNode[]>()
  yield* forEachYielding(contents, (node) => {
    if (isHidden(nameOf(node.path))) return
    const parent = pathText(parentOf(node.path))
    byParent.getOrInsert(parent, []).push(node)
  })
  function* render(node: TreeNode): Generator<undefined, string> {
    const json = nodeJson(node, nowMs)
    const children = byParent.get(pathText(node.path))
    yield undefined
    if (children === undefined) return JSON.stringify(json)
    let nodes = ''
    for (const child of yield* sortYielding(children, byName)) {
      nodes += `${nodes === '' ? '' : ','}${yield* render(child)}`
    }
    const { modifiedIndex, createdIndex, ...head } = json
    const indexes =
      node === root ? '' : `,"modifiedIndex":${modifiedIndex},"createdIndex":${createdIndex}`
    return `${JSON.stringify(head).slice(0, -1)},"nodes":[${nodes}]${indexes}}`
  }
  return `{"action":"get","node":${yield* render(top)}}\n`
}

const byName = (a: TreeNode, b: TreeNode): number => (nameOf(a.path) < nameOf(b.path) ? -1 : 1)
const nameOf = (path: Path): string => path.at(-1) ?? ''

/** The event shows the TTLs as they were at the time of the write, if the record contains that time. */
export function writeEvent(
  action: WriteAction,
  node: StoredNode,
  previous: TreeNode | undefined,
  nowMs: number,
): V2Event {
  const atMs = node.ttl?.writtenMs ?? nowMs
  return {
    action,
    node: nodeJson({ ...node, modifiedIndex: node.item.modRevision }, atMs),
    prevNode: previous && nodeJson(previous, atMs),
  }
}

export function removalEvent(
  action: DeleteAction | 'expire',
  previous: TreeNode,
  modifiedIndex: number,
  nowMs: number,
): V2Event {
  const prevNode = nodeJson(previous, nowMs)
  const { key, dir } = prevNode
  const node = { key, dir, modifiedIndex, createdIndex: previous.createdIndex }
  return {
    action,
    node,
    prevNode: action === 'expire' ? { ...prevNode, ttl: undefined } : prevNode,
  }
}

export const jsonLine = (value: unknown): string => `${JSON.stringify(value)}\n`
