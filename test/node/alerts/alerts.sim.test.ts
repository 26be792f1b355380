/** Alerts and their notifications, in simulated clusters. */
import t from 'tap'
import { parseSubnet } from '../../../src/base/network/ipv4.ts'
import { keepFiringMs } from '../../../src/core/alerts/evaluate.ts'
import type { alertmanagerPayload } from '../../../src/core/alerts/formats.ts'
import { rules as allRules } from '../../../src/core/alerts/rules.ts'
import {
  backupTargets,
  floatingAddresses,
  alertTimers,
  notifications,
  tokens,
} from '../../../src/core/records/keyspace.ts'
import type {
  AlertsResponse,
  ReceiversResponse,
} from '../../../src/node/api/alerts/response-schemas.ts'
import { decideRemove } from '../../../src/node/workloads/jobs/decisions.ts'
import { parseCalendar } from '../../../src/node/workloads/schedules/calendar.ts'
import { claimHost, pointHostsAt } from '../../sim/helpers/certificate-helpers.ts'
import {
  eventMessages,
  putKey,
  startCluster,
  startWithOneVoter,
  write,
} from '../../sim/helpers/cluster-helpers.ts'
import type { SimulatedCluster } from '../../sim/cluster.ts'
import { changeJob, jobFile, range, startJob } from '../../sim/helpers/job-helpers.ts'
import type { SimulatedMachine } from '../../sim/machine.ts'
import type { Attempt } from '../../sim/ports/notifier.ts'
import {
  destroyUnit,
  nonLeaders,
  request,
  requestFrom,
  startUnit,
  unitFile,
} from '../../sim/helpers/unit-helpers.ts'
import { addTarget, backUp } from '../backups/fixture.ts'
import { listRecords } from '../../../src/node/cluster-state/follow.ts'

t.setTimeout(240_000)

// Load the cron library now. Its import takes real time, and the simulation would not wait for that.
await parseCalendar({ cron: '@daily', timeZone: 'UTC' })

type Payload = ReturnType<typeof alertmanagerPayload>

/**
 * `volumes.sim.test.ts` causes the problems of volumes, `forecast.sim.test.ts` a broken promise, and `reboot.sim.test.ts` a stopped reboot.
 * `host-down.sim.test.ts` has the sites that fail, and the work that stalls.
 */
const rules = allRules.filter(
  ({ name }) =>
    !/Volume|Pool|Survive|Maintenance|HostDown|HostErrors|(?:Rollout|Operation)Stalled/.test(name),
)

const dayMs = 86_400_000
const limitMs = 600_000
const unavailable = { kind: 'unavailable', reason: 'HTTP 503' } as const

const addWebhook = (cluster: SimulatedCluster, name: string): Promise<unknown> =>
  request(cluster, 'PUT', `/v1/receivers/${name}`, { kind: 'webhook', url: `https://${name}/key` })

/** For example `firing JangadaMachineLost: n2 is lost`. */
function headline({ body }: Pick<Attempt, 'body'>): string {
  const { status, groupLabels, commonAnnotations } = body as Payload
  return `${status} ${groupLabels.alertname}: ${commonAnnotations.summary}`
}

const attemptsAt = ({ receivers }: SimulatedCluster, name: string): Attempt[] =>
  receivers.attempts.filter(({ url }) => url === `https://${name}/key`)

const acceptedBy = (cluster: SimulatedCluster, name: string): string[] =>
  attemptsAt(cluster, name)
    .filter(({ result }) => result.kind === 'accepted')
    .map(headline)

async function replaceLeader(cluster: SimulatedCluster): Promise<void> {
  const { machine } = cluster.leader!
  machine.crash()
  await cluster.runUntil(() => cluster.leader !== undefined, limitMs)
  machine.startIfStopped()
  await cluster.runUntil(() => machine.process?.server !== undefined, limitMs)
}

/**
 * The job `full` leaves a failed instance, and `stuck` leaves waiting ones. These instances must not raise alerts about
 * units.
 */
