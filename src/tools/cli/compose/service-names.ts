/** Lets the commands of `compose` take `shop-web`, as other output calls it, for the service `web`. */
import type { Arguments, CommandModule } from 'yargs'
import { nameInProject, templateOfService } from '../../../base/units/projects.ts'
import { serviceOf } from '../../../base/units/services.ts'
import { KnownNames } from '../../../core/units/name-meanings.ts'
import { usageError } from '../command.ts'
import { ignoreRefusal } from '../node-client.ts'
import { type ProjectArguments, projectNameOf, serviceNamesOf } from './project.ts'

/** Rejects with JGD_USAGE for a container, because the command would also act on the other ones of its service. */
async function serviceNamed(args: ProjectArguments, word: string): Promise<string> {
  if (!word.includes('-')) return word
  const project = await projectNameOf(args)
  if (!word.startsWith(`${project}-`)) return word
  const names = (await serviceNamesOf(args).catch(ignoreRefusal)) ?? []
  if (names.includes(word)) return word
  const services = names.map((name) => ({ name: templateOfService(project, name), project }))
  const [meaning] = new KnownNames(services, []).meaningsOf(word)
  if (meaning === undefined) return word
  const service = nameInProject(project, serviceOf(meaning.name))
  if (meaning.kind === 'service') return service
  throw usageError(
    `${word} is a container, but the command takes a service`,
    `name one of ${names.join(', ')}, or use a command for containers: jangada logs ${word}`,
  )
}

/** Keeps the `=3` of `web=3`. */
async function translated(args: ProjectArguments, value: unknown): Promise<unknown> {
  if (Array.isArray(value)) return Promise.all(value.map((each) => translated(args, each)))
  if (typeof value !== 'string') return value
  const [word = ''] = value.split('=')
  return (await serviceNamed(args, word)) + value.slice(word.length)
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
