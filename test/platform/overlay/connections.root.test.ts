/** Open connections in real kernels: two machines with a container each, and a host outside the cluster. */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import path from 'node:path'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import t from 'tap'
import type { PortRoute } from '../../../src/base/network/overlay.ts'
import {
  addAddress,
  connectClient,
  makeNamespace,
  untilLinkRuns,
} from '../../node/boot/namespaces.ts'
import type { Calls } from './connections-process.ts'

const codeDirectory = t.testdir()

function startIn(namespace: string) {
  const inside = ['netns', 'exec', namespace]
  const program = path.join(import.meta.dirname, 'connections-process.ts')
  const child = spawn('ip', [...inside, process.execPath, program, codeDirectory], {
    stdio: ['pipe', 'pipe', 'inherit'],
  })
  const closed = once(child, 'close')
  const stop = async (): Promise<void> => {
    child.kill()
    await closed
  }
  t.teardown(stop)
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]()
  return {
    stop,
    shell: (script: string) =>
      execFileSync('ip', [...inside, 'sh', '-ec', script], { encoding: 'utf8' }),
    async call<Name extends keyof Calls>(
      name: Name,
      ...args: Parameters<Calls[Name]>
    ): Promise<unknown> {
      child.stdin.write(`${JSON.stringify([name, ...args])}\n`)
      return JSON.parse(String((await lines.next()).value))
    },
  }
}

async function until(isDone: () => unknown): Promise<void> {
  while (!(await isDone())) await sleep(50)
}

const machineOf = (number: number) => ({
  subnet: `10.192.${number * 4}.0/22`,
  overlayAddress: `10.192.${number * 4}.0`,
  address: `10.77.0.${number}`,
})

async function startMachine(number: number, namespace: string) {
  const host = startIn(namespace)
  const own = machineOf(number)
  const prefix = `10.192.${number * 4 + 2}`
  host.shell(`ip address add ${own.address}/24 dev eth0; ip route add default via 10.77.0.100
    ip link add jgd-o1 up address 02:00:00:00:00:01 type bridge; ip address add ${prefix}.1/29 dev jgd-o1
    cd /proc/sys/net/ipv4; echo 1 >ip_forward; echo 1 >conf/all/rp_filter`)
  const peers = [{ ...machineOf(3 - number), transport: { kind: 'plain' } }] as const
  const route = (...ports: PortRoute[]) =>
    host.call('apply', { own, publicKey: undefined, peers, ports })
  const routeAfterRestart = (...ports: PortRoute[]) =>
    host.call('applyAfterRestart', { own, publicKey: undefined, peers, ports })
  await route()
  const startContainer = async () => {
    const container = startIn(connectClient(t, namespace, 'veth'))
    host.shell('ip link set veth master jgd-o1; ip neighbour flush dev jgd-o1')
    container.shell(`ip address add ${prefix}.2/29 dev eth0; ip route add default via ${prefix}.1`)
    await untilLinkRuns(namespace, 'jgd-o1')
    for (const port of [5432, 5433]) await container.call('listen', port)
    return container
  }
  return { ...host, route, routeAfterRestart, startContainer }
}

const nearNamespace = makeNamespace(t)
const farNamespace = connectClient(t, nearNamespace, 'eth0')
const outside = startIn(connectClient(t, nearNamespace, 'eth1'))
addAddress(nearNamespace, 'eth1', '10.88.0.1/24')
outside.shell('ip address add 10.88.0.2/24 dev eth0')
const [near, far] = await Promise.all([
  startMachine(1, nearNamespace),
  startMachine(2, farNamespace),
])
const app = await near.startContainer()
let db = await far.startContainer()
// Firewalls such as ufw drop the packets that do not fit their connection.
for (const host of [near, outside])
  host.shell(
    'for chain in INPUT FORWARD OUTPUT; do iptables -I $chain -m conntrack --ctstate INVALID -j DROP; done',
  )

const address = '10.192.10.2'
const backends = [{ address, port: 5432 }]
const services = [{ address: '10.255.255.1', backends: [address] }]
await near.route({ protocol: 'tcp', port: 8000, backends })
await near.call('applyNetworks', {
  networks: [{ name: 'shop', sources: ['10.192.6.2'], destinations: [address], services }],
  internal: [],
})

const ways = [
  ['a virtual address', app, '10.255.255.1', 5432],
  ["the container's address, as from the proxy", app, address, 5432],
  ['a service port, from a container', app, '10.77.0.1', 8000],
  ['a service port, from outside', outside, '10.88.0.1', 8000],
  ['a service port, from the machine', near, '10.77.0.1', 8000],
  ['a service port of 127.0.0.1', near, '127.0.0.1', 8000],
] as const

