/** Reads the files that projects have deployed. A service has its files even while it has no units. */
import { firstUnitOf } from '../../../base/units/projects.ts'
import { projects } from '../../../core/records/keyspace.ts'
import type { DeployedService } from '../../../core/records/schemas/project.ts'
import { parseContainerUnit } from '../../../core/units/container-unit.ts'
import type { ParsedFile } from '../../../core/units/privileged-settings.ts'
import type { ContainerUnitSpec } from '../../../core/units/types.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import type { StoreContext } from '../../cluster-state/record-access.ts'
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

/** The rules for a file follow its submitter, also when an administrator rolls it back. */
export interface DeployedFile extends ServiceFile {
  readonly isUnprivileged: boolean
}

export function toDeployedFile(
  file: ServiceFile,
  deployed: readonly DeployedService[],
): DeployedFile {
  const { target, canary } = deployed.find(({ name }) => name === file.service.name) ?? {}
  const isUnprivileged = (target?.isUnprivileged ?? canary?.other.isUnprivileged) === true
  return { ...file, isUnprivileged }
}

export interface OtherProject {
  readonly name: string
  /** The files of its current services, except those that this node cannot read. */
  readonly files: readonly DeployedFile[]
}

/** All projects but `project`, if one is given. */
export async function readOtherProjects(
  { store, clock }: StoreContext,
  project: string | undefined,
): Promise<readonly OtherProject[]> {
  const slices = new TimeSlices(clock)
  const others: OtherProject[] = []
  for (const { value } of await listRecords(store, projects, 'local')) {
    if (value.name === project) continue
    const deployed = value.history.at(-1)?.services ?? []
    const files: DeployedFile[] = []
    for (const service of (await readSpecs(store, value.name, deployed)).flatMap(versionsOf)) {
      const parsed = parseContainerUnit(firstUnitOf(value.name, service), service.file)
      if (parsed.ok)
        files.push(
          toDeployedFile({ service, spec: parsed.spec, options: parsed.options }, deployed),
        )
      if (slices.isSliceOver) await slices.yieldToEventLoop()
    }
    others.push({ name: value.name, files })
  }
  return others
}
