/**
 * Compose updates that go wrong, with the real commands against a simulated cluster. A failed update must not take a
 * healthy service down. `test/core/rollout/testdata` has more cases of the rules.
 */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import t, { type Test } from 'tap'
import { memoize } from '../../../src/base/collections/memoize.ts'
import { JangadaError } from '../../../src/base/errors.ts'
import type { ContainerFacts } from '../../../src/base/units/engine-facts.ts'
import type { ProjectsResponse } from '../../../src/node/api/projects/response-schemas.ts'
import type { ServicesResponse } from '../../../src/node/api/services/response-schemas.ts'
import { projectFiles } from '../../../src/platform/files/project-files.ts'
import type { CliEnvironment } from '../../../src/tools/cli/environment.ts'
import { runCli } from '../../../src/tools/cli/main.ts'
import { SimulatedCluster } from '../../sim/cluster.ts'
import { eventMessages } from '../../sim/helpers/cluster-helpers.ts'
import { request, runningContainers } from '../../sim/helpers/unit-helpers.ts'
import { clusterInvariants } from '../../sim/invariants/all.ts'
import { shapeWithOneVoter } from '../../sim/shape.ts'
import { testEnvironment } from './fixture.ts'
import { simulatedEnvironment } from './simulated-environment.ts'

t.setTimeout(300_000)

const timing = { monitor: '2s' }
const rollsBack = { update_config: { ...timing, order: 'start-first', failure_action: 'rollback' } }
const pauses = { update_config: timing }

/** The version `unhealthy` fails its health check. All others become healthy after a second. */
const web = (version: string, deploy: object, more: object = {}) => ({
  image: 'busybox:jangada',
  labels: { version },
  stop_grace_period: '1s',
  healthcheck: { test: ['CMD-SHELL', `sleep 1; ${version !== 'unhealthy'}`] },
  deploy: { replicas: 3, ...deploy },
  ...more,
})

/** An engine returns the same list until one of its containers changes. */
const healthyCount = memoize(
  (running: readonly ContainerFacts[]) =>
    running.filter(({ health }) => health?.status === 'healthy').length,
)

/** Starts `v1`, by default with three replicas. The machines m1 and m3 have `disk=ssd`, and m2 has `disk=hdd`. */
async function startShop(t: Test, deploy: object, options = '') {
  const healthyVersions = (): string[] =>
    cluster.machines
      .flatMap(({ engine }) => engine.running)
      .flatMap(({ health, labels }) => (health?.status === 'healthy' ? labels['version']! : []))
      .toSorted()
  let fewestHealthy = Infinity
  const count = (): void => {
    let healthy = 0
    for (const { engine } of cluster.machines) healthy += healthyCount(engine.running)
    fewestHealthy = Math.min(fewestHealthy, healthy)
  }
  const invariants = [...clusterInvariants, () => ({ name: 'count', always: count })]
  const cluster: SimulatedCluster = new SimulatedCluster({
    seed: 3,
    shape: shapeWithOneVoter(3),
    invariants,
  })
  const directory = mkdtempSync(path.join(tmpdir(), 'jangada-updates-'))
  t.teardown(() => rmSync(directory, { recursive: true }))
  const compose = async (words: string) => {
    let text = ''
    const print = (more: string) => {
      text += more
    }
    const code = await runCli(`compose ${words}`.trim().split(' '), {
      ...testEnvironment(path.join(directory, 'socket'), new Map()),
      ...simulatedEnvironment(cluster),
      stdout: print,
      stderr: print,
      projectFiles: async () => ({ ...projectFiles(directory), variables: {} }),
    } as CliEnvironment)
    return { code, text }
  }
  const up = (
    service: object,
    words = '',
    otherServices: object = {},
    networks = {},
    more = {},
  ) => {
    const file = { name: 'shop', services: { web: service, ...otherServices }, networks, ...more }
    writeFileSync(path.join(directory, 'compose.yaml'), JSON.stringify(file))
    return compose(`up ${words}`)
  }
  if (!(await cluster.start())) throw new Error('the cluster did not start')
  t.has(await up(web('v1', deploy), options), { code: 0 })
  fewestHealthy = Infinity
  return { cluster, directory, compose, up, healthyVersions, fewestHealthy: () => fewestHealthy }
}

for (const spread of ['--spread', '--no-spread']) {
  t.test(
    `an update pauses at a replica that uses up its restart attempts (${spread})`,
    async (t) => {
      const deploy = { ...pauses, restart_policy: { condition: 'on-failure', max_attempts: 3 } }
      const { cluster, up, fewestHealthy } = await startShop(t, deploy, spread)
      await up(web('v2', deploy, { command: ['false'] }), '--no-wait')
      await cluster.runFor(20_000)
      t.equal(fewestHealthy(), 2)
    },
  )
}

