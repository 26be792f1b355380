/**
 * Runs on the leader. It monitors the updates of units that have `UpdateFailureAction=rollback`, and restores the earlier
 * file when an update fails.
 */
import { describeError, JangadaError } from '../../../../base/errors.ts'
import { cutText } from '../../../../base/text/text.ts'
import { textMax } from '../../../../core/records/fields.ts'
import { units, unitUpdates } from '../../../../core/records/keyspace.ts'
import type { Stored } from '../../../../core/records/record.ts'
import type { UnitRecord, UnitUpdateRecord } from '../../../../core/records/schemas/unit.ts'
import type { UpdateOutcome } from '../../../../core/rollout/update-monitor.ts'
import type { Operation } from '../../../../core/store/types.ts'
import { type NewEvent, putEvent } from '../../../cluster-state/events.ts'
import { readLocalRecord, unchanged } from '../../../cluster-state/record-access.ts'
import type { ControllerContext, LeaderTerm } from '../../../leader/context.ts'
import {
  type MonitoredUpdate,
  monitorUpdates,
  type Writes,
} from '../../../leader/units/update-monitors.ts'
import type { StoreContext } from '../../context.ts'
import { requireAccess, restorePermissions } from '../../permissions.ts'
import { hasContent } from '../decisions.ts'
import { mostCommonRevision, readRevisions, revisionOf } from './history.ts'
import { decideRollback, isRollbackRefusal } from './rollback.ts'

/** Keeps a transaction within the limits of the store. */
const deletionsMax = 200

/** The update records of all instances that were updated to the same revision, or the record of a single unit. */
type Records = readonly Stored<UnitUpdateRecord>[]
type Failure = Extract<UpdateOutcome, { kind: 'failed' }>

export function startUnitRollbacks(context: ControllerContext, leaderTerm: LeaderTerm): void {
  monitorUpdates(context, leaderTerm, unitUpdates, (all) =>
    [...Map.groupBy(all, ({ value }) => `${value.service}/${value.revision}`)].flatMap(
      ([id, records]): MonitoredUpdate | [] => {
        const first = records[0]?.value
        if (first === undefined) return []
        return {
          id,
          monitorMs: first.monitorMs,
          units: records.map(({ value: { unit, wasRunning } }) => ({ name: unit, wasRunning })),
          hasNewFile: (unit) => hasContent(unit, first.fileHash),
          decide: (outcome, finished) => decideNextStep(context, records, outcome, finished),
        }
      },
    ),
  )
}

export async function decideNextStep(
  context: StoreContext,
  records: Records,
  outcome: UpdateOutcome,
  finishedUnits: ReadonlySet<string>,
): Promise<readonly Writes[]> {
  if (outcome.kind === 'running')
    return deleteRecords(records.filter(({ value }) => finishedUnits.has(value.unit)))
  const { service = '', revision } = records[0]?.value ?? {}
  const found = await readLocalRecord(context.store, units, service)
  // Monitoring ends at the next revision, which may be the rollback itself.
  if (outcome.kind === 'complete' || found === undefined || revisionOf(found.value) !== revision)
    return deleteRecords(records)
  const report = (event: NewEvent): Operation[] => [putEvent(context, event)]
  if (outcome.kind !== 'failed') {
    const message = `the update of ${service} makes no progress, and is no longer rolled back automatically. Next: jangada history ${service}`
    const event = {
      kind: 'unit.update-stalled',
      severity: 'warning',
      message,
      unit: service,
    } as const
    return deleteRecords(records, report(event))
  }
  try {
    return await decideAutomaticRollback(context, found, records, outcome)
  } catch (error) {
    if (!isRollbackRefusal(error)) throw error
    const { unit } = outcome
    const message = `${unit} has failed, and cannot be rolled back: ${describeError(error)}. Next: jangada rollback ${service}`
    // The failed unit's record is deleted last, together with the event.
    const ordered = records.toSorted(
      (a, b) => Number(a.value.unit === unit) - Number(b.value.unit === unit),
    )
    return deleteRecords(
      ordered,
      report({ kind: 'unit.rollback-failed', severity: 'alarm', message, unit }),
    )
  }
}

/** The last transaction also writes the events, so a retry after an interruption does not repeat them. */
function deleteRecords(records: Records, events: readonly Operation[] = []): readonly Writes[] {
  const batches = [...Map.groupBy(records, (_, at) => Math.floor(at / deletionsMax)).values()]
  return batches.map((batch) => ({
    compare: batch.map((each) => unchanged(each.key, each)),
    then: [
      ...batch.map(({ key }): Operation => ({ kind: 'delete', key })),
      ...(batch === batches.at(-1) ? events : []),
    ],
  }))
}

/** The rollback has the permissions of the caller who replaced the failed unit's file. */
async function decideAutomaticRollback(
  context: StoreContext,
  found: Stored<UnitRecord>,
  records: Records,
  { unit, reason }: Failure,
): Promise<readonly Writes[]> {
  const failed = records.find(({ value }) => value.unit === unit)
  if (failed === undefined) return deleteRecords(records)
  const { service, revision, fileHash } = failed.value
  const permissions = restorePermissions(failed.value.permissions)
  requireAccess(permissions, service, found.value)
  // A single unit has no `baseRevision`.
  const number =
    found.value.baseRevision ??
    mostCommonRevision(records.map(({ value }) => value.earlierRevision))
  const revisions = await readRevisions(context, permissions, found.value)
  const target = revisions.find((each) => each.number === number)
  if (target === undefined)
    throw new JangadaError('JGD_CONFLICT', `${service} has no revision ${number}`)
  const cause = { unit, reason: cutText(reason, textMax) }
  const rollback = { found, target, fileHashes: [fileHash], cause }
  const { compare, then } = await decideRollback(context, permissions, rollback)
  const message = `revision ${revision} of ${service} was rolled back to revision ${number}, because ${unit} has failed: ${reason}`
  const event = putEvent(context, { kind: 'unit.rolled-back', severity: 'warning', message, unit })
  return [{ compare: [...compare, unchanged(failed.key, failed)], then: [...then, event] }]
}
