/** The routes for the DHCP settings of subnets. See `core/netboot/subnet-settings.ts`. */
import * as Type from 'typebox'
import { JangadaError } from '../../../base/errors.ts'
import { formatSubnet, overlap, parseIpv4, parseSubnet } from '../../../base/network/ipv4.ts'
import type { Ipv4, Subnet } from '../../../base/network/ipv4.ts'
import { isLeased } from '../../../core/netboot/binding-state.ts'
import {
  effectiveSettings,
  findSubnetFault,
  type SubnetSettings,
  subnetSettings,
} from '../../../core/netboot/subnet-settings.ts'
import {
  bindingsByAddress,
  machines,
  subnetKeyPart,
  subnets,
} from '../../../core/records/keyspace.ts'
import type { SubnetRecord } from '../../../core/records/schemas/boot.ts'
import { putEvent } from '../../cluster-state/events.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import {
  commitAndAwaitApplied,
  type Decision,
  readLocalRecord,
  unchanged,
} from '../../cluster-state/record-access.ts'
import type { ApiContext } from '../context.ts'
import { badRequest } from '../errors.ts'
import {
  type SubnetRow,
  type SubnetsResponse,
  subnetsResponseSchema,
} from '../operation-response-schemas.ts'
import { type Route, route } from '../route.ts'
import { applyChanges } from '../setting-changes.ts'

/** The limit on subnets: enough for a large site. Each change reads all of them. */
const subnetsMax = 1000

const changesSchema = Type.Object({
  subnet: Type.String({
    maxLength: 64,
    description: 'Any address of the subnet, with its prefix length.',
  }),
  settings: Type.Record(Type.String({ maxLength: 64 }), Type.String({ maxLength: 1024 }), {
    minProperties: 1,
    maxProperties: 16,
    description: 'The new values, by setting name. An empty string restores the default.',
  }),
})

export const subnetRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/v1/subnets',
    access: 'read',
    schema: {
      operationId: 'listSubnets',
      summary: 'Lists the subnets with their DHCP settings',
      responses: { 200: subnetsResponseSchema },
    },
    handler: async (): Promise<SubnetsResponse> => ({ subnets: await readRows(context) }),
  }),
  route({
    method: 'PATCH',
    url: '/v1/subnets',
    access: 'admin',
    schema: {
      operationId: 'changeSubnet',
      summary: 'Changes DHCP settings of a subnet',
      body: changesSchema,
      responses: { 200: subnetsResponseSchema },
    },
    handler: async ({ body }): Promise<SubnetsResponse> => {
      const subnet = parseSubnet(body.subnet)
      if (subnet === undefined) {
        throw badRequest(
          `"${body.subnet}" is not a subnet for machines`,
          'use an address and a prefix length from 8 to 29, such as 10.77.0.0/24',
        )
      }
      const changes = Object.entries(body.settings)
      const name = await commitAndAwaitApplied(context.store, () =>
        decide(context, subnet, changes),
      )
      return { subnets: (await readRows(context)).filter((row) => row.subnet === name) }
    },
  }),
]

async function decide(
  context: ApiContext,
  subnet: Subnet,
  changes: readonly (readonly [string, string])[],
): Promise<Decision<string>> {
  const name = formatSubnet(subnet)
  const key = subnets.key(subnetKeyPart(name))
  const all = await listRecords(context.store, subnets, 'linearizable')
  const stored = all.find((record) => record.key === key)
  const before: SubnetRecord = stored?.value ?? { v: 1, subnet: name }
  const record = applyChanges('subnets', subnetSettings, before, changes)
  const others = all.flatMap((other) => (other.key === key ? [] : [other.value]))
  const hasSettings = subnetSettings.some((setting) => setting.isSet(record))
  const fault = hasSettings ? findSubnetFault(record, others) : undefined
  if (fault !== undefined) throw badRequest(fault)
  if (record.relays === undefined && changes.some(([, text]) => text !== '')) {
    await requirePrefixOfLink(context, subnet)
  }
  await requireChosenMode(context, record)
  await requireUnusedRouter(context, record)
  if (stored === undefined && others.length >= subnetsMax) {
    throw badRequest(`the cluster already has settings for ${subnetsMax} subnets`)
  }
  const changeTexts = changes.map(([setting, text]) =>
    text === '' ? `${setting} has its default again` : `${setting} is ${text}`,
  )
  const message = `DHCP settings of ${name} changed: ${changeTexts.join(', ')}`
  const write = hasSettings
    ? subnets.put(record, subnetKeyPart(name))
    : ({ kind: 'delete', key } as const)
  return {
    value: name,
    compare: [unchanged(key, stored)],
    then: [write, putEvent(context, { kind: 'subnet.changed', severity: 'info', message })],
  }
}

