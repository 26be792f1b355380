/** Talks to systemd about the service that this process runs in. */
import { runCommand } from '../commands.ts'
import { loadKoffi } from '../koffi.ts'

const listJobsMsMax = 2000

/** Whether somebody has asked systemd to stop the node, and not to restart it. False without systemd. */
export async function hasStopJob(): Promise<boolean> {
  const args = ['list-jobs', '--no-legend', '--plain', 'jangada.service']
  const jobs = await runCommand('systemctl', args, { timeoutMs: listJobsMsMax }).catch(() => '')
  return /\sjangada\.service\s+stop\s/.test(jobs)
}

/** Sends a message of sd_notify(3), with the descriptors that go with it. */
export type Notify = (message: string, ...descriptors: readonly number[]) => void

/** The socket of `NOTIFY_SOCKET`, once it has been taken out of the environment. */
let notifySocket: string | undefined

/** Undefined if systemd takes no messages. See `loadKoffi` for `codeDirectory`. */
export function openNotify(codeDirectory: string): Notify | undefined {
  notifySocket = process.env['NOTIFY_SOCKET'] ?? notifySocket
  const socket = notifySocket
  // Programs such as systemctl would send messages there, and systemd would log each as an error.
  delete process.env['NOTIFY_SOCKET']
  if (socket === undefined) return undefined
  return (message, ...descriptors) => {
    const notify = loadKoffi(codeDirectory)
      .load('libsystemd.so.0')
      .func('int sd_pid_notify_with_fds(int, int, const char *, const int *, uint32_t)')
    process.env['NOTIFY_SOCKET'] = socket
    // The second argument removes the variable again.
    notify(0, 1, message, Int32Array.from(descriptors), descriptors.length)
  }
}
