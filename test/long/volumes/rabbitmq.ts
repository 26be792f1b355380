/**
 * RabbitMQ keeps its data under its host name. It needs `micromamba`, which installs RabbitMQ.
 *
 *     npm run test:long -- rabbitmq      (as root)
 */
import t from 'tap'
import { busyboxImage } from '../../../rack/lifecycle/images.ts'
import { until } from '../../../rack/until.ts'
import { projectOn, waitOptions } from '../../scenarios/compose-fixture.ts'
import { startRack } from '../../scenarios/rack-fixture.ts'
import { condaPrefix } from '../../support/conda.ts'

t.setTimeout(3_600_000)
const slowly = { timeoutMs: 600_000 }

const prefix = await condaPrefix('rabbitmq', 'rabbitmq-server=4.2.5')
const rack = await startRack(t, { hosts: 2, cluster: {} })
// The underscore is not allowed in a host name.
const project = projectOn(rack, 'my_shop')

/** Like the official image, this sets neither a host name nor a node name. */
const start = `echo '[rabbitmq_management].' >/tmp/plugins; echo 'loopback_users = none' >/tmp/rabbitmq.conf
  exec ${prefix}/lib/rabbitmq/sbin/rabbitmq-server`

async function deploy(version: number): Promise<void> {
  const mq = {
    image: busyboxImage,
    restart: 'always',
    command: ['sh', '-c', start],
    environment: {
      VERSION: String(version),
      PATH: `/bin:${prefix}/bin`,
      HOME: '/data',
      RABBITMQ_MNESIA_BASE: '/data/mnesia',
      RABBITMQ_LOG_BASE: '/tmp',
      RABBITMQ_LOGS: '-',
      RABBITMQ_CONFIG_FILE: '/tmp/rabbitmq.conf',
      RABBITMQ_ENABLED_PLUGINS_FILE: '/tmp/plugins',
    },
    ports: ['15672:15672'],
    volumes: ['data:/data', ...['/lib', '/lib64', prefix].map((each) => `${each}:${each}:ro`)],
  }
  await project.write('compose.yaml', JSON.stringify({ services: { mq }, volumes: { data: {} } }))
  await project.run('jangada compose up --spread')
}

/** Calls RabbitMQ's HTTP API. Resolves with the empty string if it does not answer. */
async function call(method: string, path: string, body?: object): Promise<string> {
  const url = `http://${rack.host('n1').address}:15672/api/${path}`
  const data = body === undefined ? [] : ['--json', JSON.stringify(body)]
  const curl = ['curl', '-s', '-m', '20', '-u', 'guest:guest', '-X', method, ...data, url]
  return (await rack.exec('n1', curl)).stdout
}

const containerId = async (): Promise<string> =>
  (await rack.sh(await project.host(), ['docker', 'ps', '-q'])).trim()

/** Resolves when RabbitMQ answers in another container than `earlier`. */
const untilAnswers = (earlier = '') =>
  until(rack.clock, { ...waitOptions('RabbitMQ answers'), ...slowly, pollMs: 2000 }, async () => {
    if (['', earlier].includes(await containerId().catch(() => ''))) return undefined
    return (await call('GET', 'vhosts/%2F')).includes('"running"') || undefined
  })

const backup = `mkdir -p /mnt/backup; echo a long passphrase | jangada backup add /mnt/backup; jangada backup run`
const events: Readonly<Record<string, () => Promise<unknown>>> = {
  'a crash': async () => rack.sh(await project.host(), ['docker', 'kill', await containerId()]),
  'a backup': () => rack.sh('n1', ['sh', '-ec', backup], slowly),
  'an update': () => deploy(2),
  'a move': () => rack.sh('n1', ['jangada', 'volume', 'move', 'my_shop_data'], slowly),
}

await t.test('a durable queue and its message survive each new container', async (t) => {
  await deploy(1)
  await untilAnswers()
  await call('PUT', 'queues/%2F/orders', { durable: true })
  const message = { routing_key: 'orders', payload: 'one order', payload_encoding: 'string' }
  const persistent = { ...message, properties: { delivery_mode: 2 } }
  t.match(await call('POST', 'exchanges/%2F/amq.default/publish', persistent), '"routed":true')

  const firstMachine = await project.host()
  for (const [name, cause] of Object.entries(events)) {
    const earlier = await containerId()
    await cause()
    await untilAnswers(earlier)
    const read = { count: 1, ackmode: 'ack_requeue_true', encoding: 'auto' }
    t.match(await call('POST', 'queues/%2F/orders/get', read), '"payload":"one order"', name)
  }
  t.not(await project.host(), firstMachine)
})
