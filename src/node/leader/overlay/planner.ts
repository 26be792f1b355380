/**
 * Decides the overlay's records. The first plan covers all of them, and each later one only what has changed. A plan has
 * four steps, and each step marks the work that it causes for the later ones:
 *
 * 1. the claims of changed units;
 * 2. what all services share: subnets, virtual addresses, ports, and the networks with a `ClusterSocket=`;
 * 3. the records of changed services;
 * 4. the records of the containers of changed placements.
 */
import { sameJson } from '../../../base/encoding/same-json.ts'
import { portKey } from '../../../base/network/overlay.ts'
import { serviceOf } from '../../../base/units/services.ts'
import { proxyLagMsOf } from '../../../core/docker-api/labels.ts'
import { acceptEncryption } from '../../../core/network/encryption.ts'
import {
  containerRecordsOf,
  type PortOwners,
  portOwners,
  servicesOf,
} from '../../../core/network/endpoints.ts'
import {
  assignSubnets,
  assignVirtualAddresses,
  subnetsContaining,
} from '../../../core/network/subnets.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import type {
  EndpointRecord,
  NetworkMember,
  NetworkServiceRecord,
  OverlaySubnetRecord,
} from '../../../core/records/schemas/overlay.ts'
import { defaults } from '../../../core/records/settings.ts'
import type { Clock } from '../../../ports/clock.ts'
import type { ClusterModel, ModelListener } from '../../cluster-state/cluster-model.ts'
import { lastPartOf } from '../../cluster-state/follow.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'
import { describeContainer, describeService, hostnameOf } from './descriptions.ts'
import { type OverlayRecords, type OverlayWrites, placementOf } from './overlay-records.ts'
import { claimsOf, UnitClaims } from './unit-claims.ts'

class Changes {
  readonly units = new Set<string>()
  readonly services = new Set<string>()
  /** By `placementOf`. */
  readonly placements = new Set<string>()
  /** The machines that may have lost an endpoint. Without any, they may have to give up their subnets. */
  readonly vacated = new Set<string>()
  /** Whether step 2 is needed. */
  isShared = false

  addMember(member: NetworkMember): void {
    if (member.kind === 'service') this.services.add(member.service)
    else this.placements.add(placementOf(member))
  }
}

/** What the records of running containers take from their machine's record. */
const livenessOf = (machine: MachineRecord | undefined) => [
  machine?.status,
  machine?.silent,
  machine?.bootId,
]

function changedKeys<T>(a: ReadonlyMap<string, T>, b: ReadonlyMap<string, T>): ReadonlySet<string> {
  const differs = (key: string): boolean => a.has(key) !== b.has(key) || a.get(key) !== b.get(key)
  return new Set([...a.keys(), ...b.keys()].filter(differs))
}

/** Each plan must be written before the next one. If that fails, use a new planner. */
export class OverlayPlanner {
  readonly #model: ClusterModel
  readonly #records: OverlayRecords
  readonly #clock: Pick<Clock, 'wallMs'>
  readonly #claims: UnitClaims
  /** The work for the next plan. */
  #pending = new Changes()
  #isFirstPlan = true
  /** By machine. */
  #subnets: ReadonlyMap<string, string> = new Map()
  /** By service. */
  #virtualAddresses: ReadonlyMap<string, string> = new Map()
  #portOwners: PortOwners = new Map()
  #socketNetworks: ReadonlySet<string> = new Set()

  constructor(model: ClusterModel, records: OverlayRecords, clock: Pick<Clock, 'wallMs'>) {
    this.#model = model
    this.#records = records
    this.#clock = clock
    this.#claims = new UnitClaims(model)
  }

