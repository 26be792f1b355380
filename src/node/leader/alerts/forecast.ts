/**
 * Keeps the prediction for the loss of each single machine, for an alert and for `jangada status`. A round over all machines
 * begins only when the cluster has changed, and pauses after each machine. It reads only records: asking for images and
 * files would make each change of a unit cost a call to every machine.
 */
import * as Type from 'typebox'
import { describeError, isJangadaError } from '../../../base/errors.ts'
import type { BrokenPromise } from '../../../core/alerts/rule.ts'
import { predictLoss } from '../../../core/what-if/predict.ts'
import type { Prediction } from '../../../core/what-if/types.ts'
import { sleep } from '../../../ports/clock.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import { readLossFacts } from '../../what-if/facts.ts'
import { defineCall, noRequest } from '../../wire/calls.ts'
import type { ControllerContext, LeaderTerm } from '../context.ts'

/** The least time from an election, or from the beginning of a round, to the next round. */
const roundEveryMs = 60_000
/** A round takes half a per cent of a processor. */
const pauseFactor = 200
const pauseMsMax = 60_000
/** Machines times records: 300 machines with 6,000 units. A round in a larger cluster would take hours. */
const sizeMax = 2_000_000

const summarySchema = Type.Object({
  /** The names of the machines whose loss the cluster would not survive. */
  critical: Type.Array(Type.String()),
  ageMs: Type.Integer({ minimum: 0 }),
})
export type ForecastSummary = Type.Static<typeof summarySchema>

export const forecastCall = defineCall({
  name: 'leader.forecast',
  callers: 'trusted',
  request: noRequest,
  response: Type.Union([summarySchema, Type.Null()]),
  timeoutMs: 1000,
})

export interface ForecastInput {
  /** Changes with the records on which a prediction depends. */
  readonly version: string
  readonly machines: number
  readonly units: number
}

interface Round {
  readonly version: string
  readonly critical: readonly string[]
  /** By subject. */
  readonly broken: ReadonlyMap<string, BrokenPromise>
}

export class Forecast {
  readonly #context: ControllerContext
  readonly #signal: AbortSignal
  #last: Round | undefined
  /** When the cluster was last seen as `#last` has it. */
  #validMs = 0
  /** Infinity during a round. */
  #nextRoundMs: number

  constructor(context: ControllerContext, leaderTerm: LeaderTerm) {
    this.#context = context
    this.#signal = leaderTerm.signal
    this.#nextRoundMs = leaderTerm.electedMs + roundEveryMs
  }

  /** Null before the first round has ended, and in a cluster that is not checked. */
  summary(): ForecastSummary | null {
    if (this.#last === undefined) return null
    const ageMs = Math.round(this.#context.clock.monotonicMs() - this.#validMs)
    return { critical: [...this.#last.critical], ageMs }
  }

  /** Begins a round if one is due. Returns the result of the last one, and undefined before the first. */
  update(input: ForecastInput): readonly BrokenPromise[] | undefined {
    const { version, machines, units } = input
    if (machines < 2 || machines * (machines + units) > sizeMax) {
      this.#last = undefined
      return []
    }
    const last = this.#last
    const nowMs = this.#context.clock.monotonicMs()
    const isCurrent = last?.version === version
    if (isCurrent) this.#validMs = nowMs
    // A problem is checked again and again, because its cause may end without a change of the records.
    const isDue = !isCurrent || last.broken.size > 0
    if (isDue && nowMs >= this.#nextRoundMs) void this.#run(input, nowMs)
    return last && [...last.broken.values()]
  }

  async #run(input: ForecastInput, beganMs: number): Promise<void> {
    this.#nextRoundMs = Infinity
    try {
      this.#last = await this.#round(input)
      this.#validMs = Math.max(this.#validMs, beganMs)
    } catch (error) {
      if (this.#signal.aborted) return
      // A bug must not end the process, because the next leader would hit it as well.
      const level = isJangadaError(error) ? 'debug' : 'error'
      this.#context.log[level]('cannot predict the loss of machines', {
        cause: describeError(error),
      })
    }
    this.#nextRoundMs = beganMs + roundEveryMs
  }

  async #round({ version, units }: ForecastInput): Promise<Round> {
    const { clock } = this.#context
    const slices = new TimeSlices(clock, this.#signal)
    const facts = await readLossFacts(this.#context, slices, 'local')
    const critical: string[] = []
    const broken = new Map<string, BrokenPromise>()
    for (const machine of facts.machines.filter(({ status }) => status === 'ready')) {
      const startedMs = clock.monotonicMs()
      const loss = { machines: new Set([machine.id]), blobs: new Set<string>() }
      const prediction = await slices.runToEnd(predictLoss(facts, loss))
      const { survives, keepsQuorum } = prediction
      if (!survives) critical.push(machine.name)
      for (const { subject, promise } of promisesBrokenBy(prediction)) {
        if (broken.get(subject)?.keepsQuorum === true) continue
        const isConfirmed = this.#last?.broken.has(subject) === true
        broken.set(subject, { subject, promise, machine, keepsQuorum, isConfirmed })
      }
      const pauseMs = Math.max(units, (clock.monotonicMs() - startedMs) * pauseFactor)
      await sleep(clock, Math.min(pauseMs, pauseMsMax), this.#signal)
    }
    return { version, critical: critical.toSorted(), broken }
  }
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
