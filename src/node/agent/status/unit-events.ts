/**
 * Creates events about the units on this machine, for example when a health check fails, when a container
 * runs out of memory, or when an image cannot be pulled.
 */
import type { ContainerFacts } from '../../../base/units/engine-facts.ts'
import type { UnitName } from '../../../base/ids.ts'
import { hookName } from '../../../base/units/lifecycle.ts'
import { checkResultOf, hasFailed, isActivating } from '../../../base/units/run.ts'
import {
  describeRunResult,
  outOfMemoryText,
  isFailedPull,
} from '../../../core/reconcile/restart.ts'
import type { HookFailure, UnitHistory } from '../../../core/reconcile/types.ts'
import type { EventRecord } from '../../../core/records/schemas/event.ts'
import type { UnitStateRecord } from '../../../core/records/schemas/unit.ts'
import type { NewEvent } from '../../cluster-state/events.ts'

/**
 * Minimum time between two events of one kind about one unit. Without it, a health check that flaps or a unit
 * that fails in a loop would cause an event each time.
 */
const eventEveryMs = 600_000

/**
 * A container that has run for longer than this is not new: the agent was restarted, and the previous agent process has
 * already warned about the container's volumes.
 */
const newContainerMs = 60_000

type Subject = Pick<EventRecord, 'unit' | 'machine'>
export type UnitEvent = NewEvent & Subject

export class UnitEvents {
  readonly #machineName: string
  /** The time of the last event by kind and unit. Forgotten after `eventEveryMs`. */
  readonly #reportedAtMs = new Map<string, number>()
  /** Keyed by unit: the id of the container whose OOM kill was already reported. */
  readonly #outOfMemory = new Map<string, string>()
  /** Units whose image could not be pulled. A unit stays in this set while it is `activating`. */
  readonly #withoutImage = new Set<string>()

  constructor(machineName: string) {
    this.#machineName = machineName
  }

  /** Returns the events for a change in a unit's state. `nowMs` is monotonic. */
  stateChanged(
    before: UnitStateRecord | undefined,
    state: UnitStateRecord,
    history: UnitHistory | undefined,
    nowMs: number,
    isOneOff = false,
  ): readonly UnitEvent[] {
    const lastResult = history?.lastRun?.result
    const ranOutOfMemory = lastResult?.kind === 'exited' && lastResult.outOfMemory !== undefined
    return [
      ...(isOneOff
        ? this.#oneOffFailed(before, state, history, nowMs)
        : [
            ...this.#healthChanged(before, state, history, nowMs),
            ...this.#imageFailed(state, history, nowMs),
            ...this.#failed(before, state, nowMs),
          ]),
      ...(ranOutOfMemory
        ? this.outOfMemory(state, lastResult.containerId, lastResult.outOfMemory?.limitBytes, nowMs)
        : []),
    ]
  }

