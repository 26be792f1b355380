/** Keeps as much of a round's predictions as one picture can show, the worst first. */
import * as Type from 'typebox'
import {
  describeCluster,
  describeService,
  fails,
  type Prediction,
  type ServiceOutcome,
} from '../../../base/machines/prediction.ts'

/** So many columns fit on a phone. */
const machinesMax = 12
const servicesMax = 48
const textLengthMax = 400

/** The worst comes first. */
const effects = ['fails', 'pauses', 'serves'] as const
type Effect = (typeof effects)[number]

export const keptLossSchema = Type.Object({
  machine: Type.String({ description: 'The name of the machine.' }),
  survives: Type.Boolean({ description: 'The cluster survives its loss.' }),
  text: Type.String({ description: 'What happens to the quorum and the floating addresses.' }),
  affected: Type.Integer({ description: 'How many services the loss affects.' }),
  services: Type.Array(
    Type.Object({
      service: Type.String({ description: 'The name of its template, or of its only unit.' }),
      effect: Type.Enum([...effects], {
        description:
          '`fails`: it stays down, does not fail over, or lacks a dependency. `pauses`: it starts elsewhere, or a dependency does.',
      }),
      text: Type.String({ description: 'The outcome and its reason.' }),
    }),
    { description: `The worst first. All losses together name at most ${servicesMax} services.` },
  ),
})
export type KeptLoss = Type.Static<typeof keptLossSchema>

function effectOf(service: ServiceOutcome): Effect {
  if (fails(service) || service.lacks !== undefined) return 'fails'
  return service.outcome === 'serves' && service.awaits === undefined ? 'serves' : 'pauses'
}

interface Candidate {
  readonly machine: string
  readonly prediction: Prediction
  readonly byEffect: ReadonlyMap<Effect, readonly ServiceOutcome[]>
}

const countOf = ({ byEffect }: Candidate, effect: Effect): number =>
  byEffect.get(effect)?.length ?? 0

const worstFirst = (a: Candidate, b: Candidate): number =>
  Number(a.prediction.keepsQuorum) - Number(b.prediction.keepsQuorum) ||
  Number(a.prediction.survives) - Number(b.prediction.survives) ||
  countOf(b, 'fails') - countOf(a, 'fails') ||
  countOf(b, 'pauses') - countOf(a, 'pauses') ||
  a.machine.length - b.machine.length ||
  (a.machine < b.machine ? -1 : 1)

export class WorstLosses {
  #worst: readonly Candidate[] = []

  add(machine: string, prediction: Prediction): void {
    const candidate = { machine, prediction, byEffect: Map.groupBy(prediction.services, effectOf) }
    this.#worst = [...this.#worst, candidate].toSorted(worstFirst).slice(0, machinesMax)
  }

  /** A service is listed for all machines that affect it, or for none. */
  list(): KeptLoss[] {
    const kept = this.#chooseServices()
    return this.#worst.map(({ machine, prediction, byEffect }) => ({
      machine,
      survives: prediction.survives,
      text: describeCluster(prediction),
      affected: prediction.services.length,
      services: effects.flatMap((effect) =>
        (byEffect.get(effect) ?? [])
          .filter(({ service }) => kept.has(service))
          .map((each) => ({
            service: each.service,
            effect,
            text: describeService(each).slice(0, textLengthMax),
          })),
      ),
    }))
  }

  /** The machines take turns, so that each keeps its worst services. */
  #chooseServices(): ReadonlySet<string> {
    const turns = Array.from({ length: servicesMax }, (_, turn) => turn)
    const ranked = effects.flatMap((effect) =>
      turns.flatMap((turn) =>
        this.#worst.flatMap(({ byEffect }) => byEffect.get(effect)?.[turn]?.service ?? []),
      ),
    )
    return new Set(new Set(ranked).values().take(servicesMax))
  }
}
