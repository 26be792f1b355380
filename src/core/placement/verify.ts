/**
 * The plan verifier. It checks that a plan satisfies the rules of `constraints/list.ts`, independently of the
 * scheduler that made the plan. It runs on every plan before the plan is proposed, in production too. In
 * production the snapshot has only the machines, units and groups that the plan touches, but `replacesRelation`
 * (which unit replaces which, by `Replaces=`) must still cover all units.
 *
 * It replays the decisions on plain data, without the scheduler's state and indexes, and calls only
 * `findViolation` of each rule: see `constraints/constraint.ts`.
 */
import { assertNever, assertPresent } from '../../base/assert.ts'
import type { MachineId, UnitName } from '../../base/ids.ts'
import { forEachYielding, runWithoutYielding } from '../../base/concurrency/parts.ts'
import { drainFor } from './constraints/drain.ts'
import { oldCopiesIn } from './constraints/fencing.ts'
import { isLeaving, withoutLeavingPlacements } from './leaving-placements.ts'
import { ReplacesRelation } from './constraints/replaces.ts'
import type { ReservingUnit } from './scheduler-view.ts'
import type { GroupContents, MachineContents } from './constraints/constraint.ts'
import { allConstraints } from './constraints/list.ts'
import { type Decision, isRemoval, type Removal } from './decisions.ts'
import type {
  SchedulerLeavingUnit,
  SchedulerMachine,
  SchedulerPlacement,
  SchedulerUnit,
  Snapshot,
} from './types.ts'

export interface Violation {
  readonly unit: UnitName
  readonly machine: MachineId
  /** The name of the rule in `constraints/list.ts`, or `wanted`, `duplicate` or `old-copy`. */
  readonly rule: string
  readonly detail: string
}

/** Checks each decision, and then the resulting placements. Returns the broken rules. */
export const violationsOf = (snapshot: Snapshot, decisions: readonly Decision[]): Violation[] =>
  runWithoutYielding(
    violationsYielding(snapshot, decisions, ReplacesRelation.fromUnits(snapshot.units)),
  )

/** The rules that the placements in `snapshot` break. Placements on lost machines are not checked. */
export function checkPlacements(snapshot: Snapshot): Violation[] {
  const cluster = runWithoutYielding(clusterIn(snapshot))
  return runWithoutYielding(
    placementViolations(cluster, ReplacesRelation.fromUnits(snapshot.units)),
  )
}

/** Replays `decisions` in order, and returns the rules that are broken at any step. */
export function checkPlan(snapshot: Snapshot, decisions: readonly Decision[]): Violation[] {
  const cluster = runWithoutYielding(clusterIn(snapshot))
  const replacesRelation = ReplacesRelation.fromUnits(snapshot.units)
  return runWithoutYielding(planViolations(cluster, snapshot, decisions, replacesRelation))
}

/** The snapshot as it will be once `decisions` are committed. */
export const afterPlan = (snapshot: Snapshot, decisions: readonly Decision[]): Snapshot =>
  runWithoutYielding(afterPlanYielding(snapshot, decisions))

/** Like `violationsOf`, but yields where the caller can do other work. */
export function* violationsYielding(
  snapshot: Snapshot,
  decisions: readonly Decision[],
  replacesRelation: ReplacesRelation,
): Generator<undefined, Violation[]> {
  const cluster = yield* clusterIn(snapshot)
  const violations = yield* planViolations(cluster, snapshot, decisions, replacesRelation)
  return [...violations, ...(yield* placementViolations(cluster, replacesRelation))]
}

interface Cluster {
  readonly machines: ReadonlyMap<MachineId, SchedulerMachine>
  readonly units: ReadonlyMap<UnitName, SchedulerUnit>
  /** The units on each machine, without those that are being stopped there permanently. */
  readonly unitsByMachine: Map<MachineId, Map<UnitName, SchedulerUnit>>
  /** The units that are moving away from each machine. */
  readonly movingByMachine: Map<MachineId, Map<UnitName, SchedulerUnit>>
}

