/**
 * Keeps the records of host names in line with the unit files, and deploys the managed proxy while there are any. The
 * proxy is the one service of a project, so the rollout controller does the rest.
 */
import { toHex, utf8 } from '../../base/encoding/bytes.ts'
import { sha1 } from '../../base/encoding/sha1.ts'
import type { ServiceHost } from '../../base/network/overlay.ts'
import { sameJson } from '../../base/encoding/same-json.ts'
import { isOwnedBy, proxyNetwork, proxyProject, proxyService } from '../../base/network/proxy.ts'
import { nameInProject } from '../../base/units/projects.ts'
import { serviceOf } from '../../base/units/services.ts'
import { proxyUnitFile } from '../../core/proxy/traefik.ts'
import { hosts, networkMembers } from '../../core/records/keyspace.ts'
import type { HostRecord, HostRoute } from '../../core/records/schemas/certificate.ts'
import { proxySettingsOf } from '../../core/records/settings.ts'
import type { Operation } from '../../core/store/types.ts'
import { TimeSlices } from '../../ports/time-slices.ts'
import type { ClusterModel, ModelListener } from '../cluster-state/cluster-model.ts'
import { listRecords } from '../cluster-state/follow.ts'
import { type Decision, unchanged } from '../cluster-state/record-access.ts'
import { guardNewHosts, hostsMax } from '../workloads/hosts.ts'
import { restorePermissions } from '../workloads/permissions.ts'
import { decideDeployment, decideProjectRequest } from '../workloads/projects/deployment.ts'
import { parseServiceFiles } from '../workloads/projects/service-files.ts'
import type { ControllerContext, LeaderTerm } from './context.ts'
import { WantedHosts } from './overlay/wanted-hosts.ts'
import { Runner } from './runner.ts'
import {
  claimOf,
  deploymentsPerRecordMax,
  findRival,
  hasRoomForRoutes,
  routesIn,
  withNewestLogins,
  withRoutes,
} from '../../core/proxy/host-records.ts'
import { loginsOf } from '../../base/network/logins.ts'

const writesMax = 100
const writeBytesMax = 262_144
/** The pause before the next look at a route that only an old container still has. */
const releaseRetryMs = 1000
const permissions = {
  ...restorePermissions({ isPrivileged: true, mayUseHostUnits: false }),
  mayDeployProxy: true,
} as const

type Write = Exclude<Operation, { kind: 'range' }>

const putOf = (record: HostRecord): Write => ({
  kind: 'put',
  key: hosts.key(record.host),
  value: hosts.encode(record),
})

const newestLoginsOf = (claims: readonly HostRecord[]): readonly HostRoute[] =>
  claims.flatMap(({ newestLogins = [] }) => newestLogins)

function recordOfFirstOwner(claims: readonly HostRecord[]): HostRecord | [] {
  const [first] = claims
  if (first === undefined) return []
  const record = withRoutes(
    first,
    claims.filter((each) => isOwnedBy(first, each)).flatMap(routesIn),
  )
  if (!hasRoomForRoutes(record, deploymentsPerRecordMax)) return []
  return withNewestLogins(record, newestLoginsOf(claims))
}

function firstBatchOf(writes: readonly Write[]): readonly Write[] {
  let bytes = 0
  return writes.slice(0, writesMax).filter((write) => {
    bytes += write.kind === 'put' ? write.value.length : 0
    return bytes <= writeBytesMax
  })
}

/** Reads the routes that the containers of a service have for a host name. It lists each service only once. */
function servedReader(store: ControllerContext['store']) {
  const known = new Map<string, readonly ServiceHost[]>()
  const list = async (service: string) => {
    const under = [proxyNetwork, service]
    const members = await listRecords(store, networkMembers, 'local', { under })
    return members.flatMap(({ value }) => (value.kind === 'endpoint' ? (value.hosts ?? []) : []))
  }
  return async (service: string, host: string): Promise<readonly HostRoute[]> => {
    const lines = known.get(service) ?? (await list(service))
    known.set(service, lines)
    return lines.flatMap((line) => (line.host === host ? routesIn(claimOf({ service }, line)) : []))
  }
}

export class ProxyController {
  readonly #context: ControllerContext
  readonly #leaderTerm: LeaderTerm
  readonly #model: ClusterModel
  readonly #runner: Runner
  readonly #wanted: WantedHosts

