/**
 * Creates, lists and checks tokens. The store has only their hashes. The text of a token is shown once, when it is
 * created.
 */
import { fromHex, toHex, utf8 } from '../../base/encoding/bytes.ts'
import { JangadaError } from '../../base/errors.ts'
import { namedToken, tokens } from '../../core/records/keyspace.ts'
import type { Stored } from '../../core/records/record.ts'
import type { TokenRecord } from '../../core/records/schemas/trust.ts'
import {
  checkApiToken,
  type ApiScope,
  type TokenFacts,
  type TokenScope,
} from '../../core/trust/token-check.ts'
import { limitsOf, parseUnitPattern, permissionsText } from '../../core/trust/token-limits.ts'
import { whyNotTokenName } from '../../core/trust/token-name.ts'
import {
  formatToken,
  parseBearer,
  tokenIdBytes,
  tokenSecretBytes,
  type TokenText,
} from '../../core/trust/token-text.ts'
import type { Clock } from '../../ports/clock.ts'
import type { Crypto } from '../../ports/crypto.ts'
import type { Entropy } from '../../ports/entropy.ts'
import { putEvent } from '../cluster-state/events.ts'
import { listRecords } from '../cluster-state/follow.ts'
import {
  decideAndCommit,
  readLocalRecord,
  readRecord,
  type RecordStore,
  unchanged,
} from '../cluster-state/record-access.ts'
import type { EnrolContext } from './context.ts'
import { isProjectName } from '../../base/units/projects.ts'

/** The limit on a join token's uses: enough for all machines of one site. Another site gets another token. */
const joinTokenUsesMax = 10_000
const tokenLifetimeMsMax = 20 * 365 * 86_400_000

/** The permissions that a token has in addition to its scope: see `core/records/schemas/trust.ts`. */
type TokenPermissions = Pick<
  TokenRecord,
  'privileged' | 'hostUnits' | 'units' | 'machines' | 'project'
>

export interface TokenRequest extends TokenPermissions {
  readonly name?: string
  readonly scope: TokenScope
  readonly roleCeiling: TokenRecord['roleCeiling']
  /** The number of machines that may join with the token; ignored for API scopes. */
  readonly uses: number
  readonly lifetimeMs: number
}

interface MintInput extends Pick<TokenText, 'use' | 'clusterId' | 'pin'>, TokenPermissions {
  readonly name?: string
  readonly scope: TokenScope
  readonly roleCeiling: TokenRecord['roleCeiling']
  readonly usesLeft: number
  readonly expiresMs: number
}

/** Returns a token's text, for the user, and its record, for the store. */
export function mintToken(
  deps: { readonly crypto: Crypto; readonly clock: Clock; readonly entropy: Entropy },
  { use, clusterId, pin, ...rest }: MintInput,
): { text: string; record: TokenRecord } {
  const id = toHex(deps.entropy.bytes(tokenIdBytes))
  const secret = toHex(deps.entropy.bytes(tokenSecretBytes))
  const text = formatToken({ use, clusterId, pin, id, secret })
  const secretHash = toHex(deps.crypto.sha256(utf8(secret)))
  return { text, record: { v: 1, id, secretHash, pin, ...rest, createdMs: deps.clock.wallMs() } }
}

/**
 * `jangada token add`. Rejects with JGD_BAD_REQUEST for a wrong value, and with JGD_CONFLICT if the name is taken. The
 * token's text is returned once and stored nowhere.
 */
export async function createToken(
  context: Pick<EnrolContext, 'clusterId' | 'store' | 'crypto' | 'clock' | 'entropy'>,
  caCertificatePem: string,
  request: TokenRequest,
): Promise<{ text: string; record: TokenRecord }> {
  const { scope, roleCeiling, uses, lifetimeMs, privileged, hostUnits, units, machines } = request
  const use = scope === 'machine' ? 'join' : 'api'
  if (use === 'join' && !isWithin(uses, 1, joinTokenUsesMax)) {
    throw outOfBoundsError(`a join token has 1 to ${joinTokenUsesMax} uses`)
  }
  if (!isWithin(lifetimeMs, 1, tokenLifetimeMsMax))
    throw outOfBoundsError('the lifetime is between 1 ms and 20 years')
  const { name } = request
  if (name !== undefined) checkName(name, scope)
  const permissions = checkPermissions(scope, {
    ...(privileged && { privileged }),
    ...(hostUnits && { hostUnits }),
    ...(units && { units }),
    ...(machines && { machines }),
    ...(request.project !== undefined && { project: request.project }),
  })
  const minted = mintToken(context, {
    ...permissions,
    ...(name !== undefined && { name }),
    use,
    clusterId: context.clusterId,
    pin: context.crypto.keyHashOf(caCertificatePem),
    scope,
    roleCeiling,
    usesLeft: use === 'join' ? uses : 0,
    expiresMs: context.clock.wallMs() + lifetimeMs,
  })
  await storeToken(context, minted.record)
  return minted
}

