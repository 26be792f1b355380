/**
 * The nftables scripts of a machine that takes a floating address. They may run repeatedly: `flush table` removes the
 * rules, and keeps what the sets have learnt.
 */
import { overlayLinkPrefix, vxlanDevice } from '../../base/network/overlay.ts'

export const arpTable = 'arp jangada-floating'

/**
 * A node that has stopped or hangs cannot release its address. So the kernel itself stops answering ARP while another
 * machine announces the address. A single announcement does not count: it may be the last one of the previous holder.
 * Probes are always answered, because two holders find each other with them.
 */
export const silenceRules = (addresses: readonly string[], ownMacs: readonly string[]): string => `
table ${arpTable} {
  set addresses { type ipv4_addr; elements = { ${addresses.join(', ')} }; }
  set own { type ether_addr; elements = { ${[...new Set(ownMacs)].join(', ')} }; }
  set announced { type ipv4_addr; flags dynamic, timeout; timeout 10s; }
  set silenced { type ipv4_addr; flags dynamic, timeout; timeout 3s; }
  chain listen { type filter hook input priority 0; }
  chain silence { type filter hook output priority 0; }
}
flush table ${arpTable}
flush set ${arpTable} silenced
add rule ${arpTable} listen arp saddr ip @addresses arp saddr ether != @own update @announced { arp saddr ip limit rate over 6/minute burst 2 packets } update @silenced { arp saddr ip }
add rule ${arpTable} silence arp saddr ip @silenced arp daddr ip != 0.0.0.0 drop
`

export const ipTable = 'ip jangada-floating'
/** The timeout is that of an established connection in conntrack. */
const connectionSet = (name: string, type: string): string =>
  `set ${name} { type ${type}; flags dynamic, timeout; timeout 5d; size 131072; }`
const endpoint = 'ipv4_addr . inet_service'
const client = 'ct original ip saddr . ct original proto-src'
const packet = 'ip saddr . tcp sport . ip daddr . tcp dport'
const reply = 'ip daddr . tcp dport . ip saddr . tcp sport'

/**
 * Keeps the connections to containers on the old and the new holder. Their packets reach the container's machine
 * directly before a move and through the overlay after it, or the other way round. Conntrack takes them for a second
 * connection with the same replies, and changes the client's port, so the container would reset the connection.
 *
 * These rules drop that packet, and from then on track the connection in one conntrack zone for each of the two ways.
 * Replies take the way of the client's latest packet. Deleting the old entry would be simpler, but would stall a client
 * that only waits for a response.
 */
export const movedConnectionRules = `
table ${ipTable} {
  ${connectionSet('moved', endpoint)}
  ${connectionSet('replies-by-overlay', `${endpoint} . ${endpoint}`)}
  ${connectionSet('replies-direct', `${endpoint} . ${endpoint}`)}
  chain choose-zone { type filter hook prerouting priority raw; }
  chain follow-client { type filter hook postrouting priority srcnat + 10; }
}
flush table ${ipTable}
table ${ipTable} {
  chain choose-zone {
    tcp flags & (syn | ack) == syn delete @moved { ip saddr . tcp sport } accept
    iifname "${vxlanDevice}" ip saddr . tcp sport @moved ct zone set 7381
    iifname != "${vxlanDevice}" ip saddr . tcp sport @moved ct zone set 7382
    ${packet} @replies-by-overlay ct zone set 7381
    ${packet} @replies-direct ct zone set 7382
  }
  chain follow-client {
    ct direction reply accept
    ct zone 7381 update @replies-by-overlay { ${reply} } delete @replies-direct { ${reply} } update @moved { ${client} } accept
    ct zone 7382 update @replies-direct { ${reply} } delete @replies-by-overlay { ${reply} } update @moved { ${client} } accept
    ct state != new accept
    delete @replies-direct { ${reply} } delete @replies-by-overlay { ${reply} }
    oifname "${vxlanDevice}" accept
    oifname != "${overlayLinkPrefix}*" ct status & dnat == 0 accept comment "not for a container of this machine"
    tcp flags & syn == 0 ct status snat add @moved { ${client} } drop
  }
}
`
