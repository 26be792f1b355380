/**
 * The asynchronous mode of etcd-io/raft's test scripts. In this mode, etcd's node passes entries as messages to
 * an append thread and an apply thread. Each message contains the responses that the thread sends when
 * it has finished the work.
 */
import { assertPresent } from '../../src/base/assert.ts'
import type { Index, Term } from '../../src/base/ids.ts'
import { describeMessage } from './raft-text.ts'
import type {
  AppendEffect,
  AppendToken,
  Entry,
  HardState,
  Message,
} from '../../src/core/raft/types.ts'
import type { Packet, Ready, ScriptNode } from './raft-node.ts'

type EntryText = (entry: Entry) => string

export interface ThreadWork {
  readonly text: string
  readonly responses: readonly Packet[]
  readonly perform: () => void
}

export const packetOf = (message: Message, entryText: EntryText): Packet => ({
  to: message.to,
  text: describeMessage(message, entryText),
  message,
  isLocal: false,
  onArrival: undefined,
})

/** Formats a message to a thread with its responses, as in etcd's `Ready`. */
export const describeWork = ({ text, responses }: ThreadWork): string =>
  responses.length === 0
    ? text
    : `${text} Responses:[\n${responses.map((response) => `  ${response.text}\n`).join('')}]`

const describeEntries = (entries: readonly Entry[], entryText: EntryText): string => {
  if (entries.length === 0) return ''
  if (entries.length === 1) return ` Entries:[${entries.map(entryText).join('')}]`
  return ` Entries:[\n${entries.map((entry) => `  ${entryText(entry)}\n`).join('')}]`
}

/** The append thread and the apply thread of one node. */
export class Threads {
  readonly #node: ScriptNode
  readonly #entryText: EntryText
  readonly appends: ThreadWork[] = []
  readonly applies: ThreadWork[] = []
  #reported = 0 as AppendToken
  /** The index up to which etcd's log counts entries as written. */
  #reportedIndex: Index
  #last: { readonly index: Index; readonly term: Term }
  /**
   * The term of each entry that was sent to the append thread. The values for indexes after `#last` are outdated.
   */
  readonly #terms = new Map<Index, Term>()

  constructor(node: ScriptNode, entryText: EntryText) {
    this.#node = node
    this.#entryText = entryText
    const { lastIndex } = node.raft.status()
    this.#reportedIndex = lastIndex
    this.#last = { index: lastIndex, term: 0 as Term }
  }

