/** Which entries a full history keeps, and which one a rollback restores. */
import t from 'tap'
import type { HistoryEntry, Outcome } from '../../../src/core/records/schemas/service.ts'
import { chooseEntry, withEntry } from '../../../src/core/rollout/history.ts'

const permissions = { isPrivileged: true, mayUseHostUnits: true }

/** A history of three, after entries with these outcomes and a current one. */
function historyAfter(...outcomes: readonly Outcome['kind'][]): readonly HistoryEntry[] {
  let history: HistoryEntry[] = []
  for (const [at, kind] of (['unfinished', ...outcomes] as const).entries()) {
    const entry = { number: at + 1, createdMs: 0, cause: 'submit', permissions } as const
    history = withEntry(history, entry, { kind }, 3)
  }
  return history
}

const numbersAfter = (...outcomes: readonly Outcome['kind'][]): readonly number[] =>
  historyAfter(...outcomes).map(({ number }) => number)

const choose = (history: readonly HistoryEntry[], request: { to?: number } = {}): number =>
  chooseEntry(history, request, { what: 'web', command: (verb) => verb }).number

t.test('failed attempts do not displace the newest entry that has succeeded', async (t) => {
  t.same(numbersAfter('succeeded', 'succeeded', 'failed', 'unfinished', 'failed'), [2, 5, 6])
  t.same(numbersAfter('succeeded', 'failed', 'failed', 'succeeded'), [3, 4, 5])
  t.same(numbersAfter('failed', 'failed', 'failed'), [2, 3, 4])
})

t.test('a rollback restores a failed entry only by its number', async (t) => {
  const history = historyAfter('succeeded', 'succeeded', 'failed', 'failed')
  t.throws(() => choose(history), { code: 'JGD_CONFLICT', hint: /rollback --to 2\b/ })
  t.equal(choose(history, { to: 2 }), 2)
  t.equal(choose(history, { to: 4 }), 4)
})

t.test('a rollback takes the previous entry unless a better one is known', async (t) => {
  t.equal(choose(historyAfter('failed', 'succeeded')), 2)
  t.equal(choose(historyAfter('succeeded', 'unfinished')), 2)
  t.equal(choose(historyAfter('failed', 'failed')), 2)
})

t.test('after an automatic rollback to a failed entry, the refusal names a good one', async (t) => {
  const before = historyAfter('succeeded', 'failed')
  const entry = { ...before.at(-1)!, number: 4, cause: 'automatic-rollback', restores: 2 } as const
  const history = withEntry(before, entry, { kind: 'failed' }, 5)
  t.throws(() => choose(history), { code: 'JGD_CONFLICT', hint: /rollback --to 1\b/ })
})
