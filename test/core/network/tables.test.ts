import t from 'tap'
import { parseSubnet } from '../../../src/base/network/ipv4.ts'
import { findOverlaps, machinesToLeaveOut } from '../../../src/core/network/tables.ts'
import { tablesFor, type TablesInput } from './whole-tables.ts'
import type { BackendRecord } from '../../../src/core/records/schemas/overlay.ts'

const own = { v: 1, machine: 'a', subnet: '10.192.0.0/22' } as const
const input: TablesInput = {
  ownSubnet: own,
  subnets: [own, { v: 1, machine: 'b', subnet: '10.192.4.0/22' }],
  addressOf: (machine) => (machine === 'a' ? '192.168.0.1' : '192.168.0.2'),
  backends: [],
  publicKey: undefined,
  listeningPorts: new Set(),
}
const endpoint = (address: string, more: Partial<BackendRecord> = {}): BackendRecord => ({
  v: 1,
  address,
  unit: 'web@1.service',
  service: 'web@.service',
  machine: 'b',
  isReady: true,
  containerId: '0123456789ab',
  ports: [{ protocol: 'tcp', port: 80, target: 8000 }],
  ...more,
})
const backends = (endpoints: readonly BackendRecord[], more: Partial<TablesInput> = {}) =>
  tablesFor({ ...input, backends: endpoints, ...more })?.ports.flatMap((port) =>
    port.backends.map(({ address }) => address),
  )

t.test(
  'a port forwards to the ready containers, unless the machine itself listens on that port',
  async (t) => {
    const endpoints = [endpoint('y'), endpoint('x'), endpoint('z', { isReady: false })]
    t.same(backends(endpoints), ['x', 'y'])
    t.same(backends(endpoints, { listeningPorts: new Set(['80/tcp']) }), [])
    t.same(backends(endpoints, { listeningPorts: new Set(['80/udp']) }), ['x', 'y'])
  },
)

t.test('a port forwards to only one service, even while that service is not ready', async (t) => {
  t.same(backends([endpoint('x'), endpoint('y', { service: 'api@.service' })]), ['y'])
  t.same(backends([endpoint('x'), endpoint('y', { service: 'api@.service', isReady: false })]), [])
})

t.test(
  'a port that two services claim has no backends, and a forwarded port does not loop back',
  async (t) => {
    t.same(backends([endpoint('x', { contestedPorts: ['80/tcp'] })]), [])
    t.same(backends([endpoint('y', { isForwarded: true })]), ['y'])
    t.same(backends([endpoint('y', { isForwarded: true, machine: 'a' })]), [])
  },
)

t.test('each container answers only on the addresses that its own file names', async (t) => {
  const on = (address: string, hostAddress: string) =>
    endpoint(address, { ports: [{ protocol: 'tcp', port: 80, target: 8000, hostAddress }] })
  const all = [endpoint('w'), on('x', '10.0.0.0/24'), on('y', '10.0.0.5'), on('z', '10.0.0.5')]
  const routes = tablesFor({ ...input, backends: all })?.ports
  t.same(
    routes?.map(({ hostAddress, backends: { length } }) => [hostAddress, length]),
    [
      ['10.0.0.5', 2],
      ['10.0.0.0/24', 1],
      [undefined, 1],
    ],
  )
})

t.test(
  'a subnet is detected if it overlaps this machine’s address or another network',
  async (t) => {
    const overlappingMachines = (route: string, address: string) =>
      findOverlaps(input.subnets, [parseSubnet(route)!], address).map(({ machine }) => machine)
    t.same(overlappingMachines('10.1.0.0/16', '192.168.0.1'), [])
    t.same(overlappingMachines('10.1.0.0/16', '10.192.5.1'), ['b'])
    t.same(overlappingMachines('10.0.0.0/8', '192.168.0.1'), [], 'a wide route is no network')
    t.same(overlappingMachines('10.192.0.0/16', '192.168.0.1'), ['a', 'b'])
  },
)

t.test(
  'a machine that reports an address inside the overlay is dropped from the peers, and the other peers stay',
  async (t) => {
    const subnets = [...input.subnets, { v: 1, machine: 'liar', subnet: '10.192.8.0/22' } as const]
    const addressOf = (id: string) => (id === 'liar' ? '10.192.4.9' : input.addressOf(id))
    t.same(
      tablesFor({ ...input, subnets, addressOf })?.peers.map(({ subnet }) => subnet),
      ['10.192.4.0/22'],
    )
  },
)

t.test('a machine whose record has no plain IPv4 address is not a peer', async (t) => {
  t.equal(tablesFor(input)?.peers.length, 1)
  for (const address of ['n2.example', '192.168.0.2 dev eth0', '::ffff:192.168.0.2'])
    t.same(
      tablesFor({ ...input, addressOf: (id) => (id === 'a' ? '192.168.0.1' : address) })?.peers,
      [],
      address,
    )
})

t.test('an overlapping subnet stays if it is in use, unless it contains the machine', async (t) => {
  const routed = new Set(['10.192.0.0'])
  t.same([...machinesToLeaveOut(input.subnets, routed, '192.168.0.1')], ['b'])
  t.same([...machinesToLeaveOut(input.subnets, routed, '10.192.0.9')], ['a', 'b'])
})
