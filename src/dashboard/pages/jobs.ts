/** The pages about jobs: the list, and one job. A job runs a container for each row of its table of parameters. */
import { type ComponentChild, h } from 'preact'
import type { FailedRow, PageChrome, Interruption } from '../../node/api/dashboard/views.ts'
import type { JobItem, JobPage, JobsPage, ScheduleItem } from '../../node/api/dashboard/views.ts'
import { removeJob, rerunJob, stopJob } from '../actions.ts'
import { countText, longDurationText, numberText, rateText, sizeText } from '../format.ts'
import { figures, graphsCard } from '../graphs.ts'
import { type Markup, tags } from '../html.ts'
import { ActionButton, age, card, empty, eventList, facts, Filter, heading } from '../parts.ts'
import { instanceTable, jobLink, join, listTable, machineLink, mark, pager } from '../parts.ts'
import { mayAct, note, progressBar, prose, status, unitLink } from '../parts.ts'
import { lastRunOf, nextRunOf } from '../schedules.ts'
import { reasonList } from './units.ts'

const { b, code, div, h2, li, p, pre, section, span, ul } = tags

export const jobsPage = ({ jobs, schedules }: JobsPage): Markup =>
  join(
    heading(
      'Jobs',
      `${countText(jobs.total, 'job')}, the running ones first`,
      h(Filter, { hint: 'Name or state' }),
    ),
    div(
      { class: 'card' },
      jobs.total === 0
        ? empty(join('No jobs. Start one with ', code('jangada job start'), '.'))
        : jobTable(jobs.items),
      pager(jobs),
    ),
    schedules !== undefined &&
      schedules.total > 0 &&
      card(
        'Schedules',
        partText('first', schedules.items.length, schedules.total),
        scheduleTable(schedules.items),
      ),
  )

/** For example `the first 8 of 120`. Empty for a list that is complete. */
const partText = (word: string, listed: number, all: number): string =>
  listed > 0 && listed < all ? `the ${word} ${listed} of ${numberText(all)}` : ''

const scheduleTable = (schedules: readonly ScheduleItem[]): Markup =>
  listTable(schedules, ({ name }) => name, [
    { title: 'Schedule', cell: ({ name }) => name },
    {
      title: 'Times',
      style: 'optional',
      cell: ({ cron, timeZone }) => join(code(cron), ` ${timeZone}`),
    },
    { title: 'Last run', cell: lastRunOf },
    {
      title: 'Last job',
      style: 'optional',
      cell: ({ lastRun }) => (lastRun?.job ? jobLink(lastRun.job) : '–'),
    },
    {
      title: 'Next run',
      style: 'end',
      cell: nextRunOf,
    },
  ])

/** Rounds down, so that a job shows 100% only when all its rows are done. Failed rows do not count as done. */
const percentOf = ({ total, done }: JobItem): number => Math.floor((100 * done) / total)

function jobBar(job: JobItem): Markup {
  const { total, done, failed, running } = job
  const parts = { good: done, bad: failed, job: running, rest: total - done - failed - running }
  return progressBar(job.name, parts, percentOf(job))
}

const speedText = ({ rowsPerSecond }: JobItem): string =>
  rowsPerSecond === null ? '–' : rateText(rowsPerSecond)
const timeLeftText = ({ leftMs }: JobItem): string =>
  leftMs === null ? '–' : longDurationText(leftMs)
const failedCount = ({ failed }: JobItem): Markup =>
  span({ class: failed > 0 ? 'status bad' : undefined }, numberText(failed))

export const jobTable = (jobs: readonly JobItem[]): Markup =>
  listTable(jobs, ({ name }) => name, [
    { title: 'Job', cell: ({ name }) => jobLink(name) },
    { title: 'State', style: 'word', cell: ({ health, state }) => status(health, state) },
    {
      title: 'Progress',
      cell: (job) => span({ class: 'with-percent' }, jobBar(job), span(`${percentOf(job)}%`)),
    },
    {
      title: 'Done',
      style: 'optional number',
      cell: ({ done, total }) => `${numberText(done)} / ${numberText(total)}`,
    },
    { title: 'Failed', style: 'optional number', cell: failedCount },
    { title: 'Running', style: 'optional number', cell: ({ running }) => numberText(running) },
    { title: 'Rate', style: 'optional number', cell: speedText },
    {
      title: 'Time',
      style: 'optional number',
      cell: (job) =>
        job.endedMs !== null
          ? join('ended ', age(job.endedMs, ' ago'))
          : `${timeLeftText(job)}${job.leftMs === null ? '' : ' left'}`,
    },
  ])

