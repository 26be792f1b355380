/** Implements `ports/Crypto`: node:crypto for keys, and @peculiar/x509 to write certificates. */
import {
  createCipheriv,
  createHash,
  createHmac,
  createPrivateKey,
  createPublicKey,
  generateKeyPair,
  timingSafeEqual,
  webcrypto,
  type KeyObject,
} from 'node:crypto'
import { isIP } from 'node:net'
import { promisify } from 'node:util'
import { assert } from '../../base/assert.ts'
import { JangadaError } from '../../base/errors.ts'
import type {
  CertificateAuthority,
  CertificateClaims,
  Crypto,
  KeyPair,
} from '../../ports/crypto.ts'
import {
  factsOf,
  hashPublicKey,
  isIssuedUnder,
  issuerKeys,
  keyHashOf,
  parseCertificate,
  parseChain,
  publicKeyOf,
} from './certificates.ts'
import { sealTo, unsealWith } from './sealing.ts'
import { readServerCertificate } from './server-certificate.ts'

const ecdsa = { name: 'ECDSA', namedCurve: 'P-256' } as const
const signing = { name: 'ECDSA', hash: 'SHA-256' } as const

/** Real certificate signing requests are under 1 KiB. The limit bounds the work that an untrusted client can cause. */
const requestPemCharactersMax = 8192

export function nodeCrypto(): Crypto {
  return {
    sha256: (bytes) => new Uint8Array(createHash('sha256').update(bytes).digest()),
    hmacSha256: (key, bytes) => new Uint8Array(createHmac('sha256', key).update(bytes).digest()),
    aes256Ctr: (key, bytes) =>
      new Uint8Array(createCipheriv('aes-256-ctr', key, new Uint8Array(16)).update(bytes)),
    constantTimeEqual: (a, b) => a.length === b.length && timingSafeEqual(a, b),
    generateKey: async () => {
      const { privateKey } = await generateKeyPairAsync('ec', { namedCurve: ecdsa.namedCurve })
      return toKeyPair(privateKey)
    },
    importKey: async (privateKeyPem) => importKey(privateKeyPem),
    createCaCertificate,
    createServerCsr: async (key, host) => (await import('./csr.ts')).writeServerCsr(key, host),
    createCsr: async (key, name) => (await import('./csr.ts')).writeCsr(key, name),
    readCsr,
    issueCertificate,
    createSelfSignedCertificate,
    readCertificate: async (pem, caCertificatePem) => {
      const [certificate, ...issuers] = parseChain(pem)
      const caKey = publicKeyOf(caCertificatePem)
      if (certificate === undefined || caKey === undefined) return undefined
      return isIssuedUnder(caKey, certificate, issuers) ? factsOf(certificate) : undefined
    },
    issuerKeyHashes: (pem) => {
      const [certificate, ...issuers] = parseChain(pem)
      return certificate === undefined ? [] : issuerKeys(certificate, issuers).map(hashPublicKey)
    },
    keyHashOf: (certificatePem) => {
      const certificate = parseCertificate(certificatePem)
      assert(certificate !== undefined, 'the certificate was parsed before its key is hashed')
      return keyHashOf(certificate)
    },
    expiryOf: (certificatePem) => {
      const certificate = parseCertificate(certificatePem)
      assert(certificate !== undefined, 'the certificate was parsed before its dates are read')
      return certificate.validToDate.getTime()
    },
    publicKeyOf: (certificatePem) => {
      const key = publicKeyOf(certificatePem)
      assert(key !== undefined, 'the certificate was parsed before its key is read')
      return new Uint8Array(key.export({ type: 'spki', format: 'der' }))
    },
    readServerCertificate,
    seal: async (publicKeySpki, plain) => sealTo(publicKeySpki, plain),
    unseal: async (key, sealed) => unsealWith(key.privateKeyPem, sealed),
  }
}

const generateKeyPairAsync = promisify(generateKeyPair)

function toKeyPair(privateKey: KeyObject): KeyPair {
  const publicKey = createPublicKey(privateKey)
  return {
    privateKeyPem: privateKey.export({ type: 'pkcs8', format: 'pem' }),
    publicKeySpki: new Uint8Array(publicKey.export({ type: 'spki', format: 'der' })),
    keyHash: hashPublicKey(publicKey),
  }
}

function importKey(privateKeyPem: string): KeyPair {
  let key: KeyObject
  try {
    key = createPrivateKey(privateKeyPem)
  } catch (cause) {
    throw invalidKeyError('the private key cannot be read', cause)
  }
  if (key.asymmetricKeyDetails?.namedCurve !== 'prime256v1') {
    throw invalidKeyError('the private key is not an ECDSA P-256 key')
  }
  return toKeyPair(key)
}

const invalidKeyError = (message: string, cause?: unknown): JangadaError =>
  new JangadaError('JGD_STATE_DIR', message, {
    hint: 'restore the file, or empty the state directory and join again',
    cause,
  })

/** Loads the library on first use: loading takes 70 ms, and most processes never write a certificate. */
async function x509Library(): Promise<typeof import('@peculiar/x509')> {
  await import('./reflect-metadata.ts')
  const library = await import('@peculiar/x509')
  library.cryptoProvider.set(webcrypto)
  return library
}

/** The fields that all certificates have. */
const lifetimeAndSigning = (claims: {
  readonly notBeforeMs: number
  readonly notAfterMs: number
}) => ({
  notBefore: new Date(claims.notBeforeMs),
  notAfter: new Date(claims.notAfterMs),
  signingAlgorithm: signing,
})

