/** The networks of a simulated engine. */
import type { NetworkSpec } from '../../../../src/base/units/container-spec.ts'
import { JangadaError } from '../../../../src/base/errors.ts'
import type { AgentBlobs } from '../../../../src/node/agent/resources/blobs.ts'
import type { NetworkFacts, Networks } from '../../../../src/ports/engine/networks.ts'

export class SimulatedNetworks implements Networks {
  /** Keyed by name. */
  readonly specs = new Map<string, NetworkSpec>()
  /** The names of the networks that running containers use. */
  readonly inUse = new Set<string>()
  readonly #isUsedByEngine: (name: string) => boolean

  /** Without `isUsedByEngine`, only the networks in `inUse` count as used. */
  constructor(isUsedByEngine: (name: string) => boolean = () => false) {
    this.#isUsedByEngine = isUsedByEngine
  }

  async list(): Promise<readonly NetworkFacts[]> {
    return [...this.specs.values()].map(({ Name, Labels }) => ({
      id: Name,
      name: Name,
      labels: Labels,
    }))
  }

  async create(spec: NetworkSpec): Promise<void> {
    if (this.specs.has(spec.Name)) throw new JangadaError('JGD_CONFLICT', `${spec.Name} exists`)
    this.specs.set(spec.Name, spec)
  }

  async remove(id: string): Promise<boolean> {
    if (this.inUse.has(id) || this.#isUsedByEngine(id)) return false
    this.specs.delete(id)
    return true
  }
}

const refuse = (): Promise<never> =>
  Promise.reject(new JangadaError('JGD_NOT_FOUND', 'there are no blobs'))

/** A stub for an agent whose units use no blobs (archives that the cluster stores, such as files to mount). */
export const noBlobs: AgentBlobs = {
  read: refuse,
  loadImage: refuse,
  directories: {
    list: async () => [],
    pathOf: (digest) => digest,
    unpack: refuse,
    removeUnchanged: refuse,
  },
}
