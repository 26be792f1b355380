/**
 * Makes a power cut real for a host's pool (`src/platform/volumes/pool.ts`). The computer's kernel outlives the host, and
 * would write the pool's cached data when the host's mounts end.
 */
import { open, readFile, stat } from 'node:fs/promises'
import { run } from '../processes/processes.ts'
import { orUndefined } from '../until.ts'

const poolPath = '/var/lib/docker/jangada/pool'

/**
 * Runs `kill`, and then drops what the host has not flushed to its pool. That needs `xfs_io`, and a kernel that can shut
 * btrfs down (Linux 6.19 at least). Otherwise, the pool is unmounted cleanly.
 */
export async function withPoolCut<T>(initPid: number | undefined, kill: () => Promise<T>) {
  const pool = initPid === undefined ? undefined : await orUndefined(openPool(initPid))
  try {
    const result = await kill()
    const file = `/proc/${process.pid}/fd/${pool?.fd}`
    if (pool !== undefined) await orUndefined(run(['xfs_io', '-x', '-c', 'shutdown', file]))
    return result
  } finally {
    // This unmounts the pool, and frees its loop device.
    await pool?.close()
  }
}

/** Only a pool in a file is the host's own. Any other is on a file system of the computer. */
async function openPool(initPid: number) {
  const mounts = await readFile(`/proc/${initPid}/mountinfo`, 'utf8')
  const isInFile = new RegExp(` / ${poolPath} .* - btrfs /dev/loop`).test(mounts)
  if (!isInFile) return undefined
  const pool = await open(`/proc/${initPid}/root${poolPath}`)
  // The host may have unmounted the pool just now.
  const parent = await orUndefined(stat(`/proc/${initPid}/root${poolPath}.img`))
  const own = await orUndefined(pool.stat())
  if (parent !== undefined && own !== undefined && own.dev !== parent.dev) return pool
  await pool.close()
  return undefined
}