t.test('an update pauses at a replica that exits with 0', async (t) => {
  const deploy = { ...pauses, restart_policy: { condition: 'on-failure' } }
  const { cluster, up, fewestHealthy } = await startShop(t, deploy, '--spread')
  const result = await up(web('v2', deploy, { command: ['echo', 'usage'] }))
  t.match(result, { code: 1, text: /web-1 has failed: it has exited with 0/ })
  await cluster.runFor(5000)
  t.equal(fewestHealthy(), 2)
})

t.test('a new version that exits with 0 is rolled back', async (t) => {
  const deploy = { ...rollsBack, restart_policy: { condition: 'on-failure' } }
  const { up, fewestHealthy } = await startShop(t, deploy)
  const exits = web('v2', deploy, { command: ['true'] })
  t.match(await up(exits), { code: 1, text: /goes back from revision 2/ })
  t.equal(fewestHealthy(), 3)
})

for (const order of ['stop-first', 'start-first']) {
  t.test(`an update stays paused while its unhealthy replica is replaced (${order})`, async (t) => {
    const deploy = { update_config: { ...timing, order }, restart_policy: { condition: 'any' } }
    const { cluster, up, fewestHealthy } = await startShop(t, deploy, '--spread')
    t.has(await up(web('unhealthy', deploy)), { code: 1 })
    const containers = new Set<string>()
    const statuses = new Set<string>()
    for (let step = 0; step < 200; step += 1) {
      await cluster.runFor(250)
      for (const { id, labels } of cluster.machines.flatMap(({ engine }) => engine.running))
        if (labels['version'] === 'unhealthy') containers.add(id)
      const { projects } = await request<ProjectsResponse>(cluster, 'GET', '/v1/projects')
      const rows = projects[0]?.services.map((row) => ({ ...row, lastRestart: undefined }))
      statuses.add(JSON.stringify(rows))
    }
    t.equal(containers.size, 3)
    t.match([...statuses], [/"paused"/])
    t.same([...statuses].slice(1), [], 'the status does not change')
    t.equal(fewestHealthy(), order === 'start-first' ? 3 : 2)
  })
}

t.test('a replica that never becomes healthy rolls the update back', async (t) => {
  const deploy = { ...rollsBack, restart_policy: { condition: 'any' } }
  const { up, healthyVersions } = await startShop(t, deploy, '--spread')
  t.match(await up(web('unhealthy', deploy)), { code: 1, text: /goes back from revision 2/ })
  t.same(healthyVersions(), ['v1', 'v1', 'v1'])
})

t.test('the progress of a global service has one line for each machine', async (t) => {
  const { up } = await startShop(t, pauses)
  const agent = (version: string) => ({
    agent: { ...web(version, {}), deploy: { mode: 'global' } },
  })
  const { text } = await up(web('v1', pauses), '', agent('v1'))
  const healthy = text.match(/(?<=^shop-agent on )\w+(?=: running \(healthy\)$)/gm)
  t.same(healthy?.toSorted(), ['m1', 'm2', 'm3'])
  t.match(
    text,
    /^shop-agent +m1 .*\nshop-agent +m2 .*\nshop-agent +m3 /m,
    'the table is sorted by machine',
  )
  const failure = await up(web('v1', pauses), '', agent('unhealthy'))
  t.match(failure.text, /^shop-agent on m\d has failed: its health check fails\nnext:/m)
})

t.test(
  '"up" refuses an update that no machine can run, but moves replicas if another machine fits',
  async (t) => {
    const on = (disk: string) => ({
      ...rollsBack,
      placement: { constraints: [`node.labels.disk == ${disk}`] },
    })
    const { cluster, compose, up, healthyVersions, fewestHealthy } = await startShop(t, on('ssd'))
    const countsByMachine = () => cluster.machines.map(({ engine }) => engine.running.length)
    t.match(await up(web('v2', on('sdd'))), { code: 1, text: /no machine could run web .*sdd/s })
    const tooLarge = { ...on('ssd'), resources: { reservations: { memory: '512G' } } }
    t.match(await up(web('v2', tooLarge)), { code: 1, text: /no machine could run web / })

    t.has(await up(web('v2', on('hdd'))), { code: 0 })
    t.same(
      [healthyVersions(), countsByMachine()],
      [
        ['v2', 'v2', 'v2'],
        [0, 3, 0],
      ],
    )
    t.has(await compose('rollback'), { code: 0 })
    t.same([healthyVersions(), countsByMachine()[1]], [['v1', 'v1', 'v1'], 0])
    t.equal(fewestHealthy(), 3)
  },
)

t.test('replicas keep running if the machine for their new file goes away', async (t) => {
  const on = (disk: string) => ({
    ...rollsBack,
    placement: { constraints: [`node.labels.disk == ${disk}`] },
  })
  const { cluster, up, compose, healthyVersions, fewestHealthy } = await startShop(t, on('ssd'))
  await up(web('v2', on('hdd')), '--no-wait')
  await request(cluster, 'POST', '/v1/machines/m2/drain', {})
  t.match(await compose('start'), {
    code: 3,
    text: /no machine can run shop-web-1.*old container keeps running/s,
  })
  t.has(await compose('rollback'), { code: 0 })
  t.same([healthyVersions(), fewestHealthy()], [['v1', 'v1', 'v1'], 3])
})

