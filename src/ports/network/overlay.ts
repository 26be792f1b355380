/** The parts of the kernel's network configuration that belong to the overlay, and the socket of its name server. */
import type { Subnet } from '../../base/network/ipv4.ts'
import type {
  Destination,
  NameRecords,
  NetworkTables,
  OverlayTables,
  PlainReason,
} from '../../base/network/overlay.ts'

export type EncryptionSetup =
  | { readonly publicKey: string }
  /** `cause` is the text of the error, for the log. */
  | { readonly reason: PlainReason; readonly cause: string }

export interface OverlayDevice {
  /**
   * Creates the WireGuard device with a new private key, unless it exists. Only the kernel has that key, so it lasts
   * until the machine restarts. `takenKeys` are the public keys that other machines have reported. If the device's key
   * is among them, the device gets a new key. Resolves without a key only if the machine lacks WireGuard. Rejects after
   * any other failure, so that a failure never turns encryption off.
   */
  setUpEncryption(takenKeys: ReadonlySet<string>): Promise<EncryptionSetup>
  /**
   * Makes the devices, routes and firewall rules match `tables`. The rules change in one step. Everything stays in
   * place when the process ends. Calls must not overlap. Rejects with JGD_COMMAND_FAILED.
   */
  apply(tables: OverlayTables): Promise<void>
  /**
   * Makes the rules for networks and virtual addresses match `tables`, in one step. They stay in place when the process
   * ends. The cost depends on the networks that have changed. Rejects with JGD_COMMAND_FAILED.
   */
  applyNetworks(tables: NetworkTables): Promise<void>
  /** False when another program has removed routes or rules. The next `apply` then restores it. */
  isIntact(): Promise<boolean>
  /** The ports on which this machine's programs listen, in the format of `portKey`. Rejects with JGD_COMMAND_FAILED. */
  listeningPorts(): Promise<ReadonlySet<string>>
  /**
   * Resets the open TCP connections that lead from or through this machine to these destinations, even if their clients
   * send nothing. Later connections are not affected. Rejects if a program or the kernel fails. Unless the caller
   * `willRetry`, the kernel then forgets the connections, which ends at least those whose clients send.
   */
  resetConnections(destinations: readonly Destination[], willRetry: boolean): Promise<void>
  /** Like `resetConnections`, but only makes the clients send a packet. The destination resets those that it does not know. */
  checkConnections(destinations: readonly Destination[]): Promise<void>
  /** The networks to which the machine has routes, apart from the overlay and the default route. */
  otherRoutes(): Promise<readonly Subnet[]>
  /** The overlay addresses of the machines that the kernel is set up for, including this one. Never rejects. */
  routedAddresses(): Promise<ReadonlySet<string>>
  /**
   * Resolves with false if the kernel of the machine with this overlay address stays silent. With `bytes`, the probe is
   * a packet of that size, and a firewall that drops ICMP can hide the answer. Never rejects.
   */
  probe(overlayAddress: string, timeoutMs: number, bytes?: number): Promise<boolean>
  /**
   * Restores the firewall rules that exempt the overlay from the engine's isolation of its bridges. The engine displaces
   * them when it starts or creates a network. Does nothing before the first `apply`. Rejects with JGD_COMMAND_FAILED.
   */
  restoreExemptions(): Promise<void>
  /** Lets service ports route to this bridge from 127.0.0.1, and from a container back to itself (hairpin mode). */
  prepareBridge(name: string): Promise<void>
}

export interface NameServer {
  /**
   * Answers the DNS queries of the containers in `subnet`, such as `10.192.4.0/22`, on its first address, until `signal`
   * aborts. Resolves when it listens. Rejects if it cannot.
   */
  serve(subnet: string, resolve: ResolveName, signal: AbortSignal): Promise<void>
  /** Keeps the text for the node's next process, until the machine restarts. Calls must not overlap. */
  save(text: string): Promise<void>
  load(): Promise<string | undefined>
}

/**
 * Returns the records of `name` for the container at the address `from`, in the order of the DNS response, or:
 * - `elsewhere`: the engine should ask the machine's name servers;
 * - `missing`: the name does not exist;
 * - `not-yet`: the node is starting. The query waits, and is resolved again.
 */
export type ResolveName = (
  name: string,
  from: string,
) => NameRecords | 'elsewhere' | 'missing' | 'not-yet'
