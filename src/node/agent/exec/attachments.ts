/**
 * `WaitForAttach=true`: a container starts only when a client is attached to its standard streams. The client therefore
 * gets all of the output. Also, once the client has disconnected, a restart of the unit cannot run its command a second
 * time.
 */
import { JangadaError } from '../../../base/errors.ts'
import type { Containers, ExecProcess } from '../../../ports/engine/containers.ts'
import type { TerminalSize } from '../../../ports/terminal.ts'

interface Client {
  readonly terminal: TerminalSize | undefined
  /** Aborts when the client disconnects. */
  readonly signal: AbortSignal
  readonly process: PromiseWithResolvers<ExecProcess>
}

/** A client that waits for the start of its container. */
export interface Attachment {
  /**
   * Attaches the client to the container, and then calls `start`. If the client has disconnected, rejects without
   * calling `start`.
   */
  attachAndStart(id: string, start: () => Promise<void>): Promise<void>
  /**
   * Fails the client's request if its container has not started. Call this after every attempt to start the container.
   */
  end(): void
}

export class Attachments {
  readonly #containers: Pick<Containers, 'attach'>
  /** The starts that wait for a client, by unit. */
  readonly #waiting = new Map<string, { readonly hash: string; accept(client: Client): void }>()

  constructor(containers: Pick<Containers, 'attach'>) {
    this.#containers = containers
  }

  /** Resolves when a client has called `attach`. Rejects when `signal` aborts first. */
  async waitForClient(
    { unit, hash }: { readonly unit: string; readonly hash: string },
    signal: AbortSignal,
  ): Promise<Attachment> {
    signal.throwIfAborted()
    const { promise, resolve, reject } = Promise.withResolvers<Client>()
    const cancel = (): void => {
      this.#waiting.delete(unit)
      reject(new Error('the start was cancelled'))
    }
    this.#waiting.set(unit, { hash, accept: resolve })
    signal.addEventListener('abort', cancel, { once: true })
    const client = await promise.finally(() => signal.removeEventListener('abort', cancel))
    return {
      attachAndStart: async (id, start) => {
        const process = await this.#containers.attach(id, client.terminal, client.signal)
        if (client.signal.aborted) throw new Error('its client has left')
        await start()
        // The engine can resize the terminal only while the container is running.
        if (client.terminal !== undefined) await process.resize(client.terminal)
        client.process.resolve(process)
      },
      end: () => client.process.reject(new JangadaError('JGD_CONFLICT', `${unit} has not started`)),
    }
  }

  /**
   * Attaches a client to a unit that waits for one, and resolves when the unit's container has started. If `hash` is
   * given, it must match the hash of the unit file. Rejects with JGD_CONFLICT if the unit is not waiting for a client,
   * or fails to start.
   */
  attach(
    { unit, hash }: { readonly unit: string; readonly hash: string | undefined },
    terminal: TerminalSize | undefined,
    signal: AbortSignal,
  ): Promise<ExecProcess> {
    const start = this.#waiting.get(unit)
    if (start === undefined || (hash ?? start.hash) !== start.hash) {
      const hint = `jangada status ${unit}`
      throw new JangadaError('JGD_CONFLICT', `${unit} does not wait for a client`, { hint })
    }
    this.#waiting.delete(unit)
    const process = Promise.withResolvers<ExecProcess>()
    start.accept({ terminal, signal, process })
    return process.promise
  }
}
