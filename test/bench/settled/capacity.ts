/** Checks whether this machine has enough resources for the containers of the bench. */
import { readFile } from 'node:fs/promises'
import { readCgroupLayout } from '../../../rack/processes/cgroups.ts'

/**
 * The largest number of units on five hosts. The Docker bridge of a host has 253 addresses, and the units must still
 * fit if one host is lost.
 */
export const unitsMax = 1000
export const unitsMin = 10

const mebibyte = 2 ** 20
/** The shim of a container needs 12 MB, and the container's own processes need very little. */
const bytesPerUnit = 16 * mebibyte
/** For the engines, the agents and the bench itself. */
const bytesForOthers = 2560 * mebibyte
/** A shim has about a dozen threads, and its container has two processes. */
const threadsPerUnit = 18
const threadsForOthers = 2000
/**
 * The inotify instances reserved for all other programs. With cgroup v2, each container needs one instance:
 * its shim watches the memory events.
 */
const inotifyForOthers = 100

const numberIn = async (file: string): Promise<number> => Number(await readFile(file, 'utf8'))

/** Throws if the machine is short of a resource. The error names that resource. */
export async function requireCapacity(units: number): Promise<void> {
  if (units < unitsMin || units > unitsMax) {
    throw new Error(`--units is from ${unitsMin} to ${unitsMax}`)
  }
  const memory = await readFile('/proc/meminfo', 'utf8')
  const freeBytes = Number(/^MemAvailable:\s+(\d+) kB$/m.exec(memory)?.[1]) * 1024
  requireEnough('MiB of free memory', (units * bytesPerUnit + bytesForOthers) / mebibyte, {
    has: freeBytes / mebibyte,
  })
  const running = Number(/\d+\/(\d+)/.exec(await readFile('/proc/loadavg', 'utf8'))?.[1])
  for (const limit of ['pid_max', 'threads-max']) {
    const has = (await numberIn(`/proc/sys/kernel/${limit}`)) - running
    requireEnough(`threads (kernel.${limit})`, units * threadsPerUnit + threadsForOthers, { has })
  }
  if ((await readCgroupLayout()).version === 1) return
  const has = await numberIn('/proc/sys/fs/inotify/max_user_instances')
  requireEnough('inotify instances (fs.inotify.max_user_instances)', units + inotifyForOthers, {
    has,
  })
}

function requireEnough(what: string, needed: number, { has }: { readonly has: number }): void {
  if (has >= needed) return
  throw new Error(
    `this machine is too small: it has ${Math.round(has)} of ${Math.round(needed)} ${what}`,
  )
}
