/** A floating address in a simulated cluster of three voters and two other machines. */
import t from 'tap'
import { floatingAddresses } from '../../../src/core/records/keyspace.ts'
import { stopUnits } from '../../../src/node/agent/shut-down.ts'
import type { EventsResponse } from '../../../src/node/api/response-schemas.ts'
import { SimulatedCluster } from '../../sim/cluster.ts'
import { hasAllVoters, timeoutMs, votersOf } from '../../sim/helpers/cluster-helpers.ts'
import {
  request,
  requestFrom,
  startUnit,
  unitFile,
  unitsOn,
} from '../../sim/helpers/unit-helpers.ts'
import { clusterInvariants } from '../../sim/invariants/all.ts'
import type { SimulatedMachine } from '../../sim/machine.ts'

const address = '10.0.0.50'
const shape = { machines: 5, voters: 3, workers: 1 } as const
const cluster = new SimulatedCluster({ seed: 1, shape, invariants: clusterInvariants })
if (!(await cluster.start())) throw new Error('the cluster did not start')

const holders = (): readonly SimulatedMachine[] =>
  cluster.machines.filter(({ floating }) => floating.addresses.has(address))
const holderNames = (): string =>
  holders()
    .map(({ name }) => name)
    .join()
const others = (...machines: readonly SimulatedMachine[]) =>
  cluster.machines.filter((each) => !machines.includes(each))
const hostsOf = (machines: readonly SimulatedMachine[]) => machines.map(({ host }) => host)
const isolate = (...machines: readonly SimulatedMachine[]): void =>
  cluster.network.partition(hostsOf(machines), hostsOf(others(...machines)))

/** True if only one machine answers, and all other machines that run send their packets there. */
const isAgreed = (): boolean =>
  holders().length === 1 &&
  others(...holders()).every(
    ({ hasPower, floating }) => !hasPower || floating.heard.get(address) === holders()[0]?.floating,
  )

/** Ends all faults, and returns the holder. */
async function settle(): Promise<SimulatedMachine> {
  cluster.network.healAll()
  for (const each of cluster.machines) if (!each.hasPower) each.restorePower()
  for (const each of cluster.machines) each.startIfStopped()
  await cluster.runFor(3000)
  if (!(await cluster.runUntil(() => isAgreed() && hasAllVoters(cluster, 3), timeoutMs)))
    throw new Error(`the holders are "${holderNames()}"`)
  return holders()[0]!
}

const movesFrom = (holder: SimulatedMachine, limitMs = timeoutMs): Promise<boolean> =>
  cluster.runUntil(() => isAgreed() && holders()[0] !== holder, limitMs)
const staysOn = async ({ name }: SimulatedMachine, forMs: number): Promise<boolean> =>
  !(await cluster.runUntil(() => holderNames() !== name, forMs))

async function eventMessages(): Promise<string> {
  const { events } = await request<EventsResponse>(cluster, 'GET', '/v1/events')
  return events.map(({ message }) => message).join('\n')
}

await t.test('a change of the links is reported while no address exists', async (t) => {
  const { id, floating } = cluster.machines[4]!
  const count = () =>
    cluster.records.machines.values.find((each) => each.id === id)?.floatingSubnets?.length
  await cluster.runFor(5000)
  floating.setSubnets(['10.0.0.0/24', '10.9.0.0/24'])
  t.ok(await cluster.runUntil(() => count() === 2, 3000))
  floating.setSubnets(undefined)
  t.ok(await cluster.runUntil(() => count() === 1, 3000))
})

await t.test('an address that another host uses is refused', async (t) => {
  const { floating } = cluster.machines[4]!
  cluster.machines[4]!.pause()
  floating.addresses.add(address)
  const { status, value } = await requestFrom(
    cluster,
    cluster.machines[0]!,
    'PUT',
    `/v1/addresses/${address}`,
  )
  t.equal(status, 409)
  t.match(JSON.stringify(value), `uses ${address}`)
  t.equal(cluster.records.get(floatingAddresses.key(address)), undefined)
  floating.addresses.clear()
  cluster.machines[4]!.resume()
})

await t.test('a member takes a new address, and has it in its certificate', async (t) => {
  await request(cluster, 'PUT', `/v1/addresses/${address}`)
  const holder = await settle()
  t.ok(holder.process?.core?.memberId)
  t.same(holder.process?.agent?.floatingAddresses.certified, [address])
})

await t.test('the address moves when its holder loses power, and never moves back', async (t) => {
  const holder = await settle()
  await request(cluster, 'POST', '/v1/leader/transfer', { machine: holder.id })
  t.equal(cluster.leader?.machine.name, holder.name, 'the leader is lost with it')
  holder.losePower()
  t.ok(await movesFrom(holder, 2000))
  const next = holders()[0]!
  holder.restorePower()
  t.ok(await staysOn(next, 5000))
  t.match(await eventMessages(), `${address} moves to ${next.name}, because ${holder.name} is lost`)
})

await t.test('the address stays while its node restarts', async (t) => {
  const holder = await settle()
  void holder.stop()
  t.ok(await staysOn(holder, 5000))
  holder.start()
  t.ok(await staysOn(holder, 20_000))
})

