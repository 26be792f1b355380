/**
 * `FrequentElections`: the other voters replace this machine as their leader again and again, although it keeps running.
 * The leader that is replaced does the counting, because only it knows that it has neither restarted nor handed over.
 */
import { type ActiveCondition, findCondition } from './active-condition.ts'

const lossesMin = 3
const windowMs = 600_000
/** Longer than an election or a transfer takes. A member that is without a leader for longer was cut off. */
const electionMsMax = 5000

/** Records when a member has lost the leadership for no reason but delays. All times are monotonic. */
export class LeadershipLosses {
  /** Invariant: at most `lossesMin`, the oldest first. */
  #timesMs: readonly number[] = []
  #isLeader = false
  #transferMs = -Infinity
  /** When this member stepped down against its will. Reset once it knows the next leader. */
  #steppedDownMs = -Infinity

  get timesMs(): readonly number[] {
    return this.#timesMs
  }

  onTransfer(nowMs: number): void {
    this.#transferMs = nowMs
  }

  onRole(
    { isLeader, knowsLeader }: Record<'isLeader' | 'knowsLeader', boolean>,
    nowMs: number,
  ): void {
    const hasHandedOver = nowMs - this.#transferMs <= electionMsMax
    if (this.#isLeader && !isLeader && !hasHandedOver) this.#steppedDownMs = nowMs
    this.#isLeader = isLeader
    if (!knowsLeader) return
    if (nowMs - this.#steppedDownMs <= electionMsMax)
      this.#timesMs = [...this.#timesMs, nowMs].slice(-lossesMin)
    this.#steppedDownMs = -Infinity
  }
}

/**
 * The condition lasts until this process has run for a whole window without a loss. `known`: the conditions that the
 * machine has. `name`: the machine's name in the message.
 */
export function frequentElectionsCondition(
  known: readonly ActiveCondition[],
  { lossesMs, startedMs }: { readonly lossesMs: readonly number[]; readonly startedMs: number },
  nowMs: number,
  name: string,
): ActiveCondition | undefined {
  const isRecent = (atMs: number): boolean => nowMs - atMs < windowMs
  const previous = findCondition(known, 'FrequentElections')
  if (previous !== undefined) return [startedMs, ...lossesMs].some(isRecent) ? previous : undefined
  if (lossesMs.filter(isRecent).length < lossesMin) return undefined
  return {
    type: 'FrequentElections',
    reason: 'VotersAnswerLate',
    message:
      `${name} has lost the leadership ${lossesMin} times within ${windowMs / 60_000} minutes, although it kept running: ` +
      'the voters are overloaded, or their network loses packets. Changes wait during each election',
    remedy: 'run "jangada machine top", and take load off the voters',
  }
}
