/** Lists the revisions of a template or a single unit, and rolls back to one of them. */
import * as Type from 'typebox'
import { JangadaError } from '../../../../base/errors.ts'
import { unitUpdates } from '../../../../core/records/keyspace.ts'
import type { Stored } from '../../../../core/records/record.ts'
import type { UnitRecord } from '../../../../core/records/schemas/unit.ts'
import type { ParsedUnitName } from '../../../../core/units/types.ts'
import { TimeSlices } from '../../../../ports/time-slices.ts'
import { timeSlicedReader } from '../../../cluster-state/cluster-records.ts'
import { putEvent } from '../../../cluster-state/events.ts'
import { listRecords } from '../../../cluster-state/follow.ts'
import { commitAndAwaitApplied, type Decision } from '../../../cluster-state/record-access.ts'
import type { ApiContext, StoreContext } from '../../context.ts'
import { type Permissions, permissionsOf, requireAccess } from '../../permissions.ts'
import type { UnitChangeResponse } from '../../response-schemas.ts'
import { type Route, route } from '../../route.ts'
import { findUnit, requireName, sourceOfTemplate } from '../decisions.ts'
import { unknownUnitError } from '../units.ts'
import { type FileChange, requireStartFirstHolds } from '../update-check.ts'
import { readInstances, readRevisions, type Revision, revisionOf } from './history.ts'
import {
  type RollbackResponse,
  rollbackResponseSchema,
  type UnitRevisionsResponse,
  unitRevisionsResponseSchema,
} from './response-schemas.ts'
import { decideInstanceRollback, decideRollback, sourceOfRevision } from './rollback.ts'

const rollbackSchema = Type.Object({
  to: Type.Optional(
    Type.Integer({
      minimum: 1,
      description:
        'The revision to restore, for all instances that have the file of a stored revision. If absent, ' +
        'the previous revision is restored, only for the instances that have the current file.',
    }),
  ),
  basedOn: Type.Optional(
    Type.Integer({
      minimum: 1,
      description: 'The request is refused unless this is the number of the current revision.',
    }),
  ),
})
type RollbackRequest = Type.Static<typeof rollbackSchema>

export const unitRevisionRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/v1/units/:name/revisions',
    access: 'read',
    allowsLimitedTokens: true,
    schema: {
      operationId: 'listUnitRevisions',
      summary: 'Lists the current and the earlier files of a template or a single unit',
      responses: { 200: unitRevisionsResponseSchema },
    },
    handler: ({ params, caller }) =>
      listRevisions(context, permissionsOf(caller), requireName(params.name)),
  }),
  route({
    method: 'POST',
    url: '/v1/units/:name/rollback',
    access: 'deploy',
    allowsLimitedTokens: true,
    schema: {
      operationId: 'rollBackUnit',
      summary: 'Gives an earlier file to a single unit, or to a template and its instances',
      body: rollbackSchema,
      responses: { 200: rollbackResponseSchema },
    },
    handler: ({ params, body, caller }) =>
      commitAndAwaitApplied(context.store, () =>
        decideRequestedRollback(context, permissionsOf(caller), requireName(params.name), body),
      ),
  }),
]

/** Rejects like `findUnit`. Also rejects with JGD_UNIT_UNKNOWN for a missing unit, and JGD_CONFLICT for an instance. */
async function requireUnitWithRevisions(
  context: StoreContext,
  permissions: Permissions,
  name: ParsedUnitName,
): Promise<Stored<UnitRecord>> {
  const found = await findUnit(context, permissions, name)
  if (found === undefined) throw unknownUnitError(name.name)
  if (name.kind !== 'instance') return found
  throw new JangadaError('JGD_CONFLICT', `${name.name} is an instance, so it has no revisions`, {
    hint: `name its template, ${name.templateName}; for a service of a project: jangada compose rollback`,
  })
}

