/**
 * A machine without a valid token or certificate cannot join. It gets an error code with the reason. The
 * cluster records an event, unless the machine stops before it sends its token. A machine that was admitted
 * as a worker runs units, but root there has no permissions in the cluster. A container cannot connect to the peer
 * port.
 */
import t from 'tap'
import type { TimeSeries } from '../../src/core/metrics/history.ts'
import { jangadaPath } from '../../rack/cluster.ts'
import { jangada, readyMachines, waitForStatus } from '../../rack/demo/expected-state.ts'
import { onNetwork, requestNode, statusOf } from '../../rack/demo/view.ts'
import { until } from '../../rack/until.ts'
import { promtoolComplaints } from '../support/promtool.ts'
import { startRack, waitFor, waitForEvent } from './rack-fixture.ts'
import { UnitClient, unitFile } from './unit-client.ts'

t.setTimeout(400_000)

// n2 is not in the cluster, and n3 is a worker.
const rack = await startRack(t, {
  hosts: 3,
  cluster: { clusterHosts: ['n1', 'n3'], workers: ['n3'] },
})
const nodeAddress = rack.host('n1').address
const token = (await jangada(rack, 'n1', 'token', 'add')).trim()

/** Runs `jangada join` on n2 with an empty state directory, and therefore with a new key. */
const join = (directory: string, tokenText: string) =>
  rack.exec(
    'n2',
    [
      jangadaPath,
      'join',
      '--no-check',
      nodeAddress,
      '--token-file',
      '-',
      '--state-dir',
      `/tmp/${directory}`,
    ],
    { input: tokenText },
  )

/** Changes one hexadecimal digit of `text`. */
const withOtherDigit = (text: string, at: number): string =>
  text.slice(0, at) + (text[at] === '0' ? '1' : '0') + text.slice(at + 1)

await t.test('a token with a wrong secret is refused', async (t) => {
  const { code, stderr } = await join('wrong-secret', withOtherDigit(token, token.length - 1))
  t.equal(code, 1)
  t.match(stderr, /JGD_TOKEN_INVALID/)
  t.match(await waitForEvent(rack, 'n1', 'JGD_TOKEN_INVALID'), { kind: 'access.refused' })
})

await t.test("a token is not sent if it pins another cluster's CA", async (t) => {
  // J1.<cluster>.<pin>.<id>.<secret>
  const pinAt = 'J1.'.length + 32 + 1
  const { code, stderr } = await join('wrong-pin', withOtherDigit(token, pinAt))
  t.equal(code, 1)
  t.match(stderr, /JGD_PIN_MISMATCH/)
})

await t.test('a used-up token is refused', async (t) => {
  const usedToken = (await jangada(rack, 'n1', 'token', 'add')).trim()
  t.match(await join('first', usedToken), { code: 0 })
  const { code, stderr } = await join('second', usedToken)
  t.equal(code, 1)
  t.match(stderr, /JGD_TOKEN_USED_UP/)
})

/** A script that connects to the peer port with the given certificate, and waits for the node to disconnect. */
const connectToPeerPort = `
  import { connect } from 'node:tls'
  const [host, cert, key] = process.argv.slice(1)
  const socket = connect({ host, port: 7382, cert, key, rejectUnauthorized: false })
  socket.on('error', () => undefined).resume()
  socket.on('close', () => process.stdout.write('closed'))`

await t.test('a certificate of another cluster is refused at the peer port', async (t) => {
  const directory = '/tmp/another-cluster'
  await rack.sh('n2', [jangadaPath, 'init', '--no-check', '--state-dir', directory])
  const read = (name: string) => rack.sh('n2', ['cat', `${directory}/${name}`])
  const certificate = await read('machine-cert.pem')
  const key = await read('machine-key.pem')
  t.equal(await onNetwork(rack, connectToPeerPort, [nodeAddress, certificate, key]), 'closed')
  t.match(await waitForEvent(rack, 'n1', 'JGD_WRONG_CLUSTER'), { kind: 'access.refused' })
})

await t.test('only n1 and n3 are ready machines of the cluster', async (t) => {
  // `jangada join` succeeded once on n2, but no node runs there.
  t.same(readyMachines(await statusOf(rack, 'n1')).toSorted(), ['n1', 'n3'])
})

