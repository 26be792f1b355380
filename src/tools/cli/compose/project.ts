/** The options that all `compose` commands share, and how the commands find their project. */
import type { Argv, InferredOptionTypes } from 'yargs'
import { resolvePath } from '../../../base/text/paths.ts'
import { GrowingBytes } from '../../../base/encoding/bytes.ts'
import { isJangadaError, JangadaError } from '../../../base/errors.ts'
import { type LoadedProject, loadProject } from '../../../core/compose/load.ts'
import { problemText, Report } from '../../../core/compose/values.ts'
import type { ProjectRow, RevisionResponse } from '../../../node/api/projects/response-schemas.ts'
import type { ProjectFiles } from '../../../ports/files/blobs.ts'
import { type GlobalArguments, usageError } from '../command.ts'
import { type NodeClient, openNode } from '../node-client.ts'
import { text, repeatableText } from '../options.ts'
import type { CommandOutput } from '../output-filter.ts'

/** These options may come before or after the subcommand. */
export const projectOptions = {
  file: {
    alias: 'f',
    ...repeatableText(
      'Compose file; - is standard input; later ones override earlier ones [$COMPOSE_FILE]',
    ),
  },
  'project-name': {
    alias: 'p',
    ...text('Name of the project; by default the directory name [$COMPOSE_PROJECT_NAME]'),
  },
  'project-directory': text('Directory against which relative paths are resolved'),
  'env-file': repeatableText('File with variables for the Compose file, instead of .env'),
  profile: repeatableText('Also use the services of this profile [$COMPOSE_PROFILES]'),
} as const

export type ProjectArguments = GlobalArguments & InferredOptionTypes<typeof projectOptions>

/** Only a type cast: the parent command `compose` has already declared the options. */
export const withProjectOptions = (yargs: Argv<GlobalArguments>): Argv<ProjectArguments> =>
  yargs as Argv<ProjectArguments>

export const servicePositional = {
  type: 'string',
  demandOption: true,
  describe: 'Name of the service',
} as const

export const servicesPositional = {
  type: 'string',
  array: true,
  default: [] as string[],
  defaultDescription: 'all',
  describe: 'Names of services',
} as const

export interface LocalProject {
  readonly loaded: LoadedProject
  readonly files: ProjectFiles
  /** The caller adds its own errors and warnings, and then calls `requireValid`. */
  readonly report: Report
}

/** The loader sees standard input as a file of this name in the working directory. Messages show this name. */
const inputName = 'standard input'
/** The size limit of standard input, which guards against an endless stream. Compose files are far smaller. */
const inputBytesMax = 16 * 2 ** 20

/** Reads the Compose file from standard input, for `--file -`. Rejects with JGD_USAGE. */
async function readInput(
  args: ProjectArguments & { readonly table?: string },
): Promise<Uint8Array> {
  const { terminal, signal } = args.environment
  const other = (['token-file', 'table'] as const).find((option) => args[option] === '-')
  if (other !== undefined) throw usageError(`--file and --${other} cannot both read standard input`)
  const hint = 'pipe a Compose file into the command, or name the file with --file'
  if (terminal.isInputTty)
    throw usageError('"--file -" reads standard input, which is a terminal', hint)
  const input = new GrowingBytes()
  for await (const chunk of terminal.read(signal)) {
    input.append(chunk)
    if (input.length > inputBytesMax) throw usageError('standard input has more than 16 MiB', hint)
  }
  if (signal.aborted) throw usageError('interrupted while reading standard input', hint)
  // Empty input may mean that the program before the pipe has failed. The project's name would then default to the
  // directory's name, and `down` could remove the wrong project.
  if (input.length === 0) throw usageError('standard input is empty', hint)
  return input.bytes
}

function withInput(files: ProjectFiles, input: Uint8Array): ProjectFiles {
  const inputPath = resolvePath(files.workingDirectory, inputName)
  return { ...files, read: (path) => (path === inputPath ? input : files.read(path)) }
}

