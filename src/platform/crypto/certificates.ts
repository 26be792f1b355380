/**
 * Reads certificates. The functions are synchronous, so that a peer's certificate is checked before any data
 * of the connection is passed on. They use node:crypto alone: the x509 library, which writes certificates,
 * takes 70 ms to load.
 */
import { createHash, createPublicKey, X509Certificate, type KeyObject } from 'node:crypto'
import type { CertificateFacts } from '../../ports/crypto.ts'

/**
 * The result of `read`, or undefined if it throws. Node decodes a field of a certificate only when it is read, and which
 * malformed fields throw depends on its version. A finished handshake has not checked them, and anyone can send them.
 */
export function ifReadable<T>(read: () => T): T | undefined {
  try {
    return read()
  } catch {
    return undefined
  }
}

/** Undefined when `pem` is not a certificate. */
export const parseCertificate = (pem: string): X509Certificate | undefined =>
  ifReadable(() => new X509Certificate(pem))

/** SHA-256 of a key's SubjectPublicKeyInfo, lower-case hex. */
export const hashPublicKey = (key: KeyObject): string =>
  createHash('sha256')
    .update(key.export({ type: 'spki', format: 'der' }))
    .digest('hex')

/** The hash of the certificate's key. */
export const keyHashOf = (certificate: X509Certificate): string =>
  hashPublicKey(certificate.publicKey)

/**
 * Exceeds the length of any chain that a machine sends: its own certificate, the cross-signed certificates that link
 * each CA to the next, and the oldest CA's certificate.
 */
const chainMax = 8

/** The certificates that the peer sent after `certificate`, in the order sent. */
export function issuersSentWith(certificate: X509Certificate): readonly X509Certificate[] {
  const issuers: X509Certificate[] = []
  let issuer = certificate.issuerCertificate
  while (issuer !== undefined && issuers.length < chainMax) {
    issuers.push(issuer)
    issuer = issuer.issuerCertificate
  }
  return issuers
}

/** Parses a PEM file with several certificates. Skips anything that is not a certificate. */
export const parseChain = (pem: string): readonly X509Certificate[] =>
  (pem.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? [])
    .slice(0, chainMax)
    .flatMap((text) => parseCertificate(text) ?? [])

/**
 * The keys that vouch for `certificate`: the key of its CA, then the key of the earlier CA that cross-signed
 * that CA, and so on. A machine's certificate cannot act as a CA.
 */
export function issuerKeys(
  certificate: X509Certificate,
  issuers: readonly X509Certificate[],
): readonly KeyObject[] {
  const keys: KeyObject[] = []
  let signed = certificate
  for (const issuer of issuers) {
    const key = issuer.ca ? ifReadable(() => issuer.publicKey) : undefined
    if (key === undefined || !isSignedBy(signed, key)) break
    keys.push(key)
    signed = issuer
  }
  return keys
}

/** Whether the CA with `caKey` has signed `certificate`, directly or through the later CAs in `issuers`. */
export function isIssuedUnder(
  caKey: KeyObject,
  certificate: X509Certificate,
  issuers: readonly X509Certificate[],
): boolean {
  if (isSignedBy(certificate, caKey)) return true
  const links = issuers.slice(0, issuerKeys(certificate, issuers).length)
  return links.some((link) => isSignedBy(link, caKey))
}

/** Reads the fields of a machine's certificate, without checking its signature. Undefined for other certificates. */
export const factsOf = (certificate: X509Certificate): CertificateFacts | undefined =>
  ifReadable(() => readFacts(certificate))

function readFacts(certificate: X509Certificate): CertificateFacts | undefined {
  if (certificate.ca) return undefined
  const subject = readSubject(certificate.subject)
  const machineId = subject.get('CN')
  const clusterId = subject.get('O')
  if (machineId === undefined || clusterId === undefined) return undefined
  const roleCeiling = subject.get('OU')
  if (roleCeiling !== 'voter' && roleCeiling !== 'worker') return undefined
  return {
    machineId,
    clusterId,
    roleCeiling,
    keyHash: keyHashOf(certificate),
    notBeforeMs: certificate.validFromDate.getTime(),
    notAfterMs: certificate.validToDate.getTime(),
    addresses: addressesOf(certificate.subjectAltName ?? ''),
  }
}

/** From RFC 5280, section 4.2.1.12: id-kp-serverAuth. */
const serverUsage = '1.3.6.1.5.5.7.3.1'

export const isServerCertificate = (certificate: X509Certificate): boolean =>
  ifReadable(() => certificate.keyUsage)?.includes(serverUsage) ?? false

export function isSignedBy(certificate: X509Certificate, caKey: KeyObject): boolean {
  try {
    return certificate.verify(caKey)
  } catch {
    // `verify` throws when the signature was made with another type of key.
    return false
  }
}

/** Undefined when the PEM holds no certificate. */
export const publicKeyOf = (certificatePem: string): KeyObject | undefined =>
  ifReadable(() => createPublicKey(certificatePem))

/** Reads the IP addresses from Node's format: `DNS:name, IP Address:10.0.0.1, …`. */
const addressesOf = (names: string): string[] =>
  [...names.matchAll(/IP Address:([\d.]+)(?:,|$)/g)].map(([, address = '']) => address)

/**
 * Reads Node's format, one `NAME=value` on each line. Jangada's certificates never repeat a name, so the result
 * is empty if a name occurs twice.
 */
function readSubject(subject: string | undefined): ReadonlyMap<string, string> {
  const parts = new Map<string, string>()
  // Despite its declared type, Node's `subject` is undefined when the subject is empty.
  for (const line of subject?.split('\n') ?? []) {
    const equals = line.indexOf('=')
    const name = line.slice(0, equals)
    if (equals < 1 || parts.has(name)) return new Map()
    parts.set(name, line.slice(equals + 1))
  }
  return parts
}
