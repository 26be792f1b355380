/**
 * The replicated state machine: a multi-version key-value store with leases.
 *
 * Pure and synchronous. The same commands at the same log positions give the same state and the same results
 * on every member. Nothing here depends on the time or on the member. The progress of a snapshot, or of `sweep` (which
 * removes compacted versions), does not matter either.
 */
import { assert, assertNever } from '../../base/assert.ts'
import type { Index, Revision, Term } from '../../base/ids.ts'
import { index as toIndex, term as toTerm } from '../../base/ids.ts'
import { faultOfCommand } from './check.ts'
import { Deletions } from './deletions.ts'
import { compareHolds, RangeReader } from './evaluate.ts'
import { toKeyValue } from './stored-value.ts'
import { Leases } from './leases.ts'
import { SnapshotReader } from './snapshot-reader.ts'
import type {
  ApplyResult,
  Command,
  EventBatch,
  HistoryResponse,
  KeyValue,
  Lease,
  LeaseId,
  LeaseListing,
  LeaseRow,
  LogPosition,
  Operation,
  OperationResult,
  RangeOutcome,
  RangeRequest,
  RefusalReason,
  Transaction,
} from './types.ts'
import * as bounds from './types.ts'
import { defaultHistoryLimits, type HistoryLimits, Versions } from './versions.ts'

export interface AppliedCommand {
  readonly result: ApplyResult
  /** The changes that watches deliver; undefined when no key changed. */
  readonly batch: EventBatch | undefined
}

export interface StoreParts {
  readonly versions: Versions
  readonly leases: Leases
  readonly applied: LogPosition
}

export interface StoreStats {
  readonly revision: Revision
  readonly compactRevision: Revision
  readonly liveKeys: number
  /** The bytes of keys and values, without the overhead of the data structures. */
  readonly liveBytes: number
  readonly historyBytes: number
  readonly leases: number
}

export class Store {
  readonly #versions: Versions
  readonly #leases: Leases
  /** The position of the last command applied. Invariant: neither its index nor its term ever goes back. */
  #applied: LogPosition

  /** Creates an empty store, or one from the parts that `SnapshotRestore` read. */
  constructor(limits: HistoryLimits = defaultHistoryLimits, parts?: StoreParts) {
    this.#versions = parts?.versions ?? new Versions(limits)
    this.#leases = parts?.leases ?? new Leases()
    this.#applied = parts?.applied ?? { index: toIndex(0), term: toTerm(0) }
  }

  get revision(): Revision {
    return this.#versions.revision
  }

  /** The oldest revision that can be read or watched; 0 when nothing was compacted. */
  get compactRevision(): Revision {
    return this.#versions.compactRevision
  }

  get appliedIndex(): Index {
    return this.#applied.index
  }

  get appliedTerm(): Term {
    return this.#applied.term
  }

  stats(): StoreStats {
    const { revision, compactRevision, liveKeys, liveBytes, historyBytes } = this.#versions
    return {
      revision,
      compactRevision,
      liveKeys,
      liveBytes,
      historyBytes,
      leases: this.#leases.size,
    }
  }

