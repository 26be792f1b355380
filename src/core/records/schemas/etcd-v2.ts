/** The schema of the files and directories of etcd's v2 API. Fields may be added, but their meaning never changes. */
import * as Type from 'typebox'
import { count, timeMs, version } from '../fields.ts'

export const etcdV2NodeSchema = Type.Object({
  v: version,
  /** Absent for a directory. */
  value: Type.Optional(Type.String()),
  /**
   * Absent if the latest write created the key or directory. The store's `createRevision` cannot replace this field,
   * because a v2 `set` of an existing key resets `createdIndex`.
   */
  createdIndex: Type.Optional(count),
  /** Used to show the expiry time to clients; a lease does the actual expiry. `writtenMs` is on the writer's clock. */
  ttl: Type.Optional(Type.Object({ seconds: count, writtenMs: timeMs })),
  /** The action that watchers see. Absent for a TTL refresh, and for an implicitly created parent directory. */
  action: Type.Optional(Type.Enum(['set', 'create', 'update', 'compareAndSwap'])),
})
export type EtcdV2NodeRecord = Type.Static<typeof etcdV2NodeSchema>
