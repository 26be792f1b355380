/**
 * Turns the decisions of the scheduler's plan into store writes, and into their *guards*: the compares that must
 * succeed for the writes to be committed.
 */
import { assert, assertNever, assertPresent } from '../../../base/assert.ts'
import { sameJson } from '../../../base/encoding/same-json.ts'
import { type MachineId, machineId, type UnitName, unitName } from '../../../base/ids.ts'
import { forEachYielding } from '../../../base/concurrency/parts.ts'
import { type Needs, reservesNothing, needsOfEndedUnit } from '../../../base/units/resources.ts'
import { isOfEarlierUnit, placements, units } from '../../../core/records/keyspace.ts'
import type { Stored } from '../../../core/records/record.ts'
import type {
  PlacementRecord,
  FinalStateRecord,
  UnitRecord,
} from '../../../core/records/schemas/unit.ts'
import type { Decision, Removal } from '../../../core/placement/decisions.ts'
import { restrictedLabelsOf } from '../../../core/placement/displaced.ts'
import type { Compare, Operation } from '../../../core/store/types.ts'
import { putEvent } from '../../cluster-state/events.ts'
import { unchanged } from '../../cluster-state/record-access.ts'
import type { RecordView } from '../../cluster-state/record-view.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'
import type { ControllerContext } from '../context.ts'
import { fenceOf, type Fences, deletePlacement, stopPermanently } from './fence.ts'
import type { GuardedWrites } from './resource-records.ts'
import { placementKeyOf, placementKeysOf } from '../../cluster-state/placement-keys.ts'
import type { SchedulerRecords, SchedulerUpdater } from './scheduler-updater.ts'
import { pointerOn } from '../../../base/units/services.ts'

type PlacementLookup = Pick<
  SchedulerUpdater,
  | 'placementsOnOtherMachines'
  | 'stuckPlacementsOnOtherMachines'
  | 'isWaitingToStart'
  | 'isDisplaced'
  | 'isMachineReady'
>

export class PlanWrites {
  readonly #context: ControllerContext
  readonly #records: SchedulerRecords
  readonly #fences: Fences
  readonly #updater: () => PlacementLookup

  constructor(
    context: ControllerContext,
    records: SchedulerRecords,
    fences: Fences,
    updater: () => PlacementLookup,
  ) {
    this.#updater = updater
    this.#context = context
    this.#records = records
    this.#fences = fences
  }

