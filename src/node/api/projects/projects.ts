/** Projects: sets of units that are deployed as one, with their revisions and secrets. `jangada compose` uses them. */
import * as Type from 'typebox'
import { fromBase64, toHex } from '../../../base/encoding/bytes.ts'
import { JangadaError } from '../../../base/errors.ts'
import { listNames } from '../../../base/text/text.ts'
import { isProjectName, projectUnitsMax, unitsOfService } from '../../../base/units/projects.ts'
import { members, projectRevisions, projects, secrets } from '../../../core/records/keyspace.ts'
import type { ProjectRecord } from '../../../core/records/schemas/project.ts'
import { secretBytesMax } from '../../../core/records/schemas/trust.ts'
import type { UnitRecord } from '../../../core/records/schemas/unit.ts'
import { type ClusterRecords, readClusterWithFiles } from '../../cluster-state/cluster-records.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import {
  commitAndAwaitApplied,
  readLocalRecord,
  readRecord,
} from '../../cluster-state/record-access.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'
import { saveSecret } from '../../secrets/secrets.ts'
import type { UnitRow } from '../response-schemas.ts'
import type { ApiContext } from '../context.ts'
import { badRequest } from '../errors.ts'
import { type Permissions, permissionsOf } from '../permissions.ts'
import { type Route, route } from '../route.ts'
import { stalenessOf, unitRows } from '../rows.ts'
import { readMemberView } from '../status/status.ts'
import {
  type DeploymentResponse,
  deploymentResponseSchema,
  type DeploymentWarning,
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
  decidePause,
  decideRemoval,
  decideSecretRemoval,
  findAutoscaled,
  unknownProjectError,
  referencedBlobsAndSecrets,
} from './deployment.ts'
import { parseServiceFiles, type ServiceFile } from './service-files.ts'

const deploymentSchema = Type.Object({
  services: Type.Array(serviceSchema, { maxItems: projectUnitsMax }),
  start: Type.Array(Type.String({ maxLength: 128 }), {
    maxItems: projectUnitsMax,
    description: 'The services that must run afterwards.',
  }),
  basedOn: Type.Integer({
    minimum: 0,
    description:
      'The revision that the client last read; 0 for a new project. ' +
      'The request fails if the project has changed since.',
  }),
  rollsBack: Type.Optional(
    Type.Object(
      {
        services: Type.Array(Type.String({ maxLength: 128 }), { maxItems: projectUnitsMax }),
        monitorMs: Type.Integer({ minimum: 0, maximum: 3_600_000 }),
        runningUnits: Type.Optional(
          Type.Array(Type.String({ maxLength: 256 }), {
            maxItems: projectUnitsMax,
            description:
              'The units that were running before the deployment. If one of ' +
              'them exits, the update fails, even with exit code 0.',
          }),
        ),
      },
      { description: 'Roll back if a unit of these services fails within `monitorMs`.' },
    ),
  ),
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
      summary: 'Creates a project, or changes all its units at once',
      body: deploymentSchema,
      responses: { 200: deploymentResponseSchema },
    },
    handler: async ({ params, body, caller }) => {
      const project = requireProjectName(params.name)
      const { services, start, basedOn, rollsBack } = body
      const files = await parseServiceFiles(context.clock, project, services)
      const copyWarnings = await replicateBlobs(context, project, files)
      const deployment = {
        project,
        services,
        files,
        start,
        basedOn,
        ...(rollsBack && { rollsBack }),
      }
      const response = await commitAndAwaitApplied(context.store, () =>
        decideDeployment({ ...context, permissions: permissionsOf(caller) }, deployment),
      )
      const warnings = [...(response.warnings ?? []), ...copyWarnings]
      return { ...response, ...(warnings.length > 0 && { warnings }) }
    },
  }),
  route({
    method: 'DELETE',
    url: '/v1/projects/:name',
    access: 'deploy',
    schema: {
      operationId: 'deleteProject',
      summary: 'Destroys the units of a project, and deletes its revisions and secrets',
      responses: { 200: deploymentResponseSchema },
    },
    handler: ({ params: { name }, caller }) =>
      removeProject(context, permissionsOf(caller), requireProjectName(name)),
  }),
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
  pauseRoute(context),
]

