/** Runs Debian's etcdctl and curl against three voters and a worker. The tests share the cluster and run in order. */
import t from 'tap'
import type { MembersResponse, TokenCreated } from '../../src/node/api/response-schemas.ts'
import { eventually, type NodeHost, setEtcd, startNodes } from '../support/etcd-hosts.ts'

t.setTimeout(600_000)

const hosts = await startNodes(t, { voters: 3, workers: 1 })
const [n1, n2, n3, worker] = hosts as readonly [NodeHost, NodeHost, NodeHost, NodeHost]
const voters = [n1, n2, n3]

/** Resolves with the three voters, the leader first. */
const byRole = (): Promise<readonly [NodeHost, NodeHost, NodeHost]> =>
  eventually('all voters know the same leader', async () => {
    const responses = await Promise.all(
      voters.map((host) => host.api<MembersResponse>('GET', '/v1/members')),
    )
    const names = new Set(
      responses.map(({ members }) => members.find(({ isLeader }) => isLeader)?.name),
    )
    const leader = voters.find(({ name }) => names.size === 1 && names.has(name))
    return (
      leader &&
      ([leader, ...voters.filter((host) => host !== leader)] as [NodeHost, NodeHost, NodeHost])
    )
  })

const put = async (host: NodeHost, words: string): Promise<number> =>
  JSON.parse(await host.output(`etcdctl put ${words} -w json`)).header.revision

const retryUntilSuccess = (host: NodeHost, script: string): Promise<unknown> =>
  eventually(script, async () => (await host.sh(script)).code === 0)

t.test(
  'every machine serves the same keys, and a worker cannot access the keys under /jangada/',
  async (t) => {
    await put(worker, 'from worker')
    t.equal(await n2.output('etcdctl get from --print-value-only'), 'worker')
    t.equal(await worker.output('etcdctl get --prefix "" --keys-only'), 'from')
    t.match((await worker.sh('etcdctl put /jangada/x y')).stdout, /permission denied/)
    await worker.output('head -c 900000 /dev/urandom >large; etcdctl put large <large')
    await worker.output('etcdctl get large --print-value-only | head -c -1 | cmp - large')
    t.match(
      await worker.output(`curl -s 127.0.0.1:2379/v3/kv/range -d '{"key":"ZnJvbQ=="}'`),
      /"d29ya2Vy"/,
    )
    t.equal(await worker.output('ETCDCTL_API=2 etcdctl set /v2 värde'), 'värde')
    t.match(
      await worker.output('etcdctl member list'),
      /^\w+, started, n4, , http:\/\/127.0.0.1:2379, false$/,
    )
  },
)

t.test("etcdctl lists the machines under fleet's keys, and cannot change them", async (t) => {
  const listed = await n2.output('ETCDCTL_API=2 etcdctl ls --recursive /_coreos.com/fleet')
  t.equal(listed.match(/^\/_coreos.com\/fleet\/machines\/\w+\/object$/gm)?.length, hosts.length)
  const removal = await n2.sh('ETCDCTL_API=2 etcdctl rm --recursive /_coreos.com/fleet/machines')
  t.match(removal.stdout, 'is a view')
})

t.test('etcdctl shows why a call is not supported', async (t) => {
  const reasons = {
    'member remove 1': 'the cluster chooses its members itself',
    'snapshot save saved.db': 'to save a snapshot, use "jangada cluster snapshot save"',
    defrag: 'the store needs no defragmentation',
    'user list': 'users and roles are managed with',
  }
  for (const [command, reason] of Object.entries(reasons)) {
    const { code, stdout } = await n2.sh(`etcdctl ${command}`)
    t.not(code, 0, command)
    t.match(stdout, `code = Unimplemented desc = jangada: not supported: ${reason}`)
  }
})

t.test('the local etcd ports accept connections only from loopback', async (t) => {
  t.equal((await n2.sh(`curl -s ${n1.address}:2379/version`)).code, 7, 'refused')
  // n2 stands in for a container behind a bridge on which Docker has set `route_localnet`.
  await n1.output('sysctl -w net.ipv4.conf.eth0.route_localnet=1')
  await n1.output(`iptables -t nat -A PREROUTING -p tcp --dport 2379 -j DNAT --to 127.0.0.1`)
  t.match((await n2.sh(`curl -sS ${n1.address}:2379/version`)).stdout, /reset by peer|Empty reply/)
  await n1.output('iptables -t nat -F PREROUTING')
})

