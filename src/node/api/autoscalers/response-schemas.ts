/** The requests and responses about autoscalers. Responses contain only the origin of a URL. */
import * as Type from 'typebox'
import * as records from '../../../core/records/schemas/autoscale.ts'
import { readingSchema, roundSchema, scalingFields } from '../../leader/autoscalers/leader-calls.ts'
import { namedSchema, fieldsOf, integer, list, string, time } from '../fields.ts'
import { nullable, type Shape } from '../responses.ts'

const name = string('The template of the instances, such as `web@.service`.')

const usageTargetSchema = namedSchema(
  'UsageTarget',
  'The target for the mean usage per instance.',
  fieldsOf(records.usageTargetSchema, {
    value: 'The amount.',
    unit: "`percent`: a percentage of the unit's reservation. `absolute`: CPU cores or bytes.",
  }),
)
const usageTargets = {
  cpu: Type.Optional(usageTargetSchema),
  memory: Type.Optional(usageTargetSchema),
  ...fieldsOf(records.autoscalerSchema, {
    requests: 'The target per instance for the requests a second to its host names.',
  }),
}
const { downWindowMs, ...counts } = fieldsOf(records.autoscalerSchema, {
  min: 'The minimum number of instances. It may be 0 if a URL is the only metric.',
  max: 'The maximum number of instances.',
  downWindowMs: 'Instances are removed only when they have not been needed for this long.',
})
const { origin, ...urlFields } = fieldsOf(records.urlMetricSchema, {
  origin: 'The scheme, host and port of the URL.',
  field: 'The path to the number in a JSON response, such as `queue.length`.',
  perInstance: 'The target per instance: how much of the value one instance can handle.',
})

export const settingsSchema = namedSchema(
  'AutoscalerSettings',
  'At least one metric is required.',
  {
    ...counts,
    downWindowMs: Type.Optional(
      Type.With(downWindowMs, { description: 'The wait before scaling down; 300,000 by default.' }),
    ),
    ...usageTargets,
    url: Type.Optional(
      Type.Object({
        address: Type.String({
          maxLength: 4096,
          description: 'An http or https URL. It may contain a user and a password.',
        }),
        ...urlFields,
      }),
    ),
  },
)
export type AutoscalerSettings = Shape<typeof settingsSchema>

export type MetricReading = Shape<typeof readingSchema>
export type AutoscalerRound = Shape<typeof roundSchema>

export const autoscalerRowSchema = namedSchema('AutoscalerRow', 'An autoscaler.', {
  name,
  ...counts,
  downWindowMs,
  ...usageTargets,
  url: Type.Optional(Type.Object({ origin, ...urlFields })),
  changedMs: time('When the autoscaler was set.'),
  lastRound: nullable(roundSchema),
})
export type AutoscalerRow = Shape<typeof autoscalerRowSchema>

export const autoscalersResponseSchema = namedSchema('AutoscalersResponse', 'The autoscalers.', {
  autoscalers: list(
    autoscalerRowSchema,
    '`lastRound` is null until the current leader has run a round, and while no leader is reachable.',
  ),
})
export type AutoscalersResponse = Shape<typeof autoscalersResponseSchema>

export const autoscalerNameSchema = namedSchema('AutoscalerName', 'The changed autoscaler.', {
  name,
})

export const dryRunSchema = namedSchema('AutoscalerDryRun', 'A preview of an autoscaler.', {
  instances: integer('The number of instances that exist now.'),
  replay: nullable(
    Type.Object(
      {
        startMs: time('The time of the first measurement within the last hour.'),
        startCount: integer('The number of instances required at the first measurement.'),
        changes: list(Type.Object({ atMs: time('The time of the round.'), ...scalingFields })),
      },
      { description: 'A replay of the recorded metrics. Null if none is recorded.' },
    ),
  ),
  url: nullable(readingSchema),
  urlHistoryStartMs: nullable(
    time('The time from which the replay includes the URL. Null if the URL has no history.'),
  ),
  firstRound: nullable(
    Type.Object(scalingFields, {
      description:
        "An estimate of the autoscaler's first decision. Null if the autoscaler would be paused.",
    }),
  ),
})
export type AutoscalerDryRun = Shape<typeof dryRunSchema>
