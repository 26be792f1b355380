/** `jangada compose`, with the subcommands and options of Docker Compose. */
import type { CommandModule } from 'yargs'
import { usageError } from '../command.ts'
import { config } from './config.ts'
import { cosmeticOptions, refuseUnsupportedFlag } from './flags.ts'
import { job } from './job.ts'
import { exec, logs } from './logs.ts'
import { projectOptions } from './project.ts'
import { ls, ps } from './ps.ts'
import { history, rollback } from './rollback.ts'
import { run } from './run.ts'
import { scale } from './scale.ts'
import { takingShownNames } from './service-names.ts'
import { down, restart, start, stop } from './stop.ts'
import { up } from './up.ts'

/** Commands of Docker Compose that have no meaning here, and what to do instead. */
const replacedCommands = {
  build: 'jangada compose up --build',
  pull: 'jangada compose up --pull always',
  push: 'the machines get built images from each other; use: jangada compose up',
  volumes: 'jangada volume ls',
}

const unsupportedCommand = ([name, hint]: readonly [string, string]): CommandModule => ({
  command: `${name} [services..]`,
  describe: false,
  handler: () => Promise.reject(usageError(`there is no command "compose ${name}"`, hint)),
})

export const compose: CommandModule = {
  command: 'compose',
  describe: 'Run the services of a Compose file',
  builder: (yargs) =>
    yargs
      .options({ ...projectOptions, ...cosmeticOptions })
      .command([up, down, ps].map(takingShownNames))
      .command([logs, exec])
      .command([run, job, stop, start, restart, scale].map(takingShownNames))
      .command([history, rollback, takingShownNames(config), ls])
      .command(Object.entries(replacedCommands).map(unsupportedCommand))
      .demandCommand(1, '"compose" needs a subcommand'),
  handler: () => undefined,
}

/** The options of `compose`, `compose exec` and `compose run` that are followed by a value. */
const takesValue =
  /^(?:-[fpeuwvl]|--(?:file|project-name|project-directory|env-file|profile|context|endpoint|token-file|index|machine|name|env|user|workdir|label|cap-add|cap-drop|entrypoint|publish|pull|upload|volume|ansi|progress))$/

/** The index of the next word that is neither an option nor an option's value. The search starts at `from`. */
function nextWord(argv: readonly string[], from: number): number {
  let at = from
  while (argv[at]?.startsWith('-') === true) at += takesValue.test(argv[at] ?? '') ? 2 : 1
  return at
}

/** Throws JGD_USAGE for a flag that only Docker Compose has. yargs would only report it as unknown. */
export function refuseComposeFlags(typed: readonly string[]): void {
  const argv = normalizeComposeArguments(typed)
  const composeAt = nextWord(argv, 0)
  if (argv[composeAt] !== 'compose') return
  const subcommand = argv[nextWord(argv, composeAt + 1)] ?? ''
  for (const word of argv) {
    if (word === '--') return
    refuseUnsupportedFlag(subcommand, word)
  }
}

/**
 * Rewrites Docker Compose command-line syntax that yargs cannot parse. `-f` means `--file` before the
 * subcommand, and `--follow` after `logs`. In `exec` and `run`, all words after the service name are the command to run
 * in the container.
 */
export function normalizeComposeArguments(argv: readonly string[]): readonly string[] {
  const composeAt = nextWord(argv, 0)
  if (argv[composeAt] !== 'compose') return argv
  const subcommand = nextWord(argv, composeAt + 1)
  if (argv[subcommand] === 'logs')
    return rewriteStdinFileOption(
      argv.flatMap((word, at) =>
        at > subcommand && /^-(?:f|ft|tf)$/.test(word)
          ? ['--follow', ...(word === '-f' ? [] : ['-t'])]
          : word,
      ),
    )
  const command = nextWord(argv, subcommand + 1) + 1
  // After `run`, Docker Compose reads `-p` as `--publish`. Jangada does the same only if the value looks like a port.
  // Otherwise `-p` means `--project-name`.
  const isPublish = (word: string, at: number): boolean =>
    argv[subcommand] === 'run' &&
    at > subcommand &&
    at < command &&
    word === '-p' &&
    /[:/]|^[\d-]+$/.test(argv[at + 1] ?? '')
  const words = argv.map((word, at) => (isPublish(word, at) ? '--publish' : word))
  const needsDashes =
    /^(?:exec|run)$/.test(argv[subcommand] ?? '') && command < argv.length && argv[command] !== '--'
  return rewriteStdinFileOption(needsDashes ? words.toSpliced(command, 0, '--') : words)
}

/** Rewrites `-f -` to `--file=-`, because yargs does not accept a lone `-` as the value of a repeatable option. */
function rewriteStdinFileOption(words: readonly string[]): readonly string[] {
  const end = words.includes('--') ? words.indexOf('--') : words.length
  const isInputFile = (at: number): boolean =>
    at < end && /^(?:-f|--file)$/.test(words[at] ?? '') && words[at + 1] === '-'
  return words.flatMap((word, at) => {
    if (isInputFile(at)) return '--file=-'
    if (isInputFile(at - 1)) return []
    return word
  })
}
