/** Connects the containers of units to the overlay, and withdraws their addresses before they stop. */
import { CoalescedTask } from '../../../base/concurrency/coalesced-task.ts'
import type { ContainerSpec, NetworkSpec } from '../../../base/units/container-spec.ts'
import { describeError, isJangadaError, JangadaError } from '../../../base/errors.ts'
import type { UnitName } from '../../../base/ids.ts'
import {
  type AddressRequest,
  bridgeOfNetwork,
  chooseAddress,
  isContainerAddress,
  overlayAddressOf,
} from '../../../core/network/subnets.ts'
import { overlayLabels, ownerOf } from '../../../core/reconcile/labels.ts'
import type { EncryptionRecord } from '../../../core/records/schemas/overlay.ts'
import type { ContainerUnitSpec } from '../../../core/units/types.ts'
import { sleep } from '../../../ports/clock.ts'
import type { ContainerFacts } from '../../../ports/engine/containers.ts'
import type { Host } from '../../../ports/host/host.ts'
import type { Networks } from '../../../ports/engine/networks.ts'
import { StartNotAllowed } from '../fence.ts'
import { readNameServers } from '../name-servers.ts'
import { MachineOverlay, type MachineOverlayOptions } from './machine-overlay.ts'

/**
 * The longest wait for the removal of a stopping container's endpoint. After this time the container is stopped even if
 * its endpoint still exists, for example because there is no quorum.
 */
const withdrawalMsMax = 3000
/** The time allowed for all machines to update their tables and for cached DNS responses to expire. */
const propagationMs = 1500
const pollMs = 50

export interface UnitAddressesOptions extends Omit<
  MachineOverlayOptions,
  'networksOf' | 'prepareBridges'
> {
  readonly networks: Networks
  readonly host: Pick<Host, 'readTextFile'>
}

interface Attachment {
  readonly address: string
  readonly networks: readonly string[]
}

export class UnitAddresses {
  readonly #options: UnitAddressesOptions
  readonly #machineOverlay: MachineOverlay
  /**
   * The address chosen for each unit's latest start. It is reserved here, because the engine lists a container only
   * after it has begun to run.
   */
  readonly #reserved = new Map<UnitName, Attachment>()
  /** The containers that the engine last listed, by address. The map is kept while the engine does not answer. */
  #listed: ReadonlyMap<string, Attachment> = new Map()
  /** The latest network creation. Each creation waits for the previous one. Never rejects. */
  #lastNetworkCreation: Promise<unknown> = Promise.resolve()
  readonly #prepareTask = new CoalescedTask(() => this.#prepareBridges())
  /**
   * The ids of the running containers at the last `update`. A new container adds a bridge port, which must be
   * configured.
   */
  #prepared: ReadonlySet<string> = new Set()
  #sequence: number | undefined

