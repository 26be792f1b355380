/** Refuses or warns about a deployment that would stop healthy containers before their turn in a rolling update. */
import { filesOfService } from '../../../base/units/projects.ts'
import { projectRevisions, units } from '../../../core/records/keyspace.ts'
import type { ServiceRecord } from '../../../core/records/schemas/project.ts'
import type { UnitRecord } from '../../../core/records/schemas/unit.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import { readLocalRecord } from '../../cluster-state/record-access.ts'
import type { StoreContext } from '../context.ts'
import type { Permissions } from '../permissions.ts'
import { findUpdateProblems, mayInterrupt, updateRefusal } from '../units/update-check.ts'
import type { DeployedUnit, DeploymentWarning } from './response-schemas.ts'

/** The fields of a `Deployment` that the check needs. */
interface Request {
  readonly project: string
  readonly services: readonly ServiceRecord[]
  readonly start: readonly string[]
  readonly basedOn: number
  readonly rollbackCause?: string
}

/**
 * Resolves with the warnings, and rejects with JGD_CONFLICT. An automatic rollback gets only warnings: a refusal would
 * leave the failed revision in place.
 */
export async function checkInterruptions(
  context: StoreContext & { readonly permissions: Permissions },
  { project, services, start, basedOn, rollbackCause }: Request,
  deployed: readonly DeployedUnit[],
): Promise<DeploymentWarning[]> {
  if (!deployed.some(({ change }) => change === 'replaced')) return []
  const { store, permissions } = context
  const filesOf = (all: readonly ServiceRecord[]): ReadonlyMap<string, string> =>
    new Map(all.flatMap((service) => [...filesOfService(project, service)]))
  const earlier = await readLocalRecord(store, projectRevisions, project, String(basedOn - 1))
  const [files, earlierFiles] = [filesOf(services), filesOf(earlier?.value.services ?? [])]
  const unitsByService = new Map(services.map(({ name }) => [name, [] as UnitRecord[]]))
  const slices = new TimeSlices(context.clock)
  let needsCheck = false
  for (const { name, service, hash, change } of deployed) {
    const file = files.get(name)
    if (file === undefined) continue
    const found = (await readLocalRecord(store, units, name))?.value
    const desired = start.includes(service) ? 'launched' : (found?.desired ?? 'launched')
    const record = { v: 1, name, file, hash, desired, submittedMs: 0 } as const
    const isKept = found !== undefined && change !== 'replaced'
    const next = isKept ? { ...found, desired } : record
    unitsByService.get(service)?.push(next)
    // A unit that joins a group can move the group, for example to the machine that has the unit's volume.
    needsCheck ||= found?.desired !== desired || mayInterrupt(found, next, earlierFiles.get(name))
    if (slices.isSliceOver) await slices.yieldToEventLoop()
  }
  if (!needsCheck) return []
  const problems = await findUpdateProblems(context, permissions, {
    services: unitsByService,
    removed: new Set(deployed.flatMap(({ name, change }) => (change === 'removed' ? name : []))),
    earlierFiles,
  })
  const refused = problems.filter(({ isRefused }) => isRefused)
  if (refused[0] !== undefined && rollbackCause === undefined) {
    const names = refused.map(({ service }) => service).join(' ')
    throw updateRefusal(refused[0], `jangada compose stop ${names}`)
  }
  return problems.map(({ isRefused: _isRefused, ...warning }) => warning)
}
