/**
 * Spreads the replicas that have piled up on one machine, for example while the other machines were down. A replica
 * moves only when an update replaces its container anyway (`SchedulerPlacement.mayMove`).
 */
import { eachMachine, spreadValueOf } from '../../base/units/placement-rules.ts'
import { obstacleOf } from './constraints/list.ts'
import { victimsOf } from './constraints/replaces.ts'
import { scoreComparisonFor } from './ranking.ts'
import type { SchedulerState } from './scheduler-state.ts'
import type { MachineState } from './scheduler-view.ts'
import { bestMachineFor } from './search.ts'
import type { SchedulerUnit } from './types.ts'

/** The machine that the scheduler would choose for the unit, if fewer other instances of its template are there. */
export function lessCrowdedMachine(
  unit: SchedulerUnit,
  current: MachineState,
  cluster: SchedulerState,
): MachineState | undefined {
  if ((unit.needs.volumes ?? []).length > 0) return undefined
  const { spread, strategy } = unit.rules
  const labels = strategy === 'pack' ? spread : [...spread, eachMachine]
  const counters = labels.map((label) => {
    const counts = cluster.instanceCounts(unit.name, label)
    return ({ machine }: MachineState): number => counts.get(spreadValueOf(machine, label)) ?? 0
  })
  if (counters.every((count) => count(current) === 0)) return undefined
  const compare = scoreComparisonFor(unit, cluster)
  const best = bestMachineFor(
    unit,
    cluster,
    (state) => compare(state, current) < 0 && obstacleOf(unit, state, cluster) === undefined,
  )
  if (best === undefined || victimsOf(unit, best, cluster).length > 0) return undefined
  const difference = counters.map((count) => count(best) - count(current)).find(Boolean) ?? 0
  return difference < 0 ? best : undefined
}
