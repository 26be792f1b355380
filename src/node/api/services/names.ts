/** Tells clients which services belong to projects, so that they can print and read Compose's names. */
import * as Type from 'typebox'
import { serviceOf } from '../../../base/units/services.ts'
import { revisions, services, units as unitRecords } from '../../../core/records/keyspace.ts'
import { prefixEnd } from '../../../core/records/record.ts'
import type { EventRecord } from '../../../core/records/schemas/event.ts'
import { namePrefixesMax } from '../../../core/units/name-meanings.ts'
import { isTemplate } from '../../../core/units/names.ts'
import { readEvents } from '../../cluster-state/events.ts'
import { listAll, listRecords } from '../../cluster-state/follow.ts'
import { type RecordReader, timeSlicedReader } from '../../cluster-state/record-access.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'
import { readUnit } from '../../cluster-state/units.ts'
import { readUnitVisibility } from '../../workloads/permissions.ts'
import type { ApiContext } from '../context.ts'
import { boolean } from '../fields.ts'
import { permissionsOf, type Route, route } from '../route.ts'
import { namesResponseSchema, type ServiceName } from './response-schemas.ts'

export const namesRoute = (context: ApiContext): Route =>
  route({
    method: 'GET',
    url: '/v1/names',
    access: 'monitor',
    allowsLimitedTokens: true,
    schema: {
      operationId: 'listNames',
      summary: 'Lists the names of all services, with their projects',
      querystring: Type.Object({
        prefix: Type.Optional(
          Type.Array(Type.String({ minLength: 1, maxLength: 256 }), {
            maxItems: namePrefixesMax,
            description: 'Of the current services, list only those that begin with one of these.',
          }),
        ),
        removed: Type.Optional(
          boolean('Also list the removed services of projects. This reads all events.'),
        ),
      }),
      responses: { 200: namesResponseSchema },
    },
    handler: async ({ query, caller }) => {
      const store = timeSlicedReader(context)
      const deployed = query.removed ? await readEverDeployed(store) : []
      const { prefix = [''] } = query
      const current = await Promise.all(prefix.map((each) => readCurrent(store, each)))
      const all = [...deployed, ...current.flat()]
      const latest = new Map(all.map((service) => [service.name, service]))
      const names = [...latest.keys()]
      const { isVisible } = await readUnitVisibility(store, permissionsOf(caller), names)
      return { services: [...latest.values()].filter(({ name }) => isVisible(name)) }
    },
  })

/** The project that has this service, or that had it last. */
export async function readLastProjectOf(
  store: RecordReader,
  service: string,
): Promise<string | undefined> {
  const isWanted = ({ name }: ServiceName): boolean => name === service
  const current = (await readCurrent(store, service)).find(isWanted)
  return (current ?? (await readEverDeployed(store)).findLast(isWanted))?.project
}

async function readCurrent(store: RecordReader, prefix: string): Promise<readonly ServiceName[]> {
  const found = new Map<string, ServiceName>()
  const recorded = new Set<string>()
  for (const { value } of await listRecords(store, services, 'local', { prefix })) {
    recorded.add(value.name)
    if (value.kind === 'counted')
      found.set(value.name, { name: value.name, project: value.project })
  }
  const first = revisions.prefix + prefix
  const range = { key: first, rangeEnd: prefixEnd(first) }
  // Every service has a revision, and there are far fewer of them than of units.
  const { items } = await listAll(store, range, 'local', { keysOnly: true })
  for (const { key } of items) {
    const [name] = revisions.partsOf(key)
    if (found.has(name)) continue
    // The history of a project keeps the revisions of its removed services.
    if (recorded.has(name) || (await hasUnits(store, name)))
      found.set(name, (await readOneOff(store, name)) ?? { name })
  }
  return [...found.values()]
}

async function hasUnits(store: RecordReader, service: string): Promise<boolean> {
  const key = unitRecords.prefix + service.replace(/(?<=@).*/, '')
  const request = { key, rangeEnd: prefixEnd(key), limit: 1, keysOnly: true }
  const { items } = await store.range(request, 'local')
  return items.length > 0
}

/** The container of `compose run` is the first instance of its own service. */
async function readOneOff(store: RecordReader, name: string): Promise<ServiceName | undefined> {
  const unit = isTemplate(name) ? await readUnit(store, name.replace('@', '@1')) : undefined
  if (unit === undefined) return undefined
  const { project, isOneOff } = unitFileOf(unit.value)
  return project !== undefined && isOneOff ? { name, project, isOneOff } : undefined
}

const isAboutProject = ({ project }: EventRecord): boolean => project !== undefined

async function readEverDeployed(store: RecordReader): Promise<readonly ServiceName[]> {
  const { events } = await readEvents(store, Infinity, { matches: isAboutProject })
  return events.flatMap(projectServicesOf)
}

/** The services that belonged to a project at the time of the event. */
export function projectServicesOf({
  kind,
  project,
  unit,
  units = [],
}: EventRecord): readonly ServiceName[] {
  if (project === undefined) return []
  if (kind === 'unit.destroyed') return [{ name: serviceOf(unit), project, isOneOff: true }]
  return units.map((name) => ({ name, project }))
}
