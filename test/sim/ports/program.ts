/**
 * The `jangada` binary of a simulated machine. A binary with any content starts successfully, unless a test puts
 * its digest in `brokenSha256`.
 */
import { concat, fromUtf8, toLatin1 } from '../../../src/base/encoding/bytes.ts'
import { JangadaError } from '../../../src/base/errors.ts'
import type { Architecture } from '../../../src/base/machines/architecture.ts'
import { readElfArchitecture } from '../../../src/base/machines/binaries.ts'
import { binaryFeatureLevel } from '../../../src/core/records/features.ts'
import { chunkBytesMax } from '../../../src/node/blobs/stream-file.ts'
import { readTrial, trialMs, writeTrial } from '../../../src/node/upgrade/trial.ts'
import type {
  ProgramManager,
  ProgramFile,
  ProgramInfo,
  StoredProgram,
} from '../../../src/ports/host/program.ts'
import type { SimulatedTime } from './clock.ts'
import type { SimulatedMachine } from '../machine.ts'
import { sha256Of } from '../system-images.ts'

/** The delay before systemd restarts the node. */
const restartAfterMs = 500

type Binary = StoredProgram & { readonly version: string | undefined }

export class SimulatedProgram implements ProgramManager {
  /** The digest of a binary that exits immediately after it starts. */
  brokenSha256: string | undefined
  /** `stage` fails with this error. */
  stageError: JangadaError | undefined
  readonly #machine: SimulatedMachine
  readonly #time: SimulatedTime
  #current: Binary
  #previous: Binary | undefined
  #staged: Binary | undefined
  /** The binary of the running process. */
  #running: Binary

  constructor(machine: SimulatedMachine, time: SimulatedTime, binary: Uint8Array) {
    this.#machine = machine
    this.#time = time
    this.#current = stored(binary)
    this.#running = this.#current
  }

  /** The digest of the running binary. */
  get sha256(): string {
    return this.#running.sha256
  }

  get architecture(): Architecture {
    return this.#machine.architecture
  }

  /** The version of the running binary, if it is a `fakeBinary`. */
  get version(): string | undefined {
    return this.#running.version
  }

  /** Called when a process starts. Returns false if the process exits immediately. */
  startProcess(): boolean {
    this.#running = this.#current
    return this.sha256 !== this.brokenSha256
  }

  async running(): Promise<StoredProgram> {
    return this.#running
  }

  async find(sha256: string): Promise<StoredProgram | undefined> {
    return [this.#running, this.#previous, this.#staged].find((each) => each?.sha256 === sha256)
  }

  async stage(chunks: AsyncIterable<Uint8Array>, { sha256 }: ProgramFile): Promise<ProgramInfo> {
    const parts: Uint8Array[] = []
    for await (const chunk of chunks) parts.push(chunk)
    if (this.stageError !== undefined) throw this.stageError
    const bytes = concat(parts)
    const staged = stored(bytes)
    if (staged.sha256 !== sha256) throw new JangadaError('JGD_DIGEST_MISMATCH', 'other bytes')
    if ((readElfArchitecture(bytes) ?? this.architecture) !== this.architecture)
      throw new JangadaError('JGD_COMMAND_FAILED', 'Exec format error')
    this.#staged = staged
    return { version: staged.version ?? `release ${bytes[0]}`, featureLevel: binaryFeatureLevel }
  }

  async activate(): Promise<void> {
    this.#previous = this.#current
    this.#current = this.#staged ?? this.#current
    this.#staged = undefined
    this.#time.after(trialMs, () => void this.#endTrial())
  }

  restart(): void {
    const { process } = this.#machine
    void this.#machine.stop().then(() => {
      if (this.#machine.process !== process) return this.#startLater()
      return undefined
    })
  }

  /** Simulates systemd, which restarts the node after every exit. */
  #startLater(): void {
    this.#time.after(restartAfterMs, () => this.#machine.startIfStopped())
  }

  async #endTrial(): Promise<void> {
    if (!this.#machine.disk.names('').includes('upgrade.json')) return
    const text = fromUtf8(this.#machine.disk.contentOf('upgrade.json'))
    if ((JSON.parse(text) as { state: string }).state !== 'trial' || !this.#machine.hasPower) return
    this.#machine.crash()
    this.#current = this.#previous ?? this.#current
    const disk = this.#machine.disk.mount()
    const trial = await readTrial(disk)
    if (trial !== undefined) await writeTrial(disk, { ...trial, state: 'returned' })
    this.#startLater()
  }
}

const stored = (bytes: Uint8Array): Binary => ({
  version: /jangada (\S+)/.exec(toLatin1(bytes))?.[1],
  sha256: sha256Of(bytes),
  size: bytes.length,
  read: async function* (offset) {
    for (let start = offset; start < bytes.length; start += chunkBytesMax) {
      yield bytes.subarray(start, start + chunkBytesMax)
    }
  },
})
