import t from 'tap'
import {
  assignSubnets,
  bridgeOfNetwork,
  chooseAddress,
  type SubnetsInput,
} from '../../../src/core/network/subnets.ts'

type Machine = SubnetsInput['machines'][number]
const machine = (id: string, more: Partial<Machine> = {}): Machine => ({
  id,
  address: '192.168.0.1',
  status: 'ready',
  ...more,
})
const assign = (
  machines: readonly Machine[],
  current: Record<string, string> = {},
  more: Partial<SubnetsInput> = {},
) =>
  Object.fromEntries(
    assignSubnets({
      range: '10.192.0.0/10',
      machines,
      current: new Map(Object.entries(current)),
      inUse: new Set(),
      ...more,
    }),
  )

t.test(
  'a new machine gets the lowest free subnet that contains no machine’s address',
  async (t) => {
    const machines = [machine('a'), machine('b', { address: '10.192.5.9' })]
    t.same(assign(machines, { b: '10.192.0.0/22' }), { a: '10.192.8.0/22', b: '10.192.0.0/22' })
  },
)

t.test('a machine keeps its subnet while containers may run on it', async (t) => {
  const current = { a: '10.192.0.0/22', b: '10.192.4.0/22', c: '10.192.8.0/22' }
  const machines = [
    machine('a', { status: 'lost' }),
    machine('b', { status: 'left' }),
    machine('c', { status: 'left', silent: true }),
  ]
  t.same(assign(machines, current), { a: current.a, b: current.b })
})

t.test(
  'after a change of the range, only machines without containers get a new subnet',
  async (t) => {
    const current = { a: '10.192.0.0/22', b: '10.192.4.0/22' }
    const more = { range: '172.20.0.0/16', inUse: new Set(['a']) }
    t.same(assign([machine('a'), machine('b')], current, more), {
      a: current.a,
      b: '172.20.0.0/22',
    })
  },
)

t.test('a machine gets no subnet when the range is full', async (t) => {
  const machines = ['a', 'b', 'c', 'd', 'e'].map((id) => machine(id))
  t.same(Object.keys(assign(machines, {}, { range: '10.0.0.0/20' })), ['a', 'b', 'c', 'd'])
})

t.test(
  'each address is assigned only once, and a container with a host name gets its own bridge',
  async (t) => {
    for (const [setsHostname, count, bridgeCount] of [
      [false, 509, 1],
      [true, 127, 127],
    ] as const) {
      const [used, devices] = [new Set<string>(), new Set<string | undefined>()]
      const request = {
        subnet: '10.192.4.0/22',
        setsHostname,
        isInternal: false,
        isUsed: (each: string) => used.has(each),
        sequence: 500,
      }
      for (let next = chooseAddress(request); next !== undefined; next = chooseAddress(request)) {
        used.add(next.address)
        devices.add(bridgeOfNetwork(next.network.Name)?.device)
      }
      t.same([used.size, devices.size], [count, bridgeCount])
      for (const reserved of [
        '10.192.4.0',
        '10.192.4.5',
        '10.192.6.0',
        '10.192.6.1',
        '10.192.7.255',
      ])
        t.notOk(used.has(reserved), reserved)
    }
  },
)

t.test(
  'an internal container has a bridge of its own, whose name the firewall recognizes',
  async (t) => {
    const request = {
      subnet: '10.192.4.0/22',
      setsHostname: false,
      isUsed: () => false,
      sequence: 0,
    }
    const { address, network } = chooseAddress({ ...request, isInternal: true })!
    t.equal(address, '10.192.5.254')
    t.same(bridgeOfNetwork(network.Name), { address: '10.192.5.252', device: 'jgd-oi0ac005fc' })
    t.equal(network.Options['com.docker.network.bridge.name'], 'jgd-oi0ac005fc')
  },
)
