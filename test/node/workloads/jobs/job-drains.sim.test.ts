/** A drain lets running job instances finish on their machine, because moving them would discard their work. */
import t from 'tap'
import { drainWaitsForJobsMs } from '../../../../src/base/units/jobs.ts'
import { machines } from '../../../../src/core/records/keyspace.ts'
import type { MachinesResponse } from '../../../../src/node/api/response-schemas.ts'
import { startCluster, timeoutMs, write } from '../../../sim/helpers/cluster-helpers.ts'
import {
  interruptionsOf,
  jobFile,
  range,
  startCount,
  startJob,
  waitForJob,
} from '../../../sim/helpers/job-helpers.ts'
import {
  explainPlacement,
  nonLeaders,
  request,
  requestFrom,
  unitsOn,
} from '../../../sim/helpers/unit-helpers.ts'

/** Starts a job with one running instance on each of four machines. */
async function startClusterWithJob(seconds: number) {
  const cluster = await startCluster(4)
  await startJob(cluster, 'load', { file: jobFile(`sleep ${seconds}`), table: range(4) })
  await cluster.runUntil(
    () => cluster.machines.every((each) => unitsOn(each).length === 1),
    timeoutMs,
  )
  const detailsOf = async ({ id }: { readonly id: string }) =>
    (await request<MachinesResponse>(cluster, 'GET', '/v1/machines')).machines.find(
      (each) => each.id === id,
    )!
  return { cluster, detailsOf }
}

t.test('an instance finishes on a draining machine, and runs only once', async (t) => {
  const { cluster, detailsOf } = await startClusterWithJob(4)
  const machine = nonLeaders(cluster)[0]!
  const [unit] = unitsOn(machine)
  t.has(await requestFrom(cluster, machine, 'POST', `/v1/units/${unit}/move`), { status: 409 })
  await request(cluster, 'POST', `/v1/machines/${machine.id}/drain`, { leaves: true })
  await cluster.runFor(1000)
  const { drain, ...details } = await detailsOf(machine)
  t.has(details, { unitsToMove: 1, jobInstances: 1 })
  t.equal(drain!.jobsDeadlineMs! - drain!.sinceMs, drainWaitsForJobsMs, '"leave" has a time limit')
  const why = await explainPlacement(cluster, unit!)
  t.match(
    why.machines.find(({ id }) => id === machine.id)?.reason,
    /stays here until it has finished/,
  )
  t.has(await waitForJob(cluster, 'load'), { state: 'succeeded', interruptions: 0 })
  t.equal(startCount(cluster), 4)
  await cluster.runFor(1000)
  t.has(await detailsOf(machine), { unitsToMove: 0, jobInstances: 0 })
})

t.test('an endless instance moves at a deadline, or when its machine is lost', async (t) => {
  const { cluster } = await startClusterWithJob(1000)
  const cases = [
    [{ deadlineMs: 2000 }, 'drained'],
    [{ jobsDeadlineMs: 2000 }, 'drained'],
    [{}, 'lost'],
  ] as const
  const victims = nonLeaders(cluster)
  const records = cases.map(([deadline], at) => {
    const record = cluster.records.machines.values.find(({ id }) => id === victims[at]!.id)!
    return machines.put({ ...record, drain: { sinceMs: 0, ...deadline } }, record.id)
  })
  await write(cluster, ...records)
  await cluster.runFor(1500)
  t.equal(startCount(cluster), 4, 'no instance moves before the deadline')
  victims[2]!.losePower()
  await waitForJob(cluster, 'load', ({ interruptions }) => interruptions === 3, 5000)
  const causes = new Map(
    (await interruptionsOf(cluster, 'load')).map((each) => [each.machine, each.cause]),
  )
  t.same(
    victims.map(({ id }) => causes.get(id)),
    cases.map(([, cause]) => cause),
  )
})
