/**
 * Keeps the prediction for the loss of each single machine, for an alert, `jangada status` and the dashboard. A round over all
 * machines begins when the cluster has changed, and pauses after each machine. It is also repeated now and then, because no
 * record tells of an image or a file that is added or removed by hand.
 */
import * as Type from 'typebox'
import { describeError, isJangadaError } from '../../../base/errors.ts'
import type { Prediction } from '../../../base/machines/prediction.ts'
import type { BrokenPromise } from '../../../core/alerts/rule.ts'
import type { Situation } from '../../../core/volumes/begin.ts'
import { deadlinesOf } from '../../../core/what-if/rehearsal.ts'
import { usableCopies } from '../../../core/what-if/usable-copies.ts'
import { sleep } from '../../../ports/clock.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import { readLossFacts } from '../../what-if/facts.ts'
import { Predictor, type PredictorCalls } from '../../what-if/predictor.ts'
import { defineCall } from '../../wire/calls.ts'
import type { ControllerContext, LeaderTerm } from '../context.ts'
import { type KeptLoss, keptLossSchema, WorstLosses } from './worst-losses.ts'

/** The least time from the beginning of a round to the next one. */
const changedEveryMs = 10_000
/** The time from an election to the first round, and between the rounds that repeat a broken promise. */
const roundEveryMs = 60_000
/** The same without a change or a broken promise. */
const repeatEveryMs = 300_000
/** Without a change, at most a twentieth of the time is spent in rounds. */
const repeatFactor = 20
/** A round takes half a per cent of a processor. */
const pauseFactor = 200
const pauseMsMax = 60_000
/** Machines times records: 300 machines with 6,000 units. A round in a larger cluster would take hours. */
const sizeMax = 2_000_000

const summarySchema = Type.Object({
  /** The names of the machines whose loss the cluster would not survive. */
  critical: Type.Array(Type.String()),
  ageMs: Type.Integer({ minimum: 0 }),
  isCurrent: Type.Boolean(),
  machines: Type.Integer({ minimum: 0 }),
  losses: Type.Array(keptLossSchema),
})
export type ForecastSummary = Type.Static<typeof summarySchema>

export const forecastCall = defineCall({
  name: 'leader.forecast',
  callers: 'trusted',
  request: Type.Object({ withLosses: Type.Boolean() }),
  response: Type.Union([summarySchema, Type.Null()]),
  timeoutMs: 1000,
})

export interface ForecastInput {
  /** Changes with the records on which a prediction depends. */
  readonly version: string
  readonly machines: number
  readonly units: number
  readonly report: Situation['report']
  /** The ids of their members. */
  readonly silentVoters: readonly number[]
}

interface Round {
  readonly version: string
  readonly beganMs: number
  /** When it is repeated even without a change. */
  readonly repeatMs: number
  readonly machines: number
  readonly critical: readonly string[]
  readonly losses: readonly KeptLoss[]
  /** By subject. */
  readonly broken: ReadonlyMap<string, BrokenPromise>
  /** The arguments and the result of `usableCopies`. */
  readonly copies: {
    readonly situations: readonly Situation[]
    readonly lostMs: number
    readonly usable: string
  }
}

export class Forecast {
  readonly #context: ControllerContext & PredictorCalls
  readonly #signal: AbortSignal
  #last: Round | undefined
  /** Infinity during a round. */
  #nextRoundMs: number

  constructor(context: ControllerContext & PredictorCalls, leaderTerm: LeaderTerm) {
    this.#context = context
    this.#signal = leaderTerm.signal
    this.#nextRoundMs = leaderTerm.electedMs + roundEveryMs
  }

