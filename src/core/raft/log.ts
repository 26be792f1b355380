/**
 * The log of one member, and how far it is committed, written, durable and applied.
 *
 *   boundary <= applied <= applying <= committed <= last
 *   durable <= handedOut <= last
 *
 * This class does no I/O. A driver (`node/replica/member/member.ts`) takes entries from it, applies them or writes
 * them to disk, and reports back when that is done. `applying` is the last index that the driver has taken to apply,
 * and `handedOut` is the last one that it has taken to write. `boundary` is the last index that is no longer in memory.
 *
 * This class remembers each batch that it hands out until the driver reports the batch durable. If entries
 * are truncated in the meantime, the batch's last index (`upto`) is lowered. A late report therefore never
 * covers entries that replaced the entries of its batch.
 */
import { assert, assertPresent } from '../../base/assert.ts'
import type { Index, Term } from '../../base/ids.ts'
import { totalBytes } from './entries.ts'
import type { AppendToken, Entry, RestoredState, SnapshotRef, TraceSink } from './types.ts'
import { LogWindow } from './window.ts'

interface PendingWrite {
  readonly token: AppendToken
  /**
   * The last index that the driver's report makes durable. Truncation lowers it; a snapshot sets it
   * to 0.
   */
  upto: Index
  /**
   * The snapshot in this batch, if any. When the driver reports the batch durable, it has also restored the state
   * machine from the snapshot.
   */
  readonly snapshot: SnapshotRef | undefined
}

export interface UnwrittenBatch {
  readonly truncateFrom: Index | undefined
  readonly entries: readonly Entry[]
  readonly snapshot: SnapshotRef | undefined
}

export interface LogOptions {
  readonly applyBeforeDurable: boolean
  readonly maxApplyingBytes: number
  readonly trace?: TraceSink | undefined
}

export class RaftLog {
  readonly #window: LogWindow
  readonly #options: LogOptions
  #committed: Index
  /** The last index handed out to be applied. */
  #applying: Index
  #applied: Index
  /**
   * The last index handed out to be written. Lowered when entries that were handed out are
   * truncated.
   */
  #handedOut: Index
  /** The last index known to be on disk. It is lowered before entries are truncated on disk. */
  #durable: Index
  /**
   * The first index of the entries that were handed out for writing and then truncated. The next batch tells the driver
   * to truncate the log on disk there.
   */
  #truncateFrom: Index | undefined = undefined
  /** Writes not yet reported, oldest first. */
  #writes: PendingWrite[] = []
  /** Batches not yet applied, oldest first. */
  #applies: { readonly last: Index; readonly bytes: number }[] = []
  #applyingBytes = 0
  /** The newest snapshot that is durable here and may be sent. */
  #snapshot: SnapshotRef
  /** A received snapshot that is not yet durable and restored. Nothing is applied until it is. */
  #incoming: { readonly snapshot: SnapshotRef; handedOut: boolean } | undefined = undefined

