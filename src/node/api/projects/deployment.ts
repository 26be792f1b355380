/**
 * Builds the single transaction of a deployment. The transaction creates, replaces and destroys the units of a Compose
 * project, and records the project's new revision (a numbered version, unrelated to the store's revision). Each unit
 * passes the same checks as a unit that is submitted alone.
 */
import { JangadaError } from '../../../base/errors.ts'
import { filesOfService, templateOfService } from '../../../base/units/projects.ts'
import { sameJson } from '../../../base/encoding/same-json.ts'
import { keepAutoscaledReplicas } from '../../../core/compose/replicas.ts'
import {
  autoscalers,
  jobs,
  projectRevisions,
  projects,
  schedules,
  secrets,
  units,
} from '../../../core/records/keyspace.ts'
import {
  type ProjectRecord,
  type ProjectRevisionRecord,
  revisionsKept,
  type ServiceRecord,
  versionsOf,
} from '../../../core/records/schemas/project.ts'
import type { Stored } from '../../../core/records/record.ts'
import type { SecretRecord } from '../../../core/records/schemas/trust.ts'
import type { UnitRecord } from '../../../core/records/schemas/unit.ts'
import { isEvent } from '../../../core/records/worker-access.ts'
import { faultOfTransaction } from '../../../core/store/check.ts'
import { maxOperationsPerTransaction, type Operation } from '../../../core/store/types.ts'
import { parseOptions, unitHash } from '../../../core/units/syntax/options.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import { putEvent } from '../../cluster-state/events.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import {
  type Decision,
  readLocalRecord,
  readRecord,
  unchanged,
} from '../../cluster-state/record-access.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'
import type { StoreContext } from '../context.ts'
import { authorizeSubmit, type Permissions } from '../permissions.ts'
import {
  decideDesired,
  decideDestroy,
  decideNew,
  findUnit,
  hasContent,
  requireName,
} from '../units/decisions.ts'
import { requireNoClash } from './clashes.ts'
import { checkInterruptions } from './interruptions.ts'
import type { DeployedUnit, DeploymentResponse } from './response-schemas.ts'
import { type ServiceFile, versionIdOf } from './service-files.ts'

export interface Deployment {
  readonly project: string
  /** All services that the project has after the deployment. */
  readonly services: readonly ServiceRecord[]
  /** The result of `parseServiceFiles` for `services`. */
  readonly files: readonly ServiceFile[]
  /** The services that must run afterwards. The units of the other services keep their desired state. */
  readonly start: readonly string[]
  /** The number of the revision that the client has seen; 0 for a new project. */
  readonly basedOn: number
  /** The leader rolls the deployment back if the update of one of these services fails. */
  readonly rollsBack?: {
    readonly services: readonly string[]
    readonly monitorMs: number
    readonly runningUnits?: readonly string[]
  }
  /** Set for an automatic rollback: the failure that caused it. */
  readonly rollbackCause?: string
}

interface Context extends StoreContext {
  readonly permissions: Permissions
}

/** A deployment with the result of `findUnprivilegedFiles`. */
type CheckedDeployment = Deployment & { readonly unprivilegedFiles: readonly string[] }

interface WantedUnit extends Pick<CheckedDeployment, 'unprivilegedFiles'> {
  readonly name: string
  readonly service: ServiceRecord
  readonly found: Stored<UnitRecord> | undefined
}

const unprivileged = { isPrivileged: false, mayUseHostUnits: false } as const

type UnitDecision = Decision<DeployedUnit>

/** The blobs and secrets that the services use. */
export const referencedBlobsAndSecrets = (
  files: readonly ServiceFile[],
): Pick<ProjectRecord['revisions'][number], 'blobs' | 'secrets'> => ({
  blobs: [...new Set(files.flatMap(({ spec }) => spec.blobs))],
  secrets: [...new Set(files.flatMap(({ spec }) => spec.secrets))],
})

/** Maps the name of each unit to the service version that the unit runs. */
const unitsOf = (
  project: string,
  services: readonly ServiceRecord[],
): ReadonlyMap<string, ServiceRecord> =>
  new Map(
    services.flatMap((service) => {
      const versions = new Map(versionsOf(service).map((version) => [version.file, version]))
      return [...filesOfService(project, service)].map(([name, file]) => [
        name,
        versions.get(file) ?? service,
      ])
    }),
  )

