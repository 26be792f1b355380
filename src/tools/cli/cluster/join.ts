import { parseToken } from '../../../core/trust/token-text.ts'
import { defineCommand, usageError } from '../command.ts'
import { checkOption, requireFitMachine } from '../doctor/findings.ts'
import { interruptedCode } from '../environment.ts'
import { text, word } from '../options.ts'
import { printResult } from '../output.ts'
import type { CommandEnvironment } from '../output-filter.ts'
import { isTokenGiven, readToken, type TokenArguments } from '../token-file.ts'
import { machineConfig, machineOptions, startHint } from './machine-options.ts'
import { prompt, readPiped } from './prompt.ts'
import { startNode, startOption } from './start-node.ts'

/** `daemon --join` has the same option. */
export const joinTokenFileOption = text(
  'File with the join token (J1.…) from "jangada token add"; - is standard ' +
    'input [$JANGADA_TOKEN_FILE, or the token in $JANGADA_TOKEN]',
)

const tokenHint = 'create a token on a machine of the cluster: jangada token add'

export const join = defineCommand({
  command: 'join <host>',
  describe: 'Join this machine to a cluster',
  builder: (yargs) =>
    yargs
      .positional('host', word('Address of any machine of the cluster, HOST or HOST:PORT'))
      .options({
        ...machineOptions,
        ...checkOption,
        ...startOption,
        'token-file': joinTokenFileOption,
      })
      .example([
        ['$0 join 10.77.0.1', 'Asks for the token'],
        ['$0 join 10.77.0.1 --token-file join-token', ''],
      ])
      .epilogue(
        'The token identifies the cluster, and its secret is sent only to a machine that proves it belongs to that ' +
          'cluster. Checks this machine first, and starts jangada.service.',
      ),
  handler: async (args) => {
    const { environment, host, json, setExitCode } = args
    const config = machineConfig(args)
    const token = isTokenGiven(args) ? await readToken(args) : await askForToken(environment)
    if (token === undefined) {
      setExitCode(interruptedCode)
      return
    }
    const joinToken = requireJoinToken(token)
    const findings = await requireFitMachine(args, config)
    const joined = await environment.join(
      { ...config, host, token: joinToken },
      {
        onPending: (machineId) =>
          environment.stderr([
            'waiting for admission',
            `next, on the cluster: jangada machine admit ${machineId}`,
          ]),
        onWarning: (message) => environment.stderr([`warning: ${message}`]),
        onRetry: ({ message, hint }) => {
          environment.stderr(`${message}; retrying. Ctrl-C stops\n`)
          if (hint !== undefined) environment.stderr(`next: ${hint}\n`)
        },
      },
    )
    const { clusterId, machineId } = joined
    printResult(args, { clusterId, machineId, findings }, [
      `machine ${machineId} joined cluster ${clusterId}`,
    ])
    const node = await startNode(args, config.stateDirectory)
    if (json) return
    environment.printLines(node ? ['the node runs', 'next: jangada status'] : [startHint])
  },
})

function requireJoinToken(token: string): string {
  if (parseToken(token)?.use === 'join') return token
  throw usageError('the token is not a complete join token; join tokens begin with J1.', tokenHint)
}

/** Reads the token for `daemon --join`, which never prompts for it. */
export const readJoinToken = async (args: TokenArguments): Promise<string> =>
  requireJoinToken((await readToken(args)) ?? '')

/** Undefined when the user cancelled the prompt. Throws JGD_USAGE if standard input is an empty pipe or file. */
async function askForToken(environment: CommandEnvironment): Promise<string | undefined> {
  if (environment.terminal.isInputTty)
    return (await prompt(environment, 'Join token: ', { echo: false }))?.trim()
  const token = (await readPiped(environment)).trim()
  if (token !== '') return token
  throw usageError(
    'the join token is missing; use standard input, --token-file or $JANGADA_TOKEN',
    tokenHint,
  )
}
