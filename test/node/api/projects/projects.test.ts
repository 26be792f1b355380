import t from 'tap'
import { toBase64, utf8 } from '../../../../src/base/encoding/bytes.ts'
import { JangadaError } from '../../../../src/base/errors.ts'
import { projectServicesMax, projectUnitsMax } from '../../../../src/base/units/projects.ts'
import { quotaBytesMin } from '../../../../src/core/store/quota.ts'
import { projects, secrets, units } from '../../../../src/core/records/keyspace.ts'
import type { ServiceSpec } from '../../../../src/node/workloads/types.ts'
import { listRecords } from '../../../../src/node/cluster-state/follow.ts'
import { readUnit } from '../../../../src/node/cluster-state/units.ts'
import { createToken } from '../../../../src/node/enrol/tokens.ts'
import { runs } from '../../../support/unit-state.ts'
import { memoryBlobs } from '../../workloads/jobs/memory-blobs.ts'
import {
  ids,
  machine,
  makeNode,
  type Node,
  placement,
  putUnitState,
  type TestResponse,
  unitFile,
} from '../fixture.ts'
import { rollOut, startRollouts } from '../rollouts.ts'

type Client = Pick<Node, 'ask'>

const digest = 'a'.repeat(64)
const withHostMount = unitFile('-v /srv:/data busybox true')
const codeOf = ({ value }: TestResponse): string | undefined => value?.error?.code
const service = (name: string, file = unitFile(), replicas = 1): ServiceSpec => ({
  name,
  file,
  replicas,
  ports: [],
})
const withSecret = (name: string): string => unitFile(`--secret ${name} busybox true`)

const deploy = (
  { ask }: Client,
  basedOn: number,
  services: readonly ServiceSpec[],
  project = 'shop',
): Promise<TestResponse> =>
  ask('PUT', `/v1/projects/${project}`, { services, basedOn, start: services.map((s) => s.name) })

const storeSecret = async ({ ask }: Client, value: string, project = 'shop'): Promise<string> =>
  (
    await ask('POST', `/v1/projects/${project}/secrets`, {
      secrets: [{ name: 'key', value: toBase64(utf8(value)) }],
    })
  ).value.names[0]

const unitNames = async ({ store }: Node): Promise<string[]> =>
  (await listRecords(store, units, 'local')).map(({ value }) => value.name)
const secretNames = async ({ store }: Node): Promise<string[]> =>
  (await listRecords(store, secrets, 'local')).map(({ value }) => value.name)

async function clientWith(
  node: Node,
  scope: 'monitor' | 'read' | 'deploy',
  permissions: { units?: string[] } = {},
): Promise<Client> {
  const request = {
    scope,
    roleCeiling: 'worker',
    uses: 1,
    lifetimeMs: 60_000,
    ...permissions,
  } as const
  const { text } = await createToken(node.context, node.init.files.caCertificatePem, request)
  return {
    ask: (method, path, body) => node.ask(method, path, body, { listener: 'tls', bearer: text }),
  }
}

t.test(
  'a deployment changes only the services that differ, and keeps five revisions',
  async (t) => {
    const node = startRollouts(t, await makeNode())
    await deploy(node, 0, [service('db'), service('old'), service('web')])
    const web = (n: number): ServiceSpec => service('web', unitFile(`busybox echo ${n}`), 2)
    t.match((await deploy(node, 1, [service('db'), web(2)])).value, {
      number: 2,
      services: [
        // Nothing runs the units here, so db is not ready.
        { name: 'db', change: 'started' },
        { name: 'web', change: 'updated' },
        { name: 'old', change: 'removed' },
      ],
    })
    t.same(await unitNames(node), ['shop-db@1.service', 'shop-web@1.service', 'shop-web@2.service'])
    t.equal((await deploy(node, 2, [service('db'), web(2)])).value.number, 2, 'no new revision')
    t.equal(codeOf(await deploy(node, 1, [])), 'JGD_CONFLICT', 'the client has missed a revision')
    for (let n = 2; n < 6; n += 1) await deploy(node, n, [web(n + 1)])
    t.equal(codeOf(await node.ask('GET', '/v1/projects/shop/revision?number=1')), 'JGD_NOT_FOUND')
    const second = await node.ask('GET', '/v1/projects/shop/revision?number=2')
    t.same(second.value.services, [service('db'), web(2)])
    await node.ask('DELETE', '/v1/projects/shop')
    t.same(await unitNames(node), [])
    t.same((await node.ask('GET', '/v1/projects')).value.projects, [])
  },
)

