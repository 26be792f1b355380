/** `/fleet/v1/machines`: lists machines, and changes their labels by JSONPatch (RFC 6902). */
import * as Type from 'typebox'
import { isMachineId, machineId, type MachineId } from '../../../base/ids.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import { commitAndAwaitApplied } from '../../cluster-state/record-access.ts'
import type { ApiContext } from '../context.ts'
import { decideLabels, type LabelChanges, labelNameMax, labelValueMax } from '../machines/labels.ts'
import { permissionsOf, type Route, route } from '../route.ts'
import { readVisibleRecords } from '../../workloads/permissions.ts'
import { bodyValidatorFor } from '../validator.ts'
import { pageOf, pageQuery } from './pages.ts'
import { FleetError, fleetJson, readJson } from './replies.ts'
import { type FleetMachine, machinePageSchema } from './response-schemas.ts'
import { noContent } from '../responses.ts'

const opsMax = 1000

/** fleet's documentation describes the value as a string, but its server expects an object. Both are accepted. */
const valueSchema = Type.Union([Type.String(), Type.Object({ value: Type.String() })])
const patchSchema = Type.Array(
  Type.Object({
    op: Type.Optional(Type.String()),
    path: Type.Optional(Type.String()),
    value: Type.Optional(Type.Union([valueSchema, Type.Null()])),
  }),
  { maxItems: opsMax },
)
const readPatch = bodyValidatorFor(patchSchema)
type Patch = ReturnType<typeof readPatch>[number]

export const machineRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/machines',
    access: 'monitor',
    allowsLimitedTokens: true,
    schema: {
      operationId: 'fleetListMachines',
      summary: 'A page of the machines that are not lost',
      querystring: pageQuery,
      responses: { 200: machinePageSchema },
    },
    handler: async ({ query, caller }, reply) => {
      const { visible } = await readVisibleRecords(context, permissionsOf(caller), { prefixes: [] })
      const { machines } = visible
      const ready = [...machines.values()].filter(({ status }) => status === 'ready')
      return fleetJson(reply, pageOf('machines', ready, entityOf, query))
    },
  }),
  route({
    method: 'PATCH',
    url: '/machines',
    access: 'deploy',
    bodyFormat: 'text',
    schema: {
      operationId: 'fleetChangeMachineLabels',
      summary: 'Changes the labels of machines, by JSONPatch',
      bodyCheckedByHandler: patchSchema,
      responses: { 204: noContent('All changes were made.') },
    },
    handler: async ({ body }, reply) => {
      await patchMachines(context, readJson(body))
      reply.code(204)
    },
  }),
]

const entityOf = ({ id, metadata, address }: MachineRecord): FleetMachine => ({
  id,
  ...(Object.keys(metadata).length === 0 ? {} : { metadata: sortByName(metadata) }),
  ...(address === '' ? {} : { primaryIP: address }),
})

/** Sorted by name, as Go serializes maps. */
const sortByName = (labels: Readonly<Record<string, string>>): Readonly<Record<string, string>> =>
  Object.fromEntries(Object.entries(labels).toSorted(([a], [b]) => (a < b ? -1 : 1)))

/** Applies all changes or none. A machine that is not known yet gets its labels when it registers. */
async function patchMachines(context: ApiContext, body: unknown): Promise<void> {
  // For an empty body, fleet responds with this error text from Go's JSON parser.
  if (body === undefined) throw new FleetError(400, 'EOF')
  const changes = new Map<MachineId, LabelChanges>()
  for (const patch of readPatch(body ?? [])) {
    const { id, key, value } = parsePatch(patch)
    changes.set(id, { ...changes.get(id), [key]: value })
  }
  if (changes.size === 0) return
  await commitAndAwaitApplied(context.store, () => decideLabels(context, changes))
}

function parsePatch({ op, path = '', value }: Patch): {
  readonly id: MachineId
  readonly key: string
  readonly value: string | null
} {
  if (op !== 'add' && op !== 'remove' && op !== 'replace') {
    throw new FleetError(400, 'invalid op: expect add, remove, or replace')
  }
  const [, id = '', key = ''] = /^\/([^/]+)\/metadata\/([A-Za-z0-9_.-]+)$/.exec(path) ?? []
  if (!isMachineId(id) || key.length > labelNameMax) {
    throw new FleetError(400, 'machine metadata path invalid')
  }
  if (op === 'remove') return { id: machineId(id), key, value: null }
  const text = (typeof value === 'object' ? value?.value : value) ?? ''
  if (text === '') {
    throw new FleetError(400, 'invalid value: add and replace require a value')
  }
  if (text.length > labelValueMax) {
    throw new FleetError(400, `invalid value: at most ${labelValueMax} characters`)
  }
  return { id: machineId(id), key, value: text }
}
