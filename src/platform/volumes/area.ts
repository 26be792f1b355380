/**
 * A directory with volume data on one file system: the pool, or the engine's own file system. Everything is built in
 * `tmp`, appears with one rename, and disappears with another one.
 *
 * | path | what |
 * |---|---|
 * | `trees/ID/data/VOLUME` | a volume. In the pool, `data` is a subvolume |
 * | `trees/ID/data/.labels/VOLUME` | its labels, as JSON |
 * | `trees/ID/installed` | a marker, which snapshots do not include |
 * | `snapshots/NAME/NAME` | a read-only subvolume. It cannot move to another directory, but its parent can |
 * | `aside/ID/data/VOLUME` | old data |
 * | `aside/ID/CAUSE` | a marker with the name of an `AsideCause` |
 */
import { randomUUID } from 'node:crypto'
import { lstat, mkdir, open, readdir, rename } from 'node:fs/promises'
import path from 'node:path'
import { runScript } from './scripts.ts'
import { ifMissing } from '../files/missing.ts'

/** `rm` alone would take long for a subvolume, and fail for a read-only one. */
const removal = `for dir; do btrfs subvolume delete "$dir"/* >/dev/null 2>&1 || true; done
rm -rf -- "$@"`

/** One script deletes the snapshots of several rounds, because its start costs as much as a round. */
const sweepDelayMs = 30_000

export class Area {
  readonly path: string
  readonly isPooled: boolean
  /** The entries of `tmp` that this process is building or removing. All others are garbage. */
  readonly #inUse = new Set<string>()
  #sweepTimer: NodeJS.Timeout | undefined

  constructor(directory: string, isPooled: boolean) {
    this.path = directory
    this.isPooled = isPooled
  }

  at(...names: string[]): string {
    return path.join(this.path, ...names)
  }

  /** Creates or replaces `target` with the directory that `fill` has filled and made durable. */
  async build(target: string, fill: (directory: string) => Promise<unknown>): Promise<void> {
    const directory = this.at('tmp', randomUUID())
    this.#inUse.add(directory)
    try {
      await makeDirectory(directory)
      await fill(directory)
      await this.discard(target)
      await move(directory, target)
    } finally {
      this.#inUse.delete(directory)
      if (await exists(directory)) await this.sweep()
    }
  }

  /** The directory is gone at once. `frees` says when its space is. */
  async discard(directory: string, frees: 'now' | 'soon' = 'now'): Promise<void> {
    if (!(await exists(directory))) return
    await move(directory, this.at('tmp', randomUUID()))
    if (frees === 'now') await this.sweep()
    else this.#sweepTimer ??= setTimeout(() => void this.sweep(), sweepDelayMs).unref()
  }

  /** Never rejects: the next sweep tries again. A snapshot cannot be deleted while it is sent, for example. */
  async sweep(): Promise<void> {
    clearTimeout(this.#sweepTimer)
    this.#sweepTimer = undefined
    const names = await directoriesIn(this.at('tmp')).catch(() => [])
    const args = names.map((name) => this.at('tmp', name)).filter((each) => !this.#inUse.has(each))
    if (args.length === 0) return
    for (const each of args) this.#inUse.add(each)
    const text = this.isPooled ? removal : 'rm -rf -- "$@"'
    await runScript({ what: 'delete old data', text, args }).catch(() => {})
    for (const each of args) this.#inUse.delete(each)
  }
}

export const exists = async (file: string): Promise<boolean> =>
  (await lstat(file).catch(ifMissing)) !== undefined

/** Leaves out symbolic links: another machine may have sent one in place of a volume. */
export async function directoriesIn(directory: string): Promise<string[]> {
  const entries = (await readdir(directory, { withFileTypes: true }).catch(ifMissing)) ?? []
  return entries.flatMap((each) => (each.isDirectory() && each.name[0] !== '.' ? each.name : []))
}

export async function syncFile(file: string): Promise<void> {
  await using handle = await open(file)
  await handle.sync()
}

export const makeDirectory = (directory: string): Promise<unknown> =>
  mkdir(directory, { recursive: true, mode: 0o700 })

/** A durable rename. */
export async function move(from: string, to: string): Promise<void> {
  await makeDirectory(path.dirname(to))
  await rename(from, to)
  await syncFile(path.dirname(to))
}
