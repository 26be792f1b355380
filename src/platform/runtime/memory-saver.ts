/**
 * Makes V8 return unused memory to the system. V8 does so by itself only in a process that allocates almost nothing,
 * but even an idle node allocates memory for its heartbeats. Without this class, a node keeps about 20 MB of
 * garbage and empty pages.
 */
import { setFlagsFromString } from 'node:v8'

export class MemorySaver {
  readonly #setFlag: (flag: string) => void
  #isOn = false

  constructor(setFlag: (flag: string) => void = setFlagsFromString) {
    this.#setFlag = setFlag
  }

  /** The saver is off on a Raft member, because more frequent garbage collections would delay Raft's messages. */
  update({ isMember }: { readonly isMember: boolean }): void {
    if (this.#isOn === !isMember) return
    this.#isOn = !isMember
    this.#setFlag(this.#isOn ? '--memory-saver-mode' : '--no-memory-saver-mode')
  }
}
