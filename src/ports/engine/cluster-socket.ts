/** The unix sockets on which a node serves the read-only Docker API to containers. */
import type { DockerResponse, DockerRequest } from '../../base/protocols/docker-api.ts'

/** The name of the socket in the directory of a unit. */
export const socketFileName = 'docker.sock'

export interface SocketServer {
  /** The directory with the unit's socket, as the engine sees it. It contains nothing else, and outlasts the process. */
  directoryOf(unit: string): string
  /** Replaces the socket of an earlier process, and serves until `signal` aborts. Resolves when it listens. */
  listen(unit: string, handler: SocketHandler, signal: AbortSignal): Promise<void>
  /**
   * Creates a symbolic link at `path` in a container that has not started yet. Rejects with `JGD_ENGINE_DOWN`, or with
   * `JGD_BAD_REQUEST` when the engine cannot write there.
   */
  linkInContainer(id: string, path: string, target: string): Promise<void>
}

/** Either answers a request, or keeps it open and calls `send` for each event, until `signal` aborts. */
export type SocketHandler = (
  request: DockerRequest,
  stream: { readonly send: (event: unknown) => void; readonly signal: AbortSignal },
) => DockerResponse | 'streaming'
