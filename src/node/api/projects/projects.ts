/** Projects: sets of units that are deployed as one, with their revisions and secrets. `jangada compose` uses them. */
import * as Type from 'typebox'
import { fromBase64, toHex } from '../../../base/encoding/bytes.ts'
import { JangadaError } from '../../../base/errors.ts'
import { listNames } from '../../../base/text/text.ts'
import {
  firstUnitOf,
  isProjectName,
  projectServicesMax,
  serviceNameOf,
  stopGraceMsMax,
} from '../../../base/units/projects.ts'
import { members, secrets } from '../../../core/records/keyspace.ts'
import { secretBytesMax } from '../../../core/records/schemas/trust.ts'
import { projectEntry } from '../../../core/trust/secret-access.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { commitTogether } from '../../cluster-state/batches.ts'
import { commitAndAwaitApplied, type StoreContext } from '../../cluster-state/record-access.ts'
import { readPinnedImage } from '../../cluster-state/units.ts'
import { saveSecret } from '../../secrets/secrets.ts'
import type { ApiContext } from '../context.ts'
import { badRequest } from '../errors.ts'
import { type Permissions, requireAccessToProject } from '../../workloads/permissions.ts'
import { type Caller, permissionsOf, type Route, route } from '../route.ts'
import type { DeploymentResponse, DeploymentWarning } from '../../workloads/types.ts'
import {
  deploymentResponseSchema,
  projectInputsSchema,
  projectSecretsSchema,
  projectsResponseSchema,
  projectStatusSchema,
  type RevisionResponse,
  revisionResponseSchema,
  risksResponseSchema,
  serviceSchema,
} from './response-schemas.ts'
import { requireBlobStore } from './blobs.ts'
import {
  decideDeployment,
  decideProjectRequest,
  decideProjectRollback,
  type Deployment,
  referencedBlobsAndSecrets,
  type Request,
} from '../../workloads/projects/deployment.ts'
import {
  findAutoscaled,
  readProject,
  readSpecs,
  unknownProjectError,
} from '../../workloads/projects/project-state.ts'
import { oneOffRemovals } from '../../workloads/projects/one-offs.ts'
import { removeScheduledJobs } from '../../workloads/projects/schedules.ts'
import { decideSecretRemoval, secretsOfRevisions } from '../../workloads/projects/secrets.ts'
import { rollbackRequestSchema } from '../services/response-schemas.ts'
import type { ServiceFile } from '../../workloads/projects/deployed-files.ts'
import { parseServiceFiles } from '../../workloads/projects/service-files.ts'
import { listProjects, readInputs, readStatus, waitForStatus } from './reads.ts'
import { findNewestImages } from '../../workloads/revisions.ts'
import { findNetworkWarnings } from '../../workloads/projects/network-warnings.ts'
import { findVolumeWarnings } from '../../workloads/projects/volume-warnings.ts'
import { readRisks } from './risks.ts'

const serviceNames = (description: string) =>
  Type.Array(Type.String({ maxLength: 128 }), { maxItems: projectServicesMax, description })

const deploymentSchema = Type.Object({
  services: Type.Array(serviceSchema, { maxItems: projectServicesMax }),
  start: serviceNames('The services that must run afterwards.'),
  restart: Type.Optional(
    serviceNames('The services that get new containers even if they have not changed.'),
  ),
  pull: Type.Optional(
    serviceNames(
      'The services that get the image that their tag has in the registry now. Others keep the image that they have run.',
    ),
  ),
  canary: Type.Optional(
    Type.Integer({
      minimum: 1,
      description: 'Only this many instances of each changed service get its new file.',
    }),
  ),
  basedOn: Type.Integer({
    minimum: 0,
    description:
      'The revision that the client last read; 0 for a new project. ' +
      'The request fails if the project has changed since.',
  }),
})
const stopGraceField = Type.Optional(
  Type.Integer({
    minimum: 0,
    maximum: stopGraceMsMax,
    description: 'The time between the stop signal and SIGKILL, for this request only.',
  }),
)
const requestSchema = Type.Object({
  services: Type.Optional(serviceNames('If absent or empty, all services.')),
  stopGraceMs: stopGraceField,
})
const secretSchema = Type.Object({
  name: Type.String({ pattern: '^[\\w.-]{1,48}$' }),
  value: Type.String({ maxLength: Math.ceil(secretBytesMax / 3) * 4, description: 'In base64.' }),
})

