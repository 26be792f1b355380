/** After a deployment: which of the project's services would stay down with one machine, and which promises are broken. */
import { forEachYielding } from '../../base/concurrency/parts.ts'
import type { MachineRecord } from '../records/schemas/machine.ts'
import { predictLoss } from './predict.ts'
import type { LossFacts } from './types.ts'

/** Predictions times the machines and units of the cluster: about a second of a processor. */
const costMax = 10_000

interface Risk {
  readonly service: string
  readonly isOwn: boolean
  readonly breaksPromise: boolean
  readonly machine: string
  readonly reason?: string
  readonly hint?: string
}

interface Risks {
  readonly risks: Risk[]
  readonly isComplete: boolean
}

/** `own` has the names of the project's services. */
export function* findRisks(
  facts: LossFacts,
  own: ReadonlySet<string>,
): Generator<undefined, Risks> {
  const ready = new Map<string, MachineRecord>(
    facts.machines.filter(({ status }) => status === 'ready').map((each) => [each.id, each]),
  )
  const suspects = (yield* suspectsOf(facts, own)).flatMap((id) => ready.get(id) ?? [])
  const affordable = Math.ceil(costMax / (facts.machines.length + facts.snapshot.units.length))
  const risks = new Map<string, Risk>()
  for (const { id, name: machine } of suspects.slice(0, affordable)) {
    const loss = {
      machines: new Set([id]),
      blobs: new Set<string>(),
      presenceOn: () => 'present' as const,
      // No deployment changes the quorum, and its loss would hide all other reasons.
      keepsQuorum: true,
    }
    const { services } = yield* predictLoss(facts, loss)
    for (const { service, outcome, brokenPromise, isPending, reason, hint } of services) {
      const isOwn = own.has(service)
      const breaksPromise = brokenPromise !== undefined && !isPending
      if (!breaksPromise && !(isOwn && outcome === 'down')) continue
      risks.set(service, {
        service,
        isOwn,
        breaksPromise,
        machine,
        ...(reason && { reason }),
        ...(hint && { hint }),
      })
    }
  }
  return {
    risks: facts.services.flatMap(({ name }) => risks.get(name) ?? []),
    isComplete: suspects.length <= affordable,
  }
}

/** The machines with containers or volumes. First come those that have a whole service of the project, then of another one. */
function* suspectsOf(
  { services, situations }: LossFacts,
  own: ReadonlySet<string>,
): Generator<undefined, string[]> {
  const ranks = new Map<string, number>(
    situations.flatMap(({ records }) => records.map(({ machine }) => [machine, 0])),
  )
  yield* forEachYielding(services, ({ name, containers }) => {
    const machines = new Set(containers.map(({ machine }) => machine))
    const rank = machines.size > 1 ? 0 : 1 + Number(own.has(name))
    for (const id of machines) ranks.set(id, Math.max(rank, ranks.get(id) ?? 0))
  })
  return [...ranks].toSorted((a, b) => b[1] - a[1]).map(([id]) => id)
}
