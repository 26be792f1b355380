/**
 * A boot node on a link where another DHCP server comes and goes. In `full` mode the node assigns the addresses. In
 * `proxy` mode it leaves that to the other server, and supplies only the boot options.
 */
import t from 'tap'
import type { Test } from 'tap'
import { SeededRandom } from '../../support/random.ts'
import { decide } from '../../../src/core/netboot/dhcp/decide.ts'
import type { DhcpSetting } from '../../../src/core/netboot/subnet-settings.ts'
import { formatIpv4 } from '../../../src/base/network/ipv4.ts'
import { DhcpModeDetector } from '../../../src/node/boot/dhcp-mode.ts'
import { openKnownServers, type KnownServers } from '../../../src/node/boot/known-servers.ts'
import type { DatagramOptions } from '../../../src/ports/network/datagrams.ts'
import { machineWithBinding, ip, link, mac, parse } from '../../core/netboot/clients.ts'
import { SimulatedClock, SimulatedTime } from '../../sim/ports/clock.ts'
import { SimulatedDisk } from '../../sim/ports/disk/disk.ts'
import { makeBootLink } from './boot-link.ts'
import { quietLog } from './simulated-link.ts'

const minuteMs = 60_000

const noKnownServers: KnownServers = { get: () => ({}), update: () => {} }

