import t from 'tap'
import { machineId } from '../../../src/base/ids.ts'
import { states } from '../../../src/core/records/keyspace.ts'
import {
  putLeavingRecord,
  startCluster,
  timeoutMs,
  write,
} from '../../sim/helpers/cluster-helpers.ts'
import {
  nonLeaders,
  startUnit,
  submitUnit,
  unitFile,
  waitUntilUnitsRunExactlyOnce,
} from '../../sim/helpers/unit-helpers.ts'
import { runningState } from '../../support/unit-state.ts'

/**
 * A state change was reported late: the agent, the relaying voter and the leader each waited to batch it with further
 * changes. The waits added up to 120 ms.
 */
t.test('a single change of state does not wait for other changes', async (t) => {
  const cluster = await startCluster(3)
  const [machine] = nonLeaders(cluster)
  await startUnit(cluster, 'web.service', unitFile(`MachineID=${machine!.id}`))
  await waitUntilUnitsRunExactlyOnce(cluster, 'web.service')
  await cluster.runFor(2000)
  const stateOf = () => {
    const item = cluster.leader!.store.member.store.get(states.key(machine!.id, 'web.service'))
    return item && states.read(item)?.value
  }
  t.equal(stateOf()?.run.state, 'running')
  machine!.engine.killContainer(machine!.engine.running[0]!.id)
  t.ok(await cluster.runUntil(() => stateOf()?.run.state !== 'running', 45))
})

t.test('frequent state changes are batched into few log entries', async (t) => {
  const cluster = await startCluster(3)
  await submitUnit(cluster, 'web.service', unitFile(''))
  const { machine, store } = cluster.leader!
  // This machine has no agent, so only the test reports its units.
  const reporter = machineId('e'.repeat(32))
  await write(cluster, putLeavingRecord(reporter, 'web.service'))
  for (let sequence = 1; sequence <= 200; sequence += 1) {
    const state = { ...runningState('web.service', reporter), restarts: sequence }
    void machine.process!.core!.leaderControllers!.handleReports!(reporter, {
      position: { run: 'r', sequence },
      bootId: 'b',
      reports: [{ kind: 'state', state }],
    })
    await cluster.runFor(5)
  }
  await cluster.runFor(200)
  const reading = store.range({ key: states.key(reporter, 'web.service') }, 'local')
  const [item] = (await cluster.time.runUntilSettled(reading, timeoutMs)).items
  t.equal(states.read(item!)?.value.restarts, 200, 'the last state is stored')
  t.ok(item!.version <= 22, `one second of changes took ${item!.version} writes`)
})
