/** Reads the situation of volumes from the records, and begins operations on them. The API and the leader both do that. */
import { forEachYielding } from '../../base/concurrency/parts.ts'
import { toHex } from '../../base/encoding/bytes.ts'
import { JangadaError } from '../../base/errors.ts'
import {
  type SchedulerState,
  schedulerStateYielding,
} from '../../core/placement/scheduler-state.ts'
import type { Snapshot } from '../../core/placement/types.ts'
import * as keyspace from '../../core/records/keyspace.ts'
import type { Stored } from '../../core/records/record.ts'
import type { ScheduleRecord } from '../../core/records/schemas/schedule.ts'
import type { UnitRecord, VolumeRecord } from '../../core/records/schemas/unit.ts'
import {
  type VolumeOperation,
  volumeOperationsMax,
  type VolumeSet,
  volumeSetsMax,
  type VolumeStoreReport,
  volumesTogetherMax,
} from '../../core/records/schemas/volume.ts'
import {
  automaticRequest,
  type Candidate,
  changesMachine,
  failedSinceMs,
  newOperation,
  type OperationRequest,
  type Situation,
  situationFor,
} from '../../core/volumes/begin.ts'
import {
  type Bundle,
  bundlesYielding,
  partOf,
  unusedBundle,
  type VolumeUser,
} from '../../core/volumes/bundles.ts'
import { type Arrival, candidatesIn } from '../../core/what-if/candidates.ts'
import { holdsVolumes, installsInPlace, mayGiveWay } from '../../core/volumes/next-step.ts'
import { readyCopies } from '../../core/volumes/standbys.ts'
import { failureDomain } from '../../core/voters/domain.ts'
import { TimeSlices } from '../../ports/time-slices.ts'
import { readClusterWithFiles, snapshotOf } from '../cluster-state/cluster-records.ts'
import { putEvent } from '../cluster-state/events.ts'
import { listRecords } from '../cluster-state/follow.ts'
import { readPlannedReboot } from '../cluster-state/maintenance.ts'
import {
  commitAndAwaitApplied,
  decideAndCommit,
  type Decision,
  readRecord,
  type RecordReader,
  type StoreContext,
  unchanged,
} from '../cluster-state/record-access.ts'
import type { Consistency } from '../replica/store-access.ts'
import { schedulerUnitOf, unitFileOf } from '../cluster-state/unit-files.ts'

/** The records about volumes, as of one moment. */
export interface VolumeRecords {
  readonly volumes: readonly Stored<VolumeRecord>[]
  readonly sets: readonly Stored<VolumeSet>[]
  readonly operations: readonly Stored<VolumeOperation>[]
  readonly reports: readonly Stored<VolumeStoreReport>[]
}

export async function readVolumeRecords(store: RecordReader): Promise<VolumeRecords> {
  const { revision: at } = await store.range({ key: keyspace.volumes.prefix }, 'local')
  return {
    volumes: await listRecords(store, keyspace.volumes, 'local', { at }),
    sets: await listRecords(store, keyspace.volumeSets, 'local', { at }),
    operations: await listRecords(store, keyspace.volumeOperations, 'local', { at }),
    reports: await listRecords(store, keyspace.volumeStores, 'local', { at }),
  }
}

export function* bundlesOf(
  units: Iterable<UnitRecord>,
  sets: readonly Stored<VolumeSet>[],
  schedules: Iterable<Stored<ScheduleRecord>>,
): Generator<undefined, ReadonlyMap<string, Bundle>> {
  const users: VolumeUser[] = []
  yield* forEachYielding(units, (unit) => {
    const {
      needs,
      rules,
      volumePolicy: policy,
      image,
      job,
      isOneOff,
      onlyReadsVolumes,
      volumeLabels,
    } = unitFileOf(unit)
    const { volumes = [] } = needs
    if (rules === undefined || rules.global || (volumes.length === 0 && rules.group === undefined))
      return
    const isTransient = job !== undefined || isOneOff === true
    if (schedulerUnitOf(unit) !== undefined)
      users.push({
        name: unit.name,
        volumes,
        rules,
        policy,
        image,
        isTransient,
        onlyReadsVolumes,
        volumeLabels,
      })
  })
  yield* forEachYielding(schedules, ({ value: { name: schedule, project, spec } }) => {
    if (project === undefined) return
    const name = `${schedule}@1.service`
    const { file } = spec
    const parsed = unitFileOf({ name, file, hash: file })
    const { needs, rules, volumePolicy: policy, image, onlyReadsVolumes, volumeLabels } = parsed
    const user = { name, volumes: needs.volumes ?? [], policy, image, isTransient: false }
    if (rules !== undefined)
      users.push({ ...user, rules, onlyReadsVolumes, volumeLabels, isScheduled: true })
  })
  return yield* bundlesYielding(
    users,
    sets.map(({ value }) => value),
  )
}

