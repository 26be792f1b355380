/** Adds up the requests that the proxies on this machine have answered. The counts go on when a proxy is replaced. */
import { forEachYielding } from '../../../base/concurrency/parts.ts'
import {
  addCounts,
  noRequests,
  type RequestCounts,
  type RequestSubject,
  rowNameOf,
} from '../../../base/network/requests.ts'
import { tables } from '../../../core/metrics/series.ts'
import {
  isBackend,
  parseProxyMetrics,
  type ProxyMetrics,
  type Responses,
  responsesSince,
} from '../../../core/proxy/metrics.ts'
import type { Clock } from '../../../ports/clock.ts'
import type { LocalProxies } from '../../agent/overlay/local-proxies.ts'

/** A counter without requests ends after this time. */
const idleMsMax = 3_600_000

interface RequestCounter {
  readonly subject: RequestSubject
  /** Only the requests of this revision of the service are counted. */
  readonly revision?: string
  readonly counts: RequestCounts
  /** The time of the last change, on the monotonic clock. */
  readonly changedMs: number
}

export interface CountedRequests {
  /** Up to when the requests are counted, on the monotonic clock. */
  readonly atMs: number
  /** The last update has counted the requests of a proxy, even if there were none. */
  readonly hasProxy: boolean
  readonly counters: ReadonlyMap<string, RequestCounter>
}

type Pages = Awaited<ReturnType<LocalProxies['get']>>

export class RequestCounters {
  readonly #clock: Clock
  readonly #createdMs: number
  /** Invariant: at most as many as a frame has rows. */
  readonly #counters = new Map<string, RequestCounter>()
  /** By the id of a running proxy's container. */
  readonly #lastRead = new Map<string, ProxyMetrics>()
  #latest: CountedRequests

  constructor(clock: Clock) {
    this.#clock = clock
    this.#createdMs = clock.wallMs()
    this.#latest = { atMs: clock.monotonicMs(), hasProxy: false, counters: new Map() }
  }

  get latest(): CountedRequests {
    return this.#latest
  }

  /** `pages` has the metrics of each running proxy. */
  *update(pages: Pages): Generator<undefined, CountedRequests> {
    const nowMs = this.#clock.monotonicMs()
    for (const [key, { changedMs }] of this.#counters)
      if (nowMs - changedMs > idleMsMax) this.#counters.delete(key)
    for (const id of this.#lastRead.keys())
      if (pages.length > 0 && !pages.some(({ containerId }) => containerId === id))
        this.#lastRead.delete(id)
    let hasProxy = false
    // A known proxy may serve on while the engine lists nothing. Its next reading then covers all that time.
    let atMs = pages.length === 0 && this.#lastRead.size === 0 ? nowMs : this.#latest.atMs
    for (const { containerId, ...page } of pages) {
      if (page.kind !== 'response' || page.status !== 200) continue
      atMs = nowMs
      const now = yield* parseProxyMetrics(page.body)
      const before = this.#lastRead.get(containerId)
      this.#lastRead.set(containerId, now)
      // An earlier node has reported what an older proxy had counted by then.
      if (before === undefined && now.startedMs < this.#createdMs) continue
      hasProxy = true
      const added = yield* responsesSince(before, now)
      yield* forEachYielding(added, (each) => this.#add(each, nowMs))
    }
    this.#latest = { atMs, hasProxy, counters: new Map(this.#counters) }
    return this.#latest
  }

  #add({ source, counts }: Responses, changedMs: number): void {
    for (const counter of countersOf(source)) {
      const key = `${rowNameOf(counter.subject)} ${counter.revision ?? ''}`
      const before = this.#counters.get(key)
      if (before === undefined && this.#counters.size >= tables.requests.rowsMax) continue
      const sum = addCounts(before?.counts ?? noRequests, counts)
      this.#counters.set(key, { ...counter, counts: sum, changedMs })
    }
  }
}

function countersOf(source: Responses['source']): Pick<RequestCounter, 'subject' | 'revision'>[] {
  if (!isBackend(source))
    return [{ subject: { kind: 'host', owner: source.owner, host: source.host } }]
  const subject = { kind: 'service', service: source.service } as const
  return [{ subject }, { subject, revision: source.revision }]
}
