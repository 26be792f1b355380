/**
 * Two kinds of records that accompany placements. A leaving record reserves a unit's capacity on its old machine
 * until its container is gone. A volume record says which machine holds a volume.
 */
import type { MachineId, Revision, UnitName } from '../../../base/ids.ts'
import { hostPathsVolumeOf, isHostPathsVolume } from '../../../base/units/resources.ts'
import { clusterSettings, leavingUnits, volumes } from '../../../core/records/keyspace.ts'
import type { Stored } from '../../../core/records/record.ts'
import type { ClusterSettingsRecord } from '../../../core/records/schemas/cluster.ts'
import type {
  LeavingRecord,
  PlacementRecord,
  VolumeRecord,
} from '../../../core/records/schemas/unit.ts'
import type { SchedulerUnit } from '../../../core/placement/types.ts'
import type { Compare, Operation } from '../../../core/store/types.ts'
import { unchanged } from '../../cluster-state/record-access.ts'
import { ChangeTrackingView } from '../../cluster-state/record-view.ts'
import type { ControllerContext } from '../context.ts'

/** Operations that are committed only if all of `compare` are true. */
export interface GuardedWrites {
  readonly compare: readonly Compare[]
  readonly then: readonly Operation[]
}

export class ResourceRecords {
  readonly #context: ControllerContext
  readonly leaving: ChangeTrackingView<LeavingRecord, [string, string]>
  readonly volumes: ChangeTrackingView<VolumeRecord, [string, string]>
  /** The power controller reads its settings here. */
  readonly settings: ChangeTrackingView<ClusterSettingsRecord, ['cluster']>
  /** Keys of the volume records that the current plan has written. */
  readonly #writtenVolumes = new Set<string>()

  constructor(context: ControllerContext, onChange: () => void) {
    this.#context = context
    this.leaving = new ChangeTrackingView(leavingUnits, onChange)
    this.volumes = new ChangeTrackingView(volumes, onChange)
    this.settings = new ChangeTrackingView(clusterSettings, onChange)
  }

  get records(): {
    readonly leaving: readonly LeavingRecord[]
    readonly volumes: readonly VolumeRecord[]
  } {
    return { leaving: this.leaving.values, volumes: this.volumes.values }
  }

  startPlan(): void {
    this.#writtenVolumes.clear()
  }

  /**
   * Whether the view already contains the volume records that were created by `then`, committed at `revision`. The
   * next plan needs those records.
   */
  hasVolumesOf(then: readonly Operation[], revision: Revision): boolean {
    const createsVolumes = then.some(
      (each) => each.kind === 'put' && each.key.startsWith(volumes.prefix),
    )
    return !createsVolumes || (this.volumes.revision ?? 0) >= revision
  }

  /** Guards that fail if one of the unit's volumes is locked or moved after the plan was made. */
  volumeGuards(machine: MachineId, needs: SchedulerUnit['needs'] | undefined): Compare[] {
    const records = (needs?.volumes ?? []).flatMap((name) => this.volumes.get(machine, name) ?? [])
    return records.map((record) => unchanged(record.key, record))
  }

  reserveUntilGone(placement: PlacementRecord): Operation[] {
    return reserveUntilGone(placement, this.#context.clock.wallMs())
  }

  /**
   * The writes that go with a new placement: they delete the unit's leaving record for this machine, and create its
   * missing volume records. If the unit's host paths no longer tie it, they also delete the record of those paths.
   * Otherwise a later file that ties the unit again would send it back to outdated data.
   */
  writesForPlacement(
    unit: UnitName,
    machine: MachineId,
    needs: SchedulerUnit['needs'] | undefined,
  ): GuardedWrites {
    const leavingRecord = this.leaving.get(machine, unit)
    const pathRecords = needs?.hasUntiedPaths
      ? [...this.volumes.items.values()].filter(
          ({ value }) => value.name === hostPathsVolumeOf(unit),
        )
      : []
    const deletions = [leavingRecord ?? [], pathRecords]
      .flat()
      .map(({ key }): Operation => ({ kind: 'delete', key }))
    const volumeWrites = this.#newVolumeRecords(unit, machine, needs)
    return { compare: volumeWrites.compare, then: [...deletions, ...volumeWrites.then] }
  }

  /**
   * Creates a record for each of the unit's volumes that lacks one. A record is missing if the unit is new, or if its
   * volumes have changed.
   */
  #newVolumeRecords(
    unit: UnitName,
    machine: MachineId,
    needs: SchedulerUnit['needs'] | undefined,
  ): GuardedWrites {
    const compare: Compare[] = []
    const then: Operation[] = []
    for (const name of needs?.volumes ?? []) {
      const key = volumes.key(machine, name)
      const record: Stored<VolumeRecord> | undefined = this.volumes.get(machine, name)
      compare.push(unchanged(key, record))
      if (record !== undefined || this.#writtenVolumes.has(key)) continue
      this.#writtenVolumes.add(key)
      const sinceMs = this.#context.clock.wallMs()
      const driver = isHostPathsVolume(name) ? 'host-path' : 'local'
      then.push(volumes.put({ v: 1, name, machine, driver, unit, sinceMs }, machine, name))
    }
    return { compare, then }
  }

  /** The missing volume records of a unit that is already placed. Undefined if there are none. */
  missingVolumeRecords(
    unit: UnitName,
    machine: MachineId,
    needs: SchedulerUnit['needs'] | undefined,
  ): GuardedWrites | undefined {
    const writes = this.#newVolumeRecords(unit, machine, needs)
    return writes.then.length === 0 ? undefined : writes
  }
}

/**
 * The needs of a unit that reserves nothing. The unit gets a leaving record too, because its container still exists.
 */
const noReservation = { memoryBytes: 0, nanoCpus: 0, ports: [] }

/** Keeps a unit's resources reserved on its old machine until its container there is gone. */
export function reserveUntilGone(
  { machine, unit, needs = noReservation, fence }: PlacementRecord,
  sinceMs: number,
): Operation[] {
  // A placement with `fence.leaving` is deleted only after its unit has stopped: nothing is left to reserve.
  if (fence?.leaving === true) return []
  return [leavingUnits.put({ v: 1, unit, machine, needs, sinceMs }, machine, unit)]
}
