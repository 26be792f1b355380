/**
 * A DHCP client sends DECLINE when its new address is already in use by another host. A single spoofed DECLINE
 * removed a machine's address binding, although the machine was still using that address. The machine's renewals
 * then got no response, and it lost the address when the lease ended.
 */
import t from 'tap'
import { replaceBindings } from '../../../src/node/boot/binding-writes.ts'
import { ip, mac, requestedIpOption, serverIdOption } from '../../core/netboot/clients.ts'
import {
  bootLink,
  runLoopTurns,
  simulatedLink,
  unconfigured,
} from '../../node/boot/simulated-link.ts'

t.test('a live machine keeps its address after a spoofed DECLINE', async (t) => {
  const { bindings, lease, send, wait } = await simulatedLink(t)
  const address = (await lease({})) ?? ''
  const decline = {
    type: 'decline',
    extraOptions: [requestedIpOption(address), serverIdOption(bootLink.link.address)],
  } as const
  const renew = () =>
    send({ type: 'request', ciaddr: ip(address) }, { address, port: 68 }).then(([reply]) => reply)

  await send(decline, unconfigured)
  t.equal(bindings.lookup(mac, bootLink), undefined)
  wait((bootLink.settings().leaseSeconds / 2) * 1000)
  t.match(await renew(), { messageType: 'ack', yiaddr: ip(address) })

  await send(decline, unconfigured)
  t.not(await lease({}), address, 'a host that pretends to be the machine gets another address')
  wait((bootLink.settings().leaseSeconds / 2) * 1000)
  t.match(await renew(), { messageType: 'ack', yiaddr: ip(address) })
  t.equal(bindings.lookup(mac, bootLink)?.address, ip(address))
})

t.test('a card gets its reserved address back at its first start after a conflict', async (t) => {
  const address = '10.77.0.20'
  const hosts = new Map([[address, '52:54:00:99:99:99']])
  const probe = { userOf: async (each: string) => hosts.get(each) }
  const { access, lease, send, wait } = await simulatedLink(t, bootLink, { probe })
  const record = { v: 1, mac, address, subnet: '10.77.0.0/24', boundMs: 1, seenMs: 0 } as const
  const then = replaceBindings([], { ...record, reserved: true }).operations
  await access.transact({ compare: [], then, otherwise: [] })
  await runLoopTurns()
  await send({ type: 'decline', extraOptions: [requestedIpOption(address)] }, unconfigured)
  const other = (await lease({})) ?? address
  t.not(other, address)
  const leaseMs = bootLink.settings().leaseSeconds * 1000
  wait(leaseMs)
  t.equal(await lease({}), other, 'the other host is still there')
  hosts.clear()
  wait(leaseMs)
  const renewal = await send({ type: 'request', ciaddr: ip(other) }, { address: other, port: 68 })
  t.match(renewal, [{ messageType: 'ack' }], 'a running machine keeps its address')
  t.equal(await lease({}), address)
})
