/**
 * A LAN for virtual machines: a bridge in a network namespace, which disappears when this process
 * ends.
 */
import { spawn, spawnSync, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import path from 'node:path'

/** Prefix a command with this to have the kernel kill it when this process exits. */
const killWithParent = ['setpriv', '--pdeathsig', 'KILL']

export interface Lan {
  /** Prefix a command with this to run it on the LAN. The command is killed when this process exits. */
  readonly commandPrefix: readonly string[]
  /** Adds the tap device `name` to the bridge, for the network card of one machine. */
  addTap(name: string): void
  remove(): Promise<void>
}

export async function makeLan(): Promise<Lan> {
  const script = `set -e
ip link set lo up
ip link add lan type bridge stp_state 0 mcast_snooping 0
ip link set lan up
echo ready
exec sleep infinity`
  const command = [...killWithParent, 'unshare', '--net', 'sh', '-c', script]
  const namespaceProcess = start(command, ['ignore', 'pipe', 'inherit'])
  const ended = once(namespaceProcess, 'exit')
  const firstOutput = await Promise.race([once(namespaceProcess.stdout!, 'data'), ended])
  if (!String(firstOutput[0]).startsWith('ready')) throw new Error('the LAN could not be created')
  const commandPrefix = [...killWithParent, 'nsenter', `--net=/proc/${namespaceProcess.pid}/ns/net`]
  return {
    commandPrefix,
    addTap: (name) => {
      runOrThrow([...commandPrefix, 'ip', 'tuntap', 'add', name, 'mode', 'tap'])
      runOrThrow([...commandPrefix, 'ip', 'link', 'set', 'dev', name, 'master', 'lan', 'up'])
    },
    remove: async () => {
      namespaceProcess.kill('SIGKILL')
      await ended
    },
  }
}

export function start(
  argv: readonly string[],
  stdio: ('ignore' | 'pipe' | 'inherit')[],
): ChildProcess {
  const [program = '', ...rest] = argv
  return spawn(program, rest, { stdio })
}

function runOrThrow([program = '', ...rest]: readonly string[]): void {
  const { status, stderr } = spawnSync(program, rest, { encoding: 'utf8' })
  if (status !== 0) throw new Error(`${path.basename(program)} ${rest.join(' ')}: ${stderr}`)
}
