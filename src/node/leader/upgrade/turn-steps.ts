/**
 * The steps of `UpgradeController` that system image upgrades and rolling reboots share: drain, reboot and undrain
 * (`core/upgrade/turn.ts`). A *turn* consists of these steps for one machine. The controller writes the result
 * of each step together with its record.
 */
import { assertNever } from '../../../base/assert.ts'
import { describeError } from '../../../base/errors.ts'
import { type MachineId, machineId } from '../../../base/ids.ts'
import type { ImageManifest } from '../../../base/machines/image-manifest.ts'
import { drainWaitsForJobsMs } from '../../../base/units/jobs.ts'
import { countBootDrives } from '../../../core/disks/boot-drives.ts'
import { bootsFromNetwork } from '../../../core/power/stays-on.ts'
import type { EventKind } from '../../../core/records/event-kinds.ts'
import {
  bootFiles,
  machines,
  placements,
  reboots,
  upgrades,
} from '../../../core/records/keyspace.ts'
import type { Stored } from '../../../core/records/record.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import {
  awaitedUnitsMax,
  type RebootRecord,
  type Release,
  type Turn,
  type UpgradeRecord,
} from '../../../core/records/schemas/upgrade.ts'
import type { Compare, Operation } from '../../../core/store/types.ts'
import { findBootObstacle } from '../../../core/upgrade/image-machines.ts'
import {
  hasBootedTarget,
  type MachineReport,
  nextTurnStep,
  type TurnStep,
} from '../../../core/upgrade/turn.ts'
import { toImageIdentity } from '../../../core/upgrade/image-versions.ts'
import { findRebootObstacle, type UpgradeMachine } from '../../../core/upgrade/next-step.ts'
import { readVolumeModel } from '../../volumes/operations.ts'
import {
  findDrainObstacle,
  findUnhealthyUnit,
  healthyUnitsOn,
} from '../../cluster-state/drain-progress.ts'
import { putEvent } from '../../cluster-state/events.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import {
  readLocalRecord,
  readRecord,
  timeSlicedReader,
  unchanged,
} from '../../cluster-state/record-access.ts'
import type { AskBmc } from '../../power/bmc-calls.ts'
import { bmcOf, readBmcs } from '../../power/bmcs.ts'
import type { ImageRequest } from '../../upgrade/messages.ts'
import { assertStillLeading, type ControllerContext, type LeaderTerm } from '../context.ts'
import { DrainDeadlines } from '../placement/drain-deadlines.ts'

export interface TurnStepsOptions {
  readonly context: ControllerContext
  readonly leaderTerm: LeaderTerm
  /** Rejects when the machine does not answer. */
  readonly sendImageRequest: (machine: MachineId, request: ImageRequest) => Promise<MachineReport>
  readonly askBmc: AskBmc
}

/** Guards and operations to commit together with the upgrade record. */
export interface Writes {
  readonly compare?: readonly Compare[]
  readonly operations: readonly Operation[]
}

export type TurnOutcome =
  | { readonly kind: 'wait'; readonly why: string; readonly hasLimit: boolean }
  | { readonly kind: 'fail'; readonly reason: string }
  /** An undefined `turn` means that the machine's turn is complete. */
  | ({ readonly kind: 'write'; readonly turn: Turn | undefined } & Writes)

export interface CurrentTurn {
  readonly progress: Stored<UpgradeRecord | RebootRecord>
  readonly turn: Turn
  readonly id: string
  /** The image to which the machine is upgraded. Undefined in a rolling reboot. */
  readonly change: { readonly to: Release; readonly manifest: ImageManifest } | undefined
  /** As in the record of a rolling reboot. */
  readonly mayStopUnits?: boolean
  /** A further reason why the drain is not complete. It is asked last, so it sees the moves that have just ended. */
  readonly findUnfinishedWork?: () => Promise<string | undefined>
  /** All machines, as they are at the time of the call. */
  readonly readMachines: () => Promise<{
    readonly all: readonly UpgradeMachine[]
    readonly records: readonly MachineRecord[]
  }>
}

export class TurnSteps {
  readonly #options: TurnStepsOptions
  readonly #drains: DrainDeadlines
  /** When the timeout for the machine's current attempt started. A step without a time limit resets it. */
  #timeoutStart: { readonly key: string; readonly sinceMs: number } | undefined
  #healthWait: { readonly key: string; readonly sinceMs: number } | undefined

  constructor(options: TurnStepsOptions) {
    this.#options = options
    this.#drains = new DrainDeadlines(options.context.clock)
  }

