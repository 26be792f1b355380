/** Turns what the agent sees of its units into reports and events. `report-loop.ts` sends the reports. */
import { CoalescedTask } from '../../../base/concurrency/coalesced-task.ts'
import type { UnitName } from '../../../base/ids.ts'
import type { ContainerFacts } from '../../../base/units/engine-facts.ts'
import { checkResultOf, hasFailedHook, waitsForRestart } from '../../../base/units/run.ts'
import { jobOf, ownerOf } from '../../../core/reconcile/labels.ts'
import type {
  DesiredUnit,
  HookFailure,
  UnitHistory,
  UnitState,
} from '../../../core/reconcile/types.ts'
import type { UnitStateRecord } from '../../../core/records/schemas/unit.ts'
import type { NewEvent } from '../../cluster-state/events.ts'
import type { AgentOptions } from '../agent-options.ts'
import { stateHoldMs } from '../job-instances.ts'
import { LastOutputLines } from '../logs/last-output-lines.ts'
import type { PlacedUnits } from '../placed-units.ts'
import { type RetryContext, retryUntilDone } from '../retry.ts'
import { readStoredUnitNames, RemovedPlacements } from '../stored-units.ts'
import type { Reports } from './reports.ts'
import { UnitEvents } from './unit-events.ts'
import { stateAfterReboot, stateOf } from './unit-state.ts'

export interface UnitReporterOptions
  extends
    RetryContext,
    Pick<AgentOptions, 'clusterId' | 'machineId' | 'facts' | 'store' | 'containers' | 'metrics'> {
  readonly reports: Reports
  readonly placedUnits: Pick<PlacedUnits, 'desired' | 'specOf'>
  /** Undefined while the engine does not answer. */
  readonly lastContainerList: () => readonly ContainerFacts[] | undefined
  /** Redacts the unit's secrets in its output. */
  readonly redact: (unit: UnitName, text: string) => string
  /** The next `report` can quote the output of a failed container. */
  readonly onLastLineRead: () => void
  /** The state names another container than the unit's last report. */
  readonly onContainerChanged: (state: UnitStateRecord, container: ContainerFacts) => void
  readonly onEvent: (event: NewEvent) => void
}

/** The result of one comparison of the placed units with the containers and host units. */
export interface ReconciledUnits {
  readonly unitStates: ReadonlyMap<UnitName, UnitState>
  readonly placed: ReadonlyMap<UnitName, DesiredUnit>
  readonly histories: ReadonlyMap<UnitName, UnitHistory>
  /** What the previous agent process has reported. */
  readonly previousStates: ReadonlyMap<UnitName, UnitStateRecord>
  readonly bootId: string
  readonly nowMs: number
}

export class UnitReporter {
  readonly #options: UnitReporterOptions
  readonly #lastOutputLines: LastOutputLines
  readonly #unitEvents: UnitEvents
  readonly #removedPlacements = new RemovedPlacements()
  readonly #staleStatesTask = new CoalescedTask(() => this.#reportStaleStates())

  constructor(options: UnitReporterOptions) {
    this.#options = options
    this.#lastOutputLines = new LastOutputLines({ ...options, onChange: options.onLastLineRead })
    this.#unitEvents = new UnitEvents(options.facts.name)
  }