async function listRevisions(
  context: StoreContext,
  permissions: Permissions,
  name: ParsedUnitName,
): Promise<UnitRevisionsResponse> {
  requireAccess(permissions, name.name)
  // Read the update records first. A rollback writes its revision before these records are deleted, so the client
  // always sees either the pending update or the rollback.
  const updates = await listRecords(timeSlicedReader(context), unitUpdates, 'linearizable', {
    under: [name.name],
  })
  const found = await requireUnitWithRevisions(context, permissions, name)
  const all = await readRevisions(context, permissions, found.value)
  const instances = await readInstances(context, permissions, name)
  const visible = new Set([name.name, ...instances.map((each) => each.found.value.name)])
  const byRevision = Map.groupBy(
    instances,
    ({ fileHash }) => all.findLast((each) => each.fileHash === fileHash)?.number,
  )
  const describe = ({ unit, reason }: NonNullable<Revision['rollbackCause']>): string => {
    if (permissions.limits === undefined) return `${unit} has failed: ${reason}`
    // The reason may name other units, or quote the output of a container.
    return `${visible.has(unit) ? unit : 'another unit'} has failed`
  }
  const revisions = all.map(({ number, submittedMs, fileHash, file, rollbackCause }) => ({
    ...{ number, submittedMs, hash: fileHash, file },
    ...(rollbackCause && { rollbackCause: describe(rollbackCause) }),
    ...(name.kind === 'template' && { instances: byRevision.get(number)?.length ?? 0 }),
  }))
  const watchedUnits = updates.flatMap(({ value: { unit, revision } }) =>
    revision === revisionOf(found.value) && visible.has(unit) ? unit : [],
  )
  return { name: name.name, revisions, watchedUnits }
}

/** Throws JGD_CONFLICT or JGD_NOT_FOUND. */
function chooseTarget(
  unit: UnitRecord,
  revisions: readonly Revision[],
  { to, basedOn }: RollbackRequest,
): Revision {
  const [{ name }, current] = [unit, revisionOf(unit)]
  const hint = `to list the revisions: jangada history ${name}`
  if (basedOn !== undefined && basedOn !== current)
    throw new JangadaError('JGD_CONFLICT', `somebody else has changed ${name} meanwhile`, { hint })
  if (to === undefined && unit.rollbackCause !== undefined) {
    const message = `revision ${current - 1} of ${name} has failed, and the cluster has already rolled it back`
    throw new JangadaError('JGD_CONFLICT', message, {
      hint: `to restore a revision anyway: jangada rollback ${name} --to NUMBER`,
    })
  }
  const target = revisions.find(({ number }) => number === (to ?? current - 1))
  if (target !== undefined) return target
  const missing = to === undefined ? 'earlier revision' : `revision ${to}`
  throw new JangadaError('JGD_NOT_FOUND', `${name} has no ${missing}`, { hint })
}

/** Also checks the change of each instance, so that the caller gets a refusal before anything is written. */
async function decideRequestedRollback(
  context: StoreContext,
  permissions: Permissions,
  name: ParsedUnitName,
  request: RollbackRequest,
): Promise<Decision<RollbackResponse>> {
  const found = await requireUnitWithRevisions(context, permissions, name)
  const revisions = await readRevisions(context, permissions, found.value)
  const target = chooseTarget(found.value, revisions, request)
  // Without `to`, only the last update is undone. Instances that the update did not reach may have an even older file.
  const undone = request.to === undefined ? revisions.slice(-1) : revisions
  const fileHashes = undone.map(({ fileHash }) => fileHash)
  const decision = await decideRollback(context, permissions, { found, target, fileHashes })
  const source = decision.value
    ? sourceOfRevision(permissions, name.name, target)
    : sourceOfTemplate(found.value)
  const units: UnitChangeResponse[] = []
  const changes: FileChange[] = []
  const add = (current: UnitRecord, unit: UnitChangeResponse): void => {
    units.push(unit)
    changes.push({ current, next: { ...current, file: source.text, hash: unit.hash } })
  }
  if (decision.value !== undefined) add(found.value, decision.value)
  const slices = new TimeSlices(context.clock)
  let otherInstances = 0
  for (const { found: instance, fileHash } of await readInstances(context, permissions, name)) {
    if (slices.isSliceOver) await slices.yieldToEventLoop()
    if (fileHash === target.fileHash) continue
    if (!fileHashes.includes(fileHash)) otherInstances += 1
    else
      add(
        instance.value,
        (await decideInstanceRollback(context, permissions, instance, source)).value,
      )
  }
  await requireStartFirstHolds(context, permissions, name.name, changes)
  const number = revisionOf(found.value) + (decision.value === undefined ? 0 : 1)
  const value = { number, restored: target.number, units, otherInstances }
  if (units.length === 0) return { value, compare: [], then: [] }
  const message = `${name.name} was rolled back to revision ${target.number}`
  const event = { kind: 'unit.rolled-back', severity: 'info', message, unit: name.name } as const
  return { ...decision, value, then: [...decision.then, putEvent(context, event)] }
}
