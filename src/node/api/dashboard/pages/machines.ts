/** The pages about machines: the list, one machine, and the members. */
import { memoize } from '../../../../base/collections/memoize.ts'
import { JangadaError } from '../../../../base/errors.ts'
import type { MachineRecord } from '../../../../core/records/schemas/machine.ts'
import type { MachineLoads } from '../../../metrics/messages.ts'
import type { QuorumResponse, QuorumRow } from '../../response-schemas.ts'
import { memberRows } from '../../rows.ts'
import { healthOf, machineHealthOf, problemsFirst } from '../health.ts'
import { byName } from '../names.ts'
import type { MachineItem, MachinePage, MachineTile, MachinesPage, MembersPage } from '../views.ts'
import { graphsOf, metricsMaxAgeMs } from './graphs.ts'
import { jobsOnMachine } from './jobs.ts'
import { instancesOf, latestEvents, matches, pageOf, type PageSource } from './source.ts'
import { withRemedy } from '../../../../base/text/reasons.ts'

type Loads = ReadonlyMap<string, MachineLoads['machines'][number]>
const byMachine = memoize(
  ({ machines }: MachineLoads): Loads => new Map(machines.map((load) => [load.machine, load])),
)

function loadsOf(source: PageSource): Loads {
  const request = { url: '/v1/metrics/loads', maxAgeMs: metricsMaxAgeMs }
  const { value } = source.getCached<MachineLoads>(request)
  return value === undefined ? new Map() : byMachine(value)
}

function stateOf(machine: MachineRecord, rebooting: ReadonlySet<string>): string {
  const { id, status, drain, power, conditions = [] } = machine
  if (rebooting.has(id)) return 'rebooting'
  if (power !== undefined) return status === 'ready' ? 'switching off' : power.state
  if (status !== 'ready') return status
  const texts = conditions.map(({ type, status: isTrue }) => (isTrue ? type : `not ${type}`))
  return [...(drain === undefined ? [] : ['draining']), ...texts].join(', ') || 'ready'
}

function rolesOf({ overview, member }: PageSource): ReadonlyMap<string, MachineTile['role']> {
  return new Map(
    memberRows(overview.records, member).map(({ machineId, role, isLeader }) => [
      machineId,
      isLeader ? 'leader' : role === 'voter' ? role : 'standby',
    ]),
  )
}

const percentOf = (part: number | undefined, whole: number): number | null =>
  part === undefined || whole === 0 ? null : Math.min(100, Math.round((100 * part) / whole))

/** Returns a builder function, so that the roles and loads are looked up only once for all machines. */
export function machineTileBuilder(source: PageSource): (machine: MachineRecord) => MachineTile {
  const roles = rolesOf(source)
  const loads = loadsOf(source)
  const { rebooting } = source.overview
  return (machine) => {
    const { id, name, status, cpus, memoryBytes } = machine
    const load = status === 'ready' ? loads.get(id) : undefined
    return {
      id,
      name,
      health: machineHealthOf(machine, rebooting),
      state: stateOf(machine, rebooting),
      role: roles.get(id) ?? 'worker',
      cpu: percentOf(load?.cpuCores, cpus),
      memory: percentOf(load?.memoryBytes, memoryBytes),
      units: source.overview.unitIndex.onMachine(id),
      jobInstances: jobsOnMachine(source, id).reduce((sum, { instances }) => sum + instances, 0),
    }
  }
}

const labelsOf = ({ metadata }: MachineRecord): string[] =>
  Object.entries(metadata).map(([name, value]) => `${name}=${value}`)

const itemOf = (machine: MachineRecord, tile: MachineTile): MachineItem => ({
  ...tile,
  address: machine.address,
  labels: labelsOf(machine),
})

export function machinesPage(source: PageSource): MachinesPage {
  const { query, overview } = source
  const tileOf = machineTileBuilder(source)
  const health = (machine: MachineRecord) => machineHealthOf(machine, overview.rebooting)
  const listed = overview.machines.filter((machine) =>
    matches(query, health(machine), () => [
      machine.name,
      machine.id,
      machine.address,
      stateOf(machine, overview.rebooting),
      ...labelsOf(machine),
    ]),
  )
  const sorted = problemsFirst(listed, health)
  return {
    kind: 'machines',
    machines: pageOf(sorted, query.page, (machine) => itemOf(machine, tileOf(machine))),
  }
}

export function machinePage(source: PageSource): MachinePage {
  const { query, overview, scope } = source
  const machine = overview.machines.find(({ id, name }) => query.name === id || query.name === name)
  if (machine === undefined) {
    throw new JangadaError('JGD_NOT_FOUND', `the cluster has no machine ${query.name ?? ''}`, {
      hint: 'it may have left the cluster',
    })
  }
  const { id, version, cpus, memoryBytes, durable, statusSinceMs, conditions = [] } = machine
  const { imageDate, architecture } = machine
  const rows = overview.unitIndex.rowsOn(id)
  const isPublic = scope === 'public'
  return {
    kind: 'machine',
    machine: itemOf(machine, machineTileBuilder(source)(machine)),
    isDraining: machine.drain !== undefined,
    conditions: conditions.map((each) => ({
      type: each.type,
      text: isPublic ? each.reason : withRemedy(each),
    })),
    system: isPublic
      ? undefined
      : {
          version,
          architecture,
          cpus,
          memoryBytes,
          hasDisk: durable,
          imageDate,
          sinceMs: statusSinceMs,
        },
    instances: instancesOf(source, problemsFirst(rows, healthOf)),
    jobs: jobsOnMachine(source, id).toSorted(byName),
    events: latestEvents(source, (event) => event.machine === id),
    graphs: graphsOf(source, '/v1/machines/:machine', { machine: id }),
  }
}

export function membersPage(source: PageSource): MembersPage {
  const { overview, member, scope } = source
  const { value: quorum } =
    scope === 'public'
      ? {}
      : source.getCached<QuorumResponse>({ url: '/v1/quorum', maxAgeMs: 2000 })
  const roles = rolesOf(source)
  return {
    kind: 'members',
    term: member.term,
    summary: quorum?.summary ?? '',
    members: memberRows(overview.records, member).map(({ id, machineId, name, address }) => {
      const status = overview.records.machines.get(machineId)?.status ?? 'left'
      const state = overview.rebooting.has(machineId) ? 'rebooting' : status
      const report = quorum?.members.find((each) => each.id === id)
      return {
        id,
        address,
        state,
        machine: { id: machineId, name },
        role: roles.get(machineId) ?? 'standby',
        health: memberHealthOf(state, report),
        progress: report === undefined ? '' : progressOf(report),
      }
    }),
  }
}

function memberHealthOf(
  state: MachineRecord['status'] | 'rebooting',
  report: QuorumRow | undefined,
): MachineTile['health'] {
  if (state === 'rebooting') return 'waiting'
  if (state !== 'ready') return 'bad'
  return report?.isReachable === false ? 'waiting' : 'good'
}

function progressOf({ isReachable, silentMs, lagEntries }: QuorumRow): string {
  if (isReachable === null) return ''
  if (!isReachable) return `silent for ${Math.round((silentMs ?? 0) / 1000)} s`
  return lagEntries === 0 ? 'up to date' : `${lagEntries} entries behind`
}
