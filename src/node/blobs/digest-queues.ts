/** Serializes the changes to each blob or image. Changes to different digests run concurrently. */
export class DigestQueues {
  /** The latest queued change for each blob with changes in progress. These promises never reject. */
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