export function jobPage(page: JobPage, frame: PageChrome): Markup {
  const { job, message, schedule, progress, file, events, graphs } = page
  const started = join(
    ' · started ',
    age(job.startedMs, ' ago'),
    schedule !== '' && ` by the schedule ${schedule}`,
  )
  return join(
    heading(
      job.name,
      join(status(job.health, job.state), started),
      mayAct(frame) && actionsOf(job),
    ),
    job.health === 'bad' &&
      div(
        { class: 'banner bad' },
        mark('bad'),
        p(
          b(job.state === 'blocked' ? 'The job starts no more rows' : 'The job has failed'),
          note(message),
        ),
      ),
    section(
      { class: 'card summary' },
      h2({ class: 'hidden' }, 'Progress'),
      numbersOf(job),
      jobBar(job),
      progress.length > 0 && figures(progress),
      factsOf(page),
    ),
    listsOf(page),
    graphsCard(graphs),
    file === undefined &&
      empty(
        'Sign in with the "read" scope to see the failed rows, the interruptions and the file.',
      ),
    div(
      { class: 'columns' },
      file !== undefined && card('Unit file', null, pre({ class: 'file' }, file)),
      card('Events', null, eventList(events)),
    ),
  )
}

function actionsOf(job: JobItem): Markup {
  const actions =
    job.endedMs === null
      ? [job.state !== 'stopping' && stopJob(job)]
      : [job.done < job.total && rerunJob(job), removeJob(job)]
  return div(
    { class: 'actions' },
    actions.map((action) => action && h(ActionButton, { action })),
  )
}

function numbersOf(job: JobItem): Markup {
  const { total, done, running, waiting, startedMs, endedMs } = job
  const number = (title: string, ...value: ComponentChild[]): Markup =>
    li(div(span(title), b({}, ...value)))
  const aside = (text: string): Markup => span({ class: 'of' }, text)
  return ul(
    { class: 'numbers' },
    number('Done', numberText(done), aside(` / ${numberText(total)}`)),
    number('Failed', failedCount(job)),
    number(
      'Running',
      numberText(running),
      waiting > 0 && aside(` + ${numberText(waiting)} waiting`),
    ),
    number(endedMs === null ? 'Rate' : 'Mean rate', speedText(job)),
    endedMs === null
      ? number('Time left', timeLeftText(job))
      : number('Duration', longDurationText(endedMs - startedMs)),
  )
}

const factsOf = ({
  counts,
  excludedMachines,
  settings: { attempts, parallel, batch, ratePerSecond },
}: JobPage): Markup =>
  facts({
    Parallel: parallel === null ? 'one for each processor' : numberText(parallel),
    Starts: ratePerSecond !== null && `at most ${rateText(ratePerSecond)}`,
    Batch: batch !== null && countText(batch, 'row'),
    Attempts: String(attempts),
    Retries: numberText(counts.retries),
    Interruptions: numberText(counts.interruptions),
    Reruns: counts.round > 1 && numberText(counts.round - 1),
    Results: sizeText(counts.resultBytes),
    'Excluded machines':
      excludedMachines.length > 0 &&
      join(...excludedMachines.flatMap((each) => [', ', machineLink(each)]).slice(1)),
  })

function listsOf({
  job,
  counts,
  instances,
  failedRows,
  interruptions,
  why,
}: JobPage): Markup | false {
  const columns = [
    [
      failedRows &&
        card(
          'Failed rows',
          partText('first', failedRows.length, job.failed),
          failedTable(failedRows, job),
        ),
      interruptions &&
        card(
          'Interruptions',
          partText('last', interruptions.length, counts.interruptions),
          interruptionTable(interruptions),
        ),
    ],
    [
      instances.total > 0 &&
        card(
          'Instances',
          partText('oldest', instances.items.length, instances.total),
          instanceTable(instances, null, { hasRestarts: false }),
        ),
      why && card('Placement', join('of ', unitLink(why.unit)), reasonList(why.reasons)),
    ],
  ].map((cards) => cards.some(Boolean) && div({ class: 'stack' }, ...cards))
  return columns.some(Boolean) && div({ class: 'columns' }, ...columns)
}

const failedTable = (rows: readonly FailedRow[], { name }: JobItem): Markup =>
  rows.length === 0
    ? empty(
        join(
          'The results cannot be read now. For the reason, run ',
          code(`jangada job results ${name} --failed`),
          '.',
        ),
      )
    : listTable(rows, ({ row }) => String(row), [
        { title: 'Row', style: 'word', cell: ({ row }) => row },
        {
          title: 'Reason',
          cell: ({ message, lastLine, values }) =>
            join(
              prose(message),
              lastLine !== '' && join(': ', code(prose(lastLine))),
              values !== '' && p({ class: 'note' }, prose(values)),
            ),
        },
        { title: 'Machine', style: 'end', cell: ({ machine }) => machineLink(machine) },
      ])

const causeTexts = {
  lost: ' was lost',
  drained: ' was drained',
  restarted: ' restarted the instance',
  moved: ' gave up the instance',
}

const interruptionTable = (interruptions: readonly Interruption[]): Markup =>
  listTable(interruptions, ({ rows, atMs }) => `${rows} ${atMs}`, [
    { title: 'Rows', cell: ({ rows }) => rows },
    { title: 'Cause', cell: ({ machine, cause }) => p(machineLink(machine), causeTexts[cause]) },
    { title: 'Time', style: 'end', cell: ({ atMs }) => age(atMs, ' ago') },
  ])
