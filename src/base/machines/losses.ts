/**
 * Adds up the losses of a machine. A machine that **flaps** returns before any deadline for a single loss has passed.
 *
 * The sum never shortens a fencing deadline: each acknowledged heartbeat begins that anew.
 */
import { conditionOf } from './status.ts'

/** The fields of a machine's record that are needed. */
interface Machine {
  readonly status: 'ready' | 'lost' | 'left'
  readonly statusSinceMs: number
  readonly losses?: { readonly count: number; readonly lastMs: number; readonly earlierMs: number }
  readonly conditions?: readonly { readonly type: string; readonly clockAheadMs?: number }[]
}

/** A series of losses ends this long after its last loss began. */
export const steadyAfterMs = 600_000
const flappingCountMin = 3
/** Overload causes losses of a second. A few of them are no reason to move anything. */
const flappingLostMsMin = 30_000

/** The absolute value, because an earlier leader's clock may have been ahead. */
export const currentLosses = ({ losses }: Machine, nowMs: number): Machine['losses'] =>
  losses !== undefined && Math.abs(nowMs - losses.lastMs) < steadyAfterMs ? losses : undefined

/** For how long the machine has been lost in its current series; 0 without one. */
export function totalLostMs(machine: Machine, nowMs: number): number {
  const losses = currentLosses(machine, nowMs)
  if (losses === undefined) return 0
  // The machine has recorded its return by its own clock.
  const aheadMs = conditionOf(machine, 'ClockInSync')?.clockAheadMs ?? 0
  const endMs =
    machine.status === 'ready' ? Math.min(nowMs, machine.statusSinceMs - aheadMs) : nowMs
  return losses.earlierMs + Math.max(0, Math.round(endMs - losses.lastMs))
}

/** Unlike the condition `Flapping`, this outlasts a boot. */
export function isFlapping(machine: Machine, nowMs: number): boolean {
  const { count = 0, earlierMs = 0 } = currentLosses(machine, nowMs) ?? {}
  return count >= flappingCountMin && earlierMs >= flappingLostMsMin
}
