/**
 * The files of the audit log. Together they never use more than a fixed number of bytes: the oldest file is
 * deleted first. `append` resolves when the line is in the kernel's cache, so the line survives a crash of
 * this process. The disk is synced `syncAfterMs` later, so that an API request waits only for the store's sync, and not
 * for the audit log's too.
 */
import { concat, fromUtf8, utf8 } from '../../base/encoding/bytes.ts'
import { CoalescedTask } from '../../base/concurrency/coalesced-task.ts'
import { describeError } from '../../base/errors.ts'
import type { Clock, Timer } from '../../ports/clock.ts'
import {
  closeOnFailure,
  type Disk,
  DiskError,
  type DiskFile,
  makeDurableDirectory,
} from '../../ports/files/disk.ts'
import type { Log } from '../../ports/log.ts'

const filesMax = 4
const syncAfterMs = 1000
/** Requests wait no longer than this for a disk that hangs. */
const appendTimeoutMs = 1000
/** Maximum number of lines that may wait for the disk. Further lines are lost. */
const waitingMax = 10_000
/**
 * Files are read in pieces of this size. A piece is far larger than the longest line: `auditEntrySchema` limits each
 * field, so a line has at most a few KB.
 */
const pieceBytes = 262_144
const newline = 10

export interface RotatedLinesOptions {
  readonly disk: Disk
  readonly clock: Clock
  readonly log: Log
  readonly directory: string
  /** For all files together. */
  readonly bytesMax: number
}

export class RotatedLines {
  readonly #options: RotatedLinesOptions
  readonly #writing = new CoalescedTask(() => this.#writeWaiting())
  readonly #waiting: string[] = []
  /** The waiting lines share one promise and one time limit. Undefined while no line waits. */
  #batch: (PromiseWithResolvers<void> & { readonly timer: Timer }) | undefined
  /** True after the first `append`. Until then, `close` does nothing, so that an unused log creates no files. */
  #isUsed = false
  #current: { readonly file: DiskFile; size: number } | undefined
  #syncTimer: Timer | undefined
  /** The number of lines that were lost since the last successful write. */
  #lostLines = 0

  constructor(options: RotatedLinesOptions) {
    this.#options = options
  }

  /** Never rejects: a disk that fails must not stop the cluster. Lost lines are reported in the log. */
  append(line: string): Promise<void> {
    this.#isUsed = true
    if (this.#waiting.length >= waitingMax) {
      this.#lostLines += 1
      return Promise.resolve()
    }
    this.#waiting.push(line)
    if (this.#batch === undefined) {
      const { clock } = this.#options
      const written = Promise.withResolvers<void>()
      this.#batch = { ...written, timer: clock.after(appendTimeoutMs, written.resolve) }
      // Writes to the store commit together, so more lines follow in this turn.
      clock.atEndOfLoopTurn(() => this.#writing.request())
    }
    return this.#batch.promise
  }

  async #writeWaiting(): Promise<void> {
    const batch = this.#batch
    const lines = this.#waiting.splice(0)
    this.#batch = undefined
    if (batch === undefined) return
    try {
      await this.#write(utf8(`${lines.join('\n')}\n`))
      if (this.#lostLines > 0) {
        this.#options.log.warn('the audit log works again', { lostLines: this.#lostLines })
        this.#lostLines = 0
      }
    } catch (error) {
      if (!(error instanceof DiskError)) throw error
      if (this.#lostLines === 0) {
        this.#options.log.error('cannot write the audit log', { cause: describeError(error) })
      }
      this.#lostLines += lines.length
      // The write is never retried, and the next lines go to a new file.
      await this.#closeFile()
    } finally {
      batch.timer.cancel()
      batch.resolve()
    }
  }

