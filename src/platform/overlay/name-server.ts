/**
 * The DNS server of the overlay, the network between containers on different machines. Containers ask Docker's own
 * server at 127.0.0.11, which forwards the query here. If this server answers REFUSED or does not run, Docker asks the
 * machine's name servers next. So resolving names outside the overlay does not depend on this process.
 */
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import type DnsPacket from 'dns-packet'
import { nameServerPort } from '../../base/network/overlay.ts'
import type { ResolveName } from '../../ports/network/overlay.ts'

const refused = 5
/**
 * The TTL is short, because a service's containers can change within seconds, and nginx and Java cache a response for
 * its whole TTL.
 */
const ttlSeconds = 1
/** The maximum size of a response in RFC 1035. */
const bytesMaxWithoutEdns = 512
/** The largest response that fits into a packet of the overlay. */
const bytesMaxWithEdns = 1232

export async function serveNames(
  address: string,
  resolve: ResolveName,
  signal: AbortSignal,
): Promise<void> {
  const { default: dns } = await import('dns-packet')
  const socket = createSocket({ type: 'udp4', signal })
  socket.on('message', (message, from) => {
    const response = responseTo(dns, message, (name) => resolve(name, from.address))
    if (response !== undefined && from.port > 0)
      socket.send(response, from.port, from.address, () => undefined)
  })
  socket.bind(nameServerPort, address)
  try {
    await once(socket, 'listening', { signal })
  } catch (error) {
    if (!signal.aborted) socket.close()
    throw error
  }
  // Socket errors are ignored, because a client retries when it gets no response.
  socket.on('error', () => undefined)
}

/** Undefined for a message that is not a query with one question. */
export function responseTo(
  dns: typeof DnsPacket,
  message: Buffer,
  resolve: (name: string) => readonly string[] | undefined,
): Buffer | undefined {
  try {
    const { id, type, flags = 0, questions = [], additionals = [] } = dns.decode(message)
    const [question] = questions
    if (type !== 'query' || question === undefined || questions.length > 1) return undefined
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
