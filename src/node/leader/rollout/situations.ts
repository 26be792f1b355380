/** Reads from the cluster's model what `core/rollout` decides from. */
import { byInstance, replicaNames } from '../../../base/units/services.ts'
import type { Rows } from '../../../base/units/unit-table.ts'
import { generationOf } from '../../../core/records/keyspace.ts'
import type { CountedService } from '../../../core/records/schemas/service.ts'
import { mayRun } from '../../../core/rollout/condition.ts'
import type { Sibling } from '../../../core/rollout/dependencies.ts'
import type {
  Copy,
  RolloutRules,
  ServiceSituation,
  UnitSituation,
} from '../../../core/rollout/types.ts'
import type { ClusterModel } from '../../cluster-state/cluster-model.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'
import { type ResponseCollector, unmeasured } from './responses.ts'

export function readSituation(
  model: ClusterModel,
  name: string,
  responses?: ResponseCollector,
): ServiceSituation {
  const stored = model.services.get(name)
  const request = stored?.value.kind === 'counted' ? stored.value.request : 0
  // The files are copied now, because the model may change while a step is paused.
  const files = new Map(
    Array.from(model.revisionsOf(name), (id) => [id, model.revisions.get(name, id)?.value.file]),
  )
  return {
    name,
    status: model.statuses.get(name)?.value,
    unitNames: () => model.unitsOf(name),
    unitOf: (unit) => {
      const record = model.units.get(unit)?.value
      const [machine] = model.machinesOf(unit)
      const isTemplate = unit === name && name.includes('@')
      const counts = record === undefined ? machine !== undefined : record.revision !== undefined
      return counts && !isTemplate ? unitSituationOf(model, unit) : undefined
    },
    record: stored?.value,
    observed: stored?.modRevision ?? 0,
    rulesOf: (unit, id) =>
      rulesOf(unit, id, files.get(id) ?? model.revisions.get(name, id)?.value.file),
    restartVersionOf: (secret) => model.secrets.get(secret)?.value.restartVersion,
    responsesOf: (hash, revision) =>
      responses?.responsesOf(name, revision, `${hash} ${request}`) ?? unmeasured,
  }
}

function rulesOf(name: string, revision: string, file: string | undefined): RolloutRules {
  if (file === undefined) throw new Error(`${name} points to the missing revision ${revision}`)
  return unitFileOf({ name, revision, hash: revision, file }).rollout
}

function unitSituationOf(model: ClusterModel, name: string): UnitSituation {
  const copies: Copy[] = []
  const lostMachines: string[] = []
  for (const machine of model.machinesOf(name)) {
    const placement = model.placements.get(machine, name)
    if (model.machines.get(machine)?.value.status !== 'ready') {
      if (placement !== undefined) lostMachines.push(machine)
      continue
    }
    const reported = model.states.get(machine, name)?.value
    const isCurrent = placement === undefined || reported?.generation === generationOf(placement)
    copies.push({ machine, placement: placement?.value, state: isCurrent ? reported : undefined })
  }
  const { value: record, modRevision } = model.units.get(name) ?? {}
  const isPlaced = copies.some(({ placement }) => placement !== undefined)
  const { volumes = [] } = isPlaced || record?.file === undefined ? {} : unitFileOf(record).needs
  return {
    name,
    lostMachines,
    copies: copies.toSorted((a, b) => byInstance(a.machine, b.machine)),
    record,
    modRevision,
    lockedVolume: volumes.find(model.isLocked),
    crash: model.crashes.get(name)?.value,
  }
}

/** The services of a project, including those that are being removed. */
export const readSiblings = (model: ClusterModel, project: string): readonly Sibling[] =>
  model.services.values
    .filter((each): each is CountedService => each.kind === 'counted' && each.project === project)
    .map(({ name, replicas, target, canary, desired, request }) => {
      const [first = name] = replicaNames(name, replicas === 'global' ? replicas : 1)
      const rules = [target, ...(canary ? [canary.other] : [])].map(({ revision }) =>
        rulesOf(first, revision, model.revisions.get(name, revision)?.value.file),
      )
      const isPending = model.statuses.get(name)?.value.applied !== request
      const runs = (unit: string): boolean => unitSituationOf(model, unit).copies.some(mayRun)
      return {
        name,
        startConditions: rules.flatMap((each) => each.startConditions),
        isStopping: desired !== 'launched' && (isPending || [...model.unitsOf(name)].some(runs)),
        abandonedData: desired === 'removed' ? rules.flatMap((each) => each.writtenData ?? []) : [],
      }
    })

/** The revisions of the service that no unit, service or project points to. */
export function unusedRevisions(
  model: ClusterModel,
  name: string,
  units: Rows<UnitSituation>,
): readonly string[] {
  const unused = new Set(model.revisionsOf(name))
  const keep = (version: { readonly revision?: string } | undefined): void =>
    void unused.delete(version?.revision ?? '')
  const service = model.services.get(name)?.value
  if (service?.kind === 'counted') [service.target, service.canary?.other].forEach(keep)
  if (service?.kind === 'named') service.history.map(({ version }) => version).forEach(keep)
  if (service?.kind === 'named') keep(service.rollback?.to)
  for (const { value } of projectsOf(model, name)) {
    for (const { target, canary } of value.history.flatMap(({ services }) => services))
      [target, canary?.other].forEach(keep)
  }
  for (const [unit] of units.groupedBy(revisionsKeyOf).values())
    versionsOf(unit?.record).forEach(keep)
  // `units` lacks the template, and may be older than the model.
  keep(model.units.get(name)?.value)
  for (const unit of model.unitsOf(name)) {
    if (unused.size === 0) return []
    versionsOf(model.units.get(unit)?.value).forEach(keep)
  }
  return [...unused]
}

const versionsOf = (unit: UnitSituation['record']) => [unit, unit?.next, ...(unit?.behind ?? [])]

const revisionsKeyOf = ({ record }: UnitSituation): string =>
  versionsOf(record)
    .map((each) => each?.revision)
    .join()

/** The projects whose histories may mention the service. The names of projects and services may both contain `-`. */
export const projectsOf = (model: ClusterModel, service: string) =>
  [...service.matchAll(/(?<!^)-/g)].flatMap(
    ({ index }) => model.projects.get(service.slice(0, index)) ?? [],
  )
