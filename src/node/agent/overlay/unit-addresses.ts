/** Connects the containers of units to the overlay, and withdraws their addresses before they stop. */
import type { ContainerFacts } from '../../../base/units/engine-facts.ts'
import { CoalescedTask } from '../../../base/concurrency/coalesced-task.ts'
import { ConcurrencyLimit } from '../../../base/concurrency/limit.ts'
import {
  type ContainerSpec,
  type NetworkSpec,
  projectLabel,
} from '../../../base/units/container-spec.ts'
import { describeError, isJangadaError, JangadaError } from '../../../base/errors.ts'
import type { UnitName } from '../../../base/ids.ts'
import { loopbackResolverOf } from '../../../base/network/overlay.ts'
import { isProxyUnit } from '../../../base/network/proxy.ts'
import { serviceOf } from '../../../base/units/services.ts'
import { usableNameServers } from '../../../core/conditions/name-servers-outdated.ts'
import { sameJson } from '../../../base/encoding/same-json.ts'
import {
  type AddressRequest,
  type AddressUse,
  bridgeAddressOf,
  bridgeOfNetwork,
  chooseAddress,
  engineNetworkOf,
  isHeld,
  unknownUsesOf,
} from '../../../core/network/bridges.ts'
import { emptyView, type LocalView } from '../../../core/network/local-view.ts'
import { overlayAddressOf } from '../../../core/network/subnets.ts'
import { overlayLabels, ownerOf } from '../../../core/reconcile/labels.ts'
import type { UnitStateRecord } from '../../../core/records/schemas/unit.ts'
import type { ContainerUnitSpec } from '../../../core/units/types.ts'
import { pollUntil } from '../../../ports/clock.ts'
import type { EngineInfo } from '../../../ports/engine/containers.ts'
import type { Entropy } from '../../../ports/entropy.ts'
import type { Disk } from '../../../ports/files/disk.ts'
import type { Host } from '../../../ports/host/host.ts'
import type { Networks } from '../../../ports/engine/networks.ts'
import { StartNotAllowed } from '../fence.ts'
import { readNameServers } from '../name-servers.ts'
import { type AddressFile, addressFile, addressFileContent } from './address-file.ts'
import { ConnectionResets } from './connection-resets.ts'
import { LocalNetworks } from './local-networks.ts'
import { LocalProxies, type LocalProxiesOptions } from './local-proxies.ts'
import { MachineOverlay, type MachineOverlayOptions } from './machine-overlay.ts'
import { AccessLogRotation, type AccessLogRotationOptions } from '../logs/access-log-rotation.ts'
import { ProxyRoutes, type ProxyRoutesOptions } from './proxy-routes.ts'
import { StrandedContainers, type StrandedContainersOptions } from './stranded-containers.ts'
import { Withdrawals, type WithdrawalsOptions } from './withdrawals.ts'

const proxyPollMs = 250
/** Each network needs a watch. A worker's watches and heartbeats share a connection with at most 4,096 open calls. */
const networksMax = 1024

export interface UnitAddressesOptions
  extends
    Omit<
      MachineOverlayOptions,
      | 'view'
      | 'avoid'
      | 'usedMachines'
      | 'prepareBridges'
      | 'onPortsApplied'
      | 'onReady'
      | 'restoreExemptions'
    >,
    Pick<LocalProxiesOptions, 'lastContainerList'>,
    Pick<AccessLogRotationOptions, 'accessLogFiles'>,
    Pick<StrandedContainersOptions, 'onStranded'>,
    Pick<WithdrawalsOptions, 'askUnconfirmed'>,
    Pick<ProxyRoutesOptions, 'fetchCertificate' | 'fetchLogin' | 'proxyFiles' | 'plainPort'> {
  readonly containers: LocalProxiesOptions['containers'] & AccessLogRotationOptions['containers']
  readonly disk: Disk
  readonly entropy: Entropy
  readonly networks: Networks
  readonly host: Pick<Host, 'readTextFile'>
}