  /** Returns false if plans do not read this kind of record. */
  noteChange(...[view, key, before]: Parameters<ModelListener>): boolean {
    const { units, services, placements, states, machines, settings } = this.#model
    const name = key.slice(view.kind.prefix.length)
    if (view === placements || view === states) this.#pending.placements.add(name)
    else if (view === units) this.#pending.units.add(name)
    else if (view === services) this.#pending.services.add(name)
    else if (view === machines || view === settings) this.#pending.isShared = true
    else return false
    // The record of a subnet says whether a unit with a socket is placed on its machine.
    if (view === placements && this.#claims.socketUnits.has(lastPartOf(key)))
      this.#pending.isShared = true
    if (view !== machines) return true
    const earlier = livenessOf(before as MachineRecord | undefined)
    if (!sameJson(earlier, livenessOf(machines.items.get(key)?.value)))
      this.#markMachine(name, this.#pending)
    return true
  }

  *plan(): Generator<undefined, OverlayWrites> {
    const changes = this.#pending
    this.#pending = new Changes()
    const writes: OverlayWrites = {
      subnets: { earlier: [], wanted: [] },
      descriptions: {
        earlier: this.#isFirstPlan ? this.#records.descriptions.values : [],
        wanted: [],
      },
      backends: { earlier: [], wanted: [] },
      members: { earlier: [], wanted: [] },
    }
    if (this.#isFirstPlan) yield* this.#markAll(changes)
    this.#isFirstPlan = false
    yield* this.#updateClaims(changes)
    if (changes.isShared || changes.vacated.values().some((id) => !this.#hasEndpoints(id))) {
      this.#planAddresses(changes, writes)
      yield* this.#updatePortOwners(changes)
      this.#updateSocketNetworks(changes)
    }
    for (const service of changes.services) {
      this.#planService(service, writes)
      yield undefined
    }
    for (const placement of changes.placements) {
      this.#planContainers(placement, writes)
      yield undefined
    }
    for (const member of writes.members.earlier) {
      const description = this.#records.descriptionOf(member)
      if (description !== undefined && !this.#sharesDescription(member, changes))
        writes.descriptions.earlier.push(description)
      yield undefined
    }
    return writes
  }

  *#markAll(changes: Changes): Generator<undefined> {
    const { subnets, members, backends } = this.#records
    const addresses = new Map<string, string>()
    changes.isShared = true
    for (const { name } of this.#model.units.values) changes.units.add(name)
    for (const backend of backends.values) changes.placements.add(placementOf(backend))
    for (const member of members.values) {
      changes.addMember(member)
      if (member.kind === 'service' && member.address !== undefined)
        addresses.set(member.service, member.address)
      yield undefined
    }
    this.#virtualAddresses = addresses
    this.#subnets = new Map(subnets.values.map(({ machine, subnet }) => [machine, subnet]))
  }

  #markMachine(machine: string, changes: Changes): void {
    for (const unit of this.#model.unitsOn(machine))
      changes.placements.add(placementOf({ machine, unit }))
  }

  *#updateClaims(changes: Changes): Generator<undefined> {
    const claims = this.#claims
    for (const unit of changes.units) {
      if (claims.update(unit)) changes.isShared = true
      changes.services.add(serviceOf(unit))
      for (const machine of this.#model.machinesOf(unit))
        changes.placements.add(placementOf({ machine, unit }))
      yield undefined
    }
    for (const placement of changes.placements) {
      const [, name = ''] = placement.split('/')
      const unit = claims.units.get(name)
      // The description of a global service counts its machines.
      if (unit !== undefined && unitFileOf(unit).isGlobal) changes.services.add(serviceOf(name))
      yield undefined
    }
  }

  #hasEndpoints(machine: string): boolean {
    return this.#records.endpointsOn(machine).some(() => true)
  }

  /** Machines get subnets when the first unit joins the overlay, and keep them. */
  #planAddresses(changes: Changes, writes: OverlayWrites): void {
    if (this.#claims.units.size === 0 && this.#subnets.size === 0) return
    const machines = this.#model.machines.values
    const range = this.#model.settings.get('cluster')?.value.overlayRange ?? defaults.overlayRange
    const subnets = assignSubnets({
      range,
      machines,
      current: this.#subnets,
      inUse: new Set(this.#subnets.keys().filter((id) => this.#hasEndpoints(id))),
      virtualAddresses: [...this.#virtualAddresses.values()],
    })
    const wanted = this.#claims.distinct.filter(({ settings }) => settings?.hasVirtualAddress)
    const aroundMachines = subnetsContaining(machines.map(({ address }) => address))
    const addresses = assignVirtualAddresses({
      range,
      services: [...new Set(wanted.map(({ service }) => service))],
      current: this.#virtualAddresses,
      takenSubnets: aroundMachines.union(new Set(subnets.values())),
    })
    const readdressed = changedKeys(this.#virtualAddresses, addresses)
    for (const service of readdressed) changes.services.add(service)
    for (const machine of changedKeys(this.#subnets, subnets)) this.#markMachine(machine, changes)
    this.#subnets = subnets
    this.#virtualAddresses = addresses
    const records = this.#subnetRecords()
    const stored = this.#records.subnets
    writes.subnets.earlier.push(...stored.values)
    writes.subnets.wanted.push(...records)
    // An address or a key that this plan releases is free only in the next one.
    const isSame =
      records.length === stored.size &&
      records.every((each) => sameJson(each, stored.get(each.machine)))
    if (readdressed.size > 0 || !isSame) this.#pending.isShared = true
  }

  #subnetRecords(): readonly OverlaySubnetRecord[] {
    const { machines, machinesOf, placements } = this.#model
    const readers = new Set(
      this.#claims.socketUnits
        .keys()
        .flatMap((unit) => [...machinesOf(unit)].filter((id) => placements.get(id, unit))),
    )
    const accepted = acceptEncryption(
      [...machines.items.values()],
      new Map(this.#records.subnets.values.map(({ machine, encryption }) => [machine, encryption])),
    )
    return [...this.#subnets].map(([machine, subnet]) => {
      const encryption = accepted.get(machine)
      const permissions = readers.has(machine) && ({ readsDescriptions: true } as const)
      return { v: 1, machine, subnet, ...(encryption && { encryption }), ...permissions }
    })
  }

  *#updatePortOwners(changes: Changes): Generator<undefined> {
    const owners = portOwners(this.#claims.distinct)
    const changed = changedKeys(this.#portOwners, owners)
    this.#portOwners = owners
    if (changed.size === 0) return
    for (const backend of this.#records.backends.values) {
      if (backend.ports.some((port) => changed.has(portKey(port))))
        changes.placements.add(placementOf(backend))
      yield undefined
    }
  }

  #updateSocketNetworks(changes: Changes): void {
    const networks = new Set(
      this.#claims.socketUnits
        .values()
        .flatMap((unit) => unitFileOf(unit).overlay?.networks ?? [])
        .map(({ name }) => name),
    )
    for (const network of networks.symmetricDifference(this.#socketNetworks))
      for (const member of this.#records.membersOf(network)) changes.addMember(member)
    this.#socketNetworks = networks
  }

  #planService(service: string, { members, descriptions }: OverlayWrites): void {
    for (const record of this.#records.recordsOfService(service)) members.earlier.push(record)
    for (const record of servicesOf(this.#claims.distinctOf(service), this.#virtualAddresses)) {
      const description = this.#describeService(record)
      if (description !== undefined) descriptions.wanted.push(description)
      const listing = description && { id: description.id, proxyLagMs: proxyLagMsOf(description) }
      members.wanted.push({ ...record, ...(listing && { listing }) })
    }
  }

  #describeService({ network, service }: NetworkServiceRecord) {
    if (!this.#socketNetworks.has(network)) return undefined
    const units = this.#claims.unitsOf(service)
    const record = this.#records.members.get(network, service, 'service')
    const earlier = record && this.#records.descriptionOf(record)
    return units && describeService(service, units, this.#model, earlier, this.#clock.wallMs())
  }

  #planContainers(placement: string, { members, backends, descriptions }: OverlayWrites): void {
    const model = this.#model
    const [id = '', name = ''] = placement.split('/')
    const earlier = {
      endpoints: [...this.#records.endpointsAt(placement)],
      backends: [...this.#records.backendsAt(placement)],
    }
    members.earlier.push(...earlier.endpoints)
    backends.earlier.push(...earlier.backends)
    if (earlier.endpoints.length > 0) this.#pending.vacated.add(id)
    else if (!this.#claims.units.has(name)) return
    const unit = model.unitOn(name, id)
    const machine = model.machines.get(id)?.value
    if (unit === undefined || machine === undefined || !model.placements.get(id, name)) return
    const placed = {
      ...claimsOf(model, unit),
      revision: unit.revision,
      machine,
      subnet: this.#subnets.get(id),
      state: model.states.get(id, name)?.value,
      hostname: () => hostnameOf(unit, machine),
    }
    const wanted = containerRecordsOf(placed, this.#portOwners, earlier)
    members.wanted.push(...wanted.endpoints)
    backends.wanted.push(...wanted.backends)
    const { addresses = [], sinceMs: createdMs = 0 } = placed.state ?? {}
    for (const endpoint of wanted.endpoints.filter(this.#isDescribed)) {
      const { ports = [] } = addresses.find(({ address }) => address === endpoint.address) ?? {}
      // A container keeps its description during an update of its unit.
      descriptions.wanted.push(
        this.#records.descriptionOf(endpoint) ??
          describeContainer(unit, machine, { id: endpoint.containerId, ports, createdMs }),
      )
    }
  }

  readonly #isDescribed = ({ network }: EndpointRecord): boolean =>
    this.#socketNetworks.has(network)

  /** A machine that has reported the id of another machine's container must not take its description away. */
  #sharesDescription(member: NetworkMember, { placements }: Changes): boolean {
    if (member.kind === 'service') return false
    return this.#records
      .endpointsWith(member.containerId)
      .filter(this.#isDescribed)
      .some((other) => other.unit === member.unit && !placements.has(placementOf(other)))
  }
}
