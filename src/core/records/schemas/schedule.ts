/**
 * The records of schedules, which start jobs at the times of a cron expression.
 * docs/decisions/workloads.md explains how the records work together.
 */
import * as Type from 'typebox'
import {
  missedPolicies,
  overlapPolicies,
  scheduleLimits,
  scheduleNamePattern,
} from '../../../base/units/schedules.ts'
import { count, text, timeMs, version } from '../fields.ts'
import { jobNameSchema, jobPermissionsSchema, jobSpecSchema } from './job.ts'

export const scheduleSettingsSchema = Type.Object({
  cron: Type.String({ maxLength: 256 }),
  timeZone: Type.String({ maxLength: 64 }),
  missed: Type.Enum(missedPolicies),
  /** A run that is overdue by more than this counts as missed. */
  graceMs: Type.Integer({ minimum: 1000, maximum: 366 * 86_400_000 }),
  overlap: Type.Enum(overlapPolicies),
  /** How many finished jobs to keep. The latest successful job is also kept. */
  keep: Type.Integer({ minimum: 1, maximum: scheduleLimits.keep }),
})
export type ScheduleSettings = Type.Static<typeof scheduleSettingsSchema>

export function withScheduleDefaults(
  given: Partial<ScheduleSettings> & Pick<ScheduleSettings, 'cron'>,
): ScheduleSettings {
  const { cron, timeZone = 'UTC', missed = 'skip', graceMs = 300_000 } = given
  const { overlap = 'forbid', keep = 5 } = given
  return { cron: cron.trim().replaceAll(/\s+/g, ' '), timeZone, missed, graceMs, overlap, keep }
}

/** `/jangada/schedules/NAME`: the schedule's specification. Only the API writes it. */
export const scheduleSchema = Type.Object({
  v: version,
  name: Type.String({ pattern: scheduleNamePattern }),
  settings: scheduleSettingsSchema,
  /** Each job gets a copy of `spec` and `permissions`. */
  spec: jobSpecSchema,
  permissions: jobPermissionsSchema,
  /** The project whose deployments write this schedule, for one of its services. */
  project: Type.Optional(text),
  isPaused: Type.Boolean(),
  /**
   * When the schedule was created or resumed, or its cron expression or time zone was changed. It comes from the clock
   * of the node that handled the request.
   */
  activeSinceMs: timeMs,
})
export type ScheduleRecord = Type.Static<typeof scheduleSchema>

export const runOutcomes = ['started', 'skipped', 'missed', 'failed'] as const

/**
 * `/jangada/schedule-status/NAME`: the progress of a schedule. The leader writes it in the transaction that creates a
 * job.
 */
export const scheduleStatusSchema = Type.Object({
  v: version,
  /**
   * The leader has handled the runs up to this time. The value decreases if the clock is set back. The API removes
   * the field to make the schedule begin at `activeSinceMs`.
   */
  checkedMs: Type.Optional(timeMs),
  /** The first and last time of each range of runs that were handled. The latest range comes last. */
  handledRanges: Type.Array(Type.Tuple([timeMs, timeMs])),
  /** The jobs that the schedule has created, oldest first. Some may have been removed since. */
  jobs: Type.Array(jobNameSchema),
  /**
   * The earlier jobs to stop or remove because of the last run (settings `overlap` and `keep`). The leader does so, and
   * then removes this field.
   */
  outdated: Type.Optional(
    Type.Object({ toStop: Type.Array(jobNameSchema), toRemove: Type.Array(jobNameSchema) }),
  ),
  /** The number of runs that were skipped since a job was last started. Absent means none. */
  skips: Type.Optional(count),
  lastRun: Type.Optional(
    Type.Object({
      scheduledMs: timeMs,
      outcome: Type.Enum(runOutcomes),
      /** Why no job was started. Otherwise empty. */
      reason: text,
    }),
  ),
})
export type ScheduleStatusRecord = Type.Static<typeof scheduleStatusSchema>
export type ScheduledRun = NonNullable<ScheduleStatusRecord['lastRun']>
