/**
 * Splits a command line or a list of values into words, and words into parts. Sources: systemd.service(5)
 * "Command lines", systemd.syntax(7) "Quoting", systemd.unit(5) "Specifiers".
 *
 * An `UnexpandedText` is a word or value whose specifiers and variables are not all expanded yet.
 */
import { assertNever } from '../../../base/assert.ts'
import type { Budget } from './budget.ts'
import { stemOf } from '../names.ts'
import type { ParsedUnitName, ValuePart, UnexpandedText } from '../types.ts'

/** The maximum number of words on one line, which limits the time to parse it. No real line has that many. */
const wordsMax = 4096

export type WordsResult =
  | {
      readonly ok: true
      readonly words: readonly string[]
      /**
       * An escape that systemd does not know. In a command, systemd keeps it as written. In `Environment=`, systemd
       * ignores the rest of the line.
       */
      readonly unknownEscape?: string
      /** A problem that gets a unit refused only when it is submitted. Stored units stay valid. */
      readonly errorOnSubmit?: string
    }
  | { readonly ok: false; readonly reason: string }

export interface WordSyntax {
  /** False for unit names, in which a backslash is an ordinary character (`my\x2dapp.service`). */
  readonly hasEscapes?: boolean
  /** In commands, a `;` between blanks separates two commands. `\;` and `';'` are arguments. */
  readonly isCommand?: boolean
}

const escapes: Readonly<Record<string, string>> = {
  a: '\x07',
  b: '\b',
  f: '\f',
  n: '\n',
  r: '\r',
  t: '\t',
  v: '\v',
  '\\': '\\',
  '"': '"',
  "'": "'",
  s: ' ',
}

/**
 * Splits at spaces and tabs. Single and double quotes may start anywhere in a word. C escapes apply inside
 * and outside of quotes.
 */
export function splitWords(
  text: string,
  { hasEscapes = true, isCommand = false }: WordSyntax = {},
): WordsResult {
  const words: string[] = []
  const findings: { unknownEscape?: string; errorOnSubmit?: string } = {}
  let word: string | undefined
  let quote: string | undefined
  for (let at = 0; at < text.length; at += 1) {
    const character = text[at] as string
    const semicolon = isCommand && word === undefined ? semicolonAt(text, at) : undefined
    if (semicolon === 'separator') {
      return { ok: false, reason: 'write one command on each line, not several with ;' }
    } else if (semicolon === 'argument') {
      word = ';'
      at += 1
    } else if (character === '\\' && hasEscapes) {
      const escaped = readEscape(text, at)
      if (typeof escaped === 'string') return { ok: false, reason: escaped }
      if (escaped.isUnknown === true) findings.unknownEscape ??= escaped.text
      if (escaped.errorOnSubmit !== undefined) findings.errorOnSubmit ??= escaped.errorOnSubmit
      word = (word ?? '') + escaped.text
      at = escaped.end
    } else if (character === quote) quote = undefined
    else if (quote !== undefined) word += character
    else if (character === '"' || character === "'") {
      quote = character
      word ??= ''
    } else if (character === ' ' || character === '\t') {
      if (word !== undefined) words.push(word)
      word = undefined
    } else word = (word ?? '') + character
    if (words.length > wordsMax) {
      return { ok: false, reason: `a line can have at most ${wordsMax} words` }
    }
  }
  if (quote !== undefined) return { ok: false, reason: `a quote (${quote}) is not closed` }
  if (word !== undefined) words.push(word)
  return { ok: true, words, ...findings }
}

function semicolonAt(text: string, at: number): 'separator' | 'argument' | undefined {
  if (/^;(?:[ \t]|$)/.test(text.slice(at, at + 2))) return 'separator'
  return /^\\;(?:[ \t]|$)/.test(text.slice(at, at + 3)) ? 'argument' : undefined
}

interface Escape {
  readonly text: string
  /** The index of the escape's last character. */
  readonly end: number
  readonly isUnknown?: boolean
  readonly errorOnSubmit?: string
}

