/** A unit's state message while its machine has no overlay subnet. */
import t from 'tap'
import { overlaySubnets } from '../../../../src/core/records/keyspace.ts'
import { sleep } from '../../../../src/ports/clock.ts'
import { SimulatedCluster } from '../../../sim/cluster.ts'
import { timeoutMs } from '../../../sim/helpers/cluster-helpers.ts'
import { machinesRunning, request, startUnit, unitFile } from '../../../sim/helpers/unit-helpers.ts'
import { clusterInvariants } from '../../../sim/invariants/all.ts'

/** The leader writes subnets half a second late, so that the placements arrive first. */
function delaySubnets(cluster: SimulatedCluster): void {
  const { core, clock } = cluster.leader!.machine.process!
  const store = core!.memberStore!
  const transact = store.transact.bind(store)
  store.transact = async (transaction, ...rest) => {
    if (
      transaction.then.some((each) => 'key' in each && each.key.startsWith(overlaySubnets.prefix))
    )
      await sleep(clock, 500)
    return transact(transaction, ...rest)
  }
}

/** Starts a unit in the overlay on five machines, and records all its state messages. */
async function startInRange(range: string) {
  const messages = new Set<string>()
  const recordMessages = (): void => {
    for (const { process } of cluster.machines)
      for (const { message = '' } of process?.agent?.unitStates() ?? []) messages.add(message)
  }
  const cluster: SimulatedCluster = new SimulatedCluster({
    seed: 1,
    shape: { machines: 5, voters: 3 },
    invariants: [...clusterInvariants, () => ({ name: 'messages', always: recordMessages })],
  })
  const setRange = (value: string) =>
    request(cluster, 'PATCH', '/v1/settings', { settings: { 'overlay-range': value } })
  const runsOn = (count: number) =>
    cluster.runUntil(() => machinesRunning(cluster, 'web.service').length === count, timeoutMs)
  if (!(await cluster.start())) throw new Error('the cluster did not start')
  await setRange(range)
  delaySubnets(cluster)
  await startUnit(cluster, 'web.service', unitFile('Global=true\nOverlayNetwork=shop:web'))
  return { cluster, setRange, runsOn, allMessages: () => [...messages].join('\n') }
}

t.test(
  'the first unit in the overlay waits for a subnet, and does not ask for a wider range',
  async (t) => {
    const { runsOn, allMessages } = await startInRange('10.192.0.0/19')
    t.ok(await runsOn(5))
    t.match(allMessages(), 'it waits for the overlay network')
    t.notMatch(allMessages(), 'overlay-range')
  },
)

t.test('a unit asks for a wider range if no subnet is left for its machine', async (t) => {
  const { cluster, setRange, runsOn, allMessages } = await startInRange('10.192.0.0/20')
  t.ok(await runsOn(4))
  await cluster.runFor(3000)
  t.match(allMessages(), '10.192.0.0/20 has no free subnet for this machine. Widen')
  await setRange('10.192.0.0/19')
  t.ok(await runsOn(5))
})

t.test('the peers are not computed again while none of them changes', async (t) => {
  const { cluster, runsOn } = await startInRange('10.192.0.0/19')
  t.ok(await runsOn(5))
  await cluster.runFor(2000)
  const { overlay } = cluster.machines[4]!
  const before = overlay.tables!
  t.ok(await cluster.runUntil(() => overlay.tables !== before, timeoutMs))
  t.equal(overlay.tables!.peers, before.peers)
})
