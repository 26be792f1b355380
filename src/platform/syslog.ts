/** Implements `ports/Syslog` with UDP (RFC 5426), TCP (RFC 6587) and TLS (RFC 5425). */
import { createSocket } from 'node:dgram'
import { lookup } from 'node:dns/promises'
import { once } from 'node:events'
import { connect, isIP, type Socket } from 'node:net'
import { addAbortSignal } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import {
  connect as connectTls,
  createSecureContext,
  getCACertificates,
  type SecureContext,
  TLSSocket,
} from 'node:tls'
import { assert } from '../base/assert.ts'
import type { SyslogServer } from '../base/logs/syslog.ts'
import type { Syslog, SyslogConnection } from '../ports/network/syslog.ts'
import { unacknowledgedBytes } from './sockets/unacknowledged.ts'

/** The time limit for a connection attempt, and for a write that the server does not acknowledge. */
const timeoutMs = 30_000
/**
 * The time that a server gets to refuse a new sender. A full syslog-ng accepts the connection and then closes it, and a
 * closed UDP port answers only the first datagram.
 */
const refusalMs = 1000
/** The same for each later write over UDP, and the longest pause between two checks for TCP's acknowledgement. */
const pollMs = 16
/** Longer messages are truncated. This is the default limit of rsyslog, which would split longer messages. */
const messageBytesMax = 8096

/** See `loadKoffi` for `codeDirectory`. */
export function systemSyslog(codeDirectory: string): Syslog {
  let trust: SecureContext | undefined
  // The context is cached, because parsing all CAs is slow, and a server that is down is retried every second.
  const trustedCas = (): SecureContext =>
    (trust ??= createSecureContext({
      ca: [...getCACertificates('default'), ...getCACertificates('system')],
    }))
  return {
    connect: async (server, signal) => {
      if (server.protocol === 'udp') return openDatagrams(server, signal)
      const socket = await openStream(server, trustedCas, signal)
      const frame = server.framing === 'newline' ? frameWithNewline : frameWithLength
      return { send: (messages) => write(socket, messages.flatMap(frame), codeDirectory) }
    },
  }
}

/** Truncates a long message at a character boundary. */
function encode(message: string): Buffer {
  const bytes = Buffer.from(message)
  let end = Math.min(bytes.length, messageBytesMax)
  while (((bytes[end] ?? 0) & 0xc0) === 0x80) end -= 1
  return bytes.subarray(0, end)
}

function frameWithLength(message: string): Buffer[] {
  const bytes = encode(message)
  return [Buffer.from(`${bytes.length} `), bytes]
}

/** syslog-ng ends a message at NUL too. Both characters are written as rsyslog writes them. */
const frameWithNewline = (message: string): Buffer[] => [
  encode(message.replaceAll('\n', '#012').replaceAll('\0', '#000')),
  Buffer.from('\n'),
]

async function openDatagrams(server: SyslogServer, signal: AbortSignal): Promise<SyslogConnection> {
  const { address, family } = await lookup(server.host)
  signal.throwIfAborted()
  const socket = createSocket({ type: family === 6 ? 'udp6' : 'udp4', signal })
  // If nothing listens on the port, the socket reports an error only after a datagram was lost.
  let failure: Error | undefined
  let waitMs = refusalMs
  socket.on('error', (error) => (failure = error))
  socket.connect(server.port, address)
  await once(socket, 'connect', { signal })
  const sendOne = (message: string): Promise<void> =>
    new Promise((resolve, reject) => {
      socket.send(encode(message), (error) => (error === null ? resolve() : reject(error)))
    })
  return {
    send: async (messages) => {
      await Promise.all(messages.map(sendOne))
      await sleep(waitMs, undefined, { signal })
      waitMs = pollMs
      if (failure !== undefined) throw failure
    },
  }
}

async function openStream(
  server: SyslogServer,
  trustedCas: () => SecureContext,
  signal: AbortSignal,
): Promise<Socket> {
  const { protocol, host, port, fingerprint } = server
  const socket = addAbortSignal(
    signal,
    protocol === 'tls' ? openTls(server, trustedCas) : connect(port, host),
  )
  // `once` and `requireOpen` report the errors.
  socket.on('error', () => undefined)
  socket.on('timeout', () => socket.destroy(new Error(`no progress within ${timeoutMs} ms`)))
  // Without reading, the socket would not notice that the server has closed the connection.
  socket.setTimeout(timeoutMs).setKeepAlive(true, timeoutMs).resume()
  await once(socket, protocol === 'tls' ? 'secureConnect' : 'connect')
  socket.setTimeout(0)
  if (fingerprint !== undefined) {
    assert(socket instanceof TLSSocket, 'only a TLS server has a fingerprint')
    requireFingerprint(socket, fingerprint)
  }
  await sleep(refusalMs, undefined, { signal })
  requireOpen(socket, 'the server has closed the new connection; it may have too many')
  return socket
}

function requireOpen(socket: Socket, reason = 'the server has closed the connection'): void {
  if (!socket.writable) throw socket.errored ?? new Error(reason)
}

const openTls = (
  { host, port, fingerprint }: SyslogServer,
  trustedCas: () => SecureContext,
): TLSSocket =>
  connectTls({
    host,
    port,
    ...(isIP(host) === 0 && { servername: host }),
    ...(fingerprint === undefined
      ? { secureContext: trustedCas() }
      : { rejectUnauthorized: false }),
  })

function requireFingerprint(socket: TLSSocket, expected: string): void {
  const actual = socket.getPeerX509Certificate()?.fingerprint256.replaceAll(':', '').toLowerCase()
  if (actual === expected) return
  socket.destroy()
  throw new Error(`the certificate of the server has the fingerprint ${actual}, not ${expected}`)
}

/** Resolves when the server's kernel has acknowledged all bytes. */
async function write(socket: Socket, parts: Buffer[], codeDirectory: string): Promise<void> {
  requireOpen(socket)
  await new Promise((resolve) => socket.setTimeout(timeoutMs).write(Buffer.concat(parts), resolve))
  for (let pauseMs = 1; ; pauseMs = Math.min(2 * pauseMs, pollMs)) {
    requireOpen(socket)
    if (unacknowledgedBytes(codeDirectory, socket) === 0) break
    await sleep(pauseMs)
  }
  socket.setTimeout(0)
}
