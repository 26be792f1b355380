/**
 * The target of an autoscaler: a service of a Compose project, or a unit template. If both exist with the autoscaler's
 * name, the service is used.
 */
import { JangadaError } from '../../../base/errors.ts'
import { projectUnitsMax, templateOfService, unitsOfService } from '../../../base/units/projects.ts'
import type { Needs } from '../../../base/units/resources.ts'
import type { UsageGoal } from '../../../core/autoscale/formula.ts'
import type { Bound } from '../../../core/autoscale/scaler.ts'
import { isLimitedToOneReplica } from '../../../core/compose/replicas.ts'
import type { AutoscalerRecord } from '../../../core/records/schemas/autoscale.ts'
import { projectRevisions, projects, units } from '../../../core/records/keyspace.ts'
import type { ProjectRevisionRecord, ServiceRecord } from '../../../core/records/schemas/project.ts'
import { prefixEnd, type Stored } from '../../../core/records/record.ts'
import type { UnitRecord } from '../../../core/records/schemas/unit.ts'
import { isEvent } from '../../../core/records/worker-access.ts'
import { parseUnit } from '../../../core/units/unit.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import { timeSlicedReader } from '../../cluster-state/cluster-records.ts'
import { listAll } from '../../cluster-state/follow.ts'
import { type Decision, readLocalRecord, unchanged } from '../../cluster-state/record-access.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'
import type { StoreContext } from '../context.ts'
import { decideReplicas } from '../projects/deployment.ts'
import type { Permissions } from '../permissions.ts'
import { decideDestroy, decideNew, requireName, sourceOfTemplate } from '../units/decisions.ts'

/**
 * These limits keep a round within one transaction. The transaction contains two operations for each changed instance,
 * plus the unit file of each new instance.
 */
const changesMax = 200
const newFilesCharactersMax = 500_000

export interface ScaleTarget {
  /** The unit file of the template or the service. */
  readonly file: string
  /** The resources that an instance with this file reserves. */
  readonly needs: Needs
  /**
   * The unit names, sorted by instance number. For a service, the names are derived from the replica count, so they
   * include destroyed units.
   */
  readonly instances: readonly string[]
  readonly bounds: readonly Bound[]
  /**
   * Why the autoscaler is paused, with the next step. Set only if an operator has stopped an instance or the service.
   */
  readonly whyPaused: string | undefined
  /** Rejects with JGD_FORBIDDEN unless a caller with these permissions could create an instance. */
  requireMayScale(permissions: Permissions): Promise<void>
  /**
   * Builds the transaction that scales the target to `count` instances. The decision's value lists the created or
   * destroyed units. The transaction writes no events. Rejects like `decideNew`.
   */
  decideCount(permissions: Permissions, count: number): Promise<Decision<readonly string[]>>
}

const instanceName = (template: string, number: number): string =>
  template.replace('@', `@${number}`)

const cannotScale = (message: string, hint: string): JangadaError =>
  new JangadaError('JGD_CONFLICT', message, { hint })

/** `name` is a template name. Reads this node's copy of the store. Rejects with JGD_NOT_FOUND or JGD_CONFLICT. */
export async function readScaleTarget(context: StoreContext, name: string): Promise<ScaleTarget> {
  const existing = await readNumberedInstances(context, name)
  const jobInstance = existing.find((record) => unitFileOf(record).job !== undefined)
  if (jobInstance !== undefined) {
    throw cannotScale(`${jobInstance.name} belongs to a job`, 'give the template another name')
  }
  const found = await findService(context, name)
  if (found !== undefined) return serviceTarget(context, found, existing)
  const template = await readLocalRecord(context.store, units, name)
  if (template !== undefined) return templateTarget(context, template, existing)
  throw new JangadaError('JGD_NOT_FOUND', `there is no template or service ${name}`, {
    hint: `submit the template first, with "jangada submit ${name}", or deploy the project`,
  })
}

/** Leaves out instances such as `web@blue.service` and `web@01.service`. */
async function readNumberedInstances(context: StoreContext, template: string) {
  const key = units.prefix + template.slice(0, template.indexOf('@') + 1)
  const { items } = await listAll(
    timeSlicedReader(context),
    { key, rangeEnd: prefixEnd(key) },
    'local',
  )
  return items
    .filter((item) => /^[1-9]\d*\.service$/.test(item.key.slice(key.length)))
    .toSorted((a, b) => a.key.length - b.key.length || (a.key < b.key ? -1 : 1))
    .flatMap((item) => units.read(item)?.value ?? [])
}

