/** Autoscaler permissions, and the autoscaler settings and targets that the API refuses. */
import t from 'tap'
import { autoscalers, secrets, units } from '../../../../src/core/records/keyspace.ts'
import type { TokenRecord } from '../../../../src/core/records/schemas/trust.ts'
import { instanceFile } from '../../../../src/core/units/sections/job-instance.ts'
import { readScaleTarget } from '../../../../src/node/workloads/scale-target.ts'
import { restorePermissions } from '../../../../src/node/workloads/permissions.ts'
import { listRecords } from '../../../../src/node/cluster-state/follow.ts'
import { decideAndCommit, readRecord } from '../../../../src/node/cluster-state/record-access.ts'
import { createToken } from '../../../../src/node/enrol/tokens.ts'
import { type TestResponse, makeNode, type Node, unitFile } from '../fixture.ts'

const web = '/v1/autoscalers/web@.service'
const template = '/v1/units/web@.service'
const onCpu = { min: 1, max: 5, cpu: { value: 0.5, unit: 'absolute' } }
const onUrl = { min: 0, max: 5, url: { address: 'http://a:secret@q:81/secret', perInstance: 1 } }
const withHostMount = unitFile('-v /srv:/data busybox true')

async function deployToken(
  node: Node,
  permissions: Partial<TokenRecord> = {},
): Promise<Node['ask']> {
  const request = { scope: 'deploy', roleCeiling: 'worker', uses: 1, lifetimeMs: 60_000 } as const
  const caPem = node.init.files.caCertificatePem
  const { text } = await createToken(node.context, caPem, { ...request, ...permissions })
  return (method, path, body) => node.ask(method, path, body, { listener: 'tls', bearer: text })
}

async function nodeWithTemplate(file = unitFile()): Promise<Node> {
  const node = await makeNode()
  await node.ask('PUT', template, { file })
  return node
}

/** Changes the instances as the autoscaler does after it has evaluated the load. */
async function scale({ context, store }: Node, count: number, name = 'web@.service') {
  const { permissions } = (await readRecord(store, autoscalers, name))!.value
  const target = await readScaleTarget(context, name)
  return decideAndCommit(store, () => target.decideCount(restorePermissions(permissions), count))
}

const messageOf = ({ value }: TestResponse): string => value.error?.message ?? 'accepted'

t.test('an unprivileged token cannot scale a privileged template, now or later', async (t) => {
  const node = await nodeWithTemplate()
  const deploy = await deployToken(node)
  t.equal((await deploy('PUT', web, onCpu)).status, 200)
  await node.ask('PUT', template, { file: withHostMount, replace: true })
  await t.rejects(scale(node, 1), /may not submit privileged units/)
  t.match(messageOf(await deploy('PUT', web, onCpu)), /may not submit privileged units/)
  await node.ask('PUT', web, onCpu)
  t.same(await scale(node, 1), ['web@1.service'])
})

t.test("a limited token cannot use the permissions of an administrator's autoscaler", async (t) => {
  const node = await nodeWithTemplate()
  await node.ask('PATCH', '/v1/settings', { settings: { 'host-units': 'on' } })
  await node.ask('PUT', '/v1/secrets/payroll', { value: btoa('secret') })
  t.ok(await readRecord(node.store, secrets, 'payroll'))
  await node.ask('PUT', web, onCpu)
  const limited = await deployToken(node, { units: ['web@*'] })
  const thief = { file: unitFile('--secret payroll busybox true'), replace: true }
  t.equal((await limited('PUT', template, thief)).status, 200)
  await t.rejects(scale(node, 1), { code: 'JGD_FORBIDDEN' })
  await limited('PUT', template, { file: unitFile(), replace: true })
  await scale(node, 1)
  t.notOk((await readRecord(node.store, units, 'web@1.service'))!.value.mayRunOnHost)
})

t.test("a limited token's template gets no secret, even if an admin starts it", async (t) => {
  const node = await nodeWithTemplate()
  await node.ask('PUT', '/v1/secrets/payroll5', { value: btoa('secret') })
  const limited = await deployToken(node, { units: ['web@*'] })
  const file = unitFile('--secret payroll%i busybox true')
  await limited('PUT', template, { file, replace: true })
  const start = async (body: object) =>
    messageOf(await node.ask('PUT', '/v1/units/web@5.service', { ...body, desired: 'launched' }))
  t.match(await start({}), /may not use the secret payroll5/)
  t.match(
    await start({ file }),
    /may not use the secret payroll5/,
    'the start is also refused if the request repeats the template file, as fleetctl does',
  )
  t.equal(await start({ file: unitFile('--secret payroll5 busybox true') }), 'accepted')
})

t.test('a service gets privileged instances only if a privileged caller deployed it', async (t) => {
  const node = await makeNode()
  const name = 'shop-web@.service'
  const deploy = (ask: Node['ask'], basedOn: number, file: string) => {
    const services = [{ name: 'web', file, replicas: 1, ports: [] }]
    return ask('PUT', '/v1/projects/shop', { services, start: [], basedOn })
  }
  // The seventh instance would publish port 7381, the API's port. That would make it a privileged unit.
  const privilegedAtSeven = unitFile('-p %i381:80 busybox')
  t.equal(messageOf(await deploy(await deployToken(node), 0, privilegedAtSeven)), 'accepted')
  await node.ask('PUT', `/v1/autoscalers/${name}`, onCpu)
  await t.rejects(scale(node, 7, name), /may not submit privileged units/)
  await deploy(node.ask, 1, withHostMount)
  t.same(await scale(node, 2, name), ['shop-web@2.service'])
})

