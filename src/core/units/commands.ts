/**
 * Parses the `Exec…=` lines of a container unit. `ExecStart=` is one `docker run` command. The other lines are Docker
 * commands for the unit's own container or for an image, or hooks (`hooks.ts`). They are parsed here, so that the
 * machines need no shell and no Docker client. Any other command is left out with a warning, provided that nothing
 * depends on it. A command that cannot be left out is refused here, and the unit has to run as a host unit, under the
 * machine's systemd.
 */
import { parseNetworkCreate } from './docker/network-create.ts'
import { imageProblems } from './docker/run.ts'
import { splitOnce, parseInteger } from './docker-values.ts'
import { readHook } from './hooks.ts'
import {
  type HostCommand,
  programRefusal,
  scriptRefusal,
  noEffectWarning,
  sleepMsOf,
} from './host-programs.ts'
import { readScript } from './syntax/shell.ts'
import type { ParsedUnitName, Step, UnexpandedText } from './types.ts'
import {
  formatUnexpanded,
  expandValue,
  splitWords,
  parseUnexpanded,
  unknownValue,
} from './syntax/words.ts'
import type { Resolver } from './syntax/words.ts'

export interface CommandLine {
  /** The line starts with `-`. */
  readonly ignoreFailure: boolean
  /** Several commands only when the line calls a shell. */
  readonly commands: readonly HostCommand[]
}

export type CommandResult =
  | {
      readonly ok: true
      readonly line: CommandLine
      /** An error that applies only when the unit is submitted. Units that are already stored stay valid. */
      readonly errorOnSubmit?: string
    }
  | { readonly ok: false; readonly reason: string }

/** Splits an `Exec…=` value into words, removes its prefixes, and unwraps `env` and `sh -c`. */
export function readCommandLine(value: string, name: ParsedUnitName): CommandResult {
  const prefix = /^[-@:+!]*/.exec(value)?.[0] ?? ''
  const unsupported = /[^-]/.exec(prefix)?.[0]
  if (unsupported !== undefined) {
    return { ok: false, reason: `${unsupported}: the only supported prefix is -` }
  }
  const split = splitWords(value.slice(prefix.length), { isCommand: true })
  if (!split.ok) return split
  const isEnv = /(?:^|\/)env$/.test(split.words[0] ?? '') && /^[\w./-]+$/.test(split.words[1] ?? '')
  const [program, ...rest] = isEnv ? split.words.slice(1) : split.words
  if (program === undefined) return { ok: false, reason: 'no command is given' }
  const ignoreFailure = prefix !== ''
  if (isShell(program)) {
    const commands = readShell(rest, name)
    if (typeof commands !== 'string') return { ok: true, line: { ignoreFailure, commands } }
    return { ok: false, reason: `${program}: ${scriptRefusal(rest.join(' '), commands)}` }
  }
  const words: UnexpandedText[] = []
  let { errorOnSubmit } = split
  for (const word of rest) {
    const unexpanded = parseUnexpanded(word, name, { variables: true })
    if (!unexpanded.ok) return unexpanded
    errorOnSubmit ??= unexpanded.errorOnSubmit
    words.push(unexpanded.parts)
  }
  const command = { program: baseName(program), words, joinedBy: undefined }
  const line = { ignoreFailure, commands: [command] }
  return { ok: true, line, ...(errorOnSubmit === undefined ? {} : { errorOnSubmit }) }
}

const baseName = (program: string): string => program.slice(program.lastIndexOf('/') + 1)
const isShell = (program: string): boolean => /^(?:ba|da|z|k)?sh$/.test(baseName(program))

/** Shell options that have no effect on a list of plain commands. */
const shellOptions = /^-[aceluvx]+$/

/** Returns the commands of `sh -c '…'`, or the reason why they need a shell. */
function readShell(
  words: readonly string[],
  name: ParsedUnitName,
): readonly HostCommand[] | string {
  const scriptAt = words.findIndex((word) => !shellOptions.test(word))
  const script = words[scriptAt]
  const isCommand = words.slice(0, scriptAt).some((word) => word.includes('c'))
  if (script === undefined || !isCommand) return 'it runs a script of the machine'
  const read = readScript(script, name)
  if (!read.ok) return read.reason
  return read.commands.map(({ words: [first = [], ...rest], joinedBy }) => {
    const [second = [], ...others] = rest
    const hasPrefix = /^(?:exec|(?:\/usr\/bin\/)?sudo)$/.test(formatUnexpanded(first))
    return {
      program: baseName(formatUnexpanded(hasPrefix ? second : first)),
      words: hasPrefix ? others : rest,
      joinedBy,
    }
  })
}

