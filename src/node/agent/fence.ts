/**
 * The agent's side of fencing: tells the fencer, a separate process, which containers to guard. To guard a container
 * means to stop it when its deadline passes. Each acknowledged heartbeat postpones the deadlines. A unit that must never
 * run twice starts only while heartbeats are acknowledged. Its placement must also have been read after the last gap in
 * the acknowledgements, because the leader may have removed the placement while the machine was out of contact.
 */
import { setNewest } from '../../base/collections/set-newest.ts'
import type { ContainerFacts } from '../../base/units/engine-facts.ts'
import { describeError } from '../../base/errors.ts'
import type { StartFault, WaitReason } from '../../base/units/run.ts'
import type { KnownMachines } from '../cluster-state/known-machines.ts'
import type { Generation, MachineId, UnitName } from '../../base/ids.ts'
import { CoalescedTask } from '../../base/concurrency/coalesced-task.ts'
import { deadlines, fenceMs, killMs } from '../../core/liveness/deadlines.ts'
import {
  type FencedContainer,
  type FencerResponse,
  type GuardedContainer,
  guardedMax,
} from '../../core/liveness/fencer.ts'
import { ownerOf } from '../../core/reconcile/labels.ts'
import { generationOf, placements } from '../../core/records/keyspace.ts'
import type { Stored } from '../../core/records/record.ts'
import type { PlacementRecord } from '../../core/records/schemas/unit.ts'
import type { Clock, Timer } from '../../ports/clock.ts'
import type { Fencer } from '../../ports/host/fencer.ts'
import type { Log } from '../../ports/log.ts'
import type { putEvent } from '../cluster-state/events.ts'
import { readRecord } from '../cluster-state/record-access.ts'
import type { StoreAccess } from '../replica/store-access.ts'

/**
 * How long a new agent waits for its first acknowledged heartbeat before it sends the first request to the
 * fencer. This timeout plus the agent's restart time is less than `fenceMsMin`
 * (`core/liveness/deadlines.ts`).
 */
const firstHeartbeatTimeoutMs = 750

/** Without acknowledgements, a request still goes out this often. It replaces a fencer that has died. */
const requestEveryMs = 1000

/** Allows starts until the acknowledgements have a gap of `timeoutMs`. */
export interface Permit {
  readonly timeoutMs: number
}

export interface FenceOptions {
  readonly machineId: MachineId
  readonly fencer: Fencer
  readonly store: Pick<StoreAccess, 'range'>
  readonly clock: Clock
  readonly log: Log
  readonly signal: AbortSignal
  readonly machines: Pick<KnownMachines, 'readyCount'>
  /** Called when containers were fenced, and when the first request to the fencer has succeeded or failed. */
  readonly onChange: () => void
  /**
   * The fencer has stopped these containers. After a restart of the agent, the same containers may be passed
   * again.
   */
  readonly onStoppedByFencer: (fenced: readonly FencedContainer[]) => void
}

export class Fence {
  readonly #options: FenceOptions
  /** When the last acknowledged heartbeat was sent. */
  #acknowledgedMs = -Infinity
  /** The valid permits, by their timeout. A placement that was read before such a gap no longer permits a start. */
  readonly #permits = new Map<number, Permit>()
  /** Containers that the fencer guards or is about to guard. Invariant: none of them is also in `#fenced`. */
  readonly #guarded = new Map<string, GuardedContainer>()
  readonly #fenced = new Map<string, FencedContainer>()
  /** Fenced containers that may still run. If the fencer dies in their grace period, the next one must kill them. */
  readonly #stopping = new Map<string, GuardedContainer>()
  /** Containers that are being started. The engine's list might not contain them yet. */
  readonly #starting = new Set<string>()
  /** Containers that `guard` has not let start. They have never run, so it is not reported if they are fenced. */
  readonly #unstarted = new Set<string>()
  /** Containers that have exited or are gone. The next request tells the fencer to forget them. */
  readonly #dropped = new Set<string>()
  /** Containers that were passed to `onStoppedByFencer`, each with `mayHaveRunTwice`. A suspension in the grace period changes that. */
  readonly #reported = new Map<string, boolean>()
  /** The ids of the installed host units with `Fencing=stop`. The engine's list does not contain them. */
  #hostUnitIds: ReadonlySet<string> = new Set()
  #hasListed = false
  #isFirstRequestDone = false
  readonly #requestTask = new CoalescedTask(() => this.#sendRequestSafely())
  readonly #createdMs: number
  #firstRequestTimer: Timer | undefined
  #nextRequestTimer: Timer | undefined