export class UnitAddresses {
  readonly accessLog: AccessLogRotation
  readonly proxyRoutes: ProxyRoutes
  readonly localProxies: LocalProxies
  readonly machineOverlay: MachineOverlay
  readonly localNetworks: LocalNetworks
  readonly stranded: StrandedContainers
  readonly #options: UnitAddressesOptions
  readonly #withdrawals: Withdrawals
  readonly #file: AddressFile
  /** By address. Invariant: the keys are addresses of this machine's present or earlier subnets. */
  readonly #uses = new Map<string, AddressUse>()
  /**
   * The address chosen for each unit's latest start. It is reserved here, because the engine lists a container only
   * after it has been created.
   */
  readonly #reserved = new Map<UnitName, string>()
  /** The addresses of the containers that the engine last listed. They are kept while the engine does not answer. */
  #listed: ReadonlySet<string> | undefined
  #engineNameServers: readonly string[] = []
  /** What `localNetworks` was told last. */
  #containers: readonly AddressUse[] = []
  #view: LocalView
  /** When the node started. Undefined once the addresses of its previous run are in quarantine. */
  #startedMs: number | undefined
  readonly #networkChanges = new ConcurrencyLimit(1)
  readonly #prepareTask = new CoalescedTask(() => this.#prepareBridges())
  readonly #exemptionsTask = new CoalescedTask(() => this.#restoreExemptions())
  /**
   * The ids of the running containers at the last `update`. A new container adds a bridge port, which must be
   * configured.
   */
  #prepared: ReadonlySet<string> = new Set()

