/**
 * The volume controller. It takes each operation through its phases (`core/volumes/next-step.ts`), begins the operations
 * that policies and drains ask for, and chooses the standbys of each set.
 */
import { once } from '../../../base/collections/memoize.ts'
import { sameJson } from '../../../base/encoding/same-json.ts'
import { type ErrorCode, isJangadaError } from '../../../base/errors.ts'
import { cutText } from '../../../base/text/text.ts'
import type { PinnedImage } from '../../../base/units/image-digests.ts'
import { isActiveAndHealthy, isBeingStarted } from '../../../base/units/run.ts'
import { serviceOf } from '../../../base/units/services.ts'
import type { Snapshot } from '../../../core/placement/types.ts'
import * as keyspace from '../../../core/records/keyspace.ts'
import type { Stored } from '../../../core/records/record.ts'
import {
  volumeImagesMax,
  type VolumeOperation,
  type VolumeSet,
} from '../../../core/records/schemas/volume.ts'
import {
  automaticRequest,
  awaitedVolumes,
  fencedAfterMsOf,
  hasSoundOwner,
  imagesOf,
  isUnfenced,
  policyOf,
  type Situation,
  stalledInstallationOf,
  withoutRefused,
} from '../../../core/volumes/begin.ts'
import type { Bundle, VolumeUser } from '../../../core/volumes/bundles.ts'
import { labelRulesOf } from '../../../core/volumes/label-rules.ts'
import {
  awaitsDependents,
  awaitsHealth,
  holdsVolumes,
  isCommitted,
  isInBackoff,
  losesData,
  mayGiveWay,
  nextStep,
  type OperationFacts,
  provenAfterMs,
  type Step,
} from '../../../core/volumes/next-step.ts'
import {
  chooseStandbys,
  lacksRoom,
  readyCopies,
  soundStandbys,
  withStandbys,
} from '../../../core/volumes/standbys.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import { readClusterWithFiles, snapshotOf } from '../../cluster-state/cluster-records.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { hasReplacedOldFile } from '../../cluster-state/left-machines.ts'
import { readPlannedReboot } from '../../cluster-state/maintenance.ts'
import { readLocalRecord, timeSlicedReader, unchanged } from '../../cluster-state/record-access.ts'
import {
  bundlesOf,
  candidatesOf,
  decideOperation,
  readVolumeRecords,
  VolumeModel,
  type VolumeRecords,
} from '../../volumes/operations.ts'
import { RecordView } from '../../cluster-state/record-view.ts'
import { type ControllerContext, type LeaderTerm, followViews } from '../context.ts'
import type { GuardedWrites } from '../placement/resource-records.ts'
import type { SchedulerRecords } from '../placement/scheduler-updater.ts'
import { pauseAfterPass, Runner } from '../runner.ts'
import { readPinnedImage } from '../../cluster-state/units.ts'
import { StandbyReview } from './standby-review.ts'
import { failuresAfter, healthyWrites, refusalWrites, stepWrites } from './writes.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'
import { isHostPathsVolume } from '../../../base/units/resources.ts'

/** How often deadlines are checked while there are sets or operations. */
const checkEveryMs = 1000
/** How often the scheduler is asked again for the standbys that a set lacks. */
const shortageCheckMs = 15_000
/** A revision can record its image without any change of its units. */
const imageCheckMs = 15_000
/** A drain moves one bundle after the other, so that each stop is short. */
const movesPerMachineMax = 1

export class VolumeController {
  readonly #context: ControllerContext
  readonly #leaderTerm: LeaderTerm
  /** The placement controller's views. They may be older or newer than those of this controller. */
  readonly #cluster: SchedulerRecords
  readonly #runner: Runner
  readonly #slices: TimeSlices
  readonly #views
  readonly #review: StandbyReview
  readonly #pins = new WeakMap<Bundle, { readonly atMs: number; readonly pins: PinnedImage[] }>()
  /** These two are kept until their `key`, which is made of revisions, changes. */
  #records: { readonly key: string; readonly value: VolumeRecords } | undefined
  #bundles: { readonly key: string; readonly value: ReadonlyMap<string, Bundle> } | undefined
  /** By set: when the scheduler was last asked for its standbys, on the monotonic clock. */
  #askedMs = new Map<string, number>()
  /** False only after a pass that saw no open operation. */
  #awaitsReports = true

