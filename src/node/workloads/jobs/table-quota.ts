/**
 * Limits the disk space of job tables (the parameters of a job, stored as blocks of rows) to the setting
 * `tables-quota-mib`. The quota covers the tables of all jobs and schedules, and the blocks uploaded to this node in
 * the last hour. Every block is counted at its maximum size, because the records of jobs and schedules do not contain
 * the actual sizes.
 */
import { toHex } from '../../../base/encoding/bytes.ts'
import { JangadaError } from '../../../base/errors.ts'
import { blockBytesMax } from '../../../core/jobs/table.ts'
import { clusterSettings, jobs, schedules } from '../../../core/records/keyspace.ts'
import type { JobSpec } from '../../../core/records/schemas/job.ts'
import { defaults } from '../../../core/records/settings.ts'
import type { Clock } from '../../../ports/clock.ts'
import type { Crypto } from '../../../ports/crypto.ts'
import { blocksOf, unusedMsMax } from '../../blobs/blobs.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { readLocalRecord, type RecordReader } from '../../cluster-state/record-access.ts'
import { timeSlicedReader } from '../../cluster-state/record-access.ts'

export interface TableQuotaContext {
  readonly store: RecordReader
  readonly clock: Clock
  readonly crypto: Pick<Crypto, 'sha256'>
}

export class TableQuota {
  readonly #context: TableQuotaContext
  /** The monotonic time of each block's last upload, keyed by digest. */
  readonly #uploadedMs = new Map<string, number>()
  /**
   * The blocks that count towards the quota. Concurrent uploads share this set.
   * Invariant: it has all keys of `#uploadedMs`.
   */
  #counted = new Set<string>()

  constructor(context: TableQuotaContext) {
    this.#context = context
  }

  /**
   * Resolves with a function that the upload must call before it stores a block. That function throws JGD_TOO_MANY if
   * the quota has no space for the block.
   */
  async beginUpload(): Promise<(block: Uint8Array) => void> {
    const { clock, crypto } = this.#context
    const { quotaMib, used } = await readQuotaUsage(this.#context)
    for (const [digest, atMs] of this.#uploadedMs) {
      if (clock.monotonicMs() - atMs >= unusedMsMax) this.#uploadedMs.delete(digest)
    }
    this.#counted = new Set([...used, ...this.#uploadedMs.keys()])
    return (block) => {
      const digest = toHex(crypto.sha256(block))
      const isFull = this.#counted.size * blockBytesMax >= quotaMib * 2 ** 20
      if (isFull && !this.#counted.has(digest)) throw quotaError(quotaMib)
      this.#counted.add(digest)
      this.#uploadedMs.set(digest, clock.monotonicMs())
    }
  }
}

/**
 * Rejects with JGD_TOO_MANY if the table of a new job or schedule does not fit beside the tables in use. The check
 * during the upload is not enough, because it misses older uploads and uploads through other nodes.
 */
export async function requireCapacityForTable(
  context: TableQuotaContext,
  spec: JobSpec,
): Promise<void> {
  const blocks = new Set(blocksOf(spec))
  if (blocks.size === 0) return
  const { quotaMib, used } = await readQuotaUsage(context)
  const { size } = used.union(blocks)
  if (size > used.size && size * blockBytesMax > quotaMib * 2 ** 20) throw quotaError(quotaMib)
}

/** `used` has the digests of the blocks of all jobs and schedules. */
async function readQuotaUsage(context: TableQuotaContext) {
  const store = timeSlicedReader(context)
  const settings = (await readLocalRecord(store, clusterSettings, 'cluster'))?.value
  const used = [
    ...(await listRecords(store, schedules, 'local')),
    ...(await listRecords(store, jobs, 'local')),
  ].flatMap(({ value }) => blocksOf(value.spec))
  return { quotaMib: settings?.tablesQuotaMib ?? defaults.tablesQuotaMib, used: new Set(used) }
}

const quotaError = (quotaMib: number): JangadaError =>
  new JangadaError('JGD_TOO_MANY', `the tables of all jobs fill their quota of ${quotaMib} MiB`, {
    hint:
      'raise it with "jangada cluster set tables-quota-mib=N", or remove jobs with "jangada job rm". ' +
      'A table counts for at least an hour after its upload',
  })
