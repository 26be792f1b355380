/**
 * The volumes on the disk of a simulated engine, with their contents. A volume's content is a list of lines, and a
 * container appends numbered lines to it (the program `append`). `volume-store.ts` moves and copies the data.
 */
import { EngineRefusal } from '../../../../src/base/errors.ts'
import type { Volumes } from '../../../../src/ports/engine/volumes.ts'
import type { AsideData } from '../../../../src/ports/engine/volume-store.ts'

/** A stub for an agent whose images declare no volumes, on an engine that nobody prunes. */
export const noVolumes: Volumes = {
  declaredBy: async () => [],
  list: async () => [],
  remove: async () => true,
  hold: async () => undefined,
  held: async () => [],
  release: async () => undefined,
}

/** The space that one line takes on the disk. */
export const lineBytes = 4096

/** The data of one volume. A running container keeps writing to it when it is renamed. */
export interface Directory {
  readonly lines: string[]
  readonly labels: Readonly<Record<string, string>>
}
export type Directories = Map<string, Directory>

export interface Tree {
  readonly isPooled: boolean
  readonly directories: Directories
  /** The volumes whose data a plain tree has handed to the engine. */
  readonly handedOver: Set<string>
  wasInstalled: boolean
}

export interface Snapshot {
  readonly set: string
  readonly id: string
  /** As in btrfs, a stream names its parent by an id that no other snapshot has. */
  readonly uuid: number
  readonly directories: Directories
}

export class VolumeDisk {
  /** The engine's volumes. `tree` is the tree in the pool to which a volume points. */
  readonly volumes = new Map<string, { readonly directory: Directory; readonly tree?: string }>()
  /** By volume: its `VolumeHold.unit`. */
  readonly holds = new Map<string, string>()
  readonly trees = new Map<string, Tree>()
  /** By `SET/ID`. */
  readonly snapshots = new Map<string, Snapshot>()
  readonly aside = new Map<string, Directories>()
  /** Has the keys of `aside`. */
  readonly asideFacts = new Map<string, Pick<AsideData, 'sinceMs' | 'cause'>>()
  /** After a boot, the pool is `unmounted`. */
  pool: 'none' | 'unmounted' | 'mounted' = 'none'
  /** As after a disk error. */
  isPoolReadOnly = false
  /** Only `findPoolFault` notices this. */
  isPoolFileDeleted = false
  /** At 0, the disk is full. */
  capacityBytes = 2 ** 40

  /** The snapshots of a set share their data with each other. */
  get usedBytes(): number {
    const count = (all: Iterable<Directory>): number =>
      [...all].reduce((sum, { lines }) => sum + lines.length, 0)
    const bySet = new Map<string, number>()
    for (const { set, directories } of this.snapshots.values())
      bySet.set(set, Math.max(bySet.get(set) ?? 0, count(directories.values())))
    const copied = bySet.values().reduce((sum, lines) => sum + lines, 0)
    return (count(this.#directories) + copied) * lineBytes
  }

  get freeBytes(): number {
    return Math.max(0, this.capacityBytes - this.usedBytes)
  }

  get #directories(): Set<Directory> {
    const groups = [...this.trees.values().map((tree) => tree.directories), ...this.aside.values()]
    const own = this.volumes.values().map(({ directory }) => directory)
    return new Set([...own, ...groups.flatMap((group) => [...group.values()])])
  }

  isReadOnly(name: string): boolean {
    return this.isPoolReadOnly && this.volumes.get(name)?.tree !== undefined
  }

  /** The content of the engine's volume. Undefined if the engine has no such volume. */
  read(name: string): readonly string[] | undefined {
    return this.volumes.get(name)?.directory.lines
  }

  /** The contents of all data of this volume that was set aside. */
  readAside(name: string): (readonly string[])[] {
    return [...this.aside.values()].flatMap((group) =>
      [...group].flatMap(([each, { lines }]) => (each.split(' ')[0] === name ? [lines] : [])),
    )
  }

  /** Same as `docker volume create`. Returns the volume's content, which a test may change. */
  create(name: string): string[] {
    if (!this.volumes.has(name)) this.volumes.set(name, { directory: { lines: [], labels: {} } })
    return this.volumes.get(name)!.directory.lines
  }

  /** Same as `docker volume rm`, after the removal of the hold. */
  remove(name: string): void {
    this.volumes.delete(name)
    this.holds.delete(name)
  }

  /** The data that a container gets when it starts. */
  mount(name: string): Directory {
    this.create(name)
    const { directory, tree } = this.volumes.get(name)!
    if (tree === undefined || (this.pool === 'mounted' && this.trees.has(tree))) return directory
    throw new EngineRefusal('JGD_BAD_REQUEST', `cannot mount volume ${name}: no such directory`)
  }

  /** Same as `cp -a` of the engine's directory. */
  copy(): VolumeDisk {
    const copy = new VolumeDisk()
    for (const [name, { directory }] of this.volumes) copy.create(name).push(...directory.lines)
    return copy
  }
}

/** The holds of an engine whose images declare no volumes. */
export const holdsOn = (disk: () => VolumeDisk): Volumes => ({
  ...noVolumes,
  hold: async (_clusterId, { volume, unit }) => {
    if (!disk().volumes.has(volume)) throw new EngineRefusal('JGD_BAD_REQUEST', 'no such volume')
    disk().holds.set(volume, unit)
  },
  held: async () => [...disk().holds].map(([volume, unit]) => ({ volume, unit })),
  release: async (volume) => void disk().holds.delete(volume),
})
