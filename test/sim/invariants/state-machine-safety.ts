/**
 * Every member applies the same changes at the same revision (log matching and state-machine safety, checked
 * in the store).
 */
import { keyOf } from '../committed-records.ts'
import type { SimulatedCluster } from '../cluster.ts'
import { assertHolds, type Invariant } from './invariant.ts'

export function stateMachineSafety({ records }: SimulatedCluster): Invariant {
  const name = 'state-machine safety'
  return {
    name,
    member: (machine, { member }) => {
      const diverged = records.compare(member.store)
      if (diverged === undefined) return
      const { revision, expected, found } = diverged
      const keys = (events: typeof expected.events): string => events.map(keyOf).join(', ')
      assertHolds(
        false,
        name,
        `revision ${revision} differs: expected changes to [${keys(expected.events)}], but ${machine.name} applied changes to [${keys(found.events)}]`,
      )
    },
  }
}