async function connectAndCut(): Promise<void> {
  for (const [way, client, to, port] of ways) {
    for (const kind of ['idle', 'waiting', 'retransmitting'])
      await client.call('connect', `${kind}: ${way}`, to, port)
    await client.call('write', `waiting: ${way}`, 'query')
  }
  const sockets = (client: typeof app) => client.shell('ss -ti state established')
  for (const client of [app, outside, near]) await until(() => !sockets(client).includes('unacked'))
  far.shell('iptables -I INPUT -j DROP; iptables -I OUTPUT -j DROP')
  // The retransmissions are lost before any rule sees them. So they cannot cause the reset, as in a long backoff.
  near.shell(
    `for chain in PREROUTING OUTPUT; do iptables -t raw -I $chain -p tcp --tcp-flags PSH PSH -m length --length 500: -j DROP; done`,
  )
  for (const [way, client] of ways)
    await client.call('write', `retransmitting: ${way}`, 'x'.repeat(500))
  await until(() => sockets(outside).includes('backoff'))
}

const heal = () => far.shell('iptables -F INPUT; iptables -F OUTPUT')

async function notReset(): Promise<readonly string[]> {
  const names = []
  for (const [way, client] of ways) {
    for (const name of [`idle: ${way}`, `waiting: ${way}`, `retransmitting: ${way}`])
      if ((await client.call('state', name)) !== 'ECONNRESET') names.push(name)
  }
  return names
}

for (const filter of [0, 1]) {
  await t.test(
    `connections to a dead machine do not hang, with br_netfilter=${filter}`,
    async (t) => {
      near.shell(`echo ${filter} >/proc/sys/net/bridge/bridge-nf-call-iptables || true`)
      await connectAndCut()
      t.equal((await notReset()).length, 18)
      await near.call('reset', [
        { address: '10.192.10.3' },
        { address },
        { address: '10.192.10.4' },
      ])
      t.same(await notReset(), [])
      heal()
      for (const [way, client, to, port] of ways)
        t.equal(await client.call('connect', 'new', to, port), 'pong', way)
    },
  )
}

await t.test('a reset leaves other addresses and ports alone', async (t) => {
  await app.call('connect', 'gone', address, 5433)
  await app.call('connect', 'stays', address, 5432)
  await near.call('reset', [{ address, port: 5433 }, { address: '10.192.10.3' }])
  t.same([await app.call('state', 'gone'), await app.call('ping', 'stays')], ['ECONNRESET', 'pong'])
})

await t.test('one reset ends hundreds of connections', async (t) => {
  await app.call('connectMany', 600, address, 5433)
  t.equal(await near.call('tryReset', [{ address, port: 5433 }]), null)
  t.same(await app.call('statesOfMany', 600), ['ECONNRESET'])
})

await t.test('clients that do not answer delay no other, and are forgotten', async (t) => {
  const silent = `-A -p tcp -s 10.192.6.5 -d ${address} --dport 5433 --state ESTABLISHED -t 600`
  near.shell(`seq -f '${silent} --sport %g' 1000 | conntrack --load-file - >/dev/null`)
  await app.call('connectMany', 20, address, 5433)
  t.equal(await near.call('tryReset', [{ address, port: 5433 }]), null)
  t.same(await app.call('statesOfMany', 20), ['ECONNRESET'])
  t.equal(near.shell('conntrack -L -s 10.192.6.5 2>/dev/null | wc -l').trim(), '0')
})

await t.test('a connection is forgotten if its client cannot be challenged', async (t) => {
  near.shell(`ip route add unreachable 10.99.0.1
    conntrack -I -p tcp -s 10.99.0.1 -d ${address} --sport 1 --dport 5433 --state ESTABLISHED -t 600 2>&1`)
  await near.call('reset', [{ address, port: 5433 }])
  t.equal(near.shell('conntrack -L -s 10.99.0.1 2>/dev/null'), '')
})

