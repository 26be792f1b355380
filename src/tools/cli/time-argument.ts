/** The values of `--since` and `--until`. */
import { usageError } from './command.ts'
import { durationMs } from './options.ts'

/** Parses a time, or a duration before now. Throws JGD_USAGE. */
export function timeOf(
  option: string,
  value: string | undefined,
  nowMs: number,
): number | undefined {
  if (value === undefined) return undefined
  const agoMs = /^\d+[smhd]$/.test(value) ? durationMs(value) : undefined
  const atMs = agoMs === undefined ? Date.parse(value) : nowMs - agoMs
  if (Number.isFinite(atMs)) return Math.max(0, Math.floor(atMs))
  throw usageError(`${option} ${value} is neither a time nor a duration`, 'use 2h, or 2026-05-01')
}
