/** `jangada job schedule`: starts jobs at the times of a cron expression. */
import { missedPolicies, overlapPolicies, scheduleLimits } from '../../../base/units/schedules.ts'
import { defineCommand, defineGroup } from '../command.ts'
import { agoText, durationText } from '../format.ts'
import type { Schedule } from '../generated/api.ts'
import { openNode } from '../node-client.ts'
import { choice, duration, tableOptions, text, wholeNumber } from '../options.ts'
import { type Column, printJson, printResult, printList } from '../output.ts'
import { jobFilePositional, jobOptions, printWarnings, readJobFile, readNewJob } from './new-job.ts'

const scheduleOptions = {
  cron: {
    ...text('When to start: MINUTE HOUR DAY MONTH WEEKDAY, or a name such as @daily'),
    demandOption: true,
  },
  'time-zone': text('Time zone of --cron, such as Europe/Lisbon (default UTC)'),
  missed: choice('Policy for runs that were missed (default skip)', missedPolicies),
  grace: duration('A run that is later than this is missed (default 5m)'),
  overlap: choice('Policy if an earlier job is still running (default forbid)', overlapPolicies),
  keep: wholeNumber('Number of ended jobs to keep (default 5)', 1, scheduleLimits.keep),
  name: text('Name of the schedule (default: from the file name)'),
  replace: { type: 'boolean', describe: 'Replace the schedule if it exists' },
} as const

const create = defineCommand({
  command: 'add <file>',
  describe: 'Start a job on a cron schedule',
  builder: (yargs) =>
    yargs
      .positional('file', jobFilePositional)
      .options({ ...scheduleOptions, ...jobOptions })
      .example('$0 job schedule add backup.service --cron "0 3 * * *"', '')
      .epilogue(
        'Each run is a job with the name NAME-TIME. The schedule keeps a copy of the file and the table.',
      ),
  handler: async (args) => {
    const { environment, cron, missed, grace: graceMs, overlap, keep, replace } = args
    const file = await readJobFile(args, args.file)
    const settings = { timeZone: args['time-zone'], missed, graceMs, overlap, keep, replace }
    const given = Object.entries(settings).filter(([, value]) => value !== undefined)
    const body = { cron, job: await readNewJob(args, file), ...Object.fromEntries(given) }
    const response = await openNode(args).putSchedule(args.name ?? file.name, body)
    if (args.json) return printJson(environment, response)
    printWarnings(environment, response.warnings)
    environment.printLines([stateText(response.schedule, environment.wallMs())])
  },
})

/**
 * For example `2027-03-28 03:00:00`, in the schedule's time zone. The Swedish locale is used because it formats dates
 * as ISO 8601 does.
 */
const localText = (atMs: number, { timeZone }: Schedule): string =>
  new Date(atMs).toLocaleString('sv-SE', { timeZone })

function stateText(schedule: Schedule, nowMs: number): string {
  const { name, nextMs, timeZone } = schedule
  if (nextMs === null) return `The schedule ${name} is paused`
  const next = `${localText(nextMs, schedule)} ${timeZone}, in ${durationText(nextMs - nowMs)}`
  return `The schedule ${name} runs next at ${next}`
}

/** If the last run started a job, the state of that job. Otherwise the outcome of the run itself. */
const resultOf = ({ lastRun, lastJob }: Schedule): string =>
  (lastRun?.outcome === 'started' ? lastJob?.state : undefined) ?? lastRun?.outcome ?? ''

/** The next and the last run, in one line. */
export function runsText(schedule: Schedule, nowMs: number): string {
  const { lastRun, lastJob } = schedule
  if (lastRun === null) return stateText(schedule, nowMs)
  const detail = lastRun.reason || (lastJob && `jangada job show ${lastJob.name}`)
  const last = `${agoText(lastRun.scheduledMs, nowMs)}: ${resultOf(schedule)}`
  return `${stateText(schedule, nowMs)}. Last run ${last}${detail ? ` (${detail})` : ''}`
}

const columns = (nowMs: number): readonly Column<Schedule>[] => [
  { name: 'schedule', cell: ({ name }) => name },
  { name: 'cron', cell: ({ cron }) => cron },
  { name: 'zone', cell: ({ timeZone }) => timeZone },
  { name: 'next', cell: (row) => (row.nextMs === null ? 'paused' : localText(row.nextMs, row)) },
  { name: 'last', cell: ({ lastRun }) => (lastRun ? agoText(lastRun.scheduledMs, nowMs) : '') },
  { name: 'result', cell: resultOf },
  { name: 'job', isExtra: true, cell: ({ lastJob }) => lastJob?.name ?? '' },
  { name: 'missed', isExtra: true, cell: ({ missed }) => missed },
  { name: 'grace', isExtra: true, cell: ({ graceMs }) => durationText(graceMs) },
  { name: 'overlap', isExtra: true, cell: ({ overlap }) => overlap },
  { name: 'keep', isExtra: true, cell: ({ keep }) => String(keep) },
  { name: 'reason', isExtra: true, cell: ({ lastRun }) => lastRun?.reason ?? '' },
]

const ls = defineCommand({
  command: 'ls',
  describe: 'List the schedules with their next and last runs',
  builder: (yargs) => yargs.options(tableOptions),
  handler: async (args) => {
    const response = await openNode(args).listSchedules()
    const empty =
      'the cluster has no schedules. To create one: jangada job schedule add FILE --cron @daily'
    printList(args, response, columns(args.environment.wallMs()), response.schedules, empty)
  },
})

const change = (
  verb: string,
  describe: string,
  operation: 'pauseSchedule' | 'resumeSchedule' | 'removeSchedule',
  resultText: typeof stateText = stateText,
) =>
  defineCommand({
    command: `${verb} <schedule>`,
    describe,
    builder: (yargs) =>
      yargs.positional('schedule', {
        type: 'string',
        demandOption: true,
        describe: 'Name of the schedule',
      }),
    handler: async (args) => {
      const { environment } = args
      const response = await openNode(args)[operation](args.schedule)
      printResult(args, response, [resultText(response.schedule, environment.wallMs())])
    },
  })

export const scheduleGroup = defineGroup('schedule', 'Manage cron schedules for jobs', [
  create,
  ls,
  change('pause', 'Pause a schedule', 'pauseSchedule'),
  change('resume', 'Resume a paused schedule from its next scheduled time', 'resumeSchedule'),
  change(
    'rm',
    'Remove a schedule, and keep its jobs',
    'removeSchedule',
    ({ name }) => `Removed the schedule ${name}`,
  ),
])
