/** Runs a loop for each autoscaler while this node is the leader, and forwards the API's queries to the leader. */
import { ConcurrencyLimit } from '../../../base/concurrency/limit.ts'
import { parseUrlMetric, type UrlMetric } from '../../../core/autoscale/url-metric.ts'
import type { AutoscalerRecord } from '../../../core/records/schemas/autoscale.ts'
import { autoscalers } from '../../../core/records/keyspace.ts'
import type { Crypto } from '../../../ports/crypto.ts'
import type { UrlReader } from '../../../ports/network/url-reader.ts'
import type { ClusterKeys } from '../../enrol/cluster-keys.ts'
import { handle, type Handler } from '../../wire/handlers.ts'
import { RecordView } from '../../cluster-state/record-view.ts'
import {
  type Controller,
  type ControllerContext,
  type LeaderTerm,
  followViews,
} from '../context.ts'
import type { HistoryKeeper } from '../../metrics/history-keeper.ts'
import { urlRowName } from '../../metrics/url-values.ts'
import type { Forwarder } from '../../wire/forwarder.ts'
import { RunningStates } from './instances.ts'
import {
  type LeaderAutoscalers,
  type NamedRound,
  readUrlCall,
  roundsCall,
  type UrlRequest,
} from './leader-calls.ts'
import { AutoscalerLoop, type LoopSources } from './loop.ts'
import { openUrl } from './sealed-url.ts'
import { notLeaderError } from '../../replica/errors.ts'

/**
 * Limits concurrent URL requests. All loops of a new leader start at once, and their TLS handshakes must not delay the
 * leader's heartbeats.
 */
const concurrentReadsMax = 16

export interface AutoscalingOptions {
  readonly urlReader: UrlReader
  readonly metricsHistory: Pick<
    HistoryKeeper,
    'latestUsage' | 'recentRequests' | 'areRequestsIncomplete' | 'recordUrlValue'
  >
  readonly crypto: Pick<Crypto, 'sha256'>
  readonly clusterKeys: Pick<ClusterKeys, 'decrypt'>
  readonly forwarder: Pick<Forwarder, 'callLeader'>
}

interface RunningLoop {
  readonly loop: AutoscalerLoop
  readonly modRevision: number
  readonly stop: AbortController
}

export class Autoscaling implements LeaderAutoscalers {
  readonly #options: AutoscalingOptions
  readonly #reads = new ConcurrencyLimit(concurrentReadsMax)
  /** The last term in which this node led, and that term's loops by autoscaler name. */
  #leading: { readonly signal: AbortSignal; readonly loops: Map<string, RunningLoop> } | undefined

  constructor(options: AutoscalingOptions) {
    this.#options = options
  }

  /** The controller runs a loop for each autoscaler until the term ends. Without autoscalers, no timer runs. */
  createController(context: ControllerContext, leaderTerm: LeaderTerm): Controller {
    const loops = new Map<string, RunningLoop>()
    this.#leading = { signal: leaderTerm.signal, loops }
    const sources: LoopSources = {
      states: new RunningStates(context),
      history: this.#options.metricsHistory,
      readUrl: (autoscaler, signal) => this.#reads.run(() => this.#readSealed(autoscaler, signal)),
    }
    const view = new RecordView(autoscalers, () => {
      for (const [name, { modRevision, stop }] of loops) {
        if (view.get(name)?.modRevision === modRevision) continue
        stop.abort()
        loops.delete(name)
      }
      for (const stored of view.items.values()) {
        if (loops.has(stored.value.name)) continue
        const stop = new AbortController()
        const signal = AbortSignal.any([stop.signal, leaderTerm.signal])
        const loop = new AutoscalerLoop(context, { ...leaderTerm, signal }, stored, sources)
        loops.set(stored.value.name, { loop, modRevision: stored.modRevision, stop })
        loop.start()
      }
    })
    return { start: () => followViews(context, leaderTerm, [view]) }
  }

  handlers(): readonly Handler[] {
    return [
      handle(roundsCall, () => this.#ownRounds()),
      handle(readUrlCall, (request) => this.#readHere(request)),
    ]
  }

  lastRounds(): Promise<readonly NamedRound[]> {
    return this.#options.forwarder.callLeader(roundsCall, {})
  }

  readUrl(request: UrlRequest): Promise<UrlMetric> {
    return this.#options.forwarder.callLeader(readUrlCall, request)
  }

  #ownRounds(): readonly NamedRound[] {
    if (this.#leading === undefined || this.#leading.signal.aborted) throw notLeaderError()
    return [...this.#leading.loops].flatMap(([name, { loop }]) => {
      const round = loop.lastRound
      return round === undefined ? [] : { name, round }
    })
  }

  /** Reads the autoscaler's URL, and records its value for later dry runs. */
  async #readSealed(autoscaler: AutoscalerRecord, signal: AbortSignal): Promise<UrlMetric> {
    if (signal.aborted) return { kind: 'failed', reason: 'the autoscaler has ended' }
    const { clusterKeys, crypto, metricsHistory } = this.#options
    const address = await openUrl(clusterKeys, autoscaler).catch(() => undefined)
    if (address === undefined) return { kind: 'failed', reason: 'the leader cannot decrypt it' }
    const request = { ...autoscaler.url, address }
    const found = await this.#readHere(request)
    const value = found.kind === 'number' ? found.value : null
    metricsHistory.recordUrlValue(urlRowName(crypto, request), value)
    return found
  }

  async #readHere({ address, field }: UrlRequest): Promise<UrlMetric> {
    const result = await this.#options.urlReader.read(address)
    return result.kind === 'body' ? parseUrlMetric(result.text, field) : result
  }
}
