/** Tests the causes and authors of events in a simulated cluster, and a client that follows the event stream. */
import t from 'tap'
import { authorText } from '../../../src/base/author.ts'
import { revision } from '../../../src/base/ids.ts'
import type { EventsResponse } from '../../../src/node/api/response-schemas.ts'
import { followEvents } from '../../../src/node/cluster-state/events.ts'
import { startCluster, timeoutMs } from '../../sim/helpers/cluster-helpers.ts'
import type { SimulatedCluster } from '../../sim/cluster.ts'
import {
  machinesRunning,
  nonLeaders,
  request,
  requestFrom,
  setDesiredState,
  startUnit,
  unitFile,
  waitUntilUnitsRunExactlyOnce,
} from '../../sim/helpers/unit-helpers.ts'

async function listEvents(cluster: SimulatedCluster, query: string): Promise<string[]> {
  const { events } = await request<EventsResponse>(cluster, 'GET', `/v1/events?${query}`)
  return events.map(({ author, message }) => `${author && authorText(author)}: ${message}`)
}

t.test('the events of a unit say what happened to it, why, and who did it', async (t) => {
  const cluster = await startCluster(3)
  const leader = `leader ${cluster.leader!.machine.name}`
  await startUnit(cluster, 'web.service', unitFile(''))
  await waitUntilUnitsRunExactlyOnce(cluster, 'web.service')
  const first = cluster.machineNamed(machinesRunning(cluster, 'web.service')[0]!)!
  await request(cluster, 'POST', `/v1/machines/${first.id}/drain`, {})
  await cluster.runFor(10_000)
  const [second] = machinesRunning(cluster, 'web.service')
  await setDesiredState(cluster, 'web.service', 'loaded')
  const move = `${leader}: web.service moves from ${first.name}, which is being drained, to ${second}`
  t.same(await listEvents(cluster, 'unit=web*'), [
    'root on m1: web.service was submitted and started',
    `${leader}: web.service was placed on ${first.name}`,
    move,
    `${leader}: web.service leaves ${first.name}: its machine is being drained`,
    'root on m1: web.service was stopped',
  ])
  t.ok(
    (await listEvents(cluster, `machine=${first.name}`)).includes(move),
    'a move concerns both machines',
  )

  const [next, asked] = nonLeaders(cluster)
  await requestFrom(cluster, asked!, 'POST', '/v1/leader/transfer', { machine: next!.name })
  await requestFrom(cluster, asked!, 'POST', '/v1/ca/rotation', {})
  await cluster.runFor(1000)
  const latest = (await listEvents(cluster, 'limit=5')).join('\n')
  t.match(latest, `root on ${asked!.name}: leadership was transferred to ${next!.name}`)
  t.match(latest, `root on ${asked!.name}: the CA of the cluster was rotated`)
})

t.test('a reader that follows the events misses none when the leader is lost', async (t) => {
  const cluster = await startCluster(5)
  const stop = new AbortController()
  const readers = nonLeaders(cluster).map(({ process }) => {
    const messages: string[] = []
    const node = { store: process!.core!.store, clock: process!.clock }
    void (async () => {
      for await (const { events } of followEvents(node, revision(0), stop.signal))
        messages.push(...events.map(({ message }) => message))
    })()
    return messages
  })
  await startUnit(cluster, 'before.service', unitFile(''))
  cluster.leader!.machine.losePower()
  await cluster.runFor(5000)
  await startUnit(cluster, 'after.service', unitFile(''))
  await cluster.runFor(timeoutMs)
  const { events } = await request<EventsResponse>(cluster, 'GET', '/v1/events?limit=1000')
  const all = events.map(({ message }) => message)
  t.match(all.join('\n'), /before.service was submitted[^]*is lost[^]*after.service was placed/)
  for (const messages of readers) t.same(messages, all)
  stop.abort()
})
