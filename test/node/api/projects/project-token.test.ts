/** A token for one project deploys it, and reaches nothing else. */
import t, { type Test } from 'tap'
import { utf8 } from '../../../../src/base/encoding/bytes.ts'
import { networkMembers, volumes } from '../../../../src/core/records/keyspace.ts'
import { ids, machine, makeNode, type Node, placement, putUnitState, unitFile } from '../fixture.ts'
import { deploy, emptyCluster, service, spread, storeSecret } from './two-projects.ts'

const addToken = (node: Node, more: object) =>
  node.ask('POST', '/v1/tokens', { role: 'deploy', ttlMs: 60_000, ...more })

/** The names of both other projects begin like those of `shop`. */
async function setUp(t: Test) {
  const { node, ci } = await emptyCluster(t)
  const admin = spread(
    '-v shop-admin_data:/d',
    'OverlayNetwork=shop-admin_default:web',
    'ServicePort=8002:80',
    'Group=shop-admin',
  )
  await deploy(node, 'shop-admin', [service('web', admin)])
  await deploy(node, 'shop_eu', [
    service('db', spread('-v shop_eu_data:/d', 'OverlayNetwork=shop_eu_default')),
  ])
  await node.ask('PUT', '/v1/units/shop-ssh.service', {
    file: spread('-p 2222:22', 'ForwardPorts=true'),
  })
  return { node, ci }
}

const own = 'OverlayNetwork=shop_default:web'

t.test('a token for a project deploys, reads, rolls back and removes it', async (t) => {
  const { node, ci } = await setUp(t)
  const flags = `--secret ${await storeSecret(ci, 'shop')} -v shop_data:/d`
  const lines = [
    own,
    'ServicePort=81:80',
    'ServiceHost=shop.example.com:80',
    'ClusterSocket=/d.sock',
    'Group=shop-web',
  ]
  for (const revision of [0, 1]) {
    const web = service('web', spread(`${flags} -e A=${revision}`, ...lines), 2)
    const worker = service('worker', spread('', 'DependsOn=shop-web@.service:started'))
    t.match(await deploy(ci, 'shop', [web, worker]), {
      status: 200,
      value: { number: revision + 1 },
    })
  }
  for (const path of ['projects/shop/status', 'projects/shop/revision', 'units/shop-web@2.service'])
    t.equal((await ci.ask('GET', `/v1/${path}`)).status, 200, path)
  t.match((await ci.ask('POST', '/v1/projects/shop/rollback', {})).value, { restored: 1 })
  t.equal((await ci.ask('DELETE', '/v1/projects/shop')).status, 200)
  t.equal((await node.ask('GET', '/v1/projects')).value.projects.length, 2)
})

t.test(
  'it keeps what an administrator has deployed, and its names when a neighbour comes',
  async (t) => {
    const { node, ci } = await setUp(t)
    const agent = service('agent', spread('-v /etc:/d'), 2)
    const db = (flags: string) => service('db', spread(`${flags} -v shop_db_data:/d`))
    await deploy(node, 'shop', [agent, db('')])
    await deploy(node, 'shop_db', [service('web', spread(''))])
    t.equal((await deploy(ci, 'shop', [{ ...agent, replicas: 1 }, db('-e A=1')])).status, 200)
    t.equal((await deploy(ci, 'shop', [agent, db('-e A=1')])).status, 403)
  },
)

t.test('it can take a free host name, and does not learn who has another', async (t) => {
  const { node, ci } = await setUp(t)
  await deploy(node, 'blog', [
    service('web', spread('', 'OverlayNetwork=b', 'ServiceHost=b.test:80')),
  ])
  const claim = (host: string) =>
    deploy(ci, 'shop', [service('web', spread('', own, `ServiceHost=${host}:80`))])
  t.match((await claim('b.test')).value.error, {
    code: 'JGD_CONFLICT',
    message: /another service already/,
  })
  t.equal((await claim('a.test')).status, 200)
})

