/** The requests and responses about jobs. */
import * as Type from 'typebox'
import {
  jobHistorySchema,
  jobInterruptionSchema,
  jobSpecSchema,
  jobStates,
  storedTableSchema,
} from '../../../core/records/schemas/job.ts'
import { listingSchema } from '../response-schemas.ts'
import { errorBodySchema } from '../error-responses.ts'
import {
  boolean,
  namedSchema,
  fieldsOf,
  integer,
  list,
  map,
  number,
  oneOf,
  string,
  strings,
  time,
} from '../fields.ts'
import { nullable, type Shape } from '../responses.ts'

export const jobTableSchema = Type.With(storedTableSchema, {
  title: 'JobTable',
  description: 'A table that the cluster has stored. Pass it on as `table` of a new job.',
})

export const jobSettingsSchema = namedSchema(
  'JobSettings',
  'How a job runs its rows.',
  fieldsOf(jobSpecSchema, {
    batch:
      'The maximum number of rows that one instance runs. If absent, each instance gets one row, as variables.',
    parallel: 'The most instances at a time. The default is one for each processor of the cluster.',
    ratePerSecond: 'The most instances that start in a second.',
    attempts: 'How many times a row is tried before it has failed. The default is 1.',
    failuresAllowed:
      'The job succeeds with up to this many failed rows, and starts no more rows once there are more. ' +
      'If absent, all rows run, and the job fails if any row fails.',
    timeoutMs: 'The time limit of each attempt.',
    deadlineMs: 'The time limit of the whole job, or of a rerun.',
    retentionMs:
      'The job and its results are removed this long after its end. The default is 7 days.',
  }),
)
export type JobSettings = Shape<typeof jobSettingsSchema>

export const newJobSchema = namedSchema(
  'NewJob',
  'The file, the table and the settings of a job.',
  {
    ...fieldsOf(jobSpecSchema, {
      file: 'The unit file of a container.',
      table: 'The response of `uploadJobTable`, or a range. If absent, the job has one row.',
    }),
    fileName: Type.Optional(
      Type.String({ maxLength: 256, description: 'The name of the file in errors and warnings.' }),
    ),
    fromUnit: Type.Optional(
      Type.String({
        maxLength: 256,
        description:
          "The unit or template of the cluster that has this file. The job then stays within the permissions of the unit's submitter.",
      }),
    ),
    ...Type.Partial(Type.Object(jobSettingsSchema.properties)).properties,
  },
)
export type NewJob = Type.Static<typeof newJobSchema>

export const jobSummarySchema = namedSchema('JobSummary', 'A job and its progress.', {
  name: string('The name of the job. Its instances are the units `NAME@ROW.service`.'),
  state: oneOf([...jobStates]),
  message: string(
    'Why the job has failed or was stopped, or why it starts no more rows. Otherwise empty.',
  ),
  isBlocked: boolean('The job starts no more rows until the problem in `message` is solved.'),
  isStopping: boolean('A user has stopped the job, and it has not ended yet.'),
  round: integer('From 1. Each rerun begins a new round.'),
  schedule: nullable(string('The schedule that has started the job.')),
  createdMs: time('When the job was created.'),
  startedMs: time('When the current round began.'),
  endedMs: nullable(time('When the job ended.')),
  total: integer('The number of rows.'),
  done: integer('The rows that have succeeded, and whose results are stored.'),
  failed: integer('The rows that have failed their last attempt in the current round.'),
  running: integer('The rows whose instances are on a machine, and have not ended.'),
  waiting: integer('The rows whose instances wait for a machine, or for their next attempt.'),
  retries: integer('The number of instances that got another attempt.'),
  interruptions: integer('The number of times that an instance lost its machine and ran again.'),
  resultBytes: integer('The size of the stored results.'),
  rowsPerSecond: nullable(
    number(
      'Finished rows per second: the recent rate of a running job, or the average of an ended job.',
    ),
  ),
  leftMs: nullable(integer('An estimate of the time until the job ends.')),
})
export type JobSummary = Shape<typeof jobSummarySchema>