export type ContainerCommand =
  | {
      readonly ok: true
      readonly ignoreFailure: boolean
      /** The words after `docker run`. */
      readonly words: readonly UnexpandedText[]
      /** The durations of the `sleep` commands before `docker run`. */
      readonly sleepsMs: readonly number[]
      readonly warnings: readonly string[]
    }
  | { readonly ok: false; readonly reason: string }

/** Finds the one `docker run` command of an `ExecStart=` line. */
export function readContainerCommand({ commands, ignoreFailure }: CommandLine): ContainerCommand {
  const warnings: string[] = []
  const sleepsMs: number[] = []
  let found: HostCommand | undefined
  let mayFail = ignoreFailure
  for (const command of commands) {
    const docker = dockerWords(command)
    const subcommand = docker?.[0] === undefined ? undefined : formatUnexpanded(docker[0])
    if (command.joinedBy === '|' || (found !== undefined && subcommand !== undefined)) {
      return { ok: false, reason: 'a container unit has only one "docker run" command' }
    }
    const sleepMs = found === undefined ? sleepMsOf(command) : undefined
    if (sleepMs !== undefined) sleepsMs.push(sleepMs)
    else if (docker === undefined) {
      const warning = noEffectWarning(command)
      if (warning === undefined) return { ok: false, reason: programRefusal(command) }
      if (found !== undefined && command.joinedBy === '||') mayFail = true
      if (warning !== '') warnings.push(warning)
    } else if (subcommand === 'run') found = { ...command, words: docker.slice(1) }
    else
      return {
        ok: false,
        reason:
          adviceForSubcommand[subcommand ?? ''] ??
          `expected docker run …, not docker ${subcommand ?? ''}`,
      }
  }
  if (found === undefined) {
    const [first] = commands
    const reason = first === undefined ? 'no command is given' : programRefusal(first)
    return { ok: false, reason }
  }
  return { ok: true, ignoreFailure: mayFail, words: found.words, sleepsMs, warnings }
}

const adviceForSubcommand: Readonly<Record<string, string>> = {
  logs:
    'docker logs: write the "docker run" line of ExecStartPre= here, without -d. If the container belongs to ' +
    'another unit, omit this unit and read the output with "jangada logs"',
  pull: 'docker pull: omit this unit, because the agent pulls images before units start',
  start: 'docker start: write the "docker run" line that created the container instead',
}

/**
 * Docker commands that also exist under a management command, such as `docker container run`. Keyed by the management
 * command.
 */
const managementCommands: Readonly<Record<string, readonly string[]>> = {
  container: ['exec', 'kill', 'logs', 'rm', 'run', 'start', 'stop', 'wait'],
  image: ['build', 'history', 'pull'],
}

const isManagementCommand = ([first = [], second = []]: readonly UnexpandedText[]): boolean =>
  managementCommands[formatUnexpanded(first)]?.includes(formatUnexpanded(second)) === true

/** The words after `docker`, starting with the subcommand. Undefined for another program. */
function dockerWords({ program, words }: HostCommand): readonly UnexpandedText[] | undefined {
  if (program === 'docker') return isManagementCommand(words) ? words.slice(1) : words
  // `systemd-docker` wraps the Docker client for systemd. Its own options come before `run`.
  if (program !== 'systemd-docker') return undefined
  const subcommandAt = words.findIndex((word) => formatUnexpanded(word) === 'run')
  const setsEnvironment = words
    .slice(0, subcommandAt)
    .some((word) => /^--?env/.test(formatUnexpanded(word)))
  return subcommandAt < 0 || setsEnvironment ? undefined : words.slice(subcommandAt)
}

/** Maps each `Exec…=` key to the phase in which its commands run. */
export const phaseOfKey: Readonly<Record<string, Step['phase']>> = {
  ExecStartPre: 'start-pre',
  ExecStartPost: 'start-post',
  ExecStop: 'stop',
  ExecStopPost: 'stop-post',
}

