/** Tests what the dashboard shows to each kind of client. `test/dashboard` looks at the pages in a browser. */
import t, { type Test } from 'tap'
import { fromUtf8 } from '../../../../src/base/encoding/bytes.ts'
import { blobImageName } from '../../../../src/base/units/blobs.ts'
import * as keyspace from '../../../../src/core/records/keyspace.ts'
import type { BackupTarget } from '../../../../src/core/records/schemas/backup.ts'
import { eventRecord } from '../../../../src/core/records/schemas/event.ts'
import { pagePaths, type Screen } from '../../../../src/node/api/dashboard/views.ts'
import { listRecords } from '../../../../src/node/cluster-state/follow.ts'
import { exclusionEvent } from '../../../../src/node/workloads/jobs/events.ts'
import type { Clock } from '../../../../src/ports/clock.ts'
import { callApi } from '../../../support/call-api.ts'
import { runs } from '../../../support/unit-state.ts'
import { type AskOptions, clock, machine, type Node } from '../fixture.ts'
import { putJob } from '../sample-jobs.ts'
import { idOf, runOn, sampleCluster, createTokenText } from './sample-cluster.ts'
import { sampleForecast } from './sample-forecast.ts'
import { addHosts } from './sample-hosts.ts'
import { judge } from './sample-shop.ts'
import * as upkeep from './sample-upkeep.ts'

const anonymous: AskOptions = { listener: 'plain' }
const withToken = (bearer: string): AskOptions => ({ listener: 'tls', bearer })
const urls = [
  ...Object.values(pagePaths),
  '/unit?name=mail.service',
  '/unit?name=shop-web@.service',
  '/unit?name=web@1.service',
  '/project?name=shop&revision=4',
  '/unit?name=shop-proxy@.service',
  '/job?name=load',
  '/unit?name=load@3124.service',
  '/machine?name=n5',
  '/machine?name=n11',
  '/keys?name=/config/shop/currency',
]

/** No time passes on this clock, so a page waits for all its parts, however busy the computer is. */
const stoppedClock: Clock = {
  ...clock,
  monotonicMs: () => 0,
  after: (delayMs, fire) =>
    delayMs <= 100 ? clock.after(delayMs, fire) : { cancel: () => undefined },
}

async function clusterFor(t: Test): Promise<Node> {
  const stop = new AbortController()
  t.teardown(() => stop.abort())
  return sampleCluster(stop.signal, { clock: stoppedClock })
}

async function open(node: Node, url: string, client: AskOptions) {
  const response = await node.ask('GET', url, undefined, client)
  const json = /type="application\/json">(.*)<\/script>/.exec(response.text)?.[1] ?? 'null'
  return { ...response, screen: JSON.parse(json) as Screen }
}

/** Opens every page as `client`, and returns the `secrets` that appear on at least one page. */
async function visibleTexts(
  node: Node,
  client: AskOptions,
  secrets: readonly string[],
  pages = urls,
): Promise<string[]> {
  let all = ''
  for (const url of pages) all += (await open(node, url, client)).text
  return secrets.filter((secret) => all.includes(secret))
}

t.test('the page of a placed unit ranks the best other machine', async (t) => {
  const node = await clusterFor(t)
  const reader = withToken(await createTokenText(node, 'read'))
  const { text } = await open(node, '/unit?name=mail.service', reader)
  t.match(text, /\bn\d+: (it may run here|the first choice): /)
})

