/** The schedules of a project's services. `tools/cli/testdata/compose-schedule.txt` runs them. */
import t, { type Test } from 'tap'
import { toBase64, utf8 } from '../../../../src/base/encoding/bytes.ts'
import { schedules } from '../../../../src/core/records/keyspace.ts'
import { readRecord } from '../../../../src/node/cluster-state/record-access.ts'
import { sampleInstance } from '../../../../src/node/workloads/jobs/decisions.ts'
import { requireInstanceAllowed } from '../../../../src/node/workloads/jobs/instance-units.ts'
import { parseSample } from '../../../../src/node/workloads/jobs/sample.ts'
import { memoryBlobs } from '../../workloads/jobs/memory-blobs.ts'
import { makeNode, type Node, unitFile } from '../fixture.ts'
import { startRollouts } from '../rollouts.ts'

type Ask = Node['ask']

async function setUp(t: Test) {
  const blobs = { ...memoryBlobs(), exists: async () => true, replicate: async () => 2 }
  const node = startRollouts(t, await makeNode({ blobs }))
  const token = { role: 'deploy', ttlMs: 60_000, project: 'shop' }
  const bearer: string = (await node.ask('POST', '/v1/tokens', token)).value.token
  const ci: Ask = (method, path, body) => node.ask(method, path, body, { listener: 'tls', bearer })
  const stored = async () => (await readRecord(node.context.store, schedules, 'shop-dump'))?.value
  return { admin: node.ask, ci, stored }
}

/** Without `cron`, the service has no schedule. */
async function deploy(ask: Ask, flags: string, cron?: string) {
  const file = unitFile(`${flags} busybox true`, '[X-Fleet]\nOverlayNetwork=shop_default\n')
  const dump = { name: 'dump', file, replicas: 0, ports: [], ...(cron && { schedule: { cron } }) }
  const basedOn: number = (await ask('GET', '/v1/projects/shop/inputs')).value.number
  return ask('PUT', '/v1/projects/shop', { services: [dump], basedOn, start: ['dump'] })
}

async function storeSecret(ask: Ask, value: string): Promise<string> {
  const secrets = [{ name: 'key', value: toBase64(utf8(value)) }]
  return (await ask('POST', '/v1/projects/shop/secrets', { secrets })).value.names[0]
}

t.test('a token for the project deploys a schedule, whose jobs keep its limits', async (t) => {
  const { ci, stored } = await setUp(t)
  const secret = await storeSecret(ci, 'one')
  t.equal((await deploy(ci, `--secret ${secret} -v shop_dumps:/d`, '@daily')).status, 200)
  t.match((await ci('GET', '/v1/projects')).value.projects[0].services, [
    { service: 'dump', schedule: { name: 'shop-dump', nextMs: Number, lastRun: null } },
  ])
  const { spec, permissions } = (await stored())!
  const check = (file: string) => () => {
    const sample = sampleInstance(
      'shop-dump-20300101T000000Z',
      { ...spec, file },
      { row: 1, values: {} },
    )
    requireInstanceAllowed(permissions, parseSample(sample, file, 'dump'))
  }
  t.doesNotThrow(check(spec.file))
  t.throws(check(spec.file.replace('shop_dumps', 'blog_data')), /may hold the data of other units/)
  t.throws(check(spec.file.replace('shop_dumps', '/etc')), /may not submit privileged units/)
  t.equal((await deploy(ci, '-v blog_data:/d', '@daily')).status, 403)
  t.equal((await ci('DELETE', '/v1/projects/shop')).status, 200)
  t.equal(await stored(), undefined)
})

t.test('a token for the project lists the schedules of that project, and no others', async (t) => {
  const { admin, ci } = await setUp(t)
  await deploy(ci, '', '@daily')
  const own = { cron: '@daily', job: { file: unitFile() } }
  t.ok((await admin('PUT', '/v1/schedules/shop-other', own)).status < 300)
  const { schedules: listed } = (await ci('GET', '/v1/schedules')).value
  t.match(listed, [{ name: 'shop-dump' }])
  t.equal(listed.length, 1)
})

t.test('a schedule follows its service, and keeps its secret and its blobs', async (t) => {
  const { admin, stored } = await setUp(t)
  const blob = 'a'.repeat(64)
  for (const value of ['one', 'two']) {
    const secret = await storeSecret(admin, value)
    await deploy(admin, `--secret ${secret} --mount type=blob,source=${blob},target=/c`, '@daily')
    t.match(await stored(), { permissions: { secrets: [secret] }, spec: { blobs: [blob] } })
  }
  await deploy(admin, '')
  t.equal(await stored(), undefined, 'the key was removed')
  await admin('POST', '/v1/projects/shop/rollback', {})
  t.match(await stored(), { project: 'shop', settings: { cron: '@daily' } })
  await admin('PUT', '/v1/projects/shop', { services: [], basedOn: 4, start: [] })
  t.equal(await stored(), undefined, 'the service was removed')
})

t.test('a project and a user cannot take each other’s schedule', async (t) => {
  const { admin, ci, stored } = await setUp(t)
  const own = { cron: '@weekly', job: { file: unitFile('busybox true') }, replace: true }
  await admin('PUT', '/v1/schedules/shop-dump', own)
  t.match((await deploy(ci, '', '@daily')).value.error, { message: /does not belong/ })
  t.match(await stored(), { settings: { cron: '@weekly' } })
  await admin('DELETE', '/v1/schedules/shop-dump')
  await deploy(ci, '', '@daily')
  t.match((await admin('PUT', '/v1/schedules/shop-dump', own)).value.error, {
    message: /belongs to the project shop/,
  })
})
