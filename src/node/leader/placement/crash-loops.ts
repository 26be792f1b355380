/**
 * Removes a unit from its machine when the unit fails again and again, so that another machine tries it.
 * When an agent reports a crash loop, one transaction removes the placement and records the failures.
 * `core/placement/constraints/crash-loop.ts` decides when the unit is tried again.
 */
import type { MachineId } from '../../../base/ids.ts'
import { isOfEarlierLaunch, startFaultOf } from '../../../base/units/run.ts'
import { crashes, generationOf, machines, placements } from '../../../core/records/keyspace.ts'
import type { Stored } from '../../../core/records/record.ts'
import type {
  CrashRecord,
  PlacementRecord,
  UnitStateRecord,
} from '../../../core/records/schemas/unit.ts'
import { afterCrash } from '../../../core/placement/constraints/crash-loop.ts'
import type { Operation } from '../../../core/store/types.ts'
import { putEvent } from '../../cluster-state/events.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { readLocalRecord, unchanged } from '../../cluster-state/record-access.ts'
import { containerUnitOf, unitFileOf } from '../../cluster-state/unit-files.ts'
import type { UnitReport } from '../../replica/report-messages.ts'
import type { ControllerContext, LeaderTerm } from '../context.ts'
import { Runner } from '../runner.ts'
import { deletePlacement, stopPermanently } from './fence.ts'
import { reserveUntilGone } from './resource-records.ts'
import { UnitStateQueue } from '../units/state-queue.ts'
import { readUnit } from '../../cluster-state/units.ts'

const eventTextMax = 1024
/** This many followers fit into the transaction of their peer. The scheduler removes the others, which then lack it. */
const followersMax = 128

/** Returns the placements of `unit` on machines other than `machine`. */
export type OtherPlacements = (unit: string, machine: string) => readonly Stored<PlacementRecord>[]

export class CrashLoops {
  readonly #otherPlacements: OtherPlacements
  readonly #context: ControllerContext
  readonly #leaderTerm: LeaderTerm
  readonly #queue: UnitStateQueue
  readonly #runner: Runner

