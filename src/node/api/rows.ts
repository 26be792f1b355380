/**
 * Turns records into rows: the items of the lists in API responses. A response contains only the fields that this file
 * copies explicitly.
 */
import { jobNameOf } from '../../base/units/jobs.ts'
import { statusOf } from '../../base/machines/status.ts'
import { plainReasons } from '../../base/network/overlay.ts'
import {
  forEachYielding,
  runWithoutYielding,
  filterYielding,
  groupYielding,
  sortYielding,
} from '../../base/concurrency/parts.ts'
import {
  describeVolume,
  isHostPathsVolume,
  type Capacity,
  noNeeds,
} from '../../base/units/resources.ts'
import { systemdWordsOf } from '../../base/units/run-text.ts'
import {
  checkResultOf,
  hasFailed,
  isActivating,
  isOfEarlierLaunch,
  isUnderWay,
  type Run,
  servingContainerOf,
  type WaitReason,
} from '../../base/units/run.ts'
import { isForAdministrators, publicMessageOf } from '../../core/records/event-kinds.ts'
import {
  generationOf,
  newestFirst,
  placements as placementKind,
} from '../../core/records/keyspace.ts'
import type { PowerRecord } from '../../core/records/schemas/power.ts'
import { isRebooting, type Maintenance } from '../../core/upgrade/maintenance.ts'
import type { Stored } from '../../core/records/record.ts'
import { peerAddressOf } from '../../core/records/schemas/cluster.ts'
import type { MemberRecord } from '../../core/records/schemas/cluster.ts'
import type { EventRecord } from '../../core/records/schemas/event.ts'
import type { ConditionRecord, MachineRecord } from '../../core/records/schemas/machine.ts'
import type {
  CrashRecord,
  DesiredState,
  PlacementRecord,
  FinalStateRecord,
  UnitRecord,
  UnitStateRecord,
  VolumeRecord,
} from '../../core/records/schemas/unit.ts'
import type { EncryptionRecord } from '../../core/records/schemas/overlay.ts'
import { capacityOf } from '../../core/units/capacity.ts'
import { isTemplate } from '../../core/units/names.ts'
import type { ClusterRecords } from '../cluster-state/cluster-records.ts'
import { noLongerNeedsMachine, unitFileOf } from '../cluster-state/unit-files.ts'
import type { MemberView } from '../replica/store-access.ts'
import type {
  MachineConditionRow,
  MachineDetails,
  MachineRow,
  MemberRow,
  OverlayRow,
  PublicEvent,
  PublicUnitRow,
  Staleness,
  UnitRow,
} from './response-schemas.ts'
import { pointerOn, serviceOf } from '../../base/units/services.ts'
import { waitsForTurn } from '../../core/rollout/pointer.ts'
import { lockedVolumeMessage } from '../../base/units/waits.ts'
import { withRemedy } from '../../base/text/reasons.ts'

export const stalenessOf = (view: MemberView): Staleness =>
  view.hasQuorum ? false : { forMs: Math.round(view.staleForMs) }

/** Sorted by id, like all lists here, so that every node returns the same response. */
export function memberRows(records: ClusterRecords, view: MemberView): MemberRow[] {
  return records.members
    .toSorted((a, b) => a.memberId - b.memberId)
    .map((member) => memberRow(records, view, member))
}

function memberRow(records: ClusterRecords, view: MemberView, member: MemberRecord): MemberRow {
  const { memberId, machineId } = member
  const machine = records.machines.get(machineId)
  return {
    id: memberId,
    machineId,
    name: machine?.name ?? machineId,
    address: peerAddressOf(member, machine),
    role: view.voters.some((id) => id === memberId) ? 'voter' : 'learner',
    isLeader: view.leader === memberId,
  }
}

export const machineRows = (records: ClusterRecords): MachineRow[] =>
  runWithoutYielding(machineRowsYielding(records))

/** `placed`: all placements, if `records` has only some. */
export function* machineRowsYielding(
  records: ClusterRecords,
  placed: readonly { readonly key: string }[] = records.placements,
): Generator<undefined, MachineRow[]> {
  const byMachine = yield* groupYielding(placed, ({ key }) =>
    key.slice(placementKind.prefix.length, key.lastIndexOf('/')),
  )
  return sortedMachines(records).map((machine) => {
    const { id, name, address, metadata, conditions = [] } = machine
    // Show the encryption report that the leader has accepted, because the other machines use that one. It may differ
    // from this machine's latest report.
    const encryption = records.overlaySubnets.get(id)?.encryption
    return {
      id,
      name,
      address,
      status: statusOf(machine),
      metadata,
      units: byMachine.get(id)?.length ?? 0,
      conditions: conditions.map(conditionRow),
      ...(encryption && { overlay: overlayRow(encryption) }),
    }
  })
}