async function causeProblemsOfJobs(cluster: SimulatedCluster): Promise<void> {
  await request(cluster, 'PATCH', '/v1/settings', { settings: { 'results-quota-mib': '1' } })
  const large = { kind: 'write', path: '/results/large', text: 'x'.repeat(2 ** 20) } as const
  for (const { engine } of cluster.machines) {
    const programOf = engine.programOf.bind(engine)
    engine.programOf = (spec) =>
      spec.Cmd?.includes('fill') ? [large, { kind: 'exit', code: 1 }] : programOf(spec)
  }
  await startJob(cluster, 'full', { file: jobFile('fill') })
  await startJob(cluster, 'broken', { file: jobFile('exit 3') })
  await startJob(cluster, 'attached', {
    file: jobFile('true', '', 'WaitForAttach=true'),
    deadlineMs: 1000,
  })
  const hung = { cron: '*/10 * * * * *', job: { file: jobFile('sleep 100000') } }
  await request(cluster, 'PUT', '/v1/schedules/hung', hung)
  const file = jobFile('true', '', 'MachineMetadata=disk=tape')
  await startJob(cluster, 'stuck', { file, table: range(3) })
}

const host = 'shop.jangada.dev'

/** The host name gets a certificate that is nearly expired, and three renewals fail. */
async function causeProblemsOfCertificates(
  cluster: SimulatedCluster,
  machine: SimulatedMachine,
): Promise<void> {
  await claimHost(cluster, host)
  cluster.ca.lifetimeMs = 30_000
  pointHostsAt(cluster, machine)
  for (let orders = 0; orders < 4; orders += 1) {
    await request(cluster, 'POST', `/v1/certificates/${host}/renewal`)
    await cluster.runFor(6000)
    cluster.ca.isReachable = false
  }
}

/** Causes one problem for each alert rule. `lost` loses power, and `sick` gets all other machine problems. */
async function causeProblems(
  cluster: SimulatedCluster,
  sick: SimulatedMachine,
  lost: SimulatedMachine,
): Promise<void> {
  sick.imageDate = '2001-02-03'
  sick.crash()
  sick.startIfStopped()
  await cluster.runFor(5000)
  await startUnit(cluster, 'good.service', unitFile('OverlayNetwork=shop'))
  await startUnit(cluster, 'bad.service', unitFile('', { command: 'sh -c "sleep 1;exit 3"' }))
  await startUnit(cluster, 'homeless.service', unitFile('MachineMetadata=disk=tape'))
  await causeProblemsOfCertificates(cluster, sick)
  await causeProblemsOfJobs(cluster)
  sick.engine.imageStore.otherInodes = 920_000
  sick.kernelResources = [{ kind: 'process-fds', used: 1000, max: 1024 }]
  sick.foreignDhcpServer = { server: '10.0.0.99', subnet: '10.0.0.0/24' }
  const settings = { subnet: '10.0.0.0/24', settings: { router: '10.0.0.254' } }
  await request(cluster, 'PATCH', '/v1/subnets', settings)
  sick.dhcpSubnets = [{ subnet: '10.0.0.0/23', nameServers: [] }]
  sick.process?.agent?.factsChanged()
  await write(
    cluster,
    floatingAddresses.put({ v: 1, address: '10.9.0.50', sinceMs: 0 }, '10.9.0.50'),
  )
  await addTarget(cluster)
  await cluster.runFor(1000)
  const [target] = await listRecords(cluster.leader!.store, backupTargets, 'local')
  const failed = { ...target!.value, dueMs: 0, failure: { code: 'JGD_BACKUP_TARGET', message: '' } }
  await write(cluster, backupTargets.put(failed, ...backupTargets.partsOf(target!.key)))
  sick.stepWallClock(60_000)
  sick.overlay.routes = [parseSubnet('10.192.0.0/16')!]
  const lifetime = { createdMs: lost.wallMs - 360 * dayMs, expiresMs: lost.wallMs + 5 * dayMs }
  await request(cluster, 'POST', '/v1/tokens', { name: 'alice', role: 'read' })
  const all = await listRecords(cluster.leader!.store, tokens, 'local')
  const alice = all.find(({ value }) => value.name === 'alice')!.value
  await write(cluster, tokens.put({ ...alice, ...lifetime }, alice.id))
  // Let the clock skew be detected first, because it takes all three clocks to tell which one is wrong.
  await cluster.runFor(45_000)
  sick.engine.imageStore.isReadOnly = true
  lost.losePower()
}

