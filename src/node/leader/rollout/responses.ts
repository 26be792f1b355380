/**
 * Collects the responses of the services that are being updated, second by second. The reports for the history are too
 * slow for that, because a turn may last only 5 s. Without such an update, nothing runs.
 */
import { describeError, isJangadaError } from '../../../base/errors.ts'
import { type MachineId, machineId } from '../../../base/ids.ts'
import { proxyService } from '../../../base/network/proxy.ts'
import { pointerOn } from '../../../base/units/services.ts'
import {
  addTallies,
  compareErrorRates,
  type Interval,
  noResponses,
  type Responses,
  type Tally,
} from '../../../core/rollout/error-rates.ts'
import { doubtMsMax, intervalMs } from '../../../core/rollout/evidence.ts'
import { waitAtMost } from '../../../ports/clock.ts'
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
  /** The responses that the proxies have reported since the last interval. Undefined if none has answered. */
  next: Map<string, Tally> | undefined
  /** The last counters of each proxy's machine. */
  readonly counters: Map<string, Counts>
  isProbing: boolean
  /** An engine has not answered its last probe, so `intervals` may have errors that are not the version's. */
  hasSilentEngine: boolean
  areErrorsConfirmed: boolean
}

export const unmeasured: Responses = { intervals: [], areErrorsConfirmed: false }

/** Nothing waits for a silent machine: each proxy and each series has its own call under way. */
export class ResponseCollector {
  readonly #context: ControllerContext & ResponseCalls
  readonly #model: ClusterModel
  readonly #runner: Runner
  readonly #series = new Map<string, Series>()
  /** The machines whose proxies have not answered their call yet. */
  readonly #awaitedProxies = new Set<string>()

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
  responsesOf(service: string, revision: string, trial: string): Responses {
    const key = `${service} ${trial}`
    const askedMs = this.#context.clock.monotonicMs()
    const series = this.#series.get(key) ?? {
      service,
      revision,
      askedMs,
      intervals: undefined,
      next: undefined,
      counters: new Map(),
      isProbing: false,
      hasSilentEngine: false,
      areErrorsConfirmed: false,
    }
    const wasIdle = this.#series.size === 0
    series.askedMs = askedMs
    this.#series.set(key, series)
    if (wasIdle) this.#runner.wake()
    return { intervals: series.intervals ?? [], areErrorsConfirmed: series.areErrorsConfirmed }
  }

  async #collect(): Promise<void> {
    const { clock } = this.#context
    const nowMs = clock.monotonicMs()
    for (const [key, { askedMs }] of this.#series)
      if (nowMs - askedMs > unaskedMsMax) this.#series.delete(key)
    const all = [...this.#series.values()]
    if (all.length === 0) return
    const machines = this.#proxyMachines()
    // A machine that was away has errors of that time.
    for (const { counters } of all)
      for (const machine of counters.keys())
        if (!machines.includes(machine)) counters.delete(machine)
    const calls = machines
      .filter((machine) => !this.#awaitedProxies.has(machine))
      .map((machine) => this.#askProxy(machine, all))
    // A late answer counts in a later interval.
    await waitAtMost(clock, intervalMs, Promise.all(calls))
    for (const series of all) {
      if (series.next === undefined && this.#awaitedProxies.size > 0) continue
      closeInterval(series)
      if (kindOf(series) === 'no-worse') series.areErrorsConfirmed = false
      else if (!series.isProbing) void this.#probeEngines(series)
    }
    this.#runner.wakeAfter(intervalMs)
  }

  /** See `areErrorsConfirmed`. Never rejects. */
  async #probeEngines(series: Series): Promise<void> {
    const isWorse = kindOf(series) === 'worse'
    series.isProbing = true
    const machines = [...this.#machinesOf(series)]
    const answers = await Promise.all(machines.map((each) => this.#doesEngineAnswer(each)))
    const machine = machines.find((_, at) => !answers[at])
    const isSilent = machine !== undefined
    if (isSilent && !series.hasSilentEngine)
      this.#context.log.info('cannot judge a new version, because its engine is silent', {
        machine,
      })
    series.isProbing = false
    series.areErrorsConfirmed = isWorse && !isSilent && !series.hasSilentEngine
    if (series.hasSilentEngine && !isSilent) series.intervals = []
    series.hasSilentEngine = isSilent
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
    const { clock } = this.#context
    const deadlineMs = clock.monotonicMs() + probeMsMax
    const hasAnswered = await this.#ask(machine, probeEngineCall, {})
    return hasAnswered === true && clock.monotonicMs() <= deadlineMs
  }

  /** The ready machines that have a proxy. */
  #proxyMachines(): readonly string[] {
    const model = this.#model
    const machines = [...model.unitsOf(proxyService)].flatMap((unit) => [...model.machinesOf(unit)])
    return [...new Set(machines)].filter((id) => model.machines.get(id)?.value.status === 'ready')
  }

  /** Never rejects. */
  async #askProxy(machine: string, all: readonly Series[]): Promise<void> {
    this.#awaitedProxies.add(machine)
    const services = all.map(({ service }) => service)
    const counts = await this.#ask(machine, revisionCountsCall, { services })
    this.#awaitedProxies.delete(machine)
    for (const series of all) {
      if (counts === null) series.counters.delete(machine)
      else addCounts(series, machine, counts)
    }
  }

  /** Null if the machine does not answer. */
  async #ask<Request, Response>(
    machine: string,
    call: Call<Request, Response>,
    request: Sent<Request>,
  ): Promise<Response | null> {
    const { askMachine, log } = this.#context
    try {
      return await askMachine(machineId(machine), call, request)
    } catch (error) {
      const level = isJangadaError(error) ? 'debug' : 'error'
      log[level]('cannot ask a machine about an update', { machine, cause: describeError(error) })
      return null
    }
  }
}

const kindOf = ({ intervals = [], revision }: Series) => compareErrorRates(intervals, revision).kind

/** Adds what a proxy has counted since its last answer to the next interval. */
function addCounts(series: Series, machine: string, counts: Counts): void {
  const own = counts.filter(({ service }) => service === series.service)
  const earlier = series.counters.get(machine)
  series.counters.set(machine, own)
  series.next ??= new Map()
  if (earlier === undefined) return
  const byRevision = new Map(earlier.map((each) => [each.revision, each]))
  for (const { revision, total, failed } of own) {
    const before = byRevision.get(revision) ?? noResponses
    const added = { total: total - before.total, failed: failed - before.failed }
    // The counters of a node begin again when it restarts.
    if (added.total > 0 && added.failed >= 0)
      series.next.set(revision, addTallies(added, series.next.get(revision)))
  }
}

function closeInterval(series: Series): void {
  const { intervals, next = new Map<string, Tally>() } = series
  series.next = undefined
  series.intervals =
    intervals === undefined ? [] : [...intervals, next].slice(-doubtMsMax / intervalMs)
}
