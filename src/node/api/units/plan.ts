/**
 * Shows what unit files would change, without writing them: the scheduler plans a snapshot of the cluster
 * that includes these units.
 */
import * as Type from 'typebox'
import { isJangadaError } from '../../../base/errors.ts'
import type { MachineId } from '../../../base/ids.ts'
import { reasonsByMachine } from '../../../base/text/reasons.ts'
import type { UnitRecord } from '../../../core/records/schemas/unit.ts'
import {
  describeObstacleCounts,
  describeUnplace,
  Explainer,
} from '../../../core/placement/explain.ts'
import { planInStages } from '../../../core/placement/plan-in-stages.ts'
import {
  type Decision,
  isRemoval,
  type Plan,
  type Removal,
} from '../../../core/placement/decisions.ts'
import type { Snapshot } from '../../../core/placement/types.ts'
import { findBlockedUpdates } from '../../../core/rollout/blocked-updates.ts'
import { parseUnitName, isTemplate } from '../../../core/units/names.ts'
import { unitHash } from '../../../core/units/syntax/options.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import {
  type ClusterRecords,
  readClusterWithFiles,
  snapshotOf,
} from '../../cluster-state/cluster-records.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'
import { type PlanResponse, planResponseSchema, type PlanRow } from '../response-schemas.ts'
import type { ApiContext } from '../context.ts'
import { stalenessOf } from '../rows.ts'
import { readMemberView } from '../status/status.ts'
import {
  otherContentError,
  hasContent,
  missingReplacementError,
  parseNewFile,
  refuseHostUnit,
  refuseInactiveHostUnit,
  requireName,
  submitterOfCopy,
  missingTemplateError,
} from '../../workloads/units/decisions.ts'
import { RequestBudget } from '../../workloads/units/request-budget.ts'
import {
  requireAccess,
  authorizeSubmit,
  requireFileSubmitterMaySubmit,
  type Permissions,
  visibleTo,
} from '../../workloads/permissions.ts'
import { permissionsOf, type Caller, type Route, route } from '../route.ts'
import { submitSchema } from './writes.ts'

const unitsMax = 1000
/**
 * Only this many waiting units get detailed reasons, because each of them needs a check of all machines. The
 * other units get only the number of machines for each obstacle.
 */
const reasonsMax = 10

const planSchema = Type.Object({
  units: Type.Array(
    Type.Object({
      name: Type.String({ maxLength: 256 }),
      file: submitSchema.properties.file,
    }),
    { maxItems: unitsMax },
  ),
  replace: Type.Optional(Type.Boolean()),
})
type PlanRequest = Type.Static<typeof planSchema>

export const planRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'POST',
    url: '/v1/plan',
    access: 'read',
    allowsLimitedTokens: true,
    isAudited: false,
    schema: {
      operationId: 'planUnits',
      summary: 'Shows what the unit files would change, without applying them',
      body: planSchema,
      responses: { 200: planResponseSchema },
    },
    handler: async ({ body, caller }): Promise<PlanResponse> => {
      const view = await readMemberView(context)
      const records = await readClusterWithFiles(context)
      const permissions = planningPermissions(caller)
      const rows = await rowsOf(context, permissions, records, body)
      return { revision: records.revision, stale: stalenessOf(view), rows }
    },
  }),
]

/**
 * A plan shows what would happen if the same client submitted the files. A client with the scope `read` cannot submit
 * anything, so its plan shows what would happen if a privileged client submitted them.
 */
function planningPermissions(caller: Caller): Permissions {
  const permissions = permissionsOf(caller)
  const isReadOnly = 'permissions' in caller && caller.permissions.scope === 'read'
  return isReadOnly ? { ...permissions, isPrivileged: true, mayUseHostUnits: true } : permissions
}

