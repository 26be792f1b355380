/**
 * The `VolumeStore` of a simulated machine. Each method takes several steps, with simulated time between them, and stops
 * where it is when its process ends. What a step has done survives a loss of power.
 */
import { assert } from '../../../../src/base/assert.ts'
import { fromUtf8, utf8 } from '../../../../src/base/encoding/bytes.ts'
import { JangadaError } from '../../../../src/base/errors.ts'
import type { PoolFault, AsideCause } from '../../../../src/base/units/volume-policy.ts'
import type { SeededRandom } from '../../../support/random.ts'
import type { Clock } from '../../../../src/ports/clock.ts'
import type {
  Bytes,
  SnapshotName,
  StoredData,
  TreeName,
  VolumeDescription,
  VolumeStore,
} from '../../../../src/ports/engine/volume-store.ts'
import type { SimulatedEngine } from './engine.ts'
import {
  type Directories,
  type Directory,
  lineBytes,
  type Snapshot,
  type Tree,
  type VolumeDisk,
} from './volumes.ts'

/** A `VolumeStore` that holds nothing. */
export function noVolumeStore(): VolumeStore {
  const refuse = (): never => {
    throw new JangadaError('JGD_NOT_FOUND', 'this node cannot copy volumes')
  }
  return {
    list: async () => ({ trees: [], snapshots: [], aside: [] }),
    findPoolFault: async () => undefined,
    takeStuckVolume: () => undefined,
    reserve: refuse,
    describe: refuse,
    readVolume: refuse,
    checkArchive: refuse,
    writeVolume: refuse,
    install: refuse,
    release: refuse,
    setTreeAside: refuse,
    locate: refuse,
    deleteTree: refuse,
    deleteAside: refuse,
    takeSnapshot: refuse,
    createTree: refuse,
    streamVersion: refuse,
    send: refuse,
    receive: refuse,
    deleteSnapshot: refuse,
    requireWholeSnapshots: refuse,
  }
}

/** What stands for a tar archive of a volume with this content. */
export const archiveOf = (lines: readonly string[]): Uint8Array => utf8(JSON.stringify(lines))

/** The content of an archive. Throws JGD_COMMAND_FAILED if it is cut short. */
export const linesOf = (archive: Uint8Array): string[] => parse(archive, 'tar') as string[]

/** What stands for the stream of `btrfs send`. Each volume keeps the first lines of the parent's, and adds others. */
interface SendStream extends Omit<Snapshot, 'directories'> {
  readonly parent: number | undefined
  readonly changes: readonly (Directory & { readonly name: string; readonly kept: number })[]
}

/** The part of a machine's store that outlives its processes: what tests set, and what they observe. */
export class VolumeTools {
  /** False for a machine without the programs for a pool. */
  hasBtrfs = true
  /** True while the trees in the pool have a subvolume, which snapshots leave out. */
  hasNestedSubvolume = false
  streamVersion = 2
  /** The volumes that somebody has created with driver options. */
  readonly withOptions = new Set<string>()
  /** `receive` rejects with this for a stream that has a parent, until a full one has arrived. */
  changesError: JangadaError | undefined
  /** The longest time that one step takes, such as sending one chunk. */
  stepMsMax = 20
  /** How long it takes to find the size of a volume. */
  measureMs = 0
  /** How long `findPoolFault` takes. */
  testWriteMs = 0
  /** Each stream that `send` has begun. */
  readonly sent: {
    readonly isIncremental: boolean
    readonly lines: number
    readonly version: number
  }[] = []
  /** Called before each step that changes or sends data. It may end the process, and then the step is not done. */
  onStep: (step: string) => void = () => undefined
  /** Called after data was deleted that a container may have written. */
  onDelete: (directories: Directories) => void = () => undefined
}

const chunksPerStream = 3

export class SimulatedVolumeStore implements VolumeStore {
  readonly #engine: SimulatedEngine
  readonly #tools: VolumeTools
  readonly #clock: Pick<Clock, 'after' | 'wallMs'>
  readonly #random: SeededRandom

  /** `clock` is the clock of the process that uses the store. */
  constructor(
    engine: SimulatedEngine,
    clock: Pick<Clock, 'after' | 'wallMs'>,
    random: SeededRandom,
  ) {
    this.#engine = engine
    this.#tools = engine.volumeTools
    this.#clock = clock
    this.#random = random
  }

