/** Projects: sets of units that are deployed as one, with their revisions and secrets. `jangada compose` uses them. */
import * as Type from 'typebox'
import { fromBase64, toHex } from '../../../base/encoding/bytes.ts'
import { JangadaError } from '../../../base/errors.ts'
import { listNames } from '../../../base/text/text.ts'
import {
  isProjectName,
  projectServicesMax,
  stopGraceMsMax,
  unitsOfService,
} from '../../../base/units/projects.ts'
import { members, projects, secrets } from '../../../core/records/keyspace.ts'
import type { ProjectRecord } from '../../../core/records/schemas/project.ts'
import { secretBytesMax } from '../../../core/records/schemas/trust.ts'
import type { UnitRecord } from '../../../core/records/schemas/unit.ts'
import { type ClusterRecords, readClusterWithFiles } from '../../cluster-state/cluster-records.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { commitAndAwaitApplied, timeSlicedReader } from '../../cluster-state/record-access.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'
import { saveSecret } from '../../secrets/secrets.ts'
import type { UnitRow } from '../response-schemas.ts'
import type { ApiContext } from '../context.ts'
import { badRequest } from '../errors.ts'
import type { Permissions } from '../../workloads/permissions.ts'
import { permissionsOf, type Route, route } from '../route.ts'
import { stalenessOf, unitRows } from '../rows.ts'
import { readMemberView } from '../status/status.ts'
import type { DeploymentResponse, DeploymentWarning } from '../../workloads/types.ts'
import {
  deploymentResponseSchema,
  type ProjectRow,
  type ProjectsResponse,
  projectsResponseSchema,
  projectSecretSchema,
  type RevisionResponse,
  revisionResponseSchema,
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
  targetsOf,
} from '../../workloads/projects/deployment.ts'
import {
  findAutoscaled,
  readProject,
  readSpecs,
  unknownProjectError,
} from '../../workloads/projects/project-state.ts'
import { decideSecretRemoval } from '../../workloads/projects/secrets.ts'
import { readOutcome } from '../../workloads/history.ts'
import { rollbackRequestSchema, type ServiceRow } from '../services/response-schemas.ts'
import { historyRow, readServiceRows } from '../services/rows.ts'
import { byInstance, serviceOf } from '../../../base/units/services.ts'
import { parseServiceFiles, type ServiceFile } from '../../workloads/projects/service-files.ts'

const serviceNames = (description: string) =>
  Type.Array(Type.String({ maxLength: 128 }), { maxItems: projectServicesMax, description })

