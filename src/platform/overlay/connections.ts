/**
 * Acts on the connections that the kernel tracks.
 *
 * A client accepts a reset only with the exact sequence number, which conntrack does not reveal. And a client that is
 * idle, waits for a response or has backed off sends no packet that a rule could reject. So this machine sends it a
 * SYN-ACK in the container's name. The client answers at once with a "challenge ACK" (RFC 5961, section 4), and the
 * rejection of that packet has the right number. A plain SYN would not do: conntrack would not translate it.
 */
import { closeSync } from 'node:fs'
import { setImmediate, setTimeout as sleep } from 'node:timers/promises'
import { isIn, parseIpv4, parseSubnet } from '../../base/network/ipv4.ts'
import type { Destination, OverlayTables } from '../../base/network/overlay.ts'
import { runCommand } from '../commands.ts'
import { deleteConnections } from '../network/conntrack.ts'
import { LinkSocketError } from '../sockets/link-sockets.ts'
import { encodeSocketAddress, linux, loadSocketCalls } from '../sockets/socket-calls.ts'

const timeoutMs = 30_000
/** Packets get lost, and older kernels send at most 1,000 challenge ACKs a second. */
const challengeRounds = 4
/** Linux answers one challenge of a connection in 500 ms. */
const challengeEveryMs = 600
const connectionsPerSlice = 64
/** A challenge to a dead client stays in the buffer for seconds, while the kernel asks for its MAC address. */
const sendBufferBytes = 64 * 1024 * 1024
const SOCK_RAW = 3
const IPPROTO_RAW = 255

/** Differs from each `markOf`, which is an address. */
const goneMark = 7380
const table = 'ip jangada-resets'
const markConnection = `meta mark ${goneMark} ct direction reply ct mark set ${goneMark} meta mark set 0`
const reject = `ct mark ${goneMark} ct direction original meta l4proto tcp reject with tcp reset`
/**
 * Each reset loads these rules anew. They run before the address translation, because br_netfilter sends a reset
 * straight to the client, and would not translate it back.
 *
 * A challenge passes its mark on to its connection. `conntrack -U` cannot set the marks: version 1.4.7 (Debian 12) fails
 * after 256 connections, and whenever the clock reaches a full second between two of them.
 */
const resetRules = `table ${table}
delete table ${table}
table ${table} {
  chain challenges { type filter hook output priority mangle - 1; ${markConnection}; }
  chain from-network { type filter hook prerouting priority mangle; ${reject}; }
  chain from-machine { type filter hook output priority mangle; ${reject}; }
}
`

interface Reply {
  readonly from: Required<Destination>
  readonly to: Required<Destination>
  /** The addresses of the connection's first packet, before they were translated. */
  readonly original: { readonly from: string; readonly to: Required<Destination> }
}

const connectionPattern =
  / src=(\S+) dst=(\S+) sport=\d+ dport=(\d+).* src=(\S+) dst=(\S+) sport=(\d+) dport=(\d+)/

/** The addresses of a connection's replies, before they are translated. Undefined for closed and unopened TCP. */
function parseReply(line: string): Reply | undefined {
  const found = connectionPattern.exec(line)
  if (found === null || / (SYN_SENT|TIME_WAIT|CLOSE) /.test(line)) return undefined
  const [, client = '', server = '', serverPort, from = '', to = '', fromPort, toPort] = found
  return {
    from: { address: from, port: Number(fromPort) },
    to: { address: to, port: Number(toPort) },
    original: { from: client, to: { address: server, port: Number(serverPort) } },
  }
}

/** Keeps only what is wanted in memory, because a busy machine tracks hundreds of thousands of connections. */
async function listReplies(
  filter: string,
  isWanted: (reply: Reply) => boolean,
): Promise<readonly Reply[]> {
  const replies: Reply[] = []
  await runCommand('conntrack', `-L -f ipv4 ${filter}`.split(' '), {
    timeoutMs,
    stdoutCharactersMax: 1024,
    onStdoutLine: (line) => {
      const reply = parseReply(line)
      if (reply !== undefined && isWanted(reply)) replies.push(reply)
    },
  })
  return replies
}

const filterFor = ({ address, port }: Destination): string =>
  `--reply-src ${address}${port === undefined ? '' : ` --reply-port-src ${port}`}`

/**
 * Deletes the UDP flows to these service ports that reach no backend, on any address of this machine. Such a flow ends
 * at the machine itself, or at a container that left while the node was down.
 */
export async function deleteStrayFlows(
  ports: ReadonlySet<number>,
  tables: OverlayTables | undefined,
): Promise<void> {
  if (ports.size === 0 || tables === undefined) return
  const routes = await runCommand('ip', '-4 route show table local'.split(' '), { timeoutMs })
  const own = new Set(routes.match(/(?<=^local )\S+/gm))
  const backends = new Set(tables.ports.flatMap((route) => route.backends.map(filterFor)))
  const subnets = [tables.own, ...tables.peers].flatMap(({ subnet }) => parseSubnet(subnet) ?? [])
  const isStray = ({ from, original }: Reply): boolean => {
    if (own.has(from.address)) return filterFor(from) === filterFor(original.to)
    if (backends.has(filterFor(from))) return false
    // Docker's published ports lead to other subnets.
    const address = parseIpv4(from.address)
    return address !== undefined && subnets.some((subnet) => isIn(subnet, address))
  }
  const flows = await listReplies('-p udp', (reply) => {
    const { address, port } = reply.original.to
    return ports.has(port) && own.has(address) && isStray(reply)
  })
  const filters = flows.map(
    ({ from, original }) => `-p udp --orig-dst ${original.to.address} ${filterFor(from)}`,
  )
  await deleteConnections([...new Set(filters)])
}

