import t from 'tap'
import { dataPathsOf, hostPortsOf } from '../../../src/core/units/data-paths.ts'

t.test('data paths are the host paths that are mounted into the container', async (t) => {
  const bind = { Type: 'bind', Source: '/srv/b', Target: '/b' } as const
  t.same(dataPathsOf({ Binds: ['/srv/a:/a:ro', 'data:/c'], Mounts: [bind] }), ['/srv/a', '/srv/b'])
  t.same(dataPathsOf({}), [])
})

t.test('host ports are those that a unit names, not those that the engine chooses', async (t) => {
  const at = (HostPort: string) => [{ HostIp: '', HostPort }]
  const PortBindings = { '80/tcp': at('40000'), '53/udp': at('5353'), '90/tcp': at('') }
  t.same(hostPortsOf({ PortBindings }), [40_000, 5353])
  t.same(hostPortsOf({}), [])
})
