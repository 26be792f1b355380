/** Implements `ports/Host` with data from the machine's kernel and firmware. */
import { constants, readdirSync, writeFileSync } from 'node:fs'
import { open, readdir, readFile, stat } from 'node:fs/promises'
import os from 'node:os'
import path from 'node:path'
import { hasControlCharacters } from '../../base/text/control-characters.ts'
import { isJangadaError, JangadaError } from '../../base/errors.ts'
import type { LocalAddress } from '../../base/network/local-address.ts'
import type { Host, HostFacts } from '../../ports/host/host.ts'
import { containersWithProcesses } from '../engine/container-processes.ts'
import { hasEngineFirewallRules } from '../engine/firewall.ts'
import { networkInterfaces } from '../network/interfaces.ts'
import { readDevices } from './devices.ts'
import {
  readKernelResources,
  readMountPoints,
  readPathState,
  reserveLocalPorts,
  detectFileSystemFailure,
} from './limits.ts'
import { readHostMemory } from './memory.ts'
import { readMachineUsage, virtualLink } from './kernel-usage.ts'

export interface HostOptions {
  /** Called before the process ends, so that the log can be flushed. It must not throw. */
  readonly beforeExit?: (code: number, reason: string) => void
}

export function systemHost(options: HostOptions = {}): Host {
  return {
    hostname: () => os.hostname(),
    facts: () => readHostFacts('/'),
    memory: () => readHostMemory('/'),
    usage: () => readMachineUsage('/'),
    mountPoints: () => readMountPoints('/'),
    pathState: readPathState,
    devices: () => readDevices('/'),
    detectFileSystemFailure,
    kernelResources: () => readKernelResources('/'),
    hasEngineFirewallRules: () => hasEngineFirewallRules('/'),
    reservePorts: async (ports) => reserveLocalPorts('/', ports),
    containersWithProcesses,
    readTextFile,
    exit: (code, reason) => {
      options.beforeExit?.(code, reason)
      process.exit(code)
    },
  }
}

/** The current IPv4 addresses of this machine, in the kernel's order. */
export const localAddresses = (): LocalAddress[] =>
  Object.entries(networkInterfaces()).flatMap(([name, addresses = []]) =>
    addresses
      .filter(({ family }) => family === 'IPv4')
      .map(({ address, internal }) => ({
        address,
        isReachableFromOutside: !internal && !virtualLink.test(name),
      })),
  )

/**
 * A nice value that gives this process a higher priority than containers. The highest priorities are left to
 * the kernel's own threads.
 */
const urgentPriority = -14

/**
 * Raises the priority of this process, so that it runs before containers when processors are busy: a late
 * agent or Raft heartbeat looks like a machine failure. Returns false when the system refuses the change.
 *
 * Each thread has its own priority, and V8's threads already exist. Their priority is raised too: the main thread waits
 * for them in every garbage collection, and would wait for seconds if they had to compete with busy containers.
 */
export function raisePriority(): boolean {
  // The main thread has the same id as the process.
  if (!raiseThreadPriority(process.pid)) return false
  for (const thread of readdirSync('/proc/self/task')) raiseThreadPriority(Number(thread))
  return true
}

/** Sets the name that `ps`, `top`, `pgrep` and the kernel's log show. Node 24 sets `MainThread`. */
export function nameProcess(name: string): void {
  try {
    writeFileSync('/proc/self/comm', name)
  } catch {
    // The name is only shown by tools such as `ps`, so a failure is ignored.
  }
}

/**
 * Raises the priority of one thread. Returns false when the system does not allow that, or when the thread has ended.
 */
function raiseThreadPriority(thread: number): boolean {
  try {
    os.setPriority(thread, urgentPriority)
    return true
  } catch {
    return false
  }
}

/**
 * Reads only regular files. A pipe without a writer would block a thread of libuv's pool until the process
 * ends, and four such threads would stop all disk I/O. `O_NONBLOCK` opens a pipe without waiting.
 */
async function readTextFile(file: string, bytesMax: number): Promise<string | null> {
  try {
    const handle = await open(file, constants.O_RDONLY | constants.O_NONBLOCK)
    try {
      if (!(await handle.stat()).isFile()) {
        throw new JangadaError('JGD_NOT_FOUND', `${file} cannot be read: it is not a regular file`)
      }
      // The buffer has one byte more than allowed. So a file that is too long is noticed, even if it reports
      // a wrong size.
      const buffer = Buffer.alloc(bytesMax + 1)
      let length = 0
      while (length <= bytesMax) {
        const { bytesRead } = await handle.read(buffer, length, buffer.length - length)
        if (bytesRead === 0) break
        length += bytesRead
      }
      if (length <= bytesMax) return buffer.toString('utf8', 0, length)
    } finally {
      await handle.close()
    }
  } catch (error) {
    if (isJangadaError(error)) throw error
    const { code } = error as NodeJS.ErrnoException
    if (code === 'ENOENT' || code === 'ENOTDIR') return null
    throw new JangadaError('JGD_NOT_FOUND', `${file} cannot be read: ${code}`, { cause: error })
  }
  throw new JangadaError('JGD_TOO_LARGE', `${file} has more than ${bytesMax} bytes`)
}

