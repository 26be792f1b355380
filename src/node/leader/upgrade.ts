/**
 * Carries on the upgrade that an operator has started: one machine after the other gets the new `jangada` binary
 * (`core/upgrade`). Everything that the next leader needs is in the record of the upgrade.
 */
import { assertNever } from '../../base/assert.ts'
import { describeError } from '../../base/errors.ts'
import { machineId, type MachineId } from '../../base/ids.ts'
import { cutText } from '../../base/text.ts'
import { type MachineRecord, type MemberRecord, textMax } from '../../core/records/schemas.ts'
import type { UpgradedRecord, UpgradeRecord } from '../../core/records/upgrade-schemas.ts'
import { machines, members, upgradedMachines, upgrades } from '../../core/records/keyspace.ts'
import type { RecordKind, Stored } from '../../core/records/record.ts'
import type { Operation } from '../../core/store/types.ts'
import { nextUpgradeStep, type UpgradeMachine } from '../../core/upgrade/next-step.ts'
import { completeUpgrade } from '../../core/upgrade/requests.ts'
import { sleep } from '../../ports/clock.ts'
import { putEvent } from '../cluster-state/events.ts'
import { unchanged } from '../cluster-state/record-access.ts'
import type { RecordView } from '../cluster-state/record-view.ts'
import type { UpgradeAnswer, UpgradeRequest } from '../upgrade/messages.ts'
import { type ControllerContext, type LeaderTerm, viewOf } from './context.ts'
import type { QuorumReport } from './quorum-report.ts'
import { toUpgradeMachines } from './upgrade-machines.ts'

const checkEveryMs = 250
/** The pause between two checks while there is no upgrade, and while an upgrade waits. */
const waitMs = 1000
/** The time in which a machine must answer again after its node has restarted, or has stopped for another reason. */
const silentMsMax = 120_000
/** An obstacle that lasts for this long is reported in an event, because nobody may be looking. */
const reportObstacleAfterMs = 10 * 60_000
/** The most machines from which a machine may get the release. It tries them one after the other. */
const sourcesMax = 8

interface Views {
  readonly machines: RecordView<MachineRecord, [string]>
  readonly members: RecordView<MemberRecord, [string]>
  readonly upgraded: RecordView<UpgradedRecord, [string]>
}

export interface UpgradeControllerOptions {
  readonly context: ControllerContext
  readonly leaderTerm: LeaderTerm
  readonly quorum: () => QuorumReport
  /** Tells a machine to get the release. Rejects when it does not answer. */
  readonly upgradeMachine: (machine: MachineId, request: UpgradeRequest) => Promise<UpgradeAnswer>
}

export class UpgradeController {
  readonly #options: UpgradeControllerOptions
  /** The machine whose turn it is, and when it last answered this leader. */
  #lastAnswer: { readonly machine: string; readonly attempt: number; atMs: number } | undefined
  /** When the last machine was upgraded in this term, or the beginning of the term. */
  #upgradedMs: number
  /** Why the upgrade waits, and since when. */
  #obstacle = { why: '', sinceMs: 0, isReported: false }
  /** Created with the first upgrade of the term. */
  #views: Views | undefined

  constructor(options: UpgradeControllerOptions) {
    this.#options = options
    this.#upgradedMs = options.leaderTerm.electedMs
  }

  start(): void {
    void this.#run()
  }