function* clusterIn(snapshot: Snapshot): Generator<undefined, Cluster> {
  const machines = new Map<MachineId, SchedulerMachine>()
  const units = new Map<UnitName, SchedulerUnit>()
  const unitsByMachine: Cluster['unitsByMachine'] = new Map()
  const movingByMachine: Cluster['movingByMachine'] = new Map()
  yield* forEachYielding(snapshot.machines, (machine) => machines.set(machine.id, machine))
  yield* forEachYielding(snapshot.units, (unit) => units.set(unit.name, unit))
  yield* forEachYielding(
    withoutLeavingPlacements(snapshot).placements,
    ({ unit: name, machine, isMoving }) => {
      const unit = units.get(name)
      if (unit === undefined) return
      put(unitsByMachine, machine, unit)
      if (isMoving === true) put(movingByMachine, machine, unit)
    },
  )
  return { machines, units, unitsByMachine, movingByMachine }
}

/** Whether the unit, which is placed on the machine, may stay there. */
function canStay(unit: SchedulerUnit, machine: SchedulerMachine, cluster: Cluster): boolean {
  const isMoving = cluster.movingByMachine.get(machine.id)?.has(unit.name) === true
  return machine.status === 'ready' && !isMoving && drainFor(unit, machine) === 'none'
}

function* placementViolations(
  cluster: Cluster,
  replacesRelation: ReplacesRelation,
): Generator<undefined, Violation[]> {
  const { machines, unitsByMachine } = cluster
  const violations: Violation[] = []
  const duplicates: Violation[] = []
  const placedUnits = new Set<SchedulerUnit>()
  for (const [id, unitsByName] of unitsByMachine) {
    yield undefined
    const machine = machines.get(id)
    if (machine === undefined || machine.status === 'lost') continue
    const machineUnits = [...unitsByName.values()]
    const contents = {
      machine,
      units: machineUnits,
      replacesRelation,
      leaving: [],
      isVolumeElsewhere: () => false,
      isVolumeHere: () => false,
      volumesOfGroup: () => [],
    }
    for (const unit of machineUnits) {
      violations.push(...violationsAt(contents, unit, { isNew: false }))
      // A unit that has to leave a machine may stay there until its replacement runs.
      if (unit.rules.global || !canStay(unit, machine, cluster)) continue
      if (placedUnits.has(unit)) {
        duplicates.push({
          unit: unit.name,
          machine: id,
          rule: 'duplicate',
          detail: 'it is on two machines',
        })
      }
      placedUnits.add(unit)
    }
  }
  return [...violations, ...duplicates]
}

/** Replays the decisions. Afterwards `cluster` is as it will be once they are committed. */
function* planViolations(
  cluster: Cluster,
  snapshot: Snapshot,
  decisions: readonly Decision[],
  replacesRelation: ReplacesRelation,
): Generator<undefined, Violation[]> {
  const { machines, units, unitsByMachine, movingByMachine } = cluster
  const violations = yield* checkOldCopies(snapshot, decisions)
  const leaving = new LeavingReservations()
  // A leaving unit that was placed on the same machine again counts as placed, not as leaving.
  yield* forEachYielding(snapshot.leaving ?? [], ({ unit, machine, needs }) => {
    if (unitsByMachine.get(machine)?.has(unit) !== true) leaving.add(machine, { name: unit, needs })
  })
  const volumes = yield* volumesIn(snapshot, cluster)
  const groups = yield* groupsIn(snapshot, cluster)
  for (const decision of decisions) {
    yield undefined
    if (decision.kind !== 'place') {
      const from = decision.kind === 'move' ? decision.from : decision.machine
      volumes.cancelCreation(decision.unit, from)
      groups.leave(decision.unit, from)
      if (decision.kind !== 'move') leaving.recordDecision(decision, unitsByMachine.get(from))
      if (decision.kind !== 'move' || !decision.keepsOldPlacement)
        unitsByMachine.get(from)?.delete(decision.unit)
    }
    if (isRemoval(decision)) continue
    const unit = assertPresent(units.get(decision.unit), 'the unit of a decision')
    const machine = machines.get(decision.machine)
    if (machine === undefined || !unit.wanted) {
      const detail = 'the unit should not run, or the machine is unknown'
      violations.push({ unit: unit.name, machine: decision.machine, rule: 'wanted', detail })
      continue
    }
    if (decision.kind === 'move' && decision.keepsOldPlacement)
      put(movingByMachine, decision.from, unit)
    movingByMachine.get(machine.id)?.delete(unit.name)
    const contents: MachineContents = {
      machine,
      replacesRelation,
      units: [...put(unitsByMachine, machine.id, unit).values()],
      leaving: leaving.othersOn(unit, machine.id),
      isVolumeElsewhere: (volume) => volumes.isElsewhere(volume, machine.id),
      isVolumeHere: (volume) => volumes.machinesOf(volume).has(machine.id),
      volumesOfGroup: (group) => groups.volumesOf(group),
      group: groups.contentsFor(unit, (volume) => volumes.isElsewhere(volume, machine.id)),
    }
    violations.push(...violationsAt(contents, unit, { isNew: true }))
    groups.stay(unit.name, machine.id)
    for (const volume of unit.needs.volumes ?? []) volumes.create(volume, machine.id)
  }
  return violations
}

