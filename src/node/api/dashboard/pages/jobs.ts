/** The pages about jobs: the list, and one job. */
import { JangadaError } from '../../../../base/errors.ts'
import { templateOfJob } from '../../../../base/units/jobs.ts'
import { cutText } from '../../../../base/text/text.ts'
import { isWaitingFor } from '../../../../base/units/run.ts'
import { speedOf } from '../../../../core/jobs/progress.ts'
import type { JobAndStatus } from '../../../workloads/jobs/decisions.ts'
import type { JobInterruption, JobResult, JobResultLine } from '../../jobs/response-schemas.ts'
import { excludedMachinesOf } from '../../jobs/reads.ts'
import type { ScheduleRow } from '../../jobs/schedule-response-schemas.ts'
import type { FailedRow, Interruption, JobItem, JobPage, JobsPage } from '../views.ts'
import type { MachinePage } from '../views.ts'
import { graphsOf } from './graphs.ts'
import { progressGraphs, roundRate } from './job-graphs.ts'
import { healthOfState, scheduleItem } from './schedules.ts'
import { instancesOf, latestEvents, matches, mayRead, pageOf, type PageSource } from './source.ts'
import { whyOf } from './units.ts'
import { withRemedy } from '../../../../base/text/reasons.ts'

/** The length of each list on the page of a job. */
const listedMax = 8
const textLengthMax = 200

function stateOf({ job, status }: JobAndStatus): JobItem['state'] {
  if (status.state !== 'running') return status.state
  if (job.desired !== 'running') return 'stopping'
  if (status.isBlocked) return 'blocked'
  return status.running === 0 && status.waiting > 0 ? 'waiting' : 'running'
}

/** The jobs that the viewer may see: the running ones first, then the newest. */
function jobsOf({ live, overview }: PageSource, onlyRunning: boolean): JobAndStatus[] {
  const rank = ({ status }: JobAndStatus): number => {
    if (status.isBlocked) return 0
    if (status.state === 'running') return 1
    return 2
  }
  return live.jobStatuses.values
    .flatMap((status) => {
      if (onlyRunning && status.state !== 'running') return []
      const job = live.jobs.get(status.name)?.value
      return job !== undefined && overview.maySeeJob(job) ? { job, status } : []
    })
    .toSorted((a, b) => rank(a) - rank(b) || b.status.startedMs - a.status.startedMs)
}

export const runningJobs = (source: PageSource): JobAndStatus[] => jobsOf(source, true)

export const jobsOnMachine = ({ live, overview }: PageSource, id: string): MachinePage['jobs'] =>
  [...live.units.jobInstances.onMachine(id)].flatMap(([name, instances]) => {
    const job = live.jobs.get(name)?.value
    return job !== undefined && overview.maySeeJob(job) ? { name, instances } : []
  })

export function jobItem({ live, nowMs }: PageSource, found: JobAndStatus): JobItem {
  const { name, total, done, failed, running, waiting, startedMs, endedMs = null } = found.status
  const { rowsPerSecond, leftMs } = speedOf(found.status, live.jobHistories.get(name)?.value, nowMs)
  const state = stateOf(found)
  return {
    name,
    state,
    health: healthOfState[state],
    total,
    done,
    failed,
    running,
    waiting,
    rowsPerSecond: roundRate(rowsPerSecond),
    leftMs,
    startedMs,
    endedMs,
  }
}

export function jobsPage(source: PageSource): JobsPage {
  const { query } = source
  const listed = jobsOf(source, false).filter((found) =>
    matches(query, healthOfState[stateOf(found)], () => [found.job.name, stateOf(found)]),
  )
  const jobs = pageOf(listed, query.page, (found) => jobItem(source, found))
  return {
    kind: 'jobs',
    jobs,
    schedules: source.scope === 'public' ? undefined : schedulesOf(source),
  }
}

function schedulesOf(source: PageSource): JobsPage['schedules'] {
  const { value } = source.getCached<{ readonly schedules: readonly ScheduleRow[] }>({
    url: '/v1/schedules',
    maxAgeMs: 2000,
  })
  const listed = value?.schedules
    .map(scheduleItem)
    .filter(({ name, lastRun }) => matches(source.query, lastRun?.health ?? 'off', () => [name]))
  return listed && pageOf(listed, 1, (item) => item)
}

