/**
 * Tests `jangada alerts` with the leader's real delivery loop. Real HTTP and SMTP servers receive the alerts, and
 * reject the first delivery attempts.
 */
import t, { type Test } from 'tap'
import { fromUtf8 } from '../../../src/base/encoding/bytes.ts'
import { term } from '../../../src/base/ids.ts'
import { alertOf } from '../../../src/core/alerts/evaluate.ts'
import type { AlertRecord } from '../../../src/core/records/schemas/alert.ts'
import { alerts, notifications } from '../../../src/core/records/keyspace.ts'
import { Alerting, type AlertingOptions } from '../../../src/node/alerts/alerting.ts'
import { Deliveries } from '../../../src/node/leader/alerts/deliveries.ts'
import { createSender, newNotification } from '../../../src/node/alerts/send.ts'
import { ClusterKeys } from '../../../src/node/enrol/cluster-keys.ts'
import type { ControllerContext } from '../../../src/node/leader/context.ts'
import { directoryDisk } from '../../../src/platform/files/disk.ts'
import { networkNotifier } from '../../../src/platform/notifier.ts'
import type { Clock } from '../../../src/ports/clock.ts'
import { clock, crypto, ids, unitFile } from '../../node/api/fixture.ts'
import { noMetrics } from '../../sim/ports/logs-and-metrics.ts'
import { mailPassword, startMailServer, startWebhook } from '../../support/alert-receivers.ts'
import { callsTo } from '../../support/calls.ts'
import { makeTestCluster, pipedTerminal } from './fixture.ts'

const lost = alertOf(
  { name: 'JangadaMachineLost', severity: 'critical' },
  {
    subject: ids.n2,
    machine: { id: ids.n2, name: 'n2' },
    summary: 'n2 is lost',
    description: 'Next: check <!channel>',
  },
  Date.UTC(2026, 0, 1),
)
const failing = (unit: string): AlertRecord =>
  alertOf(
    { name: 'JangadaUnitFailing', severity: 'warning' },
    { subject: unit, unit, summary: `${unit} is failing`, description: 'Next: logs' },
    2e12,
  )

/** Starts a node as the leader. Its pauses between delivery attempts are a hundred times shorter than normal. */
async function startLeader(t: Test) {
  const cluster = await makeTestCluster(t, {
    sendTestAlert: (name) => alerting.sendTestAlert(name),
  })
  const { context, store, init } = cluster.node
  const key = await crypto.importKey(init.files.privateKeyPem)
  const stop = new AbortController()
  t.teardown(() => stop.abort())
  const options: AlertingOptions = {
    ...context,
    clusterKeys: new ClusterKeys({ ...context, key }),
    disk: directoryDisk(t.testdir()),
    notifier: networkNotifier(),
    metrics: noMetrics,
    url: () => 'http://10.77.0.1:7380/',
    machine: () => ({ id: ids.n1, name: 'n1' }),
    memberStore: () => store,
    memberStarted: Promise.resolve(),
    forwarder: { callLeader: (call, request) => callsTo(alerting.handlers()).call(call, request) },
    signal: stop.signal,
  }
  const alerting: Alerting = new Alerting(options)
  const after: Clock['after'] = (delayMs, fire) => clock.after(delayMs / 100, fire)
  const leader = { ...context, clock: { ...clock, after } } as unknown as ControllerContext
  new Deliveries(
    leader,
    { term: term(1), electedMs: 0, signal: stop.signal },
    createSender(options),
  ).start()
  const notify = (status: 'firing' | 'resolved'): void => {
    const notification = newNotification(context, {
      rule: lost.rule,
      status,
      title: lost.summary,
      alerts: [lost],
    })
    store.put(notifications.put(notification, notification.id))
  }
  const add = (line: string, secret = '') =>
    cluster.jangada(`alert receiver add ${line}`, { terminal: pipedTerminal(`${secret}\n`) })
  return { ...cluster, notify, add }
}