t.test(
  'the first page shows readers when backups were verified, but not where they are',
  async (t) => {
    const node = await clusterFor(t)
    const keep = { last: 1, daily: 0, weekly: 0, monthly: 0 }
    const target: BackupTarget = {
      v: 1,
      url: '/mnt/vault',
      settings: { cron: '0 3 * * *', timeZone: 'UTC', keep, volumes: ['*'], excluded: [] },
      sealed: '',
      activeSinceMs: 1,
      handledRanges: [],
      dueMs: 9,
      success: { startedMs: 2, endedMs: 3, revision: 1 },
      verification: {
        dueMs: 9,
        succeededMs: 4,
        failure: { code: 'JGD_BACKUP_DAMAGED', message: '/mnt/vault' },
      },
    }
    node.store.put(keyspace.backupTargets.put(target, 'a'))
    const reader = withToken(await createTokenText(node, 'read'))
    t.match((await open(node, '/', reader)).text, />Verified<.*>verification failed</)
    for (const url of ['/', '/v1/status']) {
      const { text } = await open(node, url, reader)
      t.match(text, '"verifiedMs":4')
      t.notMatch(text, '/mnt/vault')
    }
    for (const url of ['/', '/status'])
      t.notMatch((await open(node, url, anonymous)).text, 'verifiedMs')
  },
)

/** The text that a person reads on the page. */
async function shownOn(node: Node, url: string, client: AskOptions): Promise<string> {
  const { text } = await open(node, url, client)
  return text.replaceAll(/<script[^]*?<\/script>|<[^>]*>/g, ' ').replaceAll(/ +/g, ' ')
}

t.test('the page of backups says what a restore would bring back', async (t) => {
  const node = await clusterFor(t)
  const reader = withToken(await createTokenText(node, 'read'))
  const shown = () => shownOn(node, '/backups', reader)
  const putTarget = (changes: Partial<BackupTarget>): void => {
    node.store.put(
      keyspace.backupTargets.put(upkeep.sampleTarget(['db', 'shop_pgdata'], changes), 'a'),
    )
  }
  t.match(await shown(), /There is no backup.*jangada backup add/)
  putTarget({})
  t.match(await shown(), /can be restored The backup is 7 h old.* saved db/)
  putTarget({ machine: idOf(1), dueMs: 1 })
  t.match(await shown(), /Backups 1 need attention.*not certain.*lost with them.*Target 1 overdue/)
  await upkeep.addScheduledService(node)
  upkeep.addBackups(node)
  t.match(
    await shown(),
    /would lack 2 .* missing db Not in.* missing \S+reports In a host path.* saved shop_pgdata.* left out \S+cache/,
  )
})

t.test(
  'backups and upgrades need the scope read without limits, and targets the scope admin',
  async (t) => {
    const node = await clusterFor(t)
    upkeep.addBackups(node)
    await upkeep.addUpgrade(node)
    await upkeep.addReboot(node, 12)
    const forReaders = ['shop_uploads', 'backup failed', '0.6.2', 'no space', 'it is switched off']
    const texts = [...forReaders, 'vault', 'storing']
    const pages = ['/', '/backups', '/upgrade']
    const monitor = withToken(await createTokenText(node, 'monitor'))
    const limited = withToken(await createTokenText(node, 'deploy', { units: ['shop-*'] }))
    for (const client of [anonymous, monitor, limited]) {
      t.same(await visibleTexts(node, client, texts, pages), [])
      for (const url of ['/backups', '/upgrade'])
        t.equal((await open(node, url, client)).status, 403)
    }
    const deployer = withToken(await createTokenText(node, 'deploy'))
    t.same(await visibleTexts(node, deployer, texts, pages), forReaders)
    t.same(await visibleTexts(node, withToken(node.init.adminToken), texts, pages), texts)
    t.match(await shownOn(node, '/', anonymous), 'Upgrade 1 need attention')
    await node.ask('PATCH', '/v1/settings', { settings: { status: 'counts' } })
    t.notMatch(await shownOn(node, '/', anonymous), 'Upgrade 1')
  },
)

t.test(
  'the page of an upgrade shows the turn of each machine, even without a quorum',
  async (t) => {
    const node = await clusterFor(t)
    const reader = withToken(await createTokenText(node, 'read'))
    await upkeep.addUpgrade(node)
    await upkeep.addReboot(node, 12)
    node.store.leadership = { ...node.store.leadership, hasQuorum: false }
    const shown = await shownOn(node, '/upgrade', reader)
    t.match(shown, /3 of 12 machines.*0.7.0 has failed: n2 has no space.*upgrade resume.*n2 failed/)
    t.match(shown, /2 of 5 machines.*n8 rebooted n12 rebooting n1 waiting/)
  },
)

