/** Implements `ports/Datagrams` with UDP over IPv4. */
import { createSocket, type RemoteInfo, type Socket } from 'node:dgram'
import { closeSync, readFileSync } from 'node:fs'
import { JangadaError } from '../../base/errors.ts'
import type {
  ConnectionOptions,
  DatagramConnection,
  DatagramOptions,
  DatagramSocket,
  Datagrams,
  Endpoint,
  Link,
} from '../../ports/network/datagrams.ts'
import { networkInterfaces } from '../network/interfaces.ts'
import { DatagramDrain } from './datagram-drain.ts'
import { DatagramSender } from './datagram-sender.ts'
import { LinkSocketError, openLinkSocket, setShared } from './link-sockets.ts'
import { loadSocketCalls } from './socket-calls.ts'

/**
 * The source address that the kernel's routes choose for packets to `host`; undefined when there is no route.
 * Nothing is sent: connecting a UDP socket only binds it.
 */
export function sourceAddressTo(host: string): Promise<string | undefined> {
  return new Promise((resolve) => {
    const socket = createSocket('udp4')
    const finish = (address: string | undefined): void => {
      socket.close()
      resolve(address)
    }
    socket.once('error', () => finish(undefined))
    socket.connect(1, host, () => finish(socket.address().address))
  })
}

/**
 * Lists the non-loopback IPv4 interfaces, each with its first address. An interface without a carrier is
 * left out (libuv requires IFF_RUNNING). It appears in a later call, after its cable is connected.
 */
export function networkLinks(): readonly Link[] {
  const found: Link[] = []
  for (const [name, addresses] of Object.entries(networkInterfaces())) {
    const first = addresses?.find((address) => address.family === 'IPv4' && !address.internal)
    if (first === undefined) continue
    const prefixLength = Number(first.cidr?.split('/')[1] ?? 32)
    const index = readInterfaceNumber(name, 'ifindex')
    const mtuBytes = readInterfaceNumber(name, 'mtu')
    if (index === undefined || mtuBytes === undefined) continue
    const mac = first.mac.toLowerCase()
    found.push({ name, index, mac, address: first.address, prefixLength, mtuBytes })
  }
  return found
}

/** Undefined if the interface has just been deleted. */
function readInterfaceNumber(name: string, file: 'ifindex' | 'mtu'): number | undefined {
  try {
    return Number(readFileSync(`/sys/class/net/${name}/${file}`, 'utf8'))
  } catch {
    return undefined
  }
}

/**
 * Every socket is bound to the device of its link. So a node can serve several links, and never mistakes a packet from
 * another link, or from one of its own containers, for a packet of this link.
 *
 * A port that receives broadcasts uses two sockets, because the kernel delivers broadcasts only to a socket on
 * 0.0.0.0. The other socket has the address of the link, and sends the unicast datagrams. Datagrams for a host
 * that does not answer ARP stay in the send buffer until the kernel gives up on the host, seconds later. With a single
 * socket, a few hundred responses to a machine that has disappeared would delay every broadcast queued behind them.
 *
 * See `loadKoffi` for `codeDirectory`.
 */
export function udpDatagrams(codeDirectory: string): Datagrams {
  let drain: DatagramDrain | undefined
  return {
    links: networkLinks,
    connect: async (options) => {
      drain ??= new DatagramDrain(loadSocketCalls(codeDirectory))
      return connect(codeDirectory, drain, options)
    },
    open: async (options) => {
      const opened: BoundSocket[] = []
      const open = (address: string, port: number, shared: boolean): BoundSocket => {
        const socket = bind(codeDirectory, { ...options, address, port, shared })
        opened.push(socket)
        return socket
      }
      const { link, port, broadcast, shared = false } = options
      try {
        if (shared) {
          // Bind only to 0.0.0.0. A socket with the link's address could intercept unicast datagrams that are meant for
          // the other programs on this port.
          const { socket } = open('0.0.0.0', port, true)
          socket.setBroadcast(true)
          return toDatagramSocket({ unicast: socket, broadcast: socket })
        }
        if (!broadcast) {
          const { socket } = open(link.address, port, false)
          return toDatagramSocket({ unicast: socket, broadcast: socket })
        }
        const receiver = open('0.0.0.0', port, false)
        receiver.socket.setBroadcast(true)
        // The exclusive bind of `receiver` has shown that no other program uses the port. Allow sharing only while
        // `sender` binds to it.
        setShared(codeDirectory, receiver.descriptor, true)
        const sender = open(link.address, receiver.socket.address().port, true)
        for (const { descriptor } of opened) setShared(codeDirectory, descriptor, false)
        return toDatagramSocket({ unicast: sender.socket, broadcast: receiver.socket })
      } catch (error) {
        for (const { socket } of opened) socket.close()
        throw error
      }
    },
  }
}

