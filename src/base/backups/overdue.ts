/** A backup may take this long, or three times as long as the last one. */
const overdueAfterMs = 3_600_000
/** If the last backup has begun and ended on clocks that disagree, it seems to have taken years. */
const overdueAfterMsMax = 7 * 86_400_000

interface Progress {
  readonly dueMs: number
  readonly success?: { readonly startedMs: number; readonly endedMs: number } | undefined
}

export function isOverdue({ dueMs, success }: Progress, nowMs: number): boolean {
  const tookMs = success === undefined ? 0 : success.endedMs - success.startedMs
  return nowMs > dueMs + Math.max(overdueAfterMs, Math.min(3 * tookMs, overdueAfterMsMax))
}
