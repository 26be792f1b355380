/** Lists services, and the revisions of a template or a single unit. Rolls back to one, or takes a newer image. */
import * as Type from 'typebox'
import type { ParsedUnitName } from '../../../core/units/types.ts'
import { putEvent } from '../../cluster-state/events.ts'
import {
  commitAndAwaitApplied,
  timeSlicedReader,
  type StoreContext,
} from '../../cluster-state/record-access.ts'
import { listUnits } from '../../cluster-state/units.ts'
import type { ApiContext } from '../context.ts'
import { boolean, unitPrefixes } from '../fields.ts'
import { readScheduleRow } from '../jobs/schedules.ts'
import {
  hasAccess,
  type Permissions,
  readUnitVisibility,
  selectionFor,
  readVisibleRecords,
} from '../../workloads/permissions.ts'
import { permissionsOf, type Route, route } from '../route.ts'
import { stalenessOf } from '../rows.ts'
import { readMemberView } from '../status/status.ts'
import { requireName } from '../../workloads/units/decisions.ts'
import { readOutcome } from '../../workloads/history.ts'
import {
  type HistoryRow,
  pullResponseSchema,
  rollbackRequestSchema,
  rollbackResponseSchema,
  type ServiceRow,
  servicesResponseSchema,
  type UnitRevisionsResponse,
  unitRevisionsResponseSchema,
  type ServicesResponse,
} from './response-schemas.ts'
import { decidePull, decideRollback, requireHistory } from '../../workloads/units/rollback.ts'
import {
  historyRow,
  publicServiceRow,
  readSchedulesFor,
  readServiceRows,
  scheduleOf,
  visibleServiceRows,
  ownUnitsYielding,
} from './rows.ts'
import { namesRoute } from './names.ts'
import { withUnits } from './units.ts'
import { findNewestImages } from '../../workloads/revisions.ts'
import { JangadaError } from '../../../base/errors.ts'
import { replyWithRows } from '../long-json.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'

export const serviceRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/v1/services',
    access: 'monitor',
    allowsLimitedTokens: true,
    schema: {
      operationId: 'listServices',
      summary: 'Lists services with their status',
      querystring: Type.Object({
        project: Type.Optional(Type.String({ description: 'Only the services of this project.' })),
        units: Type.Optional(boolean('Also list the units of each service.')),
        prefix: Type.Optional(unitPrefixes),
        brief: Type.Optional(
          boolean('In a large cluster, list only a few units of each revision.'),
        ),
      }),
      responses: { 200: servicesResponseSchema },
    },
    handler: async ({ query: { project, units, prefix, brief }, caller }, reply) => {
      const permissions = permissionsOf(caller)
      const view = await readMemberView(context)
      const { prefixes } = selectionFor(permissions, { prefixes: prefix })
      const all = await readServiceRows(timeSlicedReader(context), undefined, prefixes)
      const rows = all.filter((row) => (project ?? row.project) === row.project)
      const visible = await visibleRows(context, permissions, rows)
      const listed = units
        ? await withUnits(context, permissions, visible, { brief, prefixes: prefix })
        : visible
      const services = await withSchedules(context, permissions, listed)
      const body = { revision: view.revision, stale: stalenessOf(view), services }
      const count = services.reduce((sum, each) => sum + 1 + (each.units?.length ?? 0), 0)
      return replyWithRows(context.clock, reply, body, count)
    },
  }),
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
  namesRoute(context),
  rollbackRoute(context),
  pullRoute(context),
]

const rollbackRoute = (context: ApiContext): Route =>
  route({
    method: 'POST',
    url: '/v1/units/:name/rollback',
    access: 'deploy',
    allowsLimitedTokens: true,
    schema: {
      operationId: 'rollBackUnit',
      summary: 'Gives an earlier file to a single unit, or to a template and its instances',
      description:
        'Without `to`, only the instances that have the current file change. With `to`, all instances change that ' +
        'have the file of a stored revision.',
      body: rollbackRequestSchema,
      responses: { 200: rollbackResponseSchema },
    },
    handler: ({ params, body, caller }) =>
      commitAndAwaitApplied(context.store, async () => {
        const name = requireName(params.name)
        const decision = await decideRollback(context, permissionsOf(caller), name, body)
        if (decision.then.length === 0) return decision
        const message = `${name.name} was rolled back to revision ${decision.value.restored}`
        const event = {
          kind: 'unit.rolled-back',
          severity: 'info',
          message,
          unit: name.name,
        } as const
        return { ...decision, then: [...decision.then, putEvent(context, event)] }
      }),
  })

