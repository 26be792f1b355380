/** Decides whether a token permits a request or a join. */
import type { TokenRecord } from '../records/schemas/trust.ts'
import { refuse, type Refusal } from './refusal.ts'

export type TokenScope = TokenRecord['scope']
export type ApiScope = Exclude<TokenScope, 'machine'>

export interface TokenFacts {
  /** Undefined when no token has the given id. */
  readonly record: TokenRecord | undefined
  /** Whether the hash of the given secret matches the record's hash. The caller must compare them in constant time. */
  readonly secretMatches: boolean
  readonly nowMs: number
}

export type TokenCheck = { readonly kind: 'accepted'; readonly record: TokenRecord } | Refusal

/**
 * Each API scope includes the scopes before it. The scope `machine` is separate: it only lets machines join.
 */
const apiScopes: readonly ApiScope[] = ['monitor', 'read', 'deploy', 'admin']

export const includesScope = (scope: ApiScope, needed: ApiScope): boolean =>
  apiScopes.indexOf(scope) >= apiScopes.indexOf(needed)

/**
 * Checks a token for a request to the API. Ignores `usesLeft`, which counts joining machines, not requests.
 */
export function checkApiToken(facts: TokenFacts, needed: ApiScope): TokenCheck {
  const check = checkSecretAndDate(facts)
  if (check.kind === 'refused') return check
  const { scope } = check.record
  if (scope === 'machine' || !includesScope(scope, needed)) {
    const message = `the token has the scope "${scope}", and this request needs "${needed}"`
    return refuse('JGD_FORBIDDEN', message, `create one: jangada token add --scope ${needed}`)
  }
  return check
}

/** Checks a token for a machine that wants to join. The token must have a use left. */
export function checkJoinToken(facts: TokenFacts): TokenCheck {
  const check = checkSecretAndDate(facts)
  if (check.kind === 'refused') return check
  if (check.record.scope !== 'machine') {
    return refuse(
      'JGD_FORBIDDEN',
      'this is an API token; a machine needs a join token',
      newTokenHint,
    )
  }
  if (check.record.usesLeft === 0) {
    return refuse('JGD_TOKEN_USED_UP', 'this join token has no uses left', newTokenHint)
  }
  return check
}

/** Whether the token exists and its secret is right. It may have expired or be used up. */
export const isGenuine = (facts: TokenFacts): boolean =>
  facts.record !== undefined && facts.secretMatches

const newTokenHint = 'create a new one on any machine of the cluster: jangada token add'

function checkSecretAndDate({ record, secretMatches, nowMs }: TokenFacts): TokenCheck {
  // An unknown id and a wrong secret get the same error, so as not to reveal which ids exist.
  if (record === undefined || !secretMatches) {
    return refuse(
      'JGD_TOKEN_INVALID',
      'the token does not exist, or its secret is wrong',
      newTokenHint,
    )
  }
  if (nowMs >= record.expiresMs) {
    return refuse('JGD_TOKEN_EXPIRED', 'this token has expired', newTokenHint)
  }
  return { kind: 'accepted', record }
}