t.test('a machine that reboots in its turn is lost only once the reboot has failed', async (t) => {
  const node = await clusterFor(t)
  const volume = { name: 'spool', machine: idOf(5), driver: 'local', unit: 'mail.service' }
  node.store.put(keyspace.volumes.put({ v: 1, ...volume, sinceMs: 1 }, idOf(5), volume.name))
  await upkeep.addReboot(node, 5)
  const reader = withToken(await createTokenText(node, 'read'))
  for (const url of ['/', '/machines', '/members', '/volumes', '/unit?name=browser@5.service'])
    t.match(await shownOn(node, url, reader), /n5 (voter |machine )?rebooting/, url)
  t.match(await shownOn(node, '/', anonymous), '1 machine is lost')
  const failed = await clusterFor(t)
  await upkeep.addReboot(failed, 5, { state: 'failed' })
  t.match(await shownOn(failed, '/', anonymous), /2 machines are lost.*n5 lost/)
})

t.test('a scheduled service shows its last and next run to those who have signed in', async (t) => {
  const node = await clusterFor(t)
  await upkeep.addScheduledService(node)
  const own = withToken(await createTokenText(node, 'read', { units: ['reports-*'] }))
  const other = withToken(await createTokenText(node, 'read', { units: ['shop-*'] }))
  for (const url of ['/project?name=reports', '/unit?name=reports-daily@.service']) {
    t.match(await shownOn(node, url, own), /Last run:? succeeded · 9 h ago Next run:? in \d/)
    t.match(await shownOn(node, url, anonymous), 'daily scheduled')
    t.notMatch((await open(node, url, anonymous)).text, /0 \/ 0|Lisbon/)
  }
  t.notMatch((await open(node, '/v1/services', other)).text, 'reports')
})

t.test('only readers without limits see the prediction', async (t) => {
  const node = await clusterFor(t)
  const reader = withToken(await createTokenText(node, 'read'))
  t.match((await open(node, '/what-if', reader)).text, /Checked 42 s ago.*is only on n3/)
  const monitor = withToken(await createTokenText(node, 'monitor'))
  const limited = withToken(await createTokenText(node, 'read', { units: ['shop-*'] }))
  for (const client of [anonymous, monitor, limited]) {
    t.match((await open(node, '/what-if', client)).screen.view.page, {
      kind: 'notice',
      status: 403,
    })
    for (const url of ['/v1/what-if/worst', '/v1/what-if/summary'])
      t.notMatch((await open(node, url, client)).text, 'shop_pgdata')
  }
})

t.test('a prediction from before a change is not shown as current', async (t) => {
  const stop = new AbortController()
  t.teardown(() => stop.abort())
  const askForecast = async () => ({ ...sampleForecast(2), critical: [], isCurrent: false })
  const node = await sampleCluster(stop.signal, { clock: stoppedClock, askForecast })
  const { text } = await open(node, '/what-if', withToken(node.init.adminToken))
  t.match(text, 'This prediction is out of date')
  t.notMatch(text, 'any one machine')
})

t.test('pages show a built image by its name', async (t) => {
  const node = await clusterFor(t)
  const image = blobImageName('built-web', 'amd64', 'a'.repeat(64))
  for (const { value } of await listRecords(node.store, keyspace.states, 'local')) {
    if (!value.unit.startsWith('shop-web@')) continue
    const state = { ...value, image, message: `pulling ${image}` }
    node.store.put(keyspace.states.put(state, value.machine, value.unit))
  }
  const reader = withToken(await createTokenText(node, 'read'))
  for (const url of [
    '/project?name=shop',
    '/unit?name=shop-web@.service',
    '/unit?name=shop-web@1.service',
  ]) {
    const shown = (await open(node, url, reader)).text.replaceAll(/<script[^]*?<\/script>/g, '')
    t.ok(shown.includes('built-web'), url)
    t.same(shown.match(/.{60}jangada\.invalid/g), null, url)
  }
})

