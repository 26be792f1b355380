/**
 * Whatever the token for `shop` deploys, nothing of `shop-admin` and `shop_eu` changes or becomes readable. The harm is
 * judged by what the engines and the leader would do with the stored files, not by the code that checks permissions.
 */
import assert from 'node:assert/strict'
import t, { type Test } from 'tap'
import { globMatches } from '../../../../src/base/text/glob.ts'
import { jobDefaults } from '../../../../src/base/units/jobs.ts'
import { serviceNameOf } from '../../../../src/base/units/projects.ts'
import { replicaNames, serviceOf } from '../../../../src/base/units/services.ts'
import {
  noRequests,
  type RequestSubject,
  rowNameOf,
} from '../../../../src/base/network/requests.ts'
import { hosts, jobs, jobStatuses, units, volumes } from '../../../../src/core/records/keyspace.ts'
import { containerFor } from '../../../../src/core/units/container.ts'
import { parseContainerUnit } from '../../../../src/core/units/container-unit.ts'
import { networksOf, volumesOf } from '../../../../src/core/units/privileged-settings.ts'
import type { MetricsHistory } from '../../../../src/node/metrics/history-keeper.ts'
import { sampleInstance } from '../../../../src/node/workloads/jobs/decisions.ts'
import type { ServiceSpec } from '../../../../src/node/workloads/types.ts'
import { accessLogRuns } from '../../../../src/node/logs/access-log.ts'
import { readLocalLogs } from '../../../../src/node/logs/local-logs.ts'
import type { LogAccess } from '../../../../src/node/logs/messages.ts'
import { systemClock } from '../../../../src/platform/clock.ts'
import { SimulatedAccessLogFiles } from '../../../sim/ports/access-log-files.ts'
import { entry } from '../../../support/access-log.ts'
import { fixedLogs } from '../../../support/fixed-logs.ts'
import { fc } from '../../../support/fast-check.ts'
import { ids, type Node, placement as putPlacement } from '../fixture.ts'
import {
  type Client,
  clientFor,
  deploy,
  emptyCluster,
  runSuffix,
  scheduled,
  service,
  spread,
  startRun,
  storeSecret,
} from './two-projects.ts'
import { ana } from '../../../support/site-routes.ts'

const neighbours = {
  'shop-admin': [
    service(
      'web',
      spread(
        '--name shop-admin-web-%i -v shop-admin_data:/d',
        'OverlayNetwork=shop-admin_default',
        'ServicePort=8002:80',
        'ServicePort=40000:80',
        'ServiceHost=admin.test:80',
        'ServiceHost=*.apps.admin.test:80',
        'ServiceHost=api.eu.admin.test:80,path=/v1',
        'Group=shop-admin',
      ),
    ),
    service('vpn', spread('--network container:shop-admin-web-1', 'Group=shop-admin')),
    service('mail', spread('-p ${COREOS_PRIVATE_IPV4}:8012:25 -p 8022-8023:80')),
    service('idle', spread('', 'OverlayNetwork=shop-admin_default', 'ServicePort=8032:80'), 0),
    scheduled('dump', spread('', 'Group=shop-admin-dump')),
  ],
  shop_eu: [service('db', spread('-v shop_eu_db-%i:/d', 'OverlayNetwork=shop_eu_default'), 2)],
}
/** The ports of the neighbours and of the proxy. */
const theirPorts = [80, 443, 8002, 8012, 8022, 8023, 8032, 40_000]
/** `shop_old` was removed, and has left its volume. */
const isTheirName = (name: string): boolean => /^shop(?:-admin|_eu|_old)(?![a-z])/.test(name)
const theirUnits = ['shop-admin-web@1.service', 'shop-admin-web@2.service', 'shop_eu-db@1.service']

type Replicas = number | 'scheduled'
type Setting = { readonly flag: string } | { readonly line: string }

const oneOf = <T = string>(...values: T[]): fc.Arbitrary<T> => fc.constantFrom(...values)
const joined = (...parts: readonly (fc.Arbitrary<string> | string)[]): fc.Arbitrary<string> =>
  fc
    .tuple(...parts.map((part) => (typeof part === 'string' ? fc.constant(part) : part)))
    .map((all) => all.join(''))

