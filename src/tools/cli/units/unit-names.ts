/** Resolves the names of units in a command line. */
import { globMatches } from '../../../base/text/glob.ts'
import { isJangadaError, JangadaError } from '../../../base/errors.ts'
import { expandNames, withServiceSuffix, isTemplate } from '../../../core/units/names.ts'
import { usageError } from '../command.ts'
import type { CliEnvironment } from '../environment.ts'
import type { NodeClient } from '../node-client.ts'
import { shortNameOf } from '../../../base/units/container-name.ts'
import { serviceOf } from '../../../base/units/services.ts'

/** The positional argument of commands that take units. */
export const unitsPositional = {
  type: 'string',
  array: true,
  demandOption: true,
  describe:
    "Names of units or containers: web, shop-web-1, hello@{1..6}, or a pattern such as 'web-*'",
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

export const isPattern = (word: string): boolean => /[*?[]/.test(word)

/** What the name of a service with replicas, such as `shop-web`, means to a command. */
type ServiceMeaning = 'template' | 'instances' | 'nothing'

/**
 * Translates the names that `jangada ps` shows: `shop-web-1` becomes `shop-web@1.service`. A unit that has the word as its
 * own name wins. Other words stay as they are. Throws JGD_USAGE if several units have the word as their short name.
 */
export async function translateShortNames(
  node: NodeClient,
  words: readonly string[],
  service: ServiceMeaning,
): Promise<readonly string[]> {
  const mayBeShort = (word: string): boolean =>
    /^[\w.:-]+$/.test(word) &&
    withServiceSuffix(word) !== word &&
    (word.includes('-') || service !== 'nothing')
  if (!words.some(mayBeShort)) return words
  // The command itself may succeed without the list, or has a better error.
  const listed = await node.listUnitFiles().catch((error: unknown) => {
    if (!isJangadaError(error) || error.code === 'JGD_UNREACHABLE') throw error
  })
  // The service of a project has instances, but no template among the units.
  const known = listed?.unitFiles.flatMap(({ name, job }) => (job ? name : [name, serviceOf(name)]))
  const byShortName = Map.groupBy(new Set(known), shortNameOf)
  return words.map((word) => {
    const names = (mayBeShort(word) && byShortName.get(word)) || []
    const [name, other] = names
    if (name === undefined || names.includes(withServiceSuffix(word))) return word
    if (other !== undefined)
      throw usageError(`${word} has several meanings`, `name one of them: ${names.join(', ')}`)
    if (!isTemplate(name)) return name
    return { template: name, instances: name.replace('@', '@*'), nothing: word }[service]
  })
}

/**
 * Resolves `words` to unit names, and keeps their order. Every command resolves its unit names here: `web` is
 * `web.service`, `hello@{1..6}` is six instances, and `web-*` is every existing unit that matches. Patterns match
 * templates only if the option `templates` is true. Throws JGD_USAGE, or JGD_UNIT_UNKNOWN if a pattern matches no unit.
 */
export async function resolveUnits(
  node: NodeClient,
  words: readonly string[],
  {
    templates = false,
    service = 'nothing',
  }: { readonly templates?: boolean; readonly service?: ServiceMeaning } = {},
): Promise<string[]> {
  const names = fullNames(await translateShortNames(node, words, service))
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
export async function resolveUnit(
  node: NodeClient,
  word: string,
  service: ServiceMeaning = 'template',
): Promise<string> {
  const names = await resolveUnits(node, [word], { service })
  const [name, second] = names
  if (name !== undefined && second === undefined) return name
  throw usageError(
    `${word} matches ${names.length} units, but the command takes one`,
    `name one of them: ${names.join(', ')}`,
  )
}

/** Replaces each pattern with the units that match it, and translates short names. Other words, which may be files, stay as they are. */
export async function resolvePatterns(
  node: NodeClient,
  environment: Pick<CliEnvironment, 'readFile'>,
  words: readonly string[],
): Promise<string[]> {
  const translated = await translateShortNames(node, words, 'nothing')
  const resolved = words.map(async (word, at) => {
    const name = translated[at] ?? word
    if (name === word && (!isPattern(word) || word.includes('/'))) return [word]
    const file = name === word ? word : withServiceSuffix(word)
    const isFile = (await environment.readFile(file)) !== undefined
    return isFile ? [word] : resolveUnits(node, [name])
  })
  return (await Promise.all(resolved)).flat()
}
