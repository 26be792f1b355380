/**
 * Reads the resource usage of containers and of the machine from the kernel's files, with cgroup v1 or v2. Docker's
 * stats API reads the same files, but it needs one request per container, and it hangs whenever Docker hangs.
 *
 * All files are read one after another in libuv's thread pool. So a slow `memory.stat` does not block the event loop.
 * The reads occupy only one thread, which leaves the others free for writes to the Raft log.
 */
import { readdir, stat } from 'node:fs/promises'
import os from 'node:os'
import path from 'node:path'
import type { DiskUsage, MachineUsage, NetworkUsage, ResourceUsage } from '../../ports/usage.ts'
import { readKernelFile } from './kernel-files.ts'
import { readHostMemory } from './memory.ts'
import { fileExists } from '../files/file-tree.ts'

/** A container id. Engines put it into the names of a container's cgroups, whatever the parent cgroup is. */
const idPattern = /[0-9a-f]{64}/
/** Bridges and virtual links of local container engines, which do not lead to the physical network. */
export const virtualLink = /^(docker|br-|jgd-|veth|virbr|cni|flannel|tap)/
/** `/proc/stat` counts in USER_HZ, which is 100 on all supported architectures. */
const tickMs = 10
/** The kernel's disk statistics are in sectors of this size, whatever the real sector size of the device is. */
const sectorBytes = 512
/** If a container's cgroup does not count disk I/O, per-process I/O is read instead, up to this many processes. */
const processesMax = 64
/** `read` searches `/proc` for a missing container this many times in a row, and after that only on every 30th call. */
const searchesInARowMax = 3
const callsPerLaterSearch = 30

/** The directory of a cgroup for one controller. */
interface Cgroup {
  readonly version: 1 | 2
  readonly directory: string
}
type Cgroups = Readonly<Record<'cpuacct' | 'memory' | 'blkio', Cgroup>>

interface KnownContainer {
  /** One of its processes. */
  readonly pid: string
  /**
   * Set if the cgroup does not count disk I/O. `sum` is the I/O of all processes at the last read, and can fall.
   * `total` adds up the increases of `sum`, so it never falls.
   */
  readonly processIo?: { readonly sum: DiskUsage; readonly total: DiskUsage } | undefined
}

export class ContainerUsageReader {
  readonly #root: string
  /** The containers of the last call, by id. */
  #known = new Map<string, KnownContainer>()
  /** For each container that the last call did not find, the number of consecutive calls that have missed it. */
  #misses = new Map<string, number>()

  /** `root` is `/`, or a directory with a `sys` and a `proc` in it. */
  constructor(root = '/') {
    this.#root = root
  }

