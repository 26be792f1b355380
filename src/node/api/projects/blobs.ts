/** Uploads blobs (archives that the cluster stores by their SHA-256), and builds container images from them. */
import * as Type from 'typebox'
import { architectures } from '../../../base/machines/architecture.ts'
import { describeError, isJangadaError, JangadaError } from '../../../base/errors.ts'
import { isSha256 } from '../../../base/machines/image-manifest.ts'
import { dockerfileEntry } from '../../../base/units/blobs.ts'
import { digest as digestSchema, text } from '../../../core/records/fields.ts'
import { blobBytesMax } from '../../blobs/blob-files.ts'
import type { BuildRequest, BuiltImage } from '../../blobs/builds.ts'
import { auditOutcome } from '../audited.ts'
import type { ApiContext } from '../context.ts'
import { badRequest } from '../errors.ts'
import { permissionsOf, type ApiRequest, type Route, route, asByteStream } from '../route.ts'
import { readUpload } from '../upload.ts'
import {
  blobExistsSchema,
  blobStoredSchema,
  type BuildLine,
  buildLineSchema,
} from './response-schemas.ts'
import { jsonLines } from '../responses.ts'

const texts = Type.Record(text, Type.String({ maxLength: 65_536 }), { maxProperties: 256 })
const buildSchema = Type.Object({
  context: Type.With(digestSchema, {
    description: `The blob with a tar archive: the Dockerfile as ${dockerfileEntry}, then the files, directories and symbolic links of the context, in the order of tar --sort=name, and without ./ before their names.`,
  }),
  args: texts,
  labels: texts,
  target: text,
  baseImages: Type.Array(text, { maxItems: 64 }),
  usesCache: Type.Boolean(),
  pullsAlways: Type.Boolean(),
  architecture: Type.Optional(
    Type.Enum(architectures, { description: 'A node of another architecture refuses the build.' }),
  ),
})

export function requireBlobStore({ blobs }: ApiContext): NonNullable<ApiContext['blobs']> {
  if (blobs !== undefined) return blobs
  throw new JangadaError('JGD_NOT_FOUND', 'this node stores no blobs')
}

function requireDigest(digest: string): string {
  if (isSha256(digest)) return digest
  throw badRequest('the name of a blob is its SHA-256, in 64 lower-case hex digits')
}

export const blobRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/v1/blobs/:digest',
    access: 'deploy',
    allowsLimitedTokens: 'project',
    schema: {
      operationId: 'checkBlob',
      summary: 'Whether the cluster has a blob',
      responses: { 200: blobExistsSchema },
    },
    handler: async ({ params: { digest } }) => ({
      exists: await requireBlobStore(context).exists(requireDigest(digest)),
    }),
  }),
  route({
    method: 'PUT',
    url: '/v1/blobs/:digest',
    access: 'deploy',
    allowsLimitedTokens: 'project',
    bodyFormat: 'bytes',
    schema: {
      operationId: 'putBlob',
      summary: 'Stores a blob. It is removed after an hour, unless a project or a unit uses it',
      responses: { 200: blobStoredSchema },
    },
    handler: async ({ params: { digest }, body }) => {
      const chunks = asByteStream(body)
      if (chunks === undefined) throw badRequest('send the blob as application/octet-stream')
      const blobs = requireBlobStore(context)
      const expected = requireDigest(digest)
      return readUpload(chunks, blobBytesMax, async (upload) => ({
        digest: await blobs.receive(upload, expected),
      }))
    },
  }),
  route({
    method: 'POST',
    url: '/v1/builds',
    access: 'deploy',
    allowsLimitedTokens: 'project',
    auditsOutcomeLater: true,
    schema: {
      operationId: 'buildImage',
      summary: 'Builds an image and stores it as a blob; responds with JSON lines',
      description: 'Needs the permission `privileged`.',
      body: buildSchema,
      responses: {
        200: jsonLines(buildLineSchema, 'The output of the build, and then its result.'),
      },
    },
    handler: (request, reply) => {
      requireMayBuild(request)
      return reply.type('application/x-ndjson').stream(buildLines(context, request.body, request))
    },
  }),
]

/**
 * The engine fetches the remote sources of a build from the network of its machine, and the build can print them. No
 * check of the Dockerfile finds all sources: arguments, the triggers of base images and frontends can name them too.
 */
function requireMayBuild({ caller }: ApiRequest): void {
  const { isPrivileged, limits } = permissionsOf(caller)
  if (isPrivileged) return
  const command = 'jangada token add --scope deploy --privileged'
  const project = limits?.project === undefined ? '' : ` --project ${limits.project}`
  throw new JangadaError(
    'JGD_FORBIDDEN',
    'a build can send requests from the network of its machine: you may not build images',
    {
      hint: `push the image to a registry, or use a token that may: ${command}${project}`,
    },
  )
}

/** The build proceeds only as fast as the client reads its output. */
async function* buildLines(
  context: ApiContext,
  body: BuildRequest,
  request: ApiRequest,
): AsyncGenerator<string> {
  let next = Promise.withResolvers<{ readonly line: BuildLine; readonly onSent?: () => void }>()
  const ended = new AbortController()
  const print = (output: string): Promise<void> =>
    new Promise((onSent) => {
      if (ended.signal.aborted) onSent()
      else next.resolve({ line: { output }, onSent })
    })
  const build =
    context.builds?.run(
      body,
      print,
      AbortSignal.any([request.client.disconnectSignal, ended.signal]),
    ) ?? Promise.reject(new JangadaError('JGD_NOT_FOUND', 'this node builds no images'))
  const end = async (result: BuiltImage | JangadaError): Promise<void> => {
    const isBuilt = !(result instanceof JangadaError)
    await auditOutcome(context, request, isBuilt ? 'ok' : result.code)
    next.resolve({ line: isBuilt ? result : { error: result.toBody() } })
  }
  void build.catch(toBuildError).then(end)
  let sent: (() => void) | undefined
  try {
    do {
      const { line, onSent } = await next.promise
      next = Promise.withResolvers()
      sent = onSent
      yield `${JSON.stringify(line)}\n`
      sent?.()
    } while (sent !== undefined)
  } finally {
    ended.abort()
    sent?.()
  }
}

const toBuildError = (error: unknown): JangadaError =>
  isJangadaError(error) ? error : new JangadaError('JGD_BUILD_FAILED', describeError(error))
