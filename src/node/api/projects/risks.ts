/** What a deployment should know of `core/what-if`. It reads only records, because each deployment asks. */
import { serviceNameOf } from '../../../base/units/projects.ts'
import { prefixEnd } from '../../../core/records/record.ts'
import { findRisks } from '../../../core/what-if/risks.ts'
import { projects, units } from '../../../core/records/keyspace.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import { readLocalRecord } from '../../cluster-state/record-access.ts'
import { readLossFacts } from '../../what-if/facts.ts'
import type { ApiContext } from '../context.ts'
import { type Permissions, requireAccessToProject } from '../../workloads/permissions.ts'
import type { RisksResponse } from './response-schemas.ts'

/** The facts of a larger cluster would cost more than the deployment. The leader's alert covers it. */
const unitsMax = 2000

export async function readRisks(
  context: ApiContext,
  permissions: Permissions,
  project: string,
): Promise<RisksResponse> {
  requireAccessToProject(permissions, project)
  const { more } = await context.store.range(
    { key: units.prefix, rangeEnd: prefixEnd(units.prefix), limit: unitsMax, keysOnly: true },
    'local',
  )
  if (more) return { risks: [], hidden: 0, isComplete: false }
  const slices = new TimeSlices(context.clock)
  const facts = await readLossFacts(context, slices)
  const record = await readLocalRecord(context.store, projects, project)
  const specs = record?.value.history.at(-1)?.services ?? []
  const names = specs.map((spec) => serviceNameOf(project, spec))
  const { risks, isComplete } = await slices.runToEnd(findRisks(facts, new Set(names)))
  if (permissions.limits === undefined) return { risks, hidden: 0, isComplete }
  // A reason may name the units, volumes and machines of others.
  const own = risks
    .filter(({ isOwn }) => isOwn)
    .map(({ machine: _machine, reason: _reason, ...risk }) => risk)
  return { risks: own, hidden: risks.length - own.length, isComplete }
}