  /** Leaves out the containers that have no process. Searches `/proc` only for containers without a known process. Never rejects. */
  async read(ids: readonly string[]): Promise<ReadonlyMap<string, ResourceUsage>> {
    const known = new Map<string, KnownContainer>()
    const usages = new Map<string, ResourceUsage>()
    const missing = new Set(ids)
    const machineNetwork = await this.#networkIdOf('self')
    const measure = async (pid: string): Promise<void> => {
      // The process may have ended, and its number may belong to another process now.
      const cgroupFile = await readText(path.join(this.#root, 'proc', pid, 'cgroup'))
      const id = idPattern.exec(cgroupFile)?.[0]
      if (id === undefined || !missing.has(id)) return
      const cgroups = cgroupsOf(this.#root, cgroupFile)
      const usage = await readCgroups(cgroups)
      if (usage === undefined) return
      const hasOwnNetwork = (await this.#networkIdOf(pid)) !== machineNetwork
      const network = hasOwnNetwork ? sumLinks(await readLinks(this.#root, pid)) : undefined
      const processIo = usage.disk ? undefined : await this.#readProcessIo(id, cgroups.cpuacct)
      missing.delete(id)
      known.set(id, { pid, processIo })
      usages.set(id, { ...usage, network, disk: usage.disk ?? processIo?.total })
    }
    for (const [id, { pid }] of this.#known) if (missing.has(id)) await measure(pid)
    const missesOf = (id: string): number => this.#misses.get(id) ?? 0
    const isSearchDue = [...missing]
      .map(missesOf)
      .some((misses) => misses < searchesInARowMax || misses % callsPerLaterSearch === 0)
    for (const pid of isSearchDue ? await namesIn(path.join(this.#root, 'proc')) : []) {
      if (missing.size > 0 && /^\d+$/.test(pid)) await measure(pid)
    }
    this.#known = known
    this.#misses = new Map([...missing].map((id) => [id, missesOf(id) + 1]))
    return usages
  }

  /**
   * Sums the I/O of the processes of a container whose cgroup does not count it. The counters of a process include the
   * children that it has reaped. The sum falls when a process is reaped from outside the container, as a health check
   * is. So only the increases of the sum are added to the total.
   */
  async #readProcessIo(id: string, { directory }: Cgroup): Promise<KnownContainer['processIo']> {
    const pids = (await readText(`${directory}/cgroup.procs`)).match(/\d+/g) ?? []
    let text = ''
    for (const pid of pids.slice(0, processesMax)) {
      text += await readText(path.join(this.#root, 'proc', pid, 'io'))
    }
    if (text === '') return undefined
    const sum = {
      readBytes: sumOf(text, /^read_bytes: (\d+)$/gm),
      writtenBytes: sumOf(text, /^write_bytes: (\d+)$/gm),
    }
    const last = this.#known.get(id)?.processIo ?? { sum, total: sum }
    const totalOf = (field: keyof DiskUsage): number =>
      last.total[field] + Math.max(0, sum[field] - last.sum[field])
    return {
      sum,
      total: { readBytes: totalOf('readBytes'), writtenBytes: totalOf('writtenBytes') },
    }
  }

  /**
   * Identifies the network namespace of a process: the files in `/proc/PID/net` have different inodes in each
   * namespace.
   */
  #networkIdOf(pid: string): Promise<number | undefined> {
    return stat(path.join(this.#root, 'proc', pid, 'net/dev')).then(
      ({ ino }) => ino,
      () => undefined,
    )
  }
}

/** `root` is `/`, or a directory with a `sys` and a `proc` in it. Undefined if the kernel reports nothing. */
export async function readMachineUsage(root: string): Promise<MachineUsage | undefined> {
  const memory = await readHostMemory(root)
  const statFile = await readFileIfExists(path.join(root, 'proc/stat'))
  if (memory === undefined || statFile === undefined) return undefined
  const { totalBytes, availableBytes } = memory
  const usage = (await readEnclosingCgroups(root)) ?? {
    cpuMs: busyMsOf(statFile),
    memoryBytes: totalBytes - availableBytes,
    disk: await readDisks(root),
  }
  const network = sumLinks(await readExternalLinks(root))
  return { ...usage, network, cpus: os.availableParallelism(), totalMemoryBytes: totalBytes }
}

/**
 * A machine that is itself a container sees the whole computer in `/proc`, and its own usage at the root of its cgroup
 * hierarchy. Returns that usage, or undefined if the machine is not a container. The kernel's real root cgroup is
 * recognised by its files: in v2 it lacks `memory.current`, and in v1 it is the only cgroup with `release_agent`.
 */
async function readEnclosingCgroups(root: string): Promise<ResourceUsage | undefined> {
  const has = (name: string): Promise<boolean> => fileExists(path.join(root, 'sys/fs/cgroup', name))
  if (await has('memory.current')) return readCgroups(cgroupsOf(root, '0::/'))
  if (await has('cpuacct/release_agent')) return undefined
  return readCgroups(cgroupsOf(root, '1:cpuacct,memory,blkio:/'))
}

/**
 * Finds the cgroups in the text of `/proc/PID/cgroup`. A line is `4:cpu,cpuacct:/docker/ID`, or in version 2
 * `0::/docker/ID`. The process may be in a child cgroup of its container, so the path is cut off after the container
 * id.
 */
function cgroupsOf(root: string, cgroupFile: string): Cgroups {
  const lines = [...cgroupFile.matchAll(/^\d+:([^:]*):(.*)$/gm)]
  const find = (controller: keyof Cgroups): Cgroup => {
    const version1 = lines.find(([, controllers = '']) =>
      controllers.split(',').includes(controller),
    )
    const cgroup = (version1 ?? lines.find(([, controllers]) => controllers === ''))?.[2] ?? ''
    const own = /^.*?[0-9a-f]{64}[^/]*/.exec(cgroup)?.[0] ?? cgroup
    const directory = path.join(root, 'sys/fs/cgroup', version1 ? controller : '', own)
    return { version: version1 ? 1 : 2, directory }
  }
  return { cpuacct: find('cpuacct'), memory: find('memory'), blkio: find('blkio') }
}

/** Undefined when the cgroup is gone. */
async function readCgroups(cgroups: Cgroups): Promise<ResourceUsage | undefined> {
  const cpuMs = await readCpuMs(cgroups.cpuacct)
  if (cpuMs === undefined) return undefined
  const memoryBytes = await readWorkingSet(cgroups.memory)
  return { cpuMs, memoryBytes, disk: await readIo(cgroups.blkio) }
}

async function readCpuMs({ version, directory }: Cgroup): Promise<number | undefined> {
  const [file, pattern, perMs] =
    version === 1 ? ['cpuacct.usage', /^(\d+)$/gm, 1e6] : ['cpu.stat', /^usage_usec (\d+)$/gm, 1e3]
  const text = await readText(`${directory}/${file}`)
  return text === '' ? undefined : sumOf(text, pattern) / perMs
}

/** Computes memory as `docker stats` and the kubelet do. 0 if the memory controller is switched off. */
async function readWorkingSet({ version, directory }: Cgroup): Promise<number> {
  const [file, inactivePattern] =
    version === 1
      ? ['memory.usage_in_bytes', /^total_inactive_file (\d+)$/gm]
      : ['memory.current', /^inactive_file (\d+)$/gm]
  const usedBytes = Number(await readText(`${directory}/${file}`))
  const inactiveBytes = sumOf(await readText(`${directory}/memory.stat`), inactivePattern)
  return Math.max(0, usedBytes - inactiveBytes)
}

/**
 * Sums all devices, as `docker stats` does. `io.stat` is empty until the first read or write. In version 1, recent
 * kernels count only the devices for which some cgroup has a limit, so an empty device list means "unknown", not 0.
 */
async function readIo({ version, directory }: Cgroup): Promise<DiskUsage | undefined> {
  const [file, readPattern, writtenPattern] =
    version === 1
      ? ['blkio.throttle.io_service_bytes_recursive', / Read (\d+)$/gm, / Write (\d+)$/gm]
      : ['io.stat', / rbytes=(\d+)/g, / wbytes=(\d+)/g]
  const text = await readFileIfExists(`${directory}/${file}`)
  if (text === undefined || (version === 1 && !text.includes(':'))) return undefined
  return { readBytes: sumOf(text, readPattern), writtenBytes: sumOf(text, writtenPattern) }
}

/** The first line of `/proc/stat` begins with the times: user, nice, system, idle, iowait, irq, softirq. */
function busyMsOf(statFile: string): number {
  const ticks = statFile.split(/\s+/, 8).slice(1).map(Number)
  return [0, 1, 2, 5, 6].reduce((sum, at) => sum + (ticks[at] ?? 0), 0) * tickMs
}

/** Sums the I/O of the hardware disks. Partitions, RAIDs and loop devices would count the same bytes again. */
async function readDisks(root: string): Promise<DiskUsage> {
  const usage = { readBytes: 0, writtenBytes: 0 }
  for (const name of await namesIn(path.join(root, 'sys/block'))) {
    const directory = path.join(root, 'sys/block', name)
    if (!(await fileExists(`${directory}/device`))) continue
    const fields = (await readText(`${directory}/stat`)).trim().split(/\s+/)
    usage.readBytes += Number(fields[2] ?? 0) * sectorBytes
    usage.writtenBytes += Number(fields[6] ?? 0) * sectorBytes
  }
  return usage
}

interface Link extends NetworkUsage {
  readonly name: string
}

/** The links in the network namespace of a process, except loopback. */
async function readLinks(root: string, pid: string): Promise<readonly Link[]> {
  const text = await readText(path.join(root, 'proc', pid, 'net/dev'))
  return [...text.matchAll(/^ *(\S+): *(\d+)(?: +\d+){7} +(\d+)/gm)]
    .map(([, name = '', received, transmitted]) => ({
      name,
      receivedBytes: Number(received),
      transmittedBytes: Number(transmitted),
    }))
    .filter(({ name }) => name !== 'lo')
}

/**
 * The network cards, without the bonds and VLANs on top of them. A machine that is a container has no card, so the
 * result is then all of its links except the container engines' links.
 */
async function readExternalLinks(root: string): Promise<readonly Link[]> {
  const links = (await readLinks(root, 'self')).filter(({ name }) => !virtualLink.test(name))
  const cards: Link[] = []
  for (const link of links) {
    if (await fileExists(path.join(root, 'sys/class/net', link.name, 'device'))) cards.push(link)
  }
  return cards.length > 0 ? cards : links
}

/** Undefined if `links` is empty. */
const sumLinks = (links: readonly Link[]): NetworkUsage | undefined =>
  links.length === 0
    ? undefined
    : {
        receivedBytes: links.reduce((sum, link) => sum + link.receivedBytes, 0),
        transmittedBytes: links.reduce((sum, link) => sum + link.transmittedBytes, 0),
      }

/** The sum of the numbers that `pattern` captures. */
const sumOf = (text: string, pattern: RegExp): number =>
  [...text.matchAll(pattern)].reduce((sum, [, digits]) => sum + Number(digits), 0)

const namesIn = (directory: string): Promise<string[]> => readdir(directory).catch(() => [])

const readText = async (file: string): Promise<string> => (await readFileIfExists(file)) ?? ''

/** Undefined if the process or the cgroup has ended meanwhile, or if the kernel lacks the file. */
const readFileIfExists = (file: string): Promise<string | undefined> =>
  readKernelFile(file).catch(() => undefined)
