/**
 * Limits how fast long responses are sent to unauthenticated clients. Without a limit, these clients could use up a
 * node's processor time and saturate the link that it needs for heartbeats.
 *
 * Responses are sent round-robin: each sends one slice (a fixed-size part of its body), then waits until all other
 * responses have sent a slice.
 */
export class SharedBandwidth {
  readonly #slicesPerTick: number
  /** Slices that may be sent before the next tick. */
  #freeSlices: number
  /** The callers that wait, in order of their arrival. `send` lets the caller send one slice. */
  #waiting: { readonly send: () => void; readonly isEnded: () => boolean }[] = []
  #timer: NodeJS.Timeout | undefined

  constructor(slicesPerSecond: number) {
    this.#slicesPerTick = Math.ceil((slicesPerSecond * tickMs) / 1000)
    this.#freeSlices = this.#slicesPerTick
  }

  /**
   * Resolves when the caller may send one slice, or when `isEnded` reports that its response has ended. An ended
   * response uses no turn, so a disconnected client does not delay the others.
   */
  takeTurn(isEnded: () => boolean): Promise<void> {
    // The timer runs only while slices are sent.
    this.#timer ??= setInterval(() => this.#tick(), tickMs).unref()
    return new Promise((resolve) => {
      if (this.#freeSlices === 0) this.#waiting.push({ send: resolve, isEnded })
      else {
        this.#freeSlices -= 1
        resolve()
      }
    })
  }

  #tick(): void {
    if (this.#freeSlices === this.#slicesPerTick) {
      clearInterval(this.#timer)
      this.#timer = undefined
      return
    }
    const ended = this.#waiting.filter(({ isEnded }) => isEnded())
    this.#waiting = this.#waiting.filter(({ isEnded }) => !isEnded())
    const next = this.#waiting.splice(0, this.#slicesPerTick)
    this.#freeSlices = this.#slicesPerTick - next.length
    for (const { send } of [...ended, ...next]) send()
  }
}

const tickMs = 10