async function rowsOf(
  { clock }: ApiContext,
  permissions: Permissions,
  records: ClusterRecords,
  request: PlanRequest,
): Promise<PlanRow[]> {
  const slices = new TimeSlices(clock)
  const {
    units,
    names: requestedNames,
    refused,
  } = await withUnits(permissions, records, request, slices)
  const snapshot = await snapshotOf({ ...records, units }, clock)
  const conditions = new Map(
    [...requestedNames].map((name) => {
      const record = units.get(name)
      return [name, (record && unitFileOf(record).rollout.startConditions) ?? []]
    }),
  )
  const plan = await slices.runToEnd(
    planInStages(snapshot, (unplaced) => findBlockedUpdates(conditions, unplaced)),
  )
  const placedUnits = new Set(records.placements.map(({ value }) => value.unit))
  // Leave out units that were already waiting, unless the request names them. The files in the request did not
  // cause them to wait.
  const changes = changesOf(records, units, plan).filter(
    ({ unit, change }) => change !== 'wait' || requestedNames.has(unit) || placedUnits.has(unit),
  )
  const changedUnits = new Set(changes.map(({ unit }) => unit))
  const stayingUnits = [...requestedNames]
    .filter((name) => !changedUnits.has(name) && !isTemplate(name))
    .flatMap((name) => stayingRows(records, units, name))
  const { visible, isVisible, redactOthers } = visibleTo(permissions, { ...records, units })
  const ownRows = [...changes, ...stayingUnits].filter(({ unit }) => isVisible(unit))
  const rows = [...refused, ...ownRows].toSorted((a, b) => compare(a.unit, b.unit))
  const detailed = await withReasons(visible, rows, plan.after, slices)
  return detailed.map((each) =>
    each.change === 'refused' ? each : { ...each, reason: redactOthers(each.reason) },
  )
}

/**
 * Adds detailed reasons for each machine to the first `reasonsMax` waiting units. `after` is the state after the plan.
 * The reasons name only the machines in `records`, which are the machines that the caller may see.
 */
async function withReasons(
  records: ClusterRecords,
  rows: readonly PlanRow[],
  after: Snapshot,
  slices: TimeSlices,
): Promise<PlanRow[]> {
  const nameOf = namesOf(records)
  const result: PlanRow[] = []
  let explainer: Explainer | undefined
  let remaining = reasonsMax
  for (const each of rows) {
    result.push(each)
    if (each.change !== 'wait' || remaining === 0 || records.machines.size === 0) continue
    remaining -= 1
    const unit = after.units.find(({ name }) => name === each.unit)
    if (unit === undefined) continue
    explainer ??= await slices.runToEnd(Explainer.fromSnapshotYielding(after))
    const reasons = explainer.why(unit, nameOf)
    if (slices.isSliceOver) await slices.yieldToEventLoop()
    // If at least one machine is eligible, the reasons per machine do not explain why the unit waits. Keep the plan's
    // reason, which does.
    if (reasons.some(({ verdict }) => verdict !== 'refused')) continue
    const byMachine = reasons
      .filter(({ machine }) => records.machines.has(machine))
      .map(({ machine, text }) => ({ name: nameOf(machine), reason: text }))
    result[result.length - 1] = { ...each, reason: reasonsByMachine(byMachine) }
  }
  return result
}

const compare = (a: string, b: string): number => (a < b ? -1 : a > b ? 1 : 0)

/** Returns the cluster's units as they would be if every requested unit were submitted and launched. */
async function withUnits(
  permissions: Permissions,
  records: ClusterRecords,
  request: PlanRequest,
  slices: TimeSlices,
): Promise<{
  readonly units: ReadonlyMap<string, UnitRecord>
  readonly names: ReadonlySet<string>
  readonly refused: readonly PlanRow[]
}> {
  const units = new Map(records.units)
  const names = new Set<string>()
  const refused: PlanRow[] = []
  // Templates first, because instances of the same request may need them.
  const ordered = request.units.toSorted(
    (a, b) => Number(isTemplate(b.name)) - Number(isTemplate(a.name)),
  )
  const options = {
    replace: request.replace === true,
    areHostUnitsOn: records.settings?.hostUnits === true,
  }
  const budget = new RequestBudget('plan', 'plan fewer units at a time')
  for (const { name, file } of ordered) {
    if (slices.isSliceOver) await slices.yieldToEventLoop()
    budget.spendText(file ?? fileFor(units, name))
    let record: UnitRecord
    try {
      record = recordOf(permissions, units, name, file, options)
    } catch (error) {
      if (!isJangadaError(error)) throw error
      refused.push(toRow(records, name, 'refused', null, error.message))
      continue
    }
    units.set(name, record)
    names.add(name)
    if (slices.isSliceOver) await slices.yieldToEventLoop()
    // Parse the file here, where the loop yields to the event loop between files. Later callers get the cached result.
    const { needs, rules } = unitFileOf(record)
    budget.spendParsed(needs, rules)
  }
  return { units, names, refused }
}

/** The file to read when the request has none for the unit: the template's file, or else the unit's current file. */
function fileFor(units: ReadonlyMap<string, UnitRecord>, name: string): string {
  const parsed = parseUnitName(name)
  const template = parsed.ok ? parsed.name.templateName : undefined
  const record = (template === undefined ? undefined : units.get(template)) ?? units.get(name)
  return record?.file ?? ''
}

