/** The record of a project: a set of services that are deployed as one, such as those of a Compose file. */
import * as Type from 'typebox'
import {
  composeTextBytesMax,
  projectServicesMax,
  projectUnitsMax,
} from '../../../base/units/projects.ts'
import { digest, text, version } from '../fields.ts'
import { jobSpecSchema } from './job.ts'
import { scheduleSettingsSchema } from './schedule.ts'
import { historyEntrySchema } from './service.ts'
import { versionSchema } from './unit.ts'

/** See `ServiceSchedule`. */
const serviceScheduleSchema = Type.Object({
  cron: scheduleSettingsSchema.properties.cron,
  timeZone: Type.Optional(scheduleSettingsSchema.properties.timeZone),
  missed: Type.Optional(scheduleSettingsSchema.properties.missed),
  attempts: Type.Optional(jobSpecSchema.properties.attempts),
  timeoutMs: jobSpecSchema.properties.timeoutMs,
})

/** A service as it was deployed. */
export const deployedServiceSchema = Type.Object({
  name: Type.String({ pattern: '^[a-zA-Z0-9][a-zA-Z0-9._-]{0,127}$' }),
  target: versionSchema,
  /** The number of instances, or `global` for one unit that runs on every machine. */
  replicas: Type.Union([
    Type.Integer({ minimum: 0, maximum: projectUnitsMax }),
    Type.Literal('global'),
  ]),
  /** Only the first `replicas` instances get `target`. */
  canary: Type.Optional(
    Type.Object({
      replicas: Type.Integer({ minimum: 1, maximum: projectUnitsMax }),
      other: versionSchema,
    }),
  ),
  /** The project has a schedule, whose jobs run the file of `target`. */
  schedule: Type.Optional(serviceScheduleSchema),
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
  /** The service's part of the Compose files as its author wrote it, before variables were replaced. */
  composeText: Type.Optional(Type.String({ maxLength: composeTextBytesMax })),
})
export type DeployedService = Type.Static<typeof deployedServiceSchema>

/** `/jangada/projects/NAME`. Written in one transaction with the records of the project's services. */
export const projectSchema = Type.Object({
  v: version,
  name: text,
  /** One entry for each deployment, with the blobs and secrets that its units use. The current one comes last. */
  history: Type.Array(
    Type.Object({
      ...historyEntrySchema.properties,
      services: Type.Array(deployedServiceSchema, { maxItems: projectServicesMax }),
      blobs: Type.Array(digest),
      secrets: Type.Array(text),
    }),
    { minItems: 1 },
  ),
})
export type ProjectRecord = Type.Static<typeof projectSchema>
export type ProjectEntry = ProjectRecord['history'][number]
