/**
 * A minimal client for HTTP/2 (RFC 9113) and gRPC, with the unary calls of etcd that the bench
 * needs. node:http2 takes several times as much processor time. The load generator and the stores
 * share the processors, so node:http2 would make etcd seem slower than it is.
 */
import type { Socket } from 'node:net'
import { type Connection, type Endpoint, openSocket, type Operation } from './connection.ts'

const frame = { data: 0, headers: 1, reset: 3, settings: 4, ping: 6, goAway: 7, window: 8 } as const
const flags = { endStream: 1, ack: 1, endHeaders: 4 } as const
const headerBytes = 9
const preface = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n')
const windowMax = 0x7fffffff
const initialWindow = 65_535
/** The id of the setting SETTINGS_INITIAL_WINDOW_SIZE. */
const windowSetting = 4

interface Waiter {
  readonly resolve: (ok: boolean) => void
  readonly reject: (error: Error) => void
  readonly isRead: boolean
  responseBytes: number
  /** The response must be longer than this to count as a success. */
  emptyBytes: number
}

/** `token` is sent with each call, as etcd's clients send theirs. */
export async function openGrpc(endpoint: Endpoint, token?: string): Promise<Connection> {
  const socket = await openSocket(endpoint, 'h2')
  return new GrpcConnection(socket, endpoint.kind === 'tls' ? 'https' : 'http', token)
}

export class GrpcConnection implements Connection {
  readonly #socket: Socket
  readonly #putHeaders: Buffer
  readonly #rangeHeaders: Buffer
  readonly #txnHeaders: Buffer
  readonly #waiting = new Map<number, Waiter>()
  /** Bodies that wait for the server's flow control, oldest first. */
  readonly #pendingBodies: { readonly stream: number; readonly body: Buffer }[] = []
  #unread: Buffer = Buffer.alloc(0)
  #nextStream = 1
  #window = initialWindow

