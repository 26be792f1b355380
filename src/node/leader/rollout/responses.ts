/**
 * Collects the responses of the services that are being updated, second by second. The reports for the history are too
 * slow for that, because a turn may last only 5 s. Without such an update, nothing runs.
 */
import { isJangadaError } from '../../../base/errors.ts'
import { type MachineId, machineId } from '../../../base/ids.ts'
import { proxyService } from '../../../base/network/proxy.ts'
import {
  addTallies,
  type Interval,
  noResponses,
  type Tally,
} from '../../../core/rollout/error-rates.ts'
import { doubtMsMax, intervalMs } from '../../../core/rollout/evidence.ts'
import type { ClusterModel } from '../../cluster-state/cluster-model.ts'
import { revisionCountsCall } from '../../metrics/messages.ts'
import type { Call, ResponseOf, Sent } from '../../wire/calls.ts'
import type { ControllerContext, LeaderTerm } from '../context.ts'
import { Runner } from '../runner.ts'

/** A series ends when the rollout has not asked for it for this long. That covers the start of most next containers. */
const unaskedMsMax = 15_000

type Counts = NonNullable<ResponseOf<typeof revisionCountsCall>>

export interface ResponseCalls {
  readonly askMachine: <Request, Response>(
    machine: MachineId,
    call: Call<Request, Response>,
    request: Sent<Request>,
  ) => Promise<Response>
}

interface Series {
  readonly service: string
  askedMs: number
  /** Undefined until the proxies have been asked once. Covers about `doubtMsMax`. */
  intervals: readonly Interval[] | undefined
  /** The last counters of each proxy's machine. */
  counters: ReadonlyMap<string, Counts>
}

export class ResponseCollector {
  readonly #context: ControllerContext & ResponseCalls
  readonly #model: ClusterModel
  readonly #runner: Runner
  readonly #series = new Map<string, Series>()

  constructor(
    context: ControllerContext & ResponseCalls,
    leaderTerm: LeaderTerm,
    model: ClusterModel,
  ) {
    this.#context = context
    this.#model = model
    this.#runner = new Runner(context, leaderTerm, {
      pass: () => this.#collect(),
      retry: { message: 'cannot count the responses of an update', afterMs: intervalMs },
    })
  }

  /** See `responsesOf` in `ServiceSituation`. Each `trial` has its own series. */
  intervalsOf(service: string, trial: string): readonly Interval[] {
    const key = `${service} ${trial}`
    const askedMs = this.#context.clock.monotonicMs()
    const series = this.#series.get(key) ?? {
      service,
      askedMs,
      intervals: undefined,
      counters: new Map(),
    }
    const wasIdle = this.#series.size === 0
    series.askedMs = askedMs
    this.#series.set(key, series)
    if (wasIdle) this.#runner.wake()
    return series.intervals ?? []
  }

  async #collect(): Promise<void> {
    const nowMs = this.#context.clock.monotonicMs()
    for (const [key, { askedMs }] of this.#series)
      if (nowMs - askedMs > unaskedMsMax) this.#series.delete(key)
    const all = [...this.#series.values()]
    if (all.length === 0) return
    const answers = await this.#askProxies(all.map(({ service }) => service))
    for (const series of all) addInterval(series, answers)
    this.#runner.wakeAfter(intervalMs)
  }

  /** By machine. A machine that does not answer in time is left out. */
  async #askProxies(services: readonly string[]): Promise<ReadonlyMap<string, Counts>> {
    const model = this.#model
    const machines = new Set(
      [...model.unitsOf(proxyService)].flatMap((unit) => [...model.machinesOf(unit)]),
    )
    const answers = new Map<string, Counts>()
    const ask = async (machine: string): Promise<void> => {
      if (model.machines.get(machine)?.value.status !== 'ready') return
      try {
        const counts = await this.#context.askMachine(machineId(machine), revisionCountsCall, {
          services,
        })
        if (counts !== null) answers.set(machine, counts)
      } catch (error) {
        if (!isJangadaError(error)) throw error
      }
    }
    await Promise.all([...machines].map(ask))
    return answers
  }
}

function addInterval(series: Series, answers: ReadonlyMap<string, Counts>): void {
  const interval = new Map<string, Tally>()
  const counters = new Map<string, Counts>()
  for (const [machine, all] of answers) {
    const own = all.filter(({ service }) => service === series.service)
    counters.set(machine, own)
    const earlier = series.counters.get(machine)
    if (earlier === undefined) continue
    const byRevision = new Map(earlier.map((each) => [each.revision, each]))
    for (const { revision, total, failed } of own) {
      const before = byRevision.get(revision) ?? noResponses
      const added = { total: total - before.total, failed: failed - before.failed }
      // The counters of a node begin again when it restarts.
      if (added.total > 0 && added.failed >= 0)
        interval.set(revision, addTallies(added, interval.get(revision)))
    }
  }
  series.counters = counters
  series.intervals =
    series.intervals === undefined
      ? []
      : [...series.intervals, interval].slice(-doubtMsMax / intervalMs)
}
