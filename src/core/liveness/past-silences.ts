/**
 * Remembers heartbeat gaps from which a machine recovered without a restart. A machine that
 * had such silences is declared lost later than others.
 */
import { setNewest } from '../../base/collections/set-newest.ts'
import type { MachineId } from '../../base/ids.ts'
import { trackedMachinesMax } from './heartbeat-table.ts'

/** A silence is forgotten after this long without another one. */
const rememberedMs = 600_000

/**
 * Invariant: at most `trackedMachinesMax` machines. The machine whose last silence is oldest is forgotten first.
 */
export class PastSilences {
  readonly #silences = new Map<MachineId, { readonly ms: number; readonly untilMs: number }>()

  add(machine: MachineId, silenceMs: number, nowMs: number): void {
    const ms = Math.max(silenceMs, this.longestMs(machine, nowMs))
    setNewest(this.#silences, machine, { ms, untilMs: nowMs + rememberedMs }, trackedMachinesMax)
  }

  /** The longest remembered silence in milliseconds; 0 when there is none. */
  longestMs(machine: MachineId, nowMs: number): number {
    const silence = this.#silences.get(machine)
    if (silence === undefined || nowMs < silence.untilMs) return silence?.ms ?? 0
    this.#silences.delete(machine)
    return 0
  }
}
