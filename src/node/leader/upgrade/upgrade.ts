/**
 * Drives the upgrades that an operator has started: one machine at a time gets the new `jangada` binary
 * or system image (`core/upgrade`). Everything that the next leader needs is in their records.
 *
 * The same loop drives a rolling reboot, so a reboot and an upgrade never act at the same time.
 */
import { assertNever } from '../../../base/assert.ts'
import { describeError } from '../../../base/errors.ts'
import { machineId, type MachineId } from '../../../base/ids.ts'
import { rebootMsMax } from '../../../base/machines/status.ts'
import { cutText } from '../../../base/text/text.ts'
import type { MemberRecord } from '../../../core/records/schemas/cluster.ts'
import { textMax } from '../../../core/records/fields.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import type { UpgradedRecord, UpgradeRecord } from '../../../core/records/schemas/upgrade.ts'
import {
  machines,
  members,
  reboots,
  upgradedMachines,
  upgrades,
} from '../../../core/records/keyspace.ts'
import type { Stored } from '../../../core/records/record.ts'
import type { Operation } from '../../../core/store/types.ts'
import { binaryFor } from '../../../core/upgrade/binaries.ts'
import { silentMsMax } from '../../../core/upgrade/turn.ts'
import { findTargetImage, renamesAtCompletion } from '../../../core/upgrade/image-versions.ts'
import { nextUpgradeStep, type UpgradeMachine } from '../../../core/upgrade/next-step.ts'
import {
  completeUpgrade,
  describeNextCommands,
  describeTarget,
  withoutUnits,
} from '../../../core/upgrade/requests.ts'
import { putEvent } from '../../cluster-state/events.ts'
import { readImageVersions } from '../../cluster-state/image-versions.ts'
import { unchanged } from '../../cluster-state/record-access.ts'
import { RecordView } from '../../cluster-state/record-view.ts'
import type { UpgradeResponse, UpgradeRequest } from '../../upgrade/messages.ts'
import { followViews } from '../context.ts'
import { Runner } from '../runner.ts'
import type { QuorumReport } from '../voters/quorum-report.ts'
import { TurnSteps, type TurnStepsOptions, type Writes } from './turn-steps.ts'
import { ObstacleTimer } from './obstacle-timer.ts'
import { RollingReboot } from './reboot.ts'
import { type ImageMachine, readImageMachines, toUpgradeMachines } from './machines.ts'
import { timeSlicedReader } from '../../cluster-state/record-access.ts'
import {
  chooseUpgrade,
  isOver,
  isStopped,
  lastUpgrade,
  machinesForEarlier,
  upgradeName,
  type Upgrades,
} from '../../../core/upgrade/upgrades.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { clusterLevel } from '../../replica/store/feature-gate.ts'

const checkEveryMs = 250
/** The pause between two checks when no upgrade is in progress, or when the upgrade is blocked. */
const idleCheckEveryMs = 1000
/**
 * The maximum number of machines that are offered as download sources for the binary: enough for all members. The
 * upgrading machine tries them in turn.
 */
const sourcesMax = 16

const failedEvent = {
  kind: 'upgrade.failed',
  severity: 'alarm',
  code: 'JGD_UPGRADE_FAILED',
} as const

interface Views {
  readonly machines: RecordView<MachineRecord, [string]>
  readonly members: RecordView<MemberRecord, [string]>
  readonly upgraded: RecordView<UpgradedRecord, [string]>
}

export interface UpgradeControllerOptions extends TurnStepsOptions {
  readonly quorum: () => QuorumReport
  /** Tells a machine to download and install the new binary. Rejects when the machine does not answer. */
  readonly upgradeMachine: (machine: MachineId, request: UpgradeRequest) => Promise<UpgradeResponse>
}

export class UpgradeController {
  readonly #options: UpgradeControllerOptions
  readonly #turnSteps: TurnSteps
  readonly #reboot: RollingReboot
  /** The machine that is being upgraded, and when it last answered this leader. */
  #lastResponse: { readonly machine: string; readonly attempt: number; atMs: number } | undefined
  /** When this leader last upgraded a machine. Initially the time of its election. */
  #upgradedMs: number
  /** By the key of the upgrade. */
  readonly #obstacleTimers = new Map<string, ObstacleTimer>()
  /** The records at the beginning of this pass. */
  #upgrades: Upgrades = []
  /** Created with the first upgrade of the term. */
  #views: Views | undefined

