/**
 * Resolves a machine id to its peer addresses. The store has one address per machine, in its record under
 * `/jangada/machines`. After an address change, the record is stale until the machine reaches a member that can
 * update it. So this class also remembers, in memory only, the address at which each machine was last
 * seen. A peer proves its identity with its key, whatever address it comes from.
 */
import { setNewest } from '../../base/collections/set-newest.ts'
import type { StreamAddress } from '../../ports/network/streams.ts'

/**
 * The maximum number of remembered addresses. When the map is full, its oldest entry is evicted.
 */
const machinesMax = 20_000

export interface AddressBookOptions {
  /** The peer port: the same on every machine of a cluster. */
  readonly port: number
  /** The host in the machine's record. */
  readonly fromRecord: (machine: string) => string | undefined
  /** The addresses that this machine saved in `peers.json` when it last ran. */
  readonly fromPeersFile: (machine: string) => readonly StreamAddress[]
}

export class AddressBook {
  readonly #options: AddressBookOptions
  /** The address at which each machine was last seen, by machine id. */
  readonly #lastSeenAddresses = new Map<string, string>()
  readonly #reached = new Set<string>()

  constructor(options: AddressBookOptions) {
    this.#options = options
  }

  get port(): number {
    return this.#options.port
  }

  /** Call this when the machine has proved its identity on a connection from or to `host`. */
  setLastSeenAddress(machine: string, host: string): void {
    if (this.#lastSeenAddresses.get(machine) === host) return
    setNewest(this.#lastSeenAddresses, machine, host, machinesMax)
  }

  /** Call this when the machine has answered a connection or a kernel probe of this node. */
  setReached(machine: string): void {
    if (this.#reached.size < machinesMax) this.#reached.add(machine)
  }

  /** Call this when the machine opens connections to this node, but connections to the machine fail. */
  clearReached(machine: string): void {
    this.#reached.delete(machine)
  }

  /**
   * Whether the machine has answered a connection or a probe of this process. Incoming connections do not count, because
   * a machine whose port is blocked can still make them.
   */
  hasReached(machine: string): boolean {
    return this.#reached.has(machine)
  }

  /**
   * The machine's addresses in the order in which to try them, without duplicates. Empty when none is known.
   */
  addressesOf(machine: string): readonly StreamAddress[] {
    const { port, fromRecord, fromPeersFile } = this.#options
    const all = new Map<string, StreamAddress>()
    const add = (address: StreamAddress): void => void all.set(formatAddress(address), address)
    for (const host of [fromRecord(machine), this.#lastSeenAddresses.get(machine)]) {
      if (host !== undefined) add({ host, port })
    }
    // Addresses from the last run are useless once a newer address is known.
    if (all.size === 0) fromPeersFile(machine).forEach(add)
    return [...all.values()]
  }
}

/** Parses `host:port`, the format used in member records and `peers.json`. Undefined for any other text. */
export function parseAddress(text: string): StreamAddress | undefined {
  const colon = text.lastIndexOf(':')
  const port = Number(text.slice(colon + 1))
  if (colon < 1 || !Number.isSafeInteger(port) || port < 1 || port > 65_535) return undefined
  return { host: text.slice(0, colon), port }
}

export const formatAddress = (address: StreamAddress): string => `${address.host}:${address.port}`
