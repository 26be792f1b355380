/**
 * The append messages that one follower has not acknowledged yet: a queue of (last index, bytes).
 * The number of messages and the number of bytes are bounded. An acknowledged index removes every
 * message that ends at or before it.
 */
import { assert } from '../../base/assert.ts'
import type { Index } from '../../base/ids.ts'

export class Inflights {
  readonly #maxMessages: number
  readonly #maxBytes: number
  /** Invariant: `last` never decreases along the list. */
  #messages: { readonly last: Index; readonly bytes: number }[] = []
  /** Invariant: the sum of `bytes` over `#messages`. */
  #bytes = 0

  constructor(maxMessages: number, maxBytes: number) {
    assert(maxMessages > 0, 'the limit allows at least one message in flight')
    assert(maxBytes > 0, 'the limit allows at least some bytes in flight')
    this.#maxMessages = maxMessages
    this.#maxBytes = maxBytes
  }

  get count(): number {
    return this.#messages.length
  }

  get bytes(): number {
    return this.#bytes
  }

  get full(): boolean {
    return this.#messages.length >= this.#maxMessages || this.#bytes >= this.#maxBytes
  }

  /**
   * Adds a sent message that ends at `last`. The queue must not be full before the call, but this message is allowed to
   * take it over the byte limit.
   */
  add(last: Index, bytes: number): void {
    assert(!this.full, 'no message is sent at the limit')
    assert(last >= (this.#messages.at(-1)?.last ?? 0), 'messages are sent in order')
    this.#messages.push({ last, bytes })
    this.#bytes += bytes
  }

  /**
   * Removes the messages that end at or before `index`, because the follower has acknowledged them.
   */
  freeUpTo(index: Index): void {
    let freed = 0
    while (freed < this.#messages.length) {
      const message = this.#messages[freed] as { last: Index; bytes: number }
      if (message.last > index) break
      this.#bytes -= message.bytes
      freed += 1
    }
    if (freed > 0) this.#messages.splice(0, freed)
    assert(this.#bytes >= 0, 'the bytes in flight are not negative')
    assert(this.#messages.length > 0 || this.#bytes === 0, 'no bytes remain without a message')
  }

  reset(): void {
    this.#messages = []
    this.#bytes = 0
  }
}
