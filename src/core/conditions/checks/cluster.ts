/** The findings of `jangada doctor`: the checks of each machine, its conditions, and the cluster as a whole. */
import type { UnsavedData } from '../../../base/backups/omissions.ts'
import { shortIdDigits } from '../../../base/ids.ts'
import { statusOf } from '../../../base/machines/status.ts'
import { cutText, listNames } from '../../../base/text/text.ts'
import type { ConditionType, MachineRecord } from '../../records/schemas/machine.ts'
import { type Finding, finding, findingOfCondition, groupFindings } from './finding.ts'
import type { Inspection } from './inspection.ts'
import { checkMachine } from './machine.ts'
import { type JudgedRoute, outagesIn } from '../../../base/network/route-health.ts'

export interface CheckedCluster {
  readonly machines: readonly MachineRecord[]
  /** By machine id. A ready machine without an entry has not answered. */
  readonly inspections: ReadonlyMap<string, Inspection>
  /** `failureTolerance` is null without a leader. */
  readonly quorum: { readonly summary: string; readonly failureTolerance: number | null }
  readonly plannedAbsence: (machine: MachineRecord) => 'rebooting' | 'drained' | undefined
  readonly isStoreFull: boolean
  readonly hasReceivers: boolean
  readonly unsaved: UnsavedData
  readonly routes: readonly JudgedRoute[]
  /** The services and operations that have passed their deadlines. */
  readonly stalled: readonly string[]
  /** The rolling reboot and the upgrades that have failed, with the commands that continue them. */
  readonly stopped: readonly { readonly kind: string; readonly commands: string }[]
  /** The short ids of machines in unit files, each with one of its units. */
  readonly shortIds: ReadonlyMap<string, string>
}

/** The conditions under which containers cannot start, or do not work. The others are warnings. */
const errorConditions: ReadonlySet<string> = new Set<ConditionType>([
  'EngineReady',
  'EngineUnsupported',
  'ReadonlyFilesystem',
  'PoolUnwritable',
  'MountMissing',
  'NetworkUnavailable',
  'OverlayUnreachable',
  'DiskPressure',
  'InodePressure',
])
/** A stolen worker could invent any number of types of conditions. Errors are never left out for them. */
const findingsMax = 100

export function checkCluster(cluster: CheckedCluster): Finding[] {
  const ready = cluster.machines.filter((machine) => statusOf(machine) === 'ready')
  const lost = cluster.machines.filter((machine) => statusOf(machine) === 'lost')
  const of = (machines: typeof ready, check: (machine: MachineRecord) => Finding[]): Finding[] =>
    machines.flatMap((machine) =>
      check(machine).map((each) => ({
        ...withOverloadAsCause(each, machine),
        machines: [machine.name],
      })),
    )
  // A group shows the text of its first finding. The text of a restricted worker is the least trustworthy.
  const isWorker = ({ roleCeiling }: MachineRecord): number => Number(roleCeiling === 'worker')
  return groupFindings([
    ...checkWholeCluster(cluster, ready),
    ...checkApplications(cluster),
    ...checkMaintenance(cluster),
    ...checkShortIds(cluster),
    ...checkBackups(cluster.unsaved),
    ...of(namesakesIn(cluster.machines), () => [sameName]),
    ...of(lost, (machine) => [absences[cluster.plannedAbsence(machine) ?? 'lost']]),
    ...of(ready, ({ id }) => {
      const inspection = cluster.inspections.get(id)
      return inspection === undefined ? [machineSilent] : checkMachine(inspection)
    }),
    ...of(
      ready.toSorted((a, b) => isWorker(a) - isWorker(b)),
      conditionFindings,
    ),
  ]).slice(0, findingsMax)
}

/** These checks fail if a machine merely answers late. */
const timedChecks: ReadonlySet<string> = new Set([
  'MachineLost',
  'MachineSilent',
  'EngineReady',
  'OverlayUnreachable',
])

/** The finding gets another name, so that it is not grouped with those of machines that are not overloaded. */
function withOverloadAsCause(found: Finding, { conditions = [] }: MachineRecord): Finding {
  const isOverloaded = conditions.some(({ type }) => type === 'Overloaded')
  if (!isOverloaded || !timedChecks.has(found.check)) return found
  return {
    ...found,
    check: `Overloaded:${found.check}`,
    next: `lower the load of the machine, which has reported overload. Only if the problem stays: ${found.next}`,
  }
}

const machineLost = finding(
  'error',
  'MachineLost',
  'the machine sends no heartbeats',
  'check its power, its network and "journalctl -u jangada"; if it is gone: jangada machine rm NAME --force',
)
const machineInMaintenance = finding(
  'warning',
  'MachineInMaintenance',
  'the machine is drained, and sends no heartbeats',
  'switch it on; then: jangada machine undrain NAME',
)
const machineRebooting = finding(
  'warning',
  'MachineRebooting',
  'the machine reboots in its turn',
  'wait until it is back: jangada status',
)
const absences = { lost: machineLost, drained: machineInMaintenance, rebooting: machineRebooting }
const machineSilent = finding(
  'error',
  'MachineSilent',
  'the machine sends heartbeats, but did not answer in time, so it was not checked',
  'check its load with "uptime". If that is low, open its TCP ports 7381 and 7382 to the other machines, or read its "journalctl -u jangada"',
)