/** The row is public, so it shows only reasons that this release knows. Any other reason becomes `unknown`. */
const overlayRow = ({ publicKey, reason }: EncryptionRecord): OverlayRow =>
  publicKey === undefined
    ? { isEncrypted: false, reason: plainReasons.find((each) => each === reason) ?? 'unknown' }
    : { isEncrypted: true }

const conditionRow = ({ type, status, reason, sinceMs }: ConditionRecord): MachineConditionRow => ({
  type,
  status,
  reason,
  sinceMs,
})

export function* machineDetailsYielding(
  records: ClusterRecords,
  view: MemberView,
  maintenance: Maintenance,
): Generator<undefined, MachineDetails[]> {
  const reserved = yield* reservedYielding(records)
  const remaining = yield* remainingUnitsYielding(records)
  const roles = new Map(memberRows(records, view).map((row) => [row.machineId, row.role]))
  return (yield* machineRowsYielding(records)).map((row) => {
    const machine = records.machines.get(row.id) as MachineRecord
    const { statusSinceMs, version, cpus, memoryBytes, durable, liveRestore, roleCeiling } = machine
    const details = { statusSinceMs, version, cpus, memoryBytes, durable, liveRestore, roleCeiling }
    return {
      ...row,
      ...details,
      architecture: machine.architecture,
      disks: machine.disks ?? [],
      role: roles.get(row.id) ?? 'worker',
      capacity: amounts(capacityOf(machine)),
      reserved: amounts(reserved.get(row.id) ?? noNeeds),
      drain: machine.drain ?? null,
      ...(isRebooting(machine, maintenance) && { isRebooting: true }),
      ...(remaining.get(row.id) ?? noRemainingUnits),
      ...(machine.power && { power: powerRow(machine, machine.power) }),
      conditions: (machine.conditions ?? []).map((each) => ({
        ...conditionRow(each),
        message: withRemedy(each),
      })),
    }
  })
}

export const powerRow = (
  { status }: MachineRecord,
  { state, cause, sinceMs }: PowerRecord,
): NonNullable<MachineDetails['power']> => ({
  state: state === 'off' && status === 'ready' ? 'shutting-down' : state,
  cause,
  sinceMs,
})

const amounts = ({ memoryBytes, nanoCpus }: Capacity): { memoryBytes: number; cpus: number } => ({
  memoryBytes,
  cpus: nanoCpus / 1e9,
})

type RemainingUnits = Pick<MachineDetails, 'unitsToMove' | 'jobInstances'>
const noRemainingUnits: RemainingUnits = { unitsToMove: 0, jobInstances: 0 }

/**
 * For each machine, the number of units that a drain waits for. These are the units that must move away, the job
 * instances whose results are not stored yet, and the units that the machine has not finished stopping.
 */
function* remainingUnitsYielding(
  records: ClusterRecords,
): Generator<undefined, ReadonlyMap<string, RemainingUnits>> {
  const counts = new Map<string, RemainingUnits>()
  const leaving = records.leaving.filter(({ machine }) => isReady(records, machine))
  const placed = records.placements.map(({ value }) => value)
  const { running } = yield* unplacedYielding(records)
  const seen = new Set<string>()
  yield* forEachYielding([...placed, ...running, ...leaving], ({ unit: name, machine }) => {
    if (seen.has(`${machine}/${name}`)) return
    seen.add(`${machine}/${name}`)
    const unit = records.units.get(name)
    if (unit !== undefined && (unitFileOf(unit).isGlobal || noLongerNeedsMachine(unit))) return
    // Do not wait for an ended job instance on a lost machine, which can no longer send the result.
    if (unit?.ended !== undefined && !isReady(records, machine)) return
    const isInstance = unit !== undefined && unitFileOf(unit).job !== undefined
    const before = counts.get(machine) ?? noRemainingUnits
    counts.set(machine, {
      unitsToMove: before.unitsToMove + 1,
      jobInstances: before.jobInstances + (isInstance ? 1 : 0),
    })
  })
  return counts
}

export const unitsToMove = (records: ClusterRecords, machine: string): number =>
  runWithoutYielding(remainingUnitsYielding(records)).get(machine)?.unitsToMove ?? 0

