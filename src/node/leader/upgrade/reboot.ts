/** The part of `UpgradeController` that drives a rolling reboot (`core/upgrade/reboot.ts`). */
import { rebootMsMax } from '../../../base/machines/status.ts'
import { cutText } from '../../../base/text/text.ts'
import { textMax } from '../../../core/records/fields.ts'
import { machines, reboots } from '../../../core/records/keyspace.ts'
import type { Stored } from '../../../core/records/record.ts'
import {
  awaitedUnitsMax,
  type RebootRecord,
  type Turn,
} from '../../../core/records/schemas/upgrade.ts'
import { findRebootObstacle } from '../../../core/upgrade/next-step.ts'
import {
  nextToReboot,
  resumeOrCancel,
  skipMachine,
  whyAbsent,
  withoutTurn,
} from '../../../core/upgrade/reboot.ts'
import { currentSetsOn, findLaggingSet } from '../../../core/volumes/copies.ts'
import { failureDomain } from '../../../core/voters/domain.ts'
import { findUnhealthyUnit, healthyUnitsOn } from '../../cluster-state/drain-progress.ts'
import { type NewEvent, putEvent } from '../../cluster-state/events.ts'
import { readLocalRecord, timeSlicedReader, unchanged } from '../../cluster-state/record-access.ts'
import { readVolumeModel } from '../../volumes/operations.ts'
import { whyRebootIsUnsafe } from './machines.ts'
import { ObstacleTimer } from './obstacle-timer.ts'
import type { CurrentTurn, TurnSteps, TurnStepsOptions, Writes } from './turn-steps.ts'

type Reboot = Stored<RebootRecord>
type Machines = Awaited<ReturnType<CurrentTurn['readMachines']>>

/** For at most this long, a machine that is back stays drained while its copies catch up. */
const catchUpMsMax = 5 * 60_000

/** The methods resolve to false while the reboot waits. */
export class RollingReboot {
  readonly #options: TurnStepsOptions
  readonly #steps: TurnSteps
  readonly #readMachines: CurrentTurn['readMachines']
  readonly #obstacleTimer = new ObstacleTimer()

  /** `readMachines` resolves with no machines until the records are read. */
  constructor(
    options: TurnStepsOptions,
    steps: TurnSteps,
    readMachines: CurrentTurn['readMachines'],
  ) {
    this.#options = options
    this.#steps = steps
    this.#readMachines = readMachines
  }

  async continue(reboot: Reboot): Promise<boolean> {
    const known = await this.#readMachines()
    if (known.all.length === 0 || (await this.#cleanUp(reboot, known))) return true
    const { machine, turn, waiting, isCancelled } = reboot.value
    if (machine !== undefined && turn !== undefined)
      return this.#continueTurn(reboot, machine, turn)
    if (isCancelled) return this.#finish(reboot)
    if (machine !== undefined) return this.#awaitHealth(reboot, machine)
    return waiting.length === 0 ? this.#finish(reboot) : this.#beginTurn(reboot, known)
  }

  /** Ends the drain of a turn that was given up, and skips the machines that cannot have a turn. True after a write. */
  async #cleanUp(reboot: Reboot, { all, records }: Machines): Promise<boolean> {
    const store = timeSlicedReader(this.#options.context)
    const { value } = reboot
    const drained = records.find(({ id, drain }) => drain?.byUpgrade && id !== value.machine)
    const stored = drained && (await readLocalRecord(store, machines, drained.id))
    if (stored !== undefined) return this.#write(reboot, value, this.#steps.undrain(stored))
    const statuses = new Map(all.map(({ id, status }) => [id, status]))
    for (const id of value.waiting) {
      const reason = whyAbsent(value, id, statuses.get(id))
      if (reason !== undefined) return this.#write(reboot, skipMachine(value, id, reason))
    }
    const current = records.find(({ id }) => id === value.machine)
    if (current === undefined || value.turn?.stage !== 'drain') return false
    const risk = await whyRebootIsUnsafe(store, current)
    return risk !== undefined && this.#write(reboot, skipMachine(value, current.id, risk))
  }

  async #beginTurn(reboot: Reboot, { all, records }: Machines): Promise<boolean> {
    const { cluster, model } = await readVolumeModel(this.#options.context)
    const sets = model.records.sets.map(({ value }) => value)
    const domains = new Map(records.map((each) => [each.id, failureDomain(each)]))
    const next = nextToReboot(reboot.value, all, sets, domains)
    if (next === undefined) return false
    const why = findRebootObstacle(reboot.value, next, all)
    if (why !== undefined) return this.#wait(reboot, why, { hasLimit: false })
    return this.#write(reboot, {
      ...reboot.value,
      machine: next.id,
      turn: { stage: 'drain' },
      units: healthyUnitsOn(cluster, next.id).slice(0, awaitedUnitsMax),
      sets: currentSetsOn(sets, next.id, model.machines)
        .map(({ id }) => id)
        .slice(0, awaitedUnitsMax),
      reason: '',
    })
  }

