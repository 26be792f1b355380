/**
 * The contents and the checks of certificates. A machine is identified by its key, and the admission records
 * list the valid keys. A certificate only says which machine a key belongs to. So the certificate's dates matter only
 * to clients such as browsers and curl, and for renewal. Between machines, an expired certificate causes a
 * warning, but the key stays valid while an admission record lists it.
 */
import { isMachineId, type ClusterId, type MachineId } from '../../base/ids.ts'
import type { RoleCeiling } from '../../base/machines/role-ceiling.ts'
import { formatIpv4, parseIpv4 } from '../../base/network/ipv4.ts'
import { refuse, type Refusal } from './refusal.ts'

const dayMs = 86_400_000

/**
 * The CA's certificate never expires (RFC 5280, section 4.1.2.5). It is valid from a date before any cluster
 * existed, because the machine that creates it might not know the date yet.
 */
export const caLifetime: Lifetime = {
  notBeforeMs: Date.UTC(2020, 0, 1),
  notAfterMs: Date.UTC(9999, 11, 31, 23, 59, 59),
}
const certificateLifetimeMs = 90 * dayMs
/**
 * Certificates are backdated by this much, to tolerate clocks that are behind the issuer's.
 */
export const backdateMs = 3_600_000
/** A DNS name in the certificate of every machine that may vote. */
export const commonDnsName = 'jangada'

/** The maximum number of names in one certificate. */
const alternativeNamesMax = 32

interface Lifetime {
  readonly notBeforeMs: number
  readonly notAfterMs: number
}

export const certificateLifetime = (nowMs: number): Lifetime => ({
  notBeforeMs: nowMs - backdateMs,
  notAfterMs: nowMs + certificateLifetimeMs,
})

/**
 * The names in a machine's certificate. A machine that may vote chooses the IP addresses, but not the DNS names: browsers
 * may trust the CA, so the CA must not sign names of hosts outside the cluster.
 *
 * curl and browsers check only the name before they send a token. So a worker gets none that also stands for a voter, as
 * 127.0.0.1 does through a tunnel. Its address must be in the canonical form, in which the caller has compared it.
 */
export function alternativeNames(
  id: MachineId,
  roleCeiling: RoleCeiling,
  addresses: readonly string[],
): readonly string[] {
  if (roleCeiling === 'worker')
    return [`${id}.${commonDnsName}`, ...addresses.filter(isCanonicalRemoteIpv4)]
  const names = [commonDnsName, `${id}.${commonDnsName}`, '127.0.0.1', '::1']
  for (const address of addresses) {
    if (isIpAddress(address) && !names.includes(address)) names.push(address)
  }
  return names.slice(0, alternativeNamesMax)
}

function isCanonicalRemoteIpv4(text: string): boolean {
  const address = parseIpv4(text)
  return address !== undefined && formatIpv4(address) === text && !/^(0|127)\./.test(text)
}

const isIpv4 = (text: string): boolean =>
  /^(25[0-5]|2[0-4]\d|1?\d?\d)(\.(25[0-5]|2[0-4]\d|1?\d?\d)){3}$/.test(text)

const isIpAddress = (text: string): boolean =>
  isIpv4(text) || (text.includes(':') && /^[0-9a-f:]{2,39}$/i.test(text))

/** The contents of a certificate. The caller has verified that the cluster's CA signed it. */
export interface CertificateClaim {
  readonly clusterId: string
  readonly machineId: string
}

export type CertificateCheck = { readonly kind: 'ours'; readonly machineId: MachineId } | Refusal

/** `expected`: the machine that the caller wants to reach; undefined accepts any machine of the cluster. */
export function checkCertificate(
  claim: CertificateClaim,
  ownCluster: ClusterId,
  expected?: MachineId,
): CertificateCheck {
  if (claim.clusterId !== ownCluster) {
    return refuse('JGD_WRONG_CLUSTER', `the certificate belongs to cluster "${claim.clusterId}"`)
  }
  if (!isMachineId(claim.machineId)) {
    return refuse('JGD_WRONG_CLUSTER', 'the certificate does not name a machine')
  }
  if (expected !== undefined && claim.machineId !== expected) {
    return refuse('JGD_KEY_UNKNOWN', `expected machine ${expected}, found ${claim.machineId}`)
  }
  return { kind: 'ours', machineId: claim.machineId }
}

interface Certified {
  readonly roleCeiling: RoleCeiling
  readonly addresses: readonly string[]
}

/**
 * Why a machine needs a new certificate; undefined while the current one is good. `wanted` has the machine's role ceiling, which
 * the CLI checks, and the addresses at which clients reach it. Machines check neither dates nor addresses, but curl,
 * browsers and fleetctl do.
 */
export function renewalReason(
  certificate: Lifetime & Certified,
  wanted: Certified,
  nowMs: number,
): string | undefined {
  const { notBeforeMs, notAfterMs, addresses } = certificate
  if (nowMs < notBeforeMs) return 'it is not valid yet, because a clock is or was wrong'
  if (nowMs >= notAfterMs) return 'it has expired'
  if (nowMs >= notBeforeMs + (2 * (notAfterMs - notBeforeMs)) / 3) return 'it expires soon'
  if (certificate.roleCeiling !== wanted.roleCeiling) return 'it names another role'
  const missing = wanted.addresses.find(
    (address) => isIpv4(address) && !addresses.includes(address),
  )
  return missing === undefined ? undefined : `it does not name ${missing}`
}
