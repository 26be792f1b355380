import t from 'tap'
import { formatIpv4, formatSubnet, overlap, parseSubnet } from '../../../src/base/network/ipv4.ts'
import {
  effectiveSettings,
  findSubnetFault,
  subnetSettings,
} from '../../../src/core/netboot/subnet-settings.ts'
import type { NodeNetwork } from '../../../src/core/netboot/subnet-settings.ts'
import type { SubnetRecord } from '../../../src/core/records/schemas/boot.ts'
import { ip } from './clients.ts'

const subnet = { address: ip('10.77.0.10'), prefixLength: 24 }
const empty: SubnetRecord = { v: 1, subnet: '10.77.0.0/24' }

/** The record with these settings. Throws if a value is not allowed. */
function withSettings(values: Readonly<Record<string, string>>, subnetName = empty.subnet) {
  let record: SubnetRecord = { v: 1, subnet: subnetName }
  for (const [name, text] of Object.entries(values)) {
    const changed = subnetSettings.find((known) => known.name === name)?.withValue(record, text)
    if (changed === undefined) throw new Error(`${name}=${text} is not allowed`)
    record = changed
  }
  return record
}

/** The effective settings as strings, keyed by name. */
const effectiveTexts = (
  record: SubnetRecord | undefined,
  node: NodeNetwork,
): Record<string, string> => {
  const settings = effectiveSettings(subnet, record, node)
  return Object.fromEntries(subnetSettings.map(({ name, format }) => [name, format(settings)]))
}

t.test('without settings, machines get the gateway and the name servers of the node', (t) => {
  const node = { router: ip('10.77.0.254'), nameServers: [ip('10.77.0.2'), ip('192.0.2.53')] }
  t.same(effectiveTexts(undefined, node), {
    range: '10.77.0.128-10.77.0.254',
    router: '10.77.0.254',
    'name-servers': '10.77.0.2,192.0.2.53',
    'ntp-servers': '',
    'search-domain': '',
    'lease-time': '1h',
    relay: '',
    dhcp: 'auto',
  })
  t.end()
})

t.test(
  'machines get neither a gateway on another subnet nor name servers that they cannot reach',
  (t) => {
    const node = { router: ip('192.168.1.1'), nameServers: [ip('10.77.0.2'), ip('192.0.2.53')] }
    t.match(effectiveTexts(undefined, node), { router: '', 'name-servers': '10.77.0.2' })
    const record = withSettings({ router: '10.77.0.1' })
    t.match(effectiveTexts(record, node), {
      router: '10.77.0.1',
      'name-servers': '10.77.0.2,192.0.2.53',
    })
    t.end()
  },
)

t.test('the settings of an operator replace the defaults, and `none` removes a default', (t) => {
  const node = { router: ip('10.77.0.1'), nameServers: [ip('10.77.0.2')] }
  const values = {
    range: '10.77.0.20-10.77.0.90',
    router: '10.77.0.3',
    'name-servers': '192.0.2.1,192.0.2.2',
    'ntp-servers': '10.77.0.4',
    'search-domain': 'lab.example.com',
    'lease-time': '90m',
    relay: '10.77.0.3,192.0.2.1',
    dhcp: 'proxy',
  }
  const record = withSettings(values)
  t.same(effectiveTexts(record, node), values)
  const none = withSettings({ router: 'none', 'name-servers': 'none' })
  t.match(effectiveTexts(none, node), { router: '', 'name-servers': '' })
  const restored = Object.keys(values).reduce(
    (changed, name) =>
      subnetSettings.find((known) => known.name === name)?.withValue(changed, '') ?? changed,
    record,
  )
  t.same(restored, empty)
  t.end()
})

t.test('malformed values are refused', (t) => {
  for (const [name, ...texts] of [
    ['range', '10.77.0.1', '10.77.0.1-', '10.77.0.1-10.77.0.2-10.77.0.3', 'a-b'],
    ['router', '10.77.0', '10.77.0.1,10.77.0.2', 'off'],
    ['name-servers', 'dns.example.com', '10.77.0.1,', Array(9).fill('10.77.0.1').join()],
    ['search-domain', '-a.example', 'a b', 'a..b', `${'a'.repeat(64)}.example`],
    ['relay', 'none', '10.77.0.1,x'],
    ['lease-time', '59s', '31d', '1.5h', '60'],
  ] as const) {
    for (const text of texts) t.throws(() => withSettings({ [name]: text }), `${name}=${text}`)
  }
  t.end()
})

t.test('settings that contradict each other are refused with the reason', (t) => {
  const faultOf = (
    values: Readonly<Record<string, string>>,
    others: readonly SubnetRecord[] = [],
  ) => findSubnetFault(withSettings(values), others)
  t.match(
    faultOf({ router: '10.78.0.1' }),
    '10.78.0.1 is not an address for a host of 10.77.0.0/24',
  )
  t.match(faultOf({ range: '10.77.0.20-10.77.0.255' }), '10.77.0.255 is not an address')
  t.match(faultOf({ range: '10.77.0.30-10.77.0.20' }), 'ends before it begins')
  const range = '10.77.0.1-10.77.0.50'
  t.match(faultOf({ range, router: '10.77.0.1' }), 'contains 10.77.0.1')
  t.match(faultOf({ range, 'name-servers': '192.0.2.1,10.77.0.50' }), 'contains 10.77.0.50')
  const wider = withSettings({ router: '10.76.0.1' }, '10.76.0.0/15')
  t.match(faultOf({ router: 'none' }, [wider]), 'overlaps 10.76.0.0/15')
  const neighbour = withSettings({ router: '10.78.0.1' }, '10.78.0.0/24')
  t.equal(faultOf({ range, router: '10.77.0.51' }, [neighbour]), undefined)
  t.end()
})

t.test(
  'on a subnet with a relay, the router defaults to the relay, and dhcp defaults to full',
  (t) => {
    const node = { router: ip('192.168.1.1'), nameServers: [ip('192.168.1.2')] }
    const relay = '192.168.1.1,10.77.0.1'
    const behindRelay = { router: '10.77.0.1', 'name-servers': '192.168.1.2', dhcp: 'full' }
    t.match(effectiveTexts(withSettings({ relay }), node), behindRelay)
    const faultOf = (values: Readonly<Record<string, string>>) =>
      findSubnetFault(withSettings(values), [])
    t.equal(faultOf({ relay }), undefined)
    t.match(faultOf({ relay, dhcp: 'auto' }), 'dhcp=auto does not work with a relay')
    t.match(faultOf({ relay, router: 'none' }), 'machines behind a relay need a router')
    t.match(faultOf({ relay: '192.168.1.1' }), 'machines behind a relay need a router')
    t.equal(faultOf({ relay: '192.168.1.1', router: '10.77.0.3' }), undefined)
    t.match(faultOf({ relay, range: '10.77.0.1-10.77.0.9' }), 'contains 10.77.0.1')
    t.end()
  },
)

t.test('a subnet is named by any of its addresses', (t) => {
  const parsed = parseSubnet('10.77.0.10/24')
  t.equal(parsed && formatSubnet(parsed), '10.77.0.0/24')
  t.equal(parsed && formatIpv4(parsed.address), '10.77.0.10')
  for (const bad of ['10.77.0.0', '10.77.0.0/7', '10.77.0.0/30', '10.77.0/24', 'x/24', '']) {
    t.equal(parseSubnet(bad), undefined, bad)
  }
  t.ok(overlap(subnet, { address: ip('10.0.0.0'), prefixLength: 8 }))
  t.notOk(overlap(subnet, { address: ip('10.77.1.0'), prefixLength: 24 }))
  t.end()
})