  constructor(options: FenceOptions) {
    this.#options = options
    this.#createdMs = options.clock.monotonicMs()
    options.signal.addEventListener('abort', () => this.#nextRequestTimer?.cancel(), { once: true })
  }

  /**
   * Containers that the fencer has stopped or is about to stop. Their exits do not count as failures of their
   * units.
   */
  get fenced(): ReadonlySet<string> {
    this.#checkDeadline()
    return new Set(this.#fenced.keys())
  }

  /** Moves the deadline. Called when a heartbeat that was sent at `sentMs` has been acknowledged. */
  extendDeadline(sentMs: number): void {
    this.#checkDeadline()
    this.#acknowledgedMs = Math.max(this.#acknowledgedMs, sentMs)
    if (this.#guarded.size > 0) this.#requestTask.request()
    // The fencer may guard containers of the previous agent. They must not depend on how soon the engine lists them.
    else if (!this.#hasListed) void this.#options.fencer.extendIfRunning(this.#acknowledgedMs)
  }

  /**
   * Updates the guarded containers from the engine's list. Returns false until the fencer has answered for
   * the first time. The fencer may have stopped some of these containers, so the agent must not reconcile before then.
   */
  updateContainers(containers: readonly ContainerFacts[]): boolean {
    this.#checkDeadline()
    this.#hasListed = true
    const containersById = new Map(containers.map((each) => [each.id, each]))
    let hasUnitsWithFencing = false
    for (const container of containers) {
      const { id, state } = container
      const owner = ownerOf(container)
      if (owner?.fence === undefined) continue
      hasUnitsWithFencing = true
      if (hasEnded(state)) this.#stopping.delete(id)
      if (hasEnded(state) || this.#fenced.has(id)) continue
      const stopSignal = owner.stop.signal ?? container.stopSignal ?? 'SIGTERM'
      this.#guarded.set(id, { id, unit: owner.unit, ...owner.fence, stopSignal })
    }
    for (const id of this.#guarded.keys()) {
      const state = containersById.get(id)?.state
      if ((state === undefined || hasEnded(state)) && !this.#isStartingOrHostUnit(id))
        this.#drop(id)
    }
    for (const id of this.#fenced.keys()) {
      if (!containersById.has(id) && !this.#isStartingOrHostUnit(id)) this.#drop(id)
    }
    return this.#requestIfNeeded(hasUnitsWithFencing)
  }

  /**
   * Like `updateContainers`, but for the installed host units. Call this before `updateContainers`. The fencer treats
   * the systemd slice of a host unit like a container.
   */
  updateHostUnits(units: readonly GuardedContainer[]): boolean {
    const earlierIds = this.#hostUnitIds
    if (units.length === 0 && earlierIds.size === 0) return true
    this.#checkDeadline()
    this.#hostUnitIds = new Set(units.map(({ id }) => id))
    for (const unit of units) if (!this.#fenced.has(unit.id)) this.#guarded.set(unit.id, unit)
    for (const id of earlierIds) if (!this.#isStartingOrHostUnit(id)) this.#drop(id)
    return this.#requestIfNeeded(units.length > 0)
  }

  #isStartingOrHostUnit(id: string): boolean {
    return this.#starting.has(id) || this.#hostUnitIds.has(id)
  }

  #requestIfNeeded(hasUnitsWithFencing: boolean): boolean {
    if (this.#dropped.size > 0) this.#requestTask.request()
    else if (hasUnitsWithFencing && !this.#isFirstRequestDone) this.#scheduleFirstRequest()
    return this.#isFirstRequestDone || !hasUnitsWithFencing
  }

  /** Throws `StartNotAllowed` if a unit with this timeout would be fenced at once. */
  requireContact(timeoutMs: number): void {
    this.#checkDeadline()
    if (this.#hasExpired(timeoutMs)) throw new StartNotAllowed()
  }

  /**
   * Resolves with a permit to pass to `guard`. Rejects with `StartNotAllowed` if the unit is not allowed to start here now.
   */
  async permit(unit: UnitName, generation: Generation, timeoutMs: number): Promise<Permit> {
    this.requireContact(timeoutMs)
    const permit = this.#permits.get(timeoutMs) ?? { timeoutMs }
    setNewest(this.#permits, timeoutMs, permit, guardedMax)
    const placement = await this.#placement(unit)
    const isSamePlacement = placement !== undefined && generationOf(placement) === generation
    const mayRun =
      isSamePlacement && placement.value.fence !== undefined && !placement.value.fence.leaving
    if (!mayRun || !this.#isPermitValid(permit)) throw new StartNotAllowed()
    return permit
  }

  async #placement(unit: UnitName): Promise<Stored<PlacementRecord> | undefined> {
    const { store, machineId, log } = this.#options
    try {
      return await readRecord(store, placements, machineId, unit)
    } catch (error) {
      log.debug('cannot read a placement', { unit, cause: describeError(error) })
      return undefined
    }
  }

  /**
   * Resolves when the fencer guards the container, which may then start. Rejects with `StartNotAllowed` when
   * the container must not start. In both cases the caller must call `startEnded` afterwards.
   */
  async guard(permit: Permit, container: GuardedContainer): Promise<void> {
    const { id } = container
    // A host unit has the same id at every start. It can start only after the fencer has forgotten its previous run.
    if (this.#fenced.has(id) || this.#dropped.has(id)) throw new StartNotAllowed()
    this.#starting.add(id)
    if (!this.#guarded.has(id)) this.#unstarted.add(id)
    this.#guarded.set(id, container)
    let guardedCount = 0
    try {
      guardedCount = (await this.#sendRequest()).guarded
    } catch (error) {
      throw new StartNotAllowed(describeError(error))
    }
    const isGuarded = guardedCount >= this.#guarded.size && this.#guarded.has(id)
    if (!isGuarded || !this.#isPermitValid(permit)) throw new StartNotAllowed()
    this.#unstarted.delete(id)
  }

  /**
   * Marks the start of this container as finished, successfully or not. Call this only after the containers have been
   * listed again. In a listing from before the start, the container would seem to be gone, and the fencer would stop
   * guarding it.
   */
  startEnded(id: string): void {
    this.#starting.delete(id)
  }

  #isPermitValid(permit: Permit): boolean {
    this.#checkDeadline()
    return this.#permits.get(permit.timeoutMs) === permit
  }

  #fenceMs(timeoutMs: number): number {
    return fenceMs(deadlines(this.#options.machines.readyCount), timeoutMs)
  }

  #hasExpired(timeoutMs: number): boolean {
    return this.#options.clock.monotonicMs() >= this.#acknowledgedMs + this.#fenceMs(timeoutMs)
  }

  /**
   * Sends the first request to the fencer, if possible after the first acknowledged heartbeat, which sets a
   * deadline. If the fencer died together with the previous agent, the new fencer has no deadline, and a request
   * without a deadline would make it stop all guarded containers.
   */
  #scheduleFirstRequest(): void {
    const { clock } = this.#options
    const remainingMs = this.#createdMs + firstHeartbeatTimeoutMs - clock.monotonicMs()
    if (this.#acknowledgedMs !== -Infinity || remainingMs <= 0) {
      this.#firstRequestTimer?.cancel()
      this.#requestTask.request()
    } else this.#firstRequestTimer ??= clock.after(remainingMs, () => this.#requestTask.request())
  }

  /** Marks the containers whose deadline has passed as fenced. The fencer applies the same deadlines. */
  #checkDeadline(): void {
    // Only the fencer knows the deadlines of the previous agent.
    if (this.#acknowledgedMs === -Infinity || !this.#hasExpired(0)) return
    for (const timeoutMs of this.#permits.keys())
      if (this.#hasExpired(timeoutMs)) this.#permits.delete(timeoutMs)
    const expired = [...this.#guarded.values()].filter(({ timeoutMs }) =>
      this.#hasExpired(timeoutMs),
    )
    for (const { id, unit } of expired) this.#markFenced({ id, unit, lateMs: 0 })
    if (expired.length > 0) this.#requestTask.request()
  }

  #markFenced(container: FencedContainer): void {
    const guarded = this.#guarded.get(container.id)
    if (guarded !== undefined) this.#stopping.set(container.id, guarded)
    this.#guarded.delete(container.id)
    this.#fenced.set(container.id, container)
  }

  #drop(id: string): void {
    this.#stopping.delete(id)
    this.#guarded.delete(id)
    this.#fenced.delete(id)
    this.#dropped.add(id)
  }

  async #sendRequestSafely(): Promise<void> {
    try {
      await this.#sendRequest()
    } catch (error) {
      this.#options.log.warn(
        'the fencer does not answer: units with Fencing=stop cannot start on this machine',
        {
          cause: describeError(error),
        },
      )
      if (!this.#isFirstRequestDone) {
        this.#isFirstRequestDone = true
        this.#options.onChange()
      }
    }
  }

  async #sendRequest(): Promise<FencerResponse> {
    const { fencer, clock, signal, onChange } = this.#options
    const drop = [...this.#dropped]
    const acknowledgedMs = this.#acknowledgedMs === -Infinity ? undefined : this.#acknowledgedMs
    const guard = [...this.#guarded.values(), ...this.#stopping.values()].map((each) => ({
      ...each,
      timeoutMs: this.#fenceMs(each.timeoutMs),
    }))
    this.#nextRequestTimer?.cancel()
    if (guard.length > 0 && !signal.aborted)
      this.#nextRequestTimer = clock.after(requestEveryMs, () => this.#requestTask.request())
    const response = await fencer.send({ acknowledgedMs, guard, drop })
    const isFirst = !this.#isFirstRequestDone
    this.#isFirstRequestDone = true
    const hasNewContainers = this.#recordFenced(response.fenced)
    for (const id of drop) {
      this.#dropped.delete(id)
      this.#reported.delete(id)
      this.#unstarted.delete(id)
    }
    if (isFirst || hasNewContainers) onChange()
    return response
  }

  /** Returns true when the response contains newly fenced containers. */
  #recordFenced(fenced: readonly FencedContainer[]): boolean {
    const unreported = fenced.filter(
      (each) => this.#reported.get(each.id) !== mayHaveRunTwice(each),
    )
    for (const container of unreported) {
      this.#reported.set(container.id, mayHaveRunTwice(container))
      // A container can be gone before the fencer has answered. The event about its unit is written anyway.
      if (!this.#dropped.has(container.id)) this.#markFenced(container)
    }
    const stopped = unreported.filter(({ id }) => !this.#unstarted.has(id))
    if (stopped.length > 0) this.#options.onStoppedByFencer(stopped)
    return unreported.length > 0
  }
}

/** A replacement starts at least `killMs` after the grace period, so a unit that was stopped by then has not. */
const mayHaveRunTwice = ({ lateMs }: Pick<FencedContainer, 'lateMs'>): boolean => lateMs > killMs

const hasEnded = (state: ContainerFacts['state']): boolean => state === 'exited' || state === 'dead'

/** The unit is not allowed to start now. This does not count as a failure, and the start is tried again. */
export class StartNotAllowed extends Error {
  override readonly name = 'StartNotAllowed'
  readonly reason: WaitReason
  /** Whose fault it is if an update is held up. */
  readonly fault: StartFault

  constructor(
    message = 'Fencing=stop: the unit waits until a voter acknowledges a heartbeat of this machine',
    reason: WaitReason = 'resource',
    fault: StartFault = 'unknown',
  ) {
    super(message)
    this.reason = reason
    this.fault = fault
  }
}

/**
 * The event for a unit that the fencer stopped. It is an alarm if the unit may have run at the same time as its
 * replacement.
 */
export function fencedEvent(
  machine: MachineId,
  machineName: string,
  { unit, lateMs }: FencedContainer,
): Parameters<typeof putEvent>[1] {
  if (!mayHaveRunTwice({ lateMs })) {
    const message = `${unit} was stopped on ${machineName}, because no voter acknowledged its heartbeats for too long (Fencing=stop)`
    return { kind: 'unit.fenced', severity: 'warning', message, unit, machine }
  }
  const message = `${unit} may have run twice for a moment: ${machineName} was suspended, and stopped the unit ${lateMs} ms after the fencing deadline, when its replacement may have been running`
  return { kind: 'unit.ran-twice', severity: 'alarm', message, unit, machine }
}
