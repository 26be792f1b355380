/** Finds the backup that a restore or a verification means. It reads only as many manifests as it must. */
import { JangadaError } from '../../base/errors.ts'
import { listNames } from '../../base/text/text.ts'
import { chooseBackup, type Finding } from '../../core/backups/choice.ts'
import * as keyspace from '../../core/records/keyspace.ts'
import type { BackupTask } from '../../core/records/schemas/backup.ts'
import { readRecord } from '../cluster-state/record-access.ts'
import {
  type Backup,
  backupsOf,
  type Inspected,
  lackedBy,
  lackedByProject,
  volumesIn,
} from './manifests.ts'
import { targetKeyOf } from './tasks.ts'
import type { Work } from './work.ts'

/**
 * The backup that the task names, or else the newest one for what it asks. `warnings` name what it passes over. Rejects with
 * JGD_NOT_FOUND, JGD_BACKUP_AMBIGUOUS, and like `Repository.list`.
 */
export async function findBackup(work: Work): Promise<{ backup: Inspected; warnings: string[] }> {
  const { task, clusterId } = work
  if (task.backup !== undefined) return { backup: await findById(work, task.backup), warnings: [] }
  const findings = await searchClusters(work)
  const newest = findings[0]?.passedOver[0]?.backup
  return chooseBackup(findings, {
    clusterId,
    asked: describeAsked(task),
    hasOwnData: await hasOwnData(work),
    hintIfAbsent: hintIfAbsent(task, newest),
  })
}

/** One finding for each cluster in the repository. That of this cluster comes first. */
async function searchClusters({ backups, task, clusterId }: Work): Promise<Finding<Inspected>[]> {
  const snapshots = await backups.repository.list()
  const listed = new Set(snapshots.map(({ id }) => id))
  const byCluster = Map.groupBy(backupsOf(snapshots), (each) => each.clusterId)
  const isShared = byCluster.size > 1
  const search = async (of: string, candidates: readonly Backup[]) => {
    const passedOver = []
    for (const candidate of candidates) {
      const backup = await backups.inspect(candidate, listed)
      const fault = faultOf(backup, task, isShared)
      if (fault === undefined) return { clusterId: of, found: backup, passedOver }
      passedOver.push({ backup, fault })
    }
    return { clusterId: of, found: undefined, passedOver }
  }
  const own = await search(clusterId, byCluster.get(clusterId) ?? [])
  const findings = byCluster.has(clusterId) ? [own] : []
  for (const [of, candidates] of byCluster) {
    if (of === clusterId) continue
    if (own.found === undefined) findings.push(await search(of, candidates))
    // These serve only a warning, so they must neither delay nor prevent the restore.
    else
      findings.push(
        ...(await search(of, candidates.slice(0, 1)).then(
          (each) => [each],
          () => [],
        )),
      )
  }
  return findings
}

/** An unreadable snapshot of another backup is no obstacle. */
async function findById({ backups }: Work, id: string): Promise<Inspected> {
  let unreadable: readonly string[] = []
  const snapshots = await backups.repository.list((ids) => (unreadable = ids))
  const backup = backupsOf(snapshots).find((each) => each.id === id)
  if (backup !== undefined)
    return backups.inspect(backup, new Set([...snapshots.map((each) => each.id), ...unreadable]))
  if (unreadable.includes(id))
    throw new JangadaError('JGD_BACKUP_TARGET', `backup ${id} cannot be read`)
  const hint = 'jangada backup ls TARGET'
  throw new JangadaError('JGD_NOT_FOUND', `the repository has no backup ${id}`, { hint })
}

export function describeAsked({ volume, project }: BackupTask): string {
  if (volume !== undefined) return `volume ${volume}`
  return project === undefined ? 'the cluster' : `project ${project}`
}

/** Why the backup does not serve the request. */
function faultOf(backup: Inspected, task: BackupTask, isShared: boolean): string | undefined {
  const { volume, project } = task
  // A new cluster may have made its first backup before it is restored from that of the old one.
  const isEmpty = backup.volumes === 0 && backup.manifest.projects.length === 0
  if (isShared && isEmpty && task.kind === 'restore') return 'has no volumes and no projects'
  const lacked = lackedFor(backup, volume, project)
  if (lacked === undefined) return `has no ${describeAsked(task)}`
  return lacked.length === 0 ? undefined : `lacks ${listNames(lacked)}`
}

function lackedFor(backup: Inspected, volume?: string, project?: string) {
  if (volume !== undefined) return volumesIn(backup).includes(volume) ? [] : undefined
  return project === undefined ? lackedBy(backup) : lackedByProject(backup, project)
}

/** The name of a volume that no backup has may be the one that the operator wants to fill. */
export function hintIfAbsent({ volume, as }: BackupTask, backup: Inspected | undefined): string {
  const list = '"jangada backup ls TARGET" lists the backups, and --backup ID takes any of them'
  const volumes = backup === undefined ? [] : volumesIn(backup)
  if (volume === undefined || volumes.length === 0) return list
  const has = `backup ${backup?.id} has ${listNames(volumes)}`
  return `${has}. To fill ${as ?? volume} from one of them: --volume NAME --as ${as ?? volume}`
}

/** A cluster that makes backups to the repository and has volumes may only be waiting for its first backup. */
async function hasOwnData({ store, task }: Work): Promise<boolean> {
  if (task.existing === 'replace') return true
  const target = await readRecord(store, keyspace.backupTargets, targetKeyOf(task.url))
  if (target === undefined) return false
  const { items } = await store.range({ ...keyspace.volumes.range, limit: 1 }, 'local')
  return items.length > 0
}
