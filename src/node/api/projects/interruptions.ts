/** Refuses a deployment that would stop healthy containers out of turn, or warns about it. */
import { filesOfService } from '../../../base/units/projects.ts'
import { projectRevisions, units } from '../../../core/records/keyspace.ts'
import type { ServiceRecord } from '../../../core/records/schemas/project.ts'
import type { UnitRecord } from '../../../core/records/schemas/unit.ts'
import { readLocalRecord } from '../../cluster-state/record-access.ts'
import type { StoreContext } from '../context.ts'
import type { Permissions } from '../permissions.ts'
import { findUpdateProblems, updateRefusal } from '../units/update-check.ts'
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
  const files = filesOf(services)
  const unitsByService = new Map(services.map(({ name }) => [name, [] as UnitRecord[]]))
  for (const { name, service, hash, change } of deployed) {
    const file = files.get(name)
    if (file === undefined) continue
    const found = (await readLocalRecord(store, units, name))?.value
    const desired = start.includes(service) ? 'launched' : (found?.desired ?? 'launched')
    const record = { v: 1, name, file, hash, desired, submittedMs: 0 } as const
    const isKept = found !== undefined && change !== 'replaced'
    unitsByService.get(service)?.push(isKept ? { ...found, desired } : record)
  }
  const earlier = await readLocalRecord(store, projectRevisions, project, String(basedOn - 1))
  const problems = await findUpdateProblems(context, permissions, {
    services: unitsByService,
    removed: new Set(deployed.flatMap(({ name, change }) => (change === 'removed' ? name : []))),
    earlierFiles: filesOf(earlier?.value.services ?? []),
  })
  const refused = problems.find(({ isRefused }) => isRefused)
  if (refused !== undefined && rollbackCause === undefined)
    throw updateRefusal(refused, `jangada compose stop ${refused.service}`)
  return problems.map(({ isRefused: _isRefused, ...warning }) => warning)
}
