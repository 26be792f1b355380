/**
 * A container stops only after the machines and proxies have dropped its address. The leader collects their confirmations
 * (`leader/overlay/confirmations.ts`). One call at a time asks it about all stopping containers of this machine.
 */
import { CoalescedTask } from '../../../base/concurrency/coalesced-task.ts'
import { describeError } from '../../../base/errors.ts'
import { type Clock, pollUntil, sleep } from '../../../ports/clock.ts'
import type { Log } from '../../../ports/log.ts'
import type { KnownMachines } from '../../cluster-state/known-machines.ts'
import { addressesPerCallMax, askEveryMs, overdueMs } from '../../replica/withdrawal-messages.ts'

/** The report that removes the container from the records takes time too. */
const waitMsMax = overdueMs + 5000
/** Enough for an election. Without a leader, no other machine learns of the stop. */
const unansweredMsMax = 4500
/** For cached DNS responses to expire, and for the requests that were on their way to arrive. */
const drainMs = 1000

export interface WithdrawalsOptions {
  /** Makes `unconfirmedCall` on the leader. */
  readonly askUnconfirmed: (addresses: readonly string[]) => Promise<readonly string[] | null>
  readonly machines: Pick<KnownMachines, 'readyCount'>
  readonly clock: Clock
  readonly log: Log
  readonly signal: AbortSignal
}

interface Withdrawal {
  readonly address: string
  /** When the leader last answered, or else when the wait began, on the monotonic clock. */
  answeredMs: number
}

export class Withdrawals {
  readonly #options: WithdrawalsOptions
  readonly #task = new CoalescedTask(() => this.#askLeader())
  readonly #unconfirmed = new Set<Withdrawal>()

  constructor(options: WithdrawalsOptions) {
    this.#options = options
  }

  /** Resolves when the container may stop, or `signal` aborts, with the monotonic time of the confirmation. */
  async wait(address: string, signal: AbortSignal): Promise<number> {
    const { clock, log } = this.#options
    const withdrawal = { address, answeredMs: clock.monotonicMs() }
    this.#unconfirmed.add(withdrawal)
    this.#task.request()
    const isOver = (): boolean =>
      !this.#unconfirmed.has(withdrawal) ||
      clock.monotonicMs() >= withdrawal.answeredMs + unansweredMsMax
    await pollUntil({ clock, signal }, isOver, { msMax: waitMsMax })
    const endedMs = clock.monotonicMs()
    const isConfirmed = !this.#unconfirmed.delete(withdrawal)
    if (isConfirmed) await sleep(clock, drainMs, signal)
    else if (!signal.aborted)
      log.info('stopping a container that other machines may still use', { address })
    return endedMs
  }

  async #askLeader(): Promise<void> {
    const { askUnconfirmed, machines, clock, log, signal } = this.#options
    while (this.#unconfirmed.size > 0 && !signal.aborted) {
      const asked = [...this.#unconfirmed].slice(0, addressesPerCallMax)
      try {
        const answer = await askUnconfirmed(asked.map(({ address }) => address))
        if (answer !== null) this.#noteAnswer(asked, new Set(answer))
      } catch (error) {
        log.debug('cannot ask the leader about stopping containers', {
          cause: describeError(error),
        })
      }
      await sleep(clock, askEveryMs(machines.readyCount), signal)
    }
  }

  #noteAnswer(asked: readonly Withdrawal[], unconfirmed: ReadonlySet<string>): void {
    for (const withdrawal of asked) {
      withdrawal.answeredMs = this.#options.clock.monotonicMs()
      if (!unconfirmed.has(withdrawal.address)) this.#unconfirmed.delete(withdrawal)
    }
  }
}