const serviceNamesSchema = Type.Object({
  services: Type.Array(Type.String({ maxLength: 128 }), { maxItems: projectUnitsMax }),
})

const pauseRoute = (context: ApiContext): Route =>
  route({
    method: 'POST',
    url: '/v1/projects/:name/pause-autoscalers',
    access: 'deploy',
    schema: {
      operationId: 'pauseProjectAutoscalers',
      summary: 'Pauses the autoscalers of services until a deployment starts the services again',
      description:
        'Services without an autoscaler are ignored. The response lists all paused services.',
      body: serviceNamesSchema,
      responses: { 200: serviceNamesSchema },
    },
    handler: async ({ params: { name }, body }) => ({
      services: await commitAndAwaitApplied(context.store, () =>
        decidePause(context, requireProjectName(name), body.services),
      ),
    }),
  })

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
  permissions: Permissions,
  project: string,
): Promise<DeploymentResponse> {
  const { store } = context
  const response = await commitAndAwaitApplied(store, () =>
    decideRemoval({ ...context, permissions }, project),
  )
  for (let hasMore = true; hasMore;) {
    hasMore = await commitAndAwaitApplied(store, () => decideSecretRemoval(context, project))
  }
  return response
}

async function listProjects(
  context: ApiContext,
  onlyName: string | undefined,
): Promise<ProjectsResponse> {
  const view = await readMemberView(context)
  const all = await listRecords(context.store, projects, 'local')
  const records = await readClusterWithFiles(context)
  const rowsByUnit = Map.groupBy(unitRows(records), ({ name }) => name)
  const rows: ProjectRow[] = []
  for (const { value } of all) {
    if ((onlyName ?? value.name) === value.name)
      rows.push(await projectRow(context, value, records, rowsByUnit))
  }
  return { revision: records.revision, stale: stalenessOf(view), projects: rows }
}

async function projectRow(
  { store }: ApiContext,
  { name, revisions, update }: ProjectRecord,
  { units }: ClusterRecords,
  rowsByUnit: ReadonlyMap<string, readonly UnitRow[]>,
): Promise<ProjectRow> {
  const serviceByUnit = new Map<string, string>()
  // The units of the previous revision may still be stopping.
  for (const { number } of revisions.slice(-2)) {
    const revision = await readLocalRecord(store, projectRevisions, name, String(number))
    for (const service of revision?.value.services ?? []) {
      for (const unit of unitsOfService(name, service)) serviceByUnit.set(unit, service.name)
    }
  }
  return {
    name,
    number: revisions.at(-1)?.number ?? 0,
    history: revisions.map(({ number, createdMs, rollbackCause }) => ({
      number,
      createdMs,
      ...(rollbackCause !== undefined && { rollbackCause }),
    })),
    networks: networksOf([...serviceByUnit.keys()].flatMap((unit) => units.get(unit) ?? [])),
    watchedUnits: update?.units ?? [],
    units: [...serviceByUnit].flatMap(([unit, service]) =>
      (rowsByUnit.get(unit) ?? []).map((row) => ({ ...row, service })),
    ),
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
  const project = await readRecord(store, projects, requireProjectName(name))
  if (project === undefined) throw unknownProjectError(name)
  const kept = project.value.revisions.map(({ number }) => number)
  const number = wantedNumber ?? kept.at(-1) ?? 0
  const revision = await readLocalRecord(store, projectRevisions, name, String(number))
  if (revision !== undefined) {
    const { services } = revision.value
    return { number, services, autoscaled: await findAutoscaled({ store }, name, services) }
  }
  throw new JangadaError('JGD_NOT_FOUND', `the project ${name} has no revision ${number}`, {
    hint: `the kept revisions are ${kept.join(', ')}`,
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
