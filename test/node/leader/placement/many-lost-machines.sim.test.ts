/**
 * Many machines are lost at the same time. Their units start elsewhere at a limited rate, the highest
 * priorities first.
 */
import t from 'tap'
import { clusterSettings, units } from '../../../../src/core/records/keyspace.ts'
import type { SimulatedMachine } from '../../../sim/machine.ts'
import {
  startCluster,
  timeoutMs,
  eventMessages,
  votersOf,
  write,
} from '../../../sim/helpers/cluster-helpers.ts'
import type { SimulatedCluster } from '../../../sim/cluster.ts'

/** The rate limit for replacements. It is so low that some replacements start more than a minute after the losses. */
const perSecond = 0.1

async function launch(cluster: SimulatedCluster, name: string, rules: string): Promise<void> {
  const file = `[Service]
Restart=always
ExecStart=/usr/bin/docker run --init --pull never busybox:jangada

[X-Fleet]
${rules}`
  const record = { v: 1, name, file, hash: name, desired: 'launched', submittedMs: 0 } as const
  await write(cluster, units.put(record, name))
}

const machineOf = (cluster: SimulatedCluster, unit: string): string | undefined =>
  cluster.records.placements.values.find((each) => each.unit === unit)?.machine

/** Returns two non-voters and one follower. */
function machinesToLose(cluster: SimulatedCluster): SimulatedMachine[] {
  const voters = votersOf(cluster)
  const others = cluster.machines.filter((machine) => !voters.includes(machine))
  const follower = voters.find((machine) => machine !== cluster.leader?.machine)!
  return [...others, follower].slice(0, 3)
}

t.test(
  'replacements for the units of three lost machines start at the configured rate',
  async (t) => {
    const cluster = await startCluster(5)
    const settings = cluster.records.get(clusterSettings.key('cluster'))!
    const { value } = clusterSettings.read(settings)!
    const limited = { ...value, replacementsPerSecond: perSecond }
    await write(cluster, clusterSettings.put(limited, 'cluster'))
    const lostMachines = machinesToLose(cluster)
    const names = Array.from({ length: 20 }, (_, at) => `p${50 + ((at * 7) % 20)}.service`)
    for (const name of names) await launch(cluster, name, `Priority=${name.slice(1, 3)}\n`)
    t.ok(await cluster.runUntil(() => names.every((name) => machineOf(cluster, name)), timeoutMs))
    const ids = new Set<string>(lostMachines.map(({ id }) => id))
    const lostUnits = names.filter((name) => ids.has(machineOf(cluster, name) ?? ''))
    t.ok(lostUnits.length >= 9, `${lostUnits.length} units are on these machines`)

    const moves: { readonly name: string; readonly atMs: number }[] = []
    const originalMachines = new Map(lostUnits.map((name) => [name, machineOf(cluster, name)]))
    for (const machine of lostMachines) machine.crash()
    const allHaveMoved = (): boolean => {
      for (const name of lostUnits) {
        const isNew = cluster.records.placements.values.some(
          ({ unit, machine }) => unit === name && machine !== originalMachines.get(name),
        )
        if (isNew && !moves.some((move) => move.name === name)) {
          moves.push({ name, atMs: cluster.time.nowMs })
        }
      }
      return moves.length === lostUnits.length
    }
    t.ok(await cluster.runUntil(allHaveMoved, 180_000), 'all start elsewhere')
    // The machines are declared lost one after another, and the rate is limited only once several are lost.
    // The first units may move before that.
    const firstMs = moves[0]!.atMs
    const delayed = moves.filter(({ atMs }) => atMs - firstMs > 1000)
    t.ok(delayed.length >= 3, `${delayed.length} of ${lostUnits.length} had to wait`)
    for (const [at, { name, atMs }] of delayed.entries()) {
      const previous = delayed[at - 1]
      if (previous === undefined) continue
      t.ok(
        atMs - previous.atMs >= 1000 / perSecond - 100,
        `${name} ${atMs - previous.atMs} ms later`,
      )
      t.ok(previous.name > name, `${previous.name} has a higher priority than ${name}`)
    }
    t.match(await eventMessages(cluster, 'replacements.rate-limited'), [
      /3 of 5 machines .* 0\.1 units start elsewhere each second/,
    ])
  },
)
