/**
 * `npm run test:long -- moved-tags`: tags move and the registry goes down, on three hosts with real engines. Revisions
 * keep their images, and machines send them to each other. `image-stores` runs this test with each image store.
 */
import t from 'tap'
import { readyMachines, waitForStatus } from '../../../rack/demo/expected-state.ts'
import { until } from '../../../rack/until.ts'
import { projectOn, waitOptions } from '../../scenarios/compose-fixture.ts'
import { restartNode, startRack } from '../../scenarios/rack-fixture.ts'
import { rackRegistry, serveImages } from '../../support/rack-registry.ts'

t.setTimeout(1_800_000)

const hosts = ['n1', 'n2', 'n3']
const rack = await startRack(t, { hosts: hosts.length, cluster: {} })
await waitForStatus(rack, 'n1', 'three machines', (status) => readyMachines(status).length === 3)
const shell = async (host: string, script: string) =>
  (await rack.sh(host, ['sh', '-ec', script], { timeoutMs: 120_000 })).trim()
for (const host of hosts) {
  const engine = await shell(host, "docker info --format '{{.ServerVersion}} {{.Driver}}'")
  t.comment(`${host}: Docker ${engine}`)
}

const publish = (version: number, ...on: string[]) =>
  Promise.all(on.map((host) => serveImages(rack, host, version)))
const stopRegistry = (...on: string[]) =>
  Promise.all(on.map((host) => rack.stopService(host, 'registry')))

/** A project with one container. */
function projectWith(name: string, image: string) {
  const project = projectOn(rack, name)
  const compose = (words: string) => project.run(`timeout 120 jangada compose ${words}`)
  const containerOn = (host: string) => shell(host, `docker ps -q --filter name=${name}-app`)
  return {
    compose,
    containerOn,
    async up(host: string, flags = '', more: object = {}) {
      const app = {
        image: `${rackRegistry}/${image}`,
        restart: 'always',
        stop_grace_period: '0s',
        deploy: {
          placement: { constraints: [`node.hostname==${host}`] },
          update_config: { monitor: '1s' },
        },
        ...more,
      }
      await project.write('compose.yaml', JSON.stringify({ services: { app } }))
      await compose(`up ${flags}`)
    },
    /** Waits for a container other than `earlier`. */
    async versionOn(host: string, earlier = '') {
      const id = await until(rack.clock, waitOptions(`${name} runs on ${host}`), async () => {
        const found = await containerOn(host)
        return found === '' || found === earlier ? undefined : found
      })
      return Number(await shell(host, `docker exec ${id} busybox cat /version`))
    },
    async versionAfterCrash(host: string) {
      const id = await containerOn(host)
      await shell(host, `docker kill ${id}`)
      return this.versionOn(host, id)
    },
  }
}

await t.test('a rollback runs the earlier image while the registry is down', async (t) => {
  const shop = projectWith('shop', 'whole/shop')
  await publish(1, 'n1')
  await shop.up('n1')
  await publish(2, 'n1')
  await shop.up('n1', '--pull always')
  t.equal(await shop.versionOn('n1'), 2)
  await stopRegistry('n1')
  await shop.compose('rollback')
  t.equal(await shop.versionOn('n1'), 1)
  await shop.compose('down')
})

await t.test('an image stays when others move its tag, and can be sent', async (t) => {
  const first = projectWith('first', 'whole/shared')
  const second = projectWith('second', 'whole/shared')
  await publish(1, 'n3')
  await first.up('n3')
  await publish(2, 'n1', 'n3')
  await second.up('n3', '--pull always')
  await publish(3, 'n3')
  await shell('n3', `docker pull ${rackRegistry}/whole/shared`)
  await stopRegistry('n1', 'n3')
  t.equal(await first.versionAfterCrash('n3'), 1, 'another project has moved the tag')
  await restartNode(rack, 'n3', 'TERM')
  t.equal(await second.versionAfterCrash('n3'), 2, 'a user has moved the tag')
  for (const host of ['n2', 'n1']) {
    await first.up(host)
    t.equal(await first.versionOn(host), 1, `${host} has got a copy`)
  }
  for (const project of [first, second]) await project.compose('down')
})

await t.test('an image that a file names by its digest stays when its tag moves', async (t) => {
  const tag = `${rackRegistry}/whole/exact`
  await publish(1, 'n1')
  const digest = /sha256:\w+/.exec(await shell('n1', `docker pull ${tag} | grep Digest:`))?.[0]
  const exact = projectWith('exact', `whole/exact@${digest}`)
  await exact.up('n1')
  await publish(2, 'n1')
  await shell('n1', `docker pull ${tag}`)
  await stopRegistry('n1')
  t.equal(await exact.versionAfterCrash('n1'), 1)
  await exact.compose('down')
})

// With containerd's store on n3 and the classic store on n2, n3 gets the base layer uncompressed. It then skips this
// layer in the pull of the second image, and cannot save that image.
await t.test('a machine that cannot save an image does not hide one that can', async (t) => {
  const base = projectWith('base', 'based/one')
  const [incomplete, whole, copy] = ['incomplete', 'whole', 'copy'].map((name) =>
    projectWith(name, 'based/two'),
  )
  await publish(1, 'n2', 'n3')
  for (const host of ['n2', 'n3']) await base.up(host)
  await incomplete!.up('n3')
  await whole!.up('n2')
  await stopRegistry('n2', 'n3')
  await incomplete!.compose('restart')
  const saved = await shell('n3', `docker save ${rackRegistry}/based/two | wc -c`)
  t.comment(`the archive of n3 has ${saved} bytes`)
  await copy!.up('n1')
  t.equal(await copy!.versionOn('n1'), 1)
  for (const project of [base, incomplete, whole, copy]) await project!.compose('down')
})

await t.test('containers, hooks and jobs get one limit of open files', async (t) => {
  const report = 'echo limits $(ulimit -Sn) $(ulimit -Hn)'
  const hook = { command: ['sh', '-c', `${report.replaceAll('$', '$$$$')} >>/data/limits`] }
  const service = {
    image: 'busybox:jangada',
    command: ['sh', '-c', `${hook.command[2]}; sleep 99999`],
    volumes: ['/run/limits:/data'],
    pre_start: [hook],
    post_start: [hook],
  }
  const limitsOn = async (host: string, name: string) => {
    await shell(host, 'mkdir -p /run/limits; rm -f /run/limits/*')
    const project = projectWith(name, '')
    await project.up(host, '', service)
    await project.compose('down')
    return (await shell(host, 'cat /run/limits/limits')).split('\n')
  }
  const job = await shell('n1', `jangada run busybox:jangada -- sh -c '${report}'`)
  const [soft = 0, hard = 0] = job.split(' ').slice(1).map(Number)
  t.equal(soft, Math.min(65_536, hard), job)
  await shell('n2', 'prlimit --nofile=2000: --pid $(pidof containerd)')
  for (const host of ['n1', 'n2']) t.same(await limitsOn(host, `on-${host}`), [job, job, job], host)

  await shell('n3', 'prlimit --nofile=1024:4096 --pid $(pidof containerd)')
  await restartNode(rack, 'n3', 'TERM')
  t.equal((await limitsOn('n3', 'low')).length, 3, "they start despite the engine's low limit")
})
