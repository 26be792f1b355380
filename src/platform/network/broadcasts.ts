/** Implements `ports/Broadcasts` with UDP. */
import { createSocket } from 'node:dgram'
import { JangadaError } from '../../base/errors.ts'
import type { Broadcasts } from '../../ports/network/broadcasts.ts'
import { localAddresses } from '../host/host.ts'

const broadcastAddress = '255.255.255.255'

export const udpBroadcasts = (): Broadcasts => ({
  open: (port, onMessage) =>
    new Promise((resolve, reject) => {
      const listener = createSocket({ type: 'udp4', reuseAddr: true })
      listener.once('error', (cause) => {
        listener.close()
        reject(
          new JangadaError('JGD_PORT_TAKEN', `cannot open UDP port ${port}`, {
            hint: `to find the program that uses it: ss -lunp 'sport = ${port}'`,
            cause,
          }),
        )
      })
      listener.on('message', (message, from) => onMessage(message, from.address))
      listener.bind(port, '0.0.0.0', () => {
        listener.removeAllListeners('error')
        listener.on('error', () => undefined)
        resolve({
          send: (message) => {
            for (const { address, isReachableFromOutside } of localAddresses()) {
              if (isReachableFromOutside) sendFrom(address, port, message)
            }
          },
          close: () => listener.close(),
        })
      })
    }),
})

/**
 * Sends `message` to all machines on one link. The socket is bound to the link's local address, so the broadcast
 * goes out on that link.
 */
function sendFrom(address: string, port: number, message: Uint8Array): void {
  const socket = createSocket('udp4')
  // The link may have disappeared since it was listed.
  socket.once('error', () => socket.close())
  socket.bind({ address, port: 0, exclusive: true }, () => {
    socket.setBroadcast(true)
    socket.send(message, port, broadcastAddress, () => socket.close())
  })
}