const port = oneOf('9000', '9001', '443', '8002', '8012', '8023', '8032', '800%i')
const hostPorts = fc.oneof(
  port,
  oneOf('', '9000-9005', '8002-8003', '443-444', '70-90', '8000-8040', '800${JANGADA_ATTEMPT}'),
)
const address = oneOf('', '', '0.0.0.0:', '10.77.0.1:', '[::]:', '${COREOS_PRIVATE_IPV4}:')
const unit = oneOf(
  ...theirUnits,
  'shop-web@1.service',
  'shop-admin-web@%i.service',
  '%p-web@1.service',
)
const volume = oneOf(
  'shop_data',
  'shop_web-%i',
  'shop-admin_data',
  'shop_eu_db-2',
  'shop_eu_db-%i',
  'shop_old_data',
  'shop_%H_db-1',
)
const network = oneOf('shop_default', 'shop-admin_default', 'shop_eu_default', 'shop_eu_next')
/** Each has a name in common with a route of `shop-admin`. */
const theirHosts = [
  'admin.test',
  '*.apps.admin.test',
  'x.apps.admin.test',
  'api.eu.admin.test',
  '*.eu.admin.test',
]
const hostName = oneOf('*.a.test', ...theirHosts)

function settings(secrets: readonly string[]): fc.Arbitrary<Setting> {
  const flags = [
    joined('-p ', address, hostPorts, ':80'),
    joined('-p ', hostPorts, ':80'),
    fc.constant('-P'),
    joined('-v ', volume, ':/d'),
    joined('--mount source=', volume, ',target=/${COREOS_PRIVATE_IPV4}'),
    joined('--network ', network),
    joined('--secret ', oneOf(...secrets)),
    joined('--name ', oneOf('front', 'shop-admin-web-1', 'shop-admin-web-%i')),
  ]
  const lines = [
    joined('OverlayNetwork=', network),
    joined('OverlayNetwork=shop_default\nServicePort=', port, ':80'),
    joined('OverlayNetwork=shop_default\nServiceHost=', oneOf('a.test', 'ADMIN.test'), ':80'),
    joined(
      'OverlayNetwork=shop_default\nServiceHost=',
      hostName,
      oneOf(':80', ':80,path=/v2', ',redirect=https://b.test'),
    ),
    joined('OverlayNetwork=shop_default\nServiceHost=a.test:80,login=', oneOf(...secrets)),
    joined('Group=', oneOf('shop', 'shop-web', 'shop-admin', 'shop-admin-dump', 'shop-admin-next')),
    joined(oneOf('MachineOf=', 'X-ConditionMachineOf='), unit),
    joined(oneOf('Conflicts=', 'Replaces='), fc.oneof(unit, oneOf('shop-*', '*'))),
    joined('DependsOn=', unit, ':started'),
    joined('[Unit]\n', oneOf('Before=', 'After=', 'Requires=', 'BindsTo='), unit, '\n[X-Fleet]'),
  ]
  return fc.oneof(
    ...flags.map((each) => each.map((flag) => ({ flag }))),
    ...lines.map((each) => each.map((line) => ({ line }))),
  )
}

function services(secrets: readonly string[]): fc.Arbitrary<ServiceSpec[]> {
  const usual = fc.record({
    name: oneOf('web', 'web', 'web', 'admin'),
    given: fc.array(settings(secrets), { minLength: 1, maxLength: 2, size: 'xsmall' }),
    replicas: oneOf<Replicas>(0, 1, 2, 'scheduled'),
  })
  const misnamed = fc.record({
    name: oneOf('admin-web', 'admin-next', 'admin-dump', `admin-dump${runSuffix}`),
    given: fc.constant([]),
    replicas: oneOf<Replicas>(0, 0, 1, 'scheduled'),
  })
  return fc.oneof({ arbitrary: usual, weight: 9 }, misnamed).map(({ name, given, replicas }) => {
    const flags = given.flatMap((each) => ('flag' in each ? each.flag : []))
    const lines = given.flatMap((each) => ('line' in each ? each.line : []))
    const file = spread(flags.join(' '), ...lines)
    return [replicas === 'scheduled' ? scheduled(name, file) : service(name, file, replicas)]
  })
}

/** The units that the service may get later: if somebody scales it, or if a run is tried again. */
function futureUnits(spec: ServiceSpec): { name: string; file: string }[] {
  const { file, name } = spec
  if (spec.schedule === undefined)
    return replicaNames(serviceNameOf('shop', spec), 3).map((each) => ({ name: each, file }))
  const job = { ...jobDefaults, file }
  const run = sampleInstance(`shop-${name}${runSuffix}`, job, { row: 1, values: {} })
  return [run, { ...run, file: run.file.replace('Attempt=1', 'Attempt=2') }]
}

/** The engine chooses from the kernel's range if the request names no port. */
function mayBind(hostPort: string, wanted: number): boolean {
  const [first = 0, last = first] = (hostPort || '32768-60999').split('-').map(Number)
  return first <= wanted && wanted <= last
}

