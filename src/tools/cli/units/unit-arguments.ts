/** Resolves the words of a command line that name units or unit files. */
import { expandNames, parseUnitName, withServiceSuffix } from '../../../core/units/names.ts'
import { usageError } from '../command.ts'
import { completes } from '../options.ts'
import type { CommandEnvironment } from '../output-filter.ts'
import { readUnitFile } from '../text-file.ts'
import { isQuadletFile, unitOfFile } from './unit-names.ts'

export const unitFilePaths = {
  type: 'string',
  array: true,
  demandOption: true,
  describe: 'Paths of unit files',
} as const

/** The positional argument of commands that take units or unit files. */
export const unitsOrFiles = {
  ...unitFilePaths,
  describe: 'Unit files, or names of existing units: web.service, hello@{1..6}',
  ...completes('units', 'files'),
} as const

export const replaceOption = {
  replace: {
    type: 'boolean',
    describe: 'Replace units whose file has changed. Instances get the new text of their template',
  },
} as const

export interface UnitArgument {
  readonly name: string
  /** The text of the unit file. Undefined if the word names a unit of the cluster. */
  readonly file: string | undefined
  /** A file or directory that the user may have meant. */
  readonly similarFile?: string
  /**
   * The name of the unit's template file, for error hints. Set only if the word names no file, but the template file
   * exists in the current directory.
   */
  readonly localTemplate?: string
}

/** A path that exists but cannot be read counts as a file. */
const isFile = (environment: CommandEnvironment, path: string): Promise<boolean> =>
  environment.readFile(path).then(
    (text) => text !== undefined,
    () => true,
  )

/**
 * Resolves words to units. A word names a file if that file exists. Otherwise it names a unit of the cluster,
 * or an instance of a template. If the word has a directory, the template is read from there: `./hello@{1..3}.service`
 * uses `./hello@.service`. Throws JGD_USAGE and JGD_UNIT_SYNTAX.
 */
export async function readUnitArguments(
  environment: CommandEnvironment,
  words: readonly string[],
): Promise<UnitArgument[]> {
  const units = new Map<string, UnitArgument>()
  for (const word of words) {
    const expanded = expandNames(word)
    if (!expanded.ok) throw usageError(expanded.reason)
    for (const name of expanded.names) {
      const path = isQuadletFile(name) ? name : withServiceSuffix(name)
      for (const unit of await readUnitArgument(environment, path)) {
        const isSimilar =
          unit.file === undefined && path !== word && (await isFile(environment, word))
        units.set(unit.name, isSimilar ? { ...unit, similarFile: word } : unit)
      }
    }
  }
  return [...units.values()]
}

async function readUnitArgument(
  environment: CommandEnvironment,
  path: string,
): Promise<UnitArgument[]> {
  const name = unitOfFile(path)
  const directory = path.slice(0, path.lastIndexOf('/') + 1)
  const file = await readUnitFile(environment, path)
  if (file !== undefined) return [{ name, file }]
  if (isQuadletFile(path)) throw usageError(`no such file: ${path}`)
  const parsed = parseUnitName(name)
  const templateName = parsed.ok ? parsed.name.templateName : undefined
  if (directory === '') {
    const hasLocalTemplate = templateName !== undefined && (await isFile(environment, templateName))
    return [{ name, file, ...(hasLocalTemplate && { localTemplate: templateName }) }]
  }
  const template =
    templateName === undefined
      ? undefined
      : await readUnitFile(environment, directory + templateName)
  if (template === undefined || templateName === undefined) {
    throw usageError(`no such file: ${path}`, 'names of unit files end in .service')
  }
  return [
    { name: templateName, file: template },
    { name, file: undefined },
  ]
}
