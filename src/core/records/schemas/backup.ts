/** The records of backups. `docs/how-to/backup.md` describes what users see. */
import * as Type from 'typebox'
import { omissionReasons } from '../../../base/backups/omissions.ts'
import { count, hexId, text, timeMs, version } from '../fields.ts'
import { scheduleSettingsSchema, scheduleStatusSchema } from './schedule.ts'
import { volumeName, volumeProblemSchema } from './volume.ts'

export const backupTargetsMax = 8
/** A task keeps only its first notes. */
export const notesMax = 32
/** Keeps a record far below the limit of the store. */
export const savedVolumesMax = 1000

const kept = Type.Integer({ minimum: 0, maximum: 1000 })
const patterns = Type.Array(Type.String({ maxLength: 255 }), { maxItems: 64 })
/** A `RepositoryAccess`, encrypted for the CA's key, in base64. */
const sealed = Type.String({ maxLength: 65_536 })

export const omissionSchema = Type.Object({
  name: Type.String({ description: '`VOLUME`, or `SERVICE:PATH`.' }),
  reason: Type.Enum(omissionReasons),
})

export const backupSettingsSchema = Type.Object({
  ...Type.Pick(scheduleSettingsSchema, ['cron', 'timeZone']).properties,
  /** The number of the newest backups to keep, and of the days, weeks and months whose last backup is kept. */
  keep: Type.Object({ last: kept, daily: kept, weekly: kept, monthly: kept }),
  /** A backup has the volumes that match a pattern of `volumes`, and none of `excluded`. */
  volumes: patterns,
  excluded: patterns,
})
export type BackupSettings = Type.Static<typeof backupSettingsSchema>

/** What a whole backup has. */
const savedSchema = Type.Object({
  /** That of its manifest. */
  revision: count,
  /** Absent if there are too many. */
  volumes: Type.Optional(Type.Array(text, { maxItems: savedVolumesMax })),
})

/**
 * `/jangada/trust/backup-targets/HASH`: a restic repository to which the cluster writes. The API writes the settings,
 * the leader the progress of the schedule, and the end of a task the rest.
 */
export const backupTargetSchema = Type.Object({
  v: version,
  url: text,
  /** The only machine that has the directory. */
  machine: Type.Optional(hexId),
  settings: backupSettingsSchema,
  sealed,
  activeSinceMs: timeMs,
  ...Type.Pick(scheduleStatusSchema, ['checkedMs', 'handledRanges']).properties,
  /** The first scheduled time after the last successful backup, or after `activeSinceMs`. The leader corrects that of a wrong clock. */
  dueMs: timeMs,
  success: Type.Optional(
    Type.Object({ startedMs: timeMs, endedMs: timeMs, ...savedSchema.properties }),
  ),
  /** Why the last backup has failed. */
  failure: Type.Optional(volumeProblemSchema),
  /** Why old backups were not removed at the last attempt. */
  retentionFailure: Type.Optional(volumeProblemSchema),
  /** Present after the first success. See `core/backups/verification.ts`. */
  verification: Type.Optional(
    Type.Object({
      dueMs: timeMs,
      succeededMs: Type.Optional(timeMs),
      failure: Type.Optional(volumeProblemSchema),
    }),
  ),
})
export type BackupTarget = Type.Static<typeof backupTargetSchema>

export const backupRequestSchema = Type.Object({
  kind: Type.Enum(['backup', 'verify', 'restore']),
  backup: Type.Optional(
    Type.String({ maxLength: 64, description: 'By default the newest one for the request.' }),
  ),
  project: Type.Optional(Type.String({ maxLength: 64, description: 'Restores only this.' })),
  volume: Type.Optional(Type.With(volumeName, { description: 'Restores only this.' })),
  as: Type.Optional(
    Type.With(volumeName, { description: 'The volume that gets the data of `volume`.' }),
  ),
  isDryRun: Type.Optional(
    Type.Boolean({ description: 'A restore only chooses its backup and checks the request.' }),
  ),
  existing: Type.Optional(
    Type.Enum(['keep', 'replace'], {
      description: 'Without it, a restore that meets existing volumes changes nothing.',
    }),
  ),
  isOwnerOff: Type.Optional(
    Type.Boolean({ description: 'The lost machines with existing volumes are switched off.' }),
  ),
})

/** `/jangada/trust/backup-tasks/current`: the one task that runs, or the last one. A voter does its work. */
export const backupTaskSchema = Type.Object({
  v: version,
  id: text,
  ...backupRequestSchema.properties,
  url: text,
  /** Deleted when the task ends. */
  sealed: Type.Optional(sealed),
  /** The leader chooses the machine, and another one if it stops answering, unless the task `isPinned`. */
  machine: Type.Optional(hexId),
  isPinned: Type.Boolean(),
  /** A verification that the leader has begun. It gives way to any task of an operator, and then begins again. */
  isRoutine: Type.Optional(Type.Boolean()),
  /** How often a node has begun the work. */
  attempts: count,
  startedMs: timeMs,
  /** What the task does now, and the bytes that it has carried. */
  step: text,
  bytes: count,
  /** A later attempt does not replace these volumes again. */
  restored: Type.Array(volumeName),
  /** What the operator should know. */
  notes: Type.Array(text, { maxItems: notesMax }),
  /** Why the backup may not be what the operator expects: others were passed over, it lacks volumes, or its target is damaged. */
  warnings: Type.Optional(Type.Array(text, { maxItems: notesMax })),
  /** Present once a whole backup is stored. */
  saved: Type.Optional(savedSchema),
  /** Present once a backup has tried to remove old ones. */
  retention: Type.Optional(Type.Object({ error: Type.Optional(volumeProblemSchema) })),
  endedMs: Type.Optional(timeMs),
  error: Type.Optional(volumeProblemSchema),
})
export type BackupTask = Type.Static<typeof backupTaskSchema>