  async #continueTurn(reboot: Reboot, id: string, turn: Turn): Promise<boolean> {
    let unhealthy: string | undefined
    const outcome = await this.#steps.continueTurn({
      progress: reboot,
      turn,
      id,
      change: undefined,
      mayStopUnits: reboot.value.mayStopUnits === true,
      readMachines: this.#readMachines,
      // In the next stage, the machine itself stops the units that have stayed.
      findUnfinishedWork: async () => {
        if (turn.stage === 'drain') unhealthy = (await this.#findUnhealthy(reboot, id)).unit
        return unhealthy
      },
    })
    if (outcome.kind === 'wait' && unhealthy !== undefined)
      return this.#waitForHealth(reboot, id, unhealthy)
    if (outcome.kind === 'wait' && !outcome.hasLimit && reboot.value.isCancelled)
      return this.#write(reboot, withoutTurn(reboot.value))
    if (outcome.kind === 'wait') return this.#wait(reboot, outcome.why, outcome)
    if (outcome.kind === 'fail') return this.#fail(reboot, id, outcome.reason)
    const { turn: _turn, ...record } = { ...reboot.value, reason: '' }
    if (outcome.turn !== undefined) {
      // A resumed turn has forgotten its units. Those that stop for the reboot must still recover before the next turn.
      const isRebooting = outcome.turn.stage === 'reboot'
      const units = isRebooting
        ? await this.#steps.withHealthyUnits(record.units, id)
        : record.units
      return this.#write(reboot, { ...record, units, turn: outcome.turn }, outcome)
    }
    // The drain silences the alert about an old copy. But a unit that is down may need the end of the drain.
    const { unit, copy } = await this.#findUnhealthy(reboot, id)
    if (unit === undefined && copy !== undefined && this.#healthWaitMs(reboot) < catchUpMsMax)
      return this.#wait(reboot, copy, { hasLimit: true })
    const waiting = record.waiting.filter((each) => each !== id)
    return this.#write(reboot, { ...record, waiting, rebooted: [...record.rebooted, id] }, outcome)
  }

  async #awaitHealth(reboot: Reboot, id: string): Promise<boolean> {
    const { unit, copy } = await this.#findUnhealthy(reboot, id)
    const why = unit ?? copy
    if (why === undefined) return this.#write(reboot, withoutTurn(reboot.value))
    return this.#waitForHealth(reboot, id, why)
  }

  #waitForHealth(reboot: Reboot, id: string, why: string): Promise<boolean> {
    if (this.#healthWaitMs(reboot) < rebootMsMax) return this.#wait(reboot, why, { hasLimit: true })
    return this.#fail(reboot, id, `${why} after ${rebootMsMax / 60_000} minutes`)
  }

  /** Describes one unit and one copy of the machine that are not as they should be. */
  async #findUnhealthy(reboot: Reboot, id: string) {
    const { cluster, model } = await readVolumeModel(this.#options.context)
    const unit = await findUnhealthyUnit(
      cluster,
      reboot.value.units,
      id,
      this.#options.context.clock,
    )
    const sets = model.records.sets.flatMap(({ value }) =>
      reboot.value.sets.includes(value.id) ? value : [],
    )
    const volume = findLaggingSet(sets, id, model.machines)?.volumes[0]
    return {
      unit: unit && `${unit} is not healthy`,
      copy:
        volume &&
        `the copy of volume ${volume} on ${cluster.machines.get(id)?.name} is not current`,
    }
  }

  #healthWaitMs({ value: { machine, attempt, turn } }: Reboot): number {
    const moment = turn?.stage === 'drain' ? 'before' : 'after'
    return this.#steps.healthWaitMs(`${machine} ${attempt} ${moment}`)
  }

  /** A long wait without a time limit causes an event. */
  async #wait(reboot: Reboot, why: string, { hasLimit }: { hasLimit: boolean }): Promise<boolean> {
    const value = { ...reboot.value, reason: cutText(why, textMax) }
    const nowMs = this.#options.context.clock.monotonicMs()
    if (this.#obstacleTimer.shouldReport(`${value.attempt} ${why}`, nowMs) && !hasLimit) {
      const message = `the rolling reboot waits: ${why}. Next: correct this, or run ${resumeOrCancel}`
      await this.#announce(reboot, value, {
        kind: 'machine.reboot-waiting',
        severity: 'warning',
        message,
      })
    } else if (value.reason !== reboot.value.reason) await this.#write(reboot, value)
    return false
  }

  #fail(reboot: Reboot, machine: string, why: string): Promise<boolean> {
    const value = { ...reboot.value, state: 'failed', reason: cutText(why, textMax) } as const
    return this.#announce(reboot, value, {
      kind: 'machine.reboot-failed',
      severity: 'alarm',
      code: 'JGD_REBOOT_FAILED',
      message: `the rolling reboot has stopped: ${why}. Next: correct this, and run ${resumeOrCancel}`,
      machine,
    })
  }

  #finish(reboot: Reboot): Promise<boolean> {
    const value = { ...withoutTurn(reboot.value), state: 'done' } as const
    const { rebooted, skipped, waiting } = value
    const message = `the rolling reboot has ended: ${rebooted.length} rebooted, ${skipped.length + waiting.length} left out`
    return this.#announce(reboot, value, {
      kind: 'machine.reboot-changed',
      severity: 'info',
      message,
    })
  }

  #announce(reboot: Reboot, value: RebootRecord, event: NewEvent): Promise<boolean> {
    return this.#write(reboot, value, { operations: [putEvent(this.#options.context, event)] })
  }

  /** Does nothing if an operator has changed the record meanwhile. */
  async #write(reboot: Reboot, value: RebootRecord, writes?: Writes): Promise<boolean> {
    const { compare = [], operations = [] } = writes ?? {}
    await this.#options.context.store.transact({
      compare: [unchanged(reboot.key, reboot), ...compare],
      then: [reboots.put(value, 'current'), ...operations],
      otherwise: [],
      term: this.#options.leaderTerm.term,
    })
    return true
  }
}
