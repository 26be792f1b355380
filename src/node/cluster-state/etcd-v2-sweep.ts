/**
 * Cleans up the keys under deleted or expired etcd v2 directories. Clients no longer see these keys
 * (`core/records/etcd-v2-keys.ts`).
 */
import { isJangadaError } from '../../base/errors.ts'
import {
  descendantsRange,
  nodeKey,
  type Path,
  pathOfSweepKey,
  sweepKey,
  sweepRange,
} from '../../core/records/etcd-v2-keys.ts'
import type { LeaseId, Operation } from '../../core/store/types.ts'
import type { StoreAccess } from '../replica/store-access.ts'
import { unchanged } from './record-access.ts'

type SweptStore = Pick<StoreAccess, 'range' | 'transact' | 'leaseRevoke'>

/** Kept small because each deleted key may have a lease, and each revocation of a lease is a Raft log entry. */
const keysPerTransaction = 250
const directoriesPerRound = 1000

/**
 * Deletes the contents of a removed directory. Does nothing while a v2 key or directory exists at the path. Rejects as
 * `StoreAccess.transact`.
 */
export async function sweepDirectory(store: SweptStore, directory: Path): Promise<void> {
  const contents = descendantsRange(directory)
  const compare = [unchanged(nodeKey(directory), undefined)]
  for (;;) {
    const request = { ...contents, limit: keysPerTransaction, keysOnly: true }
    const { items, more } = await store.range(request, 'linearizable')
    const then: Operation[] = more
      ? [{ kind: 'delete', key: contents.key, rangeEnd: `${items.at(-1)?.key}\0` }]
      : [
          { kind: 'delete', ...contents },
          { kind: 'delete', key: sweepKey(directory) },
        ]
    const { succeeded } = await store.transact({ compare, then, otherwise: [] })
    if (!succeeded) return
    await Promise.all(items.map(({ lease }) => releaseLease(store, lease)))
    if (!more) return
  }
}

/**
 * Checks up to `directoriesPerRound` directories, beginning at the key `from`, and sweeps those that were removed.
 * Resolves with the key for the next round; undefined after the last directory.
 */
export async function sweepDirectories(
  store: SweptStore,
  from = sweepRange.key,
): Promise<string | undefined> {
  const request = { ...sweepRange, key: from, limit: directoriesPerRound }
  const { items, more } = await store.range(request, 'local')
  for (const { key } of items) {
    const directory = pathOfSweepKey(key)
    const node = await store.range({ key: nodeKey(directory), keysOnly: true }, 'local')
    if (node.items.length === 0) await sweepDirectory(store, directory)
  }
  return more ? items.at(-1)?.key : undefined
}

/** Revokes a lease that no longer has a key. A failure is ignored, because the lease also expires by itself. */
export async function releaseLease(store: SweptStore, lease: LeaseId | undefined): Promise<void> {
  try {
    if (lease !== undefined) await store.leaseRevoke(lease)
  } catch (error) {
    if (!isJangadaError(error)) throw error
  }
}
