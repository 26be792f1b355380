import { isJangadaError } from '../../../base/errors.ts'
import { shellSafeMachineName } from '../../../base/machines/argument.ts'
import { imageAgeDays } from '../../../base/machines/image-manifest.ts'
import { listNames } from '../../../base/text/text.ts'
import type { PublicUnitRow, UnitRow, VolumeRow } from '../../../node/api/response-schemas.ts'
import type { StatusReport } from '../../../node/api/status/response-schemas.ts'
import { defineCommand } from '../command.ts'
import { agoText, countText, durationText, sizeText } from '../format.ts'
import { addressText } from '../network/addresses.ts'
import { encryptionText } from '../network/encryption.ts'
import { type NodeClient, openNode } from '../node-client.ts'
import { wholeNumber, optionalWords } from '../options.ts'
import { formatColumns, printResult } from '../output.ts'
import { printUnitStatus } from '../units/unit-status.ts'
import {
  serviceCounts,
  serviceProblems,
  servicesInProgress,
  serviceWarnings,
} from './service-lines.ts'
import { outagesIn } from '../../../base/network/route-health.ts'
import { outageLines } from '../network/hosts.ts'
import type { HostRow } from '../../../node/api/network/hosts.ts'
import type { OperationRow } from '../../../node/api/status/operations.ts'

const eventsShown = 5
const linesMax = 10_000

export const status = defineCommand({
  command: 'status [units..]',
  describe: 'Show the status of the cluster, or of units',
  builder: (yargs) =>
    yargs
      .positional(
        'units',
        optionalWords(
          'Projects, services, containers, units or patterns; by default the whole cluster',
        ),
      )
      .options({
        lines: {
          alias: 'n',
          default: 10,
          ...wholeNumber('Lines of output to show for each unit (default 10)', 0, linesMax),
        },
      })
      .example([
        ['$0 status', ''],
        ['$0 status web', ''],
      ]),
  handler: async (args) => {
    const { environment, units, lines } = args
    if (units.length > 0) return printUnitStatus(args, units, lines)
    const node = openNode(args)
    const report = await readStatus(node, !args.json)
    const details = await readDetails(node, report, !args.json)
    const { hosts = null, operations = null } = details
    const result = { ...report, hosts, operations }
    printResult(args, result, clusterLines(report, details, environment.wallMs()))
  },
})

/** Anonymous callers and callers with the scope `monitor` get only the public fields of units. */
type Report = StatusReport<PublicUnitRow & Partial<UnitRow>>

/**
 * On a restricted worker, even root needs a token for `/v1/status`. Without one, this function reads the public status
 * instead.
 */
async function readStatus(node: NodeClient, brief: boolean): Promise<Report> {
  try {
    return await node.getStatus({ brief })
  } catch (error) {
    if (!isJangadaError(error, 'JGD_UNAUTHENTICATED')) throw error
    const report = await node.getPublicStatus()
    // The cluster setting `status` can limit the public status to counts. This report needs more than that.
    if (!('units' in report)) throw error
    const own = await node.getNode()
    return { ...report, node: { ...own, role: 'worker' } }
  }
}

/** The status is printed without a detail if the cluster has no answer, or the caller may not ask. */
interface Details {
  readonly whatIf?: readonly string[][]
  readonly hosts?: readonly HostRow[] | undefined
  readonly operations?: readonly OperationRow[] | undefined
  /** Read only while a machine is lost. */
  readonly volumes?: readonly VolumeRow[] | undefined
}

function ignoreRefusal(error: unknown): undefined {
  if (!isJangadaError(error)) throw error
}

/** A node without a quorum may reach no member, and each request would then wait for one. */
async function readDetails(
  node: NodeClient,
  report: Report,
  withWhatIf: boolean,
): Promise<Details> {
  if (report.stale !== false) return {}
  const hasLostMachine = report.machines.some((machine) => machine.status === 'lost')
  return {
    whatIf: withWhatIf ? await readWhatIfRows(node, report) : [],
    hosts: (await node.listHosts().catch(ignoreRefusal))?.hosts,
    operations: (await node.listOperations().catch(ignoreRefusal))?.operations,
    volumes: hasLostMachine ? (await node.listVolumes().catch(ignoreRefusal))?.volumes : [],
  }
}

