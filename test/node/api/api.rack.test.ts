/**
 * Calls every operation of the OpenAPI document on two hosts with real engines. `api.call` rejects when a response has a
 * status, a media type or a field that the served document does not declare. The last test fails when an operation
 * has no successful call. The tests share the cluster and run in order.
 */
import { execFileSync } from 'node:child_process'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { buffer } from 'node:stream/consumers'
import t from 'tap'
import { concat, toBase64, utf8 } from '../../../src/base/encoding/bytes.ts'
import { encodeExec, encodeExecJson } from '../../../src/base/protocols/exec-frames.ts'
import type { OpenApiDocument } from '../../../src/node/api/openapi/document.ts'
import { projectFiles } from '../../../src/platform/files/project-files.ts'
import { requestNode } from '../../../rack/demo/view.ts'
import { crypto } from './fixture.ts'
import { sha256Of, smallImage } from '../assets/small-image.ts'
import { type Call, CheckedApi, type Value } from '../../openapi/checked-api.ts'
import { overCurl, overSocket } from '../../openapi/rack-transports.ts'
import { startRack, waitFor } from '../../scenarios/rack-fixture.ts'
import { unitFile } from '../../scenarios/unit-client.ts'
import { account } from '../../support/bmc/machine.ts'
import { startRackBmcs } from '../../support/bmc/rack-bmcs.ts'
import { webCertificate } from '../../support/web-certificate.ts'

t.setTimeout(600_000)

const directory = await mkdtemp(path.join(tmpdir(), 'jangada-api-'))
t.teardown(() => rm(directory, { recursive: true }))
// With two machines, n1 is the only voter. So no election can interrupt a request.
const rack = await startRack(t, { hosts: 2, cluster: {} })
const document = JSON.parse(
  await requestNode(rack, 'n1', 'GET', '/openapi.json'),
) as OpenApiDocument
const api = new CheckedApi(document, overSocket(rack, 'n1'))
const { address } = rack.host('n1')
const tlsOrigin = `https://${address}:7381`
const plain = overCurl(rack, 'n2', `http://${address}:7380`)
const tls = overCurl(rack, 'n2', tlsOrigin)

/**
 * Repeats a call until `isExpected` accepts its response. Rejects at once if a response does not match the OpenAPI
 * document.
 */
async function callUntil(
  id: string,
  call: Call,
  isExpected: (response: Value) => boolean,
): Promise<Value> {
  const result = await waitFor(rack, `${id}: ${isExpected.toString()}`, () =>
    api.call(id, call).then(
      (response) => isExpected(response) && { response },
      (error: unknown) => ({ error }),
    ),
  )
  if ('error' in result) throw result.error
  return result.response
}

const newToken = async (role: string): Promise<string> =>
  (await api.call('createToken', { body: { role } })).token

const web = { path: ['web.service'] }
const webFile = unitFile('Conflicts=db*\nPrefer=disk=ssd', {
  flags: '--pull never --memory 32m --publish 8080:80 --health-cmd true --health-interval 1s',
  command: `sh -c 'echo hello; trap "exit 0" TERM; sleep 600 & wait'`,
})

await t.test('a reboot, which a unit that must not stop holds up', async () => {
  const { machines } = await callUntil('listMachines', {}, (all) => all.machines.length === 2)
  const { id } = machines.find(({ name }: Value) => name === 'n2')
  const needed = { path: ['needed.service'] }
  const file = unitFile(`MachineID=${id}\nMinAvailable=1`)
  await api.call('submitUnit', { ...needed, body: { file, desired: 'launched' } })
  await callUntil('getUnit', needed, ({ states }) => states[0]?.active === 'active')
  await api.call('startReboot', { body: { machines: ['n2'] } })
  await api.call('resumeReboot')
  await callUntil('getReboot', {}, ({ reboot }) => reboot.reason.includes('MinAvailable'))
  await api.call('cancelReboot')
  await callUntil('getReboot', {}, ({ reboot }) => reboot.state === 'done')
  await api.call('destroyUnit', needed)
  await callUntil('listUnits', {}, ({ units }) => units.length === 0)
  await callUntil('getUsage', {}, ({ units }) => units.length === 0)
})

