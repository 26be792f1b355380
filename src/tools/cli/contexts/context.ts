/** `jangada context`: saves the endpoints and credentials of several clusters, and switches between them. */
import { JangadaError } from '../../../base/errors.ts'
import { parseToken } from '../../../core/trust/token-text.ts'
import type { KnownAddresses } from '../../../ports/network/http-client.ts'
import { defineCommand, defineGroup, usageError } from '../command.ts'
import { chooseConnection, chooseNode, type Connection, openConnection } from '../connection.ts'
import { NodeClient } from '../node-client.ts'
import { completes, tableOptions } from '../options.ts'
import type { CommandEnvironment } from '../output-filter.ts'
import { type Column, formatColumns, printJson, printResult, printList } from '../output.ts'
import {
  type Context,
  contextNames,
  currentContextName,
  isContextName,
  localContext,
  readAddresses,
  readContext,
  removeContext,
  saveAddresses,
  saveContext,
  setCurrentContext,
  unknownContextError,
} from './saved-contexts.ts'

const namePositional = {
  type: 'string',
  demandOption: true,
  describe: 'Name of the context',
  ...completes('contexts'),
} as const

const add = defineCommand({
  command: 'add <name>',
  describe: 'Save an endpoint and its credentials under a name',
  builder: (yargs) =>
    yargs
      .positional('name', { ...namePositional, ...completes() })
      .options({
        check: {
          type: 'boolean',
          default: true,
          describe: 'Check that the node accepts the credentials; --no-check skips this',
        },
        replace: { type: 'boolean', describe: 'Replace an existing context with this name' },
      })
      .example([
        ['$0 context add prod --endpoint https://10.0.0.1 --token-file alice.token', ''],
        ['$0 context add lab --endpoint https://10.9.0.1 --token-file -', ''],
      ])
      .epilogue(
        'The context keeps a copy of the token, in a file that only you can read. The current ' +
          'context does not change.',
      ),
  handler: async (args) => {
    const { environment, name } = args
    const { configFiles } = environment
    if (!isContextName(name) || name === localContext.name) {
      throw usageError(
        `"${name}" cannot be the name of a new context`,
        'use up to 63 letters, digits, "_", "." and "-"; "local" always means this machine',
      )
    }
    if (args.endpoint === undefined) {
      throw usageError('the option endpoint is missing', 'jangada context add --help')
    }
    if (!args.replace && (await contextNames(configFiles)).includes(name)) {
      throw new JangadaError('JGD_CONFLICT', `the context ${name} exists`, {
        hint: 'choose another name, or add --replace',
      })
    }
    const connection = await chooseConnection(args)
    const saved = { ...connection, name }
    const known = await checkConnection(environment, connection, args.check)
    await saveContext(configFiles, saved)
    await saveAddresses(configFiles, saved, known)
    const fields = await publicFields(environment, saved)
    // Show which credentials were saved: they may come from an environment variable that the user has forgotten.
    const summary = `Context ${name} saved (credentials: ${fields.credentials ?? 'none'})`
    printResult(args, { name, ...fields }, [summary, `next: jangada context use ${name}`])
  },
})

/** Checks the syntax of the endpoint and the token. With `asksNode`, also learns the cluster's addresses. */
async function checkConnection(
  environment: CommandEnvironment,
  connection: Connection,
  asksNode: boolean,
): Promise<KnownAddresses> {
  let known: KnownAddresses = { addresses: [] }
  const onChange = async (learned: KnownAddresses): Promise<void> => {
    known = learned
  }
  const client = openConnection(environment, connection, { known, onChange })
  if (asksNode) await new NodeClient(async () => client, environment).getVersion()
  return known
}

const use = defineCommand({
  command: 'use <name>',
  describe: 'Choose the context that commands use',
  builder: (yargs) =>
    yargs
      .positional('name', namePositional)
      .example([
        ['$0 context use prod', ''],
        ['$0 context use local', 'The node on this machine'],
      ])
      .epilogue(
        'The choice applies to all your shells. For one shell, set $JANGADA_CONTEXT. For one command, use --context.',
      ),
  handler: async ({ environment, name, json }) => {
    const { configFiles, defaults } = environment
    const fields = await publicFields(environment, await readContext(configFiles, name))
    await setCurrentContext(configFiles, name)
    if (json) {
      printJson(environment, { name, ...fields })
      return
    }
    environment.printLines(`The current context is ${name} (${fields.endpoint})\n`)
    const overriding = Object.entries({
      JANGADA_CONTEXT: defaults.context,
      JANGADA_ENDPOINT: defaults.endpoint,
      JANGADA_TOKEN: defaults.token,
      JANGADA_TOKEN_FILE: defaults.tokenFile,
    }).flatMap(([variable, value]) => (value === undefined ? [] : [variable]))
    environment.stderr(
      overriding.map((variable) => `warning: $${variable} is set, and overrides the context`),
    )
  },
})