/** Returns the files that are not among those of the services `before`. */
async function findNewFiles(
  slices: TimeSlices,
  files: readonly ServiceFile[],
  before: readonly ServiceRecord[],
): Promise<readonly ServiceFile[]> {
  const old = new Set<string>()
  for (const service of before.flatMap(versionsOf)) {
    old.add(versionIdOf(service))
    if (slices.isSliceOver) await slices.yieldToEventLoop()
  }
  return files.filter(({ id }) => !old.has(id))
}

/**
 * Checks the caller's permissions for new files that no unit uses yet, such as the file of a service with 0 replicas.
 * Without this check, the user who later scales the service up would get the error.
 */
async function requireMaySubmitUnusedFiles(
  slices: TimeSlices,
  permissions: Permissions,
  { project, services }: Deployment,
  newFiles: readonly ServiceFile[],
): Promise<void> {
  const used = [...new Set(unitsOf(project, services).values())]
  for (const parsed of newFiles) {
    const { name, file } = parsed.service
    if (used.some((each) => each.name === name && each.file === file)) continue
    authorizeSubmit(permissions, parsed, parsed.spec.name)
    if (slices.isSliceOver) await slices.yieldToEventLoop()
  }
}

/**
 * Returns the version ids of the service files that an unprivileged caller submitted, now or in a kept revision.
 * Clients send stored files back when they scale or roll back, so the current caller is not always a file's original
 * submitter.
 */
function findUnprivilegedFiles(
  { isPrivileged }: Permissions,
  files: readonly ServiceFile[],
  newFiles: readonly ServiceFile[],
  project: ProjectRecord | undefined,
): readonly string[] {
  const known = new Set([
    ...(project?.revisions.flatMap((each) => each.unprivilegedFiles ?? []) ?? []),
    ...(isPrivileged ? [] : newFiles.map(({ id }) => id)),
  ])
  return [...new Set(files.map(({ id }) => id)).intersection(known)]
}

/**
 * Marks the builds that an unprivileged caller adds or changes, so that `compose up` never uses their images for a
 * privileged service. Such a caller cannot build, but can upload any image and record it as a build's result. The mark
 * stays when a client sends the stored services back.
 */
const markUnprivilegedBuilds = (
  { isPrivileged }: Permissions,
  services: readonly ServiceRecord[],
  before: readonly ServiceRecord[],
): readonly ServiceRecord[] =>
  services.map((service) => {
    const { build } = service
    if (isPrivileged || build === undefined) return service
    const isStored = before.some((each) => sameJson(each.build, build))
    return isStored ? service : { ...service, build: { ...build, isUnprivileged: true } }
  })

/**
 * Reads the project's record and its current revision. `guards` makes a transaction fail if either has changed.
 */
async function readProject({ store }: StoreContext, name: string) {
  const stored = await readRecord(store, projects, name)
  const number = stored?.value.revisions.at(-1)?.number ?? 0
  const revision = stored && (await readLocalRecord(store, projectRevisions, name, String(number)))
  const guards = [
    unchanged(projects.key(name), stored),
    ...(revision ? [unchanged(revision.key, revision)] : []),
  ]
  return { stored, revision, number, services: revision?.value.services ?? [], guards }
}

/** Returns the names of the services that have an autoscaler. */
export async function findAutoscaled(
  { store }: Pick<StoreContext, 'store'>,
  project: string,
  services: readonly ServiceRecord[],
): Promise<readonly string[]> {
  const found: string[] = []
  for (const { name } of services) {
    const autoscaler = await readLocalRecord(store, autoscalers, templateOfService(project, name))
    if (autoscaler !== undefined) found.push(name)
  }
  return found
}

/**
 * A service with an autoscaler keeps its number of replicas. Rejects with JGD_CONFLICT when the project has changed
 * since `basedOn`. Also passes on errors from `decideNew` and `checkInterruptions`.
 */
