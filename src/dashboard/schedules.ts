/** The last and the next run of a schedule. */
import type { ScheduleItem } from '../node/api/dashboard/views.ts'
import { type Markup, tags } from './html.ts'
import { age, card, empty, facts, jobLink, join, status, timeUntil } from './parts.ts'

const { code, span } = tags

export const lastRunOf = ({ lastRun }: ScheduleItem): Markup | string =>
  lastRun === null
    ? 'none yet'
    : join(status(lastRun.health, lastRun.state), ' · ', age(lastRun.atMs, ' ago'))

export const nextRunOf = ({ nextMs }: ScheduleItem): Markup | string =>
  nextMs === null ? 'paused' : timeUntil(nextMs)

export const runNotes = (schedule: ScheduleItem): Markup =>
  join(
    span({ class: 'note' }, 'Last run: ', lastRunOf(schedule)),
    span({ class: 'note' }, 'Next run: ', nextRunOf(schedule)),
  )

export const scheduleCard = (schedule: ScheduleItem | undefined): Markup =>
  card(
    'Schedule',
    schedule && join(code(schedule.cron), ` ${schedule.timeZone}`),
    schedule === undefined
      ? empty('Each run is a job.')
      : facts({
          'Last run': lastRunOf(schedule),
          'Next run': nextRunOf(schedule),
          'Last job': schedule.lastRun?.job && jobLink(schedule.lastRun.job),
        }),
  )