  constructor(options: UnitAddressesOptions) {
    this.#options = options
    this.#machineOverlay = new MachineOverlay({
      ...options,
      networksOf: (address) => this.#attachmentAt(address)?.networks ?? [],
      prepareBridges: () => this.#prepareTask.request(),
    })
  }

  /** Runs until the signal aborts. Never rejects. */
  run(): Promise<void> {
    return this.#machineOverlay.run()
  }

  /**
   * The encryption status of the overlay, which the agent publishes in the machine's record. Undefined while the
   * machine is not in the overlay.
   */
  get encryption(): EncryptionRecord | undefined {
    return this.#machineOverlay.encryption
  }

  /** Call this when the agent has connected to the engine, which may have restarted. */
  onEngineConnected(): void {
    if (this.#machineOverlay.status.kind === 'ready') this.#prepareTask.request()
  }

  /**
   * Call this after each container listing. `isStarting` tells whether the agent is starting a container for the
   * unit.
   */
  update(containers: readonly ContainerFacts[], isStarting: (unit: UnitName) => boolean): void {
    const running = containers.filter(({ state }) => state !== 'exited' && state !== 'dead')
    const attachments = running.flatMap((container) => ownerOf(container)?.overlay ?? [])
    const hasNew = running.some(
      (each) => each.state === 'running' && !this.#prepared.has(each.id) && ownerOf(each)?.overlay,
    )
    this.#prepared = new Set(running.flatMap(({ id, state }) => (state === 'running' ? id : [])))
    if (hasNew) this.#prepareTask.request()
    this.#listed = new Map(attachments.map((each) => [each.address, each]))
    for (const unit of this.#reserved.keys()) if (!isStarting(unit)) this.#reserved.delete(unit)
  }

  /**
   * Chooses an overlay address, and returns the container spec with that address added. Rejects with `StartNotAllowed`
   * while the overlay is not ready or has no free address.
   */
  async addToContainer(
    container: ContainerSpec,
    unit: UnitName,
    { overlay }: ContainerUnitSpec,
  ): Promise<ContainerSpec> {
    if (overlay === undefined) return container
    if ((container.HostConfig?.NetworkMode ?? 'default') !== 'default')
      throw new JangadaError(
        'JGD_UNIT_UNSUPPORTED',
        '--network cannot be used with OverlayNetwork=',
      )
    const { status } = this.#machineOverlay
    if (status.kind === 'waiting')
      throw new StartNotAllowed(`it waits for the overlay network: ${status.reason}`)
    const { isInternal = false } = overlay
    const setsHostname = (container.Hostname ?? '') !== ''
    const { address, network } = this.#chooseAddress({
      subnet: status.subnet,
      setsHostname,
      isInternal,
    })
    const attachment = { address, networks: overlay.networks.map(({ name }) => name) }
    this.#reserved.set(unit, attachment)
    const created = this.#lastNetworkCreation.then(() =>
      this.#createNetwork(network, status.subnet),
    )
    this.#lastNetworkCreation = created.catch(() => undefined)
    await created
    // An internal network cannot reach the machine's name servers, and queries to them would take seconds to fail.
    const others =
      container.HostConfig?.Dns ?? (isInternal ? [] : await readNameServers(this.#options.host))
    return {
      ...container,
      Labels: { ...container.Labels, ...overlayLabels(attachment) },
      HostConfig: {
        ...container.HostConfig,
        NetworkMode: network.Name,
        Dns: [overlayAddressOf(status.subnet), ...others],
      },
      NetworkingConfig: {
        EndpointsConfig: { [network.Name]: { IPAMConfig: { IPv4Address: address } } },
      },
    }
  }

  /**
   * Resolves when no machine sends new connections to the address. The agent must first have reported that the
   * container is stopping.
   */
  async waitUntilWithdrawn(address: string, signal: AbortSignal): Promise<void> {
    const { clock } = this.#options
    const deadlineMs = clock.monotonicMs() + withdrawalMsMax
    while (
      this.#machineOverlay.hasEndpointAt(address) &&
      clock.monotonicMs() < deadlineMs &&
      !signal.aborted
    )
      await sleep(clock, pollMs, signal)
    await sleep(clock, propagationMs, signal)
  }

  #attachmentAt(address: string): Attachment | undefined {
    return (
      this.#reserved.values().find((each) => each.address === address) ?? this.#listed.get(address)
    )
  }

  #chooseAddress(
    request: Omit<AddressRequest, 'isUsed' | 'sequence'>,
  ): NonNullable<ReturnType<typeof chooseAddress>> {
    this.#sequence = (this.#sequence ?? this.#options.entropy.integer(0, 1000)) + 1
    const isUsed = (address: string): boolean =>
      this.#attachmentAt(address) !== undefined || this.#machineOverlay.hasEndpointAt(address)
    const chosen = chooseAddress({ ...request, isUsed, sequence: this.#sequence })
    if (chosen !== undefined) return chosen
    throw new StartNotAllowed(
      `it waits for an address: all of ${request.subnet} are in use. Next: limit the units with MaxPerMachine=`,
    )
  }

  /**
   * Creates the network. First removes any network that belongs to a previous subnet, and any private bridge whose
   * internal flag must change. Other unused networks are kept, because there are at most 128.
   */
  async #createNetwork(network: NetworkSpec, subnet: string): Promise<void> {
    const { networks, overlay } = this.#options
    const all = await networks.list()
    if (all.some(({ name }) => name === network.Name)) return
    const newAddress = bridgeOfNetwork(network.Name)?.address
    for (const { id, name } of all) {
      const { address } = bridgeOfNetwork(name) ?? {}
      if (address !== undefined && (address === newAddress || !isContainerAddress(subnet, address)))
        await networks.remove(id)
    }
    await networks.create(network)
    await overlay.restoreExemptions()
  }

  /** Configures the overlay's bridges, which the engine recreates whenever it restarts. Never rejects. */
  async #prepareBridges(): Promise<void> {
    const { networks, overlay, log } = this.#options
    try {
      await overlay.restoreExemptions()
      const bridges = (await networks.list()).flatMap(({ name }) => bridgeOfNetwork(name) ?? [])
      for (const { device } of bridges) await overlay.prepareBridge(device)
    } catch (error) {
      if (!isJangadaError(error, 'JGD_ENGINE_DOWN'))
        log.debug('cannot configure the bridges of the overlay', { cause: describeError(error) })
    }
  }
}
