/** `compose stop` and `down` stop a service before its dependencies, in a simulated cluster. */
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import t, { type Test } from 'tap'
import { JangadaError } from '../../../src/base/errors.ts'
import { projectFiles } from '../../../src/platform/files/project-files.ts'
import type { CliEnvironment } from '../../../src/tools/cli/environment.ts'
import { runCli } from '../../../src/tools/cli/main.ts'
import { SimulatedCluster } from '../../sim/cluster.ts'
import { clusterInvariants } from '../../sim/invariants/all.ts'
import { shapeWithOneVoter } from '../../sim/shape.ts'
import { testEnvironment } from './fixture.ts'
import { simulatedEnvironment } from './simulated-environment.ts'

const image = 'busybox:jangada'
/** Only `db` exits on SIGTERM. If all got the signal at once, `db` would stop first and `web` last. */
const services = {
  db: { image, init: true },
  api: { image, stop_grace_period: '1s', depends_on: ['db'] },
  web: { image, stop_grace_period: '4s', depends_on: ['api'] },
}

const slowServices = {
  db: { image, stop_grace_period: '1h' },
  web: { ...services.web, stop_grace_period: '1h' },
}

/** Calls `hook` with the method and the path of each request, before the request is sent. */
const beforeRequests = (
  cluster: SimulatedCluster,
  hook: (request: string) => void,
): Partial<CliEnvironment> => ({
  openNode: (...args) => ({
    request: async (request) => {
      hook(`${request.method} ${request.path}`)
      return simulatedEnvironment(cluster).openNode!(...args).request(request)
    },
  }),
})

async function startShop(t: Test, mode = '--no-spread', changes: object = {}) {
  const running = () =>
    cluster.machines.flatMap((machine) =>
      machine.engine.running.map(({ id, labels }) => ({
        id,
        machine,
        service: labels['com.docker.compose.service'],
      })),
    )
  /** The services, in the order in which their containers have stopped. */
  const stopped: unknown[] = []
  let before: ReturnType<typeof running> = []
  /** An engine returns the same list until one of its containers changes. */
  let lists: readonly unknown[] = []
  const recordStops = (): void => {
    if (cluster.machines.every(({ engine }, at) => engine.running === lists[at])) return
    lists = cluster.machines.map(({ engine }) => engine.running)
    const now = running()
    for (const { id, service } of before)
      if (!now.some((each) => each.id === id)) stopped.push(service)
    before = now
  }
  const cluster: SimulatedCluster = new SimulatedCluster({
    seed: 3,
    shape: shapeWithOneVoter(3),
    invariants: [...clusterInvariants, () => ({ name: 'stops', always: recordStops })],
  })
  const file = { name: 'shop', services: { ...services, ...changes }, volumes: { data: {} } }
  const directory = t.testdir({ 'compose.yaml': JSON.stringify(file) })
  const compose = async (words: string, environment: Partial<CliEnvironment> = {}) => {
    let text = ''
    const print = (more: string) => {
      text += more
    }
    const code = await runCli(`compose ${words}`.split(' '), {
      ...testEnvironment(path.join(directory, 'socket'), new Map()),
      ...simulatedEnvironment(cluster),
      stdout: print,
      stderr: print,
      projectFiles: async () => ({ ...projectFiles(directory), variables: {} }),
      ...environment,
    } as CliEnvironment)
    return { code, text }
  }
  /** Presses Ctrl-C during the command's first pause. */
  const interrupt = (words: string) => {
    const controller = new AbortController()
    const sleep = (ms: number) => {
      controller.abort()
      return cluster.runFor(ms)
    }
    return compose(words, { signal: controller.signal, sleep })
  }
  if (!(await cluster.start())) throw new Error('the cluster did not start')
  t.has(await compose(`up ${mode}`), { code: 0 })
  const rewrite = (all: object): void =>
    writeFileSync(path.join(directory, 'compose.yaml'), JSON.stringify({ ...file, services: all }))
  return { cluster, compose, interrupt, rewrite, running, stopped }
}