/** The name of the unit's own container, if the `docker run` line could be parsed. */
export interface OwnContainer {
  /** The `docker run` line could be read. */
  readonly isKnown: boolean
  /** The value of `--name`, expanded by the same resolver as the other commands. */
  readonly name?: string | undefined
}

export interface StepsResult {
  readonly steps: readonly Step[]
  readonly reasons: readonly string[]
  /** Warnings about commands that are left out. */
  readonly warnings: readonly string[]
}

type Outcome =
  | { readonly kind: 'step'; readonly action: Step['action']; readonly warning?: string }
  | { readonly kind: 'none'; readonly warning: string }
  | { readonly kind: 'refused'; readonly reason: string }

const refuseCommand = (reason: string): Outcome => ({ kind: 'refused', reason })
/** Leaves the command out. `warning` is empty when the unit file's author needs no warning. */
const ignoreCommand = (warning: string): Outcome => ({ kind: 'none', warning })

/** Reads a line whose commands run before or after the container. */
export function readSteps(
  phase: Step['phase'],
  line: CommandLine,
  resolver: Resolver,
  ownContainer: OwnContainer,
): StepsResult {
  const steps: Step[] = []
  const reasons: string[] = []
  const warnings: string[] = []
  for (const [at, command] of line.commands.entries()) {
    const next = line.commands[at + 1]?.joinedBy
    const ignoreFailure = line.ignoreFailure || next === '||' || next === ';'
    const previousCommand = line.commands[at - 1]
    const mayFail = ignoreFailure || phase === 'stop' || phase === 'stop-post'
    const outcome = readStep(phase, command, { previousCommand, resolver, ownContainer, mayFail })
    if (outcome.kind === 'refused') {
      reasons.push(outcome.reason)
      continue
    }
    if (outcome.kind === 'step') steps.push({ phase, ignoreFailure, action: outcome.action })
    if (outcome.warning !== undefined && outcome.warning !== '') warnings.push(outcome.warning)
  }
  return { steps, reasons, warnings }
}

interface StepContext {
  /** The command before this one on the same line. */
  readonly previousCommand: HostCommand | undefined
  readonly resolver: Resolver
  readonly ownContainer: OwnContainer
  /** True if fleet would have ignored a failure of this command. */
  readonly mayFail: boolean
}

/** Programs that only filter the output of another program. */
const outputFilters = /^(?:awk|cut|grep|head|sed|sort|tail|tr|uniq|wc|xargs)$/

function readStep(phase: Step['phase'], command: HostCommand, context: StepContext): Outcome {
  const [subcommandWord, ...unexpandedWords] = dockerWords(command) ?? []
  if (subcommandWord === undefined) {
    if (command.joinedBy === '|' && outputFilters.test(command.program)) return ignoreCommand('')
    const sleepMs = phase === 'start-pre' ? sleepMsOf(command) : undefined
    if (sleepMs !== undefined) return { kind: 'step', action: { kind: 'sleep', sleepMs } }
    const warning = noEffectWarning(command) ?? etcdKeyRemoval(phase, command)
    return warning === undefined ? refuseCommand(programRefusal(command)) : ignoreCommand(warning)
  }
  const subcommand = formatUnexpanded(subcommandWord)
  const words = unexpandedWords.map((word) => expandValue(word, context.resolver))
  if (subcommand === 'pull') {
    if (phase !== 'start-pre')
      return refuseCommand('docker pull: only ExecStartPre= can pull an image')
    // `docker inspect IMAGE || docker pull IMAGE`: the agent already does this before every start.
    if (command.joinedBy === '||' && isReadOnly(context.previousCommand)) return ignoreCommand('')
    const action = readPull(words, unexpandedWords)
    return typeof action === 'string' ? refuseCommand(action) : { kind: 'step', action }
  }
  if (subcommand === 'network' && words[0] === 'create') {
    // At this point `%m` and `%H` would expand to a dummy machine's values, and the agent does not expand these words
    // again. So mark both as unknown, which makes `parseNetworkCreate` refuse them.
    const specifier: typeof context.resolver.specifier = (letter) =>
      /[mH]/.test(letter) ? unknownValue : context.resolver.specifier(letter)
    const resolver = { ...context.resolver, specifier }
    return readNetwork(
      phase,
      unexpandedWords.slice(1).map((word) => expandValue(word, resolver)),
    )
  }
  if (subcommand === 'kill' || subcommand === 'rm' || subcommand === 'stop') {
    return readOwnAction(subcommand, words, unexpandedWords, context)
  }
  const hook = hookOf(phase, subcommand, command, context)
  return hook
    ? { kind: 'step', action: hook }
    : readOtherCommand(subcommand, command, unexpandedWords)
}