/** Keyed by machine: the resources that its placed units reserve. */
function* reservedYielding({
  placements,
  units,
}: ClusterRecords): Generator<undefined, ReadonlyMap<string, Capacity>> {
  const sums = new Map<string, Capacity>()
  yield* forEachYielding(placements, ({ value }) => {
    const unit = units.get(value.unit)
    if (unit === undefined || unit.ended !== undefined) return
    const needs = value.displaced ? (value.needs ?? noNeeds) : unitFileOf(unit).needs
    const sum = sums.get(value.machine) ?? noNeeds
    sums.set(value.machine, {
      memoryBytes: sum.memoryBytes + needs.memoryBytes,
      nanoCpus: sum.nanoCpus + needs.nanoCpus,
    })
  })
  return sums
}

const sortedMachines = (records: ClusterRecords): MachineRecord[] =>
  [...records.machines.values()]
    .filter(({ status }) => status !== 'left')
    .toSorted((a, b) => compareText(a.name, b.name) || compareText(a.id, b.id))

const compareText = (a: string, b: string): number => (a < b ? -1 : a > b ? 1 : 0)

/**
 * The rows of all units, or of one unit, including destroyed units that might still be running. Templates have no
 * rows, because they never run. A unit that moves has several rows, and the one for its new machine comes first.
 */
export const unitRows = (records: ClusterRecords, onlyUnit?: string): UnitRow[] =>
  runWithoutYielding(unitRowsYielding(records, onlyUnit))

export function* unitRowsYielding(
  records: ClusterRecords,
  onlyUnit?: string,
): Generator<undefined, UnitRow[]> {
  const placementsByUnit = yield* groupYielding(records.placements, ({ value }) => value.unit)
  const { running, stopping } = yield* unplacedYielding(records)
  const statesByUnit = yield* groupYielding(running, ({ unit }) => unit)
  const names = [...placementsByUnit.keys(), ...statesByUnit.keys(), ...stopping.keys()]
  const gone = new Set(yield* filterYielding(names, (name) => !records.units.has(name)))
  const destroyed = (yield* sortYielding([...gone], compareText)).map(
    (name) => ({ v: 1, name, file: '', hash: '', desired: 'inactive', submittedMs: 0 }) as const,
  )
  const rows: UnitRow[] = []
  yield* forEachYielding([...records.units.values(), ...destroyed], (unit) => {
    if ((onlyUnit !== undefined && unit.name !== onlyUnit) || isTemplate(unit.name)) return
    const unitPlacements = placementsByUnit.get(unit.name) ?? []
    const rowsBefore = rows.length
    const isMoving = unitPlacements.length > 1 && !unitFileOf(unit).isGlobal
    for (const placement of isMoving ? newestFirst(unitPlacements) : unitPlacements) {
      const row = placedRow(records, unit, placement)
      rows.push(isOutdated(records, unit, row) ? { ...row, isOutdated: true } : row)
    }
    for (const state of statesByUnit.get(unit.name) ?? []) rows.push(stateRow(records, unit, state))
    if (unit.desired === 'inactive') {
      for (const machine of stopping.get(unit.name) ?? []) {
        rows.push(stoppingRow(records, unit, machine))
      }
    }
    const crash = records.crashes.get(unit.name)
    const hasFailedReplacement =
      crash?.hash === unit.hash &&
      unitPlacements.length > 0 &&
      unitPlacements.every(({ value }) => value.displaced === true)
    if (rows.length === rowsBefore || hasFailedReplacement) {
      rows.push(unplacedRow(records, unit, crash))
    }
    const job = jobOfUnit(records, unit.name)
    if (job !== undefined) rows.push(...rows.splice(rowsBefore).map((row) => ({ ...row, job })))
  })
  return rows
}

/** Whether a client has asked for a new container that the row does not show yet. */
function isOutdated({ services }: ClusterRecords, unit: UnitRecord, row: UnitRow): boolean {
  if (unit.revision === undefined || unit.desired !== 'launched') return false
  const machine = row.machine ?? ''
  return (
    row.hash !== pointerOn(unit, machine).hash ||
    waitsForTurn(services.get(serviceOf(unit.name)), unit, machine)
  )
}

/** A job instance is still listed for a moment after its record is deleted. Its job is then derived from its name. */
function jobOfUnit({ units, jobs }: ClusterRecords, name: string): string | undefined {
  const job = jobNameOf(name)
  const record = units.get(name)
  if (job === undefined) return undefined
  if (record !== undefined) return unitFileOf(record).job
  if (jobs.has(job)) return job
  return undefined
}