t.test('the status of a project reads no records of other units', async (t) => {
  const node = startRollouts(t, await makeNode())
  node.store.put(machine(ids.n2, 'n2'))
  for (const project of ['blog', 'shop', 'shops']) {
    await deploy(node, 0, [service('web')], project)
    const unit = `${project}-web@1.service`
    node.store.put(placement(unit, ids.n2))
    node.store.put(putUnitState(node, unit, ids.n2, { run: runs.running }))
  }
  await node.ask('GET', '/v1/projects')
  const keys: string[] = []
  const range = node.store.range.bind(node.store)
  node.store.range = async (...request) => {
    const result = await range(...request)
    keys.push(...result.items.map(({ key }) => key).filter((key) => key.endsWith('@1.service')))
    return result
  }
  t.match((await node.ask('GET', '/v1/projects/shop/status')).value.project.units, [
    { name: 'shop-web@1.service', machineName: 'n2', active: 'active' },
  ])
  t.same([...new Set(keys.map((key) => key.split('/').at(-1)))], ['shop-web@1.service'])
})

t.test('a refused deployment changes nothing', async (t) => {
  const missing = (): Promise<never> => Promise.reject(new JangadaError('JGD_NOT_FOUND', 'no blob'))
  const node = await makeNode({
    blobs: {
      exists: missing,
      findOnlyOn: missing,
      receive: missing,
      replicate: missing,
      read: missing,
    },
  })
  await node.ask('PUT', '/v1/units/shop-taken@1.service', { file: unitFile() })
  const { revision } = node.store.store
  const large = unitFile('busybox true', `# ${'x'.repeat(78)}\n`.repeat(120))
  const refusals = [
    ['JGD_UNIT_EXISTS', service('taken')],
    ['JGD_BAD_REQUEST', service('web')],
    ['JGD_TOO_MANY', service('many', unitFile(), projectUnitsMax)],
    ['JGD_TOO_LARGE', service('large', large, 1000)],
    ['JGD_NOT_FOUND', service('files', unitFile(`--mount type=blob,src=${digest},dst=/a busybox`))],
  ] as const
  for (const [code, bad] of refusals) {
    t.equal(codeOf(await deploy(node, 0, [service('web'), bad])), code, bad.name)
  }
  t.equal(node.store.store.revision, revision)
})

t.test('a project cannot take the service name of another project', async (t) => {
  const node = startRollouts(t, await makeNode())
  const file = unitFile('postgres')
  await deploy(node, 0, [service('eu-db')])
  t.equal(codeOf(await deploy(node, 0, [service('db', file)], 'shop-eu')), 'JGD_UNIT_EXISTS')
  await deploy(node, 1, [service('web')])
  await deploy(node, 0, [service('db', file)], 'shop-eu')
  t.equal(codeOf(await deploy(node, 2, [service('eu-db')])), 'JGD_UNIT_EXISTS')
  t.equal(codeOf(await node.ask('POST', '/v1/projects/shop/rollback', {})), 'JGD_UNIT_EXISTS')
  t.equal((await node.ask('DELETE', '/v1/projects/shop')).status, 200)
  t.equal((await readUnit(node.store, 'shop-eu-db@1.service'))?.value.file, file)
})