t.test('a reservation that fits nowhere leaves the machines free for other services', async (t) => {
  const { up, healthyVersions } = await startShop(t, pauses)
  const other = { image: 'busybox:jangada' }
  const memory = (size: string) => ({ resources: { reservations: { memory: size } } })
  await up(web('v1', pauses), '', { other })
  const tooLarge = web('v2', { ...pauses, ...memory('512G') })
  await up(tooLarge, '--remove-orphans')
  const small = { ...other, deploy: memory('64M') }
  t.has(await up(tooLarge, 'small', { small }), { code: 0 })
  t.same(healthyVersions(), ['v1', 'v1', 'v1'])
})

t.test(
  '"up" warns that the only replica of a single-machine project stops before it moves',
  async (t) => {
    const on = (disk: string) => ({
      ...pauses,
      replicas: 1,
      placement: { constraints: [`node.labels.disk == ${disk}`] },
    })
    const { up } = await startShop(t, on('ssd'), '--no-spread')
    t.match(await up(web('v2', on('hdd')), '--no-spread'), {
      code: 0,
      text: /warning: compose\.yaml:1: web must move/,
    })
  },
)

t.test('"up" reports a replacement that fails on its new machine', async (t) => {
  const startsFirst = { update_config: { ...timing, order: 'start-first' } }
  const on = (disk: string) => ({
    ...startsFirst,
    placement: { constraints: [`node.labels.disk == ${disk}`] },
  })
  const { up, fewestHealthy } = await startShop(t, on('ssd'))
  const result = await up(web('v2', on('hdd'), { command: ['false'] }))
  t.match(result, { code: 1, text: /web-1 on m2: failed[^]*web-1 has failed/ })
  t.equal(fewestHealthy(), 3)
})

t.test('"up" refuses to move a single-machine project, as all replicas would stop', async (t) => {
  const on = (disk: string) => ({
    ...pauses,
    placement: { constraints: [`node.labels.disk == ${disk}`] },
  })
  const { up, fewestHealthy } = await startShop(t, on('ssd'), '--no-spread')
  const result = await up(web('v2', on('hdd')), '--no-spread')
  t.match(result, { code: 1, text: /all containers of web/ })
  t.equal(fewestHealthy(), 3)
})

const startsFirstOn = (disk: string, replicas = 3) => ({
  replicas,
  update_config: { ...timing, order: 'start-first' },
  placement: { constraints: [`node.labels.disk == ${disk}`] },
})

t.test('no command moves a healthy start-first container of a group', async (t) => {
  const onSsd = startsFirstOn('ssd', 1)
  const onHdd = startsFirstOn('hdd', 1)
  const { cluster, compose, up, healthyVersions } = await startShop(t, onSsd, '--no-spread')
  const refusal = {
    code: 1,
    text: /compose\.yaml:1: web has start-first, but would stop.*disk.*compose stop web/s,
  }
  t.match(await up(web('v2', onHdd)), refusal)
  await up(web('v1', onSsd), '', { other: { image: 'busybox:jangada' } })
  t.match(await up(web('v2', onHdd), '--remove-orphans'), refusal)
  t.match(await up(web('v2', startsFirstOn('tape', 1)), '--remove-orphans'), {
    code: 1,
    text: /no machine could run web.*tape/s,
  })
  await up(web('v2', onSsd, { command: ['false'] }), '--remove-orphans')
  t.match(await up(web('v2', onHdd)), refusal, 'the old container runs beside a failed one')
  t.same(healthyVersions(), ['v1'])

  await compose('stop web')
  t.has(await up(web('v2', onHdd)), { code: 0 })
  t.match(await compose('rollback --to 1'), {
    code: 1,
    text: /shop-web-1:\d+: web has start-first.*compose stop web/s,
  })
  await cluster.runFor(3000)
  t.same(healthyVersions(), ['v2'])
})

t.test('"up" waits until a moving replica of another service frees the capacity', async (t) => {
  const { cluster, up } = await startShop(t, startsFirstOn('ssd', 1))
  const { memoryBytes } = cluster.records.machines.values[0]!
  const large = (version: string, host: string) =>
    web(version, {
      replicas: 1,
      update_config: { monitor: '5s', order: 'start-first' },
      placement: { constraints: [`node.hostname == ${host}`] },
      resources: { reservations: { memory: String(Math.round(memoryBytes * 0.55)) } },
    })
  const other = { image: 'busybox:jangada' }
  t.has(await up(large('v1', 'm1'), '', { api: large('v1', 'm2'), other }), { code: 0 })
  t.has(await up(large('v2', 'm3'), '--remove-orphans', { api: large('v2', 'm1') }), { code: 0 })
})

