/** `RestartUnhealthy=true`. */
import t from 'tap'
import type { UnitName } from '../../../src/base/ids.ts'
import type { Health } from '../../../src/core/reconcile/types.ts'
import { TestMachine } from './helpers.ts'

function startWeb(restartsUnhealthy: boolean) {
  const machine = new TestMachine()
  machine.place('web.service', { rules: { restartsUnhealthy } })
  machine.settle()
  const setHealth = (status: Health): void => {
    const health = { status, output: 'no answer' }
    machine.containers = machine.containers.map((each) => ({ ...each, health }))
  }
  /** Returns the kinds of the actions that follow these results of the health check. */
  const check = (...results: readonly Health[]): readonly string[] =>
    results.flatMap((status) => {
      setHealth(status)
      return machine.settle().map(({ kind }) => kind)
    })
  const state = () => machine.last?.unitStates.get('web.service' as UnitName)
  return { machine, setHealth, check, state }
}

t.test('a container that was healthy is replaced, and that counts as a restart', async (t) => {
  const { machine, setHealth, check, state } = startWeb(true)
  t.same(check('starting', 'healthy'), [])
  setHealth('unhealthy')
  const [removal] = machine.reconcile()
  t.has(state(), {
    active: 'deactivating',
    health: 'unhealthy',
    message: 'its health check fails: "no answer"; it starts again',
  })
  machine.carryOut(removal!)
  machine.settle()
  t.has(state(), { active: 'active', restarts: 1 })
})

t.test('a replacement that never becomes healthy stays, so an outage causes no loop', async (t) => {
  const { check } = startWeb(true)
  t.same(check('healthy', 'unhealthy'), ['remove', 'start'])
  t.same(check('starting', 'unhealthy', 'unhealthy'), [])
  t.same(check('healthy', 'unhealthy'), ['remove', 'start'])
})

t.test('a new agent knows from the last report that the container was healthy', async (t) => {
  const { machine, check } = startWeb(true)
  check('healthy')
  machine.restartAgent()
  t.same(check('unhealthy'), ['remove', 'start'])
})

t.test('without the key, an unhealthy container keeps running', async (t) => {
  t.same(startWeb(false).check('healthy', 'unhealthy'), [])
})
