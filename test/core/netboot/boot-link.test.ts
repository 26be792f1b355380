import t from 'tap'
import { findBootLink } from '../../../src/core/netboot/boot-link.ts'
import { ip } from './clients.ts'

const link = (name: string, digit: number, address: string) => ({
  name,
  mac: `52:54:00:00:00:0${digit}`,
  address,
  prefixLength: 24,
})
const office = link('eth0', 1, '192.168.0.5')
const card = link('eth1', 2, '10.0.0.5')
const vlan = link('vlan7', 2, '10.77.0.150')

t.test('a netbooted machine serves network boot on the interface it booted from', (t) => {
  const links = [office, card, vlan]
  const { mac } = card
  t.equal(findBootLink(links, { server: ip('10.77.0.10'), mac }), vlan, 'a VLAN on the card')
  t.equal(findBootLink(links, { server: undefined, mac }), card, 'it started from its disk')
  t.equal(findBootLink(links, { server: ip('10.99.0.1'), mac }), card, 'its address has changed')
  t.equal(findBootLink(links, { server: undefined, mac: undefined }), undefined)
  t.equal(
    findBootLink([office], { server: undefined, mac }),
    undefined,
    'no other network is chosen',
  )
  t.end()
})