await t.test('units', async (t) => {
  await callUntil('listMachines', {}, ({ machines }) => machines.length === 2)
  await api.call('planUnits', { body: { units: [{ name: 'web.service', file: webFile }] } })
  await api.call('submitUnit', { ...web, body: { file: webFile }, status: 201 })
  await api.call('submitUnit', { ...web, body: { desired: 'loaded' } })
  await api.call('setUnitState', { ...web, body: { desired: 'launched' } })
  const nowhere = { file: unitFile('MachineMetadata=no=such'), desired: 'launched' }
  await api.call('submitUnit', { path: ['nowhere.service'], body: nowhere })
  await callUntil('getUnit', web, ({ states }) => states[0]?.health === 'healthy')
  t.equal((await api.call('listUnits')).units.length, 2)
  await api.call('listUnitFiles')
  await api.call('explainUnit', web)
  await api.call('explainUnit', { path: ['nowhere.service'] })
  const changed = { file: unitFile('MachineMetadata=no=other'), replace: true }
  await api.call('submitUnit', { path: ['nowhere.service'], body: changed })
  await api.call('rollBackUnit', { path: ['nowhere.service'], body: {} })
  t.equal((await api.call('listUnitRevisions', { path: ['nowhere.service'] })).revisions.length, 3)
  t.equal((await api.call('getUsage')).units.length, 1)
  t.equal((await api.call('runChecks')).checked.length, 2)
  t.match(await api.call('readLogs', { query: { unit: web.path } }), [
    { kind: 'start' },
    { text: /hello/ },
  ])
  await api.call('getClusterHistory', { query: { rangeSeconds: 600 } })
  await api.call('getMachineHistory', { path: ['n1'] })
  await api.call('getUnitHistory', web)
  await api.call('listMachineLoads')
  t.match(await api.call('getMachineMetrics', { path: ['n1'] }), 'jangada_raft_term')
  const frames = [
    ...encodeExecJson('open', { command: ['echo', 'hi'] }),
    ...encodeExec('end', utf8('')),
  ]
  t.match(await api.call('execInUnit', { ...web, body: concat(frames) }), 'hi')
  await api.call('planRebalance')
  await api.call('predictLosses')
  await api.call('predictSiteLoss')
  await api.call('getLossSummary')
  await api.call('getWorstLosses')
  await api.call('moveUnit', web)
  const changes = { units: [{ name: 'nowhere.service' }, { name: 'absent.service' }] }
  await api.call('changeUnits', { query: { action: 'submit' }, body: changes })
  await api.call('listUnits', { query: { verdicts: true } })
  await api.call('restartUnits', { body: { units: ['nowhere.service'] } })
  await callUntil('listServices', {}, ({ services }) =>
    services.some((each: Value) => each.waitsFor),
  )
  await api.call('getUnit', { path: ['absent.service'], status: 404 })
})

await t.test('the newest image of a tag', async (t) => {
  const registry = path.join(import.meta.dirname, '../../support/registry.ts')
  await rack.startService('n1', 'registry', [process.execPath, registry, '5000'])
  await waitFor(rack, 'the registry listens', async () => {
    return (await rack.exec('n1', ['grep', ' 0100007F:1388 ', '/proc/net/tcp'])).code === 0
  })
  const app = { path: ['app.service'] }
  const file = unitFile('', { flags: '', image: '127.0.0.1:5000/whole/app' })
  await api.call('submitUnit', { ...app, body: { file }, status: 201 })
  const { registryDigest } = await api.call('pullUnitImage', app)
  t.same((await api.call('pullUnitImage', app)).units, [])
  t.match((await api.call('listUnitRevisions', app)).revisions.at(-1), { registryDigest })
  await api.call('destroyUnit', app)
})

