/**
 * Expensive requests in a large cluster must not delay Raft elections, so the node processes them in time slices.
 */
import t from 'tap'
import { units } from '../../../src/core/records/keyspace.ts'
import type { UnitRecord } from '../../../src/core/records/schemas/unit.ts'
import { ids, machine, makeNode, placement, unitFile } from './fixture.ts'
import { rollOut } from './rollouts.ts'
import { slowClock } from './slow-clock.ts'
import { readClusterWithFiles } from '../../../src/node/cluster-state/cluster-records.ts'

const count = 1500

t.test('why, plan and rebalance requests yield to the event loop repeatedly', async (t) => {
  const clock = slowClock(1)
  const node = await makeNode({ clock })
  node.store.put(machine(ids.n1, 'n1'), machine(ids.n2, 'n2'))
  const record = (name: string, more = ''): UnitRecord => ({
    v: 1,
    name,
    file: unitFile('busybox true', more),
    hash: 'h',
    desired: 'launched',
    submittedMs: 0,
  })
  const impossible = record('u-0.service', '[X-Fleet]\nMachineMetadata=disk=none')
  node.store.put(units.put(impossible, impossible.name))
  for (let at = 1; at < count; at += 1) {
    const name = `u-${at}.service`
    node.store.put(units.put(record(name), name), placement(name, ids.n1))
  }
  const countLoopReleases = async (ask: () => Promise<unknown>): Promise<number> => {
    const before = clock.loopReleases
    await ask()
    return clock.loopReleases - before
  }
  await node.ask('GET', '/v1/units')
  const listing = await countLoopReleases(() => readClusterWithFiles(node.context))
  const many = Array.from({ length: 300 }, (_, at) => ({
    name: `new-${at}.service`,
    file: unitFile('busybox true'),
  }))
  const plan = await countLoopReleases(() =>
    node.ask('POST', '/v1/plan', { units: many.slice(0, 1) }),
  )
  const plans = await countLoopReleases(() => node.ask('POST', '/v1/plan', { units: many }))
  t.ok(
    plans > plan + 50,
    `a plan of many files releases the loop ${plans} times, a plan of one ${plan} times`,
  )
  for (const [command, ask] of [
    ['why', () => node.ask('GET', '/v1/units/u-0.service/why')],
    ['rebalance', () => node.ask('GET', '/v1/rebalance?max=1')],
    ['what-if', () => node.ask('GET', '/v1/what-if?machine=n2')],
    ['plan', () => node.ask('POST', '/v1/plan', { units: [{ name: 'u-0.service' }] })],
  ] as const) {
    let response: Awaited<ReturnType<typeof ask>> | undefined
    const releases = await countLoopReleases(async () => {
      response = await ask()
    })
    t.equal(response?.status, 200, `${command}: ${response?.text.slice(0, 200)}`)
    t.ok(
      releases >= listing + 10,
      `${command} releases the loop ${releases} times, reading the records alone ${listing} times`,
    )
  }
})

t.test('a deployment that only changes an image does not read the whole cluster', async (t) => {
  const clock = slowClock(1)
  const node = await makeNode({ clock })
  const loopReleasesOf = async (image: string, basedOn: number): Promise<number> => {
    const before = clock.loopReleases
    const file = unitFile(image, '[X-Fleet]\nUpdateOrder=start-first')
    const services = [{ name: 'web', file, replicas: 1, ports: [] }]
    const response = await node.ask('PUT', '/v1/projects/shop', { services, start: [], basedOn })
    t.equal(response.status, 200)
    const releases = clock.loopReleases - before
    await rollOut(node)
    return releases
  }
  await loopReleasesOf('busybox:1', 0)
  const inEmptyCluster = await loopReleasesOf('busybox:2', 1)
  for (let at = 0; at < count; at += 1) node.store.put(placement(`u-${at}.service`, ids.n1))
  t.equal(await loopReleasesOf('busybox:3', 2), inEmptyCluster)
})