/**
 * Deletes the masqueraded UDP flows that these containers began before they ended. Such a flow can hold a service port:
 * a client that keeps sending to it would never reach another container.
 */
export async function deleteFlowsFrom(containers: ReadonlySet<string>): Promise<void> {
  if (containers.size === 0) return
  const flows = await listReplies(
    '-p udp',
    ({ to, original }) => containers.has(original.from) && to.address !== original.from,
  )
  const filters = flows.map(({ original }) => `-p udp --orig-src ${original.from}`)
  await deleteConnections([...new Set(filters)])
}

/** See `OverlayDevice.resetConnections`. */
export async function resetConnections(
  destinations: readonly Destination[],
  codeDirectory: string,
  willRetry: boolean,
): Promise<void> {
  const filters = destinations.map((each) => `-p tcp ${filterFor(each)}`)
  try {
    await runCommand('nft', ['-f', '-'], { timeoutMs, input: resetRules })
    await challengeClients(destinations, codeDirectory, goneMark)
  } catch (error) {
    if (!willRetry) await deleteConnections(filters)
    throw error
  }
  // If a client has not answered, its next packet then goes to a live container, which resets it. Only the
  // marks tell old connections from later ones.
  await deleteConnections(filters.map((each) => `${each} --mark ${goneMark}`))
}

/** See `OverlayDevice.checkConnections`. */
export async function checkConnections(
  destinations: readonly Destination[],
  codeDirectory: string,
): Promise<void> {
  await challengeClients(destinations, codeDirectory)
}

/** With `mark`, the challenges carry it, and only connections that have got it in the first round are challenged again. */
async function challengeClients(
  destinations: readonly Destination[],
  codeDirectory: string,
  mark?: number,
): Promise<void> {
  const wanted = new Set(destinations.map(filterFor))
  const isWanted = ({ from }: Reply): boolean =>
    wanted.has(filterFor(from)) || wanted.has(filterFor({ address: from.address }))
  for (let round = 0; round < challengeRounds; round += 1) {
    const filter = round === 0 || mark === undefined ? '-p tcp' : `-p tcp --mark ${mark}`
    const replies = await listReplies(filter, isWanted)
    if (replies.length === 0) break
    const unsent = await sendChallenges(replies, codeDirectory, mark)
    // A socket that is bound to a device needs no route. These challenges reach nobody, but they set the marks.
    if (round === 0 && mark !== undefined) await sendChallenges(unsent, codeDirectory, mark, 'lo')
    await sleep(challengeEveryMs)
  }
}

/** Resolves with those that the kernel has refused, for example for lack of a route. */
async function sendChallenges(
  replies: readonly Reply[],
  codeDirectory: string,
  mark: number | undefined,
  device?: string,
): Promise<readonly Reply[]> {
  const calls = loadSocketCalls(codeDirectory)
  const type = SOCK_RAW | linux.SOCK_NONBLOCK | linux.SOCK_CLOEXEC
  const socket = calls.socket(linux.AF_INET, type, IPPROTO_RAW)
  if (socket < 0) throw new LinkSocketError('cannot open a raw socket', calls.errno())
  const setOption = (option: number, value: Uint8Array | Uint32Array): boolean =>
    calls.setsockopt(socket, linux.SOL_SOCKET, option, value, value.byteLength) === 0
  try {
    // In a user namespace this fails, which leaves the default size.
    setOption(linux.SO_SNDBUFFORCE, Uint32Array.of(sendBufferBytes))
    if (mark !== undefined && !setOption(linux.SO_MARK, Uint32Array.of(mark)))
      throw new LinkSocketError('cannot mark the packets of a raw socket', calls.errno())
    if (device !== undefined && !setOption(linux.SO_BINDTODEVICE, Buffer.from(device)))
      throw new LinkSocketError(`cannot bind a raw socket to ${device}`, calls.errno())
    const unsent: Reply[] = []
    for (const [at, reply] of replies.entries()) {
      if (at % connectionsPerSlice === 0) await setImmediate()
      const packet = synAck(reply)
      const to = encodeSocketAddress(reply.to.address, 0)
      if (calls.sendto(socket, packet, packet.length, 0, to, to.length) < 0) unsent.push(reply)
    }
    return unsent
  } finally {
    closeSync(socket)
  }
}

/** The kernel fills in the length and the checksum of the IP header. */
function synAck({ from, to }: Reply): Buffer {
  const tcpProtocol = 6
  const tcpHeaderBytes = 20
  const packet = Buffer.alloc(40)
  packet.set([0x45, 0, 0, 0, 0, 0, 0, 0, 64, tcpProtocol])
  packet.set(from.address.split('.').map(Number), 12)
  packet.set(to.address.split('.').map(Number), 16)
  packet.writeUInt16BE(from.port, 20)
  packet.writeUInt16BE(to.port, 22)
  // The length of the TCP header, and the flags SYN and ACK.
  packet.writeUInt16BE(0x5012, 32)
  let sum = tcpProtocol + tcpHeaderBytes
  for (let at = 12; at < packet.length; at += 2) sum += packet.readUInt16BE(at)
  while (sum > 0xffff) sum = (sum & 0xffff) + (sum >>> 16)
  packet.writeUInt16BE(0xffff - sum, 36)
  return packet
}
