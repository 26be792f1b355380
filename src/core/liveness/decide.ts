/** Decides which machines the leader declares lost, and when it must check again. */
import { assert } from '../../base/assert.ts'
import type { MachineId } from '../../base/ids.ts'
import type { Deadlines } from './deadlines.ts'

/** The leader's data about one machine whose recorded status is `ready`. */
export interface MachineLiveness {
  readonly id: MachineId
  /**
   * When any voter last heard from the machine, on the leader's monotonic clock. Undefined when the machine
   * is in none of the heartbeat tables that the leader has collected since its election.
   */
  readonly lastHeartbeatMs: number | undefined
  /** The end of a planned silence, such as a restart of the agent. Before it, the machine is not lost. */
  readonly silentUntilMs: number
  /** The machine did not answer the last probe, which began after the machine's last heartbeat. */
  readonly isProbeUnanswered: boolean
  /**
   * The longest recent pause of the whole machine; 0 when it had none. Virtual machines pause when their host is
   * overloaded or takes a snapshot. A probe cannot distinguish a pause from a power cut.
   */
  readonly pauseMs: number
  /** The longest recent silence of the agent while its machine answered probes; 0 when there was none. */
  readonly agentSilenceMs: number
}

/**
 * If a machine has had pauses or silences, the longest one is multiplied by this factor. The machine is lost only after
 * it has been silent for that long.
 */
const silenceFactor = 3
/** The longest time until a machine is lost, in multiples of `hungMs`. */
const hungLimitFactorMax = 15

export interface LivenessView {
  readonly nowMs: number
  readonly electedMs: number
  readonly machines: readonly MachineLiveness[]
  /** The number of ready machines. `machines` needs only those that are late. */
  readonly readyCount: number
  /** When `areManyLate` last held. */
  readonly manyLateAtMs?: number
  /** See `SiteStart`. */
  readonly lastArrivalMs?: number
  readonly deadlines: Deadlines
}

export interface LivenessDecision {
  readonly lost: readonly MachineId[]
  /**
   * Machines that are not declared lost yet, because too many were silent at the same time soon after an
   * election.
   */
  readonly postponed: readonly MachineId[]
  /** When the next machine could be lost; undefined when there is none. */
  readonly nextCheckMs: number | undefined
}

/**
 * When more machines than this are silent at the same time, the cause is probably the network, not the
 * machines.
 */
export const massLossThreshold = (machines: number): number => Math.max(2, Math.floor(machines / 5))

/** If so many machines are late without failing a probe, the voters are overloaded or the site is starting. */
export const areManyLate = (late: readonly MachineLiveness[], readyCount: number): boolean =>
  late.filter((each) => !each.isProbeUnanswered).length >
  Math.max(20, massLossThreshold(readyCount))

/** Follows the start of a site after a power cut: many machines from which no voter has heard arrive one by one. */
export class SiteStart {
  /** When the last of them arrived. `-Infinity` if this leader has seen no such start. */
  lastArrivalMs = -Infinity
  #awaitedCount = 0

  update(late: readonly MachineLiveness[], readyCount: number, nowMs: number): void {
    const unheard = late.filter(({ lastHeartbeatMs }) => lastHeartbeatMs === undefined)
    if (unheard.length < this.#awaitedCount) this.lastArrivalMs = nowMs
    if (this.#awaitedCount > 0 || areManyLate(unheard, readyCount))
      this.#awaitedCount = unheard.length
  }
}

/**
 * A voter whose table is missing may have heard from the machine until the election. So silence before the election
 * counts only if the machine answers no probe, and had been silent for at most twice `lostMs`: after a longer silence,
 * the previous leader would have declared it lost.
 */
export function silenceStartMs(
  { lastHeartbeatMs = -Infinity, isProbeUnanswered }: MachineLiveness,
  electedMs: number,
  lostMs: number,
): number {
  const isConfirmed = isProbeUnanswered && lastHeartbeatMs + 2 * lostMs >= electedMs
  return isConfirmed ? lastHeartbeatMs : Math.max(lastHeartbeatMs, electedMs)
}

/**
 * A machine that answers no probe is lost `lostMs` after a voter last heard from it, or later if it had pauses
 * (`silenceFactor`). A machine that answers, or that has not been probed yet, is lost after `hungMs`, which is four
 * times as long. If its agent has recovered from an earlier silence, the machine is merely slow, and gets a longer
 * limit. Without the longer limit, reconnections and moved units would slow the machine down even more, and it would be
 * lost again and again. While `areManyLate` holds, and for `hungMs` afterwards, all such machines get the longest limit.
 * While a site starts, that limit counts from the last arrival.
 */
function lostAtMsOf(machine: MachineLiveness, view: LivenessView): number {
  const { nowMs, electedMs, manyLateAtMs = -Infinity, lastArrivalMs = -Infinity } = view
  const { lostMs, hungMs } = view.deadlines
  const silentSinceMs = silenceStartMs(machine, electedMs, lostMs)
  if (machine.isProbeUnanswered) {
    const limitMs = Math.max(lostMs, silenceFactor * machine.pauseMs)
    return silentSinceMs + Math.min(limitMs, hungMs)
  }
  const longestMs = hungLimitFactorMax * hungMs
  const ownLimitMs = Math.max(hungMs, silenceFactor * machine.agentSilenceMs)
  const wereManyLate = nowMs < manyLateAtMs + hungMs
  const limitMs = wereManyLate ? longestMs : Math.min(ownLimitMs, longestMs)
  return Math.max(silentSinceMs + limitMs, lastArrivalMs + longestMs)
}

/**
 * If more than `massLossThreshold` machines exceed their limit within `lostMs` of the election, the decision on all of
 * them is postponed until that time has passed.
 */
export function decideLost(view: LivenessView): LivenessDecision {
  const { nowMs, electedMs } = view
  assert(nowMs >= electedMs, 'the time is not before the election')
  const due: MachineId[] = []
  let nextCheckMs: number | undefined
  const checkAt = (atMs: number): void => {
    if (nextCheckMs === undefined || atMs < nextCheckMs) nextCheckMs = atMs
  }
  for (const machine of view.machines) {
    const lostAtMs = Math.max(lostAtMsOf(machine, view), machine.silentUntilMs)
    if (lostAtMs <= nowMs) due.push(machine.id)
    else checkAt(lostAtMs)
  }
  const settledMs = electedMs + view.deadlines.lostMs
  if (nowMs < settledMs && due.length > massLossThreshold(view.readyCount)) {
    checkAt(settledMs)
    return { lost: [], postponed: due, nextCheckMs }
  }
  return { lost: due, postponed: [], nextCheckMs }
}
