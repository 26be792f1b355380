/**
 * Decides what a request changes in a project. Each request is one transaction, which writes the project's history, its
 * services and their revisions, and no unit: the rollout controller does the rest. The file of each unit passes the same
 * checks as a unit that is submitted alone.
 */
import { sumOf } from '../../../base/collections/sum.ts'
import { sameJson } from '../../../base/encoding/same-json.ts'
import { JangadaError } from '../../../base/errors.ts'
import {
  nameInProject,
  projectServicesMax,
  requireUnitCount,
  serviceNameOf,
} from '../../../base/units/projects.ts'
import { isScheduledJobName } from '../../../base/units/schedules.ts'
import { replicaNames, serviceOf } from '../../../base/units/services.ts'
import { keepAutoscaledReplicas, requireCanariesFit } from '../../../core/compose/replicas.ts'
import { withFittingTexts } from '../../../core/compose/texts.ts'
import {
  jobs,
  projects,
  revisions,
  services,
  serviceStatuses,
  units,
} from '../../../core/records/keyspace.ts'
import type { Stored } from '../../../core/records/record.ts'
import type { DeployedService, ProjectEntry } from '../../../core/records/schemas/project.ts'
import {
  type CountedService,
  type HistoryEntry,
  historyLength,
  type RevisionRecord,
} from '../../../core/records/schemas/service.ts'
import type { Version } from '../../../core/records/schemas/unit.ts'
import {
  chooseEntry,
  mostCommon,
  type RollbackRequest,
  withEntry,
} from '../../../core/rollout/history.ts'
import { versionOfReplica } from '../../../core/rollout/pointer.ts'
import { faultOfTransaction } from '../../../core/store/check.ts'
import type { Operation } from '../../../core/store/types.ts'
import { parseOptions, unitHash } from '../../../core/units/syntax/options.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import { type NewEvent, putEvent } from '../../cluster-state/events.ts'
import { listAll } from '../../cluster-state/follow.ts'
import {
  type Decision,
  readLocalRecord,
  timeSlicedReader,
  unchanged,
  type StoreContext,
} from '../../cluster-state/record-access.ts'
import { listUnits, rangeOfService } from '../../cluster-state/units.ts'
import { type Permissions, reservedNameError } from '../permissions.ts'
import { nextEntry, readOutcome, type Restoration } from '../history.ts'
import { checkFile, requireName, requireUsableLogins } from '../units/decisions.ts'
import { requireNoClash } from './clashes.ts'
import { checkInterruptions } from './interruptions.ts'
import {
  changedMeanwhileError,
  findAutoscaled,
  type ProjectState,
  readProject,
  readSpecs,
  unknownProjectError,
} from './project-state.ts'
import type { DeploymentResponse, DeploymentWarning, ServiceChange, ServiceSpec } from '../types.ts'
import { decideScheduleRequest, decideSchedules, type Writes } from './schedules.ts'
import { findUnusedSecrets, secretsOfRevisions, withDeletions } from './secrets.ts'
import { type DeployedFile, type ServiceFile, toDeployedFile } from './deployed-files.ts'
import { parseServiceFiles } from './service-files.ts'
import { requireSpaceForReplicas } from '../store-space.ts'
import { fileHashOf } from '../../../base/units/image-digests.ts'
import { chooseRevision, type NewestImage, type RevisionRequest } from '../revisions.ts'
import { patternsOfServices } from '../../../core/trust/token-limits.ts'
import { proxyProject } from '../../../base/network/proxy.ts'
import { claimHosts } from '../hosts.ts'
import { secretsAndLoginsOf } from '../../../base/network/logins.ts'
import { checkSecondWriters, inheritHostPaths } from './renames.ts'
import { findRuleWarnings } from './network-warnings.ts'