t.test('it cannot use what belongs to others', async (t) => {
  const { node, ci } = await setUp(t)
  const digest = await node.context.blobs?.receive(
    (async function* () {
      yield utf8('files')
    })(),
  )
  await node.ask('PUT', '/v1/secrets/key', { value: 'x', allowed: ['shop-*'] })
  for (const [file, message] of [
    [spread('', 'OverlayNetwork=shop-admin_default'), /network shop-admin_default may be shared/],
    [
      spread('', own, 'OverlayNetwork=proxy', 'ClusterSocket=/d.sock'),
      /network proxy may be shared/,
    ],
    [
      spread('', 'OverlayNetwork=shop_eu_default'),
      /^another project already has .* shop_eu_default/,
    ],
    [spread('-v shop_eu_data:/d'), /^another project already has .* shop_eu_data/],
    [spread('-v shop-admin_data:/d'), /volume shop-admin_data may hold/],
    [spread('', 'Group=shop-admin'), /^another unit already has the group/],
    [spread('--network shop_eu_default'), /^another project already has .* shop_eu_default/],
    [spread('', 'DependsOn=shop-admin-web@.service:healthy'), /affects other units/],
    [spread('', 'Group=blog'), /group blog may be shared/],
    [spread('', 'Conflicts=shop-*'), /affects other units/],
    [spread('', own, 'ServicePort=8002:80'), /^another unit already has the port 8002/],
    [spread('', own, 'ServicePort=800%i:80'), /cannot be checked/],
    [spread('', 'MachineOf=shop-admin-web@1.service'), /affects other units/],
    [spread('-p 8002-8003:80'), /the port 8002/],
    [spread('-p ${COREOS_PRIVATE_IPV4}:8002:80'), /the port 8002/],
    [spread('', own, 'ServicePort=2222:80'), /the port 2222/],
    [spread('-p 10.0.0.1:8002:80'), /the port 8002/],
    [spread(`--secret ${await storeSecret(node, 'shop-admin')}`), /may not use the secret/],
    [spread('--secret key'), /may not use the secret/],
    [spread(`--mount type=blob,source=${digest},target=/d`), /may only read them/],
    [spread('-v /etc:/d'), /may not submit privileged/],
  ] as const)
    t.match((await deploy(ci, 'shop', [service('x', file, 2)])).value.error, { message }, file)
  t.match((await deploy(ci, 'shop', [service('admin-web', unitFile())])).value.error, {
    code: 'JGD_UNIT_EXISTS',
  })
  const readOnly = spread(`--mount type=blob,source=${digest},target=/d,readonly`)
  t.equal((await deploy(ci, 'shop', [service('web', readOnly)])).status, 200)
})

t.test('it neither sees nor changes other projects and units', async (t) => {
  const { node, ci } = await setUp(t)
  await deploy(ci, 'shop', [service('web', spread('', own))])
  node.store.put(placement('shop-web@1.service', ids.n1))
  node.store.put(
    putUnitState(node, 'shop-web@1.service', ids.n1, { message: 'waits for shop-ssh.service' }),
  )
  for (const path of ['projects', 'projects/shop/status', 'projects/shop/inputs', 'services']) {
    const { text } = await ci.ask('GET', `/v1/${path}`)
    t.match(text, 'shop', path)
    t.notMatch(text, /shop-admin|shop_eu|shop-ssh/, path)
  }
  const body = { services: [], start: [], basedOn: 1, secrets: [], file: unitFile() }
  for (const [method, path] of [
    ...['', '/secrets', '/start', '/stop', '/restart', '/rollback'].map((end) => [
      end ? 'POST' : 'PUT',
      `projects/shop-admin${end}`,
    ]),
    ...['/revision', '/status', '/inputs', '/what-if'].map((end) => [
      'GET',
      `projects/shop-admin${end}`,
    ]),
    ['GET', 'projects?name=shop-admin'],
    ['DELETE', 'projects/shop-admin'],
    ['GET', 'units/shop-admin-web@1.service'],
    ['GET', 'logs?unit=shop-admin-web@1.service'],
    ['PUT', 'units/shop-new.service'],
  ] as const as readonly (readonly [string, string])[])
    t.equal(
      (await ci.ask(method, `/v1/${path}`, ['PUT', 'POST'].includes(method) ? body : undefined))
        .status,
      403,
      path,
    )
})

