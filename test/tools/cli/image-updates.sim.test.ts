/** Tags that move, with the real commands against a simulated cluster. A revision keeps the image that it has run. */
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import t, { type Test } from 'tap'
import { projectFiles } from '../../../src/platform/files/project-files.ts'
import type { CliEnvironment } from '../../../src/tools/cli/environment.ts'
import { runCli } from '../../../src/tools/cli/main.ts'
import { SimulatedCluster } from '../../sim/cluster.ts'
import { timeoutMs } from '../../sim/helpers/cluster-helpers.ts'
import { request, unitFile } from '../../sim/helpers/unit-helpers.ts'
import { clusterInvariants } from '../../sim/invariants/all.ts'
import { testEnvironment } from './fixture.ts'
import { simulatedEnvironment } from './simulated-environment.ts'

t.setTimeout(300_000)

const image = 'team/app:latest'

/** The registry has version 1 of `image`. */
async function start(t: Test) {
  const shape = { machines: 3, voters: 3 } as const
  const cluster = new SimulatedCluster({ seed: 3, shape, invariants: clusterInvariants })
  if (!(await cluster.start())) throw new Error('the cluster did not start')
  const directory = t.testdir()
  const engines = cluster.machines.map(({ engine }) => engine)
  const digests: string[] = []
  const publish = () => digests.push(engines.map((each) => each.imageStore.publish(image))[0]!)
  const jangada = async (words: string) => {
    let text = ''
    const print = (more: string) => {
      text += more
    }
    const code = await runCli(words.trim().split(' '), {
      ...testEnvironment(path.join(directory, 'socket'), new Map()),
      ...simulatedEnvironment(cluster),
      stdout: print,
      stderr: print,
      projectFiles: async () => ({ ...projectFiles(directory), variables: {} }),
    } as CliEnvironment)
    return { code, text }
  }
  const succeeds = async (words: string) => {
    const { code, text } = await jangada(words)
    t.equal(code, 0, code === 0 ? words : `${words}: ${text}`)
    return text
  }
  const write = (web: object = {}, others: object = {}) => {
    const deploy = { replicas: 2, update_config: { monitor: '1s' } }
    const services = {
      web: { image, restart: 'always', stop_grace_period: '1s', deploy, ...web },
      ...others,
    }
    writeFileSync(path.join(directory, 'compose.yaml'), JSON.stringify({ name: 'shop', services }))
  }
  const running = () => engines.flatMap((each) => each.running)
  /** Judged by the engines' image stores, not by what the agents report. 0 is an image from no registry. */
  const versions = () =>
    running()
      .map(({ imageDigest: id }) =>
        digests.findIndex((digest) =>
          engines.some(({ imageStore }) => imageStore.find(`team/app@${digest}`) === id),
        ),
      )
      .map((at) => at + 1)
      .toSorted((a, b) => a - b)
  const ids = () => running().map(({ id }) => id)
  const setRegistryDown = (isDown: boolean) =>
    engines.forEach(({ imageStore }) => (imageStore.isRegistryDown = isDown))
  publish()
  write()
  const tools = { publish, jangada, succeeds, write, versions, ids, setRegistryDown }
  return { cluster, engines, digests, ...tools }
}

for (const [how, service, flag] of [
  ['--pull always', {}, '--pull always'],
  ['pull_policy: always', { pull_policy: 'always' }, ''],
] as const) {
  t.test(`a rollback runs the earlier image of a tag that has moved (${how})`, async (t) => {
    const { digests, publish, succeeds, write, versions, ids } = await start(t)
    write(service)
    await succeeds('compose up --spread')
    const first = ids()
    await succeeds(`compose up ${flag}`)
    t.same(ids(), first, 'the digest has not changed')
    publish()
    await succeeds(`compose up ${flag}`)
    t.same(versions(), [2, 2])
    const diff = `-# image digest: ${digests[0]}\n+# image digest: ${digests[1]}\n`
    t.match(await succeeds('compose history --diff 2'), diff)
    const second = ids()
    await succeeds('compose up')
    t.same(ids(), second, 'a plain "up" changes nothing')
    await succeeds('compose rollback')
    t.same(versions(), [1, 1])
    await succeeds('compose restart')
    t.same(versions(), [1, 1])
  })
}

