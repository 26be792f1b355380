/**
 * Keeps the metrics history on a member's disk, so that it survives a restart. The history has one *table* each for the
 * cluster, the machines and the units, with a *row* of values for each machine or unit. A *frame* holds the rows of one
 * table at one time, and an *archive* holds the frames of one table at one resolution.
 *
 * The frames of an archive are appended to files named `TABLE-STEP_MS-NUMBER.v1`, and a file is removed when the history
 * has dropped all of its frames. On disk, a frame has four big-endian fields: a CRC-32 of the other three, the length
 * of the rows (uint32), the time (float64) and the rows. No file is synced, because that would delay writes to the Raft
 * log. After a power cut, the other members supply the frames that are missing or damaged.
 */
import { crc32 } from 'node:zlib'
import { describeError } from '../../base/errors.ts'
import type { Frame } from '../../core/metrics/frame.ts'
import type { History } from '../../core/metrics/history.ts'
import { tableNames } from '../../core/metrics/series.ts'
import type { Clock } from '../../ports/clock.ts'
import { type Disk, DiskError, makeDurableDirectory, withFile } from '../../ports/files/disk.ts'
import type { Log } from '../../ports/log.ts'

export const historyDirectory = 'metrics'
const headerBytes = 16
/**
 * A new file is started at this number of frames, or at this size. Only whole files are deleted, so these limits bound
 * the disk space that expired frames occupy.
 */
const fileFramesMax = 30
const fileBytesMax = 4 * 2 ** 20
/** This much disk space is left for the Raft log. With less free space, new frames stay in memory only. */
const freeBytesMin = 256 * 2 ** 20

interface HistoryFile extends Pick<Frame, 'table' | 'stepMs'> {
  readonly path: string
  /** The timestamps of the frames in this file. Frames that the history rejected are left out. */
  readonly timesMs: number[]
  /** The size of the file. Undefined when nothing may be appended: the file is older than this process, or a write has failed. */
  bytes: number | undefined
}

export interface HistoryFilesOptions {
  readonly history: History
  readonly disk: Disk
  readonly clock: Clock
  readonly log: Log
}

/** The methods run one at a time, in call order. They log disk errors instead of rejecting. */
export class HistoryFiles {
  readonly #options: HistoryFilesOptions
  #files: readonly HistoryFile[] = []
  #nextNumber = 1
  #isFailureLogged = false
  #lastTask: Promise<void> = Promise.resolve()

  constructor(options: HistoryFilesOptions) {
    this.#options = options
  }

  /** Adds the frames on the disk to the history. */
  load(): Promise<void> {
    return this.#run(async () => {
      for (const name of await this.#options.disk.list(historyDirectory)) await this.#loadFile(name)
      await this.#removeUnused()
    })
  }

  /** Saves frames that were added to the history, and removes the files whose frames have all been dropped. */
  save(frames: readonly Frame[]): Promise<void> {
    return this.#run(async () => {
      await this.#removeUnused()
      if (frames.length === 0 || (await this.#options.disk.freeBytes()) < freeBytesMin) return
      for (const frame of frames) await this.#append(frame)
      this.#isFailureLogged = false
    })
  }

  #run(task: () => Promise<void>): Promise<void> {
    this.#lastTask = this.#lastTask.then(task).catch((error: unknown) => this.#logFailure(error))
    return this.#lastTask
  }

  #logFailure(error: unknown): void {
    if (!(error instanceof DiskError)) throw error
    if (this.#isFailureLogged) return
    this.#isFailureLogged = true
    const cause = describeError(error)
    this.#options.log.warn('cannot keep the history of metrics on the disk', { cause })
  }

  /** A file of another format is neither read nor deleted, because the release that wrote it may need it again. */
  async #loadFile(name: string): Promise<void> {
    const { history, disk, clock } = this.#options
    const [, tableName, step, number] = /^(\w+)-(\d+)-(\d+)\.v1$/.exec(name) ?? []
    const table = tableNames.find((each) => each === tableName)
    if (table === undefined) return
    this.#nextNumber = Math.max(this.#nextNumber, Number(number) + 1)
    const path = `${historyDirectory}/${name}`
    const stepMs = Number(step)
    const bytes = await disk.readFile(path).catch((error: unknown) => {
      this.#logFailure(error)
      return new Uint8Array(0)
    })
    const timesMs = [...decodeFrames(bytes)]
      .filter((frame) => history.add({ ...frame, table, stepMs }, clock.wallMs()))
      .map(({ atMs }) => atMs)
    this.#files = [...this.#files, { table, stepMs, path, timesMs, bytes: undefined }]
  }

  async #append(frame: Frame): Promise<void> {
    const { disk } = this.#options
    const file = this.#fileFor(frame)
    const offset = file.bytes ?? 0
    const encoded = encodeFrame(frame)
    file.bytes = undefined
    if (offset === 0 && !(await disk.exists(historyDirectory))) {
      await makeDurableDirectory(disk, historyDirectory)
    }
    const create = offset === 0
    await withFile(disk, file.path, { create }, (opened) => opened.write(offset, encoded))
    file.bytes = offset + encoded.length
    file.timesMs.push(frame.atMs)
  }

  #fileFor({ table, stepMs }: Frame): HistoryFile {
    const last = this.#files.findLast((file) => file.table === table && file.stepMs === stepMs)
    const hasSpace = last?.bytes !== undefined && last.bytes < fileBytesMax
    if (hasSpace && last.timesMs.length < fileFramesMax) return last
    const path = `${historyDirectory}/${table}-${stepMs}-${this.#nextNumber}.v1`
    const file = { table, stepMs, path, timesMs: [], bytes: 0 }
    this.#nextNumber += 1
    this.#files = [...this.#files, file]
    return file
  }

  async #removeUnused(): Promise<void> {
    const { history, disk } = this.#options
    for (const file of this.#files) {
      const { table, stepMs, timesMs } = file
      if (timesMs.some((atMs) => history.get({ table, stepMs, atMs }) !== undefined)) continue
      await disk.remove(file.path)
      this.#files = this.#files.filter((other) => other !== file)
    }
  }
}

function encodeFrame({ atMs, rows }: Frame): Uint8Array {
  const bytes = new Uint8Array(headerBytes + rows.length)
  const view = new DataView(bytes.buffer)
  view.setUint32(4, rows.length)
  view.setFloat64(8, atMs)
  bytes.set(rows, headerBytes)
  view.setUint32(0, crc32(bytes.subarray(4)))
  return bytes
}

/** Ends at the first frame that is incomplete or damaged. */
function* decodeFrames(bytes: Uint8Array): Generator<Pick<Frame, 'atMs' | 'rows'>> {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  for (let at = 0; at + headerBytes <= bytes.length;) {
    const end = at + headerBytes + view.getUint32(at + 4)
    if (end > bytes.length || crc32(bytes.subarray(at + 4, end)) !== view.getUint32(at)) return
    // The rows are copied, so that a frame does not keep the whole file in memory.
    yield {
      atMs: view.getFloat64(at + 8),
      rows: new Uint8Array(bytes.subarray(at + headerBytes, end)),
    }
    at = end
  }
}
