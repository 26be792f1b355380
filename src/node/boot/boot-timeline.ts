/** Keeps in memory the latest network boot of each machine that this node has seen. */
import { setNewest } from '../../base/collections/set-newest.ts'
import { type Boot, applyBootStep } from '../../core/netboot/boots/boot.ts'
import type { Mac } from '../../core/netboot/hardware.ts'
import type { OnBootStep } from '../../core/netboot/boots/step.ts'

/**
 * Maximum number of machines that are remembered. The limit is needed because any host on the link can send requests
 * with invented MAC addresses. The machine that was silent for the longest time is forgotten first.
 */
export const machinesMax = 256

/** Invariants: at most `machinesMax` boots, sorted by the time of each boot's latest step. */
export class BootTimeline {
  readonly #boots = new Map<Mac, Boot>()

  readonly recordStep: OnBootStep = (mac, step, atMs) => {
    const previousBoot = this.#boots.get(mac)
    const boot = applyBootStep(previousBoot, mac, step, atMs)
    if (boot === undefined || boot === previousBoot) return
    setNewest(this.#boots, mac, boot, machinesMax)
  }

  get boots(): readonly Boot[] {
    return [...this.#boots.values()]
  }

  get(mac: Mac): Boot | undefined {
    return this.#boots.get(mac)
  }

  has(mac: Mac): boolean {
    return this.#boots.has(mac)
  }
}
