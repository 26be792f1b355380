/** The addresses that DHCP has given to machines, and reservations. */
import * as Type from 'typebox'
import { JangadaError } from '../../../base/errors.ts'
import { bindingState, isLeased } from '../../../core/netboot/binding-state.ts'
import { parseMac } from '../../../core/netboot/hardware.ts'
import { formatIpv4, isHostIn, isIn, parseIpv4 } from '../../../base/network/ipv4.ts'
import { defaultLeaseSeconds } from '../../../core/netboot/subnet-settings.ts'
import { reservationMacOf } from '../../../core/network/floating.ts'
import { admissions, bindingsByAddress, machines } from '../../../core/records/keyspace.ts'
import type { BindingRecord } from '../../../core/records/schemas/boot.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import { admissionsByMac, isApproved } from '../../../core/trust/admission.ts'
import type { StoredBinding } from '../../boot/binding-copy.ts'
import {
  comparesOf,
  type GuardedWrite,
  replaceBindings,
  withQuarantinedAddress,
} from '../../boot/binding-writes.ts'
import { putEvent } from '../../cluster-state/events.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import {
  commitAndAwaitApplied,
  type Decision,
  readLocalRecord,
} from '../../cluster-state/record-access.ts'
import type { ApiContext } from '../context.ts'
import { badRequest } from '../errors.ts'
import {
  type LeaseRow,
  type LeasesResponse,
  leasesResponseSchema,
  leasesFreedSchema,
} from '../operation-response-schemas.ts'
import { type Route, route } from '../route.ts'
import { type KnownSubnet, readSubnets } from './subnets.ts'

const reservationSchema = Type.Object({
  address: Type.Optional(
    Type.String({ maxLength: 64, description: "Defaults to the client's current address." }),
  ),
})

/** `:lease` is a MAC address or an IP address. */
export const leaseRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/v1/leases',
    access: 'read',
    schema: {
      operationId: 'listDhcpLeases',
      summary: 'Lists the addresses that DHCP has given to machines',
      responses: { 200: leasesResponseSchema },
    },
    handler: (): Promise<LeasesResponse> => readLeases(context),
  }),
  route({
    method: 'PUT',
    url: '/v1/leases/:lease',
    access: 'admin',
    schema: {
      operationId: 'reserveDhcpLease',
      summary: 'Reserves an address for a network card',
      body: reservationSchema,
      responses: { 200: leasesResponseSchema },
    },
    handler: async ({ params, body }): Promise<LeasesResponse> => {
      const address = await commitAndAwaitApplied(context.store, () =>
        decideReservation(context, params.lease, body.address),
      )
      return readLeases(context, address)
    },
  }),
  route({
    method: 'DELETE',
    url: '/v1/leases/:lease',
    access: 'admin',
    schema: {
      operationId: 'freeDhcpLease',
      summary: 'Frees the address of a network card, and ends its reservation',
      responses: { 200: leasesFreedSchema },
    },
    handler: async ({ params }): Promise<{ readonly freed: readonly string[] }> => ({
      freed: await commitAndAwaitApplied(context.store, () => decideRelease(context, params.lease)),
    }),
  }),
]

/** All leases, or only the lease of `address`. */
async function readLeases(context: ApiContext, address?: string): Promise<LeasesResponse> {
  const subnets = await readSubnets(context)
  const leases = (await readRows(context, subnets)).filter(
    (row) => address === undefined || row.address === address,
  )
  const reserved = leases.filter(({ isReserved }) => isReserved)
  const withReservations = new Set(reserved.map((row) => findSubnet(subnets, row.address)))
  const warnings = [...withReservations].flatMap(
    (each) => (each && describeOtherServer(each)) ?? [],
  )
  return { leases, warnings }
}

/** Returns a warning that reservations have no effect, or undefined if the boot nodes assign the addresses. */
function describeOtherServer({ name, settings, otherServer }: KnownSubnet): string | undefined {
  if (otherServer === undefined && settings.dhcp !== 'proxy') return undefined
  const server =
    otherServer === undefined
      ? 'another DHCP server (dhcp=proxy)'
      : `the DHCP server ${formatIpv4(otherServer)}`
  return `reservations on ${name} have no effect while ${server} assigns the addresses. Next: reserve the address on that server`
}

