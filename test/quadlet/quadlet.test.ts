/** The results of `npm run test:long -- beside-quadlet`, checked without Podman. */
import { readFileSync } from 'node:fs'
import t from 'tap'
import { containerKeys } from '../../src/core/units/sections/quadlet.ts'
import { parseContainerUnit } from '../../src/core/units/container-unit.ts'
import { containerOf } from '../core/units/helpers.ts'
import { testEachFile } from '../support/testdata.ts'
import { compareWithCommand, type RecordedCommands, recordedCommandsPath } from './commands.ts'
import { cases, fileOf, samples } from './forms.ts'

t.test("each key is read in each form as Quadlet's generator reads it", async (t) => {
  t.same([...Object.keys(samples), 'Cpus'].toSorted(), containerKeys.toSorted())
  const commands = JSON.parse(readFileSync(recordedCommandsPath, 'utf8')) as RecordedCommands
  const deviations = cases.flatMap(({ key, form, text }) => {
    const command = commands[key]?.[form]
    if (command === undefined) return `${key}, ${form}: not recorded`
    const outcome = compareWithCommand('web@1.service', text, command)
    if (!('details' in outcome)) return []
    // Quadlet reads a misspelt switch as false, and drops an empty word.
    const isMistake = /expected true or false/.test(outcome.details) || form === 'empty quotes'
    return outcome.kind === 'refused' && isMistake ? [] : `${key}, ${form}: ${outcome.details}`
  })
  t.same(deviations, [])
})

/** Each case is some lines of `[Container]`, and ends with `----`. */
testEachFile(`${import.meta.dirname}/testdata`, () => {
  const lines: string[] = []
  return (line) => {
    if (line !== '----') {
      lines.push(line)
      return []
    }
    const file = fileOf(lines.splice(0).join('\n'))
    const result = parseContainerUnit('web@1.service', file, { isNew: true })
    if (!result.ok) return result.problems.map(({ reason }) => `refused: ${reason}`)
    const { Image: _, HostConfig, ...container } = containerOf(result.spec)
    return Object.entries({ ...container, ...HostConfig })
      .map(([field, value]) => `${field} ${JSON.stringify(value)}`)
      .filter((text) => text !== 'CapDrop ["AUDIT_WRITE","MKNOD","NET_RAW"]')
      .concat(result.warnings.map(({ reason }) => `warning: ${reason}`))
  }
})
