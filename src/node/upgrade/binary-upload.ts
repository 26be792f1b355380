/** Receives the binaries of a release, which an operator uploads in one stream. */
import { assertPresent } from '../../base/assert.ts'
import { concat } from '../../base/encoding/bytes.ts'
import { elfHeadBytes, readBinaryInfo, readElfArchitecture } from '../../base/machines/binaries.ts'
import type { Binary } from '../../core/records/schemas/upgrade.ts'
import type { ProgramFile, ProgramManager } from '../../ports/host/program.ts'
import type { ImageCopies } from '../assets/image-copies.ts'

export type BootFileStore = Pick<ImageCopies, 'storeFile' | 'storeImageFiles' | 'openFile'>

/**
 * Stages the binary that this machine can run, which shows that it works. Stores the others as boot files. Rejects like
 * `ProgramManager.stage`, `ImageCopies.storeFile` and `readBinaryInfo`.
 */
export async function receiveBinaries(
  program: ProgramManager,
  bootFiles: () => BootFileStore,
  chunks: AsyncIterable<Uint8Array>,
  files: readonly ProgramFile[],
): Promise<readonly Binary[]> {
  const iterator = chunks[Symbol.asyncIterator]()
  const take = byteReader(iterator)
  const binaries: Binary[] = []
  try {
    for (const file of files) {
      let head: Uint8Array = new Uint8Array(0)
      for await (const part of take(Math.min(elfHeadBytes, file.size))) head = concat([head, part])
      const content = async function* (): AsyncGenerator<Uint8Array> {
        yield head
        // The last file gets all remaining bytes, so that its check finds any excess.
        yield* take(file === files.at(-1) ? Infinity : file.size - head.length)
      }
      const architecture = readElfArchitecture(head) ?? program.architecture
      if (architecture === program.architecture) {
        binaries.push({ ...file, ...(await program.stage(content(), file)), architecture })
        continue
      }
      await bootFiles().storeFile(content(), file)
      const stored = await bootFiles().openFile(file.sha256, 0)
      binaries.push({ ...file, ...(await readBinaryInfo(assertPresent(stored, 'a stored file'))) })
    }
    return binaries
  } finally {
    await iterator.return?.()
  }
}

/** Returns a function that yields the next `count` bytes, or fewer at the end. */
function byteReader(chunks: AsyncIterator<Uint8Array>) {
  let rest: Uint8Array = new Uint8Array(0)
  return async function* (count: number): AsyncGenerator<Uint8Array> {
    for (let missing = count; missing > 0;) {
      if (rest.length === 0) {
        const next = await chunks.next()
        if (next.done === true) return
        rest = next.value
      }
      const part = rest.subarray(0, missing)
      rest = rest.subarray(part.length)
      missing -= part.length
      yield part
    }
  }
}
