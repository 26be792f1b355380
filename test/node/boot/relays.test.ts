/** Machines on a different subnet from the boot node, behind a router that relays their DHCP requests. */
import t from 'tap'
import type { Test } from 'tap'
import { fromHex } from '../../../src/base/encoding/bytes.ts'
import { formatIpv4, formatSubnet, type Ipv4 } from '../../../src/base/network/ipv4.ts'
import { SeededRandom } from '../../support/random.ts'
import { option } from '../../../src/core/netboot/dhcp/options.ts'
import type { DhcpPacket } from '../../../src/core/netboot/dhcp/packet.ts'
import type { SubnetRecord } from '../../../src/core/records/schemas/boot.ts'
import { openKnownServers } from '../../../src/node/boot/known-servers.ts'
import { ip, ipxe, mac, requestedIpOption, serverIdOption } from '../../core/netboot/clients.ts'
import { SimulatedDisk } from '../../sim/ports/disk/disk.ts'
import { makeRelayedSubnet } from './boot-link.ts'
import { bootLink, quietLog, runLoopTurns, simulatedLink, unconfigured } from './simulated-link.ts'

const relay = { address: '10.5.0.1', port: 67 }
const giaddr = ip(relay.address)

const newDisk = (): SimulatedDisk => new SimulatedDisk(new SeededRandom(1))

async function makeLink(t: Test, dhcp: SubnetRecord['dhcp'] = 'full', disk = newDisk()) {
  const events: string[] = []
  const subnet = makeRelayedSubnet({ subnet: '10.5.0.0/24', relays: [relay.address], dhcp })
  const link = await simulatedLink(t, bootLink, {
    relayedSubnets: () => [subnet],
    knownServers: await openKnownServers(disk.mount(), quietLog),
    onForeignServer: ({ link: name, server: other }) =>
      events.push(`${formatIpv4(other)} serves ${name}`),
    onUnknownRelay: ({ address, clientAddress, subnet: known }) => {
      const name = known === undefined ? 'unknown' : formatSubnet(known)
      events.push(`${formatIpv4(address)} relays for ${formatIpv4(clientAddress)}, ${name}`)
    },
  })
  return { ...link, subnet, events }
}

t.test(
  'a machine has one address behind the relay, and another on the link of the node',
  async (t) => {
    const { bindings, boots, lease, send, subnet } = await makeLink(t)
    const direct = await lease({})
    t.match(direct, /^10\.77\.0\./)
    const [offer] = await send({ type: 'discover', client: ipxe, giaddr }, relay)
    const address = formatIpv4(offer?.yiaddr ?? ip('0.0.0.0'))
    t.match(address, /^10\.5\.0\./)
    t.equal(offer?.giaddr, giaddr)
    t.ok(boots.isInProgress(mac))
    const extraOptions = [requestedIpOption(address), serverIdOption(bootLink.link.address)]
    t.match(await send({ type: 'request', giaddr, extraOptions }, relay), [{ messageType: 'ack' }])
    t.same(boots.machineAt(ip(address), bindings), { mac, hasForeignAddress: false })
    t.equal(formatIpv4(bindings.lookup(mac, subnet)?.address ?? ip('0.0.0.0')), address)

    const renewal = { type: 'request', ciaddr: ip(address) } as const
    t.match(await send(renewal, { address, port: 68 }), [{ messageType: 'ack', giaddr: 0 }])
    const directAddress = {
      type: 'request',
      giaddr,
      extraOptions: [requestedIpOption(direct ?? '')],
    } as const
    t.match(
      await send(directAddress, relay),
      [{ messageType: 'nak' }],
      'a request for its address on the other subnet is refused',
    )
    t.equal(await lease({}), direct)
  },
)

/** Option 82 with the sub-options for link selection (RFC 3527) and for the server identifier (RFC 5107). */
const overridingRelay = [option.relayAgent, fromHex('05040a0500000b040a050001')] as const
const serverOf = ([reply]: readonly DhcpPacket[]): string =>
  `${reply?.messageType} ${reply?.options.get(option.serverIdentifier)?.join('.')}`
const requestAtRelay = (address: string) =>
  ({
    type: 'request',
    giaddr,
    extraOptions: [requestedIpOption(address), serverIdOption(relay.address), overridingRelay],
  }) as const

