/**
 * Plants bugs known from other systems, and checks that a test catches each. To run only some:
 * `node test/planted/planted.test.ts 07`.
 */
import t from 'tap'
import { BugRunner, parsePlant, readPlants, runWithBug } from './plant.ts'

const knownBugs = 23

t.setTimeout(600_000)

const filters = process.argv.slice(2)
const all = await readPlants()
const plants =
  filters.length === 0
    ? all
    : all.filter(({ name }) => filters.some((filter) => name.includes(filter)))

t.test(
  'there is a patch for every known bug, and its name begins with the bug’s number',
  async (t) => {
    const numbers = new Set(all.map(({ number }) => number))
    t.same(
      [...numbers].toSorted((a, b) => a - b),
      Array.from({ length: knownBugs }, (_, at) => at + 1),
    )
    const misnamed = all.filter(({ name, number }) => Number.parseInt(name, 10) !== number)
    t.same(
      misnamed.map(({ name }) => name),
      [],
    )
  },
)

const runner = new BugRunner()
t.teardown(() => runner.stop())

t.test('with each bug, its test fails in the expected way', async (t) => {
  for (const plant of plants) {
    const verdict = await runWithBug(runner, plant)
    if (verdict.kind === 'missed') t.comment(verdict.output)
    const why = verdict.kind === 'missed' ? verdict.why : undefined
    t.equal(why, undefined, `${plant.name}: ${plant.bug}`)
  }
})

/** A patch that only adds a line to a comment. */
const harmless = [
  'Bug: 1. nothing at all',
  'Source: here',
  'Test: test/core/raft/quorum.test.ts: an election is pending exactly as long as the missing votes can change its result',
  'Failing assertion: .',
  '--- a/src/core/raft/quorum.ts',
  '+++ b/src/core/raft/quorum.ts',
  '@@ -1,2 +1,3 @@',
  ' /**',
  '+ * A word more.',
  '  * Counts majorities: which index a majority has reached, and whether an election is won. In a joint',
  '',
].join('\n')

t.test('a bug that no test catches is reported, and so is an outdated patch', async (t) => {
  const plant = parsePlant('harmless', harmless)
  const why = async (of: typeof plant): Promise<unknown> => {
    const verdict = await runWithBug(runner, of)
    return verdict.kind === 'missed' && verdict.why
  }
  t.match(await why(plant), 'passes although the bug is present')
  const stale = parsePlant('stale', harmless.replace(' /**', ' // what was here once'))
  t.match(await why(stale), /does not apply any more.*Plant the bug by hand/)
  t.match(await why({ ...plant, test: 'no such test' }), 'has not run the test "no such test"')
  const deadly = harmless.replace('+ * A word more.', "+ */ throw new Error('dead') /*")
  t.match(await why(parsePlant('deadly', deadly)), 'has not run the test')
})

t.test('a bug is reported as missed if its test fails in an unexpected way', async (t) => {
  const [plant] = all
  if (plant === undefined) return
  const verdict = await runWithBug(runner, { ...plant, failure: /a text that no test prints/ })
  t.match(verdict, { kind: 'missed', why: /no failure matches/ })
})

t.test('the error for an incomplete header names the missing line', async (t) => {
  for (const word of ['Bug', 'Source', 'Test', 'Failing assertion']) {
    const text = harmless.replace(new RegExp(`^${word}: .*\n`, 'm'), '')
    t.throws(() => parsePlant('x.patch', text), {
      message: `x.patch: its header has no line "${word}: …"`,
    })
  }
})
