/** The files in which the command line keeps its settings for one user. Names are relative, such as `contexts/a.json`. */
export interface ConfigFiles {
  /** The path of a file, for messages. */
  pathOf(name: string): string
  /** Undefined when there is no such file. Rejects with JGD_USAGE when the file cannot be read. */
  read(name: string): Promise<string | undefined>
  /** The sorted names in a folder. Empty when there is no such folder. Rejects like `read`. */
  list(folder: string): Promise<readonly string[]>
  /**
   * Creates or replaces a file that only this user can read. A reader sees the old text or the new one, even after
   * a crash. Rejects with JGD_USAGE.
   */
  write(name: string, text: string): Promise<void>
  /** Ignores a missing file. Rejects with JGD_USAGE. */
  remove(name: string): Promise<void>
}
