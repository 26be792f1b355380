/** The settings of yargs that `jangada` and `jangada-rack` share. */
import yargs, { type Argv } from 'yargs'
import { usageError } from './command.ts'

/** `@types/yargs` lacks this method of yargs. */
type WithUsageConfiguration = Argv & {
  usageConfiguration: (configuration: { 'hide-types': boolean }) => Argv
}

/** A text with a singular and a plural form, which the types of yargs do not allow. */
const plural = (one: string, other = one) => ({ one, other }) as unknown as string

/** Plainer texts for yargs, by their keys in its `locales/en.json`. */
const yargsTexts = {
  'Not enough non-option arguments: got %s, need at least %s': plural(
    'not enough arguments: got %s, need at least %s',
  ),
  'Unknown argument: %s': plural('unknown argument: %s', 'unknown arguments: %s'),
  'Not enough arguments following: %s': 'the option %s needs a value',
  'Missing required argument: %s': plural('the option %s is missing', 'missing options: %s'),
  'Invalid values:': 'invalid value:',
  'Argument: %s, Given: %s, Choices: %s': '%s cannot be %s; choose from %s',
  'Show help': 'Show this help',
  'Did you mean %s?': 'unknown command; the most similar one is "%s"',
}

/** Creates a parser without commands. It throws JGD_USAGE for a command line that it does not accept. */
export const strictParser = (program: string, version: string): Argv =>
  (yargs() as WithUsageConfiguration)
    .usageConfiguration({ 'hide-types': true })
    .scriptName(program)
    .updateStrings(yargsTexts)
    .parserConfiguration({
      'camel-case-expansion': false,
      'dot-notation': false,
      'greedy-arrays': false,
      'parse-positional-numbers': false,
      'populate--': true,
    })
    .help()
    .alias('help', 'h')
    .version(version)
    .hide('version')
    .group('help', 'Options:')
    .demandCommand(1, 'the command is missing')
    .recommendCommands()
    .strict()
    .fail((message, error, parser) => {
      // The help begins with the usage: `jangada kv set <key> [value]`.
      const command = /^[a-z -]*[a-z]/.exec(String(parser.help()))?.[0] ?? program
      const reason = (message || error.message).replace(/\s+/g, ' ')
      throw usageError(reason, `${command} --help`)
    })
