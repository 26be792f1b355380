/** A boot node on a link where another DHCP server comes and goes. */
import t from 'tap'
import type { Test } from 'tap'
import { SeededRandom } from '../../../src/base/random.ts'
import { decide } from '../../../src/core/netboot/dhcp/decide.ts'
import type { DhcpSetting } from '../../../src/core/netboot/subnet-settings.ts'
import { formatIpv4 } from '../../../src/base/network/ipv4.ts'
import { DhcpModeWatch } from '../../../src/node/boot/dhcp-mode.ts'
import { openKnownServers, type KnownServers } from '../../../src/node/boot/known-servers.ts'
import type { DatagramOptions } from '../../../src/ports/network/datagrams.ts'
import { machineWithBinding, ip, link, mac, parse } from '../../core/netboot/clients.ts'
import { SimulatedClock, SimulatedTime } from '../../sim/ports/clock.ts'
import { SimulatedDisk } from '../../sim/ports/disk/disk.ts'
import { makeBootLink } from './boot-link.ts'
import { quietLog } from './simulated-link.ts'

const minuteMs = 60_000

const noKnownServers: KnownServers = { get: () => ({}), update: () => {} }

function watchLink(
  t: Test,
  dhcp: DhcpSetting = 'auto',
  knownServers = noKnownServers,
  isPortTaken = false,
) {
  const random = new SeededRandom(1)
  const time = new SimulatedTime(random)
  const events: string[] = []
  /** The DHCP server that answers on the link, if any. */
  const other: { address: string | undefined; isPortTaken: boolean } = {
    address: undefined,
    isPortTaken,
  }
  let open = 0
  const bootLink = makeBootLink('10.77.0.10', 24, { dhcp })
  const settings = { ...bootLink.settings() }
  const watch = new DhcpModeWatch({
    link: { ...bootLink, link: { ...bootLink.link, mac }, settings: () => settings },
    knownServers,
    clock: new SimulatedClock(time, random),
    servers: () => [ip('10.77.0.10'), ip('10.77.0.11')],
    onModeChange: ({ mode, server }) => events.push(`${mode} ${formatIpv4(server)}`),
    onForeignServer: ({ server }) => events.push(`alarm ${formatIpv4(server)}`),
    onProbeFailure: ({ mode, error }) => events.push(`${mode} ${String(error)}`),
    datagrams: {
      open: async ({ port, onMessage }: DatagramOptions) => {
        t.equal(port, 68)
        if (other.isPortTaken) throw new Error('port taken')
        open += 1
        const send = (probe: Uint8Array): void => {
          const { address } = other
          if (address === undefined) return
          const binding = { mac, address: ip('10.77.0.44'), isExpired: false }
          const offer = decide(
            parse(probe),
            { ...link, ownAddress: ip(address) },
            { ...machineWithBinding, binding },
          )
          if (offer.kind === 'reply') onMessage(offer.reply.bytes, { address, port: 67 })
        }
        return { port, send, close: () => (open -= 1) }
      },
    },
  })
  void watch.run()
  t.teardown(() => watch.close())
  return { watch, time, events, other, settings, openSockets: () => open }
}

t.test('a node assigns addresses only while no other DHCP server answers', async (t) => {
  const { watch, time, events, other, openSockets } = watchLink(t)
  t.equal(watch.mode, 'proxy', 'it does not know yet whether there is another server')
  await time.runFor(10_000)
  t.equal(watch.mode, 'full')
  t.equal(openSockets(), 0, 'the DHCP client port is free between probes')

  other.address = '10.77.0.1'
  await time.runFor(2 * minuteMs)
  t.equal(watch.mode, 'proxy')
  other.address = undefined
  await time.runFor(3 * minuteMs)
  t.equal(watch.mode, 'proxy', 'the server may just be restarting')
  await time.runFor(5 * minuteMs)
  t.equal(watch.mode, 'full')
  t.same(events, ['proxy 10.77.0.1', 'full 10.77.0.1'])
})

t.test(
  'after a power cut, a node assigns no addresses while the office router is still starting',
  async (t) => {
    const disk = new SimulatedDisk(new SeededRandom(1))
    const start = async () => watchLink(t, 'auto', await openKnownServers(disk.mount(), quietLog))
    const before = await start()
    before.other.address = '10.77.0.1'
    await before.time.runFor(10_000)
    before.watch.close()

    disk.losePower()
    const { watch, time, events, other } = await start()
    await time.runFor(3 * minuteMs)
    t.equal(watch.mode, 'proxy')
    other.address = '10.77.0.1'
    await time.runFor(10 * minuteMs)
    t.equal(watch.mode, 'proxy')
    t.same(events, [], 'nothing has changed')

    other.address = undefined
    await time.runFor(10 * minuteMs)
    t.equal(watch.mode, 'full', 'the router is gone permanently')
    watch.close()
    disk.losePower()
    const { watch: last, time: lastTime } = await start()
    await lastTime.runFor(10_000)
    t.equal(last.mode, 'full', 'so the next start does not wait for it')
  },
)

