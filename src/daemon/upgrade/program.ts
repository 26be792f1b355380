/**
 * Replaces the `jangada` binary of this machine. The binary's directory may also contain `jangada.previous` (the
 * previous binary) and `jangada.new` (the staged binary, which is not running yet). A file gets one of these names
 * only when it is complete, so the machine has a working binary at any time.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmod, link, open, rename, rm, stat } from 'node:fs/promises'
import path from 'node:path'
import { parseJson } from '../../base/encoding/parse-json.ts'
import { describeError, isJangadaError, JangadaError } from '../../base/errors.ts'
import { verified } from '../../node/blobs/verify.ts'
import { isBinary } from '../../platform/assets.ts'
import { runCommand } from '../../platform/commands.ts'
import { digestOfFile, newSha256 } from '../../platform/crypto/digest.ts'
import { ownArchitecture } from '../../platform/version.ts'
import type {
  ProgramManager,
  ProgramFile,
  ProgramInfo,
  StoredProgram,
} from '../../ports/host/program.ts'
import { readRange } from '../../platform/files/file-tree.ts'
import { ifMissing } from '../../platform/files/missing.ts'
import { syncDirectory } from '../../platform/files/disk.ts'

/** The timeout for `jangada release-info`. Much longer than the binary takes to start on a busy machine. */
const infoTimeoutMs = 30_000

export interface InstalledProgramOptions {
  /** The absolute path of the binary. */
  readonly file: string
  readonly stateDirectory: string
  /** Ends this node. */
  readonly restart: () => void
  /** The file that this process runs. Only tests set it. */
  readonly runningFile?: string
}

/**
 * The binary that this process runs; undefined in a checkout. Call this function when the process starts: later,
 * `execPath` may point to another binary.
 */
export const installedProgram = (
  options: Omit<InstalledProgramOptions, 'file'>,
): InstalledProgram | undefined =>
  isBinary() ? new InstalledProgram({ ...options, file: process.execPath }) : undefined

export class InstalledProgram implements ProgramManager {
  readonly architecture = ownArchitecture()
  readonly #options: InstalledProgramOptions
  /** Digests, cached by path, inode and mtime, because computing a digest takes a quarter of a second. */
  readonly #digests = new Map<string, Promise<ProgramFile>>()

  constructor(options: InstalledProgramOptions) {
    this.#options = options
  }

  get file(): string {
    return this.#options.file
  }

  running(): Promise<StoredProgram> {
    // The path may already point to another binary. `/proc/self/exe` points to the running one.
    return this.#read(this.#options.runningFile ?? '/proc/self/exe')
  }

  async find(sha256: string): Promise<StoredProgram | undefined> {
    const { file } = this.#options
    const others = [previousOf(file), stagedOf(file)]
    for (const read of [
      () => this.running(),
      ...others.map((name) => () => this.#read(name).catch(ifMissing)),
    ]) {
      const found = await read()
      if (found?.sha256 === sha256) return found
    }
    return undefined
  }

  async #read(file: string): Promise<StoredProgram> {
    const { ino, mtimeMs } = await stat(file)
    const key = `${file} ${ino} ${mtimeMs}`
    let digest = this.#digests.get(key)
    if (digest === undefined) {
      digest = digestOfFile(file)
      this.#digests.set(key, digest)
      digest.catch(() => this.#digests.delete(key))
    }
    const { sha256, size } = await digest
    return { sha256, size, read: (start) => readRange(file, start, size) }
  }

  async stage(chunks: AsyncIterable<Uint8Array>, expected: ProgramFile): Promise<ProgramInfo> {
    const { file } = this.#options
    const part = `${file}.part`
    try {
      await rm(part, { force: true })
      await writeChecked(part, chunks, expected)
      const info = await readProgramInfo(part)
      await rename(part, stagedOf(file))
      return info
    } catch (error) {
      await rm(part, { force: true }).catch(() => undefined)
      throw toStageError(error, path.dirname(file))
    }
  }

  async activate(): Promise<void> {
    const { file, stateDirectory } = this.#options
    const temporary = `${file}.part`
    await rm(temporary, { force: true })
    await link(file, temporary)
    await rename(temporary, previousOf(file))
    await rename(stagedOf(file), file)
    try {
      await syncDirectory(path.dirname(file))
      await startRollbackWatchdog(file, stateDirectory)
    } catch (error) {
      await restorePrevious(file)
      throw error
    }
  }

  restart(): void {
    this.#options.restart()
  }
}

const previousOf = (file: string): string => `${file}.previous`
const stagedOf = (file: string): string => `${file}.new`

/** Puts the earlier binary back in its place. */
export async function restorePrevious(file: string): Promise<void> {
  const temporary = `${file}.part`
  await rm(temporary, { force: true })
  await link(previousOf(file), temporary)
  await rename(temporary, file)
  await syncDirectory(path.dirname(file))
}

/**
 * Starts `jangada upgrade-trial`, the watchdog that rolls back a failing new binary. The watchdog runs from the earlier
 * binary, which is known to work. Rejects if the watchdog does not start, because nothing else would put the earlier
 * binary back.
 */
export async function startRollbackWatchdog(file: string, stateDirectory: string): Promise<void> {
  const args = ['upgrade-trial', stateDirectory, file]
  // The child runs in its own session, so it survives this node's exit.
  const child = spawn(previousOf(file), args, { detached: true, stdio: 'ignore', cwd: '/' })
  child.on('error', () => undefined)
  await once(child, 'spawn')
  child.unref()
}

/**
 * Runs a binary to check that it works on this machine, and returns its version and feature level. Rejects with
 * JGD_COMMAND_FAILED.
 */
async function readProgramInfo(file: string): Promise<ProgramInfo> {
  const output = await runCommand(file, ['release-info'], { timeoutMs: infoTimeoutMs })
  const { version, featureLevel } = (parseJson(output) ?? {}) as Partial<ProgramInfo>
  if (typeof version === 'string' && Number.isInteger(featureLevel))
    return { version, featureLevel: Number(featureLevel) }
  throw new JangadaError('JGD_COMMAND_FAILED', 'the file is not a jangada binary')
}

async function writeChecked(
  file: string,
  chunks: AsyncIterable<Uint8Array>,
  { sha256, size }: ProgramFile,
): Promise<void> {
  const handle = await open(file, 'wx', 0o755)
  try {
    for await (const chunk of verified(chunks, { name: 'the binary', sha256, size }, newSha256())) {
      await handle.appendFile(chunk)
    }
    await handle.sync()
  } finally {
    await handle.close()
  }
  // The node's umask would otherwise make the binary unreadable to other users.
  await chmod(file, 0o755)
}

function toStageError(error: unknown, directory: string): unknown {
  if (isJangadaError(error)) return error
  const { code = '' } = error as NodeJS.ErrnoException
  const cause = describeError(error)
  if (code === 'ENOSPC' || code === 'EDQUOT') {
    return new JangadaError('JGD_DISK_FULL', `${directory} has no space for the binary: ${cause}`, {
      hint: `free space on the disk of ${directory}`,
    })
  }
  if (['EROFS', 'EACCES', 'EPERM'].includes(code)) {
    return new JangadaError('JGD_DISK_READ_ONLY', `cannot write to ${directory}: ${cause}`, {
      hint: `jangada.service must have "ReadWritePaths=${directory}"`,
    })
  }
  return error
}
