/**
 * Predicts losses, for the command and for the leader. No record says which machine has an image, a file or a blob. So a
 * prediction first assumes that nothing is missing, and notes each assumption. Only these are checked, and the
 * prediction is repeated if one was wrong.
 */
import type { MachineId } from '../../base/ids.ts'
import type { Prediction } from '../../base/machines/prediction.ts'
import { predictLoss } from '../../core/what-if/predict.ts'
import type { LocalNeed, Loss, LossFacts, Presence } from '../../core/what-if/types.ts'
import type { Clock } from '../../ports/clock.ts'
import type { Log } from '../../ports/log.ts'
import type { TimeSlices } from '../../ports/time-slices.ts'
import type { Blobs } from '../blobs/blobs.ts'
import { askMachines } from '../cluster-state/ask-machines.ts'
import type { RequestOf } from '../wire/calls.ts'
import { askedNeedsMax, findNeedsCall } from './calls.ts'

export interface PredictorCalls {
  readonly blobs?: Pick<Blobs, 'findOnlyOn'>
  readonly askMachine: (
    machine: MachineId,
    call: typeof findNeedsCall,
    request: RequestOf<typeof findNeedsCall>,
  ) => Promise<readonly boolean[]>
}

interface Context extends PredictorCalls {
  readonly clock: Clock
  readonly log: Log
}

/** By machine, and then by `keyOf`. */
type Assumptions = Map<string, Map<string, LocalNeed>>

const keyOf = (machine: string, { kind, name }: LocalNeed): string => `${machine} ${kind} ${name}`

export class Predictor {
  /** The time of all predictions so far, without the waits for other machines. */
  busyMs = 0
  readonly #context: Context
  readonly #facts: LossFacts
  readonly #slices: TimeSlices
  /** By `keyOf`. */
  readonly #answers = new Map<string, Presence>()
  /** These machines are not asked again. */
  readonly #silent = new Set<string>()

  constructor(context: Context, facts: LossFacts, slices: TimeSlices) {
    this.#context = context
    this.#facts = facts
    this.#slices = slices
  }

  async predict(question: Omit<Loss, 'blobs' | 'presenceOn'>): Promise<Prediction> {
    const assumed: Assumptions = new Map()
    const presenceOn = (machine: string, need: LocalNeed): Presence => {
      const key = keyOf(machine, need)
      const known = this.#answers.get(key)
      if (known !== undefined) return known
      if (this.#silent.has(machine)) return 'unknown'
      assumed.set(machine, (assumed.get(machine) ?? new Map()).set(key, need))
      return 'present'
    }
    const usedBlobs = new Set<string>()
    const has = (digest: string): boolean => {
      usedBlobs.add(digest)
      return false
    }
    const hopeful = await this.#run({ ...question, presenceOn, blobs: { has } })
    const blobs =
      usedBlobs.size > 0 ? await this.#findLostBlobs(question.machines) : new Set<string>()
    if ((await this.#check(assumed)) && blobs.isDisjointFrom(usedBlobs)) return hopeful
    return this.#run({ ...question, presenceOn, blobs })
  }

  async #run(loss: Loss): Promise<Prediction> {
    const { clock } = this.#context
    const startedMs = clock.monotonicMs()
    const prediction = await this.#slices.runToEnd(predictLoss(this.#facts, loss))
    this.busyMs += clock.monotonicMs() - startedMs
    return prediction
  }

  /** Resolves with true if all assumptions hold. */
  async #check(assumed: Assumptions): Promise<boolean> {
    // A machine that would be woken cannot answer, and nothing could end an alert about it.
    const ready = this.#facts.machines.filter(
      ({ id, status }) => assumed.has(id) && status === 'ready',
    )
    const responses = await askMachines(this.#context, ready, (id) =>
      this.#ask(id, [...(assumed.get(id)?.values() ?? [])]),
    )
    for (const { machine, response } of responses)
      if (response === undefined) this.#silent.add(machine.id)
    return responses.every(({ response }) => response === true)
  }

  /** Resolves with true if the machine has everything. */
  async #ask(machine: MachineId, all: readonly LocalNeed[]): Promise<boolean> {
    for (let from = 0; from < all.length; from += askedNeedsMax) {
      const needs = all.slice(from, from + askedNeedsMax)
      const found = await this.#context.askMachine(machine, findNeedsCall, { needs })
      for (const [at, need] of needs.entries())
        this.#answers.set(keyOf(machine, need), found[at] ? 'present' : 'absent')
    }
    return all.every((need) => this.#answers.get(keyOf(machine, need)) === 'present')
  }

  /** Asks the members for their blobs, if one of them is among the machines. */
  async #findLostBlobs(machines: ReadonlySet<string>): Promise<ReadonlySet<string>> {
    const members = this.#facts.machines.flatMap(({ id, status }) =>
      status === 'ready' && this.#facts.members.has(id) ? id : [],
    )
    const others = members.filter((id) => !machines.has(id))
    let lost = new Set<string>()
    for (const id of members.filter((each) => machines.has(each)))
      lost = lost.union((await this.#context.blobs?.findOnlyOn(id, others)) ?? lost)
    return lost
  }
}
