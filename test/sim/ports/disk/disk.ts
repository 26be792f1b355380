/**
 * A disk that gives the guarantees of `ports/Disk` and no others. Synced data survives a power loss. The seed
 * decides whether unsynced data is kept, lost or torn. Each process mounts the disk, and the calls of a dead
 * process never return.
 */
import { assert } from '../../../../src/base/assert.ts'
import { pooledBytes } from '../../../../src/base/encoding/bytes.ts'
import type { SeededRandom } from '../../../support/random.ts'
import { DiskError } from '../../../../src/ports/files/disk.ts'
import type { Disk, DiskFile } from '../../../../src/ports/files/disk.ts'
import { FileNode, zeros } from './disk-file-node.ts'
import { DirectoryNode, NameJournal } from './disk-names.ts'

export interface SimulatedDiskOptions {
  /** Calls `fire` after `delayMs` of simulated time. If this is undefined, disk calls return immediately. */
  readonly after?: (delayMs: number, fire: () => void) => unknown
  /** Capacity for the contents of files, in bytes. */
  readonly capacityBytes?: number
  /** Capacity in inodes, for files and directories. */
  readonly capacityInodes?: number
}

/** The probability of each fault at each call. The simulation changes these values while it runs. */
export interface DiskFaults {
  failedSync: number
  failedWrite: number
  failedRead: number
  /** The probability of a sync that takes up to `stallMsMax`. */
  stalledSync: number
}

/** The number of faults of each kind, used to check that a simulation included all of them. */
export interface DiskFaultCounts {
  powerLosses: number
  keptWrites: number
  lostWrites: number
  tornWrites: number
  keptNames: number
  lostNames: number
  failedSyncs: number
  failedWrites: number
  failedReads: number
  stalledSyncs: number
  fullDisk: number
  corruptions: number
}

const callMsMax = 0.2
const syncMsMax = 2
const stallMsMax = 800

export class SimulatedDisk {
  readonly faultProbabilities: DiskFaults = {
    failedSync: 0,
    failedWrite: 0,
    failedRead: 0,
    stalledSync: 0,
  }
  readonly counts: DiskFaultCounts = {
    powerLosses: 0,
    keptWrites: 0,
    lostWrites: 0,
    tornWrites: 0,
    keptNames: 0,
    lostNames: 0,
    failedSyncs: 0,
    failedWrites: 0,
    failedReads: 0,
    stalledSyncs: 0,
    fullDisk: 0,
    corruptions: 0,
  }
  capacityBytes: number
  capacityInodes: number
  /** Added to every sync, as on a hard disk that other programs keep busy. */
  syncDelayMs = 0
  readonly #random: SeededRandom
  readonly #after: SimulatedDiskOptions['after']
  #root = new DirectoryNode()
  #journal = new NameJournal()
  #mounted: Mount | undefined

  constructor(random: SeededRandom, options: SimulatedDiskOptions = {}) {
    this.#random = random
    this.#after = options.after
    this.capacityBytes = options.capacityBytes ?? Infinity
    this.capacityInodes = options.capacityInodes ?? Infinity
  }

  /** Mounts the disk for a new process. From now on, calls of the previous process hang forever. */
  mount(): Disk {
    this.killProcess()
    this.#mounted = new Mount(this)
    return this.#mounted
  }

