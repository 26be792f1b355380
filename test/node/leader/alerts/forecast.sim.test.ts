import t from 'tap'
import type { AlertsResponse } from '../../../../src/node/api/alerts/response-schemas.ts'
import type {
  KeptLosses,
  WhatIfResponse,
} from '../../../../src/node/api/machines/response-schemas.ts'
import { runWithoutYielding } from '../../../../src/base/concurrency/parts.ts'
import { states } from '../../../../src/core/records/keyspace.ts'
import { predictLoss } from '../../../../src/core/what-if/predict.ts'
import { listRecords } from '../../../../src/node/cluster-state/follow.ts'
import { Forecast } from '../../../../src/node/leader/alerts/forecast.ts'
import type { LeaderTerm } from '../../../../src/node/leader/context.ts'
import { readLossFacts } from '../../../../src/node/what-if/facts.ts'
import { TimeSlices } from '../../../../src/ports/time-slices.ts'
import { runCli } from '../../../../src/tools/cli/main.ts'
import type { SimulatedCluster } from '../../../sim/cluster.ts'
import { eventMessages } from '../../../sim/helpers/cluster-helpers.ts'
import {
  destroyUnit,
  machinesRunning,
  request,
  startUnit,
  unitFile,
} from '../../../sim/helpers/unit-helpers.ts'
import {
  settled,
  startVolumeCluster,
  startWriter,
  storeContextOf,
  until,
  untilCopied,
} from '../../../sim/helpers/volume-helpers.ts'
import { testEnvironment } from '../../../tools/cli/fixture.ts'
import { simulatedEnvironment } from '../../../tools/cli/simulated-environment.ts'

t.setTimeout(600_000)

async function statusOf(cluster: SimulatedCluster): Promise<string> {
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

t.test('a failover that would be refused is an alert while the owner lives', async (t) => {
  const cluster = await startVolumeCluster()
  const status = () => statusOf(cluster)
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
  t.match(await status(), /^what if +survives the loss of any one machine, as of \w+ ago$/m)
})

t.test('status does not say "survives" after a change, or without an image', async (t) => {
  const cluster = await startVolumeCluster()
  const [m1, m2, m3] = cluster.machines
  const image = 'own:1'
  m1!.engine.imageStore.add(image)
  await startUnit(cluster, 'app.service', unitFile('MachineMetadata=disk=ssd', { image }))
  await cluster.runFor(70_000)
  t.match(await statusOf(cluster), /^what if +does not survive the loss of m1,/m)
  const kept = async () => (await request<KeptLosses>(cluster, 'GET', '/v1/what-if/worst')).last
  t.match((await kept())?.losses[0], {
    machine: 'm1',
    services: [{ effect: 'fails', text: /m3 lacks the image own:1/ }],
  })

  m3!.engine.imageStore.add(image)
  const lookups = [m1, m2, m3].map((each) =>
    t.capture(each!.engine, 'imageId', each!.engine.imageId.bind(each!.engine)),
  )
  for (let views = 0; views < 30; views += 1) {
    await kept()
    await cluster.runFor(10_000)
  }
  t.match(await statusOf(cluster), /^what if +survives/m)
  t.same(
    lookups.map((calls) => calls().length),
    [0, 0, 1],
    'in five idle minutes with a viewer, one round asks one machine',
  )

  const [state] = await settled(
    cluster,
    listRecords(storeContextOf(cluster).store, states, 'local'),
  )
  m1!.engine.setHealth(state!.value.containerId, { status: 'unhealthy', output: '' })
  await cluster.runFor(1000)
  t.match(await statusOf(cluster), /^what if +not checked since the last change/m)
  t.notMatch(await statusOf(cluster), 'survives')
})

t.test('a prediction is outdated as soon as the copy is too old for a failover', async (t) => {
  const cluster = await startVolumeCluster()
  const owner = await startWriter(cluster, 'VolumeFailoverAfter=30s')
  await untilCopied(cluster)
  await cluster.runFor(2000)
  const real = storeContextOf(cluster)
  const facts = await settled(cluster, readLossFacts(real as never, new TimeSlices(real.clock)))
  let { nowMs } = facts
  const clock = {
    monotonicMs: () => real.clock.monotonicMs(),
    after: real.clock.after.bind(real.clock),
    wallMs: () => nowMs,
  }
  const context = { ...real, clock: { ...real.clock, ...clock }, askMachine: async () => [true] }
  const forecast = new Forecast(
    context as never,
    { electedMs: -Infinity, signal: new AbortController().signal } as LeaderTerm,
  )
  const input = {
    version: '',
    machines: 3,
    units: 1,
    silentVoters: [],
    report: facts.situations[0]!.report,
  }
  await until(cluster, 'the round has ended', () => forecast.update(input))
  const loss = {
    machines: new Set([owner.id]),
    blobs: new Set(),
    presenceOn: () => 'present' as const,
  } as const
  const pairs = new Set<string>()
  for (; nowMs < facts.nowMs + 40_000; nowMs += 100) {
    const { survives } = runWithoutYielding(predictLoss({ ...facts, nowMs }, loss))
    pairs.add(`${survives} ${forecast.summary(input, false)?.isCurrent}`)
  }
  t.same([...pairs], ['true true', 'false false'])
})

t.test('a ready machine whose member cannot write its log has no vote', async (t) => {
  const cluster = await startVolumeCluster()
  await cluster.runFor(70_000)
  const [sick, ...others] = cluster.machines.toSorted(
    (a, b) => Number(a === cluster.leader?.machine) - Number(b === cluster.leader?.machine),
  )
  sick!.disk.capacityBytes = 0
  sick!.crash()
  sick!.startIfStopped()
  await startUnit(cluster, 'app.service', unitFile(''))
  await cluster.runFor(30_000)
  t.ok(cluster.records.machines.values.every(({ status }) => status === 'ready'))
  const expected = others.map(({ name }) => name).toSorted()
  const { losses } = await request<WhatIfResponse>(cluster, 'GET', '/v1/what-if')
  t.same(
    losses.flatMap(({ name, keepsQuorum }) => (keepsQuorum ? [] : name)),
    expected,
  )
  const kept = await settled(cluster, cluster.leader!.machine.process!.core!.askForecast(false))
  t.same(kept?.critical, expected)
})
