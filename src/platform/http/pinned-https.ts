/**
 * Implements `ports/PinnedHttps`: HTTPS to a server that is verified by a pin, which is the hash of its CA's public
 * key. Only a machine that may vote gets a request: a worker is a member of the cluster too, but is not trusted.
 */
import type { X509Certificate } from 'node:crypto'
import { request as httpRequest, type IncomingMessage } from 'node:http'
import { connect as tlsConnect, type TLSSocket } from 'node:tls'
import { readAtMost } from '../../base/encoding/bytes.ts'
import { describeError, isJangadaError, JangadaError } from '../../base/errors.ts'
import { addressesHeader, splitAddress, validAddresses } from '../../base/network/failover.ts'
import type {
  PinnedHttps,
  PinnedRequest,
  PinnedResponse,
  PinnedTarget,
} from '../../ports/network/pinned-https.ts'
import {
  factsOf,
  hashPublicKey,
  isServerCertificate,
  issuerKeys,
  issuersSentWith,
} from '../crypto/certificates.ts'

/** OpenSSL reports one of these, depending on its version, when a server answers the handshake in plain text. */
const noTlsCodes = new Set(['ERR_SSL_WRONG_VERSION_NUMBER', 'ERR_SSL_PACKET_LENGTH_TOO_LONG'])
/** A node's answer to `GET /health` is a line of JSON. */
const healthBytesMax = 4096

export function nodePinnedHttps(): PinnedHttps {
  return {
    request: async (target, request) => {
      const deadline = AbortSignal.timeout(request.timeoutMs)
      const socket = await connectPinned(target, deadline).catch(async (error: unknown) => {
        if (!isJangadaError(error, 'JGD_NOT_A_VOTER')) throw error
        const addresses = await askForVoters(target, deadline)
        return connectToAny(addresses, target.pin, deadline).catch(() => Promise.reject(error))
      })
      try {
        return await exchange(socket, target, request, deadline)
      } finally {
        socket.destroy()
      }
    },
  }
}

/**
 * Opens a TLS connection. Resolves only after the server has proven that it matches the pin, and that it may vote.
 * Rejects with JGD_UNREACHABLE, JGD_PIN_MISMATCH or JGD_NOT_A_VOTER.
 */
export async function connectPinned(
  target: PinnedTarget,
  deadline: AbortSignal,
): Promise<TLSSocket> {
  const { socket, leaf } = await connectToCluster(target, deadline)
  if (factsOf(leaf)?.roleCeiling === 'voter') return socket
  socket.destroy()
  throw notAVoterError(target)
}

/**
 * Asks a worker for the voters' addresses, without a credential. It may lie, so each must pass `connectPinned`. Never
 * rejects.
 */
export async function askForVoters(
  { host, port, pin }: PinnedTarget,
  deadline: AbortSignal,
): Promise<string[]> {
  const target = { host, port, pin }
  const connection = await connectToCluster(target, deadline).catch(() => undefined)
  if (connection === undefined) return []
  const request = {
    method: 'GET',
    path: '/health',
    headers: { [addressesHeader]: 'list' },
    responseBytesMax: healthBytesMax,
  } as const
  const { socket } = connection
  const response = await exchange(socket, target, request, deadline).catch(() => undefined)
  socket.destroy()
  return validAddresses(response?.headers[addressesHeader]?.split(',') ?? [])
}

/** Keeps the first connection to a machine that may vote, and ends the other attempts. */
async function connectToAny(
  addresses: readonly string[],
  pin: string,
  deadline: AbortSignal,
): Promise<TLSSocket> {
  deadline.throwIfAborted()
  const end = new AbortController()
  const signal = AbortSignal.any([deadline, end.signal])
  const attempts = addresses.map(async (address) => {
    const socket = await connectPinned({ ...splitAddress(address), pin }, signal)
    if (end.signal.aborted) socket.destroy()
    end.signal.throwIfAborted()
    end.abort()
    return socket
  })
  return Promise.any(attempts)
}

/** `leaf` is the server's certificate. */
function connectToCluster(
  target: PinnedTarget,
  deadline: AbortSignal,
): Promise<{ readonly socket: TLSSocket; readonly leaf: X509Certificate }> {
  return new Promise((resolve, reject) => {
    const { identity } = target
    const socket = tlsConnect({
      host: target.host,
      port: target.port,
      minVersion: 'TLSv1.3',
      rejectUnauthorized: false,
      checkServerIdentity: () => undefined,
      ALPNProtocols: ['http/1.1'],
      ...(identity === undefined
        ? {}
        : { key: identity.privateKeyPem, cert: identity.certificatePem }),
    })
    const fail = (error: JangadaError): void => {
      socket.destroy()
      reject(error)
    }
    const onDeadline = (): void => fail(unreachableError(target, 'there was no response in time'))
    deadline.addEventListener('abort', onDeadline, { once: true })
    socket.on('error', (error: NodeJS.ErrnoException) =>
      fail(noTlsCodes.has(error.code ?? '') ? noTlsError(target) : unreachableError(target, error)),
    )
    socket.on('close', () => fail(unreachableError(target, 'the connection was closed')))
    socket.once('secureConnect', () => {
      deadline.removeEventListener('abort', onDeadline)
      const leaf = socket.getPeerX509Certificate()
      if (leaf !== undefined && hasPin(leaf, target.pin)) resolve({ socket, leaf })
      else fail(pinMismatchError(target))
    })
  })
}