  constructor(options: UnitAddressesOptions) {
    this.#options = options
    this.#withdrawals = new Withdrawals(options)
    this.#file = addressFile(options.disk, options.log)
    this.#startedMs = options.clock.monotonicMs()
    this.#view = {
      ...emptyView(options.machineId),
      silentMachines: options.names.savedSilentMachines,
    }
    const view = (): LocalView => this.#view
    const resets = new ConnectionResets({
      ...options,
      view,
      records: () => [...this.localNetworks.recordedEndpoints(), ...this.machineOverlay.backends],
      overlayAddressOf: (machine) => this.machineOverlay.overlayAddressOf(machine),
    })
    this.localNetworks = new LocalNetworks({
      ...options,
      view,
      onChange: () => this.#updateNames(),
      onNetworksApplied: () => {
        this.proxyRoutes.refresh()
        resets.refresh()
      },
    })
    this.localProxies = new LocalProxies(options)
    this.accessLog = new AccessLogRotation(options)
    this.proxyRoutes = new ProxyRoutes({
      ...options,
      localProxies: this.localProxies,
      localNetworks: this.localNetworks,
    })
    this.stranded = new StrandedContainers({ ...options, status: () => this.machineOverlay.status })
    this.machineOverlay = new MachineOverlay({
      ...options,
      view,
      avoid: (key, machines) => {
        if (machines.symmetricDifference(this.#view[key]).size === 0) return
        this.#setView({ ...this.#view, [key]: machines })
        this.#updateNames()
      },
      onPortsApplied: () => resets.refresh(),
      onReady: () => this.stranded.check(),
      usedMachines: () => this.localNetworks.machines(),
      prepareBridges: () => this.#prepareTask.request(),
      restoreExemptions: () => this.#exemptionsTask.request(),
    })
  }

  /** Call this when the agent has connected to the engine, which may have restarted. */
  onEngineConnected({ nameServers }: EngineInfo): void {
    this.#engineNameServers = nameServers
    if (this.machineOverlay.status.kind === 'ready') this.#onEngineChange()
  }

  /**
   * Call this after each container listing. `isStarting` tells whether the agent is starting a container for the
   * unit.
   */
  update(containers: readonly ContainerFacts[], isStarting: (unit: UnitName) => boolean): void {
    const running = containers.filter(({ state }) => state !== 'exited')
    const hasNew = running.some(
      (each) => each.state === 'running' && !this.#prepared.has(each.id) && ownerOf(each)?.overlay,
    )
    this.#prepared = new Set(running.flatMap(({ id, state }) => (state === 'running' ? id : [])))
    if (hasNew) this.#onEngineChange()
    this.stranded.check()
    const listed = running.flatMap(addressUseOf)
    const isFirst = this.#listed === undefined
    this.#listed = new Set(listed.map(({ address }) => address))
    for (const use of listed) this.#uses.set(use.address, use)
    for (const unit of this.#reserved.keys()) if (!isStarting(unit)) this.#reserved.delete(unit)
    this.#updateContainers()
    if (isFirst) this.#updateNames()
  }

  /** Call this with all unit states that the agent reports, after each change. */
  setStates(states: readonly UnitStateRecord[]): void {
    const units = new Set(this.#uses.values().map(({ unit }) => unit))
    const containers = states
      .filter(({ unit }) => units.has(unit))
      .map(({ unit, addresses = [] }) => [unit, addresses] as const)
    if (sameJson(containers, [...this.#view.containers])) return
    this.#setView({ ...this.#view, containers: new Map(containers) })
    this.#updateContainers()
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
    const { status } = this.machineOverlay
    if (status.kind === 'waiting')
      throw new StartNotAllowed(`it waits for the overlay network: ${status.reason}`)
    const { isInternal = false } = overlay
    const setsHostname = (container.Hostname ?? '') !== ''
    const request = {
      unit,
      networks: overlay.networks.map(({ name }) => name),
      isInternal,
      setsHostname,
    }
    if (this.#startedMs !== undefined) await this.#quarantineEarlierAddresses(this.#startedMs)
    const address = this.#reserve(status.subnet, request, container.Labels?.[projectLabel])
    const network = engineNetworkOf(address)
    const created = this.#networkChanges.run(() => this.#createNetwork(network))
    const applied = this.localNetworks.untilApplied(request.networks).catch((error: unknown) => {
      throw new StartNotAllowed(`it waits for the overlay network: ${describeError(error)}`)
    })
    await Promise.all([created, applied, this.#storeOwner(unit, address)])
    // The name server of the overlay gives an internal container a final answer for every name.
    const others = isInternal
      ? []
      : (container.HostConfig?.Dns ?? (await this.#nameServers(status.subnet)))
    const attached = {
      ...container,
      Labels: { ...container.Labels, ...overlayLabels({ ...request, address }) },
      HostConfig: {
        ...container.HostConfig,
        NetworkMode: network.Name,
        Dns: [overlayAddressOf(status.subnet), ...others],
      },
      NetworkingConfig: {
        EndpointsConfig: { [network.Name]: { IPAMConfig: { IPv4Address: address } } },
      },
    }
    const routed = await this.proxyRoutes.addToContainer(attached, unit)
    return this.accessLog.addToContainer(routed, unit)
  }

  /**
   * Resolves when no machine or proxy sends new connections to the address. The agent must first have reported that the
   * container is stopping.
   */
  async waitUntilWithdrawn(address: string, signal: AbortSignal): Promise<void> {
    const { clock } = this.#options
    const withdrawnMs = await this.#withdrawals.wait(address, signal)
    // A user's own proxy cannot be asked.
    const haveProxiesLearnt = (): boolean =>
      clock.monotonicMs() >= withdrawnMs + this.localNetworks.proxyLagMs(address)
    await pollUntil({ clock, signal }, haveProxiesLearnt, { everyMs: proxyPollMs })
  }

  /** Answers `addressesInUseCall`. A node that has just started does not know what its predecessor has left in place. */
  async inUse(addresses: readonly string[]): Promise<readonly string[]> {
    const onNetworks = this.localNetworks.addressesInUse()
    const behindPorts = this.machineOverlay.addressesInUse()
    if (this.#listed === undefined || !onNetworks || !behindPorts) return addresses
    const isInKernel = (address: string) => onNetworks.has(address) || behindPorts.has(address)
    const { clients } = this.localNetworks
    const hasProxy = clients.values().some(({ unit, hasRun }) => hasRun && isProxyUnit(unit))
    if (!hasProxy || addresses.every(isInKernel)) return addresses.filter(isInKernel)
    const inProxies = await this.proxyRoutes.addressesInUse()
    return addresses.filter((each) => isInKernel(each) || (inProxies?.has(each) ?? true))
  }

  /** The servers that the engine would give to a container outside the overlay. */
  async #nameServers(subnet: string): Promise<readonly string[]> {
    const loopback = loopbackResolverOf(overlayAddressOf(subnet))
    const servers = usableNameServers(this.#engineNameServers, loopback)
    return servers.length > 0 ? servers : readNameServers(this.#options.host, loopback)
  }

  #updateNames(): void {
    if (this.#listed !== undefined) this.#options.names.update(this.localNetworks)
  }

  #setView(view: LocalView): void {
    this.#view = view
    this.localNetworks.refresh()
    this.machineOverlay.refresh()
  }

  /** Releases the addresses of the containers that have ended. */
  #updateContainers(): void {
    const releasedMs = this.#options.clock.monotonicMs()
    const reserved = new Set(this.#reserved.values())
    for (const [address, use] of this.#uses) {
      const isInUse = this.#listed?.has(address) === true || reserved.has(address)
      if (!isInUse && use.releasedMs === undefined) this.#uses.set(address, { ...use, releasedMs })
    }
    // A unit without a container keeps the networks of its last one, so that it can restart without a quorum.
    const containers = [...Map.groupBy(this.#uses.values(), ({ unit }) => unit)].flatMap(
      ([unit, uses]) => {
        const live = uses.filter((use) => use.releasedMs === undefined)
        if (live.length > 0 || !this.#view.containers.has(unit)) return live
        return uses.toSorted((a, b) => (b.releasedMs ?? 0) - (a.releasedMs ?? 0)).slice(0, 1)
      },
    )
    if (sameJson(containers, this.#containers)) return
    this.#containers = containers
    this.localNetworks.setContainers(containers)
  }

  /** Only the service that had an address last can have it again at once. */
  async #quarantineEarlierAddresses(releasedMs: number): Promise<void> {
    const [all, stored] = await Promise.all([this.#options.networks.list(), this.#file.read()])
    if (this.#startedMs === undefined) return
    this.#startedMs = undefined
    const bridges = all.flatMap(({ name }) => bridgeOfNetwork(name) ?? [])
    const existing = new Set(bridges.map(({ address }) => address))
    const known = (stored?.owners ?? [])
      .filter(({ address }) => existing.has(bridgeAddressOf(address)))
      .map((each) => ({ ...each, project: undefined, hasRun: true, releasedMs }))
    const unknown = bridges.flatMap(({ address }) => unknownUsesOf(address, releasedMs))
    for (const use of [...known, ...unknown])
      if (!this.#uses.has(use.address)) this.#uses.set(use.address, use)
  }

  /**
   * A read-only disk keeps the old file, whose owners get their addresses at once after a reboot. So no other service may
   * have these addresses. Rejects with `StartNotAllowed` for such an address, and the next try gets another one.
   */
  async #storeOwner(unit: UnitName, address: string): Promise<void> {
    if (await this.#file.write(() => addressFileContent(this.#heldUses()))) return
    const owners = (await this.#file.read())?.owners ?? []
    const owner = owners.find((each) => each.address === address)
    if (owner === undefined || serviceOf(owner.unit) === serviceOf(unit)) return
    const releasedMs = this.#options.clock.monotonicMs()
    const held = new Set(this.#heldUses().map((use) => use.address))
    for (const each of owners) {
      if (each === owner || !held.has(each.address))
        this.#uses.set(each.address, { ...each, project: undefined, hasRun: true, releasedMs })
    }
    this.#reserved.delete(unit)
    throw new StartNotAllowed('it waits for another address: the state directory cannot be written')
  }

  #reserve(
    subnet: string,
    request: AddressRequest & { unit: UnitName },
    project: string | undefined,
  ): string {
    this.#reserved.delete(request.unit)
    this.#updateContainers()
    const networks = new Set([...this.#containers, request].flatMap((each) => each.networks))
    if (networks.size > networksMax)
      throw new StartNotAllowed(
        `it waits for the overlay network: a machine can be on at most ${networksMax} networks. Next: limit the units with MaxPerMachine=`,
      )
    const address = chooseAddress(subnet, request, this.#uses, this.#options.clock.monotonicMs())
    if (address === undefined)
      throw new StartNotAllowed(
        `it waits for an address: all of ${subnet} are in use. Next: limit the units with MaxPerMachine=`,
      )
    this.#uses.set(address, { ...request, address, project, hasRun: false, releasedMs: undefined })
    this.#reserved.set(request.unit, address)
    this.#updateContainers()
    return address
  }

  /** Creates the network unless it exists. */
  async #createNetwork(network: NetworkSpec): Promise<void> {
    const { networks, overlay } = this.#options
    if ((await networks.list()).some(({ name }) => name === network.Name)) return
    await networks.create(network)
    await overlay.restoreExemptions()
    // The container's first query may go to the resolver on 127.0.0.1. `#prepareBridges` tries again after a failure.
    await overlay.prepareBridge(bridgeOfNetwork(network.Name)?.device ?? '').catch(() => undefined)
  }

  #heldUses(): readonly AddressUse[] {
    const nowMs = this.#options.clock.monotonicMs()
    return [...this.#uses.values()].filter((use) => isHeld(use, nowMs))
  }

  /** The bridges with an address that is in use, or in quarantine. */
  #neededBridges(): ReadonlySet<string> {
    return new Set(this.#heldUses().map(({ address }) => bridgeAddressOf(address)))
  }

  #onEngineChange(): void {
    this.#exemptionsTask.request()
    this.#prepareTask.request()
  }

  async #restoreExemptions(): Promise<void> {
    const { overlay, log } = this.#options
    await overlay.restoreExemptions().catch((error: unknown) => {
      log.debug('cannot restore the exemptions of the overlay', { cause: describeError(error) })
    })
  }

  /** Configures the overlay's bridges, which the engine recreates at a restart. Removes unused ones. Never rejects. */
  async #prepareBridges(): Promise<void> {
    const { networks, overlay, log } = this.#options
    try {
      if (this.#startedMs !== undefined) await this.#quarantineEarlierAddresses(this.#startedMs)
      const needed = this.#neededBridges()
      for (const { id, name } of await networks.list()) {
        const bridge = bridgeOfNetwork(name)
        if (bridge === undefined) continue
        await overlay.prepareBridge(bridge.device)
        if (this.#listed === undefined || needed.has(bridge.address)) continue
        // A start may choose the bridge while the removal waits for its turn.
        await this.#networkChanges.run(async () => {
          if (!this.#neededBridges().has(bridge.address)) await networks.remove(id)
        })
      }
    } catch (error) {
      if (!isJangadaError(error, 'JGD_ENGINE_DOWN'))
        log.debug('cannot configure the bridges of the overlay', { cause: describeError(error) })
    }
  }
}

function addressUseOf(container: ContainerFacts): AddressUse | [] {
  const { unit, overlay } = ownerOf(container) ?? {}
  if (unit === undefined || overlay === undefined) return []
  const hasRun = container.state !== 'created'
  return {
    ...overlay,
    unit,
    project: container.labels[projectLabel],
    hasRun,
    releasedMs: undefined,
  }
}