/** `api` has one replica on m2, and `web` has two on m1. No replica of `web` fits on a machine with `api`. */
async function startCrowdedShop(t: Test, order: string) {
  const shop = await startShop(t, startsFirstOn('ssd', 1))
  const { memoryBytes } = shop.cluster.records.machines.values[0]!
  const service =
    (replicas: number, usualShare: number) =>
    (version: string, host: string, share = usualShare) =>
      web(version, {
        replicas,
        update_config: { monitor: '4s', order },
        placement: { constraints: [`node.hostname == ${host}`] },
        resources: { reservations: { memory: String(Math.round(memoryBytes * share)) } },
      })
  const webOn = service(2, 0.35)
  const apiOn = service(1, 0.7)
  t.has(await shop.up(webOn('v1', 'm1'), '', { api: apiOn('v1', 'm2') }), { code: 0 })
  const versionsByMachine = () =>
    shop.cluster.machines.map(({ engine }) => engine.running.map(({ labels }) => labels['version']))
  return { ...shop, webOn, apiOn, versionsByMachine }
}

for (const order of ['start-first', 'stop-first']) {
  t.test(`a service moves into the capacity that another one frees (${order})`, async (t) => {
    const { cluster, up, webOn, apiOn, versionsByMachine } = await startCrowdedShop(t, order)
    t.has(await up(webOn('v2', 'm3'), '', { api: apiOn('v2', 'm1') }), { code: 0 })
    await cluster.runFor(3000)
    t.same(versionsByMachine(), [['v2'], [], ['v2', 'v2']])

    t.has(await up(webOn('unhealthy', 'm2'), '', { api: apiOn('v3', 'm3') }), { code: 1 })
    await cluster.runFor(5000)
    t.same(versionsByMachine()[0], ['v2'], 'api keeps running while the update of web is paused')
  })
}

t.test('a service grows into the capacity that another one frees on its machine', async (t) => {
  const { cluster, up, webOn, apiOn, versionsByMachine } = await startCrowdedShop(t, 'stop-first')
  t.has(await up(webOn('v1', 'm1'), '', { api: apiOn('v2', 'm1', 0.2) }), { code: 0 })
  t.has(await up(webOn('v3', 'm3'), '', { api: apiOn('v3', 'm1') }), { code: 0 })
  await cluster.runFor(3000)
  t.same(versionsByMachine(), [['v3'], [], ['v3', 'v3']])
})

t.test('"up" refuses services that would wait for each other to move', async (t) => {
  const { up, webOn, apiOn } = await startCrowdedShop(t, 'stop-first')
  const refusal = { code: 1, text: /no machine could run (api|web) / }
  const api = apiOn('v2', 'm1')
  t.match(await up(webOn('v2', 'm2'), '', { api }), refusal, 'the services swap their machines')
  const dependent = { ...webOn('v2', 'm3'), depends_on: ['api'] }
  t.match(await up(dependent, '', { api }), refusal, 'web moves only after the update of api')
})

t.test('a service that fits nowhere is reported even if its dependent must move', async (t) => {
  const { up, webOn, apiOn } = await startCrowdedShop(t, 'stop-first')
  const options = '--wait-timeout 20 --scale web=1'
  const dependent = { ...webOn('v2', 'm3'), depends_on: ['api'] }
  const result = await up(dependent, options, { api: apiOn('v2', 'm2', 5) })
  t.match(result, { code: 1, text: 'no machine could run api after' })
})

t.test('a service that fits nowhere is reported even if its dependent sorts first', async (t) => {
  const { up, webOn, apiOn } = await startCrowdedShop(t, 'stop-first')
  const api = { ...apiOn('v2', 'm3'), depends_on: ['web'] }
  const result = await up(webOn('v2', 'm1', 5), '--wait-timeout 20 --scale web=1', { api })
  t.match(result, { code: 1, text: 'no machine could run web after' })
})

t.test('a replica that cannot leave a draining machine does not prevent an update', async (t) => {
  const onM2 = { ...pauses, replicas: 1, placement: { constraints: ['node.labels.disk == hdd'] } }
  const { cluster, up } = await startShop(t, onM2)
  await request(cluster, 'POST', '/v1/machines/m2/drain', {})
  t.has(await up(web('v2', onM2)), { code: 0 })
})

t.test('"--force-recreate" follows the rules of an update', async (t) => {
  const { cluster, up, healthyVersions, fewestHealthy } = await startShop(t, rollsBack)
  const ids = () =>
    new Set(cluster.machines.flatMap(({ engine }) => engine.running.map(({ id }) => id)))
  const before = ids()
  t.has(await up(web('v1', rollsBack), '--force-recreate'), { code: 0 })
  t.ok(await cluster.runUntil(() => ids().isDisjointFrom(before), 5000))
  t.notMatch((await up(web('v1', rollsBack))).text, /web: \w+ed/, 'the next "up" changes nothing')
  t.match(await up(web('unhealthy', rollsBack), '--force-recreate'), { code: 1, text: /goes back/ })
  t.same([healthyVersions(), fewestHealthy()], [['v1', 'v1', 'v1'], 3])
})