await t.test('volumes', async (t) => {
  const db = { path: ['store.service'] }
  const file = unitFile('', { flags: '--pull never --volume data:/data' })
  await api.call('submitUnit', { ...db, body: { file, desired: 'loaded' } })
  await callUntil('listVolumes', {}, ({ volumes }) => volumes.length === 1)
  await api.call('destroyUnit', db)
  await callUntil('listUnits', {}, ({ units }) =>
    units.every(({ name }: Value) => name !== 'store.service'),
  )
  const move = { path: ['data'], query: { kind: 'move' } }
  t.match(await api.call('planVolumeOperation', move), { volumes: ['data'], units: [] })
  const begin = async (kind: string) => {
    const { id } = await api.call('beginVolumeOperation', { path: ['data'], query: { kind } })
    return { path: ['data', id] }
  }
  const imported = await begin('import')
  const archive = execFileSync('tar', ['-c', '-C', import.meta.dirname, 'fixture.ts'])
  await api.call('writeVolumeArchive', { ...imported, body: archive })
  await callUntil('getVolumeOperation', imported, ({ phase }) => phase === 'done')
  const exported = await begin('export')
  t.match(await api.call('readVolumeArchive', exported), 'fixture.ts')
  await api.call('cancelVolumeOperation', exported)
  t.equal((await api.call('forgetVolume', { path: ['data'] })).volumes.length, 1)
})

await t.test('backups', async (t) => {
  const source = { url: '/run/backups', passphrase: 'correct horse' }
  const keep = { last: 1, daily: 0, weekly: 0, monthly: 0 }
  const settings = { cron: '0 0 1 6 *', timeZone: 'UTC', keep, volumes: [], excluded: [] }
  await api.call('addBackupTarget', { body: { source, settings } })
  t.same(await api.call('listBackups', { body: { source } }), { backups: [], unreadable: [] })
  await api.call('startBackupTask', { body: { source, request: { kind: 'backup' } } })
  await api.call('cancelBackupTask')
  t.match(await api.call('getBackupStatus'), {
    task: { error: { code: 'JGD_BACKUP_INTERRUPTED' } },
  })
  await api.call('deleteBackupTarget', { query: { url: source.url } })
})

await t.test('status, for each audience', async (t) => {
  t.ok((await api.call('getHealth', { transport: plain })).ok)
  t.same(await api.call('getOpenApiDocument', { transport: plain }), document)
  await api.call('getPrometheusMetrics', { transport: plain })
  await api.call('getPublicStatus', { transport: plain })
  await api.call('getStatus')
  const monitor = { token: await newToken('monitor'), transport: tls }
  for (const id of ['getStatus', 'listUnits', 'listEvents']) await api.call(id, monitor)
  await api.call('changeSettings', { body: { settings: { status: 'counts' } } })
  t.ok((await api.call('getPublicStatus', { transport: plain })).counts)
  for (const id of ['listSettings', 'getNode', 'getVersion', 'listEvents', 'getSnapshot']) {
    await api.call(id)
  }
})

await t.test('keys', async (t) => {
  const lease = await api.call('grantKvLease', { body: { ttlMs: 600_000 } })
  const { revision } = await api.call('putKey', {
    query: { key: 'a' },
    body: { value: '1', lease: lease.id },
  })
  await api.call('putKey', { query: { key: 'b' }, body: Uint8Array.of(255) })
  await api.call('readKeys', { query: { key: 'a' } })
  await api.call('readKeys', { query: { prefix: '', consistency: 'local' } })
  await api.call('compareAndSwapKey', { body: { key: 'a', expected: '2', value: '3' } })
  const then = [
    { op: 'put', key: 'c', value: '' },
    { op: 'get', key: 'a' },
    { op: 'delete', key: 'b' },
  ]
  await api.call('runTransaction', { body: { then } })
  const events = await api.call('watchKeys', { query: { prefix: '', revision }, until: /delete/ })
  t.same(new Set(events.map(({ event }: Value) => event)), new Set(['progress', 'change']))
  await api.call('listKvLeases')
  await api.call('renewKvLease', { path: [lease.id] })
  await api.call('revokeKvLease', { path: [lease.id] })
  await api.call('deleteKeys', { query: { key: 'c' } })
  await api.call('compactHistory', { body: { revision } })
  const { quotaBytes } = await api.call('getQuota')
  await api.call('setQuota', { body: { quotaBytes } })
})

