/** Ranges of a machine's ports, and where they overlap. */
import type { ServicePort } from './overlay.ts'

/** A unit takes one or all of these ports. */
export interface PortRange {
  readonly protocol: string
  readonly first: number
  readonly last: number
  /** Empty means all addresses. */
  readonly address: string
  /** The file names no port, so the engine chooses one that no other container has. */
  readonly isEphemeral?: true
}

/** A service port counts for all addresses. */
export const rangeOfPort = ({
  protocol,
  port,
}: Pick<ServicePort, 'protocol' | 'port'>): PortRange => ({
  protocol,
  first: port,
  last: port,
  address: '',
})

const portCount = 65_536

/** Ports of any address. The time for a range does not depend on its length. */
export class PortSet {
  /** By protocol: for each port, the lowest port of the set that is at least as high, or `portCount`. */
  readonly #next = new Map<string, Uint32Array>()

  constructor(ranges: readonly PortRange[]) {
    for (const [protocol, own] of Map.groupBy(ranges, (range) => range.protocol)) {
      // The number of ranges that end at each port, minus those that begin just above it.
      const changes = new Int32Array(portCount)
      for (const { first, last } of own) {
        changes[last] = (changes[last] ?? 0) + 1
        if (first > 0) changes[first - 1] = (changes[first - 1] ?? 0) - 1
      }
      const next = new Uint32Array(portCount)
      let covering = 0
      let lowest = portCount
      for (let port = portCount - 1; port >= 0; port -= 1) {
        covering += changes[port] ?? 0
        if (covering > 0) lowest = port
        next[port] = lowest
      }
      this.#next.set(protocol, next)
    }
  }

  /** A port such as `8080/tcp` that the set and one of the ranges have. */
  findCommon(ranges: readonly PortRange[]): string | undefined {
    for (const { protocol, first, last } of ranges) {
      const port = this.#next.get(protocol)?.[first] ?? portCount
      if (port <= last) return `${port}/${protocol}`
    }
    return undefined
  }
}

/**
 * The published ports that count as taking the requests for a service port or for the proxy. An administrator may put a
 * unit in front of them on one address. A unit of an unprivileged token may do that only on a loopback address.
 */
export const shadowingPorts = (
  ports: readonly PortRange[],
  isUnprivileged: boolean,
): readonly PortRange[] =>
  ports.filter(({ address, isEphemeral }) => {
    if (isEphemeral) return false
    if (isUnprivileged) return !address.startsWith('127.') && address !== '::1'
    return address === '' || address === '0.0.0.0'
  })
