import t from 'tap'
import { ids, machine } from '../../node/api/fixture.ts'
import { makeTestCluster } from './fixture.ts'

t.test('reserving an address warns if another DHCP server assigns addresses', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  const subnet = '10.77.0.0/24'
  const serve = (found: { readonly otherServer?: string }): void => {
    const dhcpSubnets = [
      { subnet, nameServers: [], ...found },
      { subnet: '10.78.0.0/24', nameServers: [] },
    ]
    node.store.put(machine(ids.n1, 'n1', { dhcpSubnets }))
  }
  const reserve = (address = '10.77.0.20') =>
    jangada(`boot lease reserve 52:54:00:12:34:56 ${address}`)
  serve({})
  t.equal((await reserve()).err, '')

  serve({ otherServer: '10.77.0.1' })
  const warning =
    /^warning: reservations on 10\.77\.0\.0\/24 have no effect .* server 10\.77\.0\.1 /
  t.match(await reserve(), { code: 0, out: /10\.77\.0\.20 is reserved/, err: warning })
  t.match(await jangada('boot lease ls'), { code: 0, err: warning })
  t.equal((await reserve('10.78.0.20')).err, '', 'other subnets are not affected')

  await jangada(`boot subnet set ${subnet} dhcp=full`)
  t.equal((await reserve()).err, '')
  serve({})
  await jangada(`boot subnet set ${subnet} dhcp=proxy`)
  t.match(await reserve(), { code: 0, err: /^warning: .* have no effect .*dhcp=proxy/ })
})
