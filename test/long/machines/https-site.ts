/** The real proxy, a real ACME server and a web application on a rack. n1 to n3 form the cluster, and n4 is the client. */
import { mkdirSync } from 'node:fs'
import path from 'node:path'
import { busyboxImage } from '../../../rack/lifecycle/images.ts'
import type { Rack } from '../../../rack/rack.ts'
import { until } from '../../../rack/until.ts'
import { projectOn, waitOptions } from '../../scenarios/compose-fixture.ts'
import { preparePebble } from '../../support/pebble.ts'
import type { HttpsReport } from './https-client.ts'
import { installTraefik, testedProxyImage } from '../../support/traefik.ts'

export const clusterHosts = ['n1', 'n2', 'n3']
export const client = 'n4'
const floatingAddress = '10.77.0.50'
const repository = path.join(import.meta.dirname, '../../..')
const slowly = { timeoutMs: 900_000 }

/** Gives each machine an image with conda-forge's Traefik, and makes it the cluster's `proxy-image`. */
export async function importProxyImage(rack: Rack, hosts = clusterHosts): Promise<void> {
  const directory = await installTraefik()
  // conda-forge's build needs a loader.
  const script = `cd $(mktemp -d); mkdir bin; cp $(command -v busybox) bin; ln -s busybox bin/sh; ln -s busybox bin/wget
    tar -ch bin -C / $(ldd /bin/sh | grep -o '/[^ ]*' | cut -c2-) -C ${directory} traefik | docker import -c 'ENTRYPOINT ["/traefik"]' - ${testedProxyImage}`
  await Promise.all(hosts.map((host) => rack.sh(host, ['sh', '-ec', script], slowly)))
  await rack.sh('n1', ['jangada', 'cluster', 'set', `proxy-image=${testedProxyImage}`])
}

/** Stands in for DNS: the client and Pebble find these names at the floating address. */
export const pointNames = (rack: Rack, ...names: readonly string[]): Promise<string> =>
  rack.sh(client, ['sh', '-c', `echo ${floatingAddress} ${names.join(' ')} >>/etc/hosts`])

/** Starts Pebble on the client, and makes it the cluster's CA. */
export async function usePebble(rack: Rack): Promise<void> {
  const directory = path.join(repository, '.cache/pebble')
  mkdirSync(directory, { recursive: true })
  const { address } = rack.host(client)
  const pebble = await preparePebble(directory, { address, port: 14_000, httpPort: 80 })
  await rack.sh(client, ['systemd-run', ...pebble.command])
  const settings = [`acme-directory=${pebble.url}`, `acme-root=${pebble.rootPem}`]
  await until(rack.clock, waitOptions('the cluster accepts Pebble'), async () => {
    const { code } = await rack.exec('n1', ['jangada', 'cluster', 'set', ...settings])
    return code === 0 || undefined
  })
}

interface Version {
  readonly version: string
  readonly port: number
  readonly hosts: readonly string[]
  readonly replicas: number
}

/** Deploys `https-app.ts`, which runs with this computer's Node.js. Resolves with the output of `compose up`. */
export async function deploy(rack: Rack, name: string, app: Version): Promise<string> {
  const { version, port, hosts, replicas } = app
  const script = path.join(import.meta.dirname, 'https-app.ts')
  const web = {
    image: busyboxImage,
    restart: 'always',
    'x-hosts': hosts.map((each) => `${each}:${port}`),
    command: [process.execPath, script, String(port), version],
    volumes: ['/lib', '/lib64', repository].map((each) => `${each}:${each}:ro`),
    healthcheck: { test: `wget -qO- 127.0.0.1:${port}`, interval: '2s', start_period: '60s' },
    deploy: { replicas, update_config: { order: 'start-first', monitor: '1s' } },
  }
  const project = projectOn(rack, name)
  await project.write('compose.yaml', JSON.stringify({ services: { web } }))
  return project.run('jangada compose up')
}

/** Resolves when both proxies are ready, and ten new connections in a row have reached each name. */
export async function waitUntilServed(rack: Rack, ...hosts: readonly string[]): Promise<void> {
  const urls = hosts.flatMap((host) => Array.from({ length: 10 }, () => `https://${host}/`))
  const curl = ['curl', '-skf', '--fail-early', '-m', '5', '--http1.1', '-H', 'Connection: close']
  await until(rack.clock, waitOptions(`${hosts.join(' and ')} answer`), async () => {
    const proxies = await projectOn(rack, 'jangada').containers()
    if (proxies.filter(({ health }) => health === 'healthy').length < 2) return undefined
    return (await rack.exec(client, [...curl, ...urls])).code === 0 || undefined
  })
}

export const firstShop: Version = { version: '1', port: 8000, hosts: ['shop.test'], replicas: 2 }

/** Resolves with the output of `compose up` for the shop. */
export async function startSite(rack: Rack): Promise<string> {
  await importProxyImage(rack)
  await pointNames(rack, 'shop.test', 'www.shop.test', 'chat.test')
  await rack.sh('n1', ['jangada', 'address', 'add', floatingAddress])
  const output = await deploy(rack, 'shop', firstShop)
  await deploy(rack, 'chat', { ...firstShop, hosts: ['chat.test'], replicas: 1 })
  await waitUntilServed(rack, 'shop.test', 'chat.test')
  return output
}

/** Runs `https-client.ts` during `work`. */
export async function underTraffic(
  rack: Rack,
  { rate }: { readonly rate: number },
  work: () => Promise<unknown>,
): Promise<HttpsReport> {
  const stopFile = '/run/stop-https'
  await rack.sh(client, ['rm', '-f', stopFile, `${stopFile}.started`])
  const program = [process.execPath, path.join(import.meta.dirname, 'https-client.ts')]
  const load = rack.sh(client, [...program, String(rate), stopFile], slowly)
  const started = ['sh', '-c', `until [ -e ${stopFile}.started ]; do sleep 0.1; done`]
  await Promise.race([load, rack.sh(client, started)])
  try {
    await work()
  } finally {
    await rack.sh(client, ['touch', stopFile])
  }
  return JSON.parse(await load) as HttpsReport
}
