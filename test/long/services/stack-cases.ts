/**
 * `npm run test:long -- stack-cases` tests Swarm stack files on a local test cluster, with cases that are too slow to
 * run for every change: a service that waits for the machine with its volume, a global service on a machine that joins
 * later, and a service that 60 replicas of another service call.
 */
import t from 'tap'
import {
  clusterStateDir,
  jangadaPath,
  joinToken,
  startNode,
  withoutStart,
  waitForNode,
} from '../../../rack/cluster.ts'
import { until } from '../../../rack/until.ts'
import {
  serviceDefaults,
  machinesOf,
  pageAt,
  projectOn,
  waitOptions,
} from '../../scenarios/compose-fixture.ts'
import { startRack } from '../../scenarios/rack-fixture.ts'

t.setTimeout(1_800_000)

const hosts = ['n1', 'n2', 'n3']
const rack = await startRack(t, { hosts: 4, cluster: { clusterHosts: hosts } })
const jangada = (...words: string[]): Promise<string> =>
  rack.sh('n1', [jangadaPath, ...words], { timeoutMs: 300_000 })
const waitForPage = (host: string, port: number, pattern: RegExp): Promise<string> =>
  pageAt(rack, 'n1', `http://${rack.host(host).address}:${port}/`, pattern)

await t.test(
  'a spread service waits for the machine with its volume, and loses nothing',
  async (t) => {
    const shop = projectOn(rack, 'shop')
    await shop.write(
      'compose.yaml',
      `services:
  web: {${serviceDefaults}, restart: always, ports: ["8080:80"], depends_on: [store],
    command: "sh -c 'while :; do timeout 2 wget -qO /tmp/n http://one-store:9000/n && mv /tmp/n /tmp/index.html; sleep 1; done & exec httpd -fp 80 -h /tmp'"}
  store: {${serviceDefaults}, container_name: one-store, volumes: ["data:/d"], deploy: {placement: {constraints: [node.hostname != n1]}},
    command: "sh -c 'echo x >>/d/n; sync; exec httpd -fp 9000 -h /d'"}
volumes: {data: }`,
    )
    await shop.run('jangada compose up --spread')
    const [home = ''] = await machinesOf(shop, 'store')
    t.notSame(await machinesOf(shop, 'web'), [home])
    for (const host of hosts) t.equal(await waitForPage(host, 8080, /x/), 'x\n')
    await rack.powerOff(home)
    await until(rack.clock, waitOptions('"why" names the volume'), async () => {
      const { stdout } = await shop.shell('jangada why shop-store@1')
      return (stdout.includes('shop_data') && stdout.includes('lost')) || undefined
    })
    await rack.powerOn(home)
    await waitForNode(rack, home)
    t.equal(await waitForPage(home, 8080, /x\nx/), 'x\nx\n')
    await shop.run('jangada compose down')
  },
)

await t.test(
  '30 and then 60 replicas are spread evenly, and reach the hub service after a drain',
  async (t) => {
    const grid = projectOn(rack, 'grid')
    await grid.write(
      'compose.yaml',
      `services:
  hub: {${serviceDefaults}, command: httpd -fvvp 4444 -h /tmp, ports: ["4442-4444:4442-4444"]}
  worker: {${serviceDefaults}, links: [hub], environment: ["HUB=hub:4444"], shm_size: 64m, deploy: {replicas: 30},
    command: "sh -c 'while :; do timeout 3 wget -qO- http://$$HUB/worker-$$(hostname); sleep 3; done'"}`,
    )
    const counts = async (): Promise<readonly number[]> => {
      const machines = await machinesOf(grid, 'worker')
      return hosts.map((host) => machines.filter((each) => each === host).length)
    }
    const waitForCalls = (count: number) =>
      until(
        rack.clock,
        { ...waitOptions(`${count} workers have called the hub`), pollMs: 2000 },
        async () => {
          const log = await grid.run('jangada compose logs hub')
          return new Set(log.match(/worker-\w+/g)).size >= count || undefined
        },
      )
    await grid.run('jangada compose up')
    t.same(await counts(), [10, 10, 10])
    await waitForCalls(30)
    await grid.run('jangada compose scale worker=60')
    t.same(await counts(), [20, 20, 20])
    await waitForCalls(60)
    const [home = ''] = await machinesOf(grid, 'hub')
    await jangada('machine', 'drain', home)
    t.notSame(await machinesOf(grid, 'hub'), [home])
    await waitForCalls(60)
    await jangada('machine', 'undrain', home)
    await grid.run('jangada compose down')
  },
)

await t.test(
  'a global service starts on a newly joined machine, with a volume of its own',
  async (t) => {
    const monitor = projectOn(rack, 'monitor')
    await monitor.write(
      'compose.yaml',
      `services:
  agent: {${serviceDefaults}, hostname: "{{.Node.Hostname}}", command: "sh -c 'hostname >>/cache/index.html; exec httpd -fp 9100 -h /cache'",
    volumes: ["/proc:/host/proc:ro", "cache:/cache"], ports: [{target: 9100, published: 9100, mode: host}], deploy: {mode: global}}
volumes: {cache: }`,
    )
    await monitor.run('jangada compose up')
    const token = await joinToken(rack, 'n1', [], 1)
    const join = [
      jangadaPath,
      'join',
      rack.host('n1').address,
      '--state-dir',
      clusterStateDir,
      '--name',
      'n4',
    ]
    await rack.sh('n4', [...join, ...withoutStart], {
      input: token,
    })
    await startNode(rack, 'n4')
    for (const host of [...hosts, 'n4']) t.equal(await waitForPage(host, 9100, /\w/), `${host}\n`)
  },
)