  /** The guards of a decision: the records that it depends on must not have changed. */
  guardsOf(decision: Decision): readonly Compare[] {
    const { unit, machine } = decision
    const unitGuard = unchangedIn(this.#records.units, unit)
    switch (decision.kind) {
      case 'stopFirst':
      case 'displace':
        return [unitGuard]
      case 'unplace':
        return [
          unitGuard,
          ...this.#fences.machineUnchangedGuards(machine, unit),
          ...this.#otherPlacementGuards(decision),
        ]
      case 'place':
      case 'move':
        return [
          ...(decision.kind === 'move'
            ? this.#fences.machineUnchangedGuards(decision.from, unit)
            : []),
          unitGuard,
          unchangedIn(this.#records.machines, machine),
          ...this.#records.resources.volumeGuards(machine, this.needsOf(unit)),
        ]
      default:
        return assertNever(decision)
    }
  }

  /**
   * The guards for removing a placement whose unit is also placed on another machine: the other placement and
   * the other machine must not have changed.
   */
  #otherPlacementGuards({
    unit,
    machine,
    reason,
  }: Extract<Decision, { kind: 'unplace' }>): readonly Compare[] {
    if (!['drained', 'moved', 'duplicate'].includes(reason.kind)) return []
    const others = this.#updater()
      .placementsOnOtherMachines(unit, machine)
      .filter(({ value }) => {
        return this.#records.machines.get(value.machine)?.value.status === 'ready'
      })
    return others.flatMap((other) => [
      unchanged(other.key, other),
      unchangedIn(this.#records.machines, other.value.machine),
    ])
  }

  /** Whether any record named in `guards` has changed. A commit with these guards would fail. */
  isOutdated(guards: readonly Compare[]): boolean {
    const { resources, ...records } = this.#records
    const views = [records.units, records.machines, records.placements, resources.volumes]
    return guards.some(({ target, key, to }) => {
      const view = views.find(({ kind }) => key.startsWith(kind.prefix))
      return target === 'modRevision' && to !== (view?.items.get(key)?.modRevision ?? 0)
    })
  }

  writesOf(decision: Decision, guards: readonly Compare[]): GuardedWrites {
    const { unit, machine } = decision
    switch (decision.kind) {
      case 'stopFirst':
      case 'unplace': {
        const placement = this.#records.placements.get(machine, unit)
        const stopsFirst = decision.kind === 'stopFirst' && placement !== undefined
        return {
          compare: [unchanged(placements.key(machine, unit), placement), ...guards],
          then: stopsFirst
            ? [stopPermanently(placement)]
            : [
                ...deletePlacement(machine, unit),
                ...(placement ? this.#records.resources.reserveUntilGone(placement.value) : []),
              ],
        }
      }
      case 'displace': {
        const placement = this.#records.placements.get(machine, unit)
        const hash = this.#records.units.get(unit)?.value.hash
        const record = placement && hash !== undefined && displacedRecord(placement.value, hash)
        return {
          compare: [unchanged(placements.key(machine, unit), placement), ...guards],
          then: record ? [placements.put(record, machine, unit)] : [],
        }
      }
      case 'place':
      case 'move':
        return this.#placementWrites(decision, guards)
      default:
        return assertNever(decision)
    }
  }

  #placementWrites(
    decision: Exclude<Decision, Removal>,
    guards: readonly Compare[],
  ): GuardedWrites {
    const { unit, machine } = decision
    // A placement is *displaced* when its machine may no longer run the unit. If that machine becomes
    // eligible again, the scheduler may choose it, and the existing placement is then updated.
    const existing = this.#records.placements.get(machine, unit)
    const displaced = existing?.value.displaced === true ? existing : undefined
    const resourceWrites = this.#records.resources.writesForPlacement(
      unit,
      machine,
      this.needsOf(unit),
    )
    const compare = [
      ...guards,
      unchanged(placements.key(machine, unit), displaced),
      ...resourceWrites.compare,
    ]
    const then = [
      placements.put(this.#record(unit, machine, displaced), machine, unit),
      ...resourceWrites.then,
    ]
    if (decision.kind === 'move') {
      const oldPlacement = this.#records.placements.get(decision.from, unit)
      compare.push(unchanged(placements.key(decision.from, unit), oldPlacement))
      then.push(...this.#oldPlacementWrites(decision, oldPlacement))
    }
    return { compare, then }
  }

  /**
   * Units may be stuck on a machine that cannot start containers. If `decisions` place them elsewhere,
   * these writes mark their old placements as moving. The writes are committed before the decisions. An old
   * placement stays until the unit runs elsewhere, because the old machine may recover first.
   */
  *writesToMoveStuckUnits(
    decisions: readonly Decision[],
  ): Generator<undefined, readonly GuardedWrites[]> {
    const updater = this.#updater()
    const waitingUnits: { placement: Stored<PlacementRecord>; unit: UnitName; to: MachineId }[] = []
    yield* forEachYielding(decisions, ({ kind, unit, machine: to }) => {
      // A waiting unit may also have a placement on a lost machine. The decision is then a move from there.
      if (kind !== 'place' && kind !== 'move') return
      for (const placement of updater.stuckPlacementsOnOtherMachines(unit, to))
        waitingUnits.push({ placement, unit, to })
    })
    if (waitingUnits.length === 0) return []
    const leaving = new Set(
      decisions.flatMap((each) => (each.kind === 'place' ? [] : placementKeysOf(each))),
    )
    return (
      waitingUnits
        .filter(({ placement: { value } }) => !leaving.has(placementKeyOf(value)))
        // Mark each placement only once. Rewriting it in every plan would make the guards of every plan fail.
        .filter(({ placement: { value } }) => value.moving?.untilMs !== untilReplaced.untilMs)
        .map(({ placement, unit, to }) => this.#markStuckUnit(placement, unit, to))
    )
  }

  #markStuckUnit(
    oldPlacement: Stored<PlacementRecord>,
    unit: UnitName,
    to: MachineId,
  ): GuardedWrites {
    const from = machineId(oldPlacement.value.machine)
    const problem = this.#updater().isWaitingToStart(oldPlacement.value)
      ? `could not start on ${this.#nameOf(from)}, because no container starts there at the moment`
      : `could not finish on ${this.#nameOf(from)}, because the container engine there does not work`
    const message = `${unit} ${problem}. It moves to ${this.#nameOf(to)}`
    return {
      compare: [unchanged(oldPlacement.key, oldPlacement)],
      then: [
        placements.put({ ...oldPlacement.value, moving: untilReplaced }, from, unit),
        putEvent(this.#context, {
          kind: 'unit.moving',
          severity: 'warning',
          message,
          unit,
          machine: from,
        }),
      ],
    }
  }

  /** Removes the old placement, or keeps it until the unit runs elsewhere: see `Decision`. */
  #oldPlacementWrites(
    { unit, from, keepsOldPlacement }: Extract<Decision, { kind: 'move' }>,
    oldPlacement: Stored<PlacementRecord> | undefined,
  ): Operation[] {
    if (oldPlacement === undefined) return []
    if (!keepsOldPlacement)
      return [
        ...deletePlacement(from, unit),
        ...this.#records.resources.reserveUntilGone(oldPlacement.value),
      ]
    return [placements.put({ ...oldPlacement.value, moving: untilReplaced }, from, unit)]
  }

