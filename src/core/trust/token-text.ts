/**
 * The text form of tokens. `J1.<cluster>.<pin>.<id>.<secret>` lets a machine join. `A1.…` gives access to the
 * API. The pin is the SHA-256 of the CA's SubjectPublicKeyInfo. The client checks the server's CA against the pin
 * before it sends the secret. The id identifies the token's record, which contains only a hash of the secret.
 */
import { assert } from '../../base/assert.ts'
import { clusterId, type ClusterId } from '../../base/ids.ts'

export interface TokenText {
  readonly use: 'join' | 'api'
  readonly clusterId: ClusterId
  /** SHA-256 of the CA's SPKI, 64 lower-case hex digits. */
  readonly pin: string
  /** 16 lower-case hex digits. */
  readonly id: string
  /** 64 lower-case hex digits: 256 bits. */
  readonly secret: string
}

/** The hint for a token error on the machine's local socket. */
export const rootNeedsNoToken =
  'root on a machine that may vote needs no token: omit --token-file, or unset JANGADA_TOKEN and JANGADA_TOKEN_FILE'

/** The number of random bytes in an id and in a secret. */
export const tokenIdBytes = 8
export const tokenSecretBytes = 32

const tokenPrefixes = { join: 'J1', api: 'A1' } as const
const textShape = /^(J1|A1)\.([0-9a-f]{32})\.([0-9a-f]{64})\.([0-9a-f]{16})\.([0-9a-f]{64})$/
const bearerShape = /^([0-9a-f]{16})\.([0-9a-f]{64})$/

export function formatToken(token: TokenText): string {
  const { clusterId: cluster, pin, id, secret } = token
  const text = [tokenPrefixes[token.use], cluster, pin, id, secret].join('.')
  assert(textShape.test(text), 'the new token can be parsed')
  return text
}

/** Undefined when the text is not a token. Ignores space around the token, as in a copied line. */
export function parseToken(text: string): TokenText | undefined {
  const match = textShape.exec(text.trim())
  if (match === null) return undefined
  const [, letter = '', cluster = '', pin = '', id = '', secret = ''] = match
  return { use: letter === 'J1' ? 'join' : 'api', clusterId: clusterId(cluster), pin, id, secret }
}

/** The text after `Bearer` in an Authorization header. It contains only what the server needs. */
export const formatBearer = (token: TokenText): string => `${token.id}.${token.secret}`

/** Parses the short form `<id>.<secret>` or, for requests with curl, a whole API token. */
export function parseBearer(text: string): { id: string; secret: string } | undefined {
  const match = bearerShape.exec(text)
  if (match !== null) return { id: match[1] as string, secret: match[2] as string }
  const token = parseToken(text)
  return token?.use === 'api' ? { id: token.id, secret: token.secret } : undefined
}
