/**
 * The records that `/status` shows. They are cached by revision, so a page that polls every second
 * costs nothing while nothing changes. When no member answers, the cached records are returned with
 * their age.
 */
import { isJangadaError } from '../../../base/errors.ts'
import { revision } from '../../../base/ids.ts'
import { statusOf } from '../../../base/machines/status.ts'
import { jobNameOf } from '../../../base/units/jobs.ts'
import {
  backupTargets,
  floatingAddresses,
  jobs,
  placements,
} from '../../../core/records/keyspace.ts'
import type { EventRecord } from '../../../core/records/schemas/event.ts'
import type { FloatingAddressRecord } from '../../../core/records/schemas/floating-address.ts'
import { type Maintenance, plannedAbsence } from '../../../core/upgrade/maintenance.ts'
import {
  type ClusterRecords,
  readClusterWithFiles,
  type Selection,
} from '../../cluster-state/cluster-records.ts'
import { readEvents } from '../../cluster-state/events.ts'
import { lastPartOf, listAll, listRecords } from '../../cluster-state/follow.ts'
import { readMaintenance } from '../../cluster-state/maintenance.ts'
import { timeSlicedReader } from '../../cluster-state/record-access.ts'
import type { MemberView } from '../../replica/store-access.ts'
import type { UnitRow } from '../response-schemas.ts'
import { type BackupSummary, backupSummary } from './backup-rows.ts'
import type {
  MaintenanceStatus,
  StatusCounts,
  StatusHead,
  StoreStatus,
} from './response-schemas.ts'
import type { ApiContext } from '../context.ts'
import { stalenessOf } from '../rows.ts'
import type { ServiceRow } from '../services/response-schemas.ts'
import { readServiceRows } from '../services/rows.ts'
import { isStopped, lastUpgrade } from '../../../core/upgrade/upgrades.ts'
import { isKeyRefusal } from '../../replica/errors.ts'

/** How many recent events `/status` shows; `/v1/events` returns more. */
export const eventsInStatus = 50

interface CachedStatus {
  readonly records: ClusterRecords
  /** Only in a brief status: the keys of all placements. */
  readonly placed: readonly { readonly key: string }[] | undefined
  readonly services: readonly ServiceRow[]
  readonly addresses: readonly FloatingAddressRecord[]
  readonly backups: readonly BackupSummary[]
  readonly maintenance: Maintenance
  readonly events: readonly EventRecord[]
  readonly view: MemberView
  /** When this state was last known to be current, on the monotonic clock. */
  readonly atMs: number
}

export interface StatusSnapshot extends Omit<CachedStatus, 'atMs'> {
  /** The level of detail of the public status. */
  readonly setting: 'full' | 'counts' | 'off'
}

export class StatusSource {
  readonly #context: ApiContext
  readonly #scope: Selection | 'brief'
  #cached: CachedStatus | undefined
  /** The read in progress. Requests that arrive in the meantime share it. */
  #reading: Promise<CachedStatus> | undefined

  /** A brief status has no units except the instances of jobs. */
  constructor(context: ApiContext, scope: Selection | 'brief' = {}) {
    this.#scope = scope
    this.#context = context
  }

