/** What people learn when a site is down or work stalls, with the real commands against a simulated cluster. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import t, { type Test } from 'tap'
import { JangadaError } from '../../../src/base/errors.ts'
import { latencyBoundsMs } from '../../../src/base/network/requests.ts'
import type { alertmanagerPayload } from '../../../src/core/alerts/formats.ts'
import type { TimeSeries } from '../../../src/core/metrics/history.ts'
import { parseBackendName, routerNameOf } from '../../../src/core/proxy/names.ts'
import { readLabels } from '../../../src/core/reconcile/labels.ts'
import { alertTimers } from '../../../src/core/records/keyspace.ts'
import { readLocalRecord } from '../../../src/node/cluster-state/record-access.ts'
import { projectFiles } from '../../../src/platform/files/project-files.ts'
import type { CliEnvironment } from '../../../src/tools/cli/environment.ts'
import { runCli } from '../../../src/tools/cli/main.ts'
import { write } from '../../sim/helpers/cluster-helpers.ts'
import { machinesRunning, request } from '../../sim/helpers/unit-helpers.ts'
import { testEnvironment } from '../../tools/cli/fixture.ts'
import { simulatedEnvironment } from '../../tools/cli/simulated-environment.ts'
import { SimulatedCluster } from '../../sim/cluster.ts'
import type { SimulatedMachine } from '../../sim/machine.ts'
import { clusterInvariants } from '../../sim/invariants/all.ts'

t.setTimeout(600_000)

const plain = { image: 'busybox:jangada', restart: 'always', stop_grace_period: '1s' }
/** Without a restart policy, an unhealthy container stays so. */
const site = (name: string) => ({ ...plain, restart: 'no', 'x-hosts': [`${name}.test:80`] })
/** Its migration waits for a lock. */
const blog = (seconds: number) => ({
  web: { ...site('blog'), restart: 'always', pre_start: [{ command: `sh -c 'sleep ${seconds}'` }] },
})
const on = (name: string) => ({ placement: { constraints: [`node.hostname == ${name}`] } })

async function start(t: Test, machines: 1 | 2 | 3) {
  const cluster = new SimulatedCluster({
    seed: 3,
    shape: { machines, voters: 3 },
    invariants: clusterInvariants,
  })
  if (!(await cluster.start())) throw new Error('the cluster did not start')
  const directory = mkdtempSync(path.join(tmpdir(), 'jangada-down-'))
  t.teardown(() => rmSync(directory, { recursive: true }))
  const cli = async (words: string): Promise<string> => {
    let text = ''
    const print = (more: string) => {
      text += more
    }
    const code = await runCli(words.split(' '), {
      ...testEnvironment(path.join(directory, 'socket'), new Map()),
      ...simulatedEnvironment(cluster),
      wallMs: () => cluster.leader!.machine.process!.clock.wallMs(),
      stdout: print,
      stderr: print,
      projectFiles: async () => ({ ...projectFiles(directory), variables: {} }),
    } as CliEnvironment)
    return `${text}exit code ${code}`
  }
  const up = (name: string, services: object, flags = '') => {
    writeFileSync(path.join(directory, 'compose.yaml'), JSON.stringify({ name, services }))
    return cli(`compose up${flags}`)
  }
  const sent = (rule = 'JangadaHostDown'): string[] =>
    cluster.receivers.attempts
      .flatMap(({ body }) => (body as ReturnType<typeof alertmanagerPayload>).alerts)
      .filter(({ labels }) => labels.alertname === rule)
      .map(
        ({ status, labels, annotations }) =>
          `${status} ${labels.severity}: ${annotations.description}`,
      )
  const sicken = (prefix: string): void => {
    for (const { engine } of cluster.machines) {
      for (const { id, labels } of engine.running)
        if (readLabels(labels)?.unit.startsWith(prefix))
          engine.setHealth(id, { status: 'unhealthy', output: 'hunter2' })
    }
  }
  const restartLeader = (): void => {
    const { machine } = cluster.leader!
    machine.crash()
    machine.start()
  }
  await request(cluster, 'PUT', '/v1/receivers/ops', { kind: 'webhook', url: 'https://ops/' })
  return { cluster, cli, up, sent, sicken, restartLeader }
}

