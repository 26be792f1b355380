/** Short notation for commands, and a store wrapper that assigns the Raft log indexes itself. */
import { index, revision, term } from '../../../src/base/ids.ts'
import { utf8, fromUtf8 } from '../../../src/base/encoding/bytes.ts'
import { Store, type AppliedCommand } from '../../../src/core/store/store.ts'
import type {
  Command,
  Compare,
  EventBatch,
  Operation,
  RangeResult,
} from '../../../src/core/store/types.ts'
import type { HistoryLimits } from '../../../src/core/store/versions.ts'

export const put = (key: string, value = key, lease?: string): Operation =>
  lease === undefined
    ? { kind: 'put', key, value: utf8(value) }
    : { kind: 'put', key, value: utf8(value), lease }

export const deletion = (key: string, rangeEnd?: string): Operation =>
  rangeEnd === undefined ? { kind: 'delete', key } : { kind: 'delete', key, rangeEnd }

export const get = (key: string, rangeEnd?: string, at?: number): Operation => ({
  kind: 'range',
  range: {
    key,
    ...(rangeEnd === undefined ? {} : { rangeEnd }),
    ...(at === undefined ? {} : { revision: revision(at) }),
  },
})

export const transaction = (
  then: readonly Operation[],
  compare: readonly Compare[] = [],
  otherwise: readonly Operation[] = [],
): Command => ({ kind: 'transaction', transaction: { compare, then, otherwise } })

export const compact = (to: number): Command => ({ kind: 'compact', revision: revision(to) })
export const grant = (id: string, ttlMs = 1000): Command => ({ kind: 'leaseGrant', id, ttlMs })
export const revoke = (id: string, inTerm?: number): Command => ({
  kind: 'leaseRevoke',
  id,
  term: inTerm === undefined ? undefined : term(inTerm),
})

export class TestStore {
  readonly store: Store
  #index = 0
  constructor(limits?: HistoryLimits) {
    this.store = new Store(limits)
  }

  apply(command: Command, inTerm = 1): AppliedCommand {
    this.#index += 1
    return this.store.apply(command, { index: index(this.#index), term: term(inTerm) })
  }

  write(...operations: Operation[]): AppliedCommand {
    return this.apply(transaction(operations))
  }
}

/** Each item as `key=value`. */
export const itemsOf = (result: RangeResult): string[] =>
  result.items.map(({ key, value }) => `${key}=${fromUtf8(value)}`)

export function read(store: Store, key: string, rangeEnd?: string, at?: number): string[] | string {
  const response = store.range({
    key,
    ...(rangeEnd === undefined ? {} : { rangeEnd }),
    ...(at === undefined ? {} : { revision: revision(at) }),
  })
  return response.kind === 'range' ? itemsOf(response.result) : response.kind
}

/** One line for each event, such as `revision: key=new`. */
export function eventsOf(batches: readonly EventBatch[]): string[] {
  return batches.flatMap((batch) =>
    batch.events.map((event) => {
      if (event.kind === 'delete') return `${batch.revision}: -${event.key}`
      return `${batch.revision}: ${event.item.key}=${fromUtf8(event.item.value)}`
    }),
  )
}

/** The complete observable state of a store, for comparing two stores. */
export function readableStateOf(store: Store): unknown {
  const pastStates: unknown[] = []
  for (let at = Math.max(1, store.compactRevision); at <= store.revision; at += 1) {
    pastStates.push(store.range({ key: '\0', rangeEnd: '\uffff', revision: revision(at) }))
  }
  const batches: EventBatch[] = []
  for (let from = store.compactRevision; ;) {
    const response = store.history(from, '\0', '\uffff')
    if (response.kind === 'compacted') throw new Error('cannot read from the compact revision on')
    batches.push(...response.batches)
    if (response.next > store.revision) break
    from = response.next
  }
  const leases = store.leasesAfter('', Infinity)
  return {
    pastStates,
    batches,
    leases,
    stats: store.stats(),
    at: [store.appliedIndex, store.appliedTerm],
  }
}
