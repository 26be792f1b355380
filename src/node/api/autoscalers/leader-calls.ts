/** The calls that the API makes to the autoscalers on the leader. */
import * as Type from 'typebox'
import type { UrlMetric } from '../../../core/autoscale/url-metric.ts'
import { autoscalersMax } from '../../../core/records/schemas/autoscale.ts'
import { checker } from '../../replica/wire-schemas.ts'
import { type AutoscalerRound, roundSchema } from './response-schemas.ts'

/** Both methods reject with JGD_NO_QUORUM, or when the leader does not answer. Neither checks permissions. */
export interface LeaderAutoscalers {
  lastRounds(): Promise<readonly NamedRound[]>
  /** Asks the leader to read a URL once. */
  readUrl(request: UrlRequest): Promise<UrlMetric>
}

export interface NamedRound {
  readonly name: string
  readonly round: AutoscalerRound
}

const urlRequestSchema = Type.Object({
  address: Type.String({ maxLength: 4096 }),
  field: Type.Optional(Type.String({ maxLength: 256 })),
})
export type UrlRequest = Type.Static<typeof urlRequestSchema>
export const checkUrlRequest = checker(urlRequestSchema)

export const checkUrlMetric = checker(
  Type.Union([
    Type.Object({ kind: Type.Literal('number'), value: Type.Number({ minimum: 0 }) }),
    Type.Object({ kind: Type.Literal('failed'), reason: Type.String({ maxLength: 1024 }) }),
  ]),
)

export const checkRounds = checker(
  Type.Array(Type.Object({ name: Type.String(), round: roundSchema }), {
    maxItems: 2 * autoscalersMax,
  }),
)
