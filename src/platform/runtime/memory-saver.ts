/**
 * Makes V8 return unused memory to the system. V8 does so by itself only in a process that allocates almost nothing,
 * but even an idle node allocates memory for its heartbeats. Without this class, a node keeps about 20 MB of
 * garbage and empty pages.
 */
import { setFlagsFromString } from 'node:v8'
import { loadKoffi } from '../koffi.ts'

/** A trim takes up to 3 ms. */
const updatesPerTrim = 15
/**
 * V8 drops the code of a function that has not run during six major collections, but an idle node has only two or three
 * after its start. So two are enough during this time. Later, a busy node would compile the same functions repeatedly.
 */
const startupUpdates = 45

let trimMalloc = (_keptBytes: number): void => undefined

/**
 * V8's compilers and collectors free megabytes, which glibc keeps until it is asked to return them. Throws like
 * `loadKoffi`.
 */
export function enableMallocTrim(codeDirectory: string): void {
  trimMalloc = loadKoffi(codeDirectory).load(null).func('int malloc_trim(size_t)')
}

export class MemorySaver {
  readonly #setFlag: (flag: string) => void
  #flags = '--no-memory-saver-mode --bytecode-old-age=6'
  #updates = 0

  constructor(setFlag: (flag: string) => void = setFlagsFromString) {
    this.#setFlag = setFlag
  }

  /** Call this once a second. The saver is off on a Raft member, because its pauses would delay Raft's messages. */
  update({ isMember }: { readonly isMember: boolean }): void {
    this.#updates += 1
    if (!isMember && this.#updates % updatesPerTrim === 0) trimMalloc(0)
    const age = isMember || this.#updates > startupUpdates ? 6 : 2
    const flags = `--${isMember ? 'no-' : ''}memory-saver-mode --bytecode-old-age=${age}`
    if (flags !== this.#flags) this.#setFlag(flags)
    this.#flags = flags
  }
}