export async function decideDeployment(
  context: Context,
  requested: Deployment,
): Promise<Decision<DeploymentResponse>> {
  const { project, files, basedOn } = requested
  const current = await readProject(context, project)
  if (current.number !== basedOn) {
    const message = `somebody else has changed the project ${project} meanwhile`
    throw new JangadaError('JGD_CONFLICT', message, { hint: 'run the command again' })
  }
  const autoscaled = await findAutoscaled(context, project, current.services)
  const marked = markUnprivilegedBuilds(context.permissions, requested.services, current.services)
  const services = keepAutoscaledReplicas(marked, { ...current, autoscaled })
  const [slices, record] = [new TimeSlices(context.clock), current.stored?.value]
  const newFiles = await findNewFiles(slices, files, current.services)
  const unprivilegedFiles = findUnprivilegedFiles(context.permissions, files, newFiles, record)
  const deployment = { ...requested, services, unprivilegedFiles }
  await requireMaySubmitUnusedFiles(slices, context.permissions, deployment, newFiles)
  await requireNoClash(context, project, files)
  const unitDecisions = await decideUnits(context, deployment, current.services)
  const deployed = unitDecisions.map(({ value }) => value)
  const warnings = await checkInterruptions(context, deployment, deployed)
  const response = { number: current.number, units: deployed, ...(warnings[0] && { warnings }) }
  const pausedBefore = current.revision?.value.paused ?? []
  const paused = namesOf(services).filter(
    (name) => pausedBefore.includes(name) && !requested.start.includes(name),
  )
  if (current.stored !== undefined && sameJson(services, current.services)) {
    const hasChanges = unitDecisions.some(({ then }) => then.length > 0)
    const event = hasChanges ? [deploymentEvent(context, project, response)] : []
    const then = [...event, ...putPaused(current.revision, paused)]
    return combine(response, unitDecisions, { compare: current.guards, then })
  }
  const number = current.number + 1
  const all = [...(record?.revisions ?? []), summaryOf(context, deployment, number)]
  const revisions = all.slice(-revisionsKept)
  const dropped = all.slice(0, -revisionsKept)
  const restored = await findIdenticalRevision(context, requested, record)
  const decision = combine({ ...response, number }, unitDecisions, {
    compare: current.guards,
    then: [
      projects.put(
        { v: 1, name: project, revisions, ...updateToWatch(context, deployment, response.units) },
        project,
      ),
      projectRevisions.put(
        { v: 1, project, number, services: [...services], ...(paused.length > 0 && { paused }) },
        project,
        String(number),
      ),
      ...dropped.map((each) => deleteKey(projectRevisions.key(project, String(each.number)))),
      deploymentEvent(context, project, { ...response, number }, restored),
      ...warningEvents(context, project, response),
    ],
  })
  const kept = revisions.flatMap((each) => each.secrets)
  return withDeletions(decision, await findUnusedSecrets(context, project, kept, response.units))
}

const summaryOf = (
  { clock }: Context,
  { files, rollbackCause, unprivilegedFiles }: CheckedDeployment,
  number: number,
): ProjectRecord['revisions'][number] => ({
  number,
  createdMs: clock.wallMs(),
  ...referencedBlobsAndSecrets(files),
  ...(unprivilegedFiles.length > 0 && { unprivilegedFiles: [...unprivilegedFiles] }),
  ...(rollbackCause !== undefined && { rollbackCause }),
})

const namesOf = (services: readonly ServiceRecord[]): string[] => services.map(({ name }) => name)

/** Returns the write that sets `paused` in the revision, or no write if it is unchanged. */
function putPaused(
  revision: Stored<ProjectRevisionRecord> | undefined,
  paused: string[],
): Operation[] {
  if (revision === undefined) return []
  const { paused: before = [], ...rest } = revision.value
  if (sameJson(before, paused)) return []
  const record = { ...rest, ...(paused.length > 0 && { paused }) }
  return [projectRevisions.put(record, rest.project, String(rest.number))]
}

/**
 * Pauses the autoscalers of `services`, and ignores services without one. The decision's value lists all paused
 * services. Rejects with JGD_NOT_FOUND if the project does not exist.
 */
