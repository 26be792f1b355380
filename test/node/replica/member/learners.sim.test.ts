import t from 'tap'
import {
  configOf,
  putKey,
  startCluster,
  timeoutMs,
  votersOf,
  write,
} from '../../../sim/helpers/cluster-helpers.ts'
import type { SimulatedMachine } from '../../../sim/machine.ts'

const memberOn = ({ process }: SimulatedMachine) => process!.core!.memberStore!.member

t.test("a learner gets a seventh of a voter's heartbeats, and stays up to date", async (t) => {
  const cluster = await startCluster(4)
  const hasLearner = () =>
    votersOf(cluster).length === 3 && configOf(cluster)?.learners.length === 1
  t.ok(await cluster.runUntil(hasLearner, timeoutMs))
  await cluster.runFor(5000)
  const leader = cluster.leader!.machine
  const voter = memberOn(votersOf(cluster).find((each) => each !== leader)!)
  const learner = memberOn(cluster.machineOfMember(configOf(cluster)!.learners[0]!)!)
  const calls = [voter, learner].map((each) => t.capture(each, 'receive', each.receive.bind(each)))
  await cluster.runFor(6300)
  const [toVoter = 0, toLearner = 0] = calls.map(({ args }) => {
    const messages = args().flatMap(([received]) => received)
    return messages.filter(({ kind }) => kind === 'heartbeat').length
  })
  t.ok(Math.abs(toVoter - 210) <= 5, `${toVoter} heartbeats for a voter`)
  t.ok(Math.abs(toLearner - 30) <= 2, `${toLearner} heartbeats for a learner`)

  await write(cluster, putKey('new', '1'))
  t.ok(await cluster.runUntil(() => learner.store.get('new') !== undefined, timeoutMs))
})
