/** The record of an autoscaler, and the permissions with which it acts. */
import * as Type from 'typebox'
import { text, timeMs, version } from '../fields.ts'
import { jobPermissionsSchema } from './job.ts'

/** Limited because each autoscaler runs its own loop on the leader. */
export const autoscalersMax = 256
/** Limited because the leader reads the records of all instances each time it evaluates the load. */
export const instancesMax = 1000
/** The longest scale-down stabilization window: one hour, as in Kubernetes. */
export const downWindowMsMax = 3_600_000

/** The stored permissions of a request's caller. The leader uses them when it later acts on the caller's behalf. */
export const callerPermissionsSchema = Type.Object({
  isPrivileged: Type.Boolean(),
  mayUseHostUnits: Type.Boolean(),
  limits: jobPermissionsSchema.properties.limits,
})
export type CallerPermissions = Type.Static<typeof callerPermissionsSchema>

/** The scaling formula divides by these values, so the lower bound keeps its result finite. */
const positive = Type.Number({ minimum: 0.001, maximum: 2 ** 53 })

/** The mean usage that each instance should have. */
export const usageTargetSchema = Type.Object({
  value: positive,
  /** `percent`: a percentage of what the unit file reserves. `absolute`: a number of processors or bytes. */
  unit: Type.Enum(['percent', 'absolute']),
})

export const urlMetricSchema = Type.Object({
  /** The scheme, host and port of the URL. */
  origin: text,
  /** The path to the number in a JSON response, such as `queue.length`. If absent, the body is the number. */
  field: Type.Optional(Type.String({ minLength: 1, maxLength: 256 })),
  /** The amount of the metric that one instance can handle, such as 100 queue entries. */
  perInstance: positive,
})

/**
 * `/jangada/autoscalers/TEMPLATE`: scales the numbered instances of a template, or of a project's service
 * (`PROJECT-SERVICE@.service`). It has at least one metric, and `min` is at most `max`. The autoscaler's recent
 * decisions are not stored here, only in the leader's memory.
 */
export const autoscalerSchema = Type.Object({
  v: version,
  /** Such as `web@.service`. */
  name: text,
  min: Type.Integer({ minimum: 0, maximum: instancesMax }),
  max: Type.Integer({ minimum: 1, maximum: instancesMax }),
  /** Instances are removed only when they have not been needed for this long. */
  downWindowMs: Type.Integer({ minimum: 0, maximum: downWindowMsMax }),
  cpu: Type.Optional(usageTargetSchema),
  memory: Type.Optional(usageTargetSchema),
  /** The requests a second that each instance should get from the proxies. */
  requests: Type.Optional(positive),
  url: Type.Optional(urlMetricSchema),
  /** Present with `url`: the whole URL, encrypted for the CA's key, in base64. */
  sealed: Type.Optional(Type.String({ maxLength: 65_536 })),
  permissions: callerPermissionsSchema,
  changedMs: timeMs,
})
export type AutoscalerRecord = Type.Static<typeof autoscalerSchema>
