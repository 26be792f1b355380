/** `RestartUnhealthy=true`. */
import t from 'tap'
import type { UnitName } from '../../../src/base/ids.ts'
import type { Health } from '../../../src/base/units/run.ts'
import type { UnitRules } from '../../../src/core/reconcile/types.ts'
import { runs } from '../../support/unit-state.ts'
import { TestMachine } from './helpers.ts'

function startWeb(rules: Partial<UnitRules> = {}, machine = new TestMachine()) {
  machine.place('web.service', { rules: { restartsUnhealthy: true, ...rules } })
  machine.settle()
  const setHealthOfAll = (status: Health): void => {
    const health = { status, output: 'no response' }
    machine.containers = machine.containers.map((each) => ({ ...each, health }))
  }
  /** Applies each health result, advances the clock past any restart delay, and returns the action kinds. */
  const applyHealth = (...results: readonly Health[]): readonly string[] =>
    results.flatMap((status) => {
      setHealthOfAll(status)
      const actions = machine.settle()
      machine.nowMs = machine.lastResult?.nextReconcileMs ?? machine.nowMs
      return [...actions, ...machine.settle()].map(({ kind }) => kind)
    })
  const state = () => machine.lastResult?.unitStates.get('web.service' as UnitName)
  return { machine, setHealthOfAll, applyHealth, state }
}

t.test('a container that turns unhealthy is replaced, which counts as a restart', async (t) => {
  const { machine, setHealthOfAll, applyHealth, state } = startWeb()
  t.same(applyHealth('starting', 'healthy'), [])
  setHealthOfAll('unhealthy')
  machine.reconcile()
  t.has(state(), {
    run: { state: 'stopping', cause: 'unhealthy' },
    message: 'its health check fails: "no response"',
  })
  t.same(applyHealth('unhealthy'), ['remove', 'start'])
  t.has(state(), { run: runs.running, restarts: 1 })
})

t.test('the failed check is quoted until the next container has a result', async (t) => {
  const { applyHealth, state } = startWeb()
  applyHealth('starting')
  t.equal(state()?.message, '')
  applyHealth('healthy', 'unhealthy', 'starting')
  t.match(state(), { run: { health: 'starting' }, message: /no response/ })
  applyHealth('healthy')
  t.equal(state()?.message, '')
})

/** Fails the health check of a container that has never been healthy. Returns the time until it is removed. */
function timeUntilReplaced({ machine, setHealthOfAll }: ReturnType<typeof startWeb>): number {
  const beforeMs = machine.nowMs
  setHealthOfAll('unhealthy')
  t.same(machine.settle(), [])
  const dueMs = machine.lastResult?.nextReconcileMs ?? Infinity
  machine.nowMs = dueMs - 1
  t.same(machine.settle(), [])
  machine.nowMs = dueMs
  t.match(machine.settle(), [{ kind: 'remove' }])
  machine.nowMs = machine.lastResult?.nextReconcileMs ?? Infinity
  t.match(machine.settle(), [{ kind: 'start' }])
  return dueMs - beforeMs
}

t.test('a container that has never been healthy is replaced with a back-off', async (t) => {
  const web = startWeb()
  const seconds = Array.from({ length: 7 }, () => timeUntilReplaced(web) / 1000)
  t.same(seconds, [10, 20, 40, 80, 160, 300, 300])
  t.same(web.applyHealth('healthy', 'unhealthy'), ['remove', 'start'])
  t.equal(timeUntilReplaced(web), 10_000, 'a healthy container resets the back-off')
})

t.test('a container that becomes healthy during the back-off keeps running', async (t) => {
  const { machine, setHealthOfAll, applyHealth } = startWeb()
  setHealthOfAll('unhealthy')
  machine.settle()
  machine.nowMs += 60_000
  t.same(applyHealth('healthy', 'healthy'), [])
})