t.test("a project's units cannot be destroyed, replaced or added by hand", async (t) => {
  const node = startRollouts(t, await makeNode())
  await deploy(node, 0, [service('web')])
  const body = { file: unitFile('alpine'), replace: true }
  t.equal(codeOf(await node.ask('DELETE', '/v1/units/shop-web@1.service')), 'JGD_CONFLICT')
  for (const name of ['shop-web@1.service', 'shop-web@2.service', 'shop-web@.service'])
    t.equal(codeOf(await node.ask('PUT', `/v1/units/${name}`, body)), 'JGD_CONFLICT', name)
})

t.test('a service can have 250 replicas', async (t) => {
  const node = startRollouts(t, await makeNode())
  await deploy(node, 0, [service('web', unitFile(), 250)])
  t.equal((await unitNames(node)).length, 250)
})

t.test('a project with a canary also reserves the port of its non-canary replicas', async (t) => {
  const node = await makeNode()
  const withPort = (port: number): string =>
    unitFile('busybox', `[X-Fleet]\nOverlayNetwork=net\nServicePort=${port}:80\n`)
  const withCanary = (port: number): ServiceSpec => ({
    ...service('web', withPort(port), 2),
    canary: { replicas: 1, otherFile: withPort(8080) },
  })
  t.equal((await deploy(node, 0, [withCanary(9090)])).status, 200)
  t.equal(codeOf(await deploy(node, 0, [service('web', withPort(8080))], 'blog')), 'JGD_CONFLICT')
  await deploy(node, 1, [service('web', withPort(8080))])
  t.equal(codeOf(await deploy(node, 0, [withCanary(9091)], 'wiki')), 'JGD_CONFLICT')
})

t.test('an unprivileged token has no way to deploy a privileged file', async (t) => {
  const node = await makeNode()
  const client = await clientWith(node, 'deploy')
  const agent = service('agent', withHostMount)
  t.equal(codeOf(await deploy(client, 0, [agent])), 'JGD_FORBIDDEN')
  t.equal(
    codeOf(await deploy(client, 0, [{ ...agent, replicas: 0 }], 'trap')),
    'JGD_FORBIDDEN',
    'even 0 replicas are refused, because an administrator could scale the service up',
  )
  await deploy(node, 0, [agent])
  t.equal(codeOf(await deploy(client, 1, [{ ...agent, replicas: 2 }])), 'JGD_FORBIDDEN')
  t.equal((await deploy(client, 1, [agent, service('web')])).status, 200, 'the file is the same')
  t.equal((await deploy(client, 2, [{ ...agent, replicas: 0 }])).status, 200, 'it may be stopped')
  t.equal(
    codeOf(await deploy(client, 3, [agent])),
    'JGD_FORBIDDEN',
    'a rollback to the privileged file is refused',
  )
  t.equal(codeOf(await client.ask('POST', '/v1/projects/shop/rollback', {})), 'JGD_FORBIDDEN')
})

t.test(
  'a newer image needs the permissions for its file, and gives the file no privilege',
  async (t) => {
    const node = await makeNode()
    const client = await clientWith(node, 'deploy')
    const services = [service('agent', withHostMount), service('web')]
    const pull = ({ ask }: Client, name: string) =>
      ask('PUT', '/v1/projects/shop', { services, basedOn: 2, start: [], pull: [name] })
    await deploy(node, 0, services.slice(0, 1))
    await deploy(client, 1, services)
    t.equal(codeOf(await pull(client, 'agent')), 'JGD_FORBIDDEN')
    t.equal(codeOf(await pull(node, 'wbe')), 'JGD_BAD_REQUEST')
    t.match((await pull(node, 'web')).value.services, [{ change: 'none' }, { change: 'updated' }])
    const [project] = await listRecords(node.store, projects, 'local')
    t.equal(project?.value.history.at(-1)?.services[1]?.target.isUnprivileged, true)
  },
)

