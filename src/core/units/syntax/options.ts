/**
 * Converts the text of a unit file to its options and back. An option is one `name=value` line. The term comes from
 * fleet. Messages and the documentation follow systemd: the line is a "setting" and its name is a "key".
 * Source: systemd.syntax(7). Unit hashes cover the same bytes that fleet writes (`unit.Serialize`
 * in the go-systemd version that fleet 1.0 uses).
 */
import { toHex, utf8, utf8Length } from '../../../base/encoding/bytes.ts'
import { sha1 } from '../../../base/encoding/sha1.ts'
import type { LocatedOption, UnitOption } from '../types.ts'

type WrittenOption = UnitOption & Pick<LocatedOption, 'rawValue'>

/** Real unit files are far shorter. fleet's limit was 1.5 MiB, etcd's maximum request size. */
export const unitTextBytesMax = 256 * 1024
const optionsMax = 2048
/** The maximum number of reported problems. Limits the output for a file that is not a unit file at all. */
export const problemsMax = 50

export interface SyntaxProblem {
  /** Counted from 1. 0 means that the problem concerns the whole file. */
  readonly line: number
  readonly reason: string
}

export type OptionsResult =
  | { readonly ok: true; readonly options: readonly LocatedOption[] }
  | {
      readonly ok: false
      readonly problems: readonly SyntaxProblem[]
      /** The options that could be read, so that the rest of the file can be checked too. */
      readonly options: readonly LocatedOption[]
    }

/** Parses sections, comments (`#` and `;`), continued lines and `name=value`. Line numbers start at 1. */
export function parseOptions(text: string): OptionsResult {
  if (utf8Length(text) > unitTextBytesMax) {
    return fail(0, `a unit file can have at most ${unitTextBytesMax} bytes`)
  }
  const options: LocatedOption[] = []
  const problems: SyntaxProblem[] = []
  let section: string | undefined
  for (const { line, text: logical, rawValue } of logicalLines(text)) {
    if (problems.length >= problemsMax) break
    const content = logical.trim()
    if (content === '') continue
    const control = controlCharacter(content)
    if (control !== undefined) {
      problems.push({ line, reason: `the line contains the control character ${control}` })
    } else if (content.startsWith('[')) {
      const header = /^\[([^[\]]+)\]$/.exec(content)
      if (header === null)
        problems.push({ line, reason: `${content}: this is not a section header` })
      else section = header[1]
    } else if (section === undefined) {
      const reason = 'a setting comes before the first section header: write [Unit] above it'
      problems.push({ line, reason })
    } else {
      const equals = content.indexOf('=')
      if (equals <= 0) problems.push({ line, reason: `${content}: expected name=value` })
      else {
        const name = content.slice(0, equals).trimEnd()
        const option = { section, name, value: content.slice(equals + 1).trimStart(), line }
        options.push(rawValue === undefined ? option : { ...option, rawValue: valueOf(rawValue) })
      }
    }
  }
  if (options.length > optionsMax)
    return fail(0, `a unit file can have at most ${optionsMax} settings`)
  return problems.length > 0 ? { ok: false, problems, options } : { ok: true, options }
}

const fail = (line: number, reason: string): OptionsResult => ({
  ok: false,
  problems: [{ line, reason }],
  options: [],
})

function controlCharacter(text: string): string | undefined {
  for (let at = 0; at < text.length; at += 1) {
    const code = text.charCodeAt(at)
    if ((code < 0x20 && code !== 0x09) || code === 0x7f) {
      return `U+${code.toString(16).toUpperCase().padStart(4, '0')}`
    }
  }
  return undefined
}

/**
 * Returns a multi-line value in the form that fleet stores, with its backslashes and newlines. If the last
 * line is empty, its newline is kept too (go-systemd `lexOptionValueFunc`).
 */
function valueOf(rawValue: string): string {
  const value = rawValue.slice(rawValue.indexOf('=') + 1)
  return value.endsWith('\n') ? `${value.trim()}\n` : value.trim()
}

interface LogicalLine {
  readonly line: number
  /** The joined lines, without their backslashes and newlines. */
  readonly text: string
  /** The original text with backslashes and newlines. Present only when there were several lines. */
  readonly rawValue?: string
}

/**
 * Joins lines that end in a backslash. A comment line between continued lines is dropped and does not end the
 * continuation. Quadlet has its own rules, for the whole file: it trims each line, and adds no space. It also skips empty
 * lines. Here they always end the continuation, so that a section can be appended to any file.
 */
function* logicalLines(text: string): Generator<LogicalLine> {
  let continued: { line: number; parts: string[] } | undefined
  const lines = text.replace(/^\uFEFF/, '').split(/\r\n|\n/)
  const isQuadlet = lines.some((line) => line.trim() === '[Container]')
  const joint = isQuadlet ? '' : ' '
  for (const [at, written] of lines.entries()) {
    const raw = isQuadlet ? written.trim() : written
    if (/^\s*[#;]/.test(raw)) continue
    const line = continued?.line ?? at + 1
    if (isQuadlet ? raw.endsWith('\\') : isContinued(raw)) {
      continued ??= { line, parts: [] }
      continued.parts.push(raw.slice(0, -1))
    } else {
      if (continued === undefined) yield { line, text: raw }
      else yield joinLines(line, [...continued.parts, raw], joint)
      continued = undefined
    }
  }
  // The text ends in a backslash, and no line follows.
  if (continued !== undefined) yield joinLines(continued.line, continued.parts, joint)
}

/** Two backslashes are an escaped backslash, so only an odd number of them continues the line. */
function isContinued(line: string): boolean {
  let backslashes = 0
  while (line.at(-1 - backslashes) === '\\') backslashes += 1
  return backslashes % 2 === 1
}

const joinLines = (line: number, parts: readonly string[], joint: string): LogicalLine => ({
  line,
  text: parts.join(joint),
  ...(parts.length === 1 ? {} : { rawValue: parts.map(blankAsEmpty).join('\\\n') }),
})

const blankAsEmpty = (part: string): string => (part.trim() === '' ? '' : part)

/** Formats options as fleet does: grouped by section, with sections in the order of their first option. */
export function formatOptions(options: readonly WrittenOption[]): string {
  const sections = new Map<string, string[]>()
  for (const { section, name, value, rawValue = value } of options) {
    sections.getOrInsert(section, []).push(`${name}=${rawValue}\n`)
  }
  return [...sections].map(([section, lines]) => `[${section}]\n${lines.join('')}`).join('\n')
}

/** SHA-1 of `formatOptions`, 40 lower-case hex digits. fleet's API and clients show this hash. */
export const unitHash = (options: readonly WrittenOption[]): string =>
  toHex(sha1(utf8(formatOptions(options))))

/** Returns the options in the form that fleet uses in its API and for unit hashes. */
export const asWritten = (options: readonly WrittenOption[]): UnitOption[] =>
  options.map(({ section, name, value, rawValue = value }) => ({ section, name, value: rawValue }))