  /** The event after the kernel killed a process of the unit's container. It is emitted once per container. */
  outOfMemory(
    { unit, machine }: Subject,
    containerId: string,
    limitBytes: number | undefined,
    nowMs: number,
  ): readonly UnitEvent[] {
    if (this.#outOfMemory.get(unit) === containerId) return []
    this.#outOfMemory.set(unit, containerId)
    const message = `${unit} ran out of memory on ${this.#machineName}: one of its processes was ${outOfMemoryText(limitBytes)}`
    return this.#event('unit.out-of-memory', { unit, machine }, message, nowMs)
  }

  /**
   * Warns about an anonymous volume, for the first container of a placement only. Images declare such
   * volumes for data that is worth keeping. `docker restart` keeps the data, but a unit that is started again
   * gets a new container with an empty volume.
   */
  anonymousVolumeEvents(
    { unit, machine, restarts }: Pick<UnitStateRecord, 'unit' | 'machine' | 'restarts'>,
    { anonymousVolumePaths: [path] = [], startedAtMs = 0 }: ContainerFacts,
    now: { readonly wallMs: number; readonly monotonicMs: number },
    keepsVolumes = false,
  ): readonly UnitEvent[] {
    if (path === undefined || restarts > 0 || now.wallMs - startedAtMs > newContainerMs) return []
    const when = keepsVolumes ? 'when it moves to another machine' : 'each time it starts again'
    const message =
      `${unit} loses its data in ${path} ${when}, because the volume there has no name. ` +
      `Next: name the volume with -v NAME:${path}${keepsVolumes ? ', or under "volumes" in the Compose file' : ''}. ` +
      'The named volume does not get the data, so dump it first'
    return this.#event('unit.anonymous-volume', { unit, machine }, message, now.monotonicMs)
  }

  preStopFailed(
    subject: Subject,
    { hook, exitCode }: HookFailure,
    nowMs: number,
  ): readonly UnitEvent[] {
    const message = `the ${hookName(hook)} of ${subject.unit} failed on ${this.#machineName} with exit code ${exitCode}, and the container is stopped anyway. The node's log has the output`
    return this.#event('unit.hook-failed', subject, message, nowMs)
  }

  /** Forgets all units except `units`. */
  keepOnly(units: Pick<ReadonlyMap<UnitName, unknown>, 'has'>): void {
    for (const unit of this.#outOfMemory.keys()) {
      if (!units.has(unit as UnitName)) this.#outOfMemory.delete(unit)
    }
    for (const unit of this.#withoutImage) {
      if (!units.has(unit as UnitName)) this.#withoutImage.delete(unit)
    }
  }

  #imageFailed(
    state: UnitStateRecord,
    history: UnitHistory | undefined,
    nowMs: number,
  ): readonly UnitEvent[] {
    const { unit, machine } = state
    if (!isActivating(state)) this.#withoutImage.delete(unit)
    const lastResult = history?.lastRun?.result
    if (lastResult === undefined || !isFailedPull(lastResult) || this.#withoutImage.has(unit))
      return []
    this.#withoutImage.add(unit)
    const message = `${this.#machineName} could not pull the image of ${unit}, and tries again. For the reason, run "jangada status ${unit}"`
    return this.#event('unit.image-pull-failed', { unit, machine }, message, nowMs)
  }

  /**
   * The event for a unit that failed and is not started again. Unlike the unit's status, the event does not quote the
   * unit's output, because more users can read events than can read the status.
   */
  #failed(
    before: UnitStateRecord | undefined,
    state: UnitStateRecord,
    nowMs: number,
  ): readonly UnitEvent[] {
    const { unit, machine } = state
    if (before === undefined || hasFailed(before) || !hasFailed(state)) return []
    const message = `${unit} failed on ${this.#machineName} and does not start again. For the reason, run "jangada status ${unit}"`
    return this.#event('unit.failed', { unit, machine }, message, nowMs)
  }

  /** `compose run` usually destroys its unit at once, so the event cannot point the user to `jangada status`. */
  #oneOffFailed(
    before: UnitStateRecord | undefined,
    state: UnitStateRecord,
    history: UnitHistory | undefined,
    nowMs: number,
  ): readonly UnitEvent[] {
    const result = history?.lastRun?.result
    const cause = result?.kind === 'exited' ? `: ${describeRunResult(result)}` : ''
    const message = `the command of ${state.unit} failed on ${this.#machineName}${cause}`
    return this.#failed(before, state, nowMs).map((event) => ({ ...event, message }))
  }

  #healthChanged(
    before: UnitStateRecord | undefined,
    { unit, machine, run, runId }: UnitStateRecord,
    history: UnitHistory | undefined,
    nowMs: number,
  ): readonly UnitEvent[] {
    const subject = { unit, machine }
    const health = checkResultOf({ run })
    const wasUnhealthy = before?.runId === runId && checkResultOf(before) === 'unhealthy'
    if (health === 'unhealthy' && !wasUnhealthy) {
      const limit = history?.running?.replaceAtMs === undefined ? '' : ' for now'
      const effect =
        run.state === 'stopping'
          ? `is replaced. For its output, run "jangada logs --previous ${unit}"`
          : `keeps running${limit}. For the output, run "jangada status ${unit}"`
      const message = `${unit} is unhealthy on ${this.#machineName}: its health check fails, and its container ${effect}`
      return this.#event('unit.unhealthy', subject, message, nowMs)
    }
    if (health === 'healthy' && wasUnhealthy) {
      const message = `${unit} is healthy again on ${this.#machineName}`
      return this.#event('unit.healthy', subject, message, nowMs)
    }
    return []
  }

  /** Returns nothing if the unit has had an event of this kind recently. */
  #event(
    kind: UnitEvent['kind'],
    subject: Subject,
    message: string,
    nowMs: number,
  ): readonly UnitEvent[] {
    for (const [key, atMs] of this.#reportedAtMs) {
      if (nowMs - atMs >= eventEveryMs) this.#reportedAtMs.delete(key)
    }
    const key = `${kind} ${subject.unit}`
    if (this.#reportedAtMs.has(key)) return []
    this.#reportedAtMs.set(key, nowMs)
    return [{ kind, severity: kind === 'unit.healthy' ? 'info' : 'warning', message, ...subject }]
  }
}
