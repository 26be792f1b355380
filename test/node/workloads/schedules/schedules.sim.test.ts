/**
 * Cron schedules in simulated clusters: each scheduled time starts exactly one job, whatever happens to the leader and
 * its clock.
 */
import t from 'tap'
import { scheduledJobName } from '../../../../src/base/units/schedules.ts'
import { jobs, scheduleStatuses } from '../../../../src/core/records/keyspace.ts'
import type { JobsResponse } from '../../../../src/node/api/jobs/response-schemas.ts'
import type {
  NewSchedule,
  ScheduleRow,
} from '../../../../src/node/api/jobs/schedule-response-schemas.ts'
import { parseCalendar } from '../../../../src/node/workloads/schedules/calendar.ts'
import {
  eventMessages,
  putKey,
  startCluster,
  timeoutMs,
  write,
} from '../../../sim/helpers/cluster-helpers.ts'
import type { SimulatedCluster } from '../../../sim/cluster.ts'
import { jobFile, statusOf } from '../../../sim/helpers/job-helpers.ts'
import { nonLeaders, request } from '../../../sim/helpers/unit-helpers.ts'

t.setTimeout(300_000)

// Load the cron library now: the import takes real time, and the simulation would not wait for it.
await parseCalendar({ cron: '@daily', timeZone: 'UTC' })

const yearMs = 365 * 86_400_000

/**
 * Creates a schedule. `created` collects the names of the jobs that it starts. `timeOf` and `namesOf` give the expected
 * time and job names of its runs, which are numbered from 0.
 */
async function schedule(
  cluster: SimulatedCluster,
  name: string,
  seconds: number,
  settings: Partial<NewSchedule> = {},
) {
  const created: string[] = []
  cluster.records.onRevision(({ events }) => {
    for (const event of events) {
      const isNew =
        event.kind === 'put' &&
        event.item.key.startsWith(jobs.key(`${name}-`)) &&
        event.item.version === 1
      if (isNew) created.push(jobs.partsOf(event.item.key)[0])
    }
  })
  const body = { cron: `*/${seconds} * * * * *`, job: { file: jobFile('true') }, ...settings }
  await request(cluster, 'PUT', `/v1/schedules/${name}`, body)
  const status = () => cluster.records.get(scheduleStatuses.key(name))
  await cluster.runUntil(() => status() !== undefined, timeoutMs)
  const periodMs = seconds * 1000
  const firstMs =
    (Math.floor(scheduleStatuses.read(status()!)!.value.checkedMs! / periodMs) + 1) * periodMs
  const timeOf = (run: number): number => firstMs + run * periodMs
  const namesOf = (...runs: number[]) => runs.map((run) => scheduledJobName(name, timeOf(run)))
  return { created, timeOf, namesOf }
}

/** Runs until the leader's clock shows this time. */
const runTo = (cluster: SimulatedCluster, wallMs: number) =>
  cluster.runFor(wallMs - cluster.leader!.machine.wallMs)

const rowsOf = async (cluster: SimulatedCluster) =>
  (await request<{ schedules: ScheduleRow[] }>(cluster, 'GET', '/v1/schedules')).schedules

t.test('each run starts one job, even if the leader loses power around that time', async (t) => {
  const cluster = await startCluster(3)
  const { created, timeOf, namesOf } = await schedule(cluster, 'tick', 3, {
    overlap: 'allow',
    keep: 1,
  })
  const offsetsMs = [-100, 0, 1, 2, 4, 8, 30]
  const wasCommitted = new Set<boolean>()
  for (const [run, offsetMs] of offsetsMs.entries()) {
    await runTo(cluster, timeOf(run) + offsetMs)
    const { machine } = cluster.leader!
    wasCommitted.add(created.length > run)
    machine.losePower()
    await cluster.runUntil(() => cluster.leader !== undefined && created.length > run, timeoutMs)
    machine.restorePower()
    await cluster.runUntil(() => machine.process?.core !== undefined, timeoutMs)
  }
  await runTo(cluster, timeOf(offsetsMs.length - 1) + 2500)
  t.same(created, namesOf(...offsetsMs.keys()))
  t.equal(wasCommitted.size, 2, 'leaders failed both before and after the job was committed')
  t.has(await rowsOf(cluster), [
    { lastRun: { outcome: 'started' }, lastJob: { state: 'succeeded' } },
  ])
  t.equal(await statusOf(cluster, created[0]!), undefined, 'old jobs are removed')
})

t.test('runs that were missed during a power outage follow the policy', async (t) => {
  const cluster = await startCluster(3)
  const skip = await schedule(cluster, 'skip', 10, { graceMs: 1000 })
  const once = await schedule(cluster, 'once', 10, { graceMs: 1000, missed: 'run-once' })
  t.equal(once.timeOf(0), skip.timeOf(0))
  await runTo(cluster, skip.timeOf(0) - 500)
  for (const machine of cluster.machines) machine.losePower()
  await cluster.runFor(23_000)
  for (const machine of cluster.machines) machine.restorePower()
  await cluster.runUntil(() => skip.created.length > 0 && once.created.length > 1, timeoutMs)
  t.same(skip.created, skip.namesOf(3))
  t.same(once.created, once.namesOf(2, 3))
  t.match(await eventMessages(cluster, 'schedule.missed'), [
    /^the schedule once has missed the runs from \S+:10Z to \S+:20Z, because/,
    /^the schedule skip has missed the runs from \S+:10Z to \S+:30Z, because/,
  ])
})

