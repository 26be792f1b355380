/** The bug: a machine that sent heartbeats counted as able to serve its volumes. The invariants check each stated loss. */
import t from 'tap'
import type { AlertsResponse } from '../../../src/node/api/alerts/response-schemas.ts'
import { request } from '../../sim/helpers/unit-helpers.ts'
import {
  begin,
  standbysOf,
  startVolumeCluster,
  startWriter,
  until,
  untilCopied,
  untilPhase,
  untilWritten,
} from '../../sim/helpers/volume-helpers.ts'

t.setTimeout(240_000)

async function breakPool(rules: string) {
  const cluster = await startVolumeCluster()
  const owner = await startWriter(cluster, rules)
  const [standby] = await untilCopied(cluster)
  await cluster.runFor(3000)
  owner.engine.volumes.isPoolReadOnly = true
  return { cluster, owner, standby: standby! }
}

t.test('the policy fails over, and the third machine becomes the standby', async (t) => {
  const { cluster, owner, standby } = await breakPool('VolumeFailoverAfter=30s')
  const old = owner.engine.volumes.read('data')
  t.equal((await untilWritten(cluster)).name, standby.name)
  await untilCopied(cluster)
  t.not(standbysOf(cluster)?.[0]?.name, owner.name)
  owner.engine.volumes.isPoolReadOnly = false
  await until(cluster, 'the old data is set aside', () => owner.engine.volumes.aside.size > 0)
  t.same(owner.engine.volumes.readAside('data'), [old])
  await until(cluster, 'the condition ends', () =>
    cluster.records.machines.values.every(({ conditions }) => conditions === undefined),
  )
})

t.test(
  'an alert names the volume, and a late failover loses no more than an early one',
  async (t) => {
    const { cluster, owner, standby } = await breakPool('VolumeCopies=2')
    await cluster.runFor(40_000)
    owner.crash()
    owner.start()
    await cluster.runFor(10_000)
    const { alerts } = await request<AlertsResponse>(cluster, 'GET', '/v1/alerts')
    t.match(alerts, [{ rule: 'JangadaPoolUnwritable', description: /volume failover data/ }])
    await untilPhase(
      cluster,
      await begin(cluster, { kind: 'failover', volume: 'data', maxLossMs: 25_000 }),
    )
    t.equal((await untilWritten(cluster)).name, standby.name)
  },
)