async function solveProblems(cluster: SimulatedCluster, sick: SimulatedMachine): Promise<void> {
  for (const name of ['bad', 'homeless']) await destroyUnit(cluster, `${name}.service`)
  for (const name of ['full', 'broken', 'stuck']) await changeJob(cluster, name, decideRemove)
  await request(cluster, 'POST', '/v1/schedules/hung/pause')
  await request(cluster, 'DELETE', '/v1/tokens/alice')
  await backUp(cluster)
  const settings = { 'system-image-max-age-days': '36500' }
  await request(cluster, 'PATCH', '/v1/settings', { settings })
  await request(cluster, 'DELETE', '/v1/addresses/10.9.0.50')
  sick.engine.imageStore.otherInodes = 0
  sick.engine.imageStore.isReadOnly = false
  sick.kernelResources = []
  sick.foreignDhcpServer = undefined
  const defaults = { subnet: '10.0.0.0/24', settings: { router: '' } }
  await request(cluster, 'PATCH', '/v1/subnets', defaults)
  sick.stepWallClock(-60_000)
  sick.overlay.routes = []
  Object.assign(cluster.ca, { isReachable: true, lifetimeMs: 90 * dayMs })
  await request(cluster, 'POST', `/v1/certificates/${host}/renewal`)
}

const expectedProblems = (sick: SimulatedMachine, lost: SimulatedMachine): string[] => [
  'JangadaAddressUnassigned: no machine can hold 10.9.0.50',
  'JangadaBackupFailed: a backup has failed',
  'JangadaBackupOverdue: a backup is overdue',
  'JangadaCertificateOrderFailing: the orders of a certificate keep failing',
  `JangadaClockSkew: the clock of ${sick.name} is wrong`,
  'JangadaCredentialExpiring: a token expires soon',
  `JangadaDiskFillingUp: a disk of ${sick.name} is filling up`,
  `JangadaEngineFailing: ${sick.name} cannot start containers`,
  `JangadaForeignDhcpServer: ${sick.name} sees a foreign DHCP server`,
  'JangadaHostCertificateExpiring: the certificate of a host name expires soon',
  'JangadaJobBlocked: the job full is blocked',
  'JangadaJobFailed: the job broken has failed',
  'JangadaJobNotPlaced: the job stuck finds no machine',
  `JangadaMachineLost: ${lost.name} is lost`,
  `JangadaNearLimit: ${sick.name} is near a limit of sockets, files or processes`,
  `JangadaOverlayFailing: ${sick.name} has a problem with the overlay network`,
  'JangadaQuorumAtRisk: the cluster cannot lose another voter',
  'JangadaScheduleStalled: the schedule hung starts no jobs',
  `JangadaSubnetSettingsIgnored: ${sick.name} ignores the DHCP settings of 10.0.0.0/24`,
  'JangadaSystemImageOld: the system image of 2001-02-03 is older than 90 days',
  'JangadaUnitFailing: bad.service is failing',
  'JangadaUnitNotPlaced: homeless.service is not placed',
]

