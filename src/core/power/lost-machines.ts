/**
 * Decides when the leader asks the BMC of a lost machine, and when it power-cycles that machine. Times are on the leader's
 * monotonic clock. A new leader starts from zero: it waits the full time for each lost machine, and forgets earlier cycles.
 */
import type { ErrorCode } from '../../base/errors.ts'
import type { PlannedReboot } from '../../base/machines/planned-reboot.ts'
import { statusOf } from '../../base/machines/status.ts'
import type { MachineRecord } from '../records/schemas/machine.ts'
import { type PowerFacts, staysOnLabel, whyShutdownIsUnsafe } from './stays-on.ts'

const askEveryMs = 5000
/** BMCs lock a user out after several failed logins. */
const askAfterFailureMs = 60_000
/** The most BMCs that one pass asks. After a mass loss, the leader has more urgent work. */
const questionsMax = 4
/** The pause between two power cycles in the cluster, and between two of one machine. */
export const cyclePausesMs = { cluster: 5 * 60_000, machine: 3_600_000 }

type Machine = Pick<MachineRecord, 'id' | 'status' | 'statusSinceMs' | 'power' | 'seenOff'>

interface Loss {
  /** Tells this loss from an earlier one of the same machine. */
  readonly statusSinceMs: number
  /** When this leader first saw it, or last saw many machines lost. */
  sinceMs: number
  askAtMs: number
  hasFailed: boolean
}

export class LostMachines {
  /** The lost machines that were not seen off. */
  #losses = new Map<string, Loss>()
  /** By machine: the last power cycle. */
  readonly #cycledMs = new Map<string, number>()
  #lastCycleMs = -Infinity

  /** Call this in each pass. Returns the machines whose BMCs are asked now. */
  observe(all: readonly Machine[], nowMs: number): string[] {
    const expected = all.filter((each) => isLost(each) || each.status === 'ready')
    const lost = expected.filter(isLost)
    // Then the cause is probably the network or the leader, and the machines are at work.
    const areManyLost = lost.length > Math.max(1, expected.length / 5)
    const earlier = this.#losses
    this.#losses = new Map()
    for (const { id, statusSinceMs, seenOff, power } of lost) {
      if (seenOff || power !== undefined) continue
      const known = earlier.get(id)
      const fresh = { statusSinceMs, sinceMs: nowMs, askAtMs: nowMs, hasFailed: false }
      const loss = known?.statusSinceMs === statusSinceMs ? known : fresh
      if (areManyLost) loss.sinceMs = nowMs
      this.#losses.set(id, loss)
    }
    const due = [...this.#losses]
      .filter(([, { askAtMs }]) => askAtMs <= nowMs)
      .toSorted(([, a], [, b]) => a.askAtMs - b.askAtMs)
      .slice(0, questionsMax)
    for (const [, loss] of due) loss.askAtMs = nowMs + askEveryMs
    return due.map(([id]) => id)
  }

  /** Call this if the machine has no verified BMC, or it has failed. Returns true the first time in each loss. */
  backOff(id: string, nowMs: number, code?: ErrorCode): boolean {
    const loss = this.#losses.get(id)
    if (loss === undefined) return false
    const isFirst = !loss.hasFailed
    // Silence locks nobody out. But each question to a silent BMC takes seconds, so many of them take turns.
    const silenceMs = Math.min(askEveryMs * this.#losses.size, askAfterFailureMs)
    const pauseMs = code === 'JGD_BMC_SILENT' ? silenceMs : askAfterFailureMs
    Object.assign(loss, { askAtMs: nowMs + pauseMs, hasFailed: true })
    return isFirst
  }

  /** Call this when a BMC was added or changed. It ends all backoffs. */
  askAgain(nowMs: number): void {
    for (const loss of this.#losses.values()) loss.askAtMs = Math.min(loss.askAtMs, nowMs)
  }

  /** Whether the machine may be power-cycled now. If so, the cycle counts against the limits. */
  takeCycle(id: string, afterMs: number, nowMs: number): boolean {
    const isDue =
      nowMs - (this.#losses.get(id)?.sinceMs ?? Infinity) >= afterMs &&
      nowMs - this.#lastCycleMs >= cyclePausesMs.cluster &&
      nowMs - (this.#cycledMs.get(id) ?? -Infinity) >= cyclePausesMs.machine
    if (isDue) {
      this.#lastCycleMs = nowMs
      this.#cycledMs.set(id, this.#lastCycleMs)
    }
    return isDue
  }
}

/** A machine that is being power-cycled still counts. */
const isLost = (machine: Machine): boolean =>
  statusOf(machine) === 'lost' || (machine.status === 'lost' && machine.power?.cause === 'lost')

export interface CycleSettings {
  /** Infinity if lost machines are not power-cycled. */
  readonly lostMs: number
  /** The time that a machine may need to boot. */
  readonly bootMs: number
}

/** How long a machine whose BMC says "on" must be lost before it is power-cycled. Infinity means never. */
export function cycleAfterMs(
  facts: PowerFacts,
  reboot: PlannedReboot | undefined,
  { lostMs, bootMs }: CycleSettings,
): number {
  const { id, drain, metadata, wakeFailed } = facts.machine
  if (wakeFailed || metadata[staysOnLabel.name] === staysOnLabel.value) return Infinity
  // An upgrade or a rolling reboot has moved the units, and has told the machine to reboot.
  if (reboot?.isRunning && reboot.machine === id) return bootMs
  // Somebody is probably working on a drained machine.
  return drain === undefined && whyShutdownIsUnsafe(facts) === undefined ? lostMs : Infinity
}
