/** Reads what a backup would have now, and what it would leave out. `backup add` and each backup use the same answer. */
import type { OtherData } from '../../base/backups/omissions.ts'
import { proxyService } from '../../base/network/proxy.ts'
import { isHostPathsVolume } from '../../base/units/resources.ts'
import { serviceOf } from '../../base/units/services.ts'
import { type Coverage, coverageOf, type DataUser } from '../../core/backups/coverage.ts'
import * as keyspace from '../../core/records/keyspace.ts'
import type { BackupSettings } from '../../core/records/schemas/backup.ts'
import type { UnitRecord } from '../../core/records/schemas/unit.ts'
import { parseContainerUnit } from '../../core/units/container-unit.ts'
import { mountTargetsOf, normalizeTarget } from '../../core/units/docker/volumes.ts'
import { isTemplate } from '../../core/units/names.ts'
import { requestOnAnyMachine } from '../../core/units/privileged-settings.ts'
import { isOrphaned } from '../../core/volumes/begin.ts'
import { TimeSlices } from '../../ports/time-slices.ts'
import type { ClusterRecords } from '../cluster-state/cluster-records.ts'
import { listRecords } from '../cluster-state/follow.ts'
import { readLocalRecord, type StoreContext } from '../cluster-state/record-access.ts'
import { type UnitFile, unitFileOf } from '../cluster-state/unit-files.ts'
import { readVolumeModel } from '../volumes/operations.ts'
import { fileOfSchedule } from './records.ts'

export async function readCoverage(
  context: Pick<StoreContext, 'store' | 'clock'>,
  settings: BackupSettings,
): Promise<Coverage> {
  const { cluster, model } = await readVolumeModel(context)
  const users = await readDataUsers(context, cluster)
  const recorded = model.records.volumes.map(({ value }) => ({
    name: value.name,
    isOrphaned: isOrphaned(value, model.situationOf(value.name)),
  }))
  return coverageOf(settings, recorded, users)
}

/** Needs no quorum. */
export async function readDataUsers(
  context: Pick<StoreContext, 'store' | 'clock'>,
  cluster: ClusterRecords,
): Promise<DataUser[]> {
  const slices = new TimeSlices(context.clock)
  const users: DataUser[] = []
  const services = new Map<string, string>()
  for (const unit of cluster.units.values()) {
    const file = unitFileOf(unit)
    const service = serviceOf(unit.name)
    // Backups leave out these units altogether.
    if (file.job !== undefined || file.isOneOff || service === proxyService) continue
    services.set(unit.name, service)
    const otherData = otherDataOf(file).filter((data) => !isLeftToInstances(unit, data))
    if (otherData.length > 0) users.push({ service, otherData, anonymousVolumePaths: [] })
    if (slices.isSliceOver) await slices.yieldToEventLoop()
  }
  const unseen = new Set(services.values())
  for (const { unit, run, anonymousVolumePaths } of cluster.states.values()) {
    const service = services.get(unit)
    if (service === undefined) continue
    if (run.state === 'running') unseen.delete(service)
    if (anonymousVolumePaths) users.push({ service, otherData: [], anonymousVolumePaths })
  }
  const unitsByService = Map.groupBy(cluster.units.values(), ({ name }) => serviceOf(name))
  for (const service of unseen) {
    const status = await readLocalRecord(context.store, keyspace.serviceStatuses, service)
    const anonymousVolumePaths = (status?.value.anonymousVolumePaths ?? []).filter(
      (path) => !unitsByService.get(service)?.every((unit) => coversPath(unit, path)),
    )
    if (anonymousVolumePaths.length > 0)
      users.push({ service, otherData: [], anonymousVolumePaths })
    if (slices.isSliceOver) await slices.yieldToEventLoop()
  }
  // Each run is a new unit, so a schedule keeps nothing in anonymous volumes.
  for (const { value } of await listRecords(context.store, keyspace.schedules, 'local')) {
    const otherData = otherDataOf(fileOfSchedule(value))
    users.push({ service: value.name, otherData, anonymousVolumePaths: [] })
    if (slices.isSliceOver) await slices.yieldToEventLoop()
  }
  return users
}

/** A template does not know a source such as `data-%i`, which may well be a volume. Each of its instances does. */
const isLeftToInstances = ({ name }: UnitRecord, data: OtherData): boolean =>
  isTemplate(name) && 'path' in data && data.path.includes('…')

/** Whether the unit's file mounts something at `path` that takes the place of an anonymous volume. */
function coversPath({ name, file }: UnitRecord, path: string): boolean {
  const parsed = parseContainerUnit(name, file)
  const host = parsed.ok ? requestOnAnyMachine(parsed)?.container.HostConfig : undefined
  const Mounts = (host?.Mounts ?? []).filter(({ Type, Source }) => Type !== 'volume' || !!Source)
  return mountTargetsOf({ ...host, Mounts }).includes(normalizeTarget(path))
}

function otherDataOf({ otherData = [], isGlobal, needs }: UnitFile): readonly OtherData[] {
  const volumes = isGlobal ? (needs.volumes ?? []).filter((name) => !isHostPathsVolume(name)) : []
  return [...volumes.map((volume): OtherData => ({ reason: 'per-machine', volume })), ...otherData]
}
