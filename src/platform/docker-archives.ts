/** Implements `ports/ImageArchives` with a Docker engine. */
import { Readable } from 'node:stream'
import type Docker from 'dockerode'
import { dockerfileEntry } from '../base/blobs.ts'
import { JangadaError } from '../base/errors.ts'
import type { BuildOptions, ImageArchives } from '../ports/blobs.ts'
import { BuildProgress } from './buildkit-progress.ts'
import type { DockerConnection } from './docker-connection.ts'
import { jsonLines } from './docker-streams.ts'

/** One line of the engine's answer to a build or a load. */
interface EngineMessage {
  readonly id?: string
  readonly stream?: string
  readonly error?: string
  readonly aux?: string | { readonly ID?: string }
}

export function dockerArchives(connection: DockerConnection): ImageArchives {
  return {
    build: (context, options, signal) => build(connection, context, options, signal),
    async *save(id, signal) {
      const request = { method: 'GET', path: `/images/${id}/get`, abortSignal: signal }
      yield* await connection.call((docker) => openStream(docker, request))
    },
    load: async (archive, name, signal) => {
      let id: string | undefined
      const request = { path: '/images/load?', options: { quiet: true }, signal }
      for await (const { stream = '', error } of upload(connection, request, archive)) {
        if (error !== undefined)
          throw new JangadaError('JGD_IMAGE_PULL', `cannot load ${name}: ${error}`)
        id ??= /^Loaded image ID: (\S+)/.exec(stream)?.[1]
      }
      const loaded = id
      if (loaded === undefined)
        throw new JangadaError('JGD_IMAGE_PULL', `the blob of ${name} has no image`)
      const colon = name.lastIndexOf(':')
      const parts = { repo: name.slice(0, colon), tag: name.slice(colon + 1) }
      await connection.change((docker) => docker.getImage(loaded).tag(parts))
    },
  }
}

/**
 * BuildKit normally talks back to its client over gRPC, for files and for registry logins. It needs no such session
 * when the context is an archive and the base images are present.
 */
async function* build(
  connection: DockerConnection,
  context: AsyncIterable<Uint8Array>,
  { args, labels, target, usesCache }: BuildOptions,
  signal: AbortSignal,
): AsyncGenerator<string, string> {
  const options = {
    version: '2',
    dockerfile: dockerfileEntry,
    buildargs: JSON.stringify(args),
    labels: JSON.stringify(labels),
    target,
    nocache: !usesCache,
  }
  const progress = new BuildProgress()
  let imageId: string | undefined
  for await (const { id, aux, error } of upload(
    connection,
    { path: '/build?', options, signal },
    context,
  )) {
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

/** Sends an archive and yields the engine's messages. An error of `archive` ends the request, and is thrown. */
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
    const answer = await connection.call((docker) =>
      openStream(docker, { ...request, method: 'POST', file, abortSignal }),
    )
    yield* jsonLines(answer) as AsyncIterable<EngineMessage>
  } finally {
    file.destroy()
    failure.signal.throwIfAborted()
  }
}

/** dockerode's own methods for these requests cannot be aborted, or need gRPC. */
const openStream = (
  docker: Docker,
  request: Parameters<Docker['modem']['dial']>[0],
): Promise<AsyncIterable<Uint8Array>> =>
  new Promise((resolve, reject) => {
    const options = { ...request, isStream: true, statusCodes: { 200: true } }
    docker.modem.dial(options, (error, answer) => {
      if (error) reject(error)
      else resolve(answer as AsyncIterable<Uint8Array>)
    })
  })
