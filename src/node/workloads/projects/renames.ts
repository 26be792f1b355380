/** Protects the data of a service or a project that a deployment renames. To the cluster, the new name is a new service. */
import { sameJson } from '../../../base/encoding/same-json.ts'
import { JangadaError } from '../../../base/errors.ts'
import { externalVolumeLabel } from '../../../base/units/container-spec.ts'
import { firstUnitOf, serviceNameOf } from '../../../base/units/projects.ts'
import {
  describeData,
  hostPathsVolumeOf,
  isHostPathsVolume,
} from '../../../base/units/resources.ts'
import { replicaNames, serviceOf } from '../../../base/units/services.ts'
import { volumes } from '../../../core/records/keyspace.ts'
import type { DeployedService } from '../../../core/records/schemas/project.ts'
import { parseContainerUnit } from '../../../core/units/container-unit.ts'
import { tiedPathsOf } from '../../../core/units/sections/host-paths.ts'
import type { ContainerUnitSpec } from '../../../core/units/types.ts'
import { writtenPathsOf, writtenVolumesOf } from '../../../core/units/written-data.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { type StoreContext, timeSlicedReader } from '../../cluster-state/record-access.ts'
import type { Restoration } from '../history.ts'
import type { Permissions } from '../permissions.ts'
import type { DeploymentWarning } from '../types.ts'
import { readOtherProjects, type ServiceFile } from './deployed-files.ts'
import { readSpecs } from './project-state.ts'
import type { Writes } from './schedules.ts'

/** The host paths that the unit writes to, unless its file says that they are shared. */
const ownPathsOf = (spec: ContainerUnitSpec) => tiedPathsOf(writtenPathsOf(spec), spec)

const ownDataOf = (spec: ContainerUnitSpec) => [...writtenVolumesOf(spec), ...ownPathsOf(spec)]

/** What else decides on which machine the unit runs. */
const tiesOf = ({ placement, needs }: ContainerUnitSpec) => ({
  machineId: placement.machineId,
  metadata: placement.metadata,
  excluded: [placement.excludedMachineIds, placement.excludedMetadata],
  volumes: needs.volumes?.filter((name) => !isHostPathsVolume(name)),
})

/** With other ties, the old machine may be the wrong one, and the unit could run nowhere. */
const isSuccessor = (spec: ContainerUnitSpec, old: ContainerUnitSpec): boolean =>
  ownPathsOf(spec).some((path) => ownPathsOf(old).includes(path)) &&
  sameJson(tiesOf(spec), tiesOf(old))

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
    if (!parsed.ok) continue
    const own = records.filter(
      ({ value: { name } }) =>
        isHostPathsVolume(name) &&
        serviceOf(name) === hostPathsVolumeOf(serviceNameOf(project, old)),
    )
    for (const { service, spec } of heirs) {
      if (!isSuccessor(spec, parsed.spec)) continue
      const rename = (name: string): string =>
        `${project}-${service.name}${name.slice(name.indexOf('@'))}`
      const replicas = new Set(replicaNames(serviceOf(spec.name), service.replicas))
      for (const { value } of own) {
        const name = rename(value.name)
        const unit = name.slice(0, name.lastIndexOf(':'))
        if (tiedUnits.has(name) || !replicas.has(unit)) continue
        tiedUnits.add(name)
        then.push(volumes.put({ ...value, name, unit }, value.machine, name))
      }
    }
  }
  return { compare: [], then }
}

/**
 * A second project from the same file would run each service twice on data with a fixed name. Rejects with JGD_CONFLICT for
 * a volume that both projects declare as their own. An external volume or a host path may be shared on purpose, so it gets a
 * warning. So does a rollback, whose file nobody can correct.
 */
export async function checkSecondWriters(
  context: StoreContext & { readonly permissions: Permissions },
  { project, restores }: { readonly project: string; readonly restores?: Restoration },
  added: readonly ServiceFile[],
): Promise<readonly DeploymentWarning[]> {
  const writers = added.filter(({ spec }) => ownDataOf(spec).length > 0)
  if (writers.length === 0) return []
  const warnings: DeploymentWarning[] = []
  for (const other of await readOtherProjects(context, project)) {
    const isNamed = context.permissions.limits === undefined
    const owner = isNamed ? `the project ${other.name}` : 'another project'
    const rename = `Only if this project replaces that one: jangada compose -p ${isNamed ? other.name : 'OLD'} down`
    for (const { service, spec } of writers) {
      const twin = other.files.find((each) => each.service.name === service.name)
      if (twin === undefined) continue
      const theirs = ownDataOf(twin.spec)
      const common = ownDataOf(spec).filter((each) => theirs.includes(each))
      const isExternal = (volume: string): boolean =>
        [service, twin.service].some(({ file }) => file.includes(`${externalVolumeLabel(volume)}=`))
      const own = writtenVolumesOf(spec).find((each) => common.includes(each) && !isExternal(each))
      const data = own ?? common[0]
      if (data === undefined) continue
      const reason = `the service ${service.name} of ${owner} writes to ${describeData(data)} too`
      if (own !== undefined && restores === undefined) {
        throw new JangadaError('JGD_CONFLICT', reason, {
          hint: `give the volume another name, or "external: true" if both should write to it. ${rename}`,
        })
      }
      warnings.push({
        service: service.name,
        file: spec.name,
        line: 0,
        reason: `${reason}. If they should not share it, give each its own. ${rename}`,
      })
    }
  }
  return warnings
}
