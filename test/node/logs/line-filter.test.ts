import t from 'tap'
import { compileFilter } from '../../../src/node/logs/line-filter.ts'
import { systemClock } from '../../../src/platform/clock.ts'
import { linesOf } from '../../support/fixed-logs.ts'

async function grep(expression: string, ...texts: readonly string[]): Promise<string[]> {
  const select = await compileFilter({ grep: expression }, systemClock())
  return (await select(linesOf(texts))).map(({ text }) => text)
}

t.test('lines are selected by a text or a regular expression', async (t) => {
  t.same(await grep('error', 'an error', 'ERROR', 'fine'), ['an error'])
  t.same(await grep('(?i)^error|warn$', 'an error', 'ERROR', 'Warn'), ['ERROR', 'Warn'])
})

t.test('a search ends even if its expression causes catastrophic backtracking', async (t) => {
  t.same(await grep('^(a+)+$', `${'a'.repeat(5000)}b`, 'aaa'), ['aaa'])
})

t.test('a long search does not block the event loop', async (t) => {
  let turns = 0
  const timer = setInterval(() => (turns += 1), 0)
  const random = (): string =>
    Array.from({ length: 2000 }, () => (Math.random() < 0.9 ? 'a' : 'b')).join('')
  await grep('[ab]*a[ab]{150}[cd]$', ...Array.from({ length: 10 }, random))
  clearInterval(timer)
  t.ok(turns > 1, `${turns} turns`)
})

t.test('expressions that are invalid or too costly are refused', async (t) => {
  await t.rejects(grep('(a)\\1'), { code: 'JGD_BAD_REQUEST', hint: /no backreferences/ })
  await t.rejects(grep('a{500}'), { code: 'JGD_BAD_REQUEST', message: /too complex/ })
  await t.rejects(grep(`(?i)${'[B-\\x{1E942}]'.repeat(5)}`), { message: /too complex/ })
})
