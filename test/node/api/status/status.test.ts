import t from 'tap'
import { memberId, term } from '../../../../src/base/ids.ts'
import { fromUtf8, utf8 } from '../../../../src/base/encoding/bytes.ts'
import { applyBootStep } from '../../../../src/core/netboot/boots/boot.ts'
import { parseMac } from '../../../../src/core/netboot/hardware.ts'
import * as keyspace from '../../../../src/core/records/keyspace.ts'
import { eventRecord } from '../../../../src/core/records/schemas/event.ts'
import { approve, pendingRecord } from '../../../../src/core/trust/admission.ts'
import type { StatusReport } from '../../../../src/node/api/status/response-schemas.ts'
import { createApi } from '../../../../src/node/api/api.ts'
import { pagePaths } from '../../../../src/node/api/dashboard/views.ts'
import { bootsCall, type BootsOfNode } from '../../../../src/node/boot/boots-call.ts'
import { loadRenderer } from '../../../../src/platform/dashboard.ts'
import { callApi } from '../../../support/call-api.ts'
import { createTokenText } from '../dashboard/sample-cluster.ts'
import {
  answering,
  type AskOptions,
  ids,
  machine,
  makeNode,
  type Node,
  type NodeChanges,
  placement,
  putUnitState,
  unitFile,
} from '../fixture.ts'

const plain: AskOptions = { listener: 'plain' }
const browser: AskOptions = { ...plain, headers: { accept: 'text/html,*/*;q=0.8' } }

const diskPressure = {
  type: 'DiskPressure',
  status: true,
  reason: 'DiskFull',
  message: 'the disk at /var/lib/docker',
  sinceMs: 5,
} as const

/** The service has no record, as with instances that were submitted without their template. So the status is current. */
const blockedStatus = (reason: string) =>
  keyspace.serviceStatuses.put(
    {
      v: 1,
      service: 'b@.service',
      observed: 0,
      applied: 0,
      phase: 'blocked',
      stable: 'r',
      counts: { wanted: 1, updated: 1, ready: 0 },
      waitsFor: { unit: 'b@1.service', hash: 'h', kind: 'failure', reason },
      lastRestart: { unit: 'b@1.service', atMs: 1 },
    },
    'b@.service',
  )

async function populatedNode(changes: NodeChanges = {}): Promise<Node> {
  const node = await makeNode(changes)
  node.store.put(
    machine(ids.n1, 'n1', { conditions: [diskPressure] }),
    machine(ids.n2, 'n2', { status: 'lost', metadata: { disk: 'ssd' } }),
    keyspace.members.put(
      {
        v: 1,
        memberId: 1,
        machineId: ids.n1,
        address: '10.77.0.1:7382',
        incarnation: 'i',
        addedMs: 1,
      },
      '1',
    ),
    keyspace.members.put(
      {
        v: 1,
        memberId: 2,
        machineId: ids.n2,
        address: '10.77.0.2:7382',
        incarnation: 'j',
        addedMs: 1,
      },
      '2',
    ),
  )
  await node.ask('PUT', '/v1/units/a.service', { file: unitFile(), desired: 'launched' })
  node.store.put(placement('a.service', ids.n1))
  node.store.put(putUnitState(node, 'a.service', ids.n1))
  return node
}

t.test('the status is built from one revision, and is the same on every node', async (t) => {
  const node = await populatedNode()
  const { value } = await node.ask('GET', '/status', undefined, plain)
  t.match(value, {
    cluster: node.init.clusterId,
    node: { machineId: ids.n1, name: 'n1', role: 'leader' },
    leader: { memberId: 1, machineId: ids.n1, name: 'n1' },
    term: 1,
    revision: node.store.store.revision,
    stale: false,
    members: [
      { id: 1, name: 'n1', role: 'voter', isLeader: true },
      { id: 2, name: 'n2', role: 'learner', isLeader: false },
    ],
    machines: [
      {
        name: 'n1',
        address: '10.77.0.1',
        status: 'ready',
        units: 1,
        conditions: [{ type: 'DiskPressure', status: true, reason: 'DiskFull', sinceMs: 5 }],
      },
      { name: 'n2', status: 'lost', metadata: { disk: 'ssd' }, units: 0 },
    ],
    units: [{ name: 'a.service', machineName: 'n1', active: 'active', sub: 'running' }],
    boots: [],
  })
  t.equal(value.events.at(-1).kind, 'unit.submitted')
  const follower = { ...node.store.leadership, role: 'follower', memberId: memberId(2) } as const
  const other = createApi({
    ...node.context,
    machineId: ids.n2,
    machineName: 'n2',
    store: Object.assign(Object.create(node.store), {
      view: async () => ({ ...(await node.store.view()), ...follower }),
    }),
  })
  const call = { method: 'GET', url: '/status', client: { listener: 'plain' } } as const
  const text = fromUtf8((await callApi(other, call)).value as Uint8Array)
  const report = JSON.parse(text) as StatusReport
  t.same({ ...report, node: value.node }, value)
  t.match(report?.node, { name: 'n2', role: 'follower' })
})