const pullRoute = (context: ApiContext): Route =>
  route({
    method: 'POST',
    url: '/v1/units/:name/pull',
    access: 'deploy',
    allowsLimitedTokens: true,
    schema: {
      operationId: 'pullUnitImage',
      summary:
        'Updates a single unit, or a template and its instances, to the newest image of its tag',
      description: 'Adds a revision only if the digest in the registry has changed.',
      responses: { 200: pullResponseSchema },
    },
    handler: async ({ params, caller }) => {
      const name = requireName(params.name)
      const permissions = permissionsOf(caller)
      const { entries } = await requireHistory(context, permissions, name)
      const file = entries.at(-1)?.stored.file ?? ''
      const newest = (await findNewestImages(context, new Map([[name.name, file]]))).get(name.name)
      if (newest === undefined) {
        throw new JangadaError('JGD_CONFLICT', `the revisions of ${name.name} record no image`, {
          hint: 'a unit that pulls at each start needs only "jangada restart". For any other, change the image in its file',
        })
      }
      const response = await commitAndAwaitApplied(context.store, () =>
        decidePull(context, permissions, name, { file, newest }),
      )
      return { ...response, registryDigest: newest.digest }
    },
  })

async function visibleRows(
  context: StoreContext,
  permissions: Permissions,
  rows: readonly ServiceRow[],
): Promise<ServiceRow[]> {
  const store = timeSlicedReader(context)
  const names = rows.flatMap(({ name, waitsFor, lastRestart }) => [
    name,
    waitsFor?.unit ?? name,
    lastRestart?.unit ?? name,
  ])
  const visibility = await readUnitVisibility(store, permissions, names)
  const ownUnits = rows.every(({ name }) => visibility.isVisible(name))
    ? new Map()
    : await new TimeSlices(context.clock).runToEnd(
        ownUnitsYielding(await readVisibleRecords(context, permissions)),
      )
  const visible = visibleServiceRows(rows, visibility, ownUnits)
  return permissions.hasOnlyMonitorScope ? visible.map(publicServiceRow) : visible
}

async function withSchedules(
  context: StoreContext,
  { limits }: Permissions,
  rows: ServicesResponse['services'],
): Promise<ServicesResponse['services']> {
  const store = timeSlicedReader(context)
  const schedules = await readSchedulesFor(store, rows)
  const result = [...rows]
  for (const [at, row] of rows.entries()) {
    const record = scheduleOf(row, schedules)
    if (record === undefined) continue
    const schedule = await readScheduleRow(store, record, context.clock.wallMs())
    let { lastRun } = schedule
    // A reason may name the units of others.
    if (lastRun !== null && limits !== undefined) lastRun = { ...lastRun, reason: '' }
    result[at] = { ...row, schedule: { ...schedule, lastRun } }
  }
  return result
}

async function listRevisions(
  context: StoreContext,
  permissions: Permissions,
  name: ParsedUnitName,
): Promise<UnitRevisionsResponse> {
  const all = (await listUnits(timeSlicedReader(context), { service: name.name })).map(
    ({ value }) => value,
  )
  const { entries } = await requireHistory(context, permissions, name)
  const units = all.filter((unit) => hasAccess(permissions, unit.name, unit))
  const instances = Map.groupBy(
    units.filter((unit) => unit.name !== name.name),
    (unit) => entries.findLast(({ version }) => version.revision === unit.revision),
  )
  const current = entries.at(-1)
  const outcome = await readOutcome(context, [[name.name, current?.version.revision ?? '']])
  const revisions = entries.map((entry) => {
    const row = historyRow(entry, outcome)
    const isVisible = units.some((unit) => unit.name === entry.failure?.unit)
    return {
      ...(permissions.limits === undefined
        ? row
        : withoutReasons(row, isVisible ? entry.failure?.unit : undefined)),
      hash: entry.version.revision,
      file: entry.stored.file,
      ...(entry.stored.image && { registryDigest: entry.stored.image.digest }),
      ...(name.kind === 'template' && { instances: instances.get(entry)?.length ?? 0 }),
    }
  })
  return { name: name.name, revisions }
}

/** For a limited caller. A reason may name other units, or quote the output of a container. */
const withoutReasons = (row: HistoryRow, failedUnit = 'another unit'): HistoryRow => ({
  ...row,
  outcome: { kind: row.outcome.kind },
  ...(row.rollbackCause !== undefined && { rollbackCause: `${failedUnit} has failed` }),
})