t.test("pages use Compose's names for a project, and systemd's for a unit file", async (t) => {
  const node = await clusterFor(t)
  const message = 'web@1.service, shop-web@1.service, shop-web-job@1.service and old-app@1.service'
  const deployment = { kind: 'project.changed', project: 'old', units: ['old-app@.service'] }
  const event = eventRecord(9e12, { ...deployment, severity: 'info', message })
  node.store.put(keyspace.events.put(event, keyspace.eventKey(event.atMs, event.kind)))
  const reader = withToken(await createTokenText(node, 'read'))
  for (const [url, expected] of [
    ['/events?filter=old-app-1', 'web@1.service, shop-web-1, shop-web-job-1 and old-app-1'],
    ['/unit?name=web@1.service', 'web@1.service · Jangada'],
    ['/unit?name=web@1.service', 'instance of web@.service'],
    ['/unit?name=shop-web@1.service', 'shop-web-1 · Jangada'],
    ['/unit?name=shop-web@9.service', 'Unit shop-web-9 does not exist'],
  ] as const) {
    const { text } = await open(node, url, reader)
    t.match(text.replaceAll(/<script[^]*?<\/script>|<[^>]*>/g, ''), expected, expected)
  }

  const toldOn = async (url: string, client: AskOptions) =>
    (await open(node, url, client)).screen.view.frame.projectServices
  const limited = withToken(await createTokenText(node, 'read', { units: ['shop-proxy@*'] }))
  t.same(await toldOn('/machines', reader), [], 'a view has only the services that its page names')
  t.same(await toldOn('/project?name=shop', limited), ['shop-proxy@.service'])
  for (const name of ['shop-db', 'shop-db-job', 'old-app'])
    t.same(await toldOn(`/unit?name=${name}@1.service`, limited), [], `${name} stays hidden`)
  t.same(await toldOn('/unit?name=old-app@1.service', anonymous), [], 'deployments are not public')
})

t.test('the list of volumes shows the age of each copy', async (t) => {
  const node = await clusterFor(t)
  const { text } = await open(node, '/volumes', withToken(await createTokenText(node, 'read')))
  const [shown = ''] = text.replaceAll(/<script[^]*?<\/script>|<[^>]*>/g, ' ').match(/ db .*/) ?? []
  t.match(shown, /first copy +n3 .*\d.* old +n4 +none yet/)
})

t.test('the page of a machine shows the age of its system image, if it runs one', async (t) => {
  const node = await clusterFor(t)
  const imageDate = new Date(clock.wallMs() - 100 * 86_400_000).toISOString().slice(0, 10)
  node.store.put(machine(idOf(5), 'n5', { imageDate }))
  const reader = withToken(await createTokenText(node, 'read'))
  const pageOf = async (name: string, client = reader): Promise<string> =>
    (await open(node, `/machine?name=${name}`, client)).text
  t.match(await pageOf('n5'), /system image(<[^>]*>)+10[01] d/)
  t.notMatch(await pageOf('n4'), 'system image')
  t.notMatch(await pageOf('n5', anonymous), imageDate)
})

t.test('a page names the token of its viewer, and the revoked token of an author', async (t) => {
  const node = await clusterFor(t)
  const add = async (name: string) =>
    withToken((await node.ask('POST', '/v1/tokens', { name, role: 'deploy' })).value.token)
  await node.ask(
    'POST',
    '/v1/units/mail.service/state',
    { desired: 'inactive' },
    await add('alice'),
  )
  await node.ask('DELETE', '/v1/tokens/alice')
  const { text } = await node.ask('GET', '/unit?name=mail.service', undefined, await add('bob'))
  t.ok(text.includes('token alice'))
  t.ok(text.includes('>bob</span>'))
})

