/** Starts jangada.service for `init` and `join`, and reads its log for `doctor`. */
import { JangadaError } from '../../base/errors.ts'
import { runCommand } from '../../platform/commands.ts'
import { defaultStateDirectory } from '../config.ts'

const systemctl = (...args: string[]): Promise<string> =>
  runCommand('systemctl', [...args, 'jangada.service'], { timeoutMs: 60_000 })

/**
 * Enables and starts the service. Resolves to false, and does nothing, if systemd does not run, the service is not
 * installed, or the service uses another state directory. Rejects with JGD_COMMAND_FAILED.
 */
export async function startService(stateDirectory: string): Promise<boolean> {
  if (stateDirectory !== defaultStateDirectory) return false
  const state = await systemctl('show', '--value', '--property=LoadState').catch(() => '')
  if (state.trim() !== 'loaded') return false
  await systemctl('enable', '--now').catch((cause: JangadaError) => {
    const hint = 'this machine is in the cluster; start its node: systemctl enable --now jangada'
    throw new JangadaError(cause.code, cause.message, { hint, cause })
  })
  return true
}

/** Empty if the journal cannot be read. */
export async function readServiceLog(): Promise<readonly string[]> {
  const args = ['--unit=jangada.service', '--lines=2000', '--output=cat', '--quiet', '--no-pager']
  return (await runCommand('journalctl', args, { timeoutMs: 30_000 }).catch(() => '')).split('\n')
}
