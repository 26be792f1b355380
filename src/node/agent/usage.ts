/** Measures the memory and processors that the units of this machine use, for other machines and the API. */
import * as Type from 'typebox'
import { ownerOf } from '../../core/reconcile/labels.ts'
import { type Clock, sleep } from '../../ports/clock.ts'
import type { ContainerUsage } from '../../ports/containers.ts'
import { checker } from '../replica/wire-schemas.ts'
import type { CallMethods } from '../wire/calls.ts'
import { engineDownError, type EngineContext } from './listed-containers.ts'

/** Time between the two measurements from which a rate is calculated. */
const measureIntervalMs = 1000
/** How long a result is reused, so that many callers cause one request to the engine. */
const freshMs = 2000
/** Maximum number of containers measured per machine. The rest are left out. */
const containersMax = 1024

const usageSchema = Type.Array(
  Type.Object({
    unit: Type.String({ maxLength: 256 }),
    memoryBytes: Type.Number({ minimum: 0 }),
    /** Average number of processors in use over the last second. */
    cpus: Type.Number({ minimum: 0 }),
  }),
  { maxItems: containersMax },
)
export type UnitUsage = Type.Static<typeof usageSchema>[number]
export const checkUsage = checker(usageSchema)

export interface UsageContext extends EngineContext {
  readonly clock: Clock
  /** Aborts when the agent stops. */
  readonly signal: AbortSignal
}

/** The call `agent.usage` takes nothing and returns `UnitUsage[]`. Rejects with JGD_ENGINE_DOWN. */
export class Usage {
  readonly #context: UsageContext
  #last: { readonly atMs: number; readonly units: Promise<readonly UnitUsage[]> } | undefined

  constructor(context: UsageContext) {
    this.#context = context
  }

  get methods(): CallMethods['calls'] {
    return new Map([['agent.usage', () => this.units()]])
  }

  units(): Promise<readonly UnitUsage[]> {
    const nowMs = this.#context.clock.monotonicMs()
    const last = this.#last
    if (last !== undefined && nowMs - last.atMs < freshMs) return last.units
    const units = this.#measure()
    this.#last = { atMs: nowMs, units }
    // Do not reuse a failure: the next call asks the engine again.
    units.catch(() => (this.#last = undefined))
    return units
  }

  async #measure(): Promise<readonly UnitUsage[]> {
    const { containers, clock, clusterId, listedContainers, signal } = this.#context
    const listed = listedContainers()
    if (listed === undefined) throw engineDownError()
    const units = new Map<string, string>()
    for (const container of listed) {
      const owner = container.state === 'running' ? ownerOf(container) : undefined
      if (owner?.clusterId !== clusterId || units.size >= containersMax) continue
      units.set(container.id, owner.unit)
    }
    const ids = [...units.keys()]
    const firstUsage = await containers.usage(ids)
    const beganMs = clock.monotonicMs()
    await sleep(clock, measureIntervalMs, signal)
    const secondUsage = await containers.usage(ids)
    const tookMs = clock.monotonicMs() - beganMs
    return ids.flatMap((id) => {
      const now = secondUsage.get(id)
      const unit = units.get(id)
      if (now === undefined || unit === undefined) return []
      const cpus = rateOf(firstUsage.get(id), now, tookMs)
      return [{ unit, memoryBytes: now.memoryBytes, cpus }]
    })
  }
}

const rateOf = (before: ContainerUsage | undefined, now: ContainerUsage, tookMs: number): number =>
  before === undefined ? 0 : Math.max(0, now.cpuMs - before.cpuMs) / Math.max(1, tookMs)
