/**
 * Gives BuildKit the Dockerfile and the context of one build. Only a session can keep the two apart: `COPY .` would copy
 * a Dockerfile that comes in an archive (`findings/buildkit-ignores-dockerignore-in-an-archive.sh`).
 *
 * In a session, the engine calls its client with gRPC. The calls are those of moby/buildkit (`session/filesync`), and the
 * packets those of tonistiigi/fsutil (`types/wire.proto`). Tried with Docker 20.10, 26.1 and 28.5.
 */
import { randomUUID } from 'node:crypto'
import {
  type IncomingHttpHeaders,
  performServerHandshake,
  type ServerHttp2Stream,
} from 'node:http2'
import { addAbortSignal, type Duplex, Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { pipeline } from 'node:stream/promises'
import { BinaryReader, BinaryWriter, WireType } from '@bufbuild/protobuf/wire'
import { extract, type Header } from 'tar-stream'
import { describeError, JangadaError } from '../../base/errors.ts'
import {
  encodeGrpcMessage,
  grpcCodes,
  GrpcError,
  grpcFrame,
  GrpcFrameReader,
} from '../../base/protocols/grpc.ts'
import { blobEntriesMax, dockerfileEntry } from '../../base/units/blobs.ts'
import type { DockerConnection } from './connection.ts'

const healthCall = '/grpc.health.v1.Health/Check'
const copyCall = '/moby.filesync.v1.FileSync/DiffCopy'
/** A `HealthCheckResponse` with the status `SERVING`. */
const serving = Uint8Array.of(0x08, 1)

const packetTypes = { stat: 0, request: 1, data: 2, finish: 3, error: 4 } as const
const packetFields = { type: 1, stat: 2, id: 3, data: 4 } as const
const statFields = { path: 1, mode: 2, size: 5, time: 6, linkName: 7 } as const
/** The bits of Go's `fs.FileMode`. */
const typeBits: Partial<Record<string, number>> = { file: 0, directory: 2 ** 31, symlink: 2 ** 27 }

const ignoreFile = '.dockerignore'
const dockerfileBytesMax = 2 ** 20
const packetBytesMax = 2 ** 20
/** BuildKit asks for each file's content. So that these round trips overlap, some small files wait in memory. */
const smallFiles = { bytesMax: 65_536, countMax: 128 }

type Chunks = AsyncIterable<Uint8Array>

interface ContextFile {
  readonly header: Pick<Header, 'name' | 'type' | 'mode' | 'size' | 'linkname'>
  readonly content: Chunks
}

type Files = AsyncIterable<ContextFile>

/** BuildKit cannot store a file, for example on a full disk. The message is BuildKit's. */
class StoreError extends JangadaError {
  constructor(message: string) {
    super('JGD_BUILD_FAILED', message)
  }
}

/**
 * Runs `build` with the id of a session, in which the Dockerfile is named `Dockerfile`. `archive` is as in
 * `ImageArchives.build`. Throws the errors of `archive`, else those of `build`, else JGD_BUILD_FAILED for a malformed archive.
 */
export async function* withBuildSession<Line, Result>(
  connection: DockerConnection,
  archive: AsyncIterable<Uint8Array>,
  signal: AbortSignal,
  build: (session: string) => AsyncGenerator<Line, Result>,
): AsyncGenerator<Line, Result> {
  const failure = new AbortController()
  const readFiles = (): Files => filesOf(reportingErrors(archive, failure))
  let socket: Duplex | undefined
  let storeError: StoreError | undefined
  try {
    const dockerfile = await readDockerfile(readFiles(), signal)
    const id = randomUUID()
    socket = addAbortSignal(signal, await connect(connection, id, signal))
    serveSession(socket, dockerfile, readFiles, (error) => {
      if (error instanceof StoreError) storeError ??= error
    })
    return yield* build(id)
  } catch (error) {
    // When BuildKit cannot store a file, two of its tasks fail, and the build ends with the error of the faster one.
    const lacksCause = describeError(error).includes('walker is closed')
    throw failure.signal.reason ?? (lacksCause ? storeError : undefined) ?? error
  } finally {
    socket?.destroy()
  }
}

async function* reportingErrors(archive: Chunks, failure: AbortController): Chunks {
  try {
    yield* archive
  } catch (error) {
    failure.abort(error)
    throw error
  }
}

function serveSession(
  socket: Duplex,
  dockerfile: Buffer,
  readFiles: () => Files,
  onStreamError: (error: Error) => void,
): void {
  const serve = async (stream: ServerHttp2Stream, headers: IncomingHttpHeaders): Promise<void> => {
    if (headers[':path'] === healthCall) return send(stream, serving)
    // BuildKit also asks for logins, and goes on without.
    if (headers[':path'] !== copyCall) throw new GrpcError(grpcCodes.unimplemented, 'unknown call')
    if (headers['dir-name'] === 'dockerfile') {
      const header = { name: 'Dockerfile', type: 'file', mode: 0o644, linkname: '' } as const
      const content = Readable.from([dockerfile])
      return copyFiles(stream, [{ header: { ...header, size: dockerfile.length }, content }])
    }
    // Each build first asks for `.dockerignore` alone. Otherwise, files that BuildKit has not asked for do no harm.
    const onlyName = headers['followpaths'] === ignoreFile ? ignoreFile : undefined
    return copyFiles(stream, contextOf(readFiles(), onlyName))
  }
  // BuildKit sends a header for each path that the Dockerfile copies.
  const session = performServerHandshake(socket, { maxHeaderListPairs: 10_000 })
  socket.on('error', ignoreError)
  session.on('error', ignoreError)
  session.on('stream', (stream, headers) => {
    stream.on('error', onStreamError)
    void answer(stream, () => serve(stream, headers))
  })
}

/** The build reports a broken session. */
const ignoreError = (): void => undefined

/** A new shared key keeps BuildKit from reusing files of an earlier session that have the same size and time. */
function connect(connection: DockerConnection, id: string, signal: AbortSignal): Promise<Duplex> {
  const request = {
    method: 'POST',
    path: '/session',
    hijack: true,
    // Without a body, dockerode would send the end of a chunked one into the session.
    file: Buffer.alloc(0),
    headers: {
      Upgrade: 'h2c',
      'X-Docker-Expose-Session-Uuid': id,
      'X-Docker-Expose-Session-Sharedkey': id,
      'X-Docker-Expose-Session-Grpc-Method': copyCall,
    },
    statusCodes: { 200: true },
    abortSignal: signal,
  }
  return connection.call(
    (docker) =>
      new Promise((resolve, reject) => {
        docker.modem.dial(request, (error, socket) =>
          error ? reject(error) : resolve(socket as Duplex),
        )
      }),
  )
}

const malformedError = (problem: string): JangadaError =>
  new JangadaError('JGD_BUILD_FAILED', `the archive of the build ${problem}`)

/** Skips the content that the caller has not read. Throws JGD_BUILD_FAILED, also for an error of `archive`. */
async function* filesOf(archive: Chunks): AsyncGenerator<ContextFile> {
  const input = extract()
  const reading = pipeline(archive, input)
  reading.catch(ignoreError)
  let count = 0
  try {
    for await (const entry of input) {
      const { header } = entry
      if (typeBits[header.type] === undefined) throw new Error(`${header.name} is a ${header.type}`)
      if (header.type !== 'file' && header.size > 0) throw new Error(`${header.name} has a size`)
      if (count++ > blobEntriesMax) throw new Error('it has too many files')
      yield { header, content: entry as Chunks }
      entry.resume()
    }
    await reading
  } catch (error) {
    throw malformedError(`is invalid: ${describeError(error)}`)
  }
}

/** Reads to the end of the archive, because damage shows only there. */
async function readDockerfile(files: Files, signal: AbortSignal): Promise<Buffer> {
  let dockerfile: Buffer | undefined
  for await (const { header, content } of files) {
    signal.throwIfAborted()
    if (dockerfile !== undefined) continue
    if (header.name !== dockerfileEntry) break
    if (header.size > dockerfileBytesMax)
      throw malformedError(`has a Dockerfile of more than ${dockerfileBytesMax} bytes`)
    dockerfile = await buffer(content)
  }
  if (dockerfile === undefined) throw malformedError(`does not begin with ${dockerfileEntry}`)
  return dockerfile
}

/** The files without the Dockerfile. With `onlyName`, at most the file of that name. */
async function* contextOf(files: Files, onlyName: string | undefined): Files {
  for await (const file of files) {
    const { name } = file.header
    if (name !== dockerfileEntry && name === (onlyName ?? name)) yield file
  }
}

/** Never rejects. */
async function answer(stream: ServerHttp2Stream, serve: () => Promise<void>): Promise<void> {
  if (stream.destroyed) return
  stream.respond({ ':status': 200, 'content-type': 'application/grpc' }, { waitForTrailers: true })
  const status = await serve().then(
    () => ({ 'grpc-status': grpcCodes.ok }),
    (error: unknown) => ({
      'grpc-status': error instanceof GrpcError ? error.code : grpcCodes.internal,
      'grpc-message': encodeGrpcMessage(describeError(error)),
    }),
  )
  stream.once('wantTrailers', () => stream.sendTrailers(status))
  stream.resume().end()
}

/** Resolves when the message has left, and rejects if the stream is closed. */
const send = (stream: ServerHttp2Stream, message: Uint8Array): Promise<void> =>
  new Promise((resolve, reject) => {
    stream.write(grpcFrame(message), (error) => (error ? reject(error) : resolve()))
  })

/** Announces each file, and sends its content when BuildKit asks for it. A file's id is its position. */
async function copyFiles(
  stream: ServerHttp2Stream,
  files: Files | Iterable<ContextFile>,
): Promise<void> {
  // The archive has no times. With a fixed one, a changed file of the same size would keep its ETag in most web servers,
  // and BuildKit would not ask for a file that an earlier call has sent. BuildKit's cache ignores the time.
  const timeNs = BigInt(Date.now()) * 1_000_000n
  /** Each file that BuildKit has yet to ask for. */
  const requests = new Map<number, () => void>()
  const finished = readRequests(stream, requests)
  // Then `send` rejects.
  stream.once('close', () => requests.forEach((resolve) => resolve()))
  const sendFile = async (
    id: number,
    header: ContextFile['header'],
    content: Chunks | Uint8Array[],
  ) => {
    if (header.type !== 'file') return send(stream, statPacket(header, timeNs))
    const requested = new Promise<void>((resolve) => requests.set(id, resolve))
    await send(stream, statPacket(header, timeNs))
    await requested
    for await (const chunk of content)
      if (chunk.length > 0) await send(stream, dataPacket(id, chunk))
    await send(stream, dataPacket(id, new Uint8Array()))
  }
  const waiting: Promise<void>[] = []
  let id = -1
  for await (const { header, content } of files) {
    id += 1
    const isSmall = header.size <= smallFiles.bytesMax
    const sent = sendFile(id, header, isSmall ? [await buffer(content)] : content)
    sent.catch(ignoreError)
    waiting.push(sent)
    if (!isSmall) await sent
    if (waiting.length > smallFiles.countMax) await waiting.shift()
  }
  await send(stream, packet(packetTypes.stat).finish())
  await finished
  await send(stream, packet(packetTypes.finish).finish())
}

/** Resolves when BuildKit has all files, or the stream has closed. */
function readRequests(stream: ServerHttp2Stream, requests: Map<number, () => void>): Promise<void> {
  const frames = new GrpcFrameReader(packetBytesMax)
  return new Promise((resolve) => {
    stream.once('close', resolve)
    stream.on('data', (chunk: Buffer) => {
      try {
        for (const { type, id, data } of frames.read(chunk).map(parsePacket)) {
          // BuildKit reports its error once the stream has ended.
          if (type === packetTypes.error) throw new StoreError(Buffer.from(data).toString())
          if (type === packetTypes.finish) resolve()
          if (type !== packetTypes.request) continue
          requests.get(id)?.()
          requests.delete(id)
        }
      } catch (error) {
        stream.destroy(error as Error)
      }
    })
  })
}

interface Packet {
  type: number
  id: number
  data: Uint8Array
}

function parsePacket(message: Uint8Array): Packet {
  const parsed: Packet = { type: 0, id: 0, data: new Uint8Array() }
  const reader = new BinaryReader(message)
  while (reader.pos < reader.len) {
    const [field, wireType] = reader.tag()
    if (field === packetFields.type) parsed.type = reader.uint32()
    else if (field === packetFields.id) parsed.id = reader.uint32()
    else if (field === packetFields.data) parsed.data = reader.bytes()
    else reader.skip(wireType)
  }
  return parsed
}

const packet = (type: number): BinaryWriter =>
  new BinaryWriter().tag(packetFields.type, WireType.Varint).uint32(type)

/** Root owns the file. */
function statPacket(
  { name, type, mode, size, linkname }: ContextFile['header'],
  timeNs: bigint,
): Uint8Array {
  const writer = packet(packetTypes.stat).tag(packetFields.stat, WireType.LengthDelimited).fork()
  writer.tag(statFields.path, WireType.LengthDelimited).string(name.replace(/\/$/, ''))
  writer.tag(statFields.mode, WireType.Varint).uint32((typeBits[type] ?? 0) + (mode & 0o777))
  writer.tag(statFields.size, WireType.Varint).int64(size)
  writer.tag(statFields.time, WireType.Varint).int64(timeNs)
  if (type === 'symlink') writer.tag(statFields.linkName, WireType.LengthDelimited).string(linkname)
  return writer.join().finish()
}

/** Empty `data` ends the file. */
function dataPacket(id: number, data: Uint8Array): Uint8Array {
  const writer = packet(packetTypes.data).tag(packetFields.id, WireType.Varint).uint32(id)
  return writer.tag(packetFields.data, WireType.LengthDelimited).bytes(data).finish()
}
