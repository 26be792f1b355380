/**
 * A container on another machine sent DISCOVER and DECLINE with the MAC address of an admitted machine. Within a
 * minute, every address of the pool was in quarantine (not offered, because it had been declined) for 30 days, and the
 * next machine got no address.
 */
import t from 'tap'
import type { Mac } from '../../../src/core/netboot/hardware.ts'
import { ip, mac, requestedIpOption, serverIdOption } from '../../core/netboot/clients.ts'
import { bootLink, simulatedLink, unconfigured } from '../../node/boot/simulated-link.ts'

const newcomer = '52:54:00:00:00:99' as Mac
const serverId = serverIdOption(bootLink.link.address)

t.test('DHCP packets with the source address of another host are ignored', async (t) => {
  const { bindings, lease, send, wait } = await simulatedLink(t)
  const address = (await lease({})) ?? ''
  // The container's packets arrive with the address of its host.
  const host = { address: '10.77.0.200', port: 40_000 }
  for (let round = 0; round < 250; round += 1) {
    wait(1000)
    t.same(await send({ type: 'discover' }, host), [])
    await send({ type: 'decline', extraOptions: [requestedIpOption(address), serverId] }, host)
    await send(
      {
        type: 'decline',
        extraOptions: [requestedIpOption(address), serverId],
        giaddr: ip(host.address),
      },
      host,
    )
  }
  t.equal(bindings.lookup(mac, bootLink)?.address, ip(address))
  t.ok(await lease({ mac: newcomer }), 'the next machine gets an address')
})

t.test('a host on the link cannot exhaust the pool by impersonating one machine', async (t) => {
  const { lease, send, wait } = await simulatedLink(t)
  for (let round = 0; round < 250; round += 1) {
    wait(1000)
    const address = await lease({})
    t.ok(address)
    await send(
      { type: 'decline', extraOptions: [requestedIpOption(address ?? ''), serverId] },
      unconfigured,
    )
  }
  t.ok(await lease({ mac: newcomer }))
})
