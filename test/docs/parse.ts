/** Checks a command with the real parser of `jangada` or `jangada-rack`, without running the command's handler. */
import { createRackParser } from '../../rack/cli.ts'
import { isJangadaError } from '../../src/base/errors.ts'
import { createParser } from '../../src/tools/cli/main.ts'
import { resolveCommand } from '../../src/tools/cli/resolve-command.ts'

/** Example values for the placeholders that the parser would reject as written. */
const examples: Readonly<Record<string, string>> = {
  COMMAND: 'start',
  N: '1',
  PAGE: 'units',
  POLICY: 'sticky',
  SIZE: '2GiB',
}

/** The arguments of a simple command, up to its comment, redirection or pipe. */
function argumentsOf(text: string): string[] {
  const words = text.replaceAll('\\\n', '').match(/(?:'[^']*'|"[^"]*"|\S)+/g) ?? []
  const end = words.findIndex((word) => /^[#|<>&;]/.test(word))
  return words
    .slice(1, end < 0 ? undefined : end)
    .filter((word) => word !== '…')
    .map((word) => examples[word] ?? word.replace(/['"]/g, ''))
}

async function refusalOf(args: readonly string[], isRack: boolean): Promise<string | undefined> {
  const accepted = new Error('the parser has accepted the command')
  try {
    const { words, commands } = isRack
      ? { words: [...args], commands: [] }
      : await resolveCommand(args)
    const parser = isRack ? createRackParser() : createParser('0.1.0', commands)
    parser.middleware(() => {
      throw accepted
    })
    await parser.parseAsync(words, {}, () => undefined)
    return undefined
  } catch (error) {
    if (error === accepted) return undefined
    if (isJangadaError(error)) return error.message
    throw error
  }
}

/** A command has at most this many required arguments. */
const missingArgumentsMax = 4

export interface Parsed {
  /** The parser's message. Undefined if the command is valid. */
  readonly refusal: string | undefined
  /** False if the text only names a command or an option, as in "`jangada why` explains". */
  readonly isComplete: boolean
}

const parsedByText = new Map<string, Parsed>()

/** Parses each text once, because the pages repeat many commands. */
export async function parseJangada(text: string): Promise<Parsed> {
  const parsed = parsedByText.get(text) ?? (await completeAndParse(text))
  parsedByText.set(text, parsed)
  return parsed
}

/** Adds the missing arguments, because the parser looks for unknown words only in a complete command. */
async function completeAndParse(text: string): Promise<Parsed> {
  const args = argumentsOf(text)
  for (let added = 0; ; added += 1) {
    const refusal = await refusalOf(args, /^\S*jangada-rack /.test(text))
    if (refusal?.endsWith('needs a subcommand') && args.at(-1) === /"(.*)"/.exec(refusal)?.[1]) {
      return { refusal: undefined, isComplete: false }
    }
    const option = /^(?:the option|missing options:) ([\w-]+)(?: is missing|,)/.exec(refusal ?? '')
    if (added === missingArgumentsMax) return { refusal, isComplete: false }
    if (option !== null) args.push(`--${option[1]}`)
    else if (/^not enough arguments|needs a value$/.test(refusal ?? '')) args.push('1')
    else return { refusal, isComplete: added === 0 }
  }
}
