/** Decides how a client's request replaces the file of one unit, for both Jangada's API and fleet's API. */
import type { Stored } from '../../../../core/records/record.ts'
import type { DesiredState, UnitRecord } from '../../../../core/records/schemas/unit.ts'
import type { ParsedUnitName } from '../../../../core/units/types.ts'
import type { Decision } from '../../../cluster-state/record-access.ts'
import type { StoreContext } from '../../context.ts'
import type { Permissions } from '../../permissions.ts'
import type { UnitChangeResponse } from '../../response-schemas.ts'
import type { UnitFileSource } from '../decisions.ts'
import { requireStartFirstHolds } from '../update-check.ts'
import { decideNextRevision } from './history.ts'

/** Rejects like `decideNew` and `requireStartFirstHolds`. */
export async function decideReplacement(
  context: StoreContext,
  permissions: Permissions,
  name: ParsedUnitName,
  found: Stored<UnitRecord>,
  source: UnitFileSource,
  desired: DesiredState,
): Promise<Decision<UnitChangeResponse>> {
  const decision = await decideNextRevision(context, permissions, name, found, source, desired)
  const next = { ...found.value, file: source.text, hash: decision.value.hash, desired }
  await requireStartFirstHolds(context, permissions, name.name, [{ current: found.value, next }])
  return decision
}