t.test('new replicas run the image of the others, whatever their machines have', async (t) => {
  const { cluster, engines, publish, succeeds, write, versions, ids } = await start(t)
  write({ deploy: { replicas: 1 } })
  await succeeds('compose up --spread')
  const [first] = ids()
  publish()
  const [newer, loaded] = engines.filter(({ running }) => running.length === 0)
  newer!.imageStore.pull(image)
  const loadedId = loaded!.imageStore.add(image)
  await succeeds('compose scale web=3')
  t.same(versions(), [1, 1, 1])
  t.same(
    engines.map(({ running }) => running.length),
    [1, 1, 1],
  )
  t.ok(ids().includes(first!), 'recording the digest has replaced no container')
  t.equal(loaded!.imageStore.find(image), loadedId, 'an image that was loaded keeps its tag')
  for (const engine of engines) engine.killContainer(engine.running[0]!.id)
  await cluster.runFor(10_000)
  t.same(versions(), [1, 1, 1])
})

t.test('a replica that fails over keeps its image, although no machine can send it', async (t) => {
  const { cluster, publish, succeeds, write, versions } = await start(t)
  write({ deploy: { replicas: 1 } })
  await succeeds('compose up --spread')
  publish()
  cluster.machines.find(({ engine }) => engine.running.length > 0)!.losePower()
  await cluster.runUntil(() => versions().length > 0, 4 * timeoutMs)
  t.same(versions(), [1])
})

t.test('without a registry, a pull changes nothing, and replicas are copied', async (t) => {
  const { cluster, publish, jangada, succeeds, write, versions, ids, setRegistryDown } =
    await start(t)
  await succeeds('compose up --spread')
  publish()
  setRegistryDown(true)
  const before = ids()
  write({ labels: { changed: 'yes' } })
  t.match(await jangada('compose up --pull always'), {
    code: 1,
    text: /cannot pull team\/app:latest.*nothing has changed/s,
  })
  await cluster.runFor(3000)
  t.same(ids(), before)
  await succeeds('compose up --scale web=3')
  t.same(versions(), [1, 1, 1])
})

t.test('a changed file keeps the image of the revision before it', async (t) => {
  const { publish, succeeds, write, versions } = await start(t)
  await succeeds('compose up --no-spread')
  publish()
  await succeeds('compose up --pull always')
  await succeeds('compose rollback')
  write({ labels: { changed: 'yes' } })
  await succeeds('compose up')
  t.same(versions(), [1, 1], 'the machine has version 2 under the tag')
  await succeeds('compose up --pull always')
  write()
  await succeeds('compose up')
  t.same(versions(), [2, 2], 'this file has first run version 1')
})

t.test(
  'a project that is removed and created again does not go back to an older image',
  async (t) => {
    const { cluster, publish, succeeds, write, versions } = await start(t)
    write({ deploy: { replicas: 3 } })
    await succeeds('compose up --spread')
    publish()
    await succeeds('compose up --pull always')
    await succeeds('compose down')
    await cluster.runFor(2000)
    await succeeds('compose up --spread')
    t.same(versions(), [2, 2, 2])
  },
)

t.test('a tag or a service that comes back does not get an older image', async (t) => {
  const { publish, succeeds, write, versions } = await start(t)
  const one = { deploy: { replicas: 1 } }
  write(one)
  await succeeds('compose up --spread')
  publish()
  await succeeds('compose up --pull always')
  write({ ...one, image: 'busybox:jangada' })
  await succeeds('compose up')
  write(one)
  await succeeds('compose up')
  t.same(versions(), [2])
  publish()
  await succeeds('compose up --pull always')
  write({}, { web: undefined, other: { image: 'busybox:jangada', init: true } })
  await succeeds('compose up --remove-orphans')
  write(one)
  await succeeds('compose up --remove-orphans')
  t.same(versions(), [3])
})

t.test('canaries get a newer image, and the next "up" gives it to the others', async (t) => {
  const { publish, succeeds, versions } = await start(t)
  await succeeds('compose up --spread')
  publish()
  await succeeds('compose up --pull always --canary 1')
  await succeeds('compose scale web=3')
  t.same(versions(), [1, 1, 2])
  await succeeds('compose up')
  t.same(versions(), [2, 2])
})

t.test('replicas that start together run one image, whatever their machines have', async (t) => {
  const { cluster, engines, publish, succeeds, write, versions } = await start(t)
  write({ deploy: { replicas: 3 } })
  engines[0]!.imageStore.pull(image)
  publish()
  engines[1]!.imageStore.pull(image)
  publish()
  await succeeds('compose up --spread')
  const [first] = versions()
  t.same(versions(), [first, first, first])
  t.same(
    engines.map(({ starts }) => starts),
    [1, 1, 1],
  )
  for (const machine of cluster.machines.slice(1)) machine.losePower()
  engines[0]!.killContainer(engines[0]!.running[0]!.id)
  await cluster.runFor(3000)
  t.same(versions(), [first], 'a restart needs no quorum')
})

