/** The calls that the API makes to the autoscalers on the leader. */
import * as Type from 'typebox'
import type { Reading } from '../../../core/autoscale/formula.ts'
import type { UrlMetric } from '../../../core/autoscale/url-metric.ts'
import { autoscalersMax } from '../../../core/records/schemas/autoscale.ts'
import { readTimeoutMs } from '../../../ports/network/url-reader.ts'
import { defineCall, noRequest } from '../../wire/calls.ts'

export const readingSchema = Type.Object(
  {
    metric: Type.Enum(['cpu', 'memory', 'requests', 'url']),
    target: Type.Number({
      description: 'The target per instance: CPU cores, bytes, or an amount of the URL metric.',
    }),
    result: Type.Union([
      Type.Object(
        {
          value: Type.Number({
            description: 'The mean of the measured instances, or the value read from the URL.',
          }),
          needed: Type.Integer({
            description: 'The number of instances that this metric requires.',
          }),
        },
        { description: 'Null without data.' },
      ),
      Type.Null(),
    ]),
    note: Type.String({ description: 'Says which data is missing. Empty if none is.' }),
  },
  { title: 'MetricReading', description: 'The result of one metric.' },
)

export const scalingFields = {
  from: Type.Integer({ description: 'The number of instances before the round.' }),
  to: Type.Integer({ description: 'The number of instances after the round.' }),
  reason: Type.String({ description: 'The cause of the decision.' }),
}

export const roundSchema = Type.Object(
  {
    ageMs: Type.Number({ description: 'The time since the round.' }),
    state: Type.Enum(['active', 'no-data', 'paused', 'blocked'], {
      description:
        '`no-data`: a metric has no data. `paused`: an instance is stopped. `blocked`: the instances cannot be changed.',
    }),
    ...scalingFields,
    readings: Type.Array(readingSchema),
  },
  {
    title: 'AutoscalerRound',
    description: 'The last round (evaluation of the metrics) of an autoscaler.',
  },
)
export type Round = Omit<Type.Static<typeof roundSchema>, 'readings'> & {
  readonly readings: readonly Reading[]
}

/** Both methods reject with JGD_NO_QUORUM, or when the leader does not answer. Neither checks permissions. */
export interface LeaderAutoscalers {
  lastRounds(): Promise<readonly NamedRound[]>
  /** Asks the leader to read a URL once. */
  readUrl(request: UrlRequest): Promise<UrlMetric>
}

export interface NamedRound {
  readonly name: string
  readonly round: Round
}

const urlRequestSchema = Type.Object({
  address: Type.String({ maxLength: 4096 }),
  field: Type.Optional(Type.String({ maxLength: 256 })),
})
export type UrlRequest = Type.Static<typeof urlRequestSchema>

export const readUrlCall = defineCall({
  name: 'autoscalers.read-url',
  callers: 'trusted',
  request: urlRequestSchema,
  response: Type.Union([
    Type.Object({ kind: Type.Literal('number'), value: Type.Number({ minimum: 0 }) }),
    Type.Object({ kind: Type.Literal('failed'), reason: Type.String({ maxLength: 1024 }) }),
  ]),
  timeoutMs: readTimeoutMs + 2000,
})

export const roundsCall = defineCall({
  name: 'autoscalers.rounds',
  callers: 'trusted',
  request: noRequest,
  response: Type.Array(Type.Object({ name: Type.String(), round: roundSchema }), {
    maxItems: 2 * autoscalersMax,
  }),
  timeoutMs: 2000,
})
