/** The records of services: what clients want, the files, and how far the cluster is. See `docs/explanation/services.md`. */
import * as Type from 'typebox'
import { anonymousVolumePathsMax } from '../../../base/units/engine-facts.ts'
import { author, count, hexId, registryDigest, text, timeMs, unitText, version } from '../fields.ts'
import { callerPermissionsSchema } from './autoscale.ts'
import { versionSchema } from './unit.ts'

/**
 * `/jangada/unit-revisions/SERVICE/ID`: a unit file of a service. It never changes, except that it can get its `image`
 * later. The rollout controller deletes it when no unit and no history points to it.
 */
export const revisionSchema = Type.Object({
  v: version,
  service: text,
  /** SHA-1 of the file's options in fleet's serialization, in hex. See also `revisionWithDigest`. */
  id: text,
  /** The unit file as it was first submitted. */
  file: unitText,
  /** A `PinnedImage`: the image that new containers of this revision run. */
  image: Type.Optional(
    Type.Object({ name: text, digest: registryDigest, id: Type.Optional(text) }),
  ),
})
export type RevisionRecord = Type.Static<typeof revisionSchema>

/** A history has the current entry and four earlier ones. */
export const historyLength = 5

export const outcomeSchema = Type.Object({
  /** `unfinished`: the rollout has neither succeeded nor failed. */
  kind: Type.Enum(['succeeded', 'failed', 'unfinished']),
  /** Only for `failed`. */
  reason: Type.Optional(text),
})
export type Outcome = Type.Static<typeof outcomeSchema>

/** The fields that the histories of projects and of other services share. */
export const historyEntrySchema = Type.Object({
  number: count,
  createdMs: timeMs,
  author: Type.Optional(author),
  cause: Type.Enum(['submit', 'scale', 'rollback', 'automatic-rollback']),
  /** Only for a rollback: the number of the entry that it restores. */
  restores: Type.Optional(count),
  /** Only for an automatic rollback: the failure that caused it. */
  failure: Type.Optional(Type.Object({ unit: text, reason: text })),
  /** The caller's permissions. An automatic rollback of this entry has the same. */
  permissions: callerPermissionsSchema,
  /** Written together with the next entry. The outcome of the current entry follows from the service's status. */
  outcome: Type.Optional(outcomeSchema),
})
export type HistoryEntry = Type.Static<typeof historyEntrySchema>

/** A template or a single unit. Clients create, start and stop each of its units by name. */
const namedServiceSchema = Type.Object({
  v: version,
  kind: Type.Literal('named'),
  name: text,
  /** The current entry comes last. */
  history: Type.Array(
    Type.Object({
      ...historyEntrySchema.properties,
      version: versionSchema,
      /** The entry that most launched units had when this one was added. An automatic rollback restores it. */
      base: Type.Optional(count),
    }),
    { minItems: 1 },
  ),
  /**
   * A template was rolled back, or has got a newer image. The rollout controller sets `next` to `to` in those `units` that want one of the
   * revisions `from`, and then deletes this field. Only these units have passed the checks for the file of `to`.
   */
  rollback: Type.Optional(
    Type.Object({ from: Type.Array(text), to: versionSchema, units: Type.Array(text) }),
  ),
})
export type NamedService = Type.Static<typeof namedServiceSchema>

/** A service of a project. The rollout controller creates, starts, stops and deletes its units. */
const countedServiceSchema = Type.Object({
  v: version,
  kind: Type.Literal('counted'),
  name: text,
  project: text,
  replicas: Type.Union([count, Type.Literal('global')]),
  target: versionSchema,
  /** Only the first `replicas` units get `target`. The others get `other`. */
  canary: Type.Optional(Type.Object({ replicas: count, other: versionSchema })),
  desired: Type.Enum(['launched', 'loaded', 'removed']),
  /**
   * Counts the requests for `desired`. The controller applies each request once, so a unit that a user stops later stays
   * stopped.
   */
  request: count,
  /** Counts the restarts that clients have requested. */
  restartRequests: count,
  /** Counts the entries of the project's history that have changed this service. Absent means 0. */
  deployments: Type.Optional(count),
  /** Replaces the grace period of the containers for the last stop or restart. */
  stopGraceMs: Type.Optional(count),
})
export type CountedService = Type.Static<typeof countedServiceSchema>

