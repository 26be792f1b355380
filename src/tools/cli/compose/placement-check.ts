/**
 * `up` asks for a plan first. It refuses a deployment after which no machine could run a container that runs now. It also
 * guards groups: they leave a machine immediately if a new file does not let them stay, without waiting for their turn.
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
  // A plan cannot remove units, so it would miss the ports and the memory that they leave to others.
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
    // A unit that cannot leave a draining machine waits too, but it keeps running.
    const stopped = new Set(rowsWith('stop').map(({ unit }) => unit))
    const waiting = rowsWith('wait').find(({ unit }) => stopped.has(unit))
    if (waiting !== undefined) throw noMachineError(project, name, waiting)
    const movesInTurn = isSpread && group === undefined
    const moves =
      update === undefined || movesInTurn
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
