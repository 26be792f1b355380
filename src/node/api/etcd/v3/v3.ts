/** etcd's v3 API: over gRPC, and over the JSON gateway, which has the same methods and messages. */
import { grpcCodes, type GrpcError } from '../../../../base/protocols/grpc.ts'
import { cutText } from '../../../../base/text/text.ts'
import type { EtcdAccess } from '../access.ts'
import {
  type EtcdApi,
  type EtcdContext,
  type HttpRequest,
  type HttpResponse,
  jsonResponse,
  textResponse,
} from '../exchange.ts'
import { V3Node } from './call.ts'
import { binaryCodec, jsonCodec } from './codecs.ts'
import { runStream, runUnary } from './dispatch.ts'
import { toGrpcError, unsupportedError } from './errors.ts'
import { methods, refusalOf } from './methods.ts'

const byGrpcPath = new Map(methods.map((method) => [`/etcdserverpb.${method.name}`, method]))
const byGatewayPath = new Map(
  methods.flatMap((method) => method.paths.map((path) => [path, method])),
)
const pathLengthMax = 100
const jsonHeaders = { 'Content-Type': 'application/json' }

/** `http` answers the paths under `/v3/`, `/v3beta/` and `/v3alpha/`. */
export function createV3(context: EtcdContext, access: EtcdAccess): EtcdApi {
  const node = new V3Node(context, access)
  return {
    isStream: (path) => byGrpcPath.get(path)?.kind === 'stream',
    unary: ({ path, client }, request) => {
      const method = byGrpcPath.get(path)
      if (method?.kind !== 'unary') return Promise.reject(unknownMethodError(path))
      return runUnary({ node, client, codec: binaryCodec }, method, request)
    },
    stream: ({ path, client, requiresLeader }, requests, signal) => {
      const method = byGrpcPath.get(path)
      if (method?.kind !== 'stream') throw unknownMethodError(path)
      const exchange = { node, client, codec: binaryCodec }
      return runStream(exchange, method, requests, { signal, requiresLeader })
    },
    http: (request) =>
      answerGateway(node, request).catch((error: unknown) => {
        const { code, message } = toGrpcError(error, context.log)
        return jsonResponse(httpStatuses[code] ?? 500, { error: message, message, code })
      }),
  }
}

const unknownMethodError = (path: string): GrpcError =>
  refusalOf(path) ?? unsupportedError(`unknown method ${cutText(path, pathLengthMax)}`)

async function answerGateway(node: V3Node, request: HttpRequest): Promise<HttpResponse> {
  const { path, client, body, signal } = request
  const method = byGatewayPath.get(path.slice(path.indexOf('/', 1) + 1))
  if (method === undefined) {
    const refusal = refusalOf(path)
    if (refusal !== undefined) throw refusal
    return textResponse(404, 'Not Found')
  }
  if (request.method !== 'POST') return textResponse(405, 'Method Not Allowed')
  const exchange = { node, client, codec: jsonCodec }
  if (method.kind === 'unary') {
    return { status: 200, headers: jsonHeaders, body: await runUnary(exchange, method, body) }
  }
  const results = runStream(exchange, method, splitObjects(body), { signal, requiresLeader: false })
  // An error before the first result gets an HTTP status. With status 200, Patroni would conclude from a failed
  // keep-alive that its lease has expired.
  const first = await results.next()
  return { status: 200, headers: jsonHeaders, body: linesOf(node, first, results) }
}

const openingBrace = 0x7b
const closingBrace = 0x7d
/** No JSON whitespace character has a higher byte value. */
const space = 0x20

/**
 * Splits the body of a stream into its requests, which are concatenated JSON objects. Inside one request, a `{` never
 * directly follows a `}`, so that pair marks a boundary.
 */
function* splitObjects(body: Uint8Array): Generator<Uint8Array> {
  let start = 0
  for (let at = body.indexOf(closingBrace); at >= 0; at = body.indexOf(closingBrace, at + 1)) {
    let next = at + 1
    while (next < body.length && body[next]! <= space) next += 1
    if (body[next] !== openingBrace) continue
    yield body.subarray(start, at + 1)
    start = at + 1
  }
  yield body.subarray(start)
}

async function* linesOf(
  { context }: V3Node,
  first: IteratorResult<string>,
  results: AsyncIterable<string>,
): AsyncGenerator<string> {
  if (first.done === true) return
  try {
    yield `{"result":${first.value}}\n`
    for await (const result of results) yield `{"result":${result}}\n`
  } catch (error) {
    const { code, message } = toGrpcError(error, context.log)
    const fields = { grpc_code: code, http_code: httpStatuses[code] ?? 500, message }
    yield `${JSON.stringify({ error: fields })}\n`
  }
}

/** The same as in grpc-gateway 1, which etcd 3.4 uses. */
const httpStatuses: Readonly<Record<number, number>> = {
  [grpcCodes.invalidArgument]: 400,
  [grpcCodes.outOfRange]: 400,
  [grpcCodes.unauthenticated]: 401,
  [grpcCodes.permissionDenied]: 403,
  [grpcCodes.notFound]: 404,
  [grpcCodes.failedPrecondition]: 412,
  [grpcCodes.resourceExhausted]: 429,
  [grpcCodes.unimplemented]: 501,
  [grpcCodes.unavailable]: 503,
}