/** Like `startShop`, but the replicas also have the external secret `key` with the value `one`. */
async function startShopWithSecret(t: Test, deploy: object, options = '', others = {}) {
  const shop = await startShop(t, deploy, options)
  const { cluster } = shop
  const set = (value: string) => request(cluster, 'PUT', '/v1/secrets/key', { value })
  const containers = () =>
    cluster.machines.flatMap(({ engine, secretFiles }) =>
      engine.running.map(({ id }) => {
        const [mount] = engine.specOf(id)?.HostConfig?.Mounts ?? []
        return { engine, id, value: secretFiles.contentAt(mount?.Source ?? '') ?? '' }
      }),
    )
  // The agent replaces the file at each start, but a real container keeps the content that it has mounted.
  const firstValues = new Map<string, string>()
  const values = () =>
    containers()
      .map(({ id, value }) => firstValues.get(id) ?? firstValues.set(id, value).get(id)!)
      .toSorted()
  /** Runs the simulation, and kills each container whose secret begins with `wrong`. */
  const run = async (ms: number, isDone = () => false) => {
    for (let at = 0; at < ms && !isDone(); at += 100) {
      await cluster.runFor(100)
      values()
      for (const { engine, id } of containers())
        if (firstValues.get(id)?.startsWith('wrong') === true) engine.killContainer(id)
    }
  }
  const secrets = { key: { external: true } }
  const up = (version: string, more = {}) =>
    shop.up(web(version, deploy, { secrets: ['key'], ...more }), '', others, {}, { secrets })
  await set('one')
  t.has(await up('v1'), { code: 0 })
  values()
  const runUntilAllHave = (value: string) =>
    run(20_000, () => values().join() === [value, value, value].join())
  return { ...shop, up, set, values, run, runUntilAllHave }
}

t.test('changing an external secret causes one rolling update of its services', async (t) => {
  const migrate = { image: 'busybox:jangada', command: ['true'], secrets: ['key'] }
  const shop = await startShopWithSecret(t, pauses, '', { migrate })
  const { cluster, compose, up, set, values, run, runUntilAllHave, fewestHealthy } = shop
  const containers = () => runningContainers(cluster.machines)
  const migration = () => request<object>(cluster, 'GET', '/v1/units/shop-migrate@1.service')
  const first = containers()
  const { hash } = (await migration()) as { hash: string }
  await set('one')
  await run(1000)
  t.same(containers(), first, 'setting the same value restarts nothing')

  t.has(await set('two'), { restarting: [1, 2, 3].map((n) => `shop-web@${n}.service`) })
  await runUntilAllHave('two')
  t.same([values(), fewestHealthy()], [['two', 'two', 'two'], 2])
  const second = containers()
  t.has(await compose('up'), { code: 0 })
  t.same(containers(), second, '"up" restarts nothing')
  t.has(await migration(), { hash }, 'the finished service does not run again')

  t.has(await up('unhealthy'), { code: 1 })
  t.has(await compose('rollback'), { code: 0 })
  const kept = containers().filter((each) => second.includes(each))
  t.equal(kept.length, 2, 'a rollback keeps the replicas that the failed update has not reached')
})

for (const [deploy, fewest] of [
  [{ ...pauses, restart_policy: { condition: 'any' } }, 2],
  [rollsBack, 3],
] as const) {
  const name = `wrong secrets pause the restart, and the right one resumes it (${JSON.stringify(deploy)})`
  t.test(name, async (t) => {
    const { compose, set, values, run, runUntilAllHave, fewestHealthy } = await startShopWithSecret(
      t,
      deploy,
      '--spread',
    )
    for (const value of ['wrong', 'wrong again']) {
      await set(value)
      await run(6000)
      t.same(values(), Array(fewest).fill('one'))
    }
    await set('two')
    await runUntilAllHave('two')
    t.same([values(), fewestHealthy()], [['two', 'two', 'two'], fewest])
    t.match((await compose('ls')).text, /^shop +2 /m, 'no revision was added')
  })
}

t.test('"down" stops services in order after their secret has changed', async (t) => {
  const proxy = { image: 'busybox:jangada', depends_on: ['web'], secrets: ['key'] }
  const { compose, set, run } = await startShopWithSecret(t, pauses, '', { proxy })
  await set('two')
  await run(1000)
  t.match(await compose('down'), { code: 0, text: /proxy: stopped[^]*web: stopped/ })
})

t.test('"--canary" after a paused update leaves the other replicas alone', async (t) => {
  const { up, healthyVersions } = await startShop(t, pauses)
  t.has(await up(web('unhealthy', pauses)), { code: 1 })
  t.has(await up(web('v3', pauses), '--canary 1'), { code: 0 })
  t.same(healthyVersions(), ['v1', 'v1', 'v3'])
})

