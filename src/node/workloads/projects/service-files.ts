/** Parses the unit files of a deployment: each once, in time slices, and within the limits for one request. */
import { firstUnitOf, requireUnitCount } from '../../../base/units/projects.ts'
import type { Clock } from '../../../ports/clock.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import { JangadaError } from '../../../base/errors.ts'
import { describeHostUnit } from '../permissions.ts'
import { parseNewFile } from '../units/decisions.ts'
import { RequestBudget } from '../units/request-budget.ts'
import type { ServiceSpec } from '../types.ts'
import { type ServiceFile, versionsOf } from './deployed-files.ts'

/** Rejects if a file is invalid, and with JGD_TOO_MANY or JGD_TOO_LARGE if the project exceeds a limit. */
export async function parseServiceFiles(
  clock: Clock,
  project: string,
  services: readonly ServiceSpec[],
): Promise<readonly ServiceFile[]> {
  requireUnitCount(services)
  if (new Set(services.map(({ name }) => name)).size < services.length) {
    throw new JangadaError('JGD_BAD_REQUEST', 'two services have the same name')
  }
  const budget = new RequestBudget('project', 'split the project, or use fewer replicas')
  const slices = new TimeSlices(clock)
  const files: ServiceFile[] = []
  for (const service of services.flatMap(versionsOf)) {
    const { file, replicas } = service
    const copies = replicas === 'global' ? 1 : Math.max(1, replicas)
    const unit = firstUnitOf(project, service)
    budget.spendText(file, copies)
    const { spec, options } = parseNewFile(unit, { text: file, fileName: unit })
    if (spec.runsAs !== 'container')
      throw new JangadaError(
        'JGD_BAD_REQUEST',
        `a project has only containers, but ${describeHostUnit(spec, unit)}`,
      )
    budget.spendParsed(spec.needs, spec.placement, copies)
    files.push({ service, spec, options })
    if (slices.isSliceOver) await slices.yieldToEventLoop()
  }
  return files
}