export async function decidePause(
  context: StoreContext,
  project: string,
  services: readonly string[],
): Promise<Decision<string[]>> {
  const current = await readProject(context, project)
  if (current.revision === undefined) throw unknownProjectError(project)
  const wanted = new Set([...(current.revision.value.paused ?? []), ...services])
  const paused = (await findAutoscaled(context, project, current.services)).filter((name) =>
    wanted.has(name),
  )
  return { value: paused, compare: current.guards, then: putPaused(current.revision, paused) }
}

/**
 * Changes the number of replicas within the current revision, so that scaling does not push earlier revisions out of
 * the history. The decision's value lists the changed units. The transaction writes no event, and fails if `revision`
 * is outdated.
 */
export async function decideReplicas(
  context: Context,
  revision: Stored<ProjectRevisionRecord>,
  service: ServiceRecord,
  replicas: number,
): Promise<Decision<readonly string[]>> {
  const { project, number } = revision.value
  const scaled = { ...service, replicas }
  const summaries = (await readLocalRecord(context.store, projects, project))?.value.revisions
  const { unprivilegedFiles = [] } = summaries?.find((each) => each.number === number) ?? {}
  const change = { project, services: [scaled], start: [], unprivilegedFiles }
  const unitDecisions = await decideUnits(context, change, [service])
  const services = revision.value.services.map((each) =>
    each.name === scaled.name ? scaled : each,
  )
  const { compare, then } = combine({ number, units: [] }, unitDecisions, {
    compare: [
      unchanged(revision.key, revision),
      unchanged(projectRevisions.key(project, String(number + 1)), undefined),
    ],
    then: [projectRevisions.put({ ...revision.value, services }, project, String(number))],
  })
  const changed = unitDecisions.flatMap(({ value }) => (value.change === 'none' ? [] : value.name))
  return { value: changed, compare, then }
}

function updateToWatch(
  { permissions: { isPrivileged } }: Context,
  { rollsBack }: Deployment,
  deployed: readonly DeployedUnit[],
): Pick<ProjectRecord, 'update'> {
  const names = deployed.flatMap(({ name, service, change }) =>
    change === 'replaced' && rollsBack?.services.includes(service) === true ? name : [],
  )
  if (rollsBack === undefined || names.length === 0) return {}
  const runningUnits = names.filter((name) => rollsBack.runningUnits?.includes(name))
  return { update: { units: names, runningUnits, monitorMs: rollsBack.monitorMs, isPrivileged } }
}

/** Destroys the units of a project, and deletes its revisions. Volumes stay. Call `decideSecretRemoval` afterwards. */
export async function decideRemoval(
  context: Context,
  project: string,
): Promise<Decision<DeploymentResponse>> {
  const current = await readProject(context, project)
  if (current.stored === undefined) {
    // If the first deployment failed, the project has no record, but its secrets may remain.
    const unused = await findUnusedSecrets(context, project, [], [])
    if (unused.length === 0) throw unknownProjectError(project)
    return { value: { number: 0, units: [] }, compare: [], then: [] }
  }
  const nothing = { project, services: [], start: [], unprivilegedFiles: [] }
  const unitDecisions = await decideUnits(context, nothing, current.services)
  const message = `the project ${project} was removed`
  return combine({ number: 0, units: unitDecisions.map(({ value }) => value) }, unitDecisions, {
    compare: current.guards,
    then: [
      deleteKey(current.stored.key),
      { kind: 'delete', ...projectRevisions.under(project) },
      putEvent(context, { kind: 'project.removed', severity: 'info', message }),
    ],
  })
}

/**
 * Deletes a removed project's secrets, as many as fit in one transaction. The decision's value is true if some remain.
 */
export async function decideSecretRemoval(
  context: StoreContext,
  project: string,
): Promise<Decision<boolean>> {
  const exists = (await readRecord(context.store, projects, project)) !== undefined
  const unused = exists ? [] : await findUnusedSecrets(context, project, [], [])
  const value = unused.length > maxOperationsPerTransaction
  return withDeletions(
    { value, compare: [unchanged(projects.key(project), undefined)], then: [] },
    unused,
  )
}

export const unknownProjectError = (name: string): JangadaError =>
  new JangadaError('JGD_NOT_FOUND', `the project ${name} does not exist`, {
    hint: '"jangada compose ls" lists the projects; "jangada compose up" creates one',
  })