  /** Predicts nothing. Null before the first round has ended, and in a cluster that is not checked. */
  summary(input: ForecastInput, withLosses: boolean): ForecastSummary | null {
    if (this.#last === undefined) return null
    const { critical, beganMs, machines, losses } = this.#last
    return {
      critical: [...critical],
      ageMs: Math.round(this.#context.clock.monotonicMs() - beganMs),
      isCurrent: this.#isCurrent(this.#last, input),
      machines,
      losses: withLosses ? [...losses] : [],
    }
  }

  /** Begins a round if one is due. Returns the result of the last one, and undefined before the first. */
  update(input: ForecastInput): readonly BrokenPromise[] | undefined {
    const { machines, units } = input
    if (machines < 2 || machines * (machines + units) > sizeMax) {
      this.#last = undefined
      return []
    }
    const last = this.#last
    const nowMs = this.#context.clock.monotonicMs()
    const isDue = last === undefined || nowMs >= last.repeatMs || !this.#isCurrent(last, input)
    if (isDue && nowMs >= this.#nextRoundMs) void this.#run(input, nowMs)
    return last && [...last.broken.values()]
  }

  #isCurrent({ version, copies }: Round, input: ForecastInput): boolean {
    if (version !== input.version) return false
    const now = { report: input.report, nowMs: this.#context.clock.wallMs() }
    return usableCopies(copies.situations, copies.lostMs, now) === copies.usable
  }

  async #run(input: ForecastInput, beganMs: number): Promise<void> {
    this.#nextRoundMs = Infinity
    try {
      this.#last = await this.#round(input, beganMs)
    } catch (error) {
      if (this.#signal.aborted) return
      // A bug must not end the process, because the next leader would hit it as well.
      const level = isJangadaError(error) ? 'debug' : 'error'
      this.#context.log[level]('cannot predict the loss of machines', {
        cause: describeError(error),
      })
    }
    this.#nextRoundMs = beganMs + changedEveryMs
  }

  async #round({ version, units, silentVoters }: ForecastInput, beganMs: number): Promise<Round> {
    const { clock } = this.#context
    const slices = new TimeSlices(clock, this.#signal)
    const facts = await readLossFacts(this.#context, slices, { consistency: 'local', silentVoters })
    const predictor = new Predictor(this.#context, facts, slices)
    const worst = new WorstLosses()
    const critical: string[] = []
    const broken = new Map<string, BrokenPromise>()
    const ready = facts.machines.filter(({ status }) => status === 'ready')
    for (const machine of ready) {
      this.#signal.throwIfAborted()
      const { busyMs } = predictor
      const prediction = await predictor.predict({ machines: new Set([machine.id]) })
      worst.add(machine.name, prediction)
      const { survives, keepsQuorum } = prediction
      if (!survives) critical.push(machine.name)
      for (const { subject, promise } of promisesBrokenBy(prediction)) {
        if (broken.get(subject)?.keepsQuorum === true) continue
        const isConfirmed = this.#last?.broken.has(subject) === true
        broken.set(subject, { subject, promise, machine, keepsQuorum, isConfirmed })
      }
      const pauseMs = Math.max(units, (predictor.busyMs - busyMs) * pauseFactor)
      await sleep(clock, Math.min(pauseMs, pauseMsMax), this.#signal)
    }
    const situations = facts.situations.filter(({ sets }) => sets.length > 0)
    const { lostMs } = deadlinesOf(facts)
    return {
      version,
      beganMs,
      repeatMs: beganMs + repeatAfterMs(broken, clock.monotonicMs() - beganMs),
      machines: ready.length,
      critical: critical.toSorted(),
      losses: worst.list(),
      broken,
      copies: { situations, lostMs, usable: usableCopies(situations, lostMs) },
    }
  }
}

function repeatAfterMs(broken: Round['broken'], roundMs: number): number {
  // An alert waits for a second round.
  if (broken.values().some(({ isConfirmed }) => !isConfirmed)) return 0
  return Math.max(broken.size > 0 ? roundEveryMs : repeatEveryMs, roundMs * repeatFactor)
}

function* promisesBrokenBy({
  services,
  addresses,
}: Prediction): Generator<Pick<BrokenPromise, 'subject' | 'promise'>> {
  for (const { service, brokenPromise } of services)
    if (brokenPromise !== undefined) yield { subject: service, promise: brokenPromise }
  for (const { address, to } of addresses)
    if (to === undefined) yield { subject: address, promise: 'address' }
}
