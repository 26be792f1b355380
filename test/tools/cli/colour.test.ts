/** Output has colour only on a terminal, and never with NO_COLOR (https://no-color.org). */
import { stripVTControlCharacters } from 'node:util'
import t from 'tap'
import { ids, machine, unitFile } from '../../node/api/fixture.ts'
import { makeTestCluster, simulateAgents } from './fixture.ts'

const red = (text: string): string => `\u001b[31m${text}\u001b[0m`
const onTerminal = { isOutputTty: true }

t.test('on a terminal, states that need attention are coloured in tables', async (t) => {
  const { node, files, jangada } = await makeTestCluster(t)
  simulateAgents(t, node, (name) => (name === 'db.service' ? 'fails' : 'runs'))
  files.set('web.service', unitFile()).set('db.service', unitFile())
  await jangada('start web.service db.service')
  node.store.put(machine(ids.n2, 'n2', { status: 'lost' }))
  const states = await jangada('units --fields=unit,active,host', onTerminal)
  t.same(states.out.split('\n'), [
    'UNIT         ACTIVE  HOST',
    `db.service   ${red('failed')}  n1`,
    'web.service  active  n1',
    '',
  ])
  const machines = await jangada('machines --fields=name,status --no-legend', onTerminal)
  t.equal(machines.out, `n1  ready\nn2  ${red('lost')}\n`)
  for (const line of ['units', 'machines --full', 'units --json']) {
    const { out } = await jangada(line, onTerminal)
    t.equal(
      stripVTControlCharacters(out),
      (await jangada(line)).out,
      `${line}: a pipe gets the same text without colours`,
    )
  }
})

t.test('any non-empty value of NO_COLOR turns colour off', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  node.store.put(machine(ids.n2, 'n2', { status: 'lost' }))
  for (const [colourVariables, isColoured] of [
    [{ TERM: 'xterm' }, true],
    [{ NO_COLOR: '' }, true],
    [{ NO_COLOR: '1' }, false],
    [{ NO_COLOR: '0' }, false],
    [{ NO_COLOR: 'false' }, false],
    [{ TERM: 'dumb' }, false],
  ] as const) {
    const { out } = await jangada('machines', { ...onTerminal, colourVariables })
    t.equal(out.includes('\u001b'), isColoured, JSON.stringify(colourVariables))
  }
})

t.test(
  'NO_COLOR removes the colours of stored text on a terminal, but not in a pipe',
  async (t) => {
    const { jangada } = await makeTestCluster(t)
    const value = `${red('alarm')} \u001b\u001b[0m[31m\n`
    await jangada(['kv', 'put', 'note', value])
    const colourVariables = { NO_COLOR: '1' }
    const shown = await jangada('kv get note', { ...onTerminal, colourVariables })
    t.equal(shown.out, `${String.raw`alarm \u001b[31m`}\n`)
    t.equal((await jangada('kv get note', { colourVariables })).out, value)
  },
)
