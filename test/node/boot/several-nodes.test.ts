/** Several boot nodes on one link. All of them receive the broadcasts of a new machine. */
import { readFileSync } from 'node:fs'
import t from 'tap'
import { utf8 } from '../../../src/base/encoding/bytes.ts'
import { option } from '../../../src/core/netboot/dhcp/options.ts'
import { firstNodeFor, isInShareOf } from '../../../src/core/netboot/dhcp/first-node.ts'
import type { Mac } from '../../../src/core/netboot/hardware.ts'
import { BootTimeline } from '../../../src/node/boot/boot-timeline.ts'
import { burstMin } from '../../../src/node/boot/store-bindings.ts'
import { ip, ipxe, request, serverIdOption } from '../../core/netboot/clients.ts'
import {
  bootLink,
  runLoopTurns,
  simulatedCluster,
  simulatedLink,
  unconfigured,
} from './simulated-link.ts'

const nodeAddress = bootLink.address
const others = [ip('10.77.0.11'), ip('10.77.0.12')]
const macs = Array.from({ length: 300 }, (_, at) => {
  const [high, low] = [at >> 8, at & 0xff].map((byte) => byte.toString(16).padStart(2, '0'))
  return `52:54:00:00:${high}:${low}` as Mac
})

t.test('each node is the first responder for a third of the machines', (t) => {
  const nodes = [nodeAddress, ...others]
  for (const node of nodes) {
    const share = macs.filter((mac) => firstNodeFor(mac, nodes) === node).length
    t.ok(share > 70 && share < 130, `${share} of ${macs.length}`)
  }
  t.ok(macs.every((mac) => firstNodeFor(mac, nodes) === firstNodeFor(mac, nodes.toReversed())))
  t.end()
})

t.test('during a burst, a node offers addresses from its own share of the range', async (t) => {
  const cluster = { ...simulatedCluster, otherBootNodes: () => others }
  const { bindings, receive } = await simulatedLink(t, bootLink, { cluster })
  const own = macs.filter((mac) => firstNodeFor(mac, [nodeAddress, ...others]) === nodeAddress)
  const burst = own.slice(0, burstMin + 10)
  for (const mac of burst)
    receive(request({ type: 'discover', client: ipxe, mac }), unconfigured, 67)
  await runLoopTurns()
  for (const mac of burst.slice(burstMin)) {
    const address = bindings.lookup(mac, bootLink)?.address
    t.ok(address !== undefined && isInShareOf(nodeAddress, others, address))
  }
})

t.test(
  'one node answers the first DISCOVER of a machine, and all nodes answer a retry',
  async (t) => {
    const cluster = { ...simulatedCluster, otherBootNodes: () => others }
    const { boots, send } = await simulatedLink(t, bootLink, { cluster })
    for (const mac of macs.slice(0, 10)) {
      const discover = { type: 'discover', client: ipxe, mac } as const
      const isFirst = firstNodeFor(mac, [nodeAddress, ...others]) === nodeAddress
      t.equal((await send(discover, unconfigured)).length, isFirst ? 1 : 0)
      t.ok(boots.isInProgress(mac), 'each node may have to continue the boot')
      t.equal((await send(discover, unconfigured)).length, 1)
    }
  },
)

t.test('a node that is never chosen follows a boot, and tells retries from restarts', async (t) => {
  const timeline = new BootTimeline()
  const { clock, send, wait } = await simulatedLink(t, bootLink, {
    cluster: { ...simulatedCluster, bootNodeAddresses: () => others },
    onBootStep: timeline.recordStep,
  })
  const chooseOther = async (userClass = 'iPXE'): Promise<number> => {
    wait(10_000)
    const client = [...new Map(ipxe).set(option.userClass, utf8(userClass))]
    const extraOptions = [serverIdOption('10.77.0.11')]
    await send({ type: 'discover', client }, unconfigured)
    await send({ type: 'request', client, extraOptions }, unconfigured)
    return clock.wallMs()
  }
  const times = () => timeline.boots[0]?.stages.map((each) => [each.state, each.lastMs])
  const startMs = await chooseOther()
  for (const name of ['retry', 'disk']) {
    const script = readFileSync(new URL(`../../../ipxe/${name}.ipxe`, import.meta.url), 'utf8')
    await chooseOther(/set user-class (\S+)/.exec(script)?.[1])
  }
  t.same(times(), [['done', startMs]])
  const restartMs = await chooseOther()
  t.same(times(), [['done', restartMs]])
})
