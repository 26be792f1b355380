/**
 * A watch reports every change of its key range, in order, without gaps or duplicates, and no other change.
 * Instead of changes, it may report a list: the whole range at one revision.
 */
import type { EventBatch } from '../../../src/core/store/types.ts'
import { clientPrefix } from '../actors/clients.ts'
import { type CommittedRecords, keyOf } from '../committed-records.ts'
import type { SimulatedProcess } from '../process.ts'
import type { WatchUpdate, Watchers } from '../actors/watchers.ts'
import type { SimulatedCluster } from '../cluster.ts'
import { assertHolds, type Invariant } from './invariant.ts'

const name = 'watches'

export function watches({ records, machines }: SimulatedCluster, watchers: Watchers): Invariant {
  const lastRevision = new WeakMap<SimulatedProcess, number>()
  let updates: { node: string; process: SimulatedProcess; update: WatchUpdate }[] = []
  watchers.onUpdate((node, process, update) => updates.push({ node, process, update }))

  const keysAt = (revision: number): string[] =>
    (records.at(revision)?.events ?? []).map(keyOf).filter((key) => key.startsWith(clientPrefix))

  function checkChanges(node: string, from: number, { revision, events }: EventBatch): void {
    assertHolds(revision > from, name, `${node} received revision ${revision} after ${from}`)
    for (let missed = from + 1; missed < revision; missed += 1) {
      const keys = keysAt(missed).join(', ')
      assertHolds(keys === '', name, `${node} did not receive revision ${missed}: ${keys}`)
    }
    if (events.length === 0) return
    const received = events.map(keyOf).join(', ')
    const expected = keysAt(revision).join(', ')
    const difference = `${node}, revision ${revision}: received ${received}, not ${expected}`
    assertHolds(received === expected, name, difference)
    for (const event of events) {
      if (event.kind !== 'put') continue
      const { modRevision } = event.item
      const text = `${node} received a change of revision ${modRevision} in the batch of revision ${revision}`
      assertHolds(modRevision === revision, name, text)
    }
  }

  return {
    name,
    always: () => {
      watchers.attach()
      if (updates.length === 0) return
      const all = updates
      updates = []
      for (const { node, process, update } of all) {
        if (update.kind === 'list') checkList(records, node, update)
        else checkChanges(node, lastRevision.get(process) ?? 0, update.batch)
        lastRevision.set(process, update.kind === 'list' ? update.revision : update.batch.revision)
      }
    },
    atEnd: () => {
      for (const machine of machines) {
        if (machine.spec.roleCeiling === 'worker') continue
        const { process } = machine
        const from = process === undefined ? undefined : lastRevision.get(process)
        assertHolds(from !== undefined, name, `no client watches at ${machine.name}`)
        for (let missed = from + 1; missed <= records.newestRevision; missed += 1) {
          const keys = keysAt(missed).join(', ')
          assertHolds(
            keys === '',
            name,
            `${machine.name} did not receive revision ${missed}: ${keys}`,
          )
        }
      }
    },
  }
}

/** A list returns the range as it was at the revision of the list. */
function checkList(
  committed: CommittedRecords,
  node: string,
  { items, revision }: WatchUpdate & { kind: 'list' },
): void {
  const listed = new Map(items.map(({ key, modRevision }) => [key, modRevision]))
  for (const key of committed.keys) {
    if (!key.startsWith(clientPrefix)) continue
    const expected = committed.getAt(key, revision)?.modRevision
    const text = `${node} lists ${key} as changed at ${listed.get(key)}, not at ${expected}, in the list of revision ${revision}`
    assertHolds(listed.get(key) === expected, name, text)
  }
}