function checkName(name: string, scope: TokenScope): void {
  const why = scope === 'machine' ? 'join tokens have no names' : whyNotTokenName(name)
  if (why === undefined) return
  // The name is not quoted: it may be a token that was pasted by mistake.
  throw new JangadaError('JGD_BAD_REQUEST', `the token cannot have this name: ${why}`, {
    hint: 'for example: jangada token add alice --scope read',
  })
}

async function storeToken(
  context: Pick<EnrolContext, 'store' | 'clock' | 'entropy'>,
  record: TokenRecord,
): Promise<void> {
  const { store } = context
  const { id, name, scope } = record
  const more = permissionsText(record)
  const message = `token ${nameAndId(record)} was created with the scope ${scope}${more === '' ? '' : ` (${more})`}`
  const then = [
    tokens.put(record, id),
    putEvent(context, { kind: 'token.created', severity: 'info', message }),
  ]
  if (name === undefined) {
    await store.transact({ compare: [], then, otherwise: [] })
    return
  }
  await decideAndCommit(store, async () => {
    const latest = await readRecord(store, namedToken, 'latest')
    if ((await listTokens(store)).some((each) => each.name === name && each.id !== id)) {
      throw new JangadaError('JGD_CONFLICT', `the token ${name} exists`, {
        hint: `choose another name, or revoke it first: jangada token rm ${name}`,
      })
    }
    return {
      compare: [unchanged(namedToken.key('latest'), latest)],
      then: [...then, namedToken.put({ v: 1, id }, 'latest')],
      value: undefined,
    }
  })
}

const nameAndId = ({ id, name }: TokenRecord): string =>
  name === undefined ? id : `${name} (${id})`

/** Throws JGD_BAD_REQUEST for permissions that have no meaning with the scope. */
function checkPermissions(scope: TokenScope, permissions: TokenPermissions): TokenPermissions {
  if ((permissions.privileged ?? permissions.hostUnits) && scope !== 'deploy') {
    const action = permissions.privileged ? 'be privileged' : 'submit host units'
    throw new JangadaError('JGD_BAD_REQUEST', `the scope ${scope} cannot ${action}`, {
      hint: 'only the scope deploy needs this permission: admin has it',
    })
  }
  if (limitsOf(permissions) !== undefined && (scope === 'admin' || scope === 'machine')) {
    throw new JangadaError(
      'JGD_BAD_REQUEST',
      `the scope ${scope} cannot be limited to units or machines`,
      { hint: 'use the scope monitor, read or deploy' },
    )
  }
  const { project, machines } = permissions
  // The names of the volumes of `shop_eu` could be those of the project `shop`.
  if (
    project !== undefined &&
    (!isProjectName(project) || project.includes('_') || (permissions.units ?? machines))
  )
    throw new JangadaError('JGD_BAD_REQUEST', `the token cannot be limited to "${project}"`, {
      hint: 'name a project that has only lower-case letters, digits and "-", and leave out --units and --machines',
    })
  const units = permissions.units?.map((text) => {
    const pattern = parseUnitPattern(text)
    if (pattern !== undefined) return pattern
    throw new JangadaError('JGD_BAD_REQUEST', `"${text}" is not a pattern of unit names`, {
      hint: "write a name such as web.service, or a pattern with * such as 'web-*'",
    })
  })
  return { ...permissions, ...(units && { units }) }
}

const isWithin = (value: number, min: number, max: number): boolean =>
  Number.isSafeInteger(value) && value >= min && value <= max

const outOfBoundsError = (message: string): JangadaError =>
  new JangadaError('JGD_BAD_REQUEST', message)

/**
 * Looks up a token that a client has sent. The secrets are compared in constant time.
 */
export async function lookUpToken(
  context: Pick<EnrolContext, 'store' | 'crypto' | 'clock'>,
  token: { readonly id: string; readonly secret: string },
  read = readRecord,
): Promise<{ stored: Stored<TokenRecord> | undefined; tokenFacts: TokenFacts }> {
  const stored = await read(context.store, tokens, token.id)
  const sentHash = context.crypto.sha256(utf8(token.secret))
  const expected = stored === undefined ? new Uint8Array(32) : fromHex(stored.value.secretHash)
  const secretMatches = context.crypto.constantTimeEqual(sentHash, expected)
  const nowMs = context.clock.wallMs()
  return { stored, tokenFacts: { record: stored?.value, secretMatches, nowMs } }
}

