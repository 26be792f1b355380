/** Orders with the DNS challenge: elections, renewals, failing jobs, and who gets the credentials. */
import t from 'tap'
import { legoJob, legoSecrets } from '../../../../src/base/network/lego.ts'
import { jobs } from '../../../../src/core/records/keyspace.ts'
import type { CertificateList } from '../../../../src/node/api/certificates/certificates.ts'
import type { SimulatedCluster } from '../../../sim/cluster.ts'
import { claimHost } from '../../../sim/helpers/certificate-helpers.ts'
import {
  eventMessages,
  startCluster,
  startWithOneVoter,
  timeoutMs,
} from '../../../sim/helpers/cluster-helpers.ts'
import { jobFile, startJob } from '../../../sim/helpers/job-helpers.ts'
import { returning, simulateLego } from '../../../sim/helpers/lego.ts'
import { request, submitUnit, unitFile } from '../../../sim/helpers/unit-helpers.ts'
import { simulatedCertificateFor } from '../../../sim/ports/crypto.ts'

t.setTimeout(480_000)

const host = 'wiki.jangada.dev'
const minuteMs = 60_000

const stateOf = async (cluster: SimulatedCluster) =>
  (await request<CertificateList>(cluster, 'GET', '/v1/certificates')).hosts[0]
const hasJob = ({ records }: SimulatedCluster): boolean =>
  records.get(jobs.key(legoJob)) !== undefined
const renew = (cluster: SimulatedCluster) =>
  request(cluster, 'POST', `/v1/certificates/${host}/renewal`)
const storeCredentials = (cluster: SimulatedCluster) =>
  request(cluster, 'PUT', `/v1/secrets/${legoSecrets.provider}`, { value: 'TOKEN=hunter2' })

/** No proxy ever runs. */
async function useDnsChallenge(cluster: SimulatedCluster) {
  const lego = simulateLego(cluster)
  const settings = { 'acme-dns': 'rfc2136', 'proxy-machines': 'no=machine' }
  await request(cluster, 'PATCH', '/v1/settings', { settings })
  await claimHost(cluster, host)
  return lego
}

/** Waits until a job has come and gone. */
async function stateAfterJob(cluster: SimulatedCluster) {
  if (!(await cluster.runUntil(() => hasJob(cluster), timeoutMs))) throw new Error('no job starts')
  if (!(await cluster.runUntil(() => !hasJob(cluster), 2 * minuteMs)))
    throw new Error('the job stays')
  await cluster.runFor(500)
  return stateOf(cluster)
}

function skipTime({ machines }: SimulatedCluster, ms: number): void {
  for (const machine of machines) machine.stepWallClock(ms)
}

t.test('orders survive the leader and the machine of lego, with one account', async (t) => {
  const cluster = await startCluster(3)
  await storeCredentials(cluster)
  const { runs } = await useDnsChallenge(cluster)
  await cluster.runUntil(() => runs.length === 1, timeoutMs)
  t.equal((await stateOf(cluster))?.message, 'ordering a certificate')
  const { machine: leader } = cluster.leader!
  leader.crash()
  await cluster.runUntil(() => cluster.leader !== undefined, timeoutMs)
  leader.startIfStopped()
  t.match(await stateAfterJob(cluster), { message: 'valid until 2026-04-01' })
  t.equal(runs.length, 1)
  t.ok(runs[0]?.spec.Env?.includes('TOKEN=hunter2'))
  t.notMatch(JSON.stringify(runs[0]?.spec), 'PRIVATE KEY')

  skipTime(cluster, 61 * 1440 * minuteMs)
  await cluster.runUntil(() => runs.length === 2, timeoutMs)
  runs[1]!.machine.losePower()
  await cluster.runFor(5000)
  skipTime(cluster, minuteMs)
  t.match(await stateAfterJob(cluster), {
    state: 'valid',
    message: /lego cannot run on its machine/,
  })
  skipTime(cluster, minuteMs)
  t.match(await stateAfterJob(cluster), { message: /^valid until 2026-06-01$/ })
  t.equal(new Set(runs.map(({ csrPem }) => csrPem)).size, 3, 'each order has a new key')
  t.equal(new Set(runs.map(({ accountKeyPem }) => accountKeyPem)).size, 1)
  t.match(runs[0]?.accountKeyPem, 'PRIVATE KEY')
  t.equal((await eventMessages(cluster, 'certificate.issued')).length, 2)
})

t.test('each failure of the job fails the order with its cause, and leaves no job', async (t) => {
  const cluster = await startWithOneVoter(1)
  const { runs, faults } = await useDnsChallenge(cluster)
  await cluster.runFor(3000)
  t.match(await stateOf(cluster), { state: 'failed', message: /secret set jangada-acme-dns/ })
  await storeCredentials(cluster)
  const failureOf = async (fault: (typeof faults)[number], meanwhile?: () => unknown) => {
    faults.push(fault)
    await renew(cluster)
    await cluster.runUntil(() => faults.length === 0, timeoutMs)
    await meanwhile?.()
    return (await stateAfterJob(cluster))?.message
  }
  const refusal = await failureOf(() => [
    { kind: 'echo', text: '2026/01/01 00:00:00 the token hunter2 is wrong' },
    { kind: 'exit', code: 1 },
  ])
  t.match(refusal, /lego on \S+: the token … is wrong/)
  t.match(await failureOf(() => []), /has returned no certificate/)
  const otherKey = simulatedCertificateFor(runs[0]!.csrPem, {})
  t.match(await failureOf(() => returning(otherKey)), /wrong certificate/)
  const otherName = await failureOf(({ csrPem }) =>
    returning(simulatedCertificateFor(csrPem, { names: ['other.jangada.dev'] })),
  )
  t.match(otherName, /wrong certificate/)
  const hang = () => [{ kind: 'sleep', ms: Infinity } as const]
  t.match(await failureOf(hang, () => skipTime(cluster, 30 * minuteMs)), /not finished in time/)
  const stop = () => request(cluster, 'POST', `/v1/jobs/${legoJob}/stop`)
  t.match(await failureOf(hang, stop), /a user has stopped it/)
  const alerts = JSON.stringify(await request(cluster, 'GET', '/v1/alerts'))
  t.match(alerts, /check the settings acme-dns/)

  // A snapshot restores a job without its order.
  await startJob(cluster, legoJob, { file: jobFile('sleep 1000') })
  await renew(cluster)
  await stateAfterJob(cluster)
  t.match(await stateAfterJob(cluster), { state: 'valid' })

  await t.test('not even an administrator uses the name or the secrets of the job', async (t) => {
    const reserved = /reserved for the DNS challenge/
    await t.rejects(
      request(cluster, 'PUT', `/v1/jobs/${legoJob}`, { file: jobFile('true') }),
      reserved,
    )
    for (const name of [`${legoJob}@1.service`, `${legoJob}@.service`])
      await t.rejects(submitUnit(cluster, name, unitFile('')), reserved)
    for (const secret of Object.values(legoSecrets)) {
      const file = unitFile('', { flags: `--secret ${secret}` })
      await t.rejects(submitUnit(cluster, 'other.service', file), reserved)
    }
  })
})
