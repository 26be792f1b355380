import { toBase64, utf8, readAtMost } from '../../../base/encoding/bytes.ts'
import { JangadaError } from '../../../base/errors.ts'
import { allowCommand } from '../../../core/trust/secret-access.ts'
import type { SecretRow, StoredSecret } from '../../../node/api/response-schemas.ts'
import { defineCommand, defineGroup, type GlobalArguments, usageError } from '../command.ts'
import { type CliEnvironment, interruptedCode } from '../environment.ts'
import { agoText } from '../format.ts'
import { openNode } from '../node-client.ts'
import { tableOptions, text, repeatableText } from '../options.ts'
import { type Column, printJson, printResult, printList } from '../output.ts'
import { certificate } from './certificate.ts'
import { prompt } from './prompt.ts'
import { registry } from './registry.ts'
import { permittedUnits } from '../units/unit-names.ts'

/**
 * The API has the same limit. It is checked here too, so that this program does not read a huge file or an
 * endless device.
 */
const valueBytesMax = 65_536

const secretPositional = {
  type: 'string',
  demandOption: true,
  describe: 'Name of the secret',
} as const

const set = defineCommand({
  command: 'set <name>',
  describe: 'Store a secret, or change its value',
  builder: (yargs) =>
    yargs
      .positional('name', secretPositional)
      .options({
        file: text('Read the value from this file instead of standard input'),
        units: repeatableText(
          'Pattern of the units that may use the secret; repeatable; default: every unit',
        ),
        restart: {
          type: 'boolean',
          default: true,
          describe: 'Restart the units that use the secret; --no-restart only stores the value',
        },
      })
      .example([
        ['$0 secret set db-password', 'Asks for the value'],
        ['$0 secret set tls-key --file key.pem', ''],
        ["$0 secret set api-key --units 'api-*' < key.txt", ''],
      ])
      .epilogue(
        'A unit uses the secret with "--secret NAME" in its "docker run" line, and reads it from ' +
          '/run/secrets/NAME. A different value restarts the running units that use the secret, as a rolling update ' +
          'with their own update settings. The cluster stores the value encrypted and never shows it.',
      ),
  handler: async (args) => {
    const { environment, name, file, units, restart, json, setExitCode } = args
    const node = openNode(args)
    const allowed = units && (await permittedUnits(node, units))
    const value = await readValue(args, name, file)
    if (value === undefined) {
      setExitCode(interruptedCode)
      return
    }
    const body = { value: toBase64(value), encoding: 'base64', allowed, restart } as const
    const row = await node.setSecret(name, body)
    if (json) printJson(environment, row)
    else if (!row.isValueChanged) environment.printLines([`Secret ${name} already has this value`])
    else {
      environment.printLines([`Secret ${name} stored`])
      environment.printLines(nextSteps(row))
    }
    warnOfLeftOut(environment, row)
  },
})

function warnOfLeftOut(
  { stderr }: Pick<CliEnvironment, 'stderr'>,
  { name, allowed, leftOut }: StoredSecret,
): void {
  if (leftOut.length === 0) return
  const effect = `Their containers cannot start again with ${name}, and routes with this login are closed`
  stderr(`warning: the list leaves out ${leftOut.join(' ')}. ${effect}\n`)
  stderr(`next: to keep them: ${allowCommand(name, [...(allowed ?? []), ...leftOut])}\n`)
}

/** Names the units that restart, and the units that keep the earlier value. */
function nextSteps({ name, units, restarting, notRestarting }: StoredSecret): string[] {
  if (units.length === 0) return [`next: add "--secret ${name}" to the "docker run" line of a unit`]
  const lines = []
  if (restarting.length > 0) {
    lines.push(
      `The cluster restarts these units with the new value: ${restarting.join(' ')}`,
      'next: to see the progress, or why a restart has paused, run: jangada units --full',
    )
  }
  if (notRestarting.length > 0) {
    lines.push(
      `These units keep running with the earlier value: ${notRestarting.join(' ')}`,
      `next: for a restart of one unit after the other, run: jangada restart ${notRestarting.join(' ')}`,
    )
  }
  return lines.length > 0 ? lines : ['Its units get the value when they start']
}

