/**
 * Caches the results of expensive steps by their inputs. A step whose inputs have not changed is not
 * repeated, in this checkout or in another one on the same machine.
 */
import path from 'node:path'
import { sha256OfText } from '../../platform/crypto/digest.ts'
import {
  fileExists,
  makeTemporary,
  moveTree,
  namesIn,
  removeTree,
  touch,
  modifiedMs,
} from '../../platform/files/file-tree.ts'
import type { Clock } from '../../ports/clock.ts'

/** Each step keeps its current result and the previous one, for two architectures. */
const resultsPerStepMax = 4

/**
 * Marks the name of an incomplete result. An incomplete result older than `partialMsMax` belongs to a build
 * that was killed.
 */
const partialMark = '.partial-'
const partialMsMax = 6 * 3600_000

/** `started` is sent for a step and for each stage within it, `finished` once for the step. */
export type Progress =
  | { readonly kind: 'started'; readonly step: string; readonly what: string }
  | {
      readonly kind: 'finished'
      readonly step: string
      readonly milliseconds: number
      readonly reused: boolean
    }

export class StepCache {
  readonly #directory: string
  readonly #clock: Pick<Clock, 'monotonicMs' | 'wallMs'>
  readonly #onProgress: (progress: Progress) => void

  constructor(
    directory: string,
    clock: Pick<Clock, 'monotonicMs' | 'wallMs'>,
    onProgress: (progress: Progress) => void,
  ) {
    this.#directory = directory
    this.#clock = clock
    this.#onProgress = onProgress
  }

  /**
   * Returns the result directory and the cache key for `inputs`. On a cache miss, `make` fills the directory. The
   * directory is renamed to its final name only when it is complete, so later builds never use the result of an
   * interrupted build.
   */
  async step(
    name: string,
    what: string,
    inputs: unknown,
    make: (directory: string, onStage: (what: string) => void) => Promise<void>,
  ): Promise<{ directory: string; key: string }> {
    const startedMs = this.#clock.monotonicMs()
    this.#onProgress({ kind: 'started', step: name, what })
    const key = sha256OfText(JSON.stringify(inputs)).slice(0, 16)
    const directory = path.join(this.#directory, `${name}-${key}`)
    const reused = await fileExists(directory)
    if (!reused) {
      const partial = await makeTemporary(`${directory}${partialMark}`)
      await make(partial, (stage) => {
        this.#onProgress({ kind: 'started', step: name, what: stage })
      })
      // Another build may have created the same result in the meantime. If so, keep that result.
      if (await fileExists(directory)) await removeTree(partial)
      else await moveTree(partial, directory)
    }
    await touch(directory, this.#clock.wallMs())
    await this.#prune(name)
    const milliseconds = this.#clock.monotonicMs() - startedMs
    this.#onProgress({ kind: 'finished', step: name, milliseconds, reused })
    return { directory, key }
  }

  /**
   * Removes the least recently used results beyond the limit, and the incomplete results of killed builds.
   */
  async #prune(name: string): Promise<void> {
    const complete: { directory: string; usedMs: number }[] = []
    for (const entry of await namesIn(this.#directory)) {
      if (!entry.startsWith(`${name}-`)) continue
      const directory = path.join(this.#directory, entry)
      const usedMs = await modifiedMs(directory)
      if (!entry.includes(partialMark)) complete.push({ directory, usedMs })
      else if (this.#clock.wallMs() - usedMs > partialMsMax) await removeTree(directory)
    }
    complete.sort((a, b) => b.usedMs - a.usedMs)
    for (const old of complete.slice(resultsPerStepMax)) await removeTree(old.directory)
  }
}