/** Reads the escape whose backslash is at `at`, or returns the reason for refusing the line. */
function readEscape(text: string, at: number): Escape | string {
  const letter = text[at + 1]
  if (letter === undefined) return 'the line ends in a single backslash'
  const simple = Object.hasOwn(escapes, letter) ? escapes[letter] : undefined
  if (simple !== undefined) return { text: simple, end: at + 1 }
  const bytes = /^(?:\\(?:x[0-9a-fA-F]{2}|[0-3][0-7]{2}))+/.exec(text.slice(at, at + bytesTextMax))
  if (bytes !== null) return readBytes(bytes[0], at)
  const point = /^\\(?:u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8}))/.exec(text.slice(at, at + 10))
  const code = parseInt(point?.[1] ?? point?.[2] ?? '', 16)
  if (code === 0) return nulReason
  if (point === null || code > 0x10_ffff) {
    return { text: `\\${letter}`, end: at + 1, isUnknown: true }
  }
  const isSurrogate = code >= 0xd800 && code < 0xe000
  return {
    text: String.fromCodePoint(code),
    end: at + point[0].length - 1,
    ...(isSurrogate ? { errorOnSubmit: `${point[0]} is only half of a character` } : {}),
  }
}

const nulReason = 'an escape produces the character NUL'
/** A character has at most four bytes, and each byte is written with four characters. */
const bytesTextMax = 16

/** `\x` and octal escapes are bytes, so a character beyond ASCII needs several of them: `\xc3\xa9`. */
function readBytes(written: string, at: number): Escape | string {
  const first = byteAt(written, 0)
  if (first === 0) return nulReason
  if (first < 0x80) return { text: String.fromCharCode(first), end: at + 3 }
  const length = first < 0xe0 ? 2 : first < 0xf0 ? 3 : 4
  const code = codePointOf(written, length)
  if (code !== undefined) return { text: String.fromCodePoint(code), end: at + 4 * length - 1 }
  const errorOnSubmit = `${written}: these bytes are not valid UTF-8`
  return { text: String.fromCodePoint(first), end: at + 3, errorOnSubmit }
}

/** Returns the byte of the escape at `index`, or NaN after the last escape. */
function byteAt(written: string, index: number): number {
  const digits = written.slice(4 * index + 1, 4 * index + 4)
  return digits.startsWith('x') ? parseInt(digits.slice(1), 16) : parseInt(digits, 8)
}

/** The lowest code point for each number of bytes (RFC 3629). */
const lowestCodePointByLength = [0, 0, 0x80, 0x800, 0x1_0000]

/**
 * Undefined when the `length` bytes are not a valid character. Using a `TextDecoder` for each would take ten
 * times as long.
 */
function codePointOf(written: string, length: number): number | undefined {
  const first = byteAt(written, 0)
  if (first < 0xc2 || first > 0xf4) return undefined
  let code = first & (0x7f >> length)
  for (let index = 1; index < length; index += 1) {
    const byte = byteAt(written, index)
    if ((byte & 0xc0) !== 0x80) return undefined
    code = (code << 6) | (byte & 0x3f)
  }
  const isSurrogate = code >= 0xd800 && code < 0xe000
  return code < (lowestCodePointByLength[length] ?? 0) || code > 0x10_ffff || isSurrogate
    ? undefined
    : code
}

export type UnexpandedResult =
  | {
      readonly ok: true
      readonly parts: UnexpandedText
      /**
       * Why a newly submitted unit is refused for this word. Stored units stay valid. systemd accepts the
       * word, but hardly ever with the meaning that its author intended.
       */
      readonly errorOnSubmit?: string
    }
  | { readonly ok: false; readonly reason: string }

/**
 * Parses `%` specifiers, and `$` variables if `variables` is true. Specifiers that depend on the unit's name
 * are expanded here. In a template unit, `%n`, `%N` and `%i` stay and are expanded for each instance.
 */
