import t from 'tap'
import { fromHex, fromUtf8, toHex, utf8 } from '../../../src/base/encoding/bytes.ts'
import { decide } from '../../../src/core/netboot/dhcp/decide.ts'
import type { Decision } from '../../../src/core/netboot/dhcp/decide.ts'
import type { MachineView } from '../../../src/core/netboot/dhcp/link.ts'
import { option } from '../../../src/core/netboot/dhcp/options.ts'
import { decodePacket } from '../../../src/core/netboot/dhcp/packet.ts'
import { formatIpv4, ipv4FromBytes } from '../../../src/base/network/ipv4.ts'
import { biosRom, bound, ip, ipxe, link, mac, ovmf, ovmfHttp, parse } from './clients.ts'
import { request, requested, server, udhcpc, unbound, uuid } from './clients.ts'
import type { DhcpClientRequest } from './clients.ts'

const decisionFor = (fields: DhcpClientRequest, view: MachineView = bound): Decision =>
  decide(parse(request(fields)), link, view)

interface ReceivedReply {
  readonly type: string
  readonly to: string
  readonly yiaddr: string
  readonly siaddr: string
  readonly file: string
  readonly order: number[]
  readonly bytes: Uint8Array
  text(code: number): string | undefined
  hexOfOption(code: number): string | undefined
}

/** The reply as a client reads it. */
function readReply(decision: Decision): ReceivedReply {
  if (decision.kind !== 'reply') throw new Error(`no reply: ${JSON.stringify(decision)}`)
  const { bytes, to } = decision.reply
  const packet = parse(bytes)
  const field = bytes.subarray(108, 236)
  const hexOfOption = (code: number): string | undefined => {
    const value = packet.options.get(code)
    return value === undefined ? undefined : toHex(value)
  }
  return {
    type: packet.messageType,
    to: `${formatIpv4(to.address)}:${to.port}`,
    yiaddr: formatIpv4(packet.yiaddr),
    siaddr: formatIpv4(packet.siaddr),
    file: fromUtf8(field.subarray(0, field.indexOf(0))),
    order: [...packet.options.keys()],
    bytes,
    text: (code) => {
      const value = packet.options.get(code)
      return value === undefined ? undefined : fromUtf8(value)
    },
    hexOfOption,
  }
}

t.test('every reply follows the rules that firmware and relays require', (t) => {
  const offer = readReply(decisionFor({ type: 'discover', client: biosRom }))
  t.equal(offer.bytes[0], 2)
  t.equal(toHex(offer.bytes.subarray(4, 8)), 'deadbeef', 'xid')
  t.equal((offer.bytes[10] as number) & 0x80, 0x80, 'the broadcast flag is set')
  t.equal(toHex(offer.bytes.subarray(28, 44)), '52540012345600000000000000000000', 'chaddr')
  t.ok(offer.bytes.length >= 300, 'relays drop shorter replies')
  const end = offer.bytes.lastIndexOf(255)
  t.ok(end > 240 && offer.bytes.subarray(end + 1).every((byte) => byte === 0), 'zeros after 255')
  t.equal(offer.siaddr, '10.77.0.10')
  t.equal(offer.hexOfOption(option.serverIdentifier), '0a4d000a', 'option 54 is siaddr')
  t.equal(offer.to, '255.255.255.255:68')
  t.same(offer.order, [53, 54, 51, 58, 59, 1, 3, 6, 28, 60, 43, 97])
  t.end()
})

t.test('a BIOS ROM gets undionly.kpxe by TFTP', (t) => {
  for (const [fields, type] of [
    [{ type: 'discover', client: biosRom }, 'offer'],
    [
      {
        type: 'request',
        client: biosRom,
        more: [requested('10.77.0.150'), server('10.77.0.10')],
      },
      'ack',
    ],
  ] as const) {
    const reply = readReply(decisionFor(fields))
    t.equal(reply.type, type)
    t.equal(reply.yiaddr, '10.77.0.150')
    t.equal(reply.file, 'undionly.kpxe')
    t.equal(reply.text(option.vendorClass), 'PXEClient')
    t.equal(
      reply.hexOfOption(option.vendorInformation),
      '060108ff',
      'the client asks no other boot server',
    )
    t.equal(reply.hexOfOption(option.clientMachineId), `00${uuid}`)
    t.equal(fromUtf8(reply.bytes.subarray(44, 54)), '10.77.0.10', 'sname')
    t.equal(reply.hexOfOption(option.leaseTime), '00000e10')
    t.equal(reply.hexOfOption(option.renewalTime), '00000708')
    t.equal(reply.hexOfOption(option.rebindingTime), '00000c4e')
    t.equal(reply.hexOfOption(option.subnetMask), 'ffffff00')
    t.equal(reply.hexOfOption(option.domainNameServer), '0a4d00020a4d0003')
    t.equal(reply.hexOfOption(option.broadcastAddress), '0a4d00ff')
  }
  t.end()
})

