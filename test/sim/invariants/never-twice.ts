/**
 * A unit with `Fencing=stop` never has two running containers, on one machine or on two, whatever the fault.
 * This is checked whenever a container has started.
 */
import { readLabels } from '../../../src/core/reconcile/labels.ts'
import type { SimulatedCluster } from '../cluster.ts'
import { assertHolds, type Invariant } from './invariant.ts'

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
        for (const { labels, id } of machine.engine.running) {
          const owner = readLabels(labels)
          if (owner?.fenceGraceMs === undefined) continue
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