function hookOf(
  phase: Step['phase'],
  subcommand: string,
  command: HostCommand,
  { resolver, ownContainer: { isKnown, name } }: StepContext,
): Step['action'] | undefined {
  const expected = phase === 'start-pre' ? 'run' : phase === 'stop-post' ? undefined : 'exec'
  // A hook has no input, and does not depend on the failure of another command.
  if (subcommand !== expected || command.joinedBy?.startsWith('|')) return undefined
  const isOwnName = (word: UnexpandedText) => !isKnown || expandValue(word, resolver) === name
  const hook = readHook(expected, dockerWords(command)?.slice(1) ?? [], isOwnName)
  // The word in the place of the image may be a variable that holds more flags.
  return hook?.image && imageProblems(expandValue(hook.image, resolver)).length > 0
    ? undefined
    : hook
}

/** A Docker command that becomes no step. */
function readOtherCommand(
  subcommand: string,
  command: HostCommand,
  unexpandedWords: readonly UnexpandedText[],
): Outcome {
  if (subcommand === 'login') {
    return ignoreCommand(
      'docker login: this line has no effect. Run "jangada secret registry login" once for all machines, and remove this line: ' +
        'everybody who may read unit files can see the password',
    )
  }
  if (readOnlySubcommands.has(subcommand))
    return ignoreCommand(
      command.joinedBy === undefined
        ? `docker ${subcommand}: this line has no effect, because it only reads`
        : '',
    )
  if (
    subcommand === 'run' &&
    unexpandedWords.some((word) => /(?:^|\/)systemd-docker(?::|$)/.test(formatUnexpanded(word)))
  ) {
    return ignoreCommand('systemd-docker has no effect: units do not need it')
  }
  const advice =
    adviceForStep[subcommand] ??
    'the supported commands are docker pull, kill, rm, stop and network create'
  return refuseCommand(`docker ${subcommand}: ${advice}`)
}

/**
 * Returns the warning for an `etcdctl` command that removes a key when the unit stops. The command is left
 * out, because a container unit's other lines cannot write the key in the first place.
 */
function etcdKeyRemoval(phase: Step['phase'], { program, words }: HostCommand): string | undefined {
  const [subcommand = []] = words
  const isRemoval = program === 'etcdctl' && /^(?:rm|rmdir|del)$/.test(formatUnexpanded(subcommand))
  if (!isRemoval || (phase !== 'stop' && phase !== 'stop-post')) return undefined
  return 'etcdctl: this line has no effect in a container unit. To run it, set RunAs=host'
}

/** Subcommands that change nothing. */
const readOnlySubcommands = new Set([
  'history',
  'images',
  'info',
  'inspect',
  'port',
  'ps',
  'version',
  'wait',
])
const isReadOnly = (command: HostCommand | undefined): boolean => {
  const subcommand = command === undefined ? undefined : dockerWords(command)?.[0]
  return subcommand !== undefined && readOnlySubcommands.has(formatUnexpanded(subcommand))
}

const adviceForStep: Readonly<Record<string, string>> = {
  build:
    'the machines do not build images: build the image once, push it to a registry and use it in ExecStart=',
  create: 'for data that several containers share, use a volume with a name: --volume NAME:/path',
  exec:
    'a hook is in ExecStartPost= or ExecStop=, names the --name of the container of this unit, and has no flags but ' +
    '--env, --user, --workdir and --privileged',
  run:
    'a container unit is one container: write it in ExecStart= without -d, or create another unit for this command ' +
    'and write that unit in After=. For a hook, write ExecStartPre=docker run --volumes-from NAME, with the --name ' +
    'of the container of this unit, and no other flags but --rm, --env, --user, --workdir and --privileged',
  start: 'write its "docker run" line in another unit, and write that unit in After=',
}

function readNetwork(phase: Step['phase'], words: readonly string[]): Outcome {
  const network =
    phase === 'start-pre' ? parseNetworkCreate(words) : 'only ExecStartPre= can create a network'
  return typeof network === 'string'
    ? refuseCommand(`docker network create: ${network}`)
    : { kind: 'step', action: { kind: 'create-network', network } }
}

