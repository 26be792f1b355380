import type { ResultFile } from '../../base/units/jobs.ts'

/**
 * The directories that job instances mount to write their results. Their names are hexadecimal. The directories survive
 * a restart of this process. Methods reject with the errors of the file system.
 */
export interface ResultDirectories {
  list(): Promise<readonly string[]>
  /** Creates an empty directory in which every user may write. Resolves with its path as the engine sees it. */
  create(name: string): Promise<string>
  /**
   * Whether the content exceeds `jobLimits`, or has a path that is too long or not UTF-8. Reads no file contents, so it
   * can be called while the container is running.
   */
  isTooLarge(name: string): Promise<boolean>
  /**
   * The regular files, sorted by name. Symbolic links and special files are left out. Undefined if `isTooLarge` is
   * true. The container must have exited.
   */
  read(name: string): Promise<readonly ResultFile[] | undefined>
  /** Does nothing when the directory is absent. */
  remove(name: string): Promise<void>
}
