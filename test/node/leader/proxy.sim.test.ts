/** Host names from a Compose file to the routes of the proxies, with the real commands against a simulated cluster. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import t, { type Test } from 'tap'
import { isProxyUnit } from '../../../src/base/network/proxy.ts'
import { readLabels } from '../../../src/core/reconcile/labels.ts'
import { hosts } from '../../../src/core/records/keyspace.ts'
import { projectFiles } from '../../../src/platform/files/project-files.ts'
import { sleep } from '../../../src/ports/clock.ts'
import type { CliEnvironment } from '../../../src/tools/cli/environment.ts'
import { runCli } from '../../../src/tools/cli/main.ts'
import { SimulatedCluster } from '../../sim/cluster.ts'
import { timeoutMs } from '../../sim/helpers/cluster-helpers.ts'
import { request, startUnit, unitFile, unitsOn } from '../../sim/helpers/unit-helpers.ts'
import { clusterInvariants } from '../../sim/invariants/all.ts'
import type { SimulatedMachine } from '../../sim/machine.ts'
import { entry } from '../../support/access-log.ts'
import { callApi } from '../../support/call-api.ts'
import { testEnvironment } from '../../tools/cli/fixture.ts'
import { simulatedEnvironment } from '../../tools/cli/simulated-environment.ts'
import { serversIn } from '../../support/routes-file.ts'
import { ana, ben } from '../../support/site-routes.ts'

t.setTimeout(300_000)

const image = 'busybox:jangada'
const web = (hostNames: string[], isHealthy = true) => ({
  image,
  restart: 'always',
  stop_grace_period: '1s',
  'x-hosts': hostNames,
  healthcheck: { test: ['CMD-SHELL', `sleep 1; ${isHealthy}`] },
  deploy: { replicas: 2, update_config: { order: 'start-first', monitor: '1s' } },
})

const fileOn = ({ proxyFiles }: SimulatedMachine): string | undefined =>
  proxyFiles.contentAt('/run/secrets-of/jangada-proxy@.service/routes.yaml')

const backendsOn = (machine: SimulatedMachine, host: string) => serversIn(fileOn(machine), host)

const containersOf = ({ machines }: SimulatedCluster, prefix: string) =>
  machines.flatMap((machine) =>
    machine.engine.running.flatMap(({ id, labels, health }) => {
      const { unit = '', overlay } = { ...readLabels(labels) }
      const isHealthy = health?.status === 'healthy'
      return unit.startsWith(prefix) ? { id, machine, isHealthy, address: overlay?.address } : []
    }),
  )

async function start(t: Test, shape: { machines: number; workers?: number } = { machines: 3 }) {
  let always = (): void => undefined
  const invariants = [...clusterInvariants, () => ({ name: 'routes', always: () => always() })]
  const cluster = new SimulatedCluster({ seed: 3, shape: { ...shape, voters: 3 }, invariants })
  const directory = mkdtempSync(path.join(tmpdir(), 'jangada-hosts-'))
  t.teardown(() => rmSync(directory, { recursive: true }))
  const cli = async (words: string) => {
    let text = ''
    const print = (more: string) => {
      text += more
    }
    const code = await runCli(words.split(' '), {
      ...testEnvironment(path.join(directory, 'socket'), new Map()),
      ...simulatedEnvironment(cluster),
      stdout: print,
      stderr: print,
      stdoutBytes: async (bytes) => print(Buffer.from(bytes).toString()),
      projectFiles: async () => ({ ...projectFiles(directory), variables: {} }),
    } as CliEnvironment)
    return { code, text }
  }
  const up = (name: string, services: object, more = {}) => {
    writeFileSync(path.join(directory, 'compose.yaml'), JSON.stringify({ name, services, ...more }))
    return cli('compose up')
  }
  const proxies = () => cluster.machines.filter((each) => unitsOn(each).some(isProxyUnit))
  const until = (condition: () => boolean) => cluster.runUntil(condition, 2 * timeoutMs)
  const untilServed = (host: string, count: number) =>
    until(() => proxies().filter((each) => backendsOn(each, host)?.length === count).length === 2)
  if (!(await cluster.start())) throw new Error('the cluster did not start')
  const check = (each: () => void) => {
    always = each
  }
  return { cluster, cli, up, proxies, until, untilServed, check }
}

t.test("logs merges the proxies' requests, and follows them until the name is gone", async (t) => {
  const { cluster, cli, up, proxies, until, untilServed } = await start(t)
  await up('shop', { web: web(['shop.test:8000']) })
  t.ok(await untilServed('shop.test', 2))
  const serve = (number: number): void => {
    const text = entry('shop', 'shop.test', `/${number}`, { Duration: number * 1e6 })
    proxies()[number % 2]?.accessLogFiles.append(text)
  }
  const paths = ({ text }: { text: string }) => text.match(/(?<=^m\d \| \S+ GET shop.test)\S+/gm)
  for (const number of [1, 2, 3, 4]) serve(number)
  t.same(paths(await cli('logs https://shop.test/')), ['/1', '/2', '/3', '/4'])
  t.match((await cli('logs shop.test')).text, 'jangada logs https://shop.test')
  t.match((await cli('logs https://blog.test')).text, 'no service has the host name blog.test')
  t.match((await cli('logs https://shop.test/cart')).text, 'choose a path with --grep')

  const url = '/v1/logs?unit=https://shop.test&follow&tail=0'
  const asked = cluster.machines[0]!
  let followed = ''
  const follow = async (): Promise<void> => {
    const call = { method: 'GET', url, client: cluster.rootOn(asked) }
    const { chunks = [] } = await callApi(asked.process!.server!.api, call)
    for await (const chunk of chunks) followed += Buffer.from(chunk).toString()
    followed += 'end'
  }
  follow().catch((error: unknown) => cluster.failWith(error))
  await cluster.runFor(1000)
  for (const number of [5, 6]) {
    serve(number)
    await cluster.runFor(1000)
  }
  await cli('compose down')
  t.ok(await until(() => followed.endsWith('end') && proxies().length === 0))
  t.same(followed.match(/shop.test\/\d|"code":"\w+"/g), [
    'shop.test/5',
    'shop.test/6',
    '"code":"ended"',
  ])
  await cluster.runFor(5000)
  for (const { accessLogFiles } of cluster.machines) t.same(await accessLogFiles.list(), [])
})

t.test('the proxy comes with the first host name, and goes with the last', async (t) => {
  const { cluster, cli, up, proxies, until, untilServed } = await start(t)
  const db = { image, restart: 'always', volumes: ['data:/data'] }
  const pinned = { image, deploy: { placement: { constraints: ['node.hostname == m2'] } } }
  const services = { web: web(['shop.test:8000']), db, backup: db, pinned }
  const { text } = await up('shop', services, { volumes: { data: {} } })
  t.match(text, /\nshop-web-1 .* https:\/\/shop.test /)
  t.match(
    text.split('\n').slice(-5),
    [
      /^warning: .* not encrypted/,
      /^no failover for backup, db: volume shop_data is only on m\d/,
      /^no failover for pinned: .*constraints/,
      /^web: https:\/\/shop.test \(no cert/,
    ],
    'the URL comes last',
  )
  t.ok(await untilServed('shop.test', 2))
  const addresses = containersOf(cluster, 'shop-web').map(({ address }) => address!)
  for (const { overlay } of proxies()) {
    const table = overlay.networks?.networks.find(({ name }) => name === 'jangada-proxy')
    t.ok(
      addresses.every((each) => table?.destinations.includes(each)),
      'the proxy reaches them',
    )
    t.notOk(
      addresses.some((each) => table?.sources.includes(each)),
      'but they have no way in',
    )
  }
  await cluster.runFor(5000)
  t.match(
    (await cli('ps')).text,
    /jangada-proxy +ready +2\/2.*\n[^]*shop-web .* https:\/\/shop.test\n/,
  )

  for (const [method, url, body] of [
    ['POST', '/v1/units/jangada-proxy@1.service/state', { desired: 'loaded' }],
    ['DELETE', '/v1/projects/jangada'],
  ] as const) {
    await request(cluster, method, url, body)
    await cluster.runFor(15_000)
    t.ok(await untilServed('shop.test', 2), `the proxy is back after ${method} ${url}`)
    t.match((await cli('ps')).text, /jangada-proxy +ready +2\/2/)
  }

  await cli('compose stop web')
  t.ok(await untilServed('shop.test', 0), 'a stopped service keeps its name')
  await cli('compose down')
  t.ok(await until(() => cluster.machines.every((each) => fileOn(each) === undefined)))
  t.same([proxies().length, cluster.records.get(hosts.key('shop.test'))], [0, undefined])
})

t.test('a node reads the private entry point of its proxy', async (t) => {
  const { cluster, up } = await start(t, { machines: 1 })
  await up('shop', { web: web(['shop.test:8000']) })
  await cluster.runFor(5000)
  const { id: containerId, machine } = containersOf(cluster, 'jangada-proxy')[0]!
  machine.proxy.metricsOf = (id) => `of ${id}`
  const get = (page: string) =>
    cluster.time.runUntilSettled(machine.process!.agent!.localProxies.get(page), timeoutMs)
  t.has(await get('/metrics'), [{ containerId, status: 200, body: `of ${containerId}` }])
  t.has(await get('/other'), [{ status: 404 }])
  machine.proxy.metricsOf = () => 'x'.repeat(2 ** 25)
  t.has(await get('/metrics'), [{ cause: 'the response is too large' }])
})

t.test('"up" names what does not fail over, also without a host name', async (t) => {
  const { up } = await start(t)
  const db = { image, restart: 'always', volumes: ['data:/data'] }
  const services = { app: { image, restart: 'always' }, db }
  const plain = await up('plain', services, { volumes: { data: {} } })
  t.match(plain.text, /\nno failover for app, db: volume plain_data .*\n$/)
  const copied = await up('copied', services, { volumes: { data: { 'x-copies': 2 } } })
  t.match(
    copied,
    { code: 0, text: /\nno failover for app, db: .*x-failover/ },
    'a copy alone waits for the operator',
  )
})

t.test('a route has only healthy containers, and the port of their own file', async (t) => {
  const { cluster, up, proxies, until, untilServed, check } = await start(t)
  await up('shop', { web: web(['shop.test:8000', 'old.test:8000']) })
  await untilServed('shop.test', 2)
  const old = containersOf(cluster, 'shop-web').map(({ id }) => id)
  const faults = new Set<string>()
  check(() => {
    const healthy = containersOf(cluster, 'shop-web').flatMap(({ id, isHealthy, address }) =>
      isHealthy ? `${address}:${old.includes(id) ? 8000 : 9000}` : [],
    )
    for (const backends of proxies().map((each) => backendsOn(each, 'shop.test') ?? [])) {
      if (backends.length < 2) faults.add('too few backends')
      for (const each of backends) if (!healthy.includes(each)) faults.add(each)
    }
  })
  t.has(await up('shop', { web: web(['shop.test:9000'], false) }), { code: 1 })
  t.ok(await untilServed('old.test', 2), 'a failed update takes no name away')
  t.has(await up('shop', { web: web(['shop.test:9000', 'new.test:9000']) }), { code: 0 })
  t.ok(await untilServed('new.test', 2))
  t.ok(await until(() => proxies().every((each) => !backendsOn(each, 'old.test'))))

  const files = new Set<string | undefined>()
  const [machine] = proxies() as [SimulatedMachine]
  check(() => void files.add(fileOn(machine)))
  machine.crash()
  machine.start()
  await cluster.runFor(10_000)
  t.same([[...faults], files.size], [[], 1], 'a restart of the node does not change the file')
})

t.test('a container leaves the routes before it stops, even while nft is slow', async (t) => {
  const { cluster, cli, up, proxies, untilServed, check } = await start(t)
  await up('shop', { web: web(['shop.test:8000']) })
  await untilServed('shop.test', 2)
  const { promise, resolve } = Promise.withResolvers<void>()
  for (const { overlay } of proxies()) overlay.busyUntil = promise
  let listsStopped = false
  check(() => {
    const { length } = containersOf(cluster, 'shop-web')
    listsStopped ||= proxies().some((each) => backendsOn(each, 'shop.test')!.length > length)
  })
  await cli('compose scale web=1')
  await cluster.runFor(20_000)
  resolve()
  t.same([containersOf(cluster, 'shop-web').length, listsStopped], [1, false])
})

t.test('without a quorum, a proxy follows the containers of its machine', async (t) => {
  const { cluster, up, until, untilServed } = await start(t, { machines: 2, workers: 1 })
  const [voter, worker] = cluster.machines as [SimulatedMachine, SimulatedMachine]
  await up('shop', { web: web(['shop.test:8000']) })
  t.ok(await untilServed('shop.test', 2))
  const own = containersOf(cluster, 'shop-web').find(({ machine }) => machine === worker)!
  const isServed = () => backendsOn(worker, 'shop.test')!.includes(`${own.address}:8000`)
  voter.losePower()
  await cluster.runFor(10_000)
  worker.engine.killContainer(own.id)
  t.ok(await until(() => !isServed()))
  t.ok(await until(isServed))
})

t.test('a host name has one owner, even if two requests race', async (t) => {
  const { cluster, up, untilServed } = await start(t)
  const file = unitFile('OverlayNetwork=a\nServiceHost=race.test:80')
  const racing = cluster.machines.map((machine, at) =>
    callApi(machine.process!.server!.api, {
      method: 'PUT',
      url: `/v1/units/racer${at}.service`,
      client: cluster.rootOn(machine),
      body: { file, desired: 'launched' },
    }),
  )
  const responses = await cluster.time.runUntilSettled(Promise.all(racing), timeoutMs)
  t.same(
    responses.map(({ status }) => status).toSorted((a, b) => a - b),
    [201, 409, 409],
  )
  t.ok(await untilServed('race.test', 1))

  await up('shop', { web: web(['shop.test:80']), second: web(['shop.test:81']) })
  t.ok(await untilServed('shop.test', 4), 'the services of a project can share a name')
  t.match(await up('blog', { web: web(['blog.test:80', 'shop.test:80']) }), {
    text: /JGD_CONFLICT[^]*compose.yaml:1: the project shop already has the host name shop.test|compose.yaml:1: the project shop already has the host name shop.test[^]*JGD_CONFLICT/,
  })
  t.equal(cluster.records.get(hosts.key('blog.test')), undefined)
  await t.rejects(request(cluster, 'GET', '/v1/projects/blog/status'), /404/)

  const template = unitFile('OverlayNetwork=a\nServiceHost=%i.test:80\nServiceHost=all.test:80')
  await request(cluster, 'PUT', '/v1/units/site@.service', { file: template })
  for (const name of ['a', 'b']) await startUnit(cluster, `site@${name}.service`)
  t.ok((await untilServed('all.test', 2)) && (await untilServed('b.test', 1)))
  await t.rejects(startUnit(cluster, 'site@shop.service'), /already has the host name/)
})

t.test("users get neither the proxy's name nor its ports", async (t) => {
  const { cluster, cli, up, proxies, until } = await start(t)
  for (const name of ['jangada-proxy@1', 'jangada-proxy@', 'jangada-proxy'])
    await t.rejects(startUnit(cluster, `${name}.service`, unitFile('')), /JGD_FORBIDDEN/)
  t.match((await up('jangada', { other: { image } })).text, /jangada is reserved/)

  const own = { image, restart: 'always', ports: ['443:443'] }
  t.has(await up('edge', { own }), { code: 0 })
  const shop = () => up('shop', { web: web(['shop.test:80']) })
  t.match(
    (await shop()).text,
    /need port 443 .* the project edge publishes it[^]*proxy-ports=8080,8443/,
  )
  await cli('cluster set proxy-ports=8080,8443')
  t.match((await shop()).text, /web: https:\/\/shop.test:8443 /)
  const ports = () => cluster.machines[0]!.overlay.tables?.ports.map(({ port }) => port) ?? []
  t.ok(await until(() => proxies().length === 2 && ports().includes(8443)))
  t.match((await cli('cluster set proxy-ports=')).text, /the project edge publishes it/)
  const late = await up('late', { own: { ...own, ports: ['8080:80'] } })
  t.match(late.text, /proxy needs port 8080 for host names/)

  await cli('machine label m3 restricted.edge=yes')
  await cli('cluster set proxy-machines=restricted.edge=yes')
  t.ok(
    await until(
      () =>
        proxies()
          .map(({ name }) => name)
          .join() === 'm3',
    ),
  )
})

t.test("a stopped unit keeps the proxy's port, and a service without units does not", async (t) => {
  const { cluster, up, untilServed } = await start(t)
  const shop = () => up('shop', { web: web(['shop.test:80']) })
  const file = unitFile('OverlayNetwork=a\nServicePort=443:443')
  await request(cluster, 'PUT', '/v1/units/caddy.service', { file, desired: 'inactive' })
  t.match((await shop()).text, /need port 443 .* caddy.service publishes it/)
  await request(cluster, 'DELETE', '/v1/units/caddy.service')

  const own = (replicas: number) => ({ own: { image, ports: ['443:443'], deploy: { replicas } } })
  t.has(await up('edge', own(0)), { code: 0 })
  await shop()
  t.ok(await untilServed('shop.test', 2))
  t.match((await up('edge', own(1))).text, /proxy needs port 443/)
})

t.test('instances with host names of their own do not exceed the limit', async (t) => {
  const { cluster, cli } = await start(t, { machines: 1 })
  await cli('cluster set acme-directory=off')
  const names = Array.from({ length: 100 }, (_, at) => `ServiceHost=h%i-${at}.test:80`)
  const file = unitFile(`OverlayNetwork=a\n${names.join('\n')}`)
  const services = [{ name: 'web', file, replicas: 11, ports: [] }]
  await request(cluster, 'PUT', '/v1/projects/many', { services, basedOn: 0, start: [] })
  await cluster.runFor(3000)
  const all = Array.from(
    { length: 1100 },
    (_, at) => `h${1 + (at % 11)}-${Math.floor(at / 11)}.test`,
  )
  t.equal(all.filter((host) => cluster.records.get(hosts.key(host))).length, 1000)
})

t.test('the only proxy moves when its machine dies', async (t) => {
  const { cluster, cli, up, proxies, until } = await start(t)
  await cli('cluster set proxy-replicas=1')
  await up('shop', { web: web(['shop.test:80']) })
  await until(() => proxies().length === 1)
  const [dead] = proxies() as [SimulatedMachine]
  dead.losePower()
  const others = cluster.machines.filter((each) => each !== dead)
  const isServed = (): boolean => {
    const proxy = containersOf(cluster, 'jangada-proxy').find(({ machine }) => machine !== dead)
    const leadsThere = ({ overlay }: SimulatedMachine) =>
      overlay.tables?.ports[0]?.backends.map(({ address }) => address).join() === proxy?.address
    return (
      !!proxy && others.every(leadsThere) && backendsOn(proxy.machine, 'shop.test')?.length === 2
    )
  }
  t.ok(await until(isServed))
})

t.test('a wildcard and a name under it have one owner, even if two requests race', async (t) => {
  const { cluster } = await start(t)
  for (const [round, names] of [
    ['*.a.test', 'x.a.test'],
    ['x.b.test', '*.b.test'],
  ].entries()) {
    const machine = cluster.machines[0]!
    const racing = names.map((name, at) =>
      callApi(machine.process!.server!.api, {
        method: 'PUT',
        url: `/v1/units/racer${round}${at}.service`,
        client: cluster.rootOn(machine),
        body: { file: unitFile(`OverlayNetwork=a\nServiceHost=${name}:80`), desired: 'inactive' },
      }),
    )
    const responses = await cluster.time.runUntilSettled(Promise.all(racing), timeoutMs)
    t.same(
      responses.map(({ status }) => status).toSorted((a, b) => a - b),
      [201, 409],
    )
  }
})

t.test('a container whose file has a login is never served without it', async (t) => {
  const { cluster, cli, up, proxies, until, untilServed, check } = await start(t, {
    machines: 3,
    workers: 2,
  })
  const guarded = { ...web([]), 'x-hosts': [{ host: 'shop.test', port: 9000, login: 'staff' }] }
  const store = (value: string, more = {}) =>
    request(cluster, 'PUT', '/v1/secrets/staff', { value, ...more })
  const allHave = (text: string) =>
    until(() => proxies().every((each) => fileOn(each)?.includes(text)))
  const files = new Set<string>()
  await up('shop', { web: web(['shop.test:8000']) })
  await untilServed('shop.test', 2)
  check(() => {
    for (const each of cluster.machines) files.add(fileOn(each) ?? '')
  })
  await store(ben)
  t.has(await up('shop', { web: guarded }, { secrets: { staff: { external: true } } }), { code: 0 })
  for (const user of [ana, ben]) {
    await store(user)
    t.ok(await allHave(user))
  }
  t.match((await cli('secret rm staff')).text, /uses the secret staff/)
  await cli('secret rm staff --force')
  t.ok(await untilServed('shop.test', 0), 'the secret is missing')
  await store(ana)
  await allHave(ana)
  for (const machine of cluster.machines) {
    const ask = (host: string) =>
      cluster.time.runUntilSettled(
        machine.process!.core!.fetchLogin({ host, name: 'staff' }).then(Boolean, () => false),
        timeoutMs,
      )
    t.same([await ask('shop.test'), await ask('other.test')], [proxies().includes(machine), false])
  }
  await store(ana, { allowed: ['project/blog'] })
  t.ok(await untilServed('shop.test', 0), 'the project may no longer use the secret')
  t.match((await cli('hosts')).text, 'down: the secret of its login is not allowed for shop-web')
  await store('no users')
  await cli('secret allow staff project/shop')
  t.ok(await untilServed('shop.test', 0))
  t.match((await cli('hosts')).text, 'down: the secret of its login is no list of users')

  const secrets = { staff: { content: ben.replaceAll('$', '$$$$') } }
  t.has(await up('shop', { web: guarded }, { secrets }), { code: 0 })
  t.ok(await allHave(ben))
  t.has(await up('shop', { web: web(['shop.test:8000']) }), { code: 0 })
  t.ok(await until(() => proxies().every((each) => !fileOn(each)?.includes('basicAuth'))))
  t.has(await cli('compose rollback'), { code: 0 })
  t.ok(await allHave(ben), 'the secret was kept for a rollback')
  t.same(
    [...files].filter((each) => each.includes(':9000') && !each.includes('basicAuth')),
    [],
  )
})

t.test('an unusable login is refused, and a forced one is down', async (t) => {
  const { cluster, cli, up } = await start(t, { machines: 1 })
  const guarded = { ...web([]), 'x-hosts': [{ host: 'shop.test', port: 9000, login: 'staff' }] }
  const store = (value: string) => request(cluster, 'PUT', '/v1/secrets/staff', { value })
  const deploy = () => up('shop', { web: guarded }, { secrets: { staff: { external: true } } })
  t.match(await deploy(), { code: 1, text: 'the login of shop.test, does not exist' })
  await store('no users')
  t.match(await deploy(), { code: 1, text: 'the login of shop.test, is no list of users' })
  const put = (url: string, body: object) => {
    const machine = cluster.machines[0]!
    const call = { method: 'PUT', url, body, client: cluster.rootOn(machine) }
    return cluster.time.runUntilSettled(callApi(machine.process!.server!.api, call), timeoutMs)
  }
  const file = unitFile('OverlayNetwork=a\nServiceHost=a.test:80,login=staff')
  t.has(await put('/v1/units/a.service', { file, desired: 'inactive' }), { status: 409 })
  await store(ben)
  t.has(await deploy(), { code: 0 })
  t.has(await put('/v1/secrets/staff', { value: '# nobody' }), { status: 409 })
  await cli('secret rm staff --force')
  t.match(
    (await cli('status')).text,
    /down: the secret of its login does not exist\n.*secret set staff/,
  )
  t.match(await deploy(), { code: 1, text: 'shop.test is down' }, 'a known login is not refused')
})

t.test('a deployed password applies without a gap, even if its update pauses', async (t) => {
  const { cluster, cli, up, proxies, untilServed, check } = await start(t)
  const routes = [{ host: 'shop.test', port: 80, login: 'staff' }]
  const deploy = (user: string, isHealthy: boolean) =>
    up(
      'shop',
      { web: { ...web([], isHealthy), 'x-hosts': routes } },
      { secrets: { staff: { content: user.replaceAll('$', '$$$$') } } },
    )
  const usersOn = (machine: SimulatedMachine): string =>
    [ana, ben].filter((user) => fileOn(machine)?.includes(user)).join()
  await deploy(ana, true)
  await untilServed('shop.test', 2)
  const machines = proxies()
  // The proxies learn of the new login long before they get its users.
  for (const { process } of machines) {
    const core = process!.core!
    const fetchLogin = core.fetchLogin.bind(core)
    core.fetchLogin = (login) => sleep(process!.clock, 500).then(() => fetchLogin(login))
  }
  const seen = new Set<string>()
  check(() => {
    for (const each of machines)
      seen.add(fileOn(each)?.includes('weighted') ? usersOn(each) : '503')
  })
  t.has(await deploy(ben, false), { code: 1 })
  await cluster.runFor(3000)
  t.same(machines.map(usersOn), [ben, ben])
  t.has(await cli('compose rollback'), { code: 0 })
  await cluster.runFor(3000)
  t.same(machines.map(usersOn), [ana, ana])
  t.same([...seen], [ana, ben])
})