  /** Rejects with JGD_UNREACHABLE only on a node that has never reached a member, or was removed. */
  async read(): Promise<StatusSnapshot> {
    const { store, clock } = this.#context
    const atMs = clock.monotonicMs()
    try {
      const view = await store.view()
      const isFresh = this.#cached?.records.revision === view.revision
      if (this.#cached === undefined || !isFresh) {
        this.#reading ??= this.#read(view, atMs).finally(() => {
          this.#reading = undefined
        })
        this.#cached = await this.#reading
      } else this.#cached = { ...this.#cached, view, atMs }
    } catch (error) {
      if (this.#cached === undefined || !isUnreachable(error) || isKeyRefusal(error)) throw error
      const { view } = this.#cached
      const staleForMs = view.staleForMs + (atMs - this.#cached.atMs)
      return this.#toSnapshot({ ...this.#cached, view: { ...view, hasQuorum: false, staleForMs } })
    }
    return this.#toSnapshot(this.#cached)
  }

  async #read(view: MemberView, atMs: number): Promise<CachedStatus> {
    const store = timeSlicedReader(this.#context)
    const { items } = await listAll(store, jobs.range, 'local', { keysOnly: true })
    const jobNames = new Set(items.map(({ key }) => lastPartOf(key)))
    const scope = this.#scope
    const isJobInstance = (unit: string): boolean => jobNames.has(jobNameOf(unit) ?? '')
    const selection: Selection = scope === 'brief' ? { only: isJobInstance } : scope
    const records = await readClusterWithFiles(this.#context, 'local', selection)
    const at = records.revision
    const placed =
      scope === 'brief'
        ? (await listAll(store, placements.range, 'local', { at, keysOnly: true })).items
        : undefined
    const { events } = await readEvents(store, eventsInStatus, { at })
    const services = await readServiceRows(store, at, selection.prefixes)
    const stored = await listRecords(store, floatingAddresses, 'local', { at })
    const addresses = stored.map(({ value }) => value)
    const targets = await listRecords(store, backupTargets, 'local', { at })
    const backups = targets.map(({ value }) => backupSummary(value))
    const maintenance = await readMaintenance(store, at)
    return { records, placed, services, addresses, backups, maintenance, events, view, atMs }
  }

  #toSnapshot(status: CachedStatus): StatusSnapshot {
    return { ...status, setting: status.records.settings?.status ?? 'full' }
  }
}

const isUnreachable = (error: unknown): boolean =>
  isJangadaError(error, 'JGD_UNREACHABLE') || isJangadaError(error, 'JGD_NO_QUORUM')

/** The view of a node that cannot reach any member. */
const unreachableView: MemberView = {
  memberId: undefined,
  role: 'worker',
  term: 0 as MemberView['term'],
  leader: undefined,
  staleForMs: 0,
  hasQuorum: false,
  revision: revision(0),
  voters: [],
  leaderMachine: undefined,
}

/** Like `StoreAccess.view`, but returns `unreachableView` when no member answers. */
export async function readMemberView(context: ApiContext): Promise<MemberView> {
  try {
    return await context.store.view()
  } catch (error) {
    if (isUnreachable(error)) return unreachableView
    throw error
  }
}

export function statusHead(context: ApiContext, { records, view }: StatusSnapshot): StatusHead {
  const { clusterId, machineId, machineName, version } = context
  const leader = records.members.find(({ memberId }) => memberId === view.leader)
  const machine = leader?.machineId ?? view.leaderMachine
  return {
    cluster: clusterId,
    node: { machineId, name: machineName, role: view.role, version },
    leader:
      view.leader === undefined
        ? null
        : {
            memberId: view.leader,
            machineId: machine ?? null,
            name: (machine === undefined ? undefined : records.machines.get(machine)?.name) ?? null,
          },
    term: view.term,
    revision: records.revision,
    stale: stalenessOf(view),
  }
}

export const storeStatus = ({ records, view: { quotaUsage } }: StatusSnapshot): StoreStatus => ({
  usedBytes: quotaUsage?.usedBytes ?? null,
  userQuotaBytes: quotaUsage === undefined ? null : quotaUsage.quotaBytes - quotaUsage.reserveBytes,
  fullSinceMs: records.storeFull?.sinceMs ?? null,
})

export function maintenanceStatus({ records, maintenance }: StatusSnapshot): MaintenanceStatus {
  const { reboot, upgrades = [] } = maintenance
  const upgrade = upgrades.find(isStopped) ?? lastUpgrade(upgrades)
  const { rebooting = [], drained = [] } = Object.groupBy(
    records.machines.values(),
    (machine) => plannedAbsence(machine, maintenance) ?? 'none',
  )
  return {
    ...(reboot && { reboot: reboot.state }),
    ...(upgrade && { upgrade: upgrade.state }),
    rebooting: rebooting.filter((machine) => statusOf(machine) === 'lost').map(({ id }) => id),
    drained: drained.map(({ id }) => id),
  }
}

export function countRows(
  { members, machines: all }: ClusterRecords,
  rows: readonly UnitRow[],
): StatusCounts['counts'] {
  const machines = { ready: 0, off: 0, lost: 0, left: 0 }
  for (const machine of all.values()) machines[statusOf(machine)] += 1
  const units: Record<string, number> = {}
  for (const { active, job } of rows)
    if (job === undefined) units[active] = (units[active] ?? 0) + 1
  return { members: members.length, machines, units }
}
