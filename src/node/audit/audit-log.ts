/**
 * The audit log of one node: who changed what through this node, and who was refused. Each node keeps its own log, and
 * `jangada cluster audit` queries all nodes. docs/decisions/trust.md explains why the log is not in the store.
 *
 * Requests without a verified caller cannot displace other entries: they have a quota of their own, and
 * repeated requests are counted, not listed.
 */
import { setNewest } from '../../base/collections/set-newest.ts'
import { fromUtf8, utf8 } from '../../base/encoding/bytes.ts'
import { describeError } from '../../base/errors.ts'
import type { Clock, Timer } from '../../ports/clock.ts'
import { type Disk, DiskError, makeDurableDirectory, replaceFile } from '../../ports/files/disk.ts'
import type { Log } from '../../ports/log.ts'
import {
  type AuditEntry,
  type AuditQuery,
  matchesQuery,
  newestEntries,
  parseEntry,
} from './audit-entry.ts'
import { RotatedLines } from './rotated-lines.ts'

const mebibyte = 1_048_576
/** The quotas total only 28 MiB, because a machine without a disk has its state directory in memory. */
const quotas = {
  changes: 12 * mebibyte,
  /**
   * Writes to the key-value APIs. Programs write keys all the time, and must not displace the entries of operators.
   */
  keys: 8 * mebibyte,
  /** A caller can easily produce many failed requests, and these must not displace changes. */
  failures: 4 * mebibyte,
  refusals: 4 * mebibyte,
} as const

/** The APIs for keys: Jangada's own, and those of etcd. */
const keysUrl = /^\/(v1\/kv|v2\/|v3\/)/

/** Requests with the same address, result and caller id are counted for this long before the count is written. */
const countForMs = 600_000
/** Maximum number of different refusals that are counted separately within `countForMs`. */
const repeatCountersMax = 100

/** A query reads this far back beyond its start time, because entries are out of order if the clock was set back. */
const clockStepMs = 3_600_000

const usesPath = 'audit/token-uses.json'
/** The last-seen time of a token is accurate to half a minute, and reaches the disk within a minute. */
const usePrecisionMs = 30_000
const saveUsesAfterMs = 60_000
/** Maximum number of tokens whose last use is remembered. */
const usesMax = 10_000

export interface AuditLogOptions {
  readonly disk: Disk
  readonly clock: Clock
  readonly log: Log
}

export class AuditLog {
  readonly #options: AuditLogOptions
  readonly #files: Readonly<Record<keyof typeof quotas, RotatedLines>>
  /**
   * Counts repeated requests, keyed by address, result and caller id. Once there are `repeatCountersMax` keys,
   * requests with a new key are counted under the key ''. Invariant: at most `repeatCountersMax` + 1 entries.
   */
  #repeatCounters = new Map<string, { readonly entry: AuditEntry; repeated: number }>()
  /**
   * When each token was last seen on this node, the least recent first. Invariant: at most
   * `usesMax`.
   */
  readonly #uses = new Map<string, number>()
  #hasReadUses = false
  #isClosed = false
  #countTimer: Timer | undefined
  #saveTimer: Timer | undefined

