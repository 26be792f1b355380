/**
 * Broadcasts between simulated hosts. Hosts whose addresses are in the same /24 network are on the same link.
 */
import type { Broadcasts } from '../../../../src/ports/network/broadcasts.ts'
import type { SimulatedEndpoints } from './streams.ts'

const subnetOf = (address: string): string => address.slice(0, address.lastIndexOf('.'))

export const simulatedBroadcasts = (
  endpoints: SimulatedEndpoints,
  host: string,
  isAlive: () => boolean,
): Broadcasts => ({
  open: async (port, onMessage) => {
    const receiver = {
      port,
      onMessage: (message: Uint8Array, from: string) => {
        if (isAlive()) onMessage(message, from)
      },
    }
    endpoints.broadcastReceivers.set(host, receiver)
    const { network } = endpoints
    const send = (message: Uint8Array, other: string): void => {
      const from = endpoints.addressOf(host)
      network.time.after(network.path(host, other).delayMs(), () => {
        const target = endpoints.broadcastReceivers.get(other)
        if (target?.port !== port || network.isPaused(other)) return
        if (network.path(host, other).isOpen) target.onMessage(message, from)
      })
    }
    return {
      send: (message) => {
        if (!isAlive()) return
        for (const other of endpoints.broadcastReceivers.keys()) {
          const isOnLink =
            subnetOf(endpoints.addressOf(other)) === subnetOf(endpoints.addressOf(host))
          if (other !== host && isOnLink) send(message, other)
        }
      },
      close: () => {
        if (endpoints.broadcastReceivers.get(host) === receiver)
          endpoints.broadcastReceivers.delete(host)
      },
    }
  },
})
