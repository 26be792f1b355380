/** The routes that list units, read a single unit, and explain why a unit is or is not on a machine. */
import * as Type from 'typebox'
import { isJangadaError, JangadaError } from '../../../base/errors.ts'
import { countsForMassLoss, hadMassLoss } from '../../../core/liveness/mass-loss.ts'
import type { Stored } from '../../../core/records/record.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import type {
  PlacementRecord,
  UnitRecord,
  UnitStateRecord,
} from '../../../core/records/schemas/unit.ts'
import { defaults } from '../../../core/records/settings.ts'
import { Explainer } from '../../../core/placement/explain.ts'
import type { UnitSpec } from '../../../core/units/types.ts'
import { parseUnit } from '../../../core/units/unit.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import {
  type ClusterRecords,
  snapshotOf,
  type Selection,
  selectionOfUnit,
} from '../../cluster-state/cluster-records.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'
import type { Explanation } from '../../leader/placement/explanation.ts'
import {
  type Listing,
  type UnitResponse,
  unitResponseSchema,
  type UnitFileRow,
  unitFilesResponseSchema,
  unitsResponseSchema,
  type WhyResponse,
  whyResponseSchema,
} from '../response-schemas.ts'
import type { ApiContext } from '../context.ts'
import {
  requireAccess,
  type Permissions,
  type VisibleRecords,
  readVisibleRecords,
  selectionFor,
} from '../../workloads/permissions.ts'
import { permissionsOf, type Route, route } from '../route.ts'
import {
  monitorUnitRow,
  fleetCurrentStateOf,
  stalenessOf,
  unitRows,
  unitRowsYielding,
} from '../rows.ts'
import { readMemberView } from '../status/status.ts'
import { templateCannotRunError, unknownUnitError } from '../../workloads/units/decisions.ts'
import { withVerdicts } from './verdicts.ts'
import { isTemplate } from '../../../core/units/names.ts'
import { withComposeKeys } from '../../../base/units/shown-names.ts'
import { serviceOf } from '../../../base/units/services.ts'
import { generation } from '../../../base/ids.ts'
import { engineNameOf } from '../../../core/reconcile/labels.ts'
import { groupYielding, mapYielding } from '../../../base/concurrency/parts.ts'
import { unitPrefixes } from '../fields.ts'
import { replyWithRows } from '../long-json.ts'
import { withoutInstance } from '../../../base/text/prefixes.ts'

const filteredRead = { method: 'GET', access: 'read', allowsLimitedTokens: true } as const

const listRoute = (context: ApiContext): Route =>
  route({
    ...filteredRead,
    url: '/v1/units',
    access: 'monitor',
    schema: {
      operationId: 'listUnits',
      summary: 'Lists units with their machines and states',
      querystring: Type.Object({
        verdicts: Type.Optional(
          Type.Boolean({
            description: 'Also say how far the start or the update of each unit is.',
          }),
        ),
      }),
      responses: { 200: unitsResponseSchema },
    },
    handler: async ({ caller, query }, reply) => {
      const permissions = permissionsOf(caller)
      const own = selectionFor(permissions)
      // A verdict depends on the other units of the service too.
      const selection = query.verdicts ? { prefixes: own.prefixes?.map(withoutInstance) } : own
      const { records, listing } = await readVisible(context, permissions, selection)
      const slices = new TimeSlices(context.clock)
      const rows = await slices.runToEnd(unitRowsYielding(records.visible))
      const judged = query.verdicts ? await withVerdicts(context, records, rows) : rows
      const units = permissions.hasOnlyMonitorScope
        ? await slices.runToEnd(mapYielding(judged, monitorUnitRow))
        : judged
      return replyWithRows(context.clock, reply, { ...listing, units }, units.length)
    },
  })