export interface FleetCurrentState {
  readonly state: DesiredState
  readonly machine?: string
}

/**
 * The machine and current state of each non-global unit, in fleet's terms. A unit is
 * `inactive` until the agent of its machine has reported it. It is `launched` from when the agent
 * starts it until the agent has stopped it, whatever happens to the container: a unit whose container
 * has failed or finished is still `launched`.
 */
export function* fleetCurrentStatesYielding(
  records: ClusterRecords,
): Generator<undefined, (unit: string) => FleetCurrentState> {
  const latestPlacements = new Map<string, Stored<PlacementRecord>>()
  yield* forEachYielding(records.placements, (placement) => {
    const { unit } = placement.value
    const known = latestPlacements.get(unit)
    if (known === undefined || known.createRevision < placement.createRevision) {
      latestPlacements.set(unit, placement)
    }
  })
  return (unit) => scheduledState(records, latestPlacements.get(unit))
}

function scheduledState(
  records: ClusterRecords,
  placement: Stored<PlacementRecord> | undefined,
): FleetCurrentState {
  if (placement === undefined) return { state: 'inactive' }
  const { machine, desired, unit } = placement.value
  const reportedState = reportedStateOf(records, machine, unit)
  const isReported = isReady(records, machine) && reportedState !== undefined
  if (!isReported || reportedState.generation !== generationOf(placement))
    return { state: 'inactive', machine }
  const isRunning = isUnderWay(reportedState)
  const hasBegun =
    desired === 'launched' && (hasFailed(reportedState) || reportedState.containerId !== '')
  return { state: isRunning || hasBegun ? 'launched' : 'loaded', machine }
}

/** The units that are on a machine without a placement. */
interface Unplaced {
  /** Their machine is stopping them, or has just come back. */
  readonly running: readonly UnitStateRecord[]
  /** By unit: the other machines that it was removed from, and that have not reported (or cannot report) its stop. */
  readonly stopping: ReadonlyMap<string, readonly string[]>
}

function* unplacedYielding(records: ClusterRecords): Generator<undefined, Unplaced> {
  const keysWithRows = new Set<string>()
  yield* forEachYielding(records.placements, ({ value }) => {
    keysWithRows.add(`${value.machine}/${value.unit}`)
  })
  const running: UnitStateRecord[] = []
  const unknownStates: UnitStateRecord[] = []
  yield* forEachYielding(records.states, ([key, state]) => {
    if (keysWithRows.has(key) || !isReady(records, state.machine)) return
    if (state.machine === records.rebooted) return
    if (isUnderWay(state)) {
      running.push(state)
      keysWithRows.add(key)
    } else if (state.run.state === 'unknown') unknownStates.push(state)
  })
  const stopping = new Map<string, string[]>()
  yield* forEachYielding([...unknownStates, ...records.leaving], ({ machine, unit }) => {
    const status = records.machines.get(machine)?.status ?? 'left'
    if (status === 'left' || keysWithRows.has(`${machine}/${unit}`)) return
    keysWithRows.add(`${machine}/${unit}`)
    stopping.set(unit, [...(stopping.get(unit) ?? []), machine])
  })
  return { running, stopping }
}

function stoppingRow(records: ClusterRecords, unit: UnitRecord, machine: string): UnitRow {
  const { name, desired, hash } = unit
  const common = { name, desired, hash, ...machineFieldsOf(records, machine), restarts: 0 }
  if (!isReady(records, machine)) {
    return { ...common, ...lostFields, message: lostMessage }
  }
  const state = reportedStateOf(records, machine, name)
  if (state !== undefined) return stateRow(records, unit, state)
  const message = 'its machine has not confirmed that it has stopped'
  return { ...common, ...runFields({ state: 'stopping', cause: 'unconfirmed' }), message }
}

/** The fields of a row about which no agent reports. */
const runFields = (run: Run) => ({ run, ...systemdWordsOf({ run }) })
const waitFields = (reason: WaitReason) => runFields({ state: 'waiting', reason })
const lostFields = runFields({ state: 'unknown', silent: 'machine' })

const lostMessage = 'the machine is lost, and the state of the unit is unknown'

const isReady = (records: ClusterRecords, machine: string): boolean =>
  records.machines.get(machine)?.status === 'ready'

export const reportedStateOf = (
  { states, rebooted }: ClusterRecords,
  machine: string | null,
  unit: string,
): UnitStateRecord | undefined =>
  machine === rebooted ? undefined : states.get(`${machine}/${unit}`)

