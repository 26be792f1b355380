/** Tells cheaply whether a wake plan is worth making, because a plan reads and schedules the whole cluster. */
import type { Plan } from '../../core/placement/decisions.ts'
import type { Stored } from '../../core/records/record.ts'
import type { UnitRecord } from '../../core/records/schemas.ts'
import { unitFileOf } from '../cluster-state/unit-files.ts'

/**
 * A text that changes when the waiting units or the records of the machines change. Undefined if no unit waits that a
 * further machine could help: global units wake none, and a unit that waits for its old copy has not looked for one yet.
 */
export function wakeDemand(
  unplaced: Plan['unplaced'],
  units: { get(name: string): Stored<UnitRecord> | undefined },
  machines: readonly { readonly modRevision: number }[],
): string | undefined {
  let [count, revisionSum] = [0, 0]
  for (const [name, { oldCopy }] of unplaced) {
    const unit = oldCopy === undefined ? units.get(name) : undefined
    if (unit === undefined || unitFileOf(unit.value).isGlobal) continue
    count += 1
    revisionSum += unit.modRevision
  }
  if (count === 0) return undefined
  const lastChange = machines.reduce((last, { modRevision }) => Math.max(last, modRevision), 0)
  return `${count}/${revisionSum}/${lastChange}`
}
