/** The target of an autoscaler: a service of a Compose project, or a unit template. */
import { sumOf } from '../../base/collections/sum.ts'
import { JangadaError } from '../../base/errors.ts'
import { projectUnitsMax, serviceNameOf } from '../../base/units/projects.ts'
import type { Needs } from '../../base/units/resources.ts'
import type { UsageGoal } from '../../core/autoscale/formula.ts'
import type { Bound } from '../../core/autoscale/scaler.ts'
import { isLimitedToOneReplica } from '../../core/compose/replicas.ts'
import type { AutoscalerRecord } from '../../core/records/schemas/autoscale.ts'
import { services, serviceStatuses } from '../../core/records/keyspace.ts'
import type { CountedService } from '../../core/records/schemas/service.ts'
import { byInstance, replicaNames } from '../../base/units/services.ts'
import { type Stored } from '../../core/records/record.ts'
import type { UnitRecord } from '../../core/records/schemas/unit.ts'
import { isEvent } from '../../core/records/worker-access.ts'
import { parseUnit } from '../../core/units/unit.ts'
import { TimeSlices } from '../../ports/time-slices.ts'
import {
  type Decision,
  readLocalRecord,
  unchanged,
  type StoreContext,
  timeSlicedReader,
} from '../cluster-state/record-access.ts'
import { unitFileOf } from '../cluster-state/unit-files.ts'
import { checkUnits } from './projects/deployment.ts'
import { readProject, readSpecs } from './projects/project-state.ts'
import type { Permissions } from './permissions.ts'
import { decideDestroy, decideNew, requireName, sourceOfTemplate } from './units/decisions.ts'
import { listUnits, readUnit } from '../cluster-state/units.ts'

/** Keeps a round of a template within one transaction, which has two operations for each changed instance. */
const changesMax = 200

export interface ScaleTarget {
  /** The unit file of the template or the service. */
  readonly file: string
  /** The resources that an instance with this file reserves. */
  readonly needs: Needs
  readonly hasHostName: boolean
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
  const template = await readUnit(context.store, name)
  const status = (await readLocalRecord(context.store, serviceStatuses, name))?.value
  const hasFailed = status?.phase === 'paused' && status.waitsFor?.kind === 'failure'
  if (template !== undefined) return templateTarget(context, template, existing, hasFailed)
  throw new JangadaError('JGD_NOT_FOUND', `there is no template or service ${name}`, {
    hint: `submit the template first, with "jangada submit ${name}", or deploy the project`,
  })
}

/** Leaves out instances such as `web@blue.service` and `web@01.service`. */
async function readNumberedInstances(context: StoreContext, template: string) {
  return (await listUnits(timeSlicedReader(context), { service: template }))
    .map(({ value }) => value)
    .filter(({ name }) => /@[1-9]\d*\.service$/.test(name))
    .toSorted((a, b) => byInstance(a.name, b.name))
}