await t.test('projects and builds', async (t) => {
  const dockerfile = 'FROM busybox:jangada\nRUN echo built\n'
  const files = await projectFiles().pack({
    kind: 'build',
    path: directory,
    dockerfile,
    ignore: '*',
  })
  const archive = await buffer(files.archive())
  const context = sha256Of(archive)
  await api.call('putBlob', { path: [context], body: archive })
  await api.call('checkBlob', { path: [context] })
  const build = {
    context,
    args: {},
    labels: {},
    target: '',
    baseImages: [],
    usesCache: true,
    pullsAlways: false,
  }
  t.ok((await api.call('buildImage', { body: build })).at(-1).digest)
  t.ok((await api.call('buildImage', { body: { ...build, target: 'absent' } })).at(-1).error)
  const shop = { path: ['shop'] }
  const secrets = [{ name: 'key', value: toBase64(utf8('x')) }]
  await api.call('addProjectSecrets', { ...shop, body: { secrets } })
  const services = [{ name: 'app', file: unitFile(''), replicas: 1, ports: [] }]
  await api.call('deployProject', { ...shop, body: { services, start: ['app'], basedOn: 0 } })
  await callUntil('listProjects', {}, ({ projects }) => projects[0].units.length === 1)
  for (const id of [
    'getProjectRevision',
    'getProjectInputs',
    'getProjectStatus',
    'getProjectRisks',
  ])
    await api.call(id, shop)
  await api.call('deployComposeFile', {
    ...shop,
    body: 'services: {app: {image: "busybox:jangada", init: true}}',
  })
  for (const id of ['stopProject', 'startProject', 'restartProject'])
    await api.call(id, { ...shop, body: { services: ['app'] } })
  await api.call('rollBackProject', { ...shop, body: { to: 1 } })
  await api.call('deleteProject', shop)
  await callUntil('listServices', { query: { project: 'shop' } }, (list) => !list.services[0])
  await api.call('listNames', { query: { removed: true } })
})

await t.test('jobs', async (t) => {
  const job = { path: ['greet'] }
  const table = await api.call('uploadJobTable', { body: utf8('["CODE"]\n["0"]\n["1"]\n') })
  const file = unitFile('', { command: `sh -c 'echo hi > /results/word; exit \${CODE}'` })
  await api.call('startJob', { ...job, body: { file, table }, status: 201 })
  await callUntil('getJob', job, (response) => response.job.state === 'failed')
  await api.call('listJobs')
  t.same(await api.call('listJobAttempts', job), { attempts: [] })
  t.match(await api.call('readJobResults', job), [
    { result: { status: 'done', files: { word: { text: 'hi\n' } } } },
    { result: { status: 'failed', exitCode: 1 } },
    { count: 2 },
  ])
  for (const id of ['listJobInterruptions', 'rerunJob', 'stopJob', 'removeJob']) {
    await api.call(id, job)
  }
})

await t.test('schedules', async () => {
  const schedule = { path: ['yearly'] }
  const body = { cron: '@yearly', timeZone: 'Europe/Lisbon', job: { file: unitFile('') } }
  await api.call('putSchedule', { ...schedule, body })
  await api.call('listSchedules')
  for (const id of ['pauseSchedule', 'resumeSchedule', 'removeSchedule'])
    await api.call(id, schedule)
})

