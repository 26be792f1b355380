/**
 * A small file must not expand into a large one, because every member parses the file on the main thread.
 */
import t from 'tap'
import {
  expandedCharactersMax,
  fileCharactersMax,
} from '../../../../src/core/units/syntax/budget.ts'
import { expandContainer, refusals, specOf } from '../helpers.ts'

const tooLong = new RegExp(`have at most ${expandedCharactersMax} characters`)
const variable = `Environment=A=${'x'.repeat(50_000)}`
const serviceFile = (...lines: readonly string[]): string => ['[Service]', ...lines].join('\n')

t.test('a unit that expands beyond the budget is refused with its line', async (t) => {
  for (const [what, line, text] of [
    ['variables', 3, serviceFile(variable, `ExecStart=docker run b ${'${A}'.repeat(100)}`)],
    ['variables as words', 3, serviceFile(variable, `ExecStart=docker run b ${'$A '.repeat(100)}`)],
    [
      'variables passed on',
      3,
      serviceFile(variable, `ExecStart=docker run ${'-e A '.repeat(100)} b`),
    ],
    ["the unit's name", 2, serviceFile(`ExecStart=docker run b ${'%n'.repeat(100_000)}`)],
    [
      'other commands',
      4,
      serviceFile(variable, 'ExecStart=docker run b', `ExecStop=docker stop ${'${A}'.repeat(100)}`),
    ],
  ] as const) {
    const [problem = '', ...more] = refusals(text)
    t.match(problem, tooLong, what)
    t.match(problem, new RegExp(`^${line}: `), what)
    t.same(more, [], what)
  }
})

t.test('a unit that fits is accepted', async (t) => {
  t.same(refusals(serviceFile(variable, `ExecStart=docker run b ${'${A}'.repeat(10)}`)), [])
})

t.test('a command with too many words is refused, not cut off', async (t) => {
  const text = serviceFile(
    `Environment="A=${'x '.repeat(3000)}"`,
    'ExecStart=docker run b $A',
    'ExecStop=',
  )
  t.same(refusals(text), [])
  t.match(refusals(text.replace('b $A', 'b $A $A')), [/^3: a line can have at most 4096 words/])
})

t.test('expansion by environment files is bounded on the machine', async (t) => {
  const file = { '/e': `A=${'x'.repeat(100_000)}\n` }
  const grown = specOf(
    serviceFile('EnvironmentFile=/e', `ExecStart=docker run b ${'${A}'.repeat(1000)}`),
  )
  t.match(expandContainer(grown, file), {
    kind: 'problem',
    problems: [{ line: 3, reason: tooLong }],
  })
  const repeated = specOf(serviceFile(`ExecStart=docker run ${'--env-file /e '.repeat(100)} b`))
  const reason = new RegExp(`have at most ${fileCharactersMax} characters`)
  t.match(expandContainer(repeated, file), { kind: 'problem', problems: [{ reason }] })
})

t.test('an error quotes only a part of a long line', async (t) => {
  const [problem = ''] = refusals(serviceFile(`ExecStart=docker run ${'B'.repeat(100_000)}`))
  t.ok(problem.length < 1100, `${problem.length} characters`)
})

t.test('every file of the permitted size is read in a fraction of a second', async (t) => {
  for (const [what, piece] of [
    ['dollar signs in a word', '$a'],
    ['bytes that are not UTF-8', '\\xc3'],
    ['octal bytes that are not UTF-8', '\\303'],
  ] as const) {
    const text = serviceFile(`ExecStart=docker run b x${piece.repeat(250_000 / piece.length)}`)
    const before = process.cpuUsage()
    t.match(refusals(text), [/^2: /], what)
    const { user } = process.cpuUsage(before)
    t.ok(user < 500_000, `${what}: ${Math.round(user / 1000)} ms`)
  }
})
