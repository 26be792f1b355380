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
    isLoopback: true,
  }))
  t.match(parse(rules), {
    spec: { overlay: { networks: [{ name: 'shop', aliases: ['web', 'web-2'] }], ports } },
  })
})

t.test('only ports that are published on all addresses are forwarded', async (t) => {
  const parsed = parse('ForwardPorts=true', '-p 8080:80 -p 127.0.0.1:9000:9000 -p 443')
  t.same(parsed.ok && parsed.spec.forwardedPorts, [{ protocol: 'tcp', port: 8080, target: 8080 }])
})

t.test('settings that cannot work are refused', async (t) => {
  for (const [rules, reason, flags] of [
    ['ServicePort=80:80', /needs OverlayNetwork=/],
    ['OverlayNetwork=a:b/c', /expected NETWORK/],
    ['OverlayNetwork=a\nServicePort=80', /expected \[127.0.0.1:\]PORT/],
    ['OverlayNetwork=a\nServicePort=10.0.0.1:80:80', /only address that it can name/],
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
