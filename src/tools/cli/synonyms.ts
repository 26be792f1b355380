/**
 * Translates plurals, and the words that people bring from Docker, kubectl, Nomad, etcdctl and fleetctl, to the names of
 * commands. The parser, the help and the completion know only those names.
 */
import type { CommandModule } from 'yargs'
import { globalOptions, usageError } from './command.ts'
import { commandName, readDefinition } from './completion/definitions.ts'

/** First words that stand for other words. */
const firstWords: ReadonlyMap<string, readonly string[]> = new Map([
  ['events', ['cluster', 'events']],
  ['hosts', ['service', 'hosts']],
  ['version', ['cluster', 'version']],
  ['cert', ['secret', 'certificate']],
  ['certs', ['secret', 'certificates']],
  ['certificate', ['secret', 'certificate']],
  ['certificates', ['secret', 'certificates']],
  ['node', ['machine']],
  ['nodes', ['machines']],
  ['pods', ['units']],
  ['deployments', ['services']],
  ['journal', ['logs']],
  ['list-machines', ['machines']],
  ['list-units', ['units']],
  ['list-unit-files', ['unit', 'files']],
])

/** Other names of verbs. They apply under each noun that has the verb. */
const verbs: ReadonlyMap<string, string> = new Map([
  ['list', 'ls'],
  ['inspect', 'show'],
  ['create', 'add'],
  ['put', 'set'],
  ['remove', 'rm'],
  ['delete', 'rm'],
  ['del', 'rm'],
])

/** First words that could mean several commands, so the user must choose. */
const advice: readonly (readonly [words: readonly string[], hint: string])[] = [
  [
    ['deploy', 'apply', 'up', 'stack'],
    'for a Compose file: jangada compose up; for unit files: jangada start FILE',
  ],
  [['scale'], 'jangada compose scale SERVICE=NUMBER; for a template: jangada start web@{1..3}'],
  [
    ['inspect', 'describe'],
    'for a container: jangada status NAME; for a machine: jangada machine show NAME',
  ],
  [['rollout'], 'jangada compose history, jangada compose rollback, or jangada compose restart'],
  [['get', 'alloc'], 'jangada ps, or a plural such as: jangada machines'],
  [
    ['image', 'images'],
    'for the image of a container: jangada service pull; for the system of blank machines: jangada boot image',
  ],
  [['ssh'], 'for a shell in a container: jangada exec NAME'],
  [['rack'], 'the rack is a separate program: jangada-rack --help'],
]

const subcommandsOf = (command: CommandModule): readonly CommandModule[] =>
  readDefinition(command).subcommands

const find = (commands: readonly CommandModule[], name: string | undefined) =>
  commands.find((each) => commandName(each) === name)

/** The index of the next word from `from` on that is neither a global option nor its value. */
function skipGlobalOptions(words: readonly string[], from: number): number {
  const [, name = '', value] = /^--([\w-]+)(=)?/.exec(words[from] ?? '') ?? []
  if (!Object.hasOwn(globalOptions, name)) return from
  return skipGlobalOptions(words, from + (value === undefined && name !== 'json' ? 2 : 1))
}

const singularOf = (word: string): string => word.replace(/(?<=ss)es$|(?<!s)s$/, '')

/** Returns `argv` with the names of its commands. Words that name no command stay as they are. */
export function translateSynonyms(
  commands: readonly CommandModule[],
  argv: readonly string[],
): string[] {
  const words = [...argv]
  let at = skipGlobalOptions(words, 0)
  // As in `kubectl get nodes`.
  if (words[at] === 'get' && words[at + 1]?.endsWith('s') === true) words.splice(at, 1)
  const meaning = firstWords.get(words[at] ?? '')
  if (meaning !== undefined) words.splice(at, 1, ...meaning)
  let afterPlural: number | undefined
  for (let choices = commands; ; at = skipGlobalOptions(words, at + 1)) {
    const word = words[at] ?? ''
    const noun = find(choices, singularOf(word))
    let command = find(choices, word) ?? find(choices, verbs.get(word))
    command ??= noun && find(subcommandsOf(noun), 'ls') && noun
    if (command === undefined)
      return afterPlural === undefined ? words : words.toSpliced(afterPlural, 0, 'ls')
    afterPlural = command === noun && word !== commandName(noun) ? at + 1 : undefined
    words[at] = commandName(command)
    choices = subcommandsOf(command)
  }
}

/** The command lines, without `jangada`, of all subcommands that have this name. */
const pathsTo = (name: string, commands: readonly CommandModule[]): string[] =>
  commands
    .filter(({ describe }) => describe !== false)
    .flatMap((command) => [
      ...([name, name.replace(/s$/, '')].includes(commandName(command))
        ? [commandName(command)]
        : []),
      ...pathsTo(name, subcommandsOf(command)).map((path) => `${commandName(command)} ${path}`),
    ])

/** Keeps the hint on one line. */
const suggestionsMax = 3

/** Throws JGD_USAGE if the first word is no command, but is known to mean one: `deploy`, or `drain` without its noun. */
export function refuseForeignWord(
  commands: readonly CommandModule[],
  argv: readonly string[],
): void {
  const word = argv[skipGlobalOptions(argv, 0)] ?? ''
  if (find(commands, word) !== undefined) return
  const hint =
    advice.find(([words]) => words.includes(word))?.[1] ??
    pathsTo(word, commands)
      .slice(0, suggestionsMax)
      .map((path) => `jangada ${path}`)
      .join(', or ')
  if (hint !== '') throw usageError(`there is no command "${word}"`, hint)
}
