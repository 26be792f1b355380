/**
 * The rollout controller. It takes the next step (`core/rollout/next-step.ts`) of each service whose records have
 * changed. Everything that it must remember is in the records, so a new leader continues where the last one stopped.
 */
import { Pairs } from '../../../base/collections/pairs.ts'
import { describeError, isJangadaError } from '../../../base/errors.ts'
import { serviceNameOf } from '../../../base/units/projects.ts'
import { serviceOf } from '../../../base/units/services.ts'
import { fewRows, type Rows } from '../../../base/units/unit-table.ts'
import { runWithoutYielding } from '../../../base/concurrency/parts.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import type { ProjectRecord } from '../../../core/records/schemas/project.ts'
import type { SecretRecord } from '../../../core/records/schemas/trust.ts'
import type { VolumeRecord } from '../../../core/records/schemas/unit.ts'
import { Dependencies } from '../../../core/rollout/dependencies.ts'
import { RolloutMemory } from '../../../core/rollout/memory.ts'
import { nextStep, type Step, type UpdateFailure } from '../../../core/rollout/next-step.ts'
import type { Replica } from '../../../core/rollout/replicas.ts'
import type { ServiceSituation } from '../../../core/rollout/types.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import type { ClusterModel, ModelListener } from '../../cluster-state/cluster-model.ts'
import { decideAutomaticRollback } from '../../workloads/automatic-rollback.ts'
import type { ControllerContext, LeaderTerm } from '../context.ts'
import { pauseAfterPass, Runner } from '../runner.ts'
import { type ImageCheckContext, ImageChecks } from './image-checks.ts'
import { type ResponseCalls, ResponseCollector } from './responses.ts'
import { readSiblings, readSituation } from './situations.ts'
import { inTransactions, type Writes, writesOf } from './writes.ts'
import { decideSecretRemoval } from '../../workloads/projects/secrets.ts'
import type { Service } from '../../../core/records/schemas/service.ts'

const retryMs = 1000

const comparer =
  (before: unknown, after: unknown) =>
  (field: keyof MachineRecord | keyof VolumeRecord | keyof SecretRecord): boolean =>
    Reflect.get(before ?? {}, field) !== Reflect.get(after ?? {}, field)

export class RolloutController {
  readonly imageChecks: ImageChecks
  readonly #context: ControllerContext
  readonly #leaderTerm: LeaderTerm
  readonly #model: ClusterModel
  readonly #runner: Runner
  readonly #responses: ResponseCollector
  /** The services that need a step. */
  #dirty = new Set<string>()
  /** Pairs each service with the services that its last step has looked at. */
  readonly #readers = new Pairs()
  /** By service. A small service has none while it is at rest. */
  readonly #memories = new Map<string, RolloutMemory>()
  /** By service: the monotonic time of its next step, unless a record changes earlier. */
  readonly #wakeAtMs = new Map<string, number>()
  /** By service: the last failure that was handled, so that a refused rollback is reported once. */
  readonly #handledFailures = new Map<string, string>()

