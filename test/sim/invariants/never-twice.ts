/**
 * A unit with `Fencing=stop` never has two running containers, on one machine or on two, whatever the fault.
 * This is checked whenever a container has started.
 */
import type { ContainerFacts } from '../../../src/base/units/engine-facts.ts'
import { memoize } from '../../../src/base/collections/memoize.ts'
import { readLabels } from '../../../src/core/reconcile/labels.ts'
import type { SimulatedCluster } from '../cluster.ts'
import { assertHolds, type Invariant } from './invariant.ts'

/** An engine returns the same list until one of its containers changes. */
const withFencing = memoize((running: readonly ContainerFacts[]) =>
  running.flatMap(({ labels, id }) => {
    const owner = readLabels(labels)
    return owner?.fence === undefined ? [] : { owner, id }
  }),
)

export function neverTwice({ machines }: SimulatedCluster): Invariant {
  const name = 'never twice'
  let checkedStarts = 0
  return {
    name,
    always: () => {
      let starts = 0
      for (const { engine } of machines) starts += engine.starts
      if (starts === checkedStarts) return
      checkedStarts = starts
      const locations = new Map<string, string>()
      for (const machine of machines) {
        for (const { owner, id } of withFencing(machine.engine.running)) {
          const location = `${machine.name} (${id.slice(0, 6)}, generation ${owner.generation})`
          const other = locations.get(owner.unit)
          assertHolds(
            other === undefined,
            name,
            `${owner.unit} runs on ${other} and on ${location}`,
          )
          locations.set(owner.unit, location)
        }
      }
    },
  }
}
