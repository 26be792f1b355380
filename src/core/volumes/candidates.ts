/** Finds the machines to which a bundle may go. */
import type { MachineId } from '../../base/ids.ts'
import type { Capacity } from '../../base/units/resources.ts'
import type { Explainer } from '../placement/explain.ts'
import type { SchedulerUnit, Snapshot } from '../placement/types.ts'
import type { Candidate, Situation } from './begin.ts'
import type { Bundle } from './bundles.ts'
import { labelRefusalOf } from './label-rules.ts'

/** The units that would start on the bundle's next machine. */
export function movingUnitsOf({ users }: Bundle, units: Snapshot['units']): SchedulerUnit[] {
  const names = new Set(users.flatMap(({ name, isTransient }) => (isTransient ? [] : name)))
  return units.filter(
    ({ name, wanted, lockedVolume }) => names.has(name) && (wanted || lockedVolume !== undefined),
  )
}

/**
 * Asks the scheduler which other machines could run the bundle's units if its volumes were there, the best one first.
 * Restricted labels apply also while no unit should run.
 */
export function* candidatesIn(
  { bundle, records, machine: recordOf }: Situation,
  snapshot: Pick<Snapshot, 'units' | 'machines'>,
  explainer: Explainer,
): Generator<undefined, Candidate[]> {
  const moving = movingUnitsOf(bundle, snapshot.units)
  const sum = (key: keyof Capacity): number =>
    moving.reduce((all, { needs }) => all + needs[key], 0)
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
  for (const machine of snapshot.machines) {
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