t.test('a relay that asks for it is named as the server', async (t) => {
  const { events, send } = await makeLink(t)
  const relayed = { giaddr, extraOptions: [overridingRelay] }
  t.same(await send(requestAtRelay('10.5.0.40'), relay), [], 'another node may have offered it')
  const offers = await send({ type: 'discover', client: ipxe, ...relayed }, relay)
  t.equal(serverOf(offers), 'offer 10.5.0.1')
  t.equal(offers[0]?.siaddr, bootLink.address, 'the boot files still come from the node')
  const address = offers[0]?.yiaddr ?? giaddr
  t.equal(serverOf(await send(requestAtRelay(formatIpv4(address)), relay)), 'ack 10.5.0.1')
  const renew = (ciaddr: Ipv4) => send({ type: 'request', ciaddr, ...relayed }, relay)
  t.equal(serverOf(await renew(address)), 'ack 10.5.0.1')
  t.equal(serverOf(await renew(ip('10.5.0.2'))), 'nak 10.5.0.1')
  t.same(events, [])
  t.same(await send(requestAtRelay('10.5.0.2'), relay), [], 'the offer of another server')
  t.same(events, ['10.5.0.1 serves 10.5.0.0/24'])
  const direct = await send({ type: 'discover', extraOptions: [overridingRelay] }, unconfigured)
  t.equal(serverOf(direct), 'offer 10.77.0.10', 'only a configured relay may ask')
})

t.test('beside another DHCP server, a relay that names itself stands for that one', async (t) => {
  const { boots, bindings, send } = await makeLink(t, 'proxy')
  const relayed = { client: ipxe, giaddr, extraOptions: [overridingRelay] }
  t.equal(serverOf(await send({ type: 'discover', ...relayed }, relay)), 'offer 10.77.0.10')
  t.same(await send(requestAtRelay('10.5.0.40'), relay), [])
  t.same(boots.machineAt(ip('10.5.0.40'), bindings), { mac, hasForeignAddress: true })
})

t.test('an unconfigured relay is reported once', async (t) => {
  const { events, send } = await makeLink(t)
  const sendDiscover = (from: string, relayAddress: string) =>
    send({ type: 'discover', client: ipxe, giaddr: ip(relayAddress) }, { address: from, port: 67 })
  for (let round = 0; round < 3; round += 1) {
    t.same(await sendDiscover('10.77.0.1', '10.5.0.1'), [])
    t.same(await sendDiscover('10.6.0.1', '10.6.0.1'), [])
    t.same(
      await sendDiscover('10.77.0.1', '10.77.0.1'),
      [],
      'a relay on the link of the node is ignored',
    )
  }
  t.same(events, [
    '10.77.0.1 relays for 10.5.0.1, 10.5.0.0/24',
    '10.6.0.1 relays for 10.6.0.1, unknown',
  ])
  for (let number = 1; number < 200; number += 1)
    await sendDiscover(`192.0.2.${number}`, '10.6.0.1')
  t.equal(events.length, 32, 'reports are capped, because anybody can send such packets')
})

t.test('beside another DHCP server, machines behind a relay get only boot options', async (t) => {
  const { boots, bindings, send, events } = await makeLink(t, 'proxy')
  t.match(await send({ type: 'discover', client: ipxe, giaddr }, relay), [
    { messageType: 'offer', yiaddr: 0 },
  ])
  const extraOptions = [requestedIpOption('10.5.0.40'), serverIdOption('10.5.0.2')]
  t.same(await send({ type: 'request', client: ipxe, giaddr, extraOptions }, relay), [])
  t.same(boots.machineAt(ip('10.5.0.40'), bindings), { mac, hasForeignAddress: true })
  t.same(events, [])
})

t.test('another DHCP server behind the relay raises an alarm', async (t) => {
  const { events, send, wait, foreignServer } = await makeLink(t)
  const extraOptions = [requestedIpOption('10.5.0.40'), serverIdOption('10.5.0.2')]
  await send({ type: 'request', giaddr, extraOptions }, relay)
  t.same(events, ['10.5.0.2 serves 10.5.0.0/24'])
  t.same(foreignServer(), { server: '10.5.0.2', subnet: '10.5.0.0/24' })
  wait(31 * 60_000)
  t.equal(foreignServer(), undefined, 'no client has chosen that server for half an hour')
})

t.test('the alarm about another DHCP server survives restarts until it expires', async (t) => {
  const disk = newDisk()
  const restart = async () => {
    await runLoopTurns()
    disk.losePower()
    return makeLink(t, 'full', disk)
  }
  const extraOptions = [requestedIpOption('10.5.0.40'), serverIdOption('10.5.0.2')]
  await (await restart()).send({ type: 'request', giaddr, extraOptions }, relay)
  const { foreignServer, wait } = await restart()
  t.same(foreignServer(), { server: '10.5.0.2', subnet: '10.5.0.0/24' })
  wait(31 * 60_000)
  t.equal(foreignServer(), undefined)
  t.equal((await restart()).foreignServer(), undefined)
})
