/** Images for one architecture in a cluster that has two, with the real commands against a simulated cluster. */
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import t, { type Test } from 'tap'
import { projectFiles } from '../../../src/platform/files/project-files.ts'
import type { CliEnvironment } from '../../../src/tools/cli/environment.ts'
import { runCli } from '../../../src/tools/cli/main.ts'
import { SimulatedCluster } from '../../sim/cluster.ts'
import {
  range,
  resultsOf,
  startJob,
  uploadTable,
  waitForJob,
} from '../../sim/helpers/job-helpers.ts'
import { clusterInvariants } from '../../sim/invariants/all.ts'
import { testEnvironment } from './fixture.ts'
import { simulatedEnvironment } from './simulated-environment.ts'

t.setTimeout(300_000)

/** The third machine has `architecture`, and the others are amd64. */
async function start(t: Test, architecture: 'amd64' | 'arm64') {
  const shape = { machines: 3, voters: 3 } as const
  const cluster = new SimulatedCluster({ seed: 3, shape, invariants: clusterInvariants })
  const third = cluster.machines[2]!
  third.architecture = architecture
  if (!(await cluster.start())) throw new Error('the cluster did not start')
  const engines = cluster.machines.map(({ engine }) => engine)
  for (const { imageStore } of engines) {
    imageStore.publish('both:1')
    for (const each of ['amd64', 'arm64'] as const) imageStore.publish(`${each}:1`, 1000, [each])
  }
  const directory = t.testdir()
  const jangada = async (words: string, expected = 0) => {
    let text = ''
    const print = (more: string) => {
      text += more
    }
    const code = await runCli(words.split(' '), {
      ...testEnvironment(path.join(directory, 'socket'), new Map()),
      ...simulatedEnvironment(cluster),
      stdout: print,
      stderr: print,
      projectFiles: async () => ({ ...projectFiles(directory), variables: {} }),
    } as CliEnvironment)
    t.equal(code, expected, code === expected ? words : `${words}: ${text}`)
    return text
  }
  const up = (services: object, flags = ' --spread', expected = 0) => {
    writeFileSync(path.join(directory, 'compose.yaml'), JSON.stringify({ name: 'shop', services }))
    return jangada(`compose up${flags}`, expected)
  }
  const counts = () => engines.map(({ running }) => running.length)
  return { cluster, third, engines, jangada, up, counts }
}

const service = (image: string, deploy: object = {}) => ({
  image,
  restart: 'always',
  stop_grace_period: '1s',
  deploy: { update_config: { monitor: '1s' }, ...deploy },
})

t.test('replicas run where their image can, also after an update', async (t) => {
  const { third, engines, jangada, up, counts } = await start(t, 'arm64')
  await up({ web: service('both:1', { replicas: 3 }) })
  t.same(counts(), [1, 1, 1])
  await up({ web: service('amd64:1', { replicas: 3 }) })
  t.equal(counts()[0]! + counts()[1]!, 3)
  t.equal(third.engine.imageStore.find('amd64:1'), undefined, 'arm64 has never tried the image')
  t.match(await jangada('why shop-web@1'), /needs amd64.*is arm64/)
  for (const { imageStore } of engines) imageStore.isRegistryDown = true
  await jangada('compose restart')
  await jangada('compose scale web=6')
  t.equal(counts()[2], 0, 'the answer outlasts the registry')
})

t.test('a service can be scaled down and removed', async (t) => {
  const { engines, jangada, up, counts } = await start(t, 'arm64')
  await up({ web: service('both:1', { replicas: 3 }) })
  await jangada('compose scale web=1')
  t.equal(engines.flatMap(({ running }) => running).length, 1)
  await jangada('compose down')
  t.same(counts(), [0, 0, 0])
})

t.test('a project on one machine waits for the answers about all of its images', async (t) => {
  const { up, counts } = await start(t, 'arm64')
  await up({ a: { image: 'both:1' }, b: { image: 'arm64:1' } }, '')
  t.same(counts(), [0, 0, 2])
})

