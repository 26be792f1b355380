/**
 * A disk may take minutes after boot to become ready, for example behind a RAID controller. The machine then has no
 * state, and asks for admission with a new key. Without a quorum nobody can admit it, and its own vote may be the one
 * that the quorum lacks. So the node looks for its disk while it waits.
 */
import { runCommand } from '../../platform/commands.ts'
import { type Clock, sleep } from '../../ports/clock.ts'

const searchEveryMs = 60_000
/** Exceeds systemd's timeout for `jangada-late-disk.service`. */
const searchMsMax = 11 * 60_000

/**
 * Runs `join`, and `search` every minute. Resolves to undefined when `search` has found the disk first; `join` is
 * then cancelled. `search` never runs after this function has ended, and must not reject.
 */
export async function joinUnlessDiskAppears<T>(
  join: (signal: AbortSignal) => Promise<T>,
  search: () => Promise<boolean>,
  clock: Clock,
  signal: AbortSignal,
): Promise<T | undefined> {
  const end = new AbortController()
  const ended = AbortSignal.any([signal, end.signal])
  const searching = searchUntil(ended, search, clock).finally(() => end.abort())
  try {
    return await join(ended)
  } catch (error) {
    end.abort()
    if (await searching) return undefined
    throw error
  } finally {
    end.abort()
    await searching
  }
}

async function searchUntil(
  ended: AbortSignal,
  search: () => Promise<boolean>,
  clock: Clock,
): Promise<boolean> {
  for (;;) {
    await sleep(clock, searchEveryMs, ended)
    if (ended.aborted) return false
    if (await search()) return true
  }
}

/** If the disk that holds this machine's state has become ready, mounts it over the state directory. */
export async function mountLateDisk(): Promise<void> {
  try {
    await runCommand('systemctl', ['start', 'jangada-late-disk.service'], {
      timeoutMs: searchMsMax,
    })
  } catch {
    // The systemd unit's log has the reason. The node tries again.
  }
}
