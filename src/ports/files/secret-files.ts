/**
 * Stores the secrets of units as files on an in-memory file system, for containers to mount. The files
 * survive a restart of this process, but not a reboot.
 */
export interface SecretFiles {
  /** The names of all units that have files. */
  units(): Promise<readonly string[]>
  /** The contents of the unit's files, by name. Empty when it has none. */
  read(unit: string): Promise<ReadonlyMap<string, Uint8Array>>
  /**
   * Replaces all files of the unit. A container that has already mounted a file keeps seeing the old content.
   * Resolves with the directory of the files, as the container engine sees it. Rejects if a file cannot be
   * written, or if the directory is backed by a disk instead of memory.
   */
  write(unit: string, files: readonly SecretFile[]): Promise<string>
  /** Removes all files of the unit. */
  remove(unit: string): Promise<void>
}

export interface SecretFile {
  readonly name: string
  readonly bytes: Uint8Array
  readonly uid: number
  readonly gid: number
  readonly mode: number
}