export function jobPage(source: PageSource): JobPage {
  const { live, query, nowMs } = source
  if (!query.name) {
    throw new JangadaError('JGD_NOT_FOUND', 'the address lacks the name of a job', {
      hint: 'choose a job on the page Jobs',
    })
  }
  const found = jobsOf(source, false).find(({ job }) => job.name === query.name)
  if (found === undefined) {
    throw new JangadaError('JGD_NOT_FOUND', `the cluster has no job ${query.name}`, {
      hint: 'it may have been removed, or its retention time may be over',
    })
  }
  const { name, spec, schedule = '' } = found.job
  const { state, round, retries, interruptions, resultBytes } = found.status
  const message = mayRead(source) ? withRemedy(found.status) : (found.status.publicMessage ?? '')
  const { attempts, parallel = null, batch = null, ratePerSecond = null } = spec
  const template = templateOfJob(name)
  const { jobInstances } = live.units
  const rows = jobInstances.oldestOf(name, listedMax).flatMap((unit) => unit.rows)
  // Explain why an instance is unplaced only while no instance runs. While instances run, the set of waiting instances
  // changes too fast for an explanation to be useful.
  const waiting =
    stateOf(found) === 'waiting' ? rows.find((row) => isWaitingFor(row, 'placement')) : undefined
  const excluded = mayRead(source) ? excludedMachinesOf(found.status) : []
  return {
    kind: 'job',
    job: jobItem(source, found),
    message,
    schedule,
    counts: { round, retries, interruptions, resultBytes },
    settings: { attempts, parallel, batch, ratePerSecond },
    progress: progressGraphs(found.status, live.jobHistories.get(name)?.value, nowMs),
    instances: { ...instancesOf(source, rows, 1), total: jobInstances.of(name).size },
    file: mayRead(source) ? spec.file : undefined,
    failedRows: failedRowsOf(source, found),
    interruptions: interruptionsOf(source, found),
    excludedMachines: excluded.map((each) => ({ id: each.machine, name: each.machineName })),
    why: waiting && whyOf(source, waiting),
    events: latestEvents(source, ({ unit }) => unit === template),
    graphs:
      state === 'running' ? graphsOf(source, '/v1/units/:name', { name: template }) : undefined,
  }
}

function failedRowsOf(source: PageSource, { job, status }: JobAndStatus): JobPage['failedRows'] {
  if (status.failed === 0) return undefined
  const { value: lines } = source.getCached<readonly JobResultLine[]>({
    url: '/v1/jobs/:name/results',
    params: { name: job.name },
    query: { failed: 'true', files: 'false', limit: String(listedMax) },
    hasLines: true,
    maxAgeMs: 60_000,
    dependsOn: `${status.startedMs} ${status.state} ${Math.min(status.failed, listedMax)}`,
  })
  return lines?.flatMap((line) => ('result' in line ? failedRow(line.result) : []))
}

const failedRow = ({
  row,
  values,
  message,
  output,
  machine,
  machineName,
}: JobResult): FailedRow => ({
  row,
  values: cutText(
    Object.entries(values)
      .map((pair) => pair.join('='))
      .join(' '),
    textLengthMax,
  ),
  message: cutText(message, textLengthMax),
  lastLine: cutText(output.trimEnd().split('\n').at(-1) ?? '', textLengthMax),
  machine: machine === '' ? null : { id: machine, name: machineName },
})

function interruptionsOf(
  source: PageSource,
  { job, status }: JobAndStatus,
): JobPage['interruptions'] {
  if (status.interruptions === 0) return undefined
  const { value } = source.getCached<{ readonly interruptions: readonly JobInterruption[] }>({
    url: '/v1/jobs/:name/interruptions',
    params: { name: job.name },
    maxAgeMs: 60_000,
    dependsOn: `${job.createdMs} ${status.interruptions}`,
  })
  return value?.interruptions.slice(-listedMax).toReversed().map(interruptionItem)
}

function interruptionItem({
  rows,
  machine,
  machineName,
  cause,
  atMs,
}: JobInterruption): Interruption {
  const ranges = rows.map(([first, last]) => (first === last ? first : `${first}–${last}`))
  return {
    rows: cutText(ranges.join(', '), 40),
    machine: { id: machine, name: machineName },
    cause,
    atMs,
  }
}