/**
 * `/jangada/services/NAME`. The name is that of the template, or of the unit if it has none. Instances that were
 * submitted without their template have no such record.
 */
export const serviceSchema = Type.Union([namedServiceSchema, countedServiceSchema])
export type Service = NamedService | CountedService

export const phases = ['progressing', 'ready', 'paused', 'blocked', 'stopped'] as const

/** `/jangada/service-status/NAME`. Only the rollout controller writes it. */
export const serviceStatusSchema = Type.Object({
  v: version,
  service: text,
  /** The store revision of the service's record on which this status is based; 0 without such a record. */
  observed: count,
  /** The last `request` that has reached all units. */
  applied: count,
  phase: Type.Enum(phases),
  /** A global unit counts once for each machine. `ready` includes `completed`, which is absent instead of 0. */
  counts: Type.Object({
    wanted: count,
    updated: count,
    ready: count,
    completed: Type.Optional(count),
  }),
  /** The unit that keeps the service from being ready or stopped. */
  waitsFor: Type.Optional(
    Type.Object({
      unit: text,
      /** Only for a global unit. */
      machine: Type.Optional(hexId),
      hash: text,
      /** `rollout`: the unit is ready, but waits for its turn, or its new container has not proved itself yet. */
      kind: Type.Enum(['start', 'rollout', 'stop', 'dependency', 'operator', 'machine', 'failure']),
      /** Only for `dependency`: the unit that does not meet its condition. */
      awaited: Type.Optional(text),
      /** Only for `machine`: the lost machine on which the unit is placed. */
      lostMachine: Type.Optional(hexId),
      /** Only for `failure`: it says nothing about the file. */
      isMachineFault: Type.Optional(Type.Literal(true)),
      /** Only while `paused` or `blocked`: the unit's old container still serves. */
      isOldServing: Type.Optional(Type.Literal(true)),
      /** It may quote a command line or the output of a container. */
      reason: text,
    }),
  ),
  /** Only while `progressing`. Each advance moves the deadline. `mostReady` is the highest `counts.ready` since the last one. */
  progress: Type.Optional(
    Type.Object({
      sinceMs: timeMs,
      deadlineMs: timeMs,
      isStalled: Type.Boolean(),
      mostReady: count,
    }),
  ),
  /** The other services in the `DependsOn=` of one launched unit: that of `waitsFor`, or else the first. */
  dependsOn: Type.Optional(Type.Array(text)),
  /** The update has paused at this failure, and no unit has proved `revision` since. The unit may be gone. */
  failed: Type.Optional(Type.Object({ unit: text, revision: text })),
  /** The last revision with which all units were ready. */
  stable: Type.Optional(text),
  /** The last `deploymentOf` the service's record with which the service was ready or stopped. */
  finished: Type.Optional(count),
  /** The digest that the service's current revision has recorded. */
  registryDigest: Type.Optional(registryDigest),
  /** Several replicas serve, but all on this machine. */
  onlyMachine: Type.Optional(hexId),
  /** The latest restart after a crash, on the clock of the unit's machine. A service may be ready between two crashes. */
  lastRestart: Type.Optional(Type.Object({ unit: text, atMs: timeMs })),
  /** Where its containers have anonymous volumes. Only a container shows that, so the paths stay while none runs. */
  anonymousVolumePaths: Type.Optional(Type.Array(text, { maxItems: anonymousVolumePathsMax })),
})
export type ServiceStatus = Type.Static<typeof serviceStatusSchema>
