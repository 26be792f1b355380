/**
 * Handles the commands in `Exec…=` lines that are not `docker` commands, such as `sleep` or `etcdctl`.
 * systemd would run these programs on the machine. In a container unit, each of them is ignored or refused.
 * The only exception is a `sleep` before the start, which the agent emulates by waiting.
 */
import type { ShellCommand } from './syntax/shell.ts'
import type { UnexpandedText } from './types.ts'
import { formatUnexpanded } from './syntax/words.ts'

/** A program and its arguments. */
export interface HostCommand {
  /** The program's name without a directory. */
  readonly program: string
  /** The arguments, without the program. */
  readonly words: readonly UnexpandedText[]
  /** The operator before this command in the command list of `sh -c`. */
  readonly joinedBy: ShellCommand['joinedBy']
}

/**
 * If the command can be ignored, returns a warning for the unit file's author, or an empty string if none is
 * needed. Returns undefined if the unit may depend on the command. The caller must then refuse the command.
 */
export function noEffectWarning({ program, words }: HostCommand): string | undefined {
  switch (program) {
    case ':':
    case 'true':
    case 'set':
      return ''
    case 'exit':
      return words.length === 0 || formatUnexpanded(words[0] ?? []) === '0' ? '' : undefined
    case 'echo':
    case 'printf':
    case 'date':
    case 'logger':
      return `${program}: this line has no effect, because the output of the unit is that of its container`
    case 'sleep':
      return 'sleep: this command has no effect; a container unit sleeps only before its start, unconditionally, and for a fixed time of up to a day'
    case 'mkdir':
      return 'mkdir: this line has no effect; the engine creates the directories of --volume'
    default:
      return undefined
  }
}

/** Why a container unit cannot run the program. */
export const programRefusal = ({ program }: HostCommand): string =>
  /^\w+=/.test(program)
    ? 'the script sets a variable, which needs a shell; a container unit needs Environment='
    : `${program} is a program of the machine; a container unit needs it in an image`

const sleepMsMax = 86_400_000
const msBySuffix: Readonly<Record<string, number>> = { m: 60_000, h: 3_600_000 }

/**
 * The duration of a `sleep` in milliseconds, if it is a constant of at most one day. Undefined for other commands, and
 * for a `sleep` after `||`, which runs only conditionally. Source: sleep(1).
 */
export function sleepMsOf({ program, words, joinedBy }: HostCommand): number | undefined {
  if (program !== 'sleep' || joinedBy === '||') return undefined
  const [, amount, suffix = ''] =
    /^([\d.]+)([smh]?)$/.exec(words.map(formatUnexpanded).join(' ')) ?? []
  const ms = Math.round(Number(amount) * (msBySuffix[suffix] ?? 1000))
  return ms <= sleepMsMax ? ms : undefined
}

/** `why` says which construct in the script requires a shell. */
export function scriptRefusal(script: string, why: string): string {
  const advice = /\bdocker run\b/.test(script)
    ? 'a container unit needs a plain "docker run" line, with values from Environment= or EnvironmentFile='
    : 'a container unit needs the script in an image'
  const address = addressCommandPattern.test(script)
    ? '. The variable ${COREOS_PRIVATE_IPV4} has the address of the machine'
    : ''
  return `${why}, which needs a shell; ${advice}${address}`
}

/** Matches commands that print the machine's own address, but not commands that print the `docker0` address. */
const addressCommandPattern =
  /\bhostname -[iI]\b|\b(?:ifconfig|ip\b[^|;)]{0,40}\baddr\w*)(?![^|;)]{0,80}\bdocker0\b)/
