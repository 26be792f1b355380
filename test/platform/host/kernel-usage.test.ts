/**
 * Reads resource usage from fake /proc and cgroup files in the format of Linux 6.1. `contract/containers` reads the
 * files of the running kernel.
 */
import { linkSync, mkdirSync, rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import t from 'tap'
import { ContainerUsageReader, readMachineUsage } from '../../../src/platform/host/kernel-usage.ts'

const id = 'a'.repeat(64)
const otherId = 'b'.repeat(64)

function write(root: string, files: Readonly<Record<string, string>>): string {
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(path.dirname(path.join(root, name)), { recursive: true })
    writeFileSync(path.join(root, name), text)
  }
  return root
}

const netDev = (links: Readonly<Record<string, readonly [number, number]>>): string =>
  'Inter-|   Receive                                                |  Transmit\n' +
  ' face |bytes    packets errs drop fifo frame compressed multicast|bytes    packets errs drop fifo colls carrier compressed\n' +
  Object.entries(links)
    .map(
      ([name, [received, sent]]) =>
        `${name.padStart(6)}: ${received}      9    0    0    0     0          0         0 ${sent}      8    0    0    0     0       0          0\n`,
    )
    .join('')

const version2Files = (directory: string) => ({
  [`${directory}/cpu.stat`]: 'usage_usec 2500000\nuser_usec 2000000\nthrottled_usec 77\n',
  [`${directory}/memory.current`]: '5000\n',
  [`${directory}/memory.stat`]: 'anon 3000\ninactive_anon 7\ninactive_file 1000\nactive_file 9\n',
  [`${directory}/io.stat`]:
    '8:16 rbytes=100 wbytes=200 rios=1 wios=2 dbytes=5 dios=1\n8:0 rbytes=10 wbytes=20 rios=1 wios=1 dbytes=0 dios=0\n',
})

const version1Files = (cgroup: string) => ({
  [`sys/fs/cgroup/cpuacct/${cgroup}/cpuacct.usage`]: '2500000000\n',
  [`sys/fs/cgroup/memory/${cgroup}/memory.usage_in_bytes`]: '5000\n',
  [`sys/fs/cgroup/memory/${cgroup}/memory.stat`]: 'inactive_file 1\ntotal_inactive_file 1000\n',
  [`sys/fs/cgroup/blkio/${cgroup}/blkio.throttle.io_service_bytes_recursive`]:
    '8:16 Read 100\n8:16 Write 200\n8:16 Sync 300\n8:16 Total 300\n8:0 Read 10\n8:0 Write 20\nTotal 330\n',
})

const cgroupUsage = { cpuMs: 2500, memoryBytes: 4000, disk: { readBytes: 110, writtenBytes: 220 } }
const networks = {
  'proc/self/net/dev': netDev({ lo: [1, 1], eth0: [7000, 8000] }),
  'proc/40/net/dev': netDev({ lo: [99, 99], eth0: [300, 400], eth1: [30, 40] }),
}
const containerUsage = { ...cgroupUsage, network: { receivedBytes: 330, transmittedBytes: 440 } }
const scope = `system.slice/docker-${id}.scope`
const version2Container = {
  ...networks,
  ...version2Files(`sys/fs/cgroup/${scope}`),
  'proc/1/cgroup': '0::/init.scope\n',
  'proc/40/cgroup': `0::/${scope}\n`,
}

t.test('a container is measured with cgroup v2', async (t) => {
  const reader = new ContainerUsageReader(write(t.testdir(), version2Container))
  t.strictSame(await reader.read([id, otherId]), new Map([[id, containerUsage]]))
})

t.test('a container is measured with cgroup v1, beside a unified hierarchy', async (t) => {
  const lines = ['5:blkio', '4:cpu,cpuacct', '3:memory', '1:name=systemd', '0:']
  const root = write(t.testdir(), {
    ...networks,
    ...version1Files(`docker/${id}`),
    'proc/40/cgroup': lines.map((line) => `${line}:/docker/${id}\n`).join(''),
  })
  t.strictSame(await new ContainerUsageReader(root).read([id]), new Map([[id, containerUsage]]))
})