await t.test("fleet's API", async (t) => {
  const unit = { path: ['fleet.service'] }
  const options = [
    { section: 'Service', name: 'ExecStart', value: '/usr/bin/docker run busybox:jangada true' },
  ]
  await api.call('fleetSetUnit', { ...unit, body: { options } })
  await api.call('fleetSetUnit', { ...unit, body: { desiredState: 'loaded' }, status: 204 })
  await api.call('fleetGetUnit', unit)
  await api.call('fleetListUnits')
  await api.call('fleetDestroyUnit', unit)
  await api.call('fleetGetUnit', { ...unit, status: 404 })
  t.ok((await api.call('fleetListUnitStates')).states)
  await api.call('fleetGetUnitState', web)
  const [{ id }] = (await api.call('fleetListMachines')).machines
  await api.call('fleetChangeMachineLabels', {
    body: [{ op: 'add', path: `/${id}/metadata/a`, value: 'b' }],
  })
  await api.call('fleetListMachines')
  await api.call('fleetGetDiscovery')
})

await t.test('credentials', async (t) => {
  const permissions = { privileged: true, units: ['web*'], machines: { disk: ['ssd'] } }
  const { id } = await api.call('createToken', {
    body: { name: 'alice', role: 'deploy', ...permissions },
  })
  await api.call('listTokens')
  await api.call('revokeToken', { path: [id] })
  await api.call('setSecret', { path: ['password'], body: { value: 'x', allowed: ['web*'] } })
  await api.call('listSecrets')
  await api.call('deleteSecret', { path: ['password'] })
  const registry = { path: ['registry.example.com:5000'] }
  await api.call('setRegistry', { ...registry, body: { username: 'u', password: 'p' } })
  await api.call('listRegistries')
  await api.call('deleteRegistry', registry)
  const autoscaler = { path: ['queue@.service'] }
  await api.call('submitUnit', { ...autoscaler, body: { file: unitFile('') } })
  const scaling = { min: 0, max: 1, url: { address: 'http://127.0.0.1:1/', perInstance: 1 } }
  const preview = await api.call('previewAutoscaler', { ...autoscaler, body: scaling })
  t.equal(preview.url.note, 'ECONNREFUSED')
  await api.call('setAutoscaler', { ...autoscaler, body: scaling })
  await api.call('listAutoscalers')
  await api.call('deleteAutoscaler', autoscaler)
  const receiver = { path: ['pager'] }
  await api.call('setReceiver', {
    ...receiver,
    body: { kind: 'webhook', url: 'http://127.0.0.1:1/' },
  })
  t.equal((await api.call('testReceiver', receiver)).failure, 'ECONNREFUSED')
  const mail = {
    kind: 'email',
    url: 'smtp://127.0.0.1:1',
    from: 'a@example.com',
    to: ['b@example.com'],
  }
  await api.call('setReceiver', { ...receiver, body: mail })
  t.equal(
    (await api.call('testReceiver', receiver)).failure,
    'ECONNREFUSED',
    'the binary has the mail library',
  )
  const silence = { rule: 'JangadaClockSkew', durationMs: 600_000, reason: 'test' }
  const { id: silenceId } = await api.call('addSilence', { body: silence })
  for (const list of ['listReceivers', 'listAlerts', 'listSilences']) await api.call(list)
  await api.call('deleteSilence', { path: [silenceId] })
  await api.call('deleteReceiver', receiver)
  await api.call('watchEvents', { query: { after: 0 }, until: /pager was removed.*\n\n/ })
  t.ok((await api.call('readAuditLog')).entries.length > 0)
})

await t.test('each operation refuses a client that lacks the declared scope', async (t) => {
  const insufficientTokenByScope: Readonly<Record<string, string>> = {
    read: await newToken('monitor'),
    deploy: await newToken('read'),
    admin: await newToken('deploy'),
  }
  for (const { operationId, security } of api.operations) {
    const scope = security[0]?.['token']?.[0]
    if (scope === undefined) continue
    const token = insufficientTokenByScope[scope]
    const credential =
      token === undefined ? { token: 'forged', status: 401 } : { token, status: 403 }
    await api.call(operationId, { path: ['x'], ...credential })
  }
  t.match(await api.call('listUnits', { transport: tls, status: 401 }), {
    error: { code: 'JGD_UNAUTHENTICATED' },
  })
})

