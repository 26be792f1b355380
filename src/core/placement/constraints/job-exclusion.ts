/**
 * An instance of a job is not placed on a machine that the job has excluded, because the job's rows fail there
 * (`core/jobs/machine-exclusions.ts`). The rule does not apply with `MachineID=`, which leaves no other machine.
 */
import type { Constraint } from './constraint.ts'

export const jobExclusion: Constraint<{ readonly kind: 'excludedByJob' }> = {
  enforced: 'atPlacement',
  titles: { excludedByJob: 'excluded by the job' },
  findObstacle: (unit, { machine }) =>
    unit.excludedByJob?.includes(machine.id) === true && unit.rules.machineId === undefined
      ? { kind: 'excludedByJob' }
      : undefined,
  describe: () => 'the job excludes this machine for now, because its rows have failed here',
  remedy: (_, { unit }) => `jangada job show ${unit.replace(/@.*/s, '')} shows the error`,
  isTemporary: () => true,
  findViolation: ({ excludedByJob = [], rules }, { machine }) =>
    rules.machineId === undefined && excludedByJob.includes(machine.id)
      ? 'its job excludes this machine'
      : undefined,
}