t.test('a node without a quorum responds, and says how stale its data is', async (t) => {
  const node = await populatedNode()
  await node.ask('GET', '/status', undefined, plain)
  node.store.leadership = {
    ...node.store.leadership,
    role: 'follower',
    leader: undefined,
    term: term(4),
    hasQuorum: false,
    staleForMs: 61_200,
  }
  const { status, value } = await node.ask('GET', '/status', undefined, plain)
  t.match({ status, value }, { status: 200, value: { leader: null, stale: { forMs: 61_200 } } })
  t.match((await node.ask('GET', '/v1/units')).value.stale, { forMs: 61_200 })
  const health = await node.ask('GET', '/health', undefined, plain)
  t.match(health, { status: 503, value: { ok: false, role: 'follower', leader: null } })

  t.comment('a worker that cannot reach any member shows its last status')
  node.store.isReachable = false
  const lastStatus = await node.ask('GET', '/status', undefined, plain)
  t.match(lastStatus, { status: 200, value: { machines: [{ name: 'n1' }, { name: 'n2' }] } })
  t.ok(lastStatus.value.stale.forMs >= 61_200)
  t.match(await node.ask('GET', '/health', undefined, plain), { status: 503 })
})

t.test('the status setting decides how much is public', async (t) => {
  const node = await populatedNode()
  const set = (status: 'counts' | 'off'): void => {
    const found = node.store.store.range({ key: keyspace.clusterSettings.key('cluster') })
    const item = found.kind === 'range' ? found.result.items[0] : undefined
    const settings = item && keyspace.clusterSettings.read(item)
    if (settings === undefined) throw new Error('a cluster has settings')
    node.store.put(keyspace.clusterSettings.put({ ...settings.value, status }, 'cluster'))
  }
  set('counts')
  const counts = await node.ask('GET', '/status', undefined, plain)
  t.match(counts.value.counts, { machines: { ready: 1, lost: 1 }, units: { active: 1 } })
  t.notMatch(counts.text, 'a.service')
  set('off')
  const refusal = await node.ask('GET', '/status', undefined, plain)
  t.match(refusal, { status: 403, value: { error: { code: 'JGD_FORBIDDEN' } } })
  t.match(await node.ask('GET', '/v1/status'), { status: 200, value: { units: [{}] } })
  t.match(await node.ask('GET', '/health', undefined, plain), { status: 200 })
})

t.test('the output of a failed unit is shown only to clients that may read logs', async (t) => {
  const node = await populatedNode()
  const message = 'a.service fails repeatedly on n1 (exit code 1: "password hunter2 is wrong")'
  const event = { v: 1, atMs: 1, severity: 'alarm', message, code: '', machine: ids.n1 } as const
  node.store.put(
    keyspace.events.put(
      { ...event, kind: 'unit.start-limit-hit', unit: 'a.service' },
      '00000000000000000001-a',
    ),
  )
  node.store.put(
    putUnitState(node, 'a.service', ids.n1, {
      message: 'exit code 1: "password hunter2 is wrong"',
    }),
  )
  node.store.put(blockedStatus('exit code 1: "password hunter2 is wrong"'))
  const publicStatus = await node.ask('GET', '/status', undefined, plain)
  t.has(publicStatus.value.services, [{ name: 'b@.service', phase: 'blocked' }])
  const { services } = (await node.ask('GET', '/v1/status')).value
  t.match(services, [{ waitsFor: { reason: /hunter2/ } }])
  const startLimitHit = publicStatus.value.events.find(
    ({ kind }: { kind: string }) => kind === 'unit.start-limit-hit',
  )
  t.equal(startLimitHit.message, 'a.service fails repeatedly')
  t.notMatch(publicStatus.text, /hunter2/)
  t.match((await node.ask('GET', '/v1/status')).text, /hunter2/)
})

