import { isJangadaError, JangadaError } from '../../../base/errors.ts'
import { hostOfUrl } from '../../../base/network/proxy.ts'
import { defineCommand, usageError } from '../command.ts'
import { type NodeClient, openNode } from '../node-client.ts'
import { text, wholeNumber } from '../options.ts'
import { timeOf } from '../time-argument.ts'
import { linesMax, type LogFormat, printLogs } from './print-logs.ts'
import { fullNames, isPattern, translateNames, unitsPositional } from './unit-names.ts'
import { containerNameOf } from '../../../base/units/container-name.ts'

/** More names would not fit into the URL of a request. */
export const namesMax = 200

export const logs = defineCommand({
  command: 'logs <units..>',
  describe: 'Print the output of units',
  builder: (yargs) =>
    yargs
      .positional('units', unitsPositional)
      .options({
        follow: { alias: 'f', type: 'boolean', describe: 'Keep printing new output' },
        lines: {
          alias: 'n',
          ...wholeNumber(
            `Number of recent lines per unit (default 10; with --since, the maximum of ${linesMax})`,
            0,
            linesMax,
          ),
        },
        // Docker and kubectl have this name for --lines.
        tail: { ...wholeNumber('', 0, linesMax), hidden: true },
        since: text('Oldest line: a time such as 2026-05-01T12:00Z, or a duration such as 2h'),
        until: text('Newest line, in the same form'),
        grep: text("Only lines that match this regular expression; '(?i)error' ignores case"),
        timestamps: { alias: 't', type: 'boolean', describe: 'Print the time of each line' },
        previous: {
          alias: 'p',
          type: 'boolean',
          describe: 'Print only the output of the previous run, for example after a crash',
        },
        machine: text('Id or name of the only machine to read'),
      })
      .example([
        ["$0 logs -f 'hello@*'", 'All instances, including future ones'],
        ['$0 logs web db --since 1h --grep error', ''],
        ['$0 logs --previous web', 'Why did it restart?'],
        ['$0 logs https://example.com', 'The access log of a host name'],
      ])
      .epilogue(
        'Works from every machine of the cluster. Lines are merged by time. If a machine is down, a copy of its ' +
          'last lines is printed, and standard error says what is missing. --follow continues when a unit restarts ' +
          'or moves. --json prints one object per line. More: jangada docs logs',
      ),
  handler: async (args) => {
    const { environment, follow, previous, machine, grep } = args
    if (follow === true && (previous === true || args.until !== undefined)) {
      throw usageError(`--follow and --${previous ? 'previous' : 'until'} exclude each other`)
    }
    const unit = await subjectsOf(openNode(args), args.units)
    if (unit.length > namesMax) {
      throw usageError(`at most ${namesMax} units may be named`, "use a pattern such as 'web@*'")
    }
    const nowMs = environment.wallMs()
    const since = timeOf('--since', args.since, nowMs)
    const until = timeOf('--until', args.until, nowMs)
    if (since !== undefined && until !== undefined && since > until) {
      throw usageError('--since is later than --until')
    }
    const query = {
      unit,
      machine,
      tail: args.lines ?? args.tail,
      since,
      until,
      grep,
      follow,
      previous,
    }
    await printLogs(environment, openNode(args), query, {
      labelOf: labels(unit),
      hasTimestamps: args.timestamps,
      toJson: args.json ? (record) => record : undefined,
    }).catch(async (error: unknown) => {
      throw await withHint(openNode(args), error)
    })
  },
})

/** Resolves with the full names of the units, and the URLs of the access logs. */
async function subjectsOf(node: NodeClient, words: readonly string[]): Promise<string[]> {
  const urls = words.filter((word) => word.includes('://'))
  const invalid = urls.find((url) => hostOfUrl(url) === undefined)
  if (invalid !== undefined)
    throw usageError(`${invalid} does not have the form https://HOST`, 'choose a path with --grep')
  const others = words.filter((word) => !urls.includes(word))
  const names = fullNames(await translateNames(node, others, { service: 'instances' }))
  // A template never runs, so its name selects all its instances.
  return [...names.map((name) => name.replace(/@(\.\w+)$/, '@*$1')), ...urls]
}

/**
 * If the unknown unit belongs to a job, adds a hint to use `job results`. A job's unit is removed when it has finished
 * its rows of the parameter table, and its output is then in the job's results. A name with a dot may mean a host name.
 */
async function withHint(node: NodeClient, error: unknown) {
  if (!isJangadaError(error, 'JGD_UNIT_UNKNOWN')) return error
  const { unit = '' } = (error.details ?? {}) as { readonly unit?: string }
  const [, host] = /^([\w*.-]+\.[a-z]+)\.service$/.exec(unit) ?? []
  if (host !== undefined) {
    const hint = `${error.hint}. For the access log of a host name: jangada logs https://${host}`
    return new JangadaError(error.code, error.message, { hint })
  }
  const [, name] = /^(\w[\w.-]*)@/.exec(unit) ?? []
  const hint = name === undefined ? undefined : await findJobHint(node, name)
  return hint === undefined ? error : new JangadaError(error.code, error.message, { hint })
}

/** `name` may be that of a job, or of a schedule. */
async function findJobHint(node: NodeClient, name: string): Promise<string | undefined> {
  if (await node.getJob(name).catch(() => undefined))
    return `for the output of rows that have ended: jangada job results ${name} --logs`
  const listed = await node.listSchedules().catch(() => undefined)
  const job = listed?.schedules.find((each) => each.name === name)?.lastJob
  return job ? `for the output of its last run: jangada job results ${job.name} --logs` : undefined
}

/**
 * Labels each line with its unit and machine. The lines of a single unit on a single machine get no label, so that a
 * program can parse them.
 */
const labels =
  (words: readonly string[]): LogFormat['labelOf'] =>
  ({ unit, machineName }, placed) => {
    // Each line of an access log has its host name.
    if (hostOfUrl(unit) !== undefined) return machineName
    if (words.length === 1 && !words.some(isPattern) && placed.length <= 1) return undefined
    return `${containerNameOf(unit)} ${machineName}`
  }
