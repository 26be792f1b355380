/** The results of `npm run test:long -- beside-quadlet`, checked without Podman. */
import { readFileSync } from 'node:fs'
import t from 'tap'
import { containerKeys } from '../../src/core/units/sections/quadlet.ts'
import { parseContainerUnit } from '../../src/core/units/container-unit.ts'
import { containerOf, refusals, specOf } from '../core/units/helpers.ts'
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

t.test('a comma separates values where "podman run --help" shows a list', async (t) => {
  const containerWith = (lines: string) =>
    containerOf(specOf(fileOf(`Network=web\n${lines}`), 'web@1.service'))
  for (const [key, first, second] of [
    ['AddHost', 'a;b:10.0.0.1', 'c:10.0.0.2'],
    ['DNS', '10.0.0.1', '10.0.0.2'],
    ['DNSOption', 'ndots:2', 'timeout:1'],
    ['DNSSearch', 'a.example', 'b.example'],
    ['ExposeHostPort', '80', '81'],
    ['GroupAdd', '7', '8'],
    ['NetworkAlias', 'a', 'b'],
    ['PublishPort', '80:80', '81:81'],
    ['Sysctl', 'net.ipv4.ip_forward=1', 'net.core.somaxconn=500'],
    ['Ulimit', 'nofile=1:2', 'nproc=3:4'],
  ] as const) {
    const repeated = containerWith(`${key}=${first}\n${key}=${second}`)
    t.same(containerWith(`${key}=${first},${second}`), repeated, key)
  }
})

t.test('a value that Docker would refuse at the start is translated or refused', async (t) => {
  t.match(refusals(fileOf('Network=podman:ip=10.88.0.5'), 'web@1.service'), [/addresses need/])
  t.match(refusals(fileOf('DNS=none'), 'web@1.service'), [/only Podman/])
  const tmpfs = specOf(fileOf('Mount=type=tmpfs,dst=/tmp,rw=true'), 'web@1.service')
  t.match(containerOf(tmpfs).HostConfig?.Tmpfs, { '/tmp': /^rw,/ })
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