t.test('the message of an event is hidden unless its kind is known to be public', async (t) => {
  const stop = new AbortController()
  t.teardown(() => stop.abort())
  const node = await populatedNode({ dashboard: { loadRenderer, stopSignal: stop.signal } })
  const put = (kind: string, message: string, machineId: string = ids.n1): void => {
    const about = { unit: 'a.service', machine: machineId }
    const event = eventRecord(9e12, { kind, severity: 'warning', message, ...about })
    node.store.put(keyspace.events.put(event, keyspace.eventKey(9e12, kind)))
  }
  const unknownKinds = ['unit.of-a-newer-release', 'machine', 'constructor']
  const detailedKinds = [
    'container.stuck',
    'engine.needs-restart',
    'machine.condition',
    'machine.disk',
    'machine.power-off-failed',
    'overlay.failed',
    'overlay.not-encrypted',
    'placement.stuck',
    'profile.changed',
    'schedule.failed',
    'settings.changed',
    'unit.anonymous-volume',
    'unit.scaled',
    'upgrade.failed',
    'upgrade.waiting',
    'volume.forgotten',
    'volume.missing',
    'volume.labels-kept',
    'machine.stays-on',
    'access.refused',
    'machine.pending',
    'machine.unreachable',
    'boot.dhcp-mode',
  ]
  for (const kind of [...unknownKinds, ...detailedKinds]) put(kind, 'hunter2')
  put('machine.lost', 'n1 is lost')
  put('container.unlisted', 'hunter2', 'not/an/id')
  const monitor = { listener: 'tls', bearer: await createTokenText(node, 'monitor') } as const
  for (const [path, client] of [
    ['/status', plain],
    ['/events', browser],
    ['/v1/status', monitor],
    ['/v1/events', monitor],
  ] as const) {
    const { text } = await node.ask('GET', path, undefined, client)
    t.notMatch(text, 'hunter2', path)
    t.match(text, 'n1 is lost', path)
    t.match(text, 'a condition of n1 has changed', path)
    t.match(text, 'an event of the kind unit.of-a-newer-release', path)
  }
  const reader = { listener: 'tls', bearer: await createTokenText(node, 'read') } as const
  const { text } = await node.ask('GET', '/v1/events', undefined, reader)
  t.equal(text.match(/hunter2/g)?.length, unknownKinds.length + detailedKinds.length + 1)
})

t.test(
  'the name and address that a machine claims are public only after its admission',
  async (t) => {
    const stop = new AbortController()
    t.teardown(() => stop.abort())
    const mac = parseMac('52:54:00:00:00:09')!
    const boots = [applyBootStep(undefined, mac, { kind: 'discover', client: 'pxe' }, 1000)]
    const claims = { name: 'claimed-name', address: 'claimed-address', macs: [mac], uuid: '' }
    const applicant = { ...claims, machineId: ids.n3, keyHash: 'a'.repeat(64), publicKey: '' }
    const pending = pendingRecord(undefined, applicant, 1)
    for (const admission of [pending, approve(pending, 'sticky', 'worker', 2)]) {
      const node = await populatedNode({
        dashboard: { loadRenderer, stopSignal: stop.signal },
        answers: [answering(bootsCall, async () => ({ wallMs: 2000, boots }) as BootsOfNode)],
      })
      node.store.put(keyspace.admissions.put(admission, ids.n3))
      const monitor = { listener: 'tls', bearer: await createTokenText(node, 'monitor') } as const
      const isPublic = admission.state === 'approved'
      for (const [path, client, showsClaims] of [
        ['/v1/status', {}, true],
        ['/v1/boots', {}, true],
        ['/status', plain, isPublic],
        ['/boots', browser, isPublic],
        ['/v1/status', monitor, isPublic],
        ['/v1/boots', monitor, isPublic],
      ] as const) {
        const { text } = await node.ask('GET', path, undefined, client)
        t.match(text, mac, path)
        t.equal(text.includes('claimed-'), showsClaims, `${admission.state}: ${path}`)
      }
      const byName = await node.ask('GET', '/v1/boots?machine=claimed-name', undefined, monitor)
      t.equal(byName.status, isPublic ? 200 : 404)
    }
  },
)

t.test('all requests share one rendering of the status until something changes', async (t) => {
  const node = await populatedNode()
  const client = { listener: 'plain' } as const
  const read = async (accept: string): Promise<unknown> => {
    const call = { method: 'GET', url: '/status', client, headers: { accept } }
    return (await callApi(node.api, call)).value
  }
  const first = await read('*/*')
  t.type(first, Uint8Array)
  const more = await Promise.all(Array.from({ length: 100 }, () => read('*/*')))
  t.ok(
    more.every((response) => response === first),
    'all responses share the same bytes',
  )
  node.store.put(machine(ids.n3, 'n3'))
  const changed = await Promise.all(Array.from({ length: 100 }, () => read('*/*')))
  t.match(fromUtf8(changed[0] as Uint8Array), '"name":"n3"')
  t.equal(new Set(changed).size, 1, 'concurrent requests share one new rendering')
})

