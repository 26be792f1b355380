import t from 'tap'
import { fromHex } from '../../../src/base/encoding/bytes.ts'
import { option } from '../../../src/core/netboot/dhcp/options.ts'
import { findClientSubnet } from '../../../src/core/netboot/dhcp/sender.ts'
import { formatSubnet, parseSubnet, unspecified } from '../../../src/base/network/ipv4.ts'
import type { Subnet } from '../../../src/base/network/ipv4.ts'
import { ip, parse, request, requestedIpOption, serverIdOption, udhcpc } from './clients.ts'
import type { DhcpClientRequest } from './clients.ts'

const clientAddress = ip('10.77.0.150')

const subnetOf = (text: string): Subnet => {
  const subnet = parseSubnet(text)
  if (subnet === undefined) throw new Error(`${text} is no subnet`)
  return subnet
}
const relayed = [
  { ...subnetOf('10.5.0.0/24'), relays: [ip('10.5.0.1'), ip('10.77.0.1')] },
  { ...subnetOf('10.6.0.0/24'), relays: [ip('10.6.0.1')] },
]

/** The client's subnet, or the reason why the packet is refused. */
function resultOf(fields: DhcpClientRequest, address = unspecified, port = 68): string {
  const packet = parse(request({ client: udhcpc, ...fields }))
  const client = findClientSubnet(packet, { address, port }, subnetOf('10.77.0.10/24'), relayed)
  return client.kind === 'found' ? formatSubnet(client.subnet) : client.fault
}

const selecting = {
  type: 'request',
  extraOptions: [requestedIpOption('10.77.0.150'), serverIdOption('10.77.0.10')],
} as const
const declining = { ...selecting, type: 'decline' } as const
const rebooting = { type: 'request', extraOptions: [requestedIpOption('10.77.0.150')] } as const
const discovering = { type: 'discover' } as const
const linkSubnet = '10.77.0.0/24'

t.test('a client without an address sends from 0.0.0.0, port 68', (t) => {
  for (const fields of [discovering, selecting, declining, rebooting]) {
    t.equal(resultOf(fields), linkSubnet, fields.type)
    t.equal(resultOf(fields, unspecified, 40_000), 'sender-mismatch', 'another port is refused')
  }
  const rebinding = { type: 'request', ciaddr: clientAddress } as const
  t.equal(resultOf(rebinding), linkSubnet, 'systemd-networkd rebinds from 0.0.0.0')
  t.end()
})

t.test(
  'a client with an address may send REQUEST, RELEASE and INFORM only for that address',
  (t) => {
    for (const type of ['request', 'release', 'inform'] as const) {
      t.equal(resultOf({ type, ciaddr: clientAddress }, clientAddress), linkSubnet, type)
      t.equal(
        resultOf({ type, ciaddr: clientAddress }, clientAddress, 1068),
        linkSubnet,
        'NAT may change the source port',
      )
      t.equal(resultOf({ type, ciaddr: clientAddress }, ip('10.77.0.151')), 'sender-mismatch')
    }
    t.end()
  },
)

t.test('a host with an address cannot pose as a client without one', (t) => {
  for (const fields of [discovering, selecting, declining, rebooting]) {
    t.equal(resultOf(fields, clientAddress), 'sender-mismatch', fields.type)
    t.equal(resultOf({ ...fields, ciaddr: ip('10.77.0.151') }, clientAddress), 'sender-mismatch')
  }
  t.equal(resultOf({ ...declining, ciaddr: clientAddress }, clientAddress), 'sender-mismatch')
  t.end()
})

t.test('packets from a relay are accepted only for the subnets that list that relay', (t) => {
  const ask = (
    giaddr: string,
    from: string,
    extraOptions: DhcpClientRequest['extraOptions'] = [],
  ) => resultOf({ type: 'discover', giaddr: ip(giaddr), extraOptions }, ip(from), 67)
  t.equal(ask('10.5.0.1', '10.5.0.1'), '10.5.0.0/24')
  t.equal(ask('10.5.0.1', '10.77.0.1'), '10.5.0.0/24', 'dhcrelay sends from its other interface')
  t.equal(ask('10.6.0.1', '10.6.0.1'), '10.6.0.0/24')
  t.equal(ask('10.6.0.1', '10.77.0.1'), 'unknown-relay')
  t.equal(ask('10.5.0.1', '10.5.0.2'), 'unknown-relay')
  t.equal(ask('10.7.0.1', '10.7.0.1'), 'unknown-relay', 'an unconfigured subnet is refused')
  t.equal(ask('10.77.0.4', '10.77.0.4'), 'unknown-relay', "this node's own subnet is refused")
  t.equal(ask('10.5.0.1', '0.0.0.0'), 'unknown-relay')
  t.end()
})

t.test('a relay on another subnet identifies the client’s subnet by link selection', (t) => {
  const ask = (relayInformation: string) => {
    const extraOptions = [[option.relayAgent, fromHex(relayInformation)]] as const
    return resultOf({ type: 'discover', giaddr: ip('10.5.0.1'), extraOptions }, ip('10.6.0.1'), 67)
  }
  t.equal(ask('01020001050406000001'), 'unknown-relay')
  t.equal(ask('0102000105040a060001'), '10.6.0.0/24', 'the option may hold a host address')
  t.equal(ask('0102000105040a060000'), '10.6.0.0/24', 'the option may hold the network address')
  t.equal(ask('0102000105040a05'), 'unknown-relay', 'a damaged option selects no subnet')
  t.end()
})

t.test('a client behind a relay renews its lease directly, bypassing the relay', (t) => {
  const client = ip('10.6.0.150')
  t.equal(resultOf({ type: 'request', ciaddr: client }, client), '10.6.0.0/24')
  t.equal(resultOf({ type: 'discover' }, client), 'sender-mismatch')
  const stranger = ip('192.0.2.1')
  t.equal(resultOf({ type: 'request', ciaddr: stranger }, stranger), linkSubnet)
  t.end()
})
