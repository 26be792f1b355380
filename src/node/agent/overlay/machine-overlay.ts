/**
 * Keeps the kernel's routing and firewall tables for the overlay up to date, and starts the name server. Nothing is
 * changed until the leader has given the machine a subnet. While the cluster is unreachable, the last known tables stay
 * in use.
 */
import { memoize } from '../../../base/collections/memoize.ts'
import { CoalescedTask } from '../../../base/concurrency/coalesced-task.ts'
import { describeError, JangadaError } from '../../../base/errors.ts'
import type { MachineId } from '../../../base/ids.ts'
import { type OverlayPeer, type OverlayTables, portKey } from '../../../base/network/overlay.ts'
import { sameJson } from '../../../base/encoding/same-json.ts'
import { type ActiveCondition, findCondition } from '../../../core/conditions/active-condition.ts'
import {
  afterFailure,
  type SetupState,
  setupCondition,
} from '../../../core/conditions/network-unavailable.ts'
import { overlapCondition } from '../../../core/conditions/overlay.ts'
import { asSeenLocally } from '../../../core/network/local-view.ts'
import { assignSubnets, overlayAddressOf } from '../../../core/network/subnets.ts'
import {
  findOverlaps,
  machinesToLeaveOut,
  meshFor,
  portRoutes,
} from '../../../core/network/tables.ts'
import { backends, clusterSettings, floatingAddresses } from '../../../core/records/keyspace.ts'
import { subnetSummaries } from '../../../core/records/summaries.ts'
import type { KnownMachines } from '../../cluster-state/known-machines.ts'
import type {
  BackendRecord,
  EncryptionRecord,
  OverlaySubnetRecord,
} from '../../../core/records/schemas/overlay.ts'
import { defaults } from '../../../core/records/settings.ts'
import { sleep } from '../../../ports/clock.ts'
import type { Log } from '../../../ports/log.ts'
import type { OverlayDevice } from '../../../ports/network/overlay.ts'
import type { NewEvent } from '../../cluster-state/events.ts'
import { follow } from '../../cluster-state/follow.ts'
import { readLocalRecord } from '../../cluster-state/record-access.ts'
import { RecordView } from '../../cluster-state/record-view.ts'
import type { StoreAccess } from '../../replica/store-access.ts'
import { applyEveryMs } from './local-networks.ts'
import type { NameService } from './name-service.ts'
import { PeerProbes, type PeerProbesOptions } from './peer-probes.ts'
import { assertPresent } from '../../../base/assert.ts'
import {
  broadcastAddress,
  formatIpv4,
  parseSubnet,
  type Subnet,
} from '../../../base/network/ipv4.ts'

/** How often to check the ports that local programs listen on and the engine's bridges, and to retry after a failure. */
const checkEveryMs = 5000
/**
 * A machine without WireGuard tries again after this time, because an operator may have installed WireGuard meanwhile.
 */
const encryptionRetryMs = 30_000

/** Applying a change of the peers takes longer the more there are, so further changes wait this long for each peer. */
const pauseMsPerPeer = 3

const notReadyYet = 'this machine is still joining it'

export interface MachineOverlayOptions extends PeerProbesOptions {
  readonly machineId: MachineId
  readonly address: () => string
  readonly store: Pick<StoreAccess, 'range' | 'watch'>
  readonly machines: KnownMachines
  readonly overlay: OverlayDevice
  readonly log: Log
  readonly names: NameService
  /** Configures the bridges that the engine has for the overlay. */
  readonly prepareBridges: () => void
  /** Called when the kernel has the current machines and service ports. */
  readonly onPortsApplied: () => void
  /** See `OverlayDevice.restoreExemptions`. */
  readonly restoreExemptions: () => void
  /** Called whenever `status` is set to `ready`. */
  readonly onReady: () => void
  readonly onEncryptionChange: () => void
  readonly onEvent: (event: NewEvent) => void
}

