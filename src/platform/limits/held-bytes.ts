/**
 * Limits the memory that the open requests of one port hold: bodies that have not arrived completely, and
 * responses that the client has not read. When the limit is exceeded, the client address that holds the most memory
 * loses its largest request. So a client that floods the port cannot cause requests from other addresses to be closed.
 */
import { InFlightMap } from '../../base/collections/in-flight-map.ts'

/** The approximate memory of an open request without its data. Counting it also limits the number of requests. */
export const requestOverheadBytes = 8192

export interface HeldRequest {
  /** Sets the number of bytes that the request holds now. May close this or another request. */
  readonly setBytes: (bytes: number) => void
  /** Idempotent. */
  readonly release: () => void
}

interface Entry {
  readonly id: number
  readonly close: () => void
  bytes: number
}

interface AddressShare {
  /** Oldest first. */
  readonly entries: InFlightMap<number, Entry>
  bytes: number
}

export class HeldBytes {
  readonly #bytesMax: number
  readonly #onClosed: (address: string) => void
  /**
   * The open requests by client address. Invariant: every share has at least one entry, and its `bytes` are the sum of
   * its entries.
   */
  readonly #shares = new Map<string, AddressShare>()
  /** Invariant: the sum of all shares, and at most `#bytesMax`. */
  #bytes = 0
  #lastId = 0

  /** `onClosed` is called for each request that the limit has closed. */
  constructor(bytesMax: number, onClosed: (address: string) => void) {
    this.#bytesMax = bytesMax
    this.#onClosed = onClosed
  }

  /** Starts to track a new request. `close` must end the request, and may be called before `open` returns. */
  open(address: string, close: () => void): HeldRequest {
    this.#lastId += 1
    const entry: Entry = { id: this.#lastId, close, bytes: 0 }
    const share = this.#shares.get(address) ?? { entries: new InFlightMap(), bytes: 0 }
    this.#shares.set(address, share)
    share.entries.set(entry.id, entry)
    const setBytes = (bytes: number): void => {
      if (share.entries.get(entry.id) === undefined) return
      this.#resize(share, entry, requestOverheadBytes + bytes)
      while (this.#bytes > this.#bytesMax) this.#closeLargest()
    }
    setBytes(0)
    return { setBytes, release: () => this.#remove(address, share, entry) }
  }

  #resize(share: AddressShare, entry: Entry, bytes: number): void {
    share.bytes += bytes - entry.bytes
    this.#bytes += bytes - entry.bytes
    entry.bytes = bytes
  }

  #remove(address: string, share: AddressShare, entry: Entry): void {
    if (!share.entries.delete(entry.id)) return
    this.#resize(share, entry, 0)
    if (share.entries.size === 0) this.#shares.delete(address)
  }

  /** In a tie the newest request is closed, so that established watches stay. */
  #closeLargest(): void {
    const [address, share] = this.#shares
      .entries()
      .reduce((largest, each) => (each[1].bytes > largest[1].bytes ? each : largest))
    const entry = share.entries
      .values()
      .reduce((largest, each) => (each.bytes >= largest.bytes ? each : largest))
    this.#remove(address, share, entry)
    this.#onClosed(address)
    entry.close()
  }
}
