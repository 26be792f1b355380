/** Reads the state of the machine from systemd, on machines where systemd is process 1. */
import net from 'node:net'

/** The socket through which root talks to systemd directly, without a bus daemon. `systemctl` uses it too. */
const managerSocket = '/run/systemd/private'
/** Shorter than the time in which a stopping node must exit. */
const responseTimeoutMs = 400

/**
 * The property `SystemState`, which `systemctl is-system-running` prints: `stopping` while the machine shuts
 * down. Undefined if systemd is absent or does not respond in time. This function does not run `systemctl`: on
 * a machine that stops all its services at the same time, starting a program can take longer than the node
 * has left.
 */
export function systemState(): Promise<string | undefined> {
  return new Promise((resolve) => {
    const socket = net.connect(managerSocket)
    const end = (state?: string): void => {
      clearTimeout(timeout)
      socket.destroy()
      resolve(state)
    }
    const timeout = setTimeout(end, responseTimeoutMs)
    const reader = new ReplyReader()
    // Send AUTH and BEGIN together, but the request later: systemd ignores a message that arrives in the same read as
    // BEGIN.
    const begin = `\0AUTH EXTERNAL ${ownUserId()}\r\nBEGIN\r\n`
    socket.once('connect', () => socket.write(begin))
    socket.once('error', () => end())
    socket.once('close', () => end())
    socket.on('data', (bytes: Buffer) => {
      const read = reader.push(bytes)
      if (read.kind === 'accepted') socket.write(request)
      else if (read.kind === 'reply') end(read.text)
    })
  })
}

/** The user id as D-Bus expects it: its decimal digits, each byte in hex. */
const ownUserId = (): string => Buffer.from(String(process.getuid?.() ?? 0)).toString('hex')

/**
 * Builds D-Bus messages in little-endian order. Source: D-Bus Specification, "Message Protocol". A string has
 * its length in four bytes before it and a NUL after it. Structures begin at multiples of eight.
 */
const uint32Bytes = (value: number): Buffer => {
  const bytes = Buffer.alloc(4)
  bytes.writeUInt32LE(value)
  return bytes
}
const stringBytes = (value: string): Buffer =>
  Buffer.concat([uint32Bytes(value.length), Buffer.from(`${value}\0`)])
const roundUpTo = (at: number, to: number): number => Math.ceil(at / to) * to
const padToMultiple = (bytes: Buffer, to: number): Buffer =>
  Buffer.concat([bytes, Buffer.alloc(roundUpTo(bytes.length, to) - bytes.length)])

const fixedHeaderBytes = 16
const methodReturn = 2
const errorReply = 3

function encodeGetPropertyCall(property: string): Buffer {
  const body = Buffer.concat([
    padToMultiple(stringBytes('org.freedesktop.systemd1.Manager'), 4),
    stringBytes(property),
  ])
  const fields = Buffer.concat([
    padToMultiple(
      Buffer.concat([Buffer.from('\x01\x01o\0'), stringBytes('/org/freedesktop/systemd1')]),
      8,
    ),
    padToMultiple(
      Buffer.concat([Buffer.from('\x02\x01s\0'), stringBytes('org.freedesktop.DBus.Properties')]),
      8,
    ),
    padToMultiple(Buffer.concat([Buffer.from('\x03\x01s\0'), stringBytes('Get')]), 8),
    // The types of the body: two strings.
    Buffer.from('\x08\x01g\0\x02ss\0'),
  ])
  // Little-endian, a method call, no flags, version 1 of the protocol.
  const call = Buffer.from('l\x01\0\x01')
  const header = [call, uint32Bytes(body.length), uint32Bytes(1), uint32Bytes(fields.length)]
  return Buffer.concat([padToMultiple(Buffer.concat([...header, fields]), 8), body])
}

const request = encodeGetPropertyCall('SystemState')

type ReplyStep =
  | { readonly kind: 'more' | 'accepted' }
  /** `text` is undefined for an error. */
  | { readonly kind: 'reply'; readonly text: string | undefined }

/** Reads the reply, and skips the signals that systemd sends to every connection. */
class ReplyReader {
  #received = Buffer.alloc(0)
  #isAccepted = false

  push(bytes: Uint8Array): ReplyStep {
    this.#received = Buffer.concat([this.#received, bytes])
    if (!this.#isAccepted) return this.#readAcceptance()
    for (;;) {
      if (this.#received.length < fixedHeaderBytes) return { kind: 'more' }
      const bodyAt = roundUpTo(fixedHeaderBytes + this.#received.readUInt32LE(12), 8)
      const message = this.#received.subarray(0, bodyAt + this.#received.readUInt32LE(4))
      if (this.#received.length < bodyAt + this.#received.readUInt32LE(4)) return { kind: 'more' }
      this.#received = this.#received.subarray(message.length)
      const type = message[1]
      if (type === methodReturn)
        return { kind: 'reply', text: variantText(message.subarray(bodyAt)) }
      if (type === errorReply) return { kind: 'reply', text: undefined }
    }
  }

  #readAcceptance(): ReplyStep {
    const lineEnd = this.#received.indexOf('\r\n')
    if (lineEnd < 0) return { kind: 'more' }
    if (!this.#received.toString('latin1').startsWith('OK '))
      return { kind: 'reply', text: undefined }
    this.#received = this.#received.subarray(lineEnd + 2)
    this.#isAccepted = true
    return { kind: 'accepted' }
  }
}

/** Reads a variant that contains a string: three bytes for its type, one byte of padding, and the string. */
function variantText(body: Buffer): string | undefined {
  if (body.length < 9 || body.toString('latin1', 0, 3) !== '\x01s\0') return undefined
  return body.toString('utf8', 8, 8 + body.readUInt32LE(4))
}