for (const mode of ['--no-spread', '--spread']) {
  t.test(`a service stops before its dependencies (${mode})`, async (t) => {
    const { compose, stopped } = await startShop(t, mode)
    for (const command of ['stop', 'down']) {
      t.has(await compose('start'), { code: 0 })
      t.has(await compose(command), { code: 0 })
      t.same(stopped.splice(0), ['web', 'api', 'db'], command)
    }
  })
}

t.test('"restart" replaces the dependencies first, with --timeout', async (t) => {
  const { compose, running, stopped } = await startShop(t, '--no-spread', slowServices)
  t.has(await compose('restart -t 1'), { code: 0 })
  t.same(stopped, ['db', 'api', 'web'])
  t.equal(running().length, 3)
})

for (const source of ['data', '/srv/data']) {
  t.test(`a renamed service starts only when its old name has left ${source}`, async (t) => {
    const db = { image, stop_grace_period: '3s', volumes: [`${source}:/data`] }
    const { cluster, compose, rewrite, running } = await startShop(t, '--spread', { db })
    const writers = () =>
      running().flatMap(({ service }) => (service === 'db' || service === 'pg' ? service : []))
    const watch = async (command: string): Promise<readonly string[]> => {
      t.has(await compose(`${command} --no-wait`), { code: 0 })
      const seen = new Set<string>()
      for (let ms = 0; ms < 14_000; ms += 100) {
        seen.add(writers().join('+'))
        await cluster.runFor(100)
      }
      return [...seen].filter(Boolean)
    }
    // `db` is the last of three services to stop.
    rewrite({ pg: db })
    t.same(await watch('up --remove-orphans'), ['db', 'pg'])
    t.same(await watch('rollback'), ['pg', 'db'])
  })
}

t.test('a renamed global service does not wait for a slow machine elsewhere', async (t) => {
  const db = { image, init: true, deploy: { mode: 'global' }, volumes: ['data:/data'] }
  const { cluster, compose, rewrite, running } = await startShop(t, '--spread', { db })
  cluster.machines[2]!.engine.hang()
  rewrite({ pg: db })
  await compose('up --remove-orphans --no-wait')
  await cluster.runFor(20_000)
  t.equal(running().filter(({ service }) => service === 'pg').length, 2)
})

t.test('a renamed service stays on the machine that has its host path', async (t) => {
  const db = { image, init: true, volumes: ['/srv/data:/data'] }
  const { compose, rewrite, running } = await startShop(t, '--spread', { db })
  const machineOf = (name: string) => running().find(({ service }) => service === name)?.machine.id
  const owner = machineOf('db')
  t.ok(owner)
  for (const name of ['pg', 'store']) {
    rewrite({ [name]: db })
    t.has(await compose('up --remove-orphans'), { code: 0 })
    t.equal(machineOf(name), owner, name)
  }
})

t.test('a service with other placement rules does not inherit the host path', async (t) => {
  const on = (name: string) => ({
    image,
    init: true,
    volumes: ['/srv/data:/data'],
    deploy: { placement: { constraints: [`node.hostname == ${name}`] } },
  })
  const { compose, rewrite, running } = await startShop(t, '--spread', { db: on('m1') })
  rewrite({ pg: on('m2') })
  t.has(await compose('up --remove-orphans'), { code: 0 })
  t.equal(running().find(({ service }) => service === 'pg')?.machine.name, 'm2')
})

/** The run of `dump` has not ended when the service becomes `export`. */
async function renameSchedule(t: Test) {
  const dump = { image, init: true, 'x-schedule': { cron: '*/5 * * * * *', attempts: 1 } }
  const shop = await startShop(t, '--no-spread', { dump })
  await shop.cluster.runFor(8000)
  shop.rewrite({ export: dump })
  t.has(await shop.compose('up --remove-orphans'), { code: 0 })
  await shop.cluster.runFor(12_000)
  return { ...shop, runningServices: () => shop.running().map(({ service }) => service) }
}

