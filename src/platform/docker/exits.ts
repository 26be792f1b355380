/**
 * Reads the exits of containers from the engine's `die` events. Docker 20.10 sends this event before it removes the
 * container's network, which takes about 80 ms. During that time Docker lists the container as running, and an
 * inspection blocks (`findings/docker-lists-a-dead-container-as-running.sh`).
 */
import type { EndpointSettings } from '../../base/units/container-spec.ts'
import type { ContainerFacts } from '../../base/units/engine-facts.ts'
import type Docker from 'dockerode'

/** An event of the engine. Docker 29 and later no longer send the older fields `id` and `status`. */
export interface EngineEvent {
  readonly Actor?: { readonly ID?: string; readonly Attributes?: { readonly exitCode?: string } }
  readonly Action?: string
  readonly timeNano?: number
}

export class AnnouncedExits {
  /** Keyed by container: its facts after the exit, if `die` was its latest event. */
  readonly #exits = new Map<string, ContainerFacts>()
  /**
   * The containers whose `die` event is inconclusive: the engine may restart or remove them by itself, or the
   * kernel has killed one of their processes for lack of memory.
   */
  readonly #needsInspection = new Set<string>()
  /** Keyed by container: its addresses at its latest inspection. It still has them when its exit is announced. */
  readonly #addresses = new Map<string, readonly string[]>()

  /**
   * Returns the container's facts after its exit. `finishedAtMs` is the time of the `die` event, which is slightly
   * later than the time that an inspection shows.
   */
  get(id: string): ContainerFacts | undefined {
    return this.#exits.get(id)
  }

  /** The containers that may still have an address that this endpoint asks for. */
  holdersOf({ IPAMConfig: wanted }: EndpointSettings): readonly string[] {
    const isWanted = (address: string): boolean =>
      address === wanted?.IPv4Address || address === wanted?.IPv6Address
    return [...this.#addresses].flatMap(([id, addresses]) => (addresses.some(isWanted) ? id : []))
  }

  noteInspection({ Id, HostConfig, NetworkSettings }: Docker.ContainerInspectInfo): void {
    const networks = Object.values(NetworkSettings?.Networks ?? {})
    const addresses = networks.flatMap((each) => [each.IPAddress, each.GlobalIPv6Address])
    this.#addresses.set(Id, addresses.filter(Boolean))
    const mayRestart = !['', 'no'].includes(HostConfig.RestartPolicy?.Name ?? '')
    if (mayRestart || HostConfig.AutoRemove === true) this.#needsInspection.add(Id)
  }

  /** `before`: the container's facts, if it has been inspected since its previous event. */
  noteEvent(id: string, event: EngineEvent, before: ContainerFacts | undefined): void {
    this.#exits.delete(id)
    if (event.Action === 'oom') this.#needsInspection.add(id)
    if (event.Action !== 'die' || before?.state !== 'running') return
    const exitCode = Number.parseInt(event.Actor?.Attributes?.exitCode ?? '', 10)
    const finishedAtMs = Math.floor((event.timeNano ?? 0) / 1e6)
    // A delayed event may be about an earlier run of the container, not the run that `before` describes.
    const isOfThisRun = finishedAtMs > (before.startedAtMs ?? Infinity)
    if (!isOfThisRun || Number.isNaN(exitCode) || this.#needsInspection.has(id)) return
    const { health: _health, ...facts } = before
    this.#exits.set(id, { ...facts, state: 'exited', exitCode, finishedAtMs })
  }

  /** Call this when the stream of events ends, because a container could then start again unnoticed. */
  forgetExits(): void {
    this.#exits.clear()
  }

  keepOnly(ids: ReadonlySet<string>): void {
    for (const known of [this.#exits, this.#needsInspection, this.#addresses]) {
      for (const id of known.keys()) if (!ids.has(id)) known.delete(id)
    }
  }
}
