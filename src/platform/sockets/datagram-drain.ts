/**
 * Reads the datagrams that have arrived on connected sockets while this process was busy. When several machines load
 * files by TFTP, the next ACK is usually there already. Reading it directly saves a turn of the event loop. It also
 * avoids the per-datagram costs of `node:dgram`: a buffer, an address and a second system call.
 *
 * `DatagramDrain` never waits for a datagram. `node:dgram` still watches the sockets, and wakes the process when one
 * arrives.
 */
import { linux, type SocketCalls } from './socket-calls.ts'

/** Draining stops after this time and returns to the event loop, because Raft runs on the same thread. */
const drainMsMax = 1

/** The layout of `struct pollfd`. */
const pollEntry = { bytes: 8, socketAt: 0, eventsAt: 4, resultAt: 6 } as const

/** The receive buffer. It is large enough for any datagram. */
const received = new Uint8Array(65_536)

export interface DrainedSocket {
  readonly descriptor: number
  readonly onMessage: (message: Uint8Array) => void
}

export class DatagramDrain {
  readonly #calls: SocketCalls
  #sockets: readonly DrainedSocket[] = []
  /** Invariant: one `struct pollfd` for each of `#sockets`, in the same order. */
  #entries = Buffer.alloc(0)
  #isScheduled = false

  constructor(calls: SocketCalls) {
    this.#calls = calls
  }

  add(socket: DrainedSocket): void {
    this.#setSockets([...this.#sockets, socket])
  }

  /** Call this before the socket closes, because the kernel reuses its descriptor. */
  remove(socket: DrainedSocket): void {
    this.#setSockets(this.#sockets.filter((each) => each !== socket))
  }

  /** Drains the sockets after the other events of this turn of the event loop. */
  schedule(): void {
    if (this.#isScheduled) return
    this.#isScheduled = true
    setImmediate(() => {
      this.#isScheduled = false
      const endMs = performance.now() + drainMsMax
      while (performance.now() < endMs && this.#poll()) this.#readReadySockets()
    })
  }

  /** Marks the sockets that have a datagram, and returns whether there are any. */
  #poll(): boolean {
    return this.#calls.poll(this.#entries, this.#sockets.length, 0) > 0
  }

  /** Reads one datagram from each ready socket, so that all peers get the same share. */
  #readReadySockets(): void {
    const sockets = this.#sockets
    for (const [index, { descriptor, onMessage }] of sockets.entries()) {
      if (this.#entries.readUInt16LE(index * pollEntry.bytes + pollEntry.resultAt) === 0) continue
      const length = this.#calls.recv(descriptor, received, received.length, 0)
      if (length !== -1) onMessage(received.slice(0, length))
      // `onMessage` has opened or closed a socket, which has reset the results of the poll.
      if (this.#sockets !== sockets) return
    }
  }

  #setSockets(sockets: readonly DrainedSocket[]): void {
    this.#sockets = sockets
    this.#entries = Buffer.alloc(sockets.length * pollEntry.bytes)
    for (const [index, { descriptor }] of sockets.entries()) {
      this.#entries.writeInt32LE(descriptor, index * pollEntry.bytes + pollEntry.socketAt)
      this.#entries.writeUInt16LE(linux.POLLIN, index * pollEntry.bytes + pollEntry.eventsAt)
    }
  }
}
