/** The host names in the files that services and units have, or wait for. Only changed units are read again. */
import { Pairs } from '../../../base/collections/pairs.ts'
import { serviceOf } from '../../../base/units/services.ts'
import type { HostRecord } from '../../../core/records/schemas/certificate.ts'
import type { ClusterModel, ModelListener } from '../../cluster-state/cluster-model.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'
import { claimOf, routesIn, withNewestLogins } from '../../../core/proxy/host-records.ts'

export class WantedHosts {
  readonly #model: ClusterModel
  /** The services of which a revision may have host names. */
  readonly #services = new Set<string>()
  /** The names of units and services. */
  readonly #changed = new Set<string>()
  /** Pairs each unit or service with its claims, which are results of `#claimsOf` as JSON. */
  readonly #claimants = new Pairs()
  /** Invariant: has exactly the claims of `#claimants`. */
  readonly #claims = new Set<string>()

  constructor(model: ClusterModel) {
    this.#model = model
  }

  /** Returns whether the host names may have changed. */
  noteChange(...[view, key]: Parameters<ModelListener>): boolean {
    const { revisions, units, services, unitsOf } = this.#model
    if (view !== revisions && view !== units && view !== services) return false
    const [name = ''] = view.kind.partsOf(key)
    const service = serviceOf(name)
    if (revisions.items.get(key)?.value.file.includes('ServiceHost')) this.#services.add(service)
    if (!this.#services.has(service)) return false
    this.#changed.add(name)
    if (view === revisions) for (const unit of unitsOf(service)) this.#changed.add(unit)
    return true
  }

  /** Has one record for each route. Yields after each changed unit. */
  *list(): Generator<undefined, readonly HostRecord[]> {
    for (const name of this.#changed) {
      this.#changed.delete(name)
      this.#update(name)
      yield undefined
    }
    return [...this.#claims].map((claim) => {
      const host = JSON.parse(claim) as HostRecord
      const record = this.#model.services.get(host.service)?.value
      return record?.kind === 'counted' ? { ...host, project: record.project } : host
    })
  }

  #update(name: string): void {
    const service = serviceOf(name)
    const wanted = new Set(this.#claimsOf(name).map((claim) => JSON.stringify(claim)))
    for (const claim of [...this.#claimants.secondsOf(name), ...wanted]) {
      this.#claimants.set(name, claim, wanted.has(claim))
      const [claimant] = this.#claimants.firstsOf(claim)
      if (claimant === undefined) this.#claims.delete(claim)
      else this.#claims.add(claim)
    }
    const [revision] = this.#model.revisionsOf(service)
    // While the model lists its records, it has not yet announced which units are gone.
    if (revision === undefined && this.#model.revision !== undefined) this.#services.delete(service)
  }

  #claimsOf(name: string): readonly HostRecord[] {
    const { services, units, revisions } = this.#model
    const record = services.get(name)?.value
    const target =
      record?.kind === 'counted' && record.desired !== 'removed' ? record.target : undefined
    const unit = name.includes('@.') ? undefined : units.get(name)?.value
    const service = serviceOf(name)
    const isCounted = services.get(service)?.value.kind === 'counted'
    const newest = isCounted ? target : (unit?.next ?? unit)
    return [target, unit, unit?.next, ...(unit?.behind ?? [])].flatMap((version) => {
      const revision = version?.revision
      const file = revision && revisions.get(service, revision)?.value.file
      if (!revision || !file) return []
      const { overlay } = unitFileOf({ name, revision, hash: '', file })
      const claims = (overlay?.hosts ?? []).map((line) => claimOf({ service }, line))
      if (version !== newest) return claims
      return claims.map((claim) => withNewestLogins(claim, routesIn(claim)))
    })
  }
}
