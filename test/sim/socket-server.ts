/** A simulated socket for the last unit that has asked for one. A test sends it requests. */
import type { DockerAnswer } from '../../src/base/docker-api.ts'
import type { SocketHandler, SocketServer } from '../../src/ports/cluster-socket.ts'

export class SimulatedSocketServer implements SocketServer {
  readonly directoryOf = (unit: string): string => `/run/jangada/cluster-socket/${unit}`
  /** The events that the requests to `/events` have received. */
  readonly events: unknown[] = []
  #listening: { readonly handler: SocketHandler; readonly signal: AbortSignal } | undefined

  async listen(_unit: string, handler: SocketHandler, signal: AbortSignal): Promise<void> {
    this.#listening = { handler, signal }
  }

  /** The process that listens has crashed. */
  close(): void {
    this.#listening = undefined
  }

  async linkInContainer(): Promise<void> {}

  /** Undefined if no node listens. */
  get(path: string): DockerAnswer | 'streaming' | undefined {
    if (this.#listening?.signal.aborted !== false) return undefined
    const { handler, signal } = this.#listening
    const send = (event: unknown): void => void this.events.push(event)
    return handler({ method: 'GET', path, filters: undefined }, { send, signal })
  }
}