export interface Deployment {
  readonly project: string
  /** All services that the project has after the deployment. */
  readonly services: readonly ServiceSpec[]
  /** The services that must run afterwards. The other services keep their desired state. */
  readonly start: readonly string[]
  /** The services that get new containers even if they have not changed. */
  readonly restart?: readonly string[]
  /** By the name of a service's record: the image that the service gets in place of the one that it has. */
  readonly newest?: ReadonlyMap<string, NewestImage>
  /** Only this many units of each changed service get its new file. */
  readonly canary?: number
  /** The number of the revision that the client has seen; 0 for a new project. */
  readonly basedOn?: number
  readonly restores?: Restoration
}

export interface ProjectContext extends StoreContext {
  readonly permissions: Permissions
}

/** A service after a request. `record` is undefined if the service's record does not change. */
interface ServiceDecision extends ServiceChange {
  readonly key: string
  readonly found: Stored<CountedService> | undefined
  readonly record: CountedService | undefined
}

/** A service with the revisions of `file` and of `canary.otherFile`. */
interface ChosenService extends ServiceSpec {
  readonly chosen: readonly [target: RevisionRecord, other?: RevisionRecord]
}

/** The blobs and secrets that the services use. */
export const referencedBlobsAndSecrets = (
  files: readonly ServiceFile[],
): Pick<ProjectEntry, 'blobs' | 'secrets'> => ({
  blobs: [...new Set(files.flatMap(({ spec }) => spec.blobs))],
  secrets: [...new Set(files.flatMap(({ spec }) => secretsAndLoginsOf(spec)))],
})

/**
 * A service with an autoscaler keeps its number of replicas. Rejects with JGD_CONFLICT when the project has changed
 * since `basedOn`. Also passes on errors from `checkFile` and `checkInterruptions`. `parsed` is the result of
 * `parseServiceFiles` for the requested services.
 */
export async function decideDeployment(
  requester: ProjectContext,
  deployment: Deployment,
  parsed: readonly ServiceFile[],
): Promise<Decision<DeploymentResponse>> {
  const { project, basedOn, restores } = deployment
  const context = withAccessToServices(requester, deployment)
  const current = await readProject(context.store, project)
  if ((basedOn ?? current.number) !== current.number) throw changedMeanwhileError(project)
  const specs = await completeSpecs(context, deployment, current)
  const files =
    deployment.canary === undefined
      ? parsed
      : await parseServiceFiles(context.clock, project, specs)
  const deployed = withFittingTexts(specs.map((spec) => toDeployed(context, current, spec)))
  const deployedFiles = files.map((file) => toDeployedFile(file, deployed))
  const claims = await checkAgainstOthers(context, project, current, deployedFiles)
  const decisions: ServiceDecision[] = []
  for (const [at, each] of deployed.entries())
    decisions.push(
      await decideService(context, deployment, current, each, specs[at] as ServiceSpec),
    )
  const dropped = current.deployed.filter(
    (old) => !decisions.some(({ key }) => key === serviceNameOf(project, old)),
  )
  const added = files.filter((each) => isAdded(current, each))
  const removals = dropped.map((each) => decideRequest(project, current, each, 'removed'))
  const all = [...decisions, ...removals]
  const warnings = await checkChanges(context, deployment, { specs, files, added, all })
  const response = {
    number: current.number,
    services: all.map(changeOf),
    ...(warnings[0] && { warnings }),
    ...(restores && { restored: restores.number }),
  }
  const schedules = await scheduleWrites(context, project, current, { deployed, specs, decisions })
  if (
    current.stored !== undefined &&
    sameJson(withoutTexts(deployed), withoutTexts(current.deployed))
  )
    return combine(context, project, current, response, all, schedules)
  const entry = entryOf(context, deployment, current, deployed, files)
  const outcome = await readOutcome(context, targetsOf(project, current.deployed))
  const history = withEntry(current.history, entry, outcome, historyLength)
  const record = projects.put({ v: 1, name: project, history }, project)
  const own = { compare: [], then: [...putRevisions(project, current, specs), record] }
  const value = { ...response, number: entry.number }
  const kept = secretsOfRevisions(history)
  const hostPaths = await inheritHostPaths(context, project, dropped, added)
  return withDeletions(
    combine(context, project, current, value, all, [own, claims, hostPaths, ...schedules]),
    await findUnusedSecrets(context, project, kept),
  )
}

