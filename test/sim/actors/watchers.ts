/** Runs one client on each node. Each client lists a key range, watches it, and reports what it receives. */
import type { KeyValue } from '../../../src/core/store/types.ts'
import type { EventBatch } from '../../../src/core/store/types.ts'
import { prefixEnd } from '../../../src/core/records/record.ts'
import { type RangeCopy, follow } from '../../../src/node/cluster-state/follow.ts'
import { clientPrefix } from './clients.ts'
import type { SimulatedProcess } from '../process.ts'
import { logTo } from '../ports/logs-and-metrics.ts'
import type { SimulatedCluster } from '../cluster.ts'

export type WatchUpdate =
  | { readonly kind: 'list'; readonly items: readonly KeyValue[]; readonly revision: number }
  | { readonly kind: 'changes'; readonly batch: EventBatch }

export interface WatcherListener {
  (node: string, process: SimulatedProcess, update: WatchUpdate): void
}

const noLog = logTo(() => undefined)

export class Watchers {
  readonly #cluster: SimulatedCluster
  readonly #watching = new WeakSet<SimulatedProcess>()
  readonly #listeners: WatcherListener[] = []
  /** The value of `cluster.apiStarts` at the last `attach`. */
  #apiStartsSeen = 0

  constructor(cluster: SimulatedCluster) {
    this.#cluster = cluster
  }

  onUpdate(listener: WatcherListener): void {
    this.#listeners.push(listener)
  }

  /** Starts a watcher for each new process. Call it after every event of the simulation. */
  attach(): void {
    if (this.#apiStartsSeen === this.#cluster.apiStarts) return
    this.#apiStartsSeen = this.#cluster.apiStarts
    for (const { name, process, spec } of this.#cluster.machines) {
      // A restricted worker is not allowed to read the keys that clients write.
      if (spec.roleCeiling === 'worker') continue
      if (process?.server === undefined || this.#watching.has(process)) continue
      this.#watching.add(process)
      this.#watch(name, process)
    }
  }

  #watch(node: string, process: SimulatedProcess): void {
    const { core, clock } = process
    if (core === undefined) return
    const report = (update: WatchUpdate): void => {
      for (const listener of this.#listeners) listener(node, process, update)
    }
    const copy: RangeCopy = {
      reset: (items, revision) => report({ kind: 'list', items, revision }),
      change: (events, revision) => report({ kind: 'changes', batch: { revision, events } }),
    }
    const range = { key: clientPrefix, rangeEnd: prefixEnd(clientPrefix) }
    const { signal } = new AbortController()
    void follow({ store: core.store, clock, log: noLog, range, copy, signal })
  }
}
