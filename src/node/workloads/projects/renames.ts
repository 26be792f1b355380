/** Protects the data of a service or a project that a deployment renames. To the cluster, the new name is a new service. */
import { firstUnitOf, serviceNameOf } from '../../../base/units/projects.ts'
import { hostPathsVolumeOf, isHostPathsVolume } from '../../../base/units/resources.ts'
import { serviceOf } from '../../../base/units/services.ts'
import { volumes } from '../../../core/records/keyspace.ts'
import type { DeployedService } from '../../../core/records/schemas/project.ts'
import { parseContainerUnit } from '../../../core/units/container-unit.ts'
import { tiedPathsOf } from '../../../core/units/sections/host-paths.ts'
import { writtenPathsOf } from '../../../core/units/written-data.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { type StoreContext, timeSlicedReader } from '../../cluster-state/record-access.ts'
import type { ServiceFile } from './deployed-files.ts'
import { readSpecs } from './project-state.ts'
import type { Writes } from './schedules.ts'

/**
 * Ties each replica of an `added` service to the machine on which the same replica of a `dropped` one has written to its
 * host path. On another machine, it would start with an empty directory.
 */
export async function inheritHostPaths(
  context: StoreContext,
  project: string,
  dropped: readonly DeployedService[],
  added: readonly ServiceFile[],
): Promise<Writes> {
  const heirs = added.filter(({ spec }) => spec.needs.volumes?.some(isHostPathsVolume))
  if (heirs.length === 0 || dropped.length === 0) return { compare: [], then: [] }
  const records = await listRecords(timeSlicedReader(context), volumes, 'local')
  const tiedUnits = new Set(records.map(({ value }) => value.name))
  const then = []
  for (const old of await readSpecs(context.store, project, dropped)) {
    const parsed = parseContainerUnit(firstUnitOf(project, old), old.file)
    const paths = parsed.ok ? tiedPathsOf(writtenPathsOf(parsed.spec), parsed.spec) : []
    const own = records.filter(
      ({ value: { name } }) =>
        isHostPathsVolume(name) &&
        serviceOf(name) === hostPathsVolumeOf(serviceNameOf(project, old)),
    )
    for (const { service, spec } of heirs) {
      if (!tiedPathsOf(writtenPathsOf(spec), spec).some((path) => paths.includes(path))) continue
      const rename = (name: string): string =>
        `${project}-${service.name}${name.slice(name.indexOf('@'))}`
      for (const { value } of own) {
        const name = rename(value.name)
        if (tiedUnits.has(name)) continue
        tiedUnits.add(name)
        const unit = name.slice(0, name.lastIndexOf(':'))
        then.push(volumes.put({ ...value, name, unit }, value.machine, name))
      }
    }
  }
  return { compare: [], then }
}
