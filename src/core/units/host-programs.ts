/**
 * Handles the commands in `Exec…=` lines that are not `docker` commands, such as `sleep` or `etcdctl`.
 * systemd would run these programs on the machine. Jangada runs none of them: it ignores or refuses each.
 */
import type { ShellCommand } from './shell.ts'
import type { TextTemplate } from './types.ts'
import { describeTemplate } from './words.ts'

/** A program and its arguments. */
export interface HostCommand {
  /** The program's name without a directory. */
  readonly program: string
  /** The arguments, without the program. */
  readonly words: readonly TextTemplate[]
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
      return words.length === 0 || describeTemplate(words[0] ?? []) === '0' ? '' : undefined
    case 'echo':
    case 'printf':
    case 'date':
    case 'logger':
      return `${program}: this line has no effect, because the output of the unit is that of its container`
    case 'sleep':
      return 'sleep: this line has no effect; with Restart= a container that starts too early starts again'
    case 'mkdir':
      return 'mkdir: this line has no effect; the engine creates the directories of --volume'
    default:
      return undefined
  }
}

const discoveryTools = /^(?:etcdctl|etcdctl2|fleetctl|consul|skydns.*)$/
const systemdTools = /^(?:systemctl|journalctl|loginctl|hostnamectl)$/

const discoveryAdvice =
  'the machines do not run etcd. To find out where a unit runs, use GET /v1/units, or let the ' +
  'container write a key with a lease ("jangada docs fleet", Announcers)'

/** The reason for refusing the program, and what to do instead. */
export function programRefusal({ program, words }: HostCommand): string {
  if (discoveryTools.test(program) || (program === 'curl' && isForEtcd(words))) {
    return `${program}: ${discoveryAdvice}`
  }
  if (systemdTools.test(program)) {
    return `${program}: a unit cannot control the systemd of its machine; use After=, Requires= or BindsTo=`
  }
  return (
    `${program}: a unit is a container; write a docker command with the program in an image, ` +
    'or run the program with the systemd of the machine'
  )
}

/** `why` says which construct in the script requires a shell. */
export function scriptRefusal(script: string, why: string): string {
  if (!/\bdocker\b/.test(script) && /\betcdctl\b/.test(script)) return discoveryAdvice
  const advice = /\bdocker run\b/.test(script)
    ? 'write the "docker run" line, and set the values of the script with Environment= or EnvironmentFile='
    : 'put the script into an image, and run the image'
  const address = findsAddress.test(script)
    ? '. The variable ${COREOS_PRIVATE_IPV4} has the address of the machine'
    : ''
  return `${why}, and no shell runs on the machines: ${advice}${address}`
}

/** Matches commands that print the machine's own address, not that of the engine's bridge. */
const findsAddress =
  /\bhostname -[iI]\b|\b(?:ifconfig|ip\b[^|;)]{0,40}\baddr\w*)(?![^|;)]{0,80}\bdocker0\b)/

const isForEtcd = (words: HostCommand['words']): boolean =>
  words.some((word) => /:(?:2379|4001)\/|\/v2\/keys/.test(describeTemplate(word)))
