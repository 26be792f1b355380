/**
 * In a quiet cluster, a restart of a node changes no condition, alert or count, not even for a moment. Neither does a
 * change of the leader.
 */
import * as keyspace from '../../../src/core/records/keyspace.ts'
import type { RecordKind } from '../../../src/core/records/record.ts'
import type { SimulatedCluster } from '../cluster.ts'
import { assertHolds } from './invariant.ts'

/** A new leader has evaluated the alerts by then. No alert whose timer has only just begun fires or ends so soon. */
const watchMs = 7000

/** The values are JSON. */
type Facts = ReadonlyMap<string, string>

function readFacts({ records }: SimulatedCluster): Facts {
  const facts = new Map<string, string>()
  const add = <T, Parts extends readonly string[]>(
    kind: RecordKind<T, Parts>,
    factOf: (record: T) => unknown,
  ): void => {
    for (const [key, item] of records.items)
      if (key.startsWith(kind.prefix))
        facts.set(key, JSON.stringify(factOf(kind.read(item)!.value)))
  }
  add(keyspace.machines, ({ conditions = [] }) =>
    conditions.map(({ type, sinceMs }) => ({ type, sinceMs })),
  )
  add(keyspace.alerts, ({ sinceMs }) => ({ sinceMs }))
  add(keyspace.states, ({ restarts, restartedMs, backoff, outOfMemory }) => ({
    restarts,
    restartedMs,
    backoff,
    outOfMemory,
  }))
  add(keyspace.crashes, ({ failures, startLimitHit }) => ({ failures, startLimitHit }))
  add(keyspace.serviceStatuses, ({ counts }) => counts)
  add(keyspace.jobStatuses, ({ done, failed, running, waiting, retries, interruptions }) => ({
    done,
    failed,
    running,
    waiting,
    retries,
    interruptions,
  }))
  return facts
}

/** Describes each change that follows `action`. Each line begins with the key of its record. */
export async function changesBy(
  cluster: SimulatedCluster,
  action: () => void,
  forMs = watchMs,
): Promise<string[]> {
  const before = readFacts(cluster)
  const changes = new Set<string>()
  let isWatching = true
  cluster.records.onRevision(() => {
    if (!isWatching) return
    const after = readFacts(cluster)
    for (const key of new Set([...before.keys(), ...after.keys()]))
      if (before.get(key) !== after.get(key))
        changes.add(`${key}: ${before.get(key)} became ${after.get(key)}`)
  })
  action()
  await cluster.runFor(forMs)
  isWatching = false
  return [...changes]
}

/** The prefixes of the records that the passing of time may change, because of earlier faults. */
function unsettledPrefixes({ records }: SimulatedCluster): string[] {
  const { alerts, alertTimers, placements, states } = keyspace
  const timers = [...records.items.keys()].filter((key) => key.startsWith(alertTimers.prefix))
  const unplaced = [...records.items.keys()].filter(
    (key) =>
      key.startsWith(states.prefix) &&
      !records.items.has(key.replace(states.prefix, placements.prefix)),
  )
  // `conditions-kept.ts` judges the ends of conditions.
  const unsettled = records.machines.values.filter(({ conditions = [] }) => conditions.length > 0)
  return [
    ...unplaced,
    ...timers.map((key) => key.replace(alertTimers.prefix, alerts.prefix)),
    ...unsettled.map(({ id }) => keyspace.machines.key(id)),
  ]
}

/** Changes with each real cause for other counts. A slow election is one: the fencer then stops its units. */
const causesOf = ({ machines, records }: SimulatedCluster): string =>
  JSON.stringify([
    machines.map(({ engine }) => [engine.starts, engine.running.length]),
    records.machines.values.map(({ statusSinceMs }) => statusSinceMs),
    [...records.placements.items.values()].map(({ modRevision }) => modRevision),
  ])

/** Restarts one node of a cluster that has recovered from its faults: half of the time, the leader. */
export async function checkRestart(cluster: SimulatedCluster): Promise<void> {
  const { random, machines, timeline } = cluster
  const causes = causesOf(cluster)
  const lateChanges = await changesBy(cluster, () => undefined, 1000)
  const machine = random.chance(0.5) ? cluster.leader?.machine : random.pick(machines)
  if (machine === undefined || lateChanges.length > 0) return
  const unsettled = unsettledPrefixes(cluster)
  const all = await changesBy(cluster, () => {
    timeline.addLine(machine.name, 'restarts in a quiet cluster')
    machine.crash()
    machine.start()
  })
  if (causesOf(cluster) !== causes) return timeline.addLine('cluster', 'has not stayed quiet')
  // Small errors of the clocks outlast the faults, and the leader needs a while to record them.
  const changes = all
    .filter((each) => !each.includes('ClockInSync'))
    .filter((each) => !unsettled.some((prefix) => each.startsWith(prefix)))
  assertHolds(changes.length === 0, 'a restart changes nothing', changes.join('; '))
}