const deploymentSchema = Type.Object({
  services: Type.Array(serviceSchema, { maxItems: projectServicesMax }),
  start: serviceNames('The services that must run afterwards.'),
  restart: Type.Optional(
    serviceNames('The services that get new containers even if they have not changed.'),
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

export const projectRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/v1/projects',
    access: 'read',
    schema: {
      operationId: 'listProjects',
      summary: 'Lists projects with the states of their units',
      querystring: Type.Object({
        name: Type.Optional(Type.String({ description: 'Only this project.' })),
      }),
      responses: { 200: projectsResponseSchema },
    },
    handler: ({ query: { name } }) => listProjects(context, name),
  }),
  route({
    method: 'GET',
    url: '/v1/projects/:name/revision',
    access: 'read',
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
    handler: ({ params: { name }, query: { number } }) => readRevision(context, name, number),
  }),
  route({
    method: 'PUT',
    url: '/v1/projects/:name',
    access: 'deploy',
    schema: {
      operationId: 'deployProject',
      summary: 'Creates a project, or changes its services',
      body: deploymentSchema,
      responses: { 200: deploymentResponseSchema },
    },
    handler: ({ params, body, caller }) =>
      deployProject(context, permissionsOf(caller), {
        ...body,
        project: requireProjectName(params.name),
      }),
  }),
  ...changeRoutes(context),
  route({
    method: 'POST',
    url: '/v1/projects/:name/secrets',
    access: 'deploy',
    schema: {
      operationId: 'addProjectSecret',
      summary: 'Stores a secret for the next revision of a project',
      body: secretSchema,
      responses: { 200: projectSecretSchema },
    },
    handler: async ({ params: { name }, body }) => ({
      name: await storeSecret(context, requireProjectName(name), body),
    }),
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
      schema: {
        operationId: `${verb}Project`,
        summary,
        body: requestSchema,
        responses: { 200: deploymentResponseSchema },
      },
      handler: ({ params: { name }, body }) =>
        commitAndAwaitApplied(context.store, () =>
          decideProjectRequest(context, requireProjectName(name), change, body),
        ),
    }),
  ),
  route({
    method: 'POST',
    url: '/v1/projects/:name/rollback',
    access: 'deploy',
    schema: {
      operationId: 'rollBackProject',
      summary: 'Deploys an earlier revision of a project again',
      body: rollbackRequestSchema,
      responses: { 200: deploymentResponseSchema },
    },
    handler: ({ params: { name }, body, caller }) =>
      commitAndAwaitApplied(context.store, () =>
        decideProjectRollback(
          { ...context, permissions: permissionsOf(caller) },
          requireProjectName(name),
          body,
        ),
      ),
  }),
  route({
    method: 'DELETE',
    url: '/v1/projects/:name',
    access: 'deploy',
    schema: {
      operationId: 'deleteProject',
      summary: 'Removes the services of a project, and deletes its revisions and secrets',
      description:
        'The services stop in the reverse order of their dependencies. `/v1/services` lists them until then.',
      querystring: Type.Object({ stopGraceMs: stopGraceField }),
      responses: { 200: deploymentResponseSchema },
    },
    handler: ({ params: { name }, query }) =>
      removeProject(context, requireProjectName(name), query),
  }),
]

export async function deployProject(
  context: ApiContext,
  permissions: Permissions,
  deployment: Deployment,
): Promise<DeploymentResponse> {
  const { project, services } = deployment
  const files = await parseServiceFiles(context.clock, project, services)
  const copyWarnings = await replicateBlobs(context, project, files)
  const response = await commitAndAwaitApplied(context.store, () =>
    decideDeployment({ ...context, permissions }, deployment, files),
  )
  const warnings = [...(response.warnings ?? []), ...copyWarnings]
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
  return affected.slice(0, 1).map((service) => {
    const [file = service.name] = unitsOfService(project, service)
    return { service: service.name, file, line: 0, reason }
  })
}

function requireProjectName(name: string): string {
  if (isProjectName(name)) return name
  throw badRequest(
    `"${name}" is not a name for a project`,
    'use up to 63 lower-case letters, digits, "_" and "-"',
  )
}

async function removeProject(
  context: ApiContext,
  project: string,
  request: { readonly stopGraceMs?: number },
): Promise<DeploymentResponse> {
  const { store } = context
  const { stored, records } = await readProject(store, project)
  const response =
    stored &&
    (await commitAndAwaitApplied(store, () =>
      decideProjectRequest(context, project, 'removed', request),
    ))
  const removeSecrets = () =>
    commitAndAwaitApplied(store, () =>
      decideSecretRemoval(context, project, new Set(records.keys())),
    )
  // If the first deployment failed, the project has no record, but its secrets may remain.
  let count = await removeSecrets()
  if (response === undefined && count + records.size === 0) throw unknownProjectError(project)
  while (count > 0) count = await removeSecrets()
  return response ?? { number: 0, services: [] }
}

async function listProjects(
  context: ApiContext,
  onlyName: string | undefined,
): Promise<ProjectsResponse> {
  const view = await readMemberView(context)
  // The statuses are read first, so that the units and the history are at least as new as the verdict.
  const services = Map.groupBy(
    await readServiceRows(timeSlicedReader(context)),
    ({ project }) => project,
  )
  const all = await listRecords(context.store, projects, 'local')
  const records = await readClusterWithFiles(context)
  const rowsByService = Map.groupBy(unitRows(records), ({ name }) => serviceOf(name))
  const rows: ProjectRow[] = []
  for (const { value } of all) {
    if ((onlyName ?? value.name) === value.name)
      rows.push(
        await projectRow(context, value, services.get(value.name) ?? [], records, rowsByService),
      )
  }
  return { revision: records.revision, stale: stalenessOf(view), projects: rows }
}