t.test('receivers that fail at first get the alert and then its resolution', async (t) => {
  const { jangada, node, add, notify } = await startLeader(t)
  t.match((await jangada('alert receiver ls')).err, 'alerts are sent to nobody')
  const webhook = await startWebhook(t, [503, 0])
  const slack = await startWebhook(t, [429])
  const { privateKeyPem: key, certificatePem: cert } = node.init.files
  const smtp = await startMailServer(t, [451], { key, cert })
  await add('pager --type webhook', webhook.url)
  await add('chat --type slack', slack.url)
  await add(
    `mail --type email --smtp ${smtp.url} --from j@example.com --to a@example.com --to b@example.com`,
  )
  notify('firing')
  notify('resolved')
  while ((await node.store.range(notifications.range, 'local')).items.length > 0)
    await new Promise(setImmediate)

  const payloads = webhook.requests.map(({ body }) => JSON.parse(body))
  t.same(
    payloads.map(({ status }) => status),
    ['firing', 'firing', 'firing', 'resolved'],
  )
  t.equal(new Set(webhook.requests.map(({ headers }) => headers['idempotency-key'])).size, 2)
  const labels = { alertname: 'JangadaMachineLost', severity: 'critical', machine: 'n2' }
  t.match(payloads[2], {
    version: '4',
    receiver: 'pager',
    commonLabels: labels,
    alerts: [
      {
        labels,
        startsAt: '2026-01-01T00:00:00.000Z',
        endsAt: '0001-01-01T00:00:00Z',
        fingerprint: /^[0-9a-f]{16}$/,
      },
    ],
  })
  t.match(payloads[3].alerts, [{ fingerprint: payloads[2].alerts[0].fingerprint, endsAt: /^20/ }])
  t.match(
    slack.requests.slice(1).map(({ body }) => JSON.parse(body)),
    [
      {
        text: '[FIRING] n2 is lost',
        attachments: [{ color: 'danger', text: 'Next: check &lt;!channel&gt;' }],
      },
      { text: '[RESOLVED] n2 is lost', attachments: [{ color: 'good' }] },
    ],
  )
  const subjects = smtp.messages.map(({ text }) => /^Subject: (.*)\r$/m.exec(text)?.[1])
  t.same(subjects, ['[FIRING] n2 is lost', '[FIRING] n2 is lost', '[RESOLVED] n2 is lost'])
  t.same(smtp.messages[1]?.to, ['a@example.com', 'b@example.com'])
  t.match(
    (await jangada('alert receiver ls')).out,
    /mail +email +a@example.com,b@example.com +\ds ago +0 +-\n/,
  )
})

t.test('"receivers test" explains a failure, and no output or record has a secret', async (t) => {
  const { jangada, node, add } = await startLeader(t)
  const webhook = await startWebhook(t, [404])
  const smtp = await startMailServer(t, [], { disabledCommands: ['STARTTLS'] })
  const email = '--type email --from j@example.com --to a@example.com --username j --smtp'
  const results = [
    await add('pager --type webhook', webhook.url),
    await jangada('alert receiver test pager'),
    await jangada('alert receiver test pager'),
    await add(`mail ${email} ${smtp.url}`, mailPassword),
    await jangada('alert receiver test mail'),
    await add('other --type slack', 'ftp://example.com/s3cr3t'),
    await add(`other ${email} smtp://j:s3cr3t@example.com`, mailPassword),
    await add(`${webhook.url} --type slack`, webhook.url),
    await jangada('alert receiver rm none'),
  ]
  t.same(
    results.map(({ code }) => code),
    [0, 1, 0, 0, 1, 2, 2, 2, 1],
  )
  t.match(results[1]?.err, 'the receiver pager did not get the test: HTTP 404: /****/')
  t.same(
    webhook.requests.slice(1).map(({ body }) => JSON.parse(body).status),
    ['firing', 'resolved'],
  )
  const malformed = await node.ask('PUT', '/v1/receivers/x', { kind: 'email', url: webhook.url })
  t.equal(malformed.status, 400)
  for (const line of [
    'alert receiver ls --json',
    'events --json',
    'cluster audit --json',
    'status --json',
  ])
    results.push(await jangada(line))
  const { items } = await node.store.range({ key: '/', rangeEnd: '0' }, 'local')
  const stored = items.map(({ value }) => fromUtf8(value))
  t.notMatch(JSON.stringify([results, malformed.text, stored]), 's3cr3t')
  t.match((await jangada('alert receiver rm pager')).out, 'Receiver pager removed')
  t.match((await jangada('events')).out, /root on n1 +the receiver pager was removed/)
})

t.test('"receivers test" names the refusal of one recipient among several', async (t) => {
  const { jangada, add } = await startLeader(t)
  const unknown = Object.assign(new Error('no such user'), { responseCode: 550 })
  const smtp = await startMailServer(t, [], {
    disabledCommands: ['STARTTLS'],
    onRcptTo: ({ address }, _session, done) =>
      done(address === 'b@example.com' ? unknown : undefined),
  })
  await add(
    `mail --type email --smtp ${smtp.url} --from j@example.com --to a@example.com --to b@example.com`,
    '',
  )
  t.match(await jangada('alert receiver test mail'), { code: 1, err: /550/ })
  t.same(smtp.messages[0]?.to, ['a@example.com'])
})

