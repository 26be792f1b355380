/** The Docker Compose flags that Jangada refuses, and the flags that it accepts but ignores. */
import { usageError } from '../command.ts'
import { choice } from '../options.ts'

const useService =
  'add a service with this setting to the file, give it a profile, and run that service'
const useLogs = 'use "jangada compose logs --follow SERVICE…"'
const useConfig = '"jangada compose config" prints the merged file, with its variables replaced'

/** Each row has commands (`*` means all), the spellings of flags, and what to do instead. */
const unsupportedFlags: readonly (readonly [string, string, string])[] = [
  ['*', '--dry-run', '"jangada compose config --units" prints what "up" would submit'],
  ['*', '--compatibility', 'leave it out: the keys under "deploy" always apply'],
  ['*', '--all-resources', 'leave it out: networks and volumes are created at first use'],
  ['*', '--parallel', 'to limit an update, set deploy.update_config.parallelism'],
  ['up', '--attach --no-attach --attach-dependencies', useLogs],
  ['up', '--always-recreate-deps', 'use --force-recreate'],
  ['up', '--no-start', 'to check the file without starting it: jangada compose config --quiet'],
  ['up', '-V --renew-anon-volumes', 'for an empty volume, mount a named volume with a new name'],
  ['up', '-w --watch', 'run "up" again after each change'],
  ['down', '--rmi', 'leave it out: each machine removes unused images by itself'],
  [
    'ps',
    '--orphans --orphans=false',
    'orphans are always listed; to omit them, name the services that you want to see',
  ],
  ['ls', '--format --filter', 'use --json'],
  ['ls', '-q --quiet', 'use --fields name --no-legend'],
  ['config', '-o --output', 'redirect the output: jangada compose config > FILE'],
  ['config', '--hash', 'compare the output of "jangada compose config --units"'],
  ['config', '--resolve-image-digests --lock-image-digests', 'write the digests into the file'],
  ['config', '--environment --variables --models --no-interpolate --no-consistency', useConfig],
  ['exec', '--privileged', 'use --user root, or set "privileged: true" in the file'],
  ['exec run', '--interactive=false -i=false', 'redirect the input: < /dev/null'],
  ['run', '--env-from-file', useService],
  ['run', '--remove-orphans', 'use: jangada compose up --remove-orphans'],
  ['run', '-q --quiet', 'redirect the output: > /dev/null'],
]

/** `word` is an option as the user typed it, such as `--name=x` or `-dT`. Throws JGD_USAGE. */
export function refuseUnsupportedFlag(command: string, word: string): void {
  // `compose job` has a `--parallel` of its own.
  if (command === 'job' && word.startsWith('--parallel')) return
  const letters = /^-([a-zA-Z]+)/.exec(word)?.[1]?.split('') ?? []
  const typed = [word, word.replace(/=.*/s, ''), ...letters.map((letter) => `-${letter}`)]
  for (const [commands, flags, hint] of unsupportedFlags) {
    const flag = flags.split(' ').find((each) => typed.includes(each))
    if (flag === undefined) continue
    if (commands === '*') throw usageError(`"compose" does not support ${flag}`, hint)
    if (commands.split(' ').includes(command))
      throw usageError(`"compose ${command}" does not support ${flag}`, hint)
  }
}

/** A flag that is cosmetic, or that asks for what Jangada does anyway. */
export const flagWithoutEffect = { type: 'boolean', hidden: true } as const

export const cosmeticOptions = {
  ansi: { ...choice('', ['never', 'always', 'auto']), hidden: true },
  progress: { ...choice('', ['auto', 'tty', 'plain', 'quiet']), hidden: true },
} as const

/** For `exec` and `run`. Docker Compose has spelled `-T` as both `--no-TTY` and `--no-tty`. */
export const terminalOptions = {
  T: { type: 'boolean', describe: 'Do not allocate a terminal' },
  tty: { alias: ['t', 'TTY'], type: 'boolean', hidden: true },
  interactive: { alias: 'i', ...flagWithoutEffect },
} as const