t.test('UEFI PXE on x64, architecture 7 or 9, gets shim', (t) => {
  for (const architecture of [7, 9]) {
    const client = ovmf.map(([code, value]) =>
      code === option.clientArchitecture
        ? ([code, new Uint8Array([0, architecture])] as const)
        : ([code, value] as const),
    )
    const offer = readReply(decisionFor({ type: 'discover', client }))
    t.equal(offer.file, 'shimx64.efi')
    t.equal(
      offer.hexOfOption(option.vendorInformation),
      '060108ff',
      'without option 43, OVMF fails with PXE-E16',
    )
  }
  t.end()
})

t.test('UEFI HTTP gets an absolute URL as the last option, terminated by a NUL', (t) => {
  const offer = readReply(decisionFor({ type: 'discover', client: ovmfHttp }))
  t.equal(offer.text(option.vendorClass), 'HTTPClient')
  t.equal(offer.file, 'http://10.77.0.10:7380/boot/shimx64.efi')
  t.equal(offer.text(option.bootFile), `${offer.file}\0`)
  t.equal(offer.order.at(-1), option.bootFile)
  t.equal(offer.hexOfOption(option.vendorInformation), undefined)
  t.end()
})

t.test('iPXE gets the script and is told not to wait for a proxy DHCP server', (t) => {
  const raw = ipxe
  const withLengthByte = ipxe.map(([code, value]) =>
    code === option.userClass ? ([code, utf8('\x04iPXE')] as const) : ([code, value] as const),
  )
  const withoutFeatures = ipxe.filter(([code]) => code !== option.ipxe)
  for (const client of [raw, withLengthByte, withoutFeatures]) {
    const offer = readReply(decisionFor({ type: 'discover', client }))
    t.equal(
      offer.file,
      'http://10.77.0.10:7380/boot/script.ipxe?mac=52:54:00:12:34:56' +
        '&uuid=c0ffee00-1122-3344-5566-778899aabbcc',
    )
    t.equal(
      offer.hexOfOption(option.vendorClass),
      undefined,
      'class PXEClient would make iPXE wait longer',
    )
    t.equal(offer.hexOfOption(option.ipxe), 'b00101')
  }
  t.end()
})

t.test('an iPXE in ROM without HTTP support loads the iPXE of this node', (t) => {
  const client = ipxe.map(([code, value]) =>
    code === option.ipxe ? ([code, fromHex('180101')] as const) : ([code, value] as const),
  )
  t.equal(readReply(decisionFor({ type: 'discover', client })).file, 'undionly.kpxe')
  t.end()
})

t.test('an operating system or a phone gets an address and no boot file', (t) => {
  const view = { ...bound, hostname: 'm1' }
  const offer = readReply(decisionFor({ type: 'discover', client: udhcpc }, view))
  t.same(offer.order, [53, 54, 51, 58, 59, 1, 3, 6, 12, 28, 61])
  const withDomain = decide(
    parse(request({ type: 'discover', client: udhcpc })),
    { ...link, searchDomain: 'lab.example' },
    view,
  )
  t.equal(readReply(withDomain).text(option.domainName), 'lab.example')
  t.equal(offer.siaddr, '0.0.0.0')
  t.equal(offer.file, '')
  t.equal(offer.hexOfOption(option.clientIdentifier), '01525400123456', 'RFC 6842')
  const imitation = readReply(
    decisionFor({ type: 'discover', client: [[option.vendorClass, utf8('PXEClient')]] }),
  )
  t.equal(imitation.file, '', 'a vendor class without option 93 is not firmware')
  t.end()
})

t.test('firmware for which no loader is built gets no reply', (t) => {
  for (const architecture of [11, 31]) {
    const client = biosRom.map(([code, value]) =>
      code === option.clientArchitecture
        ? ([code, new Uint8Array([0, architecture])] as const)
        : ([code, value] as const),
    )
    t.same(decisionFor({ type: 'discover', client }, unbound), {
      kind: 'no-reply',
      reason: 'no-loader',
    })
  }
  t.end()
})

t.test('a new machine gets a binding before it gets a reply', (t) => {
  t.same(decisionFor({ type: 'discover', client: biosRom }, unbound), {
    kind: 'needs-binding',
    mac,
    address: undefined,
  })
  const elsewhere = { ...bound, binding: { mac, address: ip('10.99.0.5'), isExpired: false } }
  t.equal(
    decisionFor({ type: 'discover' }, elsewhere).kind,
    'needs-binding',
    'the machine moved to another link',
  )
  t.end()
})