t.test('each client sees the alerts that its permissions allow', async (t) => {
  const { jangada, node } = await makeTestCluster(t)
  t.match((await jangada('alerts')).err, 'no alert fires')
  for (const alert of [lost, failing('mine.service'), failing('other.service')])
    node.store.put(alerts.put(alert, alert.rule, alert.subject))
  t.match(
    (await jangada('alerts')).out,
    /^SINCE.*\n.*critical +JangadaMachineLost +n2 is lost\n.*mine.service is failing\n/,
  )
  t.match((await jangada('alerts --full')).out, 'Next: logs')
  const runWithToken = async (permissions: string, line: string) => {
    const token = (await jangada(`token add ${permissions}`)).out.trim()
    return jangada(`${line} --token-file -`, { terminal: pipedTerminal(token) })
  }
  t.match(
    (await runWithToken('--scope monitor', 'alerts --full')).out,
    /^(?![^]*Next)[^]*n2 is lost/,
  )
  t.equal(
    (await runWithToken('--scope read --units mine*', 'alerts --no-legend --fields problem')).out,
    'mine.service is failing\n',
  )
  t.match((await runWithToken('--scope deploy', 'alert receiver ls')).err, 'JGD_FORBIDDEN')
})

t.test('silences are added, listed and removed, with their author', async (t) => {
  const { jangada, node } = await makeTestCluster(t)
  node.store.put(alerts.put({ ...lost, silencedBy: 's' }, lost.rule, lost.subject))
  t.match((await jangada('alerts')).out, /critical, silenced +JangadaMachineLost/)
  t.match((await jangada('alert silences')).err, 'no alert is silenced')
  const added = await jangada(
    `alert silence --machine n2 --rule ${lost.rule} --for 2h --reason disk`,
  )
  t.match(added.out, 'Alerts with rule=JangadaMachineLost machine=n2 are silenced for 2h0m\n')
  await node.ask('PUT', '/v1/units/web@.service', { file: unitFile() })
  await jangada('alert silence add --unit web@ --reason 42')
  t.match(
    (await jangada('alert silences --no-legend')).out,
    /^\w{8} +unit=web@.service +1h0m +root on n1 +42\n\w{8} +rule=\w+ machine=n2 +2h0m +root on n1 +disk\n$/,
  )
  const remove = /jangada (alert silence rm \w+)/.exec(added.out)?.[1] ?? ''
  t.match(await jangada(remove), { code: 0, out: /^Silence \w{8} removed/ })
  t.match((await jangada(remove)).err, 'JGD_NOT_FOUND')
  t.notMatch((await jangada('alert silence ls')).out, 'disk')
  t.match(
    (await jangada('events')).out,
    /root on n1 +the silence .* was added for 120 min \(disk\)[^]*was removed/,
  )
})

t.test('the silence of one instance names the command that covers its service', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  await node.ask('PUT', '/v1/units/web@1.service', { file: unitFile() })
  const { out } = await jangada('alert silence --unit web@1 --reason test')
  const option = /--unit \S+/.exec(out)?.[0] ?? ''
  t.match((await jangada(`alert silence ${option} --reason test`)).out, 'unit=web@.service')
})

t.test('a silence that is wrong, not permitted or one too many is refused', async (t) => {
  const { jangada, node } = await makeTestCluster(t)
  for (const [options, err] of [
    ['--for 1h', /would match all alerts/],
    ['--machine n9', /has no machine n9/],
    ['--project a/b', /there is no project/],
    ['--unit a/b', /not the name of a unit/],
    ['--unit wbe', /unit wbe.service does not exist/],
    ['--rule MachineLost', /there is no rule[^]*JangadaMachineLost/],
    ['--rule JangadaQuorumLost', /cannot be silenced/],
    ['--machine n2 --for 31d', /from 1s to 30d/],
  ] as const)
    t.match((await jangada(`alert silence ${options} --reason a`)).err, err)
  t.match((await jangada('alert silence --machine n2')).err, 'reason')
  for (const permissions of ['--scope read', '--scope deploy --units web*']) {
    const terminal = pipedTerminal((await jangada(`token add ${permissions}`)).out.trim())
    const line = 'alert silence --unit web --reason a --token-file -'
    t.match((await jangada(line, { terminal })).err, 'JGD_FORBIDDEN', permissions)
  }
  t.equal((await jangada('alert silences')).out, '')
  const body = { machine: 'n2', durationMs: 1000, reason: 'a' }
  for (let count = 0; count < 100; count += 1) await node.ask('POST', '/v1/silences', body)
  t.match((await jangada('alert silence --machine n2 --reason a')).err, 'JGD_TOO_MANY')
})