  /** Updates the reports and writes events. Returns true when a report has changed. */
  report(units: ReconciledUnits): boolean {
    const { reports, placedUnits, metrics, lastContainerList } = this.#options
    const { unitStates, placed, histories, previousStates, nowMs } = units
    const reported = new Map(reports.states.map((state) => [state.unit as UnitName, state]))
    this.#lastOutputLines.keepOnly(unitStates)
    this.#unitEvents.keepOnly(unitStates)
    let hasChanged = false
    let unhealthyCount = 0
    for (const [unit, unitState] of unitStates) {
      const history = histories.get(unit)
      const spec = placedUnits.specOf(unit, history?.hash ?? '')
      const before = reported.get(unit)
      const state = this.#recordOf(unit, unitState, before, units)
      // A failed hook may cause a rollback at once, which keeps only the first message.
      if (hasFailedHook(state) && this.#lastOutputLines.awaitsLine(unit)) continue
      if (reports.set(state, nowMs, stateHoldMs(spec, state))) hasChanged = true
      if (checkResultOf(state) === 'unhealthy' && spec?.job === undefined) unhealthyCount += 1
      const isOneOff = spec?.waitsForAttach
      const known = before ?? previousStates.get(unit)
      const events = this.#unitEvents.stateChanged(known, state, history, nowMs, isOneOff)
      if (events.length > 0 && !this.isJobInstance(state)) this.#write(events)
      if (state.containerId !== before?.containerId) this.#containerChanged(state, nowMs)
    }
    metrics.gauge('jangada_agent_unhealthy_units', unhealthyCount)

    // Report a unit as gone only while the engine answers: otherwise its container may still exist.
    if (lastContainerList() === undefined) return hasChanged
    const gone = [
      ...reported.keys().filter((unit) => !unitStates.has(unit) && !placed.has(unit)),
      ...this.#removedPlacements.removeGoneUnits(placed, unitStates),
    ]
    for (const unit of gone) if (reports.setGone(unit, nowMs)) hasChanged = true
    return hasChanged
  }

  /** Corrects the states from before a reboot, unless their units have new ones. */
  reportReboot(previousStates: ReadonlyMap<UnitName, UnitStateRecord>): void {
    const { clock, reports } = this.#options
    const reported = new Set(reports.states.map(({ unit }) => unit))
    for (const [unit, stored] of previousStates) {
      const state = stateAfterReboot(stored, clock.wallMs())
      if (state !== undefined && !reported.has(unit)) reports.set(state, clock.monotonicMs())
    }
  }

  onPlacementsListed(): void {
    this.#staleStatesTask.request()
  }

  onPlacementRemoved(unit: UnitName): void {
    this.#removedPlacements.add(unit)
  }

  onPreStopFailed(unit: UnitName, failure: HookFailure): void {
    const { machineId: machine, clock } = this.#options
    this.#write(this.#unitEvents.preStopFailed({ unit, machine }, failure, clock.monotonicMs()))
  }

  /**
   * Handles the engine's out-of-memory event. If the container's main process survives, this event is the only sign
   * that a process was killed.
   */
  onOutOfMemory(container: ContainerFacts): void {
    const { machineId: machine, clusterId, clock, metrics } = this.#options
    const owner = ownerOf(container)
    if (owner?.clusterId !== clusterId) return
    metrics.count('jangada_unit_out_of_memory_total')
    if (jobOf(container) !== undefined) return
    const { id, memoryLimitBytes } = container
    const subject = { unit: owner.unit, machine }
    const nowMs = clock.monotonicMs()
    const events = this.#unitEvents.outOfMemory(subject, id, memoryLimitBytes, nowMs)
    this.#write(events)
  }

  /**
   * Whether the unit is an instance of a job, according to its spec. After the placement is deleted, this checks the
   * container's label instead, because the container exists for a moment longer.
   */
  isJobInstance({ unit, hash, containerId }: UnitStateRecord): boolean {
    const spec = this.#options.placedUnits.specOf(unit as UnitName, hash)
    if (spec !== undefined) return spec.job !== undefined
    const container = this.#options.lastContainerList()?.find(({ id }) => id === containerId)
    return container !== undefined && jobOf(container) !== undefined
  }

  #recordOf(
    unit: UnitName,
    unitState: UnitState,
    before: UnitStateRecord | undefined,
    units: ReconciledUnits,
  ): UnitStateRecord {
    const { machineId, clock, placedUnits } = this.#options
    const history = units.histories.get(unit)
    const placed = units.placed.get(unit)
    // The message of a recorded end has the container's last output already, and so has the result of a job instance.
    const isJobInstance = placedUnits.specOf(unit, history?.hash ?? '')?.job !== undefined
    const message =
      isJobInstance || placed?.ended !== undefined
        ? unitState.message
        : this.#lastOutputLines.explain(unit, history, unitState)
    // A run outlasts its agent only if it has a container, or follows or awaits a restart, whose time must stay.
    const isAdopted =
      unitState.containerId !== '' || unitState.restarts > 0 || waitsForRestart(unitState)
    const adopted = isAdopted ? units.previousStates.get(unit) : undefined
    return stateOf(
      unit,
      { ...unitState, message },
      {
        machine: machineId,
        history,
        placed,
        lastReported: before ?? adopted,
        bootId: units.bootId,
        wallMs: clock.wallMs(),
      },
    )
  }

  #containerChanged(state: UnitStateRecord, monotonicMs: number): void {
    const { clock, placedUnits, lastContainerList, onContainerChanged } = this.#options
    const container = lastContainerList()?.find(({ id }) => id === state.containerId)
    if (container === undefined) return
    onContainerChanged(state, container)
    const spec = placedUnits.specOf(state.unit as UnitName, state.hash)
    if (spec?.job !== undefined || spec?.waitsForAttach === true) return
    const now = { monotonicMs, wallMs: clock.wallMs() }
    const keepsVolumes = spec?.keepsAnonymousVolumes === true
    this.#write(this.#unitEvents.anonymousVolumeEvents(state, container, now, keepsVolumes))
  }

  #write(events: readonly NewEvent[]): void {
    for (const event of events) this.#options.onEvent(event)
  }

  /**
   * Finds this machine's stale unit states in the store, and reports those units as removed. A state is stale if the
   * unit's placement was deleted unnoticed: while no agent ran, or between two listings of the placements.
   */
  #reportStaleStates(): Promise<void> {
    const { store, machineId, clock, reports, placedUnits, lastContainerList } = this.#options
    return retryUntilDone(this.#options, 'cannot read earlier unit states', async () => {
      if (lastContainerList() === undefined) return false
      const storedUnits = await readStoredUnitNames(store, machineId)
      const placed = placedUnits.desired
      if (placed === undefined || lastContainerList() === undefined) return false
      const known = new Set(reports.states.map(({ unit }) => unit))
      for (const { name } of placed) known.add(name)
      for (const unit of storedUnits) {
        if (!known.has(unit)) reports.setGone(unit, clock.monotonicMs())
      }
      return true
    })
  }
}
