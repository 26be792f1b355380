/** The response schemas of the routes for projects, blobs and builds. */
import * as Type from 'typebox'
import * as records from '../../../core/records/schemas/project.ts'
import { listingSchema, unitNameField, unitRowSchema } from '../response-schemas.ts'
import { errorBodySchema } from '../error-responses.ts'
import { boolean, namedSchema, fieldsOf, integer, list } from '../fields.ts'
import { oneOf, string, strings, time } from '../fields.ts'
import type { Shape } from '../responses.ts'

const serviceNameField = string('The name of the service.')
const revisionNumberField = integer('The number of the revision. The first one is 1.')

export const serviceSchema = namedSchema(
  'Service',
  'A service of a project.',
  fieldsOf(records.serviceSchema, {
    name: 'The name of the service.',
    file: 'The unit file of each instance.',
    replicas: 'The number of instances, or `global` for one unit that runs on every machine.',
    canary: 'Only the first `replicas` instances have `file`. The others keep `otherFile`.',
    ports: 'The published ports as the client shows them, such as `8080->80/tcp`.',
    build:
      'Only if the cluster builds the image. The image is not rebuilt while `inputs` is ' +
      'unchanged. The node sets `isUnprivileged` if an unprivileged caller submitted the ' +
      'build. Do not reuse such an image for a privileged service.',
    builtImageName: 'The `image` in the Compose file, if the cluster has built that image.',
  }),
)
export type ServiceRecord = Shape<typeof serviceSchema>

const projectRowSchema = namedSchema('ProjectRow', 'A set of units that are deployed as one.', {
  name: string('The name of the project.'),
  number: integer('The number of the current revision.'),
  history: list(
    Type.Object({
      number: revisionNumberField,
      createdMs: time('When the revision was deployed.'),
      rollbackCause: Type.Optional(
        string('For an automatic rollback: the failure that caused it.'),
      ),
    }),
    'The stored revisions. The current one comes last.',
  ),
  watchedUnits: strings('The leader rolls back if one of these units fails during the update.'),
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

const deployedUnitSchema = namedSchema('DeployedUnit', 'The change of a unit in a deployment.', {
  name: unitNameField,
  service: serviceNameField,
  hash: unitRowSchema.properties.hash,
  change: oneOf(
    ['created', 'replaced', 'started', 'none', 'removed'],
    '`started`: the unit was stopped or had failed, and its file is the same.',
  ),
})
export type DeployedUnit = Shape<typeof deployedUnitSchema>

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
export type DeploymentWarning = Shape<typeof deploymentWarningSchema>

export const deploymentResponseSchema = namedSchema('DeploymentResponse', 'A changed project.', {
  number: integer('The number of the current revision; 0 after the project was removed.'),
  units: list(deployedUnitSchema),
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
