/**
 * Writes log lines to a file descriptor. A log that cannot be written must neither stop the node nor fill its memory,
 * so lines are dropped then. pino's own writer (sonic-boom 4) repeats a failed write forever when it is flushed, for
 * example after the reader of a pipe has ended.
 */
import { write, writeSync } from 'node:fs'

/** Lines are collected for this long, so that logging rarely does I/O. */
const flushDelayMs = 200
/** This many bytes are written without delay. */
const batchBytes = 4096
/** Further lines are dropped while this many bytes wait. */
export const pendingBytesMax = 16 * 2 ** 20

/** Invariant: at most one asynchronous write is in progress, and `#pendingBytes` is the size of `#pending`. */
export class LogWriter {
  readonly #descriptor: number
  #pending: Uint8Array[] = []
  #pendingBytes = 0
  #timer: NodeJS.Timeout | undefined
  #isWriting = false

  constructor(descriptor: number) {
    this.#descriptor = descriptor
  }

  write(line: string): void {
    if (this.#pendingBytes > pendingBytesMax) return
    const bytes = Buffer.from(line)
    this.#pending.push(bytes)
    this.#pendingBytes += bytes.length
    this.#scheduleWrite()
  }

  /** Writes the pending lines before it returns. Never throws, and drops what the descriptor refuses. */
  flush(): void {
    let bytes = this.#takePending()
    try {
      while (bytes.length > 0) bytes = bytes.subarray(writeSync(this.#descriptor, bytes))
    } catch {
      // There is no place left to report that the log cannot be written.
    }
  }

  #scheduleWrite(): void {
    if (this.#pendingBytes >= batchBytes) this.#startWrite()
    else if (this.#pendingBytes > 0) this.#writeLater()
  }

  #writeLater(): void {
    this.#timer ??= setTimeout(() => {
      this.#timer = undefined
      this.#startWrite()
    }, flushDelayMs).unref()
  }

  #startWrite(): void {
    if (this.#isWriting || this.#pendingBytes === 0) return
    this.#isWriting = true
    this.#writeAll(this.#takePending())
  }

  /** A full pipe gets the bytes later. After any other error they are dropped. */
  #writeAll(bytes: Uint8Array): void {
    write(this.#descriptor, bytes, (error, written) => {
      if (error?.code === 'EAGAIN') setTimeout(() => this.#writeAll(bytes), flushDelayMs).unref()
      else if (error === null && written < bytes.length) this.#writeAll(bytes.subarray(written))
      else {
        this.#isWriting = false
        this.#scheduleWrite()
      }
    })
  }

  #takePending(): Uint8Array {
    const bytes = Buffer.concat(this.#pending, this.#pendingBytes)
    this.#pending = []
    this.#pendingBytes = 0
    return bytes
  }
}
