/** Forwarding to a syslog server that fails. `test/platform/syslog.root.test.ts` sends to a real server. */
import t from 'tap'
import { parseSyslogServer } from '../../../src/base/logs/syslog.ts'
import { clusterSettings } from '../../../src/core/records/keyspace.ts'
import { NodeLogs } from '../../../src/node/logs/node-logs.ts'
import type { Metrics } from '../../../src/ports/metrics.ts'
import { SimulatedClock } from '../../sim/ports/clock.ts'
import { SimulatedDisk } from '../../sim/ports/disk/disk.ts'
import { noMetrics } from '../../sim/ports/logs-and-metrics.ts'
import { SimulatedSyslog } from '../../sim/ports/syslog.ts'
import { AgentFixture, cluster, ownId } from '../agent/fixture.ts'
import { silentLog } from '../api/fixture.ts'
import { SimulatedAccessLogFiles } from '../../sim/ports/access-log-files.ts'

const settings = {
  v: 1,
  clusterId: cluster,
  createdMs: 0,
  featureLevel: 1,
  voters: 3,
  admission: 'auto',
  status: 'full',
} as const

async function startMachine() {
  const fixture = new AgentFixture()
  const { store, time, engine } = fixture
  const server = new SimulatedSyslog()
  const logs = new NodeLogs({
    machineId: ownId,
    core: {
      store,
      connections: {} as never,
      forwarder: {} as never,
      knownMembers: () => [],
      machines: { listeners: new Set<() => void>() },
      machine: () => undefined,
    },
    clock: new SimulatedClock(time, fixture.random.fork()),
    log: silentLog,
    syslog: server,
  })
  const counts = new Map<string, number>()
  const metrics: Metrics = {
    ...noMetrics,
    count: (name, _labels, by = 1) => void counts.set(name, (counts.get(name) ?? 0) + by),
  }
  fixture.place('web.service', ['ExecStart=/usr/bin/docker run busybox:jangada', 'Restart=always'])
  fixture.agent.start()
  logs.start({
    runs: fixture.agent.runs,
    accessLogFiles: new SimulatedAccessLogFiles(),
    machineName: 'n1',
    disk: new SimulatedDisk(fixture.random.fork()).mount(),
    metrics,
    signal: new AbortController().signal,
  })
  await fixture.untilState('web.service', 'active/running')
  const containerId = (): string => engine.running[0]?.id ?? ''
  return {
    fixture,
    server,
    counts,
    containerId,
    texts: () => server.texts,
    print: async (...texts: readonly string[]): Promise<void> => {
      for (const text of texts)
        engine.print(containerId(), text, text === 'failed' ? 'stderr' : 'stdout')
      await time.runFor(3000)
    },
    set: async (syslog: string | undefined): Promise<void> => {
      store.put(clusterSettings.put({ ...settings, ...(syslog && { syslog }) }, 'cluster'))
      await time.runFor(3000)
    },
  }
}

t.test('each line is sent once while the setting is on, even across restarts', async (t) => {
  const { fixture, server, containerId, texts, print, set } = await startMachine()
  await print('too early')
  await set('tcp://one')
  await print('failed')
  const time = String.raw`2026-01-01T00:00:\d\d\.\d{6}Z`
  t.match(server.messages, [
    new RegExp(`^<27>1 ${time} n1 web.service ${containerId().slice(0, 12)} - - failed$`),
  ])
  fixture.engine.print(containerId(), 'last words')
  fixture.engine.killContainer(containerId())
  await fixture.time.runFor(5000)
  await print('second run')
  fixture.engine.crash()
  await print('engine is down')
  fixture.engine.restart()
  await print()
  await set('udp://two')
  await print('elsewhere')
  await set(undefined)
  await print('too late')
  t.same(texts(), ['failed', 'last words', 'second run', 'engine is down', 'elsewhere'])
  t.same(server.hosts, ['one', 'two'])
})

t.test('lines are queued while the server is down, and dropped lines are counted', async (t) => {
  const { server, counts, texts, print, set } = await startMachine()
  await set('tcp://one')
  server.isUp = false
  const lines = Array.from({ length: 6000 }, (_, at) => String(at).padEnd(1000))
  await print(...lines)
  server.isUp = true
  await print()
  const dropped = counts.get('jangada_syslog_dropped_lines_total') ?? 0
  t.ok(dropped > 0 && dropped < 3000, `${dropped} lines`)
  t.equal(texts().slice(0, -1).join(), lines.slice(0, -dropped).join())
  t.equal(texts().at(-1), `${dropped} lines were dropped, because this server was down or too slow`)
})

t.test('the setting names a protocol, a host, and a port and options', async (t) => {
  t.same(parseSyslogServer('udp://logs.example'), {
    protocol: 'udp',
    host: 'logs.example',
    port: 514,
  })
  t.same(parseSyslogServer('tcp://[::1]:601'), { protocol: 'tcp', host: '::1', port: 601 })
  t.match(parseSyslogServer(`tls://10.0.0.1?sha256=${'AB:'.repeat(31)}AB`), {
    port: 6514,
    fingerprint: 'ab'.repeat(32),
  })
  t.match(parseSyslogServer(`tls://a?framing=newline&sha256=${'a'.repeat(64)}`), {
    framing: 'newline',
    fingerprint: 'a'.repeat(64),
  })
  const bad = [
    'udp://a?framing=newline',
    'tcp://a?framing=lines',
    'logs.example',
    'http://a',
    'udp://a:0',
    'udp://a/b',
    'tls://a?sha256=ab',
    `tcp://a?sha256=${'a'.repeat(64)}`,
  ]
  for (const url of bad) t.equal(parseSyslogServer(url), undefined, url)
})
