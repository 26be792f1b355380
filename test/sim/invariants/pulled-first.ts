/**
 * When a unit's file is replaced, its container keeps running until the machine has pulled the image of the
 * new file.
 */
import { readLabels } from '../../../src/core/reconcile/labels.ts'
import { placements } from '../../../src/core/records/keyspace.ts'
import { keyOf } from '../committed-records.ts'
import { pulledImage, pulledUnit } from '../actors/unit-files.ts'
import type { SimulatedCluster } from '../cluster.ts'
import { assertHolds, type Invariant } from './invariant.ts'

export function pulledFirst({ records, time }: SimulatedCluster): Invariant {
  const name = 'image pulled before stop'
  /** The times at which the content of each placement changed. */
  const changes = new Map<string, { readonly hash: string; readonly atMs: number }[]>()
  return {
    name,
    revision: (batch) => {
      for (const event of batch.events) {
        const record = event.kind === 'put' ? placements.read(event.item)?.value : undefined
        if (record?.unit !== pulledUnit) continue
        const key = keyOf(event)
        const contentChanges = changes.get(key) ?? []
        if (contentChanges.at(-1)?.hash === record.hash) continue
        changes.set(key, [...contentChanges, { hash: record.hash, atMs: time.nowMs }])
      }
    },
    containerStopped: ({ machine, container, otherContainers }) => {
      const owner = readLabels(container.labels)
      if (owner?.unit !== pulledUnit) return
      // If two containers run the same unit, the agent may stop either.
      if (otherContainers.some(({ labels }) => readLabels(labels)?.unit === pulledUnit)) return
      const key = placements.key(machine.id, pulledUnit)
      const versions = records.versionsSince(key, owner.generation)
      const placementRecords = versions.map((item) => item && placements.read(item)?.value)
      // The unit was stopped or moved in the meantime, so the agent is allowed to stop the container.
      if (placementRecords.some((record) => record?.desired !== 'launched')) return
      const contentChanges = changes.get(key) ?? []
      const ownVersion = contentChanges.findLastIndex(({ hash }) => hash === owner.hash)
      const nextContent = contentChanges[ownVersion + 1]
      if (ownVersion < 0 || nextContent === undefined) return
      const pulledMs = machine.engine.imageStore.lastPullMs(pulledImage) ?? -Infinity
      const text = `${machine.name} stops ${pulledUnit} before it has pulled the image of its new file`
      assertHolds(pulledMs >= nextContent.atMs, name, text)
    },
  }
}
