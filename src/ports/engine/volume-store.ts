/**
 * The data of this machine's volumes. btrfs and tar carry the bytes.
 *
 * A **tree** is a directory with one subdirectory for each of its volumes. It is built out of the engine's sight, and
 * then installed. A tree in the **pool**, a btrfs file system, is a subvolume and stays the home of its volumes. Any
 * other tree hands its data to the engine when it is installed, and remains only as a marker.
 *
 * What a method has done is durable when it resolves. If it rejects, or the machine loses power, it can be repeated, and
 * `list` shows no partial volume and no partial snapshot. Methods reject with JGD_VOLUME_NO_SPACE, JGD_TOOL_MISSING,
 * JGD_COMMAND_FAILED or JGD_ENGINE_DOWN. `readVolume` and `writeVolume` reject with JGD_VOLUME_INCOMPLETE if they cannot
 * keep something, such as an extended attribute. Archives and streams leave some space to the volumes in use.
 */
import type { PoolFault, AsideCause } from '../../base/units/volume-policy.ts'

export interface VolumeStore {
  /** Mounts the pool if there is one, and lets it grow before it is full. Cheap enough to be called every second. */
  list(): Promise<StoredData>
  /** Undefined if the pool takes writes, is merely full, or does not exist. Hangs if the pool's disk does. */
  findPoolFault(): Promise<PoolFault | undefined>
  /**
   * A volume that the engine has refused to remove since the last call, although no container uses it. Only a restart of
   * the engine helps.
   */
  takeStuckVolume(): string | undefined
  /**
   * Checks that the programs and the space for `bytes` more are there. With `isPooled`, creates, mounts or grows the pool
   * as needed.
   */
  reserve(isPooled: boolean, bytes: number): Promise<void>
  /**
   * Undefined if the engine has no such volume. With `measures`, walks the volume to find its size. Rejects with
   * JGD_VOLUME_TIED for a volume with another driver or with driver options of the user's.
   */
  describe(volume: string, measures: boolean): Promise<VolumeDescription | undefined>

  /** A tar archive of the engine's volume, or of the volume in a tree that is not installed. */
  readVolume(volume: string, tree: string | undefined, signal: AbortSignal): Bytes
  /** Reads an archive as `writeVolume` does, but writes nothing. Rejects if it is malformed or cut short. */
  checkArchive(archive: Bytes, signal: AbortSignal): Promise<void>
  /**
   * Adds a volume to a tree, which is created if necessary. `content` is a tar archive, or `engine` for a copy of the
   * engine's volume of that name. Rejects if the archive is cut short.
   */
  writeVolume(
    tree: TreeName,
    volume: { readonly name: string; readonly labels: Labels },
    content: Bytes | 'engine' | 'empty',
    signal: AbortSignal,
  ): Promise<void>
  /**
   * Makes the tree's volumes the engine's volumes, after `release` for their names and `asideId`. Changes nothing that it has done
   * before, but creates the engine's volumes again if those of a tree in the pool were removed.
   */
  install(tree: string, asideId: string): Promise<void>
  /**
   * Removes the volumes from the engine, and ends their holds. The data of a plain volume is set aside under `id`. A tree
   * in the pool stays as it is. Rejects with JGD_CONFLICT while a container uses a volume.
   */
  release(volumes: readonly string[], id: string): Promise<void>
  /** Sets a tree of the pool aside under its id, and removes the engine's volumes that point into it. */
  setTreeAside(tree: string, cause: AsideCause): Promise<void>
  /** Describes a tree of the pool, or a snapshot, where it is. Needs no space. */
  locate(what: string | SnapshotName): Promise<Omit<AsideData, 'id' | 'cause'>>
  /** For a tree that was never installed, and for the marker of a plain one. */
  deleteTree(tree: string): Promise<void>
  deleteAside(id: string): Promise<void>

  takeSnapshot(tree: string, snapshot: SnapshotName): Promise<void>
  /** Rejects with JGD_VOLUME_INCOMPLETE if the tree has a subvolume in it, which a snapshot leaves out. */
  requireWholeSnapshots(tree: string): Promise<void>
  /** Creates a tree in the pool. It replaces a tree with this id that was never installed. */
  createTree(tree: string, from: SnapshotName): Promise<void>
  /** The newest format of streams that this machine's pool handles. Version 1 has zeros in place of new holes. */
  streamVersion(): Promise<number>
  /**
   * The stream of `btrfs send`. With `parent`, a snapshot of the same set, it has only the changes. `versionMax` is the
   * receiver's `streamVersion`, and 1 by default.
   */
  send(
    snapshot: SnapshotName,
    parent: string | undefined,
    signal: AbortSignal,
    versionMax?: number,
  ): Bytes
  /** Rejects, and keeps nothing, unless the stream is complete and has exactly this snapshot. */
  receive(snapshot: SnapshotName, stream: Bytes, signal: AbortSignal): Promise<void>
  deleteSnapshot(snapshot: SnapshotName): Promise<void>
}

export type Bytes = AsyncIterable<Uint8Array>
type Labels = Readonly<Record<string, string>>

export interface TreeName {
  readonly id: string
  readonly isPooled: boolean
}

export interface SnapshotName {
  readonly set: string
  readonly id: string
}

export interface StoredData {
  readonly trees: readonly StoredTree[]
  readonly snapshots: readonly SnapshotName[]
  readonly aside: readonly AsideData[]
  /** Absent without a pool. `freeBytes` includes the space into which the pool can grow. */
  readonly pool?: { readonly usedBytes: number; readonly freeBytes: number }
}

export interface StoredTree extends TreeName {
  readonly volumes: readonly string[]
  /** True from the moment at which `install` begins to change the engine. */
  readonly wasInstalled: boolean
}

/** Old data that only `deleteAside` or an operator deletes. */
export interface AsideData {
  readonly id: string
  /** In Unix milliseconds. */
  readonly sinceMs: number
  /** `operation` for the data of plain volumes. */
  readonly cause: AsideCause
  /** A directory with one subdirectory for each volume. */
  readonly path: string
  readonly volumes: readonly string[]
}

export interface VolumeDescription {
  readonly labels: Labels
  /** The space that the data takes on the disk; 0 unless it was measured. */
  readonly bytes: number
  /** The containers that mount the volume, except the one that holds it. */
  readonly containers: readonly {
    readonly name: string
    readonly isRunning: boolean
    /** The cluster that has created it, according to its labels. */
    readonly clusterId?: string | undefined
  }[]
}
