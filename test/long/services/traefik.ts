/**
 * A real Traefik finds the containers of other projects by their labels, on three hosts. It needs a Traefik 2.11 or 3
 * binary, for example from conda-forge:
 *
 *     npm run test:long -- traefik PATH      (as root)
 */
import { execFileSync } from 'node:child_process'
import path from 'node:path'
import t from 'tap'
import { until } from '../../../rack/until.ts'
import {
  serviceDefaults,
  machinesOf,
  projectOn,
  waitOptions,
} from '../../scenarios/compose-fixture.ts'
import { restartNode, startRack } from '../../scenarios/rack-fixture.ts'

t.setTimeout(1_800_000)
const binary = path.resolve(process.argv[2] ?? 'traefik')
const version = /Version:\s+v?(\S+)/.exec(
  execFileSync(binary, ['version'], { encoding: 'utf8' }),
)?.[1]
t.comment(`Traefik ${version}`)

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
const labelsOf = (name: string): string =>
  `"traefik.enable=true", "traefik.http.routers.${name}.rule=Host(\`${name}.test\`)"`
const edge = 'networks: {edge: {external: true}}'
const swarm = version?.startsWith('2.')
  ? '--providers.docker.swarmmode --providers.docker.exposedbydefault=false'
  : '--providers.swarm --providers.swarm.exposedbydefault=false'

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

await t.test('the Docker provider finds three replicas on three machines', async (t) => {
  const provider = '--providers.docker --providers.docker.exposedbydefault=false'
  t.comment(
    await deploy(provider, `expose: [8000], labels: [${labelsOf('shop')}], deploy: {replicas: 3}`),
  )
  t.same(await machinesOf(shop, 'shop'), hosts)
  t.ok(await waitForResponses('shop.test', 3))
})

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
  const docker = [
    'sh',
    '-c',
    'docker -H unix://$(ls /run/jangada/cluster-socket/*/docker.sock) "$@"',
    'sh',
  ]
  t.match(await rack.sh('n2', [...docker, 'ps']), /shop-shop-3/)
  t.match(await rack.exec('n2', [...docker, 'stop', 'shop-shop-3']), {
    code: 1,
    stderr: /read-only/,
  })
})

await t.test('the Swarm provider reads deploy.labels, and adapts to a power cut', async (t) => {
  const port = '"traefik.http.services.store.loadbalancer.server.port=8000"'
  await deploy(swarm, `deploy: {replicas: 3, labels: [${labelsOf('store')}, ${port}]}`)
  t.ok(await waitForResponses('store.test', 3))
  const before = await responsesOf('store.test', hosts)
  await rack.powerOff('n3')
  await waitForResponses('store.test', 3, ['n1', 'n2'])
  const after = await responsesOf('store.test', ['n1', 'n2'])
  t.equal(after.filter((name) => before.includes(name)).length, 2, 'one container is new')
})