t.test('every rule fires once and is resolved once', async (t) => {
  const cluster = await startCluster(3)
  await addWebhook(cluster, 'ops')
  const sick = nonLeaders(cluster)[0]!
  const lost = nonLeaders(cluster)[1]!
  await causeProblems(cluster, sick, lost)
  await cluster.runUntil(() => acceptedBy(cluster, 'ops').length >= rules.length, limitMs)
  const problems = expectedProblems(sick, lost)
  const firing = problems.map((each) => `firing ${each}`)
  t.same(acceptedBy(cluster, 'ops').toSorted(), firing)
  const { alerts } = await request<AlertsResponse>(cluster, 'GET', '/v1/alerts')
  t.equal(alerts.length, rules.length)
  for (const { rule, description } of alerts)
    t.match(description, /Next: \S/, `${rule} says what to do`)

  lost.restorePower()
  await cluster.runFor(10_000)
  await replaceLeader(cluster)
  sick.crash()
  sick.startIfStopped()
  await cluster.runFor(100_000)
  const otherAlerts = acceptedBy(cluster, 'ops').filter(
    (each) => !/MachineLost|QuorumAtRisk/.test(each),
  )
  t.equal(
    otherAlerts.length,
    rules.length - 2,
    'neither a new leader nor a restarted node repeats or resolves the other alerts',
  )

  await solveProblems(cluster, sick)
  await cluster.runUntil(() => acceptedBy(cluster, 'ops').length >= 2 * rules.length, limitMs)
  await cluster.runFor(10_000)
  t.same(acceptedBy(cluster, 'ops').toSorted(), [
    ...firing,
    ...problems.map((each) => `resolved ${each}`),
  ])
  t.same((await request<AlertsResponse>(cluster, 'GET', '/v1/alerts')).alerts, [])
  t.same(
    (await cluster.leader!.store.range(notifications.range, 'local')).items,
    [],
    'nothing is left in the store',
  )
})

t.test(
  'a crash loop stays one alert, although each container runs for most of a minute',
  async (t) => {
    const cluster = await startWithOneVoter(3)
    await addWebhook(cluster, 'ops')
    await startUnit(cluster, 'bad.service', unitFile('', { command: 'sh -c "sleep 58;exit 3"' }))
    await cluster.runFor(900_000)
    t.ok((await eventMessages(cluster, 'unit.crash-loop')).length > 1, 'the unit has moved twice')
    t.same(acceptedBy(cluster, 'ops'), ['firing JangadaUnitFailing: bad.service is failing'])
  },
)

t.test('a new leader continues the retries, even after a CA rotation', async (t) => {
  const cluster = await startCluster(3)
  for (const name of ['down', 'up']) await addWebhook(cluster, name)
  cluster.receivers.respond = ({ url }) =>
    url.includes('down') ? unavailable : { kind: 'accepted' }
  await startUnit(cluster, 'homeless.service', unitFile('MachineMetadata=disk=tape'))
  await cluster.runUntil(() => attemptsAt(cluster, 'down').length === 3, limitMs)
  const firing = 'firing JangadaUnitNotPlaced: homeless.service is not placed'
  const resolved = firing.replace('firing', 'resolved')
  t.same(acceptedBy(cluster, 'up'), [firing], 'a failing receiver does not delay another receiver')

  await replaceLeader(cluster)
  await destroyUnit(cluster, 'homeless.service')
  // After two rotations, no voter has the key with which the receivers' settings were first encrypted.
  for (const _ of [1, 2]) {
    await request(cluster, 'POST', '/v1/ca/rotation', { force: true })
    await cluster.runFor(5000)
  }
  await cluster.runUntil(() => acceptedBy(cluster, 'up').length === 2, limitMs)
  const { receivers } = await request<ReceiversResponse>(cluster, 'GET', '/v1/receivers')
  t.match(receivers[0], { name: 'down', waiting: 2, failure: 'HTTP 503', deliveredMs: null })
  const failed = attemptsAt(cluster, 'down')
  t.equal(new Set(failed.map(({ from }) => from)).size, 2, 'both leaders have tried')
  t.equal(new Set(failed.map(({ id }) => id)).size, 1, 'only the first notification is retried')

  cluster.receivers.respond = () => ({ kind: 'accepted' })
  await cluster.runUntil(() => acceptedBy(cluster, 'down').length === 2, limitMs)
  await cluster.runFor(1000)
  await replaceLeader(cluster)
  await cluster.runFor(20_000)
  for (const name of ['down', 'up']) t.same(acceptedBy(cluster, name), [firing, resolved], name)

  const response = await requestFrom(
    cluster,
    nonLeaders(cluster)[0]!,
    'POST',
    '/v1/receivers/up/test',
  )
  t.same(response.value, { name: 'up', failure: null })
  t.equal(
    attemptsAt(cluster, 'up').at(-1)?.from,
    cluster.leader?.machine.name,
    'the leader sends the test',
  )
  t.same(await eventMessages(cluster, 'receiver.failed'), [])
})

