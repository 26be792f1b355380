import t from 'tap'
import type { Mac } from '../../../../src/core/netboot/hardware.ts'
import * as keyspace from '../../../../src/core/records/keyspace.ts'
import type { BindingRecord } from '../../../../src/core/records/schemas/boot.ts'
import type { AdmissionRecord } from '../../../../src/core/records/schemas/trust.ts'
import { StoreBindings } from '../../../../src/node/boot/store-bindings.ts'
import { ip } from '../../../core/netboot/clients.ts'
import { makeBootLink } from '../../boot/boot-link.ts'
import { clock, makeNode, type Node, silentLog } from '../fixture.ts'

const subnet = '10.77.0.0/24'
const phone = '52:54:00:00:00:21'
const server = '52:54:00:00:00:22'
const newcomer = '52:54:00:00:00:23'

async function makeNodeWithLeases(): Promise<Node> {
  const node = await makeNode()
  const nowMs = Date.now()
  const bind = (mac: string, address: string, seenMs: number): void => {
    const record: BindingRecord = { v: 1, mac, address, subnet, boundMs: seenMs, seenMs }
    // Both keys of a binding are written in one transaction.
    node.store.put(
      keyspace.bindingsByAddress.put(record, address),
      keyspace.bindingsByMachine.put(record, mac, keyspace.subnetKeyPart(subnet)),
    )
  }
  bind(phone, '10.77.0.150', nowMs - 24 * 3_600_000)
  bind(server, '10.77.0.9', nowMs - 24 * 3_600_000)
  const id = '2'.repeat(32)
  const admission: AdmissionRecord = {
    v: 1,
    machineId: id,
    state: 'joined',
    keyHash: 'a'.repeat(64),
    publicKey: '',
    name: 'rack7',
    macs: [server],
    uuid: '',
    address: '',
    by: 'nonce',
    tokenId: '',
    roleCeiling: 'worker',
    sticky: true,
    requestedMs: 0,
    decidedMs: 0,
  }
  node.store.put(keyspace.admissions.put(admission, id))
  const settings = { v: 1, subnet, router: '10.77.0.1' } as const
  node.store.put(keyspace.subnets.put(settings, keyspace.subnetKeyPart(subnet)))
  return node
}

const list = async (node: Node) => (await node.ask('GET', '/v1/leases')).value.leases

t.test('the DHCP lease list shows the owner and the state of each address', async (t) => {
  const node = await makeNodeWithLeases()
  t.match(await list(node), [
    { address: '10.77.0.9', mac: server, state: 'leased', isAdmitted: true, machineName: 'rack7' },
    { address: '10.77.0.150', mac: phone, state: 'expired', isAdmitted: false, machineId: null },
  ])
})

t.test('an operator reserves addresses, and frees them', async (t) => {
  const node = await makeNodeWithLeases()
  const reserve = (lease: string, address?: string) =>
    node.ask('PUT', `/v1/leases/${lease}`, address === undefined ? {} : { address })
  const free = (lease: string) => node.ask('DELETE', `/v1/leases/${lease}`)

  t.match((await reserve('10.77.0.150')).value.leases, [{ mac: phone, isReserved: true }])
  t.match((await reserve(newcomer, '10.77.0.20')).value.leases, [
    { address: '10.77.0.20', mac: newcomer, state: 'leased', isReserved: true, seenMs: null },
  ])
  t.match((await reserve(newcomer, '10.77.0.21')).value.leases, [{ address: '10.77.0.21' }])
  t.strictSame(
    (await list(node)).map((row: { address: string }) => row.address),
    ['10.77.0.9', '10.77.0.21', '10.77.0.150'],
    'a machine has one address on each subnet',
  )

  for (const [response, status, message] of [
    [reserve(newcomer, '10.77.0.150'), 409, /leased to 52:54:00:00:00:21/],
    [reserve(newcomer, '10.77.0.1'), 400, /address of a router/],
    [reserve(newcomer, '10.78.0.1'), 400, /on no subnet/],
    [reserve(newcomer, '10.77.0.255'), 400, /network or broadcast address of 10\.77\.0\.0\/24/],
    [reserve('10.77.0.30', newcomer), 400, /MAC address must come before the IP address/],
    [reserve('10.77.0.150', newcomer), 400, /MAC address must come before the IP address/],
    [reserve('52:54:00:00:00:99'), 400, /has no lease/],
    [reserve('x', '10.77.0.20'), 400, /neither a MAC address nor an IP address/],
    [free('10.77.0.77'), 404, /has no lease/],
  ] as const) {
    t.match(await response, { status, value: { error: { message } } })
  }

  t.same((await free(newcomer)).value, { freed: ['10.77.0.21'] })
  t.same((await free('10.77.0.150')).value, { freed: ['10.77.0.150'] })
  t.match(await list(node), [{ address: '10.77.0.9' }])
  const { items } = await node.store.range(keyspace.bindingsByMachine.range, 'local')
  t.equal(items.length, 1, 'both keys of each binding are gone')
})

