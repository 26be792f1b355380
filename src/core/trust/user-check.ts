/** Decides whether the certificate of a user permits a request. The key is the identity, as for machines. */
import type { UserRecord } from '../records/schemas/trust.ts'
import { refuse, type Refusal } from './refusal.ts'
import { type ApiScope, includesScope } from './token-check.ts'

export interface UserFacts {
  /** The name in the certificate. It is only a claim until `record` lists the key. */
  readonly name: string
  /** The hash of the public key. The client has proved that it holds the private key. */
  readonly keyHash: string
  /** Undefined when there is no user with this name. */
  readonly record: UserRecord | undefined
  readonly nowMs: number
}

/** Ignores the dates in the certificate. Only the expiry date in the record is checked. */
export function checkUser(
  { name, keyHash, record, nowMs }: UserFacts,
  needed: ApiScope,
): { readonly kind: 'accepted'; readonly record: UserRecord } | Refusal {
  // An unknown name and a replaced key get the same error, so as not to reveal which names exist.
  if (record === undefined || record.keyHash !== keyHash) {
    const message = `this certificate of ${name} is not valid: it was removed or replaced, or is from another cluster`
    return refuse('JGD_KEY_UNKNOWN', message, `create a new one: jangada cluster user add ${name}`)
  }
  if (nowMs >= record.expiresMs) {
    const hint = `create a new one: jangada cluster user add ${name} --replace`
    return refuse('JGD_CERTIFICATE_EXPIRED', `the certificate of ${name} has expired`, hint)
  }
  if (!includesScope(record.scope, needed)) {
    const message = `${name} has the scope "${record.scope}", and this request needs "${needed}"`
    const hint = `give ${name} a new certificate: jangada cluster user add ${name} --replace --scope ${needed}`
    return refuse('JGD_FORBIDDEN', message, hint)
  }
  return { kind: 'accepted', record }
}

/** The longest common name of a certificate (RFC 5280, appendix A.1). */
export const userNameLengthMax = 64

/**
 * Whether `text` is a valid user name. Names appear in certificates, files, record keys and the audit log. They must
 * not look like token ids or machine ids, which appear next to them.
 */
export const isUserName = (text: string): boolean =>
  text.length <= userNameLengthMax &&
  /^[A-Za-z0-9][\w.@-]*$/.test(text) &&
  !/^([0-9a-f]{16}|[0-9a-f]{32})$/i.test(text)
