import type { ImageIdentity } from '../../base/machines/image-manifest.ts'

/** The operating system of a machine. Used to reboot it, and to upgrade its system image. */
export interface RunningSystem {
  /**
   * Makes the machine boot this system image from its disk. Resolves to false while the machine does not have the image
   * yet. Resolves to true immediately on a machine without boot slots. Rejects with JGD_DISK_FULL, JGD_DIGEST_MISMATCH
   * or `DiskError`; the machine then boots the same image as before.
   */
  storeBootSlot(image: ImageIdentity): Promise<boolean>
  /** Resolves when the machine has begun to shut down. Rejects with JGD_COMMAND_FAILED. */
  reboot(): Promise<void>
}
