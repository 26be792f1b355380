/** A JSON file in the state directory, for facts that the agent can do without, and that mislead when they are outdated. */
import { ConcurrencyLimit } from '../../base/concurrency/limit.ts'
import { fromUtf8, utf8 } from '../../base/encoding/bytes.ts'
import { describeError } from '../../base/errors.ts'
import { type Disk, replaceFile } from '../../ports/files/disk.ts'
import type { Log } from '../../ports/log.ts'

export interface StateFileOptions<T> {
  readonly disk: Disk
  readonly log: Log
  readonly path: string
  /** Throws for another format or version. */
  readonly check: (value: unknown) => T
}

export class StateFile<T> {
  readonly #options: StateFileOptions<T>
  readonly #writes = new ConcurrencyLimit(1)
  #writtenText: string | undefined

  constructor(options: StateFileOptions<T>) {
    this.#options = options
  }

  /** Undefined if the file is missing or cannot be read. Never rejects. */
  async read(): Promise<T | undefined> {
    const { disk, log, path, check } = this.#options
    try {
      if (!(await disk.exists(path))) return undefined
      return check(JSON.parse(fromUtf8(await disk.readFile(path))))
    } catch (error) {
      log.warn(`cannot read ${path}`, { cause: describeError(error) })
      return undefined
    }
  }

  /**
   * Calls `current` when its turn has come, so that many changes share one write. After a failure, tries to remove the
   * old file, and resolves with false.
   */
  write(current: () => T): Promise<boolean> {
    const { disk, log, path } = this.#options
    return this.#writes.run(async () => {
      const text = JSON.stringify(current())
      if (text === this.#writtenText) return true
      try {
        await replaceFile(disk, path, utf8(text))
        this.#writtenText = text
        return true
      } catch (error) {
        log.warn(`cannot write ${path}`, { cause: describeError(error) })
        this.#writtenText = undefined
        await disk.remove(path).catch(() => undefined)
        return false
      }
    })
  }
}
