/** The response schemas of the routes for projects, blobs and builds. */
import * as Type from 'typebox'
import * as records from '../../../core/records/schemas/project.ts'
import { listingSchema, unitRowSchema } from '../response-schemas.ts'
import { errorBodySchema } from '../error-responses.ts'
import { boolean, namedSchema, fieldsOf, integer, list } from '../fields.ts'
import { oneOf, string, strings } from '../fields.ts'
import type { Shape } from '../responses.ts'
import { unitText } from '../../../core/records/fields.ts'
import { historyRowSchema, serviceRowSchema } from '../services/response-schemas.ts'

const serviceNameField = string('The name of the service.')
const revisionNumberField = integer('The number of the revision. The first one is 1.')

const { canary } = records.deployedServiceSchema.properties

export const serviceSchema = namedSchema('ServiceSpec', 'A service of a project.', {
  ...fieldsOf(records.deployedServiceSchema, {
    name: 'The name of the service.',
    replicas: 'The number of instances, or `global` for one unit that runs on every machine.',
    ports: 'The published ports as the client shows them, such as `8080->80/tcp`.',
    build:
      'Only if the cluster builds the image. The image is not rebuilt while `inputs` is ' +
      'unchanged. The node sets `isUnprivileged` if an unprivileged caller submitted the ' +
      'build. Do not reuse such an image for a privileged service.',
    builtImageName: 'The `image` in the Compose file, if the cluster has built that image.',
  }),
  file: Type.With(unitText, { description: 'The unit file of each instance.' }),
  canary: Type.Optional(
    Type.Object(
      { replicas: canary.properties.replicas, otherFile: unitText },
      {
        description:
          'Only the first `replicas` instances have `file`. The others have `otherFile`.',
      },
    ),
  ),
})
export type ServiceSpec = Shape<typeof serviceSchema>

const projectRowSchema = namedSchema('ProjectRow', 'A set of units that are deployed as one.', {
  name: string('The name of the project.'),
  number: integer('The number of the current revision.'),
  history: list(historyRowSchema, 'The stored revisions. The current one comes last.'),
  services: list(
    Type.Object({
      ...serviceRowSchema.properties,
      service: serviceNameField,
      ports: serviceSchema.properties.ports,
      builtImageName: serviceSchema.properties.builtImageName,
      canaries: Type.Optional(integer('Only this many instances have the newest file.')),
    }),
    'The status of each service, including those that are being removed.',
  ),
  networks: list(
    Type.Object({
      name: string(),
      isSpread: boolean(
        'The project uses the overlay network across machines, not a bridge on one machine.',
      ),
    }),
    'The networks of its units.',
  ),
  units: list(
    Type.Object({ ...unitRowSchema.properties, service: serviceNameField }),
    'The states of the current units, and of earlier units that have not stopped yet.',
  ),
})
export type ProjectRow = Shape<typeof projectRowSchema>

export const projectsResponseSchema = namedSchema(
  'ProjectsResponse',
  'Projects with their units.',
  {
    ...listingSchema.properties,
    projects: list(projectRowSchema),
  },
)
export type ProjectsResponse = Shape<typeof projectsResponseSchema>

export const revisionResponseSchema = namedSchema('RevisionResponse', 'A revision of a project.', {
  number: revisionNumberField,
  services: list(serviceSchema),
  autoscaled: strings('The services with an autoscaler. A deployment keeps their `replicas`.'),
})
export type RevisionResponse = Shape<typeof revisionResponseSchema>

const serviceChangeSchema = namedSchema('ServiceChange', 'What a request has asked of a service.', {
  name: serviceNameField,
  change: oneOf(
    ['created', 'updated', 'scaled', 'restarted', 'started', 'stopped', 'removed', 'none'],
    '`started`: the service was not ready, and its file is the same.',
  ),
})

const deploymentWarningSchema = namedSchema(
  'DeploymentWarning',
  'Healthy containers of a service stop outside the order of its rolling update, or only ' +
    'one member has its files.',
  {
    service: serviceNameField,
    file: string('A unit of the service.'),
    line: integer("The line of the unit's new file that asks for the rolling update, or 0."),
    reason: string('What happens, and why.'),
  },
)

export const deploymentResponseSchema = namedSchema('DeploymentResponse', 'A changed project.', {
  number: integer('The number of the current revision; 0 after the project was removed.'),
  services: list(
    serviceChangeSchema,
    'The cluster carries the changes out without a further request.',
  ),
  restored: Type.Optional(integer('For a rollback: the number of the revision that was restored.')),
  warnings: Type.Optional(list(deploymentWarningSchema, 'Absent if there are none.')),
})
export type DeploymentResponse = Shape<typeof deploymentResponseSchema>

export const buildLineSchema = Type.Union(
  [
    Type.Object({ output: string("A line of the builder's output.") }),
    Type.Object({ digest: string('The blob with the image.') }),
    Type.Object({ error: errorBodySchema }),
  ],
  { title: 'BuildLine', description: 'The last line of a build has `digest` or `error`.' },
)
export type BuildLine = Shape<typeof buildLineSchema>

export const projectSecretSchema = namedSchema('ProjectSecret', 'A stored secret of a project.', {
  name: string('The name by which unit files refer to the secret. Each new value gets a new name.'),
})

export const blobExistsSchema = namedSchema('BlobExists', 'Whether the cluster has a blob.', {
  exists: boolean(),
})

export const blobStoredSchema = namedSchema('BlobStored', 'The blob was stored.', {
  digest: string('Its SHA-256, in hex.'),
})
