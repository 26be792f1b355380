/**
 * At the end, every member has the same keys and values, including members that received them in a snapshot.
 */
import { bytesEqual } from '../../../src/base/encoding/bytes.ts'
import type { SimulatedCluster } from '../cluster.ts'
import { assertHolds, type Invariant } from './invariant.ts'

/** Members that have not applied all committed entries. */
export const membersBehind = ({
  records,
  machines,
}: Pick<SimulatedCluster, 'records' | 'machines'>): string[] =>
  machines.flatMap(({ name, process }) => {
    const revision = process?.core?.memberStore?.member.store.revision ?? records.newestRevision
    return revision === records.newestRevision ? [] : [`${name} is at ${revision}`]
  })

export function convergence({ records, machines }: SimulatedCluster): Invariant {
  const name = 'convergence'
  return {
    name,
    atEnd: () => {
      assertHolds(
        membersBehind({ records, machines }).length === 0,
        name,
        'a member has not applied all entries',
      )
      for (const machine of machines) {
        const store = machine.process?.core?.memberStore?.member.store
        if (store === undefined) continue
        let count = 0
        for (let key = ''; ;) {
          const response = store.range({ key, rangeEnd: '\uffff' })
          if (response.kind !== 'range') break
          const { items, more } = response.result
          for (const item of items) {
            const expected = records.get(item.key)
            const isEqual =
              expected?.modRevision === item.modRevision && bytesEqual(expected.value, item.value)
            assertHolds(isEqual, name, `${machine.name} has another value of ${item.key}`)
          }
          count += items.length
          const last = items.at(-1)
          if (!more || last === undefined) break
          key = `${last.key}\0`
        }
        const all = records.items.size
        assertHolds(count === all, name, `${machine.name} has ${count} keys of ${all}`)
      }
    },
  }
}
