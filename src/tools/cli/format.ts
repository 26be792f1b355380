/** Formats values for tables and messages: ids, machines, labels, sizes and times. */
import { shortIdDigits } from '../../base/ids.ts'

/** A machine as fleetctl shows it: `1a2b3c4d.../10.77.0.1`. */
export function machineText(
  id: string | null,
  address: string | null | undefined,
  { full }: { readonly full: boolean },
): string {
  if (id === null) return '-'
  return `${idText(id, full)}/${address ?? '-'}`
}

/** A column that uses this function needs `Column.machineId`. */
export const idText = (id: string, full: boolean): string =>
  full || id.length <= shortIdDigits ? id : `${id.slice(0, shortIdDigits)}...`

export const metadataText = (metadata: Readonly<Record<string, string>>): string =>
  Object.entries(metadata)
    .toSorted(([a], [b]) => (a < b ? -1 : 1))
    .map(([key, value]) => `${key}=${value}`)
    .join(',')

/** `1 unit`, `2 units`. */
export const countText = (count: number, noun: string): string =>
  `${count} ${noun}${count === 1 ? '' : 's'}`

/** An age such as `2h5m ago`. */
export const agoText = (atMs: number, nowMs: number): string => `${durationText(nowMs - atMs)} ago`

export function durationText(ms: number): string {
  const seconds = Math.max(0, Math.round(ms / 1000))
  if (seconds < 60) return `${seconds}s`
  const minutes = Math.floor(seconds / 60)
  if (minutes < 60) return `${minutes}m${seconds % 60}s`
  const hours = Math.floor(minutes / 60)
  if (hours < 24) return `${hours}h${minutes % 60}m`
  const days = Math.floor(hours / 24)
  return days < 730 ? `${days}d${hours % 24}h` : `${Math.floor(days / 365)} years`
}

export function sizeText(bytes: number): string {
  const units = ['B', 'KiB', 'MiB', 'GiB']
  let value = bytes
  let unit = 0
  while (value >= 1024 && unit < units.length - 1) {
    value /= 1024
    unit += 1
  }
  return `${unit === 0 ? value : value.toFixed(1)} ${units[unit]}`
}