t.test('a renamed schedule starts no run until that of its old name has ended', async (t) => {
  const { cluster, running, runningServices } = await renameSchedule(t)
  t.same(runningServices(), ['dump'])
  for (const { machine, id } of running()) machine.engine.killContainer(id)
  await cluster.runFor(12_000)
  t.same(runningServices(), ['export'])
})

t.test('"down" also removes the job of a schedule that has left the file', async (t) => {
  const { cluster, compose, runningServices } = await renameSchedule(t)
  const { code, text } = await compose('down')
  t.equal(code, 0)
  t.notMatch(text, 'job stop', 'it does not advise to stop a removed job')
  await cluster.runFor(5000)
  t.same(runningServices(), [])
})

t.test('the stop order applies to indirect dependencies too', async (t) => {
  const { compose, stopped } = await startShop(t)
  await compose('stop db web')
  t.same(stopped, ['web', 'db'])
})

t.test('a container on a lost machine does not delay stopping its dependencies', async (t) => {
  const web = { ...services.web, deploy: { mode: 'global' } }
  const { cluster, compose, running } = await startShop(t, '--spread', { web })
  cluster.machines[2]!.crash()
  await cluster.runFor(8000)
  t.match(await compose('down'), { code: 0, text: 'web: stops when its machine is back' })
  const left = running().map(({ machine, service }) => `${service} on ${machine.spec.name}`)
  t.same(left, ['web on m3'])
})

t.test('if a container does not stop in five minutes, its dependencies are stopped', async (t) => {
  const web = { image, stop_grace_period: '1h', depends_on: ['db'] }
  const { cluster, compose, stopped } = await startShop(t, '--no-spread', { web })
  t.match(await compose('down --wait-timeout 3'), {
    code: 1,
    text: /not stopped yet, and the cluster goes on stopping them: .*web/,
  })
  t.same(stopped, ['api'])
  await cluster.runFor(305_000)
  t.same(stopped, ['api', 'db'])
})

for (const mode of ['--no-spread', '--spread']) {
  t.test(`--timeout shortens the grace period, and keeps the order (${mode})`, async (t) => {
    const { cluster, compose, stopped } = await startShop(t, mode, slowServices)
    const hashes = () => cluster.records.units.values.map(({ hash }) => hash)
    const before = hashes()
    for (const command of ['stop -t 1', 'down -t 0']) {
      t.has(await compose('start'), { code: 0 })
      t.same(hashes(), before)
      t.has(await compose(command), { code: 0 })
      t.same(stopped.splice(0), ['web', 'api', 'db'], command)
    }
  })
}

t.test('--timeout applies only to its own stop', async (t) => {
  const { compose, stopped } = await startShop(t, '--no-spread', slowServices)
  t.has(await compose('restart -t 0 web'), { code: 0 })
  t.has(await compose('stop --wait-timeout 20 web'), { code: 1 })
  t.same(stopped, ['web'])
})

t.test('--timeout does not apply to a later update', async (t) => {
  const { cluster, compose, stopped } = await startShop(t, '--no-spread', slowServices)
  t.has(await compose('restart -t 0 web'), { code: 0 })
  await compose('up --force-recreate --no-deps --no-wait web')
  await cluster.runFor(20_000)
  t.same(stopped, ['web'])
})

t.test('--timeout extends the grace period and the wait', async (t) => {
  const { cluster, compose, stopped } = await startShop(t)
  t.has(await compose('stop -t 20 --wait-timeout 5 web'), { code: 0 })
  await compose('stop -t 3600 --no-wait api')
  await cluster.runFor(20_000)
  t.same(stopped, ['web'])
})

