/**
 * Continues a stream whose first item was already requested. A route requests that item before it responds, so that
 * an immediate error produces an error response instead of a truncated stream.
 */

/**
 * Returns an iterator over `first` and all further items of `iterator`. If the caller closes the returned iterator,
 * `iterator` is closed too, even if nothing has been read yet. A generator could not do that, because its code starts
 * only at the first read.
 */
export function resumeStream<T>(
  iterator: AsyncIterator<T>,
  first: Promise<IteratorResult<T>>,
): AsyncIterableIterator<T> {
  let pendingFirst: Promise<IteratorResult<T>> | undefined = first
  return {
    next: (): Promise<IteratorResult<T>> => {
      const next = pendingFirst ?? iterator.next()
      pendingFirst = undefined
      return next
    },
    return: async (): Promise<IteratorResult<T>> => {
      await iterator.return?.()
      return { done: true, value: undefined }
    },
    [Symbol.asyncIterator](): AsyncIterableIterator<T> {
      return this
    },
  }
}

/** Waits for the first chunk, so that an early error becomes an error response instead of a broken stream. */
export async function awaitFirstChunk(
  chunks: AsyncIterable<Uint8Array>,
): Promise<AsyncIterable<Uint8Array>> {
  const iterator = chunks[Symbol.asyncIterator]()
  const first = iterator.next()
  await first
  return resumeStream(iterator, first)
}
