/**
 * Predicts what new unit files do to healthy containers, for `core/rollout/interruptions.ts`. The scheduler plans a
 * snapshot of the cluster that has the new files. Every route that replaces a file uses this check.
 */
import { sameJson } from '../../../base/encoding/same-json.ts'
import { JangadaError } from '../../../base/errors.ts'
import { unitName } from '../../../base/ids.ts'
import { reasonsByMachine } from '../../../base/text/reasons.ts'
import { serviceOf } from '../../../base/units/services.ts'
import { hasHealthyContainer } from '../../../base/units/run.ts'
import { isRemoval } from '../../../core/placement/decisions.ts'
import { describeUnplace, Explainer } from '../../../core/placement/explain.ts'
import { planInStages } from '../../../core/placement/plan-in-stages.ts'
import type { UnitRecord } from '../../../core/records/schemas/unit.ts'
import {
  type Effect,
  type Interruption,
  interruptionOf,
} from '../../../core/rollout/interruptions.ts'
import { createdNetworks } from '../../../core/units/docker/network-create.ts'
import { parseOptions } from '../../../core/units/syntax/options.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import {
  type ClusterRecords,
  readClusterWithFiles,
  snapshotOf,
} from '../../cluster-state/cluster-records.ts'
import { movesInTurn, unitFileOf, containerUnitOf } from '../../cluster-state/unit-files.ts'
import type { StoreContext } from '../../cluster-state/record-access.ts'
import { type Permissions, visibleTo } from '../permissions.ts'
import { findBlockedUpdates } from '../../../core/rollout/blocked-updates.ts'

interface Update {
  /** The units of each service, as they are after the update. */
  readonly services: ReadonlyMap<string, readonly UnitRecord[]>
  /** The names of the units that the update destroys. */
  readonly removed?: ReadonlySet<string>
}

/** An interruption, and the line of the new unit file that asks for the rolling update. */
export interface UpdateProblem extends Interruption {
  readonly service: string
  readonly file: string
  /** 0 if the file has no rolling update. */
  readonly line: number
}

/** Whether replacing `current` with `next` needs `findUpdateProblems`. Most updates, such as a new image, do not. */
export function mayInterrupt(current: UnitRecord, next: UnitRecord): boolean {
  const placementInputsOf = (unit: UnitRecord) => {
    const { rules, needs } = unitFileOf(unit)
    return [rules, needs, movesInTurn(unit)]
  }
  if (!sameJson(placementInputsOf(current), placementInputsOf(next))) return true
  return changedNetwork(next, current.file) !== undefined
}

/** Returns at most one problem for each service. Reads and plans the whole cluster. */
export async function findUpdateProblems(
  context: StoreContext,
  permissions: Permissions,
  update: Update,
): Promise<readonly UpdateProblem[]> {
  const records = await readClusterWithFiles(context)
  const healthyPlacements = Map.groupBy(
    records.placements.flatMap(({ value: { machine, unit } }) => {
      const state = records.states.get(`${machine}/${unit}`)
      const isReady = records.machines.get(machine)?.status === 'ready'
      return isReady && state !== undefined && hasHealthyContainer(state) ? state : []
    }),
    ({ unit }) => unit,
  )
  const { visible, redactOthers } = visibleTo(permissions, records)
  const evictionOf = await planUpdate(context, records, update, visible.machines)
  const effectOn = (unit: UnitRecord): Effect | [] => {
    const current = records.units.get(unit.name)
    const states = healthyPlacements.get(unit.name)
    if (current?.desired !== 'launched' || states === undefined) return []
    const evictions = states.map(({ machine }) => evictionOf(unit, machine))
    if (evictions[0] !== undefined && !evictions.includes(undefined)) return evictions[0]
    // A rollback keeps an old container that has not been replaced yet.
    const isOld = states.every(({ oldRun }) => oldRun !== undefined)
    const isKept = isOld && current.turn?.from === unit.revision
    const network = isKept ? undefined : changedNetwork(unit, current.file)
    return network === undefined ? { kind: 'none' } : { kind: 'network', network }
  }
  const slices = new TimeSlices(context.clock)
  const problems: UpdateProblem[] = []
  for (const [service, units] of update.services) {
    const effects: Effect[] = []
    for (const unit of units) {
      effects.push(...[effectOn(unit)].flat())
      if (slices.isSliceOver) await slices.yieldToEventLoop()
    }
    const [first] = units
    const found = first && interruptionOf(service, unitFileOf(first).update, effects)
    if (first === undefined || found === undefined) continue
    const place = { file: first.name, line: updateLineOf(first.file) }
    problems.push({ ...found, reason: redactOthers(found.reason), service, ...place })
  }
  return problems
}

/**
 * Returns a function that says whether the update takes a unit off a machine before the unit's turn in the rolling
 * update, or leaves it without a machine. The reasons that the function returns name only `visibleMachines`.
 */