t.test('"--pull always" updates a replica that has started with a loaded image', async (t) => {
  const { engines, succeeds, write, versions } = await start(t)
  write({ deploy: { replicas: 3 } })
  engines[0]!.imageStore.add(image)
  for (const each of engines.slice(1)) each.imageStore.pull(image)
  await succeeds('compose up --spread')
  t.same(versions(), [0, 1, 1])
  await succeeds('compose up --pull always')
  t.same(versions(), [1, 1, 1])
})

t.test('an image from no registry is not pinned', async (t) => {
  const { engines, succeeds, setRegistryDown } = await start(t)
  setRegistryDown(true)
  for (const { imageStore } of engines) imageStore.add(image)
  await succeeds('compose up --spread')
  const rebuilt = engines.map(({ imageStore }) => imageStore.add(image))
  await succeeds('compose restart')
  const used = engines.flatMap(({ running }) => running.map(({ imageDigest }) => imageDigest))
  t.equal(used.filter((id) => rebuilt.includes(id)).length, 2)
})

t.test('"jangada service pull" updates a template and its instances', async (t) => {
  const { cluster, digests, publish, succeeds, versions, ids } = await start(t)
  const file = unitFile('', { image })
  const submit = (name: string, body: object) =>
    request<{ hash: string }>(cluster, 'PUT', `/v1/units/${name}`, body)
  const { hash } = await submit('app@.service', { file })
  await succeeds('start app@1 app@2')
  await cluster.runFor(2000)
  t.match(await succeeds('service pull app@'), 'already has the image')
  publish()
  t.match(await submit('app@3.service', { desired: 'launched' }), { hash }, "it is fleet's hash")
  await cluster.runUntil(() => versions().length === 3, timeoutMs)
  t.same(versions(), [1, 1, 1])
  t.match(await succeeds('service pull app@'), `gets the image ${digests[1]}`)
  await submit('app@4.service', { file, desired: 'launched' })
  await cluster.runUntil(() => versions().length === 4, timeoutMs)
  t.same(versions(), [2, 2, 2, 2])
  const before = ids()
  for (const name of ['app@.service', 'app@1.service']) await submit(name, { file, replace: true })
  await cluster.runFor(3000)
  t.same(ids(), before, 'the same file changes nothing')
  t.match(await request(cluster, 'GET', '/v1/units/app@.service/revisions'), {
    revisions: digests.map((registryDigest) => ({ registryDigest })),
  })
  t.match(await succeeds('service history app@ --diff 2'), `+# image digest: ${digests[1]}\n`)
  await succeeds('service rollback app@')
  t.same(versions(), [1, 1, 1, 1])
})

t.test('a unit that pulls at each start gets the newest image at each start', async (t) => {
  const { cluster, publish, jangada, succeeds, versions } = await start(t)
  const file = unitFile('', { image, flags: '--pull=always' })
  await request(cluster, 'PUT', '/v1/units/app.service', { file })
  await succeeds('start app')
  publish()
  t.match(await jangada('service pull app'), { code: 1, text: /needs only "jangada restart"/ })
  await succeeds('restart app')
  t.same(versions(), [2])
})

t.test('instances whose images depend on their names keep their own images', async (t) => {
  const { cluster, engines, succeeds } = await start(t)
  for (const { imageStore } of engines) imageStore.publish('team/app:other')
  const file = unitFile('', { image: 'team/app:%i' })
  await request(cluster, 'PUT', '/v1/units/app@.service', { file })
  await succeeds('start app@latest')
  await cluster.runFor(2000)
  await succeeds('start app@other')
  const used = engines.flatMap(({ running }) => running.map((each) => each.image))
  t.same(used.toSorted(), [image, 'team/app:other'])
})

t.test('a standby has the recorded image, so a failover needs no registry', async (t) => {
  const { cluster, publish, succeeds, versions, setRegistryDown } = await start(t)
  const file = unitFile('VolumeFailoverAfter=2s', { image, flags: '-v data:/data' })
  await request(cluster, 'PUT', '/v1/units/db.service', { file, desired: 'launched' })
  await cluster.runFor(5000)
  publish()
  await succeeds('service pull db')
  await cluster.runFor(15_000)
  setRegistryDown(true)
  cluster.machines.find(({ engine }) => engine.running.length > 0)?.losePower()
  await cluster.runFor(10_000)
  t.same(versions(), [2])
})
