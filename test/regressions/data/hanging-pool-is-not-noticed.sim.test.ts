/** The bug: the check of a pool waited for its test write without a limit. */
import t from 'tap'
import type { AlertsResponse } from '../../../src/node/api/alerts/response-schemas.ts'
import { request } from '../../sim/helpers/unit-helpers.ts'
import * as volumes from '../../sim/helpers/volume-helpers.ts'

t.setTimeout(240_000)

t.test('a pool that hangs is an alert, but a slow disk causes no failover', async (t) => {
  const cluster = await volumes.startVolumeCluster()
  const owner = await volumes.startWriter(cluster, 'VolumeFailoverAfter=30s')
  await volumes.untilCopied(cluster)
  const hasCondition = () => cluster.records.machines.values.some(({ conditions }) => conditions)
  owner.engine.volumeTools.testWriteMs = 180_000
  t.notOk(await cluster.runUntil(hasCondition, 110_000))
  t.ok(await cluster.runUntil(hasCondition, 30_000))
  await cluster.runFor(40_000)
  const { alerts } = await request<AlertsResponse>(cluster, 'GET', '/v1/alerts')
  t.match(alerts, [{ rule: 'JangadaPoolUnwritable', description: `switch ${owner.name} off` }])
  t.ok(await cluster.runUntil(() => !hasCondition(), 30_000))
  t.equal((await volumes.untilWritten(cluster)).name, owner.name)
  t.notOk(cluster.records.volumeOperations.values.some(({ kind }) => kind === 'failover'))
})

t.test('a standby whose pool hangs is replaced', async (t) => {
  const cluster = await volumes.startVolumeCluster()
  await volumes.startWriter(cluster, 'VolumeFailoverAfter=30s')
  const standby = (await volumes.untilCopied(cluster))[0]!
  standby.engine.volumeTools.testWriteMs = 600_000
  t.ok(
    await cluster.runUntil(() => !volumes.setOf(cluster)!.standbys.includes(standby.id), 200_000),
  )
})