/** The first of the unit's volumes that exists on a machine. */
function volumeOf(records: ClusterRecords, unit: UnitRecord): VolumeRecord | undefined {
  const { volumes: named } = unitFileOf(unit).needs
  return named && records.volumes.find(({ name }) => named.includes(name))
}

function volumeText(records: ClusterRecords, volume: VolumeRecord | undefined): string {
  if (volume === undefined) return ''
  const machine = records.machines.get(volume.machine)
  const status =
    machine?.status === 'ready' ? '' : `, which is ${machine ? statusOf(machine) : 'gone'}`
  return ` (its ${describeVolume(volume.name)} is on ${machine?.name ?? volume.machine}${status})`
}

function lostVolumeNote(records: ClusterRecords, unit: UnitRecord): string {
  const name = volumeOf(records, unit)?.name
  if (name === undefined) return ''
  const waits = `; the unit waits for its ${describeVolume(name)}, which is on that machine.`
  const forget = `To start without it: jangada volume forget ${name}`
  if (isHostPathsVolume(name)) return `${waits} ${forget}`
  return unitFileOf(unit).volumePolicy?.failover === undefined
    ? `${waits} If it has a copy: jangada volume failover ${name}. ${forget}`
    : `${waits} Its policy fails over to a copy by itself. If it cannot, "jangada alerts" says why`
}

function placedRow(
  records: ClusterRecords,
  unit: UnitRecord,
  placement: Stored<PlacementRecord>,
): UnitRow {
  const { machine } = placement.value
  const place = machineFieldsOf(records, machine)
  const common = { name: unit.name, desired: unit.desired, hash: unit.hash, ...place }
  const state = reportedStateOf(records, machine, unit.name)
  const isReported =
    state !== undefined &&
    state.generation === generationOf(placement) &&
    // A retry reaches the unit before its placement.
    !isOfEarlierLaunch(state, { ...placement.value, retries: unit.retries ?? 0 })
  // A global unit ends on each machine separately, so its final state is stored in each placement, not in the unit's
  // record.
  const ended = unit.ended ?? (unitFileOf(unit).isGlobal ? placement.value.ended : undefined)
  if (ended !== undefined) {
    const isCurrent = isReported && isReady(records, machine)
    return isCurrent
      ? { ...stateRow(records, unit, state), ended: true }
      : { ...common, ...endFields(ended) }
  }
  if (!isReady(records, machine)) {
    const message = `${lostMessage}${lostVolumeNote(records, unit)}`
    return { ...common, ...lostFields, restarts: 0, message }
  }
  const engineIsDown = records.machines.get(machine)?.conditions?.some(isEngineDown) === true
  if (!isReported) {
    if (engineIsDown && unit.desired === 'launched')
      return { ...common, ...waitFields('engine'), restarts: 0, message: silentEngineMessage }
    const message = 'its machine has not reported it yet'
    return { ...common, ...waitFields('report'), restarts: 0, message }
  }
  const row = stateRow(records, unit, state)
  if (placement.value.displaced === true) return { ...row, isDisplaced: true }
  const waitsForEngine = engineIsDown && isActivating(row)
  return waitsForEngine ? { ...row, message: row.message || silentEngineMessage } : row
}

/** Only unhealthy conditions are recorded, so a record of this type means `EngineReady=false`. */
const isEngineDown = ({ type }: ConditionRecord): boolean => type === 'EngineReady'
const silentEngineMessage = 'the container engine of its machine does not answer'

const endFields = ({ exit, message, atMs }: FinalStateRecord) => ({
  ...runFields({ state: 'exited', next: 'end', ...exit }),
  sinceMs: atMs,
  restarts: 0,
  message,
  ended: true as const,
})

function stateRow(records: ClusterRecords, unit: UnitRecord, state: UnitStateRecord): UnitRow {
  const { machine, run, runId, oldRun, image, imageDigest, sinceMs } = state
  const { restarts, message, hash, outOfMemory, isHostUnit } = state
  const containerId = state.containerId || servingContainerOf(state)
  const health = checkResultOf(state)
  return {
    name: unit.name,
    desired: unit.desired,
    ...machineFieldsOf(records, machine),
    run,
    runId,
    ...(oldRun && { oldRun }),
    load: state.fileError ?? 'loaded',
    ...systemdWordsOf(state),
    ...(image === '' ? {} : { image }),
    ...(imageDigest === '' ? {} : { imageDigest }),
    ...(isHostUnit && { isHostUnit }),
    ...(containerId === '' ? {} : { containerId }),
    sinceMs,
    hash,
    restarts,
    ...(health && { health }),
    ...(outOfMemory && { outOfMemory }),
    message,
  }
}

