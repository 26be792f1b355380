/**
 * These tests send the same requests as fleet's own clients. Responses are compared byte for byte wherever those
 * clients depend on the exact bytes.
 */
import { createHash } from 'node:crypto'
import t from 'tap'
import { utf8 } from '../../../../src/base/encoding/bytes.ts'
import type { Run } from '../../../../src/base/units/run.ts'
import { units } from '../../../../src/core/records/keyspace.ts'
import { register } from '../../../../src/node/agent/status/register.ts'
import { runs } from '../../../support/unit-state.ts'
import {
  type AskOptions,
  clock,
  entropy,
  ids,
  machine,
  makeNode,
  type Node,
  placement,
  putUnitState,
} from '../fixture.ts'

const asJson = { headers: { 'content-type': 'application/json' } }
const option = (section: string, name: string, value: string) => ({ section, name, value })
const execStart = option('Service', 'ExecStart', '/usr/bin/docker run busybox sleep 60')
const unknownId = '9'.repeat(32)

interface TestResponse {
  readonly status: number
  readonly text: string
  readonly type: string | undefined
}

/** Calls `/fleet/v1` of one node, as fleetctl does. */
function callFleet(node: Node) {
  return async (
    method: string,
    path: string,
    body?: unknown,
    askOptions: AskOptions = asJson,
  ): Promise<TestResponse> => {
    const { status, text, headers } = await node.ask(method, `/fleet/v1${path}`, body, askOptions)
    return { status, text, type: headers['content-type'] as string | undefined }
  }
}

const refusalWith = (code: number, message: string): TestResponse => ({
  status: code,
  text: JSON.stringify({ error: { code, message } }),
  type: 'application/json',
})
const emptyResponse = (status: number): TestResponse => ({ status, text: '', type: undefined })

t.test('a unit is created, changed, replaced and destroyed', async (t) => {
  const node = await makeNode()
  const fleet = callFleet(node)
  node.store.put(machine(ids.n2, 'n2'))
  t.same(await fleet('GET', '/units'), { status: 200, text: '{}', type: 'application/json' })

  const body = { desiredState: 'launched', options: [execStart] }
  t.same(await fleet('PUT', '/units/web.service', body), emptyResponse(201))
  t.same(await fleet('PUT', '/units/web.service', { desiredState: 'loaded' }), emptyResponse(204))
  t.same(
    await fleet('PUT', '/units/web.service', { ...body, name: 'web.service' }),
    emptyResponse(204),
  )

  const options = [execStart, option('X-Fleet', 'Conflicts', 'web*'), option('Unit', 'After', '')]
  t.same(
    await fleet('PUT', '/units/web.service', { options }),
    emptyResponse(201),
    'different content replaces the unit',
  )
  t.equal(
    (await fleet('GET', '/units/web.service')).text,
    '{"currentState":"inactive","desiredState":"inactive","name":"web.service","options":[' +
      '{"name":"ExecStart","section":"Service","value":"/usr/bin/docker run busybox sleep 60"},' +
      '{"name":"Conflicts","section":"X-Fleet","value":"web*"},{"name":"After","section":"Unit"}]}',
    'the response omits empty values, as in fleet',
  )

  t.same(await fleet('DELETE', '/units/web.service'), emptyResponse(204))
  const notFound = refusalWith(404, 'unit does not exist')
  t.same(await fleet('DELETE', '/units/web.service'), notFound)
  t.same(await fleet('GET', '/units/web.service'), notFound)
  t.same(await fleet('GET', '/units/none'), notFound)
  t.same(await fleet('DELETE', '/units/none'), notFound)
})

t.test('both APIs hash a fleet-format unit file without changing it', async (t) => {
  const file =
    '[Unit]\nDescription=Browsers\n\n' +
    '[Service]\nExecStart=/usr/bin/docker run \\\n  --shm-size 1g \\\n  busybox\n'
  const options = [
    option('Unit', 'Description', 'Browsers'),
    option('Service', 'ExecStart', '/usr/bin/docker run \\\n  --shm-size 1g \\\n  busybox'),
  ]
  const sha1 = createHash('sha1').update(file).digest('hex')
  for (const api of ['fleet', 'jangada']) {
    const node = await makeNode()
    const response =
      api === 'fleet'
        ? await callFleet(node)('PUT', '/units/web.service', { options })
        : await node.ask('PUT', '/v1/units/web.service', { file })
    t.equal(response.status, 201)
    t.match((await node.ask('GET', '/v1/units/web.service')).value, { hash: sha1, file })
    t.match(JSON.parse((await callFleet(node)('GET', '/units/web.service')).text), { options })
    // The status is 204, not 201, because these options match the unit's current content.
    const secondResponse = await callFleet(node)('PUT', '/units/web.service', {
      options,
      desiredState: 'loaded',
    })
    t.same(secondResponse, emptyResponse(204))
  }
})