t.test('a stopped service accepts a file that no machine can run', async (t) => {
  const { compose, up } = await startShop(t, pauses)
  await compose('stop web')
  const nowhere = { ...pauses, placement: { constraints: ['node.labels.disk == tape'] } }
  t.match((await up(web('v2', nowhere))).text, /web: updated.*starts as soon as one can/s)
})

t.test('exit code 0 is accepted from a job, or from a service awaited to complete', async (t) => {
  const exits = { command: ['true'] }
  const job = { mode: 'replicated-job', ...pauses }
  const first = await startShop(t, job)
  t.match(await first.up(web('v2', job, exits)), { code: 0, text: /replaced at once/ })

  const one = { ...pauses, replicas: 1 }
  const waits = { depends_on: { web: { condition: 'service_completed_successfully' } } }
  const second = await startShop(t, one)
  t.has(await second.up(web('v2', one, exits), '', { app: web('v1', one, waits) }), { code: 0 })
})

t.test('"--force-recreate" tries a failed start-first replacement again', async (t) => {
  const startsFirst = { update_config: { ...timing, order: 'start-first' } }
  const { cluster, up, healthyVersions, fewestHealthy } = await startShop(t, startsFirst)
  for (const { engine } of cluster.machines) engine.programOf = () => [{ kind: 'exit', code: 1 }]
  t.has(await up(web('v2', startsFirst)), { code: 1 })
  for (const { engine } of cluster.machines) engine.programOf = () => undefined
  t.has(await up(web('v2', startsFirst), '--force-recreate'), { code: 0 })
  await cluster.runFor(3000)
  t.same([healthyVersions(), fewestHealthy()], [['v2', 'v2', 'v2'], 3])
})

const changedNetwork = { default: { labels: { changed: 'yes' } } }

t.test('"up" and "rollback" stop all replicas if the settings of a network change', async (t) => {
  const { cluster, compose, up, healthyVersions, fewestHealthy } = await startShop(
    t,
    pauses,
    '--no-spread',
  )
  const { networks } = cluster.machines.find(({ engine }) => engine.running.length > 0)!
  const state = async () => [healthyVersions(), (await networks.list())[0]?.labels['changed']]
  await up(web('v2', pauses))
  t.has(await compose('rollback'), { code: 0 })
  t.equal(fewestHealthy(), 2, 'a rollback without a network change is a rolling update')
  const warned = { code: 0, text: /warning: \S+:\d+: all containers of web stop.*shop_default/ }
  t.match(await up(web('v3', pauses), '', {}, changedNetwork), warned)
  t.same(await state(), [['v3', 'v3', 'v3'], 'yes'])
  t.match(await compose('rollback'), warned)
  t.same(await state(), [['v1', 'v1', 'v1'], undefined])
})

t.test('a network change is refused for healthy start-first replicas', async (t) => {
  const deploy = startsFirstOn('ssd')
  const { compose, up, fewestHealthy } = await startShop(t, deploy, '--no-spread')
  t.match(await up(web('v2', deploy), '', {}, changedNetwork), {
    code: 1,
    text: /compose\.yaml:1: web has start-first.*shop_default.*compose stop web/s,
  })
  const mistyped = web('v2', pauses, { image: 'busybox:mistyped' })
  await up(mistyped, '--wait-timeout 3', {}, changedNetwork)
  t.has(await compose('rollback'), { code: 0 }, 'the containers still have the earlier settings')
  t.equal(fewestHealthy(), 3)
})

t.test('a refusal names all services that must be stopped first', async (t) => {
  const service = web('v1', startsFirstOn('ssd', 1))
  const { compose, up } = await startShop(t, service.deploy, '--no-spread')
  await up(service, '', { api: service })
  t.match(await up(service, '', { api: service }, changedNetwork), {
    code: 1,
    text: /compose stop api web\n/,
  })
  await compose('stop api web')
  t.has(await up(service, '', { api: service }, changedNetwork), { code: 0 })
})

t.test('a drain does not wait for an already unhealthy service to become healthy', async (t) => {
  const deploy = startsFirstOn('ssd', 1)
  const { cluster, compose, up } = await startShop(t, deploy, '--no-spread')
  await compose('stop')
  await up(web('unhealthy', deploy))
  const { id, engine } = cluster.machines.find((each) => each.engine.running.length > 0)!
  await request(cluster, 'POST', `/v1/machines/${id}/drain`, {})
  t.ok(await cluster.runUntil(() => engine.running.length === 0, 20_000))
})

t.test('a network change stops no replica while the new image is missing', async (t) => {
  const deploy = { update_config: { ...timing, failure_action: 'rollback' } }
  const { up, fewestHealthy } = await startShop(t, deploy, '--no-spread')
  const mistyped = web('v2', deploy, { image: 'busybox:mistyped' })
  t.match(await up(mistyped, '', {}, changedNetwork), { code: 1, text: /goes back/ })
  t.equal(fewestHealthy(), 3)
})

