import t from 'tap'
import type { AlertsResponse } from '../../../../src/node/api/alerts/response-schemas.ts'
import { runCli } from '../../../../src/tools/cli/main.ts'
import { eventMessages } from '../../../sim/helpers/cluster-helpers.ts'
import {
  destroyUnit,
  machinesRunning,
  request,
  startUnit,
  unitFile,
} from '../../../sim/helpers/unit-helpers.ts'
import { startVolumeCluster } from '../../../sim/helpers/volume-helpers.ts'
import { testEnvironment } from '../../../tools/cli/fixture.ts'
import { simulatedEnvironment } from '../../../tools/cli/simulated-environment.ts'

t.setTimeout(600_000)

t.test('a failover that would be refused is an alert while the owner lives', async (t) => {
  const cluster = await startVolumeCluster()
  const status = async (): Promise<string> => {
    let text = ''
    const stdout = (more: string): void => {
      text += more
    }
    const environment = { ...testEnvironment('/none', new Map()), ...simulatedEnvironment(cluster) }
    const ignore = async (): Promise<void> => undefined
    const output = { stdout, stderr: stdout, stdoutBytes: ignore, stderrBytes: ignore }
    await runCli(['status'], { ...environment, ...output })
    return text
  }
  const flags = '-v data:/data'
  await startUnit(cluster, 'db.service', unitFile('VolumeFailoverAfter=30s', { flags }))
  await startUnit(cluster, 'guest.service', unitFile('', { flags }))
  await startUnit(cluster, 'single.service', unitFile('', { flags: '-v own:/own' }))
  t.notMatch(await status(), 'what if')
  await cluster.runFor(450_000)
  const [owner] = machinesRunning(cluster, 'db.service')
  const { alerts } = await request<AlertsResponse>(cluster, 'GET', '/v1/alerts')
  t.same(
    alerts.map(({ summary }) => summary).toSorted(),
    ['db', 'guest'].map((name) => `${name}.service would not survive the loss of ${owner}`),
    'a single container on a single disk has no alert',
  )
  t.match(await status(), new RegExp(`^what if +does not survive the loss of .*${owner}`, 'm'))

  const { machine: leader } = cluster.leader!
  leader.crash()
  leader.startIfStopped()
  await cluster.runFor(30_000)
  const later = await request<AlertsResponse>(cluster, 'GET', '/v1/alerts')
  t.same(later.alerts, alerts, 'a new leader keeps the alerts until it has its own answer')

  for (const name of ['guest', 'single']) await destroyUnit(cluster, `${name}.service`)
  await cluster.runFor(120_000)
  t.equal((await eventMessages(cluster, 'alert.resolved')).length, 1)
  t.match(await status(), /^what if +survives the loss of any one machine, as of \ds ago; images/m)
})
