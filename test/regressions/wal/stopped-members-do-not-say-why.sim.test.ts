import t from 'tap'
import { SimulatedCluster } from '../../sim/cluster.ts'
import { requestFrom } from '../../sim/helpers/unit-helpers.ts'
import { clusterInvariants } from '../../sim/invariants/all.ts'
import type { SimulatedMachine } from '../../sim/machine.ts'

/**
 * When no member could open its log, every command failed with "this machine is not a member", and advised to check
 * the port. Only the node's log named the full disk.
 */
t.test('every machine names the full disks that have stopped all members', async (t) => {
  const shape = { machines: 4, voters: 3, workers: 1 } as const
  const cluster = new SimulatedCluster({ seed: 1, shape, invariants: clusterInvariants })
  t.ok(await cluster.start(), 'the cluster is up')
  await cluster.runFor(5000)
  const voters = cluster.machines.slice(0, 3)
  const ask = (machine: SimulatedMachine) => requestFrom(cluster, machine, 'GET', '/v1/settings')
  const error = { code: 'JGD_UNREACHABLE', message: /JGD_DISK_FULL/, hint: /Free space/ }

  for (const machine of voters) {
    machine.crash()
    machine.disk.capacityBytes = 0
    machine.disk.capacityInodes = 0
    machine.start()
  }
  await cluster.runFor(10_000)
  for (const machine of cluster.machines)
    t.match((await ask(machine)).value, { error }, machine.name)

  for (const down of voters) {
    down.crash()
    await cluster.runFor(1000)
    for (const machine of cluster.machines.filter((each) => each !== down)) {
      t.match((await ask(machine)).value, { error }, `${machine.name} while ${down.name} is down`)
    }
    down.start()
    await cluster.runFor(2000)
  }

  for (const { disk } of voters) {
    disk.capacityBytes = Infinity
    disk.capacityInodes = Infinity
  }
  await cluster.runFor(15_000)
  for (const machine of cluster.machines) {
    t.equal((await ask(machine)).status, 200, `${machine.name} answers again`)
  }
})