t.test('a later command without --timeout ends a long stop', async (t) => {
  const { cluster, compose, stopped } = await startShop(t)
  for (const command of ['start', 'stop', 'down']) {
    await compose('start')
    await compose('stop -t 3600 --no-wait web')
    await cluster.runFor(6000)
    t.same(stopped, [])
    await compose(`${command} --no-wait`)
    await cluster.runFor(10_000)
    t.equal(stopped.splice(0)[0], 'web', command)
  }
})

t.test('a later command without --timeout does not prolong a short stop', async (t) => {
  const { cluster, compose, stopped } = await startShop(t, '--no-spread', slowServices)
  await compose('stop -t 8 --no-wait web')
  await cluster.runFor(3000)
  await compose('stop --no-wait web')
  await cluster.runFor(10_000)
  t.same(stopped, ['web'])
})

t.test('"down -t 0" ends a stop that is already waiting', async (t) => {
  const { cluster, compose, running } = await startShop(t, '--no-spread', slowServices)
  await compose('stop --no-wait')
  await cluster.runFor(5000)
  t.has(await compose('down -t 0'), { code: 0 })
  t.same(running(), [])
})

t.test('--timeout also applies to "down --no-wait"', async (t) => {
  const { cluster, compose, running } = await startShop(t, '--no-spread', slowServices)
  t.has(await compose('down -t 0 --no-wait'), { code: 0 })
  await cluster.runFor(5000)
  t.same(running(), [])
})

t.test('"up" stops its services with --timeout after an exit', async (t) => {
  const task = { image, command: ['sh', '-c', 'sleep 30;exit 0'] }
  const { compose, running } = await startShop(t, '--no-spread', { ...slowServices, task })
  t.has(await compose('up --exit-code-from task -t 0'), { code: 0 })
  t.same(running(), [])
})

t.test('after Ctrl-C, "stop" and "down" go on in the same order', async (t) => {
  const { cluster, compose, interrupt, running, stopped } = await startShop(t)
  for (const command of ['stop', 'down']) {
    await compose('start')
    const { code, text } = await interrupt(command)
    t.match({ code, text }, { code: 130, text: 'the cluster goes on stopping them: ' })
    t.notMatch(text, 'is removed')
    await cluster.runFor(10_000)
    t.same(stopped.splice(0), ['web', 'api', 'db'], command)
    t.same(running(), [])
  }
})

t.test('"down" finishes although the command has lost its node', async (t) => {
  const { cluster, compose, stopped } = await startShop(t)
  let isLost = false
  const failing = beforeRequests(cluster, (request) => {
    if (isLost) throw new JangadaError('JGD_UNREACHABLE', 'the node does not answer')
    isLost = request.startsWith('DELETE')
  })
  t.match(await compose('down', failing), { code: 1, text: 'JGD_UNREACHABLE' })
  await cluster.runFor(10_000)
  t.same(stopped, ['web', 'api', 'db'])
})

t.test('"down --json" reports a container whose machine is lost during the command', async (t) => {
  const db = { image, deploy: { placement: { constraints: ['node.hostname == m3'] } } }
  const { cluster, compose } = await startShop(t, '--spread', { db })
  const losingPower = beforeRequests(cluster, (request) => {
    if (request.startsWith('DELETE')) cluster.machines[2]!.losePower()
  })
  t.match(await compose('down --json', losingPower), {
    code: 0,
    text: 'db-1: stops when its machine is back',
  })
})

t.test('an interrupted "restart" still replaces every container', async (t) => {
  const { cluster, interrupt, running, stopped } = await startShop(t)
  await interrupt('restart')
  await cluster.runFor(15_000)
  t.same(stopped, ['db', 'api', 'web'])
  t.equal(running().length, 3)
})

t.test('with --no-wait, all services stop although the command has returned', async (t) => {
  const { cluster, compose, running, stopped } = await startShop(t)
  await compose('stop --no-wait')
  t.ok(running().some(({ service }) => service === 'web'))
  await cluster.runFor(10_000)
  t.same(stopped, ['web', 'api', 'db'])
})
