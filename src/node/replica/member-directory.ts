/** Reads the members from their records in the store. Their current addresses are in the machine records. */
import { type MemberId, memberId, type Revision, revision } from '../../base/ids.ts'
import { members } from '../../core/records/keyspace.ts'
import type { MemberRecord } from '../../core/records/schemas/cluster.ts'
import type { Store } from '../../core/store/store.ts'
import type { KeyValue } from '../../core/store/types.ts'

export interface KnownMember {
  readonly id: MemberId
  readonly machineId: string
}

interface CachedMember {
  readonly revision: Revision
  readonly known: KnownMember | undefined
}

/**
 * Caches parsed member records, because sending a message to a member requires looking up its machine. `readAll`
 * replaces the whole cache, which evicts the members that no longer exist.
 */
export class MemberDirectory {
  #cache = new Map<string, CachedMember>()
  /** The last result of `readAll`, which every heartbeat needs. */
  #all: { revision: Revision; readonly members: readonly KnownMember[] } | undefined

  /**
   * `store` must always belong to the same cluster, because the cache identifies a value by its key and
   * revision. Usually returns the same array until a member's record changes.
   */
  readAll(store: Pick<Store, 'history' | 'range' | 'revision'>): readonly KnownMember[] {
    if (this.#all !== undefined && areMembersUnchanged(store, this.#all.revision)) {
      this.#all.revision = store.revision
      return this.#all.members
    }
    const response = store.range(members.range)
    const items = response.kind === 'range' ? response.result.items : []
    const cache = new Map<string, CachedMember>()
    const all: KnownMember[] = []
    for (const item of items) {
      const known = this.readOne(item)
      cache.set(item.key, { revision: item.modRevision, known })
      if (known !== undefined) all.push(known)
    }
    this.#cache = cache
    this.#all = { revision: store.revision, members: all }
    return all
  }

  readOne(item: KeyValue): KnownMember | undefined {
    const cached = this.#cache.get(item.key)
    if (cached?.revision === item.modRevision) return cached.known
    const known = knownMemberOf(item)
    this.#cache.set(item.key, { revision: item.modRevision, known })
    return known
  }
}

/**
 * True only if a single read of the history proves that no member record has changed after revision `since`.
 */
function areMembersUnchanged(store: Pick<Store, 'history' | 'revision'>, since: Revision): boolean {
  if (since >= store.revision) return since === store.revision
  const changes = store.history(revision(since + 1), members.range.key, members.range.rangeEnd)
  return changes.kind === 'history' && changes.batches.length === 0 && changes.next > store.revision
}

function knownMemberOf(item: KeyValue): KnownMember | undefined {
  const record = members.read(item)?.value
  return record === undefined ? undefined : toKnownMember(record)
}

export const toKnownMember = ({ memberId: id, machineId }: MemberRecord): KnownMember => ({
  id: memberId(id),
  machineId,
})
