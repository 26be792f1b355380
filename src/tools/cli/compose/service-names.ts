/** Lets the commands of `compose` take `shop-web`, as other output calls it, for the service `web`. */
import type { Arguments, CommandModule } from 'yargs'
import { nameInProject, templateOfService } from '../../../base/units/projects.ts'
import { serviceOf } from '../../../base/units/services.ts'
import { KnownNames } from '../../../core/units/name-meanings.ts'
import { usageError } from '../command.ts'
import { ignoreRefusal } from '../node-client.ts'
import { type ProjectArguments, projectNameOf, serviceNamesOf } from './project.ts'

/** A service, or only its container with this index. */
export interface Selection {
  readonly service: string
  readonly index?: number | undefined
}

/** Rejects with JGD_USAGE for a container that the command does not take. */
async function resolve(
  args: ProjectArguments,
  word: string,
  { takesReplica = false } = {},
): Promise<Selection> {
  if (!word.includes('-')) return { service: word }
  const project = await projectNameOf(args)
  if (!word.startsWith(`${project}-`)) return { service: word }
  const names = (await serviceNamesOf(args).catch(ignoreRefusal)) ?? []
  if (names.includes(word)) return { service: word }
  const services = names.map((name) => ({ name: templateOfService(project, name), project }))
  const [meaning] = new KnownNames(services, []).meaningsOf(word)
  if (meaning === undefined) return { service: word }
  const service = nameInProject(project, serviceOf(meaning.name))
  if (meaning.kind === 'service') return { service }
  if (takesReplica && names.includes(service))
    return { service, index: Number(word.split('-').at(-1)) }
  throw usageError(
    `${word} is a container, but the command takes a service`,
    `name one of ${names.join(', ')}, or use a command for containers: jangada logs ${word}`,
  )
}

/** For the commands with `--index`: `shop-web-2` means `--index 2 web`. */
export async function selectionOf(
  args: ProjectArguments & Pick<Selection, 'index'>,
  word: string,
): Promise<Selection> {
  const { service, index = args.index } = await resolve(args, word, { takesReplica: true })
  if (args.index !== undefined && args.index !== index)
    throw usageError(`${word} and --index ${args.index} exclude each other`)
  return { service, index }
}

/** Keeps the `=3` of `web=3`. */
async function translated(args: ProjectArguments, value: unknown): Promise<unknown> {
  if (Array.isArray(value)) return Promise.all(value.map((each) => translated(args, each)))
  if (typeof value !== 'string') return value
  const [word = ''] = value.split('=')
  return (await resolve(args, word)).service + value.slice(word.length)
}

const argumentsWithServices = ['service', 'services', 'counts', 'scale', 'exit-code-from']

export const takingShownNames = (command: CommandModule): CommandModule => ({
  ...command,
  handler: async (args) => {
    for (const name of argumentsWithServices)
      args[name] = await translated(args as Arguments<ProjectArguments>, args[name])
    await command.handler(args)
  },
})