export const unitRoutes = (context: ApiContext): Route[] => [
  listRoute(context),
  route({
    ...filteredRead,
    url: '/v1/unit-files',
    schema: {
      operationId: 'listUnitFiles',
      summary: 'Lists unit files',
      querystring: Type.Object({ prefix: Type.Optional(unitPrefixes) }),
      responses: { 200: unitFilesResponseSchema },
    },
    handler: async ({ caller, query }, reply) => {
      const permissions = permissionsOf(caller)
      const selection = selectionFor(permissions, { prefixes: query.prefix })
      const { records, listing } = await readVisible(context, permissions, selection)
      const slices = new TimeSlices(context.clock)
      const unitFiles = await slices.runToEnd(unitFileRowsYielding(records.visible))
      return replyWithRows(context.clock, reply, { ...listing, unitFiles }, unitFiles.length)
    },
  }),
  route({
    ...filteredRead,
    url: '/v1/units/:name',
    schema: {
      operationId: 'getUnit',
      summary: 'A unit with its file',
      responses: { 200: unitResponseSchema },
    },
    handler: async ({ params: { name }, caller }) => {
      const permissions = permissionsOf(caller)
      requireAccess(permissions, name)
      const { records, listing } = await readVisible(context, permissions, selectionOfUnit(name))
      return unitResponse(records.visible, listing, name)
    },
  }),
  route({
    ...filteredRead,
    url: '/v1/units/:name/why',
    schema: {
      operationId: 'explainUnit',
      summary: 'Why a unit may or may not run on each machine',
      responses: { 200: whyResponseSchema },
    },
    handler: ({ params: { name }, caller }) => explainUnit(context, permissionsOf(caller), name),
  }),
]

export async function explainUnit(
  context: ApiContext,
  permissions: Permissions,
  name: string,
): Promise<WhyResponse> {
  requireAccess(permissions, name)
  // The leader's reasons may name any machine.
  const asksLeader =
    permissions.limits?.machines === undefined && (await readMemberView(context)).hasQuorum
  const known =
    asksLeader &&
    (await context.askScheduler(name).catch((error: unknown) => {
      if (!isJangadaError(error)) throw error
    }))
  const selection = known ? selectionOfUnit(name) : {}
  const { records, listing } = await readVisible(context, permissions, selection)
  const record = requireUnit(records.visible, name)
  if (isTemplate(name)) throw templateCannotRunError(name)
  return whyResponse(
    records,
    listing,
    record,
    known || (await explainLocally(context, records, name)),
  )
}

async function readVisible(
  context: ApiContext,
  permissions: Permissions,
  selection: Selection,
): Promise<{ readonly records: VisibleRecords; readonly listing: Listing }> {
  const view = await readMemberView(context)
  const records = await readVisibleRecords(context, permissions, selection)
  return { records, listing: { revision: records.all.revision, stale: stalenessOf(view) } }
}

/** Throws JGD_UNIT_UNKNOWN. */
export function requireUnit(records: ClusterRecords, name: string): UnitRecord {
  const unit = records.units.get(name)
  if (unit !== undefined) return unit
  throw unknownUnitError(name)
}

function unitResponse(records: ClusterRecords, listing: Listing, name: string): UnitResponse {
  const { file, hash, desired, submittedMs } = requireUnit(records, name)
  const parsed = parseUnit(name, file)
  return {
    ...listing,
    name,
    file,
    hash,
    desired,
    submittedMs,
    isTemplate: isTemplate(name),
    isGlobal: parsed.ok && parsed.spec.placement.global,
    summary: parsed.ok ? summaryOf(parsed.spec) : null,
    states: isTemplate(name) ? [] : unitRows(records, name),
  }
}

const summaryOf = (spec: UnitSpec): UnitResponse['summary'] => ({
  description: spec.description,
  runsAs: spec.runsAs,
  image: spec.runsAs === 'container' ? spec.image : '',
  restart: spec.restart,
  after: spec.dependencies.after,
  requires: [...spec.dependencies.requires, ...spec.dependencies.bindsTo],
  needs: spec.needs,
  rules: spec.placement,
})

function containerOf(state: UnitStateRecord | undefined): { readonly container?: string } {
  if (state === undefined || state.isHostUnit) return {}
  return { container: engineNameOf(state.unit, generation(state.generation)) }
}

function* unitFileRowsYielding(records: ClusterRecords): Generator<undefined, UnitFileRow[]> {
  const rows = yield* groupYielding(yield* unitRowsYielding(records), ({ name }) => name)
  const currentStateOf = fleetCurrentStateOf(records)
  return yield* mapYielding(records.units.values(), (unit): UnitFileRow => {
    const { name, hash, desired } = unit
    const states = rows.get(name) ?? []
    const placed = states.filter(({ machine }) => machine !== null)
    const { isGlobal, description, job, project, isOneOff } = unitFileOf(unit)
    return {
      name,
      hash,
      desired,
      state: currentStateOf(name).state,
      isTemplate: isTemplate(name),
      isGlobal,
      ...(job !== undefined && { job }),
      ...(project !== undefined && { project }),
      ...(isOneOff && { isOneOff }),
      description,
      targets: placed.map(({ machine, machineName, machineAddress }) => ({
        machine: machine ?? '',
        name: machineName,
        address: machineAddress,
        ...containerOf(records.states.get(`${machine}/${name}`)),
      })),
    }
  })
}