  async continueTurn(current: CurrentTurn): Promise<TurnOutcome> {
    const { progress, change, turn, id } = current
    const { store, clock } = this.#options.context
    const key = `${progress.key} ${id} ${progress.value.attempt}`
    if (this.#timeoutStart?.key !== key) this.#timeoutStart = { key, sinceMs: clock.monotonicMs() }
    const { sinceMs } = this.#timeoutStart
    const before = await this.#readMachine(id)
    const bootId = turn.stage === 'reboot' ? turn.bootId : before.value.bootId
    const action = hasBootedTarget({ turn, change, machine: before.value }) ? 'report' : 'prepare'
    const report = await this.#ask(current, { action, bootId })
    // Read the record again, because the request may have taken seconds.
    const stored = await this.#readMachine(id)
    const machine = stored.value
    const mayReboot = report !== undefined && machine.bootId === bootId
    const drainObstacle =
      mayReboot && machine.drain !== undefined
        ? await this.#findDrainObstacle(current, machine)
        : undefined
    const placed = await listRecords(store, placements, 'local', { under: [id] })
    const step = nextTurnStep({
      turn,
      change,
      machine,
      report,
      drainObstacle,
      obstacle: await this.#findObstacle(current, machine),
      placedUnits: placed.flatMap(({ value: { unit, desired, ended } }) =>
        desired === 'launched' && ended === undefined ? [unit] : [],
      ),
      waitedMs: clock.monotonicMs() - sinceMs,
    })
    const hasLimit = step.kind === 'reboot' || (step.kind === 'wait' && step.hasLimit)
    if (!hasLimit) this.#timeoutStart = undefined
    return this.#carryOut(step, current, stored)
  }

  /** Adds the units that are healthy on the machine now to those that must be healthy after its turn. */
  async withHealthyUnits(units: readonly string[], id: string): Promise<string[]> {
    const { cluster } = await readVolumeModel(this.#options.context)
    return [...new Set([...units, ...healthyUnitsOn(cluster, id)])].slice(0, awaitedUnitsMax)
  }

  /** Describes one of these units of the machine that is not healthy. */
  async findUnhealthy(units: readonly string[], id: string): Promise<string | undefined> {
    const { context } = this.#options
    const { cluster } = await readVolumeModel(context)
    const unit = await findUnhealthyUnit(cluster, units, id, context.clock)
    return unit && `${unit} is not healthy`
  }

  /** How long this leader has waited for health. Another `key` begins another wait. */
  healthWaitMs(key: string): number {
    const nowMs = this.#options.context.clock.monotonicMs()
    if (this.#healthWait?.key !== key) this.#healthWait = { key, sinceMs: nowMs }
    return nowMs - this.#healthWait.sinceMs
  }

  endHealthWait(): void {
    this.#healthWait = undefined
  }

  /** Ends the drain of this machine, but only if a turn began it. */
  undrain(stored: Stored<MachineRecord>): Writes {
    const { drain, ...machine } = stored.value
    if (drain?.byUpgrade !== true) return { operations: [] }
    return this.#changeDrain(stored, machine, 'machine.undrained', 'accepts units again')
  }

  async #carryOut(
    step: TurnStep,
    current: CurrentTurn,
    stored: Stored<MachineRecord>,
  ): Promise<TurnOutcome> {
    const withImage = current.change === undefined ? '' : ' with another system image'
    switch (step.kind) {
      case 'wait':
      case 'fail':
        return step
      case 'drain': {
        const sinceMs = this.#options.context.clock.wallMs()
        const jobsDeadlineMs = sinceMs + drainWaitsForJobsMs
        const drain = { sinceMs, jobsDeadlineMs, byUpgrade: true } as const
        const text = `is being drained before its reboot${withImage}`
        const writes = this.#changeDrain(
          stored,
          { ...stored.value, drain },
          'machine.drained',
          text,
        )
        return { kind: 'write', turn: current.turn, ...writes }
      }
      case 'record-reboot': {
        await this.#setNetworkBoot(stored.value)
        const units = step.units.slice(0, awaitedUnitsMax)
        const turn = { stage: 'reboot', bootId: step.bootId, units } as const
        const kind = current.change === undefined ? 'machine.reboot' : 'upgrade.reboot'
        const event = this.#event(stored.value, kind, `reboots${withImage}`)
        return {
          kind: 'write',
          turn,
          compare: [unchanged(stored.key, stored)],
          operations: [event],
        }
      }
      case 'reboot':
        await this.#requestReboot(current, step.bootId)
        return {
          kind: 'wait',
          why: `${stored.value.name} is not back from its reboot`,
          hasLimit: true,
        }
      case 'repeat':
        return { kind: 'write', turn: { stage: 'drain' }, operations: [] }
      case 'complete':
        return { kind: 'write', turn: undefined, ...this.undrain(stored) }
      default:
        return assertNever(step)
    }
  }

  /** The firmware of a machine that was booted by its BMC may prefer a disk. If this fails, the reboot will show it. */
  async #setNetworkBoot(machine: MachineRecord): Promise<void> {
    const { context, askBmc } = this.#options
    if (!bootsFromNetwork(machine)) return
    const bmc = bmcOf(await readBmcs(timeSlicedReader(context)), machine.id)
    if (bmc?.isVerified !== true) return
    await askBmc(bmc, 'netboot').catch((error: unknown) =>
      context.log.warn('cannot set a network boot', { cause: describeError(error) }),
    )
  }

