/**
 * If two logs have an entry with the same index and term, they are the same up to that entry (Ongaro's
 * thesis, figure 3.2). So all logs that have an entry must agree on its content, and on the term of the previous
 * entry.
 */
import { hasSameContent, type ObservedEntry } from '../raft-logs.ts'
import type { SimulatedCluster } from '../cluster.ts'
import { assertHolds, type Invariant } from './invariant.ts'

interface KnownEntry {
  readonly entry: ObservedEntry
  /** The term of the previous entry; undefined until a log with both entries was read. */
  termBefore: number | undefined
}

const positionOf = ({ index, term }: ObservedEntry): string => `${index} of term ${term}`

export function logMatching({ raftLogs }: SimulatedCluster): Invariant {
  const name = 'log matching'
  /** The entries seen so far, by index. One index can have entries of several terms. */
  const known = new Map<number, KnownEntry[]>()
  return {
    name,
    logChanged: ({ member, newEntries }) => {
      for (const entry of newEntries) {
        const termBefore = raftLogs.termOf(member.id, entry.index - 1)
        const atIndex = known.get(entry.index) ?? []
        const first = atIndex.find((each) => each.entry.term === entry.term)
        if (first === undefined) {
          known.set(entry.index, [...atIndex, { entry, termBefore }])
          continue
        }
        const isSame = hasSameContent(first.entry, entry)
        assertHolds(
          isSame,
          name,
          () => `entry ${positionOf(entry)} has different content at member ${member.id}`,
        )
        first.termBefore ??= termBefore
        const isSameBefore = termBefore === undefined || termBefore === first.termBefore
        assertHolds(
          isSameBefore,
          name,
          () =>
            `before entry ${positionOf(entry)}, member ${member.id} has term ${termBefore} and others ${first.termBefore}`,
        )
      }
    },
  }
}
