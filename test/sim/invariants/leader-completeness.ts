/** A leader that has applied the first entry of its own term has every committed entry. */
import type { LeaderControllers } from '../../../src/node/leader/leader-controllers.ts'
import type { SimulatedCluster } from '../cluster.ts'
import { assertHolds, type Invariant } from './invariant.ts'

export function leaderCompleteness({ records, machines }: SimulatedCluster): Invariant {
  const name = 'leader completeness'
  /**
   * The newest committed revision at the start of each leader term; -1 after the term was checked.
   */
  const expected = new WeakMap<LeaderControllers, number>()
  return {
    name,
    always: () => {
      for (const machine of machines) {
        const core = machine.process?.core
        const leaderControllers = core?.leaderControllers
        if (leaderControllers === undefined) continue
        const known = expected.get(leaderControllers)
        if (known === -1) continue
        const atLeast = known ?? records.newestRevision
        if (known === undefined) expected.set(leaderControllers, atLeast)
        // `handleHeartbeats` is undefined until the leader has applied the first entry of its term.
        if (leaderControllers.handleHeartbeats === undefined || core?.memberStore === undefined)
          continue
        const { revision } = core.memberStore.member.store
        const text = `${machine.name} leads at revision ${revision} without revision ${atLeast}`
        assertHolds(revision >= atLeast, name, text)
        expected.set(leaderControllers, -1)
      }
    },
  }
}
