/**
 * The base of a request's client. Most handlers never read `disconnectSignal`, so it is a getter. It must be the getter
 * of a class: V8 puts that of an object literal into the old generation, where it keeps the whole request alive until
 * the next full garbage collection.
 */
export class LazyDisconnect {
  readonly #signalOf: () => AbortSignal

  constructor(signalOf: () => AbortSignal) {
    this.#signalOf = signalOf
  }

  get disconnectSignal(): AbortSignal {
    return this.#signalOf()
  }
}