export function* afterPlanYielding(
  snapshot: Snapshot,
  decisions: readonly Decision[],
): Generator<undefined, Snapshot> {
  const placements = new Map<string, SchedulerPlacement>()
  const keyOf = (unit: string, machine: string): string => `${machine}/${unit}`
  yield* forEachYielding(snapshot.placements, (placement) =>
    placements.set(keyOf(placement.unit, placement.machine), placement),
  )
  yield* forEachYielding(decisions, (decision) => {
    const { unit, machine } = decision
    switch (decision.kind) {
      case 'unplace':
        placements.delete(keyOf(unit, machine))
        break
      case 'stopFirst': {
        const fence = { isLeaving: true, hasStopped: false }
        placements.set(keyOf(unit, machine), { unit, machine, fence })
        break
      }
      case 'displace': {
        const fence = placements.get(keyOf(unit, machine))?.fence
        placements.set(keyOf(unit, machine), {
          unit,
          machine,
          displaced: 'begun',
          ...(fence && { fence }),
        })
        break
      }
      case 'move':
        if (decision.keepsOldPlacement) {
          const from = decision.from
          placements.set(keyOf(unit, from), { unit, machine: from, isMoving: true })
        } else placements.delete(keyOf(unit, decision.from))
        placements.set(keyOf(unit, machine), { unit, machine })
        break
      case 'place':
        placements.set(keyOf(unit, machine), { unit, machine })
        break
      default:
        assertNever(decision)
    }
  })
  const leaving: SchedulerLeavingUnit[] = []
  const removed = yield* newlyLeaving(snapshot, decisions)
  yield* forEachYielding([...(snapshot.leaving ?? []), ...removed], (each) => {
    const placement = placements.get(keyOf(each.unit, each.machine))
    if (placement === undefined || isLeaving(placement)) leaving.push(each)
  })
  return { ...snapshot, placements: [...placements.values()], leaving }
}

/** The units that `decisions` take off ready machines. Their containers have not ended yet. */
function* newlyLeaving(
  { units, machines }: Snapshot,
  decisions: readonly Decision[],
): Generator<undefined, SchedulerLeavingUnit[]> {
  if (!decisions.some(isRemoval)) return []
  const ready = new Set(machines.flatMap(({ id, status }) => (status === 'ready' ? [id] : [])))
  const needsOf = new Map<UnitName, SchedulerUnit['needs']>()
  yield* forEachYielding(units, ({ name, needs }) => needsOf.set(name, needs))
  const leaving: SchedulerLeavingUnit[] = []
  yield* forEachYielding(decisions, (decision) => {
    const { unit, machine } = decision
    const needs = needsOf.get(unit)
    if (isRemoval(decision) && needs !== undefined && ready.has(machine))
      leaving.push({ unit, machine, needs })
  })
  return leaving
}

/**
 * A unit that must never run twice is not placed while an old copy may still run. Its placement is not
 * deleted while the copy on that machine may still run. A displaced placement may become an ordinary one again,
 * because that adds no copy.
 */
