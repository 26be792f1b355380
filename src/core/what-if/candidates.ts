/** Finds the machines to which a bundle may go. */
import { sumOf } from '../../base/collections/sum.ts'
import { type MachineId, machineId, type UnitName } from '../../base/ids.ts'
import type { Capacity } from '../../base/units/resources.ts'
import { Explainer } from '../placement/explain.ts'
import type { SchedulerState } from '../placement/scheduler-state.ts'
import type { MachineState } from '../placement/scheduler-view.ts'
import type { SchedulerUnit } from '../placement/types.ts'
import type { Candidate, Situation } from '../volumes/begin.ts'
import type { Bundle } from '../volumes/bundles.ts'
import { labelRefusalOf } from '../volumes/label-rules.ts'

/** A bundle on its way to a machine. Its units are placed there only later, but need their room from now on. */
export interface Arrival {
  readonly bundle: Bundle
  readonly to: string
}

/** The units that would start on the bundle's next machine. */
const movingUnitsOf = ({ users }: Bundle, cluster: SchedulerState): SchedulerUnit[] =>
  users
    .flatMap(({ name, isTransient }) => (isTransient ? [] : (cluster.unit(name as UnitName) ?? [])))
    .filter(({ wanted, lockedVolume }) => wanted || lockedVolume !== undefined)

/** Whether the machine has room for these units, once those that are stopping there are gone. */
function couldFit(arriving: readonly SchedulerUnit[], { machine, units }: MachineState): boolean {
  return (['memoryBytes', 'nanoCpus'] as const).every((resource) => {
    const wanted = sumOf(arriving, ({ needs }) => needs[resource])
    const reserved = sumOf([...units.values()], ({ needs }) => needs[resource])
    return wanted === 0 || reserved + wanted <= machine.capacity[resource]
  })
}

/**
 * Asks the scheduler which other machines could run the bundle's units if its volumes were there, the best one first.
 * Restricted labels apply also while no unit should run. Nothing else may use `cluster` until this ends.
 */
export function* candidatesIn(
  situation: Situation,
  cluster: SchedulerState,
  arrivals: Iterable<Arrival>,
): Generator<undefined, Candidate[]> {
  const assumed: { readonly unit: SchedulerUnit; readonly machine: MachineId }[] = []
  const own = new Set(movingUnitsOf(situation.bundle, cluster))
  for (const { bundle, to } of arrivals) {
    yield undefined
    const state = cluster.machines.get(machineId(to))
    if (state === undefined) continue
    const arriving = movingUnitsOf(bundle, cluster).filter(
      (unit) => !state.units.has(unit.name) && !own.has(unit),
    )
    // Units that will not start there must not keep a failover away.
    if (!couldFit(arriving, state)) continue
    for (const unit of arriving) {
      cluster.place(unit, state)
      assumed.push({ unit, machine: state.machine.id })
    }
  }
  const candidates = yield* askScheduler(situation, cluster)
  for (const { unit, machine } of assumed) cluster.remove(unit, machine, { freesCapacity: true })
  return candidates
}

function* askScheduler(
  { bundle, records, machine: recordOf }: Situation,
  cluster: SchedulerState,
): Generator<undefined, Candidate[]> {
  const explainer = new Explainer(cluster)
  const moving = movingUnitsOf(bundle, cluster)
  const sum = (key: keyof Capacity): number => sumOf(moving, ({ needs }) => needs[key])
  const total = { memoryBytes: sum('memoryBytes'), nanoCpus: sum('nanoCpus'), volumes: [] }
  const nameOf = (id: MachineId): string => recordOf(id)?.name ?? id
  const refusals = new Map<string, string | undefined>()
  for (const { name, needs, rules } of moving) {
    yield undefined
    // Each unit stands for all: it needs the capacity of all, and nothing holds it where it is.
    const unit: SchedulerUnit = {
      name,
      wanted: true,
      bringsVolumes: true,
      needs: { ...needs, ...total },
      rules: { ...rules, group: undefined, machineOf: [] },
    }
    for (const { machine, verdict, obstacle, text } of explainer.why(unit, nameOf)) {
      const isRefused = verdict === 'refused' && obstacle?.kind !== 'oldCopy'
      refusals.set(
        machine,
        refusals.get(machine) ?? (isRefused ? `${name} may not run: ${text}` : undefined),
      )
    }
  }
  const labelRefusal = labelRefusalOf(bundle, records)
  const onlyDrained = new Set<string>()
  for (const { machine } of cluster.machines.values()) {
    const { id, status, drain, power } = machine
    const hasDisk = recordOf(id)?.durable === true
    // A drain that leaves its volumes behind would not pass these on.
    const passesOn =
      drain === 'replacing' && !machine.isDrainOverdue && recordOf(id)?.drain?.volumes !== 'none'
    const mayTakeOver = passesOn && status === 'ready' && hasDisk && !power
    if (mayTakeOver && !refusals.get(id) && !labelRefusal(recordOf(id))) onlyDrained.add(id)
    const state = status !== 'ready' ? 'is not ready' : drain !== 'none' ? 'is drained' : undefined
    const problem = state ?? (hasDisk ? undefined : 'has no disk')
    refusals.set(id, problem === undefined ? refusals.get(id) : `the machine ${problem}`)
  }
  return [...refusals].map(([machine, refusal]) => ({
    machine,
    refusal: refusal ?? labelRefusal(recordOf(machine)),
    ...(onlyDrained.has(machine) && { isOnlyDrained: true }),
  }))
}
