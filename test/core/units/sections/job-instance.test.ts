import t from 'tap'
import { machineId } from '../../../../src/base/ids.ts'
import { parseContainerUnit } from '../../../../src/core/units/container-unit.ts'
import { containerFor } from '../../../../src/core/units/container.ts'
import { instanceFile } from '../../../../src/core/units/sections/job-instance.ts'

const facts = { machineId: machineId('0'.repeat(32)), hostname: 'h', address: '', files: new Map() }

function parse(file: string, values: Record<string, string>) {
  const rows = [{ row: 7, values }]
  const instance = { job: 'j', id: '1.1', attempt: 1, rows, isBatch: false, timeoutMs: undefined }
  return parseContainerUnit('j@7.service', instanceFile(file, instance))
}

function commandOf(file: string, values: Record<string, string>) {
  const parsed = parse(file, values)
  const result = parsed.ok ? containerFor(parsed.spec, facts) : undefined
  return result?.kind === 'ready' ? result.container.Cmd : parsed
}

t.test(
  'a value from a job table stays one word, even if it has characters that are special in unit files',
  async (t) => {
    const values = [
      '',
      ' a  b ',
      '100%n',
      '${HOME} $X',
      '"\'\\',
      'a\n[Service]\nb=c',
      'ç😀\x7f',
      ';',
    ]
    for (const file of [
      '[Service]\nExecStart=/usr/bin/docker run busybox echo ${V} %i',
      '[Container]\nImage=busybox\nExec=echo ${V} ${JANGADA_ROW} \\',
    ]) {
      for (const V of values) t.same(commandOf(file, { V }), ['echo', V, '7'], JSON.stringify(V))
    }
  },
)

t.test(
  'a table column overrides Environment=, and Restart= is ignored for a job instance',
  async (t) => {
    const file = `[Service]
Restart=always
Environment=A=file B=file
ExecStart=/usr/bin/docker run busybox echo \${A} \${B} \${C}`
    t.same(commandOf(file, { A: 'row', C: 'row' }), ['echo', 'row', 'file', 'row'])
    t.has(parse(file, { C: '' }), { spec: { restart: 'no' } })
    t.match(parse(`${file}\n[X-Fleet]\nGlobal=true`, {}), {
      problems: [{ reason: /cannot be global/ }],
    })
  },
)

t.test('the warning for an unset variable lists the columns of the table', async (t) => {
  const warningOf = (name: string, values: Record<string, string>) => {
    const parsed = parse(
      `[Service]\nExecStart=/usr/bin/docker run busybox echo \${${name}}`,
      values,
    )
    return parsed.ok && parsed.warnings[0]?.reason
  }
  const row = { NAME: 'Ann', AGE: '31' }
  t.match(warningOf('AEG', row), 'no such column, only NAME, AGE. Did you mean ${AGE}?')
  t.match(warningOf('name', row), 'Did you mean ${NAME}?')
  t.match(warningOf('AGE', {}), 'The job has no table.')
})
