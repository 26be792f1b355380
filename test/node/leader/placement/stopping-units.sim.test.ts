/** A stopping container keeps its ports and memory reserved until it has exited. */
import t from 'tap'
import { leavingUnits } from '../../../../src/core/records/keyspace.ts'
import type { UnitsResponse } from '../../../../src/node/api/response-schemas.ts'
import { keyOf } from '../../../sim/committed-records.ts'
import type { SimulatedMachine } from '../../../sim/machine.ts'
import { startCluster, timeoutMs } from '../../../sim/helpers/cluster-helpers.ts'
import {
  requestFrom,
  destroyUnit,
  nonLeaders,
  machinesRunning,
  waitUntilUnitsRunExactlyOnce,
  setDesiredState,
  startUnit,
  explainPlacement,
} from '../../../sim/helpers/unit-helpers.ts'
import type { SimulatedCluster } from '../../../sim/cluster.ts'

/** Without `--init`, the container ignores SIGTERM and stops only after the whole grace period. */
const slowToStop = ({ id }: SimulatedMachine, flags: string, graceSec: number): string => `[Service]
Restart=always
TimeoutStopSec=${graceSec}
ExecStart=/usr/bin/docker run ${flags} busybox:jangada

[X-Fleet]
MachineID=${id}
`

/** Collects the units that are placed from now on, in order. */
function recordPlacedUnits(cluster: SimulatedCluster): string[] {
  const units: string[] = []
  cluster.records.onRevision(({ events }) => {
    for (const event of events) {
      const [, unit] = /^.jangada.placements.[^/]+.(.+)$/.exec(keyOf(event)) ?? []
      if (unit !== undefined && event.kind === 'put' && event.item.version === 1) units.push(unit)
    }
  })
  return units
}

for (const action of ['unloaded', 'destroyed'] as const) {
  t.test(`${action} units keep their ports and memory until their containers end`, async (t) => {
    const cluster = await startCluster(3)
    const machine = nonLeaders(cluster)[0]!
    const flags = '--publish 80:80 --memory 1536m'
    await startUnit(cluster, 'old.service', slowToStop(machine, flags, 20))
    await waitUntilUnitsRunExactlyOnce(cluster, 'old.service')
    await (action === 'unloaded'
      ? setDesiredState(cluster, 'old.service', 'inactive')
      : destroyUnit(cluster, 'old.service'))
    await startUnit(cluster, 'port.service', slowToStop(machine, '--publish 80:80', 1))
    await startUnit(cluster, 'big.service', slowToStop(machine, '--memory 1g', 1))
    await startUnit(cluster, 'small.service', slowToStop(machine, '--memory 128m', 1))
    await waitUntilUnitsRunExactlyOnce(cluster, 'small.service')
    await cluster.runFor(10_000)
    t.equal(machinesRunning(cluster, 'old.service').length, 1, 'the old unit is stopping')
    t.same(machinesRunning(cluster, 'port.service'), [])
    t.match(
      (await explainPlacement(cluster, 'port.service')).machines.find(({ id }) => id === machine.id)
        ?.reason,
      /old.service, which is being stopped, uses port/,
    )
    t.match(
      (await explainPlacement(cluster, 'big.service')).machines.find(({ id }) => id === machine.id)
        ?.reason,
      /more when units that are being stopped have ended/,
    )
    await waitUntilUnitsRunExactlyOnce(cluster, 'port.service', 'big.service')
    t.same(
      machinesRunning(cluster, 'old.service'),
      [],
      'the waiting units start after the old container has exited',
    )
  })
}

t.test(
  'a unit that is started again while it is stopping is placed ahead of a waiting unit',
  async (t) => {
    const cluster = await startCluster(3)
    const machine = nonLeaders(cluster)[0]!
    await startUnit(cluster, 'old.service', slowToStop(machine, '--publish 80:80', 5))
    await waitUntilUnitsRunExactlyOnce(cluster, 'old.service')
    const units = recordPlacedUnits(cluster)
    await setDesiredState(cluster, 'old.service', 'inactive')
    await startUnit(cluster, 'next.service', slowToStop(machine, '--publish 80:80', 1))
    await cluster.runFor(1000)
    await setDesiredState(cluster, 'old.service', 'launched')
    await cluster.runFor(timeoutMs / 2)
    t.same(units, ['old.service'])
    await waitUntilUnitsRunExactlyOnce(cluster, 'old.service')
  },
)

t.test(
  'a unit that is stopped while its agent is down does not keep its resources forever',
  async (t) => {
    const cluster = await startCluster(3)
    const machine = nonLeaders(cluster)[0]!
    const leavingEvents: string[] = []
    cluster.records.onRevision(({ events }) => {
      for (const event of events) {
        if (keyOf(event).startsWith(leavingUnits.prefix)) leavingEvents.push(event.kind)
      }
    })
    await startUnit(cluster, 'old.service', slowToStop(machine, `--publish 80:80`, 5))
    await waitUntilUnitsRunExactlyOnce(cluster, 'old.service')
    machine.crash()
    await setDesiredState(cluster, 'old.service', 'inactive')
    await cluster.runFor(8000)
    machine.startIfStopped()
    const isFree = (): boolean => leavingEvents.at(-1) === 'delete'
    t.ok(await cluster.runUntil(isFree, timeoutMs), 'its resources are free')
  },
)

for (const action of ['unloaded', 'destroyed'] as const) {
  t.test(
    `a unit that is ${action} while its machine is partitioned is shown as lost, not as dead`,
    async (t) => {
      const cluster = await startCluster(3)
      const machine = nonLeaders(cluster)[0]!
      await startUnit(cluster, 'old.service', slowToStop(machine, '--memory 64m', 1))
      await waitUntilUnitsRunExactlyOnce(cluster, 'old.service')
      const others = cluster.machines.flatMap(({ host }) => (host === machine.host ? [] : [host]))
      cluster.network.partition([machine.host], others)
      await cluster.runFor(5_000)
      const reachableMachine = cluster.machines.find((other) => other !== machine)!
      const path = '/v1/units/old.service'
      await (action === 'unloaded'
        ? requestFrom(cluster, reachableMachine, 'POST', `${path}/state`, { desired: 'inactive' })
        : requestFrom(cluster, reachableMachine, 'DELETE', path))
      await cluster.runFor(5_000)
      const readRows = async (): Promise<unknown[]> => {
        const { value } = await requestFrom(cluster, reachableMachine, 'GET', '/v1/units')
        return (value as UnitsResponse).units.map(({ machineName, sub }) => [machineName, sub])
      }
      t.same(machinesRunning(cluster, 'old.service'), [machine.name], 'it still runs')
      t.same(await readRows(), [[machine.name, 'lost']])
      cluster.network.healAll()
      await cluster.runUntil(() => machinesRunning(cluster, 'old.service').length === 0, timeoutMs)
      await cluster.runFor(3_000)
      t.same(await readRows(), action === 'unloaded' ? [[null, 'dead']] : [])
    },
  )
}
