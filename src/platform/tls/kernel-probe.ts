/** Checks whether a machine's kernel answers TCP connections; see `Streams.answersTcp`. */
import { connect, type Socket } from 'node:net'
import type { StreamAddress } from '../../ports/network/streams.ts'

/**
 * The number of connections to try. Linux repeats a lost SYN only after a second, so a new connection is a
 * faster retry.
 */
const attempts = 3
/** These errors mean that the host has responded. */
const responseCodes: ReadonlySet<string> = new Set(['ECONNREFUSED', 'ECONNRESET'])
/** These errors mean that no host responded. Any other error, such as EMFILE, says nothing about the host. */
const noResponseCodes: ReadonlySet<string> = new Set(['EHOSTUNREACH', 'EHOSTDOWN', 'ETIMEDOUT'])

export function probeKernel(to: StreamAddress, timeoutMs: number): Promise<boolean | undefined> {
  return new Promise((resolve) => {
    const sockets: Socket[] = []
    const timers: NodeJS.Timeout[] = []
    const finish = (isReachable: boolean | undefined): void => {
      for (const timer of timers) clearTimeout(timer)
      for (const socket of sockets) socket.destroy()
      resolve(isReachable)
    }
    const attempt = (): void => {
      // `unref` lets this process end without waiting for a response.
      const socket = connect({ host: to.host, port: to.port }).unref()
      socket.once('connect', () => finish(true))
      socket.on('error', ({ code = '' }: NodeJS.ErrnoException) => {
        if (responseCodes.has(code)) finish(true)
        else if (!noResponseCodes.has(code)) finish(undefined)
      })
      sockets.push(socket)
    }
    attempt()
    for (let number = 1; number < attempts; number += 1) {
      timers.push(setTimeout(attempt, (number * timeoutMs) / attempts).unref())
    }
    // After a stall of this process, timers fire before pending responses are read. `setImmediate` delays the negative
    // result until those responses have been read.
    timers.push(setTimeout(() => setImmediate(finish, false), timeoutMs).unref())
  })
}
