/** Implements `ports/ImageArchives` with a Docker engine. */
import { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { pipeline } from 'node:stream/promises'
import type Docker from 'dockerode'
import { extract, type Pack, pack } from 'tar-stream'
import { JangadaError } from '../../base/errors.ts'
import type { BuildOptions, ImageArchives } from '../../ports/files/blobs.ts'
import { addEntry } from '../files/archive.ts'
import { BuildProgress } from './buildkit-progress.ts'
import type { DockerConnection } from './connection.ts'
import { faultDetails } from './errors.ts'
import { tagImage } from './images.ts'
import { bodyOf, jsonLines } from './streams.ts'

/** A line of the engine's response to a build or a load. */
interface EngineMessage {
  readonly id?: string
  readonly stream?: string
  readonly error?: string
  readonly aux?: string | { readonly ID?: string }
}

export function dockerArchives(connection: DockerConnection): ImageArchives {
  return {
    build: (context, options, signal) => build(connection, context, options, signal),
    pruneBuildCache: async (keptBytes) => {
      // dockerode's own method drops its options.
      const options = { 'keep-storage': Math.ceil(keptBytes) }
      const request = { method: 'POST', path: '/build/prune?', options }
      await connection.change(async (docker) => text(await openStream(docker, request)))
    },
    async *save(id, signal) {
      const request = { method: 'GET', path: `/images/${id}/get`, abortSignal: signal }
      yield* await connection.call((docker) => openStream(docker, request))
    },
    load: async (archive, name, signal, alias = name) => {
      let id: string | undefined
      const request = { path: '/images/load?', options: { quiet: true }, signal }
      for await (const { stream = '', error } of upload(
        connection,
        request,
        withoutImageNames(archive),
      )) {
        if (error !== undefined)
          throw new JangadaError('JGD_IMAGE_PULL', `cannot load ${name}: ${error}`, {
            details: faultDetails(error),
          })
        id ??= /^Loaded image ID: (\S+)/.exec(stream)?.[1]
      }
      if (id === undefined)
        throw new JangadaError('JGD_IMAGE_PULL', `the archive of ${name} has no image`)
      for (const each of new Set([alias, name])) await tagImage(connection, id, each)
    },
  }
}

/** The path of a layer or an image configuration, in either archive format (it changed in Docker 25). */
const imagePartPattern = /^(?:blobs\/sha256\/[0-9a-f]{64}|[0-9a-f]{64}(?:\.json|\/layer\.tar))$/
/** Before Docker 25, the second occurrence of a layer in an image is stored as a symbolic link to the first. */
const layerLinkPattern = /^\.\.\/[0-9a-f]{64}\/layer\.tar$/
const manifestName = 'manifest.json'
const manifestBytesMax = 2 ** 20
/** An image has at most 127 layers for each of its platforms. */
const partsMax = 10_000

/**
 * The engine gives a loaded image the names that its archive lists, and removes these names from other images. Any
 * `deploy` token is allowed to upload an archive, and could use those names to replace the image of a privileged unit.
 * So this function repacks the archive with only the layers, the configuration and a manifest without names. Throws
 * as `ImageArchives.load` does, and the errors of `archive`.
 */
export async function* withoutImageNames(
  archive: AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array> {
  const input = extract()
  const output = pack()
  const reading = pipeline(Readable.from(archive, { objectMode: false }), input)
  Promise.all([reading, copyImageParts(input, output)])
    .then(([, { manifest, copied }]) => {
      const image = imageOf(manifest)
      const missing = partsOf(image).find((part) => !copied.has(part))
      if (missing !== undefined)
        throw new JangadaError('JGD_IMAGE_MISSING', `the archive of the image lacks ${missing}`)
      addEntry(output, { name: manifestName }, JSON.stringify([image]))
      output.finalize()
    })
    .catch((error: unknown) => output.destroy(error as Error))
  try {
    yield* Readable.from(output) as AsyncIterable<Uint8Array>
  } finally {
    input.destroy()
  }
}

/** Resolves with the paths of the copied parts, and with the text of the manifest, which is not copied. */
async function copyImageParts(
  input: ReturnType<typeof extract>,
  output: Pack,
): Promise<{ readonly manifest: string; readonly copied: ReadonlySet<string> }> {
  let manifest = ''
  const copied = new Set<string>()
  for await (const entry of input) {
    const { name, type, size, linkname } = entry.header
    const isPart = imagePartPattern.test(name)
    const isLink = type === 'symlink' && layerLinkPattern.test(linkname ?? '')
    if (isPart && (type === 'file' || isLink)) copied.add(name)
    if (copied.size > partsMax) throw notOneImageError()
    if (isPart && type === 'file') await pipeline(entry, output.entry({ name, size }))
    else if (name === manifestName && size <= manifestBytesMax)
      manifest = await text(Readable.from(entry))
    else {
      if (isPart && isLink) addEntry(output, { name, type, linkname }, '')
      entry.resume()
    }
  }
  return { manifest, copied }
}

/** An entry of the manifest, without the names. Its fields are paths in the archive. */
interface ArchivedImage {
  readonly Config: string
  readonly Layers: readonly string[] | null
}

const partsOf = ({ Config, Layers }: ArchivedImage): string[] => [Config, ...(Layers ?? [])]

function imageOf(manifest: string): ArchivedImage {
  const isPart = (name: unknown): boolean => typeof name === 'string' && imagePartPattern.test(name)
  try {
    const images = JSON.parse(manifest) as [ArchivedImage]
    const [{ Config, Layers }] = images
    if (images.length === 1 && partsOf({ Config, Layers }).every(isPart)) return { Config, Layers }
  } catch {
    // The manifest is malformed.
  }
  throw notOneImageError()
}

const notOneImageError = (): JangadaError =>
  new JangadaError('JGD_IMAGE_PULL', 'this is not the archive of one image')

async function* build(
  connection: DockerConnection,
  context: AsyncIterable<Uint8Array>,
  options: BuildOptions,
  signal: AbortSignal,
): AsyncGenerator<string, string> {
  // Most nodes never build, and need not load HTTP/2.
  const { withBuildSession } = await import('./buildkit-session.ts')
  return yield* withBuildSession(connection, context, signal, (session) =>
    buildInSession(connection, session, options, signal),
  )
}

async function* buildInSession(
  connection: DockerConnection,
  session: string,
  { args, labels, target, usesCache }: BuildOptions,
  signal: AbortSignal,
): AsyncGenerator<string, string> {
  const options = {
    version: '2',
    remote: 'client-session',
    session,
    buildargs: JSON.stringify(args),
    labels: JSON.stringify(labels),
    target,
    nocache: !usesCache,
  }
  const progress = new BuildProgress()
  let imageId: string | undefined
  // dockerode would repeat the options as the body, and the engine holds its output back while a body is unread.
  const file = Buffer.alloc(0)
  const request = { method: 'POST', path: '/build?', options, file, abortSignal: signal }
  const response = await connection.call((docker) => openStream(docker, request))
  for await (const { id, aux, error } of jsonLines(response) as AsyncIterable<EngineMessage>) {
    if (error !== undefined) throw new JangadaError('JGD_BUILD_FAILED', error)
    if (typeof aux === 'string') yield* progress.linesOf(Buffer.from(aux, 'base64'))
    else if (id === 'moby.image.id') imageId = aux?.ID
  }
  if (imageId !== undefined) return imageId
  throw new JangadaError(
    'JGD_BUILD_FAILED',
    'the container engine ended the build without an image',
  )
}

/** Sends an archive and yields the engine's messages. An error from `archive` aborts the request and is rethrown. */
async function* upload(
  connection: DockerConnection,
  {
    signal,
    ...request
  }: {
    readonly path: string
    readonly options: Record<string, unknown>
    readonly signal: AbortSignal
  },
  archive: AsyncIterable<Uint8Array>,
): AsyncGenerator<EngineMessage> {
  const file = Readable.from(archive, { objectMode: false })
  const failure = new AbortController()
  file.on('error', (error) => failure.abort(error))
  const abortSignal = AbortSignal.any([signal, failure.signal])
  try {
    const response = await connection.call((docker) =>
      openStream(docker, { ...request, method: 'POST', file, abortSignal }),
    )
    yield* jsonLines(response) as AsyncIterable<EngineMessage>
  } finally {
    file.destroy()
    failure.signal.throwIfAborted()
  }
}

/** Sends a raw request, because dockerode's own methods for these requests either cannot be aborted or need gRPC. */
const openStream = (
  docker: Docker,
  request: Parameters<Docker['modem']['dial']>[0],
): Promise<AsyncIterable<Uint8Array>> =>
  new Promise((resolve, reject) => {
    const options = { ...request, isStream: true, statusCodes: { 200: true } }
    docker.modem.dial(options, (error, response) => {
      if (error) reject(error)
      else resolve(bodyOf(response))
    })
  })