/**
 * The exact bytes of the file or of standard input. A user at a terminal is asked for the value. Undefined
 * when the user cancelled the prompt. Throws JGD_USAGE and JGD_TOO_LARGE.
 */
async function readValue(
  { environment }: Pick<GlobalArguments, 'environment'>,
  name: string,
  file: string | undefined,
): Promise<Uint8Array | undefined> {
  const { terminal, signal, stderr } = environment
  if (file === undefined && terminal.isInputTty) {
    const typed = await prompt(environment, `Value of ${name}: `, { echo: false })
    if (typed === '') throw usageError('the value is empty')
    return typed === undefined ? undefined : utf8(typed)
  }
  const chunks =
    file === undefined ? terminal.read(signal) : (await environment.openFile(file)).chunks
  const value = await readAtMost(chunks, valueBytesMax)
  if (value === undefined)
    throw new JangadaError('JGD_TOO_LARGE', `a secret has at most ${valueBytesMax} bytes`)
  if (value.length === 0) throw usageError('the value is empty')
  if (value.indexOf(newline) === value.length - 1) {
    stderr('jangada: the value ends with a newline, which is stored too; "printf %s" prints none\n')
  }
  return value
}

const newline = 10

const allow = defineCommand({
  command: 'allow <name> <units..>',
  describe: 'Change which units may use a secret',
  builder: (yargs) =>
    yargs
      .positional('name', secretPositional)
      .positional('units', {
        type: 'string',
        array: true,
        demandOption: true,
        describe:
          'Units, patterns, project/NAME, or a deployed service such as shop-web, for all its replicas',
      })
      .example([
        ["$0 secret allow db-password 'api-*' worker.service", ''],
        ['$0 secret allow db-password project/shop', ''],
        ["$0 secret allow db-password '*'", 'Every unit'],
      ])
      .epilogue('Replaces the whole list. Running units are not affected until they start again.'),
  handler: async (args) => {
    const { name, units } = args
    const node = openNode(args)
    const row = await node.setSecret(name, { allowed: await permittedUnits(node, units) })
    printResult(args, row, `Units that may use ${name}: ${allowedText(row)}\n`)
    warnOfLeftOut(args.environment, row)
  },
})

const rm = defineCommand({
  command: 'rm <name>',
  describe: 'Delete a secret',
  builder: (yargs) =>
    yargs
      .positional('name', secretPositional)
      .options({ force: { type: 'boolean', describe: 'Delete it even if it is in use' } })
      .epilogue('With --force, units that use the secret keep running, but cannot restart.'),
  handler: async (args) => {
    const { name, force } = args
    await openNode(args).deleteSecret(name, force ? { force } : {})
    printResult(args, { name }, `Secret ${name} deleted\n`)
  },
})

const allowedText = ({ allowed }: SecretRow): string => allowed?.join(' ') ?? 'all'

const columns = (nowMs: number): readonly Column<SecretRow>[] => [
  { name: 'secret', cell: ({ name }) => name },
  { name: 'changed', cell: ({ changedMs }) => agoText(changedMs, nowMs) },
  { name: 'allowed', isVerbatim: true, cell: allowedText },
  { name: 'units', cell: ({ units }) => units.join(' ') },
  { name: 'kept', cell: ({ keptFor }) => keptFor.join(' ') },
]

const ls = defineCommand({
  command: 'ls',
  describe: 'List secrets and the units that use them',
  builder: (yargs) => yargs.options(tableOptions),
  handler: async (args) => {
    const response = await openNode(args).listSecrets()
    const emptyMessage = 'no secrets are stored\nnext: jangada secret set NAME'
    printList(args, response, columns(args.environment.wallMs()), response.secrets, emptyMessage)
  },
})

export const secret = defineGroup(
  'secret',
  'Manage the secrets of units, credentials for registries, and certificates',
  [set, ls, allow, rm, registry, certificate],
)