t.test(
  'without cgroup v1 counters, disk I/O is summed over the processes and never decreases',
  async (t) => {
    const cgroup = `docker/${id}`
    const io = (read: number, written: number): string =>
      `rchar: 9\nwchar: 9\nread_bytes: ${read}\nwrite_bytes: ${written}\ncancelled_write_bytes: 9\n`
    const processes = `sys/fs/cgroup/cpuacct/${cgroup}/cgroup.procs`
    const root = write(t.testdir(), {
      ...version1Files(cgroup),
      [`sys/fs/cgroup/blkio/${cgroup}/blkio.throttle.io_service_bytes_recursive`]: 'Total 0\n',
      'proc/40/cgroup': `3:cpuacct,memory,blkio:/${cgroup}\n`,
    })
    const reader = new ContainerUsageReader(root)
    const diskAfter = async (files: Record<string, string>) => {
      write(root, files)
      return Object.values((await reader.read([id])).get(id)?.disk ?? {})
    }
    const both = { [processes]: '40\n41\n', 'proc/40/io': io(10, 20), 'proc/41/io': io(100, 200) }
    t.same(await diskAfter(both), [110, 220])
    t.same(await diskAfter({ [processes]: '40\n' }), [110, 220])
    t.same(await diskAfter({ 'proc/40/io': io(11, 22) }), [111, 222])
  },
)

t.test('a container cannot impersonate another by creating a nested cgroup', async (t) => {
  const files = { ...version2Container, 'proc/40/cgroup': `0::/${scope}/${otherId}\n` }
  const reader = new ContainerUsageReader(write(t.testdir(), files))
  t.strictSame(await reader.read([id, otherId]), new Map([[id, containerUsage]]))
})

t.test('a container with host networking has no traffic of its own', async (t) => {
  const root = write(t.testdir(), version2Container)
  rmSync(path.join(root, 'proc/40/net/dev'))
  linkSync(path.join(root, 'proc/self/net/dev'), path.join(root, 'proc/40/net/dev'))
  const usages = await new ContainerUsageReader(root).read([id])
  t.strictSame(usages.get(id), { ...cgroupUsage, network: undefined })
})

t.test('a container is found again when its known process has ended', async (t) => {
  const root = write(t.testdir(), version2Container)
  const reader = new ContainerUsageReader(root)
  await reader.read([id])
  write(root, { 'proc/40/cgroup': '0::/user.slice\n' })
  t.equal((await reader.read([id])).size, 0)
  write(root, { 'proc/41/cgroup': `0::/${scope}\n`, 'proc/41/net/dev': netDev({ eth0: [1, 2] }) })
  t.same((await reader.read([id])).get(id)?.network, { receivedBytes: 1, transmittedBytes: 2 })
})

t.test('after several failed searches, a container is searched for only rarely', async (t) => {
  const root = write(t.testdir(), { ...version2Container, 'proc/40/cgroup': '0::/user.slice\n' })
  const reader = new ContainerUsageReader(root)
  const isFound = async (): Promise<boolean> => (await reader.read([id])).has(id)
  for (let call = 0; call < 3; call += 1) await isFound()
  write(root, version2Container)
  const results: boolean[] = []
  for (let call = 3; call <= 30; call += 1) results.push(await isFound())
  t.equal(results.indexOf(true), results.length - 1)
})

const machineFiles = {
  'proc/meminfo': 'MemTotal:        8000 kB\nMemFree:         1000 kB\nMemAvailable:    6000 kB\n',
  'proc/stat': 'cpu  100 20 30 9000 700 4 6 50 0 0\ncpu0 100 20 30 9000 700 4 6 50 0 0\n',
  'proc/self/net/dev': netDev({ lo: [1, 1], eth0: [70, 80], bond0: [70, 80], docker0: [5, 5] }),
}

t.test('machine usage has the busy CPU time, and counts physical devices only', async (t) => {
  const diskStat = '     11        0       20       30       40        0       60       70\n'
  const root = write(t.testdir(), {
    ...machineFiles,
    ...version1Files(''),
    'sys/fs/cgroup/cpuacct/release_agent': '\n',
    'sys/class/net/eth0/device': '',
    'sys/block/sda/device': '',
    'sys/block/sda/stat': diskStat,
    'sys/block/dm-0/stat': diskStat,
  })
  t.has(await readMachineUsage(root), {
    cpuMs: 1600,
    memoryBytes: 2000 * 1024,
    totalMemoryBytes: 8000 * 1024,
    network: { receivedBytes: 70, transmittedBytes: 80 },
    disk: { readBytes: 20 * 512, writtenBytes: 60 * 512 },
  })
})

for (const [version, files] of [
  [1, version1Files('')],
  [2, version2Files('sys/fs/cgroup')],
] as const) {
  t.test(`a machine that is a container reports its own cgroup, with v${version}`, async (t) => {
    t.has(await readMachineUsage(write(t.testdir(), { ...machineFiles, ...files })), cgroupUsage)
  })
}
