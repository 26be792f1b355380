/** TFTP on one link: serves the loaders that firmware fetches before it can use HTTP. */
import { assertNever, assertPresent } from '../../base/assert.ts'
import { describeError } from '../../base/errors.ts'
import { sameJson } from '../../base/encoding/same-json.ts'
import { isHostIn, parseIpv4 } from '../../base/network/ipv4.ts'
import { negotiateOptions, allowedName } from '../../core/netboot/tftp/options.ts'
import { decodeTftp, encodeError, errorCode } from '../../core/netboot/tftp/packet.ts'
import type { ReadRequest } from '../../core/netboot/tftp/packet.ts'
import { Transfer } from '../../core/netboot/tftp/transfer.ts'
import type { TransferEffect, TransferOutcome } from '../../core/netboot/tftp/transfer.ts'
import type { Clock, Timer } from '../../ports/clock.ts'
import type {
  DatagramConnection,
  DatagramSocket,
  Datagrams,
  Endpoint,
} from '../../ports/network/datagrams.ts'
import type { Log } from '../../ports/log.ts'
import type { Metrics } from '../../ports/metrics.ts'
import type { Bindings, BootLink, RelayedSubnet } from './bindings.ts'
import type { BootStep, OnBootStep } from '../../core/netboot/boots/step.ts'
import type { BootsInProgress } from './boots-in-progress.ts'

export interface TftpServerOptions {
  readonly datagrams: Datagrams
  readonly clock: Clock
  readonly log: Log
  readonly metrics: Metrics
  readonly bindings: Pick<Bindings, 'lookupAddress'>
  readonly boots: Pick<BootsInProgress, 'machineAt'>
  readonly link: BootLink
  /** The subnets whose machines reach this node through relays. */
  readonly relayedSubnets: () => readonly RelayedSubnet[]
  /** All served files by name. They are small enough to stay in memory, as part of the binary. */
  readonly files: ReadonlyMap<string, Uint8Array>
  readonly onBootStep: OnBootStep
}

export interface TftpServer {
  close(): void
}

/**
 * The maximum number of concurrent transfers. Further clients get no response, and firmware gives up after a few
 * requests. So the limit equals `bindingsInFlightMax`, the number of machines that DHCP can bind at once.
 */
export const transfersMax = 1024
/**
 * The maximum number of transfers whose client has acknowledged no block yet. The limit is needed because a client's
 * address may be forged, and each forged address takes up one of the
 * 1,024 entries of the kernel's ARP table. Real clients answer within milliseconds.
 */
export const unansweredMax = 256
/** Like `unansweredMax`, but per client address, so that one faulty client does not lock out the others. */
export const unansweredPerAddressMax = 32
/** Ethernet's MTU. For files of about a megabyte, a larger one would save almost no time. */
const mtuBytesMax = 1500
const serverPort = 69

/** Rejects like `Datagrams.open`. */
export async function openTftpServer(options: TftpServerOptions): Promise<TftpServer> {
  const server = new Server(options)
  await server.open()
  return server
}

class Server implements TftpServer {
  readonly #options: TftpServerOptions
  /** By the client's address and port. Invariant: size <= transfersMax. */
  readonly #transfers = new Map<string, RunningTransfer>()
  #socket: DatagramSocket | undefined
  #closed = false

  constructor(options: TftpServerOptions) {
    this.#options = options
  }