  get #disk(): VolumeDisk {
    return this.#engine.volumes
  }

  async list(): Promise<StoredData> {
    const disk = this.#disk
    if (disk.pool === 'unmounted') {
      await this.#step('mount')
      disk.pool = 'mounted'
    }
    const { usedBytes, freeBytes } = disk
    const stored = {
      trees: [...disk.trees].map(([id, { isPooled, wasInstalled, directories, handedOver }]) => {
        const volumes = [...directories.keys(), ...handedOver].toSorted()
        return { id, isPooled, wasInstalled, volumes }
      }),
      snapshots: [...disk.snapshots.values()].map(({ set, id }) => ({ set, id })),
      aside: [...disk.aside].map(([id, directories]) => {
        const volumes = [...directories.keys()].filter((name) => !name.includes(' ')).toSorted()
        return {
          id,
          path: `/var/lib/jangada/volumes/aside/${id}`,
          volumes,
          ...disk.asideFacts.get(id)!,
        }
      }),
      ...(disk.pool === 'mounted' && { pool: { usedBytes, freeBytes } }),
    }
    await this.#wait(2)
    return stored
  }

  async reserve(isPooled: boolean, bytes: number): Promise<void> {
    await this.#wait(2)
    if (isPooled && !this.#tools.hasBtrfs)
      throw new JangadaError('JGD_TOOL_MISSING', 'the pool needs the program btrfs')
    this.#requireSpace(bytes / lineBytes)
    if (!isPooled || this.#disk.pool === 'mounted') return
    await this.#step('mount')
    this.#disk.pool = 'mounted'
  }

  async findPoolFault(): Promise<PoolFault | undefined> {
    if (this.#tools.testWriteMs > 0) await this.#wait(0, this.#tools.testWriteMs)
    if (this.#disk.isPoolReadOnly) return 'MountedReadOnly'
    return this.#disk.isPoolFileDeleted ? 'FileDeleted' : undefined
  }

  takeStuckVolume(): undefined {
    return undefined
  }

  async describe(volume: string, measures: boolean): Promise<VolumeDescription | undefined> {
    await this.#wait(2, measures ? this.#tools.measureMs : 0)
    if (this.#tools.withOptions.has(volume))
      throw new JangadaError('JGD_VOLUME_TIED', `volume ${volume} has the option type`)
    const containers = this.#engine.usersOf(volume)
    const directory = this.#disk.volumes.get(volume)?.directory
    if (directory === undefined) return undefined
    const bytes = measures ? this.#find(volume, undefined).lines.length * lineBytes : 0
    return { labels: directory.labels, bytes, containers }
  }

  async *readVolume(volume: string, tree: string | undefined, signal: AbortSignal): Bytes {
    await this.#step('read')
    yield* this.#chunks(archiveOf(this.#find(volume, tree).lines), signal)
  }

  async checkArchive(archive: Bytes, signal: AbortSignal): Promise<void> {
    linesOf(await this.#collect(archive, signal))
  }

  async writeVolume(
    { id, isPooled }: TreeName,
    { name, labels }: { readonly name: string; readonly labels: Directory['labels'] },
    content: Bytes | 'engine' | 'empty',
    signal: AbortSignal,
  ): Promise<void> {
    await this.#step('create tree')
    if (isPooled) this.#requirePool()
    const tree = this.#disk.trees.get(id) ?? newTree(isPooled, new Map())
    assert(!tree.wasInstalled, 'nothing is written to a tree that was installed')
    this.#disk.trees.set(id, tree)
    let lines: string[] = []
    if (content === 'engine') lines = [...this.#find(name, undefined).lines]
    else if (content !== 'empty') lines = linesOf(await this.#collect(content, signal))
    await this.#step('add volume')
    signal.throwIfAborted()
    this.#requireSpace(lines.length)
    tree.directories.set(name, { lines, labels })
  }

  async install(id: string, asideId: string): Promise<void> {
    await this.#step('mark installed')
    const { volumes } = this.#disk
    const tree = this.#tree(id)
    tree.wasInstalled = true
    for (const [name, directory] of [...tree.directories]) {
      if (volumes.get(name)?.tree === id) continue
      await this.release([name], asideId)
      await this.#step('install volume')
      this.#requireUnused(name)
      volumes.set(name, { directory, ...(tree.isPooled && { tree: id }) })
      if (tree.isPooled) continue
      tree.directories.delete(name)
      tree.handedOver.add(name)
    }
  }

  async release(names: readonly string[], id: string): Promise<void> {
    for (const name of names) {
      await this.#step('release')
      this.#requireUnused(name)
      const volume = this.#disk.volumes.get(name)
      if (volume !== undefined && volume.tree === undefined)
        this.#setAside(id, name, volume.directory, 'operation')
      this.#disk.remove(name)
    }
  }

  async setTreeAside(id: string, cause: AsideCause): Promise<void> {
    const own = [...this.#disk.volumes].flatMap(([name, { tree }]) => (tree === id ? name : []))
    await this.release(own, id)
    await this.#step('set tree aside')
    this.#requireWritable()
    if (cause !== 'operation') this.#requireSpace(0)
    for (const [name, directory] of this.#disk.trees.get(id)?.directories ?? [])
      this.#setAside(id, name, directory, cause)
    this.#disk.trees.delete(id)
  }

  async locate(what: string | SnapshotName): ReturnType<VolumeStore['locate']> {
    await this.#wait(2)
    const isTree = typeof what === 'string'
    const { directories } = isTree ? this.#tree(what) : this.#snapshot(what)
    const path = `/var/lib/jangada/volumes/${isTree ? `trees/${what}` : `snapshots/${keyOf(what)}`}`
    return { path, volumes: [...directories.keys()].toSorted(), sinceMs: 0 }
  }

  async deleteTree(id: string): Promise<void> {
    await this.#step('delete tree')
    const tree = this.#disk.trees.get(id)
    assert(tree?.isPooled !== true || !tree.wasInstalled, 'an installed tree is only set aside')
    this.#disk.trees.delete(id)
  }

  async deleteAside(id: string): Promise<void> {
    await this.#step('delete old data')
    const directories = this.#disk.aside.get(id)
    this.#disk.aside.delete(id)
    this.#disk.asideFacts.delete(id)
    if (directories !== undefined) this.#tools.onDelete(directories)
  }

  async takeSnapshot(tree: string, { set, id }: SnapshotName): Promise<void> {
    await this.#step('take snapshot')
    this.#requireWritable()
    this.#requireSpace(0)
    const directories = copyOf(this.#tree(tree).directories)
    const snapshot = { set, id, uuid: this.#random.uint32(), directories }
    if (!this.#disk.snapshots.has(keyOf(snapshot)))
      this.#disk.snapshots.set(keyOf(snapshot), snapshot)
  }

  async requireWholeSnapshots(tree: string): Promise<void> {
    await this.#wait(2)
    this.#tree(tree)
    if (this.#tools.hasNestedSubvolume)
      throw new JangadaError('JGD_VOLUME_INCOMPLETE', 'a snapshot leaves out a subvolume')
  }

  async createTree(id: string, from: SnapshotName): Promise<void> {
    await this.#step('create tree')
    assert(this.#disk.trees.get(id)?.wasInstalled !== true, 'an installed tree is not replaced')
    this.#requireWritable()
    this.#requireSpace(0)
    this.#disk.trees.set(id, newTree(true, copyOf(this.#snapshot(from).directories)))
  }

  async streamVersion(): Promise<number> {
    return this.#tools.streamVersion
  }

  async *send(...[name, parentId, signal, versionMax = 1]: Parameters<VolumeStore['send']>): Bytes {
    await this.#step('send')
    const { directories, ...snapshot } = this.#snapshot(name)
    const parent = parentId === undefined ? undefined : this.#snapshot({ ...name, id: parentId })
    const changes = [...directories].map(([volume, { lines, labels }]) => {
      const before = parent?.directories.get(volume)?.lines ?? []
      const differsAt = lines.findIndex((line, at) => line !== before[at])
      const kept = differsAt < 0 ? lines.length : differsAt
      return { name: volume, labels, kept, lines: lines.slice(kept) }
    })
    const lines = changes.reduce((sum, change) => sum + change.lines.length, 0)
    const version = Math.min(versionMax, this.#tools.streamVersion)
    this.#tools.sent.push({ isIncremental: parent !== undefined, lines, version })
    const stream: SendStream = { ...snapshot, parent: parent?.uuid, changes }
    yield* this.#chunks(utf8(JSON.stringify(stream)), signal)
  }

  async receive(name: SnapshotName, bytes: Bytes, signal: AbortSignal): Promise<void> {
    const stream = parse(await this.#collect(bytes, signal), 'btrfs receive') as SendStream
    await this.#step('add snapshot')
    signal.throwIfAborted()
    this.#requirePool()
    const { parent: uuid, changes, ...snapshot } = stream
    if (keyOf(snapshot) !== keyOf(name)) throw failed('the stream has another snapshot')
    const parent = this.#disk.snapshots.values().find((each) => each.uuid === uuid)
    if (uuid !== undefined && parent === undefined) throw failed('cannot find parent subvolume')
    if (parent === undefined) this.#tools.changesError = undefined
    if (this.#tools.changesError !== undefined) throw this.#tools.changesError
    this.#requireSpace(changes.reduce((sum, { lines }) => sum + lines.length, 0))
    const directories: Directories = new Map()
    for (const { name: volume, labels, kept, lines } of changes) {
      const before = parent?.directories.get(volume)?.lines.slice(0, kept) ?? []
      directories.set(volume, { labels, lines: [...before, ...lines] })
    }
    this.#disk.snapshots.set(keyOf(name), { ...snapshot, directories })
  }

  async deleteSnapshot(name: SnapshotName): Promise<void> {
    await this.#step('delete snapshot')
    this.#requireWritable()
    this.#disk.snapshots.delete(keyOf(name))
  }

  /** Never resolves after the process has ended. */
  #wait(msMax: number, extraMs = 0): Promise<void> {
    const ms = this.#random.fraction() * msMax + extraMs
    return new Promise((resolve) => this.#clock.after(ms, resolve))
  }

  #step(name: string): Promise<void> {
    this.#tools.onStep(name)
    return this.#wait(this.#tools.stepMsMax)
  }

  async *#chunks(bytes: Uint8Array, signal: AbortSignal): Bytes {
    const size = Math.min(32_768, Math.ceil(bytes.length / chunksPerStream))
    for (let at = 0; at < bytes.length; at += size) {
      await this.#step('send chunk')
      signal.throwIfAborted()
      yield bytes.subarray(at, at + size)
    }
  }

  async #collect(bytes: Bytes, signal: AbortSignal): Promise<Uint8Array> {
    const chunks: Uint8Array[] = []
    for await (const chunk of bytes) {
      signal.throwIfAborted()
      chunks.push(chunk)
    }
    return Buffer.concat(chunks)
  }

  /** Data that was set aside under this id before is not overwritten. */
  #setAside(id: string, name: string, directory: Directory, cause: AsideCause): void {
    this.#disk.asideFacts.set(id, { sinceMs: Math.floor(this.#clock.wallMs()), cause })
    const group: Directories = this.#disk.aside.get(id) ?? new Map()
    this.#disk.aside.set(id, group)
    group.set(group.has(name) ? `${name} ${group.size}` : name, directory)
  }

  #find(volume: string, tree: string | undefined): Directory {
    const own = this.#disk.volumes.get(volume)
    const home = tree ?? own?.tree
    const found = home === undefined ? own?.directory : this.#tree(home).directories.get(volume)
    if (found === undefined) throw failed(`volume ${volume}: no such directory`)
    return found
  }

  #tree(id: string): Tree {
    const tree = this.#disk.trees.get(id)
    if (tree === undefined) throw failed(`tree ${id}: no such directory`)
    return tree
  }

  #snapshot(name: SnapshotName): Snapshot {
    const snapshot = this.#disk.snapshots.get(keyOf(name))
    if (snapshot === undefined) throw failed(`snapshot ${keyOf(name)}: no such directory`)
    return snapshot
  }

  #requirePool(): void {
    if (this.#disk.pool !== 'mounted') throw failed('the pool is not mounted')
    this.#requireWritable()
  }

  #requireWritable(): void {
    if (this.#disk.isPoolReadOnly) throw failed('Read-only file system')
  }

  #requireSpace(lines: number): void {
    if (this.#disk.freeBytes <= lines * lineBytes)
      throw new JangadaError('JGD_VOLUME_NO_SPACE', 'the disk has too little space')
  }

  #requireUnused(volume: string): void {
    const [user] = this.#engine.usersOf(volume)
    if (user !== undefined)
      throw new JangadaError('JGD_CONFLICT', `the container ${user.name} uses volume ${volume}`)
  }
}

const keyOf = ({ set, id }: SnapshotName): string => `${set}/${id}`

const failed = (message: string): JangadaError => new JangadaError('JGD_COMMAND_FAILED', message)

const newTree = (isPooled: boolean, directories: Directories): Tree => ({
  isPooled,
  directories,
  handedOver: new Set(),
  wasInstalled: false,
})

const copyOf = (directories: Directories): Directories =>
  new Map([...directories].map(([name, each]) => [name, { ...each, lines: [...each.lines] }]))

function parse(bytes: Uint8Array, program: string): unknown {
  try {
    return JSON.parse(fromUtf8(bytes))
  } catch {
    throw failed(`${program}: unexpected end of the stream`)
  }
}