await t.test('a machine joins and renews its certificate', async (t) => {
  const [id, secret] = (await newToken('machine')).split('.').slice(-2)
  const key = await crypto.generateKey()
  const csrPem = await crypto.createCsr(key, 'n9')
  const facts = {
    name: 'n9',
    uuid: '',
    macs: ['52:54:00:00:00:99'],
    address: rack.host('n2').address,
  }
  const body = { proof: { kind: 'token', id, secret }, csrPem, facts }
  const { machineId, certificatePem } = await api.call('enrolMachine', { body, transport: tls })
  await writeFile(
    `/proc/${await rack.initPid('n2')}/root/run/n9.pem`,
    `${key.privateKeyPem}\n${certificatePem}`,
  )
  const transport = overCurl(rack, 'n2', tlsOrigin, '--cert', '/run/n9.pem')
  await api.call('renewMachineCertificate', { body: { csrPem, addresses: [] }, transport })
  await api.call('listPendingMachines')
  t.equal((await api.call('admitMachine', { path: [machineId] })).name, 'n9')
})

await t.test('floating addresses', async (t) => {
  const floating = { path: ['10.77.0.50'] }
  t.ok((await api.call('addAddress', floating)).holder)
  t.equal((await api.call('listAddresses')).addresses.length, 1)
  await api.call('removeAddress', floating)
})

await t.test('network boot', async (t) => {
  await api.call('changeSubnet', {
    body: { subnet: '10.99.0.0/24', settings: { router: '10.99.0.1' } },
  })
  t.equal((await api.call('listSubnets')).subnets.length, 1)
  const card = { path: ['52:54:00:00:00:98'] }
  await api.call('reserveDhcpLease', { ...card, body: { address: '10.99.0.7' } })
  await api.call('listDhcpLeases')
  await api.call('freeDhcpLease', card)
  await api.call('changeProfile', { body: { name: 'rack', settings: { 'match-mac': '52:54:*' } } })
  await api.call('listProfiles')
  await api.call('getMachineProfile', card)
  await api.call('listBoots')
  await api.call('powerOnMachine', { path: ['n2'] })
})

await t.test('BMCs', async (t) => {
  const [url] = await startRackBmcs(t, rack, ['n2'])
  const n2 = { path: ['n2'] }
  await api.call('addBmc', { body: { url, password: account.password } })
  t.match(await api.call('listBmcs'), { bmcs: [{ machine: { name: 'n2' }, isVerified: true }] })
  t.match(await api.call('askBmc', n2), { isOn: true })
  await api.call('commandBmc', { ...n2, body: { command: 'netboot' } })
  await api.call('removeBmc', n2)
})

await t.test('system images and their upgrades', async (t) => {
  const upload = async (root: string): Promise<Call> => {
    const contents = { vmlinuz: utf8('k'), 'initrd.img': utf8('i'), 'root.squashfs': utf8(root) }
    const { file, sha256 } = await smallImage(directory, contents)
    return { query: { sha256, name: 'jangada' }, body: await readFile(file) }
  }
  const untilDone = () => callUntil('getUpgrade', {}, ({ upgrade }) => upgrade.state === 'done')
  await api.call('importImage', await upload('first'))
  await callUntil('listImages', {}, ({ images }) => images[0]?.nodes.length > 0)
  await api.call('planImageUpgrade', {
    query: { name: 'jangada', root: sha256Of(utf8('next')), content: '' },
  })
  await api.call('startImageUpgrade', await upload('next'))
  await untilDone()
  await api.call('acceptUpgrade')
  await api.call('revertUpgrade')
  await untilDone()
  t.same(await api.call('deleteImage', { path: ['jangada'] }), { name: 'jangada' })
})