async function readWhatIfRows(node: NodeClient, { leader }: Report): Promise<string[][]> {
  if (leader === null) return []
  const summary = await node.getLossSummary().catch(ignoreRefusal)
  if (summary?.last === undefined) return []
  const { critical, ageMs, isCurrent } = summary.last
  const age = `as of ${durationText(ageMs)} ago`
  const next = 'see jangada machine what-if'
  const loss = `the loss of ${listNames(critical, ' or ')}`
  if (!isCurrent) {
    const before = critical.length === 0 ? 'no problem' : `a problem with ${loss}`
    return [['what if', `not checked since the last change (${before} ${age}); ${next}`]]
  }
  if (critical.length > 0) return [['what if', `does not survive ${loss}, ${age}; ${next}`]]
  return [['what if', `survives the loss of any one machine, ${age}`]]
}

function storeText({ store: { usedBytes, userQuotaBytes, fullSinceMs } }: Report): string {
  const full = fullSinceMs === null ? '' : ', FULL'
  if (usedBytes === null || userQuotaBytes === null) return `unknown${full}`
  return `${sizeText(usedBytes)} of ${sizeText(userQuotaBytes)}${full}`
}

function backupText(backup: Report['backups'][number], nowMs: number): string {
  const { startedMs, verifiedMs, hasFailed } = backup
  if (startedMs === null) return 'none yet'
  // An earlier verification says nothing about a target that has failed since.
  if (hasFailed) return `${agoText(startedMs, nowMs)}, but the target has a failure`
  const verified = verifiedMs === null ? 'never verified' : `verified ${agoText(verifiedMs, nowMs)}`
  return `${agoText(startedMs, nowMs)}, ${verified}`
}

function clusterLines(report: Report, details: Details, nowMs: number): string[] {
  const { whatIf = [], hosts = [], volumes = [], operations } = details
  const { node, leader, members, machines, services, units, events } = report
  const voters = members.filter(({ role }) => role === 'voter')
  const ready = machines.filter((machine) => machine.status === 'ready')
  const off = machines.filter((machine) => machine.status === 'off')
  const offText = off.length === 0 ? '' : `, ${off.length} off`
  const draining = ready.filter(({ id }) => report.maintenance.drained.includes(id))
  const drainingText = draining.length === 0 ? '' : ` (${draining.length} draining)`
  const quorum = report.stale === false ? 'quorum' : 'no quorum'
  const encryption = encryptionText(machines)
  const rows = [
    ['cluster', report.cluster],
    ['node', `${node.name} (${node.role}), version ${node.version}`],
    ['leader', leader === null ? 'unknown' : `${leader.name ?? leader.memberId}`],
    ['voters', `${voters.map(({ name }) => name).join(', ')} (${quorum}, term ${report.term})`],
    ['machines', `${ready.length} of ${machines.length} ready${drainingText}${offText}`],
    ...report.systemImages.map(({ date, machines: count }) => [
      'system image',
      `${date}, ${countText(imageAgeDays(date, nowMs), 'day')} old, on ${countText(count, 'machine')}`,
    ]),
    ...report.addresses.map((row) => ['address', addressText(row)]),
    ...serviceCounts(services),
    ...jobRows(units),
    ...(encryption === undefined ? [] : [['overlay', encryption]]),
    ...report.backups.map((each) => ['backup', backupText(each, nowMs)]),
    ...whatIf,
    ['store', storeText(report)],
    ['revision', String(report.revision)],
  ]
  const recentEvents = events
    .slice(-eventsShown)
    .map(({ atMs, message }) => `${agoText(atMs, nowMs).padEnd(12)} ${message}`)
  return [
    ...formatColumns(rows),
    ...section('problems', [
      ...outagesIn(hosts).flatMap(outageLines),
      ...clusterProblems(report, volumes),
      ...operationLines(operations ?? [], true, nowMs),
      ...serviceProblems(services, nowMs),
    ]),
    ...section('in progress', [
      ...(operations
        ? operationLines(operations, false, nowMs)
        : maintenanceLines(report, 'running', 'is not complete')),
      ...rebootingLines(report),
      ...servicesInProgress(services, nowMs),
    ]),
    ...section('warnings', serviceWarnings(services, machines, nowMs)),
    ...section('recent events', recentEvents),
  ]
}

