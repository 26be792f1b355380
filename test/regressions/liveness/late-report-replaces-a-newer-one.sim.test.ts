import t from 'tap'
import { machineId } from '../../../src/base/ids.ts'
import type { Run } from '../../../src/base/units/run.ts'
import { states } from '../../../src/core/records/keyspace.ts'
import type { ReportBatch } from '../../../src/node/replica/report-messages.ts'
import {
  putLeavingRecord,
  startCluster,
  timeoutMs,
  write,
} from '../../sim/helpers/cluster-helpers.ts'
import { submitUnit, unitFile } from '../../sim/helpers/unit-helpers.ts'
import { runningState, runs } from '../../support/unit-state.ts'

/**
 * An agent turns to another voter when a call fails. When the first voter was only slow, its late
 * reports replaced the newer reports that the other had forwarded.
 */
t.test('a unit state that arrives after a newer one is not written', async (t) => {
  const cluster = await startCluster(3)
  await cluster.runFor(2000)
  await submitUnit(cluster, 'web.service', unitFile(''))
  const { machine } = cluster.leader!
  const { reportRelay: relay } = machine.process!.core!
  // A fake machine without an agent, so only this test reports its units.
  const reportingMachine = machineId('e'.repeat(32))
  await write(cluster, putLeavingRecord(reportingMachine, 'web.service'))
  const running = runningState('web.service', reportingMachine)
  const batch = (sequence: number, run: Run): ReportBatch => ({
    position: { run: 'r', sequence },
    bootId: 'b',
    reports: [{ kind: 'state', state: { ...running, run } }],
  })
  await cluster.time.runUntilSettled(
    relay.receive(reportingMachine, batch(2, runs.running)),
    timeoutMs,
  )
  await cluster.runFor(200)
  await cluster.time.runUntilSettled(
    relay.receive(reportingMachine, batch(1, runs.starting)),
    timeoutMs,
  )
  await cluster.runFor(200)
  const { items } = await cluster.leader!.store.range(states.range, 'local')
  const stored = items.flatMap((item) => states.read(item)?.value ?? [])
  t.match(
    stored.filter(({ unit }) => unit === running.unit),
    [{ run: runs.running }],
  )
})
