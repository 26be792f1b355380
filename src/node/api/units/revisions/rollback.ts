/**
 * Decides the transaction that gives a unit the file of an earlier revision. A template may have more instances than a
 * transaction can change, so its record only notes the rollback, and `instance-rollbacks.ts` changes the instances.
 */
import { isJangadaError } from '../../../../base/errors.ts'
import { units } from '../../../../core/records/keyspace.ts'
import type { Stored } from '../../../../core/records/record.ts'
import type { CallerPermissions } from '../../../../core/records/schemas/autoscale.ts'
import type { UnitRecord } from '../../../../core/records/schemas/unit.ts'
import { type Decision, unchanged } from '../../../cluster-state/record-access.ts'
import type { StoreContext } from '../../context.ts'
import { type Permissions, requireAccess, storablePermissions } from '../../permissions.ts'
import type { UnitChangeResponse } from '../../response-schemas.ts'
import { decideNew, hasContent, requireName, type UnitFileSource } from '../decisions.ts'
import { decideNextRevision, type Revision } from './history.ts'

export interface Rollback {
  readonly found: Stored<UnitRecord>
  readonly target: Revision
  /** The instances that have one of these files get the target's file. */
  readonly fileHashes: readonly string[]
  /** Only for an automatic rollback. */
  readonly cause?: NonNullable<UnitRecord['rollbackCause']>
}

/**
 * Both the caller and the file's original submitter must be allowed to submit the file. The decision's value is
 * undefined if the unit already has that file. Rejects like `decideNew`.
 */
export async function decideRollback(
  context: StoreContext,
  permissions: Permissions,
  { found, target, fileHashes, cause }: Rollback,
): Promise<Decision<UnitChangeResponse | undefined>> {
  const name = requireName(found.value.name)
  const pendingRollback = {
    fileHashes: fileHashes.filter((each) => each !== target.fileHash),
    permissions: storablePermissions(permissions),
  }
  const history = {
    ...(name.kind === 'template' && { pendingRollback }),
    ...(cause && { rollbackCause: cause }),
  }
  if (hasContent(found.value, target.fileHash)) {
    const then = history.pendingRollback
      ? [units.put({ ...found.value, ...history }, name.name)]
      : []
    return { value: undefined, compare: [unchanged(found.key, found)], then }
  }
  const source = { ...sourceOfRevision(permissions, name.name, target), history }
  return decideNextRevision(context, permissions, name, found, source, found.value.desired)
}

export const sourceOfRevision = (
  permissions: Permissions,
  name: string,
  { file, submitter }: Revision,
): UnitFileSource => ({
  text: file,
  fileName: name,
  record: { submitter: submitter && narrowSubmitter(submitter, storablePermissions(permissions)) },
})

/** Later instances of the restored template get no privilege that the caller of the rollback lacks. */
const narrowSubmitter = (
  submitter: CallerPermissions,
  caller: CallerPermissions,
): CallerPermissions => ({
  ...caller,
  ...submitter,
  isPrivileged: submitter.isPrivileged && caller.isPrivileged,
  mayUseHostUnits: submitter.mayUseHostUnits && caller.mayUseHostUnits,
})

/** Gives an instance the file of its template. The instance keeps its desired state. Rejects like `decideNew`. */
export async function decideInstanceRollback(
  context: StoreContext,
  permissions: Permissions,
  found: Stored<UnitRecord>,
  source: UnitFileSource,
): Promise<Decision<UnitChangeResponse>> {
  const { name, desired } = found.value
  requireAccess(permissions, name, found.value)
  return decideNew(context, permissions, requireName(name), found, source, desired)
}

const refusals = [
  'JGD_FORBIDDEN',
  'JGD_CONFLICT',
  'JGD_UNIT_EXISTS',
  'JGD_UNIT_SYNTAX',
  'JGD_UNIT_UNSUPPORTED',
  'JGD_TOO_LARGE',
  'JGD_TOO_MANY',
] as const

/** Whether retrying the rollback would fail in the same way. */
export const isRollbackRefusal = (error: unknown): boolean =>
  refusals.some((code) => isJangadaError(error, code))