t.test('a browser that asks for /status is sent to the dashboard', async (t) => {
  const node = await populatedNode()
  t.match(await node.ask('GET', '/status', undefined, browser), {
    status: 302,
    headers: { location: '/' },
  })
})

/**
 * Replaces every string in a record, at any depth, with a canary: a marker string that contains the path of the field.
 */
function withCanaries(value: unknown, place: string, keep: ReadonlySet<string>): unknown {
  if (typeof value === 'string') return keep.has(place) ? value : `canary-${place}-end`
  if (Array.isArray(value)) return value.map((item) => withCanaries(item, place, keep))
  if (typeof value !== 'object' || value === null) return value
  return Object.fromEntries(
    Object.entries(value).map(([key, field]) => [
      key,
      withCanaries(field, `${place}.${key}`, keep),
    ]),
  )
}

const publicUrls = [
  '/status',
  '/health',
  '/metrics',
  ...Object.values(pagePaths),
  `/machine?name=${ids.n1}`,
  '/unit?name=a.service',
]

/** The fields that `/status` and the dashboard may show. No other field may appear. */
const publicFields = [
  'machines.name',
  'machines.address',
  'machines.metadata.disk',
  'machines.conditions.type',
  'machines.conditions.reason',
  'members.address',
  'units.hash',
  'serviceStatuses.service',
  'serviceStatuses.waitsFor.unit',
  'serviceStatuses.waitsFor.hash',
  'serviceStatuses.lastRestart.unit',
  'states.hash',
  'states.systemdSub',
  'states.image',
  'events.message',
  'events.kind',
  'events.code',
  'events.machine',
  'events.unit',
  'events.author.name',
]

t.test('public pages show only the record fields listed in publicFields', async (t) => {
  const stop = new AbortController()
  t.teardown(() => stop.abort())
  const node = await populatedNode({ dashboard: { loadRenderer, stopSignal: stop.signal } })
  const mac = '52:54:00:00:00:09'
  const binding = { v: 1, mac, address: 'a', subnet: 's', boundMs: 1, seenMs: 1 }
  node.store.put(keyspace.bindingsByMachine.put(binding as never, mac, 's'))
  node.store.put(blockedStatus('exit code 1'))
  // Fields with a pattern or a fixed set of values cannot hold a canary. Ids and names stay, because they
  // connect the records.
  const fixedKeys = new Set(
    'id machineId machine name architecture unit status roleCeiling desired run.state keyHash secretHash state by mac macs severity clusterId admission scope'.split(
      ' ',
    ),
  )
  const kinds: Record<string, { prefix: string }> = { ...keyspace } as never
  const { items } = await node.store.range({ key: '/', rangeEnd: '0' }, 'local')
  // Some fields accept only digests, not canaries. The test searches the pages for these digests.
  const digests = new Set<string>()
  let planted = 0
  for (const item of items) {
    const kind = Object.keys(kinds).find((name) => item.key.startsWith(kinds[name]?.prefix ?? '-'))
    if (kind === undefined) continue
    const value = JSON.parse(new TextDecoder().decode(item.value)) as Record<string, unknown>
    const keep = new Set([...fixedKeys].map((field) => `${kind}.${field}`))
    keep.delete('machines.name')
    if (kind === 'units') keep.add('units.name')
    if (kind === 'serviceStatuses') keep.add(`${kind}.phase`).add(`${kind}.waitsFor.kind`)
    if (kind === 'tokens') keep.add('tokens.id')
    for (const [, digest = ''] of JSON.stringify(value).matchAll(/"([0-9a-f]{64})"/g)) {
      digests.add(digest)
    }
    const changed = withCanaries(value, kind, keep)
    node.store.put({ kind: 'put', key: item.key, value: utf8(JSON.stringify(changed)) })
    planted += 1
  }
  t.ok(planted > 12 && digests.size >= 3, 'records of every kind were changed')
  const shownFields = new Set<string>()
  for (const path of publicUrls) {
    for (const client of [plain, browser]) {
      const { text } = await node.ask('GET', path, undefined, client)
      for (const [, place = ''] of text.matchAll(/canary-([\w.]+)-end/g)) shownFields.add(place)
      t.notMatch(text, node.init.adminToken.slice(-64))
      for (const digest of digests) t.notMatch(text, digest)
    }
  }
  t.same(
    [...shownFields].filter((place) => !publicFields.includes(place)),
    [],
  )
  t.ok(
    ['machines.name', 'states.image', 'serviceStatuses.waitsFor.unit'].every((field) =>
      shownFields.has(field),
    ),
    'the test can detect canaries',
  )
})