t.test('it reaches neither the volumes of other projects nor any backup', async (t) => {
  const { node, ci } = await setUp(t)
  node.store.put(machine(ids.n1, 'n1', { durable: true }))
  // The project `shop_old` was removed, and has left its volume.
  const others = ['shop_eu', 'shop_old', 'shop-admin']
  for (const project of ['shop', ...others]) {
    const name = `${project}_data`
    const unit = `${project}-db@1.service`
    const record = { v: 1, name, unit, machine: ids.n1, driver: 'local', sinceMs: 0 } as const
    node.store.put(volumes.put(record, ids.n1, name))
  }
  t.match((await ci.ask('GET', '/v1/volumes')).value.volumes, {
    length: 1,
    0: { name: 'shop_data' },
  })
  t.equal((await ci.ask('POST', '/v1/volumes/shop_data/operations?kind=export')).status, 200)
  const refused: [string, string][] = [
    ['GET', 'backup'],
    ['DELETE', 'backup/task'],
    ...['targets', 'list', 'task'].map((end): [string, string] => ['POST', `backup/${end}`]),
  ]
  for (const path of others.map((project) => `volumes/${project}_data`)) {
    const { id } = (await node.ask('POST', `/v1/${path}/operations?kind=export`)).value
    refused.push(['DELETE', path], ['DELETE', `${path}/operations/${id}`])
    refused.push(['GET', `${path}/operations/${id}/archive`])
    refused.push(['GET', `volumes/shop_data/operations/${id}/archive`])
    for (const kind of ['move', 'failover', 'export', 'import'])
      refused.push(
        ['GET', `${path}/plan?kind=${kind}`],
        ['POST', `${path}/operations?kind=${kind}`],
      )
  }
  for (const [method, path] of refused) {
    const isForeignId = path.startsWith('volumes/shop_data')
    t.match(
      String((await ci.ask(method, `/v1/${path}`)).status),
      isForeignId ? /^40[34]$/ : '403',
      path,
    )
  }
})

t.test('a token is refused if its project could be mistaken for another', async (t) => {
  const node = await makeNode()
  for (const more of [
    { project: 'shop_eu' },
    { project: '' },
    { project: 'a', units: ['*'] },
    { project: 'a', role: 'admin' },
  ])
    t.equal((await addToken(node, more)).status, 400, JSON.stringify(more))
})

t.test(
  'a deployment warns of a name that another project has, and of an unknown address',
  async (t) => {
    const node = await makeNode()
    node.store.put(machine(ids.n1, 'n1', { address: '10.0.0.5' }))
    const record = {
      kind: 'service',
      v: 1,
      network: 'proxy',
      service: 'blog-db@.service',
      project: 'blog',
    } as const
    node.store.put(
      networkMembers.put({ ...record, names: ['db'] }, 'proxy', record.service, 'service'),
    )
    const ports = ['10.0.0.5:81', '10.0.0.0/24:82', '127.0.0.1:83', '10.9.0.0/16:84'].map(
      (each) => `ServicePort=${each}:80`,
    )
    const { value } = await deploy(node, 'shop', [
      service('db', spread('', 'OverlayNetwork=proxy:db')),
      service('web', spread('', 'OverlayNetwork=proxy:web', ...ports)),
    ])
    t.match(value.warnings, {
      length: 2,
      0: { service: 'db', reason: /the name db on the network proxy .* shop_db$/ },
      1: { service: 'web', reason: /no machine is known to have 10.9.0.0\/16/ },
    })
  },
)

t.test("it learns that another project's promise is broken, but not whose or why", async (t) => {
  const { node, ci } = await emptyCluster(t)
  node.store.put(machine(ids.n2, 'n2'))
  for (const project of ['shop', 'wiki']) {
    const services = [service('web', spread('', `MachineID=${ids.n1}`), 2)]
    await node.ask('PUT', `/v1/projects/${project}`, { services, basedOn: 0, start: ['web'] })
    for (const unit of [1, 2].map((each) => `${project}-web@${each}.service`)) {
      node.store.put(placement(unit, ids.n1))
      node.store.put(putUnitState(node, unit, ids.n1))
    }
  }
  const path = '/v1/projects/shop/what-if'
  t.match((await node.ask('GET', path)).value.risks, [
    { service: 'shop-web@.service', machine: 'n1', breaksPromise: true },
    { service: 'wiki-web@.service', machine: 'n1', breaksPromise: true },
  ])
  t.same((await ci.ask('GET', path)).value, {
    risks: [{ service: 'shop-web@.service', isOwn: true, breaksPromise: true }],
    hidden: 1,
    isComplete: true,
  })
})
