/** Checks a deployment of a token for one project against the cluster's other projects and units. */
import { sameJson } from '../../../base/encoding/same-json.ts'
import { JangadaError } from '../../../base/errors.ts'
import { type PortRange, rangeOfPort } from '../../../base/network/port-ranges.ts'
import { instanceName, jobDefaults } from '../../../base/units/jobs.ts'
import { firstUnitOf, scheduleOfService, serviceNameOf } from '../../../base/units/projects.ts'
import type { UnitRecord, VolumeRecord } from '../../../core/records/schemas/unit.ts'
import {
  type Claims,
  claimsOf,
  findTaken,
  isNameOfOtherProject,
  type Neighbours,
} from '../../../core/trust/neighbours.ts'
import {
  allowsUnit,
  coversVolume,
  namedUnitsOf,
  patternsOfServices,
} from '../../../core/trust/token-limits.ts'
import { parseContainerUnit } from '../../../core/units/container-unit.ts'
import {
  anyInstanceNumber,
  type UnitUses,
  usesOfContainer,
} from '../../../core/units/limits/uses.ts'
import type { ParsedFile } from '../../../core/units/privileged-settings.ts'
import { instanceFile } from '../../../core/units/sections/job-instance.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import { readClusterWithFiles } from '../../cluster-state/cluster-records.ts'
import { type StoreContext, timeSlicedReader } from '../../cluster-state/record-access.ts'
import { toUnitFile, type UnitFile, unitFileOf } from '../../cluster-state/unit-files.ts'
import { readProjectOfUnit } from '../../cluster-state/unit-owner.ts'
import { withAllFiles } from '../../cluster-state/units.ts'
import { firstAttempt } from '../jobs/instance-units.ts'
import { authorizeSubmit, cannotCheckError, type Permissions } from '../permissions.ts'
import type { ServiceSpec } from '../types.ts'
import { requireSecretAccess } from '../units/decisions.ts'
import { type ProjectState, readSpecs } from './project-state.ts'
import { type OtherProject, type ServiceFile, versionsOf } from './deployed-files.ts'

type Context = StoreContext & { readonly permissions: Permissions }

interface Request {
  readonly project: string
  readonly current: ProjectState
  readonly files: readonly ServiceFile[]
  readonly others: readonly OtherProject[]
}

/**
 * Rejects with JGD_CONFLICT if the deployment takes something from others, with JGD_UNIT_EXISTS for the name of a service
 * of another project, and with JGD_FORBIDDEN. The services that do not change are not checked, and a changed one keeps
 * the names that the project has: an administrator may have chosen them, or a neighbour may have come later.
 */
export async function requireNothingTaken(context: Context, request: Request): Promise<void> {
  const { project, current, files } = request
  const slices = new TimeSlices(context.clock)
  const deployed = (await readSpecs(context.store, project, current.deployed)).flatMap(versionsOf)
  requireNoNameOfDropped(request)
  const changed = files.filter(({ service }) => !deployed.some((old) => addsNothing(old, service)))
  if (changed.length === 0) return
  const neighbours = await readNeighbours(context, request)
  const kept = await readClaims(context, {
    name: project,
    files: deployed.map((service) => ({ service })),
  })
  const wanted: UnitUses[] = []
  for (const { service } of changed) {
    const name = serviceNameOf(project, service)
    if (!current.records.has(name) && isNameOfOtherProject(project, name, neighbours.projects)) {
      throw new JangadaError('JGD_UNIT_EXISTS', `the name ${name} belongs to another project`, {
        hint: `rename the service ${service.name}`,
      })
    }
    wanted.push(...(await checkSamples(context, project, service)))
    if (slices.isSliceOver) await slices.yieldToEventLoop()
  }
  const taken = findTaken(project, withoutNames(claimsOf(wanted), kept), neighbours)
  if (taken === undefined) return
  throw new JangadaError('JGD_CONFLICT', taken, {
    hint: 'choose another one. A range of ports counts as a whole, and a missing port as 32768-65535',
  })
}

/** Whether the service keeps its file, and gains neither replicas nor a schedule. */
function addsNothing(before: ServiceSpec, after: ServiceSpec): boolean {
  if (after.name !== before.name || after.file !== before.file) return false
  if (after.schedule !== undefined && before.schedule === undefined) return false
  if (after.replicas === 'global' || before.replicas === 'global')
    return after.replicas === before.replicas
  return after.replicas <= before.replicas
}

/** The name of a dropped service becomes free. A file that still named it would affect its next owner. */
function requireNoNameOfDropped({ project, current, files }: Request): void {
  const names = new Set(files.map(({ service }) => serviceNameOf(project, service)))
  const dropped = current.records.keys().filter((name) => !names.has(name))
  const limits = { units: patternsOfServices(dropped) }
  for (const file of limits.units.length === 0 ? [] : files) {
    const uses = usesOfContainer(file)
    const unit = uses && namedUnitsOf(uses).find((each) => allowsUnit(limits, each))
    if (unit === undefined) continue
    const message = `${file.spec.name} names ${unit}, which the deployment removes`
    throw new JangadaError('JGD_CONFLICT', message, {
      hint: `deploy the service ${file.service.name} too, without that dependency`,
    })
  }
}

/**
 * The first unit of a service, and units that stand for all other replicas and for all runs. An autoscaler or a
 * schedule creates those without the token. An entry is undefined if the file is not valid for it.
 */
