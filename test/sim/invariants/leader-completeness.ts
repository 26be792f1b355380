/** A leader that has applied the first entry of its own term has every committed entry. */
import type { LeaderControllers } from '../../../src/node/leader/leader-controllers.ts'
import type { SimulatedCluster } from '../cluster.ts'
import type { SimulatedMachine } from '../machine.ts'
import { assertHolds, type Invariant } from './invariant.ts'

interface NewLeader {
  readonly machine: SimulatedMachine
  /** The newest committed revision at the start of the leader term. */
  readonly requiredRevision: number
}

export function leaderCompleteness({ records }: SimulatedCluster): Invariant {
  const name = 'leader completeness'
  const known = new WeakSet<LeaderControllers>()
  /** The leader terms that have not been checked yet. */
  const unchecked = new Map<LeaderControllers, NewLeader>()
  const check = (
    { machine, requiredRevision: atLeast }: NewLeader,
    controllers: LeaderControllers,
  ): void => {
    const core = machine.process?.core
    if (core?.leaderControllers !== controllers) unchecked.delete(controllers)
    // `handleHeartbeats` is undefined until the leader has applied the first entry of its term.
    else if (controllers.handleHeartbeats !== undefined && core.memberStore !== undefined) {
      const { revision } = core.memberStore.member.store
      const text = `${machine.name} leads at revision ${revision} without revision ${atLeast}`
      assertHolds(revision >= atLeast, name, text)
      unchecked.delete(controllers)
    }
  }
  return {
    name,
    member: (machine) => {
      const controllers = machine.process?.core?.leaderControllers
      if (controllers === undefined || known.has(controllers)) return
      known.add(controllers)
      unchecked.set(controllers, { machine, requiredRevision: records.newestRevision })
    },
    always: () => {
      if (unchecked.size > 0) unchecked.forEach(check)
    },
  }
}
