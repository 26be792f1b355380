/** Restarts this machine's Docker engine with systemctl(1). */
import { realpath } from 'node:fs/promises'
import { JangadaError } from '../../base/errors.ts'
import { runCommand } from '../commands.ts'
import { enablesLiveRestore, readEngineSettings } from './settings.ts'

const service = 'docker.service'
const socketOfService = '/run/docker.sock'
const timeoutMs = 30_000

/** See `Containers.restartEngine`. `socketPath` is the socket of the engine that this node uses. */
export async function restartDocker(socketPath: string): Promise<void> {
  if ((await realpath(socketPath).catch(() => socketPath)) !== socketOfService) {
    throw new JangadaError('JGD_CONFLICT', `${socketPath} is not the socket of ${service}`)
  }
  // Whether the containers survive depends on the settings of the next dockerd, not the running one.
  if (!enablesLiveRestore(await readEngineSettings('/'))) {
    throw new JangadaError('JGD_CONFLICT', 'without live-restore, a restart ends its containers')
  }
  const systemctl = (...words: string[]) =>
    runCommand('systemctl', [...words, service], { timeoutMs })
  // Kill dockerd first. An orderly shutdown would hang, or stop the containers if this dockerd runs without live-restore.
  await systemctl('kill', '--kill-who=main', '--signal=KILL')
  await systemctl('restart', '--no-block')
}
