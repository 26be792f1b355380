/**
 * Variables in Compose files, and the files that define them (`.env`, `env_file`). Source: "Interpolation" and "Env_file
 * format" in the Compose specification.
 */
import { type SourceLocation, Report } from './values.ts'

export type Lookup = (name: string) => string | undefined

/**
 * Bounds exponential growth: each line such as `A=$A$A` doubles a value. A longer value would not fit into a unit
 * file anyway.
 */
const charactersMax = 2 ** 20
/** The maximum nesting depth of braces. Each nested default needs a recursive call. */
const depthMax = 32

/** Expands `$NAME`, `${NAME}`, `${NAME:-default}` and the other operators. `$$` is a dollar sign. */
export function interpolate(
  text: string,
  lookup: Lookup,
  at: SourceLocation,
  report: Report,
): string {
  let result = ''
  let from = 0
  for (let dollar = text.indexOf('$'); dollar >= 0; dollar = text.indexOf('$', from)) {
    result += text.slice(from, dollar)
    const rest = text.slice(dollar + 1)
    const expression = rest.startsWith('{') ? bracedAt(rest) : /^[A-Za-z_]\w*/.exec(rest)?.[0]
    if (expression !== undefined) {
      result += evaluate(expression.replace(/^\{(.*)\}$/s, '$1'), lookup, at, report)
    } else {
      if (rest.startsWith('{')) report.error(at, '"${" is not closed. For a dollar sign, write $$')
      result += '$'
    }
    if (result.length > charactersMax) {
      report.error(at, 'the value is too long after its variables are replaced')
      return ''
    }
    from = dollar + 1 + (expression?.length ?? (rest.startsWith('$') ? 1 : 0))
  }
  return result + text.slice(from)
}

/**
 * The prefix of `text` up to the brace that matches the first opening brace. As in Docker Compose, a default may have
 * an unmatched `{`, but only if it has no nested expression, and the rest of its line has just one `}`.
 */
function bracedAt(text: string): string | undefined {
  const end = text.search(/[}\n]|\$\{/)
  const isOnlyClosingBrace = text[end] === '}' && !/^[^}\n]*\}/.test(text.slice(end + 1))
  if (isOnlyClosingBrace) return text.slice(0, end + 1)
  let depth = 0
  for (const { 0: brace, index } of text.matchAll(/[{}]/g)) {
    depth += brace === '{' ? 1 : -1
    if (depth === 0) return text.slice(0, index + 1)
    if (depth > depthMax) break
  }
  return undefined
}

function evaluate(expression: string, lookup: Lookup, at: SourceLocation, report: Report): string {
  const [, name, colon, operator, argument = ''] =
    /^([A-Za-z_]\w*)(?:(:?)([-?+])(.*))?$/s.exec(expression) ?? []
  if (name === undefined) {
    report.error(at, `\${${expression}} is not a variable. For a dollar sign, write $$`)
    return ''
  }
  const value = lookup(name)
  const isMissing = value === undefined || (colon === ':' && value === '')
  const expandArgument = (): string => interpolate(argument, lookup, at, report)
  if (operator === '+') return isMissing ? '' : expandArgument()
  if (!isMissing) return value
  if (operator === '-') return expandArgument()
  if (operator === '?') {
    const why = argument === '' ? '' : `: ${expandArgument()}`
    report.error(at, `the variable ${name} must be set, in the shell or in .env${why}`)
  } else report.warn(at, `the variable ${name} is not set, so it is empty`)
  return ''
}

const assignment =
  /(?:export[ \t]+)?([\p{L}\p{N}_.[\]-]+)[ \t]*(?:[=:][ \t]*(?:"((?:[^"\\]|\\.)*)"|'((?:[^'\\]|\\.)*)'|([^\n]*))|(?=\n|$))/suy
const escapes: Readonly<Record<string, string>> = {
  a: '\x07',
  b: '\b',
  f: '\f',
  v: '\v',
  n: '\n',
  r: '\r',
  t: '\t',
  '"': '"',
  '\\': '\\',
  $: '$$',
}

/**
 * Parses a file of variables. A reference in a value is resolved by `lookup` first, then from earlier definitions. A
 * name without a value gets its value from `lookup`. Adds the results to `variables`, which contains the variables of
 * earlier files, and returns that map.
 */
export function parseVariables(
  written: string,
  lookup: Lookup,
  file: SourceLocation,
  report: Report,
  variables = new Map<string, string>(),
): Map<string, string> {
  const text = written.replace(/^\uFEFF/, '').replaceAll('\r\n', '\n')
  const skipped = /(?:\s+|#[^\n]*)*/y
  for (let from = 0; ; from = assignment.lastIndex) {
    skipped.lastIndex = from
    assignment.lastIndex = from + (skipped.exec(text)?.[0].length ?? 0)
    if (assignment.lastIndex >= text.length) return variables
    const at = { ...file, line: text.slice(0, assignment.lastIndex).split('\n').length }
    const [, name, doubleQuoted, singleQuoted, plain] = assignment.exec(text) ?? []
    // The message does not quote the line, which may hold a password.
    if (name === undefined || /^["']/.test(plain ?? '')) {
      report.error(at, name === undefined ? 'expected NAME=value' : 'a quote is not closed')
      return variables
    }
    const expand = (value: string): string =>
      interpolateSensitive(
        name,
        value,
        (other) => lookup(other) ?? variables.get(other),
        at,
        report,
      )
    const unescaped = doubleQuoted?.replaceAll(
      /\\(?:0([01][0-7]{2})|(.))/gs,
      (all, octal: string | undefined, letter: string) =>
        octal ? String.fromCodePoint(Number.parseInt(octal, 8)) : (escapes[letter] ?? all),
    )
    const expandable = unescaped ?? plain?.replace(/ #.*$/s, '').trimEnd()
    const value =
      singleQuoted?.replaceAll("\\'", "'") ??
      (expandable === undefined ? lookup(name) : expand(expandable))
    if (value !== undefined) variables.set(name, value)
  }
}

/** Like `interpolate`, but its messages never quote the value, which may be a password. */
function interpolateSensitive(
  name: string,
  value: string,
  lookup: Lookup,
  at: SourceLocation,
  report: Report,
): string {
  const hidden = new Report()
  const result = interpolate(value, lookup, at, hidden)
  const advice = 'To keep a dollar sign, put the value between single quotes'
  if (hidden.errors.length > 0)
    report.error(at, `the variables in the value of ${name} cannot be replaced. ${advice}`)
  else if (hidden.warnings.length > 0)
    report.warn(
      at,
      `the value of ${name} uses a variable that is not set, so that part is empty. ${advice}`,
    )
  return result
}