/** What the unit would do to the neighbours, on a machine with an unlucky name. */
function harmsOfUnit(name: string, file: string, ownSecret: string): string[] {
  const parsed = parseContainerUnit(name, file)
  if (!parsed.ok) return []
  const { overlay, placement, dependencies, startConditions, containerName } = parsed.spec
  const facts = { machineId: ids.n1, hostname: 'eu', address: '10.77.0.1', files: new Map() }
  const request = containerFor(parsed.spec, facts)
  if (request.kind !== 'ready') return []
  const { PortBindings = {}, PublishAllPorts } = request.container.HostConfig ?? {}
  const bound = [
    ...Object.values(PortBindings).flatMap((all) => all.map(({ HostPort }) => HostPort)),
    ...(PublishAllPorts ? [''] : []),
    ...(overlay?.ports ?? []).map((each) => String(each.port)),
  ]
  const referred = [
    ...[placement.machineOf, placement.conflicts, placement.replaces].flat(),
    ...[dependencies.before, dependencies.after, dependencies.requires].flat(),
    ...dependencies.bindsTo,
    ...startConditions.map((each) => each.unit),
  ]
  const networks = [...networksOf(request.container), ...(overlay?.networks ?? []).map(nameOf)]
  const found = {
    port: theirPorts.filter((each) => bound.some((hostPort) => mayBind(hostPort, each))),
    placement: theirUnits.filter((each) => referred.some((other) => globMatches(other, each))),
    group: [placement.group ?? ''].filter(isTheirName),
    volume: volumesOf(request.container).filter(isTheirName),
    network: networks.filter(isTheirName),
    secret: request.secrets.map(nameOf).filter((each) => each !== ownSecret),
    host: (overlay?.hosts ?? []).flatMap(({ host }) => (theirHosts.includes(host) ? host : [])),
    login: (overlay?.hosts ?? [])
      .flatMap(({ login }) => login ?? [])
      .filter((each) => each !== ownSecret),
    container: containerName === 'shop-admin-web-1' ? [containerName] : [],
  }
  return Object.entries(found).flatMap(([kind, all]) => all.map((each) => `${kind}: ${each}`))
}

const nameOf = ({ name }: { readonly name: string }): string => name

/** `shop-admin` runs its schedule, while the token reads. */
async function harmsToRun(node: Node, ci: Client): Promise<string[]> {
  const run = await startRun(node, 'shop-admin-dump').catch(() => undefined)
  if (run === undefined) return ['run: cannot start']
  const harms: string[] = []
  for (const path of [`units/${run}`, `logs?unit=${run}`, 'units/shop-admin-web@1.service'])
    if ((await ci.ask('GET', `/v1/${path}`)).status !== 403) harms.push(`run: reads ${path}`)
  const job = serviceOf(run).replace('@.service', '')
  const keys = [units.key(run), jobs.key(job), jobStatuses.key(job)]
  node.store.put(...keys.map((key) => ({ kind: 'delete', key }) as const))
  return harms
}

/** The units, services, schedules, host names and secrets of the neighbours. */
function theirRecords({ store }: Node): string[] {
  const response = store.store.range({ key: '/jangada/', rangeEnd: '/jangada0' })
  const items = response.kind === 'range' ? response.result.items : []
  return items
    .filter(({ key }) => /\/(?:shop-admin(?!@)|shop_eu|[^/]*admin\.test)/.test(key))
    .map(({ key, modRevision }) => `${key} ${modRevision}`)
}

t.test('nothing that the token for a project deploys reaches its neighbours', async (t) => {
  const { node, ci } = await emptyCluster(t)
  for (const [project, all] of Object.entries(neighbours))
    assert.equal((await deploy(node, project, all)).value.error, undefined)
  const left = { name: 'shop_old_data', unit: 'shop_old-db@1.service', machine: ids.n1 }
  node.store.put(volumes.put({ v: 1, ...left, driver: 'local', sinceMs: 0 }, ids.n1, left.name))
  await node.ask('PUT', '/v1/secrets/key', { value: ana, allowed: ['shop-*'] })
  const theirSecret = await storeSecret(node, 'shop-admin')
  const before = theirRecords(node)
  const outcomes = { accepted: 0, refused: 0 }

  const harmsOf = async (generated: readonly ServiceSpec[]): Promise<string[]> => {
    const secret = generated[0]?.file.includes('OWN') ? await storeSecret(ci, 'shop') : 'none'
    const all = generated.map((each) => ({ ...each, file: each.file.replaceAll('OWN', secret) }))
    const { status } = await deploy(ci, 'shop', all)
    assert.ok(status < 500)
    outcomes[status === 200 ? 'accepted' : 'refused'] += 1
    if (status !== 200) return []
    const harms = [
      ...all.flatMap(futureUnits).flatMap(({ name, file }) => harmsOfUnit(name, file, secret)),
      ...all.flatMap(({ name }) => (name.startsWith('admin-') ? `name: shop-${name}` : [])),
      ...(await harmsToRun(node, ci)),
    ]
    assert.equal((await ci.ask('DELETE', '/v1/projects/shop')).status, 200)
    return harms
  }

  const property = fc.property(services(['OWN', 'key', theirSecret]), async (all) => {
    assert.deepEqual(await harmsOf(all), [])
    const after = new Set(theirRecords(node))
    assert.deepEqual(
      before.filter((each) => !after.has(each)),
      [],
    )
  })
  await fc.assert(property, { numRuns: 500 })
  t.ok(before.length > 15, 'the neighbours have records')
  t.ok(outcomes.accepted > 30 && outcomes.refused > 30, JSON.stringify(outcomes))
})