t.test('alerts fire and are resolved although the leader changes every minute', async (t) => {
  const cluster = await startCluster(3)
  await addWebhook(cluster, 'ops')
  const changeLeadersUntil = async (count: number): Promise<void> => {
    const isSent = (): boolean => acceptedBy(cluster, 'ops').length >= count
    for (let terms = 0; terms < 3 && !isSent(); terms += 1) {
      await replaceLeader(cluster)
      await cluster.runUntil(isSent, 58_000)
      // Give the leader time to record the response.
      await cluster.runFor(1000)
    }
  }
  // The clocks are hours apart, and no two agree.
  for (const [at, machine] of cluster.machines.entries()) machine.stepWallClock(at * 3_600_000)
  const problem = 'JangadaUnitNotPlaced: homeless.service is not placed'
  await startUnit(cluster, 'homeless.service', unitFile('MachineMetadata=disk=tape'))
  const beganMs = cluster.time.nowMs
  await changeLeadersUntil(1)
  t.same(acceptedBy(cluster, 'ops'), [`firing ${problem}`])
  t.ok(cluster.time.nowMs - beganMs > 70_000, 'clock skew did not make the alert fire early')
  await destroyUnit(cluster, 'homeless.service')
  await changeLeadersUntil(2)
  t.same(acceptedBy(cluster, 'ops'), [`firing ${problem}`, `resolved ${problem}`])

  await cluster.runFor(10_000)
  const { store } = cluster.leader!
  const { items, revision } = await store.range(alertTimers.range, 'local')
  t.same(items, [], 'no timer is left')
  await cluster.runFor(6000)
  t.equal((await store.view()).revision, revision, 'a healthy cluster writes nothing')
})

t.test(
  'a notification is resent with the same id if the leader dies before the response',
  async (t) => {
    const cluster = await startCluster(3)
    await addWebhook(cluster, 'ops')
    const mail = { url: 'smtp://mail:25', from: 'jangada@example.com', to: ['ops@example.com'] }
    await request(cluster, 'PUT', '/v1/receivers/mail', { kind: 'email', ...mail })
    await startUnit(cluster, 'homeless.service', unitFile('MachineMetadata=disk=tape'))
    const { attempts } = cluster.receivers
    await cluster.runUntil(() => attempts.length === 2, limitMs)
    await replaceLeader(cluster)
    await cluster.runFor(20_000)
    const [first, repeated] = [attempts.slice(0, 2), attempts.slice(2)].map((some) =>
      some
        .map(({ id, body }) => {
          const { fingerprint, startsAt } = (body as Partial<Payload>).alerts?.[0] ?? {}
          return `${id} ${fingerprint} ${startsAt}`
        })
        .toSorted(),
    )
    t.same(repeated, first)
    t.not(attempts[0]?.from, attempts[2]?.from, 'another machine has sent the copy')
  },
)

t.test('the last voter reports the loss of the quorum by itself', async (t) => {
  const cluster = await startCluster(3)
  await addWebhook(cluster, 'ops')
  await cluster.runFor(1000)
  const [survivor] = nonLeaders(cluster)
  const others = cluster.machines.filter((each) => each !== survivor)
  cluster.receivers.respond = () =>
    attemptsAt(cluster, 'ops').length < 2 ? unavailable : { kind: 'accepted' }
  for (const machine of others) machine.losePower()
  await cluster.runFor(90_000)
  const problem = `JangadaQuorumLost: ${survivor!.name} has no contact with a quorum`
  t.same(acceptedBy(cluster, 'ops'), [`firing ${problem}`])
  for (const machine of others) machine.restorePower()
  await cluster.runFor(20_000)
  t.equal((await eventMessages(cluster, 'quorum.regained')).length, 1, 'before the resolution')
  await cluster.runFor(70_000)
  t.same(acceptedBy(cluster, 'ops'), [`firing ${problem}`, `resolved ${problem}`])
  t.equal((await eventMessages(cluster, 'quorum.regained')).length, 1)
})

