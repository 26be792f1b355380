/**
 * Chooses the node that a command talks to, and the credentials. Options override environment variables, which override
 * the current context (a saved endpoint with its credentials). `docs/reference/command-line.md` has the rules for users.
 */
import { formatBearer, parseToken, rootNeedsNoToken } from '../../core/trust/token-text.ts'
import type { Failover, HttpClient, NodeTarget } from '../../ports/network/http-client.ts'
import { type GlobalArguments, usageError } from './command.ts'
import {
  currentContextName,
  localContext,
  readAddresses,
  readContext,
  saveAddresses,
} from './contexts/saved-contexts.ts'
import { readToken } from './token-file.ts'

export type ConnectionArguments = Pick<
  GlobalArguments,
  'environment' | 'context' | 'endpoint' | 'token-file'
>

export interface Connection {
  readonly chosenBy:
    | '--endpoint'
    | '--context'
    | '$JANGADA_ENDPOINT'
    | '$JANGADA_CONTEXT'
    | 'jangada context use'
    | 'default'
  /** Undefined if an endpoint was given instead of a context. */
  readonly context: string | undefined
  /** Undefined for the socket of this machine's node. */
  readonly endpoint: string | undefined
  readonly token: string | undefined
}

/** Rejects with JGD_USAGE, or with JGD_NOT_FOUND for an unknown context. Never falls back to another node. */
export async function chooseConnection(args: ConnectionArguments): Promise<Connection> {
  const chosen = await chooseNode(args)
  const hasOption = args['token-file'] !== undefined
  // With `--context`, ignore credentials in environment variables. They may belong to another cluster, and a socket
  // connection would not detect that, because it does not verify the cluster's CA.
  if (chosen.chosenBy === '--context' && !hasOption) return chosen
  return { ...chosen, token: (await readToken(args)) ?? chosen.token }
}

/**
 * Chooses the endpoint. The result has credentials only if a context was chosen, so the credentials of a context are
 * never sent to another endpoint.
 */
export async function chooseNode(args: ConnectionArguments): Promise<Connection> {
  const { defaults, configFiles } = args.environment
  const byContext = async (name: string, chosenBy: Connection['chosenBy']): Promise<Connection> => {
    const { endpoint, token } = await readContext(configFiles, name)
    return { chosenBy, context: name, endpoint, token }
  }
  for (const [{ endpoint, context }, endpointSource, contextSource] of [
    [args, '--endpoint', '--context'],
    [defaults, '$JANGADA_ENDPOINT', '$JANGADA_CONTEXT'],
  ] as const) {
    if (endpoint !== undefined && context !== undefined) {
      throw usageError(
        `${endpointSource} and ${contextSource} exclude each other`,
        'use one of them',
      )
    }
    if (context !== undefined) return byContext(context, contextSource)
    if (endpoint !== undefined) {
      return { chosenBy: endpointSource, context: undefined, endpoint, token: undefined }
    }
  }
  const current = await currentContextName(configFiles)
  return byContext(current, current === localContext.name ? 'default' : 'jangada context use')
}

/** Throws JGD_USAGE when the endpoint or the token is not valid. Does not connect until a request is sent. */
export function openConnection(
  { defaults, openNode }: GlobalArguments['environment'],
  { endpoint, token }: Connection,
  failover?: Failover,
): HttpClient {
  const target = targetOf(endpoint, token, defaults.socketPath, defaults.ports.api)
  return openNode(
    target.kind === 'socket' || failover === undefined ? target : { ...target, failover },
  )
}

/** Only a saved context uses other nodes. With `--endpoint`, the user wants exactly that node. */
async function failoverOf(
  { configFiles }: GlobalArguments['environment'],
  { context: name, endpoint }: Connection,
): Promise<Failover | undefined> {
  if (name === undefined || endpoint === undefined) return undefined
  return {
    known: await readAddresses(configFiles, { name, endpoint }),
    onChange: (known) => saveAddresses(configFiles, { name, endpoint }, known),
  }
}

/**
 * Opens the connection of a command. If the user works with contexts, the client prints the chosen context or endpoint
 * on standard error before the first request that may change something.
 */
export async function connect(
  args: ConnectionArguments & Pick<GlobalArguments, 'json'>,
): Promise<HttpClient> {
  const { environment } = args
  const connection = await chooseConnection(args)
  const client = openConnection(environment, connection, await failoverOf(environment, connection))
  // Print no notice with --json, because a program parses standard error.
  let notice = args.json ? undefined : await noticeOf(args, connection)
  return {
    request: (request) => {
      if (request.method !== 'GET' && notice !== undefined) {
        environment.stderr(`${notice}\n`)
        notice = undefined
      }
      return client.request(request)
    },
  }
}

async function noticeOf(
  { environment }: ConnectionArguments,
  { chosenBy, context, endpoint }: Connection,
): Promise<string | undefined> {
  if (chosenBy === 'default' || chosenBy === '--endpoint') return undefined
  if (context !== undefined) return `Using the context ${context} (${endpoint ?? 'this machine'})`
  const current = await currentContextName(environment.configFiles)
  if (current === localContext.name) return undefined
  return `Using $JANGADA_ENDPOINT (${endpoint}), not the context ${current}`
}

/**
 * Parses the endpoint and the token. Without an endpoint, the target is the node on this machine. Throws
 * JGD_USAGE.
 */
export function targetOf(
  endpoint: string | undefined,
  token: string | undefined,
  socketPath: string,
  apiPort: number,
): NodeTarget {
  const path = endpoint === undefined ? socketPath : /^unix:\/\/(\/.+)$/.exec(endpoint)?.[1]
  const accessHint = 'on a machine of the cluster: jangada token add NAME --scope read'
  const parsed = token === undefined ? undefined : parseToken(token)
  if (token !== undefined && parsed?.use !== 'api') {
    throw usageError(
      'the token is not a complete API token; API tokens begin with A1.',
      path === undefined ? accessHint : rootNeedsNoToken,
    )
  }
  if (path !== undefined) {
    return { kind: 'socket', path, ...(parsed && { bearer: formatBearer(parsed) }) }
  }
  const address = addressOf(endpoint, apiPort)
  if (parsed === undefined) {
    throw usageError(
      'an https endpoint needs an API token in --token-file or $JANGADA_TOKEN',
      accessHint,
    )
  }
  return { kind: 'tls', ...address, pin: parsed.pin, bearer: formatBearer(parsed) }
}

function addressOf(
  endpoint: string | undefined,
  apiPort: number,
): { readonly host: string; readonly port: number } {
  const match = /^(?:https:\/\/)?(\[[0-9a-fA-F:]+\]|[^/:@\s]+)(?::(\d{1,5}))?\/?$/.exec(
    endpoint ?? '',
  )
  const host = match?.[1]
  const port = Number(match?.[2] ?? apiPort)
  if (host === undefined || port > 65_535) {
    throw usageError(`"${endpoint}" is not an endpoint`, 'use https://HOST:7381 or unix:///PATH')
  }
  return { host: host.replace(/^\[|\]$/g, ''), port }
}