async function decideUnits(
  context: Context,
  { project, services, start, unprivilegedFiles }: Omit<CheckedDeployment, 'basedOn' | 'files'>,
  before: readonly ServiceRecord[],
): Promise<readonly UnitDecision[]> {
  const [oldUnits, newUnits] = [unitsOf(project, before), unitsOf(project, services)]
  const decisions: UnitDecision[] = []
  const slices = new TimeSlices(context.clock)
  for (const [name, service] of newUnits) {
    if (slices.isSliceOver) await slices.yieldToEventLoop()
    const found = await findUnit(context, context.permissions, requireName(name))
    const old = oldUnits.get(name)
    const isOwn = (unit: UnitRecord): boolean =>
      old !== undefined && (hasFileOf(unit, old) || hasFileOf(unit, service))
    if (found !== undefined && !isOwn(found.value)) {
      throw new JangadaError(
        'JGD_UNIT_EXISTS',
        `${name} exists, and the project ${project} has not deployed its file`,
        {
          hint: 'choose another name with --project-name, or destroy that unit',
        },
      )
    }
    decisions.push(
      await decideUnit(
        context,
        { name, service, found, unprivilegedFiles },
        start.includes(service.name),
      ),
    )
  }
  for (const [name, service] of oldUnits) {
    if (slices.isSliceOver) await slices.yieldToEventLoop()
    const found = newUnits.has(name) ? undefined : await readLocalRecord(context.store, units, name)
    if (found === undefined || !hasFileOf(found.value, service)) continue
    const { then } = await decideDestroy(context, context.permissions, requireName(name))
    const value = {
      name,
      service: service.name,
      hash: found.value.hash,
      change: 'removed',
    } as const
    decisions.push({ value, compare: [unchanged(found.key, found)], then })
  }
  return decisions
}

/**
 * Whether the unit has the service's file. The name alone does not prove that a unit belongs to the project: after
 * `jangada destroy`, anybody may take the name.
 */
function hasFileOf(unit: UnitRecord, { file }: ServiceRecord): boolean {
  if (unit.file === file) return true
  const parsed = parseOptions(file)
  return parsed.ok && hasContent(unit, unitHash(parsed.options))
}

async function decideUnit(
  context: Context,
  { name, service, found, unprivilegedFiles }: WantedUnit,
  mustRun: boolean,
): Promise<UnitDecision> {
  const parsedName = requireName(name)
  const source = { text: service.file, fileName: name }
  const desired = mustRun ? 'launched' : (found?.value.desired ?? 'launched')
  const unit = { name, service: service.name }
  if (found === undefined || !hasFileOf(found.value, service)) {
    const submitter = unprivilegedFiles.includes(versionIdOf(service)) ? unprivileged : undefined
    // A project has only containers, even if the expansion of `%i` would turn a file into a host unit.
    const permissions = { ...context.permissions, mayUseHostUnits: false }
    const stored = { ...source, record: { submitter } }
    const decision = await decideNew(context, permissions, parsedName, found, stored, desired)
    const change = found === undefined ? 'created' : 'replaced'
    return { ...decision, value: { ...unit, hash: decision.value.hash, change } }
  }
  const { ended, ...record } = found.value
  const same = { ...unit, hash: record.hash, change: 'none' } as const
  if (!mustRun) return { value: same, compare: [unchanged(found.key, found)], then: [] }
  const decision = await decideDesired(context, parsedName, found, desired)
  // A unit that has completed, such as a migration, does not run again. A unit that has failed does.
  const isRetried = ended?.active === 'failed' && record.desired === desired
  const then = [...decision.then, ...(isRetried ? [units.put(record, name)] : [])]
  return { ...decision, then, value: then.length === 0 ? same : { ...same, change: 'started' } }
}