  constructor(context: ControllerContext, leaderTerm: LeaderTerm, cluster: SchedulerRecords) {
    this.#context = context
    this.#leaderTerm = leaderTerm
    this.#cluster = cluster
    this.#slices = new TimeSlices(context.clock, leaderTerm.signal)
    const retry = { message: 'cannot update the records of volumes', afterMs: 200 }
    this.#runner = new Runner(context, leaderTerm, { pass: () => this.#pass(), retry })
    this.#review = new StandbyReview(context, leaderTerm)
    const { wake } = this
    this.#views = {
      sets: new RecordView(keyspace.volumeSets, wake),
      operations: new RecordView(keyspace.volumeOperations, wake),
      schedules: new RecordView(keyspace.schedules, wake),
      reports: new RecordView(keyspace.volumeStores, () => {
        // Each round of each standby changes a report. Only an operation cannot wait for the timer.
        if (this.#awaitsReports) wake()
      }),
    }
  }

  start(): void {
    followViews(this.#context, this.#leaderTerm, Object.values(this.#views))
  }

  /** Call this when units, placements, machines or volumes have changed. */
  readonly wake = (): void => this.#runner.wake()

  async #pass(): Promise<void> {
    const { clock } = this.#context
    this.#awaitsReports = true
    const { machines, units, resources } = this.#cluster
    const views = [...Object.values(this.#views), machines, units, resources.volumes]
    if (views.some(({ revision }) => revision === undefined)) return
    const hasRecords = this.#views.sets.items.size + this.#views.operations.items.size > 0
    if (!hasRecords && resources.volumes.items.size === 0) return
    const startedMs = clock.monotonicMs()
    const model = await this.#readModel()
    // After any change of a unit, that has gone over all units.
    const computedMs = clock.monotonicMs() - startedMs
    const readSnapshot = once(async () =>
      snapshotOf(await readClusterWithFiles(this.#context), clock),
    )
    const interrupted = new Set(
      model.records.operations.map(({ value }) => holdsVolumes(value.phase) && value.interrupts),
    )
    for (const operation of model.records.operations)
      if (!interrupted.has(operation.value.id)) await this.#advance(operation, model, readSnapshot)
    await this.#beginAutomatic(model, readSnapshot)
    await this.#recordLabelRules(model)
    for (const set of model.records.sets) {
      if (this.#slices.isSliceOver) await this.#slices.yieldToEventLoop()
      await this.#updateSet(set, model, readSnapshot)
    }
    if (model.records.sets.some(({ value }) => value.standbys.length > 0))
      this.#review.wakeIfDue(() => this.#reviewKey())
    const ids = new Set(model.records.sets.map(({ value }) => value.id))
    this.#askedMs = new Map([...this.#askedMs].filter(([id]) => ids.has(id)))
    this.#awaitsReports = model.records.operations.some(({ value }) => holdsVolumes(value.phase))
    this.#runner.wakeAfter(hasRecords ? checkEveryMs : Infinity)
    const work = { units: model.records.volumes.length, computedMs }
    await pauseAfterPass(clock, work, this.#leaderTerm.signal)
  }

  #reviewKey(): string {
    const { machines, units, placements, resources } = this.#cluster
    const { sets, reports } = this.#views
    const views = [machines, units, placements, resources.leaving, resources.volumes, sets]
    return JSON.stringify([
      views.map(({ revision }) => revision),
      reports.values.map(({ poolProblem, noRoomFor }) => [poolProblem, noRoomFor]),
    ])
  }

  /** Volumes, sets and operations change together, so they are read at one revision and not taken from the views. */
  async #readModel(): Promise<VolumeModel> {
    const { store, clock } = this.#context
    const { machines, units, resources } = this.#cluster
    const { sets, operations, reports, schedules } = this.#views
    const revisions = [resources.volumes, sets, operations].map(({ revision }) => revision).join()
    if (this.#records?.key !== revisions)
      this.#records = {
        key: revisions,
        value: await readVolumeRecords(timeSlicedReader({ store, clock })),
      }
    const records = { ...this.#records.value, reports: [...reports.items.values()] }
    const key = JSON.stringify([
      units.revision,
      schedules.revision,
      records.sets.map(({ value }) => value.id),
    ])
    if (this.#bundles?.key !== key)
      this.#bundles = {
        key,
        value: await this.#slices.runToEnd(
          bundlesOf(units.values, records.sets, [...schedules.items.values()]),
        ),
      }
    const hasFailover = records.sets.some(({ value }) => value.policy.failover)
    const reboot = hasFailover ? await readPlannedReboot(store) : undefined
    // A volume without a record has the machine '', which is no valid key.
    const machine = (id: string) => (id === '' ? undefined : machines.get(id)?.value)
    return new VolumeModel(records, this.#bundles.value, { machine, nowMs: clock.wallMs(), reboot })
  }

  async #advance(
    stored: Stored<VolumeOperation>,
    model: VolumeModel,
    readSnapshot: () => Promise<Snapshot>,
  ): Promise<void> {
    if (await this.#hasStopEnded(stored.value, model))
      return this.#commit(healthyWrites(this.#context, model, stored))
    const facts = await this.#factsOf(stored, model)
    const next = nextStep(stored.value, facts)
    if (next === undefined) return
    const step = await this.#confirmed(next, stored.value, model, readSnapshot)
    if (step !== undefined)
      await this.#commit(stepWrites(this.#context, model, stored, step, facts))
  }

  /** A move stops its units, and hands its data over, only if the units could still run on its target. */
  async #confirmed(
    step: Step,
    operation: VolumeOperation,
    model: VolumeModel,
    readSnapshot: () => Promise<Snapshot>,
  ): Promise<Step | undefined> {
    if (!mayGiveWay(operation) || (step.phase !== 'stopping' && step.phase !== 'installing'))
      return step
    // `nextStep` decides how long a move waits for a lost target.
    if (model.machines.machine(operation.to)?.status !== 'ready') return undefined
    const [volume = ''] = operation.volumes
    const candidates = await this.#slices.runToEnd(
      candidatesOf(model.situationOf(volume), await readSnapshot(), model.arrivals('firm')),
    )
    const refusal = candidates.find(({ machine }) => machine === operation.to)?.refusal
    if (refusal === undefined) {
      model.begun.push({ ...operation, phase: step.phase })
      return step
    }
    const message = `on ${model.machines.machine(operation.to)?.name}, ${refusal}`
    return { phase: 'failed', error: { code: 'JGD_VOLUME_TIED', message: cutText(message, 1000) } }
  }

  async #hasStopEnded(operation: VolumeOperation, model: VolumeModel): Promise<boolean> {
    if (operation.phase !== 'starting' || !awaitsHealth(operation)) return false
    const { store } = this.#context
    for (const { name, isTransient } of this.#launchedUsersOf(operation.volumes, model)) {
      if (isTransient) continue
      const state = await readLocalRecord(store, keyspace.states, operation.to, name)
      if (state === undefined || !isActiveAndHealthy(state.value)) return false
    }
    return true
  }

  #launchedUsersOf(volumes: readonly string[], model: VolumeModel): VolumeUser[] {
    const users = [
      ...new Set(volumes.flatMap((name) => model.situationOf(name).bundle.users)),
    ].filter((user) => user.volumes.some((name) => volumes.includes(name)))
    return users.filter(({ name }) => {
      const unit = this.#cluster.units.get(name)?.value
      return unit?.desired === 'launched' && unit.ended === undefined
    })
  }

  async #factsOf(
    { value: operation, createRevision }: Stored<VolumeOperation>,
    model: VolumeModel,
  ): Promise<OperationFacts> {
    const { id, phase, volumes } = operation
    const { machine, report, nowMs } = model.machines
    const records = model.recordsOf(volumes).map(({ value }) => value)
    const situation = model.situationOf(volumes[0] ?? '')
    const launched = this.#launchedUsersOf(volumes, model)
    const lasting = launched.flatMap(({ name, isTransient }) => (isTransient ? [] : name))
    const from = machine(operation.from)
    const isLossy = ({ value, createRevision: begun }: Stored<VolumeOperation>): boolean =>
      begun > createRevision &&
      isCommitted(value) &&
      losesData(value) &&
      value.volumes.some((name) => volumes.includes(name))
    return {
      from,
      to: machine(operation.to),
      nowMs,
      report: report(operation.to)?.steps.find(
        (step) => step.operation === id && step.phase === phase,
      ),
      ownsVolumes: records.filter((record) => record.operation === id).length === volumes.length,
      hasNewVolume: situation.records.some(({ name }) => !volumes.includes(name)),
      hasPolicy: policyOf(situation) !== undefined,
      isDataMissing: records.some(({ state }) => state === 'missing'),
      isSuperseded:
        phase === 'starting' &&
        (records.filter(({ sinceMs }) => sinceMs <= operation.sinceMs).length < volumes.length ||
          model.records.operations.some(isLossy)),
      hasTransientUser: launched.some(
        ({ name, isTransient }) =>
          isTransient && this.#cluster.placements.get(operation.from, name) !== undefined,
      ),
      hasStartingDependent:
        awaitsDependents(operation, nowMs) && (await this.#hasStartingDependent(situation.bundle)),
      areUnitsStopped:
        phase === 'stopping' &&
        (await this.#areStopped(
          operation,
          from?.status === 'ready' || operation.needsStopReport === true,
        )),
      areUnitsReady: phase === 'starting' && (await this.#areReady(lasting, operation, situation)),
    }
  }

  async #hasStartingDependent({ users }: Bundle): Promise<boolean> {
    const { machines, units, placements } = this.#cluster
    const names = new Set(users.flatMap(({ name }) => [name, serviceOf(name)]))
    for (const { unit, machine, desired, fence } of placements.values) {
      if (this.#slices.isSliceOver) await this.#slices.yieldToEventLoop()
      const record = units.get(unit)?.value
      const rules = record && unitFileOf(record).rollout
      if (!rules?.hasStartHooks || !rules.startConditions.some((each) => names.has(each.unit)))
        continue
      if (machines.get(machine)?.value.status !== 'ready') continue
      // A fenced unit gets its next placement when it has stopped.
      if (fence?.leaving) return true
      if (desired !== 'launched') continue
      const state = (await readLocalRecord(this.#context.store, keyspace.states, machine, unit))
        ?.value
      if (state === undefined || state.run.state === 'pulling' || isBeingStarted(state)) return true
    }
    return false
  }

  /**
   * Reads the store, which has applied the lock, because a view might lack a placement from just before it. A machine
   * that is not ready reports no stop: its units are fenced, or an operator has confirmed that it is off.
   */
  async #areStopped({ from, volumes }: VolumeOperation, needsReport: boolean): Promise<boolean> {
    const { store } = this.#context
    const kinds = needsReport ? [keyspace.placements, keyspace.leavingUnits] : [keyspace.placements]
    for (const kind of kinds) {
      for (const { value } of await listRecords<{ unit: string }>(store, kind, 'local', {
        under: [from],
      })) {
        const unit = this.#cluster.units.get(value.unit)?.value
        // The file of a unit that was just destroyed is not known any more.
        const used = unit === undefined ? volumes : (unitFileOf(unit).needs.volumes ?? [])
        if (used.some((name) => volumes.includes(name))) return false
      }
    }
    return true
  }

  async #areReady(
    units: readonly string[],
    { set: kept, replaces }: VolumeOperation,
    situation: Situation,
  ): Promise<boolean> {
    const machine = situation.records[0]?.machine ?? ''
    if (situation.machine(machine)?.status !== 'ready') return false
    // Until a new set has a copy, the copies of the old set are the only ones.
    const set = !kept && replaces.length > 0 ? situation.sets[0] : undefined
    if (set && set.policy.copies > 1 && readyCopies(set, situation).length === 0) return false
    for (const unit of units) {
      const state = (await readLocalRecord(this.#context.store, keyspace.states, machine, unit))
        ?.value
      if (state === undefined || !isActiveAndHealthy(state)) return false
      // A container that keeps crashing is also active at times.
      if (situation.nowMs - state.sinceMs < provenAfterMs) return false
    }
    return units.length > 0
  }

  async #beginAutomatic(model: VolumeModel, readSnapshot: () => Promise<Snapshot>): Promise<void> {
    const { volumes, operations } = model.records
    const moving = operations.flatMap(({ value }) =>
      value.kind === 'move' && holdsVolumes(value.phase) ? value.from : [],
    )
    for (const { value: record } of volumes) {
      if (this.#slices.isSliceOver) await this.#slices.yieldToEventLoop()
      if (isHostPathsVolume(record.name)) continue
      const situation = model.situationOf(record.name)
      if (record.operation !== undefined && !stalledInstallationOf(situation)) continue
      if (situation.records[0] !== record || (await this.#addAwaited(situation))) continue
      const request = automaticRequest(situation)
      if (request === undefined) continue
      const failed = operations.findLast(
        ({ value }) =>
          value.phase === 'failed' &&
          value.isAutomatic === true &&
          value.kind === request.kind &&
          value.volumes.includes(record.name),
      )
      if (failed !== undefined && isInBackoff(failed.value, situation.nowMs)) continue
      if (
        request.kind === 'move' &&
        moving.filter((id) => id === record.machine).length >= movesPerMachineMax
      )
        continue
      const writes = await decideOperation(
        this.#context,
        model,
        { ...request, isAutomatic: true, earlierFailures: failuresAfter(failed?.value) },
        readSnapshot,
      ).then(
        ({ value, compare, then }) => {
          model.begun.push(value)
          if (request.kind === 'move') moving.push(record.machine)
          return { compare, then }
        },
        (error: unknown) => {
          if (!isJangadaError(error) || !refusals.includes(error.code)) throw error
          return refusalWrites(this.#context, situation, request.kind, error, failed?.value)
        },
      )
      const deletion = failed === undefined ? [] : [{ kind: 'delete', key: failed.key } as const]
      await this.#commit({ ...writes, then: [...deletion, ...writes.then] })
    }
  }

  /** Resolves with true if the bundle lacks such records. */
  async #addAwaited(situation: Situation): Promise<boolean> {
    const awaited = awaitedVolumes(situation)
    if (awaited.length === 0) return false
    const { volumes } = keyspace
    await this.#commit({
      compare: awaited.map(({ machine, name }) => unchanged(volumes.key(machine, name), undefined)),
      then: awaited.map((each) => volumes.put(each, each.machine, each.name)),
    })
    return true
  }

  async #recordLabelRules(model: VolumeModel): Promise<void> {
    for (const stored of model.records.volumes) {
      if (this.#slices.isSliceOver) await this.#slices.yieldToEventLoop()
      const { labelRules: before = [], ...rest } = stored.value
      const labelRules = labelRulesOf(stored.value, model.bundleOf(rest.name))
      if (sameJson(labelRules, before)) continue
      const record = labelRules.length === 0 ? rest : { ...rest, labelRules }
      await this.#commit({
        compare: [unchanged(stored.key, stored)],
        then: [keyspace.volumes.put(record, record.machine, record.name)],
      })
    }
  }

  async #updateSet(
    stored: Stored<VolumeSet>,
    model: VolumeModel,
    readSnapshot: () => Promise<Snapshot>,
  ): Promise<void> {
    const { key, value: set } = stored
    const situation = model.situationOf(set.volumes[0] ?? '')
    const own = situation.records.filter(
      ({ name, machine }) => machine === set.owner && set.volumes.includes(name),
    )
    const compare = [unchanged(key, stored)]
    if (own.length < set.volumes.length)
      return this.#commit({ compare, then: [{ kind: 'delete', key }] })
    if (!hasSoundOwner(set, situation)) return
    // A machine that must not have the data does not wait for its replacement, or for the end of an operation. But a rule
    // that the owner breaks too may be misspelt.
    const isRuleMet = withoutRefused([set.owner], situation).length > 0
    const allowed = isRuleMet ? withoutRefused(set.standbys, situation) : set.standbys
    // After the restore of a snapshot, the labels of a machine are unknown until it has joined.
    const standbys = set.standbys.filter((id) => allowed.includes(id) || !situation.machine(id))
    if (standbys.length < set.standbys.length)
      return this.#commit({
        compare,
        then: [keyspace.volumeSets.put(withStandbys(set, standbys), set.id)],
      })
    if (own.some(({ operation }) => operation !== undefined)) return
    const policy = policyOf(situation) ?? { copies: 1, intervalMs: set.policy.intervalMs }
    const { unfenced: _unfenced, fencedAfterMs: _fencedAfterMs, pinnedImages: _pins, ...rest } = set
    const pinnedImages = await this.#pinnedImagesOf(situation.bundle)
    const fencedAfterMs = fencedAfterMsOf(situation.bundle)
    const user = situation.bundle.users.find((each) => !each.isTransient && isUnfenced(each))
    const unfenced = user?.name ?? (await this.#formerWriterOf(set, situation))
    const next = await this.#withStandbys(
      {
        ...rest,
        policy,
        images: imagesOf(situation.bundle),
        ...(pinnedImages.length > 0 && { pinnedImages }),
        ...(unfenced !== undefined && { unfenced }),
        ...(fencedAfterMs > 0 && { fencedAfterMs }),
      },
      situation,
      readSnapshot,
    )
    if (!sameJson(next, set))
      await this.#commit({ compare, then: [keyspace.volumeSets.put(next, set.id)] })
  }

  async #pinnedImagesOf(bundle: Bundle): Promise<PinnedImage[]> {
    const { store, clock } = this.#context
    const atMs = clock.monotonicMs()
    const known = this.#pins.get(bundle)
    if (known !== undefined && atMs - known.atMs < imageCheckMs) return known.pins
    const images = imagesOf(bundle)
    const found = new Map<string, PinnedImage>()
    for (const { name, isTransient } of bundle.users) {
      if (this.#slices.isSliceOver) await this.#slices.yieldToEventLoop()
      const unit = isTransient ? undefined : this.#cluster.units.get(name)?.value
      const pin = unit && (await readPinnedImage(store, unit))
      if (pin && images.includes(pin.name)) found.set(`${pin.name}@${pin.digest}`, pin)
    }
    const pins = [...found.values()].slice(0, volumeImagesMax)
    this.#pins.set(bundle, { atMs, pins })
    return pins
  }

  /** A unit whose new file only reads the volumes may write until its old container is gone. */
  async #formerWriterOf(
    { unfenced, owner }: VolumeSet,
    { bundle }: Situation,
  ): Promise<string | undefined> {
    const user = bundle.users.find(({ name }) => name === unfenced)
    if (user?.onlyReadsVolumes !== true) return undefined
    const state = await readLocalRecord(this.#context.store, keyspace.states, owner, user.name)
    const hash = this.#cluster.units.get(user.name)?.value.hash ?? ''
    return state === undefined || hasReplacedOldFile(state.value, hash) ? undefined : unfenced
  }

  async #withStandbys(
    set: VolumeSet,
    situation: Situation,
    readSnapshot: () => Promise<Snapshot>,
  ): Promise<VolumeSet> {
    const { clock } = this.#context
    const { shortage: _shortage, ...rest } = set
    const isShort = (each: VolumeSet) =>
      soundStandbys(each, situation).length < set.policy.copies - 1
    if (!isShort(set)) return withStandbys(rest, chooseStandbys(set, situation, []))
    if (clock.monotonicMs() < (this.#askedMs.get(set.id) ?? -Infinity) + shortageCheckMs) return set
    const { tie } = situation.bundle
    const all = await this.#slices.runToEnd(candidatesOf(situation, await readSnapshot()))
    const fit = all.flatMap(({ machine, refusal }) =>
      (tie ?? refusal) === undefined ? machine : [],
    )
    const next = withStandbys(rest, chooseStandbys(set, situation, fit))
    if (!isShort(next)) return next
    this.#askedMs.set(set.id, clock.monotonicMs())
    const poolProblemOf = (id: string): string | undefined =>
      lacksRoom(situation, id, set.id)
        ? 'the pool has no room for the copy'
        : situation.report(id)?.poolProblem
    const reasons = all.flatMap(({ machine, refusal = poolProblemOf(machine) }) =>
      machine === set.owner || refusal === undefined
        ? []
        : `on ${situation.machine(machine)?.name}, ${refusal}`,
    )
    return {
      ...next,
      shortage: cutText(tie ?? reasons[0] ?? 'the cluster has too few machines', 1000),
    }
  }

  /** A transaction that fails has met a newer record, whose arrival causes the next pass. */
  async #commit({ compare, then }: GuardedWrites): Promise<void> {
    const { term } = this.#leaderTerm
    await this.#context.store.transact({ compare, then, otherwise: [], term })
    this.#records = undefined
  }
}

/** The errors with which `decideOperation` refuses a request. */
const refusals: readonly ErrorCode[] = [
  'JGD_CONFLICT',
  'JGD_TOO_MANY',
  'JGD_VOLUME_TIED',
  'JGD_VOLUME_UNAVAILABLE',
  'JGD_FAILOVER_REFUSED',
]
