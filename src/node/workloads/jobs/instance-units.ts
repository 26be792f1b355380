/**
 * Converts between the instances of a job and the records of their units. A job has a table of parameters, and each
 * instance runs one or more rows of that table.
 */
import { describeError, JangadaError } from '../../../base/errors.ts'
import { legoJob } from '../../../base/network/lego.ts'
import type { JobInstance } from '../../../base/units/jobs.ts'
import type { JobPermissions, JobRecord, JobSpec } from '../../../core/records/schemas/job.ts'
import { units } from '../../../core/records/keyspace.ts'
import { prefixEnd } from '../../../core/records/record.ts'
import type { UnitRecord } from '../../../core/records/schemas/unit.ts'
import type { ParsedFile } from '../../../core/units/privileged-settings.ts'
import { instanceFile } from '../../../core/units/sections/job-instance.ts'
import { parseOptions, unitHash } from '../../../core/units/syntax/options.ts'
import { parseUnit } from '../../../core/units/unit.ts'
import type { KeyRange } from '../../cluster-state/follow.ts'
import { authorizeSubmit, requireFileSubmitterMaySubmit } from '../permissions.ts'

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
  job: name,
  id,
  attempt: 1,
  rows,
  isBatch: spec.batch !== undefined,
  timeoutMs: spec.timeoutMs,
})

/** Builds the unit record for an instance, without validating the unit file. */
export function unitOf(
  { spec, permissions }: Pick<JobRecord, 'spec' | 'permissions'>,
  name: string,
  instance: JobInstance,
  state: Pick<UnitRecord, 'desired' | 'submittedMs'> & {
    readonly excludedMachines?: readonly string[]
    readonly failedOn?: UnitRecord['failedOn']
  },
): UnitRecord {
  const file = instanceFile(spec.file, instance)
  const hash = unitHash(parseOptions(file).options)
  const { desired, submittedMs, excludedMachines = [], failedOn } = state
  return {
    v: 1,
    name,
    file,
    hash,
    desired,
    submittedMs,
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
  { name: job, permissions }: JobRecord,
  { name, file }: UnitRecord,
): string | undefined {
  const parsed = parseUnit(name, file)
  if (!parsed.ok) {
    return parsed.problems.map(({ line, reason }) => `line ${line}: ${reason}`).join('; ')
  }
  const { spec, options } = parsed
  if (spec.runsAs === 'host')
    return `a job runs only containers, but ${spec.whyNotContainer.reason}`
  // The leader has written this file itself, under a name that the check refuses.
  if (job === legoJob) return undefined
  try {
    requireInstanceAllowed(permissions, { spec, options })
    return undefined
  } catch (error) {
    return describeError(error)
  }
}

/**
 * Throws JGD_FORBIDDEN unless both the job's owner and the submitter of the job's file may submit this instance, which
 * has the values of its row.
 */
export function requireInstanceAllowed(owner: JobPermissions, parsed: ParsedFile): void {
  const { isPrivileged, limits, submitterLimits, secrets } = owner
  const { name, secrets: used } = parsed.spec
  authorizeSubmit(
    { isPrivileged, limits, mayUseHostUnits: false, hasOnlyMonitorScope: false },
    parsed,
    name,
  )
  const submitter = submitterLimits && {
    isPrivileged,
    mayUseHostUnits: false,
    limits: submitterLimits,
  }
  requireFileSubmitterMaySubmit(submitter, parsed, name)
  const forbiddenSecret = limits && used.find((each) => secrets?.includes(each) !== true)
  if (forbiddenSecret === undefined) return
  throw new JangadaError(
    'JGD_FORBIDDEN',
    `${name} may not use the secret ${forbiddenSecret}: with a limited token, each row may use only the secrets of the first row`,
  )
}