/** What the file says about one instance. Throws JGD_CONFLICT for a global or unreadable unit. */
function readFile(template: string, file: string): Pick<ScaleTarget, 'needs' | 'hasHostName'> {
  const parsed = parseUnit(instanceName(template, 1), file)
  if (!parsed.ok) {
    throw cannotScale(
      `this node cannot read ${template}`,
      `check it: jangada unit verify ${template}`,
    )
  }
  if (parsed.spec.placement.global) throw globalError(template)
  const { spec } = parsed
  const hosts = spec.runsAs === 'container' ? spec.overlay?.hosts : undefined
  return { needs: spec.needs, hasHostName: (hosts ?? []).length > 0 }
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

/** `hasFailed`: an update has paused at a failure. New instances would get its file. */
function templateTarget(
  context: StoreContext,
  template: Stored<UnitRecord>,
  existing: readonly UnitRecord[],
  hasFailed: boolean,
): ScaleTarget {
  const { name, file } = template.value
  // An instance is unloaded if its desired state is `inactive`. The autoscaler ignores unloaded instances, but does not
  // reuse their numbers. The autoscaler pauses if all instances are unloaded. To avoid pausing itself, it keeps the
  // last loaded instance while unloaded instances exist.
  const loaded = existing.filter(({ desired }) => desired !== 'inactive')
  const counted = loaded.length > 0 ? loaded : existing
  const { needs, hasHostName } = readFile(name, file)
  const reason = 'one transaction cannot change more instances'
  const stepBound = { min: counted.length - changesMax, max: counted.length + changesMax, reason }
  const source = sourceOfTemplate(template.value)
  const decideCreation = (permissions: Permissions, instance: string) => {
    const mayUseHostUnits = permissions.mayUseHostUnits && template.value.mayRunOnHost === true
    const narrowed = { ...permissions, mayUseHostUnits }
    return decideNew(context, narrowed, requireName(instance), undefined, source, 'launched')
  }
  return {
    file,
    needs,
    hasHostName,
    instances: counted.map((record) => record.name),
    whyPaused: findStopped(counted),
    bounds: [
      stepBound,
      ...(loaded.length > 0 && loaded.length < existing.length ? [keepLastLoadedBound] : []),
      ...(hasFailed ? [{ max: counted.length, reason: 'an update has paused at a failure' }] : []),
    ],
    requireMayScale: async (permissions) => {
      await decideCreation(permissions, instanceName(name, 1))
    },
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
      // Each new instance claims the same host names.
      const writes = decisions.flatMap(({ then }) => then).filter((write) => !isEvent(write))
      const byKey = new Map(writes.map((each) => [each.kind === 'range' ? each : each.key, each]))
      return {
        value: [...removed, ...created],
        compare: [unchanged(template.key, template), ...decisions.flatMap((each) => each.compare)],
        then: [...byKey.values()],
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

/** The service of a project with this template name. The name of a global service lacks the `@`. */
async function findService(
  { store }: StoreContext,
  template: string,
): Promise<Stored<CountedService> | undefined> {
  for (const name of [template, template.replace('@', '')]) {
    const found = await readLocalRecord(store, services, name)
    if (found?.value.kind === 'counted' && found.value.desired !== 'removed')
      return { ...found, value: found.value }
  }
  return undefined
}

async function serviceTarget(
  context: StoreContext,
  found: Stored<CountedService>,
  existing: readonly UnitRecord[],
): Promise<ScaleTarget> {
  const { name, project, replicas, canary, desired } = found.value
  if (replicas === 'global') throw globalError(name.replace('.service', '@.service'))
  const { deployed } = await readProject(context.store, project)
  const own = deployed.filter((each) => serviceNameOf(project, each) === name)
  const [spec] = await readSpecs(context.store, project, own)
  if (spec === undefined) throw cannotScale(`${name} is being removed`, 'deploy it again')
  if (isLimitedToOneReplica(spec)) {
    throw cannotScale(
      `the containers of ${spec.name} run on one machine, and cannot publish the same port`,
      'spread the project first: jangada compose up --spread',
    )
  }
  const allUnits = sumOf(deployed, (each) => (each.replicas === 'global' ? 1 : each.replicas))
  const instances = replicaNames(name, replicas)
  const check = (permissions: Permissions, record: CountedService, old?: CountedService) => {
    requireUnlimited(permissions, project)
    return checkUnits({ ...context, permissions }, record, old, spec)
  }
  return {
    file: spec.file,
    ...readFile(name, spec.canary?.otherFile ?? spec.file),
    instances,
    whyPaused:
      desired === 'launched'
        ? findStopped(existing.slice(0, replicas))
        : `the service is stopped. Next: jangada compose start ${spec.name}`,
    bounds: [
      {
        max: replicas + projectUnitsMax - allUnits,
        reason: `a project has at most ${projectUnitsMax} containers`,
      },
      {
        min: Math.min(replicas, canary === undefined ? 0 : canary.replicas + 1),
        reason: 'one container of the old version stays beside the canaries',
      },
    ],
    requireMayScale: async (permissions) => check(permissions, { ...found.value, replicas: 1 }),
    async decideCount(permissions, count) {
      const record = { ...found.value, replicas: count }
      await check(permissions, record, found.value)
      const value = replicaNames(name, Math.max(count, replicas)).slice(Math.min(count, replicas))
      return { value, compare: [unchanged(found.key, found)], then: [services.put(record, name)] }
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
  if (found !== undefined) requireUnlimited(permissions, found.value.project)
}

/** Refuses every limited token, also that of the project. */
function requireUnlimited({ limits }: Permissions, project: string): void {
  if (limits === undefined) return
  throw new JangadaError('JGD_FORBIDDEN', `a limited token may not scale the project ${project}`, {
    hint:
      limits.project === project
        ? 'use "jangada compose scale", or a token that was created without --project'
        : 'use a token that was created without --units, --machines and --project',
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

/** Only the proxies count requests. Without this check, any other service would seem idle, and be scaled down. */
export function requireHostName(name: string, { hasHostName }: ScaleTarget): void {
  if (hasHostName) return
  throw cannotScale(
    `${name} has no host name, so its requests are not counted`,
    'give it one with x-hosts or ServiceHost=, or use another metric',
  )
}
