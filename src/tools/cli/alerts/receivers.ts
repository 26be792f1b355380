import type { Argv, InferredOptionTypes } from 'yargs'
import { JangadaError } from '../../../base/errors.ts'
import type { ReceiverRow } from '../../../node/api/alerts/response-schemas.ts'
import { readSecret } from '../cluster/prompt.ts'
import { defineCommand, defineGroup, type GlobalArguments, usageError } from '../command.ts'
import { interruptedCode } from '../environment.ts'
import { agoText } from '../format.ts'
import { openNode } from '../node-client.ts'
import { choice, text, repeatableText, wholeNumber, word } from '../options.ts'
import { type Column, printResult, type TableArguments, printList } from '../output.ts'

const namePositional = word('Name of the receiver')

/**
 * Refuses a URL that was passed as the name by mistake. A webhook's URL is a secret, and the node's audit log would
 * record it as part of the request path.
 */
function requireName(name: string): string {
  if (/[:/]/.test(name))
    throw usageError('the name of a receiver is a word such as "ops", not a URL')
  return name
}

const addOptions = {
  type: {
    ...choice("webhook: Alertmanager's format", ['webhook', 'slack', 'email'] as const),
    demandOption: true,
  },
  smtp: text('For email: the server, as smtp://HOST[:587] or smtps://HOST[:465]'),
  from: text('For email: the address of the sender'),
  to: repeatableText('For email: the address of a recipient; may be repeated'),
  username: text('For email: the user name for the server'),
  'max-bytes': wholeNumber(
    'Leave out the alerts beyond this size of a notification (default 4000)',
  ),
} as const

type AddArguments = Pick<GlobalArguments, 'environment'> & InferredOptionTypes<typeof addOptions>

const add = defineCommand({
  command: 'add <name>',
  describe: 'Add a receiver, or replace its settings',
  builder: (yargs) =>
    yargs
      .positional('name', namePositional)
      .options(addOptions)
      .example([
        ['$0 alert receiver add chat --type slack', ''],
        ['$0 alert receiver add pager --type webhook < url.txt', ''],
      ])
      .epilogue(
        'The URL of a webhook and the password for --username are secrets. The command asks for them, or reads them ' +
          'from standard input. The cluster stores them encrypted and never shows them.',
      ),
  handler: async (args) => {
    const { name, type, setExitCode } = args
    requireName(name)
    const settings = await (type === 'email' ? emailSettings(args) : webhookSettings(args, type))
    if (settings === undefined) {
      setExitCode(interruptedCode)
      return
    }
    const maxBytes = args['max-bytes']
    const response = await openNode(args).setReceiver(name, {
      ...settings,
      ...(maxBytes && { maxBytes }),
    })
    printResult(args, response, [
      `Receiver ${name} gets all alerts from now on`,
      `next: jangada alert receiver test ${name}`,
    ])
  },
})

/** Undefined when the user cancelled the prompt. Throws JGD_USAGE. */
async function webhookSettings({ environment, ...args }: AddArguments, kind: 'webhook' | 'slack') {
  const emailOption = (['smtp', 'from', 'to', 'username'] as const).find(
    (each) => args[each] !== undefined,
  )
  if (emailOption !== undefined) throw usageError(`--${emailOption} is only for --type email`)
  const url = await readSecret(environment, 'URL')
  return url === undefined ? undefined : { kind, url: url.trim() }
}

/** Undefined when the user cancelled the prompt. Throws JGD_USAGE. */
async function emailSettings({ environment, smtp, from, to, username }: AddArguments) {
  if (smtp === undefined || from === undefined || to === undefined) {
    throw usageError('--type email needs --smtp, --from and --to')
  }
  const settings = { kind: 'email' as const, url: smtp, from, to }
  if (username === undefined) return settings
  const password = await readSecret(environment, 'password')
  return password === undefined ? undefined : { ...settings, login: { username, password } }
}

const columns = (nowMs: number): readonly Column<ReceiverRow>[] => [
  { name: 'name', cell: ({ name }) => name },
  { name: 'type', cell: ({ kind }) => kind },
  { name: 'to', cell: ({ recipients }) => recipients.join(',') },
  {
    name: 'delivered',
    cell: ({ deliveredMs }) => (deliveredMs === null ? 'never' : agoText(deliveredMs, nowMs)),
  },
  { name: 'waiting', cell: ({ waiting }) => String(waiting) },
  {
    name: 'failure',
    cell: ({ failure }) => failure ?? '',
    colour: ({ failure }) => (failure === null ? undefined : 'red'),
  },
  { name: 'changed', isExtra: true, cell: ({ changedMs }) => agoText(changedMs, nowMs) },
]

const ls = defineCommand({
  command: 'ls',
  describe: 'List the receivers with their delivery status',
  // The command inherits the table output options from `alerts`. Declaring them again would list them twice.
  builder: (yargs) => yargs as Argv<GlobalArguments & TableArguments>,
  handler: async (args) => {
    const response = await openNode(args).listReceivers()
    const emptyMessage =
      'alerts are sent to nobody\nnext: jangada alert receiver add NAME --type TYPE'
    printList(args, response, columns(args.environment.wallMs()), response.receivers, emptyMessage)
  },
})

const rm = defineCommand({
  command: 'rm <name>',
  describe: 'Remove a receiver',
  builder: (yargs) =>
    yargs.positional('name', namePositional).example('$0 alert receiver rm chat', ''),
  handler: async (args) => {
    const { name } = args
    const response = await openNode(args).deleteReceiver(requireName(name))
    printResult(args, response, `Receiver ${name} removed\n`)
  },
})

const test = defineCommand({
  command: 'test <name>',
  describe: 'Send a test alert and its resolution from the leader',
  builder: (yargs) =>
    yargs.positional('name', namePositional).example('$0 alert receiver test chat', ''),
  handler: async (args) => {
    const { name } = args
    const response = await openNode(args).testReceiver(requireName(name))
    if (response.failure !== null) {
      throw new JangadaError(
        'JGD_UNREACHABLE',
        `the receiver ${name} did not get the test: ${response.failure}`,
        {
          hint: `check that the voters can reach it, or correct its settings: jangada alert receiver add ${name} --type TYPE`,
        },
      )
    }
    printResult(args, response, `Receiver ${name} has accepted a test alert and its resolution\n`)
  },
})

export const receivers = defineGroup(
  'receiver',
  'Add, list, test and remove the receivers of alerts',
  [add, ls, test, rm],
)
