/** The part of the power controller that switches machines off. */
import { assertNever } from '../../../base/assert.ts'
import { describeError } from '../../../base/errors.ts'
import { type MachineId, machineId } from '../../../base/ids.ts'
import { failureBackoffMs, IdleTimes } from '../../../core/power/idle-times.ts'
import { dependsOnVolumes, nextShutdownStep } from '../../../core/power/next-step.ts'
import { whyStaysOn } from '../../../core/power/stays-on.ts'
import { machines, placements } from '../../../core/records/keyspace.ts'
import type { PowerRecord } from '../../../core/records/schemas/power.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { readLocalRecord, unchanged } from '../../cluster-state/record-access.ts'
import { ChangeTrackingView } from '../../cluster-state/record-view.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'
import { followViews, type ControllerContext, type LeaderTerm } from '../context.ts'
import { deletePlacement } from '../placement/fence.ts'
import { findUnitKeepingMachineOn, PowerFactsReader } from './facts.ts'
import type { AskBmc } from '../../power/bmc-calls.ts'
import { readBmcs } from '../../power/bmcs.ts'
import { findWakeObstacle } from '../../power/switch-on.ts'
import type { MachinePower } from '../../power/machine-power.ts'
import type { PowerRecords, StoredMachine } from './power-records.ts'
import { timeSlicedReader } from '../../cluster-state/record-access.ts'
import { readUnit } from '../../cluster-state/units.ts'

/** The maximum number of empty machines that one pass examines. Each check makes a call and lists all machines. */
const idleChecksMax = 4
/** The maximum number of placements that one transaction deletes. */
const deletionsMax = 32

export interface ShutdownsOptions {
  readonly context: ControllerContext
  readonly leaderTerm: LeaderTerm
  readonly machinePower: Pick<MachinePower, 'prepare' | 'requestShutdown'>
  readonly askBmc: AskBmc
}

export class Shutdowns {
  readonly #options: ShutdownsOptions
  readonly #records: PowerRecords
  readonly #idleTimes = new IdleTimes()
  /** Notices units that come and go between two passes. It keeps no records. Created when it is first needed. */
  #placementChanges: ChangeTrackingView<unknown, [string, string]> | undefined
  /** Keyed by machine: the last reported reason why it stays on, that is, why a later wake-up would fail. */
  readonly #reported = new Map<string, string>()

  constructor(options: ShutdownsOptions, records: PowerRecords) {
    this.#options = options
    this.#records = records
  }

