/**
 * What privileged and limited tokens may do, on every route of the API. A privileged token may give a unit access to
 * the unit's host. A limited token has access only to some units or machines.
 */
import t from 'tap'
import { utf8 } from '../../../src/base/encoding/bytes.ts'
import { events, volumes } from '../../../src/core/records/keyspace.ts'
import { eventRecord } from '../../../src/core/records/schemas/event.ts'
import type { TokenRecord } from '../../../src/core/records/schemas/trust.ts'
import type { Route } from '../../../src/node/api/route.ts'
import { createToken } from '../../../src/node/enrol/tokens.ts'
import {
  type TestResponse,
  ids,
  machine,
  makeNode,
  type Node,
  placement,
  putUnitState,
  unitFile,
} from './fixture.ts'

type TokenPermissions = Partial<
  Pick<TokenRecord, 'privileged' | 'hostUnits' | 'units' | 'machines'>
>

/** Creates a token, and returns a function that sends requests with it. */
async function clientWith(
  node: Node,
  scope: TokenRecord['scope'],
  permissions: TokenPermissions = {},
) {
  const request = {
    scope,
    roleCeiling: 'worker',
    uses: 1,
    lifetimeMs: 60_000,
    ...permissions,
  } as const
  const { text } = await createToken(node.context, node.init.files.caCertificatePem, request)
  const as = { listener: 'tls', bearer: text } as const
  return (method: string, path: string, body?: unknown, more = {}): Promise<TestResponse> =>
    path === '/v1/events/watch'
      ? // The stream sends all past events, and then ends because the client is already disconnected.
        node.ask(method, `${path}?after=0`, body, { ...as, disconnectSignal: AbortSignal.abort() })
      : node.ask(method, path, body, { ...as, ...more })
}

const codeOf = ({ value }: TestResponse): string => value?.error?.code
const withHostMount = unitFile('-v /srv:/data busybox true')
const plain = unitFile()
const launched = { desired: 'launched' }

async function withMachines(): Promise<Node> {
  const node = await makeNode()
  node.store.put(
    machine(ids.n1, 'n1', { metadata: { disk: 'ssd' } }),
    machine(ids.n2, 'n2', { metadata: { disk: 'hdd' } }),
  )
  return node
}

