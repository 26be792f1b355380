/**
 * Creates the networks that units declare with `ExecStartPre=docker network create`, and removes them when no unit on
 * this machine refers to them. The removal is needed because an engine has addresses for only about thirty networks.
 * Networks that the agent has not created are used as they are, and never removed.
 */
import { serialQueue } from '../../../base/concurrency/serial-queue.ts'
import type { ContainerSpec, NetworkSpec } from '../../../base/units/container-spec.ts'
import { describeError } from '../../../base/errors.ts'
import { networkLabels } from '../../../core/reconcile/labels.ts'
import { type CreatedNetwork, createdNetworks } from '../../../core/units/docker/network-create.ts'
import { namedNetworks, networksOf } from '../../../core/units/privileged-settings.ts'
import type { ContainerUnitSpec } from '../../../core/units/types.ts'
import type { Log } from '../../../ports/log.ts'
import type { NetworkFacts, Networks } from '../../../ports/engine/networks.ts'
import { StartNotAllowed } from '../fence.ts'

const clusterLabel = 'jangada.cluster'
/** This label contains the settings with which the network was created, as JSON. */
const settingsLabel = 'jangada.network'

const settingsOf = (network: NetworkSpec): string => JSON.stringify(network)

/**
 * The settings that the unit requires, by network name. If one of these networks exists with other settings, it is
 * recreated.
 */
export const requiredNetworks = (spec: ContainerUnitSpec): ReadonlyMap<string, string> =>
  new Map(
    createdNetworks(spec)
      .filter(({ acceptsExisting }) => !acceptsExisting)
      .map(({ network }) => [network.Name, settingsOf(network)]),
  )

export interface UnitNetworksOptions {
  readonly clusterId: string
  readonly networks: Networks
  /** The files of the units on this machine. Undefined while they are not all known. */
  readonly specs: () => readonly ContainerUnitSpec[] | undefined
  readonly log: Log
}

export class UnitNetworks {
  readonly #options: UnitNetworksOptions
  /** Changes run one after the other, because the units of a group create the same networks. */
  readonly #change = serialQueue()

  constructor(options: UnitNetworksOptions) {
    this.#options = options
  }

  /** Rejects with `StartNotAllowed` while other containers use a network that must be recreated. */
  async create(spec: ContainerUnitSpec): Promise<void> {
    for (const each of createdNetworks(spec)) await this.#change(() => this.#createOne(each))
  }

  /** Records the settings of the container's networks in a label. */
  async addToContainer(container: ContainerSpec): Promise<ContainerSpec> {
    const { Labels } = container
    const joined = networksOf(container)
    if (joined.length === 0) return container
    const settings = (await this.#options.networks.list())
      .filter((each) => this.#isOwn(each) && joined.includes(each.name))
      .map(({ name, labels }) => [name, labels[settingsLabel] ?? ''] as const)
    return { ...container, Labels: { ...Labels, ...networkLabels(new Map(settings)) } }
  }

  /** Resolves with false when something is left to remove later. Never rejects. */
  async removeUnused(): Promise<boolean> {
    try {
      return await this.#change(async () =>
        this.#removeUnusedOf(await this.#options.networks.list()),
      )
    } catch (error) {
      this.#options.log.debug('cannot remove unused networks', { cause: describeError(error) })
      return false
    }
  }

  async #createOne({ network, acceptsExisting }: CreatedNetwork): Promise<void> {
    const { networks, clusterId } = this.#options
    const all = await networks.list()
    const existing = all.find(({ name }) => name === network.Name)
    const settings = settingsOf(network)
    if (existing !== undefined) {
      const isOutdated = this.#isOwn(existing) && existing.labels[settingsLabel] !== settings
      if (!isOutdated || acceptsExisting) return
      if (!(await networks.remove(existing.id))) {
        throw new StartNotAllowed(
          `it waits until no container uses the network ${network.Name}, whose settings have changed`,
        )
      }
    }
    // An unused network may have the subnet that the new one needs.
    await this.#removeUnusedOf(all)
    const Labels = { ...network.Labels, [clusterLabel]: clusterId, [settingsLabel]: settings }
    await networks.create({ ...network, Labels } satisfies NetworkSpec)
  }

  async #removeUnusedOf(all: readonly NetworkFacts[]): Promise<boolean> {
    const specs = this.#options.specs()
    if (specs === undefined) return false
    const needed = new Set(specs.flatMap(createdNetworks).map(({ network }) => network.Name))
    const unneeded = all.filter((each) => this.#isOwn(each) && !needed.has(each.name))
    if (unneeded.length === 0) return true
    // Keep a network that a unit joins but does not create, because the unit needs it at its next start.
    const joined = new Set(specs.flatMap((spec) => namedNetworks({ spec, options: [] })))
    let isComplete = true
    for (const { id, name } of unneeded) {
      if (joined.has(name) || !(await this.#options.networks.remove(id))) isComplete = false
    }
    return isComplete
  }

  #isOwn({ labels }: NetworkFacts): boolean {
    return labels[clusterLabel] === this.#options.clusterId
  }
}