t.test('a project on one machine moves to another architecture, or keeps running', async (t) => {
  const { cluster, engines, up, counts } = await start(t, 'arm64')
  const plain = (image: string) => ({ image, stop_grace_period: '1s' })
  await up({ a: plain('amd64:1'), b: plain('both:1') }, '')
  await up({ a: plain('arm64:1'), b: plain('both:1') }, '')
  await cluster.runFor(3000)
  t.same(counts(), [0, 0, 2])
  const b = { ...plain('both:1'), volumes: ['/data'] }
  await up({ a: plain('arm64:1'), b }, '')
  const ids = () => engines.flatMap(({ running }) => running.map(({ id }) => id))
  const before = ids()
  await up({ a: plain('amd64:1'), b }, '', 3)
  await cluster.runFor(3000)
  t.same(ids(), before, 'an anonymous volume would be lost')
})

t.test('a unit waits if its hook needs another architecture than its image', async (t) => {
  const { up, counts } = await start(t, 'arm64')
  const web = { image: 'arm64:1', pre_start: [{ image: 'amd64:1', command: 'true' }] }
  t.match(await up({ web }, '', 3), 'no architecture in common')
  t.same(counts(), [0, 0, 0])
})

t.test('an image that no registry knows may run anywhere', async (t) => {
  const { engines, up, counts } = await start(t, 'arm64')
  for (const { imageStore } of engines) imageStore.add('loaded:1')
  await up({ web: service('loaded:1', { mode: 'global' }) })
  t.same(counts(), [1, 1, 1])
})

t.test('the first arm64 machine gets only the global services that it can run', async (t) => {
  const { cluster, third, engines, jangada, up, counts } = await start(t, 'amd64')
  third.losePower()
  await cluster.runFor(10_000)
  const global = { mode: 'global' }
  await up({ a: service('both:1', global), b: service('amd64:1', global) })
  const ids = () => engines.slice(0, 2).flatMap(({ running }) => running.map(({ id }) => id))
  const before = ids()
  third.architecture = 'arm64'
  third.restorePower()
  await cluster.runFor(30_000)
  t.same(counts(), [2, 2, 1])
  t.same(ids(), before, 'no container was replaced')
  t.match(await jangada('machines --json'), 'arm64')
})

const jobOf = (image: string) =>
  `[Service]\nExecStart=/usr/bin/docker run ${image} sh -c "sleep 20"\n`

t.test('each row of a job runs where its image can', async (t) => {
  const { cluster, third, jangada } = await start(t, 'arm64')
  const images = ['arm64:1', 'arm64:1', 'arm64:1', 'amd64:1', 'amd64:1', 'amd64:1']
  const table = await uploadTable(cluster, [['IMAGE'], ...images.map((each) => [each])])
  await startJob(cluster, 'rows', { file: jobOf('${IMAGE}'), table, parallel: 3 })
  await waitForJob(cluster, 'rows', ({ running }) => running === 3)
  t.match(await jangada('why rows@1'), /needs arm64.*is amd64/)
  await waitForJob(cluster, 'rows')
  const results = await resultsOf(cluster, 'rows')
  t.same(
    results.map(({ machine }) => (machine === third.id ? 'arm64:1' : 'amd64:1')),
    images,
  )
})

t.test('a running job stays off the first arm64 machine, also under a new leader', async (t) => {
  const { cluster, third, engines } = await start(t, 'amd64')
  third.losePower()
  await cluster.runFor(10_000)
  await startJob(cluster, 'rows', { file: jobOf('amd64:1'), table: range(24), parallel: 4 })
  await waitForJob(cluster, 'rows', ({ running }) => running === 4)
  third.architecture = 'arm64'
  third.restorePower()
  await cluster.runFor(10_000)
  cluster.leader!.machine.losePower()
  await waitForJob(cluster, 'rows', ({ done }) => done > 4)
  third.engine.imageStore.add('amd64:1')
  for (const { imageStore } of engines) imageStore.isRegistryDown = true
  t.match(await waitForJob(cluster, 'rows'), { done: 24, interruptions: 2 })
  t.equal(third.engine.starts, 0)
})
