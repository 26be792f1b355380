/** The cluster's records, all as of one revision. */
import { forEachYielding } from '../../base/concurrency/parts.ts'
import { isJangadaError } from '../../base/errors.ts'
import type { Revision } from '../../base/ids.ts'
import type { Snapshot } from '../../core/placement/types.ts'
import * as keyspace from '../../core/records/keyspace.ts'
import type { RecordKind, Stored } from '../../core/records/record.ts'
import type {
  ClusterSettingsRecord,
  MemberRecord,
  QuotaAlarmRecord,
} from '../../core/records/schemas/cluster.ts'
import type { MachineRecord } from '../../core/records/schemas/machine.ts'
import type {
  CrashRecord,
  LeavingRecord,
  PlacementRecord,
  UnitRecord,
  UnitStateRecord,
  VolumeRecord,
} from '../../core/records/schemas/unit.ts'
import type { OverlaySubnetRecord } from '../../core/records/schemas/overlay.ts'
import type { Clock } from '../../ports/clock.ts'
import { TimeSlices } from '../../ports/time-slices.ts'
import type { Consistency } from '../replica/store-access.ts'
import { listAll, listRecords } from './follow.ts'
import { type RecordReader, timeSlicedReader } from './record-access.ts'
import { snapshotYielding } from './scheduler-input.ts'
import { parseUnitFiles, unitFileOf } from './unit-files.ts'
import { listUnits, type UnitQuery } from './units.ts'
import { type Service } from '../../core/records/schemas/service.ts'

export interface ClusterRecords {
  readonly revision: Revision
  readonly settings: ClusterSettingsRecord | undefined
  /** Keyed by id. */
  readonly machines: ReadonlyMap<string, MachineRecord>
  readonly members: readonly MemberRecord[]
  /** Keyed by name, sorted by name. */
  readonly units: ReadonlyMap<string, UnitRecord>
  /** Keyed by name. */
  readonly services: Pick<ReadonlyMap<string, Service>, 'get'>
  readonly placements: readonly Stored<PlacementRecord>[]
  /** The names of all jobs. */
  readonly jobs: Pick<ReadonlySet<string>, 'has'>
  /** Set while the store is full. */
  readonly storeFull: QuotaAlarmRecord | undefined
  /** Keyed by unit: the units that were recently in a crash loop. */
  readonly crashes: ReadonlyMap<string, CrashRecord>
  /** Units that were taken off a machine where their containers still exist. */
  readonly leaving: readonly LeavingRecord[]
  readonly volumes: readonly VolumeRecord[]
  /** Keyed by machine. Empty in a cluster that does not use the overlay. */
  readonly overlaySubnets: ReadonlyMap<string, OverlaySubnetRecord>
  /** Keyed by `machine/unit`. */
  readonly states: ReadonlyMap<string, UnitStateRecord>
}

/**
 * A compaction may delete the revision that is being read. The read is then repeated. Two such failures in a row
 * are unlikely.
 */
const attemptsMax = 3

/** `prefix` chooses services and units. `only` and `except`, which needs a `prefix`, choose units, with their placements and states. */
type Selection = Pick<UnitQuery, 'prefix' | 'except' | 'only'>

/** Rejects as `StoreAccess.range` does. */
export async function readCluster(
  store: RecordReader,
  consistency: Consistency = 'local',
  selection: Selection = {},
): Promise<ClusterRecords> {
  for (let attempt = 1; ; attempt += 1) {
    try {
      return await readOnce(store, consistency, selection)
    } catch (error) {
      if (!isJangadaError(error, 'JGD_COMPACTED') || attempt === attemptsMax) throw error
    }
  }
}

/**
 * As `readCluster`, and also parses the files of all units. It works in time slices, because parsing ten thousand
 * files at once would block the event loop for longer than an election takes.
 */
