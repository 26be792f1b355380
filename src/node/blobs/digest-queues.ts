/** Runs the changes of each blob or image one after the other. Changes of different ones do not wait for each other. */
export class DigestQueues {
  /** The last change of each blob that has one in progress. These promises never reject. */
  readonly #lastChanges = new Map<string, Promise<unknown>>()

  async run<T>(digest: string, change: () => Promise<T>): Promise<T> {
    const done = (this.#lastChanges.get(digest) ?? Promise.resolve()).then(change)
    const settled = done.catch(() => undefined)
    this.#lastChanges.set(digest, settled)
    try {
      return await done
    } finally {
      if (this.#lastChanges.get(digest) === settled) this.#lastChanges.delete(digest)
    }
  }
}