/** Each name, with the reason for its refusal. */
const invalidNames = [
  ['web', 'unit name must contain "."'],
  ['web.', 'unit name cannot end in "."'],
  ['web.pod', 'invalid unit type: "pod"'],
  ['a@b.mount', 'invalid unit type for template: "mount"'],
  ['w%20b.service', "invalid character ' ' in unit name"],
  ['@b.service', 'unit name cannot start in "@"'],
  [`${'w'.repeat(250)}.service`, 'unit name exceeds maximum length (256)'],
  [
    'web.slice',
    'a unit name must end in one of .service, .timer, .socket, .path, .mount, .automount',
  ],
] as const

t.test('invalid requests get the same status and message as in fleet', async (t) => {
  const fleet = callFleet(await makeNode())
  const put = (name: string, body: unknown): Promise<TestResponse> =>
    fleet('PUT', `/units/${name}`, body)
  await put('here.service', { options: [execStart] })

  const noOptions = refusalWith(409, 'unit does not exist and options field empty')
  t.same(await put('web.service', { desiredState: 'launched' }), noOptions)
  const noState = refusalWith(409, 'must provide DesiredState to update existing unit')
  t.same(await put('here.service', {}), noState)
  t.same(await put('here.service', { options: [execStart] }), noState)
  t.same(
    await put('web.service', { name: 'x.service', options: [execStart] }),
    refusalWith(
      400,
      'name in URL "web.service" differs from unit name in request body "x.service"',
    ),
  )
  t.same(
    await put('a@.service', { options: [execStart], desiredState: 'launched' }),
    refusalWith(400, 'cannot activate template "a@.service"'),
  )
  t.match(await put('web.service', { options: 'many' }), {
    status: 400,
    text: /unable to decode body: /,
  })
  t.match(await put('web.service', { options: [execStart], desiredState: 'up' }), {
    status: 400,
    text: /invalid value \\"up\\" for JobState/,
  })
  for (const [name, reason] of invalidNames) {
    t.same(await put(name, { options: [execStart] }), refusalWith(400, reason), name)
  }
  const rules = [
    execStart,
    option('X-Fleet', 'Global', 'true'),
    option('X-Fleet', 'MachineOf', 'a.service'),
  ]
  t.match(await put('web.service', { options: rules }), {
    status: 400,
    text: /Global cannot be used with Peers/,
  })
  const withLineBreak = [option('Unit', 'Description', 'x\nExecStartPre=/bin/sh'), execStart]
  t.match(await put('web.service', { options: withLineBreak }), { status: 400 })
  t.match(await put('web.service', { options: [option('a]\n[b', 'c', 'd')] }), { status: 400 })
  t.same(
    await fleet('PUT', '/units/web.service', { options: [execStart] }, { headers: {} }),
    refusalWith(415, 'expected 1 Content-Type, got 0'),
  )
  const plain = { headers: { 'content-type': 'text/plain; charset=utf-8' } }
  t.same(
    await fleet('PUT', '/units/web.service', { options: [execStart] }, plain),
    refusalWith(415, 'only acceptable Content-Type is application/json'),
  )
  t.equal(
    JSON.parse((await fleet('GET', '/units')).text).units.length,
    1,
    'no refused request had an effect',
  )
})

