/**
 * Keeps the reasons why rows of a job have failed, while these rows have further attempts left. If the job ends early,
 * these rows get no result, so this is the only record of why they failed.
 */
import { jobLimits } from '../../../../base/units/jobs.ts'
import type { FinishedRows } from '../../../../core/jobs/rows.ts'
import { jobAttempts } from '../../../../core/records/keyspace.ts'
import type { FailedAttempt, JobAttemptsRecord } from '../../../../core/records/schemas/job.ts'
import type { Operation } from '../../../../core/store/types.ts'

const limits = jobLimits.failedAttempts

export class FailedAttempts {
  readonly #job: string
  /** Equals the job's records in the store, once the operations of `update` are committed. */
  readonly #byRow: Map<number, JobAttemptsRecord['attempts']>

  constructor(job: string, records: readonly JobAttemptsRecord[]) {
    this.#job = job
    this.#byRow = new Map(records.map(({ row, attempts }) => [row, attempts]))
  }

  /**
   * Returns the operations that delete the records of finished rows, and store `added`. At the limit, the attempts of
   * further rows are dropped. So a job whose rows all fail causes few writes.
   */
  update(added: readonly FailedAttempt[], finished: Pick<FinishedRows, 'has'>): Operation[] {
    const operations: Operation[] = []
    for (const row of this.#byRow.keys()) {
      if (!finished.has(row)) continue
      this.#byRow.delete(row)
      operations.push({ kind: 'delete', key: jobAttempts.key(this.#job, String(row)) })
    }
    for (const attempt of added) {
      const { row } = attempt
      if (!this.#byRow.has(row) && this.#byRow.size >= limits.rows) continue
      const attempts = [...(this.#byRow.get(row) ?? []), attempt].slice(-limits.perRow)
      this.#byRow.set(row, attempts)
      operations.push(jobAttempts.put({ v: 1, row, attempts }, this.#job, String(row)))
    }
    return operations
  }
}