await t.test(
  'root on a worker needs a token, and then has the permissions of the token',
  async (t) => {
    const onWorker = (words: readonly string[], input = '') =>
      rack.exec('n3', [jangadaPath, ...words], { input })
    t.match(await onWorker(['status']), { code: 0, stdout: /node .*n3 \(worker\)/ })
    t.match(await onWorker(['units']), { code: 1, stderr: /JGD_UNAUTHENTICATED/ })
    const write = 'dd if=/dev/zero of=/file bs=1M count=4 conv=fsync 2>/dev/null'
    const unit = unitFile('Global=true', {
      command: `sh -c "${write}; echo started; exec sleep 1000"`,
    })
    await new UnitClient(rack, 'n1').start('everywhere.service', unit)
    await rack.exec('n3', ['sh', '-c', 'umask 77; cat >/tmp/token'], {
      input: await jangada(rack, 'n1', 'token', 'add', '--scope', 'admin'),
    })
    const asAdmin = (words: readonly string[], input?: string) =>
      onWorker([...words, '--token-file', '/tmp/token'], input)
    t.match(await asAdmin(['start', 'everywhere']), { code: 0 })
    await waitForStatus(rack, 'n1', 'the unit runs on both machines', ({ units }) => {
      return units.filter(({ active }) => active === 'active').length === 2
    })
    const logs = await waitFor(rack, 'the container has printed', async () => {
      const result = await asAdmin(['logs', 'everywhere', '--machine', 'n1'])
      return (result.code !== 0 || result.stdout !== '') && result
    })
    t.match(logs, { stdout: /started/ })
    const exec = [
      'exec',
      '--token-file',
      '/tmp/token',
      '--machine',
      'n1',
      'everywhere',
      '--',
      'cat',
    ]
    t.match(await onWorker(exec, 'from the worker'), { code: 0, stdout: 'from the worker' })
    await rack.exec('n3', ['sh', '-c', 'head -c 300000 /dev/zero >/tmp/value'])
    t.match(await asAdmin(['kv', 'put', 'large', '--file', '/tmp/value']), { code: 0 })
    t.match(await asAdmin(['kv', 'get', 'large']), { code: 0 })
  },
)

await t.test(
  'containers can read the metrics of a machine, but cannot connect to its peer port',
  async (t) => {
    const connects = async (machine: string, port: number): Promise<boolean> => {
      const probe = ['everywhere', '--', 'nc', '-w', '3', nodeAddress, String(port)]
      const argv = [jangadaPath, 'exec', '--machine', machine, ...probe]
      return (await rack.exec('n1', argv, { input: '' })).code === 0
    }
    for (const machine of ['n1', 'n3']) {
      const what = `${machine} keeps its containers away from n1`
      await until(rack.clock, { what, timeoutMs: 60_000, pollMs: 500 }, async () => {
        const rules = await rack.sh(machine, ['iptables-save'])
        return rules.includes('-A FORWARD -j JANGADA-FORWARD') || undefined
      })
      t.ok(await connects(machine, 7380), machine)
      t.notOk(await connects(machine, 7382), machine)
    }
    // Without the firewall rule, the container can connect. The node may restore the rule before the probe has started.
    const what = 'the container connects without the rules'
    let probe: Promise<boolean> | undefined
    await until(rack.clock, { what, timeoutMs: 60_000, pollMs: 500 }, async () => {
      await rack.exec('n1', ['iptables', '-t', 'mangle', '-D', 'INPUT', '-j', 'JANGADA-INPUT'])
      probe ??= connects('n1', 7382)
      const hasConnected = await Promise.race([probe, Promise.resolve(undefined)])
      if (hasConnected === false) probe = undefined
      return hasConnected || undefined
    })
  },
)

await t.test('metrics are public and valid, and include unit names with status=full', async (t) => {
  const scrape = (machine: string): Promise<string> =>
    rack.sh('n2', [
      'curl',
      '--silent',
      '--fail',
      `http://${rack.host(machine).address}:7380/metrics`,
    ])
  const download = ['wget', '-O', '/dev/null', `${nodeAddress}:7380/metrics`]
  await jangada(rack, 'n1', 'exec', '--machine', 'n3', 'everywhere', '--', ...download)
  const valueOf = (text: string, name: string): number =>
    Number(new RegExp(`^jangada_${name}(?:{unit="everywhere.*})? (.*)`, 'm').exec(text)?.[1])
  // Poll, because a node caches its measurements for a second.
  const workerMetrics = await waitFor(
    rack,
    'the download of the container is counted',
    async () => {
      const text = await scrape('n3')
      return valueOf(text, 'container_network_receive_bytes_total') > 10_000 && text
    },
  )
  t.ok(valueOf(workerMetrics, 'container_cpu_usage_seconds_total') > 0)
  t.ok(valueOf(workerMetrics, 'container_memory_working_set_bytes') > 0)
  t.ok(valueOf(workerMetrics, 'container_disk_written_bytes_total') >= 4 * 2 ** 20)
  t.ok(valueOf(workerMetrics, 'machine_cpu_usage_seconds_total') > 0)
  const leaderMetrics = await scrape('n1')
  t.ok(valueOf(leaderMetrics, 'wal_sync_duration_seconds_count') > 0)
  t.match(leaderMetrics, /^jangada_placement_decisions_total{kind="place"} 2$/m)
  for (const text of [workerMetrics, leaderMetrics]) {
    t.equal(await promtoolComplaints(['check', 'metrics'], text), '')
  }
  await jangada(rack, 'n1', 'cluster', 'set', 'status=counts')
  await waitFor(rack, 'n3 names no unit', async () => !(await scrape('n3')).includes('everywhere'))
  t.match(await requestNode(rack, 'n1', 'GET', '/v1/machines/n3/metrics'), /unit="everywhere/)
  await waitFor(rack, 'the history has the usage of the worker', async () => {
    const text = await requestNode(rack, 'n1', 'GET', '/v1/machines/n3/metrics/history')
    return (JSON.parse(text) as TimeSeries).series['cpuCores']?.some((cores) => (cores ?? 0) > 0)
  })
})
