/** A network card that has declined its reserved address gets another one, until the conflict has ended. */
import t from 'tap'
import type { Test } from 'tap'
import { utf8 } from '../../../src/base/encoding/bytes.ts'
import { option } from '../../../src/core/netboot/dhcp/options.ts'
import { replaceBindings } from '../../../src/node/boot/binding-writes.ts'
import { bindingsByAddress } from '../../../src/core/records/keyspace.ts'
import { readLocalRecord } from '../../../src/node/cluster-state/record-access.ts'
import { biosRom, ip, ipxe, mac, requestedIpOption, udhcpc } from '../../core/netboot/clients.ts'
import { bootLink, runLoopTurns, simulatedLink, unconfigured } from './simulated-link.ts'

const reserved = '10.77.0.20'
const leaseMs = bootLink.settings().leaseSeconds * 1000

async function setUpDeclinedReservation(t: Test) {
  /** The hosts that answer ARP, by address. */
  const hosts = new Map<string, string>()
  const link = await simulatedLink(t, bootLink, {}, hosts)
  const { operations } = replaceBindings([], {
    ...{ v: 1, mac, address: reserved, subnet: '10.77.0.0/24' },
    ...{ boundMs: 1, seenMs: 0, reserved: true },
  })
  await link.access.transact({ compare: [], then: operations, otherwise: [] })
  await runLoopTurns()
  t.equal(await link.lease({}), reserved)
  await link.send({ type: 'decline', extraOptions: [requestedIpOption(reserved)] }, unconfigured)
  const substitute = (await link.lease({})) ?? reserved
  t.not(substitute, reserved)
  const bindingAt = async (address: string) =>
    (await readLocalRecord(link.access, bindingsByAddress, address))?.value
  return { ...link, hosts, substitute, bindingAt }
}

t.test('a card gets its reserved address back after the conflict has ended', async (t) => {
  const { lease, send, wait, hosts, substitute, bindingAt } = await setUpDeclinedReservation(t)
  t.equal(await lease({}), substitute, 'the reserved address is in quarantine')
  wait(leaseMs)
  hosts.set(reserved, '52:54:00:00:00:99')
  t.equal(await lease({}), substitute, 'the other host still uses the address')
  wait(leaseMs)
  hosts.clear()
  const [renewal] = await send(
    { type: 'request', ciaddr: ip(substitute) },
    { address: substitute, port: 68 },
  )
  t.match(renewal, { messageType: 'ack', yiaddr: ip(substitute) }, 'a running machine stays')
  t.equal(await lease({}), reserved)
  t.match(await bindingAt(reserved), { reserved: true, declinedMs: undefined })
  t.match(await bindingAt(substitute), { mac, moved: true }, 'its lease may still be valid')
})

t.test('a machine keeps its address until its boot has ended', async (t) => {
  const { lease, wait, substitute } = await setUpDeclinedReservation(t)
  const initramfs = [
    ...ipxe.filter(([code]) => code !== option.vendorClass),
    [option.vendorClass, utf8('udhcp 1.35.0')] as const,
  ]
  wait(leaseMs - 1000)
  t.equal(await lease({ client: biosRom }), substitute)
  wait(2000)
  t.equal(await lease({ client: initramfs }), substitute)
  t.equal(await lease({ client: udhcpc }), substitute)
  t.equal(await lease({ client: biosRom }), reserved, 'the next boot')
})

t.test('without a quorum, a card keeps the address that it has', async (t) => {
  const { access, lease, wait, substitute } = await setUpDeclinedReservation(t)
  wait(leaseMs)
  access.transact = () => Promise.reject(new Error('no quorum'))
  t.equal(await lease({ client: biosRom }), substitute)
})