const isAdded = ({ deployed }: ProjectState, { service }: ServiceFile): boolean =>
  !deployed.some(({ name }) => name === service.name)

/** Resolves with the warnings. Rejects like `checkInterruptions` and `checkSecondWriters`. */
async function checkChanges(
  context: ProjectContext,
  deployment: Deployment,
  changes: {
    readonly specs: readonly ServiceSpec[]
    readonly files: readonly ServiceFile[]
    readonly added: readonly ServiceFile[]
    readonly all: readonly ServiceDecision[]
  },
): Promise<DeploymentWarning[]> {
  const { project, restores } = deployment
  const { specs, files, added, all } = changes
  // A refusal of an automatic rollback would leave the failed revision in place.
  if (!restores?.failure) {
    await requireSpaceForReplicas(context, sumOf(all, addedReplicas))
    for (const { spec } of files)
      await requireUsableLogins(context, context.permissions, { ...spec, project })
  }
  const interruptions = await checkInterruptions(context, deployment, specs, all)
  return [
    ...interruptions,
    ...(await checkSecondWriters(context, deployment, added)),
    ...(await findRuleWarnings(context.store, project, files)),
  ]
}

/** The three lists have the same order. A schedule is paused while its service is stopped. */
async function scheduleWrites(
  context: ProjectContext,
  project: string,
  current: ProjectState,
  after: {
    readonly deployed: readonly DeployedService[]
    readonly specs: readonly ServiceSpec[]
    readonly decisions: readonly ServiceDecision[]
  },
): Promise<readonly Writes[]> {
  const wanted = after.deployed.flatMap(({ name, target, schedule }, at) => {
    const { found, record = found?.value } = after.decisions[at] as ServiceDecision
    const isStopped = record?.desired !== 'launched'
    const isPaused = isStopped || (record?.desired === found?.value.desired ? undefined : false)
    const { file } = after.specs[at] as ServiceSpec
    return schedule === undefined ? [] : { name, target, schedule, file, isPaused }
  })
  const dropped = current.deployed.filter(({ name }) => !wanted.some((each) => each.name === name))
  return [
    ...(await decideSchedules(context, project, wanted)),
    ...(await decideScheduleRequest(context, project, dropped, 'removed')),
  ]
}

/** Returns the claims of the host names. Rejects like `claimHosts` and `requireNoClash`. */
async function checkAgainstOthers(
  context: ProjectContext,
  project: string,
  current: ProjectState,
  files: readonly DeployedFile[],
) {
  if (project === proxyProject && !context.permissions.mayDeployProxy)
    throw reservedNameError(project)
  const owned = files.map(({ spec, isUnprivileged }) => ({
    service: serviceOf(spec.name),
    project,
    file: spec,
    isUnprivileged,
  }))
  const claims = await claimHosts(context, context.permissions, owned)
  await requireNoClash(context, project, current, files)
  return claims
}

/** A token for the project also has access to its new services. `requireFreeName` protects the units of others. */
function withAccessToServices(
  context: ProjectContext,
  { project, services: all }: Deployment,
): ProjectContext {
  const { permissions } = context
  if (permissions.limits?.project !== project) return context
  const patterns = patternsOfServices(all.map((each) => serviceNameOf(project, each)))
  return { ...context, permissions: { ...permissions, limits: { project, units: patterns } } }
}

/** A new comment in a Compose file must not add a revision, which would displace an earlier one. */
const withoutTexts = (all: readonly DeployedService[]) =>
  all.map(({ composeText: _text, ...each }) => each)