/**
 * The handshake proves that the server holds the leaf certificate's key. The leaf must be signed by a CA in
 * the chain that the server sent, and the key of that CA must match the pin. After a CA rotation, the pin may
 * belong to an earlier CA, which has signed the key of the next CA. An attacker can copy the CA's certificate and
 * send the right chain. But without the CA's key, the attacker cannot sign a leaf certificate.
 */
function hasPin(leaf: X509Certificate, pin: string): boolean {
  if (leaf.ca || !isServerCertificate(leaf)) return false
  return issuerKeys(leaf, issuersSentWith(leaf)).some((key) => hashPublicKey(key) === pin)
}

/** Sends one request on a connection whose server was checked. Rejects with JGD_UNREACHABLE or JGD_TOO_LARGE. */
export function exchange(
  socket: TLSSocket,
  target: Pick<PinnedTarget, 'host' | 'port'>,
  request: Omit<PinnedRequest, 'timeoutMs'>,
  deadline: AbortSignal,
): Promise<PinnedResponse> {
  return new Promise((resolve, reject) => {
    // Plain HTTP over the TLS socket that was checked above: https would open another connection.
    const outgoing = httpRequest({
      method: request.method,
      path: request.path,
      host: target.host,
      port: target.port,
      headers: { ...request.headers, 'content-length': request.body?.length ?? 0 },
      createConnection: () => socket,
      signal: deadline,
    })
    outgoing.on('error', (error) => reject(unreachableError(target, error)))
    outgoing.on('upgrade', () => reject(unreachableError(target, new Error('not HTTP'))))
    outgoing.on('response', (response) => {
      readBody(response, request.responseBytesMax).then((body) => {
        resolve({ status: response.statusCode ?? 0, headers: headersOf(response), body })
      }, reject)
    })
    outgoing.end(request.body)
  })
}

/** Rejects with JGD_TOO_LARGE if the body is longer than `bytesMax`. */
export async function readBody(response: IncomingMessage, bytesMax: number): Promise<Uint8Array> {
  const body = await readAtMost(response, bytesMax)
  if (body !== undefined) return body
  throw new JangadaError('JGD_TOO_LARGE', `the response has more than ${bytesMax} bytes`)
}

function headersOf(response: IncomingMessage): Record<string, string> {
  const headers: Record<string, string> = {}
  for (const [name, value] of Object.entries(response.headers)) {
    if (value !== undefined) headers[name] = Array.isArray(value) ? value.join(', ') : value
  }
  return headers
}

const unreachableError = (
  { host, port }: Pick<PinnedTarget, 'host' | 'port'>,
  why: unknown,
): JangadaError =>
  new JangadaError('JGD_UNREACHABLE', `cannot reach ${host}:${port}: ${describeError(why)}`, {
    hint: `check the address, that a node runs there, and that its firewall allows TCP port ${port}`,
    ...(why instanceof Error ? { cause: why } : {}),
  })

const noTlsError = ({ host, port }: PinnedTarget): JangadaError =>
  new JangadaError(
    'JGD_UNREACHABLE',
    `cannot reach ${host}:${port}: this port does not speak TLS`,
    {
      hint: 'by default, the API is on port 7381; port 7380 has only plain HTTP, for the dashboard and monitoring',
    },
  )

const notAVoterError = ({ host, port }: PinnedTarget): JangadaError =>
  new JangadaError(
    'JGD_NOT_A_VOTER',
    `the node at ${host}:${port} was admitted as a worker, and no machine that may vote was reached through it`,
    {
      hint:
        'no secret was sent; use the address of a machine that may vote. If this is such an address, a worker has ' +
        'taken it: jangada docs access',
    },
  )

const pinMismatchError = ({ host, port }: PinnedTarget): JangadaError =>
  new JangadaError(
    'JGD_PIN_MISMATCH',
    `the node at ${host}:${port} does not belong to the expected cluster`,
    {
      hint:
        'no secret was sent; check the address. If the CA has just been rotated, try again in a minute: the node may ' +
        'not have its new certificate yet. Replace a token from before the last four rotations: jangada token add',
    },
  )