  /** Does nothing if an operator has changed the record meanwhile, or if another member leads. */
  async #requestReboot(current: CurrentTurn, bootId: string): Promise<void> {
    const { context, leaderTerm } = this.#options
    const latest =
      current.change === undefined
        ? await readRecord(context.store, reboots, 'current')
        : await readRecord(context.store, upgrades, ...upgrades.partsOf(current.progress.key))
    assertStillLeading(leaderTerm)
    if (latest?.modRevision !== current.progress.modRevision) return
    await this.#ask(current, { action: 'reboot', bootId })
  }

  /** Undefined when the machine does not answer. */
  async #ask(
    { progress, change, id }: CurrentTurn,
    request: Pick<ImageRequest, 'action' | 'bootId'>,
  ): Promise<MachineReport | undefined> {
    const { attempt } = progress.value
    try {
      return await this.#options.sendImageRequest(machineId(id), {
        ...request,
        ...(change && toImageIdentity(change.to)),
        attempt,
      })
    } catch (error) {
      this.#options.context.log.debug('the machine whose turn it is does not answer', {
        cause: describeError(error),
      })
      return undefined
    }
  }

  async #findDrainObstacle(
    current: CurrentTurn,
    machine: MachineRecord,
  ): Promise<string | undefined> {
    const { context } = this.#options
    const waitsForJobs = this.#drains.leftMs(machine, 'jobsDeadlineMs') > 0
    const { cluster, model } = await readVolumeModel(context)
    const volume = model.findMovingVolume(machine.id)
    if (volume !== undefined) return `volume ${volume} is being copied from or to ${machine.name}`
    // Once the reboot is recorded, the failover waits for the machine.
    const awaited = current.turn.stage === 'drain' && model.findAwaitedFailover(machine.id)
    if (awaited) return `volume ${awaited} may have to fail over to ${machine.name}`
    const why = await findDrainObstacle(cluster, machine, {
      clock: context.clock,
      waitsForJobs,
      mayStopUnits: current.mayStopUnits === true,
    })
    return why ?? current.findUnfinishedWork?.()
  }

  async #findObstacle(
    { progress, change, readMachines }: CurrentTurn,
    machine: MachineRecord,
  ): Promise<string | undefined> {
    const { id, name } = machine
    const { all, records } = await readMachines()
    const rebooting = all.find((each) => each.id === id)
    if (rebooting === undefined) return `${name} has left the cluster`
    const files = await listRecords(this.#options.context.store, bootFiles, 'local')
    const startsFromDisk = machine.rootImage === undefined || countBootDrives(machine) > 0
    return (
      findRebootObstacle(progress.value, rebooting, all) ??
      findBootObstacle(
        { id, startsFromDisk },
        change?.manifest ?? { files: [] },
        records,
        files.map(({ value }) => value),
      )
    )
  }

  async #readMachine(id: string): Promise<Stored<MachineRecord>> {
    const stored = await readLocalRecord(this.#options.context.store, machines, id)
    // The controller has just listed the record, and machine records are never deleted.
    if (stored === undefined) throw new Error(`the record of machine ${id} no longer exists`)
    return stored
  }

  #changeDrain(
    stored: Stored<MachineRecord>,
    value: MachineRecord,
    kind: EventKind,
    text: string,
  ): Writes {
    return {
      compare: [unchanged(stored.key, stored)],
      operations: [machines.put(value, value.id), this.#event(value, kind, text)],
    }
  }

  #event({ id, name }: MachineRecord, kind: EventKind, text: string): Operation {
    return putEvent(this.#options.context, {
      kind,
      severity: 'info',
      message: `${name} ${text}`,
      machine: id,
    })
  }
}