t.test('the dashboard shows each scope only what the API would return to it', async (t) => {
  const node = await clusterFor(t)
  const secrets = ['/var/lib/docker', 'hunter2', 'EUR', '7c3e7c3e', 'Placed on', '(current)']
  secrets.push('Olinda', 'Recife', 'no response within', 'person:3', 'Next run')
  secrets.push(
    'swordfish',
    'through the proxy',
    ':443',
    'shop_pgdata',
    'token ana',
    'has not passed',
  )
  secrets.push('Since revision')
  t.same(await visibleTexts(node, anonymous, secrets), [])
  t.same(await visibleTexts(node, withToken(await createTokenText(node, 'monitor')), secrets), [
    '/var/lib/docker',
    'Next run',
  ])
  t.same(await visibleTexts(node, withToken(await createTokenText(node, 'read')), secrets), secrets)
  const { screen } = await open(node, '/events?filter=hunter2', anonymous)
  t.match(screen.view.page, { events: { total: 0 } }, 'a filter does not reveal hidden text')
  const system = await open(node, '/keys?filter=/jangada/', withToken(node.init.adminToken))
  t.equal(system.status, 401, 'not even an admin sees the system records')
})

t.test('a token that is limited to some units sees no others', async (t) => {
  const node = await clusterFor(t)
  const client = withToken(await createTokenText(node, 'deploy', { units: ['web@*'] }))
  const texts = [
    'web@1.service',
    'db.service',
    'browser@',
    'exim',
    'shop-db',
    'hunter2',
    'EUR',
    'n13',
    'name=load',
    'job instance',
    'render',
    'nightly',
  ]
  t.same(await visibleTexts(node, client, texts), ['web@1.service'])
  t.equal((await open(node, '/unit?name=mail.service', client)).status, 404)
})

t.test('a token that is limited to one service sees no more of its project', async (t) => {
  const node = await clusterFor(t)
  const client = withToken(await createTokenText(node, 'deploy', { units: ['shop-proxy@*'] }))
  const texts = ['caddy', 'acme', 'swordfish', 'shop-db', 'shop_pgdata', '(current)']
  t.same(await visibleTexts(node, client, texts), ['caddy'])
})

t.test("a project's token sees its revisions, and that of another project does not", async (t) => {
  const node = await clusterFor(t)
  const seenWith = async (limits: object) => {
    const client = withToken(await createTokenText(node, 'deploy', limits))
    return visibleTexts(node, client, ['(current)', 'exim', 'hunter2', 'EUR', 'nightly'])
  }
  t.same(await seenWith({ project: 'shop' }), ['(current)'])
  t.same(await seenWith({ project: 'blog' }), [])
})

t.test('pages show readers the routes that are failing or down', async (t) => {
  const node = await clusterFor(t)
  addHosts(t, node)
  const rule = 'JangadaHostErrors'
  const unit = 'shop-web@.service'
  const texts = { summary: '', description: '', machine: '', machineName: '' }
  const alert = { v: 1, rule, subject: unit, unit, severity: 'critical', sinceMs: 0 } as const
  node.store.put(keyspace.alerts.put({ ...alert, ...texts }, rule, unit))
  const client = withToken(await createTokenText(node, 'read', { project: 'shop' }))
  const outages = [{ state: 'failing', health: 'bad' }, { state: 'down' }]
  const { screen, text } = await open(node, '/project?name=shop', client)
  t.match(screen.view.page, {
    project: { state: 'down', health: 'bad' },
    outages: outages.toReversed(),
  })
  t.match(text.replaceAll(/<[^>]*>/g, ''), 'shop.example.com is failing')
  t.match((await open(node, '/hosts', client)).screen.view.page, {
    hosts: { items: [...outages, { state: 'up', certificate: { note: /^$/ } }] },
  })
  t.notMatch((await open(node, '/project?name=shop', anonymous)).text, 'shop.example.com')

  const host = 'shop.example.com'
  node.store.put(keyspace.hosts.put({ v: 1, host, service: unit, project: 'shop' }, host), {
    kind: 'delete',
    key: keyspace.hosts.key('mail.example.com'),
  })
  const reader = withToken(await createTokenText(node, 'deploy', { project: 'shop' }))
  t.match((await open(node, '/applications', reader)).screen.view.page, {
    applications: { items: [{ name: 'shop', state: 'failing', health: 'bad' }] },
  })
  t.match((await node.ask('GET', '/v1/checks')).text, '"HostErrors"', 'so does doctor')
})