  constructor(socket: Socket, scheme: 'http' | 'https', token?: string) {
    this.#socket = socket
    this.#putHeaders = requestHeaders(scheme, '/etcdserverpb.KV/Put', token)
    this.#rangeHeaders = requestHeaders(scheme, '/etcdserverpb.KV/Range', token)
    this.#txnHeaders = requestHeaders(scheme, '/etcdserverpb.KV/Txn', token)
    socket.on('data', (bytes: Buffer) => this.#handleBytes(bytes))
    socket.on('error', (error) => this.#fail(error))
    socket.on('close', () => this.#fail(new Error('the connection was closed')))
    const settings = Buffer.alloc(6)
    settings.writeUInt16BE(windowSetting, 0)
    settings.writeUInt32BE(windowMax, 2)
    socket.write(preface)
    socket.write(frameOf(frame.settings, 0, 0, settings))
    socket.write(frameOf(frame.window, 0, 0, uint32(windowMax - initialWindow)))
  }

  request(operation: Operation): Promise<boolean> {
    const stream = this.#nextStream
    this.#nextStream += 2
    const { headers, message } = this.#callOf(operation)
    const isRead = operation.value === undefined
    return new Promise((resolve, reject) => {
      this.#waiting.set(stream, { resolve, reject, isRead, responseBytes: 0, emptyBytes: 0 })
      this.#socket.cork()
      this.#socket.write(frameOf(frame.headers, flags.endHeaders, stream, headers))
      this.#pendingBodies.push({ stream, body: grpcMessage(message) })
      this.#sendPendingBodies()
      process.nextTick(() => this.#socket.uncork())
    })
  }

  #callOf({ keys, value }: Operation): { readonly headers: Buffer; readonly message: Buffer } {
    const [key] = keys
    if (value === undefined) return { headers: this.#rangeHeaders, message: rangeRequest(key) }
    if (keys.length === 1) return { headers: this.#putHeaders, message: putRequest(key, value) }
    return { headers: this.#txnHeaders, message: txnRequest(keys, value) }
  }

  close(): void {
    this.#socket.destroy()
  }

  #sendPendingBodies(): void {
    for (;;) {
      const [next] = this.#pendingBodies
      if (next === undefined || next.body.length > this.#window) return
      this.#pendingBodies.shift()
      this.#window -= next.body.length
      this.#socket.write(frameOf(frame.data, flags.endStream, next.stream, next.body))
    }
  }

  #handleBytes(bytes: Buffer): void {
    const all = this.#unread.length === 0 ? bytes : Buffer.concat([this.#unread, bytes])
    let at = 0
    while (all.length - at >= headerBytes) {
      const length = all.readUIntBE(at, 3)
      const end = at + headerBytes + length
      if (end > all.length) break
      const kind = all[at + 3] ?? 0
      const flag = all[at + 4] ?? 0
      const stream = all.readUInt32BE(at + 5) & windowMax
      this.#handleFrame(kind, flag, stream, all.subarray(at + headerBytes, end))
      at = end
    }
    this.#unread = Buffer.from(all.subarray(at))
  }

  #handleFrame(kind: number, flag: number, stream: number, payload: Buffer): void {
    const waiter = this.#waiting.get(stream)
    if (kind === frame.data && waiter !== undefined) {
      if (waiter.isRead && waiter.responseBytes === 0) waiter.emptyBytes = emptyRangeBytes(payload)
      waiter.responseBytes += payload.length
    }
    if ((kind === frame.data || kind === frame.headers) && (flag & flags.endStream) !== 0) {
      this.#waiting.delete(stream)
      // A call has succeeded if its response has a body. The response to a failed call has only trailers.
      waiter?.resolve(waiter.responseBytes > waiter.emptyBytes)
    }
    if (kind === frame.reset) {
      this.#waiting.delete(stream)
      waiter?.reject(new Error('the server reset the stream'))
    }
    if (kind === frame.settings && (flag & flags.ack) === 0) {
      this.#socket.write(frameOf(frame.settings, flags.ack, 0, Buffer.alloc(0)))
    }
    if (kind === frame.ping && (flag & flags.ack) === 0) {
      this.#socket.write(frameOf(frame.ping, flags.ack, 0, payload))
    }
    if (kind === frame.window && stream === 0) {
      this.#window += payload.readUInt32BE(0)
      this.#sendPendingBodies()
    }
    if (kind === frame.goAway) this.#fail(new Error('the server went away'))
  }

  #fail(error: Error): void {
    for (const { reject } of this.#waiting.values()) reject(error)
    this.#waiting.clear()
  }
}

/**
 * The size that this `RangeResponse` would have without a key. It begins with gRPC's prefix of five bytes. Then come
 * the tag, the length and the content of etcd's response header, which has fewer than 128 bytes.
 */
const emptyRangeBytes = (response: Buffer): number => 7 + (response[6] ?? 0)

function frameOf(kind: number, flag: number, stream: number, payload: Buffer): Buffer {
  const bytes = Buffer.allocUnsafe(headerBytes + payload.length)
  bytes.writeUIntBE(payload.length, 0, 3)
  bytes[3] = kind
  bytes[4] = flag
  bytes.writeUInt32BE(stream, 5)
  payload.copy(bytes, headerBytes)
  return bytes
}

const uint32 = (value: number): Buffer => {
  const bytes = Buffer.alloc(4)
  bytes.writeUInt32BE(value)
  return bytes
}

/** HPACK (RFC 7541) with the static table only, so that no state is kept between requests. */
function requestHeaders(scheme: 'http' | 'https', path: string, token: string | undefined): Buffer {
  const post = 0x83
  const schemeField = scheme === 'http' ? 0x86 : 0x87
  const pathName = 0x04
  const authorityName = 0x01
  // Index 31 of the static table. The first byte holds at most 15, and the second byte holds the remainder.
  const contentTypeName = [0x0f, 31 - 15]
  const newName = 0x00
  return Buffer.concat([
    Buffer.from([post, schemeField, pathName]),
    hpackText(path),
    Buffer.from([authorityName]),
    hpackText('etcd'),
    Buffer.from(contentTypeName),
    hpackText('application/grpc'),
    Buffer.from([newName]),
    hpackText('te'),
    hpackText('trailers'),
    ...(token === undefined ? [] : [Buffer.from([newName]), hpackText('token'), hpackText(token)]),
  ])
}

/** Encodes a string of up to 126 bytes, without Huffman coding. */
const hpackText = (text: string): Buffer => Buffer.from([text.length, ...Buffer.from(text)])

const grpcMessage = (message: Buffer): Buffer =>
  Buffer.concat([Buffer.from([0]), uint32(message.length), message])

/** A `PutRequest`: field 1 is the key, field 2 the value. */
const putRequest = (key: string, value: string): Buffer =>
  Buffer.concat([protobufText(1, key), protobufText(2, value)])

/** A `TxnRequest`: field 2 repeats for each operation, and field 2 of an operation is its `PutRequest`. */
const txnRequest = (keys: readonly string[], value: string): Buffer =>
  Buffer.concat(keys.map((key) => protobufBytes(2, protobufBytes(2, putRequest(key, value)))))

/** A `RangeRequest`: field 1 is the key. Without the field `serializable`, the read is linearizable. */
const rangeRequest = (key: string): Buffer => protobufText(1, key)

const protobufText = (field: number, text: string): Buffer =>
  protobufBytes(field, Buffer.from(text))

/** Encodes a length-delimited field of up to 16,383 bytes. */
function protobufBytes(field: number, bytes: Buffer): Buffer {
  const low = (bytes.length & 0x7f) | (bytes.length > 0x7f ? 0x80 : 0)
  const length = bytes.length > 0x7f ? [low, bytes.length >> 7] : [low]
  return Buffer.concat([Buffer.from([(field << 3) | 2, ...length]), bytes])
}
