/**
 * Raft's heartbeats are frequent, so that the voters soon notice a dead leader. A learner begins no election and confirms no
 * read. So the leader drops most heartbeats for a learner that has caught up, which Raft treats like any lost message.
 */
import type { MemberId } from '../../../base/ids.ts'
import type { Message } from '../../../core/raft/types.ts'

/** Well below the second after which a member counts as silent, or its data as stale. */
const heartbeatEveryMs = 200

interface Contact {
  /** The commit index and the time of the last heartbeat that was sent. */
  commit: number
  sentMs: number
  answeredMs: number
}

export class Learners {
  ids: readonly MemberId[] = []
  #contacts = new Map<MemberId, Contact>()

  /** Call this whenever the members or the leader change. */
  reset(ids: readonly MemberId[]): void {
    this.ids = ids
    this.#contacts = new Map(
      ids.map((id) => [id, { commit: 0, sentMs: -Infinity, answeredMs: -Infinity }]),
    )
  }

  has(id: MemberId): boolean {
    return this.#contacts.has(id)
  }

  /** Whether the message is to be sent. `commit` is the leader's commit index. */
  admit(message: Message, commit: number, nowMs: number): boolean {
    const contact = this.#contacts.get(message.to)
    if (contact === undefined || message.kind !== 'heartbeat') return true
    const hasNews = message.commit !== contact.commit || message.commit < commit
    if (!hasNews && nowMs - contact.sentMs < heartbeatEveryMs) return false
    contact.commit = message.commit
    contact.sentMs = nowMs
    return true
  }

  recordMessage(from: MemberId, nowMs: number): void {
    const contact = this.#contacts.get(from)
    if (contact !== undefined) contact.answeredMs = nowMs
  }

  /** Raft's own flag `recentlyActive` does not last from one of these heartbeats to the next. */
  answeredMs(id: MemberId): number {
    return this.#contacts.get(id)?.answeredMs ?? -Infinity
  }
}