/** Returns the record that submitting the unit would store. Throws the same errors as a real submission. */
function recordOf(
  permissions: Permissions,
  units: ReadonlyMap<string, UnitRecord>,
  text: string,
  file: string | undefined,
  { replace, areHostUnitsOn }: { readonly replace: boolean; readonly areHostUnitsOn: boolean },
): UnitRecord {
  const name = requireName(text)
  const desired = name.kind === 'template' ? 'inactive' : 'launched'
  const found = units.get(name.name)
  requireAccess(permissions, name.name, found)
  const keep = (record: UnitRecord): UnitRecord => {
    if (!areHostUnitsOn && desired !== 'inactive') refuseInactiveHostUnit(record)
    return { ...record, desired }
  }
  if (file === undefined && found !== undefined && !replace) return keep(found)
  const template = name.templateName === undefined ? undefined : units.get(name.templateName)
  const source = file ?? template?.file
  if (file === undefined && template !== undefined) requireAccess(permissions, template.name)
  if (source === undefined) {
    throw found === undefined ? missingTemplateError(name) : missingReplacementError(name)
  }
  const fileName = file === undefined ? (name.templateName ?? text) : text
  const parsed = parseNewFile(name.name, { text: source, fileName })
  const hash = unitHash(parsed.options)
  const isSame = found !== undefined && hasContent(found, hash)
  if (isSame) return keep(found)
  if (found !== undefined && !replace) {
    throw otherContentError(name.name, found.hash, hash)
  }
  authorizeSubmit(permissions, parsed, fileName)
  requireFileSubmitterMaySubmit(submitterOfCopy(template, hash), parsed, fileName)
  if (!areHostUnitsOn) refuseHostUnit(parsed.spec, fileName)
  return {
    v: 1,
    name: name.name,
    file: source,
    revision: hash,
    hash,
    desired,
    submittedMs: found?.submittedMs ?? 0,
  }
}

/**
 * Converts the plan to rows. A unit that the plan removes and places again is shown as a move, unless it returns to the
 * same machine.
 */
function changesOf(
  records: ClusterRecords,
  units: ReadonlyMap<string, UnitRecord>,
  { decisions, unplaced }: Pick<Plan, 'decisions' | 'unplaced'>,
): PlanRow[] {
  const rows: PlanRow[] = []
  const nameOf = namesOf(records)
  const removals = new Map<string, Removal>()
  for (const decision of decisions) {
    const { unit, machine } = decision
    const key = keyOf(units, decision)
    if (isRemoval(decision)) {
      removals.set(key, decision)
      continue
    }
    const removal = removals.get(key)
    removals.delete(key)
    if (decision.kind === 'move') {
      rows.push(toRow(records, unit, 'move', machine, 'its machine is lost', decision.from))
    } else if (removal === undefined) rows.push(toRow(records, unit, 'start', machine, ''))
    else if (removal.machine !== machine) {
      const why = describeUnplace(removal.reason, nameOf)
      rows.push(toRow(records, unit, 'move', machine, why, removal.machine))
    }
  }
  for (const { unit, machine, reason } of removals.values()) {
    rows.push(toRow(records, unit, 'stop', machine, describeUnplace(reason, nameOf)))
  }
  for (const [unit, counts] of unplaced) {
    rows.push(toRow(records, unit, 'wait', null, describeObstacleCounts(counts)))
  }
  return rows
}

/**
 * The key that pairs a removal with a placement. For a global unit it includes the machine, because such a unit is on
 * many machines and never moves.
 */
function keyOf(units: ReadonlyMap<string, UnitRecord>, { unit, machine }: Decision): string {
  const record = units.get(unit)
  return record !== undefined && unitFileOf(record).isGlobal ? `${unit}/${machine}` : unit
}

const namesOf =
  ({ machines }: ClusterRecords) =>
  (id: string): string =>
    machines.get(id)?.name ?? id

function stayingRows(
  records: ClusterRecords,
  units: ReadonlyMap<string, UnitRecord>,
  name: string,
): PlanRow[] {
  const hasNewFile = records.units.get(name)?.hash !== units.get(name)?.hash
  return records.placements
    .filter(({ value }) => value.unit === name)
    .map(({ value }) =>
      hasNewFile
        ? toRow(records, name, 'replace', value.machine, 'its file has changed')
        : toRow(records, name, 'stay', value.machine, ''),
    )
}

function toRow(
  { machines }: ClusterRecords,
  unit: string,
  change: PlanRow['change'],
  machine: string | null,
  reason: string,
  from?: MachineId,
): PlanRow {
  const record = machine === null ? undefined : machines.get(machine)
  return {
    unit,
    change,
    machine,
    machineName: record?.name ?? null,
    machineAddress: record?.address ?? null,
    from: from === undefined ? null : (machines.get(from)?.name ?? from),
    reason,
  }
}