const statusQuery = Type.Object({
  waitMs: Type.Optional(
    Type.Integer({
      minimum: 0,
      maximum: 3_600_000,
      description: 'Respond only when the verdict is no longer `progressing`, or after this time.',
    }),
  ),
  brief: Type.Optional(
    Type.Boolean({
      description: 'While the verdict is `progressing`, leave out the units of large services.',
    }),
  ),
  service: Type.Optional(serviceNames('Judge only these services. The default is all.')),
  number: Type.Optional(
    Type.Integer({
      minimum: 1,
      description:
        'The revision to which `rolled-back` refers. The default is the last one that a client has added.',
    }),
  ),
})

const readRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/v1/projects',
    access: 'read',
    allowsLimitedTokens: 'project',
    schema: {
      operationId: 'listProjects',
      summary: 'Lists projects with the states of their units',
      querystring: Type.Object({
        name: Type.Optional(Type.String({ description: 'Only this project.' })),
      }),
      responses: { 200: projectsResponseSchema },
    },
    handler: ({ query: { name }, caller }) => listProjects(context, permissionsOf(caller), name),
  }),
  route({
    method: 'GET',
    url: '/v1/projects/:name/revision',
    access: 'read',
    allowsLimitedTokens: 'project',
    schema: {
      operationId: 'getProjectRevision',
      summary: 'Lists the services in a project revision (default: the current revision)',
      querystring: Type.Object({
        number: Type.Optional(
          Type.Integer({ minimum: 1, description: 'The number of the revision.' }),
        ),
      }),
      responses: { 200: revisionResponseSchema },
    },
    handler: (request) => readRevision(context, requireProject(request), request.query.number),
  }),
  route({
    method: 'GET',
    url: '/v1/projects/:name/status',
    access: 'read',
    allowsLimitedTokens: 'project',
    schema: {
      operationId: 'getProjectStatus',
      summary: 'Says whether the services of a project are ready, and can wait for that',
      querystring: statusQuery,
      responses: { 200: projectStatusSchema },
    },
    handler: ({ params, query, caller, client }) =>
      waitForStatus(
        context,
        permissionsOf(caller),
        requireProject({ params, caller }),
        query,
        client.disconnectSignal,
      ),
  }),
]

const risksRoute = (context: ApiContext): Route =>
  route({
    method: 'GET',
    url: '/v1/projects/:name/what-if',
    access: 'deploy',
    allowsLimitedTokens: 'project',
    schema: {
      operationId: 'getProjectRisks',
      summary:
        "Lists the project's services that the loss of one machine would take down, and all broken promises",
      responses: { 200: risksResponseSchema },
    },
    handler: (request) =>
      readRisks(context, permissionsOf(request.caller), requireProject(request)),
  })

export const projectRoutes = (context: ApiContext): Route[] => [
  ...readRoutes(context),
  risksRoute(context),
  route({
    method: 'GET',
    url: '/v1/projects/:name/inputs',
    access: 'deploy',
    allowsLimitedTokens: 'project',
    schema: {
      operationId: 'getProjectInputs',
      summary:
        'Returns what a client must know to translate a Compose file, also for a new project',
      responses: { 200: projectInputsSchema },
    },
    handler: (request) =>
      readInputs(context, permissionsOf(request.caller), requireProject(request)),
  }),
  route({
    method: 'PUT',
    url: '/v1/projects/:name',
    access: 'deploy',
    allowsLimitedTokens: 'project',
    schema: {
      operationId: 'deployProject',
      summary: 'Creates a project, or changes its services',
      description: 'If no service changes, the response has the `status` of the services `start`.',
      body: deploymentSchema,
      responses: { 200: deploymentResponseSchema },
    },
    handler: async ({ params, body, caller }) => {
      const project = requireProject({ params, caller })
      const permissions = permissionsOf(caller)
      const response = await deployProject(context, permissions, { ...body, project })
      if (response.services.some(({ change }) => change !== 'none')) return response
      const query = { service: body.start, number: response.number }
      return { ...response, status: await readStatus(context, permissions, project, query) }
    },
  }),
  ...changeRoutes(context),
  route({
    method: 'POST',
    url: '/v1/projects/:name/secrets',
    access: 'deploy',
    allowsLimitedTokens: 'project',
    schema: {
      operationId: 'addProjectSecrets',
      summary: 'Stores secrets for the next revision of a project',
      body: Type.Object({ secrets: Type.Array(secretSchema, { maxItems: projectServicesMax }) }),
      responses: { 200: projectSecretsSchema },
    },
    handler: async ({ params, body, caller }) => {
      const all = body.secrets.map(({ name, value }) => ({ name, value: fromBase64(value) }))
      return { names: await storeSecrets(context, requireProject({ params, caller }), all) }
    },
  }),
]

