/**
 * `/fleet/v1/units`: the options and the desired state of each unit, as fleet's clients read and write
 * them.
 */
import * as Type from 'typebox'
import { isJangadaError } from '../../../base/errors.ts'
import type { DesiredState, UnitRecord } from '../../../core/records/schemas/unit.ts'
import { parseUnitName } from '../../../core/units/names.ts'
import { parseUnit } from '../../../core/units/unit.ts'
import {
  asWritten,
  formatOptions,
  parseOptions,
  unitHash,
} from '../../../core/units/syntax/options.ts'
import type { ParsedUnitName, UnitOption } from '../../../core/units/types.ts'
import { selectionOfUnit } from '../../cluster-state/cluster-records.ts'
import { commitAndAwaitApplied, type Decision } from '../../cluster-state/record-access.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'
import type { ApiContext } from '../context.ts'
import { type Permissions, readVisibleRecords } from '../../workloads/permissions.ts'
import { permissionsOf, type ApiRequest, type Route, route } from '../route.ts'
import { type FleetCurrentState, fleetCurrentStateOf } from '../rows.ts'
import {
  decideDesired,
  decideDestroy,
  decideNew,
  refuseFailedFile,
  findUnit,
  hasContent,
} from '../../workloads/units/decisions.ts'
import { findNameError } from './names.ts'
import { bodyValidatorFor } from '../validator.ts'
import { pageOf, pageQuery } from './pages.ts'
import { FleetError, fleetJson, readUnitName, readJson } from './replies.ts'
import { type FleetUnit, unitPageSchema, unitSchema } from './response-schemas.ts'
import { noContent } from '../responses.ts'

const nullable = <T extends Type.TSchema>(schema: T) =>
  Type.Optional(Type.Union([schema, Type.Null()]))
const nullableText = nullable(Type.String())
/** Unknown fields are ignored, as in fleet. */
const entitySchema = Type.Object({
  name: nullableText,
  desiredState: nullableText,
  options: nullable(
    Type.Array(Type.Object({ section: nullableText, name: nullableText, value: nullableText })),
  ),
})
const readEntity = bodyValidatorFor(entitySchema)

interface RequestedUnit {
  readonly desired: DesiredState | undefined
  readonly options: readonly UnitOption[]
}

const unitUrl = '/units/:name'

const readRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/units',
    access: 'read',
    allowsLimitedTokens: true,
    schema: {
      operationId: 'fleetListUnits',
      summary: 'A page of the units',
      querystring: pageQuery,
      responses: { 200: unitPageSchema },
    },
    handler: async ({ query, caller }, reply) => {
      const { visible: records } = await readVisibleRecords(context, permissionsOf(caller))
      const schedule = fleetCurrentStateOf(records)
      // In this list, fleet shows a global unit as unscheduled and inactive. When a client requests a single
      // global unit, fleet omits the current state instead.
      const entity = (unit: UnitRecord): FleetUnit =>
        entityOf(unit, unitFileOf(unit).isGlobal ? { state: 'inactive' } : schedule(unit.name))
      return fleetJson(reply, pageOf('units', [...records.units.values()], entity, query))
    },
  }),
  route({
    method: 'GET',
    url: unitUrl,
    access: 'read',
    allowsLimitedTokens: true,
    schema: {
      operationId: 'fleetGetUnit',
      summary: 'A unit',
      responses: { 200: unitSchema },
    },
    handler: async ({ params, caller }, reply) => {
      const name = readUnitName(params)
      const { visible: records } = await readVisibleRecords(
        context,
        permissionsOf(caller),
        selectionOfUnit(name),
      )
      const unit = records.units.get(name)
      if (unit === undefined) throw unitNotFound()
      return fleetJson(
        reply,
        entityOf(unit, unitFileOf(unit).isGlobal ? {} : fleetCurrentStateOf(records)(name)),
      )
    },
  }),
]

export const unitRoutes = (context: ApiContext): Route[] => [
  ...readRoutes(context),
  route({
    method: 'PUT',
    url: unitUrl,
    access: 'deploy',
    allowsLimitedTokens: true,
    bodyFormat: 'text',
    schema: {
      operationId: 'fleetSetUnit',
      summary: 'Creates a unit, or changes its desired state',
      bodyCheckedByHandler: entitySchema,
      responses: {
        201: noContent('The unit was created or replaced.'),
        204: noContent('The desired state was changed.'),
      },
    },
    handler: async (request, reply) => {
      reply.code(await setUnit(context, request))
    },
  }),
  route({
    method: 'DELETE',
    url: unitUrl,
    access: 'deploy',
    allowsLimitedTokens: true,
    schema: {
      operationId: 'fleetDestroyUnit',
      summary: 'Destroys a unit',
      responses: { 204: noContent('The unit was destroyed.') },
    },
    handler: async ({ params, caller }, reply) => {
      await destroyUnit(context, permissionsOf(caller), readUnitName(params))
      reply.code(204)
    },
  }),
]

