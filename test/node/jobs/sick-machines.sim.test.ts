/** Jobs on a machine that stays ready, although its container engine does not work. */
import t from 'tap'
import { startCluster } from '../../sim/helpers/cluster-helpers.ts'
import {
  interruptionsOf,
  jobFile,
  range,
  resultsOf,
  startCount,
  startJob,
  waitForJob,
} from '../../sim/helpers/job-helpers.ts'
import { nonLeaders } from '../../sim/helpers/unit-helpers.ts'

t.test('rows on an engine that hangs run elsewhere after five minutes', async (t) => {
  const cluster = await startCluster(3)
  await startJob(cluster, 'load', { file: jobFile('sleep 5'), table: range(3) })
  await cluster.runUntil(() => startCount(cluster) === 3, 10_000)
  await cluster.runFor(3000)
  const sick = nonLeaders(cluster)[0]!
  sick.engine.hang()
  await cluster.runFor(290_000)
  t.equal(startCount(cluster), 3, 'a shorter hang costs no work')
  await cluster.runFor(40_000)
  t.has(await waitForJob(cluster, 'load', undefined, 1000), { state: 'succeeded', done: 3 })
  t.match(await interruptionsOf(cluster, 'load'), [{ machine: sick.id, cause: 'moved' }])
  sick.engine.resume()
  t.ok(await cluster.runUntil(() => sick.engine.all.length === 0, 30_000))
  t.same(
    (await resultsOf(cluster, 'load')).map(({ attempt }) => attempt),
    [1, 1, 1],
  )
})