/**
 * The limit of datagrams that wait for the kernel's send buffer, for each socket. Further datagrams are
 * dropped.
 */
const sendQueueMax = 256

function toDatagramSocket(sockets: {
  readonly unicast: Socket
  readonly broadcast: Socket
}): DatagramSocket {
  const { port } = sockets.unicast.address()
  let open = true
  return {
    port,
    send: (message: Uint8Array, to: Endpoint) => {
      const sender = to.address === '255.255.255.255' ? sockets.broadcast : sockets.unicast
      if (!open || sender.getSendQueueCount() >= sendQueueMax) return
      // Without a callback, errors are ignored: UDP does not promise delivery.
      sender.send(message, to.port, to.address)
    },
    close: () => {
      if (!open) return
      open = false
      for (const socket of new Set(Object.values(sockets))) socket.close()
    },
  }
}

function connect(
  codeDirectory: string,
  drain: DatagramDrain,
  { link, peer, onMessage }: ConnectionOptions,
): DatagramConnection {
  const { socket, descriptor } = bind(codeDirectory, {
    link,
    address: link.address,
    port: 0,
    shared: false,
    peer,
    onMessage: (message) => {
      onMessage(message)
      drain.schedule()
    },
  })
  const sender = new DatagramSender(loadSocketCalls(codeDirectory), descriptor)
  const drained = { descriptor, onMessage }
  drain.add(drained)
  let open = true
  return {
    send: (messages) => {
      if (open) sender.send(messages)
    },
    close: () => {
      if (!open) return
      open = false
      drain.remove(drained)
      socket.close()
    },
  }
}

interface BoundSocket {
  readonly socket: Socket
  readonly descriptor: number
}

interface BindOptions extends Omit<DatagramOptions, 'broadcast'> {
  readonly address: string
  readonly shared: boolean
  readonly peer?: Endpoint
}

function bind(codeDirectory: string, options: BindOptions): BoundSocket {
  const { link, address, port, shared, peer, onMessage } = options
  let descriptor: number
  try {
    descriptor = openLinkSocket(codeDirectory, { device: link.name, address, port, shared, peer })
  } catch (error) {
    throw error instanceof LinkSocketError ? bindError(error, options) : error
  }
  // By default, a socket resolves each address with `dns.lookup` before it sends, which would delay every reply.
  const socket = createSocket({
    type: 'udp4',
    lookup: (numeric, _options, done) => done(null, numeric, 4),
  })
  // Socket errors report unreachable peers. They are ignored, because the sender does not need to know.
  socket.on('error', () => {})
  socket.on('message', (message: Uint8Array, from: RemoteInfo) => {
    onMessage(message, { address: from.address, port: from.port })
  })
  try {
    socket.bind({ fd: descriptor, exclusive: true })
  } catch (error) {
    closeSync(descriptor)
    throw error
  }
  // Node.js has set SO_REUSEADDR on the socket, so restore the requested value.
  setShared(codeDirectory, descriptor, shared)
  return { socket, descriptor }
}

function bindError(cause: LinkSocketError, { link, address, port }: BindOptions): JangadaError {
  const what = `cannot open UDP port ${port} on ${link.name}`
  switch (cause.code) {
    case 'EADDRINUSE':
      return new JangadaError('JGD_PORT_TAKEN', `${what}: another process uses it`, {
        cause,
        hint: `to find the process: ss -lunp 'sport = ${port}'`,
      })
    case 'EACCES':
      return new JangadaError('JGD_NEEDS_ROOT', `${what}: ports below 1024 need root`, { cause })
    case 'EPERM':
      return new JangadaError('JGD_NEEDS_ROOT', `${what}: this needs root`, { cause })
    case 'ENODEV':
      return new JangadaError('JGD_LINK_UNKNOWN', `${what}: this machine has no such interface`, {
        cause,
      })
    case 'EADDRNOTAVAIL':
      return new JangadaError(
        'JGD_LINK_UNKNOWN',
        `${what}: this machine does not have the address ${address}`,
        { cause },
      )
    default:
      return new JangadaError('JGD_INTERNAL', what, { cause })
  }
}