t.test('projects, blobs and builds need an unlimited token with the right scope', async (t) => {
  const node = await makeNode()
  await deploy(node, 0, [service('web')])
  const monitor = await clientWith(node, 'monitor')
  const reader = await clientWith(node, 'read')
  const limited = await clientWith(node, 'deploy', { units: ['shop*'] })
  for (const path of ['/v1/projects', '/v1/projects/shop/revision', '/v1/projects/shop/status']) {
    t.equal((await reader.ask('GET', path)).status, 200, path)
    for (const { ask } of [monitor, limited]) t.equal((await ask('GET', path)).status, 403, path)
  }
  for (const [method, path] of [
    ['PUT', '/v1/projects/shop'],
    ['PUT', '/v1/projects/shop/compose'],
    ['GET', '/v1/projects/shop/inputs'],
    ['DELETE', '/v1/projects/shop'],
    ['POST', '/v1/projects/shop/secrets'],
    ['POST', '/v1/projects/shop/start'],
    ['POST', '/v1/projects/shop/stop'],
    ['POST', '/v1/projects/shop/restart'],
    ['POST', '/v1/projects/shop/rollback'],
    ['GET', `/v1/blobs/${digest}`],
    ['PUT', `/v1/blobs/${digest}`],
    ['POST', '/v1/builds'],
  ] as const) {
    for (const { ask } of [reader, limited]) t.equal((await ask(method, path)).status, 403, path)
  }
})

t.test('within a project, a secret keeps its name until its value changes', async (t) => {
  const node = await makeNode()
  const name = await storeSecret(node, 'one')
  t.equal(await storeSecret(node, 'one'), name)
  t.not(await storeSecret(node, 'two'), name)
  t.not(await storeSecret(node, 'one', 'blog'), name)
  await node.ask('PUT', '/v1/secrets/shop_key.admin', { value: 'guess' })
  t.not(await storeSecret(node, 'guess'), 'shop_key.admin')
  const comparison = { name: 'shop_key.admin', value: utf8('guess') }
  t.notOk(await node.context.secretMatches(comparison), 'other secrets cannot be guessed')
})

t.test('a limited token cannot use the secret of a project with a similar name', async (t) => {
  const node = await makeNode()
  const file = withSecret(await storeSecret(node, 'one'))
  const { ask } = await clientWith(node, 'deploy', { units: ['shop-eu-*'] })
  t.equal(codeOf(await ask('PUT', '/v1/units/shop-eu-web.service', { file })), 'JGD_FORBIDDEN')
})

t.test('a limited token cannot use a network or group of a project', async (t) => {
  const { ask } = await clientWith(await makeNode(), 'deploy', { units: ['web*'] })
  const submit = (name: string, file: string): Promise<TestResponse> =>
    ask('PUT', `/v1/units/${name}`, { file })
  for (const file of [
    unitFile('--network shop_default busybox'),
    unitFile('--network web --network shop_default busybox'),
    unitFile('--network container:shop-db-1 busybox'),
    unitFile('busybox', 'ExecStartPre=/usr/bin/docker network create shop_default\n'),
    unitFile('busybox', '[X-Fleet]\nGroup=shop\n'),
    unitFile(`blob.jangada.invalid/web:${digest}`),
  ]) {
    t.equal(codeOf(await submit('web.service', file)), 'JGD_FORBIDDEN', file)
  }
  const own = unitFile('--network web busybox', '[X-Fleet]\nGroup=web\n')
  t.equal((await submit('web.service', own)).status, 201)
})

