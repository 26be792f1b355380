/** A secret reaches the container of its unit, and appears nowhere else: two hosts with real engines. */
import t from 'tap'
import { toBase64, utf8 } from '../../../src/base/encoding/bytes.ts'
import { clusterStateDir, jangadaPath } from '../../../rack/cluster.ts'
import { containersOn, isRunning, requestNode } from '../../../rack/demo/view.ts'
import { until } from '../../../rack/until.ts'
import { makeNode } from '../api/fixture.ts'
import { startRack } from '../../scenarios/rack-fixture.ts'
import { UnitClient, unitFile } from '../../scenarios/unit-client.ts'

t.setTimeout(600_000)

const hosts = ['n1', 'n2']
// With two machines there is one voter. The other machine does not have the CA key.
const metadata = { n2: { role: 'worker' } }
const rack = await startRack(t, { hosts: 2, cluster: { metadata } })
const client = new UnitClient(rack, 'n1')
const onWorker = 'MachineMetadata=role=worker'
const unit = 'db.service'
const canary = 'canary-5f1d9a7c'

/** The secret in plain text and in base64. Inside a longer text, its base64 depends on its offset modulo 3. */
const canaryEncodings = [
  canary,
  ...[0, 1, 2].map((offset) => toBase64(utf8('x'.repeat(offset) + canary)).slice(4, -4)),
]
const includesCanary = (text: string): boolean =>
  canaryEncodings.some((form) => text.includes(form))

const setSecret = (value: string, ...flags: string[]): Promise<string> =>
  rack.sh('n1', [jangadaPath, 'secret', 'set', 'password', ...flags], { input: value })

async function inContainer(command: string): Promise<string> {
  const [container] = (await containersOn(rack, ['n2'])).filter(
    (each) => each.unit === unit && isRunning(each),
  )
  return rack.sh('n2', ['docker', 'exec', container?.id ?? '', 'sh', '-c', command])
}

await t.test('a container gets its secret, and a new value restarts it', async (t) => {
  await setSecret(canary)
  const flags = '--user 1001 --secret password --secret password,type=env,target=PASSWORD'
  await client.start(unit, unitFile(onWorker, { flags }))
  await client.waitUntilUnitsRunExactlyOnce([unit])
  t.equal(await inContainer('cat /run/secrets/password'), canary)
  t.match(await inContainer('cat /proc/1/environ'), `PASSWORD=${canary}`)
  await setSecret('another value', '--no-restart')
  t.equal(await inContainer('cat /run/secrets/password'), canary)
  await rack.sh('n1', [jangadaPath, 'restart', unit])
  await client.waitUntilUnitsRunExactlyOnce([unit])
  t.equal(await inContainer('cat /run/secrets/password'), 'another value')
  t.match(await setSecret(canary), `restarts these units with the new value: ${unit}`)
  const wait = { what: 'a container has the new value', timeoutMs: 60_000 }
  await until(rack.clock, wait, async () =>
    (await inContainer('cat /run/secrets/password').catch(String)) === canary ? true : undefined,
  )
})

await t.test('a container that prints its secret does not reveal it in its state', async (t) => {
  const command = "sh -c 'cat /run/secrets/password; exit 3'"
  const options = { service: 'Restart=no', flags: '--secret password', command }
  await client.start('leaky.service', unitFile(onWorker, options))
  const wait = { what: 'the state quotes the output', timeoutMs: 60_000 }
  const message = await until(rack.clock, wait, async () => {
    const row = await client.unitRow('leaky.service')
    return row?.message.includes('exit code 3: ') === true ? row.message : undefined
  })
  t.equal(message, 'exit code 3: "…"')
})

await t.test('no API response contains the secret', async (t) => {
  const { api } = await makeNode()
  const routes = api.groups.flatMap(({ prefix, routes: all }) =>
    all.filter(({ method }) => method === 'GET').map(({ url }) => `${prefix}${url}`),
  )
  // A watch does not end, and the paths below /boot are files of the system image.
  const paths = routes.filter((url) => !url.includes('watch') && !url.includes('boot'))
  t.ok(paths.length > 20)
  const responses: string[] = []
  for (const path of [...paths, '/v1/kv?prefix=/jangada/', '/v1/kv?prefix=/&encoding=base64']) {
    const url = path.replace(/:\w+/g, unit)
    const response = await requestNode(rack, 'n1', 'GET', url).catch(String)
    t.notOk(includesCanary(response), url)
    responses.push(response)
  }
  t.match(responses.join('\n'), 'target=PASSWORD', 'the responses contain the unit file')
})

await t.test('the secret appears in no log and in no file of a state directory', async (t) => {
  await rack.sh('n1', [jangadaPath, 'cluster', 'snapshot', 'save', `${clusterStateDir}/saved`])
  const filesWith = async (host: string, text: string): Promise<string> =>
    (await rack.exec(host, ['grep', '-raFl', text, clusterStateDir])).stdout
  for (const host of hosts) {
    t.equal(await filesWith(host, canaryEncodings.join('\n')), '', host)
    const log = await rack.logs(host, 'jangada', 1_000_000)
    t.notOk(includesCanary(log), host)
    t.match(log, 'this machine is registered as ready')
  }
  const found = await filesWith('n1', 'target=PASSWORD')
  t.match(found, /\/wal\//, 'the search finds the unit file in the Raft log')
  t.match(found, /\/saved/, 'the search finds the unit file in the snapshot')
})
