/**
 * After a restart, Docker 20.10 never checked its surviving containers again. A rollout then waited for ever for one that
 * was "starting", and a broken one remained "healthy". Docker 25 and later call a healthy one "starting" for a while.
 */
import t from 'tap'
import { engineSocket } from '../../../rack/host/engine.ts'
import { rackDown, rackUp } from '../../../rack/lifecycle/lifecycle.ts'
import { EngineWatch } from '../../../src/node/agent/engine/watch.ts'
import { unitContainerLabel as label } from '../../../src/core/reconcile/labels.ts'
import { dockerContainers } from '../../../src/platform/docker/docker.ts'
import { silentLog } from '../../node/agent/fixture.ts'
import { rackDependencies } from '../../rack/dependencies.ts'
import { waitFor } from '../../scenarios/rack-fixture.ts'

t.setTimeout(300_000)

await t.test('health checks continue after a restart of dockerd', async (t) => {
  const deps = rackDependencies()
  const name = `h${process.pid}`
  t.teardown(() => rackDown(deps, { name }))
  const rack = await rackUp(deps, { name, hosts: 1 })
  const { initPid } = await rack.status('n1')
  const containers = dockerContainers({ socketPath: engineSocket(initPid ?? 0) })
  const sh = (script: string) => rack.sh('n1', ['sh', '-ec', script])
  const run = `docker run -d -l ${label.name}=${label.value} --health-interval 1s --health-timeout 10s`
  const steady = ['a', 'b', 'c', 'd'].map((letter) => `steady-${letter}`)
  for (const each of [...steady, 'breaks'])
    await sh(`${run} --name ${each} --health-cmd '! ls /mark' busybox:jangada sleep 1000`)
  const late = "--name late --health-cmd 'ls /mark' --health-retries 1000"
  await sh(`${run} ${late} busybox:jangada sleep 1000`)

  const seenOfSteady = new Set<string>()
  const watch = new EngineWatch({
    containers,
    clock: rack.clock,
    log: silentLog,
    onChange: () => {
      for (const { name: each, state, health } of watch.containers ?? [])
        if (steady.includes(each)) seenOfSteady.add(`${state}, ${health?.status}`)
    },
    onConnected: () => undefined,
    onOutOfMemory: () => undefined,
  })
  const stop = new AbortController()
  const watching = watch.run(stop.signal)
  t.teardown(() => {
    stop.abort()
    return watching
  })
  const waitForHealth = (container: string, status: string) =>
    waitFor(rack, `${container} is ${status}`, async () =>
      watch.containers?.some((each) => each.name === container && each.health?.status === status),
    )
  for (const each of [...steady, 'breaks']) await waitForHealth(each, 'healthy')
  seenOfSteady.clear()

  await sh('systemctl restart docker; docker exec late touch /mark; docker exec breaks touch /mark')
  await waitForHealth('late', 'healthy')
  await waitForHealth('breaks', 'unhealthy')
  t.same([...seenOfSteady], ['running, healthy'], 'the others were healthy all the time')
  t.equal(await sh('docker ps -q --filter status=paused; docker images -qf dangling=true'), '')
})
