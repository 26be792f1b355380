/** Volumes and mounts on a real Docker engine. */
import t from 'tap'
import * as keyspace from '../../../src/core/records/keyspace.ts'
import { DockerConnection } from '../../../src/platform/docker/connection.ts'
import { dockerVolumes } from '../../../src/platform/docker/volumes.ts'
import { engineSocket } from '../../../rack/host/engine.ts'
import { rackDown, rackUp } from '../../../rack/lifecycle/lifecycle.ts'
import { until } from '../../../rack/until.ts'
import { composeWeb } from '../../core/compose/helpers.ts'
import { LocalStore } from '../../support/local-store.ts'
import { rackDependencies } from '../../rack/dependencies.ts'
import { ownId } from './fixture.ts'
import { realAgent } from './real-agent.ts'

t.setTimeout(600_000)
const deps = rackDependencies()
const name = `v${process.pid}`
t.teardown(() => rackDown(deps, { name }))
const rack = await rackUp(deps, { name, hosts: 1 })
const store = new LocalStore()
const initPid = (await rack.status('n1')).initPid ?? 0
const volumes = dockerVolumes(new DockerConnection({ socketPath: engineSocket(initPid) }))
const agent = realAgent(deps, initPid, { store })
t.teardown(() => agent.stop())
agent.start()

const sh = async (script: string): Promise<string> =>
  (await rack.sh('n1', ['sh', '-c', script])).trim()
const stateOf = (unit: string) => agent.unitStates().find((each) => each.unit === unit)
const eventually = <T>(what: string, check: () => T | Promise<T>) =>
  until(
    deps.clock,
    {
      what,
      timeoutMs: 60_000,
      pollMs: 200,
      errorDetails: async () => JSON.stringify(agent.unitStates()),
    },
    async () => (await check()) || undefined,
  )
const runningId = (unit: string) =>
  eventually(
    `${unit} runs`,
    () => stateOf(unit)?.run.state === 'running' && stateOf(unit)?.containerId,
  )

function placeFile(unit: string, file: string, desired: 'loaded' | 'launched' = 'launched'): void {
  const shared = { v: 1, hash: String(file.length), desired } as const
  store.put(
    keyspace.units.put({ ...shared, name: unit, file, submittedMs: 0 }, unit),
    keyspace.placements.put({ ...shared, unit, machine: ownId, placedMs: 0 }, ownId, unit),
  )
}
const fileOf = (flags: string): string =>
  `[Service]\nExecStart=/usr/bin/docker run --init ${flags} busybox:jangada sleep 1000\n[X-Fleet]\nKeepAnonymousVolumes=true\n`
const unplace = (unit: string): void =>
  store.put({ kind: 'delete', key: keyspace.placements.key(ownId, unit) })

/** From Docker 23 on, only `--all` prunes named volumes. Earlier releases do not know the flag. */
const prune = () => sh('docker volume prune -af 2>/dev/null || docker volume prune -f')
const untilHeld = (count: number) =>
  eventually(`${count} volumes are held`, async () => {
    return Number(await sh('docker ps -aq --filter status=created | wc -l')) === count
  })
const untilNoContainerOf = (unit: string) =>
  eventually(`${unit} has no container`, async () => {
    return (await sh(`docker ps -aq --filter label=jangada.unit=${unit}`)) === ''
  })

t.test('the volumes of a stopped unit survive "docker volume prune"', async (t) => {
  const unit = 'db.service'
  const record = { v: 1, name: 'data', machine: ownId, driver: 'local', unit, sinceMs: 0 } as const
  store.put(keyspace.volumes.put(record, ownId, 'data'))
  const file = fileOf('-v data:/a -v data-%H:/b -v /c --mount type=volume,target=/d')
  placeFile(unit, file)
  await sh(`docker exec ${await runningId(unit)} touch /a/1 /b/2 /c/3 /d/4`)
  placeFile(unit, file, 'loaded')
  await untilNoContainerOf(unit)
  await untilHeld(4)
  await prune()
  placeFile(unit, file)
  t.ok(await sh(`docker exec ${await runningId(unit)} ls /a/1 /b/2 /c/3 /d/4`))

  unplace(unit)
  await untilNoContainerOf(unit)
  await untilHeld(1)
  await prune()
  t.equal(await sh('docker volume ls -q'), 'data', 'a recorded volume outlasts its units')
  store.put({ kind: 'delete', key: keyspace.volumes.key(ownId, 'data') })
  await untilHeld(0)
  t.equal(await sh('docker volume rm data'), 'data', 'a forgotten volume can be removed')
})

