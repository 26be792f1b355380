/** Decides which backups stay. Days, weeks and months are those of UTC, and count only if they have a backup. */
import { dayOf } from '../../base/text/text.ts'
import type { BackupSettings } from '../records/schemas/backup.ts'

const dayMs = 86_400_000

interface Backup {
  readonly startedMs: number
  readonly isComplete: boolean
}

/**
 * Partial backups never take the place of complete ones. They stay, by the same rules, until a complete one is newer. The
 * newest backup of each sort always stays.
 */
export function keptBackups<T extends Backup>(all: readonly T[], keep: BackupSettings['keep']) {
  const newestFirst = all.toSorted((a, b) => b.startedMs - a.startedMs)
  const complete = newestFirst.filter(({ isComplete }) => isComplete)
  const partial = newestFirst.filter(({ startedMs }) => startedMs > (complete[0]?.startedMs ?? -1))
  const periods: readonly (readonly [number, (atMs: number) => unknown])[] = [
    [Math.max(1, keep.last), (atMs) => atMs],
    [keep.daily, dayOf],
    // 1970 began on a Thursday, and a week begins on Monday.
    [keep.weekly, (atMs) => Math.floor((atMs / dayMs + 3) / 7)],
    [keep.monthly, (atMs) => dayOf(atMs).slice(0, 7)],
  ]
  const keptOf = (backups: readonly T[]): T[] =>
    periods.flatMap(([count, periodOf]) =>
      [...Map.groupBy(backups, ({ startedMs }) => periodOf(startedMs)).values()]
        .slice(0, count)
        .flatMap(([newest]) => newest ?? []),
    )
  return new Set([...keptOf(complete), ...keptOf(partial)])
}
