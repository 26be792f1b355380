/** Implements `ports/SocketServer` with Node's HTTP server and a Docker engine. */
import { once } from 'node:events'
import { chmod, mkdir, rm } from 'node:fs/promises'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import path from 'node:path'
import { buffer } from 'node:stream/consumers'
import { pack } from 'tar-stream'
import { dockerApiVersion } from '../base/docker-api.ts'
import { type SocketHandler, socketFileName, type SocketServer } from '../ports/cluster-socket.ts'
import type { DockerConnection } from './docker-connection.ts'

/** For all containers of the machine together. A proxy uses two or three. */
const connectionsMax = 256
/** A client that has not read this many bytes of its answers or events is disconnected. It then lists all containers again. */
const unreadBytesMax = 16 * 1024 * 1024

/** `parent` must be in a directory that only root can write to. */
export function socketServer(parent: string, connection: DockerConnection): SocketServer {
  const directory = path.join(parent, 'mounted')
  const socket = path.join(directory, socketFileName)
  return {
    directory,
    listen: async (handler, signal) => {
      // Every user of a container may connect. Other users of the machine cannot enter `parent`.
      await mkdir(directory, { recursive: true, mode: 0o700 })
      await chmod(directory, 0o755)
      await rm(socket, { force: true })
      const server = createServer((request, response) => respond(handler, request, response))
      server.maxConnections = connectionsMax
      signal.addEventListener('abort', () => server.closeAllConnections(), { once: true })
      await once(server.listen({ path: socket, signal }), 'listening', { signal })
      // An error of `accept` must not end the node.
      server.on('error', () => undefined)
      await chmod(socket, 0o666)
    },
    linkInContainer: async (id, linkPath, linkname) => {
      const archive = pack()
      archive.entry({ name: linkPath.slice(1), type: 'symlink', linkname })
      archive.finalize()
      const bytes = await buffer(archive)
      await connection.change((docker) => docker.getContainer(id).putArchive(bytes, { path: '/' }))
    },
  }
}

function respond(handler: SocketHandler, request: IncomingMessage, response: ServerResponse): void {
  if (request.socket.writableLength > unreadBytesMax) return void request.socket.destroy()
  const url = URL.parse(request.url ?? '', 'http://docker')
  const closed = new AbortController()
  response.once('close', () => closed.abort())
  const send = (event: unknown): void => {
    if (response.writableLength > unreadBytesMax) response.destroy()
    else response.write(`${JSON.stringify(event)}\n`)
  }
  const answer = handler(
    {
      method: request.method ?? '',
      path: url?.pathname ?? '',
      filters: url?.searchParams.get('filters') ?? undefined,
    },
    { send, signal: closed.signal },
  )
  const headers = {
    'api-version': dockerApiVersion,
    ostype: 'linux',
    'content-type': 'application/json',
  }
  if (answer === 'streaming') return response.writeHead(200, headers).flushHeaders()
  const { status, body } = answer
  if (typeof body === 'string')
    response.writeHead(status, { ...headers, 'content-type': 'text/plain' }).end(body)
  else response.writeHead(status, headers).end(JSON.stringify(body))
}
