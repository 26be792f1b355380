/** The records with which volumes move and are copied. `docs/decisions/volumes.md` describes the model. */
import * as Type from 'typebox'
import { copiesMax, asideCauses } from '../../../base/units/volume-policy.ts'
import { count, hexId, registryDigest, text, timeMs, version } from '../fields.ts'

/** One transaction changes the records of all volumes that stay together. */
export const volumesTogetherMax = 48
/** The number of sets in a cluster. Every machine watches all of them. */
export const volumeSetsMax = 1024
/** The number of operations that have not ended. */
export const volumeOperationsMax = 256
/** How much data that was set aside a machine's report lists. */
export const reportItemsMax = 128
export const volumeImagesMax = 16

/** The patterns are strict, because machines use these values as file names. */
export const volumeNamePattern = /^[a-zA-Z0-9][a-zA-Z0-9_.-]{1,254}$/
export const volumeName = Type.String({ pattern: volumeNamePattern.source })
/** The id of an operation. The tree that it creates has the same id. A set has an id of its own, in the same form. */
export const operationId = Type.String({ pattern: '^[0-9a-f]{16}$' })
/** See `core/volumes/snapshots.ts`. */
export const snapshotId = Type.String({ pattern: '^\\d{1,15}-\\d{1,15}-\\d{1,15}$' })

const volumeNames = Type.Array(volumeName, { minItems: 1, maxItems: volumesTogetherMax })
/** The container images of the volumes' units. A machine that may take over fetches them in advance. */
const images = Type.Array(text, { maxItems: volumeImagesMax })
export const volumeProblemSchema = Type.Object({
  code: text,
  message: text,
  hint: Type.Optional(text),
  hasDrainEnded: Type.Optional(
    Type.Literal(true, { description: 'The move is no longer needed.' }),
  ),
})
export type VolumeProblem = Type.Static<typeof volumeProblemSchema>

const policy = Type.Object({
  copies: count,
  intervalMs: timeMs,
  failover: Type.Optional(Type.Object({ afterMs: timeMs, maxLossMs: timeMs })),
})

/**
 * `/jangada/volume-sets/ID`: volumes that share one subvolume in the owner's pool, so that one snapshot has all of them
 * at the same moment. The volumes of a set never change: other volumes get a new set.
 */
export const volumeSetSchema = Type.Object({
  v: version,
  id: operationId,
  volumes: volumeNames,
  owner: hexId,
  /** Rises with each new owner. Machines copy only within the current epoch. */
  epoch: count,
  /** The owner's tree with the live data. */
  tree: operationId,
  /** Also has machines that are being replaced, until their replacements have a copy. */
  standbys: Type.Array(hexId, { maxItems: 2 * copiesMax }),
  /** This standby is being replaced, because a failover to it would not succeed. */
  outgoing: Type.Optional(hexId),
  /** Why there are fewer standbys than the policy asks for. */
  shortage: Type.Optional(text),
  /** A unit that had no fencing when the owner was last ready. A lost owner has not seen later unit files. */
  unfenced: Type.Optional(text),
  /** Likewise, the longest time for which a fenced unit writes after its last heartbeat. */
  fencedAfterMs: Type.Optional(count),
  policy,
  images,
  /** What the units' revisions have recorded for these images. Each is a `PinnedImage`. */
  pinnedImages: Type.Optional(
    Type.Array(Type.Object({ name: text, digest: registryDigest, id: Type.Optional(text) }), {
      maxItems: volumeImagesMax,
    }),
  ),
  /** When the epoch began. */
  sinceMs: timeMs,
})
export type VolumeSet = Type.Static<typeof volumeSetSchema>

/** The phases in which the machine `to` has work to do. */
const workPhases = ['preparing', 'copying', 'installing'] as const
export type WorkPhase = (typeof workPhases)[number]

/**
 * `/jangada/volume-operations/ID`: the machine `to` builds a new tree for the volumes. `core/volumes/next-step.ts` has
 * the phases. The API and the leader create operations; only the leader changes them, except for `isCancelled` and `isRead`.
 */
