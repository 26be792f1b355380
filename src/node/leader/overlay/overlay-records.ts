/** The overlay's records in the store, with the indexes that find those of one unit, service or machine. */
import * as keyspace from '../../../core/records/keyspace.ts'
import type {
  BackendRecord,
  DescriptionRecord,
  EndpointRecord,
  NetworkMember,
  OverlaySubnetRecord,
} from '../../../core/records/schemas/overlay.ts'
import type { ControllerContext, LeaderTerm } from '../context.ts'
import { OwnedRecords, type Replacement } from './owned-records.ts'

export interface OverlayWrites {
  readonly subnets: Replacement<OverlaySubnetRecord>
  readonly descriptions: Replacement<DescriptionRecord>
  readonly backends: Replacement<BackendRecord>
  readonly members: Replacement<NetworkMember>
}

export const placementOf = ({ machine, unit }: Pick<EndpointRecord, 'machine' | 'unit'>): string =>
  `${machine}/${unit}`

/** A machine could report the id of any container, but only addresses of its own. */
const idOf = (member: NetworkMember): string =>
  member.kind === 'service' ? 'service' : `${member.address}-${member.containerId}`

export class OverlayRecords {
  readonly subnets
  readonly members
  readonly backends
  readonly descriptions
  /** By `placementOf`. */
  readonly endpointsAt
  readonly backendsAt
  /** By machine. */
  readonly endpointsOn
  /** By container id. */
  readonly endpointsWith
  /** By service: its own records, without those of its containers. */
  readonly recordsOfService
  /** By network. */
  readonly membersOf

  constructor(context: ControllerContext, leaderTerm: LeaderTerm) {
    this.subnets = new OwnedRecords(context, leaderTerm, keyspace.overlaySubnets, (each) =>
      keyspace.overlaySubnets.key(each.machine),
    )
    this.members = new OwnedRecords(context, leaderTerm, keyspace.networkMembers, (each) =>
      keyspace.networkMembers.key(each.network, each.service, idOf(each)),
    )
    this.backends = new OwnedRecords(context, leaderTerm, keyspace.backends, (each) =>
      keyspace.backends.key(each.unit, each.address),
    )
    this.descriptions = new OwnedRecords(context, leaderTerm, keyspace.descriptions, (each) =>
      keyspace.descriptions.key(each.unit, each.id),
    )
    this.backendsAt = this.backends.addIndex(placementOf)
    this.endpointsAt = this.#indexEndpoints(placementOf)
    this.endpointsOn = this.#indexEndpoints(({ machine }) => machine)
    this.endpointsWith = this.#indexEndpoints(({ containerId }) => containerId)
    this.recordsOfService = this.members.addIndex(({ kind, service }) =>
      kind === 'service' ? service : undefined,
    )
    this.membersOf = this.members.addIndex(({ network }) => network)
  }

  /** See `OwnedRecords.load`. */
  async load(): Promise<void> {
    for (const each of [this.subnets, this.members, this.backends, this.descriptions])
      await each.load()
  }

  descriptionOf(member: NetworkMember): DescriptionRecord | undefined {
    if (member.kind === 'endpoint') return this.descriptions.get(member.unit, member.containerId)
    return member.listing && this.descriptions.get(member.service, member.listing.id)
  }

  /** Resolves with an upper bound on the number of machines that watch a changed record. Rejects with the store's errors. */
  async write(writes: OverlayWrites): Promise<number> {
    const subnets = await this.subnets.write(writes.subnets)
    // Write the descriptions first, because agents read a description when they see its member.
    await this.descriptions.write(writes.descriptions)
    // A container counts as recorded once it has an endpoint, so all its records must be there by then.
    const backends = await this.backends.write(writes.backends)
    const members = await this.members.write(writes.members, (each) =>
      each.kind === 'service' ? `${each.network}/${each.service}` : idOf(each),
    )
    if (subnets.length > 0 || backends.length > 0) return this.subnets.size
    const networks = new Set(members.map(({ network }) => network))
    return networks.values().flatMap(this.membersOf).take(this.subnets.size).toArray().length
  }

  #indexEndpoints(nameOf: (endpoint: EndpointRecord) => string) {
    const find = this.members.addIndex((each) =>
      each.kind === 'endpoint' ? nameOf(each) : undefined,
    )
    return (name: string) => find(name).filter((each) => each.kind === 'endpoint')
  }
}