t.test(
  'a deploy token needs a permission to submit host units, and its limits still apply',
  async (t) => {
    const node = await withMachines()
    await node.ask('PATCH', '/v1/settings', { settings: { 'host-units': 'on' } })
    const file = '[Service]\nExecStart=/opt/bin/agent\n'
    const privileged = await clientWith(node, 'deploy', { privileged: true })
    t.match((await privileged('PUT', '/v1/units/agent.service', { file })).value.error, {
      code: 'JGD_FORBIDDEN',
      message: /you may not submit host units, and agent.service is a host unit \(line 2/,
      hint: /--host-units/,
    })
    const options = [{ section: 'Timer', name: 'OnCalendar', value: 'daily' }]
    const timer = { desiredState: 'launched', options }
    t.equal((await privileged('PUT', '/fleet/v1/units/a.timer', timer)).status, 403)
    const allowed = await clientWith(node, 'deploy', { hostUnits: true, units: ['agent*'] })
    t.equal((await allowed('PUT', '/v1/units/agent.service', { file })).status, 201)
    const conflicting = `${file}[X-Fleet]\nConflicts=web.service\n`
    t.equal(
      codeOf(await allowed('PUT', '/v1/units/agent2.service', { file: conflicting })),
      'JGD_FORBIDDEN',
    )
    await t.rejects(clientWith(node, 'read', { hostUnits: true }), /cannot submit host units/)
  },
)

t.test('a deploy token submits host mounts only if it is privileged', async (t) => {
  const node = await withMachines()
  const deploy = await clientWith(node, 'deploy')
  const refused = await deploy('PUT', '/v1/units/web.service', { file: withHostMount })
  t.match(refused, {
    status: 403,
    value: {
      error: {
        code: 'JGD_FORBIDDEN',
        message: /^web\.service:4: --volume=\/srv:\/data gives the container a path of its machine/,
        hint: /use a volume with a name.*jangada token add --scope deploy --privileged/,
      },
    },
  })
  const fleetUnit = {
    desiredState: 'launched',
    options: [{ section: 'Service', name: 'ExecStart', value: 'docker run --privileged busybox' }],
  }
  const headers = { 'content-type': 'application/json' }
  const byFleet = await deploy('PUT', '/fleet/v1/units/web.service', fleetUnit, { headers })
  t.match(byFleet, {
    status: 403,
    value: { error: { message: /--privileged gives the container/ } },
  })
  t.equal((await node.ask('GET', '/v1/units/web.service')).status, 404, 'nothing was written')
  const privileged = await clientWith(node, 'deploy', { privileged: true })
  t.equal((await privileged('PUT', '/v1/units/web.service', { file: withHostMount })).status, 201)
  const admin = { listener: 'tls', bearer: node.init.adminToken } as const
  t.equal(
    (await node.ask('PUT', '/v1/units/b.service', { file: withHostMount }, admin)).status,
    201,
  )
})

t.test('any deploy token may start and stop a privileged unit, but not change it', async (t) => {
  const node = await withMachines()
  const deploy = await clientWith(node, 'deploy')
  await node.ask('PUT', '/v1/units/web.service', { file: withHostMount })
  t.equal((await deploy('POST', '/v1/units/web.service/state', launched)).status, 200)
  t.equal(
    (await deploy('PUT', '/v1/units/web.service', { file: withHostMount })).status,
    200,
    'it may submit the same file again',
  )
  const other = { file: unitFile('-v /etc:/data busybox true'), replace: true }
  t.equal(codeOf(await deploy('PUT', '/v1/units/web.service', other)), 'JGD_FORBIDDEN')
  const harmless = await deploy('PUT', '/v1/units/web.service', { file: plain, replace: true })
  t.equal(harmless.status, 200, 'a file without host mounts may replace it')
})

t.test('a new instance of a privileged template needs a privileged token', async (t) => {
  const node = await withMachines()
  const deploy = await clientWith(node, 'deploy')
  await node.ask('PUT', '/v1/units/web@.service', { file: unitFile('-v /srv/%i:/d busybox true') })
  // This is the instance `..` of `web@.service`. It would mount `/srv/..`, the root directory of the machine.
  const response = await deploy('PUT', '/v1/units/web@...service', launched)
  t.match(response.value.error, { message: /^web@\.service:4: --volume=\/srv\/\.\.:\/d/ })
})

t.test('running a command in a privileged unit needs a privileged token', async (t) => {
  const node = await withMachines()
  await node.ask('PUT', '/v1/units/web.service', { file: withHostMount, ...launched })
  const exec = async (permissions: TokenPermissions): Promise<TestResponse> => {
    const client = await clientWith(node, 'deploy', permissions)
    async function* upload(): AsyncGenerator<Uint8Array> {
      yield utf8('')
    }
    return client('POST', '/v1/units/web.service/exec', undefined, { upload: upload() })
  }
  t.match((await exec({})).value.error, { code: 'JGD_FORBIDDEN', message: /may not run commands/ })
  t.equal(
    codeOf(await exec({ privileged: true })),
    'JGD_NOT_FOUND',
    'the token is accepted, but the unit is on no machine',
  )

  const proxy = unitFile('busybox true', '[X-Fleet]\nOverlayNetwork=a\nClusterSocket=/d.sock\n')
  await node.ask('PUT', '/v1/units/web.service', { file: proxy, replace: true, ...launched })
  t.match((await exec({ units: ['web*'] })).value.error, { message: /can read the labels/ })
})

t.test('a plan refuses what a submit with the same token would refuse', async (t) => {
  const node = await withMachines()
  const body = { units: [{ name: 'web.service', file: withHostMount }] }
  const changeFor = async (
    scope: 'read' | 'deploy',
    permissions: TokenPermissions = {},
  ): Promise<unknown> => {
    const { value } = await (await clientWith(node, scope, permissions))('POST', '/v1/plan', body)
    return value.rows.map(({ unit, change }: Record<string, string>) => `${unit} ${change}`)
  }
  t.same(await changeFor('deploy'), ['web.service refused'])
  t.same(await changeFor('deploy', { privileged: true }), ['web.service start'])
  t.same(await changeFor('read'), ['web.service start'], 'a read token can submit nothing anyway')
})

t.test('a token limited to unit names cannot submit a file that affects other units', async (t) => {
  const node = await withMachines()
  const client = await clientWith(node, 'deploy', { units: ['web-*'] })
  const submit = (name: string, file: string): Promise<TestResponse> =>
    client('PUT', `/v1/units/${name}`, { file })
  t.match((await submit('db.service', plain)).value.error, {
    code: 'JGD_FORBIDDEN',
    message: 'you have no access to db.service',
    hint: 'your access is limited to units web-*',
  })
  const fileWithRule = (line: string): string => unitFile('busybox true', `[X-Fleet]\n${line}\n`)
  for (const file of [
    fileWithRule('Conflicts=db-*'),
    fileWithRule('Conflicts=[w]eb-*'),
    fileWithRule('Replaces=db.service'),
    fileWithRule('Priority=60'),
    fileWithRule('OverlayNetwork=web-net:web'),
    fileWithRule('OrderScope=cluster'),
    unitFile('-p 80:80 busybox true', '[X-Fleet]\nForwardPorts=true\n'),
    unitFile('-v db-data:/d busybox true'),
    unitFile('-v %H:/d busybox true'),
    unitFile('--mount type=volume,source=db,target=/d busybox true'),
    plain.replace('[Unit]', '[Unit]\nBefore=db.service'),
  ]) {
    t.match(
      await submit('web-1.service', file),
      { status: 403, value: { error: { hint: /./ } } },
      file,
    )
  }
  const own = unitFile('-v web-data:/d busybox true', '[X-Fleet]\nConflicts=web-*\nPriority=50\n')
  t.equal((await submit('web-1.service', own)).status, 201)
  t.equal((await client('POST', '/v1/units/web-1.service/state', launched)).status, 200)
})

t.test('a token limited to machines cannot submit a unit that could run elsewhere', async (t) => {
  const node = await withMachines()
  const client = await clientWith(node, 'deploy', { machines: { disk: ['ssd', 'nvme'] } })
  const submit = (metadata: string, replace = false): Promise<TestResponse> =>
    client('PUT', '/v1/units/web.service', {
      file: unitFile('busybox true', `[X-Fleet]\n${metadata}\n`),
      replace,
    })
  t.match((await submit('Priority=10')).value.error, {
    code: 'JGD_FORBIDDEN',
    hint: 'add to [X-Fleet]: MachineMetadata="disk=ssd" "disk=nvme"',
  })
  t.equal((await submit('MachineMetadata="disk=ssd" "disk=hdd"')).status, 403)
  t.equal((await submit('MachineMetadata=disk=ssd')).status, 201)
  t.equal((await submit('Priority=10', true)).status, 403)
  await node.ask('PUT', '/v1/units/web.service', { file: plain, replace: true })
  t.equal(
    (await client('DELETE', '/v1/units/web.service')).status,
    403,
    'the unit may now run anywhere, so it is outside the limits of the token',
  )
})

t.test('a limited token reads the metrics of its own units and machines only', async (t) => {
  const node = await withMachines()
  const onSsd = unitFile('busybox true', '[X-Fleet]\nMachineMetadata=disk=ssd\n')
  await node.ask('PUT', '/v1/units/db.service', { file: onSsd })
  await node.ask('PUT', '/v1/units/web@1.service', { file: plain })
  const machines = ['/machines/n1', '/machines/n2']
  const web = ['/units/web@1.service', '/units/web@.service']
  const scopes = ['', ...machines, '/units/db.service', ...web, '/units/gone.service']
  const readableWith = async (permissions: TokenPermissions): Promise<string[]> => {
    const client = await clientWith(node, 'monitor', permissions)
    const readable: string[] = []
    for (const scope of scopes) {
      const { status } = await client('GET', `/v1${scope}/metrics/history`)
      if (status === 200) readable.push(scope)
    }
    return readable
  }
  t.same(await readableWith({}), scopes)
  t.same(await readableWith({ units: ['web@*'] }), [...machines, ...web])
  t.same(
    await readableWith({ units: ['web@.service'] }),
    machines,
    'the name of a template does not cover its instances',
  )
  t.same(await readableWith({ machines: { disk: ['ssd'] } }), ['/machines/n1', '/units/db.service'])
  const client = await clientWith(node, 'monitor', { machines: { disk: ['ssd'] } })
  t.equal((await client('GET', `/v1/machines/${ids.n1}/metrics/history`)).status, 200)
  t.equal((await client('GET', `/v1/machines/${ids.n2}/metrics/history`)).status, 404)
  t.same((await client('GET', '/v1/metrics/loads')).value.machines, [
    { machine: ids.n1, cpuCores: 1, memoryBytes: 1 },
  ])
  t.equal(codeOf(await client('GET', '/v1/machines/n1/metrics')), 'JGD_FORBIDDEN')
})

/** Every record that a limited token must not see contains this word. A response with the word is a leak. */
const foreign = 'foreign'
const foreignUnit = `${foreign}.service`

/** Creates two units. Limited tokens may see one, but must not see any record of the other. */
async function withForeignRecords(): Promise<Node> {
  const node = await withMachines()
  const foreignFile = unitFile(
    `-v ${foreign}:/d busybox ${foreign}`,
    '[X-Fleet]\nConflicts=web-*\n',
  )
  const ownFile = unitFile('-v web-data:/d busybox', '[X-Fleet]\nMachineMetadata=disk=ssd\n')
  await node.ask('PUT', `/v1/units/${foreignUnit}`, { file: foreignFile, ...launched })
  await node.ask('PUT', '/v1/units/web-1.service', { file: ownFile, ...launched })
  node.store.put(machine(ids.n3, `${foreign}-machine`, { metadata: { disk: 'hdd' } }))
  node.store.put(placement(foreignUnit, ids.n1))
  const message = `${foreignUnit} failed`
  node.store.put(
    putUnitState(node, foreignUnit, ids.n1, { message }),
    volumes.put(
      { v: 1, name: foreign, machine: ids.n1, driver: 'local', unit: foreignUnit, sinceMs: 1 },
      ids.n1,
      foreign,
    ),
    ...[foreignUnit, '', 'web-1.service'].map((unit, n) =>
      events.put(
        { v: 1, atMs: 1, kind: 'k', severity: 'info', message, code: '', machine: '', unit },
        `9999999999999-${n}`,
      ),
    ),
  )
  return node
}

const routesOf = ({ api }: Node): readonly { readonly route: Route; readonly path: string }[] =>
  api.groups.flatMap(({ prefix, routes }) =>
    routes
      .filter(({ access }) => access !== 'open' && access !== 'machine')
      .map((route) => ({ route, path: `${prefix}${route.url}` })),
  )

const allLimits: readonly TokenPermissions[] = [
  { units: ['web-*'] },
  { machines: { disk: ['ssd'] } },
  { units: ['web-*'], machines: { disk: ['ssd'] } },
]

for (const limits of allLimits) {
  t.test(`limits ${JSON.stringify(limits)}: no route shows or changes other units`, async (t) => {
    const node = await withForeignRecords()
    const client = await clientWith(node, 'deploy', limits)
    const { revision } = await node.store.view()
    const body = { file: plain, replace: true, ...launched, units: [{ name: foreignUnit }] }
    for (const { route, path } of routesOf(node)) {
      const { method, allowsLimitedTokens } = route
      const label = `${method} ${path}`
      const response = await client(
        method,
        path === '/v1/logs' ? `${path}?unit=*` : path.replace(/:\w+/, foreignUnit),
        method === 'GET' ? undefined : body,
      )
      if (allowsLimitedTokens !== true) {
        t.equal(response.status, 403, `${label} is refused`)
        continue
      }
      if (path.includes(':') || method !== 'GET') {
        t.ok(path === '/v1/plan' || response.status >= 400, `${label} is refused`)
        continue
      }
      t.equal(response.status, 200, label)
      // A token that is limited only to units sees all machines.
      const shown = limits.machines
        ? response.text
        : response.text.replaceAll(`${foreign}-machine`, '')
      t.notMatch(shown, foreign, label)
    }
    t.equal((await node.store.view()).revision, revision, 'nothing was written')
  })

  t.test(`limits ${JSON.stringify(limits)}: a token sees its own units`, async (t) => {
    const client = await clientWith(await withForeignRecords(), 'deploy', limits)
    for (const path of ['units', 'unit-files', 'units/web-1.service', 'status', 'machines']) {
      t.match((await client('GET', `/v1/${path}`)).text, /web-1|n1/, path)
    }
    const why = await client('GET', '/v1/units/web-1.service/why')
    t.match(why.text, 'another unit')
    t.notMatch(why.text, foreignUnit)
  })
}

t.test('plans and refusals mention no machine or unit outside the token limits', async (t) => {
  const node = await withForeignRecords()
  const client = await clientWith(node, 'deploy', { machines: { disk: ['ssd'] } })
  const name = 'api.service'
  const fileWith = (flags: string): string =>
    unitFile(`${flags} busybox`, '[X-Fleet]\nUpdateOrder=start-first\nMachineMetadata=disk=ssd\n')
  const { hash } = (await client('PUT', `/v1/units/${name}`, { file: fileWith(''), ...launched }))
    .value
  node.store.put(placement(name, ids.n1, { hash }))
  node.store.put(putUnitState(node, name, ids.n1, { hash }))
  const file = fileWith('--memory-reservation 1g')
  for (const { text } of [
    await client('POST', '/v1/plan', { units: [{ name, file }], replace: true }),
    await client('PUT', `/v1/units/${name}`, { file, replace: true }),
  ]) {
    t.match(text, /n1: .*memory/)
    t.notMatch(text, /foreign|hdd/)
  }
})

const monitorPaths = [
  '/fleet/v1/discovery',
  '/fleet/v1/machines',
  '/fleet/v1/state',
  '/fleet/v1/state/:name',
  '/v1/alerts',
  '/v1/boots',
  '/v1/events',
  '/v1/events/watch',
  '/v1/jobs',
  '/v1/jobs/:name',
  '/v1/machines',
  '/v1/machines/:machine/metrics',
  '/v1/machines/:machine/metrics/history',
  '/v1/members',
  '/v1/metrics/history',
  '/v1/metrics/loads',
  '/v1/names',
  '/v1/operations',
  '/v1/quorum',
  '/v1/schedules',
  '/v1/services',
  '/v1/status',
  '/v1/units',
  '/v1/units/:name/metrics/history',
  '/v1/usage',
  '/v1/version',
  '/v1/what-if/summary',
]

t.test('a monitor token reads states, but no files, messages, keys or output', async (t) => {
  const node = await withMachines()
  const secret = 'hunter2'
  const file = unitFile(`-e PASSWORD=${secret} busybox ${secret}`).replace('A unit', secret)
  await node.ask('PUT', '/v1/units/web.service', { file, ...launched })
  node.store.put(placement('web.service', ids.n1))
  const unit = 'web.service'
  const message = `exec ${secret} failed`
  node.store.put(
    putUnitState(node, unit, ids.n1, { message }),
    events.put(
      {
        v: 1,
        atMs: 1,
        kind: 'unit.crash-loop',
        severity: 'info',
        message,
        code: '',
        machine: '',
        unit,
      },
      '9999999999999-x',
    ),
    ...[
      'unit.destroyed',
      'unit.rolled-back',
      'unit.rollback-failed',
      'project.rolled-back',
      'project.update-warning',
    ].map((kind) =>
      events.put(eventRecord(1, { kind, severity: 'warning', message }), `9999999999999-${kind}`),
    ),
  )
  const client = await clientWith(node, 'monitor')
  const readable: string[] = []
  for (const { route, path } of routesOf(node)) {
    const { method, access } = route
    const response = await client(method, path.replace(/:\w+/, unit))
    t.equal(response.status === 403, access !== 'monitor', `${method} ${path}`)
    if (access !== 'monitor') continue
    readable.push(path)
    t.notMatch(response.text, secret, path)
    if (path.startsWith('/v1/events')) t.match(response.text, 'web.service fails repeatedly', path)
  }
  t.same(readable.toSorted(), monitorPaths)
})

t.test('a token gets only permissions that its scope can have', async (t) => {
  const { ask } = await makeNode()
  // In the API, `role` is the scope.
  const create = (body: object): Promise<TestResponse> => ask('POST', '/v1/tokens', body)
  for (const body of [
    { role: 'read', privileged: true },
    { role: 'admin', units: ['web-*'] },
    { role: 'machine', machines: { disk: ['ssd'] } },
    { role: 'deploy', units: ['web-[ab]'] },
    { role: 'deploy', units: [] },
  ]) {
    t.equal(codeOf(await create(body)), 'JGD_BAD_REQUEST', JSON.stringify(body))
  }
  const permissions = { privileged: true, units: ['web'], machines: { disk: ['ssd'] } }
  const { value } = await create({ role: 'deploy', ...permissions })
  const { tokens } = (await ask('GET', '/v1/tokens')).value
  t.match(
    tokens.find(({ id }: { id: string }) => id === value.id),
    { ...permissions, units: ['web.service'] },
  )
})

t.test('a limited token uses only secrets that were allowed for its units', async (t) => {
  const node = await withMachines()
  const team = await clientWith(node, 'deploy', { units: ['web-*'] })
  const file = unitFile('--secret db busybox true')
  const submit = () => team('PUT', '/v1/units/web-1.service', { file })
  t.equal(codeOf(await submit()), 'JGD_FORBIDDEN', 'another team may create the secret later')
  await node.ask('PUT', '/v1/secrets/db', { value: 'hunter2' })
  t.equal(codeOf(await submit()), 'JGD_FORBIDDEN', 'the secret may belong to another team')
  await node.ask('PUT', '/v1/secrets/db', { allowed: ['web-1'] })
  t.equal((await submit()).status, 201)
  for (const [method, path] of [
    ['GET', '/v1/secrets'],
    ['PUT', '/v1/secrets/db'],
    ['DELETE', '/v1/secrets/db'],
  ] as const) {
    t.equal(codeOf(await team(method, path, {})), 'JGD_FORBIDDEN', method)
  }
})

t.test(
  'a token limited only to machines cannot get a secret by choosing an allowed unit name',
  async (t) => {
    const node = await withMachines()
    await node.ask('PUT', '/v1/secrets/db', { value: 'hunter2', allowed: ['web-*'] })
    const machines = { disk: ['ssd'] }
    const file = `${unitFile('--secret db busybox true')}[X-Fleet]\nMachineMetadata=disk=ssd\n`
    const otherTeam = await clientWith(node, 'deploy', { machines })
    t.match((await otherTeam('PUT', '/v1/units/web-1.service', { file })).value.error, {
      code: 'JGD_FORBIDDEN',
      hint: /--units/,
    })
    const team = await clientWith(node, 'deploy', { machines, units: ['web-*'] })
    t.equal((await team('PUT', '/v1/units/web-2.service', { file })).status, 201)
    await node.ask('PUT', '/v1/secrets/db', { allowed: ['*'] })
    t.equal((await otherTeam('PUT', '/v1/units/web-3.service', { file })).status, 201)
  },
)