function samplesOf(project: string, service: ServiceSpec): readonly (ParsedFile | undefined)[] {
  const { file, replicas, schedule } = service
  const samples = [{ name: firstUnitOf(project, service), file }]
  if (replicas !== 'global')
    samples.push({ name: instanceName(`${project}-${service.name}`, anyInstanceNumber), file })
  if (schedule !== undefined) {
    const name = `${scheduleOfService(project, service.name)}-${anyInstanceNumber}`
    const rows = [{ row: 1, values: {} }]
    const run = firstAttempt({ name, spec: { ...jobDefaults, file } }, '0.0', rows)
    const text = instanceFile(file, { ...run, attempt: anyInstanceNumber })
    samples.push({ name: instanceName(name, 1), file: text })
  }
  return samples.map((each) => {
    const parsed = parseContainerUnit(each.name, each.file)
    return parsed.ok ? parsed : undefined
  })
}

/** What the services of a project take, with all their replicas and runs. */
export async function readClaims(
  { clock }: StoreContext,
  project: { readonly name: string; readonly files: readonly Pick<ServiceFile, 'service'>[] },
): Promise<Claims> {
  const slices = new TimeSlices(clock)
  const all: UnitUses[] = []
  for (const { service } of project.files) {
    for (const sample of samplesOf(project.name, service)) {
      const uses = sample && usesOfContainer(sample)
      if (uses !== undefined) all.push(uses)
    }
    if (slices.isSliceOver) await slices.yieldToEventLoop()
  }
  return claimsOf(all)
}

/** Resolves with the uses of the samples. Rejects with JGD_FORBIDDEN unless the token may submit each of them. */
async function checkSamples(
  context: Context,
  project: string,
  service: ServiceSpec,
): Promise<readonly UnitUses[]> {
  const fileName = firstUnitOf(project, service)
  const all: UnitUses[] = []
  const entrances: unknown[] = []
  for (const sample of samplesOf(project, service)) {
    const uses = sample && usesOfContainer(sample)
    if (sample === undefined || uses === undefined) throw cannotCheckError(fileName)
    // A run has a name of its own.
    const units = [...(context.permissions.limits?.units ?? []), uses.name]
    const permissions = { ...context.permissions, limits: { project, units } }
    authorizeSubmit(permissions, sample, fileName)
    await requireSecretAccess(context, permissions, sample.spec)
    all.push(uses)
    entrances.push([uses.hostPorts, uses.servicePorts, sample.spec.overlay?.hosts ?? []])
  }
  // Only the first unit claims its ports and host names.
  if (entrances.some((each) => !sameJson(each, entrances[0]))) throw cannotCheckError(fileName)
  return all
}

function withoutNames(claims: Claims, kept: Claims): Claims {
  const without = (key: Exclude<keyof Claims, 'ports'>): string[] => [
    ...new Set(claims[key]).difference(new Set(kept[key])),
  ]
  return {
    ports: claims.ports,
    groups: without('groups'),
    volumes: without('volumes'),
    networks: without('networks'),
    containerNames: without('containerNames'),
  }
}

/** The services of other projects count even while they have no units. */
async function readNeighbours(context: Context, { project, others }: Request): Promise<Neighbours> {
  const records = await readClusterWithFiles(context)
  const slices = new TimeSlices(context.clock)
  const store = timeSlicedReader(context)
  const foreign: UnitRecord[] = []
  for (const unit of records.units.values()) {
    const { job, project: named } = unitFileOf(unit)
    // This saves a read for most units.
    const mayBeOwn = named === project || unit.name.startsWith(`${project}-`)
    const facts = { name: unit.name, job, project: named }
    const isOwn = mayBeOwn && (await readProjectOfUnit(store, facts)) === project
    if (!isOwn) foreign.push(unit)
  }
  const files = new Set<UnitFile>()
  for (const unit of await withAllFiles(store, foreign)) {
    files.add(unitFileOf(unit))
    if (slices.isSliceOver) await slices.yieldToEventLoop()
  }
  for (const parsed of others.flatMap((other) => other.files)) {
    files.add(toUnitFile({ ok: true, ...parsed, warnings: [] }))
    if (slices.isSliceOver) await slices.yieldToEventLoop()
  }
  const all = [...files]
  const foreignNames = new Set(foreign.map(({ name }) => name))
  const createdByProject = records.volumes.filter(
    ({ unit }) => unit.startsWith(`${project}-`) && !foreignNames.has(unit),
  )
  const usedByOthers = new Set(all.flatMap(({ needs }) => needs.volumes ?? []))
  const notCovered = records.volumes.filter((volume) => !coversVolume({ project }, volume))
  const namesOf = (volumes: readonly VolumeRecord[]) => new Set(volumes.map(({ name }) => name))
  return {
    projects: others.map(({ name }) => name),
    ports: all.flatMap(portsOf),
    groups: new Set(all.flatMap(({ rules }) => rules?.group ?? [])),
    volumes: usedByOthers.difference(namesOf(createdByProject)).union(namesOf(notCovered)),
    links: new Set(all.flatMap(({ links = [] }) => links)),
  }
}

const portsOf = ({ hostPorts = [], overlay }: UnitFile): readonly PortRange[] => [
  ...hostPorts,
  ...(overlay?.ports ?? []).map(rangeOfPort),
]
