/** Adds a loss to a machine's record. The condition `Flapping` begins with it, so that no unit arrives at the return. */
import {
  currentLosses,
  isFlapping,
  steadyAfterMs,
  totalLostMs,
} from '../../base/machines/losses.ts'
import { conditionOf, conditionsMax } from '../../base/machines/status.ts'
import type { ConditionRecord, MachineRecord } from '../records/schemas/machine.ts'

/** One long loss, such as a reboot, must not turn a few very short ones into flapping. */
const countedLossMsMax = 20_000

/** The record of a ready machine that is lost now. A loss during maintenance does not count. */
export function afterLoss(machine: MachineRecord, nowMs: number): MachineRecord {
  const { losses: _losses, ...rest } = machine
  const lost = { ...rest, status: 'lost', statusSinceMs: nowMs } as const
  if (machine.drain !== undefined || machine.power !== undefined) return lost
  const { count = 0, earlierMs = 0 } = currentLosses(machine, nowMs) ?? {}
  const sumMs = Math.min(totalLostMs(machine, nowMs), earlierMs + countedLossMsMax)
  const losses = { count: count + 1, earlierMs: sumMs, lastMs: nowMs }
  const record = { ...lost, losses }
  if (!isFlapping(record, nowMs) || conditionOf(machine, 'Flapping')) return record
  const conditions = [flappingCondition(nowMs), ...(machine.conditions ?? [])]
  return { ...record, conditions: conditions.slice(0, conditionsMax) }
}

/** The text does not name the machine, because a worker could choose a name that makes it too long. */
const flappingCondition = (sinceMs: number): ConditionRecord => ({
  type: 'Flapping',
  status: true,
  reason: 'LostRepeatedly',
  message: `the machine is lost again and again, and counts as steady after ${steadyAfterMs / 60_000} minutes without a loss`,
  remedy: 'check its cable, its switch port, its power and its load',
  sinceMs,
})
