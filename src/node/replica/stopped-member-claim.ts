/**
 * Lets a machine keep reporting ("claiming") its member id to the leader while the member is not running but its log is
 * intact. If the machine reported no member, the leader would create a new one there, and the intact log would be set
 * aside. The claim expires after `claimMs`, so that another machine can then take the member's
 * place.
 */
import { type MemberId, noMember } from '../../base/ids.ts'
import type { Clock, Timer } from '../../ports/clock.ts'

export const claimMs = 600_000

export class StoppedMemberClaim {
  readonly #clock: Clock
  #member: MemberId = noMember
  /**
   * The last claimed member. It stays set after the claim has expired, so that the claim does not
   * start again.
   */
  #last: { readonly id: MemberId; readonly timer: Timer } | undefined

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** The claimed member, or `noMember`. */
  get member(): MemberId {
    return this.#member
  }

  begin(id: MemberId): void {
    if (this.#last?.id === id) return
    this.end()
    this.#member = id
    const timer = this.#clock.after(claimMs, () => {
      this.#member = noMember
    })
    this.#last = { id, timer }
  }

  /** Call this when the member runs, or when its log is set aside. */
  end(): void {
    this.#last?.timer.cancel()
    this.#last = undefined
    this.#member = noMember
  }
}
