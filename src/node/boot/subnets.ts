/** The DHCP settings of subnets, kept up to date from the store. */
import { formatSubnet, parseSubnet } from '../../base/network/ipv4.ts'
import type { Ipv4, Subnet } from '../../base/network/ipv4.ts'
import { effectiveSettings } from '../../core/netboot/subnet-settings.ts'
import type { NodeNetwork, SubnetSettings } from '../../core/netboot/subnet-settings.ts'
import { subnets } from '../../core/records/keyspace.ts'
import type { SubnetRecord } from '../../core/records/schemas/boot.ts'
import type { Clock } from '../../ports/clock.ts'
import type { Log } from '../../ports/log.ts'
import { startFollowing } from '../cluster-state/follow.ts'
import { RecordView } from '../cluster-state/record-view.ts'
import type { StoreAccess } from '../replica/store-access.ts'
import type { RelayedSubnet } from './bindings.ts'

export interface WatchSubnetsOptions {
  readonly store: Pick<StoreAccess, 'range' | 'watch'>
  readonly clock: Clock
  readonly log: Log
  readonly signal: AbortSignal
  /** This node's name servers. Machines behind a relay get them too, unless an operator has set others. */
  readonly nameServers: () => readonly Ipv4[]
}

export interface WatchedSubnets {
  /** Resolves when the records have been read. Until then, every subnet has the default settings. */
  readonly listed: Promise<void>
  /**
   * The settings in force. The result is cached until the records change, provided that the arguments are the same
   * objects.
   */
  readonly settingsOf: (subnet: Subnet, node: NodeNetwork) => SubnetSettings
  /** Returns the subnets that have relays. */
  readonly relayed: () => readonly RelayedSubnet[]
}

interface ComputedSettings {
  readonly records: ReadonlyMap<string, SubnetRecord>
  readonly node: NodeNetwork
  readonly settings: SubnetSettings
}

/** Watches the subnet records until `signal` aborts. */
export function watchSubnets(options: WatchSubnetsOptions): WatchedSubnets {
  let records: ReadonlyMap<string, SubnetRecord> = new Map()
  let relayed: readonly RelayedSubnet[] = []
  const view = new RecordView(subnets, () => {
    records = new Map(view.values.map((record) => [record.subnet, record]))
    relayed = view.values.flatMap((record) => relayedSubnet(record, options.nameServers) ?? [])
  })
  const { listed } = startFollowing({ ...options, range: subnets.range, copy: view })
  const computed = new WeakMap<Subnet, ComputedSettings>()
  return {
    listed,
    settingsOf: (subnet, node) => {
      const last = computed.get(subnet)
      if (last?.records === records && last.node === node) return last.settings
      const settings = effectiveSettings(subnet, records.get(formatSubnet(subnet)), node)
      computed.set(subnet, { records, node, settings })
      return settings
    },
    relayed: () => relayed,
  }
}

/** Undefined for a subnet without relays. */
function relayedSubnet(
  record: SubnetRecord,
  nameServers: () => readonly Ipv4[],
): RelayedSubnet | undefined {
  const subnet = parseSubnet(record.subnet)
  if (subnet === undefined || record.relays === undefined) return undefined
  const settings = (): SubnetSettings =>
    effectiveSettings(subnet, record, { router: undefined, nameServers: nameServers() })
  return { ...subnet, settings, relays: settings().relays }
}