  constructor(options: AuditLogOptions) {
    this.#options = options
    const file = (name: keyof typeof quotas): RotatedLines =>
      new RotatedLines({ ...options, directory: `audit/${name}`, bytesMax: quotas[name] })
    this.#files = {
      changes: file('changes'),
      keys: file('keys'),
      failures: file('failures'),
      refusals: file('refusals'),
    }
  }

  /** Resolves once the entry is written and would survive a crash of this process. Never rejects. */
  record(entry: AuditEntry): Promise<void> {
    if (this.#isClosed) return Promise.resolve()
    const { changes, keys, failures } = this.#files
    const hasFailed = entry.result !== 'ok' && entry.result !== 'started'
    const file = hasFailed ? failures : keysUrl.test(entry.url) ? keys : changes
    return file.append(JSON.stringify(entry))
  }

  /** Records a refusal, or a request without a verified caller. Repeated ones are only counted. */
  recordDeduplicated(entry: AuditEntry): void {
    if (this.#isClosed) return
    const key = [entry.address, entry.result, entry.id].join(' ')
    const counter =
      this.#repeatCounters.get(key) ??
      (this.#repeatCounters.size >= repeatCountersMax ? this.#repeatCounters.get('') : undefined)
    if (counter !== undefined) {
      counter.repeated += 1
      return
    }
    const isFull = this.#repeatCounters.size >= repeatCountersMax
    const firstEntry = isFull ? { ...entry, address: 'other addresses' } : entry
    this.#countTimer ??= this.#options.clock.after(countForMs, () => this.#writeCounts())
    this.#repeatCounters.set(isFull ? '' : key, { entry: firstEntry, repeated: 0 })
    void this.#files.refusals.append(JSON.stringify(firstEntry))
    if (entry.result === 'ok') return
    const { address, method, url, result } = firstEntry
    this.#options.log.warn('refused a request', { address, method, url, code: result })
  }

  #writeCounts(): void {
    this.#countTimer = undefined
    const counters = this.#repeatCounters
    this.#repeatCounters = new Map()
    const atMs = this.#options.clock.wallMs()
    for (const { entry, repeated } of counters.values()) {
      if (repeated === 0) continue
      void this.#files.refusals.append(JSON.stringify({ ...entry, atMs, repeated }))
    }
  }

  /**
   * Resolves when everything is on the disk. Call it before the process ends. Requests that fail because the
   * node has stopped are not recorded.
   */
  async close(): Promise<void> {
    this.#isClosed = true
    this.#countTimer?.cancel()
    this.#writeCounts()
    const hasUnsavedUses = this.#saveTimer !== undefined
    this.#saveTimer?.cancel()
    const files = Object.values(this.#files).map((file) => file.close())
    await Promise.all([...files, hasUnsavedUses ? this.#saveUses() : undefined])
  }

  /** Returns this node's most recent matching entries, in chronological order. Rejects with a DiskError. */
  async read(query: AuditQuery): Promise<AuditEntry[]> {
    const found = await Promise.all(
      Object.values(this.#files).map((file) => readMatching(file, query)),
    )
    return newestEntries(found, query.limit, this.#options.clock.wallMs())
  }

  /** Called for each request with a valid token. */
  noteUse(id: string): void {
    if (this.#isClosed) return
    const nowMs = this.#options.clock.wallMs()
    if (Math.abs(nowMs - (this.#uses.get(id) ?? -Infinity)) < usePrecisionMs) return
    setNewest(this.#uses, id, nowMs, usesMax)
    this.#saveTimer ??= this.#options.clock.after(saveUsesAfterMs, () => void this.#saveUses())
  }

  /** When each token was last seen here, by id. */
  async lastUses(): Promise<Readonly<Record<string, number>>> {
    await this.#readUses()
    return Object.fromEntries(this.#uses)
  }

  /** Merges in the times that the previous process saved. */
  async #readUses(): Promise<void> {
    if (this.#hasReadUses) return
    this.#hasReadUses = true
    const { disk, log } = this.#options
    try {
      if (!(await disk.exists(usesPath))) return
      const saved = JSON.parse(fromUtf8(await disk.readFile(usesPath))) as object
      for (const [id, atMs] of Object.entries(saved)) {
        if (this.#uses.size >= usesMax) return
        if (typeof atMs === 'number' && !this.#uses.has(id)) this.#uses.set(id, atMs)
      }
    } catch (error) {
      log.warn('cannot read when tokens were last used', { cause: describeError(error) })
    }
  }

  async #saveUses(): Promise<void> {
    this.#saveTimer = undefined
    await this.#readUses()
    const { disk, log } = this.#options
    try {
      await makeDurableDirectory(disk, 'audit')
      await replaceFile(disk, usesPath, utf8(JSON.stringify(Object.fromEntries(this.#uses))))
    } catch (error) {
      if (!(error instanceof DiskError)) throw error
      log.warn('cannot save when tokens were last used', { cause: describeError(error) })
    }
  }
}

/** Returns the matching entries in write order, oldest first, even if several have the same timestamp. */
const readMatching = async (file: RotatedLines, query: AuditQuery): Promise<AuditEntry[]> =>
  (await readNewestFirst(file, query)).toReversed()

async function readNewestFirst(file: RotatedLines, query: AuditQuery): Promise<AuditEntry[]> {
  const found: AuditEntry[] = []
  const { sinceMs = -Infinity, callerId = '', unit = '', project, limit } = query
  const subjects = [unit.replace(/@.*/s, '@'), ...(project === undefined ? [] : [project])]
  for await (const lines of file.newestFirst()) {
    const newest = parseEntry(lines[0] ?? '')
    if (newest !== undefined && newest.atMs < sinceMs - clockStepMs) return found
    for (const line of lines) {
      // A cheap substring check skips most lines without parsing them.
      if (!line.includes(callerId) || !subjects.some((each) => line.includes(each))) continue
      const entry = parseEntry(line)
      if (entry !== undefined && matchesQuery(entry, query)) found.push(entry)
      if (found.length >= limit) return found
    }
  }
  return found
}
