/**
 * Divides the connections of one port among its clients. One client cannot take them all, and some are
 * reserved for this machine and the other machines of the cluster.
 *
 * When a limit is exceeded, the address with the most connections loses the connection that has been idle for
 * the longest time. So a new client is served even while another client floods the port.
 */

export interface ConnectionLimits {
  /** All connections of the port. */
  readonly total: number
  /** All connections from outside of the cluster. */
  readonly outside: number
  /** All connections of one remote address. */
  readonly perAddress: number
  /** The connections from outside of the cluster on which no client has authenticated. */
  readonly unauthenticated: number
  /**
   * The connections of one remote address, inside or outside of the cluster, on which no client has
   * authenticated.
   */
  readonly unauthenticatedPerAddress: number
}

export interface LimitedConnection {
  readonly address: string
  /** True for clients on this machine and on other machines of the cluster. */
  readonly isInside: boolean
  close(): void
}

interface ConnectionState {
  activeRequests: number
  isAuthenticated: boolean
}

interface Counts {
  total: number
  unauthenticated: number
}

/**
 * The maximum number of outstanding requests on one connection of an unauthenticated client outside the cluster.
 * Browsers and most other clients send one request at a time.
 */
const pipelinedRequestsMax = 16

const noConnections: Readonly<Counts> = { total: 0, unauthenticated: 0 }

type IsCounted = (connection: LimitedConnection, state: ConnectionState) => boolean

/**
 * Invariant: after each call, no limit is exceeded. `#connections` is ordered by the time at which each connection
 * became idle, oldest first.
 */
export class LimitedConnections {
  readonly #limits: ConnectionLimits
  readonly #onClosed: (address: string) => void
  readonly #connections = new Map<LimitedConnection, ConnectionState>()
  /**
   * Invariant: `#countsByAddress` and `#outsideCounts` are the counts of `#connections`. Without these counters, each
   * new connection of a flood would cost a pass over all connections.
   */
  readonly #countsByAddress = new Map<string, Counts>()
  readonly #outsideCounts: Counts = { total: 0, unauthenticated: 0 }

  /** `onClosed` is called for each connection that a limit has closed. */
  constructor(limits: ConnectionLimits, onClosed: (address: string) => void) {
    this.#limits = limits
    this.#onClosed = onClosed
  }

  get size(): number {
    return this.#connections.size
  }

  /** Adds `connection`. If that exceeds a limit, closes either the new connection or another one. */
  add(connection: LimitedConnection): void {
    const state = { activeRequests: 0, isAuthenticated: false }
    this.#connections.set(connection, state)
    this.#count(connection, state, 1)
    while (this.#connections.has(connection)) {
      const isCounted = this.#findExceeded(connection.address)
      if (isCounted === undefined) return
      const closed = this.#connectionToClose(connection, isCounted)
      this.#close(closed)
    }
  }

  #close(connection: LimitedConnection): void {
    this.remove(connection)
    this.#onClosed(connection.address)
    connection.close()
  }

  remove(connection: LimitedConnection): void {
    const state = this.#connections.get(connection)
    if (state === undefined) return
    this.#count(connection, state, -1)
    this.#connections.delete(connection)
  }

  #count({ address, isInside }: LimitedConnection, state: ConnectionState, change: 1 | -1): void {
    const addressCounts = this.#countsByAddress.get(address) ?? { ...noConnections }
    for (const counts of isInside ? [addressCounts] : [addressCounts, this.#outsideCounts]) {
      counts.total += change
      if (!state.isAuthenticated) counts.unauthenticated += change
    }
    if (addressCounts.total === 0) this.#countsByAddress.delete(address)
    else this.#countsByAddress.set(address, addressCounts)
  }

  beginRequest(connection: LimitedConnection): void {
    const state = this.#connections.get(connection)
    if (state === undefined) return
    state.activeRequests += 1
    const isLimited = !connection.isInside && !state.isAuthenticated
    if (isLimited && state.activeRequests > pipelinedRequestsMax) this.#close(connection)
  }

  endRequest(connection: LimitedConnection): void {
    const state = this.#connections.get(connection)
    if (state === undefined) return
    state.activeRequests -= 1
    this.#connections.delete(connection)
    this.#connections.set(connection, state)
  }

  setAuthenticated(connection: LimitedConnection): void {
    const state = this.#connections.get(connection)
    if (state === undefined || state.isAuthenticated) return
    this.#count(connection, state, -1)
    state.isAuthenticated = true
    this.#count(connection, state, 1)
  }

  /**
   * Returns a predicate for the connections that count towards the first exceeded limit. Undefined when no
   * limit is exceeded.
   */
  #findExceeded(newAddress: string): IsCounted | undefined {
    const limits = this.#limits
    const outside = this.#outsideCounts
    const addressCounts = this.#countsByAddress.get(newAddress) ?? noConnections
    if (addressCounts.total > limits.perAddress) {
      return ({ address }) => address === newAddress
    }
    if (addressCounts.unauthenticated > limits.unauthenticatedPerAddress) {
      return ({ address }, { isAuthenticated }) => address === newAddress && !isAuthenticated
    }
    if (outside.unauthenticated > limits.unauthenticated) {
      return ({ isInside }, { isAuthenticated }) => !isInside && !isAuthenticated
    }
    if (outside.total > limits.outside) return ({ isInside }) => !isInside
    return this.#connections.size > limits.total ? () => true : undefined
  }

  /**
   * Chooses a connection from the address with the most closable connections. In a tie, the address of `newest` is
   * preferred. `newest` itself may always be closed.
   */
  #connectionToClose(newest: LimitedConnection, isCounted: IsCounted): LimitedConnection {
    const closable = new Map<string, LimitedConnection[]>([[newest.address, []]])
    for (const [connection, state] of this.#connections) {
      const { address } = connection
      if (!isCounted(connection, state) || !mayClose(state)) continue
      closable.getOrInsert(address, []).push(connection)
    }
    let candidates: readonly LimitedConnection[] = []
    for (const sameAddress of closable.values())
      if (sameAddress.length > candidates.length) candidates = sameAddress
    const isIdle = (connection: LimitedConnection): boolean =>
      this.#connections.get(connection)?.activeRequests === 0
    return candidates.find(isIdle) ?? candidates[0] ?? newest
  }
}

/** Requests of authenticated clients are never interrupted. */
const mayClose = ({ activeRequests, isAuthenticated }: ConnectionState): boolean =>
  activeRequests === 0 || !isAuthenticated

const connectionsMax = 1024

/** For a listener whose clients all have the same address, so that only the total limit is meaningful. */
export const localConnectionLimits: ConnectionLimits = {
  total: connectionsMax,
  outside: connectionsMax,
  perAddress: connectionsMax,
  unauthenticated: connectionsMax,
  unauthenticatedPerAddress: connectionsMax,
}

/** For a port that serves an API over TLS. */
export const tlsConnectionLimits: ConnectionLimits = {
  total: connectionsMax,
  outside: 768,
  perAddress: 512,
  unauthenticated: 384,
  unauthenticatedPerAddress: 256,
}
