/**
 * Converts between the instances of a job and the records of their units. A job has a table of parameters, and each
 * instance runs one or more rows of that table.
 */
import { describeError } from '../../base/errors.ts'
import type { JobInstance } from '../../base/units/jobs.ts'
import type { JobRecord, JobSpec } from '../../core/records/schemas/job.ts'
import { units } from '../../core/records/keyspace.ts'
import { prefixEnd } from '../../core/records/record.ts'
import type { UnitRecord } from '../../core/records/schemas/unit.ts'
import { instanceFile } from '../../core/units/sections/job-instance.ts'
import { parseOptions, unitHash } from '../../core/units/syntax/options.ts'
import { parseUnit } from '../../core/units/unit.ts'
import type { KeyRange } from '../cluster-state/follow.ts'
import type { JobsContext } from './context.ts'
import type { Instance } from './instances.ts'

/** The keys of all units whose names begin with `JOB@`. */
export function instanceRange(job: string): KeyRange {
  const key = `${units.prefix}${job}@`
  return { key, rangeEnd: prefixEnd(key) }
}

/** Returns the instance that runs `rows` for the first time. */
export const firstAttempt = (
  { name, spec }: { readonly name: string; readonly spec: JobSpec },
  id: string,
  rows: JobInstance['rows'],
): JobInstance => ({
  ...{ job: name, id, attempt: 1, rows },
  ...{ isBatch: spec.batch !== undefined, timeoutMs: spec.timeoutMs },
})

/** Builds the unit record for an instance, without validating the unit file. */
export function unitOf(
  { spec, permissions }: Pick<JobRecord, 'spec' | 'permissions'>,
  name: string,
  instance: JobInstance,
  state: Pick<UnitRecord, 'desired' | 'submittedMs'> &
    Partial<Pick<Instance, 'excludedMachines' | 'failedOn'>>,
): UnitRecord {
  const file = instanceFile(spec.file, instance)
  const hash = unitHash(parseOptions(file).options)
  const { desired, submittedMs, excludedMachines = [], failedOn } = state
  return {
    ...{ v: 1, name, file, hash, desired, submittedMs },
    ...(!permissions.isPrivileged && { isUnprivileged: true }),
    ...(excludedMachines.length > 0 && { excludedMachines: [...excludedMachines] }),
    ...(failedOn !== undefined && { failedOn }),
  }
}

/**
 * Returns the reason to refuse this unit, if any. The values of a row become arguments of `docker run`. So each
 * instance is checked like a file that the job's owner has submitted.
 */
export function findUnitProblem(
  { authorizeSubmit }: Pick<JobsContext, 'authorizeSubmit'>,
  { permissions }: JobRecord,
  { name, file }: UnitRecord,
): string | undefined {
  const parsed = parseUnit(name, file)
  if (!parsed.ok) {
    return parsed.problems.map(({ line, reason }) => `line ${line}: ${reason}`).join('; ')
  }
  const { spec, options } = parsed
  if (spec.runsAs === 'host')
    return `a job runs only containers, but ${spec.whyNotContainer.reason}`
  try {
    authorizeSubmit(permissions, { spec, options })
    return undefined
  } catch (error) {
    return describeError(error)
  }
}
