import t from 'tap'
import { globMatches } from '../../../src/base/text/glob.ts'
import { defaultPlacementRules } from '../../../src/base/units/placement-rules.ts'
import type { UnitUses } from '../../../src/core/units/limits/uses.ts'
import { SeededRandom } from '../../support/random.ts'
import {
  coversMachine,
  allowsUnit,
  coversResourceName,
  findLimitProblem,
  parseUnitPattern,
  permissionsText,
} from '../../../src/core/trust/token-limits.ts'

const unit = (changes: object = {}): UnitUses => ({
  name: 'a.service',
  keys: [],
  flags: [],
  rules: { ...defaultPlacementRules, ...changes },
  before: [],
  awaited: [],
  pathsOf: [],
  projects: [],
  volumes: [],
  networks: [],
  containerName: undefined,
  blobAccess: 'none',
  hostPorts: [],
  servicePorts: [],
  isJob: false,
})

t.test('a limited token may use no key or flag that has no row in the table', async (t) => {
  for (const limits of [{ units: ['*'] }, { project: 'a', units: ['a.service'] }]) {
    const problemOf = (uses: Partial<UnitUses>) => findLimitProblem(limits, { ...unit(), ...uses })
    t.equal(problemOf({ keys: ['X-Fleet.Spread'], flags: ['env'] }), undefined)
    t.match(problemOf({ keys: ['X-Fleet.Novel'] }), { message: /Novel=/ })
    t.match(problemOf({ flags: ['novel'] }), { message: /--novel/ })
  }
})

t.test('a limited token may follow only its own units', async (t) => {
  const problemOf = (other: string) =>
    findLimitProblem({ units: ['a.service', 'a-*'] }, unit({ machineOf: [other] }))
  t.equal(problemOf('a-db.service'), undefined)
  t.match(problemOf('b-db.service'), { message: /b-db.service/ })
})

t.test('a pattern without a trailing wildcard gets the .service suffix', async (t) => {
  t.equal(parseUnitPattern('web'), 'web.service')
  t.equal(parseUnitPattern('web-*'), 'web-*')
  t.equal(parseUnitPattern('*-web'), '*-web.service')
  for (const bad of ['', 'web?', '[ab]', 'a\\*', 'a b', 'a/b']) {
    t.equal(parseUnitPattern(bad), undefined, bad)
  }
})

t.test(
  'a token covers a machine only if each label in its limits has an allowed value',
  async (t) => {
    const limits = { machines: { disk: ['ssd', 'nvme'], zone: ['a'] } }
    t.ok(coversMachine(limits, { disk: 'nvme', zone: 'a', more: '' }))
    t.notOk(coversMachine(limits, { disk: 'ssd' }))
    t.notOk(coversMachine(limits, { disk: 'hdd', zone: 'a' }))
    t.notOk(coversMachine({ machines: { constructor: ['a'] } }, {}))
    const problemWith = (metadata: object) => findLimitProblem(limits, unit({ metadata }))
    t.equal(problemWith({ disk: ['ssd'], zone: ['a'] }), undefined)
    t.match(problemWith({ disk: ['ssd'] }), { hint: /"disk=ssd" "disk=nvme" "zone=a"$/ })
    t.ok(problemWith({ disk: ['ssd', 'hdd'], zone: ['a'] }))
    t.notOk(coversResourceName(limits, 'data'), 'a token without unit patterns covers no volume')
  },
)

t.test('no pattern lets a unit refer to units outside the limits of its token', async (t) => {
  const random = new SeededRandom(7)
  /** A short string over a small alphabet, so that patterns often match. */
  const randomText = (characters: string): string =>
    Array.from({ length: random.integer(0, 4) }, () => random.pick([...characters])).join('')
  let accepted = 0
  for (let n = 0; n < 20_000; n += 1) {
    const tokenPattern = `${randomText('ab*')}*`
    const conflict = `${randomText('ab*?[]^\\')}*`
    const problem = findLimitProblem(
      { units: ['a.service', tokenPattern] },
      unit({ conflicts: [conflict] }),
    )
    if (problem !== undefined) continue
    accepted += 1
    const name = randomText('ab')
    const escapesLimits =
      globMatches(conflict, name) && !allowsUnit({ units: ['a.service', tokenPattern] }, name)
    if (escapesLimits) t.fail(`${tokenPattern} must not allow ${conflict}, which matches ${name}`)
  }
  t.ok(accepted > 1000, `${accepted} patterns were accepted`)
})

t.test(
  'a limited token may use only groups and networks matching its patterns, and no uploaded files (blobs)',
  async (t) => {
    const problemOf = (group: string, more: object = {}) =>
      findLimitProblem({ units: ['a.service', 'a-*'] }, { ...unit({ group }), ...more })?.message
    t.equal(problemOf('a', { networks: ['a', 'a-back'] }), undefined)
    t.match(problemOf('b'), /the group b may be shared with other units/)
    t.match(problemOf('a', { networks: ['a-back', 'b-back'] }), /the network b-back may be shared/)
    t.match(problemOf('a', { blobAccess: 'read' }), /a blob may hold the files of other units/)
    t.ok(
      findLimitProblem({ machines: {} }, unit({ group: 'a' })),
      'a token without unit patterns may use no group',
    )
  },
)

t.test('token permissions have the same format in lists and events', async (t) => {
  t.equal(permissionsText({}), '')
  t.equal(
    permissionsText({ privileged: true, units: ['a*', 'b*'], machines: { disk: ['ssd', 'nvme'] } }),
    'privileged; units a*, b* and machines disk=ssd|nvme',
  )
})
