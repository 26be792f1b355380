import t from 'tap'
import * as keyspace from '../../../../src/core/records/keyspace.ts'
import { makeNode, type Node } from '../fixture.ts'

const subnet = '10.77.0.0/24'

/** The machine `n1` serves DHCP on the subnet. */
async function makeBootNode(): Promise<Node> {
  const node = await makeNode()
  const id = node.context.machineId
  const dhcpSubnets = [{ subnet, router: '10.77.0.1', nameServers: ['10.77.0.2'] }]
  const machine = {
    v: 1,
    id,
    name: 'n1',
    address: '10.77.0.10',
    dhcpSubnets,
    keyHash: 'a'.repeat(64),
    metadata: {},
    status: 'ready',
    statusSinceMs: 0,
    bootId: '',
    cpus: 1,
    memoryBytes: 1,
    roleCeiling: 'voter',
    durable: true,
    version: '0',
    featureLevel: 1,
    architecture: 'amd64',
    liveRestore: true,
  } as const
  node.store.put(keyspace.machines.put({ ...machine, dhcpSubnets }, id))
  return node
}

t.test('subnets show the settings in force, and which of them are defaults', async (t) => {
  const node = await makeBootNode()
  const valueOf = async (name: string): Promise<string> => {
    const { subnets } = (await node.ask('GET', '/v1/subnets')).value
    t.match(subnets, [{ subnet, nodes: ['n1'] }])
    const { value, isDefault } = subnets[0].settings.find(
      (each: { name: string }) => each.name === name,
    )
    return `${value}${isDefault ? ' (default)' : ''}`
  }
  const set = (settings: Record<string, string>, cidr = subnet) =>
    node.ask('PATCH', '/v1/subnets', { subnet: cidr, settings })
  t.equal(await valueOf('router'), '10.77.0.1 (default)')
  t.equal(await valueOf('name-servers'), '10.77.0.2 (default)')

  t.equal((await set({ router: '10.77.0.3', 'lease-time': '12h' }, '10.77.0.10/24')).status, 200)
  t.equal(await valueOf('router'), '10.77.0.3')
  t.equal(await valueOf('lease-time'), '12h')

  for (const [settings, cidr, message] of [
    [{ range: '10.77.0.2-10.77.0.9' }, subnet, /contains 10\.77\.0\.3/],
    [{ router: '10.78.0.1' }, subnet, /10\.78\.0\.1 is not an address/],
    [{ router: 'x' }, subnet, /router=x: expected an address of the subnet, or none/],
    [{ routers: 'x' }, subnet, /no setting routers/],
    [{ router: '10.77.0.1' }, '10.77.0.0', /is not a subnet/],
    [{ router: '10.77.0.1' }, '10.77.0.0/25', /overlaps 10\.77\.0\.0\/24/],
  ] as const) {
    const refused = await set(settings, cidr)
    t.match(refused, { status: 400, value: { error: { code: 'JGD_BAD_REQUEST', message } } })
  }
  t.equal(await valueOf('router'), '10.77.0.3', 'refused changes change nothing')

  t.equal((await set({ router: '', 'lease-time': '' })).status, 200)
  t.equal(await valueOf('router'), '10.77.0.1 (default)')
  const { items } = await node.store.range(keyspace.subnets.range, 'local')
  t.same(items, [], 'a subnet without settings has no record')
})

t.test('settings are refused if their prefix length differs from that of the link', async (t) => {
  const node = await makeBootNode()
  const set = (dhcp: string, cidr: string) =>
    node.ask('PATCH', '/v1/subnets', { subnet: cidr, settings: { dhcp } })
  for (const other of ['10.77.0.0/16', '10.77.0.128/25']) {
    t.match(await set('proxy', other), {
      status: 400,
      value: { error: { message: /n1 serves 10\.77\.0\.0\/24/ } },
    })
  }
  const earlier = { v: 1, subnet: '10.77.0.0/25', dhcp: 'proxy' } as const
  node.store.put(keyspace.subnets.put(earlier, keyspace.subnetKeyPart(earlier.subnet)))
  t.equal((await set('', earlier.subnet)).status, 200, 'mismatched settings can be removed')
})

t.test('a subnet with a relay is served by every boot node', async (t) => {
  const node = await makeBootNode()
  const set = (settings: Record<string, string>, cidr: string) =>
    node.ask('PATCH', '/v1/subnets', { subnet: cidr, settings })
  const { status, value } = await set({ relay: '10.78.0.1' }, '10.78.0.0/24')
  t.equal(status, 200)
  const { settings, nodes } = value.subnets[0]
  t.same(nodes, ['n1'])
  const texts = settings.map(
    (each: { name: string; value: string }) => `${each.name}=${each.value}`,
  )
  for (const text of ['router=10.78.0.1', 'name-servers=10.77.0.2', 'dhcp=full']) {
    t.ok(texts.includes(text), text)
  }
  const refused = await set({ relay: '10.77.0.1' }, subnet)
  t.match(refused.value.error.message, /n1 is on 10\.77\.0\.0\/24 itself/)
  t.equal((await set({ relay: '10.77.0.1', dhcp: 'full' }, subnet)).status, 200)
})