async function readRows(
  context: ApiContext,
  subnets: readonly KnownSubnet[],
): Promise<readonly LeaseRow[]> {
  const { store, clock } = context
  const bindings = await listRecords(store, bindingsByAddress, 'linearizable')
  const subnetsByName = new Map(subnets.map((subnet) => [subnet.name, subnet]))
  const namesById = new Map(
    (await listRecords(store, machines, 'local')).map(({ value }) => [value.id, value.name]),
  )
  const known = (await listRecords(store, admissions, 'local')).map(({ value }) => value)
  const admissionOf = admissionsByMac(known)
  const rows = bindings.map(({ value }): LeaseRow => {
    const admission = admissionOf.get(value.mac)
    const isAdmitted = admission !== undefined && isApproved(admission)
    const subnet = subnetsByName.get(value.subnet) ?? findSubnet(subnets, value.address)
    const leaseSeconds = subnet?.settings.leaseSeconds ?? defaultLeaseSeconds
    const state = bindingState(value, { leaseSeconds, isAdmitted, nowMs: clock.wallMs() })
    return {
      address: value.address,
      mac: value.mac,
      subnet: value.subnet,
      state: leaseStates[state === 'declined' && value.moved === true ? 'current' : state],
      isReserved: value.reserved === true,
      isAdmitted,
      machineId: admission?.machineId ?? null,
      machineName:
        admission === undefined ? null : (namesById.get(admission.machineId) ?? admission.name),
      boundMs: value.boundMs,
      seenMs: value.seenMs === 0 ? null : value.seenMs,
    }
  })
  const numberOf = ({ address }: LeaseRow): number => parseIpv4(address) ?? 0
  return rows.toSorted((a, b) => numberOf(a) - numberOf(b))
}

const leaseStates = {
  current: 'leased',
  outdated: 'leased',
  expired: 'expired',
  free: 'expired',
  declined: 'declined',
} as const

/** Compares addresses, not names: the prefix length of a link may have changed since a binding was written. */
function contains({ subnet }: KnownSubnet, text: string): boolean {
  const address = parseIpv4(text)
  return address !== undefined && isHostIn(subnet, address)
}

/** If several subnets contain the address, prefers one on which a node serves DHCP. */
function findSubnet(subnets: readonly KnownSubnet[], address: string): KnownSubnet | undefined {
  const found = subnets.filter((subnet) => contains(subnet, address))
  return found.find(({ nodes }) => nodes.length > 0) ?? found[0]
}

/**
 * The bindings of a MAC address or an IP address. Throws JGD_BAD_REQUEST for any other text, and JGD_CONFLICT for a
 * floating address.
 */
function selectBindings(all: readonly StoredBinding[], text: string): readonly StoredBinding[] {
  const mac = parseMac(text)
  const address = parseIpv4(text)
  if (mac === undefined && address === undefined) {
    throw badRequest(
      `"${text}" is neither a MAC address nor an IP address`,
      'to list the leases: jangada boot lease ls',
    )
  }
  const addressText = address === undefined ? undefined : formatIpv4(address)
  const selected = all.filter(({ value }) => value.mac === mac || value.address === addressText)
  const floating = selected.find(
    ({ value }) => value.mac === reservationMacOf(value.address),
  )?.value
  if (floating === undefined) return selected
  throw new JangadaError('JGD_CONFLICT', `${floating.address} is a floating address`, {
    hint: `to remove it: jangada address rm ${floating.address}`,
  })
}

/** The MAC address and the IP address that the operator means. The client's lease supplies the one that is missing. */
function findReservation(
  all: Parameters<typeof selectBindings>[0],
  client: string,
  requested: string | undefined,
) {
  const clientLeases = selectBindings(all, client).filter(
    ({ value }) => value.declinedMs === undefined,
  )
  const mac = parseMac(client) ?? clientLeases[0]?.value.mac
  const address = parseIpv4(
    requested ?? (clientLeases.length === 1 ? (clientLeases[0]?.value.address ?? '') : ''),
  )
  if (mac === undefined || address === undefined) {
    throw requested === undefined || mac === undefined
      ? badRequest(
          clientLeases.length > 1
            ? `${client} has ${clientLeases.length} addresses`
            : `${client} has no lease`,
          'name the MAC address and the address: jangada boot lease reserve MAC ADDRESS',
        )
      : badRequest(`"${requested}" is not an IP address`)
  }
  return { mac, address }
}

async function decideReservation(
  context: ApiContext,
  client: string,
  requested: string | undefined,
): Promise<Decision<string>> {
  const { store, clock } = context
  if (parseIpv4(client) !== undefined && parseMac(requested ?? '') !== undefined) {
    throw badRequest(
      'the MAC address must come before the IP address',
      `jangada boot lease reserve ${requested} ${client}`,
    )
  }
  const all = await listRecords(store, bindingsByAddress, 'linearizable')
  const { mac, address } = findReservation(all, client, requested)
  const text = formatIpv4(address)
  const subnet = await requireAssignableAddress(context, text)
  const holder = all.find(({ value }) => value.address === text)
  const own = holder?.value.mac === mac ? holder.value : undefined
  if (own === undefined || own.declinedMs !== undefined) {
    await requireAddressUnused(context, mac, text, holder?.value)
  }
  // After a change of the prefix length, the card may have a binding for each length. A reservation that it has
  // declined ends too, or the card would return to it.
  const currentBindings = all.filter(
    ({ value }) =>
      value.mac === mac &&
      contains(subnet, value.address) &&
      (value.declinedMs === undefined || value.reserved === true),
  )
  const record: BindingRecord = {
    v: 1,
    mac,
    address: text,
    subnet: subnet.name,
    boundMs: own?.boundMs ?? clock.wallMs(),
    seenMs: own?.seenMs ?? 0,
    ...(own?.leaseSeconds !== undefined && { leaseSeconds: own.leaseSeconds }),
    ...(own?.boots === true && { boots: true }),
    reserved: true,
  }
  const replaced = [...new Set([holder, ...currentBindings])].filter(
    (binding) => binding !== undefined,
  )
  let write = replaceBindings(replaced, record)
  // The card uses its old address until it renews its lease or restarts, so that address must not be given out yet.
  for (const { value: old } of currentBindings) {
    if (old.address === text || old.seenMs === 0) continue
    write = withQuarantinedAddress(write, old, clock.wallMs())
  }
  return toDecision(context, text, [write], `${text} is reserved for ${mac}`)
}