t.test('a machine that is ready keeps its address', async (t) => {
  const node = await makeNodeWithLeases()
  const id = '2'.repeat(32)
  const machine = {
    v: 1,
    id,
    name: 'rack7',
    address: '10.77.0.9',
    keyHash: 'a'.repeat(64),
    metadata: {},
    status: 'ready',
    statusSinceMs: 0,
    bootId: '',
    cpus: 1,
    memoryBytes: 1,
    roleCeiling: 'worker',
    durable: false,
    version: '0',
    featureLevel: 1,
    architecture: 'amd64',
    liveRestore: true,
  } as const
  node.store.put(keyspace.machines.put(machine, id))
  const refused = await node.ask('DELETE', '/v1/leases/10.77.0.9')
  t.match(refused, { status: 409, value: { error: { message: /rack7 uses 10\.77\.0\.9/ } } })
  // Without an id, the command would remove the machine on which the operator types it.
  t.match(refused.value.error.hint, /"jangada machine rm [0-9a-f]{32}"/)
  const setRouter = { subnet, settings: { router: '10.77.0.9' } }
  t.match(await node.ask('PATCH', '/v1/subnets', setRouter), { status: 409 })

  node.store.put(keyspace.machines.put({ ...machine, address: '10.77.0.11' }, id))
  const reserve = (mac: string) => node.ask('PUT', `/v1/leases/${mac}`, { address: '10.77.0.11' })
  t.match(
    await reserve(newcomer),
    { status: 409, value: { error: { message: /rack7 uses 10\.77\.0\.11/ } } },
    'another card cannot reserve an address that the machine uses without a lease',
  )
  const declined = { v: 1, mac: newcomer, address: '10.77.0.11', subnet } as const
  const times = { boundMs: 1, seenMs: 1, declinedMs: Date.now() }
  node.store.put(keyspace.bindingsByAddress.put({ ...declined, ...times }, declined.address))
  t.match(await reserve(newcomer), { status: 409 }, 'a card that declined it cannot either')
  t.match(await reserve(server), { status: 200 })
})

