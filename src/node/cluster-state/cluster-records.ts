/** The cluster's records, all as of one revision. */
import { forEachYielding, runWithoutYielding } from '../../base/concurrency/parts.ts'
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
import { listAll, listRecords, listByPrefixes } from './follow.ts'
import { type RecordReader, timeSlicedReader } from './record-access.ts'
import { snapshotYielding } from './scheduler-input.ts'
import { parseUnitFiles, unitFileOf } from './unit-files.ts'
import { listUnits, type UnitQuery } from './units.ts'
import { type Service } from '../../core/records/schemas/service.ts'
import { coveringPrefixes, prefixOfPattern, withoutInstance } from '../../base/text/prefixes.ts'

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
  /** See `findRebooted`. */
  readonly rebooted?: string | undefined
}

interface OwnBoot {
  readonly machineId?: string
  readonly bootId?: string
}

/** This node's machine, if its records are from an earlier boot. Without a quorum, nobody can correct its unit states. */
export const findRebooted = (
  { machineId = '', bootId }: OwnBoot,
  machines: ClusterRecords['machines'],
): string | undefined =>
  bootId !== undefined && machines.get(machineId)?.bootId !== bootId ? machineId : undefined

/**
 * A compaction may delete the revision that is being read. The read is then repeated. Two such failures in a row
 * are unlikely.
 */
const attemptsMax = 3

/** Chooses units, with their placements and states. `except` needs exactly one prefix. */
export interface Selection extends Pick<UnitQuery, 'except' | 'only'> {
  /** The beginnings of the units' names. Other units, and their services, may be left out. */
  readonly prefixes?: readonly string[] | undefined
}

export const selectionOfUnit = (name: string): Selection => ({
  prefixes: [prefixOfPattern(name)],
  only: (unit) => unit === name,
})

/** For a request that is only about machines, members or settings. */
export const noUnits: Selection = { prefixes: [] }

/** Rejects as `StoreAccess.range` does. */
export async function readCluster(
  store: RecordReader,
  consistency: Consistency = 'local',
  selection: Selection = {},
  slices?: TimeSlices,
): Promise<ClusterRecords> {
  for (let attempt = 1; ; attempt += 1) {
    try {
      return await readOnce(store, consistency, selection, slices)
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
  context: OwnBoot & { readonly store: RecordReader; readonly clock: Clock },
  consistency: Consistency = 'local',
  selection: Selection = {},
): Promise<ClusterRecords> {
  const { store, clock } = context
  const slices = new TimeSlices(clock)
  const reader = timeSlicedReader({ store, clock })
  const records = await readCluster(reader, consistency, selection, slices)
  const { prefixes = [''], only } = selection
  // `parseUnitFiles` would forget the files of all other units.
  if (prefixes.includes('') && !only) await parseUnitFiles(records.units, clock)
  else await slices.runToEnd(forEachYielding(records.units.values(), unitFileOf))
  return { ...records, rebooted: findRebooted(context, records.machines) }
}

async function readOnce(
  store: RecordReader,
  consistency: Consistency,
  selection: Selection,
  slices: TimeSlices | undefined,
): Promise<ClusterRecords> {
  const settingsKey = { key: keyspace.clusterSettings.key('cluster') }
  const first = await store.range(settingsKey, consistency)
  const at = first.revision
  // `consistency` only decides how recent the revision `at` is. The other reads use that same revision.
  const read = <T>(kind: RecordKind<T, readonly string[]>): Promise<readonly Stored<T>[]> =>
    listRecords(store, kind, 'local', { at })
  const machines = await read<MachineRecord>(keyspace.machines)
  const members = await read<MemberRecord>(keyspace.members)
  const ofUnits = await readSelected(store, { ...selection, at }, machines, slices)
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
    ...ofUnits,
    jobs: new Set(jobs.items.map(({ key }) => keyspace.jobs.partsOf(key)[0])),
    storeFull: alarm?.value,
    volumes: volumes.map(({ value }) => value),
    overlaySubnets: new Map(subnets.map(({ value }) => [value.machine, value])),
  }
}

async function readSelected(
  store: RecordReader,
  { prefixes: wanted = [''], ...query }: Selection & { readonly at: Revision },
  machines: readonly Stored<MachineRecord>[],
  slices: TimeSlices | undefined,
) {
  const { at } = query
  const prefixes = coveringPrefixes(wanted)
  const readByName = <T>(kind: RecordKind<T, readonly string[]>, some: readonly string[]) =>
    listByPrefixes(some, (prefix) => listRecords(store, kind, 'local', { at, prefix }))
  const readByMachine = async <T>(kind: RecordKind<T, readonly string[]>) => {
    if (prefixes.includes('')) return listRecords(store, kind, 'local', { at, only: query.only })
    const found: (readonly Stored<T>[])[] = []
    for (const { value } of machines) {
      for (const prefix of prefixes)
        found.push(await listRecords(store, kind, 'local', { ...query, under: [value.id], prefix }))
    }
    return found.flat()
  }
  const keyed = async <T>(all: readonly Stored<T>[], keyOf: (value: T) => string) => {
    const values = new Map<string, T>()
    const parts = forEachYielding(all, ({ value }) => void values.set(keyOf(value), value))
    if (slices === undefined) runWithoutYielding(parts)
    else await slices.runToEnd(parts)
    return values
  }
  const units = await listByPrefixes(prefixes, (prefix) => listUnits(store, { ...query, prefix }))
  const services = await readByName<Service>(keyspace.services, prefixes.map(withoutInstance))
  const placements = await readByMachine<PlacementRecord>(keyspace.placements)
  const states = await readByMachine<UnitStateRecord>(keyspace.states)
  const crashes = await readByName<CrashRecord>(keyspace.crashes, prefixes)
  const leaving = await readByMachine<LeavingRecord>(keyspace.leavingUnits)
  return {
    units: await keyed(units, ({ name }) => name),
    services: await keyed(services, ({ name }) => name),
    placements,
    states: await keyed(states, ({ machine, unit }) => `${machine}/${unit}`),
    crashes: await keyed(crashes, ({ unit }) => unit),
    leaving: leaving.map(({ value }) => value),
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
