/** Fuzzes the parsers of unit files, because users write these files. */
import t from 'tap'
import { dockerFlags } from '../../src/core/units/docker/flags.ts'
import { parseEnvironmentFile, parseKeyValueFile } from '../../src/core/units/syntax/environment.ts'
import { acceptedKeys } from '../../src/core/units/sections/keys.ts'
import { expandNames, parseUnitName } from '../../src/core/units/names.ts'
import { formatOptions, parseOptions, unitHash } from '../../src/core/units/syntax/options.ts'
import { parseTimeSpan } from '../../src/core/units/syntax/time-span.ts'
import { parseContainerUnit } from '../../src/core/units/container-unit.ts'
import { splitWords } from '../../src/core/units/syntax/words.ts'
import { expandContainer } from '../core/units/helpers.ts'
import { anyCodePoint, fc } from '../support/fast-check.ts'

/** Enough runs to reach every branch. */
const fuzzOptions = { numRuns: 1500 }

const anyText = fc.string({ unit: anyCodePoint, maxLength: 200 })
const randomText = fc.string({ unit: 'grapheme-ascii', maxLength: 12 })
const piece = fc.oneof(
  randomText,
  fc.constantFrom('%n', '%i', '%H', '%m', '%', '${A}', '$A', '$', '${', '\\', '"', "'", '=', ':'),
  fc.constantFrom(
    '1',
    '0',
    '-1',
    '80:80',
    '/a:/b',
    'busybox',
    '64m',
    '10.0.0.1',
    '::1',
    'a=b',
    ',',
  ),
)
const anyWord = fc.array(piece, { maxLength: 4 }).map((pieces) => pieces.join(''))
const flag = fc
  .tuple(fc.constantFrom(...dockerFlags), anyWord, fc.boolean())
  .map(([{ name }, value, joined]) => `--${name}${joined ? '=' : ' '}${value}`)
const runLine = fc
  .array(fc.oneof(flag, anyWord, fc.constant('-it')), { maxLength: 8 })
  .map((words) => `ExecStart=docker run ${words.join(' ')} busybox`)
const setting = fc
  .tuple(fc.constantFrom(...Object.values(acceptedKeys).flat()), anyWord)
  .map(([key, value]) => `${key}=${value}`)
const section = fc.constantFrom(...Object.keys(acceptedKeys)).map((name) => `[${name}]`)
const line = fc.oneof(setting, setting, section, anyText, fc.constant('ExecStartPre=docker rm a'))
const file = fc
  .tuple(fc.array(line, { maxLength: 12 }), runLine)
  .map(([lines, run]) => [...lines, '[Service]', run].join('\n'))
const unitName = fc.constantFrom('web.service', 'web@.service', 'web@1.service')

t.test('any text is either a valid unit or has a list of problems', async () => {
  await fc.assert(
    fc.property(unitName, fc.oneof(anyText, file), (name, text) => {
      const result = parseContainerUnit(name, text)
      if (JSON.stringify(parseContainerUnit(name, text)) !== JSON.stringify(result)) return false
      if (!result.ok) return result.problems.length > 0 && result.problems.length <= 50
      const reparsed = parseOptions(formatOptions(result.options))
      if (!reparsed.ok || unitHash(reparsed.options) !== unitHash(result.options)) return false
      if (name === 'web@.service') return true
      // The unit may need host files, and these may refer to more files. After these two rounds, the expansion must not
      // ask for files again.
      const first = expandContainer(result.spec)
      if (first.kind !== 'needs-files') return true
      const files = Object.fromEntries(first.paths.map((path) => [path, 'A=--init /x\n']))
      const second = expandContainer(result.spec, files)
      if (second.kind !== 'needs-files') return true
      const more = Object.fromEntries(second.paths.map((path) => [path, null]))
      return expandContainer(result.spec, { ...files, ...more }).kind !== 'needs-files'
    }),
    fuzzOptions,
  )
})

t.test('a new unit that is accepted and needs no files can start on a machine', async (t) => {
  let accepted = 0
  await fc.assert(
    fc.property(runLine, (run) => {
      const result = parseContainerUnit('web.service', `[Service]\n${run}`, { isNew: true })
      if (!result.ok) return true
      accepted += 1
      return expandContainer(result.spec).kind !== 'problem'
    }),
    fuzzOptions,
  )
  t.ok(accepted > 0, `${accepted} lines were accepted`)
})

t.test('quoted words are parsed correctly', async () => {
  const textWithoutZeros = fc
    .string({ unit: 'grapheme', maxLength: 20 })
    .filter((text) => !text.includes('\0'))
  await fc.assert(
    fc.property(fc.array(textWithoutZeros), (words) => {
      const text = words.map((word) => `"${word.replace(/[\\"]/g, '\\$&')}"`).join(' ')
      const split = splitWords(text)
      return split.ok && JSON.stringify(split.words) === JSON.stringify(words)
    }),
    fuzzOptions,
  )
})

t.test('the other parsers accept any text without an exception', async () => {
  await fc.assert(
    fc.property(anyText, (text) => {
      parseEnvironmentFile(text)
      parseKeyValueFile(text, () => undefined)
      parseTimeSpan(text)
      parseUnitName(text)
      expandNames(text)
      splitWords(text)
    }),
    fuzzOptions,
  )
})
