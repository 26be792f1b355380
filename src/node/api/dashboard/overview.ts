/** The part of the cluster that viewers with the same permissions may see. */
import { runWithoutYielding } from '../../../base/concurrency/parts.ts'
import { serviceNameOf } from '../../../base/units/projects.ts'
import type { JobRecord } from '../../../core/records/schemas/job.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import { isRebooting } from '../../../core/upgrade/maintenance.ts'
import type { ClusterRecords } from '../../cluster-state/cluster-records.ts'
import type { ServiceRow } from '../services/response-schemas.ts'
import { markScheduled, serviceRow } from '../services/rows.ts'
import {
  hasAccess,
  hasJobAccess,
  type Permissions,
  visibleTo,
} from '../../workloads/permissions.ts'
import type { LiveCluster, DashboardEvent } from './live-cluster.ts'
import { type ListedUnit, UnitGroups } from './unit-groups.ts'

export interface Overview {
  /** The unit records in here are incomplete. Read only the other records, such as machines. */
  readonly records: ClusterRecords
  /** Sorted by name, without the machines that have left. */
  readonly machines: readonly MachineRecord[]
  /** The ids of the machines that are silent because they reboot in their turn. */
  readonly rebooting: ReadonlySet<string>
  /** The visible units and their health counts, by service and by machine. */
  readonly unitIndex: UnitGroups
  /** True if the viewers may see only some units or machines. */
  readonly isLimited: boolean
  unit(name: string): ListedUnit | undefined
  /** The visible services of projects that have no unit, because they are new or were scaled to 0. */
  readonly emptyServices: readonly string[]
  /** The leader's verdict on a service, as the API returns it. Undefined if the leader judges none of this name. */
  readonly statusOf: (service: string) => ServiceRow | undefined
  /** The service need not exist. */
  maySeeService(name: string): boolean
  maySeeJob(job: JobRecord): boolean
  /** Newest first. */
  events(): readonly DashboardEvent[]
}

/**
 * `permissions` matter only if they are limited to some units or machines. In that case, the access to every unit is
 * checked, which is slower.
 */
export function overviewOf(live: LiveCluster, permissions: Permissions): Overview {
  const isLimited = permissions.limits !== undefined
  // Without a unit's record, there is no way to tell which machines the unit may run on. So hide the unit from a viewer
  // who is limited to some machines.
  const maySee = ({ name, record }: Pick<ListedUnit, 'name' | 'record'>): boolean =>
    hasAccess(permissions, name, record) &&
    (record !== undefined || permissions.limits?.machines === undefined)
  const units = isLimited ? live.units.sorted.filter(maySee) : live.units.sorted
  const ownUnits = isLimited ? units.flatMap(({ record }) => record ?? []) : []
  const { visible, visibleEvents } = visibleTo(permissions, {
    ...live.shared,
    units: new Map(ownUnits.map((unit) => [unit.name, unit])),
    placements: [],
    leaving: [],
    crashes: new Map(),
    states: new Map(),
  })
  let events: readonly DashboardEvent[] | undefined
  const unitIndex = isLimited ? groupsOf(units) : live.units.groups
  const machines = [...visible.machines.values()].filter(({ status }) => status !== 'left')
  const { maintenance } = live
  return {
    records: visible,
    isLimited,
    machines,
    rebooting: new Set(
      machines.filter((each) => isRebooting(each, maintenance)).map(({ id }) => id),
    ),
    unitIndex,
    unit: (name) => [live.units.get(name)].find((unit) => unit !== undefined && maySee(unit)),
    emptyServices: live.model.projects.values
      .flatMap(({ name, history }) =>
        (history.at(-1)?.services ?? []).map((each) => serviceNameOf(name, each)),
      )
      .filter(
        (name) => !live.units.groups.services.has(name) && maySee({ name, record: undefined }),
      ),
    statusOf: (name) => {
      const service = live.model.services.get(name)
      const status = live.model.statuses.get(name)
      const isJudged = status !== undefined || service?.value.kind === 'counted'
      // The verdict would tell a viewer of some instances about the others.
      if (!isJudged || !hasAccess(permissions, name)) return undefined
      return markScheduled(serviceRow(name, service, status?.value), live.schedules)
    },
    maySeeService: (name) => unitIndex.services.has(name) || maySee({ name, record: undefined }),
    maySeeJob: (job) => job.desired !== 'removed' && hasJobAccess(permissions, job.name, job),
    events: () => (events ??= visibleEvents(live.newestEvents)),
  }
}

function groupsOf(units: readonly ListedUnit[]): UnitGroups {
  const groups = new UnitGroups()
  for (const unit of units) groups.count(unit, 1)
  runWithoutYielding(groups.regroup(units))
  return groups
}