async function toCryptoKeys(key: KeyPair): Promise<webcrypto.CryptoKeyPair> {
  const der = createPrivateKey(key.privateKeyPem).export({ type: 'pkcs8', format: 'der' })
  const { subtle } = webcrypto
  return {
    privateKey: await subtle.importKey('pkcs8', der, ecdsa, false, ['sign']),
    publicKey: await subtle.importKey('spki', Buffer.from(key.publicKeySpki), ecdsa, true, [
      'verify',
    ]),
  }
}

/** Adds the final newline that the library leaves out. Chains are made by concatenating PEM files. */
const toPemFile = (object: { toString(format: 'pem'): string }): string =>
  `${object.toString('pem').trimEnd()}\n`

/** A CA's name contains this many digits of its key hash. */
const caNameDigits = 16

const createCaCertificate: Crypto['createCaCertificate'] = async (key, claims, previous) => {
  const x509 = await x509Library()
  const { publicKey, privateKey } = await toCryptoKeys(key)
  // OpenSSL and Go find an issuer by its name, so each CA of a cluster has a name of its own.
  const name = `jangada CA ${key.keyHash.slice(0, caNameDigits)}`
  const subject = new x509.Name(subjectOf(name, claims.clusterId)).toString()
  const issuer = previous && new x509.X509Certificate(previous.certificatePem)
  const certificate = await x509.X509CertificateGenerator.create({
    subject,
    issuer: issuer?.subject ?? subject,
    publicKey,
    signingKey: previous === undefined ? privateKey : (await toCryptoKeys(previous.key)).privateKey,
    ...lifetimeAndSigning(claims),
    extensions: [
      // No limit for the length of the chain, because each CA cross-signs the next CA.
      new x509.BasicConstraintsExtension(true, undefined, true),
      new x509.KeyUsagesExtension(
        x509.KeyUsageFlags.keyCertSign | x509.KeyUsageFlags.cRLSign,
        true,
      ),
      await x509.SubjectKeyIdentifierExtension.create(publicKey),
      await x509.AuthorityKeyIdentifierExtension.create(issuer?.publicKey ?? publicKey),
    ],
  })
  return toPemFile(certificate)
}

const createSelfSignedCertificate: Crypto['createSelfSignedCertificate'] = async (key, claims) => {
  const x509 = await x509Library()
  const certificate = await x509.X509CertificateGenerator.createSelfSigned({
    // Strangers see this certificate, so it does not name the cluster.
    name: 'CN=Jangada default certificate',
    keys: await toCryptoKeys(key),
    ...lifetimeAndSigning(claims),
    extensions: [
      new x509.BasicConstraintsExtension(false, undefined, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
      new x509.ExtendedKeyUsageExtension([x509.ExtendedKeyUsage.serverAuth]),
      new x509.SubjectAlternativeNameExtension([{ type: 'dns', value: 'default.jangada.invalid' }]),
    ],
  })
  return toPemFile(certificate)
}

const readCsr: Crypto['readCsr'] = async (csrPem) => {
  if (csrPem.length > requestPemCharactersMax) return undefined
  const x509 = await x509Library()
  try {
    const request = new x509.Pkcs10CertificateRequest(csrPem)
    const key = createPublicKey({
      key: Buffer.from(request.publicKey.rawData),
      format: 'der',
      type: 'spki',
    })
    if (key.asymmetricKeyDetails?.namedCurve !== 'prime256v1') return undefined
    if (!(await request.verify())) return undefined
    // The key is exported again: one key has several DER encodings, and the hash must always use the same encoding.
    return {
      keyHash: hashPublicKey(key),
      publicKeySpki: new Uint8Array(key.export({ type: 'spki', format: 'der' })),
    }
  } catch {
    // The library throws on malformed requests, which any client can send.
    return undefined
  }
}

async function issueCertificate(
  ca: CertificateAuthority,
  claims: CertificateClaims,
): Promise<string> {
  const x509 = await x509Library()
  const names = claims.alternativeNames.map((value) => ({
    type: isIP(value) === 0 ? ('dns' as const) : ('ip' as const),
    value,
  }))
  const { subtle } = webcrypto
  const { privateKey } = await toCryptoKeys(ca.key)
  const publicKey = await subtle.importKey('spki', Buffer.from(claims.publicKeySpki), ecdsa, true, [
    'verify',
  ])
  const issuer = new x509.X509Certificate(ca.certificatePem)
  const certificate = await x509.X509CertificateGenerator.create({
    subject: [...subjectOf(claims.machineId, claims.clusterId), { OU: [claims.roleCeiling] }],
    issuer: issuer.subjectName,
    publicKey,
    signingKey: privateKey,
    ...lifetimeAndSigning(claims),
    extensions: [
      new x509.BasicConstraintsExtension(false, undefined, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
      new x509.ExtendedKeyUsageExtension([
        x509.ExtendedKeyUsage.serverAuth,
        x509.ExtendedKeyUsage.clientAuth,
      ]),
      // RFC 5280, section 4.2.1.6, allows no empty list.
      ...(names.length > 0 ? [new x509.SubjectAlternativeNameExtension(names)] : []),
      await x509.SubjectKeyIdentifierExtension.create(publicKey),
      await x509.AuthorityKeyIdentifierExtension.create(issuer.publicKey),
    ],
  })
  return toPemFile(certificate)
}

const subjectOf = (commonName: string, clusterId: string): Record<string, string[]>[] => [
  { CN: [commonName] },
  { O: [clusterId] },
]