t.test('a token that is limited to the instances of a job sees that job', async (t) => {
  const node = await clusterFor(t)
  const client = withToken(await createTokenText(node, 'read', { units: ['load@*'] }))
  t.same(await visibleTexts(node, client, ['Recife', 'thumbnails', 'render']), ['Recife'])
  const one = withToken(await createTokenText(node, 'read', { units: ['load@3124.service'] }))
  t.equal((await open(node, '/job?name=load', one)).status, 404)
})

t.test('only the scope read shows the machines that a job excludes, and the error', async (t) => {
  const node = await clusterFor(t)
  const exclusion = {
    machine: idOf(5),
    machineName: 'n5',
    failure: 'no runtime',
    failedGeneration: 1,
    count: 1,
  }
  putJob(node, 'sick', { total: 9, exclusions: [{ ...exclusion, untilMs: 1 }] })
  const event = eventRecord(clock.wallMs(), exclusionEvent('sick', exclusion))
  node.store.put(keyspace.events.put(event, keyspace.eventKey(event.atMs, event.kind)))
  const visibleTo = async (client: AskOptions) => {
    const { text } = await node.ask('GET', '/job?name=sick', undefined, client)
    return ['Excluded machines', 'no runtime'].filter((each) => text.includes(each))
  }
  t.same(await visibleTo(anonymous), [])
  t.same(await visibleTo(withToken(await createTokenText(node, 'monitor'))), [])
  t.equal((await visibleTo(withToken(await createTokenText(node, 'read')))).length, 2)
})

t.test('a service has the health that the leader has judged', async (t) => {
  const node = await clusterFor(t)
  await judge(node, 'db.service', 1, { phase: 'paused' })
  await judge(node, 'shop-db@.service', 1, { phase: 'blocked' })
  const { page } = (await open(node, '/applications?filter=db', anonymous)).screen.view
  const items = [
    { name: 'shop', health: 'bad', state: 'blocked' },
    { name: 'db.service', health: 'bad', state: 'paused' },
  ]
  t.has(page, { applications: { items } })
})

t.test('a service has stopped units by what is wanted, whatever its containers do', async (t) => {
  const pageOf = async (node: Node) =>
    (await open(node, '/unit?name=shop-db@.service', anonymous)).screen.view.page

  const stopping = await clusterFor(t)
  await judge(stopping, 'shop-db@.service', 0, { phase: 'stopped' })
  t.has(
    await pageOf(stopping),
    { service: { counts: { good: 1 }, hasStoppedUnits: true } },
    'the container of a stopped unit still runs',
  )

  const moving = await clusterFor(t)
  runOn(moving, 'shop-db@1.service', 4, { run: runs.failed })
  t.has(
    await pageOf(moving),
    { service: { counts: { good: 1, bad: 1 }, hasStoppedUnits: false } },
    'a unit that moves has two containers',
  )
})

t.test('the page of a job needs a name', async (t) => {
  const { status, screen } = await open(await clusterFor(t), '/job', anonymous)
  t.match([status, JSON.stringify(screen)], [404, 'lacks the name of a job'])
})

t.test('job instances are listed on the job page, and do not count as units', async (t) => {
  const node = await clusterFor(t)
  const pageAt = async (url: string) => (await open(node, url, anonymous)).screen.view.page
  t.has(await pageAt('/job?name=load'), {
    job: { state: 'running', done: 3120 },
    instances: { total: 64, items: [{ name: 'load@3124.service', state: 'running' }] },
  })
  t.has(await pageAt('/'), {
    units: { good: 51, waiting: 1, bad: 1, off: 0 },
    details: { jobs: { total: 2 } },
  })
  t.has(await pageAt('/applications?filter=load'), { applications: { total: 0 } })
  t.has(await pageAt('/machine?name=n5'), { jobs: [{ name: 'load', instances: 6 }] })
})