t.test('a migration that hangs pages within a minute, also across an election', async (t) => {
  const { cluster, cli, up, sent, restartLeader } = await start(t, 3)
  t.match(await up('blog', blog(0)), /web: https:\/\/blog.test .*\nexit code 0/)
  t.match(await cli('hosts'), /blog.test +blog-web +1 +none +up\n/)
  await up('blog', blog(86_400), ' --no-wait')
  await cluster.runFor(24_000)
  t.same(sent(), [])
  restartLeader()
  await cluster.runFor(36_000)
  const cause = 'is down: blog-web-1 is not ready yet'
  t.same(sent(), [`firing critical: blog.test ${cause}. Next: jangada status blog-web-1`])
  t.match(await cli('status'), `problems:\n  blog.test ${cause}`)
  t.match(await cli('status'), /in progress:\n  blog-web is progressing \(began 1m\ds ago\)/)
  t.match(await cli('status --json'), /"host": "blog.test"[^}]*"state": "down"/)
  t.match(await cli('doctor'), `a host name of blog ${cause}`)
})

t.test('a first deployment pages only at its deadline, which a new leader keeps', async (t) => {
  const { cluster, cli, up, sent, restartLeader } = await start(t, 1)
  await up('blog', blog(86_400), ' --no-wait')
  await cluster.runFor(560_000)
  t.match(await cli('hosts'), 'starting: blog-web-1 is not ready yet')
  t.same([sent(), sent('JangadaRolloutStalled')], [[], []])
  restartLeader()
  await cluster.runFor(80_000)
  t.same([sent().length, sent('JangadaRolloutStalled').length], [1, 1])
  t.match(await cli('status'), /problems:[^]*blog-web makes no progress \(began 10m/)
  t.match(await cli('doctor'), 'no progress with blog-web')

  await cli('compose stop')
  await cluster.runFor(80_000)
  t.match(await cli('hosts'), / stopped\n/)
  t.match(sent().at(-1), /^resolved/, 'a stop is on purpose')
})

t.test('a name that an update adds may take its time', async (t) => {
  const { cluster, cli, up, sent } = await start(t, 1)
  const deploy = { update_config: { order: 'start-first' } }
  await up('blog', { web: { ...blog(0).web, deploy } })
  const names = ['blog.test:80', 'www.blog.test:80']
  await up('blog', { web: { ...blog(86_400).web, deploy, 'x-hosts': names } }, ' --no-wait')
  await cluster.runFor(60_000)
  t.match(await cli('hosts'), /^www.blog.test .* starting/m)
  t.same(sent(), [])
})

t.test('a new service that takes a name over is no first deployment', async (t) => {
  const { cluster, up, sent } = await start(t, 1)
  await up('blog', { old: site('blog') })
  await up('blog', blog(86_400), ' --no-wait --remove-orphans')
  await cluster.runFor(60_000)
  t.match(sent(), [/blog.test is down: blog-web-1/])
})

t.test('the alert names the database and its lost machine, despite a drain', async (t) => {
  const { cluster, cli, up, sent, sicken } = await start(t, 3)
  await up('shop', {
    db: { ...plain, deploy: on('m3') },
    api: { ...plain, deploy: on('m1'), depends_on: ['db'] },
    web: { ...site('shop'), deploy: on('m1'), depends_on: ['api'] },
  })
  await request(cluster, 'POST', '/v1/machines/m3/drain', {})
  cluster.machines[2]!.losePower()
  sicken('shop-web')
  await cluster.runFor(60_000)
  const cause = 'down: shop-db-1 cannot run, because m3 is lost'
  t.same(sent(), [`firing critical: shop.test is ${cause}. Next: jangada why shop-db-1`])
  t.match(await cli('hosts'), cause)
})

t.test('the alert names the command that starts a stopped database', async (t) => {
  const { cluster, cli, up, sent, sicken } = await start(t, 1)
  await up('shop', { app: { ...site('shop'), depends_on: ['db'] }, db: plain })
  await cli('compose stop db')
  sicken('shop-app')
  await cluster.runFor(40_000)
  t.match(sent(), [/shop-db is stopped. Next: jangada compose -p shop start db$/])
  t.match(await cli('compose -p shop start db'), /shop-db-1: running[^]*exit code 0/)
})

t.test('a table has only two URLs of a service with many paths', async (t) => {
  const { cli, up } = await start(t, 1)
  const routes = ['/a', '/b', '/c'].map((each) => ({ host: 'a.test', port: 80, path: each }))
  await up('shop', { web: { ...plain, 'x-hosts': [...routes, 'a.test:80'] } })
  t.match(await cli('compose ps'), ' https://a.test, https://a.test/a, +2 ')
  t.match(await cli('compose ps --full'), 'https://a.test/c')
})

t.test('a second outage does not wait a minute for the notification of the first', async (t) => {
  const { cluster, up, sent, sicken } = await start(t, 1)
  await up('shop', { a: site('a'), b: site('b') })
  sicken('shop-a')
  await cluster.runFor(20_000)
  sicken('shop-b')
  await cluster.runFor(60_000)
  t.match(sent(), [/a.test is down: shop-a-1 has failed\. /, /b.test is down/])
})

t.test('without a ready proxy, "up" fails and prints no URL, and the alert fires', async (t) => {
  const { cluster, cli, up, sent } = await start(t, 1)
  await cli('cluster set proxy-machines=restricted.edge=yes')
  const text = await up('blog', blog(0))
  t.match(text, /blog.test is down: no proxy is ready: jangada-proxy-1 cannot run[^]*exit code 1/)
  t.notMatch(text, 'web: https')
  await cluster.runFor(50_000)
  t.match(sent(), [/no proxy is ready/])
})

t.test('a drain shows its age, and is a problem after an hour without progress', async (t) => {
  const { cluster, cli, up, restartLeader } = await start(t, 1)
  await up('shop', { db: plain })
  await request(cluster, 'POST', '/v1/machines/m1/drain', {})
  await cluster.runFor(30_000)
  t.match(await cli('status'), /in progress:\n  the drain of m1 is not complete \(began 30s ago\)/)
  t.match(await cli('status --json'), /"operations": [^]*the drain of m1/)

  // Skip the hour.
  const rule = 'JangadaOperationStalled'
  const { value } = (await readLocalRecord(cluster.leader!.store, alertTimers, rule))!
  const present = value.present.map((each) => ({ ...each, elapsedMs: 3_600_000 }))
  await write(cluster, alertTimers.put({ ...value, present }, rule))
  restartLeader()
  await cluster.runFor(40_000)
  t.match(await cli('status'), /problems:\n  the drain of m1 makes no progress/)
  await cli('compose stop')
  t.notMatch(await cli('status'), /^ {2}the drain/m)
})

/** Each container in a proxy's routes gets five requests a second. `fails` gets the number of its revision, from 0. */
function sendRequests(cluster: SimulatedCluster, fails: (revision: number) => boolean): void {
  const revisions = new Set<string>()
  for (const machine of cluster.machines) {
    const counts = new Map<string, number>()
    let lastMs = machine.wallMs
    machine.proxy.metricsOf = () => {
      const added = Math.round((machine.wallMs - lastMs) / 200)
      lastMs = machine.wallMs
      const { services } = JSON.parse(machine.proxy.routesText!).http as {
        services: Record<string, { loadBalancer: { servers: object[] } }>
      }
      for (const [name, { loadBalancer }] of Object.entries(services)) {
        const backend = parseBackendName(name)
        if (backend === undefined) continue
        const code = fails([...revisions.add(backend.revision)].indexOf(backend.revision))
          ? 500
          : 200
        for (const [kind, id] of Object.entries({ service: name, router: routerNameOf(backend) })) {
          const series = `traefik_${kind}_request_duration_seconds_PART{code="${code}",${kind}="${id}@file"}`
          counts.set(series, (counts.get(series) ?? 0) + added * loadBalancer.servers.length)
        }
      }
      const parts = [...latencyBoundsMs.map(() => 'bucket'), 'bucket', 'sum']
      return [...counts]
        .flatMap(([series, count]) =>
          parts.map((part) => `${series.replace('PART', part)} ${count}\n`),
        )
        .join('')
    }
    machine.recordsMetrics = true
    machine.crash()
    machine.start()
  }
}

t.test(
  'requests are listed, stop a bad version, raise an alert, and scale a service',
  async (t) => {
    const { cluster, cli, up, sent, restartLeader } = await start(t, 1)
    const shop = (version: number, update = {}) => ({
      web: {
        ...site('shop'),
        environment: { version },
        deploy: { replicas: 3, update_config: update },
      },
    })
    await up('shop', shop(0))
    sendRequests(cluster, (revision) => revision > 0)
    await cluster.runFor(90_000)
    t.match(await cli('hosts'), /^shop.test +15\/s +100% .*\nshop-web +15\/s /m)
    t.match(await up('shop', shop(1)), /\(100 %\) with 5xx, and the old one 0 of [^]*exit code 1/)
    await cluster.runFor(55_000)
    t.match(sent('JangadaHostErrors'), [/^firing critical: shop-web .*shop.test/])
    restartLeader()
    await cluster.runFor(60_000)
    t.equal(sent('JangadaHostErrors').length, 1, 'a new leader does not resolve it')
    t.match(await cli('hosts'), /^shop.test +1[45]\/s +67% +0% +0% +33% /m)
    t.match(await cli('hosts'), / failing: shop-web answers with errors/)
    t.match(await cli('status'), /problems:\n  shop.test is failing: .*\n +next: /)
    t.same(sent(), [], 'a failing route is not down')
    t.match(
      await up('shop', shop(2, { 'x-check-error-rate': false })),
      /web: https:\/\/shop.test .*\nexit code 0/,
    )
    await cli('service autoscale set shop/web --max 5 --requests 3')
    await cluster.runFor(30_000)
    t.match(await cli('hosts'), /shop-web +5 /)
  },
)

t.test('a second try of a version is not judged by the errors of the first', async (t) => {
  const { cluster, up } = await start(t, 1)
  const shop = (version: number) => ({
    web: { ...site('shop'), environment: { version }, deploy: { replicas: 2 } },
  })
  let isBroken = true
  await up('shop', shop(0))
  sendRequests(cluster, (revision) => isBroken && revision > 0)
  await cluster.runFor(20_000)
  t.match(await up('shop', shop(1)), /with 5xx[^]*exit code 1/)
  isBroken = false
  t.match(await up('shop', shop(1)), 'exit code 0')
})

t.test('a version is not blamed for the errors of a replica whose engine hangs', async (t) => {
  const { cluster, cli, up } = await start(t, 3)
  const deploy = { replicas: 3, update_config: { parallelism: 2, monitor: '2m' } }
  await up('shop', { web: { ...site('shop'), deploy: { replicas: 3 } } })
  let isHanging = false
  sendRequests(cluster, (revision) => isHanging && revision > 0)
  await cluster.runFor(20_000)
  await up('shop', { web: { ...site('shop'), deploy } }, ' --no-wait')
  await cluster.runFor(15_000)
  const { engine } = cluster.machines.find((each) =>
    each.engine.running.some(({ labels }) => readLabels(labels)?.unit === 'shop-web@1.service'),
  )!
  // Just after a listing, the agent needs longest to notice the hang.
  const listings = t.capture(engine, 'list', engine.list.bind(engine))
  await cluster.runUntil(() => listings.calls.length > 0, 20_000)
  await cluster.runFor(100)
  // As on a machine without a proxy, the leader's question for the counts does not wait for this engine.
  engine.exec = () => Promise.reject(new JangadaError('JGD_NOT_FOUND', 'no proxy'))
  engine.hang()
  isHanging = true
  await cluster.runFor(18_000)
  t.match(await cli('ps shop'), 'unknown')
  t.notMatch(await cli('events'), '5xx')
  engine.resume()
  await cluster.runFor(10_000)
  t.match(await cli('events'), '5xx', 'errors count again when the engine answers')
})

t.test('a version that fails requests gets no further replica while an engine hangs', async (t) => {
  const { cluster, cli, up } = await start(t, 3)
  const deploy = { replicas: 3, update_config: { order: 'start-first', monitor: '10s' } }
  const shop = (version: number) => ({ web: { ...site('shop'), environment: { version }, deploy } })
  const revisionOf = (replica: number) =>
    cluster.records.units.values.find(({ name }) => name === `shop-web@${replica}.service`)
      ?.revision
  let isBroken = false
  await up('shop', shop(0))
  sendRequests(cluster, (revision) => isBroken && revision > 0)
  await cluster.runFor(20_000)
  const old = revisionOf(3)
  await up('shop', shop(1), ' --no-wait')
  t.ok(await cluster.runUntil(() => revisionOf(2) !== old, 60_000))
  const { engine } = cluster.machineNamed(machinesRunning(cluster, 'shop-web@1.service')[0]!)!
  engine.hang()
  isBroken = true
  await cluster.runFor(100_000)
  t.equal(revisionOf(3), old)
  engine.resume()
  await cluster.runFor(20_000)
  t.match(await cli('events'), '5xx')
  t.equal(revisionOf(3), old)
})

t.test('a silent proxy does not delay the check of a new version', async (t) => {
  const { cluster, cli, up } = await start(t, 2)
  const deploy = { replicas: 2, ...on('m1') }
  const shop = (version: number) => ({ web: { ...site('shop'), environment: { version }, deploy } })
  await up('shop', shop(0))
  sendRequests(cluster, (revision) => revision > 0)
  await cluster.runFor(20_000)
  const [{ engine }, silent] = cluster.machines as [SimulatedMachine, SimulatedMachine]
  silent.engine.exec = () => new Promise(() => undefined)
  const old = new Set(engine.running.map(({ id }) => id))
  await up('shop', shop(1), ' --no-wait')
  await cluster.runUntil(() => engine.running.some(({ id }) => !old.has(id)), 60_000)
  await cluster.runFor(12_000)
  t.match(await cli('events'), '5xx')
})

t.test('a lost machine that still runs keeps replicas only if it has a proxy', async (t) => {
  const { cluster, cli, up } = await start(t, 3)
  await up('shop', { web: { ...site('shop'), deploy: { replicas: 3 } } })
  sendRequests(cluster, () => false)
  await cluster.runFor(20_000)
  cluster.machines.find(({ proxy }) => proxy.routesText === undefined)!.crash()
  await cluster.runFor(25_000)
  await cli('service autoscale set shop/web --max 5 --requests 1000 --down-after 0s')
  await cluster.runFor(20_000)
  t.match(await cli('hosts'), /shop-web +1 /)
})

t.test('a proxy that is not measured shows in the history, and removes no replica', async (t) => {
  const { cluster, cli, up } = await start(t, 2)
  await up('shop', { web: { ...site('shop'), deploy: { replicas: 3, ...on('m1') } } })
  sendRequests(cluster, () => false)
  await cluster.runFor(35_000)
  const unmeasuredProxies = async () => {
    const { series } = await request<TimeSeries>(
      cluster,
      'GET',
      '/v1/hosts/shop.test/requests/history',
    )
    return series['unmeasuredProxies']?.findLast((count) => count !== null)
  }
  t.equal(await unmeasuredProxies(), 0)
  const [first, ...others] = cluster.machines
  const silent = others.find(({ proxy }) => proxy.routesText !== undefined)!
  silent.engine.hang()
  await cluster.runFor(45_000)
  t.equal(await unmeasuredProxies(), 1, 'its engine hangs')
  t.match(
    await cli('service autoscale set shop/web --max 5 --requests 1000 --down-after 0s'),
    'exit code 0',
  )
  silent.crash()
  await cluster.runFor(35_000)
  t.equal(await unmeasuredProxies(), 1, 'its node is gone')
  const replicas = first!.engine.running.filter(({ labels }) =>
    readLabels(labels)?.unit.startsWith('shop-web'),
  )
  t.equal(replicas.length, 3)
  silent.losePower()
  await cluster.runFor(15_000)
  t.equal(await unmeasuredProxies(), 0, 'it is off')
  silent.restorePower()
  silent.crash()
  await cluster.runFor(25_000)
  t.equal(await unmeasuredProxies(), 1)
  first!.stepWallClock(3_600_000)
  await cluster.runFor(25_000)
  t.equal(await unmeasuredProxies(), 0, 'it has been lost for an hour')
})
