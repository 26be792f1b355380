/** The calls with which machines measure and copy volumes. */
import * as Type from 'typebox'
import { count } from '../../core/records/fields.ts'
import { operationId, snapshotId, volumeName } from '../../core/records/schemas/volume.ts'
import { bytesSchema, defineCall, defineStreamingCall, noResponse } from '../wire/calls.ts'

/** A standby names at most this many of its snapshots. */
export const offeredMax = 32
/** The last rounds delay a shutdown by at most this long. `systemd/jangada-shutdown.service` allows for it. */
export const lastRoundMsMax = 120_000

export const describeVolumeCall = defineCall({
  name: 'volume.describe',
  callers: 'all',
  request: Type.Object({
    volume: volumeName,
    measures: Type.Boolean(),
    operation: Type.Optional(operationId),
  }),
  response: Type.Object({
    found: Type.Optional(
      Type.Object({
        labels: Type.Record(Type.String(), Type.String()),
        bytes: count,
        containers: Type.Array(Type.Object({ name: Type.String(), isRunning: Type.Boolean() })),
      }),
    ),
  }),
  // Measuring a volume walks all its files.
  timeoutMs: 600_000,
})

/** Names one archive of an operation. */
const archiveSchema = Type.Object({ operation: operationId, volume: volumeName })
export type ArchiveRequest = Type.Static<typeof archiveSchema>

/** The tar archive of a volume. */
export const readVolumeCall = defineStreamingCall({
  name: 'volume.read',
  callers: 'all',
  request: archiveSchema,
  item: bytesSchema,
})

/** Has the target of an import fetch an archive. It is a streaming call without items, because those have no time limit. */
export const uploadArchiveCall = defineStreamingCall({
  name: 'volume.upload',
  callers: 'trusted',
  request: archiveSchema,
  item: Type.Never(),
})

/** The target's call back. */
export const fetchArchiveCall = defineStreamingCall({
  name: 'volume.archive',
  callers: 'all',
  request: archiveSchema,
  item: bytesSchema,
})

const sendSchema = Type.Object({
  set: operationId,
  epoch: count,
  /** The snapshots that the receiver has. */
  has: Type.Array(snapshotId, { maxItems: offeredMax }),
  /** The receiver cannot build on them, and needs all the data. */
  isFull: Type.Boolean(),
  streamVersion: count,
  /** Only for the last round of a move, which needs a snapshot from after the stop of the units. */
  operation: Type.Optional(operationId),
})
export type SendRequest = Type.Static<typeof sendSchema>

/** The first item is the snapshot's id as text, and the others are the stream of `VolumeStore.send`. */
export const sendSnapshotCall = defineStreamingCall({
  name: 'volume.send',
  callers: 'all',
  request: sendSchema,
  item: bytesSchema,
})

/** The owner's call to a standby. It ends when the standby has fetched a snapshot. */
export const lastRoundCall = defineCall({
  name: 'volume.last-round',
  callers: 'all',
  request: Type.Object({ set: operationId, epoch: count }),
  response: noResponse,
  timeoutMs: lastRoundMsMax,
})