await t.test('an upgrade of the binary', async (t) => {
  const body = await readFile(path.join(import.meta.dirname, '../../../dist/jangada'))
  // The upgrade cannot end during the test, because it waits for an hour after the first machine.
  const query = { sha256: sha256Of(body), size: String(body.length), interval: 3_600_000 }
  await api.call('startUpgrade', { query, body })
  t.equal((await api.call('pauseUpgrade')).upgrade.state, 'paused')
  t.equal((await api.call('resumeUpgrade')).upgrade.state, 'running')
})

await t.test('members and machines', async (t) => {
  const n2 = { path: ['n2'] }
  await api.call('listMembers')
  await api.call('getQuorum')
  await api.call('changeQuorum', { body: { voters: 1 } })
  await api.call('setRolePreference', { path: ['n1'], body: { preference: 'as-is' } })
  await api.call('transferLeadership', { body: { machine: 'n1' } })
  await api.call('connectToMachine', { body: { address: rack.host('n2').address } })
  await api.call('changeMachineLabels', { ...n2, body: { metadata: { disk: 'ssd', a: null } } })
  await api.call('drainMachine', { ...n2, body: { deadlineMs: 60_000 } })
  await api.call('listMachines')
  await api.call('undrainMachine', n2)
  await api.call('getCa')
  await api.call('rotateCa')
  // A machine connects again when it has its new certificate, which would break a call to it.
  await callUntil('getCa', {}, ({ isRotating }) => isRotating === false)
  await api.call('setRolePreference', { ...n2, body: { preference: 'worker' } })
  await waitFor(
    rack,
    'n2 is not a member',
    async () => (await api.call('listMembers')).members.length === 1,
  )
  await api.call('pauseUpgrade')
  await api.call('powerOffMachine', { ...n2, body: {} })
  t.equal((await api.call('removeMachine', { ...n2, body: { force: true } })).status, 'left')
})

await t.test('certificates', async (t) => {
  const { certificatePem, keyPem, rootPem } = await webCertificate(['localhost'])
  // A file server stands in for the CA. It serves the directory once, so the order fails.
  const server = `mkdir /run/ca; cd /run/ca; cat >both.pem; echo '{"newOrder": ""}' >directory
    openssl s_server -quiet -naccept 1 -accept 9443 -cert both.pem -WWW &>/dev/null </dev/null &
    until grep -q ':24E3 0*:0000 0A' /proc/net/tcp*; do sleep 0.05; done`
  await rack.sh('n1', ['bash', '-c', server], { input: certificatePem + keyPem })
  const settings = { 'acme-directory': 'https://localhost:9443/directory', 'acme-root': rootPem }
  await api.call('changeSettings', { body: { settings } })
  const file = unitFile('OverlayNetwork=site\nServiceHost=shop.test:80')
  await api.call('submitUnit', { path: ['site.service'], body: { file }, status: 201 })
  await api.call('addCertificate', { body: { certificatePem, keyPem } })
  await api.call('renewCertificate', { path: ['shop.test'] })
  t.match(await api.call('listCertificates'), {
    hosts: [{ host: 'shop.test' }],
    certificates: [{ name: 'localhost' }],
  })
  t.match(await api.call('listHosts'), { hosts: [{ host: 'shop.test' }] })
  t.same(await api.call('listRequests'), { requests: [] })
  const noRequests = { series: { requestsPerSecond: [null] } }
  t.match(await api.call('getHostRequests', { path: ['shop.test'] }), noRequests)
  t.match(await api.call('getServiceRequests', { path: ['shop.service'] }), noRequests)
  await api.call('listOperations')
  await api.call('deleteCertificate', { path: ['localhost'] })
})

await t.test('every operation has been called successfully', async (t) => {
  t.same(api.operationsWithoutSuccess, [], 'each operation needs a call in this file')
  t.comment(`${api.operations.length} operations`)
})
