/** The HTTP headers with which a client learns the addresses of a cluster, and avoids a node without a quorum. */

/** In a request, asks for the members' API addresses. In the response, lists them as `IP:PORT,IP:PORT`. */
export const addressesHeader = 'jangada-addresses'
/**
 * In a request, asks a node without a quorum to refuse it. In the response, says that the node has done so: nothing has
 * happened, so the client may send the request to another node.
 */
export const requireQuorumHeader = 'jangada-require-quorum'

/** As many as a cluster can have voters. */
export const addressesMax = 7

/** Keeps the first `addressesMax` items that have the form `IP:PORT`. */
export const validAddresses = (items: readonly unknown[]): string[] =>
  items
    .filter((each) => typeof each === 'string')
    .filter((each) => Number(/^(?:\d{1,3}\.){3}\d{1,3}:(\d{1,5})$/.exec(each)?.[1]) <= 65_535)
    .slice(0, addressesMax)

/** Splits `HOST:PORT`. */
export function splitAddress(address: string): { readonly host: string; readonly port: number } {
  const colon = address.lastIndexOf(':')
  return { host: address.slice(0, colon), port: Number(address.slice(colon + 1)) }
}
