/** Passes the requests of an HTTP server to a fastify app, which is built when it is first needed. */
import type { IncomingMessage, Server, ServerResponse } from 'node:http'
import type { FastifyInstance } from 'fastify'

export class RequestHandler {
  readonly #buildApp: () => Promise<FastifyInstance>
  /** Invariant: the app is built at most once. */
  #preparing: Promise<void> | undefined
  /** Undefined until the app is ready for requests. */
  #app: FastifyInstance | undefined
  #isClosing = false
  #requestCount = 0

  /** `buildApp` must not reject. A rejection is a bug, and ends the process. */
  constructor(server: Server, buildApp: () => Promise<FastifyInstance>) {
    this.#buildApp = buildApp
    server.on('request', (request, response) => {
      this.#requestCount += 1
      this.#handle(request, response)
    })
  }

  get requestCount(): number {
    return this.#requestCount
  }

  /** Resolves when the app is ready for requests. Does nothing after `close`. */
  prepare(): Promise<void> {
    if (this.#isClosing) return Promise.resolve()
    return (this.#preparing ??= this.#buildApp().then(async (app) => {
      await app.ready()
      this.#app = app
    }))
  }

  /** Ends the open streams, and refuses further requests. */
  async close(): Promise<void> {
    this.#isClosing = true
    await this.#preparing
    await this.#app?.close()
  }

  #handle(request: IncomingMessage, response: ServerResponse): void {
    if (this.#app !== undefined) return this.#app.routing(request, response)
    // An app that is built now would delay the node's exit, and would never be closed.
    if (this.#isClosing) return void request.socket.destroy()
    void this.prepare().then(() => {
      // The hooks of the app wait for the event `close`, which a closed connection has already emitted.
      if (!request.socket.destroyed) this.#handle(request, response)
    })
  }
}