export const targetsOf = (project: string, deployed: readonly DeployedService[]) =>
  deployed.map((each) => [serviceNameOf(project, each), each.target.revision] as const)

const unitCountOf = (service: CountedService | undefined): number => {
  if (service === undefined || service.desired === 'removed') return 0
  if (service.replicas === 'global') return 1
  return service.replicas
}
const addedReplicas = ({ found, record = found?.value }: ServiceDecision): number =>
  unitCountOf(record) - unitCountOf(found?.value)

const changeOf = ({ name, change }: ServiceChange): ServiceChange => ({ name, change })
const hashOf = (file: string): string => unitHash(parseOptions(file).options)

/** Chooses the revisions, applies the autoscalers and `canary`, and marks the builds of an unprivileged caller. */
async function completeSpecs(
  context: ProjectContext,
  deployment: Deployment,
  current: ProjectState,
): Promise<readonly ChosenService[]> {
  const { deployed, history } = current
  const { project, services: requested, canary, restores } = deployment
  const earlier = history.find(({ number }) => number === restores?.number)?.services ?? deployed
  const autoscaled = await findAutoscaled(context.store, project, deployed)
  const specs: ChosenService[] = []
  for (const spec of keepAutoscaledReplicas(requested, { services: deployed, autoscaled })) {
    const { build } = spec
    // Such a caller cannot build, but can upload any image and record it as a build's result. So `compose up` must never
    // use that image for a privileged service.
    const isSuspect =
      build !== undefined &&
      !context.permissions.isPrivileged &&
      !deployed.some((each) => sameJson(each.build, build))
    const marked = isSuspect ? { ...spec, build: { ...build, isUnprivileged: true } } : spec
    const chosen = await withRevisions(context, deployment, current, marked, earlier)
    specs.push(canary === undefined ? chosen : await withCanaries(context, project, chosen, canary))
  }
  requireUnitCount(specs)
  return specs
}

/** `earlier` has the services that the deployment follows, or that it restores. */
async function withRevisions(
  context: StoreContext,
  { project, newest }: Deployment,
  { history, records }: ProjectState,
  spec: ServiceSpec,
  earlier: readonly DeployedService[],
): Promise<ChosenService> {
  const service = serviceNameOf(project, spec)
  const old = earlier.find(({ name }) => name === spec.name)
  const bases = [old?.target.revision, old?.canary?.other.revision]
  // The record of a service outlives the history while `down` is under way.
  const older = [
    ...history.flatMap(({ services: all }) => all.filter(({ name }) => name === spec.name)),
    ...[records.get(service)?.value ?? []].flat(),
  ].map(({ target }) => target.revision)
  const choose = (file: string, more: Pick<RevisionRequest, 'bases' | 'newest'>) =>
    chooseRevision(context, {
      service,
      file,
      hash: hashOf(file),
      older: older.toReversed(),
      ...more,
    })
  const target = await choose(spec.file, { bases, newest: newest?.get(service) })
  const other = spec.canary && (await choose(spec.canary.otherFile, { bases: bases.toReversed() }))
  return { ...spec, chosen: other ? [target, other] : [target] }
}

/** The other units keep the revision that most of them have. A service that is new or global gets no canaries. */
async function withCanaries(
  context: StoreContext,
  project: string,
  { canary: _canary, chosen: [target], ...rest }: ChosenService,
  count: number,
): Promise<ChosenService> {
  const spec: ChosenService = { ...rest, chosen: [target] }
  const { name, file, replicas } = spec
  if (replicas === 'global' || replicas <= count) return spec
  const service = serviceNameOf(project, spec)
  const existing = (await listUnits(timeSlicedReader(context), { service })).map(
    ({ value }) => value,
  )
  const canaries = new Set(replicaNames(service, count))
  const others = existing.filter((unit) => !canaries.has(unit.name))
  const id = mostCommon((others.length > 0 ? others : existing).map((unit) => unit.revision))
  if (id === undefined || id === target.id) return spec
  const other = (await readLocalRecord(context.store, revisions, service, id))?.value
  if (other === undefined) throw changedMeanwhileError(project)
  requireCanariesFit(name, other.file, file)
  return { ...spec, chosen: [target, other], canary: { replicas: count, otherFile: other.file } }
}

