/**
 * The numbered files in memory to which this machine's proxies append their requests. They survive a restart of this
 * process, but not a reboot. A proxy can neither create nor replace a file.
 */
export interface AccessLogFiles {
  /** As the container engine sees it. */
  readonly directory: string
  /** The lowest number comes first. */
  list(): Promise<readonly AccessLogFile[]>
  /** Creates the file for the user `uid` unless it exists, and makes the name `link` lead to it. */
  begin(number: number, writer: { readonly uid: number; readonly link: string }): Promise<void>
  /** `length` bytes, or fewer at the end of the file. Empty if the file is gone. */
  read(number: number, offset: number, length: number): Promise<Uint8Array>
  /** Does nothing if the file is gone. */
  remove(number: number): Promise<void>
}

export interface AccessLogFile {
  readonly number: number
  readonly bytes: number
}
