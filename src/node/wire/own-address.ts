/**
 * Tracks this machine's own address while the node runs. DHCP can change the address at any time.
 * A machine with several addresses learns from its connections which address other machines use.
 */
import type { LocalAddress } from '../../base/network/local-address.ts'
import { announcedAddress } from '../../core/addresses/announced.ts'
import { atNextTick, type Clock } from '../../ports/clock.ts'
import type { Log } from '../../ports/log.ts'
import type { PeerStreams } from '../../ports/network/streams.ts'

/** Well below the heartbeat timeout (at least 1 s), after which the cluster declares a machine lost. */
const updateWithinMs = 250

/** The sources of this machine's addresses. */
export interface AddressSource {
  /** The address when the node starts. */
  readonly initial: string
  /** The address set with `--address`. Undefined if none is set, or if `local` no longer contains it. */
  readonly configured: (local: readonly LocalAddress[]) => string | undefined
  /** All addresses that the machine has now. */
  readonly local: () => readonly LocalAddress[]
  /** Calls `listener` whenever `local` may have changed. */
  readonly watch: (listener: () => void) => void
}

export interface OwnAddressOptions {
  readonly source: AddressSource
  readonly streams: PeerStreams
  readonly clock: Clock
  readonly log: Log
  readonly onChange: () => void
}

export class OwnAddress {
  readonly #options: OwnAddressOptions
  #current: string

  constructor(options: OwnAddressOptions) {
    this.#options = options
    this.#current = options.source.initial
  }

  get current(): string {
    this.update()
    return this.#current
  }

  /** Follows the addresses and the connections until `signal` aborts. */
  start(signal: AbortSignal): void {
    const { source, streams, clock } = this.#options
    const updateSoon = atNextTick({ clock, signal }, updateWithinMs, () => this.update())
    source.watch(updateSoon)
    streams.listeners.add(updateSoon)
    this.update()
  }

  /**
   * Closes connections whose local address this machine no longer has, and selects the address to announce.
   */
  update(): void {
    const { source, streams, log, onChange } = this.#options
    const local = source.local()
    // While a cable is unplugged there may be no address at all. Keep the connections: the same address will
    // probably come back.
    if (local.some(({ isReachableFromOutside }) => isReachableFromOutside)) {
      const addresses = new Set(local.map(({ address }) => address))
      streams.closeUnlessLocalAddressIn(addresses)
    }
    const next = announcedAddress({
      configured: source.configured(local),
      current: this.#current,
      local,
      inUse: streams.localAddresses(),
    })
    if (next === undefined || next === this.#current) return
    log.info('this machine now announces a different address', {
      address: next,
      before: this.#current,
    })
    this.#current = next
    onChange()
  }
}
