/** Removes the backups that are no longer kept. It never touches the snapshots of other clusters. */
import { JangadaError } from '../../base/errors.ts'
import { listNames } from '../../base/text/text.ts'
import { retentionOf } from '../../core/backups/retention.ts'
import { hasFoundDamage } from '../../core/backups/verification.ts'
import type { BackupTarget } from '../../core/records/schemas/backup.ts'
import { problemOf } from '../volumes/volume-agent.ts'
import {
  backupsOf,
  type Inspected,
  isPart,
  lackedBy,
  lackedByProject,
  volumesIn,
} from './manifests.ts'
import type { Work } from './work.ts'

/** `written`: the backup that the task has just made. Writes the outcome to the task's record. Rejects only like `Work.update`. */
export async function removeOldBackups(
  work: Work,
  target: BackupTarget,
  written: string | undefined,
): Promise<void> {
  // A new backup reuses the data that the repository has, so only the old ones may be intact.
  if (hasFoundDamage(target.verification)) {
    const warning = `the last verification has found damage, which new backups may share, so old ones are not removed. Next: jangada backup verify ${target.url}; if the damage stays, add a target with a new repository`
    return work.update({ warnings: [warning] })
  }
  await work.update({ step: 'removing old backups' })
  const retention = await removeUnused(work, target, written).then(
    () => ({}),
    (error: unknown) => ({ error: problemOf(error, 'JGD_BACKUP_TARGET') }),
  )
  work.signal.throwIfAborted()
  await work.update({ retention })
}

/** Deletes nothing unless it has the whole list of snapshots, and has read the manifests of all own backups. */
async function removeUnused(
  { backups, clusterId, notes, update }: Work,
  target: BackupTarget,
  written: string | undefined,
) {
  const { repository } = backups
  const own = (await repository.list()).filter((each) => each.host === clusterId && isPart(each))
  const listed = new Set(own.map(({ id }) => id))
  if (written !== undefined && !listed.has(written))
    throw new JangadaError(
      'JGD_BACKUP_TARGET',
      `the target does not list the new backup ${written}`,
    )
  const all = []
  for (const each of backupsOf(own)) {
    const backup = await backups.inspect(each, listed)
    const isPartial = lackedBy(backup).length > 0
    all.push({ ...backup, isPartial, contents: contentsOf(backup), existing: existingAt(backup) })
  }
  const { kept, lastWith } = retentionOf(all, target.settings.keep)
  for (const [{ id }, contents] of lastWith)
    notes.push(`Backup ${id} stays, because it is the last one with ${listNames(contents)}`)
  const used = [...kept].flatMap(({ manifest }) => Object.values(manifest.parts))
  const parts = listed
    .difference(new Set(all.map(({ id }) => id)))
    .difference(new Set(used.map(({ snapshot }) => snapshot)))
  const expired = all.filter((each) => !kept.has(each)).map(({ id }) => id)
  // If another voter has taken the task over, the list may have the parts of its unfinished backup. Then this rejects.
  await update({})
  // The manifests go first, so that an interruption leaves no listed backup without its parts.
  await repository.forget(expired)
  await repository.forget([...parts])
  if (parts.size > 0 || target.retentionFailure !== undefined) await repository.prune()
}

function contentsOf(backup: Inspected): string[] {
  const projects = backup.manifest.projects
    .map(({ name }) => name)
    .filter((name) => lackedByProject(backup, name)?.length === 0)
  return describeContents(volumesIn(backup), projects)
}

function existingAt({ manifest }: Inspected): string[] {
  const intact = { manifest, lost: [] }
  const leftOut = manifest.leftOut.map(({ name }) => name)
  const projects = manifest.projects.map(({ name }) => name)
  return describeContents([...volumesIn(intact), ...lackedBy(intact), ...leftOut], projects)
}

const describeContents = (volumes: readonly string[], projects: readonly string[]): string[] => [
  ...volumes.map((name) => `volume ${name}`),
  ...projects.map((name) => `project ${name}`),
]