  #nameOf(machine: MachineId): string {
    return this.#records.machines.get(machine)?.value.name ?? machine
  }

  /**
   * The write that adapts a placement to its changed unit. Undefined when there is nothing to write.
   * `changedKeys`: the placements that the plan's decisions change. `plannedRevision`: the revision of the unit records
   * that the plan has seen.
   */
  computeUpdate(
    placement: Stored<PlacementRecord>,
    changedKeys: ReadonlySet<string>,
    plannedRevision: number,
  ): GuardedWrites | undefined {
    const { machine, unit, desired, hash, fence, displaced } = placement.value
    const item = this.#records.units.get(unit)
    if (item === undefined || item.value.desired === 'inactive') return undefined
    // The unit has changed since this plan was made. The next plan must first check that the machine is allowed to run
    // the new file.
    if (item.modRevision > plannedRevision) return undefined
    if (this.#updater().isDisplaced(placement.value)) return undefined
    if (fence?.leaving === true || changedKeys.has(placementKeyOf(placement.value)))
      return undefined
    const name = unitName(unit)
    const id = machineId(machine)
    // A machine that is not ready would not see the change, and its fencer would keep using the old placement. Do not
    // change the record.
    if (this.#records.machines.get(machine)?.value.status !== 'ready') return undefined
    // The machine became ready after the plan was made, so the plan did not check this machine's placements.
    if (!this.#updater().isMachineReady(machine)) return undefined
    const volumeWrites = this.#records.resources.missingVolumeRecords(
      name,
      id,
      needsOfRecord(item.value),
    )
    const isSame =
      displaced === undefined &&
      !this.#isLaunchedAgain(item, placement) &&
      item.value.desired === desired &&
      pointerOn(item.value, machine).hash === hash &&
      sameJson(item.value.hold, placement.value.hold) &&
      item.value.retries === placement.value.retries &&
      item.value.stopGraceMs === placement.value.stopGraceMs &&
      sameJson(this.#finalStateOf(item.value, placement.value), placement.value.ended)
    if (isSame && volumeWrites === undefined) return undefined
    const guards = [unchanged(placement.key, placement), unchanged(units.key(unit), item)]
    return {
      compare: [...guards, ...(volumeWrites?.compare ?? [])],
      then: [
        placements.put(this.#record(name, id, placement), machine, unit),
        ...(volumeWrites?.then ?? []),
      ],
    }
  }

  #record(unit: UnitName, machine: MachineId, stored?: Stored<PlacementRecord>): PlacementRecord {
    const oldPlacement = stored?.value
    const item = assertPresent(this.#records.units.get(unit), 'the record of a unit')
    const { desired, stopGraceMs, hold, retries } = item.value
    const { hash } = pointerOn(item.value, machine)
    assert(desired !== 'inactive', 'a placed unit is not inactive')
    const placedMs = this.#context.clock.wallMs()
    const needs = needsOfRecord(item.value)
    const { memoryBytes, nanoCpus } = needs
    const ended = this.#finalStateOf(item.value, oldPlacement)
    const { rules } = unitFileOf(item.value)
    const restrictedLabels = rules === undefined ? [] : restrictedLabelsOf(rules)
    return {
      v: 1,
      unit,
      machine,
      desired,
      hash,
      placedMs,
      ...desiredRevisionOf(item, oldPlacement),
      ...(stored && this.#isLaunchedAgain(item, stored) && { desiredRevision: item.modRevision }),
      ...(retries !== undefined && { retries }),
      ...(stopGraceMs !== undefined && { stopGraceMs }),
      ...(hold !== undefined && { hold }),
      ...fenceOf(rules, oldPlacement),
      ...(restrictedLabels.length > 0 && { restrictedLabels }),
      ...(oldPlacement?.moving && { moving: oldPlacement.moving }),
      ...(!reservesNothing(needs) && { needs: { memoryBytes, nanoCpus, ports: [...needs.ports] } }),
      ...(ended && { ended }),
    }
  }

  /** Whether a user has asked for another run, although the placement has stayed `launched`. */
  #isLaunchedAgain(unit: Stored<UnitRecord>, placement: Stored<PlacementRecord>): boolean {
    const { desired, ended } = placement.value
    if (desired !== 'launched' || unit.value.desired !== 'launched') return false
    const isEndUndone =
      ended !== undefined && this.#finalStateOf(unit.value, placement.value) === undefined
    return isOfEarlierUnit(placement, unit) || isEndUndone
  }

  /**
   * The final state of an ended unit. It is copied to the placement record, where the agent reads it. A global unit
   * ends on each machine separately.
   */
  #finalStateOf(
    unit: UnitRecord,
    oldPlacement: PlacementRecord | undefined,
  ): FinalStateRecord | undefined {
    const { ended, desired } = unit
    if (ended !== undefined) {
      const { exit, message, atMs } = ended
      return { exit, message, atMs }
    }
    const isSameFile =
      oldPlacement?.desired === desired &&
      oldPlacement.hash === pointerOn(unit, oldPlacement.machine).hash
    return isSameFile && unitFileOf(unit).isGlobal ? oldPlacement.ended : undefined
  }

  needsOf(unit: UnitName): Needs | undefined {
    const item = this.#records.units.get(unit)
    return item && needsOfRecord(item.value)
  }
}

function displacedRecord(old: PlacementRecord, hash: string): PlacementRecord {
  const { ended: _ended, moving: _moving, stopGraceMs: _stopGraceMs, ...kept } = old
  return { ...kept, desired: 'launched', hash, displaced: true }
}

function needsOfRecord(unit: UnitRecord): Needs {
  const { needs } = unitFileOf(unit)
  return unit.ended === undefined ? needs : needsOfEndedUnit(needs)
}

/**
 * A guard that fails if the record in the store differs from the view. The guard reuses the view's key string, because
 * a plan can have very many guards.
 */
function unchangedIn<T>(view: RecordView<T, [string]>, name: string): Compare {
  const stored = view.get(name)
  return unchanged(stored?.key ?? view.kind.key(name), stored)
}

/** The placement is marked as moving until the unit runs elsewhere, however long that takes. */
const untilReplaced = { untilMs: Number.MAX_SAFE_INTEGER }

/**
 * The revision at which the unit's desired state last changed. It tells the agent in which order units were started and
 * stopped. The agent needs that order to propagate a stop to other units.
 */
function desiredRevisionOf(
  { value: unit, modRevision }: Stored<UnitRecord>,
  oldPlacement: PlacementRecord | undefined,
): Pick<PlacementRecord, 'desiredRevision'> {
  if (oldPlacement === undefined || (unit.desired === 'loaded' && oldPlacement.ended)) return {}
  const desiredRevision =
    unit.desired === oldPlacement.desired ? oldPlacement.desiredRevision : modRevision
  return desiredRevision === undefined ? {} : { desiredRevision }
}
