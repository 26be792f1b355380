/** Protects the data of a service or a project that a deployment renames. To the cluster, the new name is a new service. */
import { JangadaError } from '../../../base/errors.ts'
import { externalVolumeLabel } from '../../../base/units/container-spec.ts'
import { firstUnitOf, serviceNameOf } from '../../../base/units/projects.ts'
import {
  describeData,
  hostPathsVolumeOf,
  isHostPathsVolume,
} from '../../../base/units/resources.ts'
import { serviceOf } from '../../../base/units/services.ts'
import { volumes } from '../../../core/records/keyspace.ts'
import type { DeployedService } from '../../../core/records/schemas/project.ts'
import { parseContainerUnit } from '../../../core/units/container-unit.ts'
import { tiedPathsOf } from '../../../core/units/sections/host-paths.ts'
import {
  writtenDataOf,
  writtenPathsOf,
  writtenVolumesOf,
} from '../../../core/units/written-data.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { type StoreContext, timeSlicedReader } from '../../cluster-state/record-access.ts'
import type { Restoration } from '../history.ts'
import type { Permissions } from '../permissions.ts'
import type { DeploymentWarning } from '../types.ts'
import { readOtherProjects, type ServiceFile } from './deployed-files.ts'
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

/**
 * A second project from the same file would run each service twice on data with a fixed name. Rejects with JGD_CONFLICT for
 * a volume that the project declares as its own. An external volume or a host path may be shared on purpose, so it gets a
 * warning. So does an automatic rollback: a refusal would leave the failed revision in place.
 */
export async function checkSecondWriters(
  context: StoreContext & { readonly permissions: Permissions },
  { project, restores }: { readonly project: string; readonly restores?: Restoration },
  added: readonly ServiceFile[],
): Promise<readonly DeploymentWarning[]> {
  const writers = added.filter(({ spec }) => writtenDataOf(spec).length > 0)
  if (writers.length === 0) return []
  const warnings: DeploymentWarning[] = []
  for (const other of await readOtherProjects(context, project)) {
    const isNamed = context.permissions.limits === undefined
    const owner = isNamed ? `the project ${other.name}` : 'another project'
    const hint = `if you have renamed the project, run "jangada compose -p ${isNamed ? other.name : 'OLD'} down"`
    for (const { service, spec } of writers) {
      const twin = other.files.find((each) => each.service.name === service.name)
      const theirs = twin === undefined ? [] : writtenDataOf(twin.spec)
      const common = writtenDataOf(spec).filter((each) => theirs.includes(each))
      const own = writtenVolumesOf(spec).find(
        (each) => common.includes(each) && !service.file.includes(`${externalVolumeLabel(each)}=`),
      )
      const data = own ?? common[0]
      if (data === undefined) continue
      const reason = `the service ${service.name} of ${owner} writes to ${describeData(data)} too`
      if (own !== undefined && restores?.failure === undefined) {
        throw new JangadaError('JGD_CONFLICT', reason, {
          hint: `${hint} first. Otherwise give the volume another name, or "external: true" if both should write to it`,
        })
      }
      warnings.push({
        service: service.name,
        file: spec.name,
        line: 0,
        reason: `${reason}; ${hint}`,
      })
    }
  }
  return warnings
}
