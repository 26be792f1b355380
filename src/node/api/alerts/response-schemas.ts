/** The responses about alerts, silences and receivers. */
import { receiverKinds } from '../../../core/records/schemas/alert.ts'
import { listingSchema } from '../response-schemas.ts'
import { flag, namedSchema, integer, list, map, oneOf, string, strings, time } from '../fields.ts'
import { nullable, type Shape } from '../responses.ts'

export const alertRowSchema = namedSchema('AlertRow', 'A firing alert.', {
  rule: string('The name of the rule, such as `JangadaMachineLost`.'),
  severity: oneOf(['warning', 'critical']),
  summary: string('The problem in a few words.'),
  description: string('The cause, and how to fix it. Empty for the scope `monitor`.'),
  machine: string('The id of the machine; empty if the alert is not about a specific machine.'),
  unit: string('The name of the unit; empty if the alert is not about a specific unit.'),
  sinceMs: time('When the leader first saw the problem.'),
  isSilenced: flag('A silence covers the alert.'),
  isOver: flag('The problem has ended. The alert is resolved if it stays away for about a minute.'),
})
export type AlertRow = Shape<typeof alertRowSchema>

export const alertsResponseSchema = namedSchema('AlertsResponse', 'The firing alerts.', {
  ...listingSchema.properties,
  alerts: list(alertRowSchema, 'The critical alerts come first, then the newest.'),
})
export type AlertsResponse = Shape<typeof alertsResponseSchema>

export const silenceRowSchema = namedSchema(
  'SilenceRow',
  'Alerts that match all of its matchers are not sent.',
  {
    id: string(),
    matchers: map(string(), 'Some of `rule`, `machine` (its name), `project` and `unit`.'),
    reason: string(),
    by: string('The author, such as `token alice`; `drain` for the silence of a drained machine.'),
    createdMs: time('When the silence began.'),
    leftMs: integer('The time until it ends. The leader updates it about twice a minute.'),
  },
)
export type SilenceRow = Shape<typeof silenceRowSchema>

export const silencesResponseSchema = namedSchema('SilencesResponse', 'The silences in force.', {
  silences: list(silenceRowSchema, 'The one that ends first comes first.'),
})
export type SilencesResponse = Shape<typeof silencesResponseSchema>

const name = string('The name of the receiver.')

export const receiverRowSchema = namedSchema('ReceiverRow', 'An alert receiver.', {
  name,
  kind: oneOf([...receiverKinds]),
  recipients: strings('The addresses to which e-mail is sent.'),
  changedMs: time('When the receiver was added or changed.'),
  waiting: integer('The number of notifications waiting for delivery.'),
  deliveredMs: nullable(time('When the receiver last accepted a notification.')),
  failure: nullable(
    string('Why the last attempt with the current settings failed, such as `HTTP 503`.'),
  ),
})
export type ReceiverRow = Shape<typeof receiverRowSchema>

export const receiversResponseSchema = namedSchema('ReceiversResponse', 'The alert receivers.', {
  receivers: list(receiverRowSchema),
})
export type ReceiversResponse = Shape<typeof receiversResponseSchema>

export const receiverNameSchema = namedSchema('ReceiverName', 'The receiver that was changed.', {
  name,
})

export const receiverTestSchema = namedSchema(
  'ReceiverTest',
  'The result of sending a test alert.',
  {
    name,
    failure: nullable(string('Why the delivery failed, such as `HTTP 404`. Null if it succeeded.')),
  },
)