/**
 * A file that an unprivileged caller has submitted stays unprivileged for as long as the history has it. Clients send stored
 * files back, so the current caller is not always a file's original submitter.
 */
function toDeployed(
  { permissions }: ProjectContext,
  { history, deployed }: ProjectState,
  { file: _file, canary, chosen: [target, other = target], ...spec }: ChosenService,
): DeployedService {
  const versionsIn = (all: readonly DeployedService[]): readonly Version[] =>
    all
      .filter(({ name }) => name === spec.name)
      .flatMap((each) => [each.target, ...(each.canary ? [each.canary.other] : [])])
  const versionOf = ({ id: revision }: RevisionRecord): Version => {
    const isUnprivileged =
      history
        .flatMap((entry) => versionsIn(entry.services))
        .some(
          (each) => each.isUnprivileged && fileHashOf(each.revision) === fileHashOf(revision),
        ) ||
      (!permissions.isPrivileged &&
        !versionsIn(deployed).some((each) => each.revision === revision))
    return isUnprivileged ? { revision, isUnprivileged, submitter: unprivileged } : { revision }
  }
  const others = canary && {
    canary: { replicas: canary.replicas, other: versionOf(other) },
  }
  return { ...spec, ports: [...spec.ports], target: versionOf(target), ...others }
}

const unprivileged = { isPrivileged: false, mayUseHostUnits: false } as const

async function decideService(
  context: ProjectContext,
  { project, start, restart = [] }: Deployment,
  current: ProjectState,
  { name, replicas, target, canary }: DeployedService,
  spec: ServiceSpec,
): Promise<ServiceDecision> {
  const key = serviceNameOf(project, spec)
  const found = current.records.get(key)
  if (found === undefined) await requireFreeName(context, project, key)
  const old = found?.value.desired === 'removed' ? undefined : found?.value
  const {
    request = 0,
    restartRequests = 0,
    deployments = 0,
    desired = 'launched',
    stopGraceMs,
  } = { ...found?.value, desired: old?.desired }
  const isStarted = old === undefined || (start.includes(name) && !(await isReady(context, found)))
  // A new file replaces the containers anyway. Its rollback must not restart those that it has not reached.
  const isRestarted = old?.target.revision === target.revision && restart.includes(name)
  const isUpdated = !sameJson([target.revision, canary], [old?.target.revision, old?.canary])
  const record: CountedService = {
    v: 1,
    kind: 'counted',
    name: key,
    project,
    replicas,
    target,
    ...(canary && { canary }),
    ...(isStarted ? { desired: 'launched', request: request + 1 } : { desired, request }),
    restartRequests: restartRequests + Number(isRestarted),
    deployments: deployments + Number(isUpdated || replicas !== old?.replicas),
    ...(!isStarted && stopGraceMs !== undefined && { stopGraceMs }),
  }
  await checkUnits(context, record, old, spec)
  const changes = {
    created: old === undefined,
    updated:
      isUpdated ||
      !sameJson(spec.schedule, current.deployed.find((each) => each.name === name)?.schedule),
    restarted: isRestarted,
    scaled: replicas !== old?.replicas,
    started: isStarted,
  }
  const change =
    (Object.keys(changes) as (keyof typeof changes)[]).find((each) => changes[each]) ?? 'none'
  return { name, key, found, change, record: sameJson(record, old) ? undefined : record }
}

