import t from 'tap'
import { JangadaError } from '../../../../src/base/errors.ts'
import { states } from '../../../../src/core/records/keyspace.ts'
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