t.test('a limited token sees and changes only the autoscalers of its instances', async (t) => {
  const node = await nodeWithTemplate()
  await node.ask('PUT', web, onCpu)
  for (const limits of [{ units: ['web@.service', 'web@1*'] }, { machines: { disk: ['ssd'] } }]) {
    const other = await deployToken(node, limits)
    t.same((await other('GET', '/v1/autoscalers')).value, { autoscalers: [] })
    t.equal((await other('PUT', web, onCpu)).status, 403)
    t.equal((await other('POST', `${web}/dry-run`, onCpu)).status, 403)
    t.equal((await other('DELETE', web)).status, 403)
  }
  const own = await deployToken(node, { units: ['web@*', 'shop-*'] })
  t.equal((await own('PUT', web, onCpu)).status, 200)
  const services = [{ name: 'web', file: unitFile(), replicas: 1, ports: [] }]
  await node.ask('PUT', '/v1/projects/shop', { services, start: [], basedOn: 0 })
  const projectResponse = await own('PUT', '/v1/autoscalers/shop-web@.service', onCpu)
  t.match(messageOf(projectResponse), /may not scale the project shop/)
  await node.ask('PUT', '/v1/autoscalers/shop-web@.service', onCpu)
  t.equal((await own('DELETE', '/v1/autoscalers/shop-web@.service')).status, 403)
  t.equal((await own('DELETE', web)).status, 200)
})

t.test('only a privileged token without limits may make the leader read a URL', async (t) => {
  const node = await nodeWithTemplate()
  for (const permissions of [{}, { privileged: true as const, units: ['web@*'] }]) {
    const weak = await deployToken(node, permissions)
    t.equal((await weak('PUT', web, onUrl)).status, 403)
    t.equal((await weak('POST', `${web}/dry-run`, onUrl)).status, 403)
  }
  const privileged = await deployToken(node, { privileged: true })
  t.equal((await privileged('PUT', web, onUrl)).status, 200)
  const listed = await node.ask('GET', '/v1/autoscalers')
  t.same(listed.value.autoscalers[0].url, { origin: 'http://q:81', perInstance: 1 })
  t.notMatch(listed.text + (await node.ask('GET', '/v1/events')).text, /secret/)
})

t.test('scaling picks unused numbers, and leaves named and unloaded instances alone', async (t) => {
  const node = await nodeWithTemplate()
  for (const instance of ['2', '10', 'blue']) {
    await node.ask('PUT', `/v1/units/web@${instance}.service`, { desired: 'launched' })
  }
  await node.ask('PUT', '/v1/units/web@3.service', { desired: 'inactive' })
  await node.ask('PUT', web, onCpu)
  t.same(await scale(node, 4), ['web@1.service', 'web@4.service'])
  t.same(await scale(node, 2), ['web@4.service', 'web@10.service'])
  const { bounds } = await readScaleTarget(node.context, 'web@.service')
  t.match(bounds.at(-1), { min: 1, reason: /unloaded/ }, 'web@3 alone would pause the autoscaler')
})

t.test('settings and targets that cannot work are refused', async (t) => {
  const node = await nodeWithTemplate()
  const refusal = async (body: unknown, path = web) => messageOf(await node.ask('PUT', path, body))
  t.match(await refusal({ min: 1, max: 2 }), /needs a metric/)
  t.match(await refusal({ ...onCpu, min: 6 }), /above the maximum/)
  t.match(await refusal({ ...onCpu, min: 0 }), /without instances/)
  t.match(await refusal({ ...onCpu, cpu: { value: 70, unit: 'percent' } }), /reserves no cpu/)
  const file = { address: 'file:///etc/secret', perInstance: 1 }
  t.equal(await refusal({ ...onUrl, url: file }), 'the URL is not valid')
  t.match(await refusal(onCpu, '/v1/autoscalers/web.service'), /not the template/)
  t.match(await refusal(onCpu, '/v1/autoscalers/db@.service'), /no template or service/)
  const global = unitFile('busybox true', '[X-Fleet]\nGlobal=true\n')
  await node.ask('PUT', template, { file: global, replace: true })
  t.match(await refusal(onCpu), /is global/)
  const { revision: _revision, ...value } = (await readRecord(node.store, units, 'web@.service'))!
    .value
  const rows = [{ row: 1, values: {} }]
  const instance = { job: 'web', id: 'a', attempt: 1, isBatch: false, timeoutMs: undefined, rows }
  const jobUnit = { ...value, name: 'web@7.service', file: instanceFile(unitFile(), instance) }
  node.store.put(units.put(jobUnit, jobUnit.name))
  t.match(await refusal(onCpu), /web@7.service belongs to a job/)
  t.same(await listRecords(node.store, autoscalers, 'local'), [])
})