export function parseUnexpanded(
  written: string,
  name: ParsedUnitName,
  options: { readonly variables: boolean },
): UnexpandedResult {
  // Without an instance, `%i` is empty. It is removed first, so that the text after it becomes the start of the word.
  // For example, `%i$A` is parsed as `$A`.
  const hasNoInstance = name.kind === 'plain'
  const word = hasNoInstance
    ? written.replace(/%[%i]/g, (match) => (match === '%i' ? '' : match))
    : written
  const hasBlank = /\s/.test(word)
  const parts: ValuePart[] = []
  let text = ''
  let errorOnSubmit: string | undefined
  const push = (part: ValuePart): void => {
    if (text !== '') parts.push({ kind: 'text', text })
    text = ''
    parts.push(part)
  }
  for (let at = 0; at < word.length; at += 1) {
    const character = word[at] as string
    if (character === '%') {
      at += 1
      const found = specifier(word[at], name)
      if (typeof found === 'string') text += found
      else if (found.ok) push(found.part)
      else return { ok: false, reason: found.reason }
    } else if (character === '$' && options.variables) {
      const found = variable(word, at, hasBlank)
      errorOnSubmit ??= found.errorOnSubmit
      if (found.part === undefined) text += '$'
      else push(found.part)
      at += found.length - 1
    } else text += character
  }
  if (text !== '') parts.push({ kind: 'text', text })
  return { ok: true, parts, ...(errorOnSubmit === undefined ? {} : { errorOnSubmit }) }
}

type SpecifierResult =
  string | { readonly ok: true; readonly part: ValuePart } | { readonly ok: false; reason: string }

function specifier(letter: string | undefined, name: ParsedUnitName): SpecifierResult {
  const isTemplateUnit = name.kind === 'template'
  switch (letter) {
    case '%':
      return '%'
    case 'p':
      return name.prefix
    case 'n':
      return isTemplateUnit ? { ok: true, part: { kind: 'specifier', letter } } : name.name
    case 'N':
      return isTemplateUnit ? { ok: true, part: { kind: 'specifier', letter } } : stemOf(name.name)
    case 'i':
      return isTemplateUnit ? { ok: true, part: { kind: 'specifier', letter } } : name.instance
    case 'H':
    case 'm':
      return { ok: true, part: { kind: 'specifier', letter } }
    default: {
      const written = letter === undefined ? '%' : `%${letter}`
      return {
        ok: false,
        reason: `${written}: the supported specifiers are %n %N %p %i %H %m, and %% for a percent sign`,
      }
    }
  }
}

interface Variable {
  /** Undefined if the dollar is an ordinary character. */
  readonly part?: ValuePart
  /** The number of characters that the variable takes in the word. */
  readonly length: number
  readonly errorOnSubmit?: string
}

/**
 * Parses `${NAME}` anywhere, `$NAME` as a whole word, and `$$` for a dollar. Any other dollar within a word
 * is an ordinary character. When a word begins with a dollar, systemd reads the whole word as the name of a
 * variable. No such variable exists, so systemd drops the word.
 */
