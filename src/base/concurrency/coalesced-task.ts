/** Combines repeated requests for the same work. */

/**
 * Runs `work` after each request, one run at a time. Requests that arrive during a run are coalesced into one further
 * run. `work` must not reject.
 */
export class CoalescedTask {
  readonly #work: () => Promise<void>
  #running = false
  #isRequested = false

  constructor(work: () => Promise<void>) {
    this.#work = work
  }

  request(): void {
    this.#isRequested = true
    if (!this.#running) void this.#run()
  }

  async #run(): Promise<void> {
    this.#running = true
    while (this.#isRequested) {
      this.#isRequested = false
      await this.#work()
    }
    this.#running = false
  }
}
