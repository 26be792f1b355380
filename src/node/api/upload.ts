/** Reads an upload so that the client receives the error, even if the upload is refused in the middle. */
import { isJangadaError } from '../../base/errors.ts'

/**
 * Passes the chunks to `use`. If `use` rejects, reads and discards up to `restBytesMax` further bytes. If the
 * connection were closed while the client is still sending, the client would see a broken pipe instead of the error.
 * This matters for errors that a client cannot foresee, such as a full quota or disk. After JGD_BAD_REQUEST, the rest
 * of the upload is not read.
 */
export async function readUpload<T>(
  chunks: AsyncIterable<Uint8Array>,
  restBytesMax: number,
  use: (chunks: AsyncIterable<Uint8Array>) => Promise<T>,
): Promise<T> {
  const source = chunks[Symbol.asyncIterator]()
  try {
    // `use` must not close the source, because the remaining bytes may have to be discarded.
    return await use({ [Symbol.asyncIterator]: () => ({ next: () => source.next() }) })
  } catch (error) {
    if (!isJangadaError(error, 'JGD_BAD_REQUEST')) await discard(source, restBytesMax)
    throw error
  } finally {
    await source.return?.()
  }
}

async function discard(source: AsyncIterator<Uint8Array>, bytesMax: number): Promise<void> {
  for (let bytes = 0; bytes < bytesMax;) {
    const next = await source.next()
    if (next.done === true) return
    bytes += next.value.length
  }
}
