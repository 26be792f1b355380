/**
 * One member for tests: a `Raft` with a disk that forgets unsynced writes, and a state machine that
 * lists the applied entries. Unlike a real node, it carries out the effects of the `Raft` immediately. Only writes
 * are deferred: the test decides when they happen.
 */
import { assert, assertNever, assertPresent } from '../../../src/base/assert.ts'
import { fromUtf8 } from '../../../src/base/encoding/bytes.ts'
import type { Index, MemberId } from '../../../src/base/ids.ts'
import { Raft } from '../../../src/core/raft/raft.ts'
import type {
  AppendEffect,
  Effect,
  Entry,
  HardState,
  Input,
  Message,
  RaftConfig,
  RandomIntegers,
  RestoredState,
  SnapshotRef,
} from '../../../src/core/raft/types.ts'

export interface Disk {
  hardState: HardState
  snapshot: SnapshotRef
  /** A suffix of the log that starts at or before `snapshot.index + 1`. */
  entries: Entry[]
  /** The state machine as of `snapshot`. */
  appliedTexts: readonly string[]
}

/** Receives the messages, applied entries and effects of a member. */
export interface Watcher {
  recordSent(from: TestMember, message: Message, appliedTexts?: readonly string[]): void
  recordApplied(member: TestMember, entry: Entry): void
  recordEffect(member: TestMember, effect: Effect): void
  /** Called when the member has carried out all effects of a step. */
  recordStep?(member: TestMember): void
}

/** The text that an entry adds to the state machine. */
export const entryText = (entry: Entry): string =>
  entry.kind === 'normal' ? fromUtf8(entry.data) : `config ${JSON.stringify(entry.change)}`

export class TestMember {
  readonly id: MemberId
  readonly disk: Disk
  raft: Raft
  /** The texts of the applied entries, by index - 1. */
  appliedTexts: string[]
  /** The in-memory log: all entries appended so far, durable or not. */
  memoryLog: Entry[]
  /** Pending writes, oldest first. */
  unwritten: AppendEffect[] = []
  /** The state machines of snapshots that arrived, by index. */
  receivedSnapshots = new Map<Index, readonly string[]>()
  readonly #options: RaftConfig
  readonly #random: RandomIntegers
  readonly #watcher: Watcher

  constructor(
    options: RaftConfig,
    restored: RestoredState,
    random: RandomIntegers,
    watcher: Watcher,
    nowMs = 0,
  ) {
    this.id = options.id
    this.#options = options
    this.#random = random
    this.#watcher = watcher
    const { hardState, snapshot, entries } = restored
    const appliedTexts = Array.from({ length: snapshot.index }, () => '')
    this.disk = { hardState, snapshot, entries: [...entries], appliedTexts }
    this.memoryLog = [...entries]
    this.appliedTexts = [...appliedTexts]
    this.raft = new Raft(options, this.disk, random, nowMs)
  }

  step(input: Input): void {
    this.raft.step(input)
    this.run()
  }

  /** Carries out the effects of the `Raft` until there are none. Writes are only queued. */
  run(): void {
    for (let effects = this.raft.takeEffects(); effects.length > 0;) {
      for (const effect of effects) this.#carryOut(effect)
      effects = this.raft.takeEffects()
    }
    this.#watcher.recordStep?.(this)
  }

  #carryOut(effect: Effect): void {
    this.#watcher.recordEffect(this, effect)
    switch (effect.kind) {
      case 'send':
        this.#watcher.recordSent(this, effect.message)
        return
      case 'sendSnapshot':
        assert(effect.message.snapshot.index === this.disk.snapshot.index, 'snapshot is on disk')
        this.#watcher.recordSent(this, effect.message, this.disk.appliedTexts)
        return
      case 'append':
        this.memoryLog = entriesAfter(this.memoryLog, effect)
        this.unwritten.push(effect)
        return
      case 'apply':
        this.#apply(effect.entries)
        return
      case 'readReady':
      case 'readFailed':
      case 'proposalAppended':
      case 'proposalDropped':
      case 'roleChanged':
      case 'configChanged':
        return
      default:
        assertNever(effect)
    }
  }

  #apply(entries: readonly Entry[]): void {
    for (const entry of entries) {
      assert(entry.index === this.appliedTexts.length + 1, 'entries are applied in order')
      this.appliedTexts.push(entryText(entry))
      this.#watcher.recordApplied(this, entry)
    }
    this.raft.step({ kind: 'applied', upto: assertPresent(entries.at(-1), 'an entry').index })
  }

  /** Completes the oldest waiting write, and sends the messages that waited for it. */
  sync(): void {
    this.syncSilently()
    this.run()
  }

  /** Like `sync`, but does not carry out the effects that follow. */
  syncSilently(): void {
    const effect = this.unwritten.shift()
    if (effect === undefined) return
    this.#write(effect)
    for (const message of effect.whenDurable) this.#watcher.recordSent(this, message)
    this.raft.step({ kind: 'appended', token: effect.token })
  }

  syncAll(): void {
    while (this.unwritten.length > 0) this.sync()
  }

  #write(effect: AppendEffect): void {
    const { disk } = this
    disk.entries = entriesAfter(disk.entries, effect)
    if (effect.snapshot !== undefined) {
      disk.snapshot = effect.snapshot
      disk.appliedTexts = assertPresent(
        this.receivedSnapshots.get(effect.snapshot.index),
        'the state of a received snapshot',
      )
      if (effect.snapshot.index > this.appliedTexts.length)
        this.appliedTexts = [...disk.appliedTexts]
    }
    if (effect.hardState !== undefined) disk.hardState = effect.hardState
  }

  /** Takes a snapshot now, and drops the log entries that it covers, except the last `keep`. */
  compact(keep: number): void {
    const snapshot = this.raft.appliedRef()
    if (snapshot === undefined || snapshot.index <= this.disk.snapshot.index) return
    // As in a node, the snapshot is durable before `Raft` learns of it, and compaction drops the same entries from the
    // disk and from memory. So do not compact if the snapshot covers entries that are not on the disk yet.
    if (snapshot.index > (this.disk.entries.at(-1)?.index ?? 0)) return
    const upto = Math.max(0, snapshot.index - keep) as Index
    this.disk.snapshot = snapshot
    this.disk.appliedTexts = this.appliedTexts.slice(0, snapshot.index)
    this.disk.entries = this.disk.entries.filter((entry) => entry.index > upto)
    this.memoryLog = this.memoryLog.filter((entry) => entry.index > upto)
    this.step({ kind: 'compacted', snapshot, upto })
  }

  /** Restarts the process. Of the waiting writes, only the first `written` have reached the disk. */
  restart(nowMs: number, written = 0): void {
    for (const effect of this.unwritten.splice(0, written)) this.#write(effect)
    this.unwritten = []
    this.memoryLog = [...this.disk.entries]
    this.appliedTexts = [...this.disk.appliedTexts]
    this.raft = new Raft(this.#options, this.disk, this.#random, nowMs)
  }
}

function entriesAfter(entries: readonly Entry[], effect: AppendEffect): Entry[] {
  const from = effect.truncateFrom
  let kept = effect.snapshot === undefined ? entries : []
  if (from !== undefined) kept = kept.filter((entry) => entry.index < from)
  const before = kept.at(-1)?.index
  const first = effect.entries[0]?.index
  assert(before === undefined || first === undefined || first === before + 1, 'no gap on disk')
  return [...kept, ...effect.entries]
}
