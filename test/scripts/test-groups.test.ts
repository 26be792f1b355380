import t from 'tap'
import { groupFiles, groups, longScenarios, selectFiles } from '../../scripts/lib/test-groups.mjs'

const select = (...words: string[]): string[] =>
  selectFiles(
    words.filter((word) => word.startsWith('--')),
    words.filter((word) => !word.startsWith('--')),
  )
const all = select('--all')
const without = (files: string[]) => all.filter((file) => !files.includes(file))

t.test('the long scenarios are exactly the files that npm test leaves out', async (t) => {
  t.strictSame(select('--long'), without(select()))
  t.equal(select('--long').length, longScenarios.length, 'each entry of the list names one file')
})

t.test('CI leaves out only three long scenarios', async (t) => {
  t.strictSame(without(select('--ci')), [
    'test/node/leader/liveness/conditions.rack.test.ts',
    'test/node/upgrade/binary.rack.test.ts',
    'test/scenarios/upkeep.test.ts',
  ])
})

t.test('a filter finds a long scenario, unless an option excludes it', async (t) => {
  t.strictSame(select('scenarios/upkeep'), ['test/scenarios/upkeep.test.ts'])
  t.throws(() => select('--unit', 'scenarios/upkeep'), /no test file/)
})

t.test('test:unit starts no rack and no real engine', async (t) => {
  const needsRoot = /\.rack\.test|^test\/scenarios\/|\/real-/
  t.strictSame(
    select('--unit').filter((file) => needsRoot.test(file)),
    [],
  )
})

t.test('each file runs in exactly one group', async (t) => {
  const grouped: string[] = groupFiles(all).flatMap(({ files }) => files)
  t.strictSame(grouped.toSorted(), all)
})

t.test('no group lists a path that has been renamed or removed', async (t) => {
  const listed = groups.flatMap(({ paths, except = [], shares = [] }) =>
    [paths, except, ...shares].flat(),
  )
  t.strictSame(
    listed.filter((part) => !all.some((file) => file.includes(part))),
    [],
  )
})

t.test('an unknown option is refused, and so are two options at once', async (t) => {
  t.throws(() => select('--fast'), /Give at most one of these options: --unit, /)
  t.throws(() => select('--unit', '--ci'), /Give at most one/)
})
