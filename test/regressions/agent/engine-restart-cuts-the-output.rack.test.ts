/**
 * The end of a container's output and a crash of dockerd look the same, so a ping followed. But systemd keeps Docker's
 * socket open, and the next dockerd answered that ping. Output that was cut short then counted as complete.
 */
import { getEventListeners } from 'node:events'
import t from 'tap'
import { rackDown, rackUp } from '../../../rack/lifecycle/lifecycle.ts'
import { dockerContainers } from '../../../src/platform/docker/docker.ts'
import { engineSocket } from '../../../rack/host/engine.ts'
import { rackDependencies } from '../../rack/dependencies.ts'
import { allLines } from '../../support/fixed-logs.ts'

t.setTimeout(300_000)

await t.test('reading the output fails if another dockerd has taken over', async (t) => {
  const deps = rackDependencies()
  const name = `o${process.pid}`
  t.teardown(() => rackDown(deps, { name }))
  const rack = await rackUp(deps, { name, hosts: 1 })
  const { initPid } = await rack.status('n1')
  const engine = dockerContainers({ socketPath: engineSocket(initPid ?? 0), readTimeoutMs: 60_000 })
  const id = await engine.create('talker', {
    Image: 'busybox:jangada',
    Cmd: ['sh', '-c', 'echo one; sleep 1000'],
  })
  await engine.start(id)

  const { signal } = new AbortController()
  await allLines(engine.logs(id, { follow: false }, signal))
  t.same(getEventListeners(signal, 'abort'), [], 'a complete read leaves no listener')

  const readWhileKilling = async (): Promise<void> => {
    for await (const _ of engine.logs(id, { follow: true }, signal))
      await rack.sh('n1', ['systemctl', 'kill', '--kill-who=main', '--signal=KILL', 'docker'])
  }
  await t.rejects(readWhileKilling(), { code: 'JGD_ENGINE_DOWN' })
})
