/**
 * A floating address on three hosts, through restarts, drains, a lost quorum, a partition and a shutdown. n4 is a client
 * outside the cluster.
 *
 *     npm run test:long -- floating-address      (as root)
 */
import t from 'tap'
import { clusterStateDir, jangadaPath, nodeService, waitForNode } from '../../../rack/cluster.ts'
import { jangada, votersOf, waitForStatus } from '../../../rack/demo/expected-state.ts'
import { requestNode, statusOf } from '../../../rack/demo/view.ts'
import { sleep } from '../../../src/ports/clock.ts'
import { pageAt, projectOn, serviceDefaults, underLoad } from '../../scenarios/compose-fixture.ts'
import {
  echoService,
  floatingAddress,
  holdersAmong,
  onEveryMachine,
  startClient,
  waitForHolder,
} from '../../scenarios/floating-fixture.ts'
import {
  readHostFile,
  restartNode,
  startRack,
  waitFor,
  waitForNoLeader,
} from '../../scenarios/rack-fixture.ts'

t.setTimeout(1_800_000)

const hosts = ['n1', 'n2', 'n3']
const rack = await startRack(t, { hosts: 4, cluster: { clusterHosts: hosts } })
const echoPort = 7000
const pinnedPort = 7001
const slowPort = 7002
const webPort = 8080
const [client, pinnedClient] = await Promise.all([
  startClient(t, rack, 'n4'),
  startClient(t, rack, 'n4'),
])
const allBut = (host: string): string[] => hosts.filter((each) => each !== host)
const urlOf = (host: string): string => `http://${host}:${webPort}/`

/** Waits until the cluster is whole, and every machine forwards to all containers. Resolves with the holder. */
async function settle(): Promise<string> {
  await waitForStatus(rack, 'n1', 'three ready voters', (status) => {
    const ready = status.machines.filter((machine) => machine.status === 'ready')
    return status.stale === false && ready.length === 3 && votersOf(status).length === 3
  })
  for (const { address } of hosts.map((host) => rack.host(host))) {
    await pageAt(rack, 'n4', urlOf(address), /ok/)
    await waitFor(
      rack,
      `${address} forwards to all containers`,
      async () => new Set(await client('connect', address, echoPort, 12)).size === 3,
    )
  }
  return waitForHolder(rack, hosts)
}

/** The requests to the floating address that failed during `work`. */
async function failuresDuring(work: () => Promise<void>): Promise<readonly unknown[]> {
  const load = { client: 'n4', urls: [urlOf(floatingAddress)], rate: 20, answersFirst: 1 }
  return (await underLoad(rack, load, work)).failures
}

await t.test('the services, the dashboard and the API answer at a new address', async (t) => {
  const web = `{${serviceDefaults}, ports: ["${webPort}:80"], deploy: {mode: global},
    command: "sh -c 'echo ok >/tmp/index.html; exec httpd -fp 80 -h /tmp'"}`
  const shop = projectOn(rack, 'shop')
  await shop.write(
    'compose.yaml',
    `services: {web: ${web}, echo: ${echoService(echoPort, onEveryMachine)}}`,
  )
  await shop.run('jangada compose up')
  // Docker publishes the port of this project, and its volume keeps it on one machine.
  const pinned = projectOn(rack, 'pinned')
  await pinned.write(
    'compose.yaml',
    `services: {echo: ${echoService(pinnedPort, 'volumes: ["data:/d"]')}}\nvolumes: {data: }`,
  )
  await pinned.run('jangada compose up --no-spread')

  const refused = await rack.exec('n1', [jangadaPath, 'address', 'add', rack.host('n4').address])
  t.match(refused.stderr, /the host with the MAC address .* uses/)
  await jangada(rack, 'n1', 'address', 'add', floatingAddress)
  await pageAt(rack, 'n4', urlOf(floatingAddress), /ok/)
  t.match(
    await pageAt(rack, 'n4', `http://${floatingAddress}:7380/`, /Floating address/),
    floatingAddress,
  )
  const input = await readHostFile(rack, 'n1', `${clusterStateDir}/ca.pem`)
  await rack.sh('n4', ['sh', '-c', 'cat >/run/ca.pem'], { input })
  const curl = ['curl', '-sf', '--cacert', '/run/ca.pem', `https://${floatingAddress}:7381/health`]
  await waitFor(rack, 'the certificate names the address', () => rack.sh('n4', curl))
})

await t.test('no request fails while the node of the holder restarts', async (t) => {
  const holder = await settle()
  t.same(await failuresDuring(() => restartNode(rack, holder, 'TERM')), [])
  t.equal(await waitForHolder(rack, hosts), holder)
})

