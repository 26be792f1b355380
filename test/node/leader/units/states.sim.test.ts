import t from 'tap'
import { JangadaError } from '../../../../src/base/errors.ts'
import { states } from '../../../../src/core/records/keyspace.ts'
import { UnitStates } from '../../../../src/node/leader/units/states.ts'
import type { ControllerContext, LeaderTerm } from '../../../../src/node/leader/context.ts'
import { runningState } from '../../../support/unit-state.ts'
import { SeededRandom } from '../../../support/random.ts'
import { SimulatedClock, SimulatedTime } from '../../../sim/ports/clock.ts'
import { sleep } from '../../../../src/ports/clock.ts'
import { machineId } from '../../../../src/base/ids.ts'
import { startCluster } from '../../../sim/helpers/cluster-helpers.ts'
import {
  startUnit,
  unitFile,
  waitUntilUnitsRunExactlyOnce,
} from '../../../sim/helpers/unit-helpers.ts'

t.test('the leader retries a failed write of states before the agent repeats them', async (t) => {
  const cluster = await startCluster(3)
  const { store } = cluster.leader!
  const transact = store.transact.bind(store)
  store.transact = (transaction, ...rest) =>
    transaction.then.some((each) => 'key' in each && each.key.startsWith(states.prefix))
      ? Promise.reject(new JangadaError('JGD_OVERLOADED', 'too many writes'))
      : transact(transaction, ...rest)
  await startUnit(cluster, 'web.service', unitFile(''))
  await waitUntilUnitsRunExactlyOnce(cluster, 'web.service')
  await cluster.runFor(2000)
  const isStored = () =>
    cluster.machines.some(({ id }) => cluster.records.get(states.key(id, 'web.service')))
  t.notOk(isStored())
  store.transact = transact
  t.ok(await cluster.runUntil(isStored, 500))
})

t.test(
  'a stream of reports is written in few batches, and a trickle after it at once',
  async (t) => {
    const time = new SimulatedTime(new SeededRandom(1))
    const clock = new SimulatedClock(time, new SeededRandom(2))
    const machine = machineId('a'.repeat(32))
    let batches = 0
    const store = { member: { store: new Map() }, transact: async () => (batches += 1) }
    const unitStates = new UnitStates(
      { clock, store } as unknown as ControllerContext,
      { signal: new AbortController().signal } as LeaderTerm,
    )
    const batchesOf = async (reports: number, everyMs: number): Promise<number> => {
      batches = 0
      for (let at = 0; at < reports; at += 1) {
        const state = runningState(`web@${at}.service`, machine)
        void unitStates.receive(machine, [{ kind: 'state', state }])
        await time.runUntilSettled(sleep(clock, everyMs), everyMs + 1)
      }
      return batches
    }
    t.ok((await batchesOf(200, 5)) >= 15, 'a short burst does not wait')
    t.ok((await batchesOf(1000, 5)) <= 20)
    await batchesOf(10, 100)
    t.equal(await batchesOf(10, 100), 10)
  },
)