t.test(
  'after the leader dies, renewed leases stay, others expire, and watches resume',
  async (t) => {
    const [leader, follower] = await byRole()
    const start = String(await put(follower, 'l/start 1'))
    const watches = [leader, follower, worker].map((host) =>
      host.start('etcdctl', 'watch', '--prefix', 'l/', '--rev', start),
    )
    await Promise.all(watches.map((each) => each.waitFor(/start/)))
    // Each lock has a lease, which etcdctl renews through the node on the same host.
    const renewed = follower.start('etcdctl', 'lock', '--ttl', '30', 'l/renewed')
    await renewed.waitFor(/l\/renewed\/\w+\n/)
    const abandoned = leader.start('etcdctl', 'lock', '--ttl', '8', 'l/abandoned')
    await abandoned.waitFor(/l\/abandoned/)
    await Promise.all([leader.node.kill(), abandoned.kill()])
    await retryUntilSuccess(follower, 'etcdctl endpoint health')
    await put(follower, 'l/during 1')
    const lease = /l\/renewed\/(\w+)/.exec(renewed.output)?.[1]
    // Detect a renewal by the remaining TTL going up. Checking that the lease outlives a short TTL would be flaky on
    // slow machines.
    let leastSeconds = Infinity
    await eventually('the new leader has renewed the lease', async () => {
      const { stdout } = await worker.sh(`etcdctl lease timetolive ${lease}`)
      const seconds = Number(/remaining\((\d+)s\)/.exec(stdout)?.[1])
      if (seconds < leastSeconds) leastSeconds = seconds
      return seconds > leastSeconds
    })
    await watches[1]?.waitFor(/DELETE/)
    t.match(
      await worker.output(`etcdctl lease timetolive ${lease} --keys`),
      /TTL\(30s\).*l\/renewed/,
    )
    t.match(await worker.output(`etcdctl lease keep-alive --once ${lease}`), /with TTL\(30\)/)
    await leader.up()
    for (const watch of watches) {
      await watch.waitFor(/DELETE\nl\/\w+\//)
      await watch.waitFor(/l\/during\n/)
    }
    const [events, ...others] = watches.map(({ output }) =>
      output
        .match(/(PUT|DELETE)\nl\/\w+/g)
        ?.join(' ')
        .replaceAll('\n', ' '),
    )
    // On a slow machine, the lease expires before the put.
    t.match(
      events,
      /^PUT l.start PUT l.renewed PUT l.abandoned (PUT l.during DELETE l.abandoned|DELETE l.abandoned PUT l.during)$/,
    )
    t.same(others, [events, events])
    await Promise.all([...watches, renewed].map((each) => each.kill()))
  },
)

t.test(
  'a watch that cannot resume after a compaction fails with the compaction error',
  async (t) => {
    const [leader, follower] = await byRole()
    const watch = follower.start('etcdctl', 'watch', 'c', '--rev', String(await put(leader, 'c 1')))
    await watch.waitFor(/PUT\nc\n1/)
    watch.signal('SIGSTOP')
    await follower.node.kill()
    await put(leader, 'c 2')
    await worker.output(`etcdctl compaction ${await put(leader, 'c 3')}`)
    await follower.up()
    await retryUntilSuccess(follower, 'etcdctl endpoint health')
    watch.signal('SIGCONT')
    t.not(await watch.exited, 0)
    t.match(
      watch.output,
      /watch was canceled \(etcdserver: mvcc: required revision has been compacted\)/,
    )
    t.match((await worker.sh('etcdctl watch c --rev 1')).stdout, /has been compacted/)
  },
)

t.test('without a quorum, only serializable reads succeed', async (t) => {
  const [leader, follower, survivor] = await byRole()
  const watch = survivor.start('etcdctl', 'watch', 'q', '--rev', String(await put(survivor, 'q 1')))
  await watch.waitFor(/PUT/)
  for (const { node } of [leader, follower]) node.signal('SIGSTOP')
  await watch.exited
  t.pass('losing the leader cancels a watch that requires a leader')
  const gateway = (path: string, body: string) =>
    survivor.output(`curl -s -w ' %{http_code}' 127.0.0.1:2379/${path} ${body && `-d '${body}'`}`)
  const [written, read, renewed, health, ready, live] = await Promise.all([
    survivor.sh('etcdctl put q 2 --command-timeout 20s'),
    gateway('v3/kv/range', '{"key":"cQ=="}'),
    gateway('v3/lease/keepalive', '{"ID":1}'),
    gateway('health', ''),
    gateway('readyz', ''),
    gateway('livez', ''),
  ])
  t.match(written.stdout, /Error: etcdserver: no leader/)
  for (const response of [read, renewed])
    t.match(response, /"etcdserver: no leader","code":14} 503$/)
  t.equal(health, '{"health":"false"} 503')
  t.match(ready, /^\[-\]linearizable_read failed.* 503$/ms)
  t.equal(live, 'ok\n 200')
  t.equal(await survivor.output('etcdctl get q --consistency s --print-value-only'), '1')
  for (const { node } of [leader, follower]) node.signal('SIGCONT')
  await retryUntilSuccess(survivor, 'etcdctl put q 3')
})

