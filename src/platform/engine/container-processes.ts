/**
 * Finds the containers that have a process, by the cgroups in `/proc`. Used when the engine does not answer.
 */
import { readdir, readFile } from 'node:fs/promises'

/** A container id. Engines put it into the name of each cgroup of a container, under any parent. */
const idPattern = /[0-9a-f]{64}/g

/** Returns the containers of `ids` that have a process. `proc` is the path of `/proc`. */
export async function containersWithProcesses(
  ids: readonly string[],
  proc = '/proc',
): Promise<ReadonlySet<string>> {
  const wanted = new Set(ids)
  const running = new Set<string>()
  for (const name of await readdir(proc)) {
    if (running.size === wanted.size) break
    if (!/^\d+$/.test(name)) continue
    // The process may have ended meanwhile.
    const cgroups = await readFile(`${proc}/${name}/cgroup`, 'latin1').catch(() => '')
    for (const [id] of cgroups.matchAll(idPattern)) if (wanted.has(id)) running.add(id)
  }
  return running
}
