/** The schema of the files and directories of etcd's v2 API. The rules of `schemas.ts` apply. */
import * as Type from 'typebox'
import { count, timeMs, version } from './fields.ts'

export const etcdV2NodeSchema = Type.Object({
  v: version,
  /** Absent for a directory. */
  value: Type.Optional(Type.String()),
  /** Absent if this write has created the node. The store's `createRevision` differs, because `set` creates a node anew. */
  createdIndex: Type.Optional(count),
  /** The node's lease decides when it expires. Clients only see `writtenMs`, the date on the writer's machine. */
  ttl: Type.Optional(Type.Object({ seconds: count, writtenMs: timeMs })),
  /** The event that waiting clients get for this write. Absent for a refresh, and for a parent that a write has created. */
  action: Type.Optional(Type.Enum(['set', 'create', 'update', 'compareAndSwap'])),
})
export type EtcdV2NodeRecord = Type.Static<typeof etcdV2NodeSchema>
