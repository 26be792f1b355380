/**
 * Unit names. The allowed characters and the length limit come from fleet's `api/units.go` (which follows systemd's
 * `unit_name_is_valid`).
 */
import { utf8Length } from '../../base/encoding/bytes.ts'
import { unitName } from '../../base/ids.ts'
import type { ParsedUnitName } from './types.ts'

const unitNameBytesMax = 256
/** The maximum number of names that one `{a..b}` may expand to. */
const expandedNamesMax = 1000

/** The types of units that can be submitted. Every type except `service` is always a host unit. */
const unitTypes = ['service', 'timer', 'socket', 'path', 'mount', 'automount'] as const
export type UnitType = (typeof unitTypes)[number]

/** `timer` for `backup.timer`. Undefined for a name without a supported type. */
export const unitTypeOf = (name: string): UnitType | undefined =>
  unitTypes.find((type) => name.endsWith(`.${type}`))

/** The name without its type: `web@3` for `web@3.service`. */
export const stemOf = (name: string): string => name.slice(0, name.lastIndexOf('.'))

export type ParseNameResult =
  | { readonly ok: true; readonly name: ParsedUnitName }
  | { readonly ok: false; readonly reason: string }

/** Parses `web.service`, `web@3.service` (an instance) or `web@.service` (a template). */
export function parseUnitName(text: string): ParseNameResult {
  const reason = invalidNameReason(text)
  if (reason !== undefined) return { ok: false, reason }
  const stem = stemOf(text)
  const at = stem.indexOf('@')
  const name = unitName(text)
  if (at < 0) {
    return {
      ok: true,
      name: { name, prefix: stem, kind: 'plain', instance: '', templateName: undefined },
    }
  }
  const prefix = stem.slice(0, at)
  const instance = stem.slice(at + 1)
  const kind = instance === '' ? 'template' : 'instance'
  const templateName =
    kind === 'template' ? undefined : unitName(`${prefix}@${text.slice(stem.length)}`)
  return { ok: true, name: { name, prefix, kind, instance, templateName } }
}

function invalidNameReason(text: string): string | undefined {
  if (text === '') return 'a unit name cannot be empty'
  if (utf8Length(text) > unitNameBytesMax) {
    return `a unit name can have at most ${unitNameBytesMax} bytes`
  }
  const bad = /[^0-9A-Za-z:\-_.\\@]/u.exec(text)
  if (bad !== null) return `a unit name cannot contain ${JSON.stringify(bad[0])}`
  if (!text.includes('.')) return `a unit name must end in .service: write ${text}.service`
  const type = unitTypeOf(text)
  if (type === undefined) {
    return `a unit name must end in one of ${unitTypes.map((each) => `.${each}`).join(', ')}`
  }
  if (stemOf(text) === '') return `a unit name needs characters before .${type}`
  if (type.endsWith('mount') && text.includes('@')) {
    return `systemd has no templates of ${type} units: write \\x40 for @`
  }
  if (text.startsWith('@')) return 'a unit name cannot start with @'
  return undefined
}

/** Adds `.service` to a name without a unit type, as fleetctl does. */
export const withServiceSuffix = (text: string): string =>
  /\.(service|socket|busname|target|snapshot|device|mount|automount|swap|timer|path|slice|scope)$/.test(
    text,
  )
    ? text
    : `${text}.service`

export type ExpandNamesResult =
  | { readonly ok: true; readonly names: readonly string[] }
  | { readonly ok: false; readonly reason: string }

/**
 * Expands one `{a..b}` of whole numbers as a shell does: `hello@{1..6}.service` gives six names, `{01..10}`
 * keeps the leading zero, `{3..1}` counts down. Text without braces is one name. Does not check the names.
 * Refuses a range of more than 1,000.
 */
export function expandNames(text: string): ExpandNamesResult {
  if (!/[{}]/.test(text)) return { ok: true, names: [text] }
  const match = /^([^{}]*)\{(\d{1,9})\.\.(\d{1,9})\}([^{}]*)$/.exec(text)
  if (match === null) {
    return { ok: false, reason: `${text}: expected one range of whole numbers, such as {1..6}` }
  }
  const [, before, fromText, toText, after] = match as unknown as string[] as [
    string,
    string,
    string,
    string,
    string,
  ]
  const from = Number(fromText)
  const to = Number(toText)
  const count = Math.abs(to - from) + 1
  if (count > expandedNamesMax) {
    return { ok: false, reason: `${text}: a range can have at most ${expandedNamesMax} names` }
  }
  const padded = /^0\d/.test(fromText) || /^0\d/.test(toText)
  const width = padded ? Math.max(fromText.length, toText.length) : 0
  const step = to >= from ? 1 : -1
  const names = Array.from(
    { length: count },
    (_, i) => `${before}${String(from + i * step).padStart(width, '0')}${after}`,
  )
  return { ok: true, names }
}

export const isTemplate = (name: string): boolean => {
  const parsed = parseUnitName(name)
  return parsed.ok && parsed.name.kind === 'template'
}