t.test('holding a volume that has just been removed does not create an empty one', async (t) => {
  await t.rejects(volumes.hold('c', { volume: 'gone', unit: '' }), { code: 'JGD_BAD_REQUEST' })
  t.notMatch(await sh('docker volume ls -q'), 'gone')
})

t.test(
  'changed options of a volume are refused, and the old container keeps running',
  async (t) => {
    const unit = 'cache.service'
    const withSize = (size: string): string =>
      fileOf(
        `--mount source=cache,target=/c,volume-opt=type=tmpfs,volume-opt=device=tmpfs,volume-opt=o=size=${size}`,
      )
    placeFile(unit, withSize('1m'))
    const id = await runningId(unit)
    t.match(await sh(`docker exec ${id} cat /proc/mounts`), / \/c tmpfs \S*size=1024k/)
    placeFile(unit, withSize('16m'))
    await eventually('it is refused', () =>
      /other driver options/.test(stateOf(unit)?.message ?? ''),
    )
    t.equal(await sh(`docker inspect -f {{.State.Running}} ${id}`), 'true')
    unplace(unit)
  },
)

t.test('a project that removes all options of its volume is refused', async (t) => {
  const unit = 'shop-web@2.service'
  const withVolume = (keys: string): string =>
    composeWeb(
      'init: true, command: sleep 1000, network_mode: none, volumes: ["memory:/m"]',
      {},
      `volumes: {memory: {${keys}}}`,
    )
      .unitFile()
      .replace('nginx', 'busybox:jangada')
  placeFile(unit, withVolume('driver_opts: {type: tmpfs, device: tmpfs}'))
  const id = await runningId(unit)
  placeFile(unit, withVolume(''))
  await eventually('it is refused', () => /other driver options/.test(stateOf(unit)?.message ?? ''))
  t.equal(await sh(`docker inspect -f {{.State.Running}} ${id}`), 'true')
  unplace(unit)
})

t.test('the kernel has the mount options that a Compose file asks for', async (t) => {
  const unit = 'shop-web@1.service'
  const items = [
    '"bound:/bound"',
    '"/srv/a:/path:ro"',
    '"plain:/plain:ro"',
    '"labelled:/labelled:ro"',
    '"fresh:/etc/fresh:nocopy"',
    '{type: bind, source: /srv/a, target: /long, read_only: true}',
    '{type: tmpfs, target: /memory, tmpfs: {size: 2m, mode: 0o750}}',
    '{type: tmpfs, target: /sealed, read_only: true}',
  ]
  const file = composeWeb(
    `init: true, command: sleep 1000, network_mode: none, tmpfs: ["/short:size=1m,exec"], volumes: [${items.join()}]`,
    {},
    'volumes: {plain: , fresh: , labelled: {labels: {a: b}}, bound: {driver_opts: {type: none, o: "bind,ro", device: /srv/a}}}',
  ).unitFile()
  placeFile(unit, file.replace('nginx', 'busybox:jangada'))
  const mounts = await sh(`docker exec ${await runningId(unit)} cat /proc/mounts`)
  for (const target of ['bound', 'path', 'plain', 'labelled', 'long', 'sealed'])
    t.match(mounts, new RegExp(` /${target} \\S+ ro,`), target)
  t.match(mounts, / \/memory tmpfs rw\S*size=2048k,mode=750/)
  t.match(mounts, / \/short tmpfs rw(?!\S*noexec)\S*size=1024k/)
})
