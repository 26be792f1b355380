/**
 * The permission and argument checks of `GET /v1/logs`. `test/node/logs/logs.sim.test.ts` reads logs in simulated
 * clusters.
 */
import t from 'tap'
import { crashes } from '../../../../src/core/records/keyspace.ts'
import type { LogRecord } from '../../../../src/node/api/units/logs.ts'
import { createToken } from '../../../../src/node/enrol/tokens.ts'
import { callApi } from '../../../support/call-api.ts'
import { fixedLogs, linesOf } from '../../../support/fixed-logs.ts'
import {
  type AskOptions,
  ids,
  machine,
  makeNode,
  type Node,
  placement,
  unitFile,
} from '../fixture.ts'

/** `web-1` runs on n1, which has an SSD, and ran on n2 before. `web-2` and `db` run on n2. */
async function startNode(): Promise<Node> {
  const earlier = { machine: ids.n2, unit: 'web-1.service', run: 'c', lastUs: 1 }
  const node = await makeNode({
    logs: {
      ...fixedLogs({ past: (unit, id) => linesOf([`${unit} on n${id[0]}`]) }),
      holders: () => [ids.n1],
      listCopies: async () => [earlier],
    },
  })
  node.store.put(machine(ids.n1, 'n1', { metadata: { disk: 'ssd' } }), machine(ids.n2, 'n2'))
  const rules = { 'web-1': '[X-Fleet]\nMachineMetadata=disk=ssd\n', 'web-2': '', db: '' }
  for (const [name, lines] of Object.entries(rules)) {
    await node.ask('PUT', `/v1/units/${name}.service`, {
      file: unitFile('busybox true', lines),
      desired: 'launched',
    })
    node.store.put(placement(`${name}.service`, name === 'web-1' ? ids.n1 : ids.n2))
  }
  return node
}

async function clientWith({ context, init }: Node, permissions: object): Promise<AskOptions> {
  const request = {
    scope: 'read',
    roleCeiling: 'worker',
    uses: 1,
    lifetimeMs: 60_000,
    ...permissions,
  } as const
  return {
    listener: 'tls',
    bearer: (await createToken(context, init.files.caCertificatePem, request)).text,
  }
}

/** Returns the sorted log lines, or the error code. */
async function read(node: Node, query: string, client?: AskOptions): Promise<unknown> {
  const { status, text, value } = await node.ask('GET', `/v1/logs?${query}`, undefined, client)
  if (status !== 200) return value.error.code
  const records = text
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line) as LogRecord)
  return records.flatMap((record) => (record.kind === 'line' ? record.text : [])).toSorted()
}

t.test('a limited token reads only its units, and only from its machines', async (t) => {
  const node = await startNode()
  const web = ['web-1.service on n1', 'web-1.service on n2', 'web-2.service on n2']
  t.same(await read(node, 'unit=*'), ['db.service on n2', ...web])

  const byName = await clientWith(node, { units: ['web-*'] })
  t.same(await read(node, 'unit=*', byName), web)
  t.equal(await read(node, 'unit=db.service', byName), 'JGD_FORBIDDEN')
  t.equal(await read(node, 'unit=d*', byName), 'JGD_UNIT_UNKNOWN')

  const byMachine = await clientWith(node, { machines: { disk: ['ssd'] } })
  t.same(await read(node, 'unit=*', byMachine), ['web-1.service on n1'])
  t.equal(await read(node, 'unit=db.service', byMachine), 'JGD_UNIT_UNKNOWN')
  t.equal(await read(node, 'unit=web-1.service&machine=n2', byMachine), 'JGD_NOT_FOUND')
  t.equal(await read(node, 'unit=*', await clientWith(node, { scope: 'monitor' })), 'JGD_FORBIDDEN')
})

t.test(
  'logs --follow with a pattern skips new units outside the limits of the token',
  async (t) => {
    const node = await startNode()
    const followed: string[] = []
    const isFollowed = Promise.withResolvers<void>()
    const silent = fixedLogs()
    node.context.logs.follow = (id, request, signal) => {
      followed.push(request.unit)
      if (request.unit === 'web-3.service') isFollowed.resolve()
      return silent.follow(id, request, signal)
    }
    const stop = new AbortController()
    t.teardown(() => stop.abort())
    const client = {
      ...(await clientWith(node, { units: ['web-*'] })),
      disconnectSignal: stop.signal,
    }
    const { chunks } = await callApi(node.api, {
      method: 'GET',
      url: '/v1/logs?unit=*&follow',
      client,
    })
    void (async () => {
      for await (const _ of chunks ?? []);
    })()
    for (const name of ['cache.service', 'web-3.service']) {
      await node.ask('PUT', `/v1/units/${name}`, { file: unitFile(), desired: 'launched' })
      node.store.put(placement(name, ids.n1))
    }
    await isFollowed.promise
    t.same(
      followed.filter((unit) => !unit.startsWith('web-')),
      [],
    )
  },
)

t.test('a unit without a machine shows its last failed run', async (t) => {
  const node = await startNode()
  const unit = 'crash.service'
  await node.ask('PUT', `/v1/units/${unit}`, { file: unitFile(), desired: 'launched' })
  const { text } = await node.ask('GET', `/v1/logs?unit=${unit}`)
  t.match(text, /"code":"waiting","message":"crash.service is on no machine now; see .*jangada why/)
  const failures = [ids.n1, ids.n2].map((id, atMs) => ({ machine: id, atMs }))
  const crash = { v: 1, unit, hash: '', failures, untilMs: 9, startLimitHit: false } as const
  node.store.put(crashes.put({ ...crash, message: 'exit code 3' }, unit))
  t.same(await read(node, `unit=${unit}`), [`${unit} on n2`])
  t.same(await read(node, `unit=${unit}&machine=n1`), [`${unit} on n1`])
})

t.test('bad requests are refused before the response begins', async (t) => {
  const node = await startNode()
  const bad = [
    '',
    'unit=[',
    'unit=*&tail=-1',
    'unit=*&grep=(',
    'unit=*&follow&until=5',
    'unit=*&follow&previous',
  ]
  for (const query of bad) t.equal(await read(node, query), 'JGD_BAD_REQUEST', query)
  t.equal(await read(node, 'unit=db.service&unit=a/b'), 'JGD_UNIT_UNKNOWN')
  for (let at = 0; at < 1000; at += 1) node.store.put(placement(`web-x${at}.service`, ids.n2))
  t.equal(await read(node, 'unit=web-*'), 'JGD_TOO_LARGE')
  t.same(await read(node, 'unit=web-*&machine=n1'), ['web-1.service on n1'])
})