  async #write(bytes: Uint8Array): Promise<void> {
    const { bytesMax } = this.#options
    this.#current ??= await this.#openLast()
    if (this.#current !== undefined && this.#current.size + bytes.length > bytesMax / filesMax) {
      await this.#current.file.sync()
      await this.#closeFile()
    }
    this.#current ??= await this.#openNext()
    const current = this.#current
    await current.file.write(current.size, bytes)
    current.size += bytes.length
    this.#syncTimer ??= this.#options.clock.after(syncAfterMs, () => void this.#sync())
  }

  /** Resolves when all lines are on the disk. Call it before the process ends. */
  async close(): Promise<void> {
    if (!this.#isUsed) return
    // The lines are written in order, so appending an empty line flushes all pending lines.
    await this.append('')
    this.#syncTimer?.cancel()
    await this.#sync()
    await this.#closeFile()
  }

  async #sync(): Promise<void> {
    this.#syncTimer = undefined
    try {
      await this.#current?.file.sync()
    } catch (error) {
      if (!(error instanceof DiskError)) throw error
      this.#options.log.error('cannot sync the audit log', { cause: describeError(error) })
    }
  }

  /** Forgets the file first, so that `#sync` never finds a closed one. */
  async #closeFile(): Promise<void> {
    const file = this.#current?.file
    this.#current = undefined
    await file?.close().catch(() => undefined)
  }

  /**
   * Opens the newest file for appending. Starts a new line, because a crash may have cut off the last line.
   * Returns undefined when there is no file, or when a write to the newest one has failed.
   */
  async #openLast(): Promise<{ file: DiskFile; size: number } | undefined> {
    const { disk, directory } = this.#options
    const lastName = (await this.#list()).at(-1)
    if (lastName === undefined || this.#lostLines > 0) return undefined
    const file = await disk.open(`${directory}/${lastName}`, { create: false })
    return closeOnFailure(file, async () => {
      const size = await file.size()
      await file.write(size, Uint8Array.of(newline))
      return { file, size: size + 1 }
    })
  }

  async #openNext(): Promise<{ file: DiskFile; size: number }> {
    const { disk, directory } = this.#options
    await makeDurableDirectory(disk, directory)
    const names = await this.#list()
    for (const name of names.slice(0, Math.max(0, names.length + 1 - filesMax))) {
      await disk.remove(`${directory}/${name}`)
    }
    const number = Number.parseInt(names.at(-1) ?? '0', 10) + 1
    const name = `${directory}/${String(number).padStart(12, '0')}.jsonl`
    const file = await disk.open(name, { create: true })
    await closeOnFailure(file, () => disk.syncDirectory(directory))
    return { file, size: 0 }
  }

  async #list(): Promise<readonly string[]> {
    const { disk, directory } = this.#options
    return (await disk.list(directory)).filter((name) => /^\d{12}\.jsonl$/.test(name))
  }

  /** Yields all lines in groups, the newest group and the newest line first. */
  async *newestFirst(): AsyncGenerator<readonly string[]> {
    await this.#batch?.promise
    const { disk, directory } = this.#options
    for (const name of (await this.#list()).toReversed()) {
      const file = await disk.open(`${directory}/${name}`, { create: false }).catch(() => undefined)
      // The file was deleted after the directory was read.
      if (file === undefined) continue
      try {
        yield* linesOf(file)
      } finally {
        await file.close()
      }
    }
  }
}

async function* linesOf(file: DiskFile): AsyncGenerator<readonly string[]> {
  let end = await file.size()
  /** The end of a line whose beginning has not been read yet, because the file is read backwards. */
  let rest: Uint8Array = new Uint8Array(0)
  while (end > 0) {
    const start = Math.max(0, end - pieceBytes)
    const bytes = concat([await file.read(start, end - start), rest])
    const lineStart = start === 0 ? 0 : bytes.indexOf(newline) + 1
    rest = bytes.subarray(0, lineStart)
    yield fromUtf8(bytes.subarray(lineStart))
      .split('\n')
      .filter((line) => line !== '')
      .toReversed()
    end = start
  }
}
