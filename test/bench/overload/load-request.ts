/** The request that `load.ts` receives as JSON in its first argument. */

/**
 * What the clients do while the benchmark measures `/health`. `none`: nothing. `idle`: they open connections
 * and send nothing. `slow-readers` and `watchers`: they request a list or a watch, and never read the response.
 * `status`: they request the status page. `datagrams`: they flood each UDP port in turn (`datagrams.ts`).
 */
export const loadKinds = [
  'none',
  'idle',
  'slow-readers',
  'watchers',
  'status',
  'datagrams',
] as const
export type LoadKind = (typeof loadKinds)[number]

export interface LoadRequest {
  readonly kind: Exclude<LoadKind, 'datagrams'>
  readonly host: string
  readonly seconds: number
  /** A token that may read keys. */
  readonly bearer: string
}

/** The ports of the node under load: plain HTTP, the API, and the port for peers. */
export const ports = { plain: 7380, api: 7381, peer: 7382 }
/** The number of idle connections to each port. */
export const idlePerPort = 1000
/** The number of slow readers, and of watchers. */
export const readers = 200
export const statusPerSecond = 1000
export const datagramsPerSecond = 2000
/** The number of clients that poll the status. */
export const statusClients = 100
/** The keys that slow readers list, and the key that is watched. */
export const pagePrefix = 'overload/page/'
export const watchedKey = 'overload/watched'
