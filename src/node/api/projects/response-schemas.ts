/** The response schemas of the routes for projects, blobs and builds. */
import * as Type from 'typebox'
import { architectures } from '../../../base/machines/architecture.ts'
import * as records from '../../../core/records/schemas/project.ts'
import { labelsField, listingSchema, overlayRowSchema, unitRowSchema } from '../response-schemas.ts'
import { errorBodySchema } from '../error-responses.ts'
import { boolean, namedSchema, fieldsOf, integer, list } from '../fields.ts'
import { oneOf, string, strings } from '../fields.ts'
import type { Shape } from '../responses.ts'
import { unitText } from '../../../core/records/fields.ts'
import { historyRowSchema, serviceRowSchema } from '../services/response-schemas.ts'
import { verdicts } from '../../../core/rollout/verdict.ts'
import { certificateStateSchema } from '../../../core/certificates/host-state.ts'
import { scheduleRowSchema } from '../jobs/schedule-response-schemas.ts'

const serviceNameField = string('The name of the service.')
const revisionNumberField = integer('The number of the revision. The first one is 1.')

const { canary } = records.deployedServiceSchema.properties

export const serviceSchema = namedSchema('ServiceSpec', 'A service of a project.', {
  ...fieldsOf(records.deployedServiceSchema, {
    name: 'The name of the service.',
    replicas: 'The number of instances, or `global` for one unit that runs on every machine.',
    schedule:
      'A schedule runs `file` as a job: `cron`, `timeZone` and `missed` are those of a schedule, `attempts` and ' +
      '`timeoutMs` those of a job. Set `replicas` to 0.',
    ports: 'The published ports as the client shows them, such as `8080->80/tcp`.',
    build:
      'Only if the cluster builds the image. The image is not rebuilt while `inputs` is ' +
      'unchanged. The node sets `isUnprivileged` if an unprivileged caller submitted the ' +
      'build. Do not reuse such an image for a privileged service.',
    builtImageName: 'The `image` in the Compose file, if the cluster has built that image.',
    composeText:
      "The service's part of the Compose files, before variables were replaced. The dashboard shows it. A revision " +
      'keeps up to 32 KiB of these texts. A change of the text alone adds no revision, and is not stored.',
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
      hosts: Type.Optional(
        list(
          Type.Object({ url: string(), certificate: certificateStateSchema }),
          "The URLs under which the cluster's proxy serves it.",
        ),
      ),
      schedule: Type.Optional(scheduleRowSchema),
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
  overlayProblem: Type.Optional(
    string(
      'Present if a machine has the condition `OverlayUnreachable`, so that ports may not answer.',
    ),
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

export const projectStatusSchema = namedSchema(
  'ProjectStatus',
  'How far the services of a project are.',
  {
    verdict: oneOf(
      [...verdicts],
      '`progressing`: ask again. `ready`: the services are up to date, and serve or have completed. `failed`: a ' +
        'container has failed. `no-machine`: no machine can run a container. `blocked`: a service waits for a stopped ' +
        'dependency. `stopped`: a service is stopped. `rolled-back`: the cluster has undone the revision, and the ' +
        'earlier one is ready.',
    ),
    service: Type.Optional(string('The service that is not ready.')),
    reason: Type.Optional(string('What that service waits for, or the cause of the rollback.')),
    hasMoreUnits: Type.Optional(
      Type.Boolean({
        description: '`brief` has left out units, and the networks and host names of their files.',
      }),
    ),
    ...listingSchema.properties,
    project: projectRowSchema,
  },
)
export type ProjectStatus = Shape<typeof projectStatusSchema>

const revisionFields = {
  number: revisionNumberField,
  services: list(serviceSchema),
  autoscaled: strings('The services with an autoscaler. A deployment keeps their `replicas`.'),
}

export const revisionResponseSchema = namedSchema('RevisionResponse', 'A revision of a project.', {
  ...revisionFields,
  images: list(
    Type.Object({ service: string(), digest: string() }),
    'The digests of the images that the services have recorded.',
  ),
})
export type RevisionResponse = Shape<typeof revisionResponseSchema>

export const projectInputsSchema = namedSchema(
  'ProjectInputs',
  'What a client must know of the cluster to translate a Compose file.',
  {
    ...revisionFields,
    number: integer('The number of the current revision; 0 for a new project.'),
    blobs: strings('The blobs of the current revision that the cluster still has.'),
    volumes: strings('The names of all volumes.'),
    otherNetworks: Type.With(projectRowSchema.properties.networks, {
      description: 'The networks of the other projects.',
    }),
    machines: list(
      Type.Object({
        id: string(),
        name: string(),
        metadata: labelsField,
        overlay: Type.Optional(overlayRowSchema),
      }),
    ),
  },
)
export type ProjectInputs = Shape<typeof projectInputsSchema>

const serviceChangeSchema = namedSchema('ServiceChange', 'What a request has asked of a service.', {
  name: serviceNameField,
  change: oneOf(
    ['created', 'updated', 'scaled', 'restarted', 'started', 'stopped', 'removed', 'none'],
    '`started`: the service was not ready, and its file is the same.',
  ),
})

const deploymentWarningSchema = namedSchema(
  'DeploymentWarning',
  'Healthy containers of a service stop outside the order of its rolling update, only one member ' +
    'has its files, or a key of a Compose file means something else in a cluster.',
  {
    service: string('The name of the service. Empty for a warning about a key.'),
    file: string('The Compose file if the request had one, or else a unit of the service.'),
    line: integer('The line in that file, or 0.'),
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
  status: Type.Optional(projectStatusSchema),
})
export type DeploymentResponse = Shape<typeof deploymentResponseSchema>

export const buildLineSchema = Type.Union(
  [
    Type.Object({ output: string("A line of the builder's output.") }),
    Type.Object({
      digest: string('The blob with the image.'),
      architecture: oneOf(architectures, 'The architecture of the image.'),
    }),
    Type.Object({ error: errorBodySchema }),
  ],
  { title: 'BuildLine', description: 'The last line of a build has `digest` or `error`.' },
)
export type BuildLine = Shape<typeof buildLineSchema>

export const projectSecretsSchema = namedSchema('ProjectSecrets', 'Stored secrets of a project.', {
  names: strings(
    'The names by which unit files refer to the secrets, in the order of the request. Each new value gets a new name.',
  ),
})

export const blobExistsSchema = namedSchema('BlobExists', 'Whether the cluster has a blob.', {
  exists: boolean(),
})

export const blobStoredSchema = namedSchema('BlobStored', 'The blob was stored.', {
  digest: string('Its SHA-256, in hex.'),
})

export const risksResponseSchema = namedSchema(
  'RisksResponse',
  'What the loss of one machine would take down.',
  {
    risks: list(
      Type.Object({
        service: string('The name of its template, or of its only unit.'),
        isOwn: boolean(
          'It belongs to the project. Other services are listed only for a broken promise.',
        ),
        breaksPromise: boolean(
          'It has a failover, several replicas or a host name, and waiting does not help.',
        ),
        machine: Type.Optional(string('The name of the machine. Not for a limited token.')),
        reason: Type.Optional(string('Why it would stay down. Not for a limited token.')),
        hint: Type.Optional(string('What would help.')),
      }),
      'One for each service.',
    ),
    hidden: integer('How many services of others with a broken promise the token may not see.'),
    isComplete: boolean('False if the cluster is too large to check each machine in this request.'),
  },
)
export type RisksResponse = Shape<typeof risksResponseSchema>
