/** `RestartUnhealthy=true`. */
import t from 'tap'
import type { UnitName } from '../../../src/base/ids.ts'
import type { Health, UnitRules } from '../../../src/core/reconcile/types.ts'
import { TestMachine } from './helpers.ts'

function startWeb(rules: Partial<UnitRules> = {}, machine = new TestMachine()) {
  machine.place('web.service', { rules: { restartsUnhealthy: true, ...rules } })
  machine.settle()
  const setHealth = (status: Health): void => {
    const health = { status, output: 'no response' }
    machine.containers = machine.containers.map((each) => ({ ...each, health }))
  }
  /** Returns the kinds of the actions that follow these results of the health check. Waits for a restart. */
  const check = (...results: readonly Health[]): readonly string[] =>
    results.flatMap((status) => {
      setHealth(status)
      const actions = machine.settle()
      machine.nowMs = machine.last?.nextReconcileMs ?? machine.nowMs
      return [...actions, ...machine.settle()].map(({ kind }) => kind)
    })
  const state = () => machine.last?.unitStates.get('web.service' as UnitName)
  return { machine, setHealth, check, state }
}

t.test('a container that was healthy is replaced, and that counts as a restart', async (t) => {
  const { machine, setHealth, check, state } = startWeb()
  t.same(check('starting', 'healthy'), [])
  setHealth('unhealthy')
  machine.reconcile()
  t.has(state(), {
    active: 'deactivating',
    health: 'unhealthy',
    message: 'its health check fails: "no response"',
  })
  t.same(check('unhealthy'), ['remove', 'start'])
  t.has(state(), { active: 'active', restarts: 1 })
})

t.test('a replacement that never becomes healthy keeps running', async (t) => {
  const { check } = startWeb()
  t.same(check('healthy', 'unhealthy'), ['remove', 'start'])
  t.same(check('starting', 'unhealthy', 'unhealthy'), [])
})

t.test('the backoff grows when each replacement fails soon after its start', async (t) => {
  const { machine, check } = startWeb({ restartDelayMs: 1000 })
  const pauses = [1, 2, 3].map(() => {
    const beforeMs = machine.nowMs
    check('healthy', 'unhealthy')
    return machine.nowMs - beforeMs
  })
  t.same(pauses, [1000, 2000, 4000])
})

t.test('a crash loop is reported even if the stop takes longer than the pause', async (t) => {
  const { machine, setHealth, check, state } = startWeb({
    startLimit: { burst: 1, resetAfterMs: 60_000 },
  })
  check('healthy')
  setHealth('unhealthy')
  const [removal] = machine.reconcile()
  machine.nowMs += 2000
  machine.carryOut(removal!)
  t.same(machine.reconcile(), [])
  t.has(state(), { sub: 'auto-restart', crashLoop: 'run' })
})

t.test('the replacement does not wait for a dependency again', async (t) => {
  const machine = new TestMachine()
  machine.place('db.service')
  machine.settle()
  const { check } = startWeb(
    { startConditions: [{ unit: 'db.service', kind: 'healthy' }] },
    machine,
  )
  t.same(check('healthy'), ['start'])
  t.same(check('healthy', 'unhealthy'), ['remove', 'start'], 'the database is unhealthy too')
})

t.test(
  'a new agent replaces the container, even if the previous agent had begun to do so',
  async (t) => {
    for (const last of ['healthy', 'unhealthy'] as const) {
      const { machine, setHealth, check } = startWeb()
      check('healthy')
      setHealth(last)
      machine.reconcile()
      machine.restartAgent()
      t.same(check('unhealthy'), ['remove', 'start'])
    }
  },
)

t.test('without RestartUnhealthy=, an unhealthy container keeps running', async (t) => {
  t.same(startWeb({ restartsUnhealthy: false }).check('healthy', 'unhealthy'), [])
})
