/**
 * The clients that overload a node. `node load.ts REQUEST` runs as a separate process, in the network namespace of a
 * host outside the cluster. The number of connections and the duration are bounded. If the node closes a connection,
 * the client opens it again after a pause. The script prints the number of responses as JSON.
 */
import { connect as connectPlain, type Socket } from 'node:net'
import { setTimeout as pause } from 'node:timers/promises'
import { connect as connectTls } from 'node:tls'
import {
  idlePerPort,
  type LoadRequest,
  pagePrefix,
  ports,
  readers,
  statusClients,
  statusPerSecond,
  watchedKey,
} from './load-request.ts'

const reconnectMs = 5000

const request = JSON.parse(process.argv[2] ?? '') as LoadRequest
const { host, bearer } = request
const endMs = performance.now() + request.seconds * 1000

const loads: Readonly<Record<LoadRequest['kind'], () => Promise<number>>> = {
  none: async () => 0,
  idle: async () => {
    await Promise.all(
      Object.values(ports).map((port) => keepConnections(idlePerPort, () => open(port))),
    )
    return 0
  },
  'slow-readers': () => neverRead(`/v1/kv?prefix=${pagePrefix}`),
  watchers: () => neverRead(`/v1/kv/watch?key=${watchedKey}`),
  status: async () => {
    const counts = Array.from({ length: statusClients }, pollStatus)
    return (await Promise.all(counts)).reduce((sum, count) => sum + count, 0)
  },
}

/** Keeps `count` connections open until `endMs`. */
async function keepConnections(count: number, openOne: () => Socket): Promise<void> {
  const keepOpen = async (): Promise<void> => {
    while (performance.now() < endMs) {
      const socket = openOne()
      await new Promise((resolve) => socket.once('close', resolve))
      await pause(reconnectMs)
    }
  }
  for (let opened = 0; opened < count; opened += 1) {
    void keepOpen()
    // Opening all connections at once would overflow the node's listen backlog.
    if (opened % 5 === 0) await pause(10)
  }
}

function open(port: number): Socket {
  const socket = connectPlain({ host, port })
  // `resume` discards the data. If nothing read the socket, Node.js would not notice that the server has closed it.
  return socket.on('error', () => undefined).resume()
}

async function neverRead(path: string): Promise<number> {
  await keepConnections(readers, () => {
    const options = { host, port: ports.api, rejectUnauthorized: false }
    const socket = connectTls(options, () => {
      socket.write(`GET ${path} HTTP/1.1\r\nhost: x\r\nauthorization: Bearer ${bearer}\r\n\r\n`)
    })
    return socket.on('error', () => undefined).pause()
  })
  return 0
}

/**
 * Runs one client, which sends requests at an even rate, one at a time. Returns the number of responses.
 */
async function pollStatus(_: unknown, client: number): Promise<number> {
  let responses = 0
  let nextMs = performance.now() + (client / statusPerSecond) * 1000
  let socket: Socket | undefined
  while (performance.now() < endMs) {
    await pause(Math.max(0, nextMs - performance.now()))
    nextMs = Math.max(performance.now(), nextMs + (statusClients / statusPerSecond) * 1000)
    socket = socket?.writable === true ? socket : open(ports.plain)
    if (await requestStatus(socket)) responses += 1
  }
  return responses
}

/**
 * Sends one request, and resolves with true when the whole response has arrived. It parses only the content length,
 * to save processor time: the clients share the processors with the node under load.
 */
function requestStatus(socket: Socket): Promise<boolean> {
  return new Promise((resolve) => {
    let missingBytes: number | undefined
    const finish = (isComplete: boolean): void => {
      socket.removeListener('data', receive).removeListener('close', fail)
      resolve(isComplete)
    }
    const fail = (): void => finish(false)
    const receive = (bytes: Buffer): void => {
      if (missingBytes === undefined) {
        const head = bytes.toString('latin1', 0, 2000)
        const length = Number(/\r\ncontent-length: *(\d+)/i.exec(head)?.[1] ?? 0)
        missingBytes = head.indexOf('\r\n\r\n') + 4 + length
      }
      missingBytes -= bytes.length
      if (missingBytes <= 0) finish(true)
    }
    socket.on('data', receive).once('close', fail)
    socket.write('GET /status HTTP/1.1\r\nhost: x\r\n\r\n')
  })
}

const responses = await loads[request.kind]()
await pause(Math.max(0, endMs - performance.now()))
process.stdout.write(`${JSON.stringify({ responses })}\n`, () => process.exit())
