/**
 * A disk may take minutes after boot to become ready, for example behind a RAID controller. Until then, the machine
 * lacks its state, including its key, so it requests admission with a new key. This can deadlock: admission needs a
 * quorum, and the quorum may need the voter whose state is on that disk. So the node keeps looking for its disk while
 * it waits for admission.
 */
import { runCommand } from '../../platform/commands.ts'
import { type Clock, sleep } from '../../ports/clock.ts'

const searchEveryMs = 60_000
/** Exceeds systemd's timeout for `jangada-late-disk.service`. */
const mountTimeoutMs = 11 * 60_000

/**
 * Runs `join` once, and meanwhile calls `search` every minute. Resolves to undefined when `search` has found the disk
 * first; `join` is then cancelled. `search` never runs after this function has returned, and must not reject.
 */
export async function joinUnlessDiskAppears<T>(
  join: (signal: AbortSignal) => Promise<T>,
  search: () => Promise<boolean>,
  clock: Clock,
  signal: AbortSignal,
): Promise<T | undefined> {
  const stopController = new AbortController()
  const stopSignal = AbortSignal.any([signal, stopController.signal])
  const searching = searchUntil(stopSignal, search, clock).finally(() => stopController.abort())
  try {
    return await join(stopSignal)
  } catch (error) {
    stopController.abort()
    if (await searching) return undefined
    throw error
  } finally {
    stopController.abort()
    await searching
  }
}

async function searchUntil(
  stopSignal: AbortSignal,
  search: () => Promise<boolean>,
  clock: Clock,
): Promise<boolean> {
  for (;;) {
    await sleep(clock, searchEveryMs, stopSignal)
    if (stopSignal.aborted) return false
    if (await search()) return true
  }
}

/** If the disk that holds this machine's state has become ready, mounts it over the state directory. */
export async function mountLateDisk(): Promise<void> {
  try {
    await runCommand('systemctl', ['start', 'jangada-late-disk.service'], {
      timeoutMs: mountTimeoutMs,
    })
  } catch {
    // The systemd unit's log has the reason. The node tries again.
  }
}
