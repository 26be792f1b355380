/** The cluster as one audience may see it, grouped and counted once for all pages. */
import { subStateText } from '../../../base/sub-state.ts'
import type { MachineRecord } from '../../../core/records/schemas.ts'
import type { ClusterRecords } from '../../cluster-state/cluster-records.ts'
import type { PublicEvent, UnitRow } from '../answers.ts'
import { hasAccess, type Rights, visibleTo } from '../rights.ts'
import { eventRow } from '../rows.ts'
import type { LiveCluster, LiveUnit } from './live-cluster.ts'
import { byName } from './names.ts'
import type { Health } from './views.ts'

/** The rows of a machine or of a service, by name. */
export interface Group {
  readonly rows: UnitRow[]
  readonly counts: Record<Health, number>
}

export interface Overview {
  /** Has the records that belong to no unit. */
  readonly records: ClusterRecords
  /** Sorted by name, without the machines that have left. */
  readonly machines: readonly MachineRecord[]
  readonly unitCounts: Readonly<Record<Health, number>>
  readonly byMachine: ReadonlyMap<string, Group>
  /** By the name of a template, or of a unit that is no instance; sorted. */
  readonly byService: ReadonlyMap<string, Group>
  /** The audience sees only some units or machines. */
  readonly isLimited: boolean
  unit(name: string): LiveUnit | undefined
  /** Newest first. */
  events(): readonly PublicEvent[]
}

export const emptyGroup = (): Group => ({
  rows: [],
  counts: { good: 0, waiting: 0, bad: 0, off: 0 },
})

const failingSubStates = new Set(['auto-restart', 'crash-pause'])

export function healthOf({ active, sub, health, desired }: UnitRow): Health {
  if (active === 'failed' || active === 'unknown' || health === 'unhealthy') return 'bad'
  if (failingSubStates.has(sub)) return 'bad'
  if (active === 'active') return health === 'starting' ? 'waiting' : 'good'
  if (active !== 'inactive') return 'waiting'
  return desired === 'launched' && sub !== 'dead' ? 'waiting' : 'off'
}

export function stateTextOf(row: UnitRow): string {
  if (row.sub === 'dead') return row.desired === 'launched' && row.ended ? 'finished' : 'stopped'
  if (row.sub === 'unplaced') return 'not placed'
  if (row.sub === 'lost') return 'machine lost'
  return subStateText(row).replaceAll(',', ', ')
}

export function machineHealthOf({ status, drain, conditions = [] }: MachineRecord): Health {
  if (status !== 'ready') return 'bad'
  if (conditions.length > 0) return 'waiting'
  return drain === undefined ? 'good' : 'off'
}

/** Takes a few milliseconds for 50,000 units. `rights` matter only if they have limits. */
export function overviewOf(live: LiveCluster, rights: Rights): Overview {
  const isLimited = rights.limits !== undefined
  const mayKnow = ({ name, record }: LiveUnit): boolean =>
    hasAccess(rights, name, record) &&
    (record !== undefined || rights.limits?.machines === undefined)
  const units = isLimited ? live.sortedUnits.filter(mayKnow) : live.sortedUnits
  const records = live.recordsOf(isLimited ? units.map(({ name }) => name) : [])
  const { visible, visibleEvents } = visibleTo(rights, records)
  const all = emptyGroup()
  const [byMachine, byService] = [new Map<string, Group>(), new Map<string, Group>()]
  for (const { service, rows } of units) {
    const group = groupOf(byService, service)
    for (const row of rows) {
      const health = healthOf(row)
      all.counts[health] += 1
      addRow(group, row, health)
      if (row.machine !== null) addRow(groupOf(byMachine, row.machine), row, health)
    }
  }
  return {
    ...{ records: visible, unitCounts: all.counts, byMachine, byService, isLimited },
    machines: [...visible.machines.values()]
      .filter(({ status }) => status !== 'left')
      .toSorted(byName),
    unit: (name) => [live.unit(name)].find((unit) => unit !== undefined && mayKnow(unit)),
    events: once(() => visibleEvents(newestEvents(live))),
  }
}

const newestEvents = ({ events }: LiveCluster): PublicEvent[] =>
  [...events.items.values()]
    .toSorted((a, b) => b.createRevision - a.createRevision)
    .map(({ value }) => eventRow(value))

function groupOf(groups: Map<string, Group>, name: string): Group {
  let group = groups.get(name)
  if (group === undefined) groups.set(name, (group = emptyGroup()))
  return group
}

function addRow({ rows, counts }: Group, row: UnitRow, health: Health): void {
  rows.push(row)
  counts[health] += 1
}

function once<T extends object>(compute: () => T): () => T {
  let value: T | undefined
  return () => (value ??= compute())
}
