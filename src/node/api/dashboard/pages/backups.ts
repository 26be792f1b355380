/** The page of backups. It opens no repository, so viewers cause no traffic to the targets. */
import { omissionTexts } from '../../../../base/backups/omissions.ts'
import { isOverdue } from '../../../../base/backups/overdue.ts'
import { type RestoreLoss, restoreRisks } from '../../../../base/backups/restore-loss.ts'
import type { BackupTarget } from '../../../../core/records/schemas/backup.ts'
import type { BackupStatus } from '../../cluster/backups.ts'
import type { SiteLoss } from '../../machines/response-schemas.ts'
import { backupSummary } from '../../status/backup-rows.ts'
import type { BackupDataItem, BackupsPage, BackupTargetItem, Health, Page } from '../views.ts'
import { getCachedOrThrow, loadingNotice, mayRead, pageOf, type PageSource } from './source.ts'

const dataPerPage = 25

export function backupsPage(source: PageSource): Page {
  const { backupTargets, volumes } = source.live
  const { value: loss } = getCachedOrThrow<SiteLoss>(source, {
    url: '/v1/what-if/site',
    maxAgeMs: 30_000,
    dependsOn: `${backupTargets.revision} ${volumes.revision}`,
  })
  if (loss === undefined) return loadingNotice
  return {
    kind: 'backups',
    restore: restoreOf(loss, source.query.page),
    targets: backupTargetItems(source),
    task: runningTask(source),
  }
}

function restoreOf({ survives, restore }: SiteLoss, page?: number): BackupsPage['restore'] {
  if (restore === undefined) return null
  return {
    survives,
    startedMs: restore.startedMs,
    missing: restore.lacks.length,
    risks: restoreRisks(restore),
    listsVolumes: restore.volumes !== undefined,
    data: pageOf(dataOf(restore), page, (item) => item, dataPerPage),
  }
}

function dataOf({ lacks, volumes = [], excluded, leftOut }: RestoreLoss): BackupDataItem[] {
  const reasons = new Map(leftOut.map(({ name, reason }) => [name, omissionTexts[reason]]))
  const items = (
    names: readonly string[],
    health: Health,
    state: BackupDataItem['state'],
    reason = '',
  ) => names.map((name) => ({ name, health, state, reason: reasons.get(name) ?? reason }))
  const saved = volumes.filter((name) => !reasons.has(name)).toSorted()
  return [
    ...items(lacks, 'bad', 'missing', 'not in this backup. Next: jangada backup run'),
    ...items(saved, 'good', 'saved'),
    ...items(excluded, 'off', 'left out'),
  ]
}

function runningTask(source: PageSource): BackupsPage['task'] {
  const task = source.getCached<BackupStatus>({ url: '/v1/backup', maxAgeMs: 2000 }).value?.task
  if (task === undefined || task.endedMs !== undefined || task.isDryRun) return undefined
  const { kind, step, bytes, startedMs } = task
  return { kind, step, bytes, startedMs }
}

/** Empty unless the viewer has the scope `read`, without limits. */
export function backupTargetItems(source: PageSource): BackupTargetItem[] {
  const { overview, live, scope, nowMs } = source
  if (!mayRead(source) || overview.isLimited) return []
  const isAdmin = scope === 'admin'
  const targets = live.backupTargets.values.toSorted((a, b) => a.activeSinceMs - b.activeSinceMs)
  return targets.map((target, at) => {
    const { startedMs, verifiedMs } = backupSummary(target)
    const [health, state] = stateOf(target, nowMs)
    const failures = [target.failure, target.verification?.failure, target.retentionFailure]
    return {
      name: isAdmin ? target.url : `Target ${at + 1}`,
      health,
      state,
      problems: isAdmin ? failures.flatMap((failure) => failure?.message ?? []) : [],
      startedMs,
      verifiedMs,
      nextMs: isAdmin && target.dueMs > nowMs ? target.dueMs : null,
    }
  })
}

function stateOf(target: BackupTarget, nowMs: number): readonly [Health, string] {
  const { success, failure, verification, retentionFailure } = target
  if (failure !== undefined) return ['bad', 'backup failed']
  if (verification?.failure !== undefined) return ['bad', 'verification failed']
  if (isOverdue(target, nowMs)) return ['bad', 'overdue']
  if (retentionFailure !== undefined) return ['bad', 'cleanup failed']
  if (success === undefined) return ['waiting', 'no backup yet']
  return verification?.succeededMs === undefined ? ['waiting', 'not verified'] : ['good', 'current']
}