/** The units of a bundle are placed within this time after its operation, unless they cannot run. */
const placedWithinMs = 10_000

/** Answers questions about the volumes at one moment. */
export class VolumeModel {
  readonly records: VolumeRecords
  readonly #bundles: ReadonlyMap<string, Bundle>
  readonly #byName: ReadonlyMap<string, readonly Stored<VolumeRecord>[]>
  readonly #setByVolume: ReadonlyMap<string, VolumeSet>
  readonly #installations: readonly VolumeOperation[]
  /** The operations that have begun or were confirmed with this model, which its records do not show. */
  readonly begun: VolumeOperation[] = []
  readonly machines: Omit<Situation, 'bundle' | 'records' | 'sets'>

  constructor(
    records: VolumeRecords,
    bundles: ReadonlyMap<string, Bundle>,
    { machine, nowMs, reboot }: Pick<Situation, 'machine' | 'nowMs' | 'reboot'>,
  ) {
    this.records = records
    this.#bundles = bundles
    this.#byName = Map.groupBy(records.volumes, ({ value }) => value.name)
    this.#setByVolume = new Map(
      records.sets.flatMap(({ value }) => value.volumes.map((name) => [name, value] as const)),
    )
    this.#installations = records.operations.map(({ value }) => value).filter(installsInPlace)
    const reports = new Map(records.reports.map(({ value }) => [value.machine, value]))
    this.machines = {
      machine,
      nowMs,
      reboot,
      report: (id) => reports.get(id),
      domainOf: failureDomain,
    }
  }

  bundleOf(volume: string): Bundle {
    return this.#bundles.get(volume) ?? unusedBundle(volume)
  }

  /** The records of these volumes, on any machine. */
  recordsOf(volumes: readonly string[]): Stored<VolumeRecord>[] {
    return volumes.flatMap((name) => this.#byName.get(name) ?? [])
  }

  /** Leaves out the volumes of the bundle that are on other machines, so that each part can move and fail over. */
  situationOf(volume: string): Situation {
    const whole = this.bundleOf(volume)
    const all = this.recordsOf(whole.volumes).map(({ value }) => value)
    const home = this.#byName.get(volume)?.[0]?.value.machine
    const elsewhere = home && all.find(({ machine }) => machine !== home)?.machine
    const here = all.flatMap(({ name, machine }) => (machine === home ? name : []))
    const bundle = elsewhere ? partOf(whole, here) : whole
    const sets = new Set(bundle.volumes.flatMap((name) => this.#setByVolume.get(name) ?? []))
    const records = this.recordsOf(bundle.volumes).map(({ value }) => value)
    const installation = this.#installations.find(({ id }) =>
      records.some(({ operation }) => operation === id),
    )
    return { ...this.machines, bundle, records, sets: [...sets], elsewhere, installation }
  }

  /**
   * Includes the operations that have just ended, because their units may not be placed yet. `firm` leaves out the moves
   * that may give way.
   */
  arrivals(which: 'all' | 'firm'): Arrival[] {
    const all = [...this.records.operations.map(({ value }) => value), ...this.begun]
    const counted = which === 'all' ? all : all.filter((each) => !mayGiveWay(each))
    return counted.flatMap(({ phase, to, sinceMs, volumes: [volume = ''] }) => {
      const isThere = this.recordsOf([volume])[0]?.value.machine === to
      const isArriving =
        holdsVolumes(phase) || (isThere && Math.abs(this.machines.nowMs - sinceMs) < placedWithinMs)
      return isArriving ? { bundle: this.situationOf(volume).bundle, to } : []
    })
  }

  /** A volume that an operation copies from or to the machine, or that its drain will move. A failed move is left out. */
  findMovingVolume(machine: string): string | undefined {
    const all = this.records.operations.map(({ value }) => value)
    const open = all.find(
      ({ phase, from, to }) => holdsVolumes(phase) && [from, to].includes(machine),
    )
    const failed = new Set(
      all.flatMap((each) => (each.kind === 'move' && each.error ? each.volumes : [])),
    )
    const owned = this.records.sets.flatMap(({ value }) =>
      value.owner === machine ? value.volumes : [],
    )
    const isDue = (name: string) => automaticRequest(this.situationOf(name))?.kind === 'move'
    return open?.volumes[0] ?? owned.find((name) => !failed.has(name) && isDue(name))
  }

  /** A volume whose policy may soon fail over to this standby. A failover that was refused or has failed is left out. */
  findAwaitedFailover(standby: string): string | undefined {
    const failures = this.records.operations.flatMap(({ value }) =>
      value.kind === 'failover' && value.error ? value : [],
    )
    for (const { value: set } of this.records.sets) {
      const owner = this.machines.machine(set.owner)
      const failedMs = owner && set.policy.failover ? failedSinceMs(owner) : Infinity
      if (failedMs === Infinity) continue
      const [volume = ''] = set.volumes
      if (failures.some((each) => each.sinceMs >= failedMs && each.volumes.includes(volume)))
        continue
      if (readyCopies(set, this.machines).some(({ machine }) => machine === standby)) return volume
    }
    return undefined
  }
}

/** Reads the whole cluster. */
export async function readVolumeModel(
  context: Pick<StoreContext, 'store' | 'clock'>,
  consistency: Consistency = 'linearizable',
) {
  const { store, clock } = context
  const cluster = await readClusterWithFiles(context, consistency)
  const records = await readVolumeRecords(store)
  const schedules = await listRecords(store, keyspace.schedules, 'local')
  const bundles = await new TimeSlices(clock).runToEnd(
    bundlesOf(cluster.units.values(), records.sets, schedules),
  )
  const machine = (id: string) => cluster.machines.get(id)
  const planned = records.sets.length > 0 ? await readPlannedReboot(store) : undefined
  const reboot = planned && machine(planned.machine)?.status === 'ready' ? planned : undefined
  const model = new VolumeModel(records, bundles, { machine, nowMs: clock.wallMs(), reboot })
  return { cluster, model }
}

/** The leader asks about many bundles with one snapshot, for example after the loss of a machine. */
const schedulerStates = new WeakMap<Snapshot, SchedulerState>()

/** See `candidatesIn`. */
export function* candidatesOf(
  situation: Situation,
  snapshot: Snapshot,
  arrivals: readonly Arrival[] = [],
): Generator<undefined, Candidate[]> {
  const cluster = schedulerStates.get(snapshot) ?? (yield* schedulerStateYielding(snapshot))
  schedulerStates.set(snapshot, cluster)
  return yield* candidatesIn(situation, cluster, arrivals)
}

/** A unit must not start with an empty volume while the first data of that volume is imported. */
const unbornVolume = (machine: string, sinceMs: number) =>
  ({ v: 1, machine, driver: 'local', unit: '', sinceMs, state: 'missing' }) as const

/** The writes that begin an operation. Throws like `newOperation`, and JGD_TOO_MANY. */
export async function decideOperation(
  context: Pick<StoreContext, 'clock' | 'entropy' | 'author'>,
  model: VolumeModel,
  request: OperationRequest & Pick<VolumeOperation, 'isAutomatic' | 'earlierFailures'>,
  readSnapshot: () => Promise<Snapshot>,
): Promise<Decision<VolumeOperation>> {
  const { clock, entropy } = context
  const situation = situationFor(request, model.situationOf(request.volume))
  const slices = new TimeSlices(clock)
  const which = request.kind === 'failover' ? 'firm' : 'all'
  const candidates = changesMachine(request, situation)
    ? await slices.runToEnd(candidatesOf(situation, await readSnapshot(), model.arrivals(which)))
    : []
  const id = toHex(entropy.bytes(8))
  const nowMs = clock.wallMs()
  const operation: VolumeOperation = {
    ...newOperation(request, situation, candidates),
    v: 1,
    id,
    phase: 'preparing',
    startedMs: nowMs,
    sinceMs: nowMs,
    ...(request.isAutomatic && {
      isAutomatic: true,
      earlierFailures: request.earlierFailures ?? 0,
    }),
  }
  requireWithinLimits(operation, model.records)
  const { volumes, from: machine } = operation
  const stored = volumes.map((name) => model.recordsOf([name])[0])
  const unborn = unbornVolume(machine, nowMs)
  const message = `${describeOperation(operation, situation)} has started`
  const event = {
    kind: 'volume.started',
    severity: 'info',
    message,
    machine: operation.to,
  } as const
  return {
    value: operation,
    compare: volumes.map((name, at) => unchanged(keyspace.volumes.key(machine, name), stored[at])),
    then: [
      keyspace.volumeOperations.put(operation, id),
      ...volumes.map((name, at) =>
        keyspace.volumes.put(
          { ...(stored[at]?.value ?? unborn), name, operation: id },
          machine,
          name,
        ),
      ),
      ...(request.isAutomatic ? [] : [putEvent(context, event)]),
    ],
  }
}

/** Begins an operation for a client. Rejects like `decideOperation`. */
export async function beginOperation(
  context: StoreContext,
  request: OperationRequest,
): Promise<VolumeOperation> {
  const operation = await commitAndAwaitApplied(context.store, async () => {
    const { cluster, model } = await readVolumeModel(context)
    return decideOperation(context, model, request, () => snapshotOf(cluster, context.clock))
  })
  if ('isOwnerOff' in request && request.isOwnerOff) await recordOwnerOff(context, operation)
  return operation
}

/** The operation then need not wait for the owner's fencer. Nor do other units there, so only administrators may say it. */
export function recordOwnerOff({ store }: StoreContext, { from }: VolumeOperation): Promise<void> {
  return decideAndCommit(store, async () => {
    const owner = await readRecord(store, keyspace.machines, from)
    if (owner?.value.status !== 'lost') return { value: undefined, compare: [], then: [] }
    const then = [keyspace.machines.put({ ...owner.value, seenOff: true }, from)]
    return { value: undefined, compare: [unchanged(owner.key, owner)], then }
  })
}

function requireWithinLimits(
  operation: VolumeOperation,
  { sets, operations }: VolumeRecords,
): void {
  const open = operations.filter(
    ({ value }) => holdsVolumes(value.phase) || value.phase === 'ready',
  )
  const addsSet = operation.policy !== undefined && operation.replaces.length === 0
  const limits = [
    [operation.volumes.length, volumesTogetherMax, 'volumes that stay together'],
    [open.length + 1, volumeOperationsMax, 'operations on volumes at a time'],
    [addsSet ? sets.length + 1 : 0, volumeSetsMax, 'sets of volumes with copies'],
  ] as const
  for (const [count, max, what] of limits)
    if (count > max) throw new JangadaError('JGD_TOO_MANY', `the limit is ${max} ${what}`)
}

/** Such as `the move of volume data from n1 to n2`. */
export function describeOperation(
  { kind, volumes, imported, from, to }: VolumeOperation,
  machines: Pick<Situation, 'machine'>,
): string {
  const [source, target] = [from, to].map((id) => machines.machine(id)?.name ?? id)
  const [first, ...others] = kind === 'import' ? imported : volumes
  const names = `volume ${first}${others.length === 0 ? '' : ` and ${others.length} more`}`
  const place = from === to ? `on ${target}` : `from ${source} to ${target}`
  return kind === 'pool'
    ? `the move of ${names} into the pool ${place}`
    : `the ${kind} of ${names} ${place}`
}