async function setUnit(
  context: ApiContext,
  { params, headers, body, caller }: ApiRequest<typeof unitUrl>,
): Promise<201 | 204> {
  const urlName = readUnitName(params)
  requireJson(headers['content-type'])
  const entity = readUnit(body)
  if ((entity.name ?? urlName) !== urlName && entity.name !== '') {
    const names = [urlName, entity.name].map((name) => JSON.stringify(name))
    throw new FleetError(
      400,
      `name in URL ${names[0]} differs from unit name in request body ${names[1]}`,
    )
  }
  const name = requireName(urlName)
  const requested: RequestedUnit = {
    desired: desiredOf(entity.desiredState ?? ''),
    options: (entity.options ?? []).map((option) => ({
      section: option.section ?? '',
      name: option.name ?? '',
      value: option.value ?? '',
    })),
  }
  return commitAndAwaitApplied(context.store, () =>
    decideSet(context, permissionsOf(caller), name, requested),
  )
}

/** Creates the unit, replaces it, or changes its desired state. */
async function decideSet(
  context: ApiContext,
  permissions: Permissions,
  name: ParsedUnitName,
  { desired, options }: RequestedUnit,
): Promise<Decision<201 | 204>> {
  const found = await findUnit(context, permissions, name)
  if (found === undefined && options.length === 0) {
    throw new FleetError(409, 'unit does not exist and options field empty')
  }
  const hasNewFile =
    found === undefined || (options.length > 0 && !hasContent(found.value, unitHash(options)))
  if (!hasNewFile && desired === undefined) {
    throw new FleetError(409, 'must provide DesiredState to update existing unit')
  }
  if (name.kind === 'template' && desired !== undefined && desired !== 'inactive') {
    throw new FleetError(400, `cannot activate template ${JSON.stringify(name.name)}`)
  }
  if (!hasNewFile) {
    const decision = await decideDesired(context, name, found, desired ?? found.value.desired)
    return { ...decision, value: 204 }
  }
  const source = { text: fileOf(options), fileName: name.name }
  checkFleetRules(name, source.text)
  if (found === undefined) await refuseFailedFile(context, name, source)
  const decision = await decideNew(context, permissions, name, found, source, desired ?? 'inactive')
  return { ...decision, value: 201 }
}

/**
 * Writes a unit file with exactly these options. A line break in a value could add another option, so the
 * file is parsed again and compared.
 */
function fileOf(options: readonly UnitOption[]): string {
  const file = formatOptions(options)
  const parsed = parseOptions(file)
  if (!parsed.ok) throw new FleetError(400, parsed.problems[0]?.reason ?? 'not a unit file')
  // Group the options by section, so that their order matches the file.
  const sortedOptions = [...Map.groupBy(options, ({ section }) => section).values()].flat()
  if (JSON.stringify(asWritten(parsed.options)) === JSON.stringify(sortedOptions)) return file
  throw new FleetError(400, 'these options cannot be written as a unit file')
}

/**
 * Throws fleet's own message if fleet would refuse the unit too. All other problems are reported later, with
 * file, line and reason.
 */
function checkFleetRules({ name }: ParsedUnitName, file: string): void {
  const parsed = parseUnit(name, file)
  for (const { fleetReason } of parsed.ok ? [] : parsed.problems) {
    if (fleetReason !== undefined) throw new FleetError(400, fleetReason)
  }
}

async function destroyUnit(
  context: ApiContext,
  permissions: Permissions,
  text: string,
): Promise<void> {
  const parsed = parseUnitName(text)
  if (!parsed.ok) throw unitNotFound()
  try {
    await commitAndAwaitApplied(context.store, () =>
      decideDestroy(context, permissions, parsed.name),
    )
  } catch (error) {
    throw isJangadaError(error, 'JGD_UNIT_UNKNOWN') ? unitNotFound() : error
  }
}

const unitNotFound = (): FleetError => new FleetError(404, 'unit does not exist')

/** The fields are in the order of fleet's own responses. */
function entityOf(unit: UnitRecord, scheduled: Partial<FleetCurrentState>): FleetUnit {
  const parsed = parseOptions(unit.file)
  const { state, machine } = scheduled
  return {
    ...(state === undefined ? {} : { currentState: state }),
    desiredState: unit.desired,
    ...(machine === undefined ? {} : { machineID: machine }),
    name: unit.name,
    options: (parsed.ok ? asWritten(parsed.options) : []).map(({ name, section, value }) => ({
      name,
      section,
      ...(value === '' ? {} : { value }),
    })),
  }
}

function requireJson(contentType: unknown): void {
  if (typeof contentType !== 'string') {
    throw new FleetError(415, 'expected 1 Content-Type, got 0')
  }
  if (contentType.split(';')[0]?.trim() === 'application/json') return
  throw new FleetError(415, 'only acceptable Content-Type is application/json')
}

function readUnit(text: unknown): ReturnType<typeof readEntity> {
  try {
    const body = readJson(text)
    if (body === undefined) throw new FleetError(400, 'EOF')
    return readEntity(body)
  } catch (error) {
    throw new FleetError(400, `unable to decode body: ${(error as Error).message}`)
  }
}

function requireName(text: string): ParsedUnitName {
  const nameError = findNameError(text)
  if (nameError !== undefined) throw new FleetError(400, nameError)
  const parsed = parseUnitName(text)
  if (parsed.ok) return parsed.name
  throw new FleetError(400, parsed.reason)
}

function desiredOf(text: string): DesiredState | undefined {
  switch (text) {
    case '':
      return undefined
    case 'inactive':
    case 'loaded':
    case 'launched':
      return text
    default:
      throw new FleetError(400, `invalid value ${JSON.stringify(text)} for JobState`)
  }
}
