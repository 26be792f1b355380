/** The command line of `jangada run`, which mixes its own options with the flags of `docker run`. */
import type { Flag } from '../../../core/compose/plan.ts'
import { quoteWord } from '../../../core/compose/unit-file.ts'
import { longFlag, shortFlag } from '../../../core/units/docker/flags.ts'
import { usageError } from '../command.ts'

/** The hidden option whose value is a Docker flag, as `NAME` or `NAME=VALUE`. */
export const dockerFlagOption = 'docker-flag'

/** Matches the options that take a value, both those of `run` and the global ones. */
const takesValue =
  /^--(?:name|attempts|timeout|deadline|retention|machine-label|context|endpoint|token-file|token)$/
/** The boolean options of `run` itself, including their `--no-` forms. */
const ownBooleanOption = /^(?:-h|--(?:no-)?(?:json|rm|detach|help|version))$/
const runHelp = 'jangada run --help'
/** `run` handles these flags itself, and does not pass them to Docker. */
const ownFlags = new Set(['name', 'detach', 'rm', 'help'])

const toOption = (name: string, value: string | undefined): string =>
  `--${ownFlags.has(name) ? '' : `${dockerFlagOption}=`}${name}${value === undefined ? '' : `=${value}`}`

/**
 * Removes the first word and its value from `words`, and converts them to yargs options. Returns undefined if the word
 * is not a Docker flag.
 */
function takeDockerFlags(words: string[]): readonly string[] | undefined {
  const [word = ''] = words
  const [, long, given] = /^--([^=]+)(?:=(.*))?$/s.exec(word) ?? []
  const flags = long === undefined ? [...word.slice(1)].map(shortFlag) : [longFlag(long)]
  // In `-itp80:80`, the first flag with a value takes the rest of the word.
  const at = flags.findIndex((flag) => flag?.takes === 'value')
  const used = at < 0 ? flags : flags.slice(0, at + 1)
  if (word === '-h' || !used.every((flag) => flag !== undefined)) return undefined
  const attached = long === undefined ? word.slice(at + 2).replace(/^=/, '') || undefined : given
  if (at >= 0 && attached === undefined && words.length < 2) {
    throw usageError(`the option ${word} needs a value`, runHelp)
  }
  words.shift()
  const value = at < 0 ? given : (attached ?? words.shift())
  return used.map(({ name }, index) =>
    toOption(name, index === used.length - 1 ? value : undefined),
  )
}

/**
 * Throws for an unknown option. Without this check, yargs would read the image as the value of that option, and report
 * only that the image is missing.
 */
function requireOwnOption(word: string): void {
  const [name = ''] = word.split('=')
  if (takesValue.test(name) || ownBooleanOption.test(name)) return
  throw usageError(`unknown option: ${name}`, runHelp)
}

/**
 * Rewrites the command line of `run` for yargs: Docker flags become values of `dockerFlagOption`, and `--` is inserted
 * after the image. Other command lines stay as they are. Throws JGD_USAGE.
 */
export function normalizeRunArguments(argv: readonly string[]): readonly string[] {
  const words = [...argv]
  const result: string[] = []
  const isAtOption = (): boolean => /^-(?!-?$)/.test(words[0] ?? '')
  const takeOption = (): string[] => words.splice(0, takesValue.test(words[0] ?? '') ? 2 : 1)
  while (isAtOption()) result.push(...takeOption())
  if (words.shift() !== 'run') return argv
  result.push('run')
  while (isAtOption()) {
    const flags = takeDockerFlags(words)
    if (flags === undefined) requireOwnOption(words[0] ?? '')
    result.push(...(flags ?? takeOption()))
  }
  const [image, ...command] = words
  if (image === undefined || image === '--') return [...result, ...words]
  return [...result, image, ...(command[0] === '--' ? [] : ['--']), ...command]
}

/**
 * Reads the values of `dockerFlagOption`. As in Docker, `-e NAME` without a value copies the variable from the user's
 * environment, if it is set there.
 */
export const dockerFlagsOf = (
  values: readonly string[],
  readVariable: (name: string) => string | undefined,
): readonly Flag[] =>
  values.flatMap((text) => {
    const [, name = '', value] = /^([^=]*)(?:=(.*))?$/s.exec(text) ?? []
    if (name !== 'env' || value === undefined || value.includes('=')) return { name, value }
    const inherited = readVariable(value)
    return inherited === undefined ? [] : { name, value: `${value}=${inherited}` }
  })

export interface Container {
  readonly flags: readonly Flag[]
  /** The image and the command. */
  readonly words: readonly string[]
  /** Each as `KEY=VALUE`, without quotes and backslashes. */
  readonly machineLabels: readonly string[]
  readonly isAttached: boolean
}

/** The default timeout of `docker stop`. systemd's default is 90 s. */
const stopTimeoutSeconds = '10'

export function unitFileOf({ flags, words, machineLabels, isAttached }: Container): string {
  const flagWords = flags.map(
    ({ name, value }) => `--${name}${value === undefined ? '' : `=${value}`}`,
  )
  const hasStopTimeout = flags.some(({ name }) => name === 'stop-timeout')
  return [
    '[Service]',
    `ExecStart=/usr/bin/docker run ${[...flagWords, ...words].map(quoteWord).join(' ')}`,
    // The longer of `--stop-timeout` and `TimeoutStopSec=` applies, so 1ms lets `--stop-timeout` decide.
    `TimeoutStopSec=${hasStopTimeout ? '1ms' : stopTimeoutSeconds}`,
    '',
    '[X-Fleet]',
    ...machineLabels.map((label) => `MachineMetadata="${label.replaceAll('%', '%%')}"`),
    ...(isAttached ? ['WaitForAttach=true'] : []),
    '',
  ].join('\n')
}
