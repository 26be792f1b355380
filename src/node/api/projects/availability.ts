/** Where the services of a project answer, and which of them do not survive the loss of their machine. */
import { urlOfHost } from '../../../base/network/proxy.ts'
import { isHostPathsVolume } from '../../../base/units/resources.ts'
import { volumeSets } from '../../../core/records/keyspace.ts'
import { proxySettingsOf } from '../../../core/records/settings.ts'
import { coversMachine } from '../../../core/trust/token-limits.ts'
import { readCertificateStates } from '../../certificates/states.ts'
import type { ClusterRecords } from '../../cluster-state/cluster-records.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { type UnitFile, unitFileOf } from '../../cluster-state/unit-files.ts'
import type { ApiContext } from '../context.ts'
import type { ProjectRow } from './response-schemas.ts'

type Availability = Pick<ProjectRow['services'][number], 'hosts' | 'tiedBy'>

/**
 * `files` has the file of one unit for each service. The result has the same keys. A `scheduled` service has no unit that
 * could hold its group on a machine.
 */
export async function readAvailability(
  context: ApiContext,
  records: ClusterRecords,
  files: ReadonlyMap<string, UnitFile>,
  scheduled: ReadonlyMap<string, unknown>,
): Promise<ReadonlyMap<string, Availability>> {
  const namesOf = ({ overlay }: UnitFile) => overlay?.hosts?.map(({ host }) => host) ?? []
  const states = await readCertificateStates(context, [...files.values()].flatMap(namesOf))
  const { ports } = proxySettingsOf(records.settings)
  const copied = [...files.values()].filter(({ volumePolicy }) => Number(volumePolicy?.copies) > 1)
  const shared = await readCopiedForOthers(context, records, [...files.values()])
  const ties = new Map(
    [...files].map(([name, file]) => [name, tieOf(file, copied, shared, records)]),
  )
  const holders = [...files.keys()].filter((each) => ties.get(each) && !scheduled.has(each))
  const tiedMemberOf = (group: string | undefined): string | undefined =>
    group && holders.find((each) => files.get(each)?.rules?.group === group)
  return new Map(
    [...files].map(([service, file]) => {
      const hosts = namesOf(file).flatMap((host) => {
        const certificate = states.get(host)
        return certificate ? { url: urlOfHost(host, ports), certificate } : []
      })
      const member = tiedMemberOf(file.rules?.group)
      const tiedBy = ties.get(service) ?? (member && `on one machine with ${member}`)
      return [service, { ...(hosts.length > 0 && { hosts }), ...(tiedBy && { tiedBy }) }]
    }),
  )
}

/** The volumes of other projects and units that have standby copies. */
async function readCopiedForOthers(
  { store }: ApiContext,
  { volumes, units }: ClusterRecords,
  files: readonly UnitFile[],
): Promise<ReadonlySet<string>> {
  const used = new Set(files.flatMap(({ needs }) => needs.volumes ?? []))
  const foreign = volumes.filter(({ name, unit }) => {
    if (!used.has(name)) return false
    const creator = units.get(unit)
    return creator === undefined || unitFileOf(creator).project !== files[0]?.project
  })
  if (foreign.length === 0) return new Set()
  const sets = await listRecords(store, volumeSets, 'local')
  const copied = sets.flatMap(({ value }) => (value.policy.copies > 1 ? value.volumes : []))
  return new Set(foreign.map(({ name }) => name)).intersection(new Set(copied))
}

/** `copied` are the files that ask for standby copies. The other volumes of their groups get copies too. */
function tieOf(
  { needs: { volumes = [] }, rules }: UnitFile,
  copied: readonly UnitFile[],
  shared: ReadonlySet<string>,
  { machines }: ClusterRecords,
): string | undefined {
  if (rules === undefined || rules.global) return undefined
  if (volumes.some(isHostPathsVolume)) return 'the data in a host path is on one machine'
  const copies = ({ needs, rules: other }: UnitFile): boolean =>
    other?.group === (rules.group ?? '') || volumes.some((each) => needs.volumes?.includes(each))
  if (volumes.length > 0 && !copied.some(copies) && !volumes.some((each) => shared.has(each)))
    return `the volume ${volumes[0]} has no standby copy (see x-copies)`
  const allowed = machines
    .values()
    .filter((each) => each.status !== 'left')
    .filter(({ metadata }) => coversMachine({ machines: rules.metadata }, metadata))
  const hasLabels = Object.keys(rules.metadata).length > 0
  return rules.machineId !== undefined || (hasLabels && allowed.take(2).toArray().length === 1)
    ? 'the constraints allow only one machine'
    : undefined
}
