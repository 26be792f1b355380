/** One file of an archive. Files arrive one after the other. */
export interface ArchiveEntry {
  readonly name: string
  /** The number of bytes in `content`. */
  readonly size: number
  /** The caller must read it once, to its end, before it asks for the next entry. */
  readonly content: AsyncIterable<Uint8Array>
}

/** Unpacks a compressed archive as its bytes arrive. */
export type Unpack = (source: AsyncIterable<Uint8Array>) => AsyncIterable<ArchiveEntry>
