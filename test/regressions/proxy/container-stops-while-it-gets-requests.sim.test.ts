/** A container stopped 1.5 s after it had left the records. A slower machine or proxy then answered with 502 or 504. */
import t from 'tap'
import { SimulatedCluster } from '../../sim/cluster.ts'
import { setDesiredState, startUnit, unitFile, unitsOn } from '../../sim/helpers/unit-helpers.ts'
import { clusterInvariants } from '../../sim/invariants/all.ts'

const shape = { machines: 4, voters: 3, workers: 1 } as const
const cluster = new SimulatedCluster({ seed: 3, shape, invariants: clusterInvariants })
t.ok(await cluster.start())
/** A restricted worker, which runs the containers. */
const worker = cluster.machines[3]!
const services = {
  host: 'OverlayNetwork=host\nServiceHost=shop.test:80',
  vip: 'OverlayNetwork=shop:vip\nEndpointMode=vip',
  port: 'OverlayNetwork=port\nServicePort=81:80',
}
await startUnit(cluster, 'client.service', unitFile('OverlayNetwork=shop\nGlobal=true'))
for (const [name, lines] of Object.entries(services))
  for (const slot of [1, 2, 3, 4])
    await startUnit(
      cluster,
      `${name}@${slot}.service`,
      unitFile(`MachineID=${worker.id}\n${lines}`),
    )
await cluster.runFor(15_000)
const slow = cluster.machines.find(
  (each) => each !== worker && each !== cluster.leader?.machine && each.proxy.routesText,
)!

const stop = (name: string) => setDesiredState(cluster, `${name}.service`, 'loaded')
const endsWithin = (name: string, ms: number) =>
  cluster.runUntil(() => !unitsOn(worker).includes(`${name}.service`), ms)

t.test('a container runs until the proxy serves the new routes', async (t) => {
  slow.proxy.staleText = slow.proxy.routesText
  await stop('host@1')
  t.notOk(await endsWithin('host@1', 4000))
  for (const machine of [slow, worker]) {
    machine.crash()
    machine.start()
    t.notOk(await endsWithin('host@1', 3000), 'also after a restart of a node')
  }
  slow.proxy.staleText = undefined
  t.ok(await endsWithin('host@1', 3000))
})

t.test('a container runs until its service port leads elsewhere', async (t) => {
  slow.overlay.applyError = new Error('nft has failed')
  await stop('port@1')
  t.notOk(await endsWithin('port@1', 5000))
  slow.overlay.applyError = undefined
  t.ok(await endsWithin('port@1', 8000))
})

t.test('a proxy that hangs delays only the first stop', async (t) => {
  slow.proxy.staleText = slow.proxy.routesText
  await stop('host@2')
  t.same([await endsWithin('host@2', 14_000), await endsWithin('host@2', 4000)], [false, true])
  await stop('host@3')
  t.ok(await endsWithin('host@3', 3000))
  slow.proxy.staleText = undefined
})

t.test(
  'a container runs until its virtual address leads elsewhere, also during an election',
  async (t) => {
    const { promise, resolve } = Promise.withResolvers<void>()
    slow.overlay.busyUntil = promise
    await stop('vip@1')
    t.notOk(await endsWithin('vip@1', 4000))
    await stop('host@4')
    t.ok(await endsWithin('host@4', 2000), 'the last container of a name does not wait')
    cluster.leader!.machine.losePower()
    t.notOk(await endsWithin('vip@1', 8000))
    resolve()
    t.ok(await endsWithin('vip@1', 3000), 'a lost machine need not confirm')
  },
)

t.test('a machine without a leader stops its containers', async (t) => {
  cluster.leader!.machine.losePower()
  worker.process!.agent!.stopUnits()
  t.ok(await endsWithin('vip@2', 6000))
})