await t.test(
  'drains move the address to each machine, and no connection or request fails',
  async (t) => {
    const first = await settle()
    const names = await client('connect', floatingAddress, echoPort, 40)
    t.equal(names.length, 40)
    t.equal((await pinnedClient('connect', floatingAddress, pinnedPort, 10)).length, 10)
    const { machines } = await statusOf(rack, 'n1')
    const change = async (some: readonly string[], action: string): Promise<void> => {
      for (const { id } of machines.filter(({ name }) => some.includes(name)))
        await requestNode(rack, 'n1', 'POST', `/v1/machines/${id}/${action}`, {})
    }
    const failures = await failuresDuring(async () => {
      for (const next of [...allBut(first), first]) {
        await change(allBut(next), 'drain')
        await waitFor(
          rack,
          `${next} holds`,
          async () => (await waitForHolder(rack, hosts)) === next,
        )
        await change(allBut(next), 'undrain')
        t.same(await client('echo', 100_000), names, `40 of 40 on ${next}`)
        t.equal((await pinnedClient('echo', 300_000)).length, 10, 'and those to a port of Docker')
      }
    })
    t.same(failures, [])
  },
)

await t.test(
  'no request fails without a quorum, even if the node of the holder restarts',
  async (t) => {
    const holder = await settle()
    const failures = await failuresDuring(async () => {
      await Promise.all(allBut(holder).map((host) => rack.stopService(host, nodeService)))
      await waitForNoLeader(rack, holder)
      await rack.sh(holder, ['systemctl', 'restart', nodeService])
      await waitForNode(rack, holder)
      await sleep(rack.clock, 6000)
    })
    t.same(failures, [])
    t.same(await holdersAmong(rack, hosts), [holder])
    await Promise.all(allBut(holder).map((host) => rack.startService(host, nodeService)))
  },
)

await t.test('after a partition has healed, one holder remains', async (t) => {
  const holder = await settle()
  await rack.partition([holder], [...allBut(holder), 'n4'])
  const next = await waitForHolder(rack, allBut(holder))
  await pageAt(rack, 'n4', urlOf(floatingAddress), /ok/)
  t.same(await holdersAmong(rack, [holder]), [holder], 'the side that is cut off keeps its holder')
  await rack.heal()
  const healedMs = rack.clock.monotonicMs()
  t.equal(await waitForHolder(rack, hosts), next)
  t.comment(`one holder after ${Math.round(rack.clock.monotonicMs() - healedMs)} ms`)
})

await t.test('a holder whose node stays down loses the address', async (t) => {
  const holder = await settle()
  await rack.stopService(holder, nodeService)
  const next = await waitForHolder(rack, allBut(holder))
  const { mac } = rack.host(next)
  const arping = ['busybox', 'arping', '-b', '-c', '1', '-w', '1', '-I', 'eth0', floatingAddress]
  await waitFor(
    rack,
    `only ${next} answers ARP`,
    async () => (await rack.sh('n4', arping)).match(/(?<=\[)[\w:]+/g)?.join() === mac,
  )
  await rack.startService(holder, nodeService)
  t.equal(await waitForHolder(rack, hosts), next)
})

await t.test('a holder that shuts down ends no connection before its container', async (t) => {
  const holder = await settle()
  const slow = projectOn(rack, 'slow')
  const echo = echoService(slowPort, onEveryMachine).replace('period: 0s', 'period: 5m')
  await slow.write('compose.yaml', `services: {echo: ${echo}}`)
  await slow.run('jangada compose up')
  const reachesContainers = (count: number) => async () =>
    new Set(await pinnedClient('connect', floatingAddress, slowPort, 20)).size === count
  await waitFor(rack, 'the address leads to all containers', reachesContainers(3))
  const names = await client('connect', floatingAddress, slowPort, 40)
  const failures = await failuresDuring(async () => {
    await rack.sh(holder, ['systemctl', 'poweroff', '--no-block'])
    await waitFor(rack, `the container on ${holder} has left the routes`, reachesContainers(2))
    t.same(await client('echo', 1), names, 'its connections work while it stops')
    await rack.exec(holder, ['sh', '-c', 'docker ps --quiet | xargs docker kill'])
    await waitFor(rack, `${holder} is off`, async () => (await rack.status(holder)).state === 'off')
  })
  t.same(failures, [])
  const next = await waitForHolder(rack, allBut(holder))
  t.match(
    await jangada(rack, next, 'events'),
    `moves to ${next}, because ${holder} has given it up`,
  )
  await client('forget', holder)
  t.same(
    await client('echo', 1),
    names.filter((name) => name !== holder),
  )
})
