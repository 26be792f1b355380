/** How often the leader checks the restart for a changed secret. `secrets.sim.test.ts` tests the restarts themselves. */
import type { Test } from 'tap'
import t from 'tap'
import { term } from '../../../../src/base/ids.ts'
import { clusterSettings, secrets } from '../../../../src/core/records/keyspace.ts'
import type { ControllerContext } from '../../../../src/node/leader/context.ts'
import { startSecretRestarts } from '../../../../src/node/leader/units/secret-restarts.ts'
import type { Clock } from '../../../../src/ports/clock.ts'
import { ids, machine, makeNode, placement, putUnitState, unitFile } from '../../api/fixture.ts'

/** Starts the controller while a unit still runs its old container. Resolves with the pause after the first check. */
async function pauseAfterCheck(t: Test, readMs: number): Promise<number> {
  const { store, context, ask } = await makeNode()
  const stop = new AbortController()
  t.teardown(() => stop.abort())
  const file = unitFile('--secret db busybox true')
  await ask('PUT', '/v1/units/web.service', { file, desired: 'launched' })
  store.put(
    machine(ids.n1, 'n1'),
    placement('web.service', ids.n1),
    putUnitState({ store }, 'web.service', ids.n1),
    secrets.put({ v: 1, name: 'db', changedMs: 0, sealed: '', isRestartWatched: true }, 'db'),
  )
  const pause = Promise.withResolvers<number>()
  let monotonicMs = 0
  const clock: Clock = {
    monotonicMs: () => monotonicMs,
    wallMs: () => 0,
    after: (delayMs) => {
      pause.resolve(delayMs)
      return { cancel: () => undefined }
    },
    atEndOfLoopTurn: setImmediate,
  }
  // Each read of the whole cluster begins with the settings. No other step takes time.
  const range = store.range.bind(store)
  store.range = (request, consistency) => {
    if (request.key === clusterSettings.key('cluster')) monotonicMs += readMs
    return range(request, consistency)
  }
  const leaderTerm = { signal: stop.signal, term: term(1), electedMs: 0 }
  startSecretRestarts({ ...context, clock } as unknown as ControllerContext, leaderTerm)
  return pause.promise
}

t.test('the leader checks an unfinished restart once a second', async (t) => {
  t.equal(await pauseAfterCheck(t, 10), 1000)
})

t.test(
  'if reading the cluster is slow, the leader pauses 20 times as long as the read took',
  async (t) => {
    t.equal(await pauseAfterCheck(t, 400), 8000)
  },
)
