/** Reads from the kernel how much memory a machine has left. */
import path from 'node:path'
import type { HostMemory } from '../../base/machines/usage.ts'
import { readKernelFile } from './kernel-files.ts'

interface MemoryAmounts {
  readonly totalBytes: number
  readonly availableBytes: number
}

/** `root` is `/`, or a directory with a `sys` and a `proc` in it. */
export async function readHostMemory(root: string): Promise<HostMemory | undefined> {
  const read = (name: string): Promise<string> =>
    // A file that cannot be read counts as empty. Some kernels lack `proc/pressure/memory`, or refuse
    // reads of it because pressure stall information is switched off.
    readKernelFile(path.join(root, name)).catch(() => '')
  const machine = readMachineMemory(await read('proc/meminfo'))
  if (machine === undefined) return undefined
  const cgroupMemory = (await readCgroup2Memory(read)) ?? (await readCgroup1Memory(read))
  const isLimited = cgroupMemory !== undefined && cgroupMemory.totalBytes < machine.totalBytes
  const stalled = /^full .*\bavg60=([\d.]+)/m.exec(await read('proc/pressure/memory'))?.[1]
  return {
    ...(isLimited ? withLessAvailable(machine, cgroupMemory) : machine),
    stalledPercent: stalled === undefined ? undefined : Number(stalled),
  }
}

function readMachineMemory(meminfo: string): MemoryAmounts | undefined {
  const bytesOf = (name: string): number | undefined => {
    const kibibytes = new RegExp(`^${name}: +(\\d+) kB$`, 'm').exec(meminfo)?.[1]
    return kibibytes === undefined ? undefined : Number(kibibytes) * 1024
  }
  const totalBytes = bytesOf('MemTotal')
  const availableBytes = bytesOf('MemAvailable')
  if (totalBytes === undefined || availableBytes === undefined) return undefined
  return { totalBytes, availableBytes: Math.min(totalBytes, availableBytes) }
}

type ReadFile = (name: string) => Promise<string>

/**
 * A machine that is itself a container has a memory limit at the root of its cgroup hierarchy. On other
 * machines, the root has no such file.
 */
async function readCgroup2Memory(read: ReadFile): Promise<MemoryAmounts | undefined> {
  const at = 'sys/fs/cgroup'
  const limit = await read(`${at}/memory.max`)
  const stat = await read(`${at}/memory.stat`)
  return readCgroupMemory(
    limit,
    await read(`${at}/memory.current`),
    /^inactive_file (\d+)$/m.exec(stat)?.[1],
  )
}

async function readCgroup1Memory(read: ReadFile): Promise<MemoryAmounts | undefined> {
  const at = 'sys/fs/cgroup/memory'
  const limit = await read(`${at}/memory.limit_in_bytes`)
  const stat = await read(`${at}/memory.stat`)
  const inactive = /^total_inactive_file (\d+)$/m.exec(stat)?.[1]
  return readCgroupMemory(limit, await read(`${at}/memory.usage_in_bytes`), inactive)
}

/**
 * Cached files that were not used recently count as available, as in the kubelet, because the kernel frees
 * them first.
 */
function readCgroupMemory(limit: string, used: string, inactive = '0'): MemoryAmounts | undefined {
  if (!/^\d+\s*$/.test(limit) || !/^\d+\s*$/.test(used)) return undefined
  const totalBytes = Number(limit)
  const usedBytes = Math.max(0, Number(used) - Number(inactive))
  return { totalBytes, availableBytes: Math.max(0, totalBytes - usedBytes) }
}

/** Returns the amounts of the machine or of its cgroup, whichever will probably run out of memory first. */
const withLessAvailable = (a: MemoryAmounts, b: MemoryAmounts): MemoryAmounts =>
  a.availableBytes / a.totalBytes < b.availableBytes / b.totalBytes ? a : b
