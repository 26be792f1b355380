/** The standard input of a command, which may be a terminal. */
export interface Terminal {
  readonly isInputTty: boolean
  /** The bytes as they arrive. Ends with the input, or when `signal` aborts. Allows one reader at a time. */
  read(signal: AbortSignal): AsyncIterable<Uint8Array>
  /**
   * Delivers each key immediately, without echo, and Ctrl-C as an ordinary key. The returned function
   * restores the terminal. Call this only if `isInputTty` is true.
   */
  makeRaw(): () => void
  /** Call this only if standard output is a terminal. */
  size(): TerminalSize
  /** The returned function removes the listener. */
  onResize(listener: () => void): () => void
}

export interface TerminalSize {
  readonly rows: number
  readonly columns: number
}