/** The project's secrets that are not in `kept` and that no job, schedule or unit uses. `ownUnits` do not count. */
async function findUnusedSecrets(
  { store }: StoreContext,
  project: string,
  kept: readonly string[],
  ownUnits: readonly DeployedUnit[],
): Promise<readonly Stored<SecretRecord>[]> {
  const all = await listRecords(store, secrets, 'local')
  const found = all.filter(({ value }) => value.project === project && !kept.includes(value.name))
  if (found.length === 0) return []
  const ownNames = new Set(ownUnits.map(({ name }) => name))
  const used = new Set(
    (await listRecords(store, units, 'local'))
      .filter(({ value }) => !ownNames.has(value.name))
      .flatMap(({ value }) => unitFileOf(value).secrets),
  )
  // Jobs and schedules need their secrets even while they have no units, such as between two instances of a job, or
  // before a rerun.
  for (const { value } of [
    ...(await listRecords(store, jobs, 'local')),
    ...(await listRecords(store, schedules, 'local')),
  ]) {
    for (const name of value.permissions.secrets ?? []) used.add(name)
  }
  return found.filter(({ value }) => !used.has(value.name))
}

/** Adds as many deletions of secrets as fit into the transaction. A later transaction deletes the rest. */
function withDeletions<T>(
  { value, compare, then }: Decision<T>,
  unused: readonly Stored<SecretRecord>[],
): Decision<T> {
  const deleted = unused.slice(0, maxOperationsPerTransaction - then.length)
  return {
    value,
    compare: [...compare, ...deleted.map((each) => unchanged(each.key, each))],
    then: [...then, ...deleted.map(({ key }) => deleteKey(key))],
  }
}

const deleteKey = (key: string): Operation => ({ kind: 'delete', key })

/**
 * The number of the latest revision with the same services as the deployment. If one exists, the deployment is a
 * rollback to it.
 */
async function findIdenticalRevision(
  { store }: StoreContext,
  { project, services }: Deployment,
  record: ProjectRecord | undefined,
): Promise<number | undefined> {
  for (const { number } of record?.revisions.toReversed() ?? []) {
    const earlier = await readLocalRecord(store, projectRevisions, project, String(number))
    if (sameJson(services, earlier?.value.services)) return number
  }
  return undefined
}

function deploymentEvent(
  context: StoreContext,
  project: string,
  response: DeploymentResponse,
  restoredRevision?: number,
): Operation {
  const changed = response.units.filter(({ change }) => change !== 'none')
  const counts = [...Map.groupBy(changed, ({ change }) => change)].map(
    ([change, all]) => `${all.length} ${change}`,
  )
  const rollback =
    restoredRevision === undefined ? '' : `, which goes back to revision ${restoredRevision}`
  const message = `revision ${response.number} of the project ${project} was deployed${rollback}; units: ${counts.join(', ') || 'unchanged'}`
  const names = changed.map(({ name }) => name)
  return putEvent(context, { kind: 'project.deployed', severity: 'info', message, units: names })
}

/** Returns one event for all warnings. An automatic rollback has no client that could print them. */
function warningEvents(
  context: StoreContext,
  project: string,
  { warnings }: DeploymentResponse,
): Operation[] {
  if (warnings === undefined) return []
  const message = `in the project ${project}, ${warnings.map(({ reason }) => reason).join('; ')}`
  return [putEvent(context, { kind: 'project.update-warning', severity: 'warning', message })]
}

/** Merges the decisions into one transaction. The project's event replaces the events of its units. */
function combine(
  value: DeploymentResponse,
  unitDecisions: readonly UnitDecision[],
  own: Omit<Decision<unknown>, 'value'>,
): Decision<DeploymentResponse> {
  const then = [
    ...unitDecisions.flatMap((each) => each.then.filter((write) => !isEvent(write))),
    ...own.then,
  ]
  if (then.length > maxOperationsPerTransaction) {
    throw new JangadaError('JGD_TOO_MANY', 'the deployment changes too many units at once', {
      hint: 'first remove the services that are no longer needed, then add the new ones',
    })
  }
  const compare = [...unitDecisions.flatMap((each) => each.compare), ...own.compare]
  const fault = faultOfTransaction({ compare, then, otherwise: [] })
  if (fault === undefined) return { value, compare, then }
  throw new JangadaError(
    'JGD_TOO_LARGE',
    `the files of the changed units are too large: ${fault}`,
    {
      hint: 'deploy fewer services or replicas at once',
    },
  )
}