t.test('wrong clocks neither repeat a run nor stop a schedule', async (t) => {
  const cluster = await startCluster(3)
  const { created, timeOf, namesOf } = await schedule(cluster, 'tick', 2, {
    keep: 1,
    overlap: 'allow',
  })
  const { machine } = cluster.leader!
  const stepAll = (byMs: number): void => {
    for (const each of cluster.machines) each.stepWallClock(byMs)
  }
  machine.stepWallClock(yearMs)
  await cluster.runFor(timeOf(1) + 1000 - nonLeaders(cluster)[0]!.wallMs)
  t.same(created, namesOf(0, 1), 'the leader uses the time of the other members')
  machine.stepWallClock(-yearMs)

  stepAll(-4000)
  await runTo(cluster, timeOf(2) + 1000)
  t.same(created, namesOf(0, 1, 2), 'no run repeats after all clocks were set back')

  stepAll(yearMs)
  await cluster.runFor(2000)
  stepAll(-yearMs)
  const before = created.length
  await cluster.runUntil(() => created.includes(namesOf(5)[0]!), 8000)
  t.has(
    created.slice(before).at(-1),
    namesOf(5)[0],
    'runs resume after all clocks jump a year ahead and back',
  )
  t.equal((await eventMessages(cluster, 'schedule.clock-set-back')).length, 1)
})

t.test('an overlap skips the run or stops the old job; paused runs are not "missed"', async (t) => {
  const cluster = await startCluster(3)
  const job = { file: jobFile('sleep 1000') }
  const forbid = await schedule(cluster, 'forbid', 2, { job })
  const replace = await schedule(cluster, 'replace', 2, { job, overlap: 'replace' })
  await runTo(cluster, replace.timeOf(1) + 1000)
  t.same(forbid.created, forbid.namesOf(0))
  t.match(await eventMessages(cluster, 'schedule.skipped'), [
    /because the job forbid-\w+ is still running/,
  ])
  t.has(await statusOf(cluster, replace.created[0]!), { state: 'stopped' })
  t.has(await statusOf(cluster, replace.created[1]!), { state: 'running' })

  await request(cluster, 'DELETE', '/v1/schedules/forbid')
  await request(cluster, 'POST', '/v1/schedules/replace/pause')
  await runTo(cluster, replace.timeOf(2) + 1000)
  await request(cluster, 'POST', '/v1/schedules/replace/resume')
  await runTo(cluster, replace.timeOf(3) + 1000)
  t.same(replace.created, replace.namesOf(0, 1, 3))
  t.same(await eventMessages(cluster, 'schedule.missed'), [])
  t.has(
    await statusOf(cluster, forbid.created[0]!),
    { state: 'running' },
    'a job outlives its schedule',
  )
})

t.test('earlier jobs are stopped and removed only when the next run starts', async (t) => {
  const cluster = await startCluster(3)
  const job = { file: jobFile('sleep 1000') }
  const { created, timeOf } = await schedule(cluster, 'tick', 1, { job, overlap: 'replace' })
  await runTo(cluster, timeOf(3) + 500)
  const states = async () =>
    (await request<JobsResponse>(cluster, 'GET', '/v1/jobs')).jobs.map(({ state }) => state)
  const yearly = { cron: '0 0 1 7 *', job, overlap: 'replace', replace: true }
  await request(cluster, 'PUT', '/v1/schedules/tick', { ...yearly, keep: 1 })
  await cluster.runFor(200)
  t.same(
    await states(),
    ['running', 'stopped', 'stopped', 'stopped'],
    'lowering "keep" removes no job',
  )

  await request(cluster, 'POST', `/v1/jobs/${created[2]}/rerun`)
  await request(cluster, 'POST', '/v1/leader/transfer', { machine: nonLeaders(cluster)[0]!.id })
  await cluster.runFor(4000)
  t.same(await states(), ['running', 'running', 'stopped', 'stopped'], 'a new leader stops no job')
})

t.test('a run fails while the store has no capacity for its job', async (t) => {
  const cluster = await startCluster(3)
  const job = { file: jobFile('true') + `#${'x'.repeat(999)}\n`.repeat(16) }
  await write(cluster, putKey('filler', 'x'.repeat(2 ** 20)))
  const { created, timeOf, namesOf } = await schedule(cluster, 'tick', 2, { job })
  await request(cluster, 'PUT', '/v1/kv/quota', { quotaBytes: 2 ** 20 })
  await runTo(cluster, timeOf(0) + 500)
  t.match(await rowsOf(cluster), [{ lastRun: { outcome: 'failed', reason: /store is full/ } }])
  await request(cluster, 'PUT', '/v1/kv/quota', { quotaBytes: 2 ** 21 })
  await runTo(cluster, timeOf(1) + 500)
  t.same(created, namesOf(1))
})

t.test('a recreated schedule waits for the job that it started before its removal', async (t) => {
  const cluster = await startCluster(3)
  const job = { file: jobFile('sleep 1000') }
  const first = await schedule(cluster, 'tick', 1, { job })
  await runTo(cluster, first.timeOf(0) + 100)
  await request(cluster, 'DELETE', '/v1/schedules/tick')
  const { created, timeOf, namesOf } = await schedule(cluster, 'tick', 1, { job })
  await runTo(cluster, timeOf(0) + 100)
  t.same(created, [])
  await request(cluster, 'POST', `/v1/jobs/${first.created[0]}/stop`)
  await runTo(cluster, timeOf(1) + 100)
  t.same(created, namesOf(1))
})