t.test('a long outage of a dependency does not become a crash loop', async (t) => {
  const web = startWeb({ startLimit: { burst: 5, resetAfterMs: 60_000 } })
  for (let run = 0; run < 10; run += 1) {
    timeUntilReplaced(web)
    t.ok(web.machine.lastResult!.history.get('web.service' as UnitName)!.failures < 5)
  }
})

t.test('the restart delay grows when each replacement fails soon after its start', async (t) => {
  const { machine, applyHealth } = startWeb({ restartDelayMs: 1000 })
  const delaysMs = [1, 2, 3].map(() => {
    const beforeMs = machine.nowMs
    applyHealth('healthy', 'unhealthy')
    return machine.nowMs - beforeMs
  })
  t.same(delaysMs, [1000, 2000, 4000])
})

t.test(
  'a crash loop is reported even if stopping takes longer than the restart delay',
  async (t) => {
    const { machine, setHealthOfAll, applyHealth, state } = startWeb({
      startLimit: { burst: 1, resetAfterMs: 60_000 },
    })
    applyHealth('healthy')
    setHealthOfAll('unhealthy')
    const [removal] = machine.reconcile()
    machine.nowMs += 2000
    machine.carryOut(removal!)
    t.same(machine.reconcile(), [])
    t.has(state(), { run: { state: 'exited', next: 'restart' }, crashLoop: 'run' })
  },
)

t.test('the replacement does not wait for a dependency again', async (t) => {
  const machine = new TestMachine()
  machine.place('db.service')
  machine.settle()
  const { applyHealth } = startWeb(
    { startConditions: [{ unit: 'db.service', kind: 'healthy' }] },
    machine,
  )
  t.same(applyHealth('healthy'), ['start'])
  t.same(
    applyHealth('healthy', 'unhealthy'),
    ['remove', 'start'],
    'the unit restarts although its dependency is unhealthy too',
  )
})

t.test(
  'an unhealthy container is still replaced if the agent restarts before or during the replacement',
  async (t) => {
    for (const healthBeforeRestart of ['healthy', 'unhealthy'] as const) {
      const { machine, setHealthOfAll, applyHealth } = startWeb()
      applyHealth('healthy')
      setHealthOfAll(healthBeforeRestart)
      machine.reconcile()
      machine.restartAgent()
      t.same(applyHealth('unhealthy'), ['remove', 'start'])
    }
  },
)

t.test('without RestartUnhealthy=, an unhealthy container keeps running', async (t) => {
  t.same(startWeb({ restartsUnhealthy: false }).applyHealth('healthy', 'unhealthy'), [])
})

t.test('a restart of the agent during the stop counts the failure once', async (t) => {
  for (const hasExited of [false, true]) {
    const { machine, setHealthOfAll, applyHealth, state } = startWeb()
    applyHealth('healthy', 'unhealthy', 'healthy')
    setHealthOfAll('unhealthy')
    machine.reconcile()
    machine.restartAgent()
    if (hasExited) machine.exit(machine.idOf('web.service'), 143)
    applyHealth('unhealthy')
    t.has(state(), { run: runs.running, restarts: 2, backoff: { shortRuns: 2, failures: 2 } })
  }
})

t.test('the pause after a container is gone outlasts a restart of the agent', async (t) => {
  for (const cause of ['unhealthy', 'vanished']) {
    const { machine, setHealthOfAll, applyHealth, state } = startWeb({ restart: 'always' })
    applyHealth('healthy')
    if (cause === 'unhealthy') setHealthOfAll('unhealthy')
    else machine.containers = []
    machine.settle()
    const shown = () => [state()?.run, machine.message('web.service')]
    const before = shown()
    t.has(state(), { run: { state: 'exited', cause } })
    machine.restartAgent()
    t.same(machine.settle(), [], cause)
    t.same(shown(), before)
    t.same(applyHealth('starting'), ['start'])
    t.has(state(), { restarts: 1, backoff: { shortRuns: 1, failures: 1 } })
  }
})
