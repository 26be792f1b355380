/**
 * Removes the ICU data that Jangada does not use from a Node executable (docs/decisions/build.md).
 *
 * The data is one package in ICU's common data format: a header, a table of contents, the names of the items, and the
 * items. The table has a count and then two offsets for each item, of its name and of its data. All three are 32-bit
 * numbers, and the offsets count from the start of the table. ICU searches the table by name, so the order must stay.
 */
import { readFileSync, writeFileSync } from 'node:fs'

/** The header after its length: ICU's magic number, little-endian, ASCII, and the format "CmnD" in version 1. */
const signature = Buffer.from('\xda\x27\x14\0\0\0\0\0\x02\0CmnD\x01\0\0\0', 'latin1')
const itemAlignment = 16

/** The command line formats the times of schedules with the locale `sv-SE`, which follows ISO 8601. */
const keptLocales = ['en', 'en_US', 'en_US_POSIX', 'sv', 'sv_SE']
/** Matches `de.res` and `zone/sr_Latn_BA.res`, but not shared items such as `root.res` and `res_index.res`. */
const localeItem = /(?:^|\/)(?<locale>[a-z]{2,3}(?:_[A-Z0-9_]\w*|_)?)\.res$/
/**
 * Legacy character encodings, dictionaries that split Asian text into words, the names of languages and regions, and data
 * that JavaScript has no API for: StringPrep, confusable characters and their case folding, transliteration, character
 * names and line breaks.
 */
const unusedItem =
  /\.(?:cnv|dict|spp|cfu)$|^(?:translit|lang|region)\/|^brkitr\/line|^unames\.icu$|^nfkc_scf\.nrm$/

function isKept(name) {
  const locale = localeItem.exec(name)?.groups.locale
  return !unusedItem.test(name) && (locale === undefined || keptLocales.includes(locale))
}

/** Replaces the package in `file` with a smaller one, followed by zeros. Nothing else in the file moves. */
export function trimIcuData(file) {
  const executable = readFileSync(file)
  const position = executable.indexOf(signature)
  assume(position >= 0 && position === executable.lastIndexOf(signature), 'exactly one package')
  const start = position - 2
  const table = executable.subarray(start + executable.readUInt16LE(start))
  const items = readItems(table)
  // The package does not record the length of its last item, so these few bytes stay in the file.
  const last = items.pop()
  assume(!isKept(last.name), `that the last item, ${last.name}, is not needed`)
  const kept = items.filter(({ name }) => isKept(name))
  const names = new Set(kept.map(({ name }) => name))
  for (const needed of ['root', 'zoneinfo64', ...keptLocales]) {
    assume(names.has(`${needed}.res`), `an item ${needed}.res`)
  }
  const trimmed = pack(kept)
  assume(trimmed.length < last.offset / 4, 'that more than three quarters of the data are unused')
  table.fill(0, 0, last.offset)
  trimmed.copy(table)
  writeFileSync(file, executable)
}

/** An item's `path` is its `name` with the name of the package in front: `icudt78l/zone/en.res`. */
function readItems(table) {
  const count = table.readUInt32LE(0)
  const dataOffset = (index) => table.readUInt32LE(8 + 8 * index)
  return Array.from({ length: count }, (_, index) => {
    const pathOffset = table.readUInt32LE(4 + 8 * index)
    const path = table.toString('latin1', pathOffset, table.indexOf(0, pathOffset))
    const name = /^icudt\d+l\/(.+)$/.exec(path)?.[1]
    assume(name !== undefined, `that item ${index} has a name such as icudt78l/root.res`)
    const offset = dataOffset(index)
    const end = index + 1 < count ? dataOffset(index + 1) : offset
    assume(offset % itemAlignment === 0 && offset <= end, `that ${name} is aligned and in order`)
    return { path, name, offset, data: table.subarray(offset, end) }
  })
}

/** Returns the table, the names and the items. The data of each item already ends with its padding. */
function pack(items) {
  const table = Buffer.alloc(4 + 8 * items.length)
  const paths = Buffer.from(items.map(({ path }) => `${path}\0`).join(''), 'latin1')
  const firstOffset = Math.ceil((table.length + paths.length) / itemAlignment) * itemAlignment
  let pathOffset = table.length
  let dataOffset = firstOffset
  table.writeUInt32LE(items.length, 0)
  for (const [index, { path, data }] of items.entries()) {
    table.writeUInt32LE(pathOffset, 4 + 8 * index)
    table.writeUInt32LE(dataOffset, 8 + 8 * index)
    pathOffset += path.length + 1
    dataOffset += data.length
  }
  const padding = Buffer.alloc(firstOffset - pathOffset)
  return Buffer.concat([table, paths, padding, ...items.map(({ data }) => data)])
}

function assume(isTrue, expectation) {
  if (isTrue) return
  throw new Error(
    `build: cannot trim the ICU data of this Node: expected ${expectation}. Adapt scripts/lib/icu-data.mjs`,
  )
}