/**
 * Checks the text after `Bearer` in an Authorization header. Rejects with JGD_UNAUTHENTICATED (the text is
 * not a token), JGD_TOKEN_INVALID, JGD_TOKEN_EXPIRED, or JGD_FORBIDDEN (the token's scope is insufficient). Reads
 * this node's own copy of the store, so that a node without quorum still answers. The caller must first check that
 * the copy is recent (`RecentCopy`).
 */
export async function authorizeBearer(
  context: { readonly store: RecordStore; readonly crypto: Crypto; readonly clock: Clock },
  bearer: string,
  needed: ApiScope,
): Promise<TokenRecord> {
  const token = parseBearer(bearer)
  if (token === undefined) {
    throw new JangadaError('JGD_UNAUTHENTICATED', 'the Authorization header has no API token', {
      hint: 'send "Authorization: Bearer A1.…"; create a token with "jangada token add"',
    })
  }
  const tokenFacts = await lookUpBearer(context, bearer, token)
  const verdict = checkApiToken(tokenFacts, needed)
  if (verdict.kind === 'accepted') return verdict.record
  const { code, message, hint } = verdict
  throw new JangadaError(code, message, hint === undefined ? {} : { hint })
}

/**
 * A cache, because programs send the same token with each request. It maps the text of each verified token to its
 * record. Invariant: at most `verifiedTokensMax` for each store.
 */
const verifiedTokens = new WeakMap<RecordStore, Map<string, Stored<TokenRecord>>>()
const verifiedTokensMax = 1000

/** The token for which `authorizeBearer` has lately seen this right secret. It may have expired or been revoked. */
export const verifiedToken = (store: RecordStore, bearer: string): TokenRecord | undefined =>
  verifiedTokens.get(store)?.get(bearer)?.value

/**
 * Like `lookUpToken`, but reads this node's own copy of the store. A token is hashed and parsed only once while its
 * record stays the same.
 */
async function lookUpBearer(
  context: { readonly store: RecordStore; readonly crypto: Crypto; readonly clock: Clock },
  bearer: string,
  token: { readonly id: string; readonly secret: string },
): Promise<TokenFacts> {
  const { store, clock } = context
  const verifiedRecord = verifiedTokens.get(store)?.get(bearer)
  if (verifiedRecord !== undefined) {
    const { items } = await store.range({ key: verifiedRecord.key, keysOnly: true }, 'local')
    if (items[0]?.modRevision === verifiedRecord.modRevision) {
      return { record: verifiedRecord.value, secretMatches: true, nowMs: clock.wallMs() }
    }
  }
  const { stored, tokenFacts } = await lookUpToken(context, token, readLocalRecord)
  if (stored === undefined || !tokenFacts.secretMatches) return tokenFacts
  let verified = verifiedTokens.get(store)
  if (verified === undefined || verified.size >= verifiedTokensMax) {
    verified = new Map()
    verifiedTokens.set(store, verified)
  }
  verified.set(bearer, stored)
  return tokenFacts
}

/** The records of all tokens. They hold no secrets. */
export async function listTokens(store: RecordStore): Promise<TokenRecord[]> {
  return (await listRecords(store, tokens, 'linearizable')).map(({ value }) => value)
}

/** Revokes a token, and resolves with its id. Machines that joined with it stay in the cluster. Rejects with JGD_NOT_FOUND. */
export async function deleteToken(
  context: Pick<EnrolContext, 'store' | 'clock' | 'entropy'>,
  nameOrId: string,
): Promise<string> {
  // A restore does not compare `namedToken`. If it has raced with a new token of the same name, both go.
  const found = (await listTokens(context.store)).filter(
    ({ id, name }) => id === nameOrId || name === nameOrId,
  )
  if (found[0] === undefined) {
    throw new JangadaError('JGD_NOT_FOUND', `token ${nameOrId} does not exist`, {
      hint: 'jangada token ls',
    })
  }
  const then = found.flatMap((record) => {
    const message = `token ${nameAndId(record)} was revoked`
    return [
      { kind: 'delete', key: tokens.key(record.id) } as const,
      putEvent(context, { kind: 'token.deleted', severity: 'info', message }),
    ]
  })
  await context.store.transact({ compare: [], then, otherwise: [] })
  return found[0].id
}
