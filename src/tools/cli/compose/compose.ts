/** `jangada compose`, with the subcommands and options of Docker Compose. */
import type { CommandModule } from 'yargs'
import { config } from './config.ts'
import { exec, logs } from './logs.ts'
import { projectOptions } from './project.ts'
import { ls, ps } from './ps.ts'
import { rollback } from './rollback.ts'
import { run } from './run.ts'
import { scale } from './scale.ts'
import { down, restart, start, stop } from './stop.ts'
import { up } from './up.ts'

export const compose: CommandModule = {
  command: 'compose',
  describe: 'Run the services of a Compose file',
  builder: (yargs) =>
    yargs
      .options(projectOptions)
      .command([up, down, ps, logs, exec, run, stop, start, restart, scale, rollback, config, ls])
      .demandCommand(1, '"compose" needs a subcommand'),
  handler: () => undefined,
}

/** The options of `compose`, `compose exec` and `compose run` that are followed by a value. */
const takesValue =
  /^(?:-[fpeuw]|--(?:file|project-name|project-directory|env-file|profile|endpoint|token-file|cert-file|index|machine|env|user|workdir|entrypoint|upload|volume))$/

/**
 * Rewrites the two forms of Docker Compose's command lines that yargs cannot parse. `-f` means `--file` before the
 * subcommand, and `--follow` after `logs`. All words after the service of `exec` or `run` belong to the command.
 */
export function normalizeComposeArguments(argv: readonly string[]): readonly string[] {
  const nextWord = (from: number): number => {
    let at = from
    while (argv[at]?.startsWith('-') === true) at += takesValue.test(argv[at] ?? '') ? 2 : 1
    return at
  }
  const group = nextWord(0)
  if (argv[group] !== 'compose') return argv
  const subcommand = nextWord(group + 1)
  if (argv[subcommand] === 'logs')
    return argv.map((word, at) => (at > subcommand && word === '-f' ? '--follow' : word))
  const command = nextWord(subcommand + 1) + 1
  const needsDashes =
    /^(?:exec|run)$/.test(argv[subcommand] ?? '') && command < argv.length && argv[command] !== '--'
  return needsDashes ? argv.toSpliced(command, 0, '--') : argv
}