export const jobsResponseSchema = namedSchema('JobsResponse', 'The jobs of the cluster.', {
  ...listingSchema.properties,
  jobs: list(jobSummarySchema, 'The newest job comes first.'),
})
export type JobsResponse = Shape<typeof jobsResponseSchema>

export const jobResponseSchema = namedSchema(
  'JobResponse',
  'A job with its settings and its history.',
  {
    ...listingSchema.properties,
    job: jobSummarySchema,
    settings: jobSettingsSchema,
    file: string('The unit file. Empty for the scope `monitor`.'),
    columns: strings('The columns of the table. Empty for the scope `monitor`.'),
    history: fieldsOf(jobHistorySchema, {
      samples: 'The counts of rows over the time of the current round, oldest first.',
    }).samples,
  },
)
export type JobResponse = Shape<typeof jobResponseSchema>

export const jobChangeSchema = namedSchema('JobChange', 'The job after a change.', {
  job: jobSummarySchema,
})

export const jobWarningsSchema = list(
  Type.Object({ file: string(), line: integer('0: no single line.'), reason: string() }),
  'The settings of the file that have no effect, or an unexpected effect.',
)

export const startedJobSchema = namedSchema('StartedJob', 'A new job.', {
  job: jobSummarySchema,
  warnings: jobWarningsSchema,
})

export const jobResultSchema = namedSchema(
  'JobResult',
  'The result of the last attempt at a row.',
  {
    row: integer('The number of the row, from 1.'),
    values: map(string(), 'The values of the row, by column.'),
    status: oneOf(['done', 'failed']),
    exitCode: nullable(integer('Null if no container has exited.')),
    message: string('Why the row has failed. Empty if it is done.'),
    attempt: integer('From 1.'),
    machine: string('The id of the machine. Empty if the row never got one.'),
    machineName: string('The name of the machine.'),
    startedMs: time('When the container started.'),
    finishedMs: time('When the container exited.'),
    interruptions: integer('How many times the row ran again because its machine was lost.'),
    output: string('The end of the output. In a batch, only one row has it.'),
    files: map(
      Type.Union([Type.Object({ text: string() }), Type.Object({ base64: string() })]),
      'The files of the results directory, by path. A container has chosen the paths: check them before use.',
    ),
  },
)
export type JobResult = Shape<typeof jobResultSchema>

export const jobResultLineSchema = Type.Union(
  [
    Type.Object({ result: jobResultSchema }),
    Type.Object({ count: integer('The number of results in this response.') }),
    Type.Object({ error: errorBodySchema }),
  ],
  {
    title: 'JobResultLine',
    description:
      'The last line has `count` or `error`. Without such a line, the response was cut off.',
  },
)
export type JobResultLine = Shape<typeof jobResultLineSchema>

export const jobInterruptionRowSchema = namedSchema(
  'JobInterruption',
  'An instance has lost its machine or its container before it had a result.',
  {
    ...fieldsOf(jobInterruptionSchema, {
      unit: 'The name of the instance.',
      machine: 'The id of the machine.',
      machineName: 'The name of the machine.',
      atMs: 'When the leader noticed it. In Unix milliseconds.',
      cause:
        'The machine was lost or drained, it restarted the instance, or the instance was moved for another reason.',
    }),
    rows: list(list(integer()), 'The rows of the instance, as ranges: `[[FIRST, LAST]]`.'),
  },
)
export type JobInterruption = Shape<typeof jobInterruptionRowSchema>

export const jobInterruptionsSchema = namedSchema(
  'JobInterruptions',
  'The interruptions of a job.',
  {
    interruptions: list(jobInterruptionRowSchema, 'The first 10,000, oldest first.'),
  },
)
