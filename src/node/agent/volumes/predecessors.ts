/**
 * A database under a new name must not open its data while the old one still closes it. The leader keeps that order within
 * a project (`core/rollout/dependencies.ts`). It cannot for other units, or for a machine that was cut off during the change.
 *
 * Only a service that is new to a volume waits. One that has used it on this machine shares it on purpose.
 */
import type { ContainerFacts } from '../../../base/units/engine-facts.ts'
import { serviceOf } from '../../../base/units/services.ts'
import { ownerOf } from '../../../core/reconcile/labels.ts'
import type { DesiredUnit } from '../../../core/reconcile/types.ts'
import type { ContainerUnitSpec } from '../../../core/units/types.ts'
import { writtenVolumesOf } from '../../../core/units/written-data.ts'
import { StartNotAllowed } from '../fence.ts'

export interface PredecessorsOptions {
  readonly clusterId: string
  /** The units on this machine. Undefined while they are not known. */
  readonly placedUnits: () => readonly DesiredUnit[] | undefined
  readonly lastContainerList: () => readonly ContainerFacts[] | undefined
}

export class Predecessors {
  readonly #options: PredecessorsOptions
  /** By service, while it has a unit or a container here: the volumes that its containers have had. */
  readonly #used = new Map<string, Set<string>>()

  constructor(options: PredecessorsOptions) {
    this.#options = options
  }

  /** Notes which services use which volumes. Call this before each start or replacement, and from time to time. */
  observe(): void {
    const placed = this.#options.placedUnits()?.map(({ name }) => serviceOf(name))
    const kept = new Set(placed ?? this.#used.keys())
    for (const service of this.#used.keys()) if (!kept.has(service)) this.#used.delete(service)
    for (const { unit, volume } of this.#mounts())
      this.#used.getOrInsertComputed(serviceOf(unit), () => new Set()).add(volume)
  }

  /** Throws `StartNotAllowed` while a unit that must stop still runs with a volume that is new to the service of `spec`. */
  requireNone(spec: ContainerUnitSpec): void {
    const volumes = writtenVolumesOf(spec)
    if (volumes.length === 0) return
    const used = this.#used.get(serviceOf(spec.name))
    for (const { unit, volume, isRunning } of this.#mounts()) {
      const isNew = volumes.includes(volume) && used?.has(volume) !== true
      if (isNew && isRunning && this.#mustStop(unit))
        throw new StartNotAllowed(`waits until ${unit} has stopped using volume ${volume}`)
    }
  }

  #mustStop(unit: string): boolean {
    const placed = this.#options.placedUnits()?.find(({ name }) => name === unit)
    return placed?.desiredState !== 'launched' || placed.isLeaving === true
  }

  *#mounts() {
    for (const container of this.#options.lastContainerList() ?? []) {
      const { volumes, state } = container
      const owner = volumes && ownerOf(container)
      if (volumes === undefined || owner?.clusterId !== this.#options.clusterId) continue
      for (const volume of volumes)
        yield { unit: owner.unit, volume, isRunning: state === 'running' }
    }
  }
}
