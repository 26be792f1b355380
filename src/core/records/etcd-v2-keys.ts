/**
 * The keys that hold the tree of etcd's v2 API (docs/decisions/store.md). Below `etcdV2Prefix`:
 *
 *     nodes/a//b     the file or directory /a/b
 *     nodes/a/       written whenever a child of /a is created
 *     sweep/a        /a has a TTL or was deleted, so its contents may outlive it
 *     deletion       written by every deletion, to distinguish deletions from expiries
 *
 * A path never contains an empty name, so the double slash is unambiguous. The double slash puts a directory's direct
 * children into one key range, inside the range of all its descendants.
 *
 * A node exists only while all its parents exist. Deleting one key therefore removes a directory of any size. The keys
 * of its contents are deleted later, and always before a new node is created at the same path.
 */
import { fromLatin1, fromUtf8, toLatin1, utf8 } from '../../base/encoding/bytes.ts'
import { etcdV2Nodes, etcdV2Prefix } from './keyspace.ts'
import { prefixEnd } from './record.ts'

/** The names from the root down to a node. The root is `[]`. A name is not empty, and has no slash. */
export type Path = readonly string[]

/** The maximum size of `pathText`. A transaction names each of a node's parents, so it is far below the limit of a key. */
export const pathBytesMax = 960
/** The depth is limited because each request reads all of a node's parents and guards them in one transaction. */
export const pathDepthMax = 64

export const pathText = (path: Path): string => `/${path.join('/')}`
export const parsePath = (text: string): Path => text.split('/').filter((name) => name !== '')
export const parentOf = (path: Path): Path => path.slice(0, -1)
/** Whether `path` is `ancestor` or is below it. */
export const isWithin = (path: Path, ancestor: Path): boolean =>
  ancestor.every((name, depth) => path[depth] === name)

const encode = (text: string): string => toLatin1(utf8(text))
/** The slash in front keeps the decoder from dropping a byte order mark. */
const decodePath = (bytes: string): Path => parsePath(fromUtf8(fromLatin1(`/${bytes}`)))
const rangeOf = (prefix: string) => ({ key: prefix, rangeEnd: prefixEnd(prefix) })
const sweepPrefix = `${etcdV2Prefix}sweep/`

export const treeRange = rangeOf(etcdV2Prefix)
export const deletionKey = `${etcdV2Prefix}deletion`

export const creationKey = (directory: Path): string =>
  etcdV2Nodes.prefix + encode(directory.map((name) => `${name}/`).join(''))
/** The root has no key. */
export const nodeKey = (path: Path): string =>
  `${creationKey(parentOf(path))}/${encode(path.at(-1) ?? '')}`
export const childrenRange = (directory: Path) => rangeOf(`${creationKey(directory)}/`)
/** Includes the creation keys of the directory and of its descendants. */
export const descendantsRange = (directory: Path) => rangeOf(creationKey(directory))

export const isNodeKey = (key: string): boolean =>
  key.startsWith(etcdV2Nodes.prefix) && !key.endsWith('/')
export const pathOfNodeKey = (key: string): Path => decodePath(key.slice(etcdV2Nodes.prefix.length))

export const sweepRange = rangeOf(sweepPrefix)
export const sweepKey = (directory: Path): string => sweepPrefix + encode(directory.join('/'))
export const pathOfSweepKey = (key: string): Path => decodePath(key.slice(sweepPrefix.length))
