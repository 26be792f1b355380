/**
 * The leader's alarm for a full store. It is raised when a write was refused or little space is left. It is
 * cleared when there is space again and no write was refused for a while.
 */
import { quotaAlarm } from '../../core/records/keyspace.ts'
import { putEvent } from '../cluster-state/events.ts'
import { quotaInMiB } from '../replica/store/quota-gate.ts'
import type { ControllerContext, LeaderTerm } from './context.ts'
import { periodic } from './runner.ts'

const updateEveryMs = 1000
/** The alarm is raised and cleared at these fractions of the space available to users. */
const raisedFrom = 0.95
const clearedBelow = 0.9
/** The alarm is cleared only after no write was refused for this long. */
const clearAfterMs = 10_000

export class QuotaAlarm {
  readonly #context: ControllerContext
  readonly #leaderTerm: LeaderTerm

  constructor(context: ControllerContext, leaderTerm: LeaderTerm) {
    this.#context = context
    this.#leaderTerm = leaderTerm
  }

  start(): void {
    const message = 'cannot update the alarm about a full store'
    periodic(this.#context, this.#leaderTerm, updateEveryMs, message, () => this.#update()).wake()
  }

  async #update(): Promise<void> {
    const { store } = this.#context
    const { gate } = store
    const usage = gate.usage()
    const share = usage.usedBytes / (usage.quotaBytes - usage.reserveBytes)
    const isRefusing = (gate.sinceRefusalMs ?? Infinity) < clearAfterMs
    const isRaised = store.member.store.get(quotaAlarm.key('alarm')) !== undefined
    if (!isRaised && (isRefusing || share >= raisedFrom)) await this.#raise()
    else if (isRaised && !isRefusing && share < clearedBelow) await this.#clear()
  }

  async #raise(): Promise<void> {
    const { store, clock } = this.#context
    const usage = store.gate.usage()
    const { used, available } = quotaInMiB(usage)
    const event = putEvent(this.#context, {
      kind: 'store.full',
      severity: 'alarm',
      code: 'JGD_STORE_FULL',
      message: `the store is full or almost full: ${used} of ${available} MiB are used, and writes that need more space are refused. Next: delete keys, or raise the quota with "jangada kv quota"`,
    })
    const alarm = quotaAlarm.put({ v: 1, sinceMs: clock.wallMs(), ...usage }, 'alarm')
    const then = [alarm, event]
    await store.transact({ compare: [], then, otherwise: [], term: this.#leaderTerm.term })
  }

  async #clear(): Promise<void> {
    const { store } = this.#context
    const { used, available } = quotaInMiB(store.gate.usage())
    const event = putEvent(this.#context, {
      kind: 'store.has-space',
      severity: 'info',
      message: `the store has free space again: ${used} of ${available} MiB are used`,
    })
    const then = [{ kind: 'delete', key: quotaAlarm.key('alarm') } as const, event]
    await store.transact({ compare: [], then, otherwise: [], term: this.#leaderTerm.term })
  }
}
