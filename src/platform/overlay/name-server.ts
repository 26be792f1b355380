/**
 * The DNS server of the overlay, the network between containers on different machines. Containers ask Docker's own
 * server at 127.0.0.11, which forwards the query here. If this server answers REFUSED or does not run, Docker asks the
 * machine's name servers next. So resolving names outside the overlay does not depend on this process.
 *
 * Nobody authenticates here, and the server shares its thread with Raft. So `QueryGuard` decides which datagrams are
 * decoded at all.
 */
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import type DnsPacket from 'dns-packet'
import { assertPresent } from '../../base/assert.ts'
import { TokenBucket } from '../../base/concurrency/token-bucket.ts'
import { formatIpv4, isIn, parseIpv4, parseSubnet, type Subnet } from '../../base/network/ipv4.ts'
import { nameServerPort } from '../../base/network/overlay.ts'
import type { ResolveName } from '../../ports/network/overlay.ts'

const refused = 5
/**
 * The TTL is short, because a service's containers can change within seconds, and nginx and Java cache a response for
 * its whole TTL.
 */
const ttlSeconds = 1
/** The maximum size of a message in RFC 1035. A query with the longest name needs 282 bytes. */
const bytesMaxWithoutEdns = 512
/** The largest response that fits into a packet of the overlay. */
const bytesMaxWithEdns = 1232
const headerBytes = 12
/** The queries of one container. Amazon's resolver allows 1,024 a second for a whole machine. */
export const queryRate = { perSecond: 2000, burst: 4000 }

/** Decides from the sender, the size and the header whether a datagram is worth decoding. */
export class QueryGuard {
  readonly #subnet: Subnet
  /** Invariant: every key is an address of `#subnet`. */
  readonly #budgets = new Map<number, TokenBucket>()

  constructor(subnet: Subnet) {
    this.#subnet = subnet
  }

  /** `nowMs` is monotonic. */
  admits(message: Buffer, sender: string, nowMs: number): boolean {
    const address = parseIpv4(sender)
    if (address === undefined || !isIn(this.#subnet, address)) return false
    if (message.length < headerBytes || message.length > bytesMaxWithoutEdns) return false
    // RFC 1035, 4.1.1: one question, no answers, no authorities, and at most one additional record, for EDNS.
    if (message.readUInt16BE(4) !== 1 || message.readUInt32BE(6) !== 0) return false
    if (message.readUInt16BE(10) > 1) return false
    const { perSecond, burst } = queryRate
    const budget = this.#budgets.get(address) ?? new TokenBucket(perSecond, burst, nowMs)
    this.#budgets.set(address, budget)
    return budget.take(nowMs)
  }
}

export async function serveNames(
  subnetText: string,
  resolve: ResolveName,
  signal: AbortSignal,
): Promise<void> {
  const { default: dns } = await import('dns-packet')
  const subnet = assertPresent(parseSubnet(subnetText), 'the subnet of a machine')
  const guard = new QueryGuard(subnet)
  const socket = createSocket({ type: 'udp4', signal })
  socket.on('message', (message, from) => {
    if (from.port === 0 || !guard.admits(message, from.address, performance.now())) return
    const response = responseTo(dns, message, (name) => resolve(name, from.address))
    if (response !== undefined) socket.send(response, from.port, from.address, () => undefined)
  })
  socket.bind(nameServerPort, formatIpv4(subnet.address))
  try {
    await once(socket, 'listening', { signal })
  } catch (error) {
    if (!signal.aborted) socket.close()
    throw error
  }
  // Socket errors are ignored, because a client retries when it gets no response.
  socket.on('error', () => undefined)
}

/** Undefined for a message that is not a valid query. */
export function responseTo(
  dns: typeof DnsPacket,
  message: Buffer,
  resolve: (name: string) => readonly string[] | undefined,
): Buffer | undefined {
  try {
    const { id, type, flags = 0, questions = [], additionals = [] } = dns.decode(message)
    const [question] = questions
    if (type !== 'query' || question === undefined) return undefined
    const { name } = question
    const addresses = resolve(name)
    const result = addresses === undefined ? refused : dns.AUTHORITATIVE_ANSWER
    const empty = {
      id,
      type: 'response',
      flags: (flags & dns.RECURSION_DESIRED) | dns.RECURSION_AVAILABLE | result,
      questions,
    } as const
    const clientUdpSize = additionals.find((each) => each.type === 'OPT')?.udpPayloadSize ?? 0
    const bytesMax = Math.min(bytesMaxWithEdns, Math.max(bytesMaxWithoutEdns, clientUdpSize))
    // A record has its name, 2 bytes that frame the name, and 14 other bytes. Send the addresses that fit. Do not set
    // the truncation flag, or the client would retry over TCP, which this server does not support.
    const count = Math.floor((bytesMax - dns.encodingLength(empty)) / (name.length + 16))
    const answers = (question.type === 'A' ? (addresses ?? []) : [])
      .slice(0, Math.max(1, count))
      .map((data) => ({ type: 'A', name, ttl: ttlSeconds, data }) as const)
    return dns.encode({ ...empty, answers })
  } catch {
    return undefined
  }
}
