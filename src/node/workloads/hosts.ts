/**
 * Claims host names in the transaction that stores their file, so that each name has one owner. The leader releases
 * them (`node/leader/proxy.ts`). Also keeps the proxy's ports and those of other units apart.
 */
import { JangadaError } from '../../base/errors.ts'
import { type PortRange, rangeOfPort, shadowingPorts } from '../../base/network/port-ranges.ts'
import { type HostOwner, isOwnedBy, isProxyUnit } from '../../base/network/proxy.ts'
import { nameInProject } from '../../base/units/projects.ts'
import { serviceOf } from '../../base/units/services.ts'
import { clusterSettings, hostClaims, hosts, services } from '../../core/records/keyspace.ts'
import type { ClusterSettingsRecord } from '../../core/records/schemas/cluster.ts'
import type { HostRecord } from '../../core/records/schemas/certificate.ts'
import { proxySettingsOf } from '../../core/records/settings.ts'
import type { Compare, Operation, Transaction } from '../../core/store/types.ts'
import { readClusterWithFiles } from '../cluster-state/cluster-records.ts'
import { listRecords } from '../cluster-state/follow.ts'
import {
  readLocalRecord,
  type StoreContext,
  timeSlicedReader,
  unchanged,
} from '../cluster-state/record-access.ts'
import { type UnitFile, unitFileOf } from '../cluster-state/unit-files.ts'
import { withAllFiles } from '../cluster-state/units.ts'
import { allowsUnit } from '../../core/trust/token-limits.ts'
import type { Permissions } from './permissions.ts'
import { readOtherProjects } from './projects/deployed-files.ts'
import { hostPortsOf } from '../../core/units/limits/uses.ts'
import type { UnitSpec } from '../../core/units/types.ts'
import {
  claimOf,
  deploymentsPerRecordMax,
  findRival,
  hasRoomForRoutes,
  isWildcardClaim,
  routesIn,
  withRoutes,
} from '../../core/proxy/host-records.ts'

/** Each proxy reads all routes and certificates again after any change. */
export const hostsMax = 1000

type Caller = Pick<Permissions, 'limits'>

interface NewFile extends HostOwner {
  readonly file: UnitSpec
  /** Whether its submitter is unprivileged. That need not be the caller. */
  readonly isUnprivileged: boolean
}

export type HostClaims = Pick<Transaction, 'compare' | 'then'>

/** The port of the proxy that is among `hostPorts` or is a service port. */
function sharedPortOf(
  hostPorts: readonly PortRange[],
  overlay: UnitFile['overlay'],
  settings: ClusterSettingsRecord | undefined,
): number | undefined {
  const ranges = [...hostPorts, ...(overlay?.ports ?? []).map(rangeOfPort)]
  return Object.values(proxySettingsOf(settings).ports).find((port) =>
    ranges.some(({ protocol, first, last }) => protocol === 'tcp' && first <= port && port <= last),
  )
}

const overlayOf = (file: UnitSpec) => (file.runsAs === 'container' ? file.overlay : undefined)

const otherPortsHint = 'give the proxy other ports: jangada cluster set proxy-ports=8080,8443'

/** `rethrowInFile` uses the details to point at the Compose file. */
function conflictError({ service, project }: HostOwner, reason: string, hint: string) {
  const details = project && { details: { service: nameInProject(project, service), reason } }
  return new JangadaError('JGD_CONFLICT', `${service}: ${reason}`, { hint, ...details })
}

const describeOwner = ({ limits }: Caller, { service, project }: HostOwner): string => {
  if (limits !== undefined && !allowsUnit(limits, service)) return 'another service'
  if (project === undefined) return service
  return `the project ${project}`
}

/**
 * `files` are all new files of one project, or one file outside a project. Rejects with JGD_CONFLICT if a name has
 * another owner or a port of the proxy is published twice, and with JGD_TOO_MANY.
 */
export async function claimHosts(
  context: StoreContext,
  permissions: Caller,
  files: readonly NewFile[],
): Promise<HostClaims> {
  const { store } = context
  const wanted = recordsOf(files)
  const compare: Compare[] = []
  const then: Operation[] = []
  const added: HostRecord[] = []
  for (const record of wanted) {
    const found = await readLocalRecord(store, hosts, record.host)
    if (found === undefined) added.push(record)
    else requireNoRival(permissions, record, [found.value])
    compare.push(unchanged(hosts.key(record.host), found))
    // An existing record is written again, so that the leader does not release it at the same time.
    then.push(hosts.put(addRoutes(found?.value ?? record, record), record.host))
  }
  const guards = await guardNewHosts(context, added)
  const settings = (await readLocalRecord(store, clusterSettings, 'cluster'))?.value
  const portOf = ({ file, isUnprivileged }: NewFile): number | undefined => {
    const ports = hostPortsOf(file)
    const counted = permissions.limits === undefined ? shadowingPorts(ports, isUnprivileged) : ports
    return sharedPortOf(counted, overlayOf(file), settings)
  }
  const publisher = files.find((each) => !isProxyUnit(each.service) && portOf(each))
  const all = (publisher ?? added[0]) ? await listRecords(store, hosts, 'local') : []
  const others = all.map(({ value }) => value)
  for (const record of added) requireNoRival(permissions, record, others)
  if (publisher && (wanted.length > 0 || all.some(({ value }) => !isOwnedBy(value, publisher)))) {
    const reason = `the cluster's proxy needs port ${portOf(publisher)} for host names`
    const hint = `use x-hosts or ServiceHost= in place of the port, choose another port, or ${otherPortsHint}`
    throw conflictError(publisher, reason, hint)
  }
  if (all.length + added.length > hostsMax)
    throw new JangadaError('JGD_TOO_MANY', `a cluster can have at most ${hostsMax} host names`)
  if (added[0]) await requireProxyPortsFree(context, permissions, settings, added[0])
  return { compare: [...compare, ...guards.compare], then: [...then, ...guards.then] }
}