/** Whether starting the service would change nothing. */
async function isReady(
  { store }: StoreContext,
  found: Stored<CountedService> | undefined,
): Promise<boolean> {
  if (found?.value.desired !== 'launched') return false
  const { name, replicas } = found.value
  if (replicas === 0) return true
  const status = (await readLocalRecord(store, serviceStatuses, name))?.value
  if (status?.observed !== found.modRevision || status.phase !== 'ready') return false
  return replicas === 'global' || status.counts.wanted === replicas
}

/** The name that a job would have if its instances were the units of this service. */
const stemOfService = (service: string): string => service.replace(/@?\.service$/, '')

/**
 * Rejects with JGD_UNIT_EXISTS if another project, a template, a unit or a job has the name of the service, or if a
 * schedule may give it to a job.
 */
async function requireFreeName(
  { store }: StoreContext,
  project: string,
  service: string,
): Promise<void> {
  const stem = stemOfService(service)
  if (isScheduledJobName(stem) || (await readLocalRecord(store, jobs, stem)) !== undefined) {
    throw new JangadaError('JGD_UNIT_EXISTS', `the name ${stem} is reserved for a job`, {
      hint: 'rename the service, or remove that job',
    })
  }
  const { items } = await listAll(store, rangeOfService(service), 'local', { keysOnly: true })
  const unit = items
    .map(({ key }) => units.partsOf(key)[0])
    .find((each) => serviceOf(each) === service)
  const taken = unit ?? (await readLocalRecord(store, services, service))?.value.name
  if (taken === undefined) return
  throw new JangadaError(
    'JGD_UNIT_EXISTS',
    `${taken} exists, and does not belong to the project ${project}`,
    {
      hint: 'choose another name with --project-name, or destroy that unit',
    },
  )
}

/**
 * Checks the file of each unit that `record` creates or changes. A new file that no unit gets is checked too, or the
 * user who later scales the service up would get the error. Rejects like `checkFile`.
 */
export async function checkUnits(
  context: ProjectContext,
  record: CountedService,
  old: CountedService | undefined,
  { file, canary }: Pick<ServiceSpec, 'file' | 'canary'>,
): Promise<void> {
  // A project has only containers, even if the expansion of `%i` would turn a file into a host unit.
  const permissions = { ...context.permissions, mayUseHostUnits: false }
  const slices = new TimeSlices(context.clock)
  const existing = new Set(old && replicaNames(old.name, old.replicas))
  const check = async (unit: string, { submitter }: Version, text: string): Promise<void> => {
    await checkFile(context, permissions, requireName(unit), {
      text,
      fileName: unit,
      record: { submitter },
      project: record.project,
    })
    if (slices.isSliceOver) await slices.yieldToEventLoop()
  }
  const [first = record.name] = replicaNames(
    record.name,
    record.replicas === 'global' ? 'global' : 1,
  )
  const known = [old?.target.revision, old?.canary?.other.revision]
  if (!known.includes(record.target.revision)) await check(first, record.target, file)
  if (record.canary && canary && !known.includes(record.canary.other.revision))
    await check(first, record.canary.other, canary.otherFile)
  for (const unit of replicaNames(record.name, record.replicas)) {
    const version = versionOfReplica(record, unit)
    if (old && existing.has(unit) && versionOfReplica(old, unit).revision === version.revision)
      continue
    await check(unit, version, version === record.target ? file : (canary?.otherFile ?? file))
  }
}

function entryOf(
  context: ProjectContext,
  { restores }: Deployment,
  { history, deployed: before }: ProjectState,
  deployed: DeployedService[],
  files: readonly ServiceFile[],
): ProjectEntry {
  const withoutCounts = (all: readonly DeployedService[]) =>
    withoutTexts(all).map((each) => ({ ...each, replicas: 0 }))
  const isScaling =
    restores === undefined &&
    history.length > 0 &&
    sameJson(withoutCounts(deployed), withoutCounts(before))
  return {
    ...nextEntry(context, context.permissions, history, restores),
    ...(isScaling && { cause: 'scale' }),
    services: deployed,
    ...referencedBlobsAndSecrets(files),
  }
}

