/** Finds the command of a command line among all commands. */
import type { CommandModule } from 'yargs'
import { commandName } from './completion/definitions.ts'
import { compose, normalizeComposeArguments, refuseComposeFlags } from './compose/compose.ts'
import { normalizeRunArguments } from './jobs/run-arguments.ts'
import { refuseForeignWord, translateSynonyms } from './synonyms.ts'

export interface ResolvedCommand {
  /** The command line in the form that yargs can parse. */
  readonly words: string[]
  /** The command that the first word names, or else all. Registering all takes longer than parsing the line. */
  readonly commands: readonly CommandModule[]
}

/** Translates synonyms, and rewrites the forms of Docker's command lines. Throws JGD_USAGE. */
export async function resolveCommand(argv: readonly string[]): Promise<ResolvedCommand> {
  const commands = argv[0] === 'compose' ? [compose] : (await import('./commands.ts')).commands
  refuseComposeFlags(argv)
  const words = [
    ...normalizeRunArguments(normalizeComposeArguments(translateSynonyms(commands, argv))),
  ]
  refuseForeignWord(commands, words)
  const named = commands.filter((command) => commandName(command) === words[0])
  return { words, commands: named.length > 0 ? named : commands }
}