export type OverlayStatus =
  | { readonly kind: 'ready'; readonly subnet: string }
  /** `reason` continues a sentence that begins with "it waits for the overlay network:". */
  | { readonly kind: 'waiting'; readonly reason: string }

export class MachineOverlay {
  readonly #options: MachineOverlayOptions
  readonly #task = new CoalescedTask(() => this.#update())
  readonly #peersChanged: CoalescedTask = new CoalescedTask(() => {
    this.#peersVersion += 1
    this.#task.request()
    return sleep(
      this.#options.clock,
      this.#subnets.items.size * pauseMsPerPeer,
      this.#options.signal,
    )
  })
  #peersVersion = 0
  /** What was computed from all peers, and from which inputs. The other work does not grow with the cluster. */
  #computed: { readonly inputs: unknown; readonly mesh: ReturnType<typeof meshFor> } | undefined
  #overlapping: ReadonlySet<string> = new Set()
  readonly #subnets = new RecordView(subnetSummaries, () => this.#peersChanged.request())
  readonly #backends = new RecordView(backends, () => this.#task.request())
  /** Those in the kernel. Undefined while it may have the rules of the node's previous run. */
  #appliedBackends: readonly BackendRecord[] | undefined
  readonly #probes: PeerProbes
  #probedPeers: readonly OverlayPeer[] | undefined
  #overlapCondition: ActiveCondition | undefined
  readonly #floating = new RecordView(floatingAddresses, () => this.#task.request())
  #isWatchingRecords = false
  /** The last check for local listeners: the service ports that it checked, and those that were in use. */
  #ports: { readonly wanted: ReadonlySet<string>; readonly taken: ReadonlySet<string> } | undefined
  #isCheckDue = false
  #isKernelCheckDue = true
  #setup: SetupState = { kind: 'unknown' }
  /**
   * Until the machine has registered after a boot, the cluster's records have its earlier containers. The other machines
   * skip those only while this one answers no probes, and so it stays out of the overlay.
   */
  #isBootRecorded = false
  #encryption: EncryptionRecord | undefined
  /** When the WireGuard device must be set up again, on the monotonic clock. */
  #encryptionDueMs = -Infinity
  /** The last reported failure. */
  #failure: string | undefined
  #status: OverlayStatus = { kind: 'waiting', reason: notReadyYet }

  constructor(options: MachineOverlayOptions) {
    this.#options = options
    const usedMachines = (): ReadonlySet<string> =>
      options.usedMachines().union(new Set(this.#backends.values.map(({ machine }) => machine)))
    this.#probes = new PeerProbes({ ...options, usedMachines })
  }

  /** Runs until the signal aborts. Never rejects. */
  run(): Promise<void> {
    return follow({ ...this.#options, range: subnetSummaries.range, copy: this.#subnets })
  }

  get status(): OverlayStatus {
    return this.#status
  }

  /** The agent publishes it in the machine's record. Undefined while the machine is not in the overlay. */
  get encryption(): EncryptionRecord | undefined {
    return this.#encryption
  }

  /** Keeps each of the overlay's conditions in `previous` until this process has measured it. */
  conditions(previous: readonly ActiveCondition[]): readonly (ActiveCondition | undefined)[] {
    const { machineId, facts } = this.#options
    const lacksSubnet = this.#subnets.revision !== undefined && !this.#subnets.get(machineId)
    const isOutside = lacksSubnet || this.#overlapping.has(machineId)
    const kept = isOutside ? [] : previous
    const failed = isOutside
      ? undefined
      : setupCondition('OverlaySetupFailed', this.#setup, previous, facts.name)
    const unreachable = this.#probes.hasJudgedAll
      ? undefined
      : findCondition(kept, 'OverlayUnreachable')
    const overlap = this.#computed ? undefined : findCondition(kept, 'OverlayOverlap')
    return [failed, this.#probes.condition ?? unreachable, this.#overlapCondition ?? overlap]
  }

  /** The containers to which service ports lead, or are about to. Undefined while unknown. */
  addressesInUse(): ReadonlySet<string> | undefined {
    if (this.#appliedBackends === undefined) return undefined
    return new Set([...this.#appliedBackends, ...this.backends].map(({ address }) => address))
  }

  get backends(): readonly BackendRecord[] {
    return this.#backends.values
  }

  overlayAddressOf(machine: string): string | undefined {
    const record = this.#subnets.get(machine)?.value
    return record && overlayAddressOf(record.subnet)
  }

  onBootRecorded(): void {
    if (this.#isBootRecorded) return
    this.#isBootRecorded = true
    this.#task.request()
  }

  /** Restores the devices, routes and rules that another program has changed. */
  checkKernel(): void {
    this.#isKernelCheckDue = true
    this.#task.request()
  }

  /** Call this when the `LocalView` has changed. */
  refresh(): void {
    if (this.#backends.items.size > 0) this.#task.request()
  }

  async #update(): Promise<void> {
    const { machineId, facts, clock, log, signal, onEvent } = this.#options
    if (signal.aborted || this.#subnets.items.size === 0) return
    if (!this.#isWatchingRecords) void this.#watchRecordsAndCheck()
    const views = [this.#options.machines, this.#backends, this.#floating]
    if (views.some(({ revision }) => revision === undefined)) return
    try {
      if (this.#subnets.get(machineId) === undefined) await this.#explainMissingSubnet()
      else await this.#apply()
      this.#failure = undefined
    } catch (error) {
      const reason = describeError(error)
      this.#status = { kind: 'waiting', reason }
      this.#encryptionDueMs = -Infinity
      if (reason !== this.#failure && !signal.aborted) {
        const message = `cannot configure the overlay network of ${facts.name}: ${reason}. Next: see "jangada docs networks"`
        log.warn(message)
        if (this.#failure === undefined)
          onEvent({ kind: 'overlay.failed', severity: 'alarm', message })
      }
      this.#failure = reason
    }
    await sleep(clock, applyEveryMs, signal)
  }

  /** Runs the leader's subnet assignment locally, to find out whether the range is full or the leader is just late. */
  async #explainMissingSubnet(): Promise<void> {
    const { machineId, store } = this.#options
    // If the store does not answer, the next periodic check tries again.
    const settings = await readLocalRecord(store, clusterSettings, 'cluster').catch(() => undefined)
    if (settings === undefined || this.#options.machines.get(machineId) === undefined) return
    const range = settings.value.overlayRange ?? defaults.overlayRange
    const current = new Map(this.#subnets.values.map(({ machine, subnet }) => [machine, subnet]))
    const { values: all } = this.#options.machines
    // This machine does not follow the virtual addresses. They are at the top of the range.
    const virtualAddresses = [
      formatIpv4(broadcastAddress(assertPresent(parseSubnet(range), 'the range'))),
    ]
    const subnets = assignSubnets({
      range,
      machines: all,
      current,
      inUse: new Set(),
      virtualAddresses,
    })
    const reason = subnets.has(machineId)
      ? notReadyYet
      : `${range} has no free subnet for this machine. Widen the range with "jangada cluster set overlay-range=…"`
    this.#status = { kind: 'waiting', reason }
  }

  async #watchRecordsAndCheck(): Promise<void> {
    const { clock, signal } = this.#options
    this.#isWatchingRecords = true
    this.#options.machines.listeners.add(() => this.#peersChanged.request())
    void follow({ ...this.#options, range: backends.range, copy: this.#backends })
    void this.#probes.run()
    void follow({ ...this.#options, range: floatingAddresses.range, copy: this.#floating })
    while (!signal.aborted) {
      this.#isCheckDue = true
      this.#task.request()
      await sleep(clock, checkEveryMs, signal)
    }
  }

  async #apply(): Promise<void> {
    const { machineId, overlay, log, prepareBridges, restoreExemptions, view } = this.#options
    // Routes show that an earlier process has registered this boot.
    if (!this.#isBootRecorded && (await overlay.routedAddresses()).size === 0) return
    this.#isBootRecorded = true
    const isPeriodicCheck = this.#isCheckDue
    this.#isCheckDue = false
    const isKernelCheck = this.#isKernelCheckDue
    this.#isKernelCheckDue = false
    if (isKernelCheck && !(await overlay.isIntact())) {
      log.warn('another program has changed the routes or rules of the overlay; restoring them')
      this.#encryptionDueMs = -Infinity
    }
    // If the setup fails, the machine keeps its previous encryption setup. Without one, it must not use the overlay.
    let setupError: Error | undefined
    await this.#setUpEncryption().catch((error: Error) => {
      if (this.#encryption === undefined) throw error
      setupError = error
    })
    const mesh = await this.#currentMesh()
    const all = asSeenLocally(this.#backends.values, view())
    const listeningPorts = await this.#takenPorts(
      new Set(all.flatMap(({ ports }) => ports.map(portKey))),
      isPeriodicCheck,
    )
    if (mesh !== undefined) {
      const tables = { ...mesh, ports: portRoutes({ machineId, backends: all, listeningPorts }) }
      const floating = this.#floating.values.map((each) => each.address).toSorted()
      await this.#applyTables(
        floating.length === 0 ? tables : { ...tables, floatingAddresses: floating },
      )
      this.#appliedBackends = all
      this.#options.onPortsApplied()
      if (isKernelCheck) restoreExemptions()
      if (mesh.peers !== this.#probedPeers) this.#setPeersToProbe(mesh.peers)
      await this.#options.names.serve(tables.own.subnet)
      this.#status = { kind: 'ready', subnet: tables.own.subnet }
      this.#options.onReady()
      if (isPeriodicCheck) prepareBridges()
    }
    if (setupError !== undefined) throw setupError
    if (!this.#overlapping.has(machineId)) return
    const message = `its subnet overlaps another network; choose other addresses with "jangada cluster set overlay-range=…"`
    throw new JangadaError('JGD_CONFLICT', message)
  }

  async #applyTables(tables: OverlayTables): Promise<void> {
    const { overlay, clock } = this.#options
    try {
      await overlay.apply(tables)
      this.#setup = { kind: 'done' }
    } catch (error) {
      this.#setup = afterFailure(this.#setup, clock.monotonicMs())
      throw error
    }
  }

  async #currentMesh(): Promise<ReturnType<typeof meshFor>> {
    const { machineId, machines, overlay, address } = this.#options
    const routes = await overlay.otherRoutes()
    const publicKey = this.#encryption?.publicKey
    const inputs = { routes, publicKey, address: address(), peers: this.#peersVersion }
    if (!this.#overlapCondition && sameJson(inputs, this.#computed?.inputs))
      return this.#computed?.mesh
    this.#overlapping = await this.#findMachinesToLeaveOut(routes)
    this.#options.avoid('unreachableMachines', this.#overlapping)
    const addresses = new Map(machines.values.map((each) => [each.id, each.address])).set(
      machineId,
      inputs.address,
    )
    const subnets = this.#subnets.values.filter(({ machine }) => !this.#overlapping.has(machine))
    const ownSubnet = subnets.find(({ machine }) => machine === machineId)
    const mesh =
      ownSubnet && meshFor({ ownSubnet, publicKey, subnets, addressOf: (id) => addresses.get(id) })
    this.#computed = { inputs, mesh }
    return mesh
  }

  /** Packets to the containers of these machines would go to another network. */
  async #findMachinesToLeaveOut(routes: readonly Subnet[]): Promise<ReadonlySet<string>> {
    const { overlay, address, facts } = this.#options
    const overlaps = findOverlaps(this.#subnets.values, routes, address())
    const subnets = overlaps.map(({ subnet }) => subnet)
    this.#overlapCondition = subnets.length > 0 ? overlapCondition(subnets, facts.name) : undefined
    if (subnets.length === 0) return new Set()
    return machinesToLeaveOut(overlaps, await overlay.routedAddresses(), address())
  }

  /** A machine that is lost, or has not reported its encryption and so is still joining, need not answer. */
  #setPeersToProbe(peers: readonly OverlayPeer[]): void {
    this.#probedPeers = peers
    const joined = this.#subnets.values.filter(({ encryption }) => encryption !== undefined)
    const ids = new Map(joined.map(({ subnet, machine }) => [subnet, machine]))
    this.#probes.setPeers(peers, ({ subnet }) => {
      const id = ids.get(subnet)
      const record = id === undefined ? undefined : this.#options.machines.get(id)?.value
      return record?.status === 'ready' ? record : undefined
    })
  }

  readonly #keysOfOthers = memoize((all: readonly OverlaySubnetRecord[]) => {
    const others = all.filter(({ machine }) => machine !== this.#options.machineId)
    return new Set(
      others.map(({ encryption }) => encryption?.publicKey).filter((key) => key !== undefined),
    )
  })

  async #setUpEncryption(): Promise<void> {
    const { overlay, clock, facts, log, onEncryptionChange, onEvent } = this.#options
    // A worker that an attacker controls could report this machine's public key as its own. If that worker reports the
    // key first, the leader never accepts the key from this machine. This machine then needs a new key.
    const takenKeys = this.#keysOfOthers(this.#subnets.values)
    const isKeyTaken = takenKeys.has(this.#encryption?.publicKey ?? '')
    if (!isKeyTaken && clock.monotonicMs() < this.#encryptionDueMs) return
    if (isKeyTaken)
      log.warn('another machine has reported the WireGuard key of this one; creating a new key')
    const setup = await overlay.setUpEncryption(takenKeys)
    const hasKey = 'publicKey' in setup
    this.#encryptionDueMs = hasKey ? Infinity : clock.monotonicMs() + encryptionRetryMs
    const encryption = hasKey ? setup : { reason: setup.reason }
    if (sameJson(encryption, this.#encryption)) return
    const hadKey = this.#encryption?.publicKey !== undefined
    this.#encryption = encryption
    onEncryptionChange()
    if (hasKey) return
    const message = `the overlay traffic of ${facts.name} is not encrypted: ${setup.cause}. Next: see "jangada docs networks"`
    log.warn(message)
    if (hadKey) onEvent({ kind: 'overlay.not-encrypted', severity: 'warning', message })
  }

  /** The service ports that local programs already listen on. */
  async #takenPorts(
    wanted: ReadonlySet<string>,
    isPeriodicCheck: boolean,
  ): Promise<ReadonlySet<string>> {
    const { overlay, facts, onEvent } = this.#options
    const known = this.#ports
    if (wanted.size === 0) return wanted
    if (known !== undefined && !isPeriodicCheck && wanted.isSubsetOf(known.wanted))
      return known.taken
    const taken = wanted.intersection(await overlay.listeningPorts())
    this.#ports = { wanted, taken }
    // Warn only about service ports. Units with `ForwardPorts=true` are expected to listen on their ports on their own
    // machine.
    const servicePorts = this.#backends.values.flatMap(({ isForwarded, ports }) =>
      isForwarded ? [] : ports.map(portKey),
    )
    const added = [
      ...taken.intersection(new Set(servicePorts)).difference(known?.taken ?? new Set()),
    ]
    if (added.length > 0) {
      const message = `${facts.name} does not pass ${added.join(', ')} on to a service, because a program or container of the machine listens there`
      onEvent({ kind: 'overlay.port-in-use', severity: 'warning', message })
    }
    return taken
  }
}
