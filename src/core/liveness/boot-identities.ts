/**
 * Finds two machines that use one identity: a machine and a copy of its disk. Each kernel has its own boot
 * id. When two kernels send heartbeats with one identity at the same time, the leader acknowledges only the first
 * kernel's heartbeats, so that units with `Fencing=stop` run once. The second kernel is accepted once the first
 * kernel's agent announces a shutdown, or once the first kernel's fencer (a watchdog process) is guaranteed to have
 * stopped those units.
 */
import type { MachineId } from '../../base/ids.ts'
import { trackedMachinesMax } from './heartbeat-table.ts'

/** Two heartbeats that were sent within this time may reach the leader in the wrong order. */
const reorderingMs = 250

export interface BootIdentity {
  /** The kernel's boot id. It differs after each restart of the machine, and on each copy. */
  readonly bootId: string
  readonly receivedMs: number
  /** The heartbeat announced that the agent is stopping. */
  readonly announcedStop: boolean
  /** The address that the heartbeat came from; undefined for the local machine. */
  readonly address: string | undefined
}

/**
 * `accepted`: the heartbeat is from the accepted kernel. `pending`: it is from another kernel, perhaps
 * because the machine was restarted. `duplicate`: both kernels are alive.
 */
export type IdentityCheck = 'accepted' | 'pending' | 'duplicate'

/** Invariant: at most `trackedMachinesMax` machines. The oldest entry is deleted first. */
export class BootIdentities {
  readonly #accepted = new Map<MachineId, BootIdentity>()
  readonly #pending = new Map<MachineId, { readonly bootId: string; readonly sinceMs: number }>()
  readonly #fencedAfterMs: (machine: MachineId) => number

  /** `fencedAfterMs`: how long after a machine's last heartbeat its fencer is guaranteed to have stopped its units. */
  constructor(fencedAfterMs: (machine: MachineId) => number) {
    this.#fencedAfterMs = fencedAfterMs
  }

  get(machine: MachineId): BootIdentity | undefined {
    return this.#accepted.get(machine)
  }

  check(machine: MachineId, identity: BootIdentity): IdentityCheck {
    const accepted = this.#accepted.get(machine)
    const isAcceptedKernel = accepted === undefined || accepted.bootId === identity.bootId
    if (isAcceptedKernel && accepted !== undefined && identity.receivedMs < accepted.receivedMs)
      return 'accepted'
    if (
      isAcceptedKernel ||
      accepted.announcedStop ||
      identity.receivedMs - accepted.receivedMs > this.#fencedAfterMs(machine)
    ) {
      this.#accepted.set(machine, identity)
      if (!isAcceptedKernel) this.#pending.delete(machine)
      if (this.#accepted.size > trackedMachinesMax) this.#forgetOldest()
      return 'accepted'
    }
    const pending = this.#pending.get(machine)
    if (pending?.bootId !== identity.bootId) {
      this.#pending.set(machine, { bootId: identity.bootId, sinceMs: identity.receivedMs })
      return 'pending'
    }
    return this.isDuplicate(machine, identity.bootId) ? 'duplicate' : 'pending'
  }

  /** Whether the accepted kernel has shown that it lives since the kernel with `bootId` appeared. */
  isDuplicate(machine: MachineId, bootId: string): boolean {
    const pending = this.#pending.get(machine)
    const { receivedMs = -Infinity } = this.#accepted.get(machine) ?? {}
    return pending?.bootId === bootId && receivedMs > pending.sinceMs + reorderingMs
  }

  #forgetOldest(): void {
    const [oldest] = this.#accepted.keys()
    if (oldest === undefined) return
    this.#accepted.delete(oldest)
    this.#pending.delete(oldest)
  }
}
