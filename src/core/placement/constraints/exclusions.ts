/**
 * `ExcludeMachineID=` and `ExcludeMetadata=`: the unit never runs on these machines, or on a machine with one of these
 * labels. A machine without the label may run the unit, as with `!=` in Swarm.
 */
import { matchesMachineId } from '../../../base/ids.ts'
import type { Constraint } from './constraint.ts'

type ExclusionObstacle =
  | { readonly kind: 'excludedMachine' }
  | { readonly kind: 'excludedMetadata'; readonly key: string; readonly value: string }

export const exclusions: Constraint<ExclusionObstacle> = {
  enforced: 'always',
  titles: { excludedMachine: 'ExcludeMachineID', excludedMetadata: 'ExcludeMetadata' },
  findObstacle({ rules }, { machine }) {
    for (const id of rules.excludedMachineIds) {
      if (matchesMachineId(id, machine.id)) return { kind: 'excludedMachine' }
    }
    for (const { key, value } of rules.excludedMetadata) {
      if (machine.metadata[key] === value) return { kind: 'excludedMetadata', key, value }
    }
    return undefined
  },
  describe: (obstacle) =>
    obstacle.kind === 'excludedMachine'
      ? 'ExcludeMachineID excludes this machine'
      : `ExcludeMetadata excludes machines with ${obstacle.key}=${obstacle.value}`,
  // The machine probably has its label for a reason, so the remedy does not suggest changing the label.
  remedy: (obstacle) =>
    obstacle.kind === 'excludedMachine'
      ? 'add a machine, or change ExcludeMachineID= in the unit file'
      : `add a machine without the label ${obstacle.key}=${obstacle.value}`,
  findViolation({ rules }, { machine }) {
    if (rules.excludedMachineIds.some((id) => machine.id.startsWith(id)))
      return 'it excludes this machine'
    const excluded = rules.excludedMetadata.find(
      ({ key, value }) => machine.metadata[key] === value,
    )
    return excluded && `it excludes ${excluded.key}=${excluded.value}`
  },
}
