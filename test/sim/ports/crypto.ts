/**
 * Simulated keys and certificates: readable strings that depend only on the seed, so that they are cheap and
 * the same in every run. They need not be secret, because no simulated attacker tries to guess them. An operation that
 * fails with real keys, such as decrypting with the wrong key, fails here too.
 */
import { createCipheriv, createHmac, hash } from 'node:crypto'
import { bytesEqual, concat, fromUtf8, toHex, utf8 } from '../../../src/base/encoding/bytes.ts'
import { assert } from '../../../src/base/assert.ts'
import { JangadaError } from '../../../src/base/errors.ts'
import type { SeededRandom } from '../../support/random.ts'
import type {
  CertificateAuthority,
  CertificateClaims,
  CertificateFacts,
  Crypto,
  KeyPair,
  ServerCertificate,
} from '../../../src/ports/crypto.ts'

const sha256 = (bytes: Uint8Array): Uint8Array => new Uint8Array(hash('sha256', bytes, 'buffer'))
const hashHex = (text: string): string => hash('sha256', text)

export function simulatedCrypto(random: SeededRandom): Crypto {
  return {
    sha256,
    aes256Ctr: (key, bytes) =>
      new Uint8Array(createCipheriv('aes-256-ctr', key, new Uint8Array(16)).update(bytes)),
    hmacSha256: (key, bytes) => new Uint8Array(createHmac('sha256', key).update(bytes).digest()),
    constantTimeEqual: bytesEqual,
    generateKey: async () => toKeyPair(toHex(random.bytes(16))),
    importKey: async (privateKeyPem) => {
      const seed = seedOf(privateKeyPem)
      if (seed === undefined) {
        throw new JangadaError('JGD_STATE_DIR', 'the private key cannot be read')
      }
      return toKeyPair(seed)
    },
    createCaCertificate: async (key, claims, previous) =>
      encodePem('CERTIFICATE', spkiOf(previous?.key ?? key), {
        ca: true,
        machineId: 'jangada CA',
        spki: spkiOf(key),
        ...claims,
      }),
    createCsr: async (key, machineId) =>
      encodePem('REQUEST', spkiOf(key), { machineId, spki: spkiOf(key) }),
    readCsr: async (requestPem) => {
      const spki = decodePem('REQUEST', requestPem)?.spki
      if (typeof spki !== 'string' || !isSignedBy(requestPem, spki)) return undefined
      return { publicKeySpki: utf8(spki), keyHash: hashHex(spki) }
    },
    issueCertificate,
    createSelfSignedCertificate,
    readCertificate: async (pem, caCertificatePem) =>
      readSimulatedCertificate(pem, caCertificatePem),
    issuerKeyHashes: (pem) => issuerSpkis(pem).map(hashHex),
    keyHashOf: (certificatePem) => {
      const spki = decodePem('CERTIFICATE', certificatePem)?.spki
      assert(typeof spki === 'string', 'the certificate was parsed before its key is hashed')
      return hashHex(spki)
    },
    expiryOf: (certificatePem) => Number(decodePem('CERTIFICATE', certificatePem)?.notAfterMs),
    publicKeyOf: (certificatePem) => {
      const spki = decodePem('CERTIFICATE', certificatePem)?.spki
      assert(typeof spki === 'string', 'the certificate was parsed before its key is read')
      return utf8(spki)
    },
    readServerCertificate,
    seal: async (publicKeySpki, plain) => {
      const recipient = sha256(publicKeySpki)
      return concat([recipient, sha256(concat([recipient, plain])), plain])
    },
    unseal: async (key, sealed) => {
      const recipient = sealed.subarray(0, 32)
      const plain = sealed.slice(64)
      const check = sha256(concat([recipient, plain]))
      if (!bytesEqual(recipient, sha256(key.publicKeySpki))) return undefined
      return bytesEqual(check, sealed.subarray(32, 64)) ? plain : undefined
    },
  }
}

async function issueCertificate(
  ca: CertificateAuthority,
  { publicKeySpki, ...claims }: CertificateClaims,
): Promise<string> {
  const spki = fromUtf8(publicKeySpki)
  return encodePem('CERTIFICATE', spkiOf(ca.key), { ca: false, spki, ...claims })
}

/** The certificate of a web server, for the key in `keyPem`. */
export const simulatedServerCertificate = (
  keyPem: string,
  names: readonly string[],
  notBeforeMs: number,
  notAfterMs: number,
): string =>
  encodePem('SERVER', '', { keyHash: simulatedKeyHash(keyPem), names, notBeforeMs, notAfterMs })

