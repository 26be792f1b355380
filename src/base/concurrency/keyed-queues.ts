/** Serializes the changes to each key. Changes to different keys run concurrently. */
export class KeyedQueues {
  /** The latest queued change for each key with changes in progress. These promises never reject. */
  readonly #lastChanges = new Map<string, Promise<unknown>>()

  async run<T>(key: string, change: () => Promise<T>): Promise<T> {
    const done = (this.#lastChanges.get(key) ?? Promise.resolve()).then(change)
    const settled = done.catch(() => undefined)
    this.#lastChanges.set(key, settled)
    try {
      return await done
    } finally {
      if (this.#lastChanges.get(key) === settled) this.#lastChanges.delete(key)
    }
  }
}
