/** The records of host names and their certificates. Private keys are sealed like secrets. */
import * as Type from 'typebox'
import { count, text, timeMs, version } from '../fields.ts'

/** In characters: a chain of several RSA certificates with many names. */
export const pemMax = 32_768

const sealed = Type.String({ maxLength: pemMax })

/** The part of a `ServiceHost` that applies even without a container. */
export const routeFields = {
  path: Type.Optional(text),
  stripsPath: Type.Optional(Type.Literal(true)),
  redirect: Type.Optional(text),
  login: Type.Optional(text),
  forwardAuth: Type.Optional(text),
  allow: Type.Optional(Type.Array(text)),
}
const hostRouteSchema = Type.Object({ service: text, ...routeFields })
export type HostRoute = Type.Static<typeof hostRouteSchema>

/** `/jangada/host-claims/KIND`: written with each new name or wildcard. Only its revision matters. */
export const hostClaimSchema = Type.Object({ v: version })

/** `/jangada/hosts/HOST`: a host name or wildcard that a service has claimed. It is in lower case. */
export const hostSchema = Type.Object({
  v: version,
  host: text,
  service: text,
  project: Type.Optional(text),
  /** Those of all files that the owner runs or waits for. The default is the whole name for `service`. */
  routes: Type.Optional(Type.Array(hostRouteSchema)),
  /** The logins in the newest file of each service. They replace those of its other files. Only the leader sets them. */
  newestLogins: Type.Optional(
    Type.Array(Type.Object({ service: text, path: Type.Optional(text), login: text })),
  ),
  /** Changes with the secrets of the routes' logins, which a worker may not watch. */
  loginsVersion: Type.Optional(text),
})
export type HostRecord = Type.Static<typeof hostSchema>

/** `/jangada/trust/certificates/NAME`: a certificate with its key. `name` is the first of its DNS names. */
export const certificateSchema = Type.Object({
  v: version,
  name: text,
  names: Type.Array(text, { minItems: 1 }),
  /** The ACME directory that has issued it. Absent if it was uploaded. */
  directory: Type.Optional(text),
  issuer: text,
  notBeforeMs: Type.Number(),
  notAfterMs: Type.Number(),
  storedMs: timeMs,
  /** The leader has seen this upload expire below a valid wildcard: see `findExpiryChange`. */
  isExpired: Type.Optional(Type.Boolean()),
  /** The chain, which begins with the certificate itself. */
  certificatePem: Type.String({ maxLength: pemMax }),
  sealed,
})
export type CertificateRecord = Type.Static<typeof certificateSchema>

/** `/jangada/trust/default-certificate/proxy`: what every proxy serves for a name without a certificate. */
export const defaultCertificateSchema = Type.Object({
  v: version,
  certificatePem: Type.String({ maxLength: pemMax }),
  sealed,
})

/** `/jangada/trust/acme/account`: the key of the cluster's account at every ACME directory. */
export const acmeAccountSchema = Type.Object({ v: version, sealed })

/**
 * `/jangada/trust/acme-orders/HOST`: an open order, with the key of its future certificate. Any leader can finish it.
 */
export const acmeOrderSchema = Type.Object({
  v: version,
  host: text,
  directory: text,
  /** Absent with the DNS challenge, where only lego's job talks to the CA. */
  url: Type.Optional(text),
  /** The response to the HTTP-01 challenge: its token, a dot, and the thumbprint of the account's key. */
  keyAuthorization: Type.Optional(text),
  startedMs: timeMs,
  sealed,
})
export type AcmeOrderRecord = Type.Static<typeof acmeOrderSchema>

/** `/jangada/acme-attempts/HOST`: what decides the time of the next order. A new certificate deletes it. */
export const acmeAttemptsSchema = Type.Object({
  v: version,
  host: text,
  directory: text,
  /** The orders that have failed in a row, with the time and the cause of the last one. */
  failures: Type.Optional(Type.Object({ count, lastMs: timeMs, cause: text })),
  /** An operator has asked for an order now. The end of that order clears it. */
  isRequested: Type.Optional(Type.Literal(true)),
})
export type AcmeAttemptsRecord = Type.Static<typeof acmeAttemptsSchema>