t.test('a secret is kept while a retained revision or another unit uses it', async (t) => {
  const node = startRollouts(t, await makeNode())
  const own = await storeSecret(node, 'one')
  const shared = await storeSecret(node, 'two')
  const file = `${withSecret(shared)}[X-Compose]\nProject=shop\n`
  await node.ask('PUT', '/v1/units/shop-backup.service', { file })
  await deploy(node, 0, [service('web', withSecret(own))])
  for (let n = 1; n < 5; n += 1) await deploy(node, n, [service(`web${n}`)])
  t.same(await secretNames(node), [own, shared].toSorted())
  await deploy(node, 5, [service('web', withSecret(shared))])
  t.same(await secretNames(node), [shared])
  await node.ask('DELETE', '/v1/projects/shop')
  t.same(await secretNames(node), [shared])
  await node.ask('DELETE', '/v1/units/shop-backup.service')
  t.equal((await node.ask('DELETE', '/v1/projects/shop')).status, 200, 'only the secret is left')
  t.same(await secretNames(node), [])
  t.equal(codeOf(await node.ask('DELETE', '/v1/projects/shop')), 'JGD_NOT_FOUND')
})

t.test('the secrets of a removed project stay until its units are gone', async (t) => {
  const node = await makeNode()
  const one = await storeSecret(node, 'one')
  const two = await storeSecret(node, 'two')
  await deploy(node, 0, [service('db', withSecret(one)), service('web', withSecret(two))])
  await rollOut(node)
  await node.ask('DELETE', '/v1/projects/shop')
  await node.ask('DELETE', '/v1/projects/shop')
  t.same(await secretNames(node), [one, two].toSorted())
  t.equal(await storeSecret(node, 'two'), two, 'the next deployment begins meanwhile')
  await rollOut(node)
  t.same([await unitNames(node), await secretNames(node)], [[], [two]])
})

t.test('a project of the maximum size with many secrets can be changed and removed', async (t) => {
  const node = startRollouts(t, await makeNode())
  const addSecrets = (): void => {
    for (let n = 0; n < 300; n += 1) {
      const name = `shop_key.${n}`
      node.store.put(secrets.put({ v: 1, name, sealed: '', changedMs: 1, project: 'shop' }, name))
    }
  }
  addSecrets()
  const services = Array.from({ length: projectServicesMax }, (_, at) => service(`web${at}`))
  t.equal((await deploy(node, 0, services)).status, 200)
  addSecrets()
  t.equal((await node.ask('DELETE', '/v1/projects/shop')).value.services?.length, services.length)
  t.same([await unitNames(node), await secretNames(node)], [[], []])
})

t.test(
  'a blob that does not fit on the disk is read to its end, so that the client gets the error',
  async (t) => {
    const receive = async (chunks: AsyncIterable<Uint8Array>): Promise<string> => {
      for await (const chunk of chunks) if (chunk.length > 0) break
      throw new JangadaError('JGD_DISK_FULL', 'the disk is full')
    }
    const { ask } = await makeNode({
      blobs: { ...memoryBlobs(), exists: async () => false, receive },
    })
    let sentChunks = 0
    async function* upload(): AsyncGenerator<Uint8Array> {
      for (; sentChunks < 20; sentChunks += 1) yield utf8('a')
    }
    const response = await ask('PUT', `/v1/blobs/${digest}`, undefined, { upload: upload() })
    t.same([codeOf(response), sentChunks], ['JGD_DISK_FULL', 20])
  },
)

t.test('a worker replicates the blobs of a submitted unit to the members', async (t) => {
  const replicated: string[] = []
  const replicate = async (each: string): Promise<number> => replicated.push(each)
  const node = await makeNode({ blobs: { ...memoryBlobs(), exists: async () => true, replicate } })
  const file = unitFile(`--mount type=blob,src=${digest},dst=/a busybox`)
  await node.ask('PUT', '/v1/units/a.service', { file })
  t.same(replicated, [], 'a member replicates nothing: all machines can read its blobs')
  node.store.leadership = { ...node.store.leadership, memberId: undefined, role: 'worker' }
  t.equal((await node.ask('PUT', '/v1/units/b.service', { file })).status, 201)
  t.same(replicated, [digest])
})