t.test('with etcd=tls, clients need a token, and revocation ends their access', async (t) => {
  await byRole()
  const localWatch = worker.start(
    'curl',
    '-sN',
    '127.0.0.1:2379/v3/watch',
    '-d',
    '{"create_request":{}}',
  )
  await localWatch.waitFor(/created/)
  await setEtcd(hosts, 'tls')
  await localWatch.exited
  const { token, id } = await n1.api<TokenCreated>('POST', '/v1/tokens', { role: 'deploy' })
  const alice = await n1.api<TokenCreated>('POST', '/v1/tokens', { name: 'alice', role: 'read' })
  const via = ({ address }: NodeHost): string =>
    `etcdctl --endpoints https://${address}:2379 --cacert state/ca.pem`
  const asToken = `--user any:${token}`
  const asAlice = `--user any:${alice.token}`
  for (const host of [n2, worker]) {
    await retryUntilSuccess(n1, `${via(host)} ${asToken} put tls ${host.name}`)
    t.match((await n1.sh(`${via(host)} get tls`)).stdout, /user name is empty/)
    t.match((await n1.sh(`${via(host)} --user any:guess get tls`)).stdout, /authentication failed/)
  }
  t.equal(await n1.output(`${via(n1)} ${asAlice} get tls --print-value-only`), 'n4')
  t.match((await n1.sh(`${via(n1)} ${asAlice} put tls x`)).stdout, /permission denied/)
  t.match((await n1.sh(`${via(worker)} ${asAlice} put tls x`)).stdout, /permission denied/)
  const asMachine = '--cert state/machine-cert.pem --key state/machine-key.pem'
  t.match((await n1.sh(`${via(n1)} ${asMachine} get tls`)).stdout, /user name is empty/)
  const urls = (await n1.output(`${via(n1)} ${asAlice} member list`)).match(/https:[^,]+/g)
  t.same(
    urls?.toSorted(),
    voters.map(({ address }) => `https://${address}:2379`),
  )
  t.match(await n1.jangada('cluster audit --json'), /via 10.77.0.4[^}]*\/v3\/kv\/put\?key=tls/)
  const watches = [`${via(worker)} ${asToken}`, `${via(n1)} ${asAlice}`].map((client) =>
    n1.start(...client.split(' '), 'watch', 'revoked'),
  )
  await eventually('the watches have started', async () => {
    await n1.output(`${via(n1)} ${asToken} put revoked 1`)
    return watches.every(({ output }) => output.includes('PUT'))
  })
  await n1.api('DELETE', `/v1/tokens/${id}`)
  await n1.api('DELETE', '/v1/tokens/alice')
  for (const watch of watches) t.not(await watch.exited, 0, 'the watch ends')
})

t.test('if the port is in use, the node warns, and binds the port once it is free', async (t) => {
  await n1.api('PATCH', '/v1/settings', { settings: { etcd: 'off' } })
  await retryUntilSuccess(n1, '! ss -Hltn | grep -E ":(2379|4001) "')
  const other = n1.start('etcd')
  await other.waitFor(/serving insecure client requests/)
  await n1.api('PATCH', '/v1/settings', { settings: { etcd: 'local' } })
  await n1.node.waitFor(/"warn".*"port":2379.*EADDRINUSE/)
  await retryUntilSuccess(n1, 'etcdctl --endpoints 127.0.0.1:4001 get tls | grep n4')
  await other.kill()
  await retryUntilSuccess(n1, 'etcdctl get tls | grep n4')
  t.pass()
})
