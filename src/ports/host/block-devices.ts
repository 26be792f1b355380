/** Access to the machine's disks, including the one that holds the node's state. */
import type { BlockDevice } from '../../base/machines/block-device.ts'

export interface BlockDevices {
  /** Lists all disks, but not partitions or virtual devices. Never writes to a disk. */
  list(): Promise<readonly BlockDevice[]>
  /**
   * Deletes everything on the disk, and creates the partitions and an empty file system. The disk's label marks it as
   * `unfinished` until `finish` is called. Rejects when the disk is in use, when another machine has claimed it, or when
   * a write fails. `replaces`: the id of the finished disk that an operator allows erasing.
   */
  prepare(
    name: string,
    label: {
      readonly clusterId: string
      readonly machineId: string
      readonly preparedMs: number
      readonly replaces?: string | undefined
    },
  ): Promise<void>
  /** Marks the disk as finished in its label. The caller must first make everything on the file system durable. */
  finish(name: string): Promise<void>
  /**
   * Makes any repairs that cannot lose data, then mounts the file system. Rejects when it is still damaged.
   * Creates `directory`.
   */
  mount(name: string, directory: string): Promise<void>
  /**
   * Mounts the partition for the pool of volumes, if the disk has one. Creates `directory`, and the symbolic link `link` to
   * it. The link is made first, so that a pool that cannot be mounted is not taken for a missing one.
   */
  mountPool(name: string, directory: string, link: string): Promise<void>
  /**
   * Mounts the file system without any write, so that a machine that is currently using it is not disturbed.
   * The last changes before a power cut may be missing. Creates `directory`.
   */
  mountReadOnly(name: string, directory: string): Promise<void>
  /** Bind-mounts the directory `from` at `to`. Creates both. */
  bind(from: string, to: string): Promise<void>
  /** Flushes all pending writes before unmounting. */
  unmount(directory: string): Promise<void>
}
