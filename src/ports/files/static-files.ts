/** The files for browsers that the build has put into the binary (`scripts/lib/static-files.mjs`). */

export interface StaticFile {
  /** The value of the header `content-type`. */
  readonly type: string
  /** Changes whenever the content changes. */
  readonly digest: string
  /** The content in gzip's format. All callers share the bytes, and must not write to them. */
  gzipped(): Promise<Uint8Array>
  /** The content itself, shared in the same way. */
  plain(): Promise<Uint8Array>
}

export interface StaticFiles {
  /** `path` may be any text from a client, such as `bench/boot.html`. Undefined if the site has no such file. */
  find(site: string, path: string): StaticFile | undefined
}
