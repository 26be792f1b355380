/**
 * A member's log is a subdirectory of the state directory. A log that can no longer be used is set aside:
 * its directory is renamed, and a new member can start with an empty log.
 */
import { describeError } from '../../../base/errors.ts'
import type { Disk } from '../../../ports/files/disk.ts'
import type { Log } from '../../../ports/log.ts'

export const walDirectory = 'wal'
export const asidePrefix = `${walDirectory}.aside-`
/** The number of set-aside logs that are kept for inspection. The oldest are deleted. */
const asideMax = 2
/**
 * The timestamp in the name of a set-aside log: milliseconds without leading zeros, so that the name can be rebuilt
 * from the parsed number.
 */
const stampPattern = /^(0|[1-9]\d{0,14})$/

/** The operator's next step after a log was set aside. */
export const asideHint =
  'nothing, if a majority of the voters remains: the log is kept as ' +
  `${asidePrefix}TIME, and the cluster automatically creates a new member on this machine. Otherwise see ` +
  '"jangada cluster recover --help"'

/**
 * Returns a name for the log that is about to be set aside. Its timestamp is later than that of every other set-aside
 * log, whatever the clock says.
 */
export async function nextAsideName(disk: Disk, wallMs: number): Promise<string> {
  const newest = (await asideTimestamps(disk)).at(-1) ?? -1
  return `${asidePrefix}${Math.max(Math.floor(wallMs), newest + 1)}`
}

/**
 * Renames the log's directory durably. Then deletes all set-aside logs except the newest two, which include the log
 * just renamed. Best effort; never rejects: if the disk fails, the next start finds
 * the same log and tries again.
 */
export async function setLogAside(disk: Disk, wallMs: number, log: Log): Promise<void> {
  try {
    if (!(await disk.exists(walDirectory))) return
    await disk.rename(walDirectory, await nextAsideName(disk, wallMs))
    await disk.syncDirectory('')
    const old = (await asideTimestamps(disk)).slice(0, -asideMax)
    for (const stamp of old) await disk.remove(`${asidePrefix}${stamp}`)
  } catch (error) {
    log.error('cannot rename the log', { cause: describeError(error) })
  }
}

/**
 * The timestamps of the set-aside logs, ascending. Directories that an operator has renamed are
 * left out.
 */
async function asideTimestamps(disk: Disk): Promise<readonly number[]> {
  return (await disk.list(''))
    .filter((name) => name.startsWith(asidePrefix))
    .map((name) => name.slice(asidePrefix.length))
    .filter((stamp) => stampPattern.test(stamp))
    .map(Number)
    .toSorted((a, b) => a - b)
}
