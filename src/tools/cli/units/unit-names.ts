/** Resolves the names of units in a command line. */
import { globMatches } from '../../../base/text/glob.ts'
import { JangadaError } from '../../../base/errors.ts'
import { expandNames, withServiceSuffix, isTemplate } from '../../../core/units/names.ts'
import { usageError } from '../command.ts'
import type { CliEnvironment } from '../environment.ts'
import { ignoreRefusal, type NodeClient } from '../node-client.ts'
import { shortNameOf } from '../../../base/units/container-name.ts'
import { KnownNames, type Meaning, unitPrefixesOf } from '../../../core/units/name-meanings.ts'
import { assertNever } from '../../../base/assert.ts'
import { listNames } from '../../../base/text/text.ts'
import { replicaNames, serviceOf } from '../../../base/units/services.ts'
import { coveringPrefixes, prefixOfPattern } from '../../../base/text/prefixes.ts'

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

interface NameOptions {
  /**
   * What the name of a service with replicas, such as `shop-web`, means to the command. `file`: the template, or the
   * instances for a project, which has no templates. `nothing`: the command does not change many units for one word.
   * `permission`: the instances, but only for a project. `silence`: the template, even for `compose run`.
   */
  readonly service?: 'template' | 'instances' | 'file' | 'permission' | 'silence' | 'nothing'
  /** The command also takes the name of a unit that does not exist. */
  readonly mayBeGone?: boolean
}

const mayBeShort = (word: string): boolean =>
  /^[\w.:-]+$/.test(word) && withServiceSuffix(word) !== word

const mayBeContainer = (word: string): boolean => mayBeShort(word) && /[.-]/.test(word)

const mayBeProjectService = (word: string): boolean => /-.+@(?:\.service)?$/.test(word)

const instancesOf = (service: string): string => service.replace('@', '@*')

/**
 * Translates the names of containers, services and projects to names and patterns of units: `shop-web-1` becomes
 * `shop-web@1.service`. Other words stay as they are. Throws JGD_USAGE for a word with several meanings or with one that
 * the command does not take, and JGD_UNIT_UNKNOWN for a misspelt name.
 */
export async function translateNames(
  node: NodeClient,
  words: readonly string[],
  { service = 'nothing', mayBeGone = service === 'nothing' }: NameOptions,
): Promise<readonly string[]> {
  const needsReplicas = !mayBeGone && (service === 'instances' || service === 'file')
  const mayMeanReplicas = (word: string) => needsReplicas && mayBeProjectService(word)
  if (!words.some(mayBeShort) && !words.some(mayMeanReplicas)) return words
  const needsUnits = service !== 'nothing' || words.some(mayBeContainer)
  const { known, isComplete } = await readKnownNames(node, needsUnits, words.filter(mayBeShort))
  const isUnknown = (word: string) => mayBeShort(word) && known.meaningsOf(word).length === 0
  const readsPast = mayBeGone && ['instances', 'template', 'silence'].includes(service)
  const past = readsPast && words.some(isUnknown) ? await node.readNames({ removed: true }) : []
  const removed = new KnownNames(past, [])
  return words.flatMap((word) => {
    if (mayMeanReplicas(word) && known.find(withServiceSuffix(word))?.project !== undefined)
      return instancesOf(withServiceSuffix(word))
    if (!mayBeShort(word)) return word
    const meaning = onlyMeaningOf(known, word) ?? onlyMeaningOf(removed, word)
    if (meaning !== undefined) return unitsOf(known, meaning, { service, mayBeGone })
    // No later step checks a permission or a filter.
    if (mayBeGone && (service === 'permission' || service === 'instances'))
      node.warn(unknownNameText(word, known.nearestTo(word)))
    const nearest = isComplete && !mayBeGone ? known.nearestTo(word) : undefined
    if (nearest === undefined) return word
    throw unknownNameError(word, nearest)
  })
}

/** Throws JGD_UNIT_UNKNOWN if `word` is a single name, and nothing has that name now. */
export async function requireExistingName(node: NodeClient, word: string): Promise<void> {
  if (isPattern(word) || word.includes('{')) return
  const { known, isComplete } = await readKnownNames(node, true)
  if (isComplete && !known.exists(word))
    throw unknownNameError(word, known.nearestTo(shortNameOf(word)))
}

/** If `error` says that `unit` does not exist, adds the name that was probably meant. */
export async function withNearestName(
  node: NodeClient,
  unit: string,
  error: JangadaError,
): Promise<JangadaError> {
  if (error.code !== 'JGD_UNIT_UNKNOWN') return error
  const word = shortNameOf(unit)
  // The command may have changed other units, and must report that even if the node is gone.
  const names = await readKnownNames(node, true).catch(() => undefined)
  const nearest = names?.known.nearestTo(word) ?? word
  return nearest === word ? error : unknownNameError(unit, nearest)
}

function unknownNameError(word: string, nearest: string | undefined): JangadaError {
  const start = nearest === undefined ? 'to' : `did you mean ${nearest}? To`
  return new JangadaError('JGD_UNIT_UNKNOWN', `unit ${withServiceSuffix(word)} does not exist`, {
    hint: `${start} list the names: jangada ps --all`,
  })
}

function unknownNameText(word: string, nearest: string | undefined): string {
  const text = `nothing is named ${word} now, so it means only the unit ${withServiceSuffix(word)}`
  return nearest === undefined ? text : `${text}. Did you mean ${nearest}?`
}