await t.test('a connection that opens during a reset is left alone', async (t) => {
  // The silent client makes the reset last, and the other one has no route.
  near.shell('ip route replace unreachable 10.99.0.1')
  for (const client of ['10.192.6.5', '10.99.0.1'])
    near.shell(
      `conntrack -I -p tcp -s ${client} -d ${address} --sport 1 --dport 5432 --state ESTABLISHED -t 600 2>&1`,
    )
  await app.call('connect', 'earlier', '10.255.255.1', 5432)
  const reset = near.call('reset', [{ address }])
  await until(async () => (await app.call('state', 'earlier')) === 'ECONNRESET')
  await app.call('connect', 'later', '10.255.255.1', 5432)
  await reset
  // Without its entry, the server's next packet would not be translated.
  t.match(near.shell('conntrack -L -d 10.255.255.1 2>/dev/null'), /ESTABLISHED/)
  t.equal(await app.call('ping', 'later'), 'pong')
})

await t.test('a reset works on a machine that does not track loopback traffic', async (t) => {
  await app.call('connect', 'idle', address, 5433)
  near.shell('iptables -t raw -I OUTPUT -o lo -j NOTRACK')
  await near.call('reset', [{ address, port: 5433 }])
  near.shell('iptables -t raw -D OUTPUT -o lo -j NOTRACK')
  t.equal(await app.call('state', 'idle'), 'ECONNRESET')
})

await t.test('an idle connection does not hang because its first reset has failed', async (t) => {
  await app.call('connect', 'idle', address, 5433)
  // No other program can change a table that a running one owns.
  near.shell('nft delete table ip jangada-resets')
  const owner = spawn('ip', ['netns', 'exec', nearNamespace, 'nft', '--interactive'])
  t.teardown(() => owner.kill())
  owner.stdin.write('add table ip jangada-resets { flags owner; }\n')
  await until(() => near.shell('nft list tables').includes('jangada-resets'))
  t.match(await near.call('tryReset', [{ address, port: 5433 }]), /nft/)
  owner.kill()
  await once(owner, 'close')
  await near.call('reset', [{ address, port: 5433 }])
  t.equal(await app.call('state', 'idle'), 'ECONNRESET')
})

await t.test('after an unheard restart, only the old connections end', async (t) => {
  await connectAndCut()
  far.shell('ip link delete veth; conntrack -F 2>&1')
  await db.stop()
  db = await far.startContainer()
  heal()
  for (const [way, client, to, port] of ways) await client.call('connect', way, to, port)
  await near.call('check', [{ address }])
  t.same(await notReset(), [])
  for (const [way, client] of ways) t.equal(await client.call('ping', way), 'pong', way)
})

await t.test(
  'a UDP sender with a fixed port is heard after an update of the receiver',
  async (t) => {
    near.shell('ip route add local 10.88.0.50 dev lo')
    const senders = [
      [near, '127.0.0.1'],
      [outside, '10.88.0.1'],
      [outside, '10.88.0.50'],
      [app, '10.192.6.1'],
    ] as const
    await near.route()
    for (const [sender, to] of senders) await sender.call('sendDatagrams', to, 514)
    await near.route({ protocol: 'udp', port: 514, backends })
    for (const [, to] of senders)
      await t.resolves(
        until(() => db.call('hasHeard', `${to}:514`)),
        to,
      )
  },
)

await t.test('a UDP sender is heard when the port opens on its address too', async (t) => {
  await near.route({ protocol: 'udp', port: 515, hostAddress: '127.0.0.1', backends })
  await outside.call('sendDatagrams', '10.88.0.1', 515)
  await near.route({ protocol: 'udp', port: 515, backends })
  await t.resolves(until(() => db.call('hasHeard', '10.88.0.1:515')))
})

const untilTracked = (text: string) => until(() => near.shell('conntrack -L 2>&1').includes(text))

await t.test('a UDP sender is heard after a container has sent to it and ended', async (t) => {
  await near.route({ protocol: 'udp', port: 516, backends })
  // Masquerading keeps the source port, so the sender's packets look like replies.
  await app.call('sendOneDatagram', '10.88.0.2', 4516, 516)
  await untilTracked('dst=10.88.0.1 sport=4516 dport=516')
  await outside.call('sendDatagrams', '10.88.0.1', 516, 4516)
  await near.call('applyNetworks', { networks: [], internal: [] })
  await t.resolves(until(() => db.call('hasHeard', '10.88.0.1:516')))
})

await t.test('a UDP sender is heard if its container left while the node was down', async (t) => {
  const gone = [{ address: '10.192.10.6', port: 5432 }]
  await near.route({ protocol: 'udp', port: 517, backends: gone })
  await outside.call('sendDatagrams', '10.88.0.1', 517)
  await untilTracked('src=10.192.10.6')
  await near.routeAfterRestart({ protocol: 'udp', port: 517, backends })
  await t.resolves(until(() => db.call('hasHeard', '10.88.0.1:517')))
})
