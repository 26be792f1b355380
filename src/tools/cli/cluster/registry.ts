import type { InferredOptionTypes } from 'yargs'
import { normalizeRegistryName } from '../../../base/units/registry-name.ts'
import type { RegistryRow } from '../../../node/api/response-schemas.ts'
import { defineCommand, defineGroup, type GlobalArguments, usageError } from '../command.ts'
import { interruptedCode } from '../environment.ts'
import { agoText } from '../format.ts'
import { openNode } from '../node-client.ts'
import { tableOptions, text, word } from '../options.ts'
import { type Column, printResult, printList } from '../output.ts'
import { dialogue, readPiped } from './prompt.ts'

const registryPositional = word('HOST or HOST:PORT; docker.io is Docker Hub')

const loginOptions = {
  username: { alias: 'u', ...text('User name') },
  'password-stdin': { type: 'boolean', describe: 'Read the password from standard input' },
} as const

type LoginOptions = InferredOptionTypes<typeof loginOptions>

const login = defineCommand({
  command: 'login <registry>',
  describe: 'Store the credentials for a registry',
  builder: (yargs) =>
    yargs
      .positional('registry', registryPositional)
      .options(loginOptions)
      .example([
        ['$0 secret registry login registry.example.com:5000', ''],
        ['$0 secret registry login ghcr.io -u ci --password-stdin < token.txt', ''],
      ])
      .epilogue(
        'All machines of the cluster use the credentials to pull images. The cluster stores the password ' +
          'encrypted and never shows it.',
      ),
  handler: async (args) => {
    const { setExitCode } = args
    const registry = normalizeRegistryName(args.registry)
    const credentials = await readCredentials(args, registry)
    if (credentials === undefined) {
      setExitCode(interruptedCode)
      return
    }
    const row = await openNode(args).setRegistry(registry, credentials)
    printResult(args, row, `All machines now pull from ${registry} as ${credentials.username}\n`)
  },
})

interface Credentials {
  readonly username: string
  readonly password: string
}

/**
 * Prompts for the password, and for the user name if `--username` is missing. Without a terminal, or with
 * `--password-stdin`, it reads the password from standard input, and a missing user name is an error.
 * Undefined when the user cancelled a prompt. Throws JGD_USAGE.
 */
async function readCredentials(
  { environment, ...args }: Pick<GlobalArguments, 'environment'> & LoginOptions,
  registry: string,
): Promise<Credentials | undefined> {
  if (!environment.terminal.isInputTty || args['password-stdin'] === true) {
    return credentialsOf(args.username ?? '', () => readPiped(environment))
  }
  return dialogue(environment, async (ask) => {
    const username = args.username ?? (await ask(`User name for ${registry}: `, { echo: true }))
    return credentialsOf(username, () => ask('Password: ', { echo: false }))
  })
}

async function credentialsOf(
  username: string | undefined,
  readPassword: () => Promise<string | undefined>,
): Promise<Credentials | undefined> {
  if (username === undefined) return undefined
  if (username === '') throw usageError('--username is missing')
  const password = await readPassword()
  if (password === undefined) return undefined
  if (password === '') throw usageError('the password is empty')
  return { username, password }
}

const logout = defineCommand({
  command: 'logout <registry>',
  describe: 'Delete the credentials for a registry',
  builder: (yargs) =>
    yargs
      .positional('registry', registryPositional)
      .example('$0 secret registry logout registry.example.com:5000', ''),
  handler: async (args) => {
    const registry = normalizeRegistryName(args.registry)
    await openNode(args).deleteRegistry(registry)
    printResult(args, { registry }, `Credentials for ${registry} deleted\n`)
  },
})

const columns = (nowMs: number): readonly Column<RegistryRow>[] => [
  { name: 'registry', cell: ({ registry }) => registry },
  { name: 'user', cell: ({ username }) => username },
  { name: 'changed', cell: ({ changedMs }) => agoText(changedMs, nowMs) },
]

const ls = defineCommand({
  command: 'ls',
  describe: 'List the registries with stored credentials',
  builder: (yargs) => yargs.options(tableOptions),
  handler: async (args) => {
    const response = await openNode(args).listRegistries()
    const emptyMessage = 'no credentials are stored\nnext: jangada secret registry login REGISTRY'
    printList(args, response, columns(args.environment.wallMs()), response.registries, emptyMessage)
  },
})

export const registry = defineGroup('registry', 'Manage credentials for container registries', [
  login,
  ls,
  logout,
])
