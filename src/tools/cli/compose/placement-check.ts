/**
 * Before `compose up` deploys, it requests a dry-run placement plan from the cluster, and refuses a file that no
 * machine can run. Without this check, the update would start and then pause. The node has its own check for updates
 * that would also stop healthy containers (`core/rollout/interruptions.ts`).
 */
import { JangadaError } from '../../../base/errors.ts'
import { filesOfService, unitsOfService } from '../../../base/units/projects.ts'
import type { ProjectPlan } from '../../../core/compose/plan.ts'
import type { ServiceRecord } from '../../../node/api/projects/response-schemas.ts'
import type { NodeClient } from '../node-client.ts'
import { problemText } from './project.ts'
import { containerName } from './ps.ts'

interface Change {
  readonly before: readonly ServiceRecord[]
  readonly after: readonly ServiceRecord[]
  /** The units that run now. */
  readonly running: ReadonlySet<string>
}

/** Rejects with JGD_CONFLICT. */
export async function checkPlacement(
  node: NodeClient,
  { name: project, services }: ProjectPlan,
  { before, after, running }: Change,
): Promise<void> {
  const [oldFiles, newFiles] = [filesByUnit(project, before), filesByUnit(project, after)]
  // Skip the check if the deployment removes units. A dry-run plan cannot remove units, so it would not see the ports
  // and memory that they free.
  if (!new Set(oldFiles.keys()).isSubsetOf(newFiles)) return
  const units = [...newFiles]
    .filter(([name, file]) => oldFiles.has(name) && file !== oldFiles.get(name))
    .map(([name, file]) => ({ name, file }))
  if (!units.some(({ name }) => running.has(name))) return
  const { rows } = await node.planUnits({ units, replace: true })
  // A unit is left without a machine only if the plan has both a `stop` and a `wait` row for it. A unit that cannot
  // leave a draining machine also has a `wait` row, but keeps running.
  const stopped = new Set(rows.flatMap(({ change, unit }) => (change === 'stop' ? unit : [])))
  for (const { name, at } of services) {
    const replicas = before.find((each) => each.name === name)?.replicas ?? 0
    const own = unitsOfService(project, { name, replicas }).filter((unit) => running.has(unit))
    const waiting = rows.find(
      ({ change, unit }) => change === 'wait' && own.includes(unit) && stopped.has(unit),
    )
    if (waiting === undefined) continue
    const reason = `no machine could run ${containerName(project, waiting.unit)} after the update: ${waiting.reason}`
    throw new JangadaError('JGD_CONFLICT', problemText({ ...at, reason }), {
      hint: `correct the file; or to deploy it anyway, first run: jangada compose stop ${name}`,
    })
  }
}

const filesByUnit = (
  project: string,
  services: readonly ServiceRecord[],
): ReadonlyMap<string, string> =>
  new Map(services.flatMap((service) => [...filesOfService(project, service)]))