/**
 * Returns the needs of one instance, and the largest change that fits one transaction. Throws JGD_CONFLICT for a global
 * or unreadable unit.
 */
function needsAndStepBound(template: string, file: string, instanceCount: number) {
  const parsed = parseUnit(instanceName(template, 1), file)
  if (!parsed.ok) {
    throw cannotScale(`this node cannot read ${template}`, `check it: jangada verify ${template}`)
  }
  if (parsed.spec.placement.global) throw globalError(template)
  const added = Math.min(changesMax, Math.ceil(newFilesCharactersMax / file.length))
  const reason = 'one transaction cannot change more instances'
  const stepBound: Bound = { min: instanceCount - changesMax, max: instanceCount + added, reason }
  return { needs: parsed.spec.needs, stepBound }
}

const globalError = (template: string): JangadaError =>
  cannotScale(`${template} is global: it runs once on every machine`, 'make it replicated first')

function findStopped(instances: readonly UnitRecord[]): string | undefined {
  const stopped = instances.find(({ desired }) => desired !== 'launched')
  return stopped && `${stopped.name} is stopped. Next: start it, or destroy it`
}

const keepLastLoadedBound: Bound = {
  min: 1,
  reason: 'the last instance stays until the unloaded ones are destroyed',
}

function templateTarget(
  context: StoreContext,
  template: Stored<UnitRecord>,
  existing: readonly UnitRecord[],
): ScaleTarget {
  const { name, file } = template.value
  // An instance is unloaded if its desired state is `inactive`. The autoscaler ignores unloaded instances, but does not
  // reuse their numbers. The autoscaler pauses if all instances are unloaded. To avoid pausing itself, it keeps the
  // last loaded instance while unloaded instances exist.
  const loaded = existing.filter(({ desired }) => desired !== 'inactive')
  const counted = loaded.length > 0 ? loaded : existing
  const { needs, stepBound } = needsAndStepBound(name, file, counted.length)
  const source = sourceOfTemplate(template.value)
  const decideCreation = (permissions: Permissions, instance: string) => {
    const mayUseHostUnits = permissions.mayUseHostUnits && template.value.mayRunOnHost === true
    const narrowed = { ...permissions, mayUseHostUnits }
    return decideNew(context, narrowed, requireName(instance), undefined, source, 'launched')
  }
  return {
    file,
    needs,
    instances: counted.map((record) => record.name),
    whyPaused: findStopped(counted),
    bounds:
      loaded.length > 0 && loaded.length < existing.length
        ? [stepBound, keepLastLoadedBound]
        : [stepBound],
    requireMayScale: async (permissions) =>
      void (await decideCreation(permissions, instanceName(name, 1))),
    async decideCount(permissions, count) {
      const removed = counted.slice(count).map((each) => each.name)
      const taken = new Set(existing.map((each) => each.name))
      const created = freeNames(name, taken, count - counted.length)
      const slices = new TimeSlices(context.clock)
      const decisions: Decision<unknown>[] = []
      for (const each of removed) {
        decisions.push(await decideDestroy(context, permissions, requireName(each)))
      }
      for (const each of created) {
        decisions.push(await decideCreation(permissions, each))
        if (slices.isSliceOver) await slices.yieldToEventLoop()
      }
      return {
        value: [...removed, ...created],
        compare: [unchanged(template.key, template), ...decisions.flatMap((each) => each.compare)],
        then: decisions.flatMap(({ then }) => then).filter((write) => !isEvent(write)),
      }
    },
  }
}

/** Returns the instance names for the `count` lowest free numbers. */
function freeNames(template: string, taken: ReadonlySet<string>, count: number): readonly string[] {
  const free: string[] = []
  for (let number = 1; free.length < count; number += 1) {
    if (!taken.has(instanceName(template, number))) free.push(instanceName(template, number))
  }
  return free
}

interface FoundService {
  readonly revision: Stored<ProjectRevisionRecord>
  readonly service: ServiceRecord
}