function startDetector(
  t: Test,
  dhcp: DhcpSetting = 'auto',
  knownServers = noKnownServers,
  isClientPortInUse = false,
) {
  const random = new SeededRandom(1)
  const time = new SimulatedTime(random)
  const events: string[] = []
  /** The DHCP server that answers on the link, if any. */
  const otherServer: { address: string | undefined } = { address: undefined }
  /** This machine's DHCP client port. A probe must bind it. */
  const clientPort = { isInUse: isClientPortInUse }
  let open = 0
  const bootLink = makeBootLink('10.77.0.10', 24, { dhcp })
  const settings = { ...bootLink.settings() }
  const detector = new DhcpModeDetector({
    link: { ...bootLink, link: { ...bootLink.link, mac }, settings: () => settings },
    knownServers,
    clock: new SimulatedClock(time, random),
    bootNodeAddresses: () => [ip('10.77.0.10'), ip('10.77.0.11')],
    onModeChange: ({ mode, server }) => events.push(`${mode} ${formatIpv4(server)}`),
    onForeignServer: ({ server }) => events.push(`alarm ${formatIpv4(server)}`),
    onProbeFailure: ({ mode, error }) => events.push(`${mode} ${String(error)}`),
    datagrams: {
      open: async ({ port, onMessage }: DatagramOptions) => {
        t.equal(port, 68)
        if (clientPort.isInUse) throw new Error('port taken')
        open += 1
        const send = (probe: Uint8Array): void => {
          const { address } = otherServer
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
  void detector.run()
  t.teardown(() => detector.close())
  return { detector, time, events, otherServer, clientPort, settings, openSockets: () => open }
}

t.test('a node assigns addresses only while no other DHCP server answers', async (t) => {
  const { detector, time, events, otherServer, openSockets } = startDetector(t)
  t.equal(detector.mode, 'proxy', 'the node does not know yet whether there is another server')
  await time.runFor(10_000)
  t.equal(detector.mode, 'full')
  t.equal(openSockets(), 0, 'the DHCP client port is free between probes')

  otherServer.address = '10.77.0.1'
  await time.runFor(2 * minuteMs)
  t.equal(detector.mode, 'proxy')
  otherServer.address = undefined
  await time.runFor(3 * minuteMs)
  t.equal(detector.mode, 'proxy', 'the server may just be restarting')
  await time.runFor(5 * minuteMs)
  t.equal(detector.mode, 'full')
  t.same(events, ['proxy 10.77.0.1', 'full 10.77.0.1'])
})

t.test(
  'after a power cut, a node assigns no addresses while the office router is still starting',
  async (t) => {
    const disk = new SimulatedDisk(new SeededRandom(1))
    const start = async () =>
      startDetector(t, 'auto', await openKnownServers(disk.mount(), quietLog))
    const before = await start()
    before.otherServer.address = '10.77.0.1'
    await before.time.runFor(10_000)
    before.detector.close()

    disk.losePower()
    const { detector, time, events, otherServer } = await start()
    await time.runFor(3 * minuteMs)
    t.equal(detector.mode, 'proxy')
    otherServer.address = '10.77.0.1'
    await time.runFor(10 * minuteMs)
    t.equal(detector.mode, 'proxy')
    t.same(events, [], 'nothing has changed')

    otherServer.address = undefined
    await time.runFor(10 * minuteMs)
    t.equal(detector.mode, 'full', 'the router is gone permanently')
    detector.close()
    disk.losePower()
    const { detector: last, time: lastTime } = await start()
    await lastTime.runFor(10_000)
    t.equal(last.mode, 'full', 'the next start does not wait for the router')
  },
)

t.test(
  'when a client picks another DHCP server, the node probes before it raises an alarm',
  async (t) => {
    const { detector, time, events, otherServer } = startDetector(t)
    await time.runFor(10_000)
    detector.reportServer(ip('10.77.0.1'), mac)
    t.same(events, [])
    await time.runFor(10_000)
    t.same(events, ['alarm 10.77.0.1'], 'a server that ignores probes is reported')
    detector.reportServer(ip('10.77.0.11'), mac)
    await time.runFor(10_000)
    t.equal(events.length, 1, 'no second alarm: 10.77.0.11 is a boot node of this cluster')
    otherServer.address = '10.77.0.1'
    detector.reportServer(ip('10.77.0.1'), mac)
    await time.runFor(100)
    t.equal(events.at(-1), 'proxy 10.77.0.1')
  },
)

t.test('a node defers even to a dnsmasq that runs on another cluster machine', async (t) => {
  const { detector, time, events, otherServer } = startDetector(t)
  otherServer.address = '10.77.0.11'
  await time.runFor(10_000)
  t.equal(detector.mode, 'proxy')
  t.equal(detector.otherServer, ip('10.77.0.11'))
  t.same(events, ['proxy 10.77.0.11'])
})

t.test(
  'a node that cannot probe for other DHCP servers assigns no addresses, and raises an alarm',
  async (t) => {
    const { detector, time, events, clientPort } = startDetector(t, 'auto', noKnownServers, true)
    await time.runFor(10 * minuteMs)
    t.equal(detector.mode, 'proxy')
    t.same(events, ['proxy Error: port taken'], 'one alarm')
    clientPort.isInUse = false
    await time.runFor(2 * minuteMs)
    t.equal(detector.mode, 'full')
    clientPort.isInUse = true
    await time.runFor(10 * minuteMs)
    t.equal(detector.mode, 'full', 'an earlier probe found no other server')
    t.same(events.slice(1), ['full Error: port taken'])
  },
)

t.test('an explicit setting overrides mode detection', async (t) => {
  for (const mode of ['full', 'proxy'] as const) {
    const { detector, time, events, otherServer } = startDetector(t, mode)
    otherServer.address = '10.77.0.1'
    await time.runFor(5 * minuteMs)
    t.equal(detector.mode, mode)
    detector.reportServer(ip('10.77.0.1'), mac)
    t.same(events, mode === 'full' ? ['alarm 10.77.0.1'] : [])
  }
})

t.test(
  'another DHCP server is unexpected only if it appears after this node was in full mode',
  async (t) => {
    const late = startDetector(t)
    await late.time.runFor(10_000)
    late.otherServer.address = '10.77.0.2'
    await late.time.runFor(70_000)
    t.equal(late.detector.unexpectedServer, ip('10.77.0.2'))
    late.otherServer.address = undefined
    await late.time.runFor(400_000)
    t.equal(late.detector.unexpectedServer, undefined)

    const router = startDetector(t)
    router.otherServer.address = '10.77.0.1'
    await router.time.runFor(70_000)
    t.same([router.detector.mode, router.detector.unexpectedServer], ['proxy', undefined])
  },
)

t.test('a DHCP server is still unexpected after a restart of the node', async (t) => {
  const disk = new SimulatedDisk(new SeededRandom(1))
  const start = async () => startDetector(t, 'auto', await openKnownServers(disk.mount(), quietLog))
  const alone = await start()
  await alone.time.runFor(10_000)
  alone.detector.close()
  for (const when of ['the server appeared during the downtime', 'the server was known before']) {
    disk.losePower()
    const { detector, time, otherServer } = await start()
    otherServer.address = '10.77.0.2'
    await time.runFor(10_000)
    t.equal(detector.unexpectedServer, ip('10.77.0.2'), when)
    detector.close()
  }
})

t.test(
  'dhcp=proxy accepts the other server, which stays accepted after a return to dhcp=auto',
  async (t) => {
    const { detector, time, otherServer, settings } = startDetector(t)
    await time.runFor(10_000)
    otherServer.address = '10.77.0.2'
    await time.runFor(70_000)
    t.equal(detector.unexpectedServer, ip('10.77.0.2'))
    for (const dhcp of ['proxy', 'auto'] as const) {
      settings.dhcp = dhcp
      await time.runFor(70_000)
      t.equal(detector.unexpectedServer, undefined, dhcp)
    }
  },
)

t.test('after a return to dhcp=auto, a node probes before it assigns addresses', async (t) => {
  for (const dhcp of ['full', 'proxy'] as const) {
    const { detector, time, events, otherServer, settings } = startDetector(t)
    await time.runFor(10_000)
    settings.dhcp = dhcp
    otherServer.address = '10.77.0.1'
    await time.runFor(5000)
    settings.dhcp = 'auto'
    t.equal(detector.mode, 'proxy', `the probe from before dhcp=${dhcp} no longer counts`)
    await time.runFor(2000)
    t.same(events, ['proxy 10.77.0.1'])
  }
})

t.test(
  'after a change to dhcp=auto, a node soon assigns addresses if no other server answers',
  async (t) => {
    for (const dhcp of ['full', 'proxy'] as const) {
      const { detector, time, settings } = startDetector(t, dhcp)
      await time.runFor(10_000)
      settings.dhcp = 'auto'
      await time.runFor(7000)
      t.equal(detector.mode, 'full', dhcp)
    }
  },
)

t.test('a node waits for a known server after dhcp=proxy, but not after dhcp=full', async (t) => {
  for (const dhcp of ['full', 'proxy'] as const) {
    const { detector, time, otherServer, settings } = startDetector(t)
    otherServer.address = '10.77.0.1'
    await time.runFor(10_000)
    otherServer.address = undefined
    settings.dhcp = dhcp
    await time.runFor(5000)
    settings.dhcp = 'auto'
    await time.runFor(7000)
    t.equal(detector.mode, dhcp)
  }
})