const requests = [
  ['start', 'started', 'Starts the services that are stopped or have failed'],
  ['restart', 'restarted', 'Gives services new containers, with the settings of a rolling update'],
  ['stop', 'stopped', 'Stops services, in the reverse order of their dependencies'],
] as const satisfies readonly (readonly [verb: string, Request, summary: string])[]

const changeRoutes = (context: ApiContext): Route[] => [
  ...requests.map(([verb, change, summary]) =>
    route({
      method: 'POST',
      url: `/v1/projects/:name/${verb}`,
      access: 'deploy',
      allowsLimitedTokens: 'project',
      schema: {
        operationId: `${verb}Project`,
        summary,
        body: requestSchema,
        responses: { 200: deploymentResponseSchema },
      },
      handler: ({ params, body, caller }) =>
        commitAndAwaitApplied(context.store, () =>
          decideProjectRequest(context, requireProject({ params, caller }), change, body),
        ),
    }),
  ),
  route({
    method: 'POST',
    url: '/v1/projects/:name/rollback',
    access: 'deploy',
    allowsLimitedTokens: 'project',
    schema: {
      operationId: 'rollBackProject',
      summary: 'Deploys an earlier revision of a project again',
      body: rollbackRequestSchema,
      responses: { 200: deploymentResponseSchema },
    },
    handler: ({ params, body, caller }) =>
      commitAndAwaitApplied(context.store, () =>
        decideProjectRollback(
          { ...context, permissions: permissionsOf(caller) },
          requireProject({ params, caller }),
          body,
        ),
      ),
  }),
  removalRoute(context),
]

const removalRoute = (context: ApiContext): Route =>
  route({
    method: 'DELETE',
    url: '/v1/projects/:name',
    access: 'deploy',
    allowsLimitedTokens: 'project',
    schema: {
      operationId: 'deleteProject',
      summary: 'Removes the services of a project, and deletes its revisions and secrets',
      description:
        'The services stop in the reverse order of their dependencies. `/v1/services` lists them until then.',
      querystring: Type.Object({
        stopGraceMs: stopGraceField,
        removeOrphans: Type.Optional(
          Type.Boolean({ description: 'Also remove the containers of `compose run`.' }),
        ),
      }),
      responses: { 200: deploymentResponseSchema },
    },
    handler: ({ params, query, caller }) =>
      removeProject(context, requireProject({ params, caller }), query),
  })

export async function deployProject(
  context: ApiContext,
  permissions: Permissions,
  { pull = [], ...deployment }: Deployment & { readonly pull?: readonly string[] },
): Promise<DeploymentResponse> {
  const { project, services } = deployment
  const files = await parseServiceFiles(context.clock, project, services)
  const unknown = pull.find((name) => !services.some((each) => each.name === name))
  if (unknown !== undefined) throw badRequest(`"pull" names ${unknown}, which is not in "services"`)
  const pulled = services.filter(({ name }) => pull.includes(name))
  const newest = await findNewestImages(
    context,
    new Map(pulled.map((each) => [serviceNameOf(project, each), each.file])),
  )
  const copyWarnings = await replicateBlobs(context, project, files)
  const networkWarnings = await findNetworkWarnings(context.store, project, files)
  const volumeWarnings = await findVolumeWarnings(context.store, project, files)
  const response = await commitAndAwaitApplied(context.store, () =>
    decideDeployment({ ...context, permissions }, { ...deployment, newest }, files),
  )
  const warnings = [
    ...(response.warnings ?? []),
    ...networkWarnings,
    ...volumeWarnings,
    ...copyWarnings,
  ]
  return { ...response, ...(warnings.length > 0 && { warnings }) }
}

/** Replicates the services' blobs to two members. Returns a warning if only one of several members has a blob. */
async function replicateBlobs(
  context: ApiContext,
  project: string,
  files: readonly ServiceFile[],
): Promise<DeploymentWarning[]> {
  const singleCopies = new Set<string>()
  for (const digest of referencedBlobsAndSecrets(files).blobs) {
    if ((await requireBlobStore(context).replicate(digest)) < 2) singleCopies.add(digest)
  }
  if (singleCopies.size === 0) return []
  const allMembers = await listRecords(context.store, members, 'local')
  // With one member, the blobs are as safe as the store itself.
  if (new Set(allMembers.map(({ value }) => value.machineId)).size < 2) return []
  const affected = files.flatMap(({ service, spec }) =>
    spec.blobs.some((digest) => singleCopies.has(digest)) ? service : [],
  )
  const reason =
    `only one member has the files or built images of ${listNames([...new Set(affected.map(({ name }) => name))])}: the others did not ` +
    'take a copy, and will try again. If that member is lost first, run "jangada compose up" again. ' +
    'Next: check the members and their disks with "jangada status"'
  return affected
    .slice(0, 1)
    .map((each) => ({ service: each.name, file: firstUnitOf(project, each), line: 0, reason }))
}