t.test('a restarted voter neither repeats nor forgets its quorum-loss alert', async (t) => {
  const cluster = await startCluster(3)
  for (const name of ['up', 'late']) await addWebhook(cluster, name)
  // A member that restarts without a quorum does not know that the last entry of its log is committed. Write another
  // entry, so that the last entry is not the one that adds a receiver.
  await write(cluster, putKey('/later', ''))
  await cluster.runFor(1000)
  const survivor = nonLeaders(cluster)[0]!
  const others = cluster.machines.filter((each) => each !== survivor)
  /** The receiver `late` fails until the restart. */
  const restartAfterNotification = async (count: number): Promise<void> => {
    cluster.receivers.respond = ({ url }) =>
      url.includes('late') ? unavailable : { kind: 'accepted' }
    await cluster.runUntil(() => acceptedBy(cluster, 'up').length === count, 120_000)
    await cluster.runFor(1000)
    survivor.losePower()
    cluster.receivers.respond = () => ({ kind: 'accepted' })
    survivor.restorePower()
    await cluster.runFor(50_000)
  }
  const problem = `JangadaQuorumLost: ${survivor.name} has no contact with a quorum`
  for (const machine of others) machine.losePower()
  await restartAfterNotification(1)
  for (const name of ['up', 'late']) t.same(acceptedBy(cluster, name), [`firing ${problem}`], name)

  // As with `jangada cluster recover`, the quorum returns while the voter is stopped.
  survivor.crash()
  for (const machine of others) machine.restorePower()
  survivor.startIfStopped()
  await restartAfterNotification(2)
  for (const name of ['up', 'late']) {
    t.same(acceptedBy(cluster, name), [`firing ${problem}`, `resolved ${problem}`], name)
    t.equal(
      new Set(attemptsAt(cluster, name).map(({ id }) => id)).size,
      2,
      'retries reuse the notification id',
    )
  }
  t.equal((await eventMessages(cluster, 'quorum.regained')).length, 1)
})

t.test('a delayed resolution does not resolve the alert of the next quorum loss', async (t) => {
  const cluster = await startCluster(3)
  await addWebhook(cluster, 'ops')
  await cluster.runFor(1000)
  const others = cluster.machines.filter((each) => each !== nonLeaders(cluster)[0])
  const statuses = (): string[] => acceptedBy(cluster, 'ops').map((each) => each.split(' ')[0]!)
  for (const machine of others) machine.losePower()
  await cluster.runUntil(() => statuses().length === 1, limitMs)
  cluster.receivers.respond = (attempt) =>
    headline(attempt).startsWith('resolved') ? unavailable : { kind: 'accepted' }
  for (const machine of others) machine.restorePower()
  await cluster.runUntil(() => attemptsAt(cluster, 'ops').length === 2, limitMs)
  for (const machine of others) machine.losePower()
  await cluster.runUntil(() => statuses().length === 2, limitMs)
  cluster.receivers.respond = () => ({ kind: 'accepted' })
  await cluster.runFor(70_000)
  t.same(statuses(), ['firing', 'firing'])
})

t.test('a restarted node reports a full disk again before its alert can be resolved', async (t) => {
  const cluster = await startWithOneVoter(2)
  const sick = nonLeaders(cluster)[0]!
  const isReported = (): boolean =>
    cluster.records.machines.values.some(({ conditions = [] }) =>
      conditions.some(({ type }) => type === 'DiskFillingUp'),
    )
  sick.engine.imageStore.otherInodes = 920_000
  t.ok(await cluster.runUntil(isReported, limitMs), 'it is reported before the restart')
  sick.crash()
  sick.startIfStopped()
  await cluster.runFor(keepFiringMs - 10_000)
  t.ok(isReported(), 'it is reported again after the restart')
})
