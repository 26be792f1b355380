/**
 * A real Traefik finds the containers of other projects by their labels, on three hosts. The Docker CLI and Traefik
 * read the same from the cluster's socket as from a real Swarm. It uses conda-forge's Traefik 3, unless you name another
 * binary, from 2.11 on:
 *
 *     npm run test:long -- traefik [PATH]      (as root)
 */
import { execFileSync } from 'node:child_process'
import path from 'node:path'
import t, { type Test } from 'tap'
import { until } from '../../../rack/until.ts'
import {
  serviceDefaults,
  machinesOf,
  projectOn,
  underLoad,
  waitOptions,
} from '../../scenarios/compose-fixture.ts'
import { restartNode, startRack } from '../../scenarios/rack-fixture.ts'
import { startSwarm } from '../../bench/failover-swarm.ts'
import { installTraefik } from '../../support/traefik.ts'
import { answersOf, stackFile } from '../machines/swarm-answers.ts'

t.setTimeout(1_800_000)
const binary = path.resolve(process.argv[2] ?? `${await installTraefik()}/traefik`)
const version = /Version:\s+v?(\S+)/.exec(
  execFileSync(binary, ['version'], { encoding: 'utf8' }),
)?.[1]
t.comment(`Traefik ${version}`)

const swarm = version?.startsWith('2.')
  ? '--providers.docker.swarmmode --providers.docker.exposedbydefault=false'
  : '--providers.swarm --providers.swarm.exposedbydefault=false'

let ofSwarm: Awaited<ReturnType<typeof answersOf>> = {}
await t.test('a real Swarm answers the questions', async (t) => {
  const rack = await startRack(t, { hosts: 1 })
  await startSwarm(rack)
  const command = ['docker', 'stack', 'deploy', '--resolve-image', 'never', '-c', '-', 'demo']
  await rack.sh('n1', command, { input: stackFile })
  ofSwarm = await answersOf(rack, 'n1', '/var/run/docker.sock', [binary, swarm])
  t.match(ofSwarm['the servers in Traefik']?.join(), 'plain@swarm 2')
})

const hosts = ['n1', 'n2', 'n3']
const rack = await startRack(t, { hosts: 3, cluster: {} })
// The image has this computer's loader and C library, because some Traefik builds need them.
const importImage = `tar -ch -C / $(ldd /bin/sh | grep -o ' */[^ ]*' | cut -d/ -f2-) -C ${path.dirname(binary)} ${path.basename(binary)} |
  docker import --change 'ENTRYPOINT ["/${path.basename(binary)}"]' - traefik:test`
await rack.sh('n2', ['sh', '-ec', importImage], { timeoutMs: 300_000 })

/** The distinct responses to 18 requests spread over the given hosts. A failed request gives an empty string. */
async function responsesOf(site: string, through: readonly string[]): Promise<readonly string[]> {
  const urls = Array.from(
    { length: 18 },
    (_, at) => rack.host(through[at % through.length]!).address,
  )
  const script = `for url; do echo "$(curl -sf -m 2 -H 'Host: ${site}' http://$url/)"; done`
  const lines = (
    await rack.sh('n1', ['sh', '-c', script, 'sh', ...urls], { timeoutMs: 60_000 })
  ).split('\n')
  return [...new Set(lines.slice(0, -1))]
}

const waitForResponses = (site: string, count: number, through = hosts) =>
  until(rack.clock, waitOptions(`${count} containers answer for ${site}`), async () => {
    const responses = await responsesOf(site, through)
    return (responses.length === count && !responses.includes('')) || undefined
  })

const server = `${serviceDefaults}, restart: always, networks: [edge], command: "sh -c 'hostname >/tmp/index.html; exec httpd -fp 8000 -h /tmp'"`
/** The shop also answers requests that name the proxy's address. */
function labelsOf(name: string, otherHost = ''): string {
  const all = [`${name}.test`, name === 'blog' ? '' : rack.host('n2').address, otherHost]
  const rule = all.flatMap((host) => (host === '' ? [] : `Host(\`${host}\`)`)).join(' || ')
  return `"traefik.enable=true", "traefik.http.routers.${name}.rule=${rule}"`
}
const edge = 'networks: {edge: {external: true}}'

const shop = projectOn(rack, 'shop')
async function deploy(provider: string, shopKeys: string): Promise<string> {
  await shop.write(
    'compose.yaml',
    `services:
  proxy: {image: "traefik:test", command: "${provider} --entrypoints.web.address=:80", restart: always, ports: ["80:80"],
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"], networks: [edge], deploy: {placement: {constraints: [node.hostname == n2]}}}
  shop: {${server}, ${shopKeys}}
${edge}`,
  )
  return shop.run('jangada compose up')
}