for (const order of ['stop-first', 'start-first']) {
  t.test(`an automatic rollback restores the settings of a network (${order})`, async (t) => {
    const deploy = { update_config: { monitor: '10s', order, failure_action: 'rollback' } }
    const { cluster, compose, up, healthyVersions } = await startShop(t, deploy, '--no-spread')
    if (order === 'start-first') await compose('stop')
    const runs = (version: string) => () =>
      healthyVersions().join() === [version, version, version].join()
    await up(web('v2', deploy), '--no-wait', {}, changedNetwork)
    t.ok(await cluster.runUntil(runs('v2'), 10_000))
    const { engine, networks } = cluster.machines.find((each) => each.engine.running.length > 0)!
    engine.setHealth(engine.running[0]!.id, { status: 'unhealthy', output: '' })
    t.ok(await cluster.runUntil(runs('v1'), 30_000))
    t.same(
      (await networks.list()).map(({ labels }) => labels['changed']),
      [undefined],
    )
    t.match(
      await request(cluster, 'GET', '/v1/events').then(JSON.stringify),
      /project.update-warning.*shop_default/,
    )
  })
}

/** Starts a single-machine project with one container. The other machines forward its published port to it. */
async function startForwardedShop(t: Test) {
  const deploy = { update_config: { ...timing, failure_action: 'rollback' }, replicas: 1 }
  const shop = await startShop(t, deploy, '--no-spread')
  const { cluster } = shop
  const published = (version: string, more = {}) =>
    web(version, deploy, { ports: ['8080:80'], ...more })
  t.has(await shop.up(published('v2')), { code: 0 })
  const { engine } = cluster.machines.find((each) => each.engine.running.length > 0)!
  const { id } = engine.running[0]!
  const setHealth = (status: 'healthy' | 'unhealthy') =>
    engine.setHealth(id, { status, output: '' })
  const isForwardedAfter = async (ms: number): Promise<boolean> => {
    await cluster.runFor(ms)
    return cluster.machines.some(({ overlay }) => (overlay.tables?.ports.length ?? 0) > 0)
  }
  return { ...shop, published, engine, id, setHealth, isForwardedAfter }
}

t.test('an unhealthy container gets no traffic while its update waits for the image', async (t) => {
  const { cluster, up, published, engine, setHealth, isForwardedAfter } =
    await startForwardedShop(t)
  engine.publish('slow:1')
  engine.imageStore.registryTimes = { firstProgressMs: 0, totalMs: 15_000 }
  await up(published('v3', { image: 'slow:1' }), '--no-wait')
  t.ok(await isForwardedAfter(2000))
  setHealth('unhealthy')
  t.notOk(await isForwardedAfter(2000))
  setHealth('healthy')
  t.ok(await isForwardedAfter(2000))
  setHealth('unhealthy')
  await cluster.runFor(20_000)
  t.match(engine.running, [{ labels: { version: 'v3' } }], 'the update is not rolled back')
  t.ok(await isForwardedAfter(0))
})

t.test('an unhealthy container gets no traffic while its engine hangs', async (t) => {
  const { engine, setHealth, isForwardedAfter } = await startForwardedShop(t)
  setHealth('unhealthy')
  t.notOk(await isForwardedAfter(2000))
  engine.hang()
  t.notOk(await isForwardedAfter(20_000))
})

t.test('a port is forwarded while the engine hangs, until the container exits', async (t) => {
  const { engine, id, isForwardedAfter } = await startForwardedShop(t)
  engine.hang()
  t.ok(await isForwardedAfter(20_000))
  engine.killContainer(id)
  t.notOk(await isForwardedAfter(10_000))
})

t.test(
  'a failed update is not rolled back over a later deployment, and raises an alarm',
  async (t) => {
    const { cluster, up, compose, healthyVersions } = await startShop(t, rollsBack)
    await up(web('unhealthy', rollsBack), '--no-wait')
    await compose('scale web=4 --no-wait')
    await cluster.runFor(20_000)
    t.same(healthyVersions(), ['v1', 'v1', 'v1', 'v1'])
    t.match(await compose('history'), { text: /^3 /m })
    t.equal((await eventMessages(cluster, 'unit.rollback-failed')).length, 1)
  },
)

