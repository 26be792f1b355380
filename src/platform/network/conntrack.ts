/** Makes the kernel forget connections that it tracks. */
import { describeError } from '../../base/errors.ts'
import { runCommand } from '../commands.ts'

const timeoutMs = 30_000

/**
 * Deletes the connections that match any of the filters, which are options of `conntrack -D`, such as
 * `-p udp --orig-src 10.0.0.1`. Each filter makes the kernel list all its connections. Rejects with
 * `JGD_COMMAND_FAILED` if conntrack fails, or has not finished after a minute at most.
 */
export async function deleteConnections(filters: readonly string[]): Promise<void> {
  if (filters.length === 0) return
  const input = filters.map((filter) => `-D ${filter}\n`).join('')
  // Node passes stdin as a socket, which conntrack cannot open as /dev/stdin. So a here-document provides a pipe.
  // `exec` lets the time limit end conntrack itself, which would otherwise go on to delete newer connections.
  const script = 'exec conntrack --load-file - >/dev/null <<END\n$(cat)\nEND'
  const deadline = performance.now() + timeoutMs
  for (;;) {
    try {
      await runCommand('sh', ['-c', script], { timeoutMs, input })
      return
    } catch (error) {
      // conntrack 1.4.7 (Debian 12) gives up if a connection ends between its listing and its deletion.
      const hasOneVanished = describeError(error).includes("such conntrack doesn't exist")
      if (!hasOneVanished || performance.now() > deadline) throw error
    }
  }
}