interface ContextRow extends PublicFields {
  readonly name: string
  readonly isCurrent: boolean
}

const columns: readonly Column<ContextRow>[] = [
  { name: 'name', cell: ({ name }) => name },
  { name: 'current', cell: ({ isCurrent }) => (isCurrent ? '*' : '') },
  { name: 'endpoint', cell: ({ endpoint }) => endpoint },
  { name: 'credentials', cell: ({ credentials }) => credentials ?? '' },
  {
    name: 'addresses',
    cell: ({ addresses }, full) =>
      addresses.map((each) => (full ? each : each.replace(/:\d+$/, ''))).join(','),
  },
]

const ls = defineCommand({
  command: 'ls',
  describe: 'List the contexts',
  builder: (yargs) =>
    yargs
      .options(tableOptions)
      .epilogue('CURRENT marks the context that commands in this shell use.'),
  handler: async (args) => {
    const { environment } = args
    // The list must work even if the selected context is invalid, because that error suggests this command.
    const chosen = await chooseNode(args).catch(() => undefined)
    const contexts: ContextRow[] = []
    for (const name of await contextNames(environment.configFiles)) {
      const fields = await readContext(environment.configFiles, name).then(
        (saved) => publicFields(environment, saved),
        () => ({ endpoint: '(cannot be read)', addresses: [], credentials: null }),
      )
      contexts.push({ name, isCurrent: name === chosen?.context, ...fields })
    }
    printList(args, { contexts }, columns, contexts)
  },
})

const show = defineCommand({
  command: 'show',
  describe: 'Show which node commands use, and why',
  builder: (yargs) =>
    yargs
      .example([
        ['$0 context show', ''],
        ['$0 context show --context prod', ''],
      ])
      .epilogue('The command does not contact a node or print secrets.'),
  handler: async (args) => {
    const { environment } = args
    const connection = await chooseConnection(args)
    const { context: name = null, chosenBy } = connection
    const fields = await publicFields(environment, { ...connection, name: name ?? undefined })
    if (args.json) {
      printJson(environment, { name, ...fields, chosenBy })
      return
    }
    const rows = [
      ['Context:', name ?? 'none'],
      ['Endpoint:', fields.endpoint],
      ...(fields.addresses.length === 0 ? [] : [['Addresses:', fields.addresses.join(', ')]]),
      ['Credentials:', fields.credentials ?? 'none'],
      ['Chosen by:', chosenBy],
    ]
    environment.printLines(formatColumns(rows))
  },
})

const rm = defineCommand({
  command: 'rm <name>',
  describe: 'Remove a context and its copy of the credentials',
  builder: (yargs) =>
    yargs
      .positional('name', namePositional)
      .epilogue('The cluster still accepts the credentials. "jangada token rm" revokes them.'),
  handler: async (args) => {
    const { name } = args
    const { configFiles } = args.environment
    if (name === localContext.name) throw usageError('the context local cannot be removed')
    if (!(await contextNames(configFiles)).includes(name)) throw unknownContextError(name)
    // Refuse to remove the current context: the next command would go to a cluster that the user has not chosen.
    if (name === (await currentContextName(configFiles))) {
      throw new JangadaError('JGD_CONFLICT', `${name} is the current context`, {
        hint: 'choose another one first, for example: jangada context use local',
      })
    }
    await removeContext(configFiles, name)
    printResult(args, { removed: name }, `Context ${name} removed\n`)
  },
})

interface PublicFields {
  readonly endpoint: string
  /** The addresses that the context has learned. */
  readonly addresses: readonly string[]
  /** `token` with the id that `jangada token ls` shows. */
  readonly credentials: string | null
}

const publicFields = async (
  { defaults, configFiles }: CommandEnvironment,
  { name, endpoint, token }: Omit<Context, 'name'> & { readonly name: string | undefined },
): Promise<PublicFields> => ({
  endpoint: endpoint ?? `unix://${defaults.socketPath}`,
  addresses:
    name === undefined ? [] : (await readAddresses(configFiles, { name, endpoint })).addresses,
  credentials: token === undefined ? null : `token ${parseToken(token)?.id ?? '(not valid)'}`,
})

export const context = defineGroup('context', 'Save cluster connections, and switch between them', [
  add,
  use,
  ls,
  show,
  rm,
])