t.test(
  'a global service keeps its port on the machines that a paused update has not reached',
  async (t) => {
    const deploy = { ...pauses, mode: 'global', replicas: undefined }
    const { cluster, up } = await startShop(t, deploy)
    await up(web('v1', deploy, { ports: ['8080:80'], restart: 'always' }))
    t.has(await up(web('unhealthy', deploy, { ports: ['9090:80'] })), { code: 1 })
    const waiting = cluster.machines.find(
      ({ engine }) => engine.running[0]?.labels['version'] === 'v1',
    )!
    waiting.losePower()
    await cluster.runFor(5000)
    waiting.restorePower()
    await cluster.runFor(15_000)
    const served = cluster.machines[0]!.overlay.tables?.ports.filter(
      ({ backends }) => backends.length > 0,
    )
    t.same(
      served?.map(({ port, backends }) => [port, backends.length]),
      [[8080, 2]],
    )
  },
)

t.test(
  '"up" tries a failed pull again at once, and does not report the earlier failure',
  async (t) => {
    const { cluster, up } = await startShop(t, pauses)
    const late = {
      late: { image: 'late:1', command: ['sleep', '100000'], deploy: { mode: 'global' } },
    }
    t.has(await up(web('v1', pauses), '', late), { code: 1 })
    await cluster.runFor(60_000)
    for (const { engine } of cluster.machines) engine.imageStore.add('late:1')
    t.has(await up(web('v1', pauses), '', late), { code: 0 })
  },
)

t.test('a unit keeps its revision in the list while its old container serves', async (t) => {
  const { cluster, up } = await startShop(t, pauses)
  await up(web('v2', pauses, { image: 'missing:1' }))
  const { services } = await request<ServicesResponse>(cluster, 'GET', '/v1/services?units=true')
  t.match(services[0]?.units?.[0], {
    revision: 1,
    run: { state: 'pulling' },
    oldRun: { isReady: true },
  })
  await request(cluster, 'DELETE', '/v1/projects/shop')
  t.match(await request(cluster, 'GET', '/v1/services?units=true'), {
    services: [{ units: [{ isBeingRemoved: true }] }],
  })
})

t.test('a pull that fails on a full disk pauses the update, and rolls nothing back', async (t) => {
  const { cluster, up, fewestHealthy } = await startShop(t, rollsBack)
  const error = new JangadaError('JGD_IMAGE_PULL', 'no room', { details: { fault: 'machine' } })
  for (const { engine } of cluster.machines) engine.pull = () => Promise.reject(error)
  t.has(await up(web('v2', rollsBack, { image: 'large:1' })), { code: 1 })
  await cluster.runFor(10_000)
  t.match(await request(cluster, 'GET', '/v1/services'), { services: [{ phase: 'paused' }] })
  t.equal(fewestHealthy(), 3)
})

const failOnFullDisk = () => Promise.reject(new JangadaError('JGD_DISK_FULL', 'no space'))

t.test('up waits while a replica leaves a full machine, but not if all are full', async (t) => {
  const deploy = { ...pauses, restart_policy: { condition: 'any', delay: '1s' } }
  const { cluster, up, healthyVersions } = await startShop(t, deploy, '--spread')
  cluster.machines[1]!.engine.create = failOnFullDisk
  t.has(await up(web('v2', deploy), '--spread'), { code: 0 })
  t.same(healthyVersions(), ['v2', 'v2', 'v2'])
  for (const { engine } of cluster.machines) engine.create = failOnFullDisk
  t.has(await up(web('v3', deploy), '--spread'), { code: 1 })
  t.same(healthyVersions(), ['v2', 'v2'])
})

t.test('an update stops no replica of a project on one read-only machine', async (t) => {
  const { cluster, up, fewestHealthy } = await startShop(t, pauses, '--no-spread')
  cluster.machines.find(({ engine }) => engine.running.length > 0)!.engine.imageStore.isReadOnly =
    true
  await cluster.runFor(10_000)
  t.has(await up(web('v2', pauses), '--no-spread'), { code: 1 })
  t.equal(fewestHealthy(), 3)
})

for (const step of ['store its files', 'get its image', 'create its container'] as const) {
  t.test(`a replica leaves a machine that cannot ${step}`, async (t) => {
    const { cluster, directory, up, healthyVersions } = await startShop(t, pauses, '--spread')
    mkdirSync(path.join(directory, 'conf'))
    writeFileSync(path.join(directory, 'conf', 'app.ini'), 'debug=1')
    const sick = cluster.machines[1]!
    const full = () => Promise.reject(new JangadaError('JGD_DISK_FULL', 'no space'))
    if (step === 'store its files') sick.blobDirectories.unpack = full
    if (step === 'create its container') sick.engine.create = full
    for (const machine of cluster.machines) {
      if (machine !== sick || step !== 'get its image') machine.engine.imageStore.add('api:1')
    }
    const settings = { image: 'api:1', pull_policy: 'never', restart: 'always' }
    const api = web('api', {}, { ...settings, volumes: ['./conf:/conf:ro'] })
    t.has(await up(web('v1', pauses), '--spread --no-wait', { api }), { code: 0 })
    t.ok(await cluster.runUntil(() => healthyVersions().length === 6, 60_000))
    t.match(await eventMessages(cluster, 'unit.crash-loop'), [/fails repeatedly on m2/])
  })
}