/**
 * Reads the machine's hardware and kernel facts. `root` is `/`, or a directory with a `sys` and a `proc` in it. Facts
 * are left out when their files are missing.
 */
export async function readHostFacts(root: string): Promise<HostFacts> {
  const at = (name: string): string => path.join(root, name)
  const smbiosUuid = await firstLine(at('sys/class/dmi/id/product_uuid'))
  const serial = (await firstLine(at('sys/class/dmi/id/product_serial'))) ?? ''
  return {
    smbiosUuid: smbiosUuid === '' ? undefined : smbiosUuid?.toLowerCase(),
    ...(serial === '' || hasControlCharacters(serial) ? {} : { serial: serial.slice(0, 64) }),
    macs: await readMacs(at('sys/class/net')),
    bootId: (await firstLine(at('proc/sys/kernel/random/boot_id'))) ?? '',
    cpus: os.availableParallelism(),
    memoryBytes: os.totalmem(),
    kernel: (await firstLine(at('proc/sys/kernel/osrelease'))) ?? os.release(),
    cgroupVersion: (await fileExists(at('sys/fs/cgroup/cgroup.controllers'))) ? 2 : 1,
  }
}

interface Interface {
  readonly mac: string
  /** True when the interface has a device: a physical network card, or a virtual machine's card. */
  readonly hasDevice: boolean
  /** The kernel's `addr_assign_type`: 0 permanent, 1 random, 2 stolen, 3 set by a user or program. */
  readonly assignType: string
  /** True for a bridge or a bond, and for a port of either. */
  readonly isBridgeOrBond: boolean
  /** Only for a port of a bond: its own address. `mac` is then the address of the bond. */
  readonly portMac: string | undefined
}

/**
 * The permanent MAC addresses of the network cards. A machine that is simulated with a network namespace has no card.
 * In that case explicitly assigned addresses are used: they are equally stable, whereas random addresses change at
 * every start.
 */
async function readMacs(directory: string): Promise<string[]> {
  const names = await readdir(directory).catch(() => [])
  const interfaces = await Promise.all(
    names
      .filter((name) => !name.startsWith('jgd-'))
      .map((name) => readInterface(path.join(directory, name))),
  )
  const usable = interfaces.filter(({ mac }) => isMac(mac))
  const cards = usable.filter(({ hasDevice, assignType }) => hasDevice && assignType === '0')
  const assigned = usable.filter(
    ({ assignType, isBridgeOrBond }) => assignType === '3' && !isBridgeOrBond,
  )
  const ports = usable.flatMap(({ hasDevice, portMac }) => (hasDevice ? (portMac ?? []) : []))
  const permanent = [...cards.map(({ mac }) => mac), ...ports]
  const macs = permanent.length > 0 ? permanent : assigned.map(({ mac }) => mac)
  return [...new Set(macs)].toSorted()
}

async function readInterface(directory: string): Promise<Interface> {
  const at = (name: string): string => path.join(directory, name)
  const [portMac, mac, assignType, hasDevice, ...bridgeFiles] = await Promise.all([
    firstLine(at('bonding_slave/perm_hwaddr')),
    firstLine(at('address')),
    firstLine(at('addr_assign_type')),
    fileExists(at('device')),
    fileExists(at('bridge')),
    fileExists(at('bonding')),
    fileExists(at('master')),
  ])
  return {
    mac: mac?.toLowerCase() ?? '',
    assignType: assignType ?? '',
    portMac: portMac?.toLowerCase(),
    hasDevice,
    isBridgeOrBond: bridgeFiles.includes(true),
  }
}

const isMac = (text: string): boolean =>
  /^[0-9a-f]{2}(:[0-9a-f]{2}){5}$/.test(text) && text !== '00:00:00:00:00:00'

async function firstLine(file: string): Promise<string | undefined> {
  try {
    return (await readFile(file, 'utf8')).split('\n', 1)[0]?.trim()
  } catch {
    // The fact is unknown: the firmware has no SMBIOS, or only root may read the file.
    return undefined
  }
}

async function fileExists(file: string): Promise<boolean> {
  return stat(file).then(
    () => true,
    () => false,
  )
}
