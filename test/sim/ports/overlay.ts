/**
 * A simulated device for the overlay, the network between containers on different machines. It stores the
 * `OverlayTables` that were applied last, and lets a test query the name server.
 */
import type { Subnet } from '../../../src/base/network/ipv4.ts'
import type {
  Destination,
  NetworkTables,
  OverlayTables,
} from '../../../src/base/network/overlay.ts'
import type { KernelChange, KernelNetwork } from '../../../src/ports/network/kernel-network.ts'
import type {
  EncryptionSetup,
  NameServer,
  OverlayDevice,
  ResolveName,
} from '../../../src/ports/network/overlay.ts'

export class SimulatedOverlay implements OverlayDevice, NameServer, KernelNetwork {
  tables: OverlayTables | undefined
  networks: NetworkTables | undefined
  /** Undefined while no process listens. */
  query: ResolveName | undefined
  /** The arguments of all calls of `resetConnections`, and of `checkConnections`. */
  readonly reset: Destination[] = []
  readonly checked: Destination[] = []
  /** If set, `resetConnections` fails with this error. */
  resetError: Error | undefined
  savedNames: string | undefined
  #encryption: EncryptionSetup = { reason: 'no-kernel-support', cause: 'Unknown device type' }
  #isIntact = true
  /** Tells the process of a change in the kernel. */
  announce: ((change: KernelChange) => void) | undefined
  /** `locked`: off, and the node cannot change that. */
  forwarding: 'on' | 'off' | 'locked' = 'on'
  /** If set, `apply` fails with this error. */
  applyError: Error | undefined
  /** If set, the setup of the WireGuard device fails with this error. */
  setupError: Error | undefined
  /**
   * The device switches to this key if another machine already uses the device's current key. Without a spare key, the
   * device keeps the duplicate key.
   */
  spareKey: string | undefined
  /** The networks to which the machine has routes of its own. */
  routes: readonly Subnet[] = []
  /** Whether a firewall drops the overlay's packets that arrive. */
  isPortBlocked = false
  /** While set, the rules of the networks wait for it, as on an overloaded machine. */
  busyUntil: Promise<void> | undefined
  /** Larger packets do not arrive. */
  packetBytesMax = Infinity
  /** The device of the machine with this address, if the network carries packets there and back. */
  deviceAt: (address: string) => SimulatedOverlay | undefined = () => undefined

  /** Acts as if another program had removed the WireGuard device. The re-created device uses `encryption`. */
  replaceDevice(encryption: EncryptionSetup): void {
    this.#encryption = encryption
    this.#isIntact = false
    this.announce?.('other')
  }

  /** Acts as if another program had removed the firewall rules. */
  flush(): void {
    this.tables = undefined
    this.#isIntact = false
    this.announce?.('loss')
  }

  watch(listener: (change: KernelChange) => void): void {
    this.announce = listener
  }

  async restoreForwarding(): Promise<boolean> {
    if (this.forwarding === 'locked') throw new Error('EROFS')
    const wasOff = this.forwarding === 'off'
    this.forwarding = 'on'
    return wasOff
  }

  async setUpEncryption(takenKeys: ReadonlySet<string>): Promise<EncryptionSetup> {
    if (this.setupError !== undefined) throw this.setupError
    const isTaken = 'publicKey' in this.#encryption && takenKeys.has(this.#encryption.publicKey)
    if (isTaken && this.spareKey !== undefined) this.#encryption = { publicKey: this.spareKey }
    return this.#encryption
  }

  async apply(tables: OverlayTables): Promise<void> {
    if (this.applyError !== undefined) throw this.applyError
    // Like the real device, this one restores removed rules only after an `isIntact` call has detected the loss.
    if (this.#isIntact) this.tables = tables
  }

  async applyNetworks(tables: NetworkTables): Promise<void> {
    if (this.busyUntil !== undefined) await this.busyUntil
    this.networks = tables
  }

  async isIntact(): Promise<boolean> {
    const wasIntact = this.#isIntact
    this.#isIntact = true
    return wasIntact
  }

  async listeningPorts(): Promise<ReadonlySet<string>> {
    return new Set()
  }

  async resetConnections(destinations: readonly Destination[]): Promise<void> {
    this.reset.push(...destinations)
    if (this.resetError !== undefined) throw this.resetError
  }

  async checkConnections(destinations: readonly Destination[]): Promise<void> {
    this.checked.push(...destinations)
  }

  async otherRoutes(): Promise<readonly Subnet[]> {
    return this.routes
  }

  async routedAddresses(): Promise<ReadonlySet<string>> {
    const machines = this.tables ? [this.tables.own, ...this.tables.peers] : []
    return new Set(machines.map(({ overlayAddress }) => overlayAddress))
  }

  async probe(overlayAddress: string, _timeoutMs: number, bytes = 0): Promise<boolean> {
    const peer = this.tables?.peers.find((each) => each.overlayAddress === overlayAddress)
    const other = peer && this.deviceAt(peer.address)
    if (other?.tables?.own.overlayAddress !== overlayAddress) return false
    const isKnown = other.tables.peers.some(({ address }) => address === this.tables?.own.address)
    return isKnown && !this.isPortBlocked && !other.isPortBlocked && bytes <= other.packetBytesMax
  }

  async restoreExemptions(): Promise<void> {}

  async prepareBridge(): Promise<void> {}

  async serve(_subnet: string, resolve: ResolveName): Promise<void> {
    this.query = resolve
  }

  async save(text: string): Promise<void> {
    this.savedNames = text
  }

  async load(): Promise<string | undefined> {
    return this.savedNames
  }

  /** The data of the records in the response, if it has any. */
  resolve(name: string, from: string): readonly string[] | undefined {
    const found = this.query?.(name, from)
    return typeof found === 'object' ? found.data : undefined
  }
}