async function projectRow(
  context: ApiContext,
  { name, history }: ProjectRecord,
  statuses: readonly ServiceRow[],
  { units }: ClusterRecords,
  rowsByService: ReadonlyMap<string, readonly UnitRow[]>,
): Promise<ProjectRow> {
  const outcome = await readOutcome(context, targetsOf(name, history.at(-1)?.services ?? []))
  const services = statuses.map((row) => {
    const service = row.name.slice(name.length + 1).replace(/@?\.service$/, '')
    const {
      ports = [],
      builtImageName,
      canary,
    } = { ...history.at(-1)?.services.find((each) => each.name === service) }
    return {
      ...{ ...row, service, ports },
      ...(builtImageName !== undefined && { builtImageName }),
      ...(canary && { canaries: canary.replicas }),
    }
  })
  const rows = services.flatMap(({ name: key, service }) =>
    (rowsByService.get(key) ?? [])
      .toSorted((a, b) => byInstance(a.name, b.name))
      .map((row) => ({ ...row, service })),
  )
  return {
    name,
    number: history.at(-1)?.number ?? 0,
    history: history.map((entry) => historyRow(entry, outcome)),
    services,
    networks: networksOf(rows.flatMap((row) => units.get(row.name) ?? [])),
    units: rows,
  }
}

function networksOf(units: readonly UnitRecord[]): ProjectRow['networks'] {
  const uses = units
    .map(unitFileOf)
    .flatMap(({ networks = [], overlay }) => [
      ...networks.map((name) => [name, false] as const),
      ...(overlay?.networks ?? []).map(({ name }) => [name, true] as const),
    ])
  return [...new Map(uses)].map(([name, isSpread]) => ({ name, isSpread }))
}

async function readRevision(
  { store }: ApiContext,
  name: string,
  wantedNumber: number | undefined,
): Promise<RevisionResponse> {
  const current = await readProject(store, requireProjectName(name))
  if (current.stored === undefined) throw unknownProjectError(name)
  const number = wantedNumber ?? current.number
  const deployed =
    number === current.number
      ? current.deployed
      : current.history.find((entry) => entry.number === number)?.services
  if (deployed !== undefined) {
    const services = await readSpecs(store, name, deployed)
    return { number, services, autoscaled: await findAutoscaled(store, name, services) }
  }
  throw new JangadaError('JGD_NOT_FOUND', `the project ${name} has no revision ${number}`, {
    hint: `the kept revisions are ${current.history.map((entry) => entry.number).join(', ')}`,
  })
}

/**
 * Stores a project secret and resolves with its name, `<project>_<secret>.<random>`. A stored secret never changes.
 * A new value gets a new name, so that the units that use the secret restart and earlier revisions keep their values.
 * The name is not derived from the value: names appear in unit files, which are less protected than secrets.
 */
async function storeSecret(
  context: ApiContext,
  project: string,
  { name, value: text }: Type.Static<typeof secretSchema>,
): Promise<string> {
  const value = fromBase64(text)
  if (value === undefined || value.length > secretBytesMax) {
    throw badRequest(`a secret must be base64 of at most ${secretBytesMax} bytes`)
  }
  const prefix = `${project}_${name}.`
  for (const { value: stored } of await listRecords(context.store, secrets, 'linearizable')) {
    const isVersion = stored.project === project && stored.name.startsWith(prefix)
    if (isVersion && (await context.secretMatches({ name: stored.name, value }))) return stored.name
  }
  const newName = `${prefix}${toHex(context.entropy.bytes(6))}`
  await saveSecret(context, newName, { value, units: [`${project}-*`], project })
  return newName
}
