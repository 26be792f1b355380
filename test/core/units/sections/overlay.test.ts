import t from 'tap'
import { parseContainerUnit } from '../../../../src/core/units/container-unit.ts'

const parse = (rules: string, flags = '', name = 'web@2.service') =>
  parseContainerUnit(
    name,
    `[Service]\nExecStart=/usr/bin/docker run ${flags} nginx\n[X-Fleet]\n${rules}\n`,
  )

t.test('names and ports are read for each instance', async (t) => {
  const rules = 'OverlayNetwork=shop:Web,web-%i\nServicePort=127.0.0.1:53-54:5353-5354/udp'
  t.ok(parse(rules, '', 'web@.service').ok)
  const ports = [53, 54].map((port) => ({
    port,
    target: port + 5300,
    protocol: 'udp',
    hostAddress: '127.0.0.1',
  }))
  t.match(parse(rules), {
    spec: {
      overlay: {
        networks: [
          { name: 'shop', aliases: ['web', 'web-2'], serviceAliases: { 0: 'web', length: 1 } },
        ],
        ports,
      },
    },
  })
})

t.test('a port can be limited to addresses and subnets', async (t) => {
  const parsed = parse(
    'OverlayNetwork=a\nServicePort=10.0.0.5:80:80\nServicePort=10.1.0.0/16:80:81\nServicePort=0.0.0.0:82:82',
  )
  t.same(parsed.ok && parsed.spec.overlay?.ports.map(({ hostAddress }) => hostAddress), [
    '10.0.0.5',
    '10.1.0.0/16',
    undefined,
  ])
})

t.test('only ports that are published on all addresses are forwarded', async (t) => {
  const parsed = parse('ForwardPorts=true', '-p 8080:80 -p 127.0.0.1:9000:9000 -p 443')
  t.same(parsed.ok && parsed.spec.forwardedPorts, [{ protocol: 'tcp', port: 8080, target: 8080 }])
})

t.test('settings that cannot work are refused', async (t) => {
  for (const [rules, reason, flags] of [
    ['ServicePort=80:80', /needs OverlayNetwork=/],
    [
      'OverlayNetwork="a%i" "b%i" "c%i" "d%i"\nOverlayNetwork=e%i:x',
      /at most 4 networks can have a/,
    ],
    ['OverlayNetwork=a:b/c', /expected NETWORK/],
    ['OverlayNetwork=a\nServicePort=80', /expected \[ADDRESS:\]PORT/],
    ['OverlayNetwork=a\nServicePort=127.0.0.2:80:80', /only loopback address/],
    ['OverlayNetwork=a\nServicePort=10.0.0.1/24:80:80', /a subnet such as/],
    ['OverlayNetwork=a\nServicePort=10.0.0.0/33:80:80', /a subnet such as/],
    ['OverlayNetwork=a\nServicePort=[::1]:80:80', /an IPv4 address/],
    ['OverlayNetwork=a\nEndpointMode=ipvs', /expected vip or dnsrr/],
    ['EndpointMode=vip', /needs OverlayNetwork=/],
    ['OverlayNetwork=a\nServicePort=7381:80', /Jangada's own ports/],
    ['OverlayNetwork=a\nServicePort=80:80\nServicePort=80:81', /only once/],
    ['OverlayNetwork=a\nServicePort=1000-2000:1000-2000', /at most 256 ports/],
    ['UpdateOrder=start-first\nFencing=stop', /never runs a unit twice/],
    ['UpdateOrder=start-first\nKeepAnonymousVolumes=true', /write to the same volumes/],
    ['UpdateOrder=start-first', /cannot publish the same port/, '-p 80:80'],
    ['AutoRemove=true', /needs WaitForAttach=true/],
    ['AutoRemove=true\nWaitForAttach=true\nGlobal=true', /cannot be global/],
    ['OrderScope=rack', /expected machine or cluster/],
  ] as const) {
    t.match(parse(rules, flags), { problems: [{ reason }] }, rules)
  }
})

t.test('a network that is named twice has the names of both lines', async (t) => {
  const parsed = parse('OverlayNetwork=shop:web\nOverlayNetwork=shop:www,web-%i')
  t.same(parsed.ok && parsed.spec.overlay?.networks, [
    { name: 'shop', aliases: ['web', 'www', 'web-2'], serviceAliases: ['web', 'www'] },
  ])
})