const createSelfSignedCertificate: Crypto['createSelfSignedCertificate'] = async (key, claims) => {
  const names = ['default.jangada.invalid']
  return simulatedServerCertificate(key.privateKeyPem, names, claims.notBeforeMs, claims.notAfterMs)
}

const readServerCertificate: Crypto['readServerCertificate'] = (certificatePem, keyPem) => {
  const { keyHash, ...facts } = decodePem('SERVER', certificatePem) ?? {}
  if (keyHash === undefined || keyHash !== simulatedKeyHash(keyPem))
    return { problem: 'the key does not belong to the first certificate of the chain' }
  return { ...(facts as unknown as ServerCertificate), issuer: 'simulated', certificatePem, keyPem }
}

/** Same as `Crypto.readCertificate`, but synchronous, for the simulated handshake. */
export function readSimulatedCertificate(
  pem: string,
  caCertificatePem: string,
): CertificateFacts | undefined {
  const certificate = decodePem('CERTIFICATE', pem)
  const caSpki = decodePem('CERTIFICATE', caCertificatePem)?.spki
  if (certificate === undefined || typeof caSpki !== 'string') return undefined
  if (certificate.ca === true) return undefined
  if (!isSignedBy(pem, caSpki) && !issuerSpkis(pem).includes(caSpki)) return undefined
  return factsIn(certificate)
}

const factsIn = (certificate: Record<string, unknown>): CertificateFacts => ({
  machineId: String(certificate.machineId),
  clusterId: String(certificate.clusterId),
  roleCeiling: certificate.roleCeiling === 'voter' ? 'voter' : 'worker',
  keyHash: hashHex(String(certificate.spki)),
  notBeforeMs: Number(certificate.notBeforeMs),
  notAfterMs: Number(certificate.notAfterMs),
  addresses: (certificate.alternativeNames as string[]).filter((name) => /^[\d.]+$/.test(name)),
})

/** Same as `readSimulatedCertificate`, but does not check the signature. */
export function readUncheckedFacts(pem: string): CertificateFacts | undefined {
  const certificate = decodePem('CERTIFICATE', pem)
  const isMachine = certificate?.ca === false
  return isMachine ? factsIn(certificate) : undefined
}

/**
 * The public keys that vouch for the first certificate in `pem`. Each certificate has three lines (see
 * `encodePem`) and is followed by its signer's certificate.
 */
function issuerSpkis(pem: string): string[] {
  const lines = pem.split('\n')
  const spkis: string[] = []
  for (let at = 0; at + 3 < lines.length; at += 3) {
    const issuer = decodePem('CERTIFICATE', lines.slice(at + 3).join('\n'))
    const signed = lines.slice(at).join('\n')
    if (issuer?.ca !== true || !isSignedBy(signed, String(issuer.spki))) break
    spkis.push(String(issuer.spki))
  }
  return spkis
}

/** The hash of the key in this PEM; undefined when the PEM holds no key. */
export function simulatedKeyHash(privateKeyPem: string): string | undefined {
  const seed = seedOf(privateKeyPem)
  return seed === undefined ? undefined : hashHex(spkiOfSeed(seed))
}

const seedOf = (privateKeyPem: string): string | undefined =>
  /^SIMULATED PRIVATE KEY ([0-9a-f]{32})$/.exec(privateKeyPem)?.[1]

const spkiOfSeed = (seed: string): string => `simulated-key-${hashHex(seed)}`

function toKeyPair(seed: string): KeyPair {
  const spki = spkiOfSeed(seed)
  return {
    privateKeyPem: `SIMULATED PRIVATE KEY ${seed}`,
    publicKeySpki: utf8(spki),
    keyHash: hashHex(spki),
  }
}

const spkiOf = (key: KeyPair): string => fromUtf8(key.publicKeySpki)

/** `SIMULATED <kind>\n<json>\n<hash over the signer's public key and the json>` */
function encodePem(kind: string, signerSpki: string, body: Record<string, unknown>): string {
  const json = JSON.stringify(body)
  return `SIMULATED ${kind}\n${json}\n${hashHex(signerSpki + json)}`
}

function decodePem(kind: string, pem: string): Record<string, unknown> | undefined {
  const [head, json] = pem.split('\n')
  if (head !== `SIMULATED ${kind}` || json === undefined) return undefined
  try {
    return JSON.parse(json) as Record<string, unknown>
  } catch {
    return undefined
  }
}

function isSignedBy(pem: string, spki: string): boolean {
  const [, json = '', signature] = pem.split('\n')
  return signature === hashHex(spki + json)
}