/** A node applies a subnet's settings only if the subnet has the same prefix length as the node's link. */
async function requirePrefixOfLink({ store }: ApiContext, subnet: Subnet): Promise<void> {
  const overlapping = (await listRecords(store, machines, 'local'))
    .filter(({ value }) => value.status === 'ready' && value.roleCeiling === 'voter')
    .flatMap(({ value: { name, dhcpSubnets = [] } }) =>
      dhcpSubnets.flatMap((each) => {
        const served = parseSubnet(each.subnet)
        return served !== undefined && overlap(served, subnet) ? [{ name, served }] : []
      }),
    )
  const [first] = overlapping
  if (first === undefined) return
  if (overlapping.some(({ served }) => served.prefixLength === subnet.prefixLength)) return
  throw badRequest(
    `${first.name} serves ${formatSubnet(first.served)}, so settings for ${formatSubnet(subnet)} would have no effect`,
    'name the subnet as "jangada boot subnet ls" shows it',
  )
}

/**
 * A node on the subnet may have found another DHCP server, and therefore supply only the boot options (proxy mode).
 * When the subnet has a DHCP relay, the node stops probing for other servers, so the operator must choose the mode
 * explicitly.
 */
async function requireChosenMode(
  { store }: ApiContext,
  { subnet, relays, dhcp }: SubnetRecord,
): Promise<void> {
  if (relays === undefined || dhcp !== undefined) return
  const node = (await listRecords(store, machines, 'local')).find(
    ({ value: { status, dhcpSubnets = [] } }) =>
      status !== 'left' && dhcpSubnets.some((served) => served.subnet === subnet),
  )
  if (node === undefined) return
  throw badRequest(
    `${node.value.name} is on ${subnet} itself, and would no longer look for other DHCP servers there`,
    'add dhcp=full if there is no other server, or dhcp=proxy if another server assigns the addresses',
  )
}

/** Rejects with JGD_CONFLICT when the address of the router or of a DHCP relay is leased to a machine. */
async function requireUnusedRouter(
  { store }: ApiContext,
  { router = 'none', relays = [] }: SubnetRecord,
): Promise<void> {
  for (const address of [router, ...relays]) {
    const holder = await readLocalRecord(store, bindingsByAddress, address)
    if (holder === undefined || !isLeased(holder.value)) continue
    throw new JangadaError('JGD_CONFLICT', `${address} is leased to ${holder.value.mac}`, {
      hint: `free it first: jangada boot lease free ${address}`,
    })
  }
}

export interface KnownSubnet {
  /** For example `10.77.0.0/24`. */
  readonly name: string
  readonly subnet: Subnet
  readonly record: SubnetRecord | undefined
  /** The settings in force. */
  readonly settings: SubnetSettings
  /** The names of the ready machines that serve DHCP on the subnet, directly or through its relays. */
  readonly nodes: readonly string[]
  /** The addresses to which the relays of the subnet can forward requests. */
  readonly relayTargets: readonly string[]
  /** With `dhcp=auto`: another DHCP server that a node has found. That server assigns the addresses. */
  readonly otherServer: Ipv4 | undefined
}

/** Reads every subnet that has settings or on which a node serves DHCP. The result is sorted by address. */
export async function readSubnets({
  store,
}: Pick<ApiContext, 'store'>): Promise<readonly KnownSubnet[]> {
  const records = await listRecords(store, subnets, 'linearizable')
  const recordOf = new Map(records.map(({ value }) => [value.subnet, value]))
  const nodes = (await listRecords(store, machines, 'local'))
    .flatMap(({ value }) => (value.status === 'ready' ? [value] : []))
    .toSorted((a, b) => (a.name < b.name ? -1 : 1))
  const served = nodes.flatMap(({ name, dhcpSubnets = [] }) =>
    dhcpSubnets.map((network) => ({ name, network })),
  )
  const bootAddresses = nodes.flatMap((node) => node.bootAddresses ?? [])
  const names = new Set([...recordOf.keys(), ...served.map(({ network }) => network.subnet)])
  const found = [...names].flatMap((name): readonly KnownSubnet[] => {
    const subnet = parseSubnet(name)
    if (subnet === undefined) return []
    const record = recordOf.get(name)
    // A relay can forward requests to any boot node.
    const servers =
      record?.relays === undefined
        ? served.filter(({ network }) => network.subnet === name)
        : served
    // Normally all nodes of a subnet have the same gateway and name servers.
    const { router = '', nameServers = [] } = servers[0]?.network ?? {}
    const settings = effectiveSettings(subnet, record, {
      router: parseIpv4(router),
      nameServers: nameServers.flatMap((address) => parseIpv4(address) ?? []),
    })
    const serverNames = [...new Set(servers.map((server) => server.name))]
    const relayTargets = record?.relays === undefined ? [] : bootAddresses
    const [otherServer] =
      settings.dhcp === 'auto'
        ? servers.flatMap(({ network }) => parseIpv4(network.otherServer ?? '') ?? [])
        : []
    return [{ name, subnet, record, settings, nodes: serverNames, relayTargets, otherServer }]
  })
  return found.toSorted((a, b) => a.subnet.address - b.subnet.address)
}

const readRows = async (context: ApiContext): Promise<readonly SubnetRow[]> =>
  (await readSubnets(context)).map(({ name, record, settings, nodes, relayTargets }) => ({
    subnet: name,
    nodes,
    relayTargets,
    settings: subnetSettings.map((setting) => ({
      name: setting.name,
      value: setting.format(settings),
      isDefault: record === undefined || !setting.isSet(record),
    })),
  }))
