/**
 * Checks a machine's mounts, disks and kernel resources (`memory.ts` checks its memory). Reserves the ports of units
 * and of Jangada, so that no outgoing connection takes them.
 */
import { execFile } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { access, constants, mkdir, readdir, rmdir, stat, statfs } from 'node:fs/promises'
import path from 'node:path'
import type { KernelResource } from '../../base/machines/usage.ts'
import type { Host } from '../../ports/host/host.ts'
import type { DiskSpace } from '../../ports/engine/images.ts'
import { readKernelFile } from './kernel-files.ts'

/** Types of file systems that are left out: those in memory, and those that are mounted for containers. */
const ignoredFileSystems = new Set(
  (
    'tmpfs ramfs devtmpfs devpts proc sysfs cgroup cgroup2 mqueue debugfs tracefs securityfs pstore bpf configfs ' +
    'fusectl hugetlbfs binfmt_misc nsfs overlay squashfs rpc_pipefs efivarfs'
  ).split(' '),
)

/**
 * The mount points that process 1 sees. Containers' bind mounts come from the mount namespace of that
 * process. `root` is `/`, or a directory with a `proc` in it.
 */
export async function readMountPoints(root: string): Promise<readonly string[] | undefined> {
  const lines = await readKernelFile(path.join(root, 'proc/1/mountinfo')).catch(
    (error: NodeJS.ErrnoException) => {
      if (['ENOENT', 'EACCES', 'EPERM'].includes(error.code ?? '')) return ''
      throw error
    },
  )
  const points = new Set<string>()
  for (const line of lines.split('\n')) {
    // `36 35 98:0 /root /mount/point options - type source options`
    const [, , , , point] = line.split(' ')
    const type = / - (\S+) /.exec(line)?.[1]
    if (point === undefined || type === undefined || ignoredFileSystems.has(type)) continue
    points.add(
      point.replaceAll(/\\(\d{3})/g, (_, code: string) => String.fromCharCode(parseInt(code, 8))),
    )
  }
  return points.size === 0 ? undefined : [...points]
}

/** See `Host.pathState`. A process asks, because a network file system that hangs would block a thread of this one for good. */
export const readPathState: Host['pathState'] = (file) =>
  new Promise((resolve) => {
    const env = { PATH: '/usr/bin:/bin', LC_ALL: 'C' }
    const options = { env, timeout: 5000, killSignal: 'SIGKILL' } as const
    execFile('stat', ['-f', '-c', '%T', '--', file], options, (error, type, complaint) => {
      if (error) resolve(complaint.endsWith('No such file or directory\n') ? 'missing' : undefined)
      else resolve(/^(?:tmp|ram|overlay)fs$/m.test(type) ? undefined : 'durable')
    })
  })

/**
 * The kernel's error codes for a disk or file system that has failed. A full disk or a missing permission is
 * not a failure.
 */
const diskFaultCodes = new Set(['EROFS', 'EIO', 'EUCLEAN', 'ENXIO', 'ENODEV'])

/**
 * The error code when the file system at `directory` has failed; otherwise undefined, even if the directory is
 * absent. With `shouldTestWrite`, the function creates and removes a directory, because a failed file system is not
 * always marked read-only: since Linux 6.12, a failed ext4 is not marked, and only a write shows the failure
 * (longhorn/longhorn#13452).
 */
export async function detectFileSystemFailure(
  directory: string,
  shouldTestWrite: boolean,
): Promise<string | undefined> {
  try {
    await access(directory, constants.W_OK)
    await stat(directory)
    if (!shouldTestWrite) return undefined
    const testDirectory = path.join(directory, '.jangada-write-trial')
    await rmdir(testDirectory).catch(() => undefined)
    await mkdir(testDirectory)
    await rmdir(testDirectory)
    return undefined
  } catch (error) {
    const { code = '' } = error as NodeJS.ErrnoException
    return diskFaultCodes.has(code) ? code : undefined
  }
}

/**
 * The usage and limits of kernel resources. Resources that the kernel does not have are left out. `root` is `/`,
 * or a directory with a `proc` in it. Rejects if this process cannot open another file.
 */