/** Rejects with JGD_USAGE when there is no Compose file. */
export async function readProject(args: ProjectArguments): Promise<LocalProject> {
  const { file: named = [] } = args
  const onDisk = await args.environment.projectFiles()
  if (named.includes('-')) args.shared.composeInput ??= readInput(args)
  const input = await args.shared.composeInput
  const files = input === undefined ? onDisk : withInput(onDisk, input)
  const report = new Report()
  const options = {
    files: named.map((file) => (file === '-' ? inputName : file)),
    envFiles: args['env-file'] ?? [],
    projectName: args['project-name'],
    projectDirectory: args['project-directory'],
  }
  const loaded = loadProject(options, files, report)
  if (loaded !== undefined) return { loaded, files, report }
  throw usageError(
    'there is no compose.yaml in this directory or above it',
    'name the file with --file, or a running project with --project-name',
  )
}

/**
 * The name of the project. With `--project-name`, no file is needed. Rejects with JGD_COMPOSE_INVALID if an error in
 * the Compose file makes the name uncertain, because the command might then act on the wrong project. Other errors do
 * not matter here.
 */
export async function projectNameOf(args: ProjectArguments): Promise<string> {
  const name = args['project-name'] ?? (await projectNameInFile(args))
  args.environment.names.assumeProject(name)
  return name
}

async function projectNameInFile(args: ProjectArguments): Promise<string> {
  const { name, nameError } = (await readProject(args)).loaded
  if (nameError === undefined) return name
  throw new JangadaError('JGD_COMPOSE_INVALID', problemText(nameError), {
    hint: 'correct this, or name the project with --project-name',
  })
}

/** The services in the file, or the deployed ones if the command names only the project. */
export async function serviceNamesOf(args: ProjectArguments): Promise<readonly string[]> {
  const project = args['project-name']
  if (project !== undefined && args.file === undefined)
    return (await readRevision(openNode(args), project)).services.map(({ name }) => name)
  const services = (await readProject(args)).loaded.root.entries.get('services')
  return services?.kind === 'mapping' ? [...services.entries.keys()] : []
}

/** Prints the warnings. Throws JGD_COMPOSE_INVALID with all errors. */
export function requireValid({ stderr }: CommandOutput, { errors, warnings }: Report): void {
  stderr(warnings.map((warning) => `warning: ${problemText(warning)}`))
  if (errors[0] === undefined) return
  throw new JangadaError('JGD_COMPOSE_INVALID', problemText(errors[0]), {
    hint: '"jangada docs compose-files" says what each key means in a cluster',
    details: { problems: errors },
  })
}

export const readRevision = (
  node: NodeClient,
  project: string,
  number?: number,
): Promise<RevisionResponse> => node.getProjectRevision(project, { number })

/** Rejects with JGD_NOT_FOUND. */
export async function readState(node: NodeClient, project: string): Promise<ProjectRow> {
  const [row] = (await node.listProjects({ name: project })).projects
  if (row !== undefined) return row
  throw new JangadaError('JGD_NOT_FOUND', `the project ${project} does not exist`, {
    hint: '"jangada compose ls" lists the projects; "jangada compose up" creates one',
  })
}

/** The services with these names, or all of them. Throws JGD_NOT_FOUND. */
export function chooseServices<Service extends { readonly name: string }>(
  { services }: { readonly services: readonly Service[] },
  names: readonly string[],
): readonly Service[] {
  const unknown = names.find((name) => !services.some((service) => service.name === name))
  if (unknown === undefined)
    return services.filter(({ name }) => names.length === 0 || names.includes(name))
  throw new JangadaError('JGD_NOT_FOUND', `the project has no service ${unknown}`, {
    hint: `its services are ${services.map(({ name }) => name).join(', ')}`,
  })
}

/** For a request about a unit that a user, or `AutoRemove=`, may have destroyed. Rethrows any other error. */
export function ignoreUnknownUnit(error: unknown): undefined {
  if (!isJangadaError(error, 'JGD_UNIT_UNKNOWN')) throw error
}
