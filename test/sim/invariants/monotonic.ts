/** While a process runs, the term, the applied index and the revision of its member never decrease. */
import type { Member } from '../../../src/node/replica/member/member.ts'
import { assertHolds, type Invariant } from './invariant.ts'

interface Progress {
  readonly term: number
  readonly appliedIndex: number
  readonly revision: number
}

export function monotonic(): Invariant {
  const name = 'monotonic'
  const lastProgress = new WeakMap<Member, Progress>()
  return {
    name,
    member: (machine, { member }) => {
      const { appliedIndex, revision } = member.store
      const now: Progress = { term: member.leadership.term, appliedIndex, revision }
      const before = lastProgress.get(member) ?? now
      for (const field of ['term', 'appliedIndex', 'revision'] as const) {
        assertHolds(
          now[field] >= before[field],
          name,
          () => `${field} of ${machine.name} went from ${before[field]} to ${now[field]}`,
        )
      }
      lastProgress.set(member, now)
    },
  }
}
