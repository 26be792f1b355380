/**
 * Writes log lines to a file descriptor. If the log cannot be written, lines are dropped, so that the node neither
 * blocks nor runs out of memory. pino's own writer (sonic-boom 4) is not used, because its flush retries a failed write
 * forever, for example after the reader of a pipe has exited.
 */
import { write, writeSync } from 'node:fs'

/** Lines are collected for this long, so that logging rarely does I/O. */
const flushDelayMs = 200
/** As soon as this many bytes are pending, they are written without delay. */
const batchBytes = 4096
/** Further lines are dropped while this many bytes wait. */
export const pendingBytesMax = 16 * 2 ** 20

/** `flush` waits this long for a slow reader. A node must exit within one second. */
const flushMsMax = 500
const flushRetryMs = 5

const noBytes: Uint8Array = new Uint8Array(0)

const isPipeFull = (error: unknown): boolean =>
  (error as NodeJS.ErrnoException | null)?.code === 'EAGAIN'

const blockFor = (ms: number): void =>
  void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)

/** Invariant: at most one asynchronous write is in progress, and `#pendingBytes` is the size of `#pending`. */
export class LogWriter {
  readonly #descriptor: number
  #pending: Uint8Array[] = []
  #pendingBytes = 0
  /** The bytes of the current write that a full pipe has refused. They wait for a retry. */
  #refused = noBytes
  #isScheduled = false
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
    let bytes: Uint8Array = Buffer.concat([this.#refused, this.#takePending()])
    this.#refused = noBytes
    const deadlineMs = performance.now() + flushMsMax
    while (bytes.length > 0) {
      try {
        bytes = bytes.subarray(writeSync(this.#descriptor, bytes))
      } catch (error) {
        // There is no place left to report that the log cannot be written.
        if (!isPipeFull(error) || performance.now() > deadlineMs) return
        blockFor(flushRetryMs)
      }
    }
  }

  #scheduleWrite(): void {
    if (this.#pendingBytes >= batchBytes) this.#startWrite()
    else if (this.#pendingBytes > 0) this.#writeLater()
  }

  #writeLater(): void {
    if (this.#isScheduled) return
    this.#isScheduled = true
    setTimeout(() => {
      this.#isScheduled = false
      this.#startWrite()
    }, flushDelayMs).unref()
  }

  #startWrite(): void {
    if (this.#isWriting || this.#pendingBytes === 0) return
    this.#isWriting = true
    this.#writeAll(this.#takePending())
  }

  /** If the pipe is full, the write is retried later. After any other error, the bytes are dropped. */
  #writeAll(bytes: Uint8Array): void {
    write(this.#descriptor, bytes, (error, written) => {
      if (isPipeFull(error)) this.#retryLater(bytes)
      else if (error === null && written < bytes.length) this.#writeAll(bytes.subarray(written))
      else {
        this.#isWriting = false
        this.#scheduleWrite()
      }
    })
  }

  #retryLater(bytes: Uint8Array): void {
    this.#refused = bytes
    setTimeout(() => {
      // `flush` may have taken the bytes meanwhile.
      const refused = this.#refused
      this.#refused = noBytes
      this.#writeAll(refused)
    }, flushDelayMs).unref()
  }

  #takePending(): Uint8Array {
    const bytes = Buffer.concat(this.#pending, this.#pendingBytes)
    this.#pending = []
    this.#pendingBytes = 0
    return bytes
  }
}