const section = (title: string, lines: readonly string[]): string[] =>
  lines.length === 0 ? [] : ['', `${title}:`, ...lines.map((line) => `  ${line}`)]

/** Waiting or failed job instances are not listed as problems, because their job handles them. */
function jobRows(units: Report['units']): string[][] {
  const instances = units.filter(({ job, desired }) => job !== undefined && desired === 'launched')
  if (instances.length === 0) return []
  const names = [...new Set(instances.flatMap(({ job }) => job ?? []))]
  const placed = instances.filter(({ machine }) => machine !== null).length
  return [['jobs', `${listNames(names)}: ${placed} of ${instances.length} instances placed`]]
}

const maintenanceLines = (
  { maintenance }: Report,
  state: 'running' | 'failed',
  text: string,
): string[] => [
  ...(maintenance.reboot === state
    ? [`the rolling reboot ${text}; see jangada machine reboot`]
    : []),
  ...(maintenance.upgrade === state
    ? [`the upgrade ${text}; see jangada cluster upgrade status`]
    : []),
]

function operationLines(
  all: readonly OperationRow[],
  areStalled: boolean,
  nowMs: number,
): string[] {
  const state = areStalled ? 'makes no progress' : 'is not complete'
  return all
    .filter(({ isStalled }) => isStalled === areStalled)
    .map(
      ({ title, sinceMs, next }) =>
        `${title} ${state} (began ${agoText(sinceMs, nowMs)}); see ${next}`,
    )
}

const rebootingLines = (report: Report): string[] =>
  report.machines
    .filter(({ id }) => report.maintenance.rebooting.includes(id))
    .map(({ name }) => `${name} reboots in its turn`)

const hasReadyCopy = ({ copies }: VolumeRow): boolean =>
  copies?.standbys.some(({ isReady, ageMs }) => isReady && ageMs !== undefined) === true

/** What to do if a lost machine, which owns `volumes`, does not come back. */
function remedyFor(machine: string, volumes: readonly VolumeRow[]): string {
  const copied = volumes.filter(hasReadyCopy)
  const manual = copied.find(({ copies }) => copies?.policy.failover === undefined)
  if (manual) return `continue with a copy of its data: jangada volume failover ${manual.name}`
  if (copied[0])
    return `wait for the automatic failover of ${copied[0].name}. If it cannot happen, "jangada alerts" says why`
  return `remove it with "jangada machine rm ${machine} --force"`
}

const absenceProblems = (
  { machines, maintenance }: Report,
  volumes: readonly VolumeRow[],
): string[] =>
  machines.flatMap((machine) => {
    if (machine.status !== 'lost' || maintenance.rebooting.includes(machine.id)) return []
    const argument = shellSafeMachineName(machine)
    const own = volumes.filter((each) => each.machine === machine.id)
    return maintenance.drained.includes(machine.id)
      ? `${machine.name} is drained, and sends no heartbeats: switch it on, then run "jangada machine undrain ${argument}"`
      : `${machine.name} is lost: start it again, or ${remedyFor(argument, own)}`
  })

function clusterProblems(report: Report, volumes: readonly VolumeRow[]): string[] {
  const { stale, store, machines, addresses, backups } = report
  const ready = machines.filter((machine) => machine.status === 'ready')
  return [
    ...(stale === false
      ? []
      : ['this node reaches no quorum, so nothing can change or move; see jangada cluster quorum']),
    ...(store.fullSinceMs === null
      ? []
      : ['the store is full or almost full, and refuses writes; see jangada kv quota']),
    ...addresses
      .filter(({ holder }) => holder === null)
      .map(({ address }) => `no machine can hold ${address}; see jangada docs addresses`),
    ...(backups.some(({ hasFailed }) => hasFailed)
      ? ['a backup, its verification or its cleanup has failed; see jangada backup ls']
      : []),
    ...maintenanceLines(report, 'failed', 'has stopped'),
    ...absenceProblems(report, volumes),
    ...ready.flatMap((machine) =>
      machine.conditions.map(
        ({ type, status: value, reason }) =>
          `${machine.name}: ${type}=${value} (${reason}); see jangada machine show ${shellSafeMachineName(machine)}`,
      ),
    ),
  ]
}
