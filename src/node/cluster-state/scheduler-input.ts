/**
 * The machines, units and placements that the scheduler knows, converted from the records. The leader keeps
 * one `SchedulerInput` for its scheduler and reports each changed record to it. `snapshotYielding` creates a
 * new `SchedulerInput` and reports every record to it. So the leader and snapshots use the same conversion code.
 *
 * Invariant: the converted data differs from the records only where `#changed` lists a change.
 */
import { machineId, unitName } from '../../base/ids.ts'
import {
  type LabelRequirement,
  labelRequirementsOf,
  meetsRequirement,
} from '../../base/machines/restricted-label.ts'
import { Pairs } from '../../base/collections/pairs.ts'
import { forEachYielding } from '../../base/concurrency/parts.ts'
import type { Needs } from '../../base/units/resources.ts'
import type { Changes } from '../../core/placement/scheduler.ts'
import type { Decision } from '../../core/placement/decisions.ts'
import type {
  Displacement,
  SchedulerLeavingUnit,
  SchedulerMachine,
  SchedulerPlacement,
  SchedulerUnit,
  SchedulerVolume,
  Snapshot,
} from '../../core/placement/types.ts'
import type { MachineRecord } from '../../core/records/schemas/machine.ts'
import type {
  CrashRecord,
  LeavingRecord,
  PlacementRecord,
  UnitRecord,
  VolumeRecord,
} from '../../core/records/schemas/unit.ts'
import { ArchitectureMix } from './architecture-mix.ts'
import { splitKey, placementKeyOf } from './placement-keys.ts'
import {
  type DrainDeadline,
  toSchedulerMachine,
  toSchedulerPlacement,
  withHistory,
} from './scheduler-items.ts'
import { isDisplaceable, needsImageCheck, schedulerUnitOf } from './unit-files.ts'

/** Finds the records that affect placement. */
export interface RecordLookup {
  machine(id: string): MachineRecord | undefined
  unit(name: string): UnitRecord | undefined
  crash(unit: string): CrashRecord | undefined
  placement(machine: string, unit: string): PlacementRecord | undefined
  leaving(machine: string, unit: string): LeavingRecord | undefined
  volume(machine: string, name: string): VolumeRecord | undefined
}

/** Facts that only the leader knows, because they are not in the records. */
export interface LeaderKnowledge {
  /** The time until this deadline of the machine's drain. */
  drainLeftMs(machine: MachineRecord, deadline: DrainDeadline): number
  /**
   * For a unit that must never run twice: whether its container on the placement's machine has certainly
   * stopped.
   */
  hasStopped(placement: PlacementRecord): boolean
  /**
   * Whether the unit is waiting to start on a machine that cannot start containers. The unit should then
   * move.
   */
  isStuck(placement: PlacementRecord): boolean
  /** The stage that a displaced placement's move has reached, according to the unit's turn and state. */
  displacementOf(placement: PlacementRecord): Displacement
  /** Whether the unit is left out of planning, because an earlier plan for it would have broken a rule. */
  isExcluded(unit: string): boolean
}

type ChangeLists = {
  -readonly [What in keyof Changes]-?: Changes[What] extends Iterable<infer Item> | undefined
    ? Item[]
    : never
}