function readPull(
  rest: readonly string[],
  unexpandedWords: readonly UnexpandedText[],
): Step['action'] | string {
  const flag = rest.findIndex((word) => word.startsWith('-') && !/^(-q|--quiet)$/.test(word))
  if (flag >= 0) return `docker pull ${rest[flag]}: this flag is not supported`
  const images = unexpandedWords.filter((_, at) => !(rest[at] as string).startsWith('-'))
  const image = images[0]
  if (image === undefined || images.length > 1) return 'docker pull: expected one image'
  const [problem] = imageProblems(rest[unexpandedWords.indexOf(image)])
  return problem === undefined ? { kind: 'pull', image } : `docker pull: ${problem}`
}

/** The flags of `docker kill`, `rm` and `stop`, with and without a value. */
const ownFlags: Readonly<
  Record<'kill' | 'rm' | 'stop', { valued: readonly string[]; bare: readonly string[] }>
> = {
  kill: { valued: ['-s', '--signal'], bare: [] },
  rm: { valued: [], bare: ['-f', '--force', '-v', '--volumes', '-fv', '-vf'] },
  stop: { valued: ['-t', '--time'], bare: [] },
}

function readOwnAction(
  subcommand: 'kill' | 'rm' | 'stop',
  words: readonly string[],
  unexpandedWords: readonly UnexpandedText[],
  { ownContainer, mayFail }: StepContext,
): Outcome {
  let value: string | undefined
  const nameIndexes: number[] = []
  for (let at = 0; at < words.length; at += 1) {
    const word = words[at] as string
    const [flag, joined] = word.startsWith('--')
      ? splitOnce(word, '=')
      : [word.slice(0, 2), undefined]
    const { valued, bare } = ownFlags[subcommand]
    if (!word.startsWith('-')) nameIndexes.push(at)
    else if (valued.includes(flag)) {
      const attached = word.startsWith('--') ? joined : word.slice(2).replace(/^=/, '') || undefined
      if (attached === undefined) at += 1
      value = attached ?? words[at]
      if (value === undefined)
        return refuseCommand(`docker ${subcommand} ${flag}: a value is missing`)
    } else if (!bare.includes(word)) {
      return refuseCommand(`docker ${subcommand} ${word}: this flag is not supported`)
    }
  }
  if (nameIndexes.length === 0)
    return refuseCommand(`docker ${subcommand}: the container name is missing`)
  const otherNameAt = ownContainer.isKnown
    ? nameIndexes.find((at) => words[at] !== ownContainer.name)
    : undefined
  const action = ownAction(subcommand, value)
  if (typeof action === 'string') return refuseCommand(action)
  if (otherNameAt === undefined) return { kind: 'step', action }
  const written = `docker ${subcommand} ${formatUnexpanded(unexpandedWords[otherNameAt] ?? [])}`
  const why =
    ownContainer.name === undefined
      ? 'the container of this unit has no name: set it with --name in ExecStart='
      : 'this is not the --name of the container of this unit'
  if (!mayFail) return refuseCommand(`${written}: ${why}`)
  const warning = `${written}: this line has no effect, because ${why}`
  return nameIndexes.some((at) => words[at] === ownContainer.name)
    ? { kind: 'step', action, warning }
    : ignoreCommand(warning)
}

function ownAction(
  subcommand: 'kill' | 'rm' | 'stop',
  given: string | undefined,
): Step['action'] | string {
  if (subcommand === 'rm') return { kind: 'remove' }
  if (subcommand === 'kill') return killAction(given)
  if (given === undefined) return { kind: 'stop', graceMs: undefined }
  const seconds = parseInteger(given, 0, 2 ** 31 - 1)
  return seconds === undefined
    ? `docker stop: ${given} is not a number of seconds`
    : { kind: 'stop', graceMs: seconds * 1000 }
}

function killAction(given: string | undefined): Step['action'] | string {
  const signal = (given ?? 'KILL').toUpperCase().replace(/^SIG/, '')
  if (!/^([A-Z][A-Z0-9+-]{1,11}|[1-9]\d?)$/.test(signal)) {
    return `docker kill: ${given ?? ''} is not a signal`
  }
  return { kind: 'kill', signal: /^\d/.test(signal) ? signal : `SIG${signal}` }
}
