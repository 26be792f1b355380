/** The end of `init` and `join`: starts the node of this machine, and says how further machines join. */
import { isJangadaError, JangadaError } from '../../../base/errors.ts'
import type { GlobalArguments } from '../command.ts'
import { NodeClient } from '../node-client.ts'
import type { CommandEnvironment } from '../output-filter.ts'

const startMsMax = 60_000
const pollMs = 100
const progressMs = 5000

export const startOption = {
  start: {
    type: 'boolean',
    default: true,
    describe: 'Enable and start jangada.service; --no-start leaves that to you',
  },
} as const

/**
 * Starts jangada.service, and resolves with a client when the node has reached its cluster. Undefined if the service was
 * not started. Rejects with JGD_COMMAND_FAILED or JGD_UNREACHABLE.
 */
export async function startNode(
  { environment, start, json }: Pick<GlobalArguments, 'environment' | 'json'> & { start: boolean },
  stateDirectory: string,
): Promise<NodeClient | undefined> {
  if (!start || !(await environment.startService(stateDirectory))) return undefined
  // Contexts and $JANGADA_TOKEN do not apply: they may belong to another cluster.
  const socket = { kind: 'socket', path: environment.defaults.socketPath } as const
  const node = new NodeClient(async () => environment.openNode(socket), environment)
  const startMs = environment.monotonicMs()
  for (let reportAtMs = 0; !(await hasReachedCluster(node)); await environment.sleep(pollMs)) {
    const waitedMs = environment.monotonicMs() - startMs
    if (waitedMs > startMsMax || environment.signal.aborted) {
      throw new JangadaError(
        'JGD_UNREACHABLE',
        `jangada.service was started, but the node has not reached the cluster in ${startMsMax / 1000} s`,
        { hint: 'the node keeps trying; read its log: journalctl -u jangada' },
      )
    }
    if (json || waitedMs < reportAtMs) continue
    environment.stderr([
      reportAtMs === 0 ? 'started jangada.service; waiting for the node' : 'still waiting',
    ])
    reportAtMs += progressMs
  }
  return node
}

const hasReachedCluster = (node: NodeClient): Promise<boolean> =>
  node.getHealth().then(
    ({ ok }) => ok,
    (error: unknown) => {
      if (isJangadaError(error)) return false
      throw error
    },
  )

/**
 * The line that joins a machine. `echo` is built into the shell, so neither `ps` nor sudo's log shows the token. A
 * variable would not get through sudo. The line has sudo if this command runs under it.
 */
export function joinLine(environment: CommandEnvironment, address: string, token: string): string {
  const sudo = environment.readVariable('SUDO_USER') === undefined ? '' : 'sudo '
  return `echo ${token} | ${sudo}jangada join ${address}`
}