  /** Queues the work of `ready`, and returns it in the order in which etcd prints it. */
  enqueue(ready: Ready): readonly ThreadWork[] {
    const work: ThreadWork[] = []
    if (ready.append !== undefined) work.push(this.#append(ready))
    if (ready.committed.length > 0) work.push(this.#apply(ready.committed))
    return work
  }

  #trackLog({ truncateFrom, snapshot, entries }: AppendEffect): void {
    if (snapshot !== undefined) {
      this.#reportedIndex = snapshot.index
      this.#last = snapshot
      this.#terms.clear()
    }
    if (truncateFrom !== undefined)
      this.#reportedIndex = Math.min(this.#reportedIndex, truncateFrom - 1) as Index
    for (const { index, term } of entries) this.#terms.set(index, term)
    const last = entries.at(-1)
    if (last !== undefined) this.#last = { index: last.index, term: last.term }
  }

  #append(ready: Ready): ThreadWork {
    const append = assertPresent(ready.append, 'a write')
    this.#trackLog(append)
    const afterWrite = [...append.whenDurable]
    const selfAddressed = this.#selfAddressedResponses(append)
    const responses: Packet[] = [
      ...selfAddressed,
      ...afterWrite.map((message) => packetOf(message, this.#entryText)),
    ]
    const isUnwritten = this.#reportedIndex < this.#last.index
    if (isUnwritten) responses.push(this.#storageResponse(append.token))
    const work: ThreadWork = {
      text: this.#appendText(append.hardState, append.entries),
      responses,
      perform: () => {
        this.#node.write(append)
        // If no response will tell the Raft core that this write is done, tell it here.
        if (selfAddressed.length === 0 && !isUnwritten) this.#report(append.token)
      },
    }
    this.appends.push(work)
    return work
  }

  /**
   * The messages that etcd's node sends to itself after the write. Jangada's core sends no
   * messages to itself, so this method derives them from the written data.
   */
  #selfAddressedResponses({ token, entries, hardState }: AppendEffect): readonly Packet[] {
    const { id, raft } = this.#node
    const { role, term } = raft.status()
    const texts: string[] = []
    if (role === 'candidate' && hardState?.vote === id) texts.push('MsgVoteResp Term:0 Log:0/0')
    if (role === 'leader') {
      for (const entry of entries) texts.push(`MsgAppResp Term:0 Log:0/${entry.index}`)
    }
    return texts.map((text) => ({
      to: id,
      text: `${id}->${id} ${text.replace('Term:0', `Term:${term}`)}`,
      message: undefined,
      isLocal: true,
      onArrival: () => this.#report(token),
    }))
  }

  #appendText(hard: HardState | undefined, entries: readonly Entry[]): string {
    const { id } = this.#node
    const vote = hard === undefined || hard.vote === 0 ? '' : ` Vote:${hard.vote}`
    const commit = hard === undefined || hard.commit === 0 ? '' : ` Commit:${hard.commit}`
    return (
      `${id}->AppendThread MsgStorageAppend Term:${hard?.term ?? 0} Log:0/0${commit}${vote}` +
      describeEntries(entries, this.#entryText)
    )
  }

  #storageResponse(token: AppendToken): Packet {
    const { index, term } = this.#last
    const termAtWrite = this.#node.raft.status().term
    return {
      to: this.#node.id,
      text: `AppendThread->${this.#node.id} MsgStorageAppendResp Term:${termAtWrite} Log:${term}/${index}`,
      message: undefined,
      isLocal: true,
      onArrival: () => {
        this.#report(token)
        return this.#describeStorageResponse(termAtWrite, index, term)
      },
    }
  }

  /**
   * Returns the line that etcd logs when a write of (`index`, `term`) is reported. etcd ignores
   * reports from earlier terms. Jangada's core handles reports differently, so this method affects only
   * the printed output.
   */
  #describeStorageResponse(termAtWrite: Term, index: Index, term: Term): string | undefined {
    const { id, raft } = this.#node
    const { term: currentTerm } = raft.status()
    if (termAtWrite < currentTerm) {
      return (
        `${id} [term: ${currentTerm}] ignored entry appends from a MsgStorageAppendResp message ` +
        `with lower term [term: ${termAtWrite}]`
      )
    }
    const knownTerm = index > this.#reportedIndex ? this.#terms.get(index) : undefined
    if (knownTerm === undefined)
      return `entry at index ${index} missing from unstable log; ignoring`
    if (knownTerm !== term) {
      return (
        `entry at (index,term)=(${index},${term}) mismatched with entry at ` +
        `(${index},${knownTerm}) in unstable log; ignoring`
      )
    }
    this.#reportedIndex = index
    return undefined
  }

  #report(token: AppendToken): undefined {
    if (token <= this.#reported) return undefined
    this.#reported = token
    this.#node.raft.step({ kind: 'appended', token })
    return undefined
  }

  #apply(entries: readonly Entry[]): ThreadWork {
    const { id, raft } = this.#node
    const fields = `Term:0 Log:0/0${describeEntries(entries, this.#entryText)}`
    const upto = assertPresent(entries.at(-1), 'an entry').index
    const response: Packet = {
      to: id,
      text: `ApplyThread->${id} MsgStorageApplyResp ${fields}`,
      message: undefined,
      isLocal: true,
      onArrival: () => {
        raft.step({ kind: 'applied', upto })
        this.#node.keepSnapshot()
        return undefined
      },
    }
    const text = `${id}->ApplyThread MsgStorageApply ${fields}`
    const work: ThreadWork = { text, responses: [response], perform: () => undefined }
    this.applies.push(work)
    return work
  }
}
