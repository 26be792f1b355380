import t from 'tap'
import {
  type ConnectionLimits,
  type LimitedConnection,
  LimitedConnections,
} from '../../../src/platform/limits/connection-limits.ts'
import { fc } from '../../support/fast-check.ts'

const limits: ConnectionLimits = {
  total: 12,
  outside: 9,
  perAddress: 6,
  unauthenticated: 6,
  unauthenticatedPerAddress: 4,
}

interface TestConnection extends LimitedConnection {
  isClosed: boolean
}

function setUp() {
  const connections = new LimitedConnections(limits, () => undefined)
  const add = (address: string, isInside = false): TestConnection => {
    const connection: TestConnection = {
      address,
      isInside,
      isClosed: false,
      close: () => {
        connection.isClosed = true
      },
    }
    connections.add(connection)
    return connection
  }
  /** Adds connections on which an authenticated client has a request in progress. */
  const addBusy = (address: string, count: number): TestConnection[] =>
    Array.from({ length: count }, () => {
      const connection = add(address)
      connections.setAuthenticated(connection)
      connections.beginRequest(connection)
      return connection
    })
  return { connections, add, addBusy }
}

const isOpen = ({ isClosed }: TestConnection): boolean => !isClosed

t.test('a client with too many connections loses its longest-idle connections', (t) => {
  const { connections, add } = setUp()
  const [first, second, third, fourth] = ['a', 'a', 'a', 'a'].map((address) => add(address))
  if (first === undefined || second === undefined) throw new Error('there are four')
  connections.beginRequest(first)
  connections.endRequest(first)
  add('a')
  t.same(
    [first, second, third, fourth].map((connection) => connection && isOpen(connection)),
    [true, false, true, true],
  )
  t.end()
})

t.test('a flood from many addresses does not keep a new client out', (t) => {
  const { add } = setUp()
  const flood = ['a', 'a', 'a', 'b', 'b', 'b'].map((address) => add(address))
  const client = add('c')
  t.ok(isOpen(client))
  t.equal(flood.filter(isOpen).length, 5)
  t.end()
})

t.test(
  'connections with unauthenticated requests are closed to free capacity for a new client',
  (t) => {
    const { connections, add } = setUp()
    const flood = ['a', 'a', 'a', 'b', 'b', 'b'].map((address) => add(address))
    for (const connection of flood) connections.beginRequest(connection)
    t.ok(isOpen(add('c')))
    t.end()
  },
)

t.test('a request from an authenticated client is never interrupted', (t) => {
  const { add, addBusy } = setUp()
  const busy = [...addBusy('a', 6), ...addBusy('b', 3)]
  t.notOk(isOpen(add('c')), 'the new client is refused')
  t.ok(busy.every(isOpen))
  t.end()
})

t.test('some connections stay reserved for the machines of the cluster', (t) => {
  const { add, addBusy } = setUp()
  addBusy('a', 6)
  addBusy('b', 6)
  const machines = ['n1', 'n2', 'n3'].map((address) => add(address, true))
  t.ok(machines.every(isOpen))
  t.end()
})

t.test('a client that pipelines many requests without reading a response is disconnected', (t) => {
  const { connections, add } = setUp()
  const outside = add('a')
  const inside = add('n1', true)
  for (let count = 0; count < 17; count += 1) {
    for (const connection of [outside, inside]) connections.beginRequest(connection)
  }
  t.same([isOpen(outside), isOpen(inside)], [false, true])
  t.end()
})

t.test('no sequence of events exceeds a limit', async () => {
  const event = fc.record({
    kind: fc.constantFrom('add', 'add', 'add', 'begin', 'end', 'authenticate', 'remove'),
    address: fc.constantFrom('a', 'b', 'c', 'd'),
    at: fc.nat(20),
  })
  await fc.assert(
    fc.property(fc.array(event, { maxLength: 200 }), (events) => {
      const { connections, add } = setUp()
      const open = new Map<TestConnection, { requests: number; isAuthenticated: boolean }>()
      for (const { kind, address, at } of events) {
        if (kind === 'add') {
          const busy = [...open].filter((each) => each[1].requests > 0 && each[1].isAuthenticated)
          open.set(add(address, address === 'd'), { requests: 0, isAuthenticated: false })
          if (!busy.every(([connection]) => isOpen(connection))) return false
        }
        const [connection, state] = [...open][at % Math.max(1, open.size)] ?? []
        if (connection === undefined || state === undefined) continue
        if (kind === 'begin') {
          connections.beginRequest(connection)
          state.requests += 1
        } else if (kind === 'end' && state.requests > 0) {
          connections.endRequest(connection)
          state.requests -= 1
        } else if (kind === 'authenticate') {
          connections.setAuthenticated(connection)
          state.isAuthenticated = true
        } else if (kind === 'remove') {
          connections.remove(connection)
          open.delete(connection)
        }
        for (const each of open.keys()) if (each.isClosed) open.delete(each)
        const all = [...open]
        const count = (isCounted: (entry: (typeof all)[number]) => boolean): number =>
          all.filter(isCounted).length
        const perAddress = ['a', 'b', 'c', 'd'].map((name) =>
          count(([one]) => one.address === name),
        )
        if (all.length !== connections.size || all.length > limits.total) return false
        if (count(([one]) => !one.isInside) > limits.outside) return false
        if (Math.max(...perAddress) > limits.perAddress) return false
      }
      return true
    }),
  )
})
