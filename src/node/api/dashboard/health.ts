/** Reduces the states of units and machines to the four `Health` values that the dashboard shows. */
import { subStateText } from '../../../base/units/run-text.ts'
import {
  hasCompleted,
  hasFailed,
  hasFailedPull,
  isActive,
  isActiveAndHealthy,
  isOnLostMachine,
  isUnderWay,
  isWaitingFor,
  waitsForRestart,
} from '../../../base/units/run.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import type { UnitRow } from '../response-schemas.ts'
import type { Health, HealthCounts } from './views.ts'

export const noCounts: HealthCounts = { good: 0, waiting: 0, bad: 0, off: 0 }

export function healthOf(row: UnitRow): Health {
  const { run, health, desired } = row
  if (hasFailed(row) || run.state === 'unknown' || health === 'unhealthy') return 'bad'
  if ((waitsForRestart(row) && !hasFailedPull(row)) || isWaitingFor(row, 'crash-pause'))
    return 'bad'
  if (isActiveAndHealthy(row)) return 'good'
  if (isUnderWay(row)) return 'waiting'
  return desired === 'launched' && run.state === 'waiting' ? 'waiting' : 'off'
}

export function stateTextOf(row: UnitRow, rebooting: ReadonlySet<string>): string {
  if (row.run.state === 'none' || hasCompleted(row))
    return row.desired === 'launched' && row.ended ? 'finished' : 'stopped'
  if (isWaitingFor(row, 'placement')) return 'not placed'
  if (isOnLostMachine(row))
    return rebooting.has(row.machine ?? '') ? 'machine rebooting' : 'machine lost'
  if (isActive(row) && row.health === 'starting') return 'running, starting'
  return subStateText(row).replaceAll(',', ', ')
}

export function machineHealthOf(machine: MachineRecord, rebooting: ReadonlySet<string>): Health {
  const { status, drain, power, conditions = [] } = machine
  if (power !== undefined || rebooting.has(machine.id)) return 'off'
  if (status !== 'ready') return 'bad'
  if (conditions.length > 0) return 'waiting'
  return drain === undefined ? 'good' : 'off'
}

export const worstOf = ({ bad, waiting, good }: HealthCounts): Health => {
  if (bad > 0) return 'bad'
  if (waiting > 0) return 'waiting'
  if (good > 0) return 'good'
  return 'off'
}

export function countHealths<Item>(
  items: Iterable<Item>,
  health: (item: Item) => Health,
): HealthCounts {
  const counts = { ...noCounts }
  for (const item of items) counts[health(item)] += 1
  return counts
}

/** Moves the items that need attention to the front, and otherwise keeps the order. */
export function problemsFirst<Item>(
  items: readonly Item[],
  health: (item: Item) => Health,
): Item[] {
  const bad: Item[] = []
  const waiting: Item[] = []
  const rest: Item[] = []
  const lists = { bad, waiting, good: rest, off: rest }
  for (const item of items) lists[health(item)].push(item)
  return bad.concat(waiting, rest)
}