function* checkOldCopies(
  snapshot: Snapshot,
  decisions: readonly Decision[],
): Generator<undefined, Violation[]> {
  const copies = oldCopiesIn(snapshot)
  const violations: Violation[] = []
  const displaced = new Set(
    snapshot.placements.flatMap((each) => (each.displaced ? `${each.machine}/${each.unit}` : [])),
  )
  yield* forEachYielding(decisions, (decision) => {
    const { kind, unit } = decision
    const wasDisplaced = displaced.delete(`${decision.machine}/${unit}`)
    // Both keep the placement with its fence, so its copy still counts.
    if (kind === 'stopFirst' || kind === 'displace') return
    const machine = kind === 'move' ? decision.from : decision.machine
    const oldCopyMachines = copies.machinesOf(unit)
    const ownCopies = wasDisplaced && oldCopyMachines.has(decision.machine) ? 1 : 0
    const isRefused =
      kind === 'unplace' ? oldCopyMachines.has(machine) : oldCopyMachines.size > ownCopies
    if (!isRefused) return
    violations.push({
      unit,
      machine,
      rule: 'old-copy',
      detail: 'an earlier container may still run',
    })
  })
  return violations
}

const allRules = [...allConstraints].map(([rule, constraint]) => ({ rule, constraint }))
const permanentRules = allRules.filter(({ constraint }) => constraint.enforced === 'always')

function violationsAt(
  contents: MachineContents,
  unit: SchedulerUnit,
  { isNew }: { readonly isNew: boolean },
): Violation[] {
  const violations: Violation[] = []
  for (const { rule, constraint } of isNew ? allRules : permanentRules) {
    const detail = constraint.findViolation(unit, contents)
    if (detail === undefined) continue
    violations.push({ unit: unit.name, machine: contents.machine.id, rule, detail })
  }
  return violations
}

/** The reservations of units that were taken off machines and may still run there. */
class LeavingReservations {
  readonly #byMachine = new Map<MachineId, Map<UnitName, ReservingUnit>>()

