import t from 'tap'
import { compareCosts, costOf } from '../../../src/core/voters/member-states.ts'
import {
  majorityOf,
  standbysMax,
  type VoterMachine,
  type VotersView,
} from '../../../src/core/voters/view.ts'
import { fc } from '../../support/fast-check.ts'
import { machine, settle, viewOf } from './fixture.ts'

const anyMachine = fc.record({
  status: fc.constantFrom('ready', 'ready', 'ready', 'lost' as const),
  mayVote: fc.constantFrom(true, true, false),
  canStartMember: fc.constantFrom(true, true, false),
  durable: fc.boolean(),
  domain: fc.constantFrom('a', 'b', 'c'),
  preference: fc.constantFrom('auto', 'auto', 'auto', 'voter', 'worker' as const),
  /** Applies only to voters: the machine has lost its disk, and reports that it runs no member. */
  isWiped: fc.boolean(),
})

/**
 * 1 to 9 machines, some of which vote. A majority of the voters is alive, and the first voter
 * leads.
 */
const anyView: fc.Arbitrary<VotersView> = fc
  .record({
    machines: fc.array(anyMachine, { minLength: 1, maxLength: 9 }),
    target: fc.constantFrom(1, 3, 5, 7),
    voting: fc.constantFrom(1, 3, 5, 7),
    nowMs: fc.constantFrom(0, 60_000, 700_000),
  })
  .map(({ machines, target, voting, nowMs }) => {
    const count = Math.min(voting, machines.length)
    const all = machines.map(({ isWiped, ...extra }, at) =>
      machine(at + 1, {
        ...extra,
        ...(at === 0 ? { status: 'ready' as const } : {}),
        ...(at < count ? { reportedMemberId: isWiped && at > 0 ? 0 : at + 1 } : {}),
      }),
    )
    const voters = Array.from({ length: count }, (_, at) => at + 1)
    return viewOf(voters, all, { desiredVoterCount: target, nowMs })
  })
  .filter((view) => countAlive(view, view.voters) >= majorityOf(view.voters.length))

const isEligible = ({ mayVote, canStartMember }: VoterMachine): boolean => mayVote && canStartMember

function countAlive(view: VotersView, ids: VotersView['voters']): number {
  return ids.filter((id) => {
    const found = machineOf(view, id)
    return (
      id === view.self ||
      (found?.status === 'ready' &&
        (found.reportedMemberId === undefined || found.reportedMemberId === id))
    )
  }).length
}

const machineOf = (view: VotersView, id: VotersView['self']) => {
  const machineId = view.members.find((each) => each.id === id)?.machine
  return view.machines.find((each) => each.id === machineId)
}

t.test(
  'every step keeps a live majority, and the steps lead to the desired number of voters',
  async () => {
    await fc.assert(
      fc.property(anyView, (from) => {
        const settled = settle(from, (before, step, after) => {
          if (step.kind !== 'change') return
          for (const id of step.add) {
            if (!before.learners.includes(id))
              throw new Error('a new voter was not a learner before')
            if (machineOf(before, id)?.mayVote !== true) throw new Error('a new voter may not vote')
          }
          const removedIds = [...step.demote, ...step.remove]
          if (removedIds.includes(before.self)) throw new Error('the leader removes its own vote')
          if (
            countAlive(after, after.voters) < majorityOf(after.voters.length) &&
            removedIds.length + step.add.length > 0
          ) {
            const wasVoterChange =
              step.add.length > 0 || removedIds.some((id) => before.voters.includes(id))
            if (wasVoterChange) throw new Error('no live majority')
          }
        })
        if (settled.voters.length > Math.max(settled.desiredVoterCount, from.voters.length)) {
          throw new Error('more voters than desired')
        }
        if (countAlive(settled, settled.learners) > standbysMax)
          throw new Error('too many standbys')
        if (settled.voters.length % 2 === 0 && from.voters.length % 2 === 1) {
          throw new Error('an even number of voters')
        }
      }),
      { numRuns: 1000 },
    )
  },
)

t.test('if all machines are ready, replacing one voter cannot improve the result', async () => {
  await fc.assert(
    fc.property(anyView, (from) => {
      const alive = from.machines.map((each) => ({
        ...each,
        status: 'ready' as const,
        reportedMemberId: undefined,
      }))
      const settled = settle({ ...from, machines: alive })
      const voting = settled.voters.map((id) => machineOf(settled, id)!)
      const currentCost = costOf(voting, alive)
      const others = alive.filter(
        (each) =>
          isEligible(each) &&
          each.preference !== 'worker' &&
          !voting.some(({ id }) => id === each.id),
      )
      for (const replaced of voting) {
        for (const other of others) {
          const cost = costOf([...voting.filter((each) => each !== replaced), other], alive)
          if (compareCosts(cost, currentCost) < 0)
            throw new Error(`${other.name} would be better than ${replaced.name}`)
        }
      }
      const eligibleCount = alive.filter(
        (each) =>
          each.preference !== 'worker' &&
          (isEligible(each) || voting.some(({ id }) => id === each.id)),
      ).length
      const largest = Math.min(settled.desiredVoterCount, eligibleCount)
      const expected = Math.max(1, largest % 2 === 1 ? largest : largest - 1)
      if (settled.voters.length !== expected && eligibleCount > 0) {
        throw new Error(`${settled.voters.length} voters, not ${expected}`)
      }
    }),
    { numRuns: 500 },
  )
})