/** The writes of the revisions that the project's history does not have yet. */
function putRevisions(
  project: string,
  { history }: ProjectState,
  specs: readonly ChosenService[],
): readonly Operation[] {
  const stored = new Set(
    history
      .flatMap((entry) => entry.services)
      .flatMap((each) =>
        [each.target, each.canary?.other].map(
          (version) => `${serviceNameOf(project, each)}/${version?.revision}`,
        ),
      ),
  )
  const all = specs.flatMap(({ chosen }) => chosen.filter((each) => each !== undefined))
  const byKey = new Map(all.map((each) => [`${each.service}/${each.id}`, each]))
  return [...byKey].flatMap(([key, each]) =>
    stored.has(key) ? [] : revisions.put(each, each.service, each.id),
  )
}

/** Deploys an earlier revision again. Only a client's rollback starts stopped services. Rejects like `chooseEntry`. */
export async function decideProjectRollback(
  context: ProjectContext,
  project: string,
  request: RollbackRequest & { readonly failure?: HistoryEntry['failure'] },
): Promise<Decision<DeploymentResponse>> {
  const { stored, history, number: basedOn } = await readProject(context.store, project)
  if (stored === undefined) throw unknownProjectError(project)
  const command = (verb: string): string => `jangada compose -p ${project} ${verb}`
  const entry = chooseEntry(history, request, { what: `the project ${project}`, command })
  const specs = await readSpecs(context.store, project, entry.services)
  const start = request.failure ? [] : specs.map(({ name }) => name)
  const deployment = {
    project,
    services: specs,
    start,
    basedOn,
    restores: { number: entry.number, failure: request.failure },
  }
  return decideDeployment(
    context,
    deployment,
    await parseServiceFiles(context.clock, project, specs),
  )
}

export type Request = 'started' | 'restarted' | 'stopped' | 'removed'

const desiredAfter = {
  started: 'launched',
  restarted: 'launched',
  stopped: 'loaded',
  removed: 'removed',
} as const

function decideRequest(
  project: string,
  { records }: ProjectState,
  service: Pick<DeployedService, 'name' | 'replicas'>,
  change: Request,
  stopGraceMs?: number,
): ServiceDecision {
  const key = serviceNameOf(project, service)
  const found = records.get(key)
  const decision = { name: service.name, key, found, change }
  if (found === undefined) return { ...decision, record: undefined }
  const { stopGraceMs: _earlier, request, restartRequests, ...kept } = found.value
  const record = {
    ...kept,
    desired: desiredAfter[change],
    request: request + 1,
    restartRequests: restartRequests + Number(change === 'restarted'),
    ...(stopGraceMs !== undefined && { stopGraceMs }),
  }
  return { ...decision, record }
}

/**
 * Starts, restarts or stops `services`, or all if that list is empty. `removed` also deletes the project with its history.
 * Volumes stay. Rejects with JGD_NOT_FOUND.
 */
