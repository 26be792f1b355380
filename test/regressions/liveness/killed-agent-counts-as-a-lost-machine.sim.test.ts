import t from 'tap'
import { type MachineId, machineId } from '../../../src/base/ids.ts'
import { startCluster } from '../../sim/helpers/cluster-helpers.ts'
import type { SimulatedMachine } from '../../sim/machine.ts'
import type { SimulatedCluster } from '../../sim/cluster.ts'

const statusOf = ({ records }: SimulatedCluster, machine: SimulatedMachine): string | undefined =>
  records.machines.values.find(({ id }) => id === machine.id)?.status

/** Collects every status that the machine's record has during the next `ms`. */
async function statusesFor(
  cluster: SimulatedCluster,
  machine: SimulatedMachine,
  ms: number,
): Promise<string[]> {
  const statuses = new Set<string>()
  const untilMs = cluster.time.nowMs + ms
  while (cluster.time.nowMs < untilMs) {
    await cluster.runFor(100)
    statuses.add(statusOf(cluster, machine) ?? 'none')
  }
  return [...statuses]
}

const follower = (cluster: SimulatedCluster): SimulatedMachine =>
  cluster.machines.find((machine) => machine !== cluster.leader?.machine)!

/**
 * A killed agent cannot announce that it is stopping. On a busy machine, its restart takes longer than the
 * one-second timeout after which a silent machine is declared lost, so healthy units were moved. Now the
 * voters notice that the machine's kernel closes the connections of the killed process. A machine
 * without power closes no connections.
 */
for (const role of ['a follower', 'the leader'] as const) {
  t.test(
    `the machine of ${role} is not declared lost while its killed agent is restarting`,
    async (t) => {
      const cluster = await startCluster(3)
      await cluster.runFor(2000)
      const machine = role === 'a follower' ? follower(cluster) : cluster.leader!.machine
      machine.crash()
      t.same(await statusesFor(cluster, machine, 6000), ['ready'])
      machine.startIfStopped()
      t.same(
        await statusesFor(cluster, machine, 15_000),
        ['ready'],
        'it stays ready after the restart',
      )
    },
  )
}

t.test(
  'a machine whose killed agent does not restart is declared lost after ten seconds',
  async (t) => {
    const cluster = await startCluster(3)
    await cluster.runFor(2000)
    const machine = follower(cluster)
    machine.crash()
    t.same(await statusesFor(cluster, machine, 9500), ['ready'])
    t.ok(await cluster.runUntil(() => statusOf(cluster, machine) === 'lost', 4000))
  },
)

/** Events that precede the power failure. None of them may delay declaring the machine lost. */
const preparations = {
  'a machine without power is declared lost within three seconds': async () => undefined,
  'a machine without power is declared lost within three seconds, even if its agent was killed earlier':
    async (cluster, machine) => {
      machine.crash()
      await cluster.runFor(1000)
      machine.startIfStopped()
      await cluster.runFor(2000)
    },
  'a machine without power is declared lost within three seconds, even if its agent has reconnected':
    async (cluster, machine) => {
      for (const other of cluster.machines) machine.process?.breakStreamsWith(other.host)
      await cluster.runFor(2000)
    },
} satisfies Record<
  string,
  (cluster: SimulatedCluster, machine: SimulatedMachine) => Promise<unknown>
>

for (const [what, prepare] of Object.entries(preparations)) {
  t.test(what, async (t) => {
    const cluster = await startCluster(3)
    await cluster.runFor(2000)
    const machine = follower(cluster)
    await prepare(cluster, machine)
    machine.losePower()
    t.ok(await cluster.runUntil(() => statusOf(cluster, machine) === 'lost', 3000))
  })
}

t.test(
  'an announced downtime overrides the ten-second grace period for a killed agent',
  async (t) => {
    const cluster = await startCluster(3)
    await cluster.runFor(2000)
    const { relay } = cluster.leader!.machine.process!.core!
    const message = { bootId: 'b', memberId: 0 }
    const silentMs = (unknownId: MachineId): number =>
      Math.round(
        relay.table.silentUntilMs(unknownId) - cluster.leader!.machine.process!.clock.monotonicMs(),
      )
    const silenceAfter = (
      digit: string,
      lastHeartbeat: { silentForMs: number; agentStops?: true },
    ): number => {
      const unknownId = machineId(digit.repeat(32))
      // The machine does not exist, so the response does not matter.
      const peer = {
        machineId: unknownId,
        keyHash: '',
        clusterId: '',
        roleCeiling: 'worker',
        remoteAddress: '10.0.0.99',
      } as const
      const heartbeat = { ...message, ...lastHeartbeat, position: { run: 'r', sequence: 1 } }
      relay.receive(unknownId, heartbeat, peer).catch(() => undefined)
      relay.onConnectionEnd({ ...peer })
      t.not(
        silentMs(unknownId),
        10_000,
        'closing a different connection from this machine has no effect',
      )
      relay.onConnectionEnd(peer)
      return silentMs(unknownId)
    }
    t.equal(silenceAfter('a', { silentForMs: 0 }), 10_000, 'the agent was killed')
    t.equal(
      silenceAfter('b', { silentForMs: 15_000, agentStops: true }),
      15_000,
      'the agent was stopped',
    )
    t.ok(
      silenceAfter('d', { silentForMs: 0, agentStops: true }) <= 0,
      'the agent was stopped because its machine is shutting down',
    )
  },
)
