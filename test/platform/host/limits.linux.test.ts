import { readFileSync } from 'node:fs'
import path from 'node:path'
import t from 'tap'
import { createsIptablesRules } from '../../../src/platform/engine/firewall.ts'
import {
  readKernelResources,
  readMountPoints,
  readPathState,
  reserveLocalPorts,
  detectFileSystemFailure,
} from '../../../src/platform/host/limits.ts'
import { systemHost } from '../../../src/platform/host/host.ts'

t.test('the mounts of process 1 are read, except non-persistent file systems', async (t) => {
  const mountinfo = [
    '21 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw',
    '22 21 0:21 / /run rw,nosuid shared:2 - tmpfs tmpfs rw',
    '23 21 8:17 / /mnt/my\\040data rw,relatime shared:3 master:1 - xfs /dev/sdb1 rw',
    '24 21 0:40 / /srv/nfs rw - nfs4 10.0.0.9:/srv rw',
    '25 21 0:41 / /var/lib/docker/overlay2/x/merged rw - overlay overlay rw',
    '',
  ].join('\n')
  const root = t.testdir({ proc: { 1: { mountinfo } } })
  t.same(await readMountPoints(root), ['/', '/mnt/my data', '/srv/nfs'])
  t.equal(
    await readMountPoints(t.testdir({})),
    undefined,
    'unknown mounts are not reported as an empty list',
  )
  const unreadable = t.testdir({ proc: { 1: { mountinfo: {} } } })
  await t.rejects(readMountPoints(unreadable), { code: 'EISDIR' })
})

t.test('the usage and the limits of kernel resources are read', async (t) => {
  const netfilter = { nf_conntrack_count: '60000\n', nf_conntrack_max: '65536\n' }
  const kernel = { pid_max: '4194304\n', 'threads-max': '31000\n' }
  const sys = { kernel, fs: { 'file-nr': '1472\t0\t9000\n' }, net: { netfilter } }
  const loadavg = '0.20 0.18 0.12 1/800 11206\n'
  t.same(await readKernelResources(t.testdir({ proc: { loadavg, sys } })), [
    { kind: 'processes', used: 800, max: 31_000 },
    { kind: 'open-files', used: 1472, max: 9000 },
    { kind: 'conntrack', used: 60_000, max: 65_536 },
  ])
  const resources = await systemHost().kernelResources()
  t.ok(resources.some(({ kind, used, max }) => kind === 'processes' && used > 0 && used < max))
})

t.test(
  'kernel resources include TCP memory and the file descriptors of this process',
  async (t) => {
    const net = {
      sockstat: 'sockets: used 9\nTCP: inuse 5 orphan 0 tw 2 alloc 6 mem 180\nUDP: inuse 1 mem 4\n',
    }
    const self = {
      limits: 'Max open files            1024                 4096                 files\n',
      fd: { 0: '', 1: '' },
    }
    const sys = { net: { ipv4: { tcp_mem: '100\t150\t200\n' } } }
    t.same(await readKernelResources(t.testdir({ proc: { net, self, sys } })), [
      { kind: 'tcp-memory', used: 180, max: 200 },
      { kind: 'process-fds', used: 2, max: 1024 },
    ])
    const resources = await systemHost().kernelResources()
    t.ok(resources.some(({ kind, used, max }) => kind === 'process-fds' && used > 2 && used < max))
  },
)

t.test('neither a writable directory nor a missing directory is a fault', async (t) => {
  const directory = t.testdir({})
  const shouldTestWrite = true
  t.equal(await detectFileSystemFailure(directory, shouldTestWrite), undefined)
  t.equal(await detectFileSystemFailure(path.join(directory, 'none'), shouldTestWrite), undefined)
  t.equal(
    await detectFileSystemFailure('/proc/self/fd', shouldTestWrite),
    undefined,
    'a missing permission is not a fault',
  )
})

t.test('ports are added to ip_local_reserved_ports', async (t) => {
  const reservedPortsAfter = (before: string, ports: readonly number[]): string => {
    const ipv4 = { ip_local_port_range: '32768\t60999\n', ip_local_reserved_ports: before }
    const root = t.testdir({ proc: { sys: { net: { ipv4 } } } })
    reserveLocalPorts(root, ports)
    return readFileSync(path.join(root, 'proc/sys/net/ipv4/ip_local_reserved_ports'), 'utf8')
  }
  t.equal(
    reservedPortsAfter('\n', [40_000, 80, 40_000, 61_000]),
    '40000\n',
    'ports outside the ephemeral range need no reservation',
  )
  t.equal(
    reservedPortsAfter('35000-35010,50000\n', [35_005, 50_000, 40_000]),
    '35000-35010,50000,40000\n',
  )
  t.equal(reservedPortsAfter('35000\n', [35_000]), '35000\n')
})

t.test('half of the ephemeral ports stay unreserved', async (t) => {
  const ipv4 = { ip_local_port_range: '32768\t60999\n', ip_local_reserved_ports: '32768-42767\n' }
  const root = t.testdir({ proc: { sys: { net: { ipv4 } } } })
  const ports = Array.from({ length: 10_000 }, (_, at) => 42_768 + at)
  t.equal(reserveLocalPorts(root, ports.slice(0, 10)), true)
  t.equal(reserveLocalPorts(root, ports), false)
  const file = path.join(root, 'proc/sys/net/ipv4/ip_local_reserved_ports')
  const [, ...added] = readFileSync(file, 'utf8').split(',')
  t.equal(10_000 + added.length, (60_999 - 32_767) / 2)
})

t.test('an engine creates iptables rules unless it is configured not to', async (t) => {
  const createsRules = (daemonArguments: readonly string[], daemonJson = ''): boolean =>
    createsIptablesRules({ daemonArguments, daemonJson })
  t.equal(createsRules(['dockerd', '--live-restore']), true)
  t.equal(createsRules(['dockerd'], '{ "iptables": true, "bridge": "br1" }'), true)
  t.equal(createsRules([]), false, 'the engine does not run')
  t.equal(createsRules(['dockerd', '--iptables=false']), false)
  t.equal(createsRules(['dockerd'], '{"iptables": false}'), false)
  t.equal(createsRules(['dockerd', '--bridge', 'none']), false)
})

t.test('a path is missing only if the kernel says so, and is not durable in memory', async (t) => {
  const root = t.testdir({ loop: t.fixture('symlink', 'loop') })
  t.equal(await readPathState(path.join(root, 'gone/data')), 'missing')
  t.not(await readPathState(root), 'missing')
  t.equal(await readPathState(path.join(root, 'loop')), undefined)
  t.equal(await readPathState('/dev/shm'), undefined)
  t.equal(await readPathState('/proc'), 'durable', 'any other file system counts')
})

t.test('/run is a kernel resource only if it is a tmpfs', async (t) => {
  const root = t.testdir({
    tmpfs: { run: t.fixture('symlink', '/dev/shm') },
    other: { run: t.fixture('symlink', '/proc') },
  })
  t.match(await readKernelResources(path.join(root, 'tmpfs')), [{ kind: 'run-directory' }])
  t.same(await readKernelResources(path.join(root, 'other')), [])
})