function recordsOf(files: readonly NewFile[]): readonly HostRecord[] {
  const claims = files.flatMap((each) =>
    (overlayOf(each.file)?.hosts ?? []).map((line) => claimOf(each, line)),
  )
  return [...Map.groupBy(claims, ({ host }) => host).values()].flatMap((same) =>
    same[0] ? withRoutes(same[0], same.flatMap(routesIn)) : [],
  )
}

/** The earlier routes stay, until the leader has seen their last container go. */
function addRoutes(stored: HostRecord, claim: HostRecord): HostRecord {
  const record = withRoutes(stored, [...routesIn(stored), ...routesIn(claim)])
  if (hasRoomForRoutes(claim, 1) && hasRoomForRoutes(record, deploymentsPerRecordMax)) return record
  throw new JangadaError('JGD_TOO_MANY', `the host name ${claim.host} has too many routes`, {
    hint: 'use fewer paths and ranges, or a proxy of your own: jangada docs host-names',
  })
}

function requireNoRival(caller: Caller, claim: HostRecord, all: readonly HostRecord[]): void {
  const rival = findRival(claim, all)
  if (rival === undefined) return
  // A wildcard must not show a limited token the names of others.
  const isHidden = caller.limits !== undefined && isWildcardClaim(claim) && !isWildcardClaim(rival)
  const what = isHidden ? `a host name under ${claim.host}` : `the host name ${rival.host}`
  const reason = `${describeOwner(caller, rival)} already has ${what}`
  throw conflictError(claim, reason, 'choose another name, or first remove it there')
}

/**
 * A transaction cannot compare a range of keys. With these guards, it adds a name only if no wildcard was added
 * meanwhile, and the reverse. Call this before you list the records for `findRival`.
 */
export async function guardNewHosts(
  { store }: Pick<StoreContext, 'store'>,
  added: readonly HostRecord[],
): Promise<HostClaims> {
  const compare: Compare[] = []
  const then: Operation[] = []
  for (const isWildcard of new Set(added.map(isWildcardClaim))) {
    const other = isWildcard ? 'name' : 'wildcard'
    compare.push(unchanged(hostClaims.key(other), await readLocalRecord(store, hostClaims, other)))
    then.push(hostClaims.put({ v: 1 }, isWildcard ? 'wildcard' : 'name'))
  }
  return { compare, then }
}

/**
 * Rejects with JGD_CONFLICT if a unit publishes a port of the proxy. A stopped unit counts too, because a start is
 * not checked. So does a file that waits for its turn, and a project's file from an unprivileged token that no unit has.
 * The units of `claimant` are about to change.
 */
export async function requireProxyPortsFree(
  context: StoreContext,
  permissions: Caller,
  settings: ClusterSettingsRecord | undefined,
  claimant?: HostOwner,
): Promise<void> {
  for (const { other, port } of await findPublishers(context, settings, claimant?.project)) {
    if (isProxyUnit(other.service)) continue
    if (claimant !== undefined && isOwnedBy(claimant, other)) continue
    const reason = `host names need port ${port} for the cluster's proxy, but ${describeOwner(permissions, other)} publishes it`
    if (claimant === undefined)
      throw new JangadaError('JGD_CONFLICT', reason, { hint: 'choose other ports' })
    throw conflictError(claimant, reason, `remove the port there, or ${otherPortsHint}`)
  }
}

/** The services with a file that publishes a port of the proxy. The files that `ownProject` has deployed are not read. */
async function findPublishers(
  context: StoreContext,
  settings: ClusterSettingsRecord | undefined,
  ownProject: string | undefined,
): Promise<readonly { readonly other: HostOwner; readonly port: number }[]> {
  const publishers = []
  const { units } = await readClusterWithFiles(context)
  for (const unit of await withAllFiles(timeSlicedReader(context), units.values())) {
    const { hostPorts = [], overlay } = unitFileOf(unit)
    const isUnprivileged = [unit, unit.next].some((each) => each?.isUnprivileged)
    const port = sharedPortOf(shadowingPorts(hostPorts, isUnprivileged), overlay, settings)
    if (port === undefined || unit.name.includes('@.')) continue
    const service = serviceOf(unit.name)
    const record = (await readLocalRecord(context.store, services, service))?.value
    const other = { service, ...(record?.kind === 'counted' && { project: record.project }) }
    publishers.push({ other, port })
  }
  for (const { name: project, files } of await readOtherProjects(context, ownProject)) {
    // An administrator may make room for the proxy by scaling a service to zero.
    for (const { spec } of files.filter(({ isUnprivileged }) => isUnprivileged)) {
      const counted = shadowingPorts(hostPortsOf(spec), true)
      const port = sharedPortOf(counted, spec.overlay, settings)
      if (port === undefined) continue
      publishers.push({ other: { service: serviceOf(spec.name), project }, port })
    }
  }
  return publishers
}
