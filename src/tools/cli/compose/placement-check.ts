/**
 * Before `compose up` deploys, it requests a dry-run placement plan from the cluster. It refuses the deployment if a
 * running container would be left without a machine. It also checks groups (units that share a machine). If a new unit
 * file rules out a group's machine, the group moves at once, outside the order of the rolling update. That causes a
 * warning, or an error if several containers of a service move and none stays.
 */
import { JangadaError } from '../../../base/errors.ts'
import { filesOfService, unitsOfService } from '../../../base/units/projects.ts'
import type { ProjectPlan } from '../../../core/compose/plan.ts'
import type { ServiceRecord } from '../../../node/api/projects/response-schemas.ts'
import type { PlanRow } from '../../../node/api/response-schemas.ts'
import type { NodeClient } from '../node-client.ts'
import { containerName } from './ps.ts'

interface Change {
  readonly before: readonly ServiceRecord[]
  readonly after: readonly ServiceRecord[]
  /** The units that run now. */
  readonly running: ReadonlySet<string>
}

/** Resolves with warnings. Rejects with JGD_CONFLICT. */
export async function checkPlacement(
  node: NodeClient,
  { name: project, services, isSpread }: ProjectPlan,
  { before, after, running }: Change,
): Promise<readonly string[]> {
  const [oldFiles, newFiles] = [filesByUnit(project, before), filesByUnit(project, after)]
  // Skip the check if the deployment removes units. A dry-run plan cannot remove units, so it would not see the ports
  // and memory that they free.
  if (!new Set(oldFiles.keys()).isSubsetOf(newFiles)) return []
  const units = [...newFiles]
    .filter(([name, file]) => oldFiles.has(name) && file !== oldFiles.get(name))
    .map(([name, file]) => ({ name, file }))
  if (!units.some(({ name }) => running.has(name))) return []
  const { rows } = await node.planUnits({ units, replace: true })
  return services.flatMap(({ name, update, group }) => {
    const replicas = before.find((each) => each.name === name)?.replicas ?? 0
    const own = unitsOfService(project, { name, replicas }).filter((unit) => running.has(unit))
    const rowsWith = (change: PlanRow['change']): readonly PlanRow[] =>
      rows.filter((row) => row.change === change && own.includes(row.unit))
    // Only a unit that both stops and waits has no machine. A unit that cannot leave a draining machine also waits, but
    // it keeps running.
    const stopped = new Set(rowsWith('stop').map(({ unit }) => unit))
    const waiting = rowsWith('wait').find(({ unit }) => stopped.has(unit))
    if (waiting !== undefined) throw noMachineError(project, name, waiting)
    const movesOneByOne = isSpread && group === undefined
    const moves =
      update === undefined || movesOneByOne
        ? []
        : rowsWith('move').filter(({ unit }) => newFiles.get(unit) !== oldFiles.get(unit))
    if (moves.length > 1 && moves.length === own.length) throw allMoveError(name)
    return moves.map(
      ({ unit, reason }) =>
        `warning: ${containerName(project, unit)} must move to another machine, so it stops before its replacement runs: ${reason}`,
    )
  })
}

const filesByUnit = (
  project: string,
  services: readonly ServiceRecord[],
): ReadonlyMap<string, string> =>
  new Map(services.flatMap((service) => [...filesOfService(project, service)]))

const noMachineError = (
  project: string,
  service: string,
  { unit, reason }: PlanRow,
): JangadaError =>
  new JangadaError(
    'JGD_CONFLICT',
    `no machine could run ${containerName(project, unit)} after the update: ${reason}`,
    {
      hint: `correct the file; or to deploy it anyway, first run: jangada compose stop ${service}`,
    },
  )

const allMoveError = (service: string): JangadaError =>
  new JangadaError(
    'JGD_CONFLICT',
    `all containers of ${service} must move to other machines, and would stop at the same time`,
    {
      hint: `first run: jangada compose stop ${service}`,
    },
  )
