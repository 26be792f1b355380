import t from 'tap'
import { findBootLink } from '../../../src/core/netboot/boot-link.ts'
import { ip } from './clients.ts'

const link = (name: string, digit: number, address: string) => ({
  name,
  mac: `52:54:00:00:00:0${digit}`,
  address,
  prefixLength: 24,
})
const officeNic = link('eth0', 1, '192.168.0.5')
const bootNic = link('eth1', 2, '10.0.0.5')
const vlan = link('vlan7', 2, '10.77.0.150')

t.test('a netbooted machine serves network boot on the interface it booted from', (t) => {
  const links = [officeNic, bootNic, vlan]
  const { mac } = bootNic
  t.equal(findBootLink(links, { server: ip('10.77.0.10'), mac }), vlan, 'a VLAN on the boot NIC')
  t.equal(
    findBootLink(links, { server: undefined, mac }),
    bootNic,
    'booted from disk: match by MAC',
  )
  t.equal(
    findBootLink(links, { server: ip('10.99.0.1'), mac }),
    bootNic,
    'the boot node is on no local subnet: match by MAC',
  )
  t.equal(findBootLink(links, { server: undefined, mac: undefined }), undefined)
  t.equal(
    findBootLink([officeNic], { server: undefined, mac }),
    undefined,
    'no other network is chosen',
  )
  t.end()
})