export class SchedulerInput {
  readonly #records: RecordLookup
  readonly #leader: LeaderKnowledge | undefined
  readonly #units = new Map<string, SchedulerUnit>()
  readonly #machines = new Map<string, SchedulerMachine>()
  /** Pairs of machine and unit: placements, and units that are leaving. */
  readonly #placements = new Pairs()
  readonly #leaving = new Pairs()
  /** `#volumes` pairs each volume with the machines that have it, and `#volumeUsers` with the units that use it. */
  readonly #volumes = new Pairs()
  readonly #volumeUsers = new Pairs()
  /** The pairs of `#volumes` whose record is locked. Updated at once, so that no unit is converted without its lock. */
  readonly #locks = new Pairs()
  /** Pairs each group with its units, including unloaded units. */
  readonly #groupMembers = new Pairs()
  /** Only the leader waits for the check of an image, so it stays empty in a preview. */
  readonly #mix = new ArchitectureMix()
  /**
   * The changes that are not converted yet: names of units, ids of machines, placement keys, and volumes as
   * `volume/machine`.
   */
  readonly #changed = {
    units: new Set<string>(),
    machines: new Set<string>(),
    volumes: new Set<string>(),
    placements: new Set<string>(),
  }

  /** Without `leader`, the data comes only from the records. */
  constructor(records: RecordLookup, leader?: LeaderKnowledge) {
    this.#records = records
    this.#leader = leader
  }

  unit(name: string): SchedulerUnit | undefined {
    return this.#units.get(name)
  }

  machine(id: string): SchedulerMachine | undefined {
    return this.#machines.get(id)
  }

  machinesOf(unit: string): Iterable<string> {
    return this.#placements.firstsOf(unit)
  }

  unitsOn(machine: string): Iterable<string> {
    return this.#placements.secondsOf(machine)
  }

  machineChanged(id: string): void {
    this.#changed.machines.add(id)
    if (this.#leader !== undefined && this.#mix.update(id, this.#records.machine(id)))
      for (const name of this.#units.keys()) this.#changed.units.add(name)
  }

  /** Reports that the unit's record or its crash record has changed. */
  unitChanged(name: string): void {
    this.#changed.units.add(name)
    this.#placementsChanged(name)
  }

  placementChanged(machine: string, unit: string): void {
    const isPlaced = this.#records.placement(machine, unit) !== undefined
    this.#placements.set(machine, unit, isPlaced)
    this.#changed.placements.add(placementKeyOf({ machine, unit }))
  }

  leavingChanged(machine: string, unit: string): void {
    this.#leaving.set(machine, unit, this.#records.leaving(machine, unit) !== undefined)
    this.#changed.placements.add(placementKeyOf({ machine, unit }))
  }

  volumeChanged(machine: string, name: string): void {
    this.#changed.volumes.add(volumeKey({ name, machine }))
    const wasLocked = this.#isLocked(name)
    this.#locks.set(name, machine, this.#records.volume(machine, name)?.isLocked === true)
    if (this.#isLocked(name) === wasLocked) return
    for (const unit of this.#volumeUsers.secondsOf(name)) this.unitChanged(unit)
  }

  #placementsChanged(unit: string): void {
    for (const machine of this.machinesOf(unit)) {
      this.#changed.placements.add(placementKeyOf({ machine, unit }))
    }
  }

  /** Converts at most `max` changes. Returns undefined if there were none. */
  takeChanges(max: number, wallMs: number): Readonly<ChangeLists> | undefined {
    const lists: ChangeLists = {
      machines: [],
      machinesGone: [],
      units: [],
      unitsGone: [],
      placements: [],
      placementsGone: [],
      leaving: [],
      leavingGone: [],
      volumes: [],
      volumesGone: [],
    }
    let taken = 0
    const take = (changed: Set<string>, convert: (key: string) => void): void => {
      for (const key of changed) {
        if (taken >= max) return
        taken += 1
        changed.delete(key)
        convert(key)
      }
    }
    // Placements come last: converting a unit, machine or volume marks its placements as changed. So each
    // placement is converted only once.
    const { units, machines, volumes, placements } = this.#changed
    take(units, (name) => this.#convertUnit(name, wallMs, lists))
    take(machines, (id) => this.#convertMachine(id, wallMs, lists))
    take(volumes, (key) => this.#convertVolume(key, lists))
    take(placements, (key) => this.#convertPlacement(key, wallMs, lists))
    return taken === 0 ? undefined : lists
  }

  /** The first placement may tie a unit to its machine by a volume, so it must not be a guess. */
  #withImageCheck(record: UnitRecord): SchedulerUnit | undefined {
    const unit = schedulerUnitOf(record)
    return unit && this.#mix.isMixed && needsImageCheck(record)
      ? { ...unit, rules: { ...unit.rules, awaitsImageCheck: true } }
      : unit
  }

  #convertUnit(name: string, wallMs: number, lists: ChangeLists): void {
    const record = this.#records.unit(name)
    const isExcluded = this.#leader?.isExcluded(name) === true
    const parsed = record === undefined || isExcluded ? undefined : this.#withImageCheck(record)
    const crash = this.#records.crash(name)
    const unit = parsed && record && this.#withLock(withHistory(parsed, record, crash, wallMs))
    const previous = this.#units.get(name)
    if (isSameUnit(previous, unit)) return
    for (const volume of previous?.needs.volumes ?? []) this.#volumeUsers.set(volume, name, false)
    for (const volume of unit?.needs.volumes ?? []) this.#volumeUsers.set(volume, name, true)
    for (const machine of [...this.#lockMachinesOf(previous), ...this.#lockMachinesOf(unit)])
      this.#changed.placements.add(placementKeyOf({ machine, unit: name }))
    if (previous?.rules.group !== undefined)
      this.#groupMembers.set(previous.rules.group, name, false)
    if (unit?.rules.group !== undefined) this.#groupMembers.set(unit.rules.group, name, true)
    if (unit === undefined) {
      this.#units.delete(name)
      lists.unitsGone.push(unitName(name))
    } else {
      this.#units.set(name, unit)
      lists.units.push(unit)
    }
  }

  /** A unit leaves its machine while one of its volumes is locked. */
  #withLock(unit: SchedulerUnit): SchedulerUnit {
    const lockedVolume = unit.needs.volumes?.find((name) => this.#isLocked(name))
    return unit.wanted && lockedVolume !== undefined
      ? { ...unit, wanted: false, lockedVolume }
      : unit
  }

  #isLocked(volume: string): boolean {
    return [...this.#locks.secondsOf(volume)].length > 0
  }

  /** The machines that have the locked volume for which the unit has stopped. */
  #lockMachinesOf(unit: SchedulerUnit | undefined): string[] {
    return unit?.lockedVolume === undefined ? [] : [...this.#locks.secondsOf(unit.lockedVolume)]
  }

  /** A unit can return only to the machine of its volume, so no other unit may take its capacity during the lock. */
  #needsDuringLock(machine: string, name: string): Needs | undefined {
    const unit = this.#units.get(name)
    if (unit === undefined || unit.isJobInstance || unit.isOneOff) return undefined
    return this.#lockMachinesOf(unit).includes(machine) ? unit.needs : undefined
  }

  #convertMachine(id: string, wallMs: number, lists: ChangeLists): void {
    const record = this.#records.machine(id)
    const previous = this.#machines.get(id)
    const machine =
      record === undefined || record.status === 'left' ? undefined : this.#toMachine(record, wallMs)
    if (isSame(previous, machine)) return
    if (machine === undefined) {
      this.#machines.delete(id)
      lists.machinesGone.push(machineId(id))
    } else {
      // Keep the old `metadata` object if its content is the same: the scheduler then keeps its label index.
      const metadata = isSame(previous?.metadata, machine.metadata) ? previous?.metadata : undefined
      const converted = { ...machine, metadata: metadata ?? machine.metadata }
      this.#machines.set(id, converted)
      lists.machines.push(converted)
    }
    for (const unit of this.unitsOn(id))
      this.#changed.placements.add(placementKeyOf({ machine: id, unit }))
  }

  #toMachine(record: MachineRecord, wallMs: number): SchedulerMachine {
    const machine = toSchedulerMachine(record, (deadline) =>
      this.#drainLeftMs(record, deadline, wallMs),
    )
    const isOverdue =
      machine.drain === 'replacing' && (record.drain?.deadlineMs ?? Infinity) <= wallMs
    return isOverdue ? { ...machine, isDrainOverdue: true } : machine
  }

  #drainLeftMs(record: MachineRecord, deadline: DrainDeadline, wallMs: number): number {
    return (
      this.#leader?.drainLeftMs(record, deadline) ?? (record.drain?.[deadline] ?? Infinity) - wallMs
    )
  }

  #convertVolume(key: string, lists: ChangeLists): void {
    const [name, machine] = splitKey(key)
    const exists = this.#records.volume(machine, name) !== undefined
    this.#volumes.set(name, machine, exists)
    lists[exists ? 'volumes' : 'volumesGone'].push({ name, machine: machineId(machine) })
    for (const unit of this.#volumeUsers.secondsOf(name)) {
      this.#placementsChanged(unit)
      // Also without a placement there: see `#needsDuringLock`.
      this.#changed.placements.add(placementKeyOf({ machine, unit }))
    }
  }

  #convertPlacement(placementKey: string, wallMs: number, lists: ChangeLists): void {
    const [machine, unit] = splitKey(placementKey)
    const key = { machine: machineId(machine), unit: unitName(unit) }
    const record = this.#records.placement(machine, unit)
    const placement = record && this.#toPlacement(record, wallMs)
    if (placement === undefined) lists.placementsGone.push(key)
    else lists.placements.push(placement)
    const leaving = this.#leavingAt(machine, unit, record)
    if (leaving === undefined) lists.leavingGone.push(key)
    else lists.leaving.push(leaving)
  }

  #toPlacement(placement: PlacementRecord, wallMs: number): SchedulerPlacement | undefined {
    const unit = this.#units.get(placement.unit)
    const record = this.#records.unit(placement.unit)
    // The unit is excluded from planning, or only a newer release can read its file. The scheduler does not
    // learn of the placement, so the unit stays where it is.
    if (unit === undefined && record !== undefined && record.desired !== 'inactive')
      return undefined
    if (this.isDisplaced(placement)) {
      const name = unitName(placement.unit)
      const machine = machineId(placement.machine)
      const stage = this.#leader?.displacementOf(placement) ?? 'replacing'
      return {
        unit: name,
        machine,
        displaced: this.#isTrusted(placement) ? stage : 'distrusted',
        ...(placement.fence && { fence: { isLeaving: false, hasStopped: false } }),
      }
    }
    const usesFencing = unit?.rules.fencing === 'stop'
    const isFenced = usesFencing || placement.fence !== undefined
    // Without a leader, a plan is a preview, which shows where the units end up.
    const canBeDisplaced = this.#leader !== undefined && this.canBeDisplaced(placement)
    return toSchedulerPlacement(placement, {
      unitRecord: unit && record,
      usesFencing,
      hasStopped: isFenced && this.#leader?.hasStopped(placement) === true,
      isStuck: this.#leader?.isStuck(placement) === true,
      isDisplaceable: canBeDisplaced,
      lacksLabel: canBeDisplaced && this.#lacksLabel(placement),
      wallMs,
    })
  }

  #lacksLabel(placement: PlacementRecord): boolean {
    const unit = this.#units.get(placement.unit)
    return unit !== undefined && !this.#meetsAll(placement.machine, labelRequirementsOf(unit.rules))
  }

  #isTrusted({ machine, restrictedLabels = [] }: PlacementRecord): boolean {
    return this.#meetsAll(machine, restrictedLabels)
  }

  #meetsAll(machine: string, requirements: readonly LabelRequirement[]): boolean {
    const labels = this.#machines.get(machine)?.metadata ?? {}
    return requirements.every((requirement) => meetsRequirement(labels, requirement))
  }

  /**
   * Whether the placement is marked as displaced. False if that mark is outdated, for example because the unit has
   * since been stopped, or has a newer file.
   */
  isDisplaced(placement: PlacementRecord): boolean {
    if (placement.displaced === undefined) return false
    return this.#records.unit(placement.unit)?.hash === placement.hash && this.#canWait(placement)
  }

  /** Whether the placement's container could keep running until its replacement on another machine takes over. */
  canBeDisplaced(placement: PlacementRecord): boolean {
    return this.#canWait(placement) && this.#isTrusted(placement)
  }

  #canWait({ unit: name, machine: id, fence }: PlacementRecord): boolean {
    const record = this.#records.unit(name)
    const unit = this.#units.get(name)
    const machine = this.#machines.get(id)
    // A unit whose volume is locked is not wanted, and must stop.
    if (record === undefined || unit?.wanted !== true || !isDisplaceable(record)) return false
    // The placement's fence must be that of the running container, and must suit the new file.
    if (fence?.leaving || fence?.changed) return false
    if ((fence !== undefined) !== (unit.rules.fencing === 'stop')) return false
    return machine?.status === 'ready' && machine.drain !== 'now'
  }

  /**
   * The capacity that a unit still reserves on a machine that it should leave. This applies if the unit was destroyed,
   * told to stop, displaced, or taken off the machine. It ends when the container is gone, and its volumes are unlocked.
   */
  #leavingAt(
    machine: string,
    unit: string,
    placement: PlacementRecord | undefined,
  ): SchedulerLeavingUnit | undefined {
    const isDisplaced = placement !== undefined && this.isDisplaced(placement)
    const isLeaving = isDisplaced || placement?.fence?.leaving === true || !this.#units.has(unit)
    const needs =
      (isLeaving ? placement?.needs : undefined) ??
      this.#records.leaving(machine, unit)?.needs ??
      this.#needsDuringLock(machine, unit)
    return needs && { unit: unitName(unit), machine: machineId(machine), needs }
  }

  /**
   * A snapshot of everything that `decisions` touch, for the plan verifier. It is made from the records and
   * not from the scheduler's own state. The affected units are the units in the decisions and their peers, the rest of their
   * groups, and all units that share a volume with any of them. The snapshot covers the machines in the decisions,
   * the machines of the affected units, and everything on these machines.
   */
  *snapshotAround(decisions: readonly Decision[], wallMs: number): Generator<undefined, Snapshot> {
    const unitNames = new Set<string>()
    const machineIds = new Set<string>()
    const volumeNames = new Set<string>()
    yield* forEachYielding(decisions, (decision) => {
      unitNames.add(decision.unit)
      machineIds.add(decision.machine)
      if (decision.kind === 'move') machineIds.add(decision.from)
    })
    yield* this.#addCompanions(unitNames)
    yield* forEachYielding(unitNames, (name) => {
      for (const volume of this.#units.get(name)?.needs.volumes ?? []) volumeNames.add(volume)
    })
    for (const volume of volumeNames) {
      for (const user of this.#volumeUsers.secondsOf(volume)) unitNames.add(user)
    }
    yield* forEachYielding(unitNames, (name) => {
      if (this.#units.get(name)?.rules.global === true) return
      for (const id of this.machinesOf(name)) machineIds.add(id)
    })
    const placements: SchedulerPlacement[] = []
    const leaving: SchedulerLeavingUnit[] = []
    for (const id of machineIds) {
      yield undefined
      const unitsOnMachine = new Set([...this.unitsOn(id), ...this.#leaving.secondsOf(id)])
      for (const name of unitsOnMachine) {
        unitNames.add(name)
        const record = this.#records.placement(id, name)
        pushIfDefined(placements, record && this.#toPlacement(record, wallMs))
        pushIfDefined(leaving, this.#leavingAt(id, name, record))
      }
    }
    const units: SchedulerUnit[] = []
    yield* forEachYielding(unitNames, (name) => pushIfDefined(units, this.#units.get(name)))
    return {
      machines: [...machineIds].flatMap((id) => this.#machines.get(id) ?? []),
      units,
      placements,
      leaving,
      volumes: [...volumeNames].flatMap((name) =>
        [...this.#volumes.secondsOf(name)].map((id) => ({ name, machine: machineId(id) })),
      ),
    }
  }

  /** Adds the units that these follow, and the other units of all their groups. */
  *#addCompanions(names: Set<string>): Generator<undefined> {
    const groups = new Set<string>()
    // The loop also visits the peers that it adds.
    yield* forEachYielding(names, (name) => {
      const rules = this.#units.get(name)?.rules
      for (const peer of rules?.machineOf ?? []) names.add(peer)
      if (rules?.group !== undefined) groups.add(rules.group)
    })
    yield* forEachYielding(groups, (group) => {
      for (const member of this.#groupMembers.secondsOf(group)) names.add(member)
    })
  }
}

function pushIfDefined<T>(items: T[], item: T | undefined): void {
  if (item !== undefined) items.push(item)
}

/** Comparing JSON is sufficient: both values are plain data with their fields in the same order. */
const isSame = (a: unknown, b: unknown): boolean =>
  a === b || JSON.stringify(a) === JSON.stringify(b)

const isSameUnit = (a: SchedulerUnit | undefined, b: SchedulerUnit | undefined): boolean =>
  a?.wanted === b?.wanted &&
  a?.lockedVolume === b?.lockedVolume &&
  a?.endedOnMachine === b?.endedOnMachine &&
  a?.isJobInstance === b?.isJobInstance &&
  a?.isOneOff === b?.isOneOff &&
  isSame(a?.rules, b?.rules) &&
  isSame(a?.needs, b?.needs) &&
  isSame(a?.excludedByJob, b?.excludedByJob) &&
  isSame(a && crashFields(a), b && crashFields(b))

const crashFields = ({ crashes }: SchedulerUnit): unknown =>
  crashes && [crashes.hold, ...crashes.failedOn]

/** The records that affect placement, as lists. */
export interface PlacementRecords {
  readonly machines: Iterable<MachineRecord>
  readonly units: Iterable<UnitRecord>
  readonly crashes: Iterable<CrashRecord>
  readonly placements: Iterable<PlacementRecord>
  readonly leaving: Iterable<LeavingRecord>
  readonly volumes: Iterable<VolumeRecord>
}

/** The number of changes that are converted before the caller may do other work. */
const changesPerYieldMax = 64

/**
 * The whole cluster as the scheduler sees it. Yields where the caller may do other work; the records must not
 * change meanwhile.
 */
export function* snapshotYielding(
  records: PlacementRecords,
  wallMs: number,
): Generator<undefined, Snapshot> {
  const input = yield* inputYielding(records)
  const all = {
    machines: [] as SchedulerMachine[],
    units: [] as SchedulerUnit[],
    placements: [] as SchedulerPlacement[],
    leaving: [] as SchedulerLeavingUnit[],
    volumes: [] as SchedulerVolume[],
  }
  for (;;) {
    const changes = input.takeChanges(changesPerYieldMax, wallMs)
    if (changes === undefined) return all
    all.machines.push(...changes.machines)
    all.units.push(...changes.units)
    all.placements.push(...changes.placements)
    all.leaving.push(...changes.leaving)
    all.volumes.push(...changes.volumes)
    yield undefined
  }
}

/** A new `SchedulerInput` to which every record was reported as changed. */
function* inputYielding(records: PlacementRecords): Generator<undefined, SchedulerInput> {
  const machines = new Map<string, MachineRecord>()
  const units = new Map<string, UnitRecord>()
  const crashes = new Map<string, CrashRecord>()
  const placements = new Map<string, PlacementRecord>()
  const leaving = new Map<string, LeavingRecord>()
  const volumes = new Map<string, VolumeRecord>()
  const lookup: RecordLookup = {
    machine: (id) => machines.get(id),
    unit: (name) => units.get(name),
    crash: (unit) => crashes.get(unit),
    placement: (machine, unit) => placements.get(placementKeyOf({ machine, unit })),
    leaving: (machine, unit) => leaving.get(placementKeyOf({ machine, unit })),
    volume: (machine, name) => volumes.get(volumeKey({ name, machine })),
  }
  const input = new SchedulerInput(lookup)
  yield* forEachYielding(records.machines, (machine) => {
    machines.set(machine.id, machine)
    input.machineChanged(machine.id)
  })
  yield* forEachYielding(records.units, (unit) => {
    units.set(unit.name, unit)
    input.unitChanged(unit.name)
  })
  yield* forEachYielding(records.crashes, (crash) => {
    crashes.set(crash.unit, crash)
    input.unitChanged(crash.unit)
  })
  yield* forEachYielding(records.placements, (placement) => {
    placements.set(placementKeyOf(placement), placement)
    input.placementChanged(placement.machine, placement.unit)
  })
  yield* forEachYielding(records.leaving, (each) => {
    leaving.set(placementKeyOf(each), each)
    input.leavingChanged(each.machine, each.unit)
  })
  yield* forEachYielding(records.volumes, (volume) => {
    volumes.set(volumeKey(volume), volume)
    input.volumeChanged(volume.machine, volume.name)
  })
  return input
}

const volumeKey = ({ name, machine }: Pick<VolumeRecord, 'name' | 'machine'>): string =>
  `${name}/${machine}`
