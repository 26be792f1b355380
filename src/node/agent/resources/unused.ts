/**
 * Decides when the agent removes the resources that its units no longer use: networks, unpacked blobs (archives of
 * mounted files) and the volumes of `KeepAnonymousVolumes=true`.
 */
import { CoalescedTask } from '../../../base/concurrency/coalesced-task.ts'
import type { DesiredUnit } from '../../../core/reconcile/types.ts'
import { createdNetworks } from '../../../core/units/docker/network-create.ts'
import type { ContainerUnitSpec } from '../../../core/units/types.ts'
import { type Clock, sleep } from '../../../ports/clock.ts'

/** The delay before the first removal attempt. Long enough for most containers of removed units to stop. */
const firstDelayMs = 15_000
const delayMsMax = 600_000

export interface UnusedResourcesOptions {
  /** Resolves with false when something is left to remove later. Never rejects. */
  readonly removeUnused: () => Promise<boolean>
  readonly clock: Clock
  readonly signal: AbortSignal
}

export class UnusedResources {
  readonly #options: UnusedResourcesOptions
  readonly #task = new CoalescedTask(() => this.#removeUntilDone())
  /**
   * A fingerprint of what the units needed at the last `update`: networks, blobs, and the placements of units that keep
   * their anonymous volumes.
   */
  #used: string | undefined
  #delayMs = firstDelayMs

  constructor(options: UnusedResourcesOptions) {
    this.#options = options
  }

  /**
   * Call this when the placed units change. `specs` contains the parsed files of the container units in `units`. It is
   * undefined until all files have been read.
   */
  update(
    specs: readonly ContainerUnitSpec[] | undefined,
    units: readonly DesiredUnit[] = [],
  ): void {
    const generations = new Map(units.map(({ name, generation }) => [name, generation]))
    const used = specs
      ?.flatMap((spec) => [
        ...(spec.keepsAnonymousVolumes ? [spec.name, generations.get(spec.name)] : []),
        ...spec.blobs,
        ...createdNetworks(spec).map(({ network }) => network.Name),
      ])
      .join()
    if (used === undefined || used === this.#used) return
    this.#used = used
    this.#delayMs = firstDelayMs
    this.#task.request()
  }

  async #removeUntilDone(): Promise<void> {
    const { removeUnused, clock, signal } = this.#options
    do {
      const delayMs = this.#delayMs
      this.#delayMs = Math.min(delayMsMax, 2 * delayMs)
      await sleep(clock, delayMs, signal)
    } while (!signal.aborted && !(await removeUnused()))
  }
}
