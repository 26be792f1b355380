import t from 'tap'
import { startCluster } from '../../../sim/helpers/cluster-helpers.ts'
import { startUnit, unitFile } from '../../../sim/helpers/unit-helpers.ts'

/** `client` has a container on the database's network. `other` knows the database only by its service port. */
async function start(isPinned: boolean) {
  const cluster = await startCluster(3, 3)
  const pin = isPinned ? `MachineID=${cluster.machines[2]!.id}\nServicePort=5432:5432` : ''
  await startUnit(
    cluster,
    'db.service',
    unitFile(`OverlayNetwork=shop:db\nEndpointMode=vip\n${pin}`),
  )
  const findOwner = () => cluster.machines.find(({ engine }) => engine.running.length > 0)
  await cluster.runUntil(() => findOwner() !== undefined, 30_000)
  const owner = findOwner()!
  const [client, other] = cluster.machines.filter((each) => each !== owner)
  await startUnit(cluster, 'app.service', unitFile(`MachineID=${client!.id}\nOverlayNetwork=shop`))
  const backend = () => client!.overlay.networks?.networks[0]?.services[0]?.backends[0]
  await cluster.runUntil(() => backend() !== undefined, 30_000)
  const address = backend()
  const isReplaced = () => backend() !== undefined && backend() !== address
  return { cluster, owner, client: client!.overlay, other: other!.overlay, address, isReplaced }
}

t.test('connections do not hang after their container was replaced', async (t) => {
  const { cluster, owner, client, address, isReplaced } = await start(false)
  owner.losePower()
  t.ok(await cluster.runUntil(isReplaced, 30_000))
  await cluster.runFor(2000)
  t.same(client.reset, [{ address }])
})

t.test('a stopped node costs no connections, until its machine dies too', async (t) => {
  const { cluster, owner, client, address, isReplaced } = await start(false)
  owner.crash()
  t.ok(await cluster.runUntil(isReplaced, 60_000))
  await cluster.runFor(35_000)
  t.same(client.reset, [])
  owner.losePower()
  await cluster.runFor(4000)
  t.same(client.reset, [{ address }])
})

t.test('connections to a unit that waits for its machine end only after a long loss', async (t) => {
  const { cluster, owner, client, other, address } = await start(true)
  owner.losePower()
  await cluster.runFor(25_000)
  t.same([client.reset, other.reset], [[], []])
  await cluster.runFor(15_000)
  t.same([client.reset, other.reset], [[{ address }], [{ address }]])
})

t.test('connections do not hang after a quick reboot', async (t) => {
  const { cluster, owner, client, address } = await start(true)
  owner.losePower()
  await cluster.runFor(8000)
  owner.restorePower()
  await cluster.runUntil(() => client.checked.length > 0, 30_000)
  t.same(client.checked, [{ address }])
})

t.test('connections do not hang because their first reset has failed', async (t) => {
  const { cluster, owner, client, address } = await start(false)
  client.resetError = new Error('ENOMEM')
  owner.losePower()
  await cluster.runUntil(() => client.reset.length === 2, 30_000)
  client.resetError = undefined
  await cluster.runFor(10_000)
  t.same(client.reset, [{ address }, { address }, { address }])
})

t.test('a late attempt does not reset the connections of a machine that is back', async (t) => {
  const { cluster, owner, client, address } = await start(true)
  client.resetError = new Error('ENOMEM')
  owner.losePower()
  await cluster.runUntil(() => client.reset.length === 5, 60_000)
  owner.restorePower()
  await cluster.runFor(20_000)
  t.equal(client.reset.length, 5)
  t.same(client.checked, [{ address }, { address }])
})
