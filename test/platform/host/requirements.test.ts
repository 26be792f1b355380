/** Reads the kernel's configuration, cgroup controllers, ports and directories. */
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { gzipSync } from 'node:zlib'
import t from 'tap'
import * as requirements from '../../../src/platform/host/requirements.ts'

t.test('a kernel option is missing only if the configuration says so', async (t) => {
  const config = 'CONFIG_A=y\nCONFIG_B=m\n# CONFIG_C is not set\nCONFIG_C_MORE=y\n'
  const root = t.testdir({
    debian: { boot: { 'config-6.1': config } },
    arch: { proc: { 'config.gz': gzipSync(config) } },
  })
  const missing = (system: string) =>
    requirements.missingKernelOptions(`${root}/${system}`, '6.1', ['A', 'B', 'C'])
  t.same(
    [await missing('debian'), await missing('arch'), await missing('none')],
    [['C'], ['C'], []],
  )
})

t.test('a cgroup controller that is off is found in both versions', async (t) => {
  const root = t.testdir({
    1: {
      proc: {
        cgroups: '#subsys_name\thierarchy\tnum_cgroups\tenabled\ncpu\t1\t5\t1\nmemory\t0\t1\t0\n',
      },
    },
    2: { sys: { fs: { cgroup: { 'cgroup.controllers': 'cpuset io cpu\n' } } } },
  })
  for (const version of [1, 2])
    t.same(await requirements.missingControllers(`${root}/${version}`, ['cpu', 'memory']), [
      'memory',
    ])
})

t.test('a port is taken while another program listens on it', async (t) => {
  const server = createServer().listen(0, '127.0.0.1')
  t.teardown(() => void server.close())
  await once(server, 'listening')
  t.ok(await requirements.isPortTaken((server.address() as AddressInfo).port))
})

t.test('a missing directory is judged by its nearest ancestor', async (t) => {
  const path = t.testdir()
  t.same(await requirements.findDirectory(`${path}/a/b`), { path, isWritable: true })
})
