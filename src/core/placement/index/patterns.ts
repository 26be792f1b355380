/**
 * Patterns of unit names (`Conflicts=`, `Replaces=`), compiled and indexed. A plan compares the same few
 * patterns with thousands of names.
 */
import { globMatcher } from '../../../base/text/glob.ts'

/**
 * The maximum number of compiled patterns. At this limit, all compiled patterns are dropped, so that many different
 * patterns cannot fill the memory.
 */
const maxMatchers = 10_000
const matchers = new Map<string, (name: string) => boolean>()
const never = (): boolean => false

/** A malformed pattern matches nothing. Units with such a pattern are refused when they are submitted. */
export function matchesGlob(pattern: string, name: string): boolean {
  let matcher = matchers.get(pattern)
  if (matcher === undefined) {
    if (matchers.size >= maxMatchers) matchers.clear()
    matcher = matcherOf(pattern)
    matchers.set(pattern, matcher)
  }
  return matcher(name)
}

/**
 * The literal prefix of the pattern: every matching name begins with this prefix. A pattern without wildcards is its
 * own prefix.
 */
export function literalPrefix(pattern: string): string {
  const special = pattern.search(/[*?[\\]/u)
  return special < 0 ? pattern : pattern.slice(0, special)
}

/** The literal prefix is compared first, because most names do not begin with it. */
function matcherOf(pattern: string): (name: string) => boolean {
  const matcher = globMatcher(pattern) ?? never
  const prefix = literalPrefix(pattern)
  if (prefix === pattern) return (name) => name === pattern
  return (name) => name.startsWith(prefix) && matcher(name)
}

/**
 * Up to this many patterns with the same literal prefix are tested one by one. Further patterns are indexed by a
 * substring instead, because names often have a common prefix, and patterns that begin with `*` have no literal prefix.
 */
const samePrefixMax = 8

interface Entry {
  /** How often the pattern was added. */
  count: number
  /** The pattern's key in `PatternsByText`. Undefined if the pattern is indexed by its literal prefix. */
  readonly text: string | undefined
}

export class PatternIndex {
  readonly #entries = new Map<string, Entry>()
  readonly #byPrefix = new PatternsByPrefix()
  readonly #byText = new PatternsByText()
  /** Grows when a new pattern is added, because that pattern may match names that matched no pattern before. */
  version = 0
  /** The last name that `matchAny` was called with, and its result. */
  #lastResult = { name: '', version: -1, isMatch: false }

  add(pattern: string): void {
    const entry = this.#entries.get(pattern)
    if (entry !== undefined) {
      entry.count += 1
      return
    }
    this.version += 1
    const text = this.#byPrefix.add(pattern) ? undefined : this.#byText.add(pattern)
    this.#entries.set(pattern, { count: 1, text })
  }

  delete(pattern: string): void {
    const entry = this.#entries.get(pattern)
    if (entry === undefined) return
    entry.count -= 1
    if (entry.count > 0) return
    this.#entries.delete(pattern)
    if (entry.text === undefined) this.#byPrefix.delete(pattern)
    else this.#byText.delete(pattern, entry.text)
  }

  /** Whether any pattern matches the name. Repeated calls with the same name cost nothing. */
  matchAny(name: string): boolean {
    if (this.#entries.size === 0) return false
    const { name: last, version, isMatch } = this.#lastResult
    if (last === name && version === this.version) return isMatch
    const found = this.candidates(name).some((pattern) => matchesGlob(pattern, name))
    this.#lastResult = { name, version: this.version, isMatch: found }
    return found
  }

  /** The patterns that match the name, in no particular order. */
  matching(name: string): readonly string[] {
    const found = this.candidates(name)
    return found.length === 0 ? found : found.filter((pattern) => matchesGlob(pattern, name))
  }

  /** The patterns that may match the name. No other pattern matches. */
  candidates(name: string): readonly string[] {
    const found = this.#byPrefix.candidates(name)
    return this.#byText.isEmpty ? found : [...found, ...this.#byText.candidates(name)]
  }
}

const none: readonly string[] = []

/** Texts are grouped by a hash of at most this many characters. */
const hashedLength = 4

/** Different texts may have the same hash, so a pattern that was found by its hash may still not match. */
function hashOf(text: string, start: number, length: number): number {
  let hash = 1
  for (let at = start; at < start + length; at += 1)
    hash = (hash << 7) | (text.charCodeAt(at) & 0x7f)
  return hash
}

/** A map keyed by the hash of a string. `countOf` returns the number of keys for strings of a given length. */
class HashTable<V> {
  readonly #values = new Map<number, V>()
  readonly #counts = Array.from({ length: hashedLength + 1 }, () => 0)

  get size(): number {
    return this.#values.size
  }

  countOf(length: number): number {
    return this.#counts[length] as number
  }

  get(text: string, start: number, length: number): V | undefined {
    return this.#values.get(hashOf(text, start, length))
  }

  set(text: string, length: number, value: V): void {
    this.#values.set(hashOf(text, 0, length), value)
    this.#counts[length] = this.countOf(length) + 1
  }

  delete(text: string, length: number): void {
    if (this.#values.delete(hashOf(text, 0, length)))
      this.#counts[length] = this.countOf(length) - 1
  }
}

function remove(patterns: string[], pattern: string): void {
  const last = patterns.pop() as string
  if (last !== pattern) patterns[patterns.indexOf(pattern)] = last
}

/** Finds patterns by their literal prefix. */
class PatternsByPrefix {
  /** Keyed by the first characters of the prefix, then by the length of the prefix, then by the prefix. */
  readonly #byHash = new HashTable<Map<number, Map<string, string[]>>>()

  /** Returns false and does nothing if there are too many patterns with the same prefix. */
  add(pattern: string): boolean {
    const prefix = literalPrefix(pattern)
    const hashed = Math.min(prefix.length, hashedLength)
    let prefixes = this.#byHash.get(prefix, 0, hashed)
    if (prefixes === undefined) {
      prefixes = new Map()
      this.#byHash.set(prefix, hashed, prefixes)
    }
    const sameLength = prefixes.get(prefix.length) ?? new Map<string, string[]>()
    prefixes.set(prefix.length, sameLength)
    const patterns = sameLength.get(prefix)
    if (patterns === undefined) sameLength.set(prefix, [pattern])
    else if (patterns.length < samePrefixMax) patterns.push(pattern)
    else return false
    return true
  }

  delete(pattern: string): void {
    const prefix = literalPrefix(pattern)
    const hashed = Math.min(prefix.length, hashedLength)
    const prefixes = this.#byHash.get(prefix, 0, hashed)
    const sameLength = prefixes?.get(prefix.length)
    const patterns = sameLength?.get(prefix)
    if (prefixes === undefined || sameLength === undefined || patterns === undefined) return
    remove(patterns, pattern)
    if (patterns.length === 0) sameLength.delete(prefix)
    if (sameLength.size === 0) prefixes.delete(prefix.length)
    if (prefixes.size === 0) this.#byHash.delete(prefix, hashed)
  }

  candidates(name: string): readonly string[] {
    let found = none
    const longest = Math.min(name.length, hashedLength)
    for (let hashed = 0; hashed <= longest; hashed += 1) {
      if (this.#byHash.countOf(hashed) === 0) continue
      for (const [length, sameLength] of this.#byHash.get(name, 0, hashed) ?? []) {
        const patterns = length > name.length ? undefined : sameLength.get(name.slice(0, length))
        if (patterns !== undefined) found = found.length === 0 ? patterns : [...found, ...patterns]
      }
    }
    return found
  }
}

/**
 * Indexes patterns by a substring of at most `hashedLength` characters that every matching name contains. A pattern
 * has many such substrings, and is listed under the one with the fewest patterns.
 */
class PatternsByText {
  readonly #byHash = new HashTable<string[]>()

  get isEmpty(): boolean {
    return this.#byHash.size === 0
  }

  /** Returns the chosen substring, which the caller must pass to `delete`. */
  add(pattern: string): string {
    const text = this.#rarestText(pattern)
    const patterns = this.#byHash.get(text, 0, text.length)
    if (patterns === undefined) this.#byHash.set(text, text.length, [pattern])
    else patterns.push(pattern)
    return text
  }

  #rarestText(pattern: string): string {
    const literals = pattern.split(notLiteral)
    const length = Math.min(hashedLength, Math.max(...literals.map((each) => each.length)))
    let rarest = ''
    let fewest = Infinity
    for (const literal of literals) {
      for (let at = 0; at + length <= literal.length; at += 1) {
        const count = this.#byHash.get(literal, at, length)?.length ?? 0
        if (count >= fewest) continue
        rarest = literal.slice(at, at + length)
        fewest = count
        if (count === 0) return rarest
      }
    }
    return rarest
  }

  delete(pattern: string, text: string): void {
    const patterns = this.#byHash.get(text, 0, text.length)
    if (patterns === undefined) return
    remove(patterns, pattern)
    if (patterns.length === 0) this.#byHash.delete(text, text.length)
  }

  candidates(name: string): Iterable<string> {
    // A set, because the name may contain the same substring twice.
    const found = new Set<string>()
    for (let length = 0; length <= hashedLength; length += 1) {
      if (this.#byHash.countOf(length) === 0) continue
      const end = length === 0 ? 0 : name.length - length
      for (let at = 0; at <= end; at += 1) {
        for (const pattern of this.#byHash.get(name, at, length) ?? none) found.add(pattern)
      }
    }
    return found
  }
}

/** An escaped character, a class or another wildcard. */
const notLiteral = /\\.|\[(?:\\.|[^\\\]])*\]|[*?]/su

/** Lists up to this length are searched linearly, because an index would cost more. */
const unindexedMax = 8

class IndexedPatterns {
  readonly #index = new PatternIndex()
  readonly #positions = new Map<string, number>()

  constructor(patterns: readonly string[]) {
    for (const [at, pattern] of patterns.entries()) {
      if (this.#positions.has(pattern)) continue
      this.#positions.set(pattern, at)
      this.#index.add(pattern)
    }
  }

  indexOfFirst(name: string): number {
    const matching = this.#index.matching(name)
    if (matching.length === 0) return -1
    return Math.min(...matching.map((pattern) => this.#positions.get(pattern) as number))
  }
}

/** The index of a long list is kept for as long as the unit has the same rules. */
const indexedLists = new WeakMap<readonly string[], IndexedPatterns>()

/** The index of the first of `patterns` that matches `name`, or -1. `patterns` must never change. */
export function firstMatch(patterns: readonly string[], name: string): number {
  if (patterns.length <= unindexedMax) {
    return patterns.findIndex((pattern) => matchesGlob(pattern, name))
  }
  let list = indexedLists.get(patterns)
  if (list === undefined) {
    list = new IndexedPatterns(patterns)
    indexedLists.set(patterns, list)
  }
  return list.indexOfFirst(name)
}
