/**
 * Tells a machine that has lost power from a node that is slow: the kernel of an overloaded machine still accepts a
 * connection. TCP keepalive is no substitute, because it does not start while a request is unacknowledged.
 */
import { connect, type Socket } from 'node:net'

const probePauseMs = 2000

/** Destroys `socket` if its peer ignores a new connection for `silenceMs`. Returns a function that ends the watch. */
export function watchForPowerLoss(socket: Socket, silenceMs: number): () => void {
  const { remoteAddress: host, remotePort: port } = socket
  if (host === undefined || port === undefined) return () => undefined
  let probe: Socket | undefined
  let timer: NodeJS.Timeout | undefined
  const stop = (): void => {
    clearTimeout(timer)
    probe?.destroy()
  }
  const pause = (): void => {
    stop()
    timer = setTimeout(sendProbe, probePauseMs)
  }
  const sendProbe = (): void => {
    const { bytesWritten } = socket
    const open = (): void => {
      probe?.destroy()
      probe = connect({ host, port }, pause).on('error', ({ code }: NodeJS.ErrnoException) => {
        if (code !== 'EHOSTUNREACH') pause()
      })
    }
    open()
    const onSilence = (): void => {
      // An upload that fills the link may crowd the probe out.
      if (socket.bytesWritten > bytesWritten) pause()
      else socket.destroy(new Error('the machine has stopped answering'))
    }
    // Try twice: the first attempt may have failed in a short outage, or this process may have been paused.
    timer = setTimeout(() => {
      open()
      timer = setTimeout(onSilence, silenceMs / 2)
    }, silenceMs / 2)
  }
  pause()
  return stop
}