  constructor(
    context: ImageCheckContext & ResponseCalls,
    leaderTerm: LeaderTerm,
    model: ClusterModel,
  ) {
    this.#context = context
    this.#leaderTerm = leaderTerm
    this.#model = model
    this.#responses = new ResponseCollector(context, leaderTerm, model)
    this.imageChecks = new ImageChecks(context, model, (service) => this.#requestFullStep(service))
    this.#runner = new Runner(context, leaderTerm, {
      pass: () => this.#run(),
      retry: {
        message: 'cannot take the next step of the services',
        afterMs: 100,
        afterMsMax: 1000,
      },
    })
  }

  start(): void {
    this.#model.onChange((...change) => {
      this.#markUnits(...change)
      for (const service of this.#servicesOf(...change)) this.#request(service)
    })
  }

  /** Marks the units whose situations a changed record concerns. */
  #markUnits(...[view, key, before]: Parameters<ModelListener>): void {
    const model = this.#model
    if (this.#memories.size === 0) return
    const [first = '', second = first] = view.kind.partsOf(key)
    const differs = comparer(before, view.items.get(key)?.value)
    const mark = (unit: string) => this.#memories.get(serviceOf(unit))?.set.markChanged(unit)
    switch (view) {
      case model.units:
      case model.placements:
      case model.states:
      case model.crashes:
        return mark(second)
      case model.machines:
        if (differs('status')) for (const unit of model.unitsOn(first)) mark(unit)
        return
      case model.revisions:
        return this.#memories.get(first)?.set.markAllChanged()
      case model.volumes:
      case model.secrets:
        if (differs('isLocked') || differs('restartVersion'))
          for (const { set } of this.#memories.values()) set.markAllChanged()
    }
  }

  /** The services that a changed record concerns. */
  #servicesOf(...[view, key, before]: Parameters<ModelListener>): Iterable<string> {
    const model = this.#model
    const [first = '', second = first] = view.kind.partsOf(key)
    const after = view.items.get(key)?.value
    const differs = comparer(before, after)
    if (view === model.settings || view === model.hosts) return []
    if (view === model.revisions) return [first]
    if (view === model.machines) {
      this.imageChecks.machineChanged(first)
      return differs('status') ? Array.from(model.unitsOn(first), serviceOf) : []
    }
    // A ready service gets its step when the lock has removed a placement.
    if (view === model.volumes)
      return differs('isLocked')
        ? model.statuses.values.flatMap(({ service, phase }) => (phase === 'ready' ? [] : service))
        : []
    if (view === model.secrets) {
      const isAsked = after !== undefined && differs('restartVersion')
      return isAsked && model.revision !== undefined
        ? model.statuses.values.map(({ service }) => service)
        : []
    }
    if (view === model.projects) {
      const services = (before as ProjectRecord | undefined)?.history.flatMap(
        (each) => each.services,
      )
      return services?.map((each) => serviceNameOf(first, each)) ?? []
    }
    return [serviceOf(second)]
  }

  #request(service: string): void {
    this.#markDirty(service)
    if (this.#dirty.size > 0) this.#runner.wake()
  }

  #requestFullStep(service: string): void {
    this.#memories.get(service)?.set.markAllChanged()
    this.#request(service)
  }

  #markDirty(service: string): void {
    const model = this.#model
    // Instances of jobs, whose records change all the time, have no revisions.
    const [revision] = model.revisionsOf(service)
    if ((revision ?? model.statuses.get(service) ?? model.services.get(service)) !== undefined)
      this.#dirty.add(service)
    for (const reader of this.#readers.firstsOf(service)) this.#dirty.add(reader)
  }

  async #run(): Promise<void> {
    const { clock } = this.#context
    const { signal } = this.#leaderTerm
    const slices = new TimeSlices(clock, signal)
    // The model calls its listeners once for each record of a transaction. Wait for all of them.
    await slices.yieldToEventLoop()
    if (signal.aborted) return
    await this.#model.reached(0)
    const startMs = clock.monotonicMs()
    for (const [service, atMs] of this.#wakeAtMs) {
      if (atMs > startMs) continue
      this.#wakeAtMs.delete(service)
      this.#markDirty(service)
    }
    const services = this.#dirty
    this.#dirty = new Set()
    try {
      const writes: Writes[] = []
      let units = 0
      for (const service of services) {
        const memory = this.#memories.get(service) ?? new RolloutMemory()
        this.#memories.set(service, memory)
        const own = await this.#decide(service, memory, slices)
        if (own === undefined) memory.set.markAllChanged()
        else writes.push(...own)
        units += memory.set.units.all.length
      }
      const computedMs = clock.monotonicMs() - startMs
      await this.#commit(writes)
      // Each step writes a status, so a large service collects its changes for a while.
      await pauseAfterPass(clock, { units, computedMs }, signal)
    } catch (error) {
      for (const service of services) {
        this.#memories.get(service)?.set.markAllChanged()
        this.#markDirty(service)
      }
      throw error
    }
    const nextMs = this.#wakeAtMs.values().reduce((a, b) => Math.min(a, b), Infinity)
    this.#runner.wakeAfter(Math.max(1, Math.ceil(nextMs - clock.monotonicMs())))
  }

  /** Resolves with undefined if the step cannot be taken now. */
  async #decide(
    name: string,
    memory: RolloutMemory,
    slices: TimeSlices,
  ): Promise<readonly Writes[] | undefined> {
    try {
      const service = readSituation(this.#model, name, this.#responses)
      const { units } = memory.set
      const step = await slices.runToEnd(this.#stepOf(service, memory))
      if (step.status === undefined || (step.isAtRest && units.all.length <= fewRows))
        this.#memories.delete(name)
      this.#scheduleNextStep(name, step)
      await this.#handleFailure(service, step.failure)
      if (step.status === undefined && !(await this.#deleteSecrets(service))) return undefined
      const writes = this.imageChecks.addTo(name, units, step)
      return writes && writesOf(this.#context, this.#model, service, units, { ...step, writes })
    } catch (error) {
      if (this.#leaderTerm.signal.aborted) throw error
      // A bug must not stop the other services. It must not end the process either: the next leader would hit it too.
      this.#context.log.error('cannot roll a service out', { name, cause: describeError(error) })
      return undefined
    }
  }

  #scheduleNextStep(name: string, { status, wakeAtMs = Infinity }: Step): void {
    const { clock } = this.#context
    const deadlineMs = status?.progress?.isStalled === false ? status.progress.deadlineMs : Infinity
    const leftMs = Math.max(retryMs, deadlineMs - clock.wallMs())
    const atMs = Math.min(wakeAtMs, clock.monotonicMs() + leftMs)
    if (atMs === Infinity) this.#wakeAtMs.delete(name)
    else this.#wakeAtMs.set(name, atMs)
  }

  *#stepOf(service: ServiceSituation, memory: RolloutMemory): Generator<undefined, Step> {
    const { clock } = this.#context
    const { name, record } = service
    for (const other of [...this.#readers.secondsOf(name)]) this.#readers.set(name, other, false)
    const replicasOfOther = (other: string): Rows<Replica> => {
      if (other === name) return memory.set.replicas
      this.#readers.set(name, other, true)
      const { set } = this.#memories.get(other) ?? new RolloutMemory()
      runWithoutYielding(set.update(readSituation(this.#model, other)))
      return set.replicas
    }
    let found: ReturnType<typeof readSiblings> | undefined
    const siblings = () => {
      if (found !== undefined) return found
      found = record?.kind === 'counted' ? readSiblings(this.#model, record.project) : []
      for (const other of found) if (other.isStopping) this.#readers.set(name, other.name, true)
      return found
    }
    return yield* nextStep({
      service,
      memory,
      siblings,
      dependencies: new Dependencies(replicasOfOther, (other) => readSituation(this.#model, other)),
      nowMs: clock.monotonicMs(),
      wallMs: clock.wallMs(),
    })
  }

  async #handleFailure(
    { name, observed }: ServiceSituation,
    failure: UpdateFailure | undefined,
  ): Promise<void> {
    if (failure === undefined) return void this.#handledFailures.delete(name)
    const id = `${observed} ${failure.revision}`
    if (this.#handledFailures.get(name) === id) return
    try {
      const { compare, then } = await decideAutomaticRollback(this.#context, name, failure)
      if (then.length === 0 || (await this.#commit([{ service: name, compare, then }])))
        this.#handledFailures.set(name, id)
    } catch (error) {
      // The other services must not wait for this one.
      if (!isJangadaError(error)) throw error
      this.#context.log.info('cannot roll back yet', { name, cause: describeError(error) })
      this.#wakeAtMs.set(name, this.#context.clock.monotonicMs() + retryMs)
    }
  }

  /**
   * The last service of a removed project deletes the project's secrets before its own record goes, because a container
   * may restart until it is its turn to stop. Resolves with true if nothing is left to delete.
   */
  async #deleteSecrets({ name, record, observed }: ServiceSituation): Promise<boolean> {
    const model = this.#model
    if (record?.kind !== 'counted') return true
    const { project } = record
    const hasUnits = (service: Service): boolean =>
      service.kind === 'counted' &&
      service.project === project &&
      [...model.unitsOf(service.name)].some((unit) => model.units.get(unit) !== undefined)
    const isLast =
      model.projects.get(project) === undefined && !model.services.values.some(hasUnits)
    if (!isLast || !model.secrets.values.some((each) => each.project === project)) return true
    try {
      const { compare, then } = await decideSecretRemoval(this.#context, project, observed)
      if (then.length === 0) return true
      await this.#commit([{ service: name, compare, then }])
    } catch (error) {
      if (!isJangadaError(error)) throw error
      this.#context.log.info('cannot delete secrets yet', { name, cause: describeError(error) })
      this.#wakeAtMs.set(name, this.#context.clock.monotonicMs() + retryMs)
      return false
    }
    this.#request(name)
    return false
  }

  /**
   * Resolves when the model has the writes, with false if a record had changed. The writes of a service stop at its first
   * failed transaction, and the service gets a new step.
   */
  async #commit(writes: readonly Writes[]): Promise<boolean> {
    const { term, signal } = this.#leaderTerm
    const failed = new Set<string>()
    let at = 0
    for (const batch of inTransactions(writes, failed)) {
      const compare = batch.flatMap((each) => each.compare)
      const then = batch.flatMap((each) => each.then)
      const result = await this.#context.store.transact({ compare, then, otherwise: [], term })
      at = result.revision
      if (!result.succeeded) for (const { service } of batch) failed.add(service)
    }
    if (!signal.aborted) await this.#model.reached(at)
    for (const service of failed) this.#requestFullStep(service)
    return failed.size === 0
  }
}
