/** The requests and responses about schedules. */
import * as Type from 'typebox'
import { jobStates } from '../../../core/records/schemas/job.ts'
import { runOutcomes, scheduleSettingsSchema } from '../../../core/records/schemas/schedule.ts'
import { listingSchema } from '../response-schemas.ts'
import { boolean, namedSchema, fieldsOf, list, oneOf, string, time } from '../fields.ts'
import { nullable, type Shape } from '../responses.ts'
import { jobWarningsSchema, newJobSchema } from './response-schemas.ts'

const settingsFields = fieldsOf(scheduleSettingsSchema, {
  cron: 'A cron expression with five fields. An optional sixth field for the seconds goes in front.',
  timeZone: 'The time zone of `cron`, such as `Europe/Lisbon`. The default is `UTC`.',
  missed: '`skip`, the default: a missed run never starts. `run-once`: the latest one starts late.',
  graceMs: 'A run counts as missed if it cannot start within this time. The default is 5 minutes.',
  overlap:
    'What to do if an earlier job is still running: skip the run (`forbid`, the ' +
    'default), run both (`allow`), or stop the earlier job (`replace`).',
  keep:
    'The number of ended jobs that the schedule keeps, in addition ' +
    'to the latest successful job. The default is 5.',
})

export const newScheduleSchema = namedSchema('NewSchedule', 'A job, and when it starts.', {
  ...Type.Partial(Type.Object(settingsFields)).properties,
  cron: settingsFields.cron,
  job: newJobSchema,
  replace: Type.Optional(boolean('Replace the schedule if it exists.')),
})
export type NewSchedule = Type.Static<typeof newScheduleSchema>

export const scheduleRowSchema = namedSchema('Schedule', 'A schedule with its next and last run.', {
  name: string('The name of the schedule. Its jobs are named `NAME-TIME`.'),
  ...settingsFields,
  isPaused: boolean('The schedule starts no jobs.'),
  nextMs: nullable(time('When the next run is due. Null while the schedule is paused.')),
  lastRun: nullable(
    Type.Object({
      scheduledMs: time('When the run was due.'),
      outcome: oneOf([...runOutcomes], '`failed`: the job could not be created.'),
      reason: string('Why no job was started. Otherwise empty.'),
    }),
    { description: 'Null before the first run.' },
  ),
  lastJob: nullable(Type.Object({ name: string(), state: oneOf([...jobStates]) }), {
    description: 'The latest job of the schedule. Null if it has none, or if that job is removed.',
  }),
})
export type ScheduleRow = Shape<typeof scheduleRowSchema>

export const schedulesResponseSchema = namedSchema(
  'SchedulesResponse',
  'The schedules of the cluster.',
  {
    ...listingSchema.properties,
    schedules: list(scheduleRowSchema, 'Sorted by name.'),
  },
)

export const scheduleChangeSchema = namedSchema('ScheduleChange', 'The schedule after a change.', {
  schedule: scheduleRowSchema,
})

export const storedScheduleSchema = namedSchema('StoredSchedule', 'A new or replaced schedule.', {
  schedule: scheduleRowSchema,
  warnings: jobWarningsSchema,
})
