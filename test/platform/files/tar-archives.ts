/** Small tar archives for tests. */
import { Readable } from 'node:stream'
import { type Header, pack } from 'tar-stream'
import { addEntry } from '../../../src/platform/files/archive.ts'

export type TarEntry = Partial<Header> & { readonly name: string; readonly text?: string }

/** The entries belong to the user of this process, so that they can be unpacked without root. */
export function tarOf(...entries: readonly TarEntry[]): AsyncIterable<Uint8Array> {
  const archive = pack()
  const owner = { uid: process.getuid?.() ?? 0, gid: process.getgid?.() ?? 0 }
  for (const { text = '', ...header } of entries) addEntry(archive, { ...owner, ...header }, text)
  archive.finalize()
  return Readable.from(archive)
}
