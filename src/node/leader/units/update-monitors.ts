/**
 * Runs `core/rollout/update-monitor.ts` for updates that are rolled back on failure, both for Compose projects
 * and for plain units. Each update is stored in a record, so monitoring survives a change of leader and needs no
 * connected client.
 */
import { CoalescedTask } from '../../../base/concurrency/coalesced-task.ts'
import { describeError } from '../../../base/errors.ts'
import { machines, placements, states, units } from '../../../core/records/keyspace.ts'
import type { RecordKind, Stored } from '../../../core/records/record.ts'
import type { UnitRecord, UnitStateRecord } from '../../../core/records/schemas/unit.ts'
import {
  type UpdatedUnit,
  UpdateMonitor,
  type UpdateOutcome,
} from '../../../core/rollout/update-monitor.ts'
import { sleep } from '../../../ports/clock.ts'
import { timeSlicedReader } from '../../cluster-state/cluster-records.ts'
import {
  type Decision,
  readLocalRecord,
  type RecordReader,
} from '../../cluster-state/record-access.ts'
import { type ControllerContext, type LeaderTerm, watchRecords } from '../context.ts'

const checkEveryMs = 200
/** A check reads three records for each unit. So beyond a thousand units, the checks become less frequent. */
const pausePerUnitMs = 0.2

export type Writes = Omit<Decision<unknown>, 'value'>

export interface MonitoredUpdate {
  /** When the id changes, monitoring starts over. */
  readonly id: string
  /** A unit's update has succeeded when the new container has been ready for this long. */
  readonly monitorMs: number
  readonly units: readonly Pick<UpdatedUnit, 'name' | 'wasRunning'>[]
  /** A unit is ignored if this returns false. */
  readonly hasNewFile?: (unit: UnitRecord) => boolean
  /**
   * Decides what to write after each check, until the update's records are deleted. The transactions run in order, up
   * to the first that fails. Each must fail if the update's records have changed.
   */
  readonly decide: (
    outcome: UpdateOutcome,
    finishedUnits: ReadonlySet<string>,
  ) => Promise<readonly Writes[]>
}

/** Monitors the updates that the records of `kind` describe. Watches the unit states only during updates. */
export function monitorUpdates<T, Parts extends readonly string[]>(
  context: ControllerContext,
  leaderTerm: LeaderTerm,
  kind: RecordKind<T, Parts>,
  updatesOf: (records: readonly Stored<T>[]) => readonly MonitoredUpdate[],
): void {
  const readUpdates = () => (leaderTerm.signal.aborted ? [] : updatesOf([...view.items.values()]))
  const task = new CoalescedTask(async () => {
    let updates = readUpdates()
    if (updates.length === 0) return
    const stop = new AbortController()
    const signal = AbortSignal.any([stop.signal, leaderTerm.signal])
    const allStates = watchRecords(context, states, { ...leaderTerm, signal }, () => undefined)
    const monitors = new Map<string, UpdateMonitor>()
    while (updates.length > 0) {
      const unitCount = updates.reduce((sum, each) => sum + each.units.length, 0)
      await sleep(context.clock, Math.max(checkEveryMs, unitCount * pausePerUnitMs), signal)
      updates = readUpdates()
      await checkUpdates(context, leaderTerm, updates, monitors, allStates.values)
    }
    stop.abort()
  })
  const view = watchRecords(context, kind, leaderTerm, () => task.request())
}

/** Afterwards, `monitors` has one entry for each update. Never rejects. */
async function checkUpdates(
  context: ControllerContext,
  { signal, term }: LeaderTerm,
  updates: readonly MonitoredUpdate[],
  monitors: Map<string, UpdateMonitor>,
  allStates: readonly UnitStateRecord[],
): Promise<void> {
  const { store, clock, log } = context
  const ids = new Set(updates.map(({ id }) => id))
  for (const id of monitors.keys()) if (!ids.has(id)) monitors.delete(id)
  const names = new Set(updates.flatMap((update) => update.units.map(({ name }) => name)))
  const statesByUnit = Map.groupBy(
    allStates.filter(({ unit }) => names.has(unit)),
    ({ unit }) => unit,
  )
  const reader = timeSlicedReader(context)
  for (const update of updates) {
    if (signal.aborted) return
    const monitor = monitors.get(update.id) ?? new UpdateMonitor(update.monitorMs)
    monitors.set(update.id, monitor)
    try {
      const updated = await readUnits(reader, update, statesByUnit)
      const outcome = monitor.observe(updated, clock.monotonicMs())
      for (const { compare, then } of await update.decide(outcome, monitor.finishedUnits)) {
        if (!(await store.transact({ compare, then, otherwise: [], term })).succeeded) break
      }
    } catch (error) {
      log.debug('cannot check an update', { update: update.id, cause: describeError(error) })
    }
  }
}

async function readUnits(
  store: RecordReader,
  update: MonitoredUpdate,
  statesByUnit: ReadonlyMap<string, readonly UnitStateRecord[]>,
): Promise<readonly UpdatedUnit[]> {
  const found: UpdatedUnit[] = []
  for (const unit of update.units) {
    const record = (await readLocalRecord(store, units, unit.name))?.value
    if (record?.desired !== 'launched' || update.hasNewFile?.(record) === false) continue
    const usableStates: UnitStateRecord[] = []
    for (const state of statesByUnit.get(unit.name) ?? []) {
      // Any machine can report a state for any unit, so use only the reports of machines on which the unit is placed.
      const isPlaced =
        (await readLocalRecord(store, placements, state.machine, state.unit)) !== undefined
      const machine = isPlaced ? await readLocalRecord(store, machines, state.machine) : undefined
      if (machine?.value.status === 'ready') usableStates.push(state)
    }
    found.push({ ...unit, hash: record.hash, states: usableStates })
  }
  return found
}
