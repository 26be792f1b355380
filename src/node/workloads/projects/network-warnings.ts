/** Warns about the names and ports of a spread project that may not lead where its author expects. */
import { isIn, parseIpv4 } from '../../../base/network/ipv4.ts'
import {
  floatingAddresses,
  machines,
  networkMembers,
  hosts,
} from '../../../core/records/keyspace.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { type RecordReader, readLocalRecord } from '../../cluster-state/record-access.ts'
import type { DeploymentWarning } from '../types.ts'
import type { ServiceFile } from './deployed-files.ts'
import { statusOf } from '../../../base/machines/status.ts'
import { listNames } from '../../../base/text/text.ts'
import { serviceOf } from '../../../base/units/services.ts'
import { addsProtection, claimOf } from '../../../core/proxy/host-records.ts'

/** The warnings do not name the other project, which the caller may not be allowed to see. */
export async function findNetworkWarnings(
  store: RecordReader,
  project: string,
  files: readonly ServiceFile[],
): Promise<readonly DeploymentWarning[]> {
  const warnings: DeploymentWarning[] = []
  const taken = new Map<string, ReadonlySet<string>>()
  for (const { service, spec } of files) {
    const warn = (reason: string) =>
      warnings.push({ service: service.name, file: spec.name, line: 0, reason })
    for (const { name: network, serviceAliases } of spec.overlay?.networks ?? []) {
      if (!taken.has(network)) taken.set(network, await readNamesOfOthers(store, project, network))
      const name = serviceAliases.find((each) => taken.get(network)?.has(each))
      if (name !== undefined)
        warn(
          `another project has the name ${name} on the network ${network} too. Each project gets its own service. Others must ask for ${project}_${service.name}`,
        )
    }
    for (const address of new Set(spec.overlay?.ports.flatMap((each) => each.hostAddress ?? [])))
      if (!(await isKnownAddress(store, address)))
        warn(
          `no machine is known to have ${address}. The port answers only on machines that have it`,
        )
  }
  return warnings
}

/** A proxy keeps its rules while its machine is cut off. No record says whether a lost machine has run one. */
export async function findRuleWarnings(
  store: RecordReader,
  project: string,
  files: readonly ServiceFile[],
): Promise<readonly DeploymentWarning[]> {
  for (const { service, spec } of files) {
    for (const line of spec.overlay?.hosts ?? []) {
      const stored = await readLocalRecord(store, hosts, line.host)
      const claim = claimOf({ service: serviceOf(spec.name), project }, line)
      if (stored === undefined || !addsProtection(stored.value, claim)) continue
      const lost = (await listRecords(store, machines, 'local')).flatMap(({ value }) =>
        statusOf(value) === 'lost' ? value.name : [],
      )
      if (lost.length === 0) return []
      const reason = `if a proxy still runs on a lost machine (${listNames(lost)}), it serves ${line.host} there with the earlier rules. Bring the machine back, or switch it off`
      return [{ service: service.name, file: spec.name, line: 0, reason }]
    }
  }
  return []
}

async function readNamesOfOthers(store: RecordReader, project: string, network: string) {
  const members = await listRecords(store, networkMembers, 'local', { under: [network] })
  return new Set(
    members.flatMap(({ value }) =>
      value.kind === 'service' && value.project !== project ? value.names : [],
    ),
  )
}

/** `hostAddress` is an address or a subnet. */
async function isKnownAddress(store: RecordReader, hostAddress: string): Promise<boolean> {
  const [first = '', prefixLength = 32] = hostAddress.split('/')
  const records = [
    ...(await listRecords(store, machines, 'local')),
    ...(await listRecords(store, floatingAddresses, 'local')),
  ]
  return ['127.0.0.1', ...records.map(({ value }) => value.address)].some((each) => {
    const address = parseIpv4(first)
    const known = parseIpv4(each)
    return (
      address !== undefined &&
      known !== undefined &&
      isIn({ address, prefixLength: Number(prefixLength) }, known)
    )
  })
}