  constructor(options: UpgradeControllerOptions) {
    this.#options = options
    this.#turnSteps = new TurnSteps(options)
    this.#reboot = new RollingReboot(options, this.#turnSteps, async () => ({
      all: (await this.#readMachines(undefined)) ?? [],
      records: this.#views?.machines.values ?? [],
    }))
    this.#upgradedMs = options.leaderTerm.electedMs
  }

  start(): void {
    const { context, leaderTerm } = this.#options
    const runner: Runner = new Runner(context, leaderTerm, {
      retry: { message: 'cannot continue the upgrade yet', afterMs: checkEveryMs },
      pass: async () => {
        const isBusy = await this.#pass()
        runner.wakeAfter(isBusy ? checkEveryMs : idleCheckEveryMs)
      },
    })
    runner.wake()
  }

  /** Resolves to false while there is nothing to do. */
  async #pass(): Promise<boolean> {
    const { store } = this.#options.context.store.member
    const rebootItem = store.get(reboots.key('current'))
    const reboot = rebootItem && reboots.read(rebootItem)
    if (reboot !== undefined && reboot.value.state !== 'done') {
      this.#lastResponse = undefined
      return reboot.value.state === 'running' && this.#reboot.continue(reboot)
    }
    if (store.get(upgrades.key('current')) === undefined) return false
    return this.#continueAll(await listRecords(this.#options.context.store, upgrades, 'local'))
  }

  async #continueAll(stored: readonly Stored<UpgradeRecord>[]): Promise<boolean> {
    this.#upgrades = stored.map(({ value }) => value)
    const last = lastUpgrade(this.#upgrades)
    if (last === undefined || isStopped(last) || this.#upgrades.every(isOver)) {
      this.#lastResponse = undefined
      this.#obstacleTimers.clear()
      return false
    }
    const open = []
    for (const upgrade of stored.filter(({ value }) => !isOver(value))) {
      const all = await this.#readMachines(upgrade.value)
      if (all === undefined) return true
      open.push({ ...upgrade, machines: all })
    }
    const chosen = chooseUpgrade(open)
    if (chosen === undefined || chosen.value.image !== undefined) this.#lastResponse = undefined
    let isBusy = false
    for (const each of open.filter(({ value }) => !isStopped(value))) {
      if (chosen === undefined || each === chosen) {
        if (await this.#continue(each, each.machines)) isBusy = true
      } else if (each.value.state === 'running') {
        await this.#wait(each, `a machine that was absent gets ${describeTarget(chosen.value)}`)
      }
    }
    return isBusy
  }

  async #continue(upgrade: Stored<UpgradeRecord>, all: readonly ImageMachine[]): Promise<boolean> {
    if ((await this.#cleanUp(upgrade, all)) || (await this.#addOffMachinesToAbsent(upgrade, all)))
      return true
    const step = nextUpgradeStep(upgrade.value, all)
    const { machine, turn, units } = upgrade.value
    if (step.kind !== 'wait' && machine !== undefined && turn === undefined && units !== undefined)
      return this.#awaitHealth(upgrade, machine, step.kind === 'none' ? [] : units)
    switch (step.kind) {
      case 'none':
        this.#obstacleTimers.delete(upgrade.key)
        await this.#write(upgrade, { reason: '' })
        return false
      case 'wait':
        // The leader sends no requests during the wait, so restart the timeout for the machine's response.
        this.#lastResponse = undefined
        this.#turnSteps.endHealthWait()
        await this.#wait(upgrade, step.why)
        return false
      case 'upgrade':
        if (
          step.machine.id !== upgrade.value.machine &&
          this.#isInPauseBetweenMachines(upgrade.value)
        )
          return true
        if (upgrade.value.image !== undefined)
          return this.#upgradeImage(upgrade, upgrade.value.image, step.machine)
        this.#obstacleTimers.delete(upgrade.key)
        await this.#upgrade(upgrade, step.machine, all)
        return true
      case 'finish':
        if (this.#isInPauseBetweenMachines(upgrade.value)) return true
        await this.#finish(upgrade, all)
        return true
      default:
        return assertNever(step)
    }
  }

  /** Holds up the next turn, and the end of the upgrade, until the units of the last turn are healthy. */
  async #awaitHealth(
    upgrade: Stored<UpgradeRecord>,
    id: string,
    units: readonly string[],
  ): Promise<boolean> {
    const why = await this.#turnSteps.findUnhealthy(units, id)
    if (why === undefined) {
      this.#turnSteps.endHealthWait()
      const value = { ...withoutUnits(upgrade.value), reason: '' }
      await this.#transact(upgrade, value, { operations: [] })
      return true
    }
    const waitedMs = this.#turnSteps.healthWaitMs(`${upgrade.key} ${id} ${upgrade.value.attempt}`)
    if (waitedMs < rebootMsMax) await this.#wait(upgrade, why, true)
    else await this.#fail(upgrade, id, `${why} after ${rebootMsMax / 60_000} minutes`)
    return false
  }

  /** True during the pause after each upgraded machine. The pause gives problems time to appear. */
  #isInPauseBetweenMachines({ machine, intervalMs }: UpgradeRecord): boolean {
    const { clock } = this.#options.context
    return machine !== undefined && clock.monotonicMs() - this.#upgradedMs < intervalMs
  }

  /**
   * Records why the upgrade waits, and writes an event about a long wait. A wait with a timeout (`hasLimit`) needs no
   * event, because it raises an alarm when it times out.
   */
  async #wait(upgrade: Stored<UpgradeRecord>, why: string, hasLimit = false): Promise<void> {
    const timer = this.#obstacleTimers.get(upgrade.key) ?? new ObstacleTimer()
    this.#obstacleTimers.set(upgrade.key, timer)
    const isLong = timer.shouldReport(why, this.#options.context.clock.monotonicMs())
    const events = isLong && !hasLimit ? [this.#waitingEvent(upgrade.value, why)] : []
    await this.#write(upgrade, { reason: cutText(`waits: ${why}`, textMax) }, events)
  }

  #waitingEvent(upgrade: Pick<UpgradeRecord, 'image' | 'to' | 'state'>, why: string): Operation {
    // A finished upgrade cannot be resumed. If it waits, it is only trying to upgrade machines that were absent.
    const orResume =
      upgrade.state === 'done'
        ? ''
        : ', or run "jangada cluster upgrade resume" to continue without machines that are lost'
    const message = `the upgrade to ${describeTarget(upgrade)} waits: ${cutText(why, textMax)}. Next: correct this${orResume}`
    return putEvent(this.#options.context, {
      kind: 'upgrade.waiting',
      severity: 'warning',
      message,
    })
  }

  /** Undefined until the records are read. */
  async #readMachines(
    upgrade: UpgradeRecord | undefined,
  ): Promise<readonly ImageMachine[] | undefined> {
    const { context, leaderTerm, quorum } = this.#options
    if (this.#views === undefined) {
      this.#views = {
        machines: new RecordView(machines, () => undefined),
        members: new RecordView(members, () => undefined),
        upgraded: new RecordView(upgradedMachines, () => undefined),
      }
      followViews(context, leaderTerm, Object.values(this.#views))
    }
    const { machines: known, members: memberRecords, upgraded } = this.#views
    if ([known, memberRecords, upgraded].some(({ revision }) => revision === undefined))
      return undefined
    const records = {
      machines: known.values,
      members: memberRecords.values,
      upgraded: upgraded.values,
      featureLevel: clusterLevel(context.store.member.store),
    }
    let all = toUpgradeMachines(records, upgrade, quorum())
    if (upgrade?.isEarlier) all = machinesForEarlier(upgrade, this.#upgrades, all)
    if (upgrade?.image === undefined) return all
    return readImageMachines(timeSlicedReader(context), all, records.machines, upgrade)
  }

  /**
   * Ends drains that an image upgrade no longer needs, for example during a rollback, or because another
   * upgrade goes first. Also updates `absent`, the list of machines to upgrade when they come
   * back. A machine is removed from that list if it has left, or is back and needs no reboot. Resolves to true after a write.
   */
  async #cleanUp(upgrade: Stored<UpgradeRecord>, all: readonly UpgradeMachine[]): Promise<boolean> {
    const { image, absent, machine: current, turn } = upgrade.value
    const needsNoReboot = ({ isUpgraded, isSkipped }: UpgradeMachine): boolean =>
      isUpgraded || isSkipped === true
    for (const machine of all) {
      const stored = this.#views?.machines.get(machine.id)
      if (stored?.value.drain?.byUpgrade !== true) continue
      if (
        this.#upgrades.some((each) => isStopped(each) && each.machine === machine.id && each.turn)
      )
        continue
      const isRebooting = machine.id === current && turn?.stage === 'reboot'
      const isAbsent = machine.status !== 'ready' && absent.includes(machine.id) && !isRebooting
      if (image !== undefined && !needsNoReboot(machine) && !isAbsent) continue
      await this.#transact(upgrade, upgrade.value, this.#turnSteps.undrain(stored))
      return true
    }
    const remaining = new Set(
      all.flatMap((each) =>
        image === undefined || each.status !== 'ready' || !needsNoReboot(each) ? [each.id] : [],
      ),
    )
    if (absent.every((id) => remaining.has(id))) return false
    await this.#write(upgrade, { absent: absent.filter((id) => remaining.has(id)) })
    return true
  }

  /**
   * A machine that was still shutting down when the upgrade began is not in `absent`. This method adds the
   * machine, so that it is upgraded when it is back. Resolves to true if the record was written.
   */
  async #addOffMachinesToAbsent(
    upgrade: Stored<UpgradeRecord>,
    all: readonly UpgradeMachine[],
  ): Promise<boolean> {
    const { state, absent } = upgrade.value
    const missed = all.filter(
      ({ id, status, isUpgraded }) => status === 'off' && !isUpgraded && !absent.includes(id),
    )
    if (state !== 'running' || missed.length === 0) return false
    await this.#write(upgrade, { absent: [...absent, ...missed.map(({ id }) => id)] })
    return true
  }

  /** Resolves to false while the upgrade waits. */
  async #upgradeImage(
    upgrade: Stored<UpgradeRecord>,
    image: string,
    { id }: UpgradeMachine,
  ): Promise<boolean> {
    const { store, clock } = this.#options.context
    const { turn, ...withoutTurn } = upgrade.value
    const targetImage = findTargetImage(
      upgrade.value,
      (await readImageVersions(store, image)).manifests,
    )
    if (targetImage === undefined) {
      // After the upgrade, an operator may import another image. A returning machine then boots that image.
      if (upgrade.value.state === 'done') {
        const stored = this.#views?.machines.get(id)
        const writes = stored === undefined ? { operations: [] } : this.#turnSteps.undrain(stored)
        await this.#transact(upgrade, { ...withoutTurn, absent: [] }, writes)
      } else await this.#fail(upgrade, id, 'its image was deleted or replaced')
      return false
    }
    if (upgrade.value.machine !== id || turn === undefined) {
      const units = await this.#turnSteps.withHealthyUnits([], id)
      await this.#write(upgrade, { machine: id, turn: { stage: 'drain' }, units, reason: '' })
      return true
    }
    const readMachines = async () => ({
      all: (await this.#readMachines(upgrade.value)) ?? [],
      records: this.#views?.machines.values ?? [],
    })
    const outcome = await this.#turnSteps.continueTurn({
      progress: upgrade,
      turn,
      id,
      change: { to: upgrade.value.to, manifest: targetImage },
      readMachines,
    })
    switch (outcome.kind) {
      case 'wait':
        await this.#wait(upgrade, outcome.why, outcome.hasLimit)
        return false
      case 'fail':
        await this.#fail(upgrade, id, outcome.reason)
        return false
      case 'write': {
        this.#upgradedMs = clock.monotonicMs()
        const value = { ...withoutTurn, ...(outcome.turn && { turn: outcome.turn }), reason: '' }
        if (outcome.turn?.stage === 'reboot')
          value.units = await this.#turnSteps.withHealthyUnits(value.units ?? [], id)
        await this.#transact(upgrade, value, outcome)
        return true
      }
      default:
        return assertNever(outcome)
    }
  }

  async #upgrade(
    upgrade: Stored<UpgradeRecord>,
    machine: UpgradeMachine,
    all: readonly UpgradeMachine[],
  ): Promise<void> {
    const { id } = machine
    if (upgrade.value.machine !== id || upgrade.value.reason !== '') {
      // Record the machine's id before sending the request, so that a new leader knows which machine is being upgraded.
      await this.#write(upgrade, { machine: id, reason: '' })
      return
    }
    // Read the boot id before the request, because the machine may reboot after its response.
    const bootId = this.#views?.machines.get(id)?.value.bootId ?? ''
    const response = await this.#requestBinary(upgrade.value, machine, all)
    if (response.state === 'failed') await this.#fail(upgrade, id, response.reason)
    if (response.state === 'done') await this.#recordUpgraded(upgrade, id, bootId)
  }

  /** A machine that does not answer counts as `working`, and after `silentMsMax` as `failed`. */
  async #requestBinary(
    { to, attempt, source }: Pick<UpgradeRecord, 'to' | 'attempt' | 'source'>,
    { id, name, architecture }: UpgradeMachine,
    all: readonly UpgradeMachine[],
  ): Promise<UpgradeResponse> {
    const { clock } = this.#options.context
    const binary = binaryFor(to, architecture)
    // See `hasTargetBinary`.
    if (binary === undefined) return { state: 'done', reason: '' }
    if (this.#lastResponse?.machine !== id || this.#lastResponse.attempt !== attempt)
      this.#lastResponse = { machine: id, attempt, atMs: clock.monotonicMs() }
    // Workers are not used as sources: a restricted worker cannot read the record that names the binary to send.
    const others = all.filter((each) => each.status === 'ready' && each.role !== 'worker')
    // A member that is not upgraded yet may have the binary too: in a rollback, as `jangada.previous`.
    const candidates = [...others.filter((each) => each.isUpgraded), ...others]
    const sources = [...new Set([source, ...candidates.map((each) => each.id)])]
    const request = { sha256: binary.sha256, size: binary.size, attempt }
    try {
      const response = await this.#options.upgradeMachine(machineId(id), {
        ...request,
        sources: sources.filter((each) => each !== id).slice(0, sourcesMax),
      })
      this.#lastResponse.atMs = clock.monotonicMs()
      return { ...response, reason: `${name}: ${response.reason}` }
    } catch (error) {
      const isOverdue = clock.monotonicMs() - this.#lastResponse.atMs >= silentMsMax
      const reason = `${name} does not answer: ${describeError(error)}`
      return { state: isOverdue ? 'failed' : 'working', reason }
    }
  }

  async #recordUpgraded(upgrade: Stored<UpgradeRecord>, id: string, bootId: string): Promise<void> {
    const { to, absent } = upgrade.value
    const atMs = this.#options.context.clock.wallMs()
    const record = { v: 1, machine: id, sha256: to.sha256, bootId, atMs } as const
    this.#upgradedMs = this.#options.context.clock.monotonicMs()
    const change = { absent: absent.filter((each) => each !== id) }
    await this.#write(upgrade, change, [upgradedMachines.put(record, id)])
  }

  async #fail(upgrade: Stored<UpgradeRecord>, machine: string, reason: string): Promise<void> {
    const what = upgrade.value.isBack === true ? 'rollback' : 'upgrade'
    const message =
      `the ${what} to ${describeTarget(upgrade.value)} has stopped: ${reason}. ` +
      `Next: correct this and run ${describeNextCommands(upgrade.value)}`
    await this.#write(upgrade, { state: 'failed', reason: cutText(reason, textMax) }, [
      putEvent(this.#options.context, { ...failedEvent, message, machine }),
    ])
  }

  async #finish(upgrade: Stored<UpgradeRecord>, all: readonly ImageMachine[]): Promise<void> {
    const { context } = this.#options
    const record = completeUpgrade(upgrade.value, context.clock.wallMs())
    const skipped = all.flatMap(({ name, skipReason }) => (skipReason === undefined ? [] : [name]))
    const message =
      record.image === undefined
        ? `all machines run release ${record.to.version}`
        : `the upgrade to ${describeTarget(record)} is complete` +
          (skipped.length === 0
            ? ''
            : `. These machines get the image when you reboot them: ${skipped.join(', ')}`)
    const event = putEvent(context, { kind: 'upgrade.done', severity: 'info', message })
    const versions =
      record.image === undefined ? undefined : await readImageVersions(context.store, record.image)
    const renames = versions?.rename(renamesAtCompletion(record, versions.manifests))
    await this.#transact(upgrade, record, {
      ...renames,
      operations: [...(renames?.operations ?? []), event],
    })
  }

  /** Writes nothing if the record would stay the same. */
  async #write(
    upgrade: Stored<UpgradeRecord>,
    change: Partial<UpgradeRecord>,
    operations: readonly Operation[] = [],
  ): Promise<void> {
    const value = { ...upgrade.value, ...change }
    if (operations.length === 0 && JSON.stringify(value) === JSON.stringify(upgrade.value)) return
    await this.#transact(upgrade, value, { operations })
  }

  /** Does nothing if an operator has changed the record meanwhile. */
  async #transact(
    upgrade: Stored<UpgradeRecord>,
    value: UpgradeRecord,
    { compare = [], operations }: Writes,
  ): Promise<void> {
    const write: Operation =
      value.isEarlier && isOver(value)
        ? { kind: 'delete', key: upgrade.key }
        : upgrades.put(value, upgradeName(value))
    await this.#options.context.store.transact({
      compare: [unchanged(upgrade.key, upgrade), ...compare],
      then: [write, ...operations],
      otherwise: [],
      term: this.#options.leaderTerm.term,
    })
  }
}