t.test('an expired binding is renewed in the store before the machine gets a reply', (t) => {
  const binding = { mac, address: ip('10.77.0.150'), isExpired: true }
  const expired = { ...bound, binding }
  const decisionOf = (fields: DhcpClientRequest): string => decisionFor(fields, expired).kind
  t.equal(decisionOf({ type: 'discover', client: biosRom }), 'needs-binding')
  t.equal(decisionOf({ type: 'request', more: [requested('10.77.0.150')] }), 'needs-binding')
  t.equal(decisionOf({ type: 'request', ciaddr: binding.address }), 'needs-binding')
  t.equal(decisionOf({ type: 'request', more: [requested('10.77.0.9')] }), 'reply', 'a NAK')
  t.end()
})

t.test('the reply to a REQUEST depends on the state of the client and on its binding', (t) => {
  const select = (fields: Omit<DhcpClientRequest, 'type'>, view = bound): Decision =>
    decisionFor({ type: 'request', client: udhcpc, ...fields }, view)
  const cases: readonly [string, Decision, string][] = [
    [
      'selecting this node: ACK',
      select({ more: [requested('10.77.0.150'), server('10.77.0.10')] }),
      'ack 255.255.255.255:68',
    ],
    [
      'selecting another boot node: that node replies',
      select({ more: [requested('10.77.0.150'), server('10.77.0.11')] }),
      'other-server-chosen',
    ],
    [
      'selecting this node with an address it never offered: NAK',
      select({ more: [requested('10.77.0.77'), server('10.77.0.10')] }),
      'nak 255.255.255.255:68',
    ],
    [
      'after a restart, with its own address: any node says ACK',
      select({ more: [requested('10.77.0.150')] }),
      'ack 255.255.255.255:68',
    ],
    [
      'after a restart, with an address that differs from its binding: NAK',
      select({ more: [requested('10.77.0.151')] }),
      'nak 255.255.255.255:68',
    ],
    [
      'after a restart, from a machine without a binding: no reply, not even a NAK',
      select({ more: [requested('10.77.0.151')] }, unbound),
      'unknown-machine',
    ],
    ['renewing: unicast', select({ ciaddr: ip('10.77.0.150') }), 'ack 10.77.0.150:68'],
    [
      'renewing, from a machine without a binding: no reply',
      select({ ciaddr: ip('10.77.0.150') }, unbound),
      'unknown-machine',
    ],
    [
      'renewing an address that differs from its binding: NAK, by broadcast',
      select({ ciaddr: ip('10.77.0.160') }),
      'nak 255.255.255.255:68',
    ],
    [
      'after a restart, with an address of another network: NAK, even without a binding',
      select({ more: [requested('192.168.50.120')] }, unbound),
      'nak 255.255.255.255:68',
    ],
    [
      'after a restart, with an address of another subnet of this cluster: its boot node answers',
      select({ more: [requested('10.79.0.120')] }, unbound),
      'off-link',
    ],
    ['a REQUEST that names no address', select({}), 'no-requested-address'],
  ]
  for (const [title, decision, expected] of cases) {
    const outcome =
      decision.kind === 'reply'
        ? `${decision.reply.message} ${readReply(decision).to}`
        : decision.kind === 'no-reply'
          ? decision.reason
          : decision.kind
    t.equal(outcome, expected, title)
  }
  t.end()
})

t.test('a refused renewal is also sent to the address of the client', (t) => {
  const renewal = decisionFor({ type: 'request', ciaddr: ip('10.77.0.151') })
  const client = { address: ip('10.77.0.151'), port: 68 }
  t.match(
    renewal,
    { reply: { message: 'nak', alsoTo: client } },
    'some clients receive no broadcasts',
  )
  const start = decisionFor({ type: 'request', more: [requested('10.77.0.151')] })
  t.equal(start.kind === 'reply' && start.reply.alsoTo, undefined)
  t.end()
})

t.test('a NAK carries no address', (t) => {
  const nak = readReply(decisionFor({ type: 'request', more: [requested('10.77.0.151')] }))
  t.equal(nak.type, 'nak')
  t.equal(nak.yiaddr, '0.0.0.0')
  t.same(nak.order, [53, 54, 56])
  t.end()
})

t.test('INFORM is answered without an address or a lease', (t) => {
  const reply = readReply(
    decisionFor({ type: 'inform', client: udhcpc, ciaddr: ip('10.77.0.99') }, unbound),
  )
  t.equal(reply.type, 'ack')
  t.equal(reply.yiaddr, '0.0.0.0')
  t.equal(reply.hexOfOption(option.leaseTime), undefined)
  t.equal(reply.to, '10.77.0.99:68')
  const elsewhere = decisionFor({ type: 'inform', ciaddr: ip('192.0.2.1') }, unbound)
  t.same(elsewhere, { kind: 'no-reply', reason: 'off-link' }, 'nothing is sent off the link')
  t.end()
})

