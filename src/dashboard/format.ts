/** Numbers, sizes, times and links as the pages show them. */
import { nameInProject } from '../base/units/projects.ts'
import { serviceOf } from '../base/units/services.ts'
import { type Graph, type PageName, pagePaths } from '../node/api/dashboard/views.ts'
import type { HealthCounts, PageQuery, ServiceItem } from '../node/api/dashboard/views.ts'
import { shownText } from '../base/units/shown-names.ts'

/**
 * Adds thousands separators: `50,000`. The server and every browser must render the same text, so this does not use the
 * locale.
 */
export const numberText = (value: number): string => String(value).replace(/\B(?=(\d{3})+$)/g, ',')

export const countText = (count: number, noun: string): string =>
  `${numberText(count)} ${noun}${count === 1 ? '' : 's'}`

export const sumOf = ({ good, waiting, bad, off }: HealthCounts): number =>
  good + waiting + bad + off

const threeDigits = (value: number): string => String(Number(value.toPrecision(3)))

export function sizeText(bytes: number): string {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB']
  const power = Math.min(units.length - 1, Math.floor(Math.log2(Math.max(1, bytes * 1.024)) / 10))
  return `${power === 0 ? Math.round(bytes) : threeDigits(bytes / 1024 ** power)} ${units[power]}`
}

/** `12/s`, `3.5/min` or `2/h`. */
export function rateText(perSecond: number): string {
  if (perSecond >= 1000) return `${numberText(Math.round(perSecond))}/s`
  if (perSecond >= 1 || perSecond === 0) return `${threeDigits(perSecond)}/s`
  return perSecond >= 1 / 60
    ? `${threeDigits(60 * perSecond)}/min`
    : `${threeDigits(3600 * perSecond)}/h`
}

export function valueText(value: number, unit: Graph['unit']): string {
  if (unit === 'rows') return numberText(value)
  if (unit === 'rows/s') return rateText(value)
  if (unit === 'requests/s') return `${threeDigits(value)}/s`
  if (unit === 'ms')
    return value < 1000 ? `${threeDigits(value)} ms` : `${threeDigits(value / 1000)} s`
  if (unit === 'bytes') return sizeText(value)
  if (unit === 'bytes/s') return `${sizeText(value)}/s`
  return threeDigits(Number(value.toFixed(3)))
}

/** Formats a duration in its largest unit: `40 s`, `3 min`, `2 d`. */
export function durationText(ms: number): string {
  const seconds = Math.max(0, Math.floor(ms / 1000))
  if (seconds < 60) return `${seconds} s`
  if (seconds < 3600) return `${Math.floor(seconds / 60)} min`
  if (seconds < 172_800) return `${Math.floor(seconds / 3600)} h`
  return `${Math.floor(seconds / 86_400)} d`
}

/** Formats a duration in up to two units: `40 s`, `3 min 20 s`, `2 h 5 min`. */
export function longDurationText(ms: number): string {
  const unitMs = ms >= 172_800_000 ? 86_400_000 : ms >= 3_600_000 ? 3_600_000 : 60_000
  const restMs = ms % unitMs
  const hasRest = ms >= unitMs && restMs >= unitMs / (unitMs === 86_400_000 ? 24 : 60)
  return hasRest ? `${durationText(ms)} ${durationText(restMs)}` : durationText(ms)
}

/**
 * Capitalizes a message and ends it with a full stop. Errors and reasons begin in lower case, because the CLI puts a
 * prefix before them.
 */
export function sentence(text: string): string {
  // A name such as `n2` or `web.service` stays as it is.
  const capitalized = text.replace(/^[a-z](?=[a-z]*[ :])/, (letter) => letter.toUpperCase())
  return /(^|[.?])$/.test(text) ? capitalized : `${capitalized}.`
}

/** Prints the names in a text as the CLI does. `projectServices` comes from the view. */
export const printed = (text: string, projectServices: readonly string[]): string =>
  shownText(text, (unit) => projectServices.includes(serviceOf(unit)))

/** `shop / web` for the service of a project. Other names stay as they are. */
export const nameOf = ({ name, project }: Pick<ServiceItem, 'name' | 'project'>): string =>
  project === null || project === name || serviceOf(name) !== name
    ? name
    : `${project} / ${nameInProject(project, name)}`

type LooseQuery = { readonly [Field in keyof PageQuery]?: PageQuery[Field] | undefined }

export function searchOf(query: LooseQuery & { readonly view?: PageName }): string {
  const fields = Object.entries(query).filter(([, value]) => value !== undefined)
  const search = new URLSearchParams(fields.map(([name, value]) => [name, String(value)]))
  return search.size === 0 ? '' : `?${search.toString().replaceAll('%40', '@')}`
}

export const urlOf = (name: PageName, query: LooseQuery = {}): string =>
  `${pagePaths[name]}${searchOf(query)}`
