/**
 * Tests the replies in proxy mode, in which another DHCP server assigns the addresses. The expectations come from
 * measurements with EDK2 and iPXE.
 */
import t from 'tap'
import { fromHex, fromUtf8, toHex } from '../../../src/base/encoding/bytes.ts'
import { decide, decideBootServerRequest } from '../../../src/core/netboot/dhcp/decide.ts'
import type { Decision } from '../../../src/core/netboot/dhcp/decide.ts'
import type { LinkContext } from '../../../src/core/netboot/dhcp/link.ts'
import { option } from '../../../src/core/netboot/dhcp/options.ts'
import { updateAfterProbe, initialOtherServer } from '../../../src/core/netboot/dhcp/probe.ts'
import { encodeProbe, findOfferingServer } from '../../../src/core/netboot/dhcp/probe.ts'
import { missedProbesMax } from '../../../src/core/netboot/dhcp/probe.ts'
import { findClientSubnet } from '../../../src/core/netboot/dhcp/sender.ts'
import { formatIpv4 } from '../../../src/base/network/ipv4.ts'
import {
  biosRom,
  machineWithBinding,
  ip,
  ipxe,
  link,
  mac,
  ovmf,
  ovmfHttp,
  parse,
} from './clients.ts'
import {
  request,
  requestedIpOption,
  serverIdOption,
  udhcpc,
  machineWithoutBinding,
} from './clients.ts'
import type { DhcpClientRequest } from './clients.ts'

const proxy: LinkContext = { ...link, mode: 'proxy' }

/** The parts of a reply that clients read. */
function summary(decision: Decision): Record<string, unknown> {
  if (decision.kind !== 'reply') return { ...decision }
  const { bytes, to } = decision.reply
  const packet = parse(bytes)
  const file = fromUtf8(bytes.subarray(108, 236))
  return {
    type: packet.messageType,
    to: `${formatIpv4(to.address)}:${to.port}`,
    ciaddr: formatIpv4(packet.ciaddr),
    yiaddr: formatIpv4(packet.yiaddr),
    siaddr: formatIpv4(packet.siaddr),
    file: file.slice(0, file.indexOf('\0')),
    vendorClass: fromUtf8(packet.options.get(option.vendorClass) ?? new Uint8Array()),
    options: [...packet.options.keys()],
  }
}

t.test('firmware and iPXE get a boot file, and no address', (t) => {
  const discover = (client: DhcpClientRequest['client'] = []) =>
    summary(decide(parse(request({ type: 'discover', client })), proxy, machineWithoutBinding))
  const offer = {
    type: 'offer',
    to: '255.255.255.255:68',
    ciaddr: '0.0.0.0',
    yiaddr: '0.0.0.0',
    siaddr: '10.77.0.10',
    vendorClass: 'PXEClient',
  }
  t.same(discover(biosRom), { ...offer, file: 'undionly.kpxe', options: [53, 54, 60, 43, 97] })
  const uefi = { ...offer, file: 'shimx64.efi', options: [53, 54, 60, 97] }
  t.same(discover(ovmf), uefi, 'UEFI asks port 4011 for the file, because option 43 is missing')
  t.same(discover(ovmfHttp), {
    ...offer,
    file: 'http://10.77.0.10:7380/boot/shimx64.efi',
    vendorClass: 'HTTPClient',
    options: [53, 54, 60, 97, 67],
  })
  const script = `http://10.77.0.10:7380/boot/script.ipxe?mac=${mac}`
  t.match(discover(ipxe), { ...offer, options: [53, 54, 60, 97] })
  t.ok(String(discover(ipxe)['file']).startsWith(script))
  t.match(discover(udhcpc), { reason: 'proxy-mode' }, 'an operating system gets no response')
  t.end()
})