  /** The running machines whose placements have not changed for `idleMs`. They may still have units. */
  idleCandidates(all: readonly MachineRecord[], idleMs: number): string[] {
    const { context, leaderTerm } = this.#options
    if (this.#placementChanges === undefined) {
      const keysOnly = { ...placements, read: () => undefined }
      this.#placementChanges = new ChangeTrackingView(keysOnly, () => {
        for (const key of this.#placementChanges?.takeChangedKeys() ?? [])
          this.#idleTimes.markUsed(placements.partsOf(key)[0], context.clock.monotonicMs())
      })
      followViews(context, leaderTerm, [this.#placementChanges])
    }
    const running = all.filter(({ status, power }) => status === 'ready' && power === undefined)
    const ids = running.map(({ id }) => id)
    return this.#idleTimes.idleMachines(ids, idleMs, context.clock.monotonicMs())
  }

  /** Begins the power-off of the `candidates` that are idle. `reserved`: the machines that will get a waiting unit. */
  async switchOffIdle(
    candidates: readonly string[],
    reserved: ReadonlySet<MachineId>,
  ): Promise<void> {
    const { context } = this.#options
    const store = timeSlicedReader(context)
    let checks = 0
    const reader = new PowerFactsReader(store)
    for (const id of candidates) {
      if (checks >= idleChecksMax) return
      // Restart the idle timer, so that a machine that stays on is examined again only after another full idle
      // period.
      this.#idleTimes.markUsed(id, context.clock.monotonicMs())
      if (reserved.has(machineId(id)) || (await findUnitKeepingMachineOn(store, id)) !== undefined)
        continue
      checks += 1
      await this.#switchOffIfIdle(machineId(id), reader)
    }
  }

  async #switchOffIfIdle(id: MachineId, reader: PowerFactsReader): Promise<void> {
    const { context, machinePower, askBmc } = this.#options
    const store = timeSlicedReader(context)
    const stored = await readLocalRecord(store, machines, id)
    if (stored?.value.status !== 'ready' || stored.value.power !== undefined) return
    const facts = await reader.readWithVolumes(stored.value)
    if (whyStaysOn(facts) !== undefined) return
    const ways = { askBmc, bmcs: await readBmcs(store) }
    const why = await machinePower.prepare(id).then(
      (report) => findWakeObstacle(ways, stored.value, report, () => this.#records.readMachines()),
      (error: unknown) => `the check of its Wake-on-LAN has failed: ${describeError(error)}`,
    )
    if (why !== undefined) return this.#reportOnce(stored.value, why)
    const { bootId } = stored.value
    await this.#records.write(stored, { state: 'draining', cause: 'idle', bootId }, undefined)
  }

  async #reportOnce({ id, name }: MachineRecord, why: string): Promise<void> {
    if (this.#reported.get(id) === why) return
    const message = `${name} is idle, but stays on: ${why}`
    await this.#records.report({ kind: 'machine.stays-on', severity: 'info', message, machine: id })
    this.#reported.set(id, why)
  }

  /** Takes the next step for a ready machine that is being switched off. */
  async advance(
    stored: StoredMachine,
    power: PowerRecord,
    reader: PowerFactsReader,
  ): Promise<void> {
    const { machinePower } = this.#options
    const { id, name } = stored.value
    // A placement commits only if the machine's record is unchanged, and `power` is already set in that record. So no
    // unit can be placed after these facts are read.
    const facts = dependsOnVolumes(power)
      ? await reader.readWithVolumes(stored.value)
      : await reader.readWithoutVolumes(stored.value)
    const step = nextShutdownStep(power, facts, this.#records.waitedMs(id, power))
    switch (step.kind) {
      case 'wait':
        return
      case 'record-shutdown': {
        const cause = power.cause === 'idle' ? 'it is idle' : 'an operator has asked for it'
        const message = `${name} shuts down, because ${cause}`
        const event = { kind: 'machine.shutting-down', severity: 'info', message } as const
        await this.#records.write(stored, { ...power, state: 'off' }, event)
        return
      }
      case 'request-shutdown': {
        // Ignore a failed call, because a machine that is shutting down does not answer.
        const why = await machinePower.requestShutdown(machineId(id)).catch(() => '')
        if (why !== '') await this.#cancel(stored, { why, isFailure: true })
        return
      }
      case 'cancel':
        return this.#cancel(stored, step)
      default:
        return assertNever(step)
    }
  }

  async #cancel(
    stored: StoredMachine,
    { why, isFailure }: { readonly why: string; readonly isFailure: boolean },
  ): Promise<void> {
    const { id, name } = stored.value
    if (isFailure) this.#idleTimes.backOff(id, this.#options.context.clock.monotonicMs())
    const next =
      `. It will not be switched off automatically for ${failureBackoffMs / 60_000} minutes. ` +
      'Next: run "journalctl -u jangada" there'
    await this.#records.write(stored, undefined, {
      kind: isFailure ? 'machine.power-off-failed' : 'machine.stays-on',
      severity: isFailure ? 'warning' : 'info',
      message: `${name} stays on: ${why}${isFailure ? next : ''}`,
    })
  }

  /**
   * Deletes the placements of global units on a machine that is off, so that they do not count as lost. The scheduler
   * places them again when the machine is back. Ended units keep their placements, because they must not run again.
   */
  async removeGlobalUnits(stored: StoredMachine): Promise<'done' | 'again'> {
    const { context, leaderTerm } = this.#options
    const { store } = context
    const { id } = stored.value
    const found = []
    for (const placement of await listRecords(store, placements, 'local', { under: [id] })) {
      const { unit: name, ended, fence } = placement.value
      const unit = (ended ?? fence) ? undefined : await readUnit(store, name)
      if (unit !== undefined && unitFileOf(unit.value).isGlobal) found.push(placement)
    }
    if (found.length === 0) return 'done'
    const removed = found.slice(0, deletionsMax)
    await store.transact({
      compare: [stored, ...removed].map((each) => unchanged(each.key, each)),
      then: removed.flatMap(({ value }) => deletePlacement(id, value.unit)),
      otherwise: [],
      term: leaderTerm.term,
    })
    return 'again'
  }
}