await t.test(
  'the address stays without a quorum, also through a restart of its node',
  async (t) => {
    const holder = await settle()
    const voters = votersOf(cluster).filter((each) => each !== holder)
    for (const each of voters) each.losePower()
    t.ok(await staysOn(holder, 5000))
    holder.crash()
    holder.start()
    t.ok(await staysOn(holder, 10_000))
    holder.floating.addresses.clear()
    holder.overlay.announce?.('other')
    t.ok(
      await cluster.runUntil(isAgreed, 10_000),
      'and it is restored if another program removes it',
    )
  },
)

await t.test('after a partition has healed, one holder remains', async (t) => {
  const holder = await settle()
  isolate(holder)
  t.ok(await cluster.runUntil(() => holders().length === 2, timeoutMs), 'each side has a holder')
  await cluster.runFor(10_000)
  cluster.network.healAll()
  t.ok(await movesFrom(holder, 2000))
})

await t.test(
  'a holder that reaches no voter yields to the next one, and stands in for it',
  async (t) => {
    const holder = await settle()
    isolate(holder)
    await cluster.runUntil(() => holders().length === 2, timeoutMs)
    const next = holders().find((each) => each !== holder)!
    // No machine can learn from the store which of the two is right.
    for (const each of others(holder, next)) each.losePower()
    holder.crash()
    await cluster.runFor(3000)
    holder.start()
    await cluster.runFor(3000)
    for (const each of [holder, next])
      each.process!.core!.connections.close().catch(() => undefined)
    cluster.network.healAll()
    t.ok(await cluster.runUntil(() => holders().length === 1, 2000))
    const winner = holders()[0]!
    t.ok(await staysOn(winner, 5000))
    winner.losePower()
    t.ok(await movesFrom(winner, 3000))
    for (const each of [holder, next]) each.crash()
  },
)

await t.test('a drained machine hands its address over', async (t) => {
  const holder = await settle()
  await request(cluster, 'POST', `/v1/machines/${holder.id}/drain`, {})
  t.ok(await movesFrom(holder, 500))
  await request(cluster, 'POST', `/v1/machines/${holder.id}/undrain`)
})

await t.test('a machine that shuts down stops its units, and then hands over', async (t) => {
  const holder = await settle()
  await startUnit(cluster, 'web.service', unitFile(`MachineID=${holder.id}`))
  await cluster.runUntil(() => unitsOn(holder).length > 0, timeoutMs)
  // An engine that is slow to stop it.
  holder.engine.hang('changes')
  const { clock, agent } = holder.process!
  let hasStopped = false
  void stopUnits({ clock, signal: new AbortController().signal }, agent!).then(
    () => (hasStopped = true),
  )
  t.ok(await staysOn(holder, 5000), 'no other machine could lead connections to that container')
  holder.engine.resume()
  await cluster.runUntil(() => hasStopped, timeoutMs)
  t.ok(isAgreed())
  t.not(holderNames(), holder.name)
  holder.losePower()
})

await t.test('an address skips a machine that has lost its link, or cannot take it', async (t) => {
  const holder = await settle()
  for (const { floating } of others(holder)) floating.takeError = new Error('no packet sockets')
  holder.floating.setSubnets([])
  await cluster.runFor(5000)
  t.equal(holderNames(), '')
  t.match(
    await eventMessages(),
    /cannot take 10.0.0.50: no packet sockets[^]*no machine holds 10.0.0.50/,
  )
  holder.floating.setSubnets(undefined)
  t.ok(await cluster.runUntil(() => isAgreed() && holders()[0] === holder, timeoutMs))
})

await t.test('the address does not stay on a machine that forwards nothing', async (t) => {
  const holder = await settle()
  for (const { floating } of cluster.machines) floating.takeError = undefined
  holder.overlay.forwarding = 'off'
  t.ok(await staysOn(holder, 35_000), 'a repair moves nothing')
  t.equal(holder.overlay.forwarding, 'on')
  holder.overlay.forwarding = 'locked'
  holder.overlay.announce?.('loss')
  t.ok(await movesFrom(holder, 30_000))
  t.match(await eventMessages(), `IP forwarding is off on ${holder.name}`)
  holder.overlay.forwarding = 'on'
})

await t.test('the address does not stay on a machine that has stopped answering ARP', async (t) => {
  const holder = await settle()
  holder.floating.takeError = new Error('arp_ignore is not 0')
  t.ok(await movesFrom(holder, 30_000))
  t.match(await eventMessages(), `${holder.name} cannot keep ${address}: arp_ignore`)
  holder.floating.takeError = undefined
})

await t.test('an address that a failed command has added is released', async (t) => {
  const holder = await settle()
  const failing = others(holder)
  for (const { floating } of failing) floating.takeError = new Error('ip timed out')
  holder.floating.setSubnets([])
  await cluster.runUntil(() => holders().length === 0, timeoutMs)
  for (const { floating } of failing) floating.takesDespiteError = true
  t.ok(await cluster.runUntil(() => holders().length > 0, 120_000))
  holder.floating.setSubnets(undefined)
  t.ok(await cluster.runUntil(() => holderNames() === holder.name, 120_000))
  for (const { floating } of failing)
    Object.assign(floating, { takeError: undefined, takesDespiteError: false })
})

await t.test('a node releases an address that was removed while it was down', async (t) => {
  const holder = await settle()
  void holder.stop()
  await cluster.runFor(2000)
  await request(cluster, 'DELETE', `/v1/addresses/${address}`)
  holder.start()
  t.ok(await cluster.runUntil(() => holders().length === 0, timeoutMs))
})