  constructor(
    context: ControllerContext,
    leaderTerm: LeaderTerm,
    otherPlacements: OtherPlacements,
  ) {
    this.#otherPlacements = otherPlacements
    this.#context = context
    this.#leaderTerm = leaderTerm
    this.#queue = new UnitStateQueue(context.log)
    this.#runner = new Runner(context, leaderTerm, {
      pass: () => this.#queue.handleAll(leaderTerm.signal, (state) => this.#handleCrashLoop(state)),
    })
  }

  receive(machine: MachineId, reports: readonly UnitReport[]): void {
    this.#queue.add(machine, reports, ({ crashLoop }) => crashLoop !== undefined)
    if (!this.#queue.isEmpty) this.#runner.wake()
  }

  /**
   * Handles a single failure of a replacement (the new copy of a moving unit) like a crash loop. `state.final` is set:
   * the agent will not restart this copy.
   */
  retry(state: UnitStateRecord): void {
    this.receive(state.machine as MachineId, [
      { kind: 'state', state: { ...state, crashLoop: 'run' } },
    ])
  }

  /**
   * Records the failure and removes the placement. Does neither if another unit on the same machine names the failing
   * unit in `MachineOf=`. That other unit (a *follower*) keeps running, and the agent keeps trying to start the failing
   * unit. The exception is a failed replacement, which the agent does not start again. The replacement is removed
   * together with its followers, which return to the old copy if they have left it.
   */
  async #handleCrashLoop(state: UnitStateRecord): Promise<void> {
    const { machine, unit, hash } = state
    const { store, clock } = this.#context
    const placement = await readLocalRecord(store, placements, machine, unit)
    const isCurrent = placement !== undefined && generationOf(placement) === state.generation
    if (!isCurrent || placement.value.hash !== hash || isOfEarlierLaunch(state, placement.value))
      return
    // The agent has already been told to stop the unit, for this failure or for another reason. Do not count
    // the failure twice.
    if (placement.value.fence?.leaving === true) return
    const followers = await this.#followersOf(machine, unit)
    const isReplacement = state.final === true && this.#otherPlacements(unit, machine).length > 0
    if (followers.length > 0 && !isReplacement) return
    const kind = state.crashLoop ?? 'run'
    const isMachineFault = startFaultOf(state) === 'machine'
    // The registry or the machine may recover, but data that a move leaves behind is lost.
    const mayRecover = kind === 'image' || isMachineFault
    if (mayRecover && !isReplacement && (await this.#hasKeptVolumes(state))) return
    const nowMs = clock.wallMs()
    const previousCrash = await readLocalRecord(store, crashes, unit)
    const failure = {
      machine: machine as MachineId,
      hash,
      kind,
      isMachineFault,
      message: state.message,
    }
    const newCrash = afterCrash(unit, previousCrash?.value, failure, nowMs)
    const leaving = [placement, ...followers.slice(0, followersMax)]
    const removals = leaving.flatMap((each) => this.#removePlacement(each, nowMs))
    await store.transact({
      compare: [
        ...leaving.map((each) => unchanged(each.key, each)),
        unchanged(crashes.key(unit), previousCrash),
      ],
      then: [
        crashes.put(newCrash, unit),
        ...removals,
        await this.#crashEvent(placement.value, newCrash, nowMs),
      ],
      otherwise: [],
      term: this.#leaderTerm.term,
    })
  }

  /** Whether the unit has data of `KeepAnonymousVolumes=` on its machine. */
  async #hasKeptVolumes({ unit, anonymousVolumePaths }: UnitStateRecord): Promise<boolean> {
    if (anonymousVolumePaths === undefined) return false
    const record = await readUnit(this.#context.store, unit)
    if (record === undefined) return false
    return containerUnitOf(unit, record.value.file)?.keepsAnonymousVolumes === true
  }

  /**
   * The writes that remove the placement. A unit that must never run twice keeps its placement until it has
   * stopped.
   */
  #removePlacement(placement: Stored<PlacementRecord>, nowMs: number): Operation[] {
    const { machine, unit, fence } = placement.value
    if (fence !== undefined) return [stopPermanently(placement)]
    return [...deletePlacement(machine, unit), ...reserveUntilGone(placement.value, nowMs)]
  }

  async #crashEvent(
    { machine, unit }: PlacementRecord,
    crash: CrashRecord,
    nowMs: number,
  ): Promise<Operation> {
    const record = await readLocalRecord(this.#context.store, machines, machine)
    const name = record?.value.name ?? machine
    const why = `${unit} fails repeatedly on ${name} (${crash.message})`
    const message = crash.startLimitHit
      ? `${why} and on other machines: start limit hit. Next: correct the cause, then run "jangada start ${unit}"`
      : `${why}: the next start is in ${(crash.untilMs - nowMs) / 1000} s, on another machine if possible`
    const { kind, severity } = crash.startLimitHit
      ? ({ kind: 'unit.start-limit-hit', severity: 'alarm' } as const)
      : ({ kind: 'unit.crash-loop', severity: 'warning' } as const)
    return putEvent(this.#context, {
      kind,
      severity,
      message: message.slice(0, eventTextMax),
      unit,
      machine,
    })
  }

  /** The placements on the machine whose units follow `unit`, directly or through other units. */
  async #followersOf(machine: string, unit: string): Promise<readonly Stored<PlacementRecord>[]> {
    const { store } = this.#context
    const peersByUnit = new Map<string, readonly string[]>()
    const placed = await listRecords(store, placements, 'local', { under: [machine] })
    for (const { value } of placed) {
      const record = await readUnit(store, value.unit)
      peersByUnit.set(value.unit, (record && unitFileOf(record.value).rules?.machineOf) ?? [])
    }
    const names = new Set([unit])
    for (const name of names) {
      for (const [other, peers] of peersByUnit) if (peers.includes(name)) names.add(other)
    }
    return placed.filter(({ value }) => value.unit !== unit && names.has(value.unit))
  }
}