t.test('DECLINE quarantines only an address that the client itself was given', (t) => {
  const decisionForDecline = (address: string, view = bound): Decision =>
    decisionFor({ type: 'decline', more: [requested(address), server('10.77.0.10')] }, view)
  t.same(decisionForDecline('10.77.0.150'), { kind: 'quarantine', mac, address: ip('10.77.0.150') })
  t.same(decisionForDecline('10.77.0.151'), { kind: 'no-reply', reason: 'declined-other-address' })
  t.same(decisionForDecline('10.77.0.150', unbound), {
    kind: 'no-reply',
    reason: 'declined-other-address',
  })
  t.end()
})

t.test('a machine gets a declined address back by renewing it', (t) => {
  const address = ip('10.77.0.150')
  const renewal = { type: 'request', ciaddr: address } as const
  const declined = { ...unbound, declined: address }
  const reboundElsewhere = {
    ...declined,
    binding: { mac, address: ip('10.77.0.151'), isExpired: false },
  }
  for (const view of [declined, reboundElsewhere]) {
    t.match(decisionFor(renewal, view), { kind: 'needs-binding', mac, address })
  }
  const restarted = decisionFor({ type: 'request', more: [requested('10.77.0.150')] }, declined)
  t.match(restarted, { reason: 'unknown-machine' }, 'a booting machine is not using it yet')
  t.end()
})

t.test('RELEASE keeps the binding', (t) => {
  t.same(decisionFor({ type: 'release', ciaddr: ip('10.77.0.150') }), {
    kind: 'no-reply',
    reason: 'released',
  })
  t.end()
})

t.test('a client that chose another DHCP server reveals that server', (t) => {
  const decision = decisionFor({
    type: 'request',
    more: [requested('10.77.0.40'), server('10.77.0.254')],
  })
  const address = ip('10.77.0.40')
  t.same(decision, { kind: 'foreign-server', server: ip('10.77.0.254'), mac, address })
  t.end()
})

t.test(
  'the relay agent option is echoed last, and replies fit the size that the client accepts',
  (t) => {
    const relay = [option.relayAgent, fromHex('0104deadbeef')] as const
    const offer = readReply(decisionFor({ type: 'discover', client: ovmfHttp, more: [relay] }))
    t.same(offer.order.slice(-2), [option.bootFile, option.relayAgent])
    t.equal(offer.hexOfOption(option.relayAgent), '0104deadbeef')
    const longIdentifier = [option.clientIdentifier, new Uint8Array(250)] as const
    const longRelayOption = [option.relayAgent, new Uint8Array(250)] as const
    t.same(
      decisionFor({
        type: 'discover',
        client: udhcpc.slice(1),
        more: [longIdentifier, longRelayOption],
      }),
      {
        kind: 'no-reply',
        reason: 'does-not-fit',
      },
    )
    const largeMaximumSize = [option.maximumMessageSize, new Uint8Array([0xff, 0])] as const
    t.equal(
      decisionFor({ type: 'discover', more: [longIdentifier, longRelayOption, largeMaximumSize] })
        .kind,
      'reply',
    )
    t.end()
  },
)

t.test('a packet that is not DHCP is malformed, with a reason', (t) => {
  const good = request({ type: 'discover', client: biosRom })
  const changed = (at: number, value: number): Uint8Array => {
    const bytes = good.slice()
    bytes[at] = value
    return bytes
  }
  const reasons: readonly [Uint8Array, string][] = [
    [new Uint8Array(0), 'too-short'],
    [good.subarray(0, 239), 'too-short'],
    [new Uint8Array(1473), 'too-long'],
    [changed(236, 0), 'not-dhcp'],
    [changed(0, 3), 'not-dhcp'],
    [changed(1, 6), 'not-ethernet'],
    [changed(2, 16), 'not-ethernet'],
    [changed(28, 0x01), 'bad-mac'],
    [changed(241, 255), 'bad-options'],
    [changed(240, 0), 'bad-options'],
    [changed(242, 77), 'no-message-type'],
  ]
  for (const [bytes, reason] of reasons) {
    const decoded = decodePacket(bytes)
    t.equal(decoded.kind === 'malformed' && decoded.reason, reason)
  }
  t.end()
})

t.test('split options and overloaded fields are read as one set', (t) => {
  const bytes = request({
    type: 'discover',
    more: [
      [option.overload, new Uint8Array([1])],
      [option.hostName, utf8('long-')],
      [option.hostName, utf8('name')],
    ],
  })
  bytes.set([50, 4, 10, 77, 0, 150, 255], 108)
  const { options } = parse(bytes)
  t.equal(fromUtf8(options.get(option.hostName) as Uint8Array), 'long-name')
  t.equal(ipv4FromBytes(options.get(option.requestedAddress)), ip('10.77.0.150'))
  t.end()
})
