/** `job ls`, `job status` and `job interruptions`. */
import { defineCommand } from '../command.ts'
import { agoText, durationText, sizeText } from '../format.ts'
import type { JobResponse, JobInterruption, JobSummary } from '../generated/api.ts'
import { openNode } from '../node-client.ts'
import { tableOptions } from '../options.ts'
import { type Column, formatColumns, printJson, printList } from '../output.ts'
import { jobPositional } from './job-positional.ts'
import {
  attemptLines,
  explainStall,
  failureLines,
  nextStep,
  readFailedAttempts,
  readFailures,
} from './problems.ts'
import { progressText, rateText, stateColour, stateText } from './progress.ts'

const jobColumns = (nowMs: number): readonly Column<JobSummary>[] => [
  { name: 'job', cell: ({ name }) => name },
  { name: 'state', cell: stateText, colour: stateColour },
  { name: 'running', cell: ({ running }) => String(running) },
  { name: 'done', cell: ({ done, total }) => `${done}/${total}` },
  { name: 'failed', cell: ({ failed }) => String(failed) },
  { name: 'rate', cell: rateText },
  { name: 'left', cell: ({ leftMs }) => (leftMs === null ? '' : durationText(leftMs)) },
  { name: 'started', cell: ({ startedMs }) => agoText(startedMs, nowMs) },
  { name: 'results', isExtra: true, cell: ({ resultBytes }) => sizeText(resultBytes) },
  { name: 'schedule', isExtra: true, cell: ({ schedule }) => schedule ?? '' },
  { name: 'message', isExtra: true, cell: ({ message }) => message },
]

export const ls = defineCommand({
  command: 'ls',
  describe: 'List the jobs',
  builder: (yargs) => yargs.options(tableOptions),
  handler: async (args) => {
    const response = await openNode(args).listJobs()
    const empty = 'no jobs to list. To start one: jangada job start FILE'
    printList(args, response, jobColumns(args.environment.wallMs()), response.jobs, empty)
  },
})

export const status = defineCommand({
  command: 'show <job>',
  describe: 'Show the progress of a job, and why rows have failed',
  builder: (yargs) => yargs.positional('job', jobPositional),
  handler: async (args) => {
    const { environment, json } = args
    const node = openNode(args)
    const response = await node.getJob(args.job)
    const { job } = response
    const failures = await readFailures(node, job)
    const failedAttempts = await readFailedAttempts(node, job)
    if (json) return printJson(environment, { ...response, failures, failedAttempts })
    const conjunction = stateText(job) === 'running' ? 'but' : 'because'
    const reason = job.message === '' ? '' : `, ${conjunction} ${job.message}`
    const stall = job.isBlocked ? [] : await explainStall(node, job)
    const problems = [
      ...stall,
      ...exclusionLines(response, environment.wallMs()),
      ...failureLines(job, failures),
      ...attemptLines(job, failedAttempts),
    ]
    environment.printLines([
      [`${job.name}: `, { text: stateText(job), colour: stateColour(job) }, reason],
      ...formatColumns(factsOf(response, environment.wallMs())).map((line) => `  ${line}`),
      ...(problems.length === 0 ? [] : ['', ...problems]),
      '',
      nextStep(job),
    ])
  },
})

const exclusionLines = ({ excludedMachines }: JobResponse, nowMs: number): string[] =>
  excludedMachines.map(({ machineName, failure, untilMs }) => {
    const left = durationText(Math.max(1000, untilMs - nowMs))
    return `${machineName} is excluded for ${left}, because rows fail there: ${failure}`
  })

function factsOf({ job, settings, columns }: JobResponse, nowMs: number): string[][] {
  const { name, round, schedule, startedMs, endedMs, retries, interruptions } = job
  const origin = `${schedule ? ` by the schedule ${schedule}` : ''}${round > 1 ? ` (round ${round})` : ''}`
  const facts = {
    Rows: progressText(job),
    Columns: columns.join(', '),
    Options: optionsText(settings),
    Started: `${agoText(startedMs, nowMs)}${origin}`,
    Ended: endedMs && `${agoText(endedMs, nowMs)}, after ${durationText(endedMs - startedMs)}`,
    Removal: endedMs && `in ${durationText(endedMs + settings.retentionMs - nowMs)}`,
    Retries: retries,
    Interruptions: interruptions && `${interruptions}: see "jangada job interruptions ${name}"`,
    Results: sizeText(job.resultBytes),
  }
  return Object.entries(facts).flatMap(([title, fact]) => (fact ? [[`${title}:`, `${fact}`]] : []))
}

function optionsText(settings: JobResponse['settings']): string {
  const { batch, parallel, ratePerSecond, attempts, failuresAllowed, timeoutMs, deadlineMs } =
    settings
  const options = {
    batch,
    parallel,
    rate: ratePerSecond && `${Number(ratePerSecond.toPrecision(3))}/s`,
    attempts,
    'allow-failures': failuresAllowed,
    timeout: timeoutMs && durationText(timeoutMs),
    deadline: deadlineMs && durationText(deadlineMs),
  }
  return Object.entries(options)
    .flatMap(([name, value]) => (value === undefined ? [] : `${name} ${value}`))
    .join(', ')
}

const interruptionColumns: readonly Column<JobInterruption>[] = [
  { name: 'time', cell: ({ atMs }) => new Date(atMs).toISOString() },
  { name: 'unit', cell: ({ unit }) => unit },
  { name: 'rows', cell: ({ rows }) => rows.map((range) => [...new Set(range)].join('..')).join() },
  { name: 'machine', cell: ({ machineName }) => machineName },
  { name: 'cause', cell: ({ cause }) => cause },
]

export const interruptions = defineCommand({
  command: 'interruptions <job>',
  describe: 'List the instances that lost their machine and ran again',
  builder: (yargs) => yargs.positional('job', jobPositional).options(tableOptions),
  handler: async (args) => {
    const response = await openNode(args).listJobInterruptions(args.job)
    const emptyMessage = 'no instance was interrupted'
    printList(args, response, interruptionColumns, response.interruptions, emptyMessage)
  },
})
