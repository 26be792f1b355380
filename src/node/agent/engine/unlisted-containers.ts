/**
 * Detects containers that still run although their engine no longer lists them. With live-restore, Docker
 * leaves such containers behind when it restarts with another storage driver. The unit must not start again meanwhile,
 * because its new container would share ports and volumes with the old one.
 */
import type { ContainerFacts } from '../../../base/units/engine-facts.ts'
import type { MachineId, UnitName } from '../../../base/ids.ts'
import type { EventRecord } from '../../../core/records/schemas/event.ts'
import type { Host } from '../../../ports/host/host.ts'
import { StartNotAllowed } from '../fence.ts'
import type { NewEvent } from '../../cluster-state/events.ts'

export interface UnlistedContainersOptions {
  readonly machineId: MachineId
  /** The machine's name, for messages. */
  readonly facts: { readonly name: string }
  readonly host: Pick<Host, 'containersWithProcesses'>
  /** The containers that the engine listed last. */
  readonly lastContainerList: () => readonly ContainerFacts[] | undefined
  readonly onEvent: (event: NewEvent & Pick<EventRecord, 'unit' | 'machine'>) => void
}

export class UnlistedContainers {
  readonly #options: UnlistedContainersOptions
  /** The id of the latest container of each unit. */
  readonly #latest = new Map<UnitName, string>()
  readonly #reported = new Set<string>()

  constructor(options: UnlistedContainersOptions) {
    this.#options = options
  }

  setLatest(unit: UnitName, id: string): void {
    this.#latest.set(unit, id)
  }

  /** Forgets all units except `units`. */
  keepOnly(units: Pick<ReadonlyMap<UnitName, unknown>, 'has'>): void {
    for (const unit of this.#latest.keys()) if (!units.has(unit)) this.#latest.delete(unit)
  }

  /**
   * Called before a start. Rejects with `StartNotAllowed` while the unit's previous container is still running but
   * unknown to the engine.
   */
  async throwIfStillRunning(unit: UnitName): Promise<void> {
    const { host, lastContainerList } = this.#options
    const id = this.#latest.get(unit)
    if (id === undefined || lastContainerList()?.some((container) => container.id === id)) return
    if ((await host.containersWithProcesses([id])).has(id)) throw this.#reportRunning(unit, id)
    this.#latest.delete(unit)
  }

  #reportRunning(unit: UnitName, id: string): StartNotAllowed {
    const { facts, machineId: machine, onEvent } = this.#options
    const message =
      `${unit} cannot start on ${facts.name}: its container ${id.slice(0, 12)} still runs, but the container engine ` +
      `does not list it any more. Next: if the storage driver of the engine was changed, change it back, or restart the machine`
    if (!this.#reported.has(id))
      onEvent({ kind: 'container.unlisted', severity: 'alarm', message, unit, machine })
    this.#reported.add(id)
    return new StartNotAllowed(message)
  }
}