const sameName = finding(
  'warning',
  'DuplicateName',
  'another machine has the same name, so commands need its id',
  'change the host name of one of them, or the file "name" in its state directory if there is one, and restart its node',
)

function namesakesIn(machines: readonly MachineRecord[]): MachineRecord[] {
  const current = machines.filter(({ status }) => status !== 'left')
  const groups = [...Map.groupBy(current, ({ name }) => name).values()]
  return groups.filter((group) => group.length > 1).flat()
}

/** A worker is not trusted, so its remedy must not look like the cluster's own. */
const conditionFindings = ({ name, roleCeiling, conditions = [] }: MachineRecord): Finding[] =>
  conditions.map(({ type, message, remedy = '' }) =>
    findingOfCondition(
      errorConditions.has(type) ? 'error' : 'warning',
      cutText(type, 64),
      { message: `${name} reports: ${message}`, remedy },
      roleCeiling === 'worker' ? `the worker ${name} suggests: ` : '',
    ),
  )

function* checkWholeCluster(
  { quorum: { summary, failureTolerance }, isStoreFull, hasReceivers }: CheckedCluster,
  ready: readonly MachineRecord[],
): Generator<Finding> {
  if (failureTolerance === null || failureTolerance < 0) {
    const next = 'bring the voters back; if they are gone: jangada cluster recover --help'
    yield finding('error', 'QuorumLost', `the cluster accepts no changes: ${summary}`, next)
  } else if (failureTolerance === 0) {
    const problem = `if a voter fails, the cluster accepts no changes: ${summary}`
    const next = 'bring silent voters back, or join more: jangada token add --voter'
    yield finding('warning', 'QuorumAtRisk', problem, next)
  }
  if (isStoreFull) yield finding('error', 'StoreFull', 'the store is full', 'jangada kv quota')
  if (!hasReceivers) {
    const next = 'jangada alert receiver add --help'
    yield finding('warning', 'NoAlertReceiver', 'alerts are sent to nobody', next)
  }
  const versions = [...new Set(ready.map(({ version }) => cutText(version, 64)))].toSorted()
  if (versions.length > 1) {
    const problem = `the machines run different versions of Jangada: ${listNames(versions)}`
    yield finding('warning', 'MixedVersions', problem, 'jangada cluster upgrade status')
  }
}

/** All routes share one finding, so that they cannot displace those of the machines. It ends up in bug reports, so it has no host name. */
function* checkApplications({ routes, stalled }: CheckedCluster): Generator<Finding> {
  const [first, ...others] = outagesIn(routes)
  if (first?.cause !== undefined) {
    const more = others.length === 0 ? '' : `; "jangada hosts" lists ${others.length} more`
    const problem = `a host name of ${first.owner} is ${first.state}: ${first.cause.text}${more}`
    yield finding(
      'error',
      first.state === 'down' ? 'HostDown' : 'HostErrors',
      problem,
      first.cause.next,
    )
  }
  if (stalled.length > 0)
    yield finding('warning', 'Stalled', `no progress with ${listNames(stalled)}`, 'jangada status')
}

/** The reason may be the text of a worker, so the finding only says where to read it. */
function* checkMaintenance({ stopped }: CheckedCluster): Generator<Finding> {
  for (const { kind, commands } of stopped) {
    const status = kind === 'reboot' ? 'jangada machine reboot' : 'jangada cluster upgrade status'
    const next = `correct what "${status}" shows, and run ${commands}`
    yield finding('warning', `MaintenanceStopped:${kind}`, `the rolling ${kind} has stopped`, next)
  }
}

function* checkBackups({ hasTarget, volumes, leftOut }: UnsavedData): Generator<Finding> {
  const add = 'jangada backup add TARGET'
  if (volumes.length > 0) {
    const problem = `these volumes have no current backup: ${listNames(volumes)}`
    yield finding('warning', 'NoBackup', problem, hasTarget ? 'jangada backup run' : add)
  }
  // Bug reports include the findings, so these do not quote the paths of a unit file.
  const owners = new Set(leftOut.map(({ name }) => name.replace(/:\/.*/s, '')))
  if (owners.size > 0) {
    const problem = `backups cannot have all data of ${listNames([...owners].toSorted())}`
    const next = `"${add}" names the data and the remedy; --exclude accepts the risk`
    yield finding('warning', 'DataOutsideBackups', problem, next)
  }
}

/** A submission refuses such an id, but the second machine may have joined later. */
function* checkShortIds({ machines, shortIds }: CheckedCluster): Generator<Finding> {
  const current = machines.filter(({ status }) => status !== 'left')
  for (const [short, matching] of Map.groupBy(current, ({ id }) => id.slice(0, shortIdDigits))) {
    const unit = shortIds.get(short)
    if (unit === undefined || matching.length === 1) continue
    const problem = `more than one machine matches ${short} in the file of ${unit}`
    const next = `write the whole id: ${listNames(matching.map(({ id, name }) => `${id} (${name})`))}`
    yield finding('error', `AmbiguousMachineId:${short}`, problem, next)
  }
}
