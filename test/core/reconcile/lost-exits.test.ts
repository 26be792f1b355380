/** Docker reports 255 for an exit code that it has lost, and a program may exit with 255 too. */
import t from 'tap'
import { TestMachine } from './helpers.ts'

function afterExit(code: number): TestMachine {
  const machine = new TestMachine()
  machine.place('once.service', { rules: { restart: 'no' } })
  machine.settle()
  machine.exit(machine.containers[0]!.id, code)
  return machine
}

const startsAgain = (machine: TestMachine): boolean =>
  machine.settle().some(({ kind }) => kind === 'start')

t.test('a new agent does not trust a 255 that no agent has watched', async (t) => {
  const machine = afterExit(255)
  machine.restartAgent()
  t.ok(startsAgain(machine))
})

t.test('nor if the previous agent has never seen the container run', async (t) => {
  const machine = afterExit(255)
  machine.restartAgent()
  const run = { state: 'starting', step: 'command' } as const
  machine.reported = new Map(
    [...machine.reported].map(([name, state]) => [name, { ...state, run, containerId: '' }]),
  )
  t.ok(startsAgain(machine))
})

t.test('nor if the previous agent has reported nothing', async (t) => {
  const machine = afterExit(255)
  machine.restartAgent(false)
  t.ok(startsAgain(machine))
})

t.test('a new agent trusts any other code', async (t) => {
  const machine = afterExit(254)
  machine.restartAgent()
  t.notOk(startsAgain(machine))
})

t.test('a 255 that an agent has watched stays a failure', async (t) => {
  const machine = afterExit(255)
  t.notOk(startsAgain(machine))
  machine.restartAgent()
  t.notOk(startsAgain(machine))
})
