/** A disk of this machine, and what is on it. */
export interface BlockDevice {
  /** The kernel's name, such as `sda` or `nvme0n1`. */
  readonly name: string
  readonly bytes: number
  readonly isReadOnly: boolean
  /** A USB stick, a memory card, or another disk that somebody may take away. */
  readonly isRemovable: boolean
  /** The disk is in a storage network (Fibre Channel, iSCSI, NVMe over fabrics). Other machines may use it too. */
  readonly isInStorageNetwork: boolean
  /** The disk has moving parts, so it is slow. */
  readonly isRotational: boolean
  /** The disk has a mounted file system or swap, or is part of a RAID or a volume group. */
  readonly isInUse: boolean
  /**
   * The types of all partition tables, file systems, volume groups and RAIDs that `wipefs` finds. Undefined
   * when the disk cannot be read.
   */
  readonly signatures: readonly string[] | undefined
  /** The disk has no known signature, but has non-zero data where signatures are normally stored. */
  readonly hasUnknownData: boolean
  /** Undefined when Jangada has not prepared the disk. */
  readonly label: DiskLabel | undefined
}

export type DiskLabel =
  /** The preparation was interrupted, and nothing else is on the disk. */
  | { readonly kind: 'unfinished' }
  | {
      readonly kind: 'complete'
      readonly clusterId: string
      readonly machineId: string
      /** The UUID of the file system. Each preparation creates a new one. */
      readonly diskId: string
      /** When Jangada partitioned and formatted the disk, in ms since 1970. */
      readonly preparedMs: number
    }