async function explainLocally(
  { clock }: ApiContext,
  { visible: records, all }: VisibleRecords,
  name: string,
): Promise<Explanation> {
  const snapshot = await snapshotOf(all, clock)
  const unit = snapshot.units.find((each) => each.name === name)
  if (unit === undefined) {
    throw new JangadaError('JGD_UNIT_UNSUPPORTED', `this node cannot read the file of ${name}`, {
      hint: 'a newer release submitted it: upgrade this node',
    })
  }
  const nameOf = (machine: string): string => records.machines.get(machine)?.name ?? machine
  const explainer = await new TimeSlices(clock).runToEnd(Explainer.fromSnapshotYielding(snapshot))
  return explainer.why(unit, nameOf)
}

function whyResponse(
  { visible: records, all, redactOthers }: VisibleRecords,
  listing: Listing,
  { name, desired, ended }: UnitRecord,
  explanation: Explanation,
): WhyResponse {
  const reasons = explanation.filter(({ machine }) => records.machines.has(machine))
  const rows = unitRows(records, name)
  /** For the machine where the unit is placed, the state of the unit there. */
  const stateOn = (machine: string): string => {
    const row = rows.find((each) => each.machine === machine)
    if (row === undefined) return ''
    return `: ${row.active} (${row.sub})${row.message === '' ? '' : `, ${row.message}`}`
  }
  const whyNotPlacedNote =
    ended === undefined
      ? describeReplacementDelay(name, all)
      : `; but it has ended (${ended.message}): jangada start ${name} runs it again`
  /** The scheduler's reason says only that the unit failed. The crash record adds the cause. */
  const failure = records.crashes.get(name)?.message ?? ''
  const lastFailure = (obstacle?: { readonly kind: string }): string =>
    obstacle?.kind === 'crashPause' || obstacle?.kind === 'startLimitHit' ? `: ${failure}` : ''
  const isInProject = all.services.get(serviceOf(name))?.kind === 'counted'
  const worded = (text: string): string => redactOthers(isInProject ? withComposeKeys(text) : text)
  return {
    ...listing,
    unit: name,
    desired,
    isPlaced: reasons.some(({ verdict }) => verdict === 'placed'),
    machines: reasons.map((each) => {
      const { machine, verdict, text, remedy, isTemporary, staysUntil, units, obstacle } = each
      const { name: machineName, address } = records.machines.get(machine) as MachineRecord
      const notes = {
        placed: stateOn(machine),
        possible: whyNotPlacedNote,
        refused: lastFailure(obstacle),
      }
      const reason = `${worded(text)}${notes[verdict]}`
      return {
        id: machine,
        name: machineName,
        address,
        verdict,
        reason,
        ...(remedy !== undefined && { remedy: worded(remedy) }),
        ...(isTemporary && { isTemporary }),
        ...(staysUntil && { staysUntil }),
        units,
      }
    }),
  }
}

/**
 * Explains why a unit of a lost machine waits although other machines could run it: replacements are rate-limited after
 * many machines were lost at the same time. Returns '' in any other case.
 */
function describeReplacementDelay(
  name: string,
  { machines, placements, settings }: ClusterRecords,
): string {
  const unitPlacements = placements.filter(({ value }) => value.unit === name)
  const isLost = ({ value }: Stored<PlacementRecord>): boolean =>
    machines.get(value.machine)?.status === 'lost'
  if (unitPlacements.length === 0 || !unitPlacements.every(isLost)) return ''
  const counted = [...machines.values()].filter(countsForMassLoss)
  const lost = counted.filter(({ status }) => status === 'lost')
  const lostAtMs = lost.map(({ statusSinceMs }) => statusSinceMs)
  if (!hadMassLoss(lostAtMs, counted.length)) return ''
  const perSecond = settings?.replacementsPerSecond ?? defaults.replacementsPerSecond
  return (
    `; replacements are rate-limited: ${lost.length} of ${counted.length} machines were lost at the same time, and their units ` +
    `start elsewhere at ${perSecond} a second, higher priorities first`
  )
}
