import { readFile, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { allLines } from '../support/fixed-logs.ts'
import Docker from 'dockerode'
import t, { type Test } from 'tap'
import type { ContainerSpec } from '../../src/base/units/container-spec.ts'
import { SeededRandom } from '../support/random.ts'
import { socketServer } from '../../src/platform/http/cluster-socket.ts'
import { dockerArchives } from '../../src/platform/docker/archives.ts'
import { DockerConnection } from '../../src/platform/docker/connection.ts'
import { dockerContainers } from '../../src/platform/docker/docker.ts'
import { engineSocket } from '../../rack/host/engine.ts'
import { rackDown, rackUp } from '../../rack/lifecycle/lifecycle.ts'
import { until } from '../../rack/until.ts'
import { SimulatedClock, SimulatedTime } from '../sim/ports/clock.ts'
import { SimulatedEngine } from '../sim/ports/engine/engine.ts'
import { rackDependencies } from '../rack/dependencies.ts'
import { rackRegistry, serveImages } from '../support/rack-registry.ts'
import { containersContract } from './containers.ts'
import { buildsImages } from './builds.ts'
import { imageStoreContract } from './image-store.ts'

t.setTimeout(360_000)
/** A long timeout for a busy engine: unlike the agent, the contract tests do not retry requests. */
const readTimeoutMs = 60_000

await t.test('the simulated engine', (t) => {
  const random = new SeededRandom(1)
  const time = new SimulatedTime(random.fork())
  const engine = new SimulatedEngine({ time, random })
  containersContract(t, {
    engine,
    clock: new SimulatedClock(time, random.fork()),
    run: (promise) => time.runUntilSettled(promise, 3_600_000),
    crash: () => Promise.resolve(engine.crash()),
    restart: () => Promise.resolve(engine.restart()),
    makeImage: async (reference) => void engine.imageStore.add(reference),
  })
})

for (const kind of ['classic', 'containerd'] as const) {
  await t.test(`the simulated ${kind} image store`, (t) => {
    const random = new SeededRandom(1)
    const time = new SimulatedTime(random.fork())
    const engine = new SimulatedEngine({ time, random })
    engine.imageStore.kind = kind
    return imageStoreContract(t, {
      kind,
      engine,
      archives: engine.imageStore.archives(new SimulatedClock(time, random.fork())),
      run: (promise) => time.runUntilSettled(promise, 3_600_000),
      tag: 'team/app:latest',
      publish: async () => engine.publish('team/app:latest'),
    })
  })
}

let imageCount = 0

async function linksSocket(t: Test, socketPath: string): Promise<void> {
  const engine = dockerContainers({ socketPath, readTimeoutMs })
  const id = await engine.create('linked', {
    Image: 'busybox:jangada',
    Cmd: ['readlink', '/missing/directory/docker.sock'],
    Labels: { linked: 'yes' },
    Tty: true,
    ExposedPorts: { '8000/tcp': {}, '53/udp': {}, '443/tcp': {} },
  })
  const server = socketServer('/unused', new DockerConnection({ socketPath }))
  await server.linkInContainer(id, '/missing/directory/docker.sock', '/.jangada/docker.sock')
  await engine.start(id)
  const output = engine.logs(id, { tail: 1, follow: true }, new AbortController().signal)
  t.match(await allLines(output), [{ text: '/.jangada/docker.sock\r', stream: 'stdout' }])
  t.same((await engine.list('linked', 'yes'))[0]?.exposedPorts, [443, 8000])
  await engine.remove(id)
}

/** The simulated engine runs no detached commands, so only the real engine gets this test. */
async function execsDetached(t: Test, socketPath: string): Promise<void> {
  const engine = dockerContainers({ socketPath, readTimeoutMs })
  const script = 'until [ -e /dev/shm/result ]; do sleep 0.1; done; cat /dev/shm/result'
  const id = await engine.create('detached', {
    Image: 'busybox:jangada',
    Cmd: ['sh', '-c', script],
  })
  await t.rejects(engine.execDetached(id, { command: ['true'] }), 'the container does not run')
  await engine.start(id)
  await t.rejects(engine.execDetached(id, { command: ['missing'] }), 'the program is missing')
  await engine.execDetached(id, { command: ['sleep', '1000'] })
  const report = 'cat; echo discarded; sleep 1; echo "$A $(id -u) $PWD" > a && mv a result'
  await engine.execDetached(id, {
    command: ['sh', '-c', report],
    variables: ['A=b'],
    user: '1234',
    directory: '/dev/shm',
  })
  const output = engine.logs(id, { tail: 10, follow: true }, new AbortController().signal)
  t.same(
    (await allLines(output)).map(({ text }) => text),
    ['b 1234 /dev/shm'],
  )
  await engine.remove(id)
}

async function limitsOpenFiles(t: Test, socketPath: string, root: string): Promise<void> {
  const engine = dockerContainers({ socketPath, root, readTimeoutMs })
  const id = await engine.create('limited', {
    Image: 'busybox:jangada',
    Cmd: ['sh', '-c', 'ulimit -Hn'],
  })
  const { HostConfig } = await new Docker({ socketPath }).getContainer(id).inspect()
  await engine.start(id)
  const output = engine.logs(id, { tail: 1, follow: true }, new AbortController().signal)
  const hard = Number((await allLines(output))[0]?.text)
  t.same(HostConfig.Ulimits, [{ Name: 'nofile', Soft: Math.min(65_536, hard), Hard: hard }])
  await engine.remove(id)
}

async function limitsOutput(t: Test, socketPath: string, root: string): Promise<void> {
  const engine = dockerContainers({ socketPath, root, readTimeoutMs })
  const docker = new Docker({ socketPath })
  const logConfig = async (containerName: string, spec: ContainerSpec): Promise<unknown> => {
    const id = await engine.create(containerName, spec)
    const { HostConfig } = await docker.getContainer(id).inspect()
    await engine.remove(id)
    return HostConfig.LogConfig
  }
  const spec = { Image: 'busybox:jangada', Cmd: ['true'] }
  t.match(await logConfig('default', spec), { Type: 'json-file', Config: { 'max-size': '50m' } })
  const configured = { Type: 'json-file', Config: { 'max-size': '1g' } }
  const customSpec = { ...spec, HostConfig: { LogConfig: configured } }
  t.match(await logConfig('custom', customSpec), configured)
  const settings = path.join(root, 'etc/docker/daemon.json')
  const original = await readFile(settings, 'utf8')
  await writeFile(settings, JSON.stringify({ ...JSON.parse(original), 'log-driver': 'local' }))
  t.strictSame(
    await logConfig('local-driver', spec),
    { Type: 'json-file', Config: {} },
    'daemon.json configures logging, so no limit is added; the running engine keeps its old driver',
  )
  await writeFile(settings, original)
}

async function makeImage(docker: Docker, reference: string): Promise<void> {
  imageCount += 1
  const [repo, tag] = reference.split(':')
  const container = await docker.createContainer({ Image: 'busybox:jangada' })
  await container.commit({ repo, tag, changes: `LABEL made=${imageCount}` })
  await container.remove()
}

await t.test('a real Docker engine', async (t) => {
  const deps = rackDependencies()
  const name = `c${process.pid}`
  t.teardown(() => rackDown(deps, { name }))
  const rack = await rackUp(deps, { name, hosts: 1 })
  const { initPid } = await rack.status('n1')
  const root = `/proc/${initPid}/root`
  const socketPath = engineSocket(initPid ?? 0)
  const engine = dockerContainers({ socketPath, root, readTimeoutMs })
  const docker = new Docker({ socketPath })
  await t.test('fulfils the contract', (t) => {
    containersContract(t, {
      engine,
      clock: deps.clock,
      run: (promise) => promise,
      crash: async () => {
        await rack.stopService('n1', 'docker', { signal: 'KILL' })
      },
      makeImage: (reference) => makeImage(docker, reference),
      restart: async () => {
        await rack.startService('n1', 'docker')
        const wait = { what: 'the engine answers', timeoutMs: 20_000 }
        await until(deps.clock, wait, async () => {
          return engine.info().then(
            () => true as const,
            () => undefined,
          )
        })
      },
    })
  })
  await t.test('has an image store like the simulated one', async (t) => {
    const driver = JSON.stringify((await docker.info()).DriverStatus)
    let version = 0
    await imageStoreContract(t, {
      kind: driver.includes('io.containerd.snapshotter') ? 'containerd' : 'classic',
      engine,
      archives: dockerArchives(new DockerConnection({ socketPath })),
      run: (promise) => promise,
      tag: `${rackRegistry}/whole/app:latest`,
      publish: () => {
        version += 1
        return serveImages(rack, 'n1', version)
      },
    })
  })
  await t.test('builds images', (t) => buildsImages(t, socketPath))
  await t.test('creates a symlink in a container, and reports its ports', (t) =>
    linksSocket(t, socketPath),
  )
  await t.test('starts a detached command, without input or output', (t) =>
    execsDetached(t, socketPath),
  )
  await t.test('gives a container its limit of open files', (t) =>
    limitsOpenFiles(t, socketPath, root),
  )
  await t.test('limits the output of a container unless logging is configured', (t) =>
    limitsOutput(t, socketPath, root),
  )
})
