/** Decides which jobs a limited token (a token for only some units or machines) may see and change. */
import { toHex, utf8 } from '../../../base/encoding/bytes.ts'
import { JangadaError } from '../../../base/errors.ts'
import type { JobRecord, JobPermissions } from '../../../core/records/schemas/job.ts'
import { noAccessProblem } from '../../../core/trust/token-limits.ts'
import type { ParsedFile } from '../../../core/units/privileged-settings.ts'
import type { ApiContext } from '../context.ts'
import {
  hasJobAccess,
  authorizeSubmit,
  requireFileSubmitterMaySubmit,
  type Permissions,
} from '../../workloads/permissions.ts'

/** Throws JGD_FORBIDDEN if `hasJobAccess` returns false. */
export function requireJobAccess(
  permissions: Permissions,
  name: string,
  job?: Pick<JobRecord, 'permissions'>,
): void {
  if (permissions.limits === undefined || hasJobAccess(permissions, name, job)) return
  const { message, hint } = noAccessProblem(
    permissions.limits,
    `the job ${name} (${name}@*.service)`,
  )
  throw new JangadaError('JGD_FORBIDDEN', message, { hint })
}

/**
 * A digest is no permission, so the tables of a limited caller have an owner. Callers with the same limits are one
 * owner, because they have access to the same jobs.
 */
export const tableOwnerOf = (
  { crypto }: Pick<ApiContext, 'crypto'>,
  { limits }: Permissions,
): string | undefined => limits && toHex(crypto.sha256(utf8(JSON.stringify(limits))))

/** Throws JGD_FORBIDDEN if the job or schedule is privileged and the caller is not. */
export function requireMayRerun(
  permissions: Permissions,
  kind: 'job' | 'schedule',
  jobOrSchedule: Pick<JobRecord, 'name' | 'permissions'>,
): void {
  if (permissions.isPrivileged || !jobOrSchedule.permissions.isPrivileged) return
  throw new JangadaError(
    'JGD_FORBIDDEN',
    `the ${kind} ${jobOrSchedule.name} runs with the permissions of a privileged user, and you may not submit privileged units`,
    { hint: 'use a token that may: jangada token create --scope deploy --privileged' },
  )
}

/**
 * The leader runs this check for each instance (a unit that runs rows of the job's parameter table), after filling in
 * the row's values. Throws JGD_FORBIDDEN unless both the job's owner and the submitter of the job's file may submit the
 * resulting unit.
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