  constructor(context: ControllerContext, leaderTerm: LeaderTerm, model: ClusterModel) {
    this.#context = context
    this.#leaderTerm = leaderTerm
    this.#model = model
    this.#wanted = new WantedHosts(model)
    this.#runner = new Runner(context, leaderTerm, {
      pass: () => this.#run(),
      retry: { message: 'cannot update the proxy', level: 'warn', afterMs: 100, afterMsMax: 5000 },
    })
  }

  start(): void {
    this.#model.onChange((...change) => {
      if (this.#wanted.noteChange(...change) || this.#concerns(...change)) this.#runner.wake()
    })
  }

  #concerns(...[view, key]: Parameters<ModelListener>): boolean {
    const model = this.#model
    if (view === model.hosts) return true
    if (view === model.secrets)
      return model.hosts.values.some((each) => loginsOf(each.routes).length > 0)
    if (view === model.settings || view === model.machines) return model.hosts.items.size > 0
    if (![model.revisions, model.units, model.services, model.statuses].includes(view as never))
      return false
    return serviceOf(view.kind.partsOf(key)[0] ?? '') === proxyService
  }

  async #run(): Promise<void> {
    const slices = new TimeSlices(this.#context.clock, this.#leaderTerm.signal)
    // The model calls its listeners once for each record of a transaction. Wait for all of them.
    await slices.yieldToEventLoop()
    await this.#model.reached(0)
    // A claim that arrives during this pass then fails the guards.
    const stored = new Map(this.#model.hosts.items)
    const wanted = await slices.runToEnd(this.#wanted.list())
    if (this.#model.revision === undefined || this.#leaderTerm.signal.aborted) return
    const claims = Map.groupBy(wanted, ({ host }) => host)
    const changes: Write[] = []
    const readServed = servedReader(this.#context.store)
    for (const { key, value } of stored.values()) {
      const record = await this.#updated(value, claims.get(value.host) ?? [], readServed)
      claims.delete(value.host)
      if (record === undefined) changes.push({ kind: 'delete', key })
      else if (!sameJson(record, value)) changes.push(putOf(record))
      if (slices.isSliceOver) await slices.yieldToEventLoop()
    }
    const unclaimed = stored.size < hostsMax ? [...claims.values()].flatMap(recordOfFirstOwner) : []
    const guards = await guardNewHosts(this.#context, unclaimed)
    const writes = firstBatchOf([...changes, ...(await this.#freeAmong(unclaimed)).map(putOf)])
    if (writes.length === 0) return this.#commit(await this.#decideProxy())
    const compare = writes.map(({ key }) => unchanged(key, stored.get(key)))
    await this.#commit({
      compare: [...compare, ...guards.compare],
      then: [...writes, ...guards.then],
    })
  }

  /** No request has claimed these names. For example, they are those of instances that a controller has changed. */
  async #freeAmong(unclaimed: readonly HostRecord[]): Promise<readonly HostRecord[]> {
    if (unclaimed.length === 0) return []
    const stored = await listRecords(this.#context.store, hosts, 'local')
    const all = stored.map(({ value }) => value)
    const countMax = Math.min(hostsMax, stored.length + writesMax)
    for (const claim of unclaimed)
      if (all.length < countMax && findRival(claim, all) === undefined) all.push(claim)
    return all.slice(stored.length)
  }

  /** Undefined if the name is free again. An old container keeps its routes until it stops, even if its update never ends. */
  async #updated(
    { loginsVersion: _version, ...stored }: HostRecord,
    claims: readonly HostRecord[],
    readServed: ReturnType<typeof servedReader>,
  ): Promise<HostRecord | undefined> {
    const routes = claims.filter((each) => isOwnedBy(stored, each)).flatMap(routesIn)
    for (const route of routesIn(stored)) {
      const isSame = (other: HostRoute): boolean => sameJson(other, route)
      if (routes.some(isSame) || !(await readServed(route.service, stored.host)).some(isSame))
        continue
      routes.push(route)
      this.#runner.wakeAfter(releaseRetryMs)
    }
    if (routes.length === 0) return undefined
    const wanted = withRoutes(stored, routes)
    // The proxies still learn the other routes from their containers.
    const fitting = hasRoomForRoutes(wanted, deploymentsPerRecordMax) ? wanted : stored
    const record = withNewestLogins(fitting, newestLoginsOf(claims))
    const versions = loginsOf(record.routes).map(
      (name) => this.#model.secrets.get(name)?.modRevision ?? 0,
    )
    if (versions.length === 0) return record
    return { ...record, loginsVersion: toHex(sha1(utf8(versions.join()))) }
  }

  async #decideProxy(): Promise<Decision<unknown> | undefined> {
    const model = this.#model
    const context = { ...this.#context, permissions }
    if (model.hosts.items.size === 0) {
      const isDeployed = model.services.get(proxyService) && model.projects.get(proxyProject)
      return isDeployed && decideProjectRequest(context, proxyProject, 'removed', {})
    }
    const settings = proxySettingsOf(model.settings.get('cluster')?.value)
    const [label = '', value] = settings.machines?.split('=') ?? []
    const machines = model.machines.values.filter(
      ({ status, metadata }) => status !== 'left' && (!value || metadata[label] === value),
    )
    const replicas = Math.max(1, Math.min(settings.replicas, machines.length))
    const file = proxyUnitFile(settings)
    if (this.#isDeployed(file, replicas)) return undefined
    const name = nameInProject(proxyProject, proxyService)
    const ports = Object.values(settings.ports).map((port) => `*:${port}/tcp`)
    const services = [{ name, file, replicas, ports }]
    const files = await parseServiceFiles(context.clock, proxyProject, services)
    return decideDeployment(context, { project: proxyProject, services, start: [name] }, files)
  }

  /** False also if a user has stopped or removed a proxy. */
  #isDeployed(file: string, replicas: number): boolean {
    const { services, revisions, statuses } = this.#model
    const found = services.get(proxyService)
    const status = statuses.get(proxyService)?.value
    if (found?.value.kind !== 'counted' || found.value.desired !== 'launched') return false
    const isJudged = status?.observed === found.modRevision && status.phase !== 'progressing'
    return (
      revisions.get(proxyService, found.value.target.revision)?.value.file === file &&
      found.value.replicas === replicas &&
      (!isJudged || status.counts.wanted >= replicas)
    )
  }

  /** A failed guard needs no retry, because the changed record wakes the controller. */
  async #commit(decision: Pick<Decision<unknown>, 'compare' | 'then'> | undefined): Promise<void> {
    if (decision === undefined || decision.then.length === 0) return
    const { compare, then } = decision
    const { term } = this.#leaderTerm
    const { revision } = await this.#context.store.transact({ compare, then, otherwise: [], term })
    await this.#model.reached(revision)
  }
}