export const volumeOperationSchema = Type.Object({
  v: version,
  id: operationId,
  /**
   * - `move`: to another machine.
   * - `failover`: to a standby, from its newest copy.
   * - `pool`: into a new set, usually on the same machine.
   * - `import`: uploaded archives replace the volumes in `imported`.
   * - `export`: a tree with the data of one moment, for a client to read. The volumes stay as they are.
   */
  kind: Type.Enum(['move', 'failover', 'pool', 'import', 'export']),
  phase: Type.Enum([...workPhases, 'stopping', 'starting', 'ready', 'done', 'failed']),
  volumes: volumeNames,
  imported: Type.Array(volumeName, { maxItems: volumesTogetherMax }),
  /** The volumes that no agent has seen yet. Only these may turn out not to exist. */
  unseen: Type.Array(volumeName, { maxItems: volumesTogetherMax }),
  /** By volume: the labels that its units ask for. The engine can set labels only when it creates a volume. */
  labels: Type.Optional(Type.Record(Type.String(), Type.Record(Type.String(), Type.String()))),
  from: hexId,
  to: hexId,
  /** The set whose snapshot becomes the tree. Without it, the volumes are copied one by one. */
  set: Type.Optional(operationId),
  /** Present if the new tree is in the pool. */
  policy: Type.Optional(policy),
  /** The ids of the sets and trees that hold the volumes on `from`. */
  replaces: Type.Array(operationId, { maxItems: 2 * volumesTogetherMax }),
  images,
  /** The leader has begun the operation, for a policy or a drain. */
  isAutomatic: Type.Optional(Type.Literal(true)),
  /** The source of this move flaps. So the move outlasts each loss that is too short for a failover. */
  outlastsLosses: Type.Optional(Type.Literal(true)),
  /** The units count as stopped only when `from` has reported that, even if it is lost meanwhile. */
  needsStopReport: Type.Optional(Type.Literal(true)),
  /** The installation on the lost machine `from` that had the volumes. It gets them back if this operation fails. */
  interrupts: Type.Optional(operationId),
  /** The id of the task of backups that has begun the operation. The operation ends with that task. */
  backupTask: Type.Optional(text),
  /** How many attempts of the leader have failed just before this one. */
  earlierFailures: Type.Optional(count),
  /** A client has cancelled the operation, or has finished reading an export. */
  isCancelled: Type.Optional(Type.Literal(true)),
  /** A client has begun to download the export. */
  isRead: Type.Optional(Type.Literal(true)),
  startedMs: timeMs,
  /** When the phase began. */
  sinceMs: timeMs,
  /** When the units were told to stop, and when they were allowed to start again. */
  stoppedMs: Type.Optional(timeMs),
  resumedMs: Type.Optional(timeMs),
  /** When the leader saw them healthy again. Only for `move` and `pool`. */
  healthyMs: Type.Optional(timeMs),
  /** Only for a failover. See `VolumeLoss`. */
  loss: Type.Optional(
    Type.Object({
      copyMs: timeMs,
      lossMs: timeMs,
      lastRound: Type.Optional(Type.Enum(['complete', 'failed'])),
    }),
  ),
  /** The units have run with the new tree, so the machines delete what it has replaced. */
  deletesOldData: Type.Optional(Type.Literal(true)),
  error: Type.Optional(volumeProblemSchema),
})
export type VolumeOperation = Type.Static<typeof volumeOperationSchema>

const stepReport = Type.Object({
  operation: operationId,
  phase: Type.Enum(workPhases),
  isDone: Type.Boolean(),
  /** The bytes that have arrived in this phase, and an estimate of their total. */
  bytes: count,
  totalBytes: Type.Optional(count),
  /** The snapshot that the tree was made from. */
  snapshot: Type.Optional(snapshotId),
  error: Type.Optional(volumeProblemSchema),
})
export type StepReport = Type.Static<typeof stepReport>

const copyReport = Type.Object({
  set: operationId,
  /** The newest complete snapshot. Absent until the first one has arrived. */
  snapshot: Type.Optional(snapshotId),
  /** Why the last round has failed. */
  error: Type.Optional(text),
})

const lastRound = Type.Object({
  set: operationId,
  /** This snapshot has all data of the set, and nothing was written since. Absent if the owner cannot promise that. */
  snapshot: Type.Optional(snapshotId),
})
export type LastRound = Type.Static<typeof lastRound>

/** `/jangada/volume-stores/MACHINE`: what the machine holds and does. Only that machine writes it. */
export const volumeStoreSchema = Type.Object({
  v: version,
  machine: hexId,
  pool: Type.Optional(Type.Object({ usedBytes: count, freeBytes: count })),
  /** Why the machine could not use a pool when it last tried. */
  poolProblem: Type.Optional(text),
  /** The sets whose copies do not fit the pool. */
  noRoomFor: Type.Optional(Type.Array(operationId, { maxItems: volumeSetsMax })),
  copies: Type.Array(copyReport, { maxItems: volumeSetsMax }),
  steps: Type.Array(stepReport, { maxItems: volumeOperationsMax }),
  /** The machine has stopped the units of these sets in order to shut down. It removes the field before it starts a unit. */
  lastRounds: Type.Optional(Type.Array(lastRound, { maxItems: volumeSetsMax })),
  /** Data that was set aside. */
  aside: Type.Array(
    Type.Object({
      path: text,
      sinceMs: timeMs,
      cause: Type.Enum(asideCauses),
      volumes: Type.Array(volumeName, { maxItems: volumesTogetherMax }),
    }),
    { maxItems: reportItemsMax },
  ),
})
export type VolumeStoreReport = Type.Static<typeof volumeStoreSchema>