async function planUpdate(
  { clock }: StoreContext,
  records: ClusterRecords,
  { services, removed }: Update,
  visibleMachines: ClusterRecords['machines'],
): Promise<(unit: UnitRecord, machine: string) => Effect | undefined> {
  const updated = new Map([...services.values()].flat().map((unit) => [unit.name, unit]))
  const remains = (unit: string): boolean => {
    const service = records.services.get(serviceOf(unit))
    const isRemoved = service?.kind === 'counted' && service.desired === 'removed'
    return updated.has(unit) || !(isRemoved || removed?.has(unit) === true)
  }
  // Plan as if the removed units had already freed their ports and memory.
  const units = new Map([...records.units, ...updated].filter(([name]) => remains(name)))
  const placements = records.placements.filter(({ value }) => remains(value.unit))
  const snapshot = await snapshotOf({ ...records, units, placements }, clock)
  const conditions = new Map(
    updated.values().map((unit) => [unit.name, unitFileOf(unit).rollout.startConditions]),
  )
  const slices = new TimeSlices(clock)
  const { decisions, unplaced, after } = await slices.runToEnd(
    planInStages(snapshot, (waiting) => findBlockedUpdates(conditions, waiting)),
  )
  const evictions = new Map(
    decisions
      .filter(isRemoval)
      .filter(({ reason }) => reason.kind === 'obstacle')
      .map(({ machine, unit, reason }) => [`${machine}/${unit}`, reason]),
  )
  if (evictions.size === 0) return () => undefined
  const explainer = await slices.runToEnd(Explainer.fromSnapshotYielding(after))
  const followed = new Set(after.units.flatMap(({ rules }) => rules.machineOf))
  const fenced = new Set(placements.flatMap(({ value }) => (value.fence ? value.unit : [])))
  const nameOf = (id: string): string => visibleMachines.get(id)?.name ?? id
  return (record, machine) => {
    const eviction = evictions.get(`${machine}/${record.name}`)
    // A global unit does not move. It is meant to leave the machines that its file excludes.
    if (eviction === undefined || unitFileOf(record).isGlobal) return undefined
    const { rules, update } = unitFileOf(record)
    // A unit that moves alone does so in its turn. With start-first, its old container must also be able to stay.
    const isInTurn =
      update?.startsFirst === true
        ? movesInTurn(record) && !followed.has(record.name) && !fenced.has(record.name)
        : rules?.group === undefined && rules?.machineOf.length === 0
    const move = isInTurn
      ? undefined
      : ({ kind: 'move', reason: describeUnplace(eviction, nameOf) } as const)
    const unit = after.units.find(({ name }) => name === record.name)
    if (unit === undefined || !unplaced.has(unitName(record.name))) return move
    const reasons = explainer.why(unit, nameOf)
    // A preview cannot know when a fenced container has stopped, so the unit still waits for that.
    const waitsForFence = fenced.has(record.name) && reasons.some(({ isTemporary }) => isTemporary)
    if (waitsForFence || reasons.some(({ verdict }) => verdict !== 'refused')) return move
    const byMachine = reasons
      .filter((each) => visibleMachines.has(each.machine))
      .map((each) => ({ name: nameOf(each.machine), reason: each.text }))
    return { kind: 'noMachine', reason: reasonsByMachine(byMachine) }
  }
}

/** The name of a network that must be recreated when the unit's file replaces `oldFile`. */
function changedNetwork({ name, file }: UnitRecord, oldFile: string): string | undefined {
  const networksOf = (text: string) => {
    const spec = containerUnitOf(name, text)
    return spec === undefined ? [] : createdNetworks(spec)
  }
  const wanted = networksOf(file).filter(({ acceptsExisting }) => !acceptsExisting)
  if (wanted.length === 0) return undefined
  const existing = new Map(networksOf(oldFile).map(({ network }) => [network.Name, network]))
  return wanted.find(({ network }) => !sameJson(existing.get(network.Name) ?? network, network))
    ?.network.Name
}

function updateLineOf(file: string): number {
  const { options } = parseOptions(file)
  const lineOf = (key: string) => options.findLast(({ name }) => name === key)?.line
  return lineOf('UpdateOrder') ?? lineOf('UpdateParallelism') ?? lineOf('UpdateDelay') ?? 0
}

/** The error for a refused update. The node accepts the same update after the user has run `stopCommand`. */
export function updateRefusal(
  { service, file, line, reason }: UpdateProblem,
  stopCommand: string,
): JangadaError {
  return new JangadaError('JGD_CONFLICT', `${file}${line === 0 ? '' : `:${line}`}: ${reason}`, {
    hint: `undo that change; or to accept the downtime, first run: ${stopCommand}`,
    details: { service, reason },
  })
}

/** A unit's record before and after its file is replaced. */
export interface FileChange {
  readonly current: UnitRecord
  readonly next: UnitRecord
}

/**
 * Rejects with JGD_CONFLICT if the new file asks for start-first, but a healthy container would stop first.
 * `service` is a unit, or the template of the changed instances.
 */
export async function requireStartFirstHolds(
  context: StoreContext,
  permissions: Permissions,
  service: string,
  changes: readonly FileChange[],
): Promise<void> {
  const launched = changes.filter(
    ({ current, next }) => current.desired === 'launched' && next.desired === 'launched',
  )
  const slices = new TimeSlices(context.clock)
  for (const { current, next } of launched) {
    if (slices.isSliceOver) await slices.yieldToEventLoop()
    if (unitFileOf(next).update?.startsFirst !== true || !mayInterrupt(current, next)) continue
    const services = new Map([[service, launched.map((each) => each.next)]])
    const [problem] = await findUpdateProblems(context, permissions, { services })
    if (problem === undefined) return
    throw updateRefusal(problem, `jangada stop ${service.replace(/^(.*)@(\.\w+)$/, "'$1@*$2'")}`)
  }
}
