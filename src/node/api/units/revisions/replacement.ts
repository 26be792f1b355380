/** Decides how a client's request replaces the file of one unit, for both Jangada's API and fleet's API. */
import {
  machines,
  placements,
  states,
  units,
  unitUpdates,
} from '../../../../core/records/keyspace.ts'
import type { Stored } from '../../../../core/records/record.ts'
import type {
  DesiredState,
  UnitRecord,
  UnitUpdateRecord,
} from '../../../../core/records/schemas/unit.ts'
import { parseContainerUnit } from '../../../../core/units/container-unit.ts'
import type { ParsedUnitName } from '../../../../core/units/types.ts'
import { timeSlicedReader } from '../../../cluster-state/cluster-records.ts'
import { listAll } from '../../../cluster-state/follow.ts'
import { type Decision, readLocalRecord, unchanged } from '../../../cluster-state/record-access.ts'
import { unitFileOf } from '../../../cluster-state/unit-files.ts'
import type { StoreContext } from '../../context.ts'
import { type Permissions, storablePermissions } from '../../permissions.ts'
import type { UnitChangeResponse } from '../../response-schemas.ts'
import { hasContent, type UnitFileSource } from '../decisions.ts'
import { type FileChange, requireStartFirstHolds } from '../update-check.ts'
import { decideNextRevision, fileHashOf, readRevisions, revisionOf } from './history.ts'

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
  const change = { current: found.value, next }
  const template =
    name.kind === 'instance' && name.templateName !== undefined
      ? await readLocalRecord(context.store, units, name.templateName)
      : undefined
  const update = await findUpdateToMonitor(context, permissions, name, change, template?.value)
  if (update === undefined) return decision
  return {
    // A concurrent rollback of the template would miss this instance.
    compare: [...decision.compare, ...(template ? [unchanged(template.key, template)] : [])],
    then: [...decision.then, unitUpdates.put(update, update.service, update.unit)],
    value: { ...decision.value, watchedRevision: update.revision },
  }
}

/**
 * Returns an update record only if the unit is launched, its new file has `UpdateFailureAction=rollback`, and there is
 * an earlier revision to restore.
 */
async function findUpdateToMonitor(
  context: StoreContext,
  permissions: Permissions,
  { name, kind, templateName }: ParsedUnitName,
  { current, next }: FileChange,
  template: UnitRecord | undefined,
): Promise<UnitUpdateRecord | undefined> {
  if (current.desired !== 'launched' || next.desired !== 'launched') return undefined
  const { update, isGlobal } = unitFileOf(next)
  if (update?.rollsBack !== true) return undefined
  const service = templateName ?? name
  const fileHash = fileHashOf(next.file)
  const numbers =
    kind === 'instance'
      ? await findTemplateRevisions(
          context,
          permissions,
          template,
          fileHashOf(current.file),
          fileHash,
        )
      : { revision: revisionOf(current) + 1, earlierRevision: revisionOf(current) }
  if (numbers === undefined) return undefined
  return {
    ...{ v: 1, service, unit: name, fileHash, ...numbers },
    // A global unit may have ended on some of its machines.
    wasRunning:
      !isGlobal &&
      current.ended === undefined &&
      (alwaysRestarts(next) || (await isRunning(context, name))),
    monitorMs: update.delayMs,
    permissions: storablePermissions(permissions),
  }
}

/**
 * With `Restart=always`, every exit fails the update. So most services can skip `isRunning`, which checks every
 * machine.
 */
function alwaysRestarts({ name, file }: UnitRecord): boolean {
  const parsed = parseContainerUnit(name, file)
  return parsed.ok && parsed.spec.restart === 'always'
}

/** Whether the unit runs on any machine. An old container that still waits for an earlier update counts too. */
async function isRunning(context: StoreContext, unit: string): Promise<boolean> {
  const reader = timeSlicedReader(context)
  const { items } = await listAll(reader, machines.range, 'local', { keysOnly: true })
  for (const { key } of items) {
    const [machine] = machines.partsOf(key)
    if ((await readLocalRecord(reader, placements, machine, unit)) === undefined) continue
    const state = (await readLocalRecord(reader, states, machine, unit))?.value
    if (state === undefined || state.containerId === '') continue
    if (state.active === 'active' || state.sub === 'waiting' || state.sub === 'pulling') return true
  }
  return false
}

/** Returns the revision numbers only if the instance changes from a kept template revision to the current one. */
async function findTemplateRevisions(
  context: StoreContext,
  permissions: Permissions,
  template: UnitRecord | undefined,
  oldFileHash: string,
  newFileHash: string,
): Promise<Pick<UnitUpdateRecord, 'revision' | 'earlierRevision'> | undefined> {
  if (template === undefined || !hasContent(template, newFileHash)) return undefined
  // Do not monitor after an automatic rollback. Another rollback would restore the revision that has just failed.
  if (template.rollbackCause !== undefined) return undefined
  const revisions = await readRevisions(context, permissions, template)
  // Most instances already had this file, so the update only undoes some canaries, and there is nothing to restore.
  const base = revisions.find(({ number }) => number === template.baseRevision)
  if (base?.fileHash === newFileHash) return undefined
  const earlier = revisions.findLast(({ fileHash }) => fileHash === oldFileHash)
  return earlier && { revision: revisionOf(template), earlierRevision: earlier.number }
}
