/** The alerts and metrics of a volume with copies, whose machine is lost. */
import t from 'tap'
import type { alertmanagerPayload } from '../../../src/core/alerts/formats.ts'
import { request, requestFrom, startUnit, unitFile } from '../../sim/helpers/unit-helpers.ts'
import {
  begin,
  startVolumeCluster,
  startWriter,
  until,
  untilCopied,
} from '../../sim/helpers/volume-helpers.ts'

t.setTimeout(240_000)

t.test('a refused failover, its loss and the missing copy are each reported', async (t) => {
  const cluster = await startVolumeCluster()
  await request(cluster, 'PUT', '/v1/receivers/ops', { kind: 'webhook', url: 'https://ops/key' })
  const sent = () =>
    cluster.receivers.attempts.flatMap(({ body }) => {
      const { status, groupLabels, alerts } = body as ReturnType<typeof alertmanagerPayload>
      const { summary, description } = { ...alerts[0]?.annotations }
      return /Volume|Pool/.test(groupLabels.alertname) ? { status, summary, description } : []
    })
  const owner = await startWriter(cluster, 'VolumeFailoverAfter=2s\nMachineMetadata=disk=ssd')
  const [standby] = await untilCopied(cluster)
  await startUnit(cluster, 'helper.service', unitFile('', { flags: '-v data:/data' }))
  await cluster.runFor(2000)
  const { machine: leader } = cluster.leader!
  const path = `/v1/machines/${leader.id}/metrics`
  const { value: metrics } = await requestFrom(cluster, leader, 'GET', path)
  t.match(
    metrics,
    new RegExp(`^jangada_volume_copy_age_seconds .*db.service ${standby?.name} `, 'm'),
  )

  owner.losePower()
  await until(cluster, 'the refusal is sent', () => sent().length === 1)
  await begin(cluster, { kind: 'failover', volume: 'data', isOwnerOff: true })
  await until(cluster, 'the rest is sent', () => sent().length === 4, 150_000)
  const firingFirst = sent().toSorted((a, b) => a.status.localeCompare(b.status))
  t.match(firingFirst, [
    {
      summary: `a volume on ${owner.name} cannot fail over`,
      description: /volume data .* helper.service has no fencing.* Next: .* --owner-is-off/,
    },
    {
      summary: new RegExp(`failed over to ${standby?.name}, and has lost at most \\d+ s`),
      description: /has lost the writes after \d{4}-/,
    },
    { summary: /lacks a recent copy/, description: `On ${owner.name}, there is no copy` },
    { status: 'resolved', summary: /cannot fail over/ },
  ])
})
