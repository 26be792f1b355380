/** Resolves the names of units in a command line. */
import { globMatches } from '../../../base/text/glob.ts'
import { JangadaError } from '../../../base/errors.ts'
import { expandNames, parseUnitName, withServiceSuffix } from '../../../core/units/names.ts'
import { usageError } from '../command.ts'
import type { CliEnvironment } from '../environment.ts'
import type { NodeClient } from '../node-client.ts'

/** The positional argument of commands that take units. */
export const unitsPositional = {
  type: 'string',
  array: true,
  demandOption: true,
  describe: "Names of units: web, hello@{1..6}, or a pattern such as 'web-*'",
} as const

/** Expands `hello@{1..3}` to three full names. Throws JGD_USAGE. */
export function fullNames(words: readonly string[]): string[] {
  const names = words.flatMap((word) => {
    const expanded = expandNames(word)
    if (!expanded.ok) throw usageError(expanded.reason)
    // A pattern such as `backup*` matches units of all types.
    return expanded.names.map((name) => (name.endsWith('*') ? name : withServiceSuffix(name)))
  })
  return [...new Set(names)]
}

/** In Podman's Quadlet format, the file `web.container` defines the unit `web.service`. */
const quadletSuffix = '.container'

export const isQuadletFile = (path: string): boolean => path.endsWith(quadletSuffix)

/** The unit that the file at `path` describes. */
export function unitOfFile(path: string): string {
  const name = path.slice(path.lastIndexOf('/') + 1)
  return isQuadletFile(name) ? `${name.slice(0, -quadletSuffix.length)}.service` : name
}

const isTemplate = (name: string): boolean => {
  const parsed = parseUnitName(name)
  return parsed.ok && parsed.name.kind === 'template'
}

export const isPattern = (word: string): boolean => /[*?[]/.test(word)

/**
 * Resolves `words` to unit names, and keeps their order. Every command resolves its unit names here: `web` is
 * `web.service`, `hello@{1..6}` is six instances, and `web-*` is every existing unit that matches. Patterns match
 * templates only if the option `templates` is true. Throws JGD_USAGE, or JGD_UNIT_UNKNOWN if a pattern matches no unit.
 */
export async function resolveUnits(
  node: NodeClient,
  words: readonly string[],
  { templates = false }: { readonly templates?: boolean } = {},
): Promise<string[]> {
  const names = fullNames(words)
  if (!names.some(isPattern)) return names
  const { unitFiles } = await node.listUnitFiles()
  const existing = unitFiles
    .map(({ name }) => name)
    .filter((name) => templates || !isTemplate(name))
  const resolved = names.flatMap((name) => {
    if (!isPattern(name)) return name
    const matching = existing.filter((unit) => globMatches(name, unit))
    if (matching.length > 0) return matching
    throw new JangadaError('JGD_UNIT_UNKNOWN', `no unit matches ${name}`, {
      hint: 'jangada unit files',
    })
  })
  return [...new Set(resolved)]
}

/** Resolves a word to exactly one unit. Throws JGD_USAGE when the word names several. */
export async function resolveUnit(node: NodeClient, word: string): Promise<string> {
  const names = await resolveUnits(node, [word])
  const [name, second] = names
  if (name !== undefined && second === undefined) return name
  throw usageError(
    `${word} matches ${names.length} units, but the command takes one`,
    `name one of them: ${names.join(', ')}`,
  )
}

/** Replaces each pattern with the units that match it. Other words, which may be files, stay as they are. */
export async function resolvePatterns(
  node: NodeClient,
  environment: Pick<CliEnvironment, 'readFile'>,
  words: readonly string[],
): Promise<string[]> {
  const resolved = words.map(async (word) => {
    if (!isPattern(word) || word.includes('/')) return [word]
    const isFile = (await environment.readFile(word)) !== undefined
    return isFile ? [word] : resolveUnits(node, [word])
  })
  return (await Promise.all(resolved)).flat()
}