t.test('the TLS listener makes the browser prompt for a password', async (t) => {
  const node = await clusterFor(t)
  for (const url of ['/', '/live?view=cluster']) {
    t.match(await node.ask('GET', url, undefined, { listener: 'tls' }), {
      status: 401,
      headers: { 'www-authenticate': 'Basic realm="Jangada"' },
    })
  }
})

t.test('the setting status=counts hides the details, even on an open page', async (t) => {
  const node = await clusterFor(t)
  await open(node, '/', anonymous)
  const stop = new AbortController()
  t.teardown(() => stop.abort())
  const client = { ...anonymous, disconnectSignal: stop.signal }
  const { chunks } = await callApi(node.api, {
    method: 'GET',
    url: '/live?view=applications',
    client,
  })
  const events = chunks![Symbol.asyncIterator]()
  const nextEvent = async (): Promise<string> => fromUtf8((await events.next()).value)
  t.match(await nextEvent(), 'db.service')
  await node.ask('PATCH', '/v1/settings', { settings: { status: 'counts' } })
  t.match(await nextEvent(), 'this page is not public')
  t.same(
    await visibleTexts(node, anonymous, [
      'db.service',
      'n12',
      'rack-1',
      'render',
      '1 machine is lost',
    ]),
    ['1 machine is lost'],
  )
  await node.ask('PATCH', '/v1/settings', { settings: { status: 'off' } })
  t.match(await open(node, '/', anonymous), {
    status: 403,
    screen: { view: { frame: { node: /^$/, version: /^$/ } } },
  })
  t.equal((await open(node, '/', withToken(node.init.adminToken))).status, 200)
})

t.test('text from records and from the URL is escaped', async (t) => {
  const node = await clusterFor(t)
  const name = `</script><i id="x">'&`
  const event = eventRecord(9e15, { kind: name, severity: 'info', message: name, unit: name })
  node.store.put(
    machine(idOf(2), 'n2', { name, metadata: { 'failure-domain': name }, address: name }),
    keyspace.events.put(event, keyspace.eventKey(9e12, 'x')),
  )
  for (const url of ['/', '/machines', '/events', `/unit?name=${encodeURIComponent(name)}`]) {
    const { text, headers } = await open(node, url, anonymous)
    t.match(text, '&lt;/script>', url)
    t.notMatch(text, '<i id')
    t.match(headers, { 'content-security-policy': /default-src 'none'; script-src 'self';/ })
  }
})

t.test('a long list is paginated, and sorts names numerically', async (t) => {
  const node = await clusterFor(t)
  for (let number = 13; number <= 130; number += 1)
    node.store.put(machine(idOf(number), `n${number}`))
  const namesOn = async (url: string): Promise<string[]> => {
    const { page } = (await open(node, url, anonymous)).screen.view
    return page.kind === 'machines' ? page.machines.items.map(({ name }) => name) : []
  }
  t.same(
    (await namesOn('/machines')).slice(0, 4),
    ['n12', 'n11', 'n1', 'n2'],
    'problems come first',
  )
  t.equal((await namesOn('/machines?page=2'))[0], 'n101')
  t.equal((await namesOn('/machines?page=9')).length, 30, 'a page past the end shows the last page')
})

t.test(
  'the page of a project lists its deployments, but not events that only mention it',
  async (t) => {
    const node = await clusterFor(t)
    const message = 'a stranger names the project shop'
    const event = eventRecord(9e12, { kind: 'project.changed', severity: 'info', message })
    node.store.put(keyspace.events.put(event, keyspace.eventKey(event.atMs, event.kind)))
    const { text } = await open(
      node,
      '/project?name=shop',
      withToken(await createTokenText(node, 'read')),
    )
    t.match(text, 'of the project shop was deployed')
    t.notMatch(text, message)
  },
)
