/** Writes the records of jobs, as the API and the leader would. */
import { instanceName } from '../../../src/base/units/jobs.ts'
import { startingStatus } from '../../../src/core/jobs/progress.ts'
import type { JobRecord, JobSpec, JobStatusRecord } from '../../../src/core/records/schemas/job.ts'
import { jobs, jobStatuses, units } from '../../../src/core/records/keyspace.ts'
import { firstAttempt, unitOf } from '../../../src/node/workloads/jobs/instance-units.ts'
import { clock, type Node, unitFile } from './fixture.ts'

/** Writes a job that runs once for each number from 1 to `total`. */
export function putJob(
  { store }: Node,
  name: string,
  status: Pick<JobStatusRecord, 'total'> & Partial<JobStatusRecord>,
  settings: Partial<JobSpec> = {},
): JobRecord {
  const table = { kind: 'range', first: 1, last: status.total } as const
  const spec = { file: unitFile('busybox'), table, attempts: 1, retentionMs: 9e8, ...settings }
  const createdMs = status.startedMs ?? clock.wallMs()
  const permissions = { isPrivileged: false }
  const job: JobRecord = { v: 1, name, spec, permissions, createdMs, desired: 'running', round: 1 }
  store.put(
    jobs.put(job, name),
    jobStatuses.put({ ...startingStatus(job, createdMs), ...status }, name),
  )
  return job
}

/** Writes the unit that runs one row of the job's table, and returns the unit's name. */
export function putInstance({ store }: Node, job: JobRecord, row: number, values = {}): string {
  const name = instanceName(job.name, row)
  const instance = firstAttempt(job, '1.1', [{ row, values }])
  store.put(units.put(unitOf(job, name, instance, { desired: 'launched', submittedMs: 1 }), name))
  return name
}
