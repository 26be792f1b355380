/**
 * systemd keeps Docker's socket open while dockerd restarts, and the next dockerd answers. So a request that was open at
 * the time must notice the restart itself. Output that was cut short once counted as complete, and a unit that was
 * being stopped remained "stopping", which held up drains, reboots and `compose down`.
 */
import { getEventListeners } from 'node:events'
import t from 'tap'
import { rackDown, rackUp } from '../../../rack/lifecycle/lifecycle.ts'
import { dockerArchives } from '../../../src/platform/docker/archives.ts'
import { DockerConnection } from '../../../src/platform/docker/connection.ts'
import { dockerContainers } from '../../../src/platform/docker/docker.ts'
import { engineSocket } from '../../../rack/host/engine.ts'
import { rackDependencies } from '../../rack/dependencies.ts'
import { waitFor } from '../../scenarios/rack-fixture.ts'
import { allLines } from '../../support/fixed-logs.ts'

t.setTimeout(300_000)

const deps = rackDependencies()
const name = `o${process.pid}`
t.teardown(() => rackDown(deps, { name }))
const rack = await rackUp(deps, { name, hosts: 1 })
const { initPid } = await rack.status('n1')
const options = { socketPath: engineSocket(initPid ?? 0), readTimeoutMs: 60_000 }
const engine = dockerContainers(options)
const { signal } = new AbortController()

/** The container reports SIGTERM, and keeps running. */
async function startContainer(containerName: string): Promise<string> {
  const id = await engine.create(containerName, {
    Image: 'busybox:jangada',
    Cmd: ['sh', '-c', 'trap "echo stopping" TERM; echo ready; while :; do sleep 0.1; done'],
  })
  await engine.start(id)
  await waitForLine(id, 'ready')
  return id
}

const waitForLine = (id: string, text: string) =>
  waitFor(rack, `the container prints "${text}"`, async () => {
    const lines = await allLines(engine.logs(id, { follow: false }, signal))
    return lines.some((line) => line.text === text)
  })

const killEngine = () =>
  rack.sh('n1', ['systemctl', 'kill', '--kill-who=main', '--signal=KILL', 'docker'])

await t.test('reading the output fails if another dockerd has taken over', async (t) => {
  const id = await startContainer('read')
  t.same(getEventListeners(signal, 'abort'), [], 'a complete read leaves no listener')

  const readWhileKilling = async (): Promise<void> => {
    for await (const _ of engine.logs(id, { follow: true }, signal)) await killEngine()
  }
  await t.rejects(readWhileKilling(), { code: 'JGD_ENGINE_DOWN' })
})

await t.test('so does a stop, and it can be repeated', { timeout: 90_000 }, async (t) => {
  const id = await startContainer('stopped')
  const hasFailed = t.rejects(engine.stop(id, 'SIGTERM', 60_000), { code: 'JGD_ENGINE_DOWN' })
  await waitForLine(id, 'stopping')
  await killEngine()
  await hasFailed

  await engine.stop(id, 'SIGTERM', 1)
  t.ok(await engine.removeStopped(id))
})

await t.test('so does an attached session', { timeout: 90_000 }, async (t) => {
  const id = await engine.create('attached', {
    Image: 'busybox:jangada',
    Cmd: ['sh', '-c', 'echo ready; sleep 20'],
  })
  const session = await engine.attach(id, undefined, signal)
  await engine.start(id)
  for await (const _ of session.output) await killEngine()
  await t.rejects(session.exitCode(), { code: 'JGD_ENGINE_DOWN' })
})

await t.test('and a transfer, for which the image is not blamed', async (t) => {
  const archive = dockerArchives(new DockerConnection(options)).save('busybox:jangada', signal)
  const readWhileKilling = async (): Promise<void> => {
    let isKilled = false
    for await (const _ of archive) {
      if (!isKilled) await killEngine()
      isKilled = true
    }
  }
  await t.rejects(readWhileKilling(), { code: 'JGD_ENGINE_DOWN' })
})