  async open(): Promise<void> {
    const { datagrams, link } = this.#options
    this.#socket = await datagrams.open({
      link: link.link,
      port: serverPort,
      broadcast: false,
      onMessage: (bytes, from) => this.#onMessage(bytes, from),
    })
  }

  close(): void {
    this.#closed = true
    this.#socket?.close()
    for (const transfer of this.#transfers.values()) transfer.close()
    this.#transfers.clear()
  }

  #onMessage(bytes: Uint8Array, from: Endpoint): void {
    if (this.#closed) return
    this.#options.metrics.count('jangada_tftp_packets_received_total')
    const address = parseIpv4(from.address)
    const { link, relayedSubnets } = this.#options
    const subnets = [link, ...relayedSubnets()]
    // Serve only these subnets, to prevent amplification attacks: the sender address may be forged, and the host with
    // that address would receive many times the bytes of the request.
    if (address === undefined || !subnets.some((subnet) => isHostIn(subnet, address))) {
      return this.#countDropped('off-link')
    }
    if (from.port === 0) return this.#countDropped('no-port')
    const packet = decodeTftp(bytes)
    if (packet === undefined) return this.#countDropped('malformed')
    switch (packet.kind) {
      case 'read-request':
        return this.#onRead(packet, from)
      case 'write-request':
        this.#countDropped('write-request')
        return this.#refuse(from, errorCode.accessViolation, 'this server does not accept files')
      case 'ack':
      case 'error':
      case 'not-for-servers':
        // Do not answer these packets: two servers could answer each other forever.
        return this.#countDropped('no-transfer')
      default:
        assertNever(packet)
    }
  }

  #onRead(request: ReadRequest, from: Endpoint): void {
    if (request.mode !== 'octet') {
      this.#countDropped('mode')
      return this.#refuse(from, errorCode.undefinedError, 'only octet mode is supported')
    }
    const { files, log } = this.#options
    const name = allowedName(request.fileName, (candidate) => files.has(candidate))
    if (name === undefined) {
      this.#countDropped('no-such-file')
      log.debug('a client requested a file that is not available', { from: from.address })
      return this.#refuse(from, errorCode.fileNotFound, 'no such file')
    }
    const client = `${from.address}:${from.port}`
    // A repeated request means that the first response was lost or is late. Ignore the request, because the running
    // transfer retransmits that response.
    const running = this.#transfers.get(client)
    if (running?.isRepeatedBy(request) === true) return this.#countDropped('repeated-request')
    // The client was reset, or wants another file. Close the old transfer, or the client would mistake its blocks for
    // those of the new one.
    running?.close()
    if (!this.#hasCapacityFor(from)) return this.#countDropped('too-many-transfers')
    const content = assertPresent(files.get(name), 'a file of the allow-list')
    const transfer = new RunningTransfer(this.#options, request, name, content, from, () => {
      this.#transfers.delete(client)
    })
    this.#transfers.set(client, transfer)
    void transfer.run(this.#transfers.size)
  }

  #hasCapacityFor({ address }: Endpoint): boolean {
    const unanswered = [...this.#transfers.values()].filter(({ isAnswered }) => !isAnswered)
    return (
      this.#transfers.size < transfersMax &&
      unanswered.length < unansweredMax &&
      unanswered.filter(({ client }) => client.address === address).length < unansweredPerAddressMax
    )
  }

  #refuse(to: Endpoint, code: number, message: string): void {
    this.#socket?.send(encodeError(code, message), to)
  }

  #countDropped(reason: string): void {
    this.#options.metrics.count('jangada_tftp_packets_dropped_total', { reason })
  }
}

/**
 * One transfer on its own port (RFC 1350, section 4: the transfer's identifier). The kernel refuses the packets of other
 * senders.
 */
class RunningTransfer {
  readonly #options: TftpServerOptions
  readonly #request: ReadRequest
  readonly #name: string
  readonly #content: Uint8Array
  readonly client: Endpoint
  readonly #onEnd: () => void
  #transfer: Transfer | undefined
  #connection: DatagramConnection | undefined
  #timer: Timer | undefined
  /**
   * Whether several blocks are sent in one call. False after the first timeout, because a faulty network card may lose
   * all blocks that are sent together.
   */
  #sendsTogether = true
  #ended = false

  constructor(
    options: TftpServerOptions,
    request: ReadRequest,
    name: string,
    content: Uint8Array,
    client: Endpoint,
    onEnd: () => void,
  ) {
    this.#options = options
    this.#request = request
    this.#name = name
    this.#content = content
    this.client = client
    this.#onEnd = onEnd
  }

