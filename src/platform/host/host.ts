/** Implements `ports/Host` with data from the machine's kernel and firmware. */
import { constants, readdirSync, writeFileSync } from 'node:fs'
import { open } from 'node:fs/promises'
import os from 'node:os'
import path from 'node:path'
import { hasControlCharacters } from '../../base/text/control-characters.ts'
import { rankCards } from '../../base/machines/identity.ts'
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
import { firstLine } from './kernel-files.ts'
import { readHostMemory } from './memory.ts'
import { readNetworkCards } from './network-cards.ts'
import { readMachineUsage, virtualLink } from './kernel-usage.ts'
import { readHostPressure } from './pressure.ts'

export interface HostOptions {
  /** Called before the process ends, so that the log can be flushed. It must not throw. */
  readonly beforeExit?: (code: number, reason: string) => void
}

export function systemHost(options: HostOptions = {}): Host {
  return {
    hostname: () => os.hostname(),
    facts: () => readHostFacts('/'),
    memory: () => readHostMemory('/'),
    pressure: () => readHostPressure('/'),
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

/** Sets the name that `ps`, `top`, `pgrep` and the kernel's log show. Node sets `node-MainThread`. */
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
  const uuid = await firstLine(at('sys/class/dmi/id/product_uuid'))
  const serial = (await firstLine(at('sys/class/dmi/id/product_serial'))) ?? ''
  return {
    uuid: uuid === '' ? undefined : uuid?.toLowerCase(),
    ...(serial === '' || hasControlCharacters(serial) ? {} : { serial: serial.slice(0, 64) }),
    macs: rankCards(await readNetworkCards(root)),
    bootId: (await firstLine(at('proc/sys/kernel/random/boot_id'))) ?? '',
    cpus: os.availableParallelism(),
    memoryBytes: os.totalmem(),
    kernel: (await firstLine(at('proc/sys/kernel/osrelease'))) ?? os.release(),
  }
}