export async function decideProjectRequest(
  context: StoreContext,
  project: string,
  change: Request,
  {
    services: names = [],
    stopGraceMs,
  }: { readonly services?: readonly string[]; readonly stopGraceMs?: number },
): Promise<Decision<DeploymentResponse>> {
  const current = await readProject(context.store, project)
  if (current.stored === undefined) throw unknownProjectError(project)
  const all = current.deployed.map(({ name }) => name)
  const unknown = names.find((name) => !all.includes(name))
  if (unknown !== undefined) {
    throw new JangadaError('JGD_NOT_FOUND', `the project has no service ${unknown}`, {
      hint: `its services are ${all.join(', ')}`,
    })
  }
  const decisions: ServiceDecision[] = []
  const isRemoved = change === 'removed'
  const chosen = current.deployed.filter(({ name }) => names.length === 0 || names.includes(name))
  for (const each of [...chosen, ...(isRemoved ? droppedServices(project, current) : [])]) {
    const decision = decideRequest(project, current, each, change, stopGraceMs)
    const isDone = change === 'started' && (await isReady(context, decision.found))
    decisions.push(isDone ? { ...decision, change: 'none', record: undefined } : decision)
  }
  const value = { number: isRemoved ? 0 : current.number, services: decisions.map(changeOf) }
  const then = isRemoved ? [{ kind: 'delete', key: current.stored.key } as const] : []
  const request = isRemoved ? change : change === 'stopped' ? 'paused' : 'resumed'
  const schedules = await decideScheduleRequest(context, project, chosen, request)
  return combine(context, project, current, value, decisions, [{ compare: [], then }, ...schedules])
}

/** The services that an earlier deployment has dropped, and that have not stopped yet. */
const droppedServices = (project: string, { records }: ProjectState) =>
  [...records.values()]
    .filter(({ value }) => value.desired === 'removed')
    .slice(0, projectServicesMax)
    .map(({ value: { name, replicas } }) => ({ name: nameInProject(project, name), replicas }))

/** Merges the writes into one transaction, with its events. */
function combine(
  context: StoreContext,
  project: string,
  current: ProjectState,
  value: DeploymentResponse,
  decisions: readonly ServiceDecision[],
  writes: readonly Writes[],
): Decision<DeploymentResponse> {
  const changes = [
    ...writes.flatMap((each) => each.then),
    ...decisions.flatMap(({ key, record }) => (record ? services.put(record, key) : [])),
  ]
  if (changes.length === 0) return { value, compare: [], then: [] }
  const then = [
    ...changes,
    ...eventsOf(project, current, value, decisions).map((each) => putEvent(context, each)),
  ]
  const compare = [
    ...writes.flatMap((each) => each.compare),
    unchanged(projects.key(project), current.stored),
    ...decisions.map(({ key, found }) => unchanged(services.key(key), found)),
    ...decisions.flatMap(({ key, found, record }) =>
      record && !found ? unchanged(jobs.key(stemOfService(key)), undefined) : [],
    ),
  ]
  const fault = faultOfTransaction({ compare, then, otherwise: [] })
  if (fault === undefined) return { value, compare, then }
  throw new JangadaError('JGD_TOO_LARGE', `the deployment changes too much at once: ${fault}`, {
    hint: 'deploy fewer services at once',
  })
}

function eventsOf(
  project: string,
  current: ProjectState,
  { number, restored, warnings }: DeploymentResponse,
  decisions: readonly ServiceDecision[],
): readonly NewEvent[] {
  const changed = decisions.filter(({ change }) => change !== 'none')
  const summary = [...Map.groupBy(changed, ({ change }) => change)]
    .map(([change, all]) => `${all.map(({ name }) => name).join(', ')} ${change}`)
    .join('; ')
  const rollback = restored === undefined ? '' : `, which goes back to revision ${restored}`
  let kind: NewEvent['kind'] = 'project.deployed'
  let message = `revision ${number} of the project ${project} was deployed${rollback}: ${summary || 'no service has changed'}`
  if (number === 0) {
    kind = 'project.removed'
    message = `the project ${project} was removed`
  } else if (number === current.number) {
    kind = 'project.changed'
    message = `in the project ${project}: ${summary || 'a schedule has changed'}`
  }
  const event = {
    kind,
    severity: 'info',
    message,
    project,
    units: changed.map(({ key }) => key),
  } as const
  if (warnings === undefined) return [event]
  // An automatic rollback has no client that could print the warnings.
  const warning = `in the project ${project}, ${warnings.map(({ reason }) => reason).join('; ')}`
  return [event, { kind: 'project.update-warning', severity: 'warning', message: warning, project }]
}