  /** Ends the process while the machine stays up. No write that the kernel has accepted is lost. */
  killProcess(): void {
    if (this.#mounted !== undefined) this.#mounted.isAlive = false
    this.#mounted = undefined
  }

  /**
   * Simulates a power loss. The seed decides whether each unsynced write and directory entry is kept, lost or
   * torn.
   */
  losePower(): void {
    this.killProcess()
    this.counts.powerLosses += 1
    this.#journal.resolveUnsynced(this.#random, this.counts)
    this.#root.revertToDurable()
    for (const file of this.#root.files()) file.resolveUnsynced(this.#random, this.counts)
  }

  /** Replaces the disk with a new, empty one. */
  wipe(): void {
    this.killProcess()
    this.#root = new DirectoryNode()
    this.#journal = new NameJournal()
  }

  /** Replaces the disk with a copy of another machine's disk. */
  cloneFrom(other: SimulatedDisk): void {
    this.wipe()
    this.#root = other.#root.copy()
  }

  /** Flips one bit of `path`, even if it was synced, as a failing disk does. */
  corrupt(path: string, offset: number): void {
    this.fileAt(path).flipBit(offset, this.#random.integer(0, 7))
    this.counts.corruptions += 1
  }

  /** Replaces bytes on the disk, even if they were synced. */
  overwrite(path: string, offset: number, bytes: Uint8Array): void {
    this.fileAt(path).overwrite(offset, bytes)
    this.counts.corruptions += 1
  }

  /** The content that a process would read. */
  contentOf(path: string): Uint8Array {
    const file = this.fileAt(path)
    return file.read(0, file.length)
  }

  /** The names in a directory; empty when there is no such directory. */
  names(path: string): readonly string[] {
    const node = this.#root.find(path)
    return node instanceof DirectoryNode ? [...node.entries.keys()].toSorted() : []
  }

  /** The files that the running process has opened, and not closed. */
  get openFiles(): readonly DiskFile[] {
    return [...(this.#mounted?.openFiles ?? [])]
  }

  get usedBytes(): number {
    let used = 0
    for (const file of this.#root.files()) used += file.length
    return used
  }

  get usedInodes(): number {
    return this.#root.inodes
  }

  /** Only `Mount` and `OpenFile` use the members below. */

  get root(): DirectoryNode {
    return this.#root
  }

  get journal(): NameJournal {
    return this.#journal
  }

  fileAt(path: string): FileNode {
    const node = this.#root.find(path)
    if (node === undefined) throw new DiskError('ENOENT', `${path}: no such file`)
    if (node instanceof DirectoryNode) throw new DiskError('EISDIR', `${path} is a directory`)
    return node
  }

  /** Returns the length to which `file` may grow within the capacity, at most `length`. */
  allowedLength(file: FileNode, length: number): number {
    if (this.capacityBytes === Infinity) return length
    let used = 0
    for (const other of this.#root.files()) if (other !== file) used += other.length
    const allowed = Math.max(file.length, this.capacityBytes - used)
    if (length > allowed) this.counts.fullDisk += 1
    return Math.min(length, allowed)
  }

  /** Throws ENOSPC when no inode is free for a new file. */
  requireInode(path: string): void {
    if (this.capacityInodes === Infinity || this.usedInodes < this.capacityInodes) return
    this.counts.fullDisk += 1
    throw new DiskError('ENOSPC', `no inode is left for ${path}`)
  }

  drawFault(fault: keyof DiskFaults): boolean {
    return this.faultProbabilities[fault] > 0 && this.#random.chance(this.faultProbabilities[fault])
  }

  /** Waits as long as a call takes. Never resolves if the process has ended. */
  waitForCall(mount: Mount, kind: 'call' | 'sync'): Promise<void> {
    return new Promise((resolve) => {
      if (!mount.isAlive) return
      if (this.#after === undefined) return resolve()
      const delayMsMin = kind === 'sync' ? this.syncDelayMs : 0
      this.#after(delayMsMin + this.#random.fraction() * this.#durationMsMax(kind), () => {
        if (mount.isAlive) resolve()
      })
    })
  }

  #durationMsMax(kind: 'call' | 'sync'): number {
    if (kind === 'call') return callMsMax
    if (!this.drawFault('stalledSync')) return syncMsMax
    this.counts.stalledSyncs += 1
    return stallMsMax
  }

  /**
   * After a failed sync, the kernel treats the pages as written although the disk does not have them. So a
   * second sync succeeds and writes nothing.
   */
  failSync(file: FileNode): never {
    this.counts.failedSyncs += 1
    file.resolveUnsynced(this.#random, this.counts, { keepView: true })
    throw new DiskError('EIO', 'the writes did not reach the disk', undefined, true)
  }

  /** The number of bytes that a failing write stores before it fails. */
  partialLength(length: number): number {
    return this.#random.integer(0, length)
  }
}

/** The disk as one process sees it. `isAlive` is false after the process has ended. */
class Mount implements Disk {
  isAlive = true
  readonly openFiles = new Set<OpenFile>()
  readonly #disk: SimulatedDisk

  constructor(disk: SimulatedDisk) {
    this.#disk = disk
  }

  async open(path: string, options: { create: boolean }): Promise<DiskFile> {
    await this.#beginCall(path)
    if (options.create) {
      const { directory, name } = this.#disk.root.parentOf(path)
      if (directory.entries.has(name)) throw new DiskError('EEXIST', `${path} already exists`)
      this.#disk.requireInode(path)
      this.#disk.journal.record([{ directory, name, node: new FileNode() }])
    }
    const file = new OpenFile(this.#disk, this, path, this.#disk.fileAt(path))
    this.openFiles.add(file)
    return file
  }

  async readFile(path: string): Promise<Uint8Array> {
    await this.#beginCall(path)
    const file = this.#disk.fileAt(path)
    return new OpenFile(this.#disk, this, path, file).read(0, file.length)
  }

  async list(path: string): Promise<readonly string[]> {
    await this.#beginCall(path)
    const node = this.#disk.root.find(path)
    if (node === undefined) return []
    if (node instanceof FileNode) throw new DiskError('ENOTDIR', `${path} is a file`)
    return [...node.entries.keys()].toSorted()
  }

  async exists(path: string): Promise<boolean> {
    await this.#beginCall(path)
    return this.#disk.root.find(path) !== undefined
  }

  async makeDirectory(path: string): Promise<void> {
    await this.#beginCall(path)
    let directory = this.#disk.root
    for (const name of path.split('/').filter((part) => part !== '')) {
      const found = directory.entries.get(name)
      if (found instanceof FileNode) throw new DiskError('EEXIST', `${path}: a file is in the way`)
      if (found === undefined) this.#disk.requireInode(path)
      const node = found ?? new DirectoryNode()
      if (found === undefined) this.#disk.journal.record([{ directory, name, node }])
      directory = node
    }
  }

  async rename(from: string, to: string): Promise<void> {
    await this.#beginCall(from, to)
    const source = this.#disk.root.parentOf(from)
    const target = this.#disk.root.parentOf(to)
    const node = source.directory.entries.get(source.name)
    if (node === undefined) throw new DiskError('ENOENT', `${from}: no such file`)
    if (source.directory === target.directory && source.name === target.name) return
    const replaced = target.directory.entries.get(target.name)
    if (replaced instanceof DirectoryNode && replaced.entries.size > 0) {
      throw new DiskError('ENOTEMPTY', `${to} is not empty`)
    }
    // The two changes are one record, because a rename is atomic: a crash keeps both changes or neither.
    this.#disk.journal.record([
      { ...source, node: undefined },
      { ...target, node },
    ])
  }

  async remove(path: string): Promise<void> {
    await this.#beginCall(path)
    if (this.#disk.root.find(path) === undefined) return
    const { directory, name } = this.#disk.root.parentOf(path)
    const node = directory.entries.get(name)
    if (node instanceof DirectoryNode) this.#removeChildren(node)
    this.#disk.journal.record([{ directory, name, node: undefined }])
  }

  async syncDirectory(path: string): Promise<void> {
    assertInside(path)
    await this.#disk.waitForCall(this, 'sync')
    const node = this.#disk.root.find(path)
    if (node === undefined) throw new DiskError('ENOENT', `${path}: no such directory`)
    if (node instanceof FileNode) throw new DiskError('ENOTDIR', `${path} is a file`)
    if (this.#disk.drawFault('failedSync')) {
      this.#disk.counts.failedSyncs += 1
      throw new DiskError('EIO', 'the directory entries did not reach the disk', undefined, true)
    }
    this.#disk.journal.sync(node)
  }

  async freeBytes(): Promise<number> {
    await this.#disk.waitForCall(this, 'call')
    return this.#disk.capacityBytes - this.#disk.usedBytes
  }

  #removeChildren(directory: DirectoryNode): void {
    for (const [name, node] of directory.entries) {
      if (node instanceof DirectoryNode) this.#removeChildren(node)
      this.#disk.journal.record([{ directory, name, node: undefined }])
    }
  }

  #beginCall(...paths: string[]): Promise<void> {
    for (const path of paths) assertInside(path)
    return this.#disk.waitForCall(this, 'call')
  }
}

class OpenFile implements DiskFile {
  readonly path: string
  readonly #disk: SimulatedDisk
  readonly #mount: Mount
  readonly #file: FileNode
  #closed = false

  constructor(disk: SimulatedDisk, mount: Mount, path: string, file: FileNode) {
    this.#disk = disk
    this.#mount = mount
    this.path = path
    this.#file = file
  }

  async read(offset: number, length: number): Promise<Uint8Array> {
    await this.#beginCall()
    if (this.#disk.drawFault('failedRead')) {
      this.#disk.counts.failedReads += 1
      throw new DiskError('EIO', `${this.path} cannot be read`)
    }
    return this.#file.read(offset, length)
  }

  async write(offset: number, bytes: Uint8Array): Promise<void> {
    // The file gets the bytes as they are now, even if the caller changes its buffer during the call.
    const copy = pooledBytes(bytes.length)
    copy.set(bytes)
    await this.#beginCall()
    if (this.#disk.drawFault('failedWrite')) {
      this.#disk.counts.failedWrites += 1
      this.#file.write(offset, copy.subarray(0, this.#disk.partialLength(copy.length)))
      throw new DiskError('EIO', `${this.path} cannot be written`)
    }
    this.#writeWithinCapacity(offset, copy)
  }

  async allocate(length: number): Promise<void> {
    await this.#beginCall()
    const size = this.#file.length
    if (length > size) this.#writeWithinCapacity(size, zeros(length - size))
  }

  async truncate(length: number): Promise<void> {
    await this.#beginCall()
    this.#file.truncate(length)
  }

  async size(): Promise<number> {
    await this.#beginCall()
    return this.#file.length
  }

  async sync(): Promise<void> {
    this.#requireOpen()
    const mark = this.#file.mark()
    await this.#disk.waitForCall(this.#mount, 'sync')
    if (this.#disk.drawFault('failedSync')) this.#disk.failSync(this.#file)
    this.#file.sync(mark)
  }

  async close(): Promise<void> {
    await this.#beginCall()
    this.#closed = true
    this.#mount.openFiles.delete(this)
  }

  #writeWithinCapacity(offset: number, bytes: Uint8Array): void {
    const end = this.#disk.allowedLength(this.#file, offset + bytes.length)
    const fittingBytes = Math.max(0, Math.min(bytes.length, end - offset))
    this.#file.write(offset, bytes.subarray(0, fittingBytes))
    if (fittingBytes < bytes.length)
      throw new DiskError('ENOSPC', `no space is left for ${this.path}`)
  }

  #requireOpen(): void {
    if (this.#closed) throw new DiskError('EBADF', `${this.path} is closed`)
  }

  #beginCall(): Promise<void> {
    this.#requireOpen()
    return this.#disk.waitForCall(this.#mount, 'call')
  }
}

function assertInside(path: string): void {
  const inside = !path.startsWith('/') && !path.split('/').includes('..')
  assert(inside, 'a path on a disk is relative and stays in its directory')
}
