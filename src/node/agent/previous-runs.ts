/**
 * Keeps the last output of each unit's previous run. The engine deletes the output together with the
 * container, which is removed when the next container starts. At that moment, an operator may want to know why the
 * previous run crashed.
 */
import { concat, toHex, utf8 } from '../../base/bytes.ts'
import { describeError } from '../../base/errors.ts'
import { sha1 } from '../../base/sha1.ts'
import type { Clock } from '../../ports/clock.ts'
import type { Containers } from '../../ports/containers.ts'
import type { Disk } from '../../ports/disk.ts'
import type { Log } from '../../ports/log.ts'

/**
 * Maximum bytes kept per run. All runs together take at most 16 MiB, because a machine without a disk has its state
 * directory in memory.
 */
const bytesMax = 131_072
const runsMax = 128
const linesMax = 1000
/** How long a start waits for the output of the previous run. */
const outputTimeoutMs = 2000
const directory = 'previous-runs'

export interface PreviousRunsOptions {
  readonly containers: Pick<Containers, 'logs'>
  readonly disk: Disk
  readonly clock: Clock
  readonly log: Log
}

export class PreviousRuns {
  readonly #options: PreviousRunsOptions
  /** File names, the oldest first; undefined until the directory has been read. */
  #files: Set<string> | undefined

  constructor(options: PreviousRunsOptions) {
    this.#options = options
  }

  /**
   * Saves the last output of a container. Must be called before the container is removed. Never rejects: the
   * removal matters more.
   */
  async save(unit: string, containerId: string): Promise<void> {
    const { disk, log } = this.#options
    try {
      const output = await this.#lastOutput(containerId)
      // A container that was created and never ran must not replace the output of an earlier run.
      if (output.length === 0) return
      const files = await this.#list()
      const name = fileOf(unit)
      files.delete(name)
      files.add(name)
      for (const oldest of files) {
        if (files.size <= runsMax) break
        files.delete(oldest)
        await disk.remove(`${directory}/${oldest}`)
      }
      await disk.remove(`${directory}/${name}`)
      const file = await disk.open(`${directory}/${name}`, { create: true })
      await file.write(0, output)
      await file.close()
    } catch (error) {
      log.debug('cannot keep the output of a run', { unit, cause: describeError(error) })
    }
  }

  /** Undefined when no earlier run of the unit is known here. */
  async read(unit: string): Promise<Uint8Array | undefined> {
    const { disk } = this.#options
    const path = `${directory}/${fileOf(unit)}`
    return (await disk.exists(path)) ? disk.readFile(path) : undefined
  }

  async #list(): Promise<Set<string>> {
    const { disk } = this.#options
    if (this.#files === undefined) {
      await disk.makeDirectory(directory)
      this.#files = new Set(await disk.list(directory))
    }
    return this.#files
  }

  async #lastOutput(containerId: string): Promise<Uint8Array> {
    const { containers, clock } = this.#options
    const timeout = new AbortController()
    const timer = clock.after(outputTimeoutMs, () => timeout.abort())
    let lastBytes: Uint8Array = new Uint8Array(0)
    let parts: Uint8Array[] = []
    let bytes = 0
    const shorten = (): void => {
      lastBytes = concat([lastBytes, ...parts]).slice(-bytesMax)
      parts = []
      bytes = 0
    }
    try {
      const options = { tail: linesMax, follow: false }
      for await (const part of containers.logs(containerId, options, timeout.signal)) {
        parts.push(part)
        bytes += part.length
        if (bytes > bytesMax) shorten()
      }
    } finally {
      timer.cancel()
    }
    shorten()
    return lastBytes
  }
}

const fileOf = (unit: string): string => toHex(sha1(utf8(unit)))

/** The last `count` lines. */
export function lastLines(output: Uint8Array, count: number): Uint8Array {
  const newline = 10
  let at = output.at(-1) === newline ? output.length - 1 : output.length
  if (count === 0) return new Uint8Array(0)
  for (let line = 0; line < count; line += 1) {
    // With -1, `lastIndexOf` would search from the end.
    const previousNewline = at === 0 ? -1 : output.lastIndexOf(newline, at - 1)
    if (previousNewline < 0) return output
    at = previousNewline
  }
  return output.subarray(at + 1)
}
