/** The transactions that begin and end the task of backups, and what the API, the leader and the worker share. */
import { assert } from '../../base/assert.ts'
import { toHex, utf8 } from '../../base/encoding/bytes.ts'
import { sha1 } from '../../base/encoding/sha1.ts'
import { JangadaError } from '../../base/errors.ts'
import { cutText } from '../../base/text/text.ts'
import { verificationAfter, verificationAfterBackup } from '../../core/backups/verification.ts'
import { textMax } from '../../core/records/fields.ts'
import * as keyspace from '../../core/records/keyspace.ts'
import type { Stored } from '../../core/records/record.ts'
import type { BackupTarget, BackupTask } from '../../core/records/schemas/backup.ts'
import type { VolumeProblem } from '../../core/records/schemas/volume.ts'
import { type EventWriter, type NewEvent, putEvent } from '../cluster-state/events.ts'
import { listRecords } from '../cluster-state/follow.ts'
import {
  type Decision,
  readLocalRecord,
  type RecordReader,
  type StoreContext,
  unchanged,
} from '../cluster-state/record-access.ts'
import { requireNextRun } from '../workloads/schedules/calendar.ts'
import { cancelOperation } from '../volumes/client.ts'
import { problemOf } from '../volumes/volume-agent.ts'

export const targetKeyOf = (url: string): string => toHex(sha1(utf8(url))).slice(0, 16)

/** A backup that ends with this error raises no alert. */
export const cancelled = new JangadaError('JGD_BACKUP_INTERRUPTED', 'it was cancelled')

/** The ready machines that can decrypt secrets. */
export async function readyVoters(store: RecordReader): Promise<string[]> {
  const holders = await listRecords(store, keyspace.sealedKeys, 'local', { under: ['ca-key'] })
  const machines = await Promise.all(
    holders.map(({ value }) => readLocalRecord(store, keyspace.machines, value.machineId)),
  )
  return machines.flatMap((each) => (each?.value.status === 'ready' ? each.value.id : []))
}

/** Throws JGD_CONFLICT while a task runs that does not give way. */
export function requireNoTask(last: Stored<BackupTask> | undefined): void {
  if (last === undefined || last.value.endedMs !== undefined || last.value.isRoutine) return
  throw new JangadaError('JGD_CONFLICT', `${describeTask(last.value)} is still running`, {
    hint: 'wait for it, or run "jangada backup cancel"',
  })
}

/** `machine` pins the task. Throws like `requireNoTask`. */
export function decideBegin(
  { clock, entropy }: EventWriter,
  last: Stored<BackupTask> | undefined,
  fields: Pick<BackupTask, 'kind' | 'url'> & Partial<BackupTask>,
): Decision<BackupTask> {
  requireNoTask(last)
  const value: BackupTask = {
    ...fields,
    v: 1,
    id: toHex(entropy.bytes(8)),
    isPinned: fields.machine !== undefined,
    attempts: 0,
    startedMs: clock.wallMs(),
    step: '',
    bytes: 0,
    restored: [],
    notes: [],
  }
  const compare = [unchanged(keyspace.backupTasks.key('current'), last)]
  return { value, compare, then: [keyspace.backupTasks.put(value, 'current')] }
}

/** Only a backup that ends without an error counts as a success of its target. */
export async function decideEnd(
  context: EventWriter & { readonly store: RecordReader },
  stored: Stored<BackupTask>,
  cause?: unknown,
): Promise<Decision<undefined>> {
  const { sealed: _sealed, ...task } = stored.value
  const endedMs = context.clock.wallMs()
  const key = targetKeyOf(task.url)
  const error = cause === undefined ? undefined : problemOf(cause, 'JGD_BACKUP_INTERRUPTED')
  const then = [keyspace.backupTasks.put({ ...task, endedMs, ...(error && { error }) }, 'current')]
  if (task.isDryRun !== true) then.push(putEvent(context, eventOf(task, error)))
  const target = await readLocalRecord(context.store, keyspace.backupTargets, key)
  const isCancelled = cause === cancelled
  if (target !== undefined && task.kind === 'backup' && !isCancelled)
    then.push(
      keyspace.backupTargets.put(await afterBackup(target.value, task, error, endedMs), key),
    )
  if (target && verifiesTarget(stored.value, target.value) && (task.isRoutine || !isCancelled)) {
    const outcome = isCancelled ? 'cancelled' : (error ?? 'intact')
    const verification = verificationAfter(target.value.verification, outcome, { ...task, endedMs })
    then.push(keyspace.backupTargets.put({ ...target.value, verification }, key))
  }
  const compare = [
    unchanged(stored.key, stored),
    unchanged(keyspace.backupTargets.key(key), target),
  ]
  return { value: undefined, compare, then }
}

async function afterBackup(
  { failure: _failure, retentionFailure: earlier, ...rest }: BackupTarget,
  { retention, saved, startedMs }: BackupTask,
  error: VolumeProblem | undefined,
  endedMs: number,
): Promise<BackupTarget> {
  const retentionFailure = retention ? retention.error : earlier
  const target = { ...rest, ...(retentionFailure && { retentionFailure }) }
  if (error !== undefined) return { ...target, failure: error }
  assert(saved !== undefined, 'a backup that succeeds has recorded what it has')
  const dueMs = await requireNextRun(target.settings, endedMs)
  const verification = verificationAfterBackup(target.verification, endedMs, dueMs)
  return { ...target, success: { startedMs, endedMs, ...saved }, dueMs, verification }
}

/** Whether the task reads the target's newest backup with the cluster's own keys. A mistyped passphrase is no fault of the target. */
export function verifiesTarget(task: BackupTask, { success, sealed }: BackupTarget): boolean {
  if (task.kind !== 'verify' || task.backup !== undefined || success === undefined) return false
  return task.isRoutine === true || task.sealed === sealed
}

function eventOf(task: BackupTask, error: VolumeProblem | undefined): NewEvent {
  const notes = [...(task.warnings ?? []), ...task.notes].join('. ')
  const problem = error ?? task.retention?.error
  const outcome = problem ? `has failed: ${problem.message}` : `has finished. ${notes}`
  const subject = problem === error ? describeTask(task) : `the cleanup after ${describeTask(task)}`
  return {
    kind: problem ? 'backup.failed' : 'backup.finished',
    severity: problem ? 'warning' : 'info',
    message: cutText(`${subject} ${outcome}`, textMax),
  }
}

const actions = { backup: 'backup to', verify: 'verification of', restore: 'restore from' }
const describeTask = ({ kind, url }: Pick<BackupTask, 'kind' | 'url'>): string =>
  `the ${actions[kind]} ${url}`

/** Ends the exports and imports that a worker has left behind, except those of the task `running`. */
export async function releaseOperations(store: StoreContext['store'], running?: string) {
  for (const { value } of await listRecords(store, keyspace.volumeOperations, 'local')) {
    const isOpen = !['starting', 'done', 'failed'].includes(value.phase) && !value.isCancelled
    if (isOpen && (value.backupTask ?? running) !== running) await cancelOperation(store, value.id)
  }
}