t.test('the reply to a request on port 4011 goes to the source port', (t) => {
  const ciaddr = ip('10.77.0.40')
  const ask = (port: number, fields: Partial<DhcpClientRequest> = {}) => {
    const packet = parse(request({ type: 'request', client: ovmf, ciaddr, ...fields }))
    return decideBootServerRequest(packet, { address: ciaddr, port }, proxy, machineWithoutBinding)
  }
  const ack = { type: 'ack', ciaddr: '10.77.0.40', yiaddr: '0.0.0.0', siaddr: '10.77.0.10' }
  t.match(summary(ask(4011)), { ...ack, to: '10.77.0.40:4011', file: 'shimx64.efi' })
  t.match(summary(ask(68, { client: biosRom })), { to: '10.77.0.40:68', file: 'undionly.kpxe' })
  t.match(summary(ask(4011, { client: udhcpc })), { reason: 'proxy-mode' })
  t.match(summary(ask(4011, { ciaddr: ip('192.0.2.1') })), { reason: 'off-link' })
  const chosenItem = [option.vendorInformation, fromHex('470480010000ff')] as const
  const response = ask(4011, { extraOptions: [chosenItem] })
  const { options } = parse(response.kind === 'reply' ? response.reply.bytes : new Uint8Array())
  t.equal(toHex(options.get(option.vendorInformation) ?? new Uint8Array()), '470480010000ff')
  t.end()
})

t.test(
  'in proxy mode, a node renews only the leases that its cluster has issued, and sends no NAK',
  (t) => {
    const ask = (fields: Omit<DhcpClientRequest, 'type'>, view = machineWithBinding) =>
      summary(decide(parse(request({ type: 'request', client: udhcpc, ...fields })), proxy, view))
    t.match(ask({ ciaddr: ip('10.77.0.150') }), { type: 'ack', yiaddr: '10.77.0.150' })
    t.match(
      ask({ ciaddr: ip('10.77.0.40') }),
      { reason: 'proxy-mode' },
      'the renewal of a lease from the other server gets no reply',
    )
    t.match(
      ask({ extraOptions: [requestedIpOption('10.77.0.150')] }),
      { reason: 'proxy-mode' },
      'a REQUEST after a restart gets no reply',
    )
    const chosen = ask({
      extraOptions: [requestedIpOption('10.77.0.40'), serverIdOption('10.77.0.1')],
    })
    t.match(chosen, { kind: 'foreign-server', address: ip('10.77.0.40') })
    const extraOptions = [requestedIpOption('10.77.0.40'), serverIdOption('10.77.0.1')]
    const fromContainer = ask({ ciaddr: ip('10.77.0.41'), extraOptions })
    t.match(fromContainer, { address: undefined }, 'option 50 is ignored when ciaddr is set')
    t.end()
  },
)

t.test('a probe finds other DHCP servers, but no boot node of this cluster', (t) => {
  const probe = { mac, xid: 7 }
  const packet = parse(encodeProbe(mac, probe.xid))
  const sender = { address: ip('10.77.0.11'), port: 68 }
  const refused = { kind: 'refused', fault: 'sender-mismatch' } as const
  t.same(findClientSubnet(packet, sender, link.subnet, []), refused, 'boot nodes drop the probe')
  const reply = decide(packet, { ...link, ownAddress: ip('10.77.0.1') }, machineWithBinding)
  const offer = reply.kind === 'reply' ? reply.reply.bytes : new Uint8Array()
  t.equal(findOfferingServer(offer, ip('10.77.0.1'), probe), ip('10.77.0.1'))
  t.equal(findOfferingServer(offer, ip('10.77.0.1'), { ...probe, xid: 8 }), undefined)
  const proxyOffer = decide(
    parse(request({ type: 'discover', client: ovmf })),
    proxy,
    machineWithBinding,
  )
  const bytes = proxyOffer.kind === 'reply' ? proxyOffer.reply.bytes : new Uint8Array()
  const xid = parse(bytes).xid
  t.equal(
    findOfferingServer(bytes, ip('10.77.0.1'), { mac, xid }),
    undefined,
    'the offer of another proxy is ignored',
  )
  t.end()
})

t.test('a node leaves proxy mode only after the other server misses several probes', (t) => {
  const unknown = initialOtherServer(undefined)
  t.equal(unknown.mode, 'proxy')
  t.equal(updateAfterProbe(unknown, undefined).mode, 'full', 'there has been no other server')
  let known = updateAfterProbe(unknown, ip('10.77.0.1'))
  for (let missed = 1; missed < missedProbesMax; missed += 1) {
    known = updateAfterProbe(known, undefined)
    t.match(known, { mode: 'proxy', server: ip('10.77.0.1') }, `${missed} missed`)
  }
  t.match(updateAfterProbe(known, ip('10.77.0.1')), { mode: 'proxy', missedProbes: 0 })
  t.match(updateAfterProbe(known, undefined), { mode: 'full', server: undefined })
  t.end()
})
