import t from 'tap'
import { ids, machine } from '../../node/api/fixture.ts'
import { makeTestCluster } from './fixture.ts'

t.test('adding a DHCP relay prints the addresses to configure on the router', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  const dhcpSubnets = [{ subnet: '10.77.0.0/24', nameServers: [] }]
  node.store.put(machine(ids.n1, 'n1', { dhcpSubnets, bootAddresses: ['10.77.0.10'] }))
  const set = await jangada('subnets set 10.5.0.0/24 relay=10.5.0.1')
  t.match(set, {
    code: 0,
    err: /^next: configure the router to forward DHCP requests to 10\.77\.0\.10 /,
  })
  t.match(set.out, /^10\.5\.0\.0\/24 .* 10\.5\.0\.1 .* n1$/m)
  t.match(await jangada('subnets set 10.5.0.0/24 lease-time=12h'), { code: 0, err: '' })
  t.match(await jangada('subnets ls'), { out: /RELAY/ })
})