/**
 * Rejects if another card has a lease for the address, or if a ready machine uses the address and the card `mac` does
 * not belong to that machine.
 */
async function requireAddressUnused(
  { store }: ApiContext,
  mac: string,
  address: string,
  holder: BindingRecord | undefined,
): Promise<void> {
  if (holder !== undefined && holder.mac !== mac && isLeased(holder)) {
    throw new JangadaError('JGD_CONFLICT', `${address} is leased to ${holder.mac}`, {
      hint: `free it first: jangada boot lease free ${address}`,
    })
  }
  const machine = (await listRecords(store, machines, 'local')).find(
    ({ value }) => value.status === 'ready' && usesAddress(value, address),
  )?.value
  if (machine === undefined) return
  const admission = await readLocalRecord(store, admissions, machine.id)
  if (admission?.value.macs.includes(mac) !== true) throw addressInUse(machine, address)
}

/** Resolves with the subnet of the address. Rejects when DHCP can never give the address to a machine. */
async function requireAssignableAddress(context: ApiContext, text: string): Promise<KnownSubnet> {
  const address = parseIpv4(text)
  const known = await readSubnets(context)
  const found = findSubnet(known, text)
  if (found === undefined || address === undefined) {
    const around = known.find(({ subnet }) => address !== undefined && isIn(subnet, address))
    throw badRequest(
      around === undefined
        ? `${text} is on no subnet of the cluster`
        : `${text} is the network or broadcast address of ${around.name}`,
      'see jangada boot subnet ls',
    )
  }
  const { router, nameServers, timeServers, relays } = found.settings
  if ([router, ...nameServers, ...timeServers, ...relays].includes(address)) {
    throw badRequest(`${text} is the address of a router or server of ${found.name}`)
  }
  const node = (await listRecords(context.store, machines, 'local')).find(({ value }) =>
    value.bootAddresses?.includes(text),
  )
  if (node === undefined) return found
  throw badRequest(`${text} is the address of ${node.value.name}, which serves DHCP`)
}

async function decideRelease(
  context: ApiContext,
  client: string,
): Promise<Decision<readonly string[]>> {
  const { store } = context
  const all = await listRecords(store, bindingsByAddress, 'linearizable')
  const selected = selectBindings(all, client)
  if (selected.length === 0) {
    throw new JangadaError('JGD_NOT_FOUND', `${client} has no lease`, {
      hint: 'to list the leases: jangada boot lease ls',
    })
  }
  const readyMachines = (await listRecords(store, machines, 'local')).flatMap(({ value }) =>
    value.status === 'ready' ? [value] : [],
  )
  const writes = selected.map((binding): GuardedWrite => {
    const { reserved, ...rest } = binding.value
    const usedBy = readyMachines.find((machine) => usesAddress(machine, rest.address))
    if (usedBy === undefined) return replaceBindings([binding])
    // Only the reservation ends: the machine keeps its address as an ordinary lease.
    if (reserved === true) return replaceBindings([binding], rest)
    throw addressInUse(usedBy, rest.address)
  })
  const freed = selected.map(({ value }) => value.address)
  return toDecision(context, freed, writes, `the lease of ${freed.join(', ')} was ended`)
}

const usesAddress = (machine: MachineRecord, address: string): boolean =>
  machine.address === address || machine.bootAddresses?.includes(address) === true

const addressInUse = ({ id, name }: MachineRecord, address: string): JangadaError =>
  new JangadaError('JGD_CONFLICT', `${name} uses ${address}`, {
    hint: `a machine of the cluster keeps its address: switch it off first, or remove it with "jangada machine rm ${id}"`,
  })

const toDecision = <T>(
  context: ApiContext,
  value: T,
  writes: readonly GuardedWrite[],
  message: string,
): Decision<T> => ({
  value,
  compare: writes.flatMap(comparesOf),
  then: [
    ...writes.flatMap(({ operations }) => operations),
    putEvent(context, { kind: 'lease.changed', severity: 'info', message }),
  ],
})