  get isAnswered(): boolean {
    return this.#transfer?.hasProgress === true
  }

  /**
   * `transfers` is the number of running transfers, including this one. Never rejects: a transfer that cannot start is
   * logged, and the client asks again.
   */
  async run(transfers: number): Promise<void> {
    const { datagrams, link, clock, log } = this.#options
    try {
      const onMessage = (bytes: Uint8Array): void => this.#onMessage(bytes)
      const connection = await datagrams.connect({ link: link.link, peer: this.client, onMessage })
      if (this.#ended) return connection.close()
      this.#connection = connection
    } catch (error) {
      log.warn('cannot start a transfer', { file: this.#name, error: describeError(error) })
      return this.close()
    }
    const mtuBytes = Math.min(link.link.mtuBytes, mtuBytesMax)
    const options = negotiateOptions(this.#request, this.#content.length, mtuBytes, transfers)
    this.#transfer = new Transfer(this.#content, options, clock.monotonicMs())
    this.#recordStep({ kind: 'file-begin', file: this.#name })
    this.#runEffects(this.#transfer.start())
    this.#armTimer()
  }

  /** Whether `request` only repeats the one that began this transfer. */
  isRepeatedBy(request: ReadRequest): boolean {
    const fieldsOf = ({ fileName, options }: ReadRequest): unknown => [fileName, ...options]
    return !this.isAnswered && sameJson(fieldsOf(request), fieldsOf(this.#request))
  }

  close(): void {
    if (this.#ended) return
    this.#ended = true
    this.#timer?.cancel()
    this.#connection?.close()
    this.#onEnd()
  }

  #onMessage(bytes: Uint8Array): void {
    if (this.#ended || this.#transfer === undefined) return
    const packet = decodeTftp(bytes)
    if (packet === undefined) {
      this.#options.metrics.count('jangada_tftp_packets_dropped_total', { reason: 'malformed' })
    }
    // The transfer treats a malformed packet as a lost one.
    const nowMs = this.#options.clock.monotonicMs()
    this.#runEffects(this.#transfer.step({ kind: 'packet', packet }, nowMs))
  }

  /**
   * Sets the only timer of the transfer. Packets may have moved the deadline by the time it fires, so it then
   * checks the deadline and is set again.
   */
  #armTimer(): void {
    const transfer = this.#transfer
    if (this.#ended || transfer === undefined) return
    const { clock } = this.#options
    const delayMs = Math.max(1, transfer.deadlineMs - clock.monotonicMs())
    this.#timer = clock.after(delayMs, () => {
      const effects = transfer.step({ kind: 'tick' }, clock.monotonicMs())
      if (effects.length > 0) this.#sendsTogether = false
      this.#runEffects(effects)
      this.#armTimer()
    })
  }

  #runEffects(effects: readonly TransferEffect[]): void {
    const packets: Uint8Array[] = []
    let outcome: TransferOutcome | undefined
    for (const effect of effects) {
      if (effect.kind === 'send') packets.push(effect.bytes)
      else outcome = effect.outcome
    }
    if (this.#sendsTogether) this.#connection?.send(packets)
    else for (const packet of packets) this.#connection?.send([packet])
    if (outcome !== undefined) this.#onFinished(outcome)
  }

  #onFinished(outcome: TransferOutcome): void {
    this.#options.metrics.count('jangada_tftp_transfers_total', { outcome })
    const complete = outcome === 'complete'
    this.#recordStep({ kind: 'file-end', file: this.#name, complete })
    this.close()
  }

  #recordStep(step: BootStep): void {
    const { bindings, boots, clock, onBootStep } = this.#options
    const address = parseIpv4(this.client.address)
    const machine = address === undefined ? undefined : boots.machineAt(address, bindings)
    if (machine !== undefined) onBootStep(machine.mac, step, clock.wallMs())
  }
}
