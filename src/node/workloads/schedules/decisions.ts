/**
 * Decides how a user's request changes a schedule's records. The calling code must check the user's
 * permissions.
 */
import { JangadaError } from '../../../base/errors.ts'
import { scheduledJobName, scheduleLimits } from '../../../base/units/schedules.ts'
import { sumOf } from '../../../base/collections/sum.ts'
import type { EventKindIn } from '../../../core/records/event-kinds.ts'
import { schedules, scheduleStatuses } from '../../../core/records/keyspace.ts'
import type { Stored } from '../../../core/records/record.ts'
import type {
  ScheduleRecord,
  ScheduleStatusRecord,
} from '../../../core/records/schemas/schedule.ts'
import { retainedJobsMax } from '../../../core/schedules/earlier-jobs.ts'
import type { Compare, Operation } from '../../../core/store/types.ts'
import { type EventWriter, type NewEvent, putEvent } from '../../cluster-state/events.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import {
  type Decision,
  readLocalRecord,
  readRecord,
  type RecordReader,
  unchanged,
} from '../../cluster-state/record-access.ts'
import { jobEvent } from '../jobs/events.ts'

export interface FoundSchedule {
  readonly schedule: Stored<ScheduleRecord>
  /** Undefined until the leader has seen the schedule. */
  readonly status: Stored<ScheduleStatusRecord> | undefined
}

/** Reads linearizably. Undefined if the schedule does not exist. */
export async function readSchedule(
  store: RecordReader,
  name: string,
): Promise<FoundSchedule | undefined> {
  const schedule = await readRecord(store, schedules, name)
  return schedule && { schedule, status: await readLocalRecord(store, scheduleStatuses, name) }
}

/** Transaction guards: the schedule's record and its status must be unchanged since they were read. */
export const guardsOf = (name: string, found: FoundSchedule | undefined): Compare[] => [
  unchanged(schedules.key(name), found?.schedule),
  unchanged(scheduleStatuses.key(name), found?.status),
]

/** The event refers to one of the schedule's jobs, so that a token limited to those jobs can see the event. */
export const putScheduleEvent = (
  writer: EventWriter,
  { name, atMs = writer.clock.wallMs() }: { readonly name: string; readonly atMs?: number },
  {
    kind,
    severity,
    message,
  }: Pick<NewEvent, 'severity' | 'message'> & { readonly kind: EventKindIn<'schedule'> },
): Operation =>
  putEvent(
    writer,
    jobEvent(scheduledJobName(name, atMs), {
      kind: `schedule.${kind}`,
      severity,
      message: `the schedule ${name} ${message}`,
    }),
  )

const putChangeEvent = (
  writer: EventWriter,
  name: string,
  kind: EventKindIn<'schedule'>,
): Operation =>
  putScheduleEvent(writer, { name }, { kind, severity: 'info', message: `was ${kind}` })

/** Makes the leader ignore run times before `activeSinceMs`, so that they do not count as missed. */
function skipEarlierRuns({ schedule, status }: FoundSchedule): Operation[] {
  if (status === undefined) return []
  const { checkedMs: _, ...rest } = status.value
  return [scheduleStatuses.put(rest, schedule.value.name)]
}

/** Creates a schedule, or replaces `found`. By default, a paused schedule stays paused. Call `requireCapacity` first. */
export function decidePut(
  context: EventWriter,
  fields: Omit<ScheduleRecord, 'v' | 'isPaused' | 'activeSinceMs'>,
  found: FoundSchedule | undefined,
  isPaused = found?.schedule.value.isPaused ?? false,
): Decision<ScheduleRecord> {
  const { name, settings } = fields
  const before = found?.schedule.value
  const hasSameTimes =
    before?.settings.cron === settings.cron &&
    before.settings.timeZone === settings.timeZone &&
    before.isPaused === isPaused
  const activeSinceMs = hasSameTimes ? before.activeSinceMs : context.clock.wallMs()
  const schedule: ScheduleRecord = {
    v: 1,
    ...fields,
    isPaused,
    activeSinceMs,
  }
  return {
    value: schedule,
    compare: guardsOf(name, found),
    then: [
      schedules.put(schedule, name),
      ...(found === undefined || hasSameTimes ? [] : skipEarlierRuns(found)),
      putChangeEvent(context, name, found === undefined ? 'created' : 'replaced'),
    ],
  }
}

/** Rejects with JGD_TOO_MANY if the cluster has no room for these new or changed schedules. */
export async function requireCapacity(
  store: RecordReader,
  changed: readonly Pick<ScheduleRecord, 'name' | 'settings'>[],
): Promise<void> {
  const all = await listRecords(store, schedules, 'local')
  const kept = sumOf(all, ({ value }) =>
    changed.some(({ name }) => name === value.name) ? 0 : retainedJobsMax(value.settings),
  )
  const needed = sumOf(changed, ({ settings }) => retainedJobsMax(settings))
  if (kept + needed <= scheduleLimits.keptByAll) return
  const message = `all schedules together may keep ${scheduleLimits.keptByAll} jobs. The other schedules reserve ${kept}, and this one needs ${needed}`
  throw new JangadaError('JGD_TOO_MANY', message, {
    hint: 'use a smaller --keep, or remove a schedule: see "jangada job schedule ls"',
  })
}

/** Pauses or resumes a schedule. Its jobs do not change. */
export function decidePause(
  context: EventWriter,
  found: FoundSchedule,
  isPaused: boolean,
): Decision<ScheduleRecord> {
  const schedule = { ...found.schedule.value, isPaused, activeSinceMs: context.clock.wallMs() }
  const { name } = schedule
  const writes = [
    schedules.put(schedule, name),
    ...skipEarlierRuns(found),
    putChangeEvent(context, name, isPaused ? 'paused' : 'resumed'),
  ]
  const then = found.schedule.value.isPaused === isPaused ? [] : writes
  return { value: schedule, compare: guardsOf(name, found), then }
}

/** Removes a schedule. Its jobs stay until their retention time is over. */
export function decideRemoveSchedule(
  context: EventWriter,
  found: FoundSchedule,
): Decision<ScheduleRecord> {
  const { value, key } = found.schedule
  return {
    value,
    compare: [unchanged(key, found.schedule)],
    then: [
      { kind: 'delete', key },
      { kind: 'delete', key: scheduleStatuses.key(value.name) },
      putChangeEvent(context, value.name, 'removed'),
    ],
  }
}
