/** Which entries a full history keeps. */
import t from 'tap'
import type { HistoryEntry, Outcome } from '../../../src/core/records/schemas/service.ts'
import { withEntry } from '../../../src/core/rollout/history.ts'

const permissions = { isPrivileged: true, mayUseHostUnits: true }

/** The numbers in a history of three, after entries with these outcomes and a current one. */
function numbersAfter(...outcomes: readonly Outcome['kind'][]): readonly number[] {
  let history: HistoryEntry[] = []
  for (const [at, kind] of (['unfinished', ...outcomes] as const).entries()) {
    const entry = { number: at + 1, createdMs: 0, cause: 'submit', permissions } as const
    history = withEntry(history, entry, { kind }, 3)
  }
  return history.map(({ number }) => number)
}

t.test('failed attempts do not displace the newest entry that has succeeded', async (t) => {
  t.same(numbersAfter('succeeded', 'succeeded', 'failed', 'unfinished', 'failed'), [2, 5, 6])
  t.same(numbersAfter('succeeded', 'failed', 'failed', 'succeeded'), [3, 4, 5])
  t.same(numbersAfter('failed', 'failed', 'failed'), [2, 3, 4])
})
