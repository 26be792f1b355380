/** Resolves the DNS names of containers in the overlay, the network that connects containers across machines. */
import type { EndpointRecord } from '../records/schemas/overlay.ts'

type Endpoint = Pick<EndpointRecord, 'address' | 'isReady' | 'isLost' | 'networks'>

export class NameTable {
  /** Keyed by network, then by name. */
  readonly #endpoints = new Map<string, Map<string, Endpoint[]>>()

  constructor(endpoints: Iterable<Endpoint>) {
    for (const endpoint of endpoints) {
      if (endpoint.isLost === true) continue
      for (const { name: network, aliases } of endpoint.networks) {
        const byName = this.#endpoints.get(network) ?? new Map<string, Endpoint[]>()
        this.#endpoints.set(network, byName)
        // As in Docker, `web.shop_default` is the name `web` on that network.
        for (const name of aliases.flatMap((each) => [each, `${each}.${network.toLowerCase()}`])) {
          const found = byName.get(name)
          if (found === undefined) byName.set(name, [endpoint])
          else found.push(endpoint)
        }
      }
    }
  }

  /**
   * The addresses of `name` for a container on `networks`. Undefined when no running container has the name there.
   *
   * The response lists the ready containers. While none is ready, it lists all running containers: the members of a
   * database cluster become healthy only after they have found each other, and some health checks call their own
   * service by name.
   */
  resolve(name: string, networks: readonly string[]): readonly string[] | undefined {
    const wanted = name.toLowerCase()
    const all = networks.flatMap((network) => this.#endpoints.get(network)?.get(wanted) ?? [])
    if (all.length === 0) return undefined
    const ready = all.filter(({ isReady }) => isReady)
    return [...new Set((ready.length > 0 ? ready : all).map(({ address }) => address))]
  }
}