  add(machine: MachineId, holder: ReservingUnit): void {
    put(this.#byMachine, machine, holder)
  }

  recordDecision(
    { unit, machine, reason }: Removal,
    unitsThere: ReadonlyMap<UnitName, ReservingUnit> | undefined,
  ): void {
    // A preempted or replaced unit frees capacity for a unit that the same plan places on the machine.
    const freesCapacity =
      reason.kind === 'preempted' ||
      (reason.kind === 'obstacle' && reason.obstacle.kind === 'replaced')
    const holder = unitsThere?.get(unit)
    if (holder !== undefined && !freesCapacity) this.add(machine, holder)
  }

  /** The units that are leaving the machine, except the given unit, which is being placed there again. */
  othersOn({ name }: SchedulerUnit, machine: MachineId): ReservingUnit[] {
    this.#byMachine.get(machine)?.delete(name)
    return [...(this.#byMachine.get(machine)?.values() ?? [])]
  }
}

/** Adds `item` to the machine, and returns all of the machine's items. */
function put<T extends ReservingUnit>(
  byMachine: Map<MachineId, Map<UnitName, T>>,
  machine: MachineId,
  item: T,
): ReadonlyMap<UnitName, T> {
  const itemsByName = byMachine.get(machine) ?? new Map<UnitName, T>()
  byMachine.set(machine, itemsByName.set(item.name, item))
  return itemsByName
}

/**
 * Tracks where volumes are. A volume is on the machine that its record names, and on every ready machine where a unit
 * uses it.
 */
class VolumeLocations {
  readonly #existing = new Map<string, Set<MachineId>>()
  /**
   * By `machine/unit`: units whose file has changed since they were placed. They create their volumes there
   * if they stay.
   */
  readonly #pending = new Map<string, SchedulerUnit>()

  willCreate(unit: SchedulerUnit, machine: MachineId): void {
    this.#pending.set(`${machine}/${unit.name}`, unit)
  }

  create(name: string, machine: MachineId): void {
    this.#existing.set(name, (this.#existing.get(name) ?? new Set()).add(machine))
  }

  cancelCreation(unit: UnitName, machine: MachineId): void {
    this.#pending.delete(`${machine}/${unit}`)
  }

  /** Whether the volume exists, but not on `machine`, so that it would be created a second time there. */
  isElsewhere(name: string, machine: MachineId): boolean {
    const where = this.machinesOf(name)
    return where.size > 0 && !where.has(machine)
  }

  machinesOf(name: string): ReadonlySet<string> {
    const pendingUnits = this.#pending
      .entries()
      .filter(([, { needs }]) => needs.volumes?.includes(name))
    const where = new Set<string>(this.#existing.get(name))
    for (const [key] of pendingUnits) where.add(key.slice(0, key.indexOf('/')))
    return where
  }
}

/** The units of each group, and the machines on which they can stay. */
class GroupLocations {
  readonly #members = new Map<string, SchedulerUnit[]>()
  /**
   * Has entries only for the units that determine their group's machine: those that should be placed and have not
   * ended.
   */
  readonly #staysOn = new Map<UnitName, Set<MachineId>>()
  /**
   * The volumes that have a record in the snapshot. Only these are checked for a group. For a volume without a record,
   * a partial snapshot might omit some of the machines that have the volume.
   */
  readonly recordedVolumes = new Set<string>()

  add(unit: SchedulerUnit): void {
    const { group } = unit.rules
    if (group === undefined) return
    const members = this.#members.get(group) ?? []
    members.push(unit)
    this.#members.set(group, members)
    if (unit.wanted && unit.endedOnMachine === undefined) this.#staysOn.set(unit.name, new Set())
  }

  get isEmpty(): boolean {
    return this.#members.size === 0
  }

  stay(unit: UnitName, machine: MachineId): void {
    this.#staysOn.get(unit)?.add(machine)
  }

  leave(unit: UnitName, machine: MachineId): void {
    this.#staysOn.get(unit)?.delete(machine)
  }

  volumesOf(group: string): string[] {
    return (this.#members.get(group) ?? []).flatMap(({ needs }) => needs.volumes ?? [])
  }

  contentsFor(
    { rules: { group } }: SchedulerUnit,
    isVolumeElsewhere: (volume: string) => boolean,
  ): GroupContents | undefined {
    if (group === undefined) return undefined
    const members = this.#members.get(group) ?? []
    return {
      homes: new Set(members.flatMap(({ name }) => [...(this.#staysOn.get(name) ?? [])])),
      volumeElsewhere: this.volumesOf(group).find(
        (volume) => this.recordedVolumes.has(volume) && isVolumeElsewhere(volume),
      ),
    }
  }
}

function* groupsIn(snapshot: Snapshot, cluster: Cluster): Generator<undefined, GroupLocations> {
  const groups = new GroupLocations()
  yield* forEachYielding(snapshot.units, (unit) => groups.add(unit))
  if (groups.isEmpty) return groups
  yield* forEachYielding(snapshot.volumes ?? [], ({ name }) => groups.recordedVolumes.add(name))
  yield* forEachYielding(
    withoutLeavingPlacements(snapshot).placements,
    ({ unit: name, machine: id }) => {
      const unit = cluster.units.get(name)
      const machine = cluster.machines.get(id)
      if (unit && machine && canStay(unit, machine, cluster)) groups.stay(name, id)
    },
  )
  return groups
}

function* volumesIn(
  snapshot: Snapshot,
  { machines }: Cluster,
): Generator<undefined, VolumeLocations> {
  const locations = new VolumeLocations()
  yield* forEachYielding(snapshot.volumes ?? [], ({ name, machine }) =>
    locations.create(name, machine),
  )
  const unitsWithVolumes = new Map<UnitName, SchedulerUnit>()
  yield* forEachYielding(snapshot.units, (unit) => {
    if (unit.needs.volumes !== undefined) unitsWithVolumes.set(unit.name, unit)
  })
  yield* forEachYielding(
    withoutLeavingPlacements(snapshot).placements,
    ({ unit: name, machine, previousNeeds }) => {
      const unit = unitsWithVolumes.get(name)
      if (unit?.needs.volumes === undefined || machines.get(machine)?.status !== 'ready') return
      if (previousNeeds !== undefined) locations.willCreate(unit, machine)
      else for (const volume of unit.needs.volumes) locations.create(volume, machine)
    },
  )
  return locations
}
