/** Parses the unit files of a deployment: each once, in time slices, and within the limits for one request. */
import { firstUnitOf, requireUnitCount } from '../../../base/units/projects.ts'
import { projects } from '../../../core/records/keyspace.ts'
import { parseContainerUnit } from '../../../core/units/container-unit.ts'
import type { ParsedFile } from '../../../core/units/privileged-settings.ts'
import type { ContainerUnitSpec } from '../../../core/units/types.ts'
import type { Clock } from '../../../ports/clock.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import { JangadaError } from '../../../base/errors.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import type { StoreContext } from '../../cluster-state/record-access.ts'
import { describeHostUnit } from '../permissions.ts'
import { parseNewFile } from '../units/decisions.ts'
import { RequestBudget } from '../units/request-budget.ts'
import type { ServiceSpec } from '../types.ts'
import { readSpecs } from './project-state.ts'

/** One version of a service (a service with canaries has two), parsed under the name of its first unit. */
export interface ServiceFile extends ParsedFile {
  readonly service: ServiceSpec
  readonly spec: ContainerUnitSpec
}

/** Returns a service for each of its unit files. A service with canaries has two. */
export const versionsOf = ({ canary, ...service }: ServiceSpec): readonly ServiceSpec[] =>
  canary === undefined ? [service] : [service, { ...service, file: canary.otherFile }]

export interface OtherProject {
  readonly name: string
  /** The files of its current services, except those that this node cannot read. */
  readonly files: readonly (ServiceFile & { readonly isUnprivileged: boolean })[]
}

/** All projects but `project`. */
export async function readOtherProjects(
  { store, clock }: StoreContext,
  project: string,
): Promise<readonly OtherProject[]> {
  const slices = new TimeSlices(clock)
  const others: OtherProject[] = []
  for (const { value } of await listRecords(store, projects, 'local')) {
    if (value.name === project) continue
    const deployed = value.history.at(-1)?.services ?? []
    const files: OtherProject['files'][number][] = []
    for (const service of (await readSpecs(store, value.name, deployed)).flatMap(versionsOf)) {
      const parsed = parseContainerUnit(firstUnitOf(value.name, service), service.file)
      const { target, canary } = deployed.find(({ name }) => name === service.name) ?? {}
      const isUnprivileged = (target?.isUnprivileged ?? canary?.other.isUnprivileged) === true
      if (parsed.ok)
        files.push({ service, spec: parsed.spec, options: parsed.options, isUnprivileged })
      if (slices.isSliceOver) await slices.yieldToEventLoop()
    }
    others.push({ name: value.name, files })
  }
  return others
}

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
