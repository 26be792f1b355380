import t from 'tap'
import { globMatches } from '../../../../src/base/text/glob.ts'
import { SeededRandom } from '../../../support/random.ts'
import { firstMatch, PatternIndex } from '../../../../src/core/placement/index/patterns.ts'

const random = new SeededRandom(1)
const joinRandomPieces = (pieces: readonly string[]): string =>
  Array.from({ length: random.integer(1, 4) }, () => random.pick(pieces)).join('')
const names = Array.from({ length: 60 }, () =>
  joinRandomPieces(['web', 'w', 'db', '-1', '@2', 'é', '*']),
)
const randomPattern = (): string =>
  joinRandomPieces(['web', 'w', 'db', '-1', '@2', 'é', '*', '?', '[a-w]', '[^\\]]', '\\*'])

t.test('the index of a long pattern list finds the same pattern as a linear search', async (t) => {
  let found = 0
  for (let round = 0; round < 60; round += 1) {
    const patterns = Array.from({ length: random.integer(1, 40) }, randomPattern)
    for (const name of names) {
      const at = patterns.findIndex((pattern) => globMatches(pattern, name))
      if (at >= 0) found += 1
      if (firstMatch(patterns, name) !== at) t.fail(`${name} in ${patterns.join(' ')}`)
    }
  }
  t.ok(found > 500, `${found} matches`)
})

t.test('the index finds the matching patterns after patterns were added and removed', async (t) => {
  const index = new PatternIndex()
  const added: string[] = []
  let found = 0
  for (let round = 0; round < 40; round += 1) {
    const isGrowing = round % 20 < 12
    for (let n = 0; n < 20; n += 1) {
      const pattern = isGrowing ? randomPattern() : random.pick([...added, 'never-added*'])
      const at = added.indexOf(pattern)
      if (isGrowing) index.add(pattern)
      else index.delete(pattern)
      if (isGrowing) added.push(pattern)
      else if (at >= 0) added.splice(at, 1)
    }
    for (const name of names) {
      const expected = [...new Set(added)].filter((pattern) => globMatches(pattern, name))
      found += expected.length
      const matching = index.matching(name)
      if (matching.toSorted().join(' ') !== expected.toSorted().join(' ')) {
        t.fail(`${name}: found ${matching.join(' ')} instead of ${expected.join(' ')}`)
      }
    }
  }
  t.ok(found > 5000, `${found} matches`)
})

t.test('a lookup compares the name with only a few of 20,000 patterns', async (t) => {
  const patternsOf: Record<string, (n: number) => string> = {
    'begin with a star': (n) => `*-db${n}@*.service`,
    'have the same beginning': (n) => `team-*-db${n}@*.service`,
    'have nothing in common': (n) => `db${n}@*.service`,
  }
  for (const [what, patternOf] of Object.entries(patternsOf)) {
    const index = new PatternIndex()
    for (let n = 0; n < 20_000; n += 1) index.add(patternOf(n))
    const name = patternOf(1234).replaceAll('*', '7')
    t.same(index.matching(name), [patternOf(1234)])
    const compared = index.candidates(name).length
    t.ok(compared < 100, `${compared} of 20,000 patterns that ${what}`)
  }
})
