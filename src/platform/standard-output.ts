/** Watches standard output and standard error for failed writes. Without a listener, such a failure would crash the process. */

export class StandardOutput {
  /**
   * Runs after each failed write. `exitCode` is 1 if the write to standard error failed, because the command's output
   * is then incomplete.
   */
  onClosed: ((exitCode?: number) => void) | undefined
  #isLost = false

  constructor() {
    process.stdout.on('error', (error: NodeJS.ErrnoException) => this.#onStdoutError(error))
    process.stderr.on('error', () => this.onClosed?.(1))
  }

  /** True if a write to standard output has failed although its reader is still there, for example on a full disk. */
  get isLost(): boolean {
    return this.#isLost
  }

  #onStdoutError(error: NodeJS.ErrnoException): void {
    // A reader such as `head` may close the pipe early, and a terminal may be closed.
    const isReaderGone = error.code === 'EPIPE' || (error.code === 'EIO' && process.stdout.isTTY)
    if (!isReaderGone && !this.#isLost) {
      this.#isLost = true
      process.stderr.write(`jangada: cannot write the output: ${error.message}\n`)
      process.exitCode ||= 1
    }
    this.onClosed?.()
  }
}

/** Resolves when the bytes are written. After a failure, it resolves when the stream has emitted its error. */
export const writeBytes = (stream: NodeJS.WriteStream, bytes: Uint8Array): Promise<void> =>
  new Promise((resolve) =>
    stream.write(bytes, (error) => (error ? setImmediate(resolve) : resolve())),
  )