t.test('paths and methods that fleet does not have are refused', async (t) => {
  const node = await makeNode()
  const fleet = callFleet(node)
  const refusalOfMethod = (methods: string) =>
    refusalWith(405, `only ${methods} supported against this resource`)
  t.same(await fleet('POST', '/units'), refusalOfMethod('GET'))
  t.same(await fleet('POST', '/units/web.service'), refusalOfMethod('GET, PUT and DELETE'))
  t.same(await fleet('PUT', '/state'), refusalOfMethod('GET'))
  t.same(await fleet('PUT', '/machines'), refusalOfMethod('GET and PATCH'))
  t.same(await fleet('PUT', '/state/web.service'), refusalOfMethod('GET'))
  t.same(
    await fleet('POST', '/discovery'),
    refusalWith(400, 'only HTTP GET supported against this resource'),
  )
  for (const path of ['/units/', '/units/a/b', '/machines/x', '/none', '/toString', '/']) {
    t.same(await fleet('GET', path), refusalWith(404, ''), path)
  }
  t.same(await fleet('GET', ''), refusalWith(405, ''))
  const outside = await node.ask('GET', '/fleet/v1/units', undefined, { listener: 'plain' })
  t.match(outside, { status: 404, value: { error: { code: 'JGD_NOT_FOUND' } } })
  const unknown = await fleet('GET', '/units', undefined, { listener: 'tls' })
  t.match(unknown, {
    status: 401,
    text: /^{"error":{"code":401,"message":"this request needs a token;/,
  })
})

t.test('currentState follows a unit from submitted to launched and back', async (t) => {
  const node = await makeNode()
  const fleet = callFleet(node)
  node.store.put(machine(ids.n2, 'n2'))
  await fleet('PUT', '/units/web.service', { options: [execStart], desiredState: 'launched' })
  const readState = async (): Promise<unknown> => {
    const unit = JSON.parse((await fleet('GET', '/units/web.service')).text)
    const { units: all } = JSON.parse((await fleet('GET', '/units')).text)
    t.same(all, [unit], 'the list agrees')
    return [unit.currentState, unit.machineID]
  }
  t.same(await readState(), ['inactive', undefined])
  node.store.put(placement('web.service', ids.n2))
  t.same(await readState(), ['inactive', ids.n2], 'placed, but its machine has not reported it yet')
  const putState = (run: Run, containerId: string) =>
    node.store.put(putUnitState(node, 'web.service', ids.n2, { run, containerId }))
  putState(runs.none, '')
  t.same(await readState(), ['loaded', ids.n2])
  putState(runs.pulling, '')
  t.same(await readState(), ['launched', ids.n2])
  putState(runs.failed, 'c')
  t.same(await readState(), ['launched', ids.n2], 'fleetctl start does not wait for a failed unit')
  putState(runs.completed, 'c')
  t.same(await readState(), ['launched', ids.n2], 'a completed unit is still launched')
  node.store.put(placement('web.service', ids.n2, { desired: 'loaded' }))
  t.same(await readState(), ['loaded', ids.n2])
  putState(runs.running, 'c')
  t.same(await readState(), ['launched', ids.n2], 'it stays launched until it has stopped')
  node.store.put(machine(ids.n2, 'n2', { status: 'lost' }))
  t.same(await readState(), ['inactive', ids.n2])
})

t.test('a global unit has no machine in the fleet API', async (t) => {
  const node = await makeNode()
  const fleet = callFleet(node)
  const global = [execStart, option('X-Fleet', 'Global', 'true')]
  await fleet('PUT', '/units/all.service', { options: global, desiredState: 'launched' })
  node.store.put(machine(ids.n2, 'n2'), placement('all.service', ids.n2))
  const unit = JSON.parse((await fleet('GET', '/units/all.service')).text)
  t.notOk('currentState' in unit || 'machineID' in unit)
  const { units: all } = JSON.parse((await fleet('GET', '/units')).text)
  t.match(all, [{ currentState: 'inactive' }], 'the list says inactive, as in fleet')
  t.notOk('machineID' in all[0])
})

t.test('unit states use systemd terms, and are ordered by unit and machine', async (t) => {
  const node = await makeNode()
  const fleet = callFleet(node)
  node.store.put(machine(ids.n2, 'n2'), machine(ids.n3, 'n3'))
  for (const name of ['b.service', 'a.service']) {
    await fleet('PUT', `/units/${name}`, { options: [execStart], desiredState: 'launched' })
    for (const id of [ids.n3, ids.n2]) node.store.put(putUnitState(node, name, id))
  }
  node.store.put(putUnitState(node, 'destroyed.service', ids.n2))
  const listed = async (query: string): Promise<unknown> => {
    const { states = [] } = JSON.parse((await fleet('GET', `/state${query}`)).text)
    return states.map((row: { name: string; machineID: string }) => `${row.name}/${row.machineID}`)
  }
  const a = 'a.service'
  const b = 'b.service'
  t.same(await listed(''), [`${a}/${ids.n2}`, `${a}/${ids.n3}`, `${b}/${ids.n2}`, `${b}/${ids.n3}`])
  t.same(await listed(`?machineID=${ids.n2}`), [`${a}/${ids.n2}`, `${b}/${ids.n2}`])
  t.same(await listed('?unitName=b.service&machineID='), [`${b}/${ids.n2}`, `${b}/${ids.n3}`])
  t.equal(
    (await fleet('GET', '/state/a.service')).text,
    `{"hash":"h","machineID":"${ids.n2}","name":"a.service","systemdActiveState":"active",` +
      '"systemdLoadState":"loaded","systemdSubState":"running"}',
  )
  t.same(await fleet('GET', '/state/none.service'), refusalWith(404, 'unit state does not exist'))
  node.store.put(machine(ids.n2, 'n2', { status: 'lost' }))
  t.same(
    await listed(''),
    [`${a}/${ids.n3}`, `${b}/${ids.n3}`],
    'a lost machine has no unit states',
  )
})

t.test('lists have 100 entries per page, and a token points to the next page', async (t) => {
  const node = await makeNode()
  const fleet = callFleet(node)
  const record = (name: string) =>
    units.put(
      {
        v: 1,
        name,
        file: '[Service]\nExecStart=/usr/bin/docker run busybox\n',
        hash: 'h',
        desired: 'inactive',
        submittedMs: 1,
      },
      name,
    )
  for (let at = 0; at < 200; at += 1) node.store.put(record(`u${1000 + at}.service`))
  const readPage = async (token?: string) => {
    const query = token === undefined ? '' : `?nextPageToken=${encodeURIComponent(token)}`
    return JSON.parse((await fleet('GET', `/units${query}`)).text)
  }
  const first = await readPage()
  t.equal(first.units.length, 100)
  // Limit 100 and page 2, as Go's encoding/binary and base64.URLEncoding write them.
  t.equal(first.nextPageToken, 'ZAACAA==')
  const second = await readPage(first.nextPageToken)
  t.match(second.units[0], { name: 'u1100.service' })
  t.same(await readPage(second.nextPageToken), {}, 'a full last page is followed by an empty page')
  const ask = (query: string) => fleet('GET', `/units?${query}`)
  t.same(await ask('nextPageToken=ZQACAA=='), refusalWith(400, 'token limit must be 100'))
  t.same(
    await ask('nextPageToken=ZAAAAA=='),
    refusalWith(400, 'token page must be greater than zero'),
  )
  for (const [bad, message] of [
    ['x', 'illegal base64 data at input byte 0'],
    ['ZAA=', 'unexpected EOF'],
    ['', 'EOF'],
    ['!!!!', 'illegal base64 data at input byte 0'],
  ] as const) {
    t.same(await ask(`nextPageToken=${bad}`), refusalWith(400, message), bad)
  }
  t.same(
    await ask('nextPageToken=ZAACAA==&nextPageToken=ZAACAA=='),
    refusalWith(400, 'too many values for page token'),
  )
})

/** One operation of a JSON patch of a machine's labels. */
const op = (name: string, id: string, key: string, value?: unknown) => ({
  op: name,
  path: `/${id}/metadata/${key}`,
  ...(value === undefined ? {} : { value }),
})

t.test('machines are listed, and their labels are patched', async (t) => {
  const node = await makeNode()
  const fleet = callFleet(node)
  node.store.put(
    machine(ids.n3, 'n3'),
    machine(ids.n2, 'n2', { metadata: { disk: 'hdd', zone: 'a' } }),
  )
  const list = async (): Promise<string> => (await fleet('GET', '/machines')).text
  t.equal(
    await list(),
    `{"machines":[{"id":"${ids.n2}","metadata":{"disk":"hdd","zone":"a"},"primaryIP":"10.77.0.2"},` +
      `{"id":"${ids.n3}","primaryIP":"10.77.0.3"}]}`,
  )
  const patch = (...ops: readonly unknown[]) => fleet('PATCH', '/machines', ops)
  t.same(
    await patch(
      op('replace', ids.n2, 'disk', 'ssd'),
      op('remove', ids.n2, 'zone'),
      op('add', ids.n3, 'rack', { value: '7' }),
      op('add', ids.n3, 'rack', '8'),
    ),
    emptyResponse(204),
  )
  const [n2, n3] = JSON.parse(await list()).machines
  t.same(
    [n2.metadata, n3.metadata],
    [{ disk: 'ssd' }, { rack: '8' }],
    'operations are applied in order, so the last value wins',
  )

  const badOp = refusalWith(400, 'invalid op: expect add, remove, or replace')
  t.same(await patch(op('add', ids.n3, 'x', '1'), op('noop', ids.n3, 'y', '1')), badOp)
  const badPath = refusalWith(400, 'machine metadata path invalid')
  t.same(await patch({ op: 'add', path: `/${ids.n3}/foo`, value: 'x' }), badPath)
  t.same(await patch(op('add', 'no-id', 'foo', 'x')), badPath)
  const noValue = refusalWith(400, 'invalid value: add and replace require a value')
  t.same(await patch(op('replace', ids.n3, 'x')), noValue)
  t.same(await patch(op('replace', ids.n3, 'x', '')), noValue)
  t.match(await fleet('PATCH', '/machines', { op: 'add' }), { status: 400 })
  t.same(
    JSON.parse(await list()).machines[1].metadata,
    { rack: '8' },
    'no refused patch had an effect',
  )

  // `curl -d` sends the form content type by default.
  async function* upload(): AsyncGenerator<Uint8Array> {
    yield utf8(JSON.stringify([op('add', ids.n3, 'shelf', 'hëll')]))
  }
  const form = {
    headers: { 'content-type': 'application/x-www-form-urlencoded' },
    upload: upload(),
  }
  t.same(await fleet('PATCH', '/machines', undefined, form), emptyResponse(204))
  t.same(JSON.parse(await list()).machines[1].metadata, { rack: '8', shelf: 'hëll' })
})

t.test('labels set for an unknown machine are applied when it joins', async (t) => {
  const node = await makeNode()
  const fleet = callFleet(node)
  const path = `/${unknownId}/metadata`
  const ops = [
    { op: 'add', path: `${path}/zone`, value: 'b' },
    { op: 'remove', path: `${path}/disk` },
  ]
  t.same(await fleet('PATCH', '/machines', ops), emptyResponse(204))
  const context = { machineId: unknownId as typeof ids.n1, store: node.store, clock, entropy }
  const facts = {
    name: 'late',
    address: '10.77.0.9',
    keyHash: 'b'.repeat(64),
    metadata: { disk: 'ssd', rack: '1' },
    bootId: 'boot',
    cpus: 1,
    memoryBytes: 1,
    durable: false,
    version: '0.1.0',
    featureLevel: 1,
    architecture: 'amd64' as const,
    liveRestore: true,
  }
  t.equal(await register(context, () => facts), 'written')
  const { machines } = JSON.parse((await fleet('GET', '/machines')).text)
  t.match(machines, [{ id: unknownId, metadata: { rack: '1', zone: 'b' } }])
  t.notOk('disk' in machines[0].metadata)
  t.equal(await register(context, () => ({ ...facts, bootId: 'again' })), 'written')
  const secondResponse = JSON.parse((await fleet('GET', '/machines')).text)
  t.match(
    secondResponse.machines,
    [{ metadata: { rack: '1', zone: 'b' } }],
    'the labels survive a reboot',
  )
})

t.test('the discovery document names every method and entity of the API', async (t) => {
  const { text } = await callFleet(await makeNode())('GET', '/discovery')
  const { resources, schemas, servicePath } = JSON.parse(text)
  t.equal(servicePath, 'fleet/v1/')
  const methods = Object.values(resources).flatMap((resource) =>
    Object.values((resource as { methods: Record<string, { id: string; path: string }> }).methods),
  )
  t.same(
    methods.map(({ id, path }) => `${id} ${path}`),
    [
      'fleet.Machine.List machines',
      'fleet.Unit.List units',
      'fleet.Unit.Get units/{unitName}',
      'fleet.Unit.Delete units/{unitName}',
      'fleet.Unit.Set units/{unitName}',
      'fleet.UnitState.Get state/{unitName}',
      'fleet.UnitState.List state',
    ],
  )
  t.same(Object.keys(schemas), [
    'Machine',
    'MachinePage',
    'UnitOption',
    'Unit',
    'UnitPage',
    'UnitState',
    'UnitStatePage',
  ])
})

t.test('new options are refused if they would interrupt a healthy start-first unit', async (t) => {
  const node = await makeNode()
  const fleet = callFleet(node)
  const putOn = (id: string) =>
    fleet('PUT', '/units/web.service', {
      desiredState: 'launched',
      options: [
        execStart,
        option('X-Fleet', 'UpdateOrder', 'start-first'),
        option('X-Fleet', 'Group', 'shop'),
        option('X-Fleet', 'MachineID', id),
      ],
    })
  node.store.put(machine(ids.n1, 'n1'), machine(ids.n2, 'n2'))
  await putOn(ids.n1)
  node.store.put(placement('web.service', ids.n1))
  node.store.put(putUnitState(node, 'web.service', ids.n1))
  t.match(await putOn(ids.n2), {
    status: 409,
    text: /web\.service has start-first.*jangada stop web\.service/,
  })
  await fleet('PUT', '/units/web.service', { desiredState: 'loaded' })
  t.same(await putOn(ids.n2), emptyResponse(201))
})
