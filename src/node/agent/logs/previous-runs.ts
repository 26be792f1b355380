/**
 * Keeps the last output of each unit's previous run. When a unit starts a new container, the old container is removed,
 * and the engine deletes its output. But an operator may still want to know why the previous run crashed.
 */
import * as Type from 'typebox'
import { fromUtf8, toHex, utf8 } from '../../../base/encoding/bytes.ts'
import { describeError } from '../../../base/errors.ts'
import { LastLines } from '../../../base/logs/output-lines.ts'
import { setNewest } from '../../../base/collections/set-newest.ts'
import { sha1 } from '../../../base/encoding/sha1.ts'
import { cutText } from '../../../base/text/text.ts'
import type { Clock } from '../../../ports/clock.ts'
import type { Containers } from '../../../ports/engine/containers.ts'
import { type Disk, makeDurableDirectory, withFile } from '../../../ports/files/disk.ts'
import type { Log } from '../../../ports/log.ts'
import { linesSchema } from '../../logs/messages.ts'
import { checker } from '../../wire/calls.ts'

/**
 * The maximum size of a run's lines in bytes, as estimated by `sizeOfLines`. All saved runs together then take at most
 * about 16 MiB. The total matters because a diskless machine keeps its state directory in memory.
 */
const sizeMax = 131_072
/** A longer line is truncated, so that it does not displace all other lines. */
const lineLengthMax = sizeMax / 2
const runsMax = 128
/** More containers than a machine removes between two listings. */
const offeredMax = 4096
const linesMax = 1000
/** How long a start waits for the output of the previous run. */
const outputTimeoutMs = 2000
const directory = 'previous-runs'

const savedRunSchema = Type.Object({
  v: Type.Literal(1),
  containerId: Type.String(),
  generation: Type.Integer(),
  /** True if earlier lines of the output were dropped. */
  isTruncated: Type.Boolean(),
  /** A later container has run, and its output could not be saved. */
  isOutdated: Type.Optional(Type.Literal(true)),
  lines: linesSchema,
})
export type SavedRun = Readonly<Type.Static<typeof savedRunSchema>>
const checkSavedRun = checker(savedRunSchema)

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
  /** The ids of recently removed containers that had printed nothing. No file was saved for them. */
  readonly #silent = new Map<string, true>()
  /** The ids that were recently passed to `save`. */
  readonly #offered = new Map<string, true>()

  constructor(options: PreviousRunsOptions) {
    this.#options = options
  }

  /**
   * Saves the last output of a container. Must be called before the container is removed. Never rejects, because a
   * failure to save must not prevent the removal.
   */
  async save(unit: string, containerId: string, generation: number): Promise<void> {
    const { disk, log } = this.#options
    setNewest(this.#offered, containerId, true, offeredMax)
    try {
      const { lines, hasDropped: isTruncated } = await this.#lastLines(containerId)
      // A container that was created and never ran must not replace the output of an earlier run.
      if (lines.length === 0) return setNewest(this.#silent, containerId, true, runsMax)
      const files = await this.#list()
      const name = fileOf(unit)
      files.delete(name)
      files.add(name)
      for (const oldest of files) {
        if (files.size <= runsMax) break
        files.delete(oldest)
        await disk.remove(`${directory}/${oldest}`)
      }
      await this.#write(unit, { v: 1, containerId, generation, isTruncated, lines })
    } catch (error) {
      log.debug('cannot keep the output of a run', { unit, cause: describeError(error) })
      await this.#markOutdated(unit, containerId)
    }
  }

  /** Call this when a container that has run is gone, whoever has removed it. */
  onRemoved(unit: string, containerId: string): void {
    if (!this.#offered.has(containerId)) void this.#markOutdated(unit, containerId)
  }

  /** Never rejects. */
  async #markOutdated(unit: string, lostId: string): Promise<void> {
    const saved = await this.read(unit)
    if (saved === undefined || saved.containerId === lostId || saved.isOutdated) return
    await this.#write(unit, { ...saved, isOutdated: true }).catch((error: unknown) => {
      this.#options.log.debug('cannot mark a saved run', { unit, cause: describeError(error) })
    })
  }

  /** Writes and renames, so that no reader sees a partial file. Skips fsync, which would delay the unit's next start. */
  async #write(unit: string, run: SavedRun): Promise<void> {
    const { disk } = this.#options
    const path = `${directory}/${fileOf(unit)}`
    const draft = `${path}.new`
    await disk.remove(draft)
    const bytes = utf8(JSON.stringify(run))
    await withFile(disk, draft, { create: true }, (file) => file.write(0, bytes))
    await disk.rename(draft, path)
  }

  /** Undefined when no earlier run of the unit is known here, or its file cannot be read. */
  async read(unit: string): Promise<SavedRun | undefined> {
    try {
      const bytes = await this.#options.disk.readFile(`${directory}/${fileOf(unit)}`)
      return checkSavedRun(JSON.parse(fromUtf8(bytes)))
    } catch {
      return undefined
    }
  }

  /** Whether this container was removed recently, and had printed nothing. */
  hadNoOutput(containerId: string): boolean {
    return this.#silent.has(containerId)
  }

  async #list(): Promise<Set<string>> {
    const { disk } = this.#options
    if (this.#files === undefined) {
      await makeDurableDirectory(disk, directory)
      this.#files = new Set(await disk.list(directory))
    }
    return this.#files
  }

  async #lastLines(containerId: string): Promise<LastLines> {
    const { containers, clock } = this.#options
    const timeout = new AbortController()
    const timer = clock.after(outputTimeoutMs, () => timeout.abort())
    const last = new LastLines(linesMax, sizeMax)
    try {
      // Request one extra line, to detect whether the output has more than `linesMax` lines.
      const options = { tail: linesMax + 1, follow: false }
      for await (const lines of containers.logs(containerId, options, timeout.signal)) {
        last.add(lines.map((line) => ({ ...line, text: cutText(line.text, lineLengthMax) })))
      }
    } finally {
      timer.cancel()
    }
    return last
  }
}

const fileOf = (unit: string): string => toHex(sha1(utf8(unit)))