t.test('a project with many services does not block the event loop', async (t) => {
  const node = await makeNode()
  const { clock } = node.context
  // Every reading of this clock ends a time slice, so each file gets a turn of the event loop, however fast it is parsed.
  let nowMs = clock.monotonicMs()
  t.intercept(clock, 'monotonicMs', { value: () => (nowMs += 5) })
  const turns = t.capture(clock, 'atEndOfLoopTurn', clock.atEndOfLoopTurn.bind(clock))
  const services = Array.from({ length: 200 }, (_, at) => service(`web${at}`))
  t.equal((await deploy(node, 0, services)).status, 200)
  t.ok(turns().length >= 2 * services.length, 'between the files, and between the units')
})

t.test('the files of a project have limits together, and every replica counts', async (t) => {
  const node = startRollouts(t, await makeNode())
  const file = unitFile('-p 20000-20599:20000-20599 busybox true')
  t.equal(codeOf(await deploy(node, 0, [service('web', file, 200)])), 'JGD_TOO_LARGE')
  t.same(await unitNames(node), [])
  t.equal((await deploy(node, 0, [service('web', file, 2)])).status, 200)
})

t.test(
  'a small request for many replicas is refused if their records exceed the quota',
  async (t) => {
    const node = startRollouts(t, await makeNode())
    await node.ask('PUT', '/v1/kv/quota', { quotaBytes: quotaBytesMin })
    const scale = (basedOn: number, replicas: number) =>
      deploy(node, basedOn, [service('web', unitFile(), replicas)])
    await scale(0, 3)
    t.equal(codeOf(await scale(1, 1000)), 'JGD_STORE_FULL')
    t.equal((await unitNames(node)).length, 3)
    node.store.put({ kind: 'put', key: '/filler', value: new Uint8Array(quotaBytesMin - 4096) })
    t.equal(codeOf(await scale(1, 4)), 'JGD_STORE_FULL')
    t.equal(codeOf(await scale(1, 2)), undefined, 'scaling down works in a full store')
  },
)

t.test('a revision keeps the Compose text of its services, within a limit', async (t) => {
  const node = await makeNode()
  const web = (composeText: string, replicas = 1) => ({ ...service('web'), composeText, replicas })
  const texts = async (): Promise<unknown[]> =>
    (await node.ask('GET', '/v1/projects/shop/revision')).value.services.map(
      ({ composeText }: ServiceSpec) => composeText?.slice(0, 3),
    )
  await deploy(node, 0, [web('one')])
  t.has((await deploy(node, 1, [web('# A comment')])).value, { number: 1 }, 'a text is no change')
  await deploy(node, 1, [web('two', 2)])
  t.has((await node.ask('GET', '/v1/projects')).value.projects[0].history[1], { cause: 'scale' })
  t.same(await texts(), ['two'])
  await node.ask('POST', '/v1/projects/shop/rollback', {})
  t.same(await texts(), ['one'])
  const long = 'x'.repeat(20_000)
  await deploy(node, 3, [web(long), { ...service('worker'), composeText: long }])
  t.same(await texts(), ['xxx', undefined])
})

t.test('a brief status costs the same for any number of replicas', async (t) => {
  const keysRead: number[] = []
  for (const replicas of [101, 300]) {
    const node = startRollouts(t, await makeNode())
    node.store.put(machine(ids.n2, 'n2'))
    await deploy(node, 0, [service('db'), service('web', unitFile(), replicas), service('worker')])
    node.store.put(...(await unitNames(node)).map((name) => placement(name, ids.n2)))
    const status = async (query: string) =>
      (await node.ask('GET', `/v1/projects/shop/status?${query}`)).value
    t.equal((await status('waitMs=1')).project.units.length, replicas + 2)
    node.store.keysRead = 0
    const brief = await status('brief=true')
    keysRead.push(node.store.keysRead)
    t.has(brief, { verdict: 'progressing', hasMoreUnits: true })
    t.has(brief.project.units, [
      { service: 'db', machine: ids.n2 },
      { service: 'worker', machine: ids.n2 },
    ])
  }
  t.equal(keysRead[0], keysRead[1])
})
