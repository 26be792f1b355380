/**
 * Rules that must hold in every history, checked at every step: election safety, log matching,
 * leader completeness, state-machine safety (Ongaro's thesis, figure 3.2), and linearizable reads.
 */
import { assert } from '../../../src/base/assert.ts'
import type { Index, MemberId, Term } from '../../../src/base/ids.ts'
import type { Effect, Entry, ReadId } from '../../../src/core/raft/types.ts'
import { entryText, type TestMember } from './member.ts'

interface AppliedEntry {
  readonly term: Term
  readonly text: string
}

export class Safety {
  readonly #leaders = new Map<Term, MemberId>()
  /**
   * The entry that was first applied at each index, by any member. All members must apply the same entry.
   */
  readonly committed = new Map<Index, AppliedEntry>()
  /**
   * Every (index, term) that was ever in a log: its content, and the term of the entry before it.
   */
  readonly #logged = new Map<string, { readonly text: string; readonly before: Term | undefined }>()
  /** For each entry, the term that its predecessor had at the last check. Entries are immutable. */
  readonly #checkedAfter = new WeakMap<Entry, number | undefined>()
  /**
   * For each read, the highest index that any member had applied when the read began. The read must see at
   * least that index.
   */
  readonly #reads = new Map<ReadId, Index>()
  /** The term in which each entry was committed, by index - 1. It can be later than the entry's own term. */
  readonly #commitTerms: Term[] = []
  lastCommitted = 0 as Index
  readsAnswered = 0

  roleChanged(member: TestMember, { role, term }: Extract<Effect, { kind: 'roleChanged' }>): void {
    if (role !== 'leader') return
    const other = this.#leaders.get(term)
    assert(other === undefined || other === member.id, `one leader in term ${term}`)
    if (other === undefined) this.#assertLeaderIsComplete(member, term)
    this.#leaders.set(term, member.id)
  }

  /** The first member to reach a commit index is the leader that committed it. */
  recordCommitIndex(member: TestMember): void {
    const { commit, term } = member.raft.status()
    while (this.#commitTerms.length < commit) this.#commitTerms.push(term)
  }

  #assertLeaderIsComplete(member: TestMember, term: Term): void {
    const entries = new Map(member.memoryLog.map((entry) => [entry.index, entry] as const))
    const { snapshot } = member.disk
    for (const [index, committedEntry] of this.committed) {
      if (index <= snapshot.index) continue
      // Delayed votes can elect a leader of an old term, which may lack what later terms have committed.
      if ((this.#commitTerms[index - 1] ?? 0) > term) continue
      const entry = entries.get(index)
      assert(entry?.term === committedEntry.term, `the leader holds committed entry ${index}`)
    }
  }

  recordApplied(_: TestMember, entry: Entry): void {
    const committedEntry = this.committed.get(entry.index)
    const text = entryText(entry)
    assert(
      committedEntry === undefined ||
        (committedEntry.term === entry.term && committedEntry.text === text),
      `index ${entry.index} is applied as the same entry everywhere`,
    )
    this.committed.set(entry.index, { term: entry.term, text })
    this.lastCommitted = Math.max(this.lastCommitted, entry.index) as Index
  }

  /** Checks log matching: entries with the same index and term have the same content and the same predecessor. */
  logChanged(member: TestMember): void {
    const { memoryLog: memory } = member
    for (let i = Math.max(0, memory.length - 32); i < memory.length; i += 1) {
      const entry = memory[i] as Entry
      const before = memory[i - 1]?.term
      if (before !== undefined && this.#checkedAfter.get(entry) === before) continue
      this.#checkedAfter.set(entry, before)
      const key = `${entry.index}/${entry.term}`
      const logged = this.#logged.get(key)
      const text = entryText(entry)
      assert(logged === undefined || logged.text === text, `logs agree on entry ${key}`)
      assert(
        logged?.before === undefined || before === undefined || logged.before === before,
        `logs agree before entry ${key}`,
      )
      this.#logged.set(key, { text, before: before ?? logged?.before })
    }
  }

  readBegan(readId: ReadId): void {
    this.#reads.set(readId, this.lastCommitted)
  }

  readReady(readId: ReadId, index: Index): void {
    const atLeast = this.#reads.get(readId)
    assert(atLeast !== undefined, 'a read is answered only once, and only after it has begun')
    this.#reads.delete(readId)
    assert(index >= atLeast, `read ${readId} sees what was applied before it began`)
    this.readsAnswered += 1
  }
}
