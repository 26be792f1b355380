/** Decides which backups stay. Days, weeks and months are those of UTC, and count only if they have a backup. */
import { dayOf } from '../../base/text/text.ts'
import type { BackupSettings } from '../records/schemas/backup.ts'

const dayMs = 86_400_000
/** A deletion may be a mistake that nobody notices for weeks. */
const deletedDaysMin = 30

interface Backup {
  /** Orders the backups of one cluster, whatever its clocks have said. */
  readonly revision: number
  readonly startedMs: number
  /** The backup lacks something that it was to have. */
  readonly isPartial: boolean
  /** What can be restored from it, such as `volume data`. */
  readonly contents: readonly string[]
  /** What the cluster had at that time, whether or not the backup has it. */
  readonly existing: readonly string[]
}

export interface Retention<T> {
  readonly kept: ReadonlySet<T>
  /** The backups that stay only because no newer one has these contents. */
  readonly lastWith: ReadonlyMap<T, readonly string[]>
}

/**
 * `all`: the backups of one cluster. Partial backups never take the place of others. They stay, by the same rules, until a
 * whole one is newer. The newest backup of each sort always stays.
 *
 * The newest one with each of the contents stays too, until they have been gone for the time that `keep` covers. That time
 * begins with the last backup at which they existed, so that backup stays as long. Against a wrong clock, two
 * backups must be after that time, and the rules must keep no older backup.
 */
export function retentionOf<T extends Backup>(
  all: readonly T[],
  keep: BackupSettings['keep'],
): Retention<T> {
  const newestFirst = all.toSorted((a, b) => b.revision - a.revision)
  const whole = newestFirst.filter(({ isPartial }) => !isPartial)
  const partial = newestFirst.filter(({ revision }) => revision > (whole[0]?.revision ?? -1))
  const periods: readonly (readonly [number, (backup: T) => unknown])[] = [
    [Math.max(1, keep.last), (backup) => backup],
    [keep.daily, ({ startedMs }) => dayOf(startedMs)],
    // 1970 began on a Thursday, and a week begins on Monday.
    [keep.weekly, ({ startedMs }) => Math.floor((startedMs / dayMs + 3) / 7)],
    [keep.monthly, ({ startedMs }) => dayOf(startedMs).slice(0, 7)],
  ]
  const keptOf = (backups: readonly T[]): T[] =>
    periods.flatMap(([count, periodOf]) =>
      [...Map.groupBy(backups, periodOf).values()]
        .slice(0, count)
        .flatMap(([newest]) => newest ?? []),
    )
  const kept = new Set([...keptOf(whole), ...keptOf(partial)])
  const days = Math.max(deletedDaysMin, keep.daily, 7 * keep.weekly, 31 * keep.monthly)
  const nowMs = Math.min(...newestFirst.slice(0, 2).map(({ startedMs }) => startedMs))
  const expiredBeforeMs = nowMs - days * dayMs
  const oldestRevision = Math.min(...[...kept].map(({ revision }) => revision))
  const lastWith = new Map<T, readonly string[]>()
  const seen = new Set<string>()
  const lastExistedAt = new Map<string, T>()
  for (const backup of newestFirst) {
    for (const each of backup.existing)
      if (!lastExistedAt.has(each)) lastExistedAt.set(each, backup)
    const needed: string[] = []
    for (const each of backup.contents.filter((name) => !seen.has(name))) {
      seen.add(each)
      const last = lastExistedAt.get(each) ?? backup
      if (last.startedMs < expiredBeforeMs && last.revision < oldestRevision) continue
      needed.push(each)
      if (last !== backup) kept.add(last)
    }
    if (needed.length === 0 || kept.has(backup)) continue
    kept.add(backup)
    lastWith.set(backup, needed)
  }
  return { kept, lastWith }
}