t.test('a client that chooses an unknown server causes a probe before an alarm', async (t) => {
  const { watch, time, events, other } = watchLink(t)
  await time.runFor(10_000)
  watch.reportServer(ip('10.77.0.1'), mac)
  t.same(events, [])
  await time.runFor(10_000)
  t.same(events, ['alarm 10.77.0.1'], 'the server answers only its own clients')
  watch.reportServer(ip('10.77.0.11'), mac)
  await time.runFor(10_000)
  t.equal(events.length, 1, 'it was a new boot node, whose record has since arrived')
  other.address = '10.77.0.1'
  watch.reportServer(ip('10.77.0.1'), mac)
  await time.runFor(100)
  t.equal(events.at(-1), 'proxy 10.77.0.1')
})

t.test('a node defers to dnsmasq even if it runs on another cluster machine', async (t) => {
  const { watch, time, events, other } = watchLink(t)
  other.address = '10.77.0.11'
  await time.runFor(10_000)
  t.equal(watch.mode, 'proxy')
  t.equal(watch.otherServer, ip('10.77.0.11'))
  t.same(events, ['proxy 10.77.0.11'])
})

t.test(
  'a node that cannot probe for other DHCP servers assigns no addresses, and raises an alarm',
  async (t) => {
    const { watch, time, events, other } = watchLink(t, 'auto', noKnownServers, true)
    await time.runFor(10 * minuteMs)
    t.equal(watch.mode, 'proxy')
    t.same(events, ['proxy Error: port taken'], 'one alarm')
    other.isPortTaken = false
    await time.runFor(2 * minuteMs)
    t.equal(watch.mode, 'full')
    other.isPortTaken = true
    await time.runFor(10 * minuteMs)
    t.equal(watch.mode, 'full', 'an earlier probe found no other server')
    t.same(events.slice(1), ['full Error: port taken'])
  },
)

t.test('an explicit setting overrides mode detection', async (t) => {
  for (const mode of ['full', 'proxy'] as const) {
    const { watch, time, events, other } = watchLink(t, mode)
    other.address = '10.77.0.1'
    await time.runFor(5 * minuteMs)
    t.equal(watch.mode, mode)
    watch.reportServer(ip('10.77.0.1'), mac)
    t.same(events, mode === 'full' ? ['alarm 10.77.0.1'] : [])
  }
})

t.test('only a server that appears after this node gave addresses is new', async (t) => {
  const late = watchLink(t)
  await late.time.runFor(10_000)
  late.other.address = '10.77.0.2'
  await late.time.runFor(70_000)
  t.equal(late.watch.newServer, ip('10.77.0.2'))
  late.other.address = undefined
  await late.time.runFor(400_000)
  t.equal(late.watch.newServer, undefined)

  const router = watchLink(t)
  router.other.address = '10.77.0.1'
  await router.time.runFor(70_000)
  t.same([router.watch.mode, router.watch.newServer], ['proxy', undefined])
})

t.test('a new server is still new after a restart of the node', async (t) => {
  const disk = new SimulatedDisk(new SeededRandom(1))
  const start = async () => watchLink(t, 'auto', await openKnownServers(disk.mount(), quietLog))
  const alone = await start()
  await alone.time.runFor(10_000)
  alone.watch.close()
  for (const when of ['it has appeared while the node was down', 'it was known before']) {
    disk.losePower()
    const { watch, time, other } = await start()
    other.address = '10.77.0.2'
    await time.runFor(10_000)
    t.equal(watch.newServer, ip('10.77.0.2'), when)
    watch.close()
  }
})

t.test('an accepted server is not new again when the setting returns to auto', async (t) => {
  const { watch, time, other, settings } = watchLink(t)
  await time.runFor(10_000)
  other.address = '10.77.0.2'
  await time.runFor(70_000)
  t.equal(watch.newServer, ip('10.77.0.2'))
  for (const dhcp of ['proxy', 'auto'] as const) {
    settings.dhcp = dhcp
    await time.runFor(70_000)
    t.equal(watch.newServer, undefined, dhcp)
  }
})
