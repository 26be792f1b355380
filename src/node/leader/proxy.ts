/**
 * Keeps the records of host names in line with the unit files, and deploys the managed proxy while there are any. The
 * proxy is the one service of a project, so the rollout controller does the rest.
 */
import { sameJson } from '../../base/encoding/same-json.ts'
import { isOwnedBy, proxyNetwork, proxyProject, proxyService } from '../../base/network/proxy.ts'
import { nameInProject } from '../../base/units/projects.ts'
import { serviceOf } from '../../base/units/services.ts'
import { proxyUnitFile } from '../../core/proxy/traefik.ts'
import { hosts, networkMembers } from '../../core/records/keyspace.ts'
import type { HostRecord } from '../../core/records/schemas/certificate.ts'
import { proxySettingsOf } from '../../core/records/settings.ts'
import type { Operation } from '../../core/store/types.ts'
import { TimeSlices } from '../../ports/time-slices.ts'
import type { ClusterModel, ModelListener } from '../cluster-state/cluster-model.ts'
import { listRecords } from '../cluster-state/follow.ts'
import { type Decision, unchanged } from '../cluster-state/record-access.ts'
import { hostsMax } from '../workloads/hosts.ts'
import { restorePermissions } from '../workloads/permissions.ts'
import { decideDeployment, decideProjectRequest } from '../workloads/projects/deployment.ts'
import { parseServiceFiles } from '../workloads/projects/service-files.ts'
import type { ControllerContext, LeaderTerm } from './context.ts'
import { WantedHosts } from './overlay/wanted-hosts.ts'
import { Runner } from './runner.ts'

const writesMax = 100
/** The pause before the next look at a host name that only an old container still has. */
const releaseRetryMs = 1000
const permissions = {
  ...restorePermissions({ isPrivileged: true, mayUseHostUnits: false }),
  mayDeployProxy: true,
} as const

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
    const writes = await this.#decideHosts(
      [...stored.values()].map(({ value }) => value),
      wanted,
    )
    const compare = writes.map(({ key }) => unchanged(key, stored.get(key)))
    await this.#commit(writes.length > 0 ? { compare, then: writes } : await this.#decideProxy())
  }

  /** Also adds the names that no request has claimed, such as those of instances that a controller has changed. */
  async #decideHosts(stored: readonly HostRecord[], wanted: readonly HostRecord[]) {
    const claims = Map.groupBy(wanted, ({ host }) => host)
    const writes: Exclude<Operation, { kind: 'range' }>[] = []
    const put = (record: HostRecord): number =>
      writes.push({ kind: 'put', key: hosts.key(record.host), value: hosts.encode(record) })
    for (const record of stored) {
      const own = claims.get(record.host)?.filter((each) => isOwnedBy(record, each)) ?? []
      claims.delete(record.host)
      if (own.some((each) => sameJson(each, record))) continue
      if (own[0] !== undefined) put(own[0])
      else if (await this.#isServed(record)) this.#runner.wakeAfter(releaseRetryMs)
      else writes.push({ kind: 'delete', key: hosts.key(record.host) })
    }
    for (const [first] of claims.values().take(Math.max(0, hostsMax - stored.length)))
      if (first !== undefined) put(first)
    return writes.slice(0, writesMax)
  }

  /** An old container keeps its host names until it stops, even if its update never ends. */
  async #isServed({ host, service }: HostRecord): Promise<boolean> {
    const under = [proxyNetwork, service]
    const members = await listRecords(this.#context.store, networkMembers, 'local', { under })
    return members.some(
      ({ value }) => value.kind === 'endpoint' && value.hosts?.some((each) => each.host === host),
    )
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