t.test('the old address of a network card stays taken until its lease expires', async (t) => {
  const node = await makeNodeWithLeases()
  const reserve = (mac: string, address: string) =>
    node.ask('PUT', `/v1/leases/${mac}`, { address })
  const link = makeBootLink('10.77.0.10', 24, {
    pool: { first: ip('10.77.0.9'), last: ip('10.77.0.9') },
  })
  await reserve(server, '10.77.0.20')
  t.match(await list(node), [
    { address: '10.77.0.9', mac: server, state: 'leased', isReserved: false },
    { address: '10.77.0.20', mac: server, isReserved: true },
    { address: '10.77.0.150' },
  ])
  t.match(await reserve(newcomer, '10.77.0.9'), { status: 409 })
  const setRouter = { subnet, settings: { router: '10.77.0.9' } }
  t.match(await node.ask('PATCH', '/v1/subnets', setRouter), { status: 409 })
  t.match(await reserve(server, '10.77.0.9'), { status: 200 }, 'the same card can reserve it')
  await reserve(server, '10.77.0.20')

  const stop = new AbortController()
  t.teardown(() => stop.abort())
  let aheadMs = 0
  const dhcp = new StoreBindings({
    store: node.store,
    clock: { ...clock, wallMs: () => clock.wallMs() + aheadMs },
    log: silentLog,
    probe: { userOf: async () => undefined },
    reserved: () => [],
    onPoolFull: () => undefined,
    signal: stop.signal,
  })
  await dhcp.start().listed
  const renewal = { mac: server as Mac, subnet: link, isNetbootClient: false }
  const { address } = await dhcp.bind({ ...renewal, address: ip('10.77.0.9') })
  t.equal(address, ip('10.77.0.20'), 'the card cannot renew its old address')
  const request = { mac: newcomer as Mac, subnet: link, isNetbootClient: true }
  await t.rejects(dhcp.bind(request), { code: 'JGD_POOL_FULL' })
  aheadMs = link.settings().leaseSeconds * 1000
  t.equal((await dhcp.bind(request)).address, ip('10.77.0.9'))
})

t.test('after a subnet is widened, a reservation replaces the old lease', async (t) => {
  const node = await makeNodeWithLeases()
  await node.ask('PATCH', '/v1/subnets', { subnet, settings: { router: '' } })
  const wider = { subnet: '10.77.0.0/23', settings: { 'lease-time': '30d' } }
  await node.ask('PATCH', '/v1/subnets', wider)
  t.match((await list(node))[1], { mac: phone, state: 'leased' }, 'the new lease time applies')
  await node.ask('PUT', `/v1/leases/${server}`, { address: '10.77.1.20' })
  const { items } = await node.store.range(keyspace.bindingsByMachine.under(server), 'local')
  t.same(
    items.map((item) => keyspace.bindingsByMachine.read(item)?.value.address),
    ['10.77.1.20'],
  )
})

t.test('a reservation replaces the leases in both the old and the widened subnet', async (t) => {
  const node = await makeNodeWithLeases()
  await node.ask('PATCH', '/v1/subnets', { subnet, settings: { router: '' } })
  const wider = '10.77.0.0/23'
  await node.ask('PATCH', '/v1/subnets', { subnet: wider, settings: { 'lease-time': '30d' } })
  const address = '10.77.1.9'
  const record: BindingRecord = { v: 1, mac: server, address, subnet: wider, boundMs: 1, seenMs: 1 }
  node.store.put(
    keyspace.bindingsByAddress.put(record, address),
    keyspace.bindingsByMachine.put(record, server, keyspace.subnetKeyPart(wider)),
  )
  t.match(await node.ask('PUT', `/v1/leases/${server}`, { address: '10.77.1.20' }), { status: 200 })
  const { items } = await node.store.range(keyspace.bindingsByMachine.under(server), 'local')
  t.same(
    items.map((item) => keyspace.bindingsByMachine.read(item)?.value.address),
    ['10.77.1.20'],
  )
})

t.test('a new reservation ends one that the card has declined', async (t) => {
  const node = await makeNodeWithLeases()
  const declined = { v: 1, mac: newcomer, address: '10.77.0.21', subnet, reserved: true } as const
  const times = { boundMs: 1, seenMs: 0, declinedMs: 1 }
  node.store.put(keyspace.bindingsByAddress.put({ ...declined, ...times }, declined.address))
  await node.ask('PUT', `/v1/leases/${newcomer}`, { address: '10.77.0.22' })
  const { text } = await node.ask('GET', '/v1/leases')
  t.match(text, '"10.77.0.22"')
  t.notMatch(text, '"10.77.0.21"')
})
