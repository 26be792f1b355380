/**
 * Free addresses of one link that this node probes by ARP before any machine asks for them. A probe takes 100 ms, and
 * without spare addresses, every new machine of a burst would wait that long.
 *
 * A spare address is not reserved. Any node may bind it, so the caller must check again that it is free.
 */
import { formatIpv4, type Ipv4 } from '../../base/network/ipv4.ts'
import type { Clock } from '../../ports/clock.ts'
import type { AddressProbe } from '../../ports/network/address-probe.ts'

/** A probe is valid for this long after its start, because another host may take the address at any time. */
export const probeValidMs = 1000
/** The limit also bounds the ARP requests for addresses that no machine gets. */
export const spareAddressesMax = 256

interface Probe {
  /** Monotonic. */
  readonly startedMs: number
  readonly user: Promise<string | undefined>
}

export class SpareAddresses {
  readonly #probe: AddressProbe
  readonly #clock: Clock
  readonly #device: string
  /** Invariants: sorted by `startedMs`, and at most `spareAddressesMax` entries. */
  readonly #probes = new Map<Ipv4, Probe>()

  constructor(probe: AddressProbe, clock: Clock, device: string) {
    this.#probe = probe
    this.#clock = clock
    this.#device = device
  }

  has(address: Ipv4): boolean {
    return this.#probes.has(address)
  }

  /** Probes the addresses that `next` returns, until there are `count` spare addresses or `next` has no more. */
  fill(count: number, next: () => Ipv4 | undefined): void {
    const startedMs = this.#clock.monotonicMs()
    while (this.#probes.size < Math.min(count, spareAddressesMax)) {
      const address = next()
      if (address === undefined) return
      this.#probes.set(address, { startedMs, user: this.#startProbe(address) })
    }
  }

  /** Returns the oldest spare address that is still free and has a valid probe. Forgets the older ones. */
  first(isFree: (address: Ipv4) => boolean): Ipv4 | undefined {
    for (const [address, probe] of this.#probes) {
      if (this.#isValid(probe) && isFree(address)) return address
      this.#probes.delete(address)
    }
    return undefined
  }

  /** Like `AddressProbe.userOf`, but uses up the valid probe of a spare address instead of starting a new one. */
  userOf(address: Ipv4): Promise<string | undefined> {
    const probe = this.#probes.get(address)
    this.#probes.delete(address)
    return probe !== undefined && this.#isValid(probe) ? probe.user : this.#startProbe(address)
  }

  #isValid({ startedMs }: Probe): boolean {
    return this.#clock.monotonicMs() - startedMs < probeValidMs
  }

  #startProbe(address: Ipv4): Promise<string | undefined> {
    return this.#probe.userOf(formatIpv4(address), this.#device)
  }
}
