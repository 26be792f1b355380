/**
 * A DHCP client sends DECLINE when its new address is already in use by another host. A single spoofed DECLINE
 * removed a machine's address binding, although the machine was still using that address. The machine's renewals
 * then got no response, and it lost the address when the lease ended.
 */
import t from 'tap'
import { ip, mac, requestedIpOption, serverIdOption } from '../../core/netboot/clients.ts'
import { bootLink, simulatedLink, unconfigured } from '../../node/boot/simulated-link.ts'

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
