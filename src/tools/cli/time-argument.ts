/** The values of `--since` and `--until`. */
import { usageError } from './command.ts'
import { durationMs } from './options.ts'

/** Parses a date, a Unix time in seconds, or a duration (`2h` means two hours ago). Throws JGD_USAGE. */
export function timeOf(
  option: string,
  value: string | undefined,
  nowMs: number,
): number | undefined {
  if (value === undefined) return undefined
  if (/^\d{10}$/.test(value)) return Number(value) * 1000
  // A date must contain a year, and must not be a plain number: `Date.parse` would read 10 as October 2001.
  const dateMs =
    /\b\d{4}\b/.test(value) && Number.isNaN(Number(value)) ? Date.parse(value) : Number.NaN
  const atMs = /^\d{1,6}(?:[smhd]|min)$/.test(value) ? nowMs - durationMs(value) : dateMs
  if (Number.isFinite(atMs)) return Math.max(0, Math.floor(atMs))
  throw usageError(`${option} ${value} is neither a time nor a duration`, 'use 2h, or 2026-05-01')
}