  constructor(restored: RestoredState, options: LogOptions) {
    const { snapshot, entries, hardState } = restored
    const first = entries[0]
    if (first === undefined || first.index > snapshot.index) {
      this.#window = new LogWindow(snapshot.index, snapshot.term, entries)
    } else {
      // The log contains entries from before the snapshot. The first one becomes the boundary,
      // because the term of the entry before it is not known.
      this.#window = new LogWindow(first.index, first.term, entries.slice(1))
      assert(this.#window.termAt(snapshot.index) === snapshot.term, 'snapshot and log agree')
    }
    this.#options = options
    this.#snapshot = snapshot
    this.#committed = Math.max(hardState.commit, snapshot.index) as Index
    this.#applied = snapshot.index
    this.#applying = snapshot.index
    this.#handedOut = this.#window.lastIndex
    this.#durable = this.#window.lastIndex
    assert(this.#committed <= this.#window.lastIndex, 'no committed entry is missing')
    this.#check()
  }

  get firstIndex(): Index {
    return this.#window.firstIndex
  }
  get lastIndex(): Index {
    return this.#window.lastIndex
  }
  get lastTerm(): Term {
    return this.#window.lastTerm
  }
  get committed(): Index {
    return this.#committed
  }
  get applied(): Index {
    return this.#applied
  }
  get durable(): Index {
    return this.#durable
  }
  get snapshot(): SnapshotRef {
    return this.#snapshot
  }
  /** Whether a snapshot was received and the driver has not reported it installed yet. */
  get restoring(): boolean {
    return this.#incoming !== undefined
  }

  /** Undefined before the boundary and after the end of the log. */
  termAt(index: Index): Term | undefined {
    return this.#window.termAt(index)
  }

  matches(index: Index, term: Term): boolean {
    return this.#window.termAt(index) === term
  }

  /**
   * Whether a log that ends with the given index and term is at least as up to date as this log (thesis,
   * 3.6.1).
   */
  isUpToDate(lastIndex: Index, lastTerm: Term): boolean {
    return lastTerm > this.lastTerm || (lastTerm === this.lastTerm && lastIndex >= this.lastIndex)
  }

  slice(from: Index, to: Index): readonly Entry[] {
    return this.#window.slice(from, to)
  }

  /** The entries from `from` on, within `maxBytes`; at least one entry, if there is one. */
  sliceWithin(from: Index, maxBytes: number): readonly Entry[] {
    return this.#window.sliceWithin(from, this.lastIndex, maxBytes)
  }

  /** Adds entries to the log of a leader. */
  append(entries: readonly Entry[]): void {
    assert(!this.restoring, 'a leader is not restoring a snapshot')
    this.#window.append(entries)
    this.#check()
  }

  /**
   * Adds the leader's entries after (`prevIndex`, `prevTerm`) to the log of a follower. Returns the
   * index of the last entry that is known to agree, or undefined when this log does not contain the
   * entry at `prevIndex` with `prevTerm`.
   */
  appendFromLeader(
    prevIndex: Index,
    prevTerm: Term,
    entries: readonly Entry[],
    commit: Index,
  ): Index | undefined {
    // If `prevIndex` is below the commit index, its entry may no longer be in memory. The caller answers such
    // appends with the commit index, so that no entry is ever appended twice.
    assert(prevIndex >= this.#committed, 'the append is not below the commit index')
    if (!this.matches(prevIndex, prevTerm)) return undefined
    const firstNew = entries.findIndex((entry) => !this.matches(entry.index, entry.term))
    if (firstNew >= 0) this.#replaceFrom(entries.slice(firstNew))
    const last = (prevIndex + entries.length) as Index
    this.commitTo(Math.min(commit, last) as Index)
    return last
  }

  #replaceFrom(entries: readonly Entry[]): void {
    const first = assertPresent(entries[0], 'the first new entry').index
    assert(first > this.#committed, 'a committed entry is never replaced')
    if (first <= this.lastIndex) {
      this.#options.trace?.(
        'info',
        `found conflict at index ${first} [existing term: ${this.termAt(first) ?? 0}, ` +
          `conflicting term: ${entries[0]?.term ?? 0}]`,
      )
      this.#options.trace?.('info', `replace the unstable entries from index ${first}`)
      this.#window.truncate(first)
      this.#markTruncatedFrom(first)
    }
    this.#window.append(entries)
    this.#check()
  }

  /** Records that the entries from `first` on were truncated: they are no longer treated as handed out or durable. */
  #markTruncatedFrom(first: Index): void {
    const before = (first - 1) as Index
    if (first <= this.#handedOut) {
      this.#truncateFrom = Math.min(this.#truncateFrom ?? first, first) as Index
      this.#handedOut = before
    }
    this.#durable = Math.min(this.#durable, before) as Index
    for (const write of this.#writes) write.upto = Math.min(write.upto, before) as Index
  }

  /** Commits all entries up to `index`. An index below the commit index changes nothing. */
  commitTo(index: Index): void {
    if (index <= this.#committed) return
    assert(index <= this.lastIndex, 'only entries in the log are committed')
    this.#committed = index
    this.#check()
  }

  /**
   * Returns the last index at or before `index` whose term is at most `term` or is not known here.
   * This is the highest index at which this log can match another log that has `term` at `index`.
   */
  conflictByTerm(index: Index, term: Term): { readonly index: Index; readonly term: Term } {
    for (let at = index; at > 0; at = (at - 1) as Index) {
      const ownTerm = this.termAt(at)
      if (ownTerm === undefined) return { index: at, term: 0 as Term }
      if (ownTerm <= term) return { index: at, term: ownTerm }
    }
    return { index: 0 as Index, term: 0 as Term }
  }

  /**
   * Replaces all entries with a snapshot. The snapshot counts as durable only once the driver has reported
   * it.
   */
  restore(snapshot: SnapshotRef): void {
    assert(snapshot.index > this.#committed, 'a snapshot never goes back')
    this.#window.reset(snapshot.index, snapshot.term)
    this.#committed = snapshot.index
    this.#handedOut = snapshot.index
    this.#durable = Math.min(this.#durable, snapshot.index) as Index
    this.#truncateFrom = undefined
    this.#incoming = { snapshot, handedOut: false }
    for (const write of this.#writes) write.upto = 0 as Index
    this.#check()
  }

  /** Whether the next batch would contain anything. */
  get hasUnwritten(): boolean {
    return (
      this.#handedOut < this.lastIndex ||
      this.#truncateFrom !== undefined ||
      this.#incoming?.handedOut === false
    )
  }

  /** Returns the next batch to write. The driver reports it durable under `token`. */
  takeUnwritten(token: AppendToken): UnwrittenBatch {
    assert(token > (this.#writes.at(-1)?.token ?? 0), 'append tokens ascend')
    const entries = this.#window.slice((this.#handedOut + 1) as Index, this.lastIndex)
    const truncateFrom = this.#truncateFrom
    assert(
      truncateFrom === undefined || entries[0]?.index === truncateFrom,
      'a truncated entry has a replacement',
    )
    const incoming = this.#incoming?.handedOut === false ? this.#incoming : undefined
    if (incoming !== undefined) incoming.handedOut = true
    this.#handedOut = this.lastIndex
    this.#truncateFrom = undefined
    this.#writes.push({ token, upto: this.lastIndex, snapshot: incoming?.snapshot })
    return { truncateFrom, entries, snapshot: incoming?.snapshot }
  }

  /**
   * Marks the batches up to `token` as durable. Returns the snapshot that they installed, if any.
   */
  markWritten(token: AppendToken): SnapshotRef | undefined {
    let installed: SnapshotRef | undefined
    for (let write = this.#writes[0]; write !== undefined; write = this.#writes[0]) {
      if (write.token > token) break
      this.#writes.shift()
      this.#durable = Math.max(this.#durable, write.upto) as Index
      if (write.snapshot !== undefined && write.snapshot === this.#incoming?.snapshot) {
        this.#install(write.snapshot)
        installed = write.snapshot
      }
    }
    this.#check()
    return installed
  }

  #install(snapshot: SnapshotRef): void {
    assert(snapshot.index > this.#applied, 'a snapshot is not older than the applied state')
    this.#incoming = undefined
    this.#snapshot = snapshot
    this.#applied = snapshot.index
    this.#applying = snapshot.index
    this.#applies = []
    this.#applyingBytes = 0
  }

  /**
   * Returns the next committed entries to apply, within `maxApplyingBytes`; empty when there are
   * none.
   */
  takeCommitted(): readonly Entry[] {
    const bytesLeft = this.#options.maxApplyingBytes - this.#applyingBytes
    // An incoming snapshot replaces the entries to apply, which may no longer be in memory.
    if (this.restoring || (bytesLeft <= 0 && this.#applies.length > 0)) return []
    const bound = this.#options.applyBeforeDurable ? this.lastIndex : this.#durable
    const to = Math.min(this.#committed, bound) as Index
    if (to <= this.#applying) return []
    const entries = this.#window.sliceWithin((this.#applying + 1) as Index, to, bytesLeft)
    const bytes = totalBytes(entries)
    this.#applying = (this.#applying + entries.length) as Index
    this.#applies.push({ last: this.#applying, bytes })
    this.#applyingBytes += bytes
    this.#check()
    return entries
  }

  /**
   * Returns the entries that the driver is now reporting as applied: those after the last applied entry, up to `upto`.
   */
  applyingEntries(upto: Index): readonly Entry[] {
    assert(upto >= this.#applied, 'the applied index does not go back')
    assert(upto <= this.#applying, 'only entries that were handed out are applied')
    return upto === this.#applied ? [] : this.slice((this.#applied + 1) as Index, upto)
  }

  appliedTo(upto: Index): void {
    assert(
      upto >= this.#applied && upto <= this.#applying,
      'entries are applied in the order in which they were handed out',
    )
    this.#applied = upto
    for (let next = this.#applies[0]; next !== undefined; next = this.#applies[0]) {
      if (next.last > upto) break
      this.#applies.shift()
      this.#applyingBytes -= next.bytes
    }
    assert(this.#applyingBytes >= 0, 'the unapplied bytes are not negative')
  }

  /**
   * Records that `snapshot` may be sent to other members, and drops entries up to `upto` from
   * memory.
   */
  compact(snapshot: SnapshotRef, upto: Index): void {
    // A newer snapshot arrived before this report. The log already begins after that snapshot, so there is nothing to
    // compact.
    if (this.restoring || snapshot.index < this.#snapshot.index) return
    assert(
      upto <= snapshot.index && snapshot.index <= this.#applied,
      'only applied entries are compacted',
    )
    this.#snapshot = snapshot
    this.#window.compact(Math.min(upto, this.#durable) as Index)
    this.#check()
  }

  /** The positions of the log, in the form that etcd's test scripts use. */
  describe(): string {
    const inProgress = this.#handedOut + 1
    return (
      `committed=${this.#committed}, applied=${this.#applied}, applying=${this.#applying}, ` +
      `unstable.offset=${this.#durable + 1}, unstable.offsetInProgress=${inProgress}, ` +
      `len(unstable.Entries)=${this.lastIndex - this.#durable}`
    )
  }

  #check(): void {
    assert(this.#applied <= this.#applying, 'applied <= applying')
    assert(this.#applying <= this.#committed, 'applying <= committed')
    assert(this.#committed <= this.lastIndex, 'committed <= last')
    assert(this.#durable <= this.lastIndex, 'durable <= last')
    assert(this.#handedOut <= this.lastIndex, 'handedOut <= last')
    assert(
      this.restoring || this.#window.boundaryIndex <= this.#applied,
      'unapplied entries stay in memory',
    )
  }
}