export async function readKernelResources(root: string): Promise<readonly KernelResource[]> {
  const read = (name: string): Promise<string> =>
    readKernelFile(path.join(root, 'proc', name)).catch((error: unknown) => {
      // A process at its open-file limit cannot read these values. Leaving them out would clear the machine's
      // low-resource warnings just when a resource has run out.
      if (['EMFILE', 'ENFILE'].includes((error as NodeJS.ErrnoException).code ?? '')) throw error
      return ''
    })
  const numbers = async (name: string): Promise<number[]> =>
    [...(await read(name)).matchAll(/\d+(?:\.\d+)?/g)].map(([number]) => Number(number))
  const [pids = Infinity] = await numbers('sys/kernel/pid_max')
  const [threads = Infinity] = await numbers('sys/kernel/threads-max')
  // `0.20 0.18 0.12 1/80 11206`: the fifth number is the number of threads.
  const tasks = (await numbers('loadavg'))[4] ?? 0
  const [files = 0, , filesMax = 0] = await numbers('sys/fs/file-nr')
  const [connections = 0] = await numbers('sys/net/netfilter/nf_conntrack_count')
  const [connectionsMax = 0] = await numbers('sys/net/netfilter/nf_conntrack_max')
  const socketPages = Number(/^TCP:.* mem (\d+)/m.exec(await read('net/sockstat'))?.[1] ?? 0)
  // Only the kernel's initial network namespace has this file.
  const [, , socketPagesMax = 0] = await numbers('sys/net/ipv4/tcp_mem')
  const descriptorsMax = Number(/^Max open files +(\d+)/m.exec(await read('self/limits'))?.[1] ?? 0)
  const resources: KernelResource[] = [
    { kind: 'processes', used: tasks, max: Math.min(pids, threads) },
    { kind: 'open-files', used: files, max: filesMax },
    { kind: 'conntrack', used: connections, max: connectionsMax },
    { kind: 'tcp-memory', used: socketPages, max: socketPagesMax },
    { kind: 'process-fds', used: await countDescriptors(root), max: descriptorsMax },
    { kind: 'run-directory', ...(await readTmpfsUse(path.join(root, 'run'))) },
  ]
  return resources.filter(({ max }) => max > 0 && max !== Infinity)
}

/** TMPFS_MAGIC in statfs(2). */
const tmpfsType = 0x01_02_19_94

/** `max` is 0 unless the directory is on a tmpfs with a limit. */
async function readTmpfsUse(directory: string): Promise<Omit<KernelResource, 'kind'>> {
  const found = await statfs(directory).catch(() => undefined)
  if (found?.type !== tmpfsType) return { used: 0, max: 0 }
  const blocks = { used: found.blocks - found.bavail, max: found.blocks }
  const inodes = { used: found.files - found.ffree, max: found.files }
  return inodes.used * blocks.max > blocks.used * inodes.max ? inodes : blocks
}

const countDescriptors = async (root: string): Promise<number> =>
  (await readdir(path.join(root, 'proc/self/fd')).catch(() => [])).length

/**
 * The total and free space of the file system that contains `directory`. Undefined if that file system reports no size.
 * Rejects like `statfs`.
 */
export async function readDiskSpace(directory: string): Promise<DiskSpace | undefined> {
  const {
    bsize,
    blocks,
    bfree,
    bavail,
    files: totalInodes,
    ffree: freeInodes,
  } = await statfs(directory)
  const totalBytes = (blocks - bfree + bavail) * bsize
  if (totalBytes <= 0) return undefined
  const free = { freeBytes: bavail * bsize, reservedBytes: (bfree - bavail) * bsize }
  return { path: directory, totalBytes, ...free, totalInodes, freeInodes }
}

/**
 * Reserves `ports`, so that the kernel does not use them for outgoing connections. Ports outside of the
 * kernel's range for outgoing connections need no reservation. Existing reservations stay, because an
 * administrator may have made them. The function is synchronous, so that two callers do not undo each other's
 * changes. Throws when the kernel refuses.
 *
 * Returns false when some ports were not reserved. Half of the range always stays free: without any free port
 * the machine could open no connection.
 */
export function reserveLocalPorts(root: string, ports: readonly number[]): boolean {
  const at = (name: string): string => path.join(root, 'proc/sys/net/ipv4', name)
  const [first = 0, last = 0] = readFileSync(at('ip_local_port_range'), 'utf8')
    .split(/\s+/)
    .map(Number)
  const reserved = readFileSync(at('ip_local_reserved_ports'), 'utf8').trim()
  const reservedPorts = new Set<number>()
  for (const range of reserved.split(',')) {
    const [from = 0, to = from] = range.split('-').map(Number)
    for (let port = Math.max(from, first); port <= Math.min(to, last); port += 1)
      reservedPorts.add(port)
  }
  const wanted = [...new Set(ports)].filter(
    (port) => port >= first && port <= last && !reservedPorts.has(port),
  )
  const reservedMax = Math.floor((last - first + 1) / 2)
  const added = wanted.slice(0, Math.max(0, reservedMax - reservedPorts.size))
  if (added.length > 0) {
    const all = reserved === '' ? added : [reserved, ...added]
    writeFileSync(at('ip_local_reserved_ports'), `${all.join(',')}\n`)
  }
  return added.length === wanted.length
}