/** The project of the URL. Throws JGD_FORBIDDEN and JGD_BAD_REQUEST. */
export function requireProject({
  params: { name },
  caller,
}: {
  readonly params: { readonly name: string }
  readonly caller: Caller
}): string {
  requireAccessToProject(permissionsOf(caller), name)
  if (isProjectName(name)) return name
  throw badRequest(
    `"${name}" is not a name for a project`,
    'use up to 63 lower-case letters, digits, "_" and "-"',
  )
}

async function removeProject(
  context: ApiContext,
  project: string,
  {
    removeOrphans,
    ...request
  }: { readonly stopGraceMs?: number; readonly removeOrphans?: boolean },
): Promise<DeploymentResponse> {
  const { store } = context
  const { stored, records } = await readProject(store, project)
  await removeScheduledJobs(context, project)
  // `compose run` works without a deployed project.
  const removals = await commitTogether(context, [
    ...(removeOrphans ? await oneOffRemovals(context, project, request.stopGraceMs) : []),
    ...(stored
      ? [(each: StoreContext) => decideProjectRequest(each, project, 'removed', request)]
      : []),
  ])
  const services = new Map(
    removals.flatMap((each) => each.services).map((each) => [each.name, each]),
  )
  const response = { number: 0, services: [...services.values()] }
  // The rollout controller deletes the secrets when the last service has stopped.
  if (records.size + services.size > 0) return response
  const removeSecrets = () =>
    commitAndAwaitApplied(store, () => decideSecretRemoval(context, project))
  // If the first deployment failed, the project has no record, but its secrets may remain.
  let count = await removeSecrets()
  if (removals.length === 0 && count === 0) throw unknownProjectError(project)
  while (count > 0) count = await removeSecrets()
  return response
}

async function readRevision(
  { store }: ApiContext,
  name: string,
  wantedNumber: number | undefined,
): Promise<RevisionResponse> {
  const current = await readProject(store, name)
  if (current.stored === undefined) throw unknownProjectError(name)
  const number = wantedNumber ?? current.number
  const deployed =
    number === current.number
      ? current.deployed
      : current.history.find((entry) => entry.number === number)?.services
  if (deployed !== undefined) {
    const services = await readSpecs(store, name, deployed)
    const images = []
    for (const each of deployed) {
      const image = await readPinnedImage(store, {
        ...each.target,
        name: serviceNameOf(name, each),
      })
      if (image !== undefined) images.push({ service: each.name, digest: image.digest })
    }
    return { number, services, images, autoscaled: await findAutoscaled(store, name, services) }
  }
  throw new JangadaError('JGD_NOT_FOUND', `the project ${name} has no revision ${number}`, {
    hint: `the kept revisions are ${current.history.map((entry) => entry.number).join(', ')}`,
  })
}

/**
 * Stores secrets of a project and resolves with their names, `<project>_<secret>.<random>`. A stored secret never changes.
 * A new value gets a new name, so that the units that use the secret restart and earlier revisions keep their values.
 * The name is not derived from the value: names appear in unit files, which are less protected than secrets.
 */
export async function storeSecrets(
  context: ApiContext,
  project: string,
  all: readonly { readonly name: string; readonly value: Uint8Array | undefined }[],
): Promise<string[]> {
  const checked = all.map(({ name, value }) => {
    if (value !== undefined && value.length <= secretBytesMax) return { name, value }
    throw badRequest(`the secret ${name} must have at most ${secretBytesMax} bytes, in base64`)
  })
  // The leader may be about to delete a secret that no revision has. It keeps one that was written again.
  const kept = secretsOfRevisions((await readProject(context.store, project)).history)
  const known = (await listRecords(context.store, secrets, 'linearizable')).flatMap(({ value }) =>
    value.project === project ? value.name : [],
  )
  const names: string[] = []
  for (const { name, value } of checked) {
    const prefix = `${project}_${name}.`
    let found: string | undefined
    for (const each of known.filter((other) => other.startsWith(prefix)))
      if (found === undefined && (await context.secretMatches({ name: each, value }))) found = each
    const chosen = found ?? `${prefix}${toHex(context.entropy.bytes(6))}`
    if (!kept.includes(chosen))
      await saveSecret(context, chosen, {
        value,
        units: [projectEntry(project)],
        project,
        isStoredValue: async () => true,
      })
    kept.push(chosen)
    if (found === undefined) known.push(chosen)
    names.push(chosen)
  }
  return names
}
