/** The beginnings of unit names, by which a request reads only a part of the store. */

/** Each prefix costs three reads for each machine. */
const separatePrefixesMax = 8

/** A text with which all names begin that the name or pattern matches. */
export const prefixOfPattern = (pattern: string): string =>
  /^[\w.:@-]{0,256}/.exec(pattern)?.[0] ?? ''

/** The prefix of the services of these units, and of all their instances. */
export const withoutInstance = (prefix: string): string => prefix.replace(/(?<=@).*/s, '')

/** A few sorted prefixes that cover `all`. None of them begins with another. */
export function coveringPrefixes(all: readonly string[]): string[] {
  const kept: string[] = []
  for (const prefix of all.toSorted()) {
    const last = kept.at(-1)
    if (last === undefined || !prefix.startsWith(last)) kept.push(prefix)
  }
  if (kept.length <= separatePrefixesMax) return kept
  let [common = ''] = kept
  for (const prefix of kept) while (!prefix.startsWith(common)) common = common.slice(0, -1)
  return [common]
}
