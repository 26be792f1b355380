/** No plan breaks a hard placement rule at any revision, and no plan is refused by the store. */
import { events, machines, placements, units } from '../../../src/core/records/keyspace.ts'
import type { MachineRecord } from '../../../src/core/records/schemas/machine.ts'
import { checkPlacements } from '../../../src/core/placement/verify.ts'
import type { Snapshot } from '../../../src/core/placement/types.ts'
import { runWithoutYielding } from '../../../src/base/concurrency/parts.ts'
import { placementKeyOf } from '../../../src/node/cluster-state/placement-keys.ts'
import { snapshotYielding } from '../../../src/node/cluster-state/scheduler-input.ts'
import type { EventBatch } from '../../../src/core/store/types.ts'
import { type CommittedRecords, keyOf } from '../committed-records.ts'
import type { SimulatedCluster } from '../cluster.ts'
import { assertHolds, type Invariant } from './invariant.ts'

/** Only changes of these records can break or repair a rule. */
const relevantRecordKinds = [machines, units, placements]

/** The scheduler's input for the current records. Several invariants need it after the same revision. */
export function snapshotOf(records: CommittedRecords): Snapshot {
  const known = snapshots.get(records)
  if (known?.revision === records.newestRevision) return known.snapshot
  const snapshot = createSnapshot(records)
  snapshots.set(records, { revision: records.newestRevision, snapshot })
  return snapshot
}

const snapshots = new WeakMap<
  CommittedRecords,
  { readonly revision: number; readonly snapshot: Snapshot }
>()

/**
 * Treats `jobsDeadlineMs` as passed, because only the leader knows when it passes. After that deadline, a job instance
 * may have a second placement.
 */
const withJobsDeadlinePassed = (machine: MachineRecord): MachineRecord =>
  machine.drain?.jobsDeadlineMs === undefined
    ? machine
    : { ...machine, drain: { ...machine.drain, jobsDeadlineMs: 0 } }

const createSnapshot = ({
  machines: machineRecords,
  units: unitRecords,
  placements: placementRecords,
  crashes,
}: CommittedRecords): Snapshot =>
  runWithoutYielding(
    snapshotYielding(
      {
        machines: machineRecords.values.map(withJobsDeadlinePassed),
        units: unitRecords.values,
        placements: placementRecords.values,
        // Includes only units that have hit their start limit and wait for a user. Crash loops are left out, because
        // their backoff expires without a change of the records.
        crashes: crashes.values.filter(({ startLimitHit }) => startLimitHit),
        // Units that are leaving are ignored, because the capacity that they reserve is free again soon.
        leaving: [],
        volumes: [],
      },
      // The wall time. At time 0, no deadline except `jobsDeadlineMs` has passed.
      0,
    ),
  )

export function placementRules({ records }: SimulatedCluster): Invariant {
  const name = 'placement rules'
  /**
   * The rules that are broken now. A user can break a rule by changing a unit or a machine. The next plan
   * fixes that violation.
   */
  let broken = new Set<string>()
  const findBroken = (): Set<string> => {
    const snapshot = snapshotOf(records)
    const movingPlacements = new Set(
      snapshot.placements.filter(({ isMoving }) => isMoving === true).map(placementKeyOf),
    )
    // When two units have moved together, their old placements are removed one after the other.
    const violations = checkPlacements(snapshot).filter(
      (each) => each.rule !== 'machineOf' || !movingPlacements.has(placementKeyOf(each)),
    )
    return new Set(violations.map((each) => JSON.stringify(each)))
  }
  return {
    name,
    revision: (batch) => {
      for (const event of batch.events) {
        // The leader writes `placement.stuck` when it cannot carry out its plan.
        const eventRecord = event.kind === 'put' ? events.read(event.item)?.value : undefined
        assertHolds(eventRecord?.kind !== 'placement.stuck', name, eventRecord?.message ?? '')
      }
      const keys = batch.events.map(keyOf)
      if (!keys.some((key) => relevantRecordKinds.some(({ prefix }) => key.startsWith(prefix))))
        return
      const changedPlacements = keys.filter((key) => key.startsWith(placements.prefix))
      const brokenBefore = broken
      broken = findBroken()
      if (changedPlacements.length === 0) return
      for (const each of broken) {
        assertHolds(brokenBefore.has(each), name, `revision ${batch.revision} breaks ${each}`)
      }
      for (const placement of newPlacementsIn(batch)) {
        const machine = records.machines.items.get(`/jangada/machines/${placement.machine}`)?.value
        const text = `revision ${batch.revision} places ${placement.unit} on ${machine?.name ?? 'an unknown machine'}, which is ${machine?.status ?? 'absent'}`
        assertHolds(machine?.status === 'ready', name, text)
      }
    },
  }
}

function newPlacementsIn(batch: EventBatch): { unit: string; machine: string }[] {
  return batch.events.flatMap((event) => {
    const isNew = event.kind === 'put' && event.item.version === 1
    const stored = isNew ? placements.read(event.item) : undefined
    return stored === undefined ? [] : [stored.value]
  })
}