/** For the lists of units that a secret or a token is limited to. */
export const permittedUnits = async (
  node: NodeClient,
  words: readonly string[],
): Promise<string[]> => [
  ...(await translateNames(node, words, { service: 'permission', mayBeGone: true })),
]

/** Lets the node leave out the units that begin with none of these names or patterns. */
export function prefixQuery(patterns: readonly string[]): { prefix?: string[] } {
  const prefix = coveringPrefixes(patterns.map(prefixOfPattern))
  return prefix.length === 0 || prefix.includes('') ? {} : { prefix }
}

/**
 * The node lists only what the caller may see. The list of all units is slow in a large cluster, so it is not read if
 * fewer units give each of `words` a meaning.
 */
async function readKnownNames(
  node: NodeClient,
  needsUnits: boolean,
  words: readonly string[] = [],
) {
  const services = await node.readNames()
  const readUnits = async (query: { prefix?: string[] }) => {
    const listed = needsUnits ? await node.listUnitFiles(query).catch(ignoreRefusal) : undefined
    const known = new KnownNames(services, listed?.unitFiles ?? [])
    return { known, isComplete: listed !== undefined }
  }
  const query = prefixQuery(words.flatMap(unitPrefixesOf))
  const some = await readUnits(query)
  if (!some.isComplete || query.prefix === undefined) return some
  return words.every((word) => some.known.meaningsOf(word).length > 0) ? some : readUnits({})
}

function onlyMeaningOf(known: KnownNames, word: string): Meaning | undefined {
  const meanings = known.meaningsOf(word)
  if (meanings.length <= 1) return meanings[0]
  const names = meanings.flatMap((each) => (each.kind === 'project' ? each.services : each.name))
  throw usageError(`${word} has several meanings`, `name one of them: ${names.join(', ')}`)
}

const projectHint = (project: string): string =>
  `name containers from "jangada ps ${project}", or change the project: jangada compose --help`

/** Throws JGD_USAGE for a meaning that the command does not take. */
function unitsOf(
  known: KnownNames,
  meaning: Meaning,
  { service, mayBeGone }: Required<NameOptions>,
): readonly string[] {
  const { name } = meaning
  switch (meaning.kind) {
    case 'unit':
      // The instance `web@1` must not get what may be meant for a later unit `web-1`.
      if (service === 'permission' && name.includes('@') && !known.find(serviceOf(name))?.project) {
        throw usageError(
          `${shortNameOf(name)} is an instance of a template`,
          `write its whole name: ${name}`,
        )
      }
      return [name]
    case 'service':
      if (service === 'silence') return [name]
      if (known.find(name)?.isOneOff) return replicaNames(name, 1)
      if (service === 'instances') return [instancesOf(name)]
      if (service === 'template') return [name]
      if (meaning.project === undefined) {
        if (service === 'file') return [name]
        throw usageError(
          `${shortNameOf(name)} is a template`,
          `name its instances with '${instancesOf(name)}', or the template with ${name}`,
        )
      }
      if (service !== 'nothing') return [instancesOf(name)]
      throw usageError(
        `${shortNameOf(name)} is a service of the project ${meaning.project}`,
        projectHint(meaning.project),
      )
    case 'project': {
      if (service === 'silence') throw usageError(`${name} is a project`, `use --project ${name}`)
      if (service === 'permission') {
        throw usageError(
          `${name} is a project`,
          `use project/${name} for a secret, --project ${name} for a token, or ${name}.service for a unit`,
        )
      }
      if (service === 'template' || service === 'nothing') {
        throw usageError(
          `${name} is a project, with the services ${listNames(meaning.services.map(shortNameOf))}`,
          projectHint(name),
        )
      }
      // A pattern that matches no unit is an error, and a scheduled service has none.
      const withUnits = meaning.services.filter((each) => mayBeGone || known.hasUnits(each))
      return (withUnits.length > 0 ? withUnits : meaning.services).map(instancesOf)
    }
    default:
      return assertNever(meaning)
  }
}

/**
 * Resolves `words` to unit names, and keeps their order. Every command resolves its unit names here: `web` is
 * `web.service`, `hello@{1..6}` is six instances, and `web-*` is every existing unit that matches. Patterns match
 * templates only if the option `templates` is true. Throws JGD_USAGE, or JGD_UNIT_UNKNOWN if a pattern matches no unit.
 */
export async function resolveUnits(
  node: NodeClient,
  words: readonly string[],
  { templates = false, ...options }: NameOptions & { readonly templates?: boolean } = {},
): Promise<string[]> {
  const names = fullNames(await translateNames(node, words, options))
  if (!names.some(isPattern)) return names
  const { unitFiles } = await node.listUnitFiles(prefixQuery(names.filter(isPattern)))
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
  options: NameOptions = {},
): Promise<string> {
  const names = await resolveUnits(node, [word], { service: 'template', ...options })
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
  const isFile = async (path: string) => (await environment.readFile(path)) !== undefined
  const short: string[] = []
  for (const word of words.filter(mayBeShort)) {
    if (!(await isFile(withServiceSuffix(word)))) short.push(word)
  }
  // With these options, each word has one translation.
  const translated = await translateNames(node, short, { service: 'nothing' })
  const resolved = words.map(async (word) => {
    if (isPattern(word) && !word.includes('/') && !(await isFile(word)))
      return resolveUnits(node, [word])
    return translated[short.indexOf(word)] ?? word
  })
  return (await Promise.all(resolved)).flat()
}
