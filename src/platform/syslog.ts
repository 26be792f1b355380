/** Implements `ports/Syslog` with UDP (RFC 5426), TCP (RFC 6587, octet counting) and TLS (RFC 5425). */
import { createSocket } from 'node:dgram'
import { lookup } from 'node:dns/promises'
import { once } from 'node:events'
import { connect, isIP, type Socket } from 'node:net'
import { addAbortSignal } from 'node:stream'
import {
  connect as connectTls,
  createSecureContext,
  getCACertificates,
  type SecureContext,
  type TLSSocket,
} from 'node:tls'
import type { SyslogServer } from '../base/logs/syslog.ts'
import type { Syslog, SyslogConnection } from '../ports/network/syslog.ts'

/** The time limit for a connection attempt, and for a write to a server that does not read. */
const timeoutMs = 30_000
/** Longer messages are truncated. This is the default limit of rsyslog, which would split longer messages. */
const messageBytesMax = 8096

export function systemSyslog(): Syslog {
  let trust: SecureContext | undefined
  // The context is cached, because parsing all CAs is slow, and a server that is down is retried every second.
  const trustedCas = (): SecureContext =>
    (trust ??= createSecureContext({
      ca: [...getCACertificates('default'), ...getCACertificates('system')],
    }))
  return {
    connect: (server, signal) =>
      server.protocol === 'udp'
        ? openDatagrams(server, signal)
        : openStream(server, trustedCas, signal),
  }
}

/** Truncates a long message at a character boundary. */
function encode(message: string): Buffer {
  const bytes = Buffer.from(message)
  let end = Math.min(bytes.length, messageBytesMax)
  while (((bytes[end] ?? 0) & 0xc0) === 0x80) end -= 1
  return bytes.subarray(0, end)
}

async function openDatagrams(server: SyslogServer, signal: AbortSignal): Promise<SyslogConnection> {
  const { address, family } = await lookup(server.host)
  signal.throwIfAborted()
  const socket = createSocket({ type: family === 6 ? 'udp6' : 'udp4', signal })
  // If nothing listens on the port, the socket reports an error only after a datagram was lost. So the error is
  // saved, and the next `send` throws it.
  let failure: Error | undefined
  socket.on('error', (error) => (failure = error))
  socket.connect(server.port, address)
  await once(socket, 'connect', { signal })
  const sendOne = (message: string): Promise<void> =>
    new Promise((resolve, reject) => {
      socket.send(encode(message), (error) => (error === null ? resolve() : reject(error)))
    })
  return {
    send: async (messages) => {
      if (failure !== undefined) throw failure
      await Promise.all(messages.map(sendOne))
    },
  }
}

async function openStream(
  server: SyslogServer,
  trustedCas: () => SecureContext,
  signal: AbortSignal,
): Promise<SyslogConnection> {
  const { protocol, host, port, fingerprint } = server
  const socket = addAbortSignal(
    signal,
    protocol === 'tls' ? openTls(server, trustedCas) : connect(port, host),
  )
  // `once` and the callbacks of writes report the errors.
  socket.on('error', () => undefined)
  socket.on('timeout', () => socket.destroy(new Error(`no progress within ${timeoutMs} ms`)))
  // Without reading, the socket would not notice that the server has closed the connection.
  socket.setTimeout(timeoutMs).setKeepAlive(true, timeoutMs).resume()
  await once(socket, protocol === 'tls' ? 'secureConnect' : 'connect')
  socket.setTimeout(0)
  if (fingerprint !== undefined) requireFingerprint(socket as TLSSocket, fingerprint)
  return { send: (messages) => write(socket, messages) }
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

function write(socket: Socket, messages: readonly string[]): Promise<void> {
  const frames = messages.map(encode).flatMap((bytes) => [Buffer.from(`${bytes.length} `), bytes])
  return new Promise((resolve, reject) => {
    socket.setTimeout(timeoutMs).write(Buffer.concat(frames), (error) => {
      socket.setTimeout(0)
      if (error) reject(error)
      else resolve()
    })
  })
}