function variable(word: string, at: number, hasBlank: boolean): Variable {
  const rest = word.slice(at, at + variableCharactersMax)
  if (rest.startsWith('$$')) return { length: 2 }
  const braced = /^\$\{([A-Za-z_][A-Za-z0-9_]*)\}/.exec(rest)
  if (braced !== null) {
    const part: ValuePart = { kind: 'variable', name: braced[1] as string, braced: true }
    return { part, length: braced[0].length }
  }
  // A word with blanks is a script for a shell in the container, so `${NAME:-default}` and similar forms are left for
  // that shell to expand.
  if (hasBlank && /^\$\{[A-Za-z_]\w*:/.test(rest)) return { length: 1 }
  if (rest.startsWith('${')) {
    const advice = 'braces can only contain the name of a variable; write $${ to pass the text on'
    return { length: 1, errorOnSubmit: `${word}: ${advice}` }
  }
  const name = /^\$([A-Za-z_][A-Za-z0-9_]*)/.exec(rest)?.[1]
  if (at === 0 && name !== undefined && name.length + 1 === word.length) {
    return { part: { kind: 'variable', name, braced: false }, length: word.length }
  }
  const isText = at > 0 && (name === undefined || hasBlank)
  if (isText) return { length: 1 }
  const advice =
    name === undefined
      ? 'systemd reads all of it as the name of a variable; write $$ for a dollar sign'
      : `inside a word write \${${name}}, or $$ for a dollar sign`
  return { length: 1, errorOnSubmit: `${word}: ${advice}` }
}

/**
 * Longer variable names are not recognized. This limits the search, because a line may contain thousands of dollars.
 */
const variableCharactersMax = 1024

/**
 * The placeholder for a value that is not known yet. It is a private-use character, which real lines do not
 * contain.
 */
export const unknownValue = '\uE000'

/** Matches `unknownValue` and the marker characters of `empty-variables.ts`. Unit files must not contain these. */
export const placeholders = /[\uE000-\uE002]/
export const placeholderReason =
  'the characters U+E000 to U+E002 have no meaning outside of fonts: remove them'

/**
 * Returns the values of specifiers and variables. Returns undefined for a value that is not known yet. An unset
 * variable is the empty string.
 */
export interface Resolver {
  /** Limits the size of all expansions of one unit together. Callers check `refusalReason` at the end. */
  readonly budget: Budget
  specifier(letter: 'm' | 'H' | 'n' | 'N' | 'i'): string | undefined
  variable(name: string): string | undefined
}

/** Expands a value to one string. The string is cut off where the budget ends. */
export function expandValue(parts: UnexpandedText, resolver: Resolver): string {
  let value = ''
  for (const part of parts) {
    const piece = expandPart(part, resolver)
    if (!resolver.budget.spend(piece.length)) return value
    value += piece
  }
  return value
}

function expandPart(part: ValuePart, resolver: Resolver): string {
  if (part.kind === 'text') return part.text
  if (part.kind === 'specifier') return resolver.specifier(part.letter) ?? unknownValue
  if (part.kind === 'variable') return resolver.variable(part.name) ?? unknownValue
  return assertNever(part)
}

/**
 * Expands the words of a command. The list is cut off where the budget ends. An unbraced variable gives zero,
 * one or several words.
 */
export function expandWords(words: readonly UnexpandedText[], resolver: Resolver): string[] {
  const expanded: string[] = []
  for (const word of words) {
    const onlyPart = word.length === 1 ? word[0] : undefined
    if (onlyPart?.kind === 'variable' && !onlyPart.braced) {
      const value = resolver.variable(onlyPart.name)
      if (value === undefined) expanded.push(unknownValue)
      else if (resolver.budget.spend(value.length)) expanded.push(...splitValue(value))
    } else expanded.push(expandValue(word, resolver))
    if (expanded.length > wordsMax)
      resolver.budget.refuse(`a line can have at most ${wordsMax} words`)
    if (resolver.budget.refusalReason !== undefined) return expanded.slice(0, wordsMax)
  }
  return expanded
}

/**
 * Splits a variable's value as systemd does. Unlike in a command line, every backslash is removed and the character
 * after it stays, and an unclosed quote extends to the end.
 */
function splitValue(value: string): string[] {
  const words: string[] = []
  let word: string | undefined
  let quote: string | undefined
  for (let at = 0; at < value.length && words.length <= wordsMax; at += 1) {
    const character = value[at] as string
    if (character === '\\') {
      at += 1
      word = (word ?? '') + (value[at] ?? '')
    } else if (character === quote) quote = undefined
    else if (quote !== undefined) word += character
    else if (character === '"' || character === "'") {
      quote = character
      word ??= ''
    } else if (/[ \t\r\n]/.test(character)) {
      if (word !== undefined) words.push(word)
      word = undefined
    } else word = (word ?? '') + character
  }
  if (word !== undefined) words.push(word)
  return words
}

/** The word or value as it is written in a unit file. */
export const formatUnexpanded = (parts: UnexpandedText): string =>
  parts
    .map((part) => {
      if (part.kind === 'text') return part.text
      if (part.kind === 'specifier') return `%${part.letter}`
      return part.braced ? `\${${part.name}}` : `$${part.name}`
    })
    .join('')
