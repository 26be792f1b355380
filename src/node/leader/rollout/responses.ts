/**
 * Collects the responses of the services that are being updated, second by second. The reports for the history are too
 * slow for that, because a turn may last only 5 s. Without such an update, nothing runs.
 */
import { isJangadaError } from '../../../base/errors.ts'
import { type MachineId, machineId } from '../../../base/ids.ts'
import { proxyService } from '../../../base/network/proxy.ts'
import { pointerOn } from '../../../base/units/services.ts'
import {
  addTallies,
  compareErrorRates,
  type Interval,
  noResponses,
  type Tally,
} from '../../../core/rollout/error-rates.ts'
import { doubtMsMax, intervalMs } from '../../../core/rollout/evidence.ts'
import { probeEngineCall } from '../../agent/engine/probe-call.ts'
import type { ClusterModel } from '../../cluster-state/cluster-model.ts'
import { revisionCountsCall } from '../../metrics/messages.ts'
import type { Call, ResponseOf, Sent } from '../../wire/calls.ts'
import type { ControllerContext, LeaderTerm } from '../context.ts'
import { Runner } from '../runner.ts'

/** A series ends when the rollout has not asked for it for this long. That covers the start of most next containers. */
const unaskedMsMax = 15_000
/** An engine that needs longer for a probe may have delayed the name lookups of its containers too. */
const probeMsMax = 3000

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
  /** The new revision. */
  readonly revision: string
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
  intervalsOf(service: string, revision: string, trial: string): readonly Interval[] {
    const key = `${service} ${trial}`
    const askedMs = this.#context.clock.monotonicMs()
    const series = this.#series.get(key) ?? {
      service,
      revision,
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
    await Promise.all(all.map((series) => this.#addInterval(series, answers)))
    this.#runner.wakeAfter(intervalMs)
  }

  /** A container resolves no names while its engine hangs. So errors convict a version only after its engines have answered. */
  async #addInterval(series: Series, answers: ReadonlyMap<string, Counts>): Promise<void> {
    const intervals = countInterval(series, answers)
    const { kind } = compareErrorRates(intervals, series.revision)
    // A suspicion holds the turn while the engines are asked.
    if (kind !== 'worse') series.intervals = intervals
    if (kind === 'no-worse') return
    const probes = Array.from(this.#machinesOf(series), (each) => this.#doesEngineAnswer(each))
    series.intervals = (await Promise.all(probes)).includes(false) ? [] : intervals
  }

  /** The ready machines that have the new revision. */
  #machinesOf({ service, revision }: Series): ReadonlySet<string> {
    const model = this.#model
    const machines = new Set<string>()
    for (const name of model.unitsOf(service)) {
      const unit = model.units.get(name)?.value
      for (const machine of model.machinesOf(name)) {
        const isReady = model.machines.get(machine)?.value.status === 'ready'
        if (unit && isReady && pointerOn(unit, machine).revision === revision) machines.add(machine)
      }
    }
    return machines
  }

  async #doesEngineAnswer(machine: string): Promise<boolean> {
    const { askMachine, clock, log } = this.#context
    const deadlineMs = clock.monotonicMs() + probeMsMax
    try {
      const hasAnswered = await askMachine(machineId(machine), probeEngineCall, {})
      if (hasAnswered && clock.monotonicMs() <= deadlineMs) return true
    } catch (error) {
      if (!isJangadaError(error)) throw error
    }
    log.info('ignoring the errors of a new version, because its engine is silent', { machine })
    return false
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

/** Updates the counters of the series, and returns its intervals with the new one. */
function countInterval(series: Series, answers: ReadonlyMap<string, Counts>): readonly Interval[] {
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
  return series.intervals === undefined
    ? []
    : [...series.intervals, interval].slice(-doubtMsMax / intervalMs)
}