/** Project and service names may contain `-`, so any `-` in the template name may separate project from service. */
async function findService(
  { store }: StoreContext,
  template: string,
): Promise<FoundService | undefined> {
  for (const { index } of template.matchAll(/(?<!^)-/g)) {
    const project = template.slice(0, index)
    const current = (await readLocalRecord(store, projects, project))?.value.revisions.at(-1)
    const revision =
      current && (await readLocalRecord(store, projectRevisions, project, String(current.number)))
    const service = revision?.value.services.find(
      ({ name }) => templateOfService(project, name) === template,
    )
    if (revision !== undefined && service !== undefined) return { revision, service }
  }
  return undefined
}

function serviceTarget(
  context: StoreContext,
  { revision, service }: FoundService,
  existing: readonly UnitRecord[],
): ScaleTarget {
  const { project, services, paused } = revision.value
  const { file, replicas, canary } = service
  const template = templateOfService(project, service.name)
  if (replicas === 'global') throw globalError(template)
  if (isLimitedToOneReplica(service)) {
    throw cannotScale(
      `the containers of ${service.name} run on one machine, and cannot publish the same port`,
      'spread the project first: jangada compose up --spread',
    )
  }
  const { needs, stepBound } = needsAndStepBound(template, canary?.otherFile ?? file, replicas)
  const instances = unitsOfService(project, service)
  const allUnits = services.flatMap((each) => unitsOfService(project, each)).length
  const bounds: Bound[] = [
    stepBound,
    {
      max: replicas + projectUnitsMax - allUnits,
      reason: `a project has at most ${projectUnitsMax} containers`,
    },
    {
      min: Math.min(replicas, canary === undefined ? 0 : canary.replicas + 1),
      reason: 'one container of the old version stays beside the canaries',
    },
  ]
  return {
    file,
    needs,
    instances,
    whyPaused: paused?.includes(service.name)
      ? `the service is stopped. Next: jangada compose start ${service.name}`
      : findStopped(existing.filter(({ name }) => instances.includes(name))),
    bounds,
    async requireMayScale(permissions) {
      requireUnlimited(permissions, project)
      const first = requireName(instanceName(template, 1))
      const source = { text: file, fileName: template }
      await decideNew(context, permissions, first, undefined, source, 'launched')
    },
    async decideCount(permissions, count) {
      requireUnlimited(permissions, project)
      return decideReplicas({ ...context, permissions }, revision, service, count)
    },
  }
}

/** Rejects with JGD_FORBIDDEN if `name` is a service of a project, and the caller is not allowed to scale projects. */
export async function requireProjectAccess(
  context: StoreContext,
  permissions: Permissions,
  name: string,
): Promise<void> {
  const found = await findService(context, name)
  if (found !== undefined) requireUnlimited(permissions, found.revision.value.project)
}

/** Refuses tokens that are limited to some units or machines, as the project routes do. */
function requireUnlimited({ limits }: Permissions, project: string): void {
  if (limits === undefined) return
  throw new JangadaError('JGD_FORBIDDEN', `a limited token may not scale the project ${project}`, {
    hint: 'use a token that was created without --units and --machines',
  })
}

/**
 * The targets for CPU and memory, in processors and bytes. Throws JGD_CONFLICT for a percentage of a resource that the
 * unit does not reserve.
 */
export function usageGoals(
  autoscaler: Pick<AutoscalerRecord, 'name' | 'cpu' | 'memory'>,
  { nanoCpus, memoryBytes }: Needs,
): readonly UsageGoal[] {
  const reservations = [
    { metric: 'cpu', reserved: nanoCpus / 1e9, key: 'Cpus=', example: '0.5' },
    { metric: 'memory', reserved: memoryBytes, key: 'Memory=', example: '512M' },
  ] as const
  return reservations.flatMap(({ metric, reserved, key, example }) => {
    const { value, unit } = autoscaler[metric] ?? {}
    if (value === undefined) return []
    if (unit === 'absolute') return { metric, target: value, assumed: value }
    if (reserved === 0) {
      throw cannotScale(
        `${autoscaler.name} reserves no ${metric}, so a percentage cannot be used`,
        `give an amount, such as --${metric} ${example}, or reserve some with ${key} in [X-Fleet] or deploy.resources`,
      )
    }
    const target = (reserved * value) / 100
    return { metric, target, assumed: Math.max(reserved, target) }
  })
}
