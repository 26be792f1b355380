/** Begins the backups and verifications that are due, and keeps a voter working on the task until it has ended. */
import { describeError, JangadaError } from '../../base/errors.ts'
import { findDueBackup } from '../../core/schedules/due-backup.ts'
import { backupWaitsMsMax, isVerificationDue } from '../../core/backups/verification.ts'
import { backupTargets, backupTasks } from '../../core/records/keyspace.ts'
import type { Stored } from '../../core/records/record.ts'
import type { BackupTarget, BackupTask } from '../../core/records/schemas/backup.ts'
import { decideBegin, decideEnd, readyVoters, releaseOperations } from '../backups/tasks.ts'
import { listRecords } from '../cluster-state/follow.ts'
import { type Decision, readLocalRecord, unchanged } from '../cluster-state/record-access.ts'
import { parseCalendar, requireNextRun } from '../workloads/schedules/calendar.ts'
import { RecordView } from '../cluster-state/record-view.ts'
import { type Controller, type ControllerContext, type LeaderTerm, followViews } from './context.ts'
import type { MemberClocks } from './member-clocks.ts'
import { Runner } from './runner.ts'

/** Also the pause after a task, in which its client reads the outcome. */
const checkEveryMs = 5000
/** Long enough for a restart of the voter's node. */
const silentMsMax = 30_000

const tooSlow = new JangadaError(
  'JGD_BACKUP_INTERRUPTED',
  `it has given way to a scheduled backup that had waited ${backupWaitsMsMax / 60_000} minutes`,
  { hint: 'run "jangada backup verify", for which backups wait, or make backups less often' },
)

export interface BackupControllerOptions {
  readonly machineId: string
  /** Calls `backup.work` on the machine. */
  readonly askForBackupWork: (machine: string) => Promise<unknown>
}

export function backupController(
  context: ControllerContext,
  leaderTerm: LeaderTerm,
  clocks: Pick<MemberClocks, 'wallMs'>,
  { machineId, askForBackupWork }: BackupControllerOptions,
): Controller {
  const { store, clock } = context
  /** The last time at which a task was running, and the last at which its machine answered or was chosen. */
  let busyMs = -Infinity
  let answeredMs = clock.monotonicMs()
  const commit = async ({ compare, then }: Omit<Decision<unknown>, 'value'>) => {
    await store.transact({ compare, then, otherwise: [], term: leaderTerm.term })
  }

  async function supervise(stored: Stored<BackupTask>): Promise<void> {
    const { machine, isPinned } = stored.value
    const failure =
      machine && (await askForBackupWork(machine).then(() => undefined, describeError))
    if (machine && failure === undefined) answeredMs = clock.monotonicMs()
    const isSilent = clock.monotonicMs() - answeredMs >= silentMsMax
    if (machine && !isSilent) return
    // The leader comes last, because the data passes through the voter's event loop.
    const voters = (await readyVoters(store)).filter((id) => !isPinned && id !== machine)
    const other = voters.find((id) => id !== machineId) ?? voters[0]
    if (other === undefined && !isSilent) return
    answeredMs = clock.monotonicMs()
    const message = `its machine does not answer, or is no voter: ${failure ?? 'none is ready'}`
    const error = new JangadaError('JGD_BACKUP_TARGET', message)
    if (other === undefined) return commit(await decideEnd(context, stored, error))
    const then = [backupTasks.put({ ...stored.value, machine: other }, 'current')]
    await commit({ compare: [unchanged(stored.key, stored)], then })
  }

  async function pass(): Promise<void> {
    const last = await readLocalRecord(store, backupTasks, 'current')
    const targets = await listRecords(store, backupTargets, 'local')
    runner.wakeAfter(last === undefined && targets.length === 0 ? Infinity : checkEveryMs)
    const running = last?.value.endedMs === undefined ? last : undefined
    if (last !== undefined) await releaseOperations(store, running?.value.id ?? '')
    if (running !== undefined) {
      busyMs = clock.monotonicMs()
      if (await delaysBackup(running.value, targets, clocks.wallMs()))
        return commit(await decideEnd(context, running, tooSlow))
      return supervise(running)
    }
    answeredMs = clock.monotonicMs()
    const nowMs = clocks.wallMs()
    if (nowMs === undefined || clock.monotonicMs() - busyMs < checkEveryMs) return
    const decision = await decideNext(context, targets, last, nowMs)
    if (decision !== undefined) await commit(decision)
  }

  const retry = { message: 'cannot run the backups', afterMs: 1000 }
  const runner = new Runner(context, leaderTerm, { pass, retry })
  const targetView = new RecordView(backupTargets, runner.wake)
  const taskView = new RecordView(backupTasks, runner.wake)
  return { start: () => followViews(context, leaderTerm, [targetView, taskView]) }
}

/** Whether the task is a routine verification for which a backup has waited long enough. */
async function delaysBackup(
  { isRoutine, startedMs }: BackupTask,
  targets: readonly Stored<BackupTarget>[],
  nowMs: number | undefined,
): Promise<boolean> {
  if (!isRoutine || nowMs === undefined || nowMs < startedMs + backupWaitsMsMax) return false
  for (const { value } of targets) {
    const nextMs = await requireNextRun(value.settings, value.checkedMs ?? value.activeSinceMs)
    if (nowMs >= nextMs + backupWaitsMsMax) return true
  }
  return false
}

/** If backups and verifications are both due, they take turns. */
async function decideNext(
  context: ControllerContext,
  targets: readonly Stored<BackupTarget>[],
  last: Stored<BackupTask> | undefined,
  nowMs: number,
) {
  const unverified = targets.find(({ value }) => isVerificationDue(value.verification, nowMs))
  if (unverified && last?.value.kind === 'backup') return decideVerify(context, unverified, last)
  // The longest wait first, so that a target whose backups outlast their interval does not starve the others.
  for (const target of targets.toSorted((a, b) => a.value.dueMs - b.value.dueMs)) {
    const decision = await decideDue(context, target, last, nowMs)
    if (decision !== undefined) return decision
  }
  return unverified && decideVerify(context, unverified, last)
}

function decideVerify(
  context: ControllerContext,
  target: Stored<BackupTarget>,
  last: Stored<BackupTask> | undefined,
) {
  const { url, sealed, machine } = target.value
  const place = { url, sealed, ...(machine && { machine }) }
  const { compare, then } = decideBegin(context, last, {
    kind: 'verify',
    isRoutine: true,
    ...place,
  })
  return { compare: [unchanged(target.key, target), ...compare], then }
}

async function decideDue(
  context: ControllerContext,
  stored: Stored<BackupTarget>,
  last: Stored<BackupTask> | undefined,
  nowMs: number,
) {
  const { key, value: target } = stored
  const { url, sealed, machine, settings } = target
  const due = findDueBackup(target, await parseCalendar(settings), nowMs)
  if (due === undefined) return undefined
  const fields = { kind: 'backup', url, sealed, ...(machine && { machine }) } as const
  const begin = due.begins ? decideBegin(context, last, fields) : undefined
  const put = backupTargets.put({ ...target, ...due.changes }, ...backupTargets.partsOf(key))
  return {
    compare: [unchanged(key, stored), ...(begin?.compare ?? [])],
    then: [put, ...(begin?.then ?? [])],
  }
}
