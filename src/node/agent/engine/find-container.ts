/** Finds the container of a unit on this machine, for requests from other machines and the API. */
import type { ContainerFacts } from '../../../base/units/engine-facts.ts'
import { JangadaError } from '../../../base/errors.ts'
import { ownerOf } from '../../../core/reconcile/labels.ts'
import type { Containers } from '../../../ports/engine/containers.ts'

export interface EngineContext {
  readonly clusterId: string
  readonly containers: Containers
  /** The containers that the engine listed last. Undefined while the engine does not answer. */
  readonly lastContainerList: () => readonly ContainerFacts[] | undefined
}

export const engineDownError = (): JangadaError =>
  new JangadaError('JGD_ENGINE_DOWN', 'the container engine of this machine does not answer')

/** The unit's running container, or else the one that started last. */
export function newestContainer(
  candidates: readonly ContainerFacts[],
  clusterId: string,
  unit: string,
): ContainerFacts | undefined {
  const running = (each: ContainerFacts): number => (each.state === 'running' ? 1 : 0)
  return candidates
    .filter((container) => {
      const owner = ownerOf(container)
      return owner?.clusterId === clusterId && owner.unit === unit
    })
    .toSorted((a, b) => running(b) - running(a) || (b.startedAtMs ?? 0) - (a.startedAtMs ?? 0))[0]
}
