/** Measures the memory and processors that the units of this machine use, for other machines and the API. */
import * as Type from 'typebox'
import { sumOf } from '../../../base/collections/sum.ts'
import { hostUnitOf, jobOf, ownerOf } from '../../../core/reconcile/labels.ts'
import { type Clock, sleep } from '../../../ports/clock.ts'
import type { ResourceUsage } from '../../../ports/usage.ts'
import { defineCall, noRequest } from '../../wire/calls.ts'
import { engineDownError, type EngineContext } from '../engine/find-container.ts'
import type { UnitLoad } from '../../../core/conditions/overloaded.ts'

/** Time between the two measurements from which a rate is calculated. */
const measureIntervalMs = 1000
/** How long a result is reused, so that many callers share one measurement. */
const cacheTtlMs = 2000
/** Maximum number of containers measured per machine. The rest are left out. */
export const containersMax = 1024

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

/** The resources that a machine's units use. Fails with JGD_ENGINE_DOWN. */
export const usageCall = defineCall({
  name: 'agent.usage',
  callers: 'trusted',
  request: noRequest,
  response: usageSchema,
  // Allows for two measurements.
  timeoutMs: 6000,
})

export interface MeasuredContainer {
  readonly id: string
  readonly unit: string
  /** The job's name, if the unit is a job instance. */
  readonly job?: string | undefined
  /** On the wall clock. */
  readonly startedAtMs: number | undefined
  /** Undefined without a limit. */
  readonly memoryLimitBytes: number | undefined
  readonly usage: ResourceUsage
}

export interface UsageContext extends EngineContext {
  readonly clock: Clock
  /** Aborts when the agent stops. */
  readonly signal: AbortSignal
}

/** Serves the call `agent.usage`, which has no arguments and returns `UnitUsage[]`. Rejects with JGD_ENGINE_DOWN. */
export class Usage {
  readonly #context: UsageContext
  #last: { readonly atMs: number; readonly units: Promise<readonly UnitUsage[]> } | undefined

  constructor(context: UsageContext) {
    this.#context = context
  }

  units(): Promise<readonly UnitUsage[]> {
    const nowMs = this.#context.clock.monotonicMs()
    const last = this.#last
    if (last !== undefined && nowMs - last.atMs < cacheTtlMs) return last.units
    const units = this.loads().then((loads) =>
      loads.map(({ unit, memoryBytes, cpus }) => ({ unit, memoryBytes, cpus })),
    )
    this.#last = { atMs: nowMs, units }
    // Do not reuse a failure: the next call asks the engine again.
    units.catch(() => (this.#last = undefined))
    return units
  }

  /** The running containers of this cluster's units, including host units. Empty while the engine does not answer. */
  async containers(): Promise<readonly MeasuredContainer[]> {
    const { containers, clusterId, lastContainerList } = this.#context
    const running = (lastContainerList() ?? [])
      .flatMap((container) => {
        const { id, state, startedAtMs, memoryLimitBytes } = container
        const owner = ownerOf(container) ?? hostUnitOf(container)
        const isMeasured = state === 'running' && owner?.clusterId === clusterId
        const job = jobOf(container)
        return isMeasured ? [{ id, unit: owner.unit, job, startedAtMs, memoryLimitBytes }] : []
      })
      .slice(0, containersMax)
    const usages = await containers.usage(running.map(({ id }) => id))
    return running.flatMap((container) => {
      const usage = usages.get(container.id)
      return usage === undefined ? [] : [{ ...container, usage }]
    })
  }

  /** Measures for `measureIntervalMs`. Rejects with JGD_ENGINE_DOWN. */
  async loads(): Promise<readonly UnitLoad[]> {
    const { clock, lastContainerList, signal } = this.#context
    if (lastContainerList() === undefined) throw engineDownError()
    const first = new Map((await this.containers()).map(({ id, usage }) => [id, usage]))
    const beganMs = clock.monotonicMs()
    await sleep(clock, measureIntervalMs, signal)
    const second = await this.containers()
    const tookMs = clock.monotonicMs() - beganMs
    return [...Map.groupBy(second, ({ unit }) => unit)].map(([unit, containers]) => ({
      unit,
      memoryBytes: containers.reduce((sum, { usage }) => sum + usage.memoryBytes, 0),
      cpus: sumOf(containers, ({ id, usage }) => rateOf(first.get(id)?.cpuMs, usage.cpuMs, tookMs)),
      diskBytesPerSecond:
        1000 *
        sumOf(containers, ({ id, usage }) =>
          rateOf(diskBytesOf(first.get(id)), diskBytesOf(usage) ?? 0, tookMs),
        ),
    }))
  }
}

const diskBytesOf = (usage: ResourceUsage | undefined): number | undefined =>
  usage?.disk && usage.disk.readBytes + usage.disk.writtenBytes

const rateOf = (before: number | undefined, now: number, tookMs: number): number =>
  before === undefined ? 0 : Math.max(0, now - before) / Math.max(1, tookMs)
