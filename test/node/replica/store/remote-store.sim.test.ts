import t from 'tap'
import { spreadTargets } from '../../../../src/node/agent/status/heartbeat.ts'
import { SimulatedCluster } from '../../../sim/cluster.ts'
import { votersOf } from '../../../sim/helpers/cluster-helpers.ts'
import { recordWatches } from '../../../sim/helpers/served-watches.ts'
import {
  startUnit,
  unitFile,
  waitUntilUnitsRunExactlyOnce,
} from '../../../sim/helpers/unit-helpers.ts'
import { clusterInvariants } from '../../../sim/invariants/all.ts'

t.test('watches return to the voter that gets the heartbeats, once it is up to date', async (t) => {
  const shape = { machines: 4, voters: 3, workers: 1 } as const
  const cluster = new SimulatedCluster({ seed: 1, shape, invariants: clusterInvariants })
  t.ok(await cluster.start())
  const worker = cluster.machines.at(-1)!
  const voters = votersOf(cluster)
  const targets = voters.map(({ id }) => ({ machine: id }))
  const own = voters.find(({ id }) => id === spreadTargets(targets, worker.id)[0]?.machine)!
  const others = voters.filter((each) => each !== own).map(({ host }) => host)
  const all = recordWatches(voters)
  const begun = () => all.filter(({ watcher }) => watcher === worker.id)
  const members = () => begun().flatMap(({ isOpen, member }) => (isOpen ? member : []))
  worker.crash()
  worker.start()
  await cluster.runFor(3000)
  const usual = members()
  t.same(new Set(usual), new Set([own.id]))

  cluster.network.partition([own.host], others)
  await cluster.runFor(45_000)
  t.notOk(members().includes(own.id))
  t.equal(begun().length, 2 * usual.length, 'no watch tries a voter that is cut off')

  cluster.network.healAll()
  await cluster.runFor(60_000)
  t.same(members(), usual)
  t.equal(begun().length, 3 * usual.length, 'each watch returns once')
  await startUnit(cluster, 'web.service', unitFile(`MachineID=${worker.id}`))
  await waitUntilUnitsRunExactlyOnce(cluster, 'web.service')
})