function unplacedRow(
  records: ClusterRecords,
  unit: UnitRecord,
  crash: CrashRecord | undefined,
): UnitRow {
  const { name, desired, hash, ended } = unit
  const isWanted = desired !== 'inactive'
  const common = {
    name,
    desired,
    machine: null,
    machineName: null,
    machineAddress: null,
    hash,
    restarts: 0,
  }
  if (!isWanted) return { ...common, ...runFields({ state: 'none' }), message: '' }
  if (ended !== undefined) return { ...common, ...endFields(ended) }
  const volume = volumeOf(records, unit)
  if (volume?.isLocked === true && desired === 'launched') {
    const message = lockedVolumeMessage(volume.name)
    return { ...common, ...waitFields('volume-copy'), message }
  }
  if (crash?.hash !== hash) {
    // Only the scheduler can tell whether a machine may run the unit, and listing units does not run the scheduler.
    const message = `it is not placed${volumeText(records, volume)}. For the reason, run "jangada why ${name}"`
    return { ...common, ...waitFields('placement'), message }
  }
  if (crash.startLimitHit) {
    const message = `failed repeatedly (${crash.message}). To start it again, run "jangada start ${name}"`
    return { ...common, ...waitFields('start-limit'), message }
  }
  const message = `failed repeatedly (${crash.message}); it starts again after a pause`
  return { ...common, ...waitFields('crash-pause'), message }
}

function machineFieldsOf(
  records: ClusterRecords,
  machine: string,
): Pick<UnitRow, 'machine' | 'machineName' | 'machineAddress'> {
  const record = records.machines.get(machine)
  return { machine, machineName: record?.name ?? null, machineAddress: record?.address ?? null }
}

/** The public fields of a unit. Only the fields that are named here are public. */
export function publicUnitRow(row: UnitRow): PublicUnitRow {
  const { name, desired, machine, machineName, machineAddress } = row
  const { active, sub, image, hash, restarts, health, outOfMemory, job } = row
  return {
    name,
    desired,
    machine,
    machineName,
    machineAddress,
    active,
    sub,
    // The image of a job instance is hidden, because its name may come from the job's table of parameters, which is not
    // public.
    ...(job === undefined ? image !== undefined && { image } : { job }),
    hash,
    restarts,
    ...(health && { health }),
    ...(outOfMemory && { outOfMemory }),
  }
}

/** Leaves out what a unit's file or its program has chosen. All other fields of a run have a few fixed values. */
function withoutDetails(run: Run): Run {
  if (run.state === 'waiting') return { state: 'waiting', reason: run.reason }
  if (run.state === 'exited') return { state: 'exited', next: run.next, isFailure: run.isFailure }
  return run
}

/** The row for callers with only the scope `monitor`. `message` is cleared, because it can quote a command line. */
export const monitorUnitRow = (row: UnitRow): UnitRow => ({
  ...publicUnitRow(row),
  run: withoutDetails(row.run),
  ...(row.oldRun && {
    oldRun: { hash: row.oldRun.hash, isReady: row.oldRun.isReady, containerId: '' },
  }),
  message: '',
})

export const administratorEventRow = ({
  atMs,
  kind,
  severity,
  message,
  code,
  machine,
  unit,
  author,
}: EventRecord): PublicEvent => ({
  atMs,
  kind,
  severity,
  message,
  code,
  machine,
  unit,
  author: author ? { kind: author.kind, name: author.name } : null,
})

/** An event as the scope `read` sees it. */
export function eventRow(event: EventRecord): PublicEvent {
  const row = administratorEventRow(event)
  const { kind, message } = row
  return isForAdministrators(kind) ? { ...row, message: publicMessageOf(kind, message, row) } : row
}

/**
 * The public form of an event. It says that a token has acted, but not which one. `machines` has the record of
 * the event's machine, if that record exists.
 */
export function publicEventRow(
  event: PublicEvent,
  machines: ClusterRecords['machines'],
): PublicEvent {
  const { kind, message, unit, author } = event
  const machine = machines.get(event.machine)?.name ?? event.machine
  const isClient = author?.kind === 'token'
  return {
    ...event,
    message: publicMessageOf(kind, message, { unit, machine }),
    ...(isClient && { author: { kind: author.kind, name: '' } }),
  }
}