/** Each replica is replaced twice: with the same labels, and with another rule that matches the same requests. */
async function updateUnderLoad(t: Test, update: (keys: string, rule: string) => Promise<string>) {
  for (const [what, rule] of Object.entries({
    'the same rule': '',
    'another rule': 'other.test',
  })) {
    const urls = [`http://${rack.host('n2').address}/`]
    const load = { client: 'n1', urls, rate: 10, answersFirst: 3 }
    const { sent, responses, failures } = await underLoad(rack, load, async () => {
      await update(`environment: {VERSION: ${what}}`, rule)
      await until(rack.clock, waitOptions('the old containers have stopped'), async () => {
        const ps = (host: string) => rack.sh(host, ['docker', 'ps', '-q', '-f', 'name=shop-shop'])
        const ids = (await Promise.all(hosts.map(ps))).join('')
        return ids.trim().split('\n').length === 3 || undefined
      })
    })
    t.same(failures, [], `${what}: ${failures.length} of ${sent} requests fail`)
    t.equal(Object.keys(responses).length, 6, 'all old and new containers have answered')
  }
}

await t.test('the Docker CLI and Traefik read the same as from Swarm', async (t) => {
  const demo = projectOn(rack, 'demo')
  await demo.write('compose.yaml', stackFile)
  await demo.run('jangada compose up')
  const [host = ''] = await machinesOf(demo, 'reader')
  const socket = await rack.sh(host, ['sh', '-c', 'ls /run/jangada/cluster-socket/*/docker.sock'])
  t.strictSame(await answersOf(rack, host, socket.trim(), [binary, swarm]), ofSwarm)
  await demo.run('jangada compose down')
})

const rolling = 'replicas: 3, update_config: {order: start-first, monitor: 2s}'
const docker = '--providers.docker --providers.docker.exposedbydefault=false'
const deployForDocker = (keys = 'environment: {}', otherHost = ''): Promise<string> =>
  deploy(
    docker,
    `${keys}, expose: [8000], labels: [${labelsOf('shop', otherHost)}], deploy: {${rolling}}`,
  )

function deployForSwarm(keys = 'environment: {}', otherHost = ''): Promise<string> {
  const port = '"traefik.http.services.store.loadbalancer.server.port=8000"'
  return deploy(
    swarm,
    `${keys}, deploy: {${rolling}, labels: [${labelsOf('store', otherHost)}, ${port}]}`,
  )
}

await t.test('the Docker provider finds three replicas on three machines', async (t) => {
  t.comment(await deployForDocker())
  t.same(await machinesOf(shop, 'shop'), hosts)
  t.ok(await waitForResponses('shop.test', 3))
})

await t.test('an update fails no request through the Docker provider', (t) =>
  updateUnderLoad(t, deployForDocker),
)

await t.test(
  'Traefik finds a non-Swarm project on its network after the node has restarted',
  async (t) => {
    const before = (await shop.containers()).map(({ containerId }) => containerId)
    await restartNode(rack, 'n2', 'KILL')
    const blog = projectOn(rack, 'blog')
    await blog.write(
      'compose.yaml',
      `services: {web: {${server}, expose: [8000], labels: [${labelsOf('blog')}]}}\n${edge}`,
    )
    await blog.run('jangada compose up')
    t.ok(await waitForResponses('blog.test', 1))
    t.same(
      (await shop.containers()).map(({ containerId }) => containerId),
      before,
      'no container has restarted',
    )
    await blog.run('jangada compose down')
  },
)

await t.test('a container cannot be stopped through the socket', async (t) => {
  const cli = [
    'sh',
    '-c',
    'docker -H unix://$(ls /run/jangada/cluster-socket/*/docker.sock) "$@"',
    'sh',
  ]
  t.match(await rack.sh('n2', [...cli, 'ps']), /shop-shop-3/)
  t.match(await rack.exec('n2', [...cli, 'stop', 'shop-shop-3']), {
    code: 1,
    stderr: /read-only/,
  })
})

await t.test('an update fails no request through the Swarm provider', async (t) => {
  await shop.run('jangada compose down')
  await deployForSwarm()
  t.ok(await waitForResponses('store.test', 3))
  await updateUnderLoad(t, deployForSwarm)
})

await t.test('with lbswarm, Traefik sends requests to the virtual address', async (t) => {
  const news = projectOn(rack, 'news')
  const labels = [
    `traefik.${version?.startsWith('2.') ? 'docker' : 'swarm'}.lbswarm=true`,
    'traefik.http.services.news.loadbalancer.server.port=8000',
  ]
  const keys = `deploy: {labels: [${labelsOf('blog')}, ${labels.join(', ')}]}`
  await news.write('compose.yaml', `services: {web: {${server}, ${keys}}}\n${edge}`)
  await news.run('jangada compose up')
  t.ok(await waitForResponses('blog.test', 1))
  await news.run('jangada compose down')
})

await t.test('the Swarm provider adapts to a power cut', async (t) => {
  const before = await responsesOf('store.test', hosts)
  await rack.powerOff('n3')
  await waitForResponses('store.test', 3, ['n1', 'n2'])
  const after = await responsesOf('store.test', ['n1', 'n2'])
  t.equal(after.filter((name) => before.includes(name)).length, 2, 'one container is new')
})
