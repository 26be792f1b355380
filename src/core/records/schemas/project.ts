/** The records of projects: sets of units that are deployed as one, such as the services of a Compose file. */
import * as Type from 'typebox'
import { projectUnitsMax } from '../../../base/units/projects.ts'
import { count, digest, text, timeMs, version } from '../fields.ts'

/** The current revision and four earlier ones. */
export const revisionsKept = 5

export const serviceSchema = Type.Object({
  name: Type.String({ pattern: '^[a-zA-Z0-9][a-zA-Z0-9._-]{0,127}$' }),
  /** The unit file of each instance. */
  file: Type.String({ maxLength: 262_144 }),
  /** The number of instances, or `global` for one unit that runs on every machine. */
  replicas: Type.Union([
    Type.Integer({ minimum: 0, maximum: projectUnitsMax }),
    Type.Literal('global'),
  ]),
  /** Only the first `replicas` instances have `file`. The others keep `otherFile`. */
  canary: Type.Optional(
    Type.Object({
      replicas: Type.Integer({ minimum: 1, maximum: projectUnitsMax }),
      otherFile: Type.String({ maxLength: 262_144 }),
    }),
  ),
  /** The published ports as the client shows them, such as `8080->80/tcp`. */
  ports: Type.Array(text, { maxItems: 256 }),
  /**
   * Only for an image that the cluster has built. `inputs` identifies the build's inputs. The image is not rebuilt
   * while `inputs` is unchanged.
   */
  build: Type.Optional(
    Type.Object({
      inputs: text,
      image: text,
      /** An unprivileged caller has recorded this build. Nothing proves that `image` was built from `inputs`. */
      isUnprivileged: Type.Optional(Type.Boolean()),
    }),
  ),
  /** The service's `image` in the Compose file, if the service also has `build`. */
  builtImageName: Type.Optional(text),
})
export type ServiceRecord = Type.Static<typeof serviceSchema>

/** Returns a record for each unit file of the service. A service with canaries has two files. */
export const versionsOf = ({ canary, ...service }: ServiceRecord): readonly ServiceRecord[] =>
  canary === undefined ? [service] : [service, { ...service, file: canary.otherFile }]

/**
 * `/jangada/project-revisions/PROJECT/NUMBER`: the services of one deployment. Earlier revisions never change. In the
 * current one, only `paused` and the `replicas` that an autoscaler sets can change.
 */
export const projectRevisionSchema = Type.Object({
  v: version,
  project: text,
  number: count,
  services: Type.Array(serviceSchema, { maxItems: projectUnitsMax }),
  /**
   * The services whose autoscalers are paused until a deployment starts them. This list is needed because a service
   * with 0 units has no unit record that could show that it is stopped.
   */
  paused: Type.Optional(Type.Array(text, { maxItems: projectUnitsMax })),
})
export type ProjectRevisionRecord = Type.Static<typeof projectRevisionSchema>

/** `/jangada/projects/NAME`. Written in one transaction with the project's units and its newest revision. */
export const projectSchema = Type.Object({
  v: version,
  name: text,
  /** The kept revisions, the current one last, each with the blobs and secrets that its units use. */
  revisions: Type.Array(
    Type.Object({
      number: count,
      createdMs: timeMs,
      blobs: Type.Array(digest),
      secrets: Type.Array(text),
      /**
       * The files that an unprivileged caller has submitted, as `SERVICE/HASH`. A unit of that service with that file
       * is never treated as privileged.
       */
      unprivilegedFiles: Type.Optional(Type.Array(text)),
      /** Set if the leader created this revision by an automatic rollback: the failure that caused the rollback. */
      rollbackCause: Type.Optional(text),
    }),
    { minItems: 1 },
  ),
  /** The leader rolls back to the previous revision if one of these units fails during its update. */
  update: Type.Optional(
    Type.Object({
      units: Type.Array(text, { maxItems: projectUnitsMax }),
      /** Those of `units` that were running before the update. */
      runningUnits: Type.Optional(Type.Array(text, { maxItems: projectUnitsMax })),
      /** A unit's update has succeeded when the new container has been ready for this long. */
      monitorMs: count,
      /** Whether the user who deployed the update may submit privileged units. */
      isPrivileged: Type.Boolean(),
    }),
  ),
})
export type ProjectRecord = Type.Static<typeof projectSchema>
