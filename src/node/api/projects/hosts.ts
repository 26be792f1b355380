import { urlOfHost } from '../../../base/network/proxy.ts'
import { proxySettingsOf } from '../../../core/records/settings.ts'
import { readCertificateStates } from '../../certificates/states.ts'
import type { ClusterRecords } from '../../cluster-state/cluster-records.ts'
import type { UnitFile } from '../../cluster-state/unit-files.ts'
import type { ApiContext } from '../context.ts'
import type { ProjectRow } from './response-schemas.ts'

type Hosts = Pick<ProjectRow['services'][number], 'hosts'>

/** Where the services of a project answer. `files` has the file of one unit for each service. The result has the same keys. */
export async function readHosts(
  context: ApiContext,
  records: ClusterRecords,
  files: ReadonlyMap<string, UnitFile>,
): Promise<ReadonlyMap<string, Hosts>> {
  const namesOf = ({ overlay }: UnitFile) => overlay?.hosts?.map(({ host }) => host) ?? []
  const states = await readCertificateStates(context, [...files.values()].flatMap(namesOf))
  const { ports } = proxySettingsOf(records.settings)
  return new Map(
    [...files].map(([service, file]) => {
      const hosts = (file.overlay?.hosts ?? []).flatMap(({ host, path = '' }) => {
        const certificate = states.get(host)
        return certificate ? { url: urlOfHost(host, ports) + path, certificate } : []
      })
      return [service, hosts.length > 0 ? { hosts } : {}]
    }),
  )
}
