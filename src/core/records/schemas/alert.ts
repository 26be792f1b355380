/** The records of alerts, silences and notifications, and of the receivers that get the notifications. */
import * as Type from 'typebox'
import { author, count, hexId, text, timeMs, version } from '../fields.ts'

/**
 * The maximum number of firing alerts of one rule. One transaction must be able to fire or resolve all of them. If
 * there are more problems, the last alert summarizes the rest.
 */
export const alertsPerRuleMax = 256

/** `/jangada/alerts/RULE/SUBJECT`: an alert that fires. The record is deleted when the alert is resolved. */
export const alertSchema = Type.Object({
  v: version,
  /** The name of the rule, such as `JangadaMachineLost`. */
  rule: text,
  /** Identifies the problem among those of its rule: the id of a machine, the name of a unit, or another text. */
  subject: text,
  severity: Type.Enum(['warning', 'critical']),
  /** The problem in a few words. It is public, so it contains no names other than those of machines and units. */
  summary: text,
  /** The cause and the next step. It never quotes a unit file or the output of a container. */
  description: text,
  /** The id and the name of the machine; empty if the alert is not about one specific machine. */
  machine: text,
  machineName: text,
  /** Empty if the alert is not about one specific unit. */
  unit: text,
  /** When the leader first saw the problem. */
  sinceMs: timeMs,
  /** The id of a silence that covers the alert. */
  silencedBy: Type.Optional(text),
  /** The alert began during a silence, and no receiver knows about it. So its resolution is not sent either. */
  isUnsent: Type.Optional(Type.Literal(true)),
})
export type AlertRecord = Type.Static<typeof alertSchema>

/** `/jangada/silences/ID`: alerts that match all of `rule`, `machine`, `project` and `unit` are not sent. */
export const silenceSchema = Type.Object({
  v: version,
  id: hexId,
  rule: Type.Optional(text),
  machine: Type.Optional(Type.Object({ id: hexId, name: text })),
  project: Type.Optional(text),
  /** A template also matches its instances. */
  unit: Type.Optional(text),
  reason: text,
  author: Type.Optional(author),
  createdMs: timeMs,
  /** The leader counts this time down, and then deletes the record. A client ends a silence by writing 0. */
  leftMs: count,
  /**
   * Only for the silence of a drain, which has its machine's id: the drain's start, and whether the machine was lost since.
   * The record stays until the drain ends, so that an expired silence does not begin again.
   */
  drain: Type.Optional(Type.Object({ sinceMs: timeMs, wasLost: Type.Boolean() })),
})
export type SilenceRecord = Type.Static<typeof silenceSchema>

const timers = Type.Array(Type.Object({ subject: text, elapsedMs: count }), {
  maxItems: alertsPerRuleMax,
})

/**
 * `/jangada/alert-timers/RULE`: the timers that delay the firing and resolving of a rule's alerts. They are stored so
 * that the next leader can continue them. They are durations, so wall clocks do not matter. The record is absent while
 * no timer runs.
 */
export const alertTimersSchema = Type.Object({
  v: version,
  /** How long each problem has been present without its alert firing yet. */
  present: timers,
  /** For each firing alert whose problem has disappeared: the time since it disappeared. */
  absent: timers,
})
export type AlertTimersRecord = Type.Static<typeof alertTimersSchema>

/**
 * `/jangada/notifications/ID`: alerts of one rule have fired, or were resolved. This record is written in the same
 * transaction that changes the alerts. The record never changes, and is deleted when no receiver waits for it.
 * Receivers get the notifications in create revision order.
 */
export const notificationSchema = Type.Object({
  v: version,
  /** Random. It is sent with every attempt, so that a receiver can recognize a duplicate. */
  id: text,
  rule: text,
  status: Type.Enum(['firing', 'resolved']),
  /** For example `n2 is lost`, or `200 machines are lost`. */
  title: text,
  alerts: Type.Array(alertSchema, { minItems: 1, maxItems: alertsPerRuleMax }),
  atMs: timeMs,
})
export type NotificationRecord = Type.Static<typeof notificationSchema>

export const receiverKinds = ['webhook', 'slack', 'email'] as const

/**
 * `/jangada/trust/receivers/NAME`: a receiver of notifications. It gets only the notifications that were created after
 * this record.
 */
export const receiverSchema = Type.Object({
  v: version,
  name: text,
  kind: Type.Enum(receiverKinds),
  /** The addresses to which e-mail is sent; empty for the other kinds. */
  recipients: Type.Array(text, { maxItems: 16 }),
  changedMs: timeMs,
  /** All settings, including the URL and the password, encrypted for the CA's key, in base64. */
  sealed: Type.String({ maxLength: 65_536 }),
})
export type ReceiverRecord = Type.Static<typeof receiverSchema>

/**
 * `/jangada/deliveries/RECEIVER`: the leader's progress in delivering notifications to a receiver. Absent before the
 * first attempt.
 */
export const deliverySchema = Type.Object({
  v: version,
  /**
   * The create revision of the last notification that the receiver has accepted, or that the leader has stopped
   * retrying.
   */
  doneRevision: count,
  /** The number of failed attempts to send the next notification. */
  attempts: count,
  /** When the receiver last accepted a notification. */
  deliveredMs: Type.Optional(timeMs),
  /**
   * Present if the last attempt has failed. The reason is for admins, and contains neither the URL nor the password.
   * `settingsMs` is the `changedMs` that the receiver had at the attempt.
   */
  failure: Type.Optional(Type.Object({ reason: text, settingsMs: timeMs })),
})
export type DeliveryRecord = Type.Static<typeof deliverySchema>
