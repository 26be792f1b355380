import t from 'tap'
import { ids, machine } from '../../node/api/fixture.ts'
import { makeTestCluster } from './fixture.ts'

t.test('adding a DHCP relay prints the addresses to configure on the router', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  const dhcpSubnets = [{ subnet: '10.77.0.0/24', nameServers: [] }]
  node.store.put(machine(ids.n1, 'n1', { dhcpSubnets, bootAddresses: ['10.77.0.10'] }))
  const set = await jangada('boot subnet set 10.5.0.0/24 relay=10.5.0.1')
  t.match(set, {
    code: 0,
    err: /^next: configure the router to forward DHCP requests to 10\.77\.0\.10 /,
  })
  t.match(set.out, /^10\.5\.0\.0\/24 .* 10\.5\.0\.1 .* n1$/m)
  t.match(await jangada('boot subnet set 10.5.0.0/24 lease-time=12h'), { code: 0, err: '' })
  t.match(await jangada('boot subnet ls'), { out: /RELAY/ })
})

t.test('settings for a subnet that no node serves get a warning, and can be removed', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  const dhcpSubnets = [{ subnet: '10.77.0.0/24', nameServers: [] }]
  node.store.put(machine(ids.n1, 'n1', { dhcpSubnets }))
  t.match(await jangada('boot subnet set 10.78.0.0/24 lease-time=2h'), {
    code: 0,
    err: /^warning: no node serves 10\.78\.0\.0\/24.*\nnext: .*jangada boot subnet ls/,
  })
  const { code, out, err } = await jangada('boot subnet unset 10.78.0.0/24')
  t.same({ code, out, err }, { code: 0, out: '', err: '10.78.0.0/24 has no settings now\n' })
})

t.test('the empty lists of boots and leases suggest a command that works', async (t) => {
  const { jangada } = await makeTestCluster(t)
  for (const line of ['boots', 'boot leases']) {
    const [, next = ''] = /next: jangada (.*) shows/.exec((await jangada(line)).err) ?? []
    t.equal((await jangada(next)).code, 0, `${line}: ${next}`)
  }
})