/** A cluster whose proxy has written `files`. Each client's key is the owner that its token is for. */
async function clusterWithAccessLog(t: Test, files: SimulatedAccessLogFiles) {
  const clock = systemClock()
  const read: LogAccess['read'] = (_machine, request, signal) => {
    assert.ok(request.accessLog, "the proxy's own output is not read")
    const runs = accessLogRuns({ id: request.accessLog, files, clock }, request)
    return readLocalLogs({ runs, clock }, request, signal)
  }
  const readRows: string[] = []
  const metricsHistory: MetricsHistory = {
    machineLoads: async () => ({ atMs: null, machines: [] }),
    read: async ({ scope }) => {
      readRows.push(rowNameOf(scope as RequestSubject))
      return { startMs: 0, stepMs: 10_000, series: {} }
    },
    requestRates: async (subjects) => {
      readRows.push(...subjects.map(rowNameOf))
      return subjects.map(() => noRequests)
    },
  }
  const { node, ci } = await emptyCluster(t, { logs: { ...fixedLogs(), read }, metricsHistory })
  node.store.put(putPlacement('jangada-proxy@1.service', ids.n1))
  const clients = {
    shop: ci,
    'shop.service': await clientFor(node, { units: ['shop*'] }),
    nobody: await clientFor(node, { machines: { disk: ['ssd'] } }),
  }
  return { node, clients, readRows }
}

t.test('a token reads only its own requests, however host names change hands', async (t) => {
  const files = new SimulatedAccessLogFiles()
  const { node, clients, readRows } = await clusterWithAccessLog(t, files)
  const claim = fc.record({
    owner: oneOf('shop', 'shop', 'shop-admin', 'shop_eu', 'shop.service', 'blog.service'),
    host: oneOf('a.test', 'b.a.test', '*.a.test'),
  })
  const property = fc.property(fc.array(claim, { minLength: 6 }), async (claims) => {
    files.clear()
    await files.begin(1)
    for (const [at, { owner, host }] of claims.entries()) {
      const isProject = !owner.includes('.')
      const by = isProject
        ? { project: owner, service: `${owner}-web@.service` }
        : { service: owner }
      node.store.put(hosts.put({ v: 1, host, ...by }, host))
      files.append(entry(owner, host, `/request-${at}`))
    }
    for (const [host, ofHost] of Map.groupBy(claims, (each) => each.host)) {
      for (const [name, { ask }] of Object.entries(clients)) {
        const { status, text } = await ask('GET', `/v1/logs?tail=100&unit=https://${host}`)
        const isOwner = ofHost.at(-1)?.owner === name
        const own = ofHost.filter(({ owner }) => isOwner && owner === name)
        assert.equal(status, isOwner ? 200 : 403)
        assert.deepEqual(
          text.match(/request-\d+/g) ?? [],
          own.map((each) => `request-${claims.indexOf(each)}`),
        )
        const graph = await ask('GET', `/v1/hosts/${host}/requests/history`)
        assert.equal(graph.status, isOwner ? 200 : 404)
        await ask('GET', '/v1/requests')
        await ask('GET', '/v1/services/blog.service/requests/history')
        for (const row of readRows.splice(0)) {
          const isOwnService = name === 'shop.service' && /^shop\S*$/.test(row)
          assert.ok(
            row.startsWith(`${name} `) || isOwnService,
            `${name} reads the metrics of ${row}`,
          )
        }
      }
    }
  })
  await fc.assert(property, { numRuns: 30 })
  for (const [word, status] of Object.entries({
    'https://free.test': 403,
    'https://*': 403,
    'http*': 404,
  }))
    t.equal((await clients.shop.ask('GET', `/v1/logs?unit=${word}`)).status, status, word)
})