  async #run(): Promise<void> {
    const { context, leaderTerm } = this.#options
    const { signal } = leaderTerm
    while (!signal.aborted) {
      let pauseMs = checkEveryMs
      try {
        const item = context.store.member.store.get(upgrades.key('current'))
        const upgrade = item && upgrades.read(item)
        if (upgrade === undefined || !(await this.#continue(upgrade))) pauseMs = waitMs
      } catch (error) {
        context.log.debug('cannot continue the upgrade yet', { cause: describeError(error) })
      }
      await sleep(context.clock, pauseMs, signal)
    }
  }

  /** Resolves to false while there is nothing to do. */
  async #continue(upgrade: Stored<UpgradeRecord>): Promise<boolean> {
    const { state, absent } = upgrade.value
    const isOver = state === 'done' && absent.length === 0
    if (isOver || state === 'paused' || state === 'failed') return false
    const all = this.#readMachines(upgrade.value)
    if (all === undefined) return true
    const step = nextUpgradeStep(upgrade.value, all)
    switch (step.kind) {
      case 'none':
        return false
      case 'wait':
        await this.#wait(upgrade, step.why)
        return false
      case 'upgrade':
        if (step.machine.id !== upgrade.value.machine && this.#isTooEarly(upgrade.value))
          return true
        await this.#upgrade(upgrade, step.machine, all)
        return true
      case 'finish':
        if (this.#isTooEarly(upgrade.value)) return true
        await this.#finish(upgrade)
        return true
      default:
        return assertNever(step)
    }
  }

  /** Problems of the last machine may still show. */
  #isTooEarly({ machine, intervalMs }: UpgradeRecord): boolean {
    const { clock } = this.#options.context
    return machine !== undefined && clock.monotonicMs() - this.#upgradedMs < intervalMs
  }

  async #wait(upgrade: Stored<UpgradeRecord>, why: string): Promise<void> {
    const { context } = this.#options
    const nowMs = context.clock.monotonicMs()
    if (this.#obstacle.why !== why) this.#obstacle = { why, sinceMs: nowMs, isReported: false }
    const { isReported, sinceMs } = this.#obstacle
    const reason = `waits: ${why}`
    if (isReported || nowMs - sinceMs < reportObstacleAfterMs) {
      await this.#write(upgrade, { reason })
      return
    }
    this.#obstacle = { why, sinceMs, isReported: true }
    const message =
      `the upgrade to release ${upgrade.value.to.version} ${reason}. ` +
      'Next: correct this, or run "jangada upgrade resume" to continue without machines that are lost'
    const event = { kind: 'upgrade.waiting', severity: 'warning', message } as const
    await this.#write(upgrade, { reason }, [putEvent(context, event)])
  }

  /** Undefined until the records are read. */
  #readMachines(upgrade: UpgradeRecord): readonly UpgradeMachine[] | undefined {
    const { context, leaderTerm, quorum } = this.#options
    const view = <T>(kind: RecordKind<T, [string]>): RecordView<T, [string]> =>
      viewOf(context, kind, leaderTerm, () => undefined)
    this.#views ??= {
      machines: view(machines),
      members: view(members),
      upgraded: view(upgradedMachines),
    }
    const { machines: known, members: memberRecords, upgraded } = this.#views
    if ([known, memberRecords, upgraded].some(({ revision }) => revision === undefined))
      return undefined
    const records = {
      machines: known.values,
      members: memberRecords.values,
      upgraded: upgraded.values,
    }
    return toUpgradeMachines(records, upgrade, quorum())
  }

  async #upgrade(
    upgrade: Stored<UpgradeRecord>,
    { id, name }: UpgradeMachine,
    all: readonly UpgradeMachine[],
  ): Promise<void> {
    const { clock } = this.#options.context
    if (upgrade.value.machine !== id || upgrade.value.reason !== '') {
      // A new leader must know whose turn it is before the machine changes anything.
      await this.#write(upgrade, { machine: id, reason: '' })
      return
    }
    const { to, attempt, source } = upgrade.value
    if (this.#lastAnswer?.machine !== id || this.#lastAnswer.attempt !== attempt)
      this.#lastAnswer = { machine: id, attempt, atMs: clock.monotonicMs() }
    // A machine without a member may have been admitted as a worker. Then it cannot read which binary it may send.
    const upgraded = all.filter(
      (each) => each.isUpgraded && each.status === 'ready' && each.role !== 'worker',
    )
    const sources = [...new Set([source, ...upgraded.map((each) => each.id)])]
    const request = { sha256: to.sha256, size: to.size, attempt }
    let answer: UpgradeAnswer
    try {
      answer = await this.#options.upgradeMachine(machineId(id), {
        ...request,
        sources: sources.filter((each) => each !== id).slice(0, sourcesMax),
      })
    } catch (error) {
      if (clock.monotonicMs() - this.#lastAnswer.atMs < silentMsMax) return
      await this.#fail(upgrade, id, `${name} does not answer: ${describeError(error)}`)
      return
    }
    this.#lastAnswer.atMs = clock.monotonicMs()
    if (answer.state === 'failed') await this.#fail(upgrade, id, `${name}: ${answer.reason}`)
    if (answer.state === 'done') await this.#recordUpgraded(upgrade, id)
  }

  async #recordUpgraded(upgrade: Stored<UpgradeRecord>, id: string): Promise<void> {
    const { to, absent } = upgrade.value
    const atMs = this.#options.context.clock.wallMs()
    const record = { v: 1, machine: id, sha256: to.sha256, atMs } as const
    this.#upgradedMs = this.#options.context.clock.monotonicMs()
    const change = { absent: absent.filter((each) => each !== id) }
    await this.#write(upgrade, change, [upgradedMachines.put(record, id)])
  }

  async #fail(upgrade: Stored<UpgradeRecord>, machine: string, reason: string): Promise<void> {
    const message =
      `the upgrade to ${upgrade.value.to.version} has stopped: ${reason}. Next: correct this and run ` +
      '"jangada upgrade resume", or return to the earlier release with "jangada upgrade back"'
    const event = { kind: 'upgrade.failed', severity: 'alarm', code: 'JGD_UPGRADE_FAILED' } as const
    await this.#write(upgrade, { state: 'failed', reason: cutText(reason, textMax) }, [
      putEvent(this.#options.context, { ...event, message, machine }),
    ])
  }

  async #finish(upgrade: Stored<UpgradeRecord>): Promise<void> {
    const { context } = this.#options
    const record = completeUpgrade(upgrade.value, context.clock.wallMs())
    const message = `all machines run release ${record.to.version}`
    await this.#transact(upgrade, record, [
      putEvent(context, { kind: 'upgrade.done', severity: 'info', message }),
    ])
  }

  /** Writes nothing if the record would stay the same. */
  async #write(
    upgrade: Stored<UpgradeRecord>,
    change: Partial<UpgradeRecord>,
    operations: readonly Operation[] = [],
  ): Promise<void> {
    const value = { ...upgrade.value, ...change }
    if (operations.length === 0 && JSON.stringify(value) === JSON.stringify(upgrade.value)) return
    await this.#transact(upgrade, value, operations)
  }

  /** Does nothing if an operator has changed the record meanwhile. */
  async #transact(
    upgrade: Stored<UpgradeRecord>,
    value: UpgradeRecord,
    operations: readonly Operation[],
  ): Promise<void> {
    await this.#options.context.store.transact({
      compare: [unchanged(upgrade.key, upgrade)],
      then: [upgrades.put(value, 'current'), ...operations],
      otherwise: [],
      term: this.#options.leaderTerm.term,
    })
  }
}
