/**
 * One member for the interaction scripts of etcd-io/raft. It has the interface of etcd's raw node, with
 * `Ready` batches. In asynchronous mode, a node exchanges messages with two threads. One thread writes
 * entries, and the other applies them: see `raft-threads.ts`.
 */
import { assert, assertPresent } from '../../src/base/assert.ts'
import type { Index, MemberId } from '../../src/base/ids.ts'
import { describeRole } from '../../src/core/raft/describe.ts'
import { describeHardState, describeSnapshot } from './raft-text.ts'
import { Raft } from '../../src/core/raft/raft.ts'
import type {
  AppendEffect,
  Effect,
  Entry,
  HardState,
  Message,
  RaftConfig,
  RestoredState,
} from '../../src/core/raft/types.ts'

type EntryText = (entry: Entry) => string

/** A message between two nodes, or a response from one of a node's threads to that node. */
export interface Packet {
  readonly to: number
  readonly text: string
  /** The message for the Raft core of the recipient; undefined when only `onArrival` is called. */
  readonly message: Message | undefined
  /** True for messages from the node's own threads. */
  readonly isLocal: boolean
  /** Called when the message arrives. May return a line to print. */
  readonly onArrival: (() => string | undefined) | undefined
}

/**
 * Returns the election timeout that the script has set. Otherwise returns the longest timeout, so
 * that elections start only when the script wants them.
 */
export class ScriptedTimeout {
  next: number | undefined = undefined

  integer(_min: number, max: number): number {
    const drawn = this.next ?? max
    this.next = undefined
    return drawn
  }
}

/** All effects of one step of the Raft core, as etcd's `Ready`. */
export class Ready {
  readonly softState: string | undefined
  readonly append: AppendEffect | undefined
  readonly committed: readonly Entry[]
  /** The messages that may be sent before the append is durable. */
  readonly immediate: readonly Message[]

  constructor(effects: readonly Effect[], softState: string | undefined) {
    this.softState = softState
    this.append = effects.find((effect) => effect.kind === 'append')
    this.committed = effects.find((effect) => effect.kind === 'apply')?.entries ?? []
    this.immediate = effects.flatMap((effect) =>
      effect.kind === 'send' || effect.kind === 'sendSnapshot' ? [effect.message] : [],
    )
  }

  /** All messages. In synchronous mode, they are sent after the append. */
  get messages(): readonly Message[] {
    return [...this.immediate, ...(this.append?.whenDurable ?? [])]
  }

  get empty(): boolean {
    return (
      this.softState === undefined &&
      this.append === undefined &&
      this.committed.length === 0 &&
      this.messages.length === 0
    )
  }

  /**
   * Formats the batch as etcd does. In asynchronous mode, `messages` includes the messages to the
   * threads.
   */
  describe(previous: HardState, entryText: EntryText, messages: readonly string[]): string {
    const { append } = this
    const hard = append?.hardState
    const hasNewTermOrVote =
      hard !== undefined && (hard.term !== previous.term || hard.vote !== previous.vote)
    const entries = append?.entries ?? []
    const list = (title: string, lines: readonly string[]): readonly string[] =>
      lines.length === 0 ? [] : [title, ...lines]
    return [
      `Ready MustSync=${hasNewTermOrVote || entries.length > 0}:`,
      ...(this.softState === undefined ? [] : [this.softState]),
      ...(hard === undefined ? [] : [`HardState ${describeHardState(hard)}`]),
      ...list('Entries:', entries.map(entryText)),
      ...(append?.snapshot === undefined ? [] : [`Snapshot ${describeSnapshot(append.snapshot)}`]),
      ...list('CommittedEntries:', this.committed.map(entryText)),
      ...list('Messages:', messages),
    ].join('\n')
  }
}

export class ScriptNode {
  readonly id: MemberId
  readonly raft: Raft
  readonly timeout = new ScriptedTimeout()
  readonly electionTicks: number
  /** The time of the core, which grows by one with each tick. */
  nowMs = 0
  /** The hard state on the node's disk. */
  hardState: HardState
  /** The last hard state that the Raft core asked to write. In asynchronous mode it might not be on the disk yet. */
  lastHardState: HardState
  entries: Entry[]
  firstIndex: Index
  /** Proposals for the leader, which are sent with the next batch. */
  readonly forwarded: Packet[] = []
  #softState = softStateOf('follower', 0)

  constructor(options: RaftConfig, restored: RestoredState) {
    this.id = options.id
    this.electionTicks = options.electionTimeoutMs
    this.hardState = restored.hardState
    this.lastHardState = restored.hardState
    this.entries = [...restored.entries]
    this.firstIndex = (restored.snapshot.index + 1) as Index
    this.raft = new Raft(options, restored, this.timeout, 0)
  }

  tick(times: number): void {
    for (let i = 0; i < times; i += 1) {
      this.nowMs += 1
      this.raft.step({ kind: 'tick', nowMs: this.nowMs })
    }
  }

  takeReady(): Ready {
    const effects = this.raft.takeEffects()
    const { role, leader } = this.raft.status()
    const now = softStateOf(role, leader)
    const softState = now === this.#softState ? undefined : now
    this.#softState = now
    return new Ready(effects, softState)
  }

  /**
   * Writes and applies entries, and reports both steps to the core. The order is the same as in
   * etcd's synchronous mode.
   */
  execute(ready: Ready): void {
    const { append, committed } = ready
    if (append !== undefined) this.write(append)
    const last = committed.at(-1)
    if (last !== undefined) this.raft.step({ kind: 'applied', upto: last.index })
    if (append !== undefined) this.raft.step({ kind: 'appended', token: append.token })
    if (last !== undefined) this.keepSnapshot()
  }

  /** The scripts assume that the storage always has a snapshot at the applied index. */
  keepSnapshot(): void {
    const snapshot = this.raft.appliedRef()
    if (snapshot !== undefined) this.raft.step({ kind: 'compacted', snapshot, upto: 0 as Index })
  }

  write(append: AppendEffect): void {
    if (append.hardState !== undefined) this.hardState = append.hardState
    if (append.snapshot !== undefined) {
      this.entries = []
      this.firstIndex = (append.snapshot.index + 1) as Index
    }
    const from = append.truncateFrom
    if (from !== undefined) this.entries = this.entries.filter((entry) => entry.index < from)
    this.entries.push(...append.entries)
  }

  compact(upto: Index): void {
    const snapshot = assertPresent(this.raft.appliedRef(), 'the applied index')
    assert(upto <= snapshot.index, 'only applied entries are compacted')
    this.entries = this.entries.filter((entry) => entry.index > upto)
    this.firstIndex = (upto + 1) as Index
    this.raft.step({ kind: 'compacted', snapshot, upto })
  }
}

const softStateOf = (role: Parameters<typeof describeRole>[0], leader: number): string =>
  `Lead:${leader} State:${describeRole(role)}`
