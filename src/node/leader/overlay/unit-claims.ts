/** The units that are in the overlay, and what their files ask of it. */
import { Pairs } from '../../../base/collections/pairs.ts'
import { serviceOf } from '../../../base/units/services.ts'
import type { Claims } from '../../../core/network/endpoints.ts'
import type { UnitRecord } from '../../../core/records/schemas/unit.ts'
import type { ClusterModel } from '../../cluster-state/cluster-model.ts'
import { containerUnitOf, unitFileOf } from '../../cluster-state/unit-files.ts'
import { ServiceUnits } from './service-units.ts'

export function claimsOf({ services }: ClusterModel, unit: UnitRecord): Claims {
  const { overlay: settings, forwardedPorts = [] } = unitFileOf(unit)
  const service = serviceOf(unit.name)
  return {
    unit: unit.name,
    service,
    project: projectOf(services, service),
    settings,
    forwardedPorts,
  }
}

/** The leader may first hear of a container after its unit has got a new file, whose routes may lack a login. */
export function earlierFileOf(
  { states, revisions }: ClusterModel,
  unit: UnitRecord,
  machine: string,
  containerId: string,
) {
  const state = states.get(machine, unit.name)?.value
  const isEarlier = state?.oldRun?.containerId.startsWith(containerId)
    ? state.oldRun.hash !== unit.hash
    : state?.hash !== unit.hash
  const revision = unit.turn?.from
  if (!isEarlier || revision === undefined) return undefined
  const file = revisions.get(serviceOf(unit.name), revision)?.value.file
  const settings = file === undefined ? undefined : containerUnitOf(unit.name, file)?.overlay
  return settings && { settings, revision }
}

function projectOf(services: ClusterModel['services'], service: string): string | undefined {
  const record = services.get(service)?.value
  return record?.kind === 'counted' ? record.project : undefined
}

const needsOverlay = (unit: UnitRecord): boolean =>
  (unitFileOf(unit).overlay ?? unitFileOf(unit).forwardedPorts) !== undefined

/** Has all that decides the records of services and the owners of ports. The replicas of a service usually share it. */
function idOf({ service, settings, forwardedPorts }: Claims): string {
  const networks = settings?.networks.map(({ name, serviceAliases }) => [name, serviceAliases])
  return JSON.stringify([
    service,
    networks,
    settings?.hasVirtualAddress,
    settings?.ports,
    forwardedPorts,
  ])
}

export class UnitClaims {
  readonly #model: ClusterModel
  /** By name, including templates. */
  readonly #units = new Map<string, UnitRecord>()
  /** Those of `#units` with `ClusterSocket=`. */
  readonly #socketUnits = new Map<string, UnitRecord>()
  /** By `idOf`. Invariant: has exactly the ids of `#unitIds`, and of `#serviceIds`. */
  readonly #distinct = new Map<string, Claims>()
  readonly #unitIds = new Pairs()
  readonly #serviceIds = new Pairs()
  /** By service. Invariant: none is empty. */
  readonly #serviceUnits = new Map<string, ServiceUnits>()

  constructor(model: ClusterModel) {
    this.#model = model
  }

  get units(): ReadonlyMap<string, UnitRecord> {
    return this.#units
  }

  get socketUnits(): ReadonlyMap<string, UnitRecord> {
    return this.#socketUnits
  }

  /** One entry stands for all units of a service that claim the same. */
  get distinct(): readonly Claims[] {
    return [...this.#distinct.values()]
  }

  distinctOf(service: string): readonly Claims[] {
    return [...this.#serviceIds.secondsOf(service)]
      .flatMap((id) => this.#distinct.get(id) ?? [])
      .map((claims) => ({ ...claims, project: projectOf(this.#model.services, service) }))
  }

  /** Without the template. Undefined if there are none. */
  unitsOf(service: string): ServiceUnits | undefined {
    return this.#serviceUnits.get(service)
  }

  /** Reads the unit from the model again. Returns whether the change may concern other services, or the subnets. */
  update(name: string): boolean {
    const versions = this.#versionsOf(name)
    const unit = versions.some(needsOverlay) ? versions[0] : undefined
    if (unit === undefined && !this.#units.has(name)) return false
    const isFirst = this.#units.size === 0
    const hadSocket = this.#socketUnits.delete(name)
    if (unit === undefined) this.#units.delete(name)
    else this.#units.set(name, unit)
    if (unit !== undefined && unitFileOf(unit).hasClusterSocket) this.#socketUnits.set(name, unit)
    const mayRun = unit !== undefined && !name.includes('@.')
    this.#setServiceUnit(name, mayRun ? unit : undefined)
    const claims = mayRun ? versions.map((each) => claimsOf(this.#model, each)) : []
    return this.#setClaims(name, claims) || isFirst || hadSocket || this.#socketUnits.has(name)
  }

  #setServiceUnit(name: string, unit: UnitRecord | undefined): void {
    const service = serviceOf(name)
    const units = this.#serviceUnits.get(service) ?? new ServiceUnits()
    units.set(name, unit)
    if (units.size > 0) this.#serviceUnits.set(service, units)
    else this.#serviceUnits.delete(service)
  }

  /** Returns whether `#distinct` has changed. */
  #setClaims(name: string, all: readonly Claims[]): boolean {
    const wanted = new Map(all.map((claims) => [idOf(claims), claims]))
    let hasChanged = false
    for (const id of new Set([...this.#unitIds.secondsOf(name), ...wanted.keys()])) {
      const claims = wanted.get(id)
      this.#unitIds.set(name, id, claims !== undefined)
      const [claimant] = this.#unitIds.firstsOf(id)
      if (this.#distinct.has(id) === (claimant !== undefined)) continue
      if (claims === undefined) this.#distinct.delete(id)
      else this.#distinct.set(id, claims)
      this.#serviceIds.set(serviceOf(name), id, claims !== undefined)
      hasChanged = true
    }
    return hasChanged
  }

  /** During its update, a global unit has different files on different machines. */
  #versionsOf(name: string): readonly UnitRecord[] {
    const unit = this.#model.units.get(name)?.value
    if (unit === undefined) return []
    const others = unit.behind?.flatMap(
      ({ machines: [id = ''] }) => this.#model.unitOn(name, id) ?? [],
    )
    return [unit, ...(others ?? [])]
  }
}