  /** The sizes that the quota counts. Cheap, unlike `stats`. */
  get size(): { readonly liveKeys: number; readonly liveBytes: number; readonly leases: number } {
    const { liveKeys, liveBytes } = this.#versions
    return { liveKeys, liveBytes, leases: this.#leases.size }
  }

  /** Returns the current item of a key. */
  get(key: string): KeyValue | undefined {
    const item = this.#versions.get(key)
    return item === undefined ? undefined : toKeyValue(item)
  }

  /**
   * Applies a command. Several commands may share a log position, as when one log entry carries a batch. If `isWatched`
   * is false for all keys that a transaction changes, the returned `EventBatch` has no events, which saves copying
   * their values. The history records the changes either way.
   */
  apply(
    command: Command,
    position: LogPosition,
    isWatched?: (key: string) => boolean,
  ): AppliedCommand {
    this.advance(position)
    if (faultOfCommand(command) !== undefined) return this.#refuse('malformed')
    switch (command.kind) {
      case 'transaction':
        return this.#transact(command.transaction, position.term, isWatched)
      case 'leaseGrant':
        return this.#grant(command.id, command.ttlMs)
      case 'leaseRevoke':
        if (command.term !== undefined && command.term !== position.term) {
          return this.#refuse('staleTerm')
        }
        return this.#revoke(command.id)
      case 'compact':
        return this.#compact(command.revision)
      default:
        return assertNever(command)
    }
  }

  /**
   * Advances the applied position. Call it directly for a log entry without a command, such as a new leader's first
   * entry.
   */
  advance(position: LogPosition): void {
    assert(position.index >= this.#applied.index, 'the applied index never goes back')
    assert(position.term >= this.#applied.term, 'the applied term never goes back')
    this.#applied = position
  }

  /**
   * Jumps ahead to `revision`, for a cluster that is being recovered. No revision up to this one is used again,
   * and no earlier one can be read. `revision` itself has no changes, and a snapshot cannot be restored if its history
   * contains a revision without changes. So before the next snapshot, apply a write transaction and compact at its
   * revision.
   */
  skipTo(revision: Revision): void {
    this.#versions.skipTo(revision)
  }

  range(request: RangeRequest): RangeOutcome {
    const fault = this.#faultOfRevision(request.revision)
    if (fault === 'compacted') return { kind: 'compacted', compactRevision: this.compactRevision }
    if (fault === 'futureRevision') return { kind: 'futureRevision', revision: this.revision }
    const reading = new RangeReader(request, bounds.maxRangeBytes)
    reading.readMore(this.#versions, { left: Infinity })
    return { kind: 'range', result: reading.result }
  }

  /**
   * Like `range`, but examines at most `maxKeysExamined` keys. The caller repeats this until `reading` is
   * done.
   */
  readMore(reading: RangeReader): 'compacted' | 'futureRevision' | undefined {
    const fault = this.#faultOfRevision(reading.revision)
    if (fault === undefined) reading.readMore(this.#versions, { left: bounds.maxKeysExamined })
    return fault
  }

  /**
   * Returns the changes to the key range, starting at revision `from`. Each call returns a bounded number of whole
   * revisions, in order. Returns `compacted` when `from` is below the compact revision. Before the first compaction, a
   * `from` of 0 means the first revision.
   */
  history(from: Revision, key: string, rangeEnd: string | undefined): HistoryResponse {
    return this.#versions.read(from, key, rangeEnd)
  }

  lease(id: LeaseId): Lease | undefined {
    const lease = this.#leases.get(id)
    return lease === undefined || lease.revoking ? undefined : { id, ttlMs: lease.ttlMs }
  }

  /**
   * The keys that are attached to a lease, in order. `more`: some keys were left out, because the result would exceed
   * `maxRangeBytes`.
   */
  leaseKeys(id: LeaseId): { readonly keys: readonly string[]; readonly more: boolean } {
    const keys: string[] = []
    let bytesLeft = bounds.maxRangeBytes
    this.#leases.get(id)?.keys.scan('', undefined, (key) => {
      bytesLeft -= bounds.rowOverheadBytes + key.length
      if (bytesLeft >= 0) keys.push(key)
      return bytesLeft >= 0
    })
    return { keys, more: bytesLeft < 0 }
  }

  /** Returns true when the lease's revocation has begun and some of its keys still exist. */
  isRevoking(id: LeaseId): boolean {
    return this.#leases.get(id)?.revoking === true
  }

  /**
   * Returns at most `count` leases with ids after `after`, in order. Partly revoked leases are included, so that the
   * leader finishes revoking them.
   */
  leasesAfter(after: LeaseId, count: number): Lease[] {
    const leases: Lease[] = []
    this.#leases.scan(after, ({ id, ttlMs }) => {
      leases.push({ id, ttlMs })
      return leases.length < count
    })
    return leases
  }

  /** Lists the leases to which keys can be attached, with ids after `after`. */
  leaseRows(after: LeaseId): LeaseListing {
    const leases: LeaseRow[] = []
    let more = false
    this.#leases.scan(after, ({ id, ttlMs, keys, revoking }) => {
      if (revoking) return true
      more = leases.length === bounds.maxLeasesListed
      if (!more) leases.push({ id, ttlMs, keys: keys.size })
      return !more
    })
    return { leases, more }
  }

  /**
   * Reads the current state in pieces of about `chunkBytes`, which the caller takes one by one while later
   * commands are applied. Read all pieces or call `return()`: until then, `sweep` keeps the versions that the
   * reader needs.
   */
  snapshotChunks(chunkBytes?: number): SnapshotReader {
    return new SnapshotReader(this.#versions, this.#leases, this.#applied, chunkBytes)
  }

  /**
   * Deletes about `budget` compacted versions. Returns false when there are no more. Calling this is
   * optional, because every transaction deletes some too.
   */
  sweep(budget: number): boolean {
    return this.#versions.sweep(budget)
  }

  #transact(
    transaction: Transaction,
    term: Term,
    isWatched?: (key: string) => boolean,
  ): AppliedCommand {
    if (transaction.term !== undefined && transaction.term !== term) {
      return this.#refuse('staleTerm')
    }
    const succeeded = transaction.compare.every((compare) =>
      compareHolds(compare, this.#versions.get(compare.key)),
    )
    const operations = succeeded ? transaction.then : transaction.otherwise
    const deletions = new Deletions(this.#versions, operations)
    const refusal = this.#refusalOf(operations, deletions)
    if (refusal !== undefined) return this.#refuse(refusal)
    const results = this.#run(operations, deletions)
    const batch = this.#versions.commit(isWatched)
    return { result: { kind: 'transaction', succeeded, revision: this.revision, results }, batch }
  }

  /** Checks everything for which a transaction may be refused, before anything is written. */
  #refusalOf(operations: readonly Operation[], deletions: Deletions): RefusalReason | undefined {
    let deleted = 0
    for (const operation of operations) {
      if (operation.kind === 'put') {
        const { lease } = operation
        if (lease !== undefined && !this.#leases.isUsable(lease)) return 'leaseUnknown'
      } else if (operation.kind === 'range') {
        const fault = this.#faultOfRevision(operation.range.revision)
        if (fault !== undefined) return fault
      } else {
        if (operation.rangeEnd !== undefined && deletions.isTooMany) return 'tooManyKeys'
        for (const key of deletions.keysOf(operation)) deleted += bounds.deletionWeight(key)
        if (deleted > bounds.maxKeysDeletedTogether) return 'tooManyKeys'
      }
    }
    return undefined
  }

  #run(operations: readonly Operation[], deletions: Deletions): OperationResult[] {
    const budget = { left: bounds.maxKeysExamined }
    let bytesLeft = bounds.maxRangeBytes
    return operations.map((operation) => {
      switch (operation.kind) {
        case 'put':
          this.#put(operation.key, operation.value, operation.lease)
          return { kind: 'put' }
        case 'delete':
          return { kind: 'delete', deleted: this.#deleteAll(deletions.keysOf(operation)) }
        case 'range': {
          const isFirst = bytesLeft === bounds.maxRangeBytes
          const range = withRowsBounded(operation.range)
          const reading = new RangeReader(range, bytesLeft, isFirst)
          reading.readMore(this.#versions, budget)
          bytesLeft = Math.max(0, bytesLeft - reading.bytes)
          return { kind: 'range', result: reading.result }
        }
        default:
          return assertNever(operation)
      }
    })
  }

  #put(key: string, value: Uint8Array, lease: LeaseId | undefined): void {
    this.#leases.move(key, this.#versions.get(key)?.lease, lease)
    this.#versions.put(key, value, lease)
  }

  #delete(key: string): void {
    this.#leases.move(key, this.#versions.get(key)?.lease, undefined)
    this.#versions.delete(key)
  }

  #deleteAll(keys: readonly string[]): number {
    for (const key of keys) this.#delete(key)
    return keys.length
  }

  #grant(id: LeaseId, ttlMs: number): AppliedCommand {
    if (this.#leases.get(id) !== undefined) return this.#refuse('leaseExists')
    this.#leases.add(id, ttlMs)
    return { result: { kind: 'leaseGranted', id, ttlMs }, batch: undefined }
  }

  #revoke(id: LeaseId): AppliedCommand {
    const lease = this.#leases.get(id)
    if (lease === undefined) return this.#refuse('leaseUnknown')
    lease.revoking = true
    const keys: string[] = []
    lease.keys.scan('', undefined, (key) => {
      keys.push(key)
      return keys.length < bounds.maxOperationsPerTransaction
    })
    this.#deleteAll(keys)
    const batch = this.#versions.commit()
    const left = lease.keys.size
    if (left === 0) this.#leases.remove(id)
    return { result: { kind: 'leaseRevoked', id, left, revision: this.revision }, batch }
  }

  /** Compacting to a revision below the compact revision changes nothing. */
  #compact(revision: Revision): AppliedCommand {
    if (revision > this.revision) return this.#refuse('futureRevision')
    this.#versions.compact(revision)
    return { result: { kind: 'compacted', revision: this.compactRevision }, batch: undefined }
  }

  #refuse(reason: RefusalReason): AppliedCommand {
    return { result: { kind: 'refused', reason, revision: this.revision }, batch: undefined }
  }

  #faultOfRevision(revision: Revision | undefined): 'compacted' | 'futureRevision' | undefined {
    if (revision === undefined) return undefined
    if (revision < this.compactRevision) return 'compacted'
    return revision > this.revision ? 'futureRevision' : undefined
  }
}

/** Limits the number of keys that a range in a transaction returns, because a transaction's result is not paginated. */
function withRowsBounded(range: RangeRequest): RangeRequest {
  const { maxRowsPerRange } = bounds
  const isBounded = range.limit !== undefined && range.limit > 0 && range.limit <= maxRowsPerRange
  return isBounded ? range : { ...range, limit: maxRowsPerRange }
}