export async function readClusterWithFiles(
  { store, clock }: { readonly store: RecordReader; readonly clock: Clock },
  consistency: Consistency = 'local',
  selection: Selection = {},
): Promise<ClusterRecords> {
  const records = await readCluster(timeSlicedReader({ store, clock }), consistency, selection)
  // `parseUnitFiles` would forget the files of all other units.
  if (!selection.prefix && !selection.only) await parseUnitFiles(records.units, clock)
  else await new TimeSlices(clock).runToEnd(forEachYielding(records.units.values(), unitFileOf))
  return records
}

async function readOnce(
  store: RecordReader,
  consistency: Consistency,
  { prefix = '', except, only }: Selection,
): Promise<ClusterRecords> {
  const settingsKey = { key: keyspace.clusterSettings.key('cluster') }
  const first = await store.range(settingsKey, consistency)
  const at = first.revision
  // `consistency` only decides how recent the revision `at` is. The other reads use that same revision.
  const read = <T>(kind: RecordKind<T, readonly string[]>): Promise<readonly Stored<T>[]> =>
    listRecords(store, kind, 'local', { at })
  const machines = await read<MachineRecord>(keyspace.machines)
  const members = await read<MemberRecord>(keyspace.members)
  const readByMachine = async <T>(kind: RecordKind<T, readonly string[]>) => {
    if (prefix === '') return listRecords(store, kind, 'local', { at, only })
    const found: (readonly Stored<T>[])[] = []
    for (const { value } of machines)
      found.push(
        await listRecords(store, kind, 'local', { at, under: [value.id], prefix, except, only }),
      )
    return found.flat()
  }
  const units = await listUnits(store, { at, prefix, except, only })
  const services = await listRecords<Service>(store, keyspace.services, 'local', { at, prefix })
  const placements = await readByMachine<PlacementRecord>(keyspace.placements)
  const states = await readByMachine<UnitStateRecord>(keyspace.states)
  const crashes = await listRecords<CrashRecord>(store, keyspace.crashes, 'local', { at, prefix })
  const leaving = await readByMachine<LeavingRecord>(keyspace.leavingUnits)
  const volumes = await read<VolumeRecord>(keyspace.volumes)
  const subnets = await read<OverlaySubnetRecord>(keyspace.overlaySubnets)
  const [alarm] = await read<QuotaAlarmRecord>(keyspace.quotaAlarm)
  const jobs = await listAll(store, keyspace.jobs.range, 'local', { at, keysOnly: true })
  const [settings] = first.items
  return {
    revision: at,
    settings: settings && keyspace.clusterSettings.read(settings)?.value,
    machines: new Map(machines.map(({ value }) => [value.id, value])),
    members: members.map(({ value }) => value),
    units: new Map(units.map(({ value }) => [value.name, value])),
    services: new Map(services.map(({ value }) => [value.name, value])),
    placements,
    jobs: new Set(jobs.items.map(({ key }) => keyspace.jobs.partsOf(key)[0])),
    storeFull: alarm?.value,
    leaving: leaving.map(({ value }) => value),
    volumes: volumes.map(({ value }) => value),
    overlaySubnets: new Map(subnets.map(({ value }) => [value.machine, value])),
    crashes: new Map(crashes.map(({ value }) => [value.unit, value])),
    states: new Map(states.map(({ value }) => [`${value.machine}/${value.unit}`, value])),
  }
}

/**
 * The cluster as the scheduler sees it, but without the facts that only the leader knows (`LeaderKnowledge`).
 */
export const snapshotOf = (
  { machines, units, placements, crashes, leaving, volumes }: ClusterRecords,
  clock: Clock,
): Promise<Snapshot> =>
  new TimeSlices(clock).runToEnd(
    snapshotYielding(
      {
        machines: machines.values(),
        units: units.values(),
        placements: placements.map(({ value }) => value),
        crashes: crashes.values(),
        leaving,
        volumes,
      },
      clock.wallMs(),
    ),
  )
